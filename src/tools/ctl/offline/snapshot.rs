//! `snapshot save`, and etcdutl's `snapshot status`, `snapshot restore` and `hashkv`.
//! All but `restore` can also read a data directory, through `stopped`.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use kvorum_bootstrap::{RestoreError, RestoreOptions};
use kvorum_client::Client;
use tempfile::TempPath;

use crate::base::fail::{Exit, Failure, describe, describe_io};
use crate::base::globals::Globals;
use crate::base::interrupt::Interrupt;
use crate::base::print;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::base::stdout::print;
use crate::base::terminal::{Unit, progress_bar, progress_callback};
use crate::kvorum::tenant::warnings;
use crate::offline::stopped::Directory;

pub(super) async fn save(mut session: Session) -> Result<(), Failure> {
    let path = file_arg(&session, "snapshot save expects one argument <filename>")?;
    let flags = &session.flags;
    // An unset shell variable must not select an endpoint instead.
    if flags.changed("data-dir") && (flags.text("data-dir").is_empty() || flags.changed("endpoints")) {
        return Err(Failure::bad_args(
            "--data-dir needs a directory, and cannot be combined with --endpoints",
        ));
    }
    if let Some(directory) = Directory::new(flags.non_empty("data-dir").map(Path::new), flags)? {
        let saved = Interrupt::catch()?.cancels(save_directory(directory, &path)).await;
        saved.map_err(|failure| failure.with_exit(Exit::Interrupted))?;
        return print(format!("Snapshot saved at {}\n", path.display()));
    }
    let (globals, _) = session.globals()?;
    let transfer = async {
        let saved = tokio::time::timeout(globals.transfer_timeout, save_to(&globals, &path)).await;
        saved.map_err(|_| Failure::failed("context deadline exceeded"))?
    };
    let saved = Interrupt::catch()?.cancels(transfer).await;
    let (version, client) = saved.map_err(|failure| failure.with_exit(Exit::Interrupted))?;
    warn_of_fence(&path, |_| "point this job at the new cluster".to_owned());
    print(format!("Snapshot saved at {}\n", path.display()))?;
    warnings::after_save(&client).await;
    if version.is_empty() { Ok(()) } else { print(format!("Server version {version}\n")) }
}

/// Saves a snapshot and returns its storage version and the client. If it fails or is dropped, `path` stays as it was.
async fn save_to(globals: &Globals, path: &Path) -> Result<(String, Client), Failure> {
    if globals.endpoints.len() != 1 {
        let endpoints = globals.endpoints.join(" ");
        return Err(Failure::failed(format!(
            "snapshot must be requested to one selected node, not multiple [{endpoints}]"
        )));
    }
    let client = globals.connect().await?;
    let mut file = PartialFile::create(path)?;
    let version = download(&client, &mut file).await?;
    file.verify_and_commit().await?;
    Ok((version, client))
}

async fn save_directory(directory: Directory, path: &Path) -> Result<(), Failure> {
    if directory.contains(parent_of(path)) {
        return Err(Failure::failed(format!(
            "cannot save to {path:?}: choose a path outside the data directory"
        )));
    }
    let mut partial = PartialFile::create(path)?;
    let file = partial.file;
    let write = move || directory.write_snapshot(&file).map(|()| file);
    partial.file = tokio::task::spawn_blocking(write).await.map_err(Failure::failed)??;
    partial.verify_and_commit().await
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

async fn download(client: &Client, file: &mut PartialFile<'_>) -> Result<String, Failure> {
    let bar = progress_bar("Saving", Unit::Bytes);
    let mut stream = client.snapshot().await?;
    let mut version = None;
    while let Some(chunk) = stream.next().await {
        let chunk = chunk.map_err(|error| match version {
            None => Failure::from(error),
            Some(_) => Failure::failed(format!("could not receive snapshot: {}", describe(&error))),
        })?;
        file.write(&chunk.blob)?;
        bar.inc(chunk.blob.len() as u64);
        bar.set_length(bar.position().saturating_add(chunk.remaining_bytes));
        version.get_or_insert(chunk.version);
    }
    Ok(version.unwrap_or_default())
}

/// A private temporary file next to its destination. Dropping it deletes it.
///
/// A mounted bucket shows a file only once it is closed, so the file is closed before its name is used.
struct PartialFile<'a> {
    file: File,
    temporary: TempPath,
    path: &'a Path,
    directory: &'a Path,
}

