//! Secrets as directories with one file per key.
//!
//! Users create plain directories. The operator's Secrets are symlinks, so that all keys change at once:
//! `DIR/secrets/NAME -> .managed/NAME-VERSION`.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};

use crate::platform::{PlatformError, Secret, SecretData};

const MANAGED: &str = ".managed";

/// The directory that holds all Secrets.
pub(crate) struct SecretDirectory(pub(crate) PathBuf);

impl SecretDirectory {
    pub(crate) fn read(&self, name: &str) -> Result<Option<Secret>, PlatformError> {
        let path = self.path(name)?;
        let target = fs::read_link(&path).unwrap_or_default();
        match read_files(&path) {
            Ok(data) => Ok(Some(Secret {
                data,
                version: target.display().to_string(),
                managed: target.starts_with(MANAGED),
            })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(PlatformError::new(format!("read Secret {}", path.display()), error)),
        }
    }

    pub(crate) fn write(
        &self,
        name: &str,
        data: &SecretData,
        previous: Option<&Secret>,
    ) -> Result<(), PlatformError> {
        self.require_unchanged(name, previous)?;
        if previous.is_some_and(|previous| previous.data == *data) {
            return Ok(());
        }
        self.swap(name, data, previous)
            .map_err(|error| PlatformError::new(format!("write Secret {name}"), error))
    }

    pub(crate) fn delete(&self, name: &str, secret: &Secret) -> Result<(), PlatformError> {
        self.require_unchanged(name, Some(secret))?;
        let deleted = fs::remove_file(self.0.join(name))
            .and_then(|()| fs::remove_dir_all(self.0.join(&secret.version)));
        deleted.map_err(|error| PlatformError::new(format!("delete Secret {name}"), error))
    }

    fn require_unchanged(&self, name: &str, expected: Option<&Secret>) -> Result<(), PlatformError> {
        let current = self.read(name)?;
        current.iter().try_for_each(|secret| secret.require_managed(name))?;
        match current.as_ref() == expected {
            true => Ok(()),
            false => Err(PlatformError::new(format!("write Secret {name}"), "it changed after it was read")),
        }
    }

    fn swap(&self, name: &str, data: &SecretData, previous: Option<&Secret>) -> io::Result<()> {
        let target = format!("{MANAGED}/{name}-{:016x}", rand::random::<u64>());
        let (directory, link) = (self.0.join(&target), self.0.join(format!("{target}.link")));
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        for (key, value) in data {
            let mut file =
                OpenOptions::new().write(true).create_new(true).mode(0o600).open(directory.join(key))?;
            file.write_all(value)?;
            file.sync_all()?;
        }
        File::open(&directory)?.sync_all()?;
        File::open(self.0.join(MANAGED))?.sync_all()?;
        symlink(&target, &link)?;
        fs::rename(link, self.0.join(name))?;
        File::open(&self.0)?.sync_all()?;
        previous.map_or(Ok(()), |previous| fs::remove_dir_all(self.0.join(&previous.version)))
    }

    fn path(&self, name: &str) -> Result<PathBuf, PlatformError> {
        crate::platform::secret::check_name(name).map(|()| self.0.join(name))
    }
}

fn read_files(directory: &Path) -> io::Result<SecretData> {
    let mut data = SecretData::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.path().is_file() {
            data.insert(entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?);
        }
    }
    Ok(data)
}
