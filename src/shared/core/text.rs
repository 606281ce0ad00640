//! Reads the files that users give to Kvorum: configuration, manifests, PEM files, passwords, tokens and keys.
//!
//! [`read_bytes`] is the only function that opens such a file, and [`decode`] the only one that turns it into text.
//! The encoding is UTF-8, unless a byte order mark selects UTF-16. So these files all hold the text `é`:
//!
//! | Saved as | Bytes |
//! |---|---|
//! | UTF-8 | `c3 a9` |
//! | UTF-8 with a mark, as by `Set-Content -Encoding utf8` in Windows PowerShell | `ef bb bf c3 a9` |
//! | UTF-16, as by `>` in Windows PowerShell | `ff fe e9 00` |
//!
//! A file that may hold arbitrary bytes, such as an HMAC secret, must not be decoded, because that would change the key.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io::{self, BufRead, ErrorKind, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

pub const BYTE_ORDER_MARK: char = '\u{feff}';
const MARK: &str = "\u{feff}";

/// The size limit of a Kubernetes Secret, and of a file that holds passwords or keys.
pub const SECRET_BYTES_MAX: u64 = 1 << 20;

/// The path, the device and the inode. The path alone is ambiguous, because `/dev/fd/N` is reused.
type PipeId = (PathBuf, u64, u64);

/// The contents of the pipes that this process has read. Opening one again would find it empty, or wait forever.
static PIPES: Mutex<BTreeMap<PipeId, Vec<u8>>> = Mutex::new(BTreeMap::new());

/// Decoded text. It is not `Debug` because it may hold a secret.
pub struct Text {
    contents: String,
    encoding: &'static encoding_rs::Encoding,
    is_malformed: bool,
}

impl Text {
    /// Returns the text, with U+FFFD in place of invalid bytes. This suits a format that has comments, which may be in
    /// any encoding, and that checks everything else.
    pub fn lossy(self) -> String {
        self.contents
    }

    /// # Errors
    /// If the text has invalid bytes, or a NUL as in UTF-16 without a byte order mark.
    pub fn strict(self) -> io::Result<String> {
        let is_invalid = |c| c == '\0' || (self.is_malformed && c == char::REPLACEMENT_CHARACTER);
        let Some(position) = self.contents.find(is_invalid) else { return Ok(self.contents) };
        let line = self.contents[..position].split('\n').count();
        let problem = format!("line {line}: not {} text; save the file as UTF-8", self.encoding.name());
        Err(io::Error::new(ErrorKind::InvalidData, problem))
    }
}

/// Decodes the contents of a file, or a value of a Secret.
///
/// The text has no byte order mark at the start of any line, where concatenating files leaves one.
pub fn decode(bytes: &[u8]) -> Text {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let lines = text.split_inclusive('\n').map(|line| line.trim_start_matches(BYTE_ORDER_MARK));
    Text { contents: lines.collect(), encoding, is_malformed }
}

/// Reads and decodes a file or a pipe.
///
/// # Errors
/// See [`read_bytes`].
pub fn read(path: &Path, bytes_max: u64) -> io::Result<Text> {
    read_bytes(path, bytes_max).map(|bytes| decode(&bytes))
}

/// Reads a password, without its final line breaks.
///
/// The password keeps a UTF-8 byte order mark. etcdctl and Kubernetes keep it too when they set a password from the same
/// file, so only the server knows whether the mark is part of the password. The client's login finds that out.
///
/// # Errors
/// If the file cannot be read or is not text.
pub fn read_password(path: &Path) -> io::Result<String> {
    decode_password(&read_bytes(path, SECRET_BYTES_MAX)?)
}

/// Like [`read_password`], for the next line of a stream. The rest stays unread, because it may be a `txn` with binary values.
///
/// # Errors
/// If the stream cannot be read or the line is not text.
pub fn read_line(input: impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    for byte in input.bytes() {
        line.push(byte?);
        // In UTF-16, a line break has two bytes, and other characters contain the byte 0a too.
        let may_be_complete = matches!(line[..], [.., b'\n'] | [.., b'\n', 0]);
        if may_be_complete && decode(&line).contents.ends_with('\n') {
            break;
        }
    }
    decode_password(&line)
}

fn decode_password(bytes: &[u8]) -> io::Result<String> {
    let mark = if bytes.starts_with(MARK.as_bytes()) { MARK } else { "" };
    Ok(format!("{mark}{}", decode(bytes).strict()?.trim_end_matches(['\r', '\n'])))
}

/// Drops a UTF-8 byte order mark from a line that must not be decoded, because it may hold a binary key or value.
pub fn strip_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix(MARK.as_bytes()).unwrap_or(line)
}

/// Returns the current contents of a regular file. Anything else, such as a pipe, is read only once, and later calls
/// return the same contents.
///
/// # Errors
/// If the file cannot be read or has more than `bytes_max` bytes. The message has the cause and the fix, but no path.
pub fn read_bytes(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let bytes = read_start(path, bytes_max + 1).map_err(add_fix)?;
    if bytes.len() as u64 > bytes_max {
        let problem = format!("the file has more than {} KiB; check the path", bytes_max >> 10);
        return Err(io::Error::new(ErrorKind::FileTooLarge, problem));
    }
    Ok(bytes)
}