impl<'a> PartialFile<'a> {
    fn create(path: &'a Path) -> Result<PartialFile<'a>, Failure> {
        // The final rename must not replace a device or a pipe.
        let is_special = path.metadata().is_ok_and(|metadata| !metadata.is_file());
        let Some(name) = path.file_name().filter(|_| !is_special) else {
            return Err(Failure::failed(format!(
                "cannot save to {path:?}: expected the path of a regular file"
            )));
        };
        let directory = parent_of(path);
        let prefix = format!("{}.", name.display());
        let file = tempfile::Builder::new().prefix(&prefix).suffix(".part").tempfile_in(directory);
        let (file, temporary) = file.map_err(|error| io_failure("create", path, &error))?.into_parts();
        Ok(PartialFile { file, temporary, path, directory })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.file.write_all(bytes).map_err(|error| io_failure("write", self.path, &error))
    }

    async fn verify_and_commit(self) -> Result<(), Failure> {
        let PartialFile { file, temporary, path, directory } = self;
        let closed =
            tokio::task::spawn_blocking(move || sync_and_close(file)).await.map_err(Failure::failed)?;
        closed.map_err(|error| io_failure("write", path, &error))?;
        let partial = temporary.to_path_buf();
        let verify = move || kvorum_snapshot::verify(&partial, &progress("Verifying"));
        tokio::task::spawn_blocking(verify).await.map_err(Failure::failed)?.map_err(Failure::failed)?;
        temporary.persist(path).map_err(|error| io_failure("rename the download to", path, &error.error))?;
        File::open(directory)
            .and_then(|directory| directory.sync_all())
            .map_err(|error| io_failure("fsync", directory, &error))
    }
}

/// A mounted bucket or a share may report a failed upload only at the close, which dropping the file would hide.
fn sync_and_close(file: File) -> std::io::Result<()> {
    file.sync_all()?;
    Ok(nix::unistd::close(file)?)
}

fn io_failure(action: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::failed(format!("could not {action} {} ({})", path.display(), describe_io(error)))
}

pub(super) fn status(mut session: Session) -> Result<(), Failure> {
    let path = file_arg(&session, "snapshot status requires exactly one argument")?;
    check_exists(&path)?;
    let printer = offline_printer(&mut session)?;
    let status = match Directory::new(path.is_dir().then_some(&path), &session.flags)? {
        Some(directory) => directory.status()?,
        None => kvorum_snapshot::status(&path, &progress("Reading")).map_err(Failure::failed)?,
    };
    print(printer.snapshot_status(&status)?)
}

pub(super) fn hash_kv(mut session: Session) -> Result<(), Failure> {
    let usage = format!("accepts 1 arg(s), received {}", session.args().len());
    let path = file_arg(&session, &usage).map_err(|failure| failure.with_exit(Exit::Failed))?;
    let printer = offline_printer(&mut session)?;
    check_exists(&path)?;
    let revision = session.flags.int("rev");
    let hash = match Directory::new(path.is_dir().then_some(&path), &session.flags)? {
        Some(directory) => directory.hash_kv(revision)?,
        None => kvorum_snapshot::hash_kv(&path, revision, &progress("Hashing")).map_err(Failure::failed)?,
    };
    print(printer.snapshot_hash(hash.hash, hash.hash_revision.0, hash.compact_revision.0)?)
}

pub(super) fn restore(session: Session) -> Result<(), Failure> {
    let flags = &session.flags;
    let name = flags.text("name");
    let options = RestoreOptions {
        snapshot: file_arg(&session, "snapshot restore requires exactly one argument")?,
        data_dir: flags.non_empty("data-dir").unwrap_or(&format!("{name}.etcd")).into(),
        wal_dir: flags.non_empty("wal-dir").map(Into::into),
        name: name.to_owned(),
        initial_cluster: flags.text("initial-cluster").to_owned(),
        initial_cluster_token: flags.text("initial-cluster-token").to_owned(),
        initial_advertise_peer_urls: flags.text("initial-advertise-peer-urls").to_owned(),
        skip_hash_check: flags.bool("skip-hash-check"),
        bump_revision: flags.uint("bump-revision"),
        mark_compacted: flags.bool("mark-compacted"),
    };
    refuse_ambiguous_paths(&options)?;
    let restored =
        kvorum_bootstrap::restore(&options, &progress("Restoring")).map_err(|error| match error {
            RestoreError::BumpFlags => Failure::bad_args(error),
            _ => Failure::failed(error),
        })?;
    say(&log_line(
        "info",
        "restored snapshot",
        &[
            ("path", &options.snapshot.to_string_lossy()),
            ("data-dir", &options.data_dir.to_string_lossy()),
            ("cluster-id", &restored.cluster.to_string()),
            ("member-id", &restored.member.to_string()),
            ("revision", &restored.revision.0.to_string()),
        ],
    ));
    warn_of_fence(&options.snapshot, |ids| {
        format!(
            "the restored cluster refuses writes until you run `kvorumctl alarm disarm --force-fence={ids}`"
        )
    });
    Ok(())
}

/// A restore keeps the fence, because members that etcdutl has restored from the same file must have the same state.
fn warn_of_fence(snapshot: &Path, advise: impl Fn(&str) -> String) {
    let message = match kvorum_snapshot::fences(snapshot) {
        Ok(fences) if fences.is_empty() => return,
        Ok(fences) => format!(
            "the snapshot was taken behind the fence of a switch, so it lacks later writes to the new cluster; {}",
            advise(&Vec::from_iter(fences.iter().map(|id| format!("{id:x}"))).join(","))
        ),
        Err(error) => format!("cannot read the snapshot's alarms: {error}"),
    };
    say(&log_line("warn", &message, &[]));
}

/// A restore into the container's own layer would vanish, and the member would start empty on its volume.
fn refuse_ambiguous_paths(options: &RestoreOptions) -> Result<(), Failure> {
    use kvorum_bootstrap::legacy::{CURRENT, PREVIOUS, inspect, is_in_image};
    let storage = |base| inspect(base, &options.data_dir, options.wal_dir.as_deref());
    if is_in_image() && storage(PREVIOUS) > storage(CURRENT) {
        return Err(Failure::bad_args(format!(
            "--data-dir {:?} or --wal-dir is relative to {CURRENT}, but its volume or data is under {PREVIOUS}; \
             use absolute paths",
            options.data_dir
        )));
    }
    Ok(())
}

/// Returns the printer without applying `ETCDCTL_` variables, which etcdutl does not read.
fn offline_printer(session: &mut Session) -> Result<print::Printer, Failure> {
    session.environment.clear();
    session.printer()
}

fn file_arg(session: &Session, usage: &str) -> Result<PathBuf, Failure> {
    match session.args() {
        [path] => Ok(OsStr::from_bytes(path).into()),
        _ => Err(Failure::bad_args(usage)),
    }
}

fn check_exists(path: &Path) -> Result<(), Failure> {
    path.metadata()
        .map(drop)
        .map_err(|error| Failure::failed(format!("stat {}: {}", path.display(), describe_io(&error))))
}

fn progress(message: &'static str) -> impl Fn(u64, u64) + Sync {
    progress_callback(progress_bar(message, Unit::Steps))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_verified_download_replaces_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("backup.db");
        std::fs::write(&path, "previous").unwrap();
        let body = [7; 16384];
        let valid =
            [&body[..], aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &body).as_ref()].concat();
        let damaged = [&[8], &valid[1..]].concat();
        for download in [&[], &body[..], &valid[..5000], &damaged, &valid] {
            let mut file = PartialFile::create(&path).unwrap();
            file.write(download).unwrap();
            let result = file.verify_and_commit().await;
            assert_eq!(result.is_ok(), download == valid, "{result:?}");
            assert_eq!(std::fs::read(&path).unwrap(), if result.is_ok() { download } else { b"previous" });
            assert_eq!(directory.path().read_dir().unwrap().count(), 1);
        }
    }

    /// A pipe cannot be synced, and the empty file would fail the verification with another message.
    #[tokio::test]
    async fn the_file_is_finished_before_it_is_verified() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("backup.db");
        let mut partial = PartialFile::create(&path).unwrap();
        let (_reader, writer) = std::io::pipe().unwrap();
        partial.file = File::from(std::os::fd::OwnedFd::from(writer));
        let failure = partial.verify_and_commit().await.unwrap_err();
        assert!(failure.text.contains("could not write"), "{failure:?}");
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }
}
