//! Values that follow their files.
//!
//! Changes are detected by content. Timestamps are too coarse, and Kubernetes swaps a symlink to update a Secret.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvorum_core::text;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::{Error, chain, pem};

const FILE_BYTES_MAX: u64 = 64 << 20;

/// The state of a certificate, CA or CRL file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileStatus {
    pub path: PathBuf,
    /// Why the previous contents are still in use.
    pub error: Option<Error>,
    /// When the contents in use expire, in Unix seconds.
    pub not_after: Option<i64>,
    /// The [`digest`] of the contents in use. `None` while the file is unusable.
    pub digest: Option<String>,
}

/// Returns the SHA-256 hash of a file's contents in hexadecimal.
pub fn digest(contents: &[u8]) -> String {
    hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, contents))
}

/// The contents of a file. It is not `Debug` because it may hold a private key.
#[derive(PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
}

impl Contents {
    pub(crate) fn read(path: &Path) -> Result<Contents, Error> {
        match text::read_bytes(path, FILE_BYTES_MAX) {
            Ok(bytes) => Ok(Contents { path: path.to_owned(), bytes }),
            Err(error) => Err(Error(format!("{} cannot be read: {error}", path.display()))),
        }
    }

    pub(crate) fn text(&self) -> Result<String, Error> {
        pem::decode_pem(&self.bytes).map_err(|problem| self.error(problem))
    }

    pub(crate) fn error(&self, problem: impl std::fmt::Display) -> Error {
        Error(format!("{} {problem}", self.path.display()))
    }

    /// Returns at least one certificate.
    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let text = self.text()?;
        if text.trim().is_empty() {
            return Err(self.error("is empty; write a PEM certificate to it"));
        }
        let all = self.labeled_certificates(&text)?;
        if all.is_empty() {
            return Err(self.error(
                "contains no PEM certificate; if it is in DER form, convert it with `openssl x509 -inform DER`",
            ));
        }
        Ok(all)
    }

    /// Like [`Contents::certificates`], but also takes other labels, such as `TRUSTED CERTIFICATE`. As in etcd, that does
    /// not include a block with OpenSSL's trust settings, which may forbid the use of its certificate.
    pub(crate) fn ca_certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let text = self.text()?;
        let mut all = self.labeled_certificates(&text)?;
        let others =
            pem::blocks(&text).filter(|(label, der)| *label != "CERTIFICATE" && chain::parse(der).is_ok());
        all.extend(others.map(|(_, der)| der.into()));
        match all.is_empty() {
            true if text.contains("TRUSTED CERTIFICATE") => Err(self.error(
                "contains a TRUSTED CERTIFICATE that is malformed or has trust settings; convert it with `openssl x509`",
            )),
            true => self.certificates(),
            false => Ok(all),
        }
    }

    fn labeled_certificates(&self, text: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
        let all: Result<_, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        // The parser's error may quote a line, and the file may also hold the key.
        all.map_err(|_| self.error("contains a truncated or malformed PEM block"))
    }
}

/// A value that is parsed from `N` files.
pub(crate) trait FromFiles<const N: usize>: Sized {
    fn parse(files: [&Contents; N]) -> Result<Self, Error>;
    fn not_after(&self) -> Option<i64>;
}

/// The last usable value of `N` files.
pub(crate) struct Reloading<T, const N: usize = 1> {
    paths: [PathBuf; N],
    /// The value came from memory, and `paths` are only labels.
    is_fixed: bool,
    check: Option<Check<T>>,
    state: Mutex<State<T>>,
}

/// A condition on a value that depends on other files.
type Check<T> = Box<dyn Fn(&T) -> Result<(), Error> + Send + Sync>;

struct State<T> {
    last_read: Result<Vec<Contents>, Error>,
    value: Arc<T>,
    error: Option<Error>,
}

impl<T: FromFiles<N>, const N: usize> Reloading<T, N> {
    pub(crate) fn load(paths: [PathBuf; N]) -> Result<Self, Error> {
        let mut last_read = Self::read(&paths);
        let value = Self::parse_or_reread(&paths, &mut last_read)?;
        Ok(Self {
            paths,
            is_fixed: false,
            check: None,
            state: Mutex::new(State { last_read, value, error: None }),
        })
    }

