//! Small files that are replaced atomically: written under a temporary name, synced, and renamed.

use std::ffi::OsString;
use std::io;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fs::{Disk, Fs};
use super::read_only::ReadOnly;

/// Durably replaces a JSON file. A crash leaves either the old contents or the new.
pub fn write_json_durably<T: Serialize>(path: &Path, document: &T) -> io::Result<()> {
    write_json_durably_on(&Disk::default(), path, document)
}

/// Like [`write_json_durably`], on another file system.
pub fn write_json_durably_on<T: Serialize>(fs: &dyn Fs, path: &Path, document: &T) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(document).map_err(io::Error::other)?;
    text.push(b'\n');
    let directory = path
        .parent()
        .ok_or_else(|| io::Error::other(format!("{} has no parent directory", path.display())))?;
    let mut temporary = OsString::from(path);
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    fs.create_folder(directory)?;
    write_synced(fs, temporary, &text)?;
    fs.rename(temporary, path)?;
    fs.sync_folder(directory)
}

/// Reads a JSON file, or returns `None` if it is missing. The error for invalid JSON names the file.
pub fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    read_json_on(&ReadOnly, path)
}

/// Like [`read_json`], on another file system.
pub fn read_json_on<T: DeserializeOwned>(fs: &dyn Fs, path: &Path) -> io::Result<Option<T>> {
    let text = match read_all(fs, path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text?,
    };
    serde_json::from_slice(&text)
        .map(Some)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("{}: {error}", path.display())))
}

/// Creates a file and syncs its contents, but not its name.
pub(super) fn write_synced(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = fs.create(path)?;
    file.write_at(bytes, 0)?;
    file.sync_data()
}

pub(super) fn read_all(fs: &dyn Fs, path: &Path) -> io::Result<Vec<u8>> {
    let file = fs.open(path)?;
    let mut bytes = vec![0; usize::try_from(file.size_bytes()?).map_err(io::Error::other)?];
    let count = file.read_at(&mut bytes, 0)?;
    bytes.truncate(count);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_comes_back_and_a_broken_one_names_its_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("deep/identity.json");
        assert_eq!(read_json::<Vec<u64>>(&path).unwrap(), None);
        write_json_durably(&path, &vec![1, 2, 3]).unwrap();
        write_json_durably(&path, &vec![4]).unwrap();
        assert_eq!(read_json::<Vec<u64>>(&path).unwrap(), Some(vec![4]));
        std::fs::write(&path, "[4").unwrap();
        let error = read_json::<Vec<u64>>(&path).unwrap_err();
        assert!(error.to_string().contains("identity.json"), "{error}");
    }
}