fn read_start(path: &Path, length: u64) -> io::Result<Vec<u8>> {
    let read_all = |reader: &mut dyn Read| {
        let mut bytes = Vec::with_capacity(8 << 10);
        reader.take(length).read_to_end(&mut bytes).map(|_| bytes)
    };
    let metadata = fs::metadata(path)?;
    if metadata.is_file() {
        return read_all(&mut Positioned { file: File::open(path)?, offset: 0 });
    }
    let mut pipes = PIPES.lock();
    match pipes.entry((path.to_owned(), metadata.dev(), metadata.ino())) {
        Entry::Occupied(pipe) => Ok(pipe.get().clone()),
        Entry::Vacant(pipe) => Ok(pipe.insert(read_all(&mut File::open(path)?)?).clone()),
    }
}

fn add_fix(error: io::Error) -> io::Error {
    let fix = match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => "check the path",
        ErrorKind::IsADirectory => "name a file in it",
        ErrorKind::PermissionDenied => "give this program's user access to the file and its directories",
        _ => return error,
    };
    io::Error::new(error.kind(), format!("{error}; {fix}"))
}

/// Reads a file by position, because on macOS all readers of `/dev/fd/N` share one offset.
struct Positioned {
    file: File,
    offset: u64,
}

impl Read for Positioned {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::AsRawFd;

    use super::*;

    /// Returns a pipe with these contents, and its path.
    fn pipe(contents: &[u8]) -> (io::PipeReader, PathBuf) {
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(contents).unwrap();
        let path = format!("/dev/fd/{}", reader.as_raw_fd());
        (reader, path.into())
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_dropped() {
        for (bytes, expected) in [
            (&b"\xc3\xa9\r\n"[..], "é\r\n"),
            (b"\xef\xbb\xbf\xc3\xa9", "é"),
            (b"\xff\xfe\xe9\0", "é"),
            (b"\xfe\xff\0\xe9", "é"),
            (b"\xef\xbb\xbf", ""),
            // Two concatenated files.
            (b"a\r\n\xef\xbb\xbfb", "a\r\nb"),
            (b"\xff\xfea\0\n\0\xff\xfeb\0", "a\nb"),
            // These characters belong to the text.
            (b"a\xef\xbb\xbf\xef\xbf\xbd", "a\u{feff}\u{fffd}"),
        ] {
            assert_eq!(decode(bytes).strict().unwrap(), expected, "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn invalid_bytes_are_refused_with_their_line_or_replaced() {
        for (bytes, encoding) in [
            (&b"\n#\xe9"[..], "UTF-8"),
            (b"\n\0a\0", "UTF-8"),
            (b"\xff\xfe\n\0a", "UTF-16LE"),
            (b"\xfe\xff\0\n\xd8\0", "UTF-16BE"),
        ] {
            let expected = format!("line 2: not {encoding} text; save the file as UTF-8");
            assert_eq!(decode(bytes).strict().unwrap_err().to_string(), expected);
        }
        assert_eq!(decode(b"#\xe9").lossy(), "#\u{fffd}");
    }

    #[test]
    fn a_pipe_is_read_once_and_a_regular_file_every_time() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for contents in ["first", "second"] {
            fs::write(&file, contents).unwrap();
            // The second pipe usually gets the path of the first.
            let (_reader, pipe) = pipe(contents.as_bytes());
            for path in [file.path(), &pipe, &pipe] {
                assert_eq!(read(path, 1024).unwrap().lossy(), contents);
            }
        }
    }

    #[test]
    fn a_password_loses_its_final_line_breaks_and_keeps_a_utf_8_mark() {
        for (bytes, expected) in
            [(&b" a \r\n\n"[..], " a "), (b"\xff\xfea\0\r\0\n\0", "a"), (b"\xef\xbb\xbfa\r\n", "\u{feff}a")]
        {
            let (_reader, path) = pipe(bytes);
            assert_eq!(read_password(&path).unwrap(), expected);
        }
    }

    #[test]
    fn a_line_is_decoded_and_the_rest_stays_unread() {
        for (line, expected) in [
            (&b"a\r\n"[..], "a"),
            (b"\xef\xbb\xbfa\r\n", "\u{feff}a"),
            (b"\xff\xfe\n\x01\r\0\n\0", "\u{10a}"),
            (b"\xfe\xff\x01\n\0\r\0\n", "\u{10a}"),
        ] {
            let bytes = [line, &b"\0\xff\n"[..]].concat();
            let mut input = bytes.as_slice();
            assert_eq!(read_line(&mut input).unwrap(), expected);
            assert_eq!(input, b"\0\xff\n");
        }
        assert_eq!(read_line(&b"last"[..]).unwrap(), "last");
        assert_eq!(read_line(&b"\xe9\n"[..]).unwrap_err().kind(), ErrorKind::InvalidData);
    }

    #[test]
    fn an_unreadable_file_gives_the_cause_and_the_fix() {
        for (path, kind, expected) in [
            ("/dev/zero", ErrorKind::FileTooLarge, "the file has more than 4 KiB; check the path"),
            ("/missing", ErrorKind::NotFound, "No such file or directory (os error 2); check the path"),
            ("/", ErrorKind::IsADirectory, "Is a directory (os error 21); name a file in it"),
        ] {
            let error = read_bytes(path.as_ref(), 4096).unwrap_err();
            assert_eq!((error.kind(), error.to_string().as_str()), (kind, expected));
        }
        let (_reader, full) = pipe(&[0; 4096]);
        assert_eq!(read_bytes(&full, 4096).unwrap().len(), 4096);
    }
}
