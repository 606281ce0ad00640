//! An open log destination.
//!
//! Two logs may lead to one pipe, as after `2>&1`, and a pipe interleaves long writes. Sinks for the same file therefore
//! share a lock. Other sinks do not, so a stalled destination never holds up another.
//!
//! A file that is renamed or deleted is opened again at its path, so that no record goes to a file that is gone.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use rustix::fs::{OFlags, Stat, fcntl_setfl, fstat};
use rustix::io::Errno;

use super::rotation::RotatingFile;
use super::{Error, Output};

type FileLock = Arc<Mutex<()>>;

static LOCKS: Mutex<Vec<(Stat, Weak<Mutex<()>>)>> = Mutex::new(Vec::new());

pub(super) enum Sink {
    Stderr(FileLock),
    Stdout(FileLock),
    File { lock: FileLock, file: Mutex<File>, path: PathBuf, mode: u32 },
    RotatingFile(Mutex<RotatingFile>),
}

impl Sink {
    /// `mode` has the permissions of a new file.
    pub(super) fn open(output: &Output, mode: u32) -> Result<Sink, Error> {
        match output {
            Output::Stderr => Ok(Sink::Stderr(lock_of(io::stderr()))),
            Output::Stdout => Ok(Sink::Stdout(lock_of(io::stdout()))),
            Output::File(path) => {
                let file = open_file(path, mode).map_err(|source| Error { path: path.clone(), source })?;
                Ok(Sink::File { lock: lock_of(&file), file: Mutex::new(file), path: path.clone(), mode })
            }
            Output::RotatingFile(path, rotation) => {
                let opened = RotatingFile::open(path, *rotation);
                let file = opened.map_err(|source| Error { path: path.clone(), source })?;
                Ok(Sink::RotatingFile(Mutex::new(file)))
            }
        }
    }

    /// Writes whole lines.
    pub(super) fn write(&self, lines: &[u8]) -> io::Result<()> {
        let write = |lock: &FileLock, out: &mut dyn Write| {
            let _exclusive = lock.lock();
            out.write_all(lines)
        };
        match self {
            Sink::Stderr(lock) => write(lock, &mut io::stderr()),
            Sink::Stdout(lock) => write(lock, &mut io::stdout()),
            Sink::File { lock, file, path, mode } => {
                let mut file = file.lock();
                reopen_if_moved(&mut file, path, |path| open_file(path, *mode))?;
                write(lock, &mut *file)
            }
            Sink::RotatingFile(file) => file.lock().write_line(lines),
        }
    }
}

/// Replaces a regular file that is no longer at `path`. If `open` fails, a renamed file stays in use.
///
/// # Errors
/// If the file is deleted and `open` fails.
pub(super) fn reopen_if_moved(
    file: &mut File,
    path: &Path,
    open: impl FnOnce(&Path) -> io::Result<File>,
) -> io::Result<()> {
    let ours = file.metadata()?;
    let is_at_path = || fs::metadata(path).is_ok_and(|at| (at.dev(), at.ino()) == (ours.dev(), ours.ino()));
    if ours.is_file() && !is_at_path() {
        match open(path) {
            Ok(reopened) => *file = reopened,
            Err(error) if ours.nlink() == 0 => return Err(error),
            Err(_) => {}
        }
    }
    Ok(())
}

/// Never waits for the reader of a FIFO. Without one, this process keeps the FIFO open as a reader that reads nothing.
fn open_file(path: &Path, mode: u32) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).append(true).mode(mode).custom_flags(OFlags::NONBLOCK.bits().cast_signed());
    let file = match options.open(path) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NXIO) => options.read(true).open(path)?,
        opened => opened?,
    };
    fcntl_setfl(&file, OFlags::APPEND)?;
    Ok(file)
}

fn lock_of(file: impl AsFd) -> FileLock {
    let Ok(stat) = fstat(file) else { return FileLock::default() };
    let mut locks = LOCKS.lock();
    locks.retain(|(_, lock)| lock.strong_count() > 0);
    let same = locks.iter().filter(|(other, _)| (other.st_dev, other.st_ino) == (stat.st_dev, stat.st_ino));
    let lock = same.filter_map(|(_, lock)| lock.upgrade()).next().unwrap_or_default();
    locks.push((stat, Arc::downgrade(&lock)));
    lock
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::thread;

    use rustix::fs::{CWD, Mode, mkfifoat};

    use super::*;
    use crate::logs::rotation::Rotation;

    #[test]
    fn a_file_that_is_renamed_or_deleted_is_opened_again() {
        let directory = tempfile::tempdir().unwrap();
        let (path, renamed) = (directory.path().join("log"), directory.path().join("log.1"));
        let rotating = Output::RotatingFile(path.clone(), Rotation::parse("{}").unwrap());
        for output in [Output::File(path.clone()), rotating] {
            let sink = Sink::open(&output, 0o600).unwrap();
            sink.write(b"first\n").unwrap();
            fs::rename(&path, &renamed).unwrap();
            sink.write(b"second\n").unwrap();
            assert_eq!(
                [&renamed, &path].map(|path| fs::read_to_string(path).unwrap()),
                ["first\n", "second\n"]
            );
            fs::remove_file(&path).unwrap();
            sink.write(b"third\n").unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), "third\n");
            assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
            fs::remove_file(&path).unwrap();
        }
    }

    #[test]
    fn a_write_fails_only_if_its_file_is_deleted_and_cannot_be_created_again() {
        let directory = tempfile::tempdir().unwrap();
        let (logs, renamed) = (directory.path().join("logs"), directory.path().join("old"));
        fs::create_dir(&logs).unwrap();
        let sink = Sink::open(&Output::File(logs.join("log")), 0o600).unwrap();
        fs::rename(&logs, &renamed).unwrap();
        sink.write(b"kept\n").unwrap();
        assert_eq!(fs::read_to_string(renamed.join("log")).unwrap(), "kept\n");
        fs::remove_dir_all(&renamed).unwrap();
        assert_eq!(sink.write(b"lost\n").unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_fifo_opens_without_a_reader_and_long_lines_of_two_logs_stay_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("fifo");
        mkfifoat(CWD, &path, Mode::RWXU).unwrap();
        let sinks =
            ["a", "b"].map(|letter| (letter, Sink::open(&Output::File(path.clone()), 0o600).unwrap()));
        let reader = BufReader::new(File::open(&path).unwrap());
        for (letter, sink) in sinks {
            let line = letter.repeat(200_000) + "\n";
            thread::spawn(move || (0..20).for_each(|_| sink.write(line.as_bytes()).unwrap()));
        }
        let lengths: Vec<_> = reader.lines().map(|line| line.unwrap().len()).collect();
        assert_eq!(lengths, [200_000; 40]);
    }
}
