//! The checks of the settings that Kvorum would take over from etcd's process.
//!
//! etcd's API does not show its settings, so they are read from `/proc`. Paths resolve as they do for that process, which
//! may run in a container.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use kvorum_core::text::{self, Text};
use kvorum_core::yaml;
use kvorum_flags::{Asked, Settings};
use kvorum_tls::{Acceptor, AllowedNames, KeyPairFiles, Protocols, ServerOptions, Workers};

use super::{Checked, ConversionVerdict, failed, unknown};

const RUN_AS_ROOT: &str = "Run the check as root on the member's host, while etcd is running";

pub(super) struct Process {
    /// `/proc/PID`.
    directory: PathBuf,
    settings: Settings,
}

fn cannot_read(path: &Path, error: impl std::fmt::Display) -> ConversionVerdict {
    unknown(format!("cannot read {path:?}: {error}. {RUN_AS_ROOT}"))
}

fn refused(error: impl std::fmt::Display) -> ConversionVerdict {
    failed(format!("Kvorum would not start: {error}. Change that setting, and restart etcd"))
}

impl Process {
    /// Reads the settings of the process that has locked `database`, as the server would read them.
    pub(super) fn read(database: &Path) -> Checked<Self> {
        let directory = find_lock_holder(database).ok_or_else(|| {
            unknown(format!("cannot find a process that runs on {database:?}. {RUN_AS_ROOT}"))
        })?;
        let arguments: Vec<_> = read_strings(&directory.join("cmdline"))?.into_iter().skip(1).collect();
        let variables: Vec<(OsString, OsString)> = read_strings(&directory.join("environ"))?
            .iter()
            .filter_map(|entry| entry.to_str().filter(|entry| entry.starts_with("ETCD_"))?.split_once('='))
            .map(|(name, value)| (name.into(), value.into()))
            .collect();
        let settings = match kvorum_flags::read(arguments, variables).map_err(refused)? {
            Asked::Start(settings) => *settings,
            Asked::StartFromFile(path) => {
                let path = resolve(&directory, &path);
                let text = text::read(&path, yaml::FILE_BYTES_MAX)
                    .and_then(Text::strict)
                    .map_err(|error| cannot_read(&path, error))?;
                kvorum_flags::from_file(&text).map_err(refused)?
            }
            Asked::Help | Asked::Version => {
                return Err(unknown(format!("{directory:?} is not an etcd server")));
            }
        };
        if settings.bool("force-new-cluster") {
            return Err(failed(
                "--force-new-cluster is still set, and would drop the other members. Remove it, and restart etcd",
            ));
        }
        Ok(Self { directory, settings })
    }

    pub(super) fn describe(&self) -> String {
        format!(
            "Kvorum supports the flags of process {}",
            self.directory.file_name().unwrap_or_default().display()
        )
    }

    pub(super) fn check_tls(&self) -> Checked {
        let text = |flag: &str| self.settings.text(flag);
        let protocols = Protocols::parse(
            &text("tls-min-version"),
            &text("tls-max-version"),
            &self.settings.list("cipher-suites"),
        )
        .map_err(refused)?;
        let mut loaded = Vec::new();
        for (pair, ca, crl) in
            [("", "", "client-"), ("peer-", "peer-", "peer-"), ("peer-client-", "peer-", "peer-")]
        {
            let files = (self.find_file(pair, "cert-file")?, self.find_file(pair, "key-file")?);
            let (Some(certificate), Some(key)) = files else { continue };
            let ca = self.find_file(ca, "trusted-ca-file")?;
            let options = ServerOptions {
                identity: KeyPairFiles { certificate, key },
                verify_clients: ca.is_some(),
                ca,
                crl: self.find_file(crl, "crl-file")?,
                allowed: AllowedNames::Any,
                protocols: protocols.clone(),
            };
            Acceptor::new(options, Workers::new("tls-check", 1)).map_err(|error| {
                failed(format!("Kvorum would not start: {error} (docs/reference/certificates.md)"))
            })?;
            loaded.push(format!("--{pair}cert-file"));
        }
        Ok(if loaded.is_empty() {
            "no certificate files are set".into()
        } else {
            format!("Kvorum can load {}", loaded.join(" and "))
        })
    }

    /// Returns the file of a flag, if the flag is set.
    fn find_file(&self, prefix: &str, flag: &str) -> Checked<Option<PathBuf>> {
        let name = self.settings.text(&format!("{prefix}{flag}"));
        if name.is_empty() {
            return Ok(None);
        }
        let path = resolve(&self.directory, &name);
        fs::File::open(&path).map_err(|error| cannot_read(&path, error))?;
        Ok(Some(path))
    }
}

fn resolve(process: &Path, path: &str) -> PathBuf {
    process.join(if path.starts_with('/') { "root" } else { "cwd" }).join(path.trim_start_matches('/'))
}

/// Reads a file of NUL-terminated strings.
fn read_strings(path: &Path) -> Checked<Vec<OsString>> {
    let bytes = fs::read(path).map_err(|error| cannot_read(path, error))?;
    let strings = bytes.strip_suffix(b"\0").unwrap_or(&bytes).split(|byte| *byte == 0);
    Ok(strings.map(|string| OsStr::from_bytes(string).to_owned()).collect())
}

/// A line of `/proc/locks` reads `1: FLOCK ADVISORY WRITE PID MAJOR:MINOR:INODE 0 EOF`. Its device differs from the
/// file's on some file systems, so the process's open files decide.
pub(super) fn find_lock_holder(file: &Path) -> Option<PathBuf> {
    let identify = |path: &Path| path.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()));
    let id = identify(file)?;
    fs::read_to_string("/proc/locks").ok()?.lines().find_map(|line| {
        let mut fields = line.split_whitespace().skip(4);
        let directory = Path::new("/proc").join(fields.next()?);
        fields.next()?.strip_suffix(&format!(":{}", id.1))?;
        let mut open_files = fs::read_dir(directory.join("fd")).ok()?.flatten();
        open_files.any(|entry| identify(&entry.path()) == Some(id)).then_some(directory)
    })
}