    /// Returns a value that never reloads.
    pub(crate) fn fixed(files: [Contents; N]) -> Result<Self, Error> {
        let paths = files.each_ref().map(|file| file.path.clone());
        let last_read = Ok(files.into());
        let value = Self::parse(&last_read)?;
        Ok(Self {
            paths,
            is_fixed: true,
            check: None,
            state: Mutex::new(State { last_read, value, error: None }),
        })
    }

    /// Requires the current value and every later one to pass `check`.
    pub(crate) fn with_check(
        mut self,
        check: impl Fn(&T) -> Result<(), Error> + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        check(&self.state.get_mut().value)?;
        Ok(Self { check: Some(Box::new(check)), ..self })
    }

    /// Rereads the files and returns the value to use. Each change is logged once.
    pub(crate) fn get(&self) -> Arc<T> {
        self.refresh(false)
    }

    /// `retry` also reconsiders unchanged files that were refused, because the check may pass by now.
    fn refresh(&self, retry: bool) -> Arc<T> {
        // Reading under the lock keeps an older read from replacing a newer one.
        let mut state = self.state.lock();
        if self.is_fixed {
            return Arc::clone(&state.value);
        }
        let mut read = Self::read(&self.paths);
        let has_changed = read != state.last_read;
        if has_changed || (retry && state.error.is_some()) {
            let file = self.paths[0].display();
            let parsed =
                if has_changed { Self::parse_or_reread(&self.paths, &mut read) } else { Self::parse(&read) };
            let checked = parsed.and_then(|value| {
                self.check.iter().try_for_each(|check| check(&value))?;
                Ok(value)
            });
            state.error = checked.map(|value| state.value = value).err();
            state.last_read = read;
            match &state.error {
                None => tracing::info!(%file, "reloaded TLS file"),
                Some(error) if has_changed => {
                    tracing::warn!(%file, %error, "failed to reload TLS file; keeping the previous contents");
                }
                Some(_) => {}
            }
        }
        Arc::clone(&state.value)
    }

    pub(crate) fn status(&self) -> FileStatus {
        let not_after = self.refresh(true).not_after();
        let state = self.state.lock();
        let in_use = state.last_read.as_ref().ok().filter(|_| state.error.is_none());
        let digest = in_use.map(|files| digest(&files[0].bytes));
        FileStatus { path: self.paths[0].clone(), error: state.error.clone(), not_after, digest }
    }

    fn read(paths: &[PathBuf; N]) -> Result<Vec<Contents>, Error> {
        paths.iter().map(|path| Contents::read(path)).collect()
    }

    /// The files are read in turn, so an update of their Secret can pair the old certificate with the new key. A second
    /// read finds both new files.
    fn parse_or_reread(
        paths: &[PathBuf; N],
        read: &mut Result<Vec<Contents>, Error>,
    ) -> Result<Arc<T>, Error> {
        Self::parse(read).or_else(|_| {
            *read = Self::read(paths);
            Self::parse(read)
        })
    }

    fn parse(read: &Result<Vec<Contents>, Error>) -> Result<Arc<T>, Error> {
        let files = read.as_ref().map_err(Error::clone)?;
        T::parse(std::array::from_fn(|index| &files[index])).map(Arc::new)
    }
}

impl<T, const N: usize> std::fmt::Debug for Reloading<T, N> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.paths.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Two files that must be equal. Finding that they differ completes their update.
    struct Pair(Vec<u8>);

    impl FromFiles<2> for Pair {
        fn parse([first, second]: [&Contents; 2]) -> Result<Self, Error> {
            if first.bytes == second.bytes {
                return Ok(Pair(first.bytes.clone()));
            }
            fs::write(&first.path, &second.bytes).unwrap();
            Err(second.error("does not match"))
        }

        fn not_after(&self) -> Option<i64> {
            None
        }
    }

    #[test]
    fn an_update_between_the_reads_of_two_files_is_not_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let paths = ["tls.crt", "tls.key"].map(|name| dir.path().join(name));
        fs::write(&paths[0], "1").unwrap();
        fs::write(&paths[1], "2").unwrap();
        let pair = Reloading::<Pair, 2>::load(paths.clone()).unwrap();
        assert_eq!(pair.get().0, b"2");

        fs::write(&paths[1], "3").unwrap();
        let status = pair.status();
        assert_eq!((status.error, status.digest), (None, Some(digest(b"3"))));
        assert_eq!(pair.get().0, b"3");
    }
}
