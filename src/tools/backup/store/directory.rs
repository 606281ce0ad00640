//! What a directory store needs beyond the library: a fast listing, and cleanup after killed uploads.
//!
//! Listings omit the staging files of `staged`.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use futures::{Stream, TryStreamExt, future};
use jiff::Timestamp;
use object_store::Error;
use walkdir::{DirEntry, WalkDir};

use super::Object;
use super::mount::Root;
use crate::format::entry::SUCCESSION;
use crate::format::layout::{ARCHIVE, BACKUPS, HISTORIES};
use crate::format::rules::RULES;

/// The directories that Kvorum writes to. Others may belong to another store or program.
pub(super) const DIRECTORIES: [&str; 5] = [BACKUPS, ARCHIVE, HISTORIES, RULES, SUCCESSION];

pub(super) fn local_error(error: io::Error) -> Error {
    Error::Generic { store: "file", source: error.into() }
}

/// Lists the files below `root/directory`. A segment costs no system call of its own.
pub(super) fn list(root: &Root, directory: &'static str) -> impl Stream<Item = io::Result<Object>> + use<> {
    let start = root.path.join(directory);
    let entries = WalkDir::new(&start).min_depth(1).follow_links(true).into_iter();
    let objects = entries.map(move |entry| {
        let object = entry.map_err(io::Error::from).and_then(|entry| describe(&start, directory, &entry));
        unless_missing(object).map(Option::flatten)
    });
    root.iterate(objects).try_filter_map(future::ok)
}

/// Returns `None` if the entry is not an object.
fn describe(start: &Path, directory: &str, entry: &DirEntry) -> io::Result<Option<Object>> {
    let relative = &entry.path().as_os_str().as_encoded_bytes()[start.as_os_str().len()..];
    let Ok(relative) = str::from_utf8(relative) else { return Ok(None) };
    if !entry.file_type().is_file() || staged_name(relative).is_some() {
        return Ok(None);
    }
    let path = [directory, relative].concat();
    if directory == ARCHIVE && path.ends_with(".zst") {
        return Ok(Some(Object { path, size: 0, modified: Timestamp::UNIX_EPOCH }));
    }
    let metadata = entry.metadata()?;
    let modified = Timestamp::try_from(metadata.modified()?).unwrap_or_default();
    Ok(Some(Object { path, size: metadata.len(), modified }))
}

/// Returns the name that a staging file will get, or `None` for any other file.
fn staged_name(file: &str) -> Option<&str> {
    let name = file.trim_end_matches(|char: char| char.is_ascii_digit());
    name.strip_suffix('#').filter(|_| name.len() < file.len())
}

/// Another process may delete any file at any time.
pub(super) fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Removes the staging files and empty directories that have not changed for `older_than`, one entry for each item.
pub(super) fn remove_stale_uploads(
    root: &Path,
    older_than: Duration,
) -> impl Iterator<Item = io::Result<()>> + use<> {
    let walks =
        DIRECTORIES.map(|directory| WalkDir::new(root.join(directory)).min_depth(1).contents_first(true));
    let root = root.to_owned();
    let remove_if_stale = move |entry: DirEntry| {
        let is_directory = entry.file_type().is_dir();
        if !is_directory && entry.file_name().to_str().and_then(staged_name).is_none() {
            return Ok(());
        }
        // A time in the future is an error here, and counts as recent.
        if entry.metadata()?.modified()?.elapsed().is_ok_and(|age| age >= older_than) {
            if is_directory {
                // This fails unless the directory is empty.
                let _ = fs::remove_dir(entry.path());
            } else {
                fs::remove_file(entry.path())?;
                remove_empty_parents(&root, entry.path());
            }
        }
        io::Result::Ok(())
    };
    let entries = walks.into_iter().flatten();
    entries.map(move |entry| unless_missing(entry.map_err(Into::into).and_then(&remove_if_stale)).map(drop))
}

pub(super) fn remove_empty_parents(root: &Path, file: &Path) {
    let mut parents = file.ancestors().skip(1).take_while(|parent| *parent != root);
    let _ = parents.try_for_each(fs::remove_dir);
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};
    use std::time::SystemTime;

    use tempfile::TempDir;

    use super::*;
    use crate::store::Store;
    use crate::store::tests::store_with;

    const HOUR: Duration = Duration::from_hours(1);

    fn tree(root: &TempDir) -> Vec<String> {
        let entries = WalkDir::new(root).min_depth(1).sort_by_file_name().into_iter();
        entries.map(|entry| entry.unwrap().path().strip_prefix(root).unwrap().display().to_string()).collect()
    }

    async fn sizes(store: &Store, directory: &'static str) -> Vec<(String, u64)> {
        let objects = store.list(directory).map_ok(|object| (object.path, object.size));
        let mut objects: Vec<_> = objects.try_collect().await.unwrap();
        objects.sort();
        objects
    }

    #[tokio::test]
    async fn a_listing_has_every_object_and_no_staging_file() {
        let segments: Vec<_> =
            (0..=crate::store::mount::BATCH).map(|index| format!("archive/c/{index:05}.zst")).collect();
        let mut files =
            vec!["archive/c/chain.json", "archive/c/9.zst#1", "backups/a/b#12", "backups/a/b#.zst"];
        files.extend(segments.iter().map(String::as_str));
        let (root, store) = store_with(&files);
        for (target, link) in [("a", "backups/linked"), ("missing", "backups/broken")] {
            std::os::unix::fs::symlink(target, root.path().join(link)).unwrap();
        }
        let mut expected: Vec<_> = segments.into_iter().map(|path| (path, 0)).collect();
        expected.push(("archive/c/chain.json".into(), 4));
        assert_eq!(sizes(&store, ARCHIVE).await, expected);
        let expected = ["backups/a/b#.zst", "backups/linked/b#.zst"].map(|path| (path.to_owned(), 4));
        assert_eq!(sizes(&store, BACKUPS).await, expected);
        assert_eq!(sizes(&store, "missing").await, []);
    }

    #[tokio::test]
    async fn an_unfinished_upload_leaves_nothing() {
        let (root, store) = store_with(&[]);
        let start = async || {
            let mut upload = store.start_upload("backups/a/b").await.unwrap();
            upload.put_part("data".into()).await.unwrap();
            upload
        };
        let mut aborted = start().await;
        aborted.abort().await.unwrap();
        assert_eq!(tree(&root), [""; 0]);
        drop(start().await);
        assert_eq!(tree(&root), [""; 0]);

        // A directory in the object's place makes the last step fail.
        let mut failed = store.start_upload("backups/a/c").await.unwrap();
        fs::create_dir(root.path().join("backups/a/c")).unwrap();
        failed.complete().await.unwrap_err();
        assert_eq!(tree(&root), ["backups", "backups/a", "backups/a/c"]);

        store.start_upload("backups/a/d").await.unwrap().complete().await.unwrap();
        assert_eq!(sizes(&store, BACKUPS).await, [("backups/a/d".to_owned(), 0)]);
    }

    #[tokio::test]
    async fn only_what_the_store_creates_is_closed_to_other_users() {
        let (root, store) = store_with(&["archive/old/1.zst", "reference/file"]);
        let mode = |path: &str| fs::metadata(root.path().join(path)).unwrap().permissions().mode() & 0o7777;
        let existing = ["", "archive", "archive/old"];
        for path in existing {
            fs::set_permissions(root.path().join(path), fs::Permissions::from_mode(0o2777)).unwrap();
        }
        store.put("archive/old/2.zst", "data".into()).await.unwrap();
        store.put_if_absent("backups/a/manifest.json", "data".into()).await.unwrap();
        let mut upload = store.start_upload("backups/a/b").await.unwrap();
        assert_eq!(mode("backups/a/b#1") & 0o007, 0);
        upload.complete().await.unwrap();

        assert_eq!(existing.map(mode), [0o2777; 3]);
        for file in ["archive/old/2.zst", "backups/a/manifest.json", "backups/a/b"] {
            assert_eq!(mode(file), mode("reference/file") & 0o660, "{file}");
        }
        for directory in ["backups", "backups/a"] {
            assert_eq!(mode(directory) & 0o777, mode("reference") & 0o770, "{directory}");
            assert!(
                !cfg!(target_os = "linux") || mode(directory) & 0o2000 != 0,
                "{directory} lost its group"
            );
        }
    }

    #[tokio::test]
    async fn new_files_belong_to_the_owner_of_the_store_only_if_it_has_written_there() {
        for has_written in [true, false] {
            let (root, store) = store_with(&["histories/a.json"]);
            // Only root can give the store away. Any other user stays its owner.
            let own = rustix::process::geteuid();
            for path in
                ["", "histories"].into_iter().take(if has_written { 2 } else { 1 }).filter(|_| own.is_root())
            {
                std::os::unix::fs::chown(root.path().join(path), Some(65534), None).unwrap();
            }
            store.put("archive/c/1.zst", "data".into()).await.unwrap();
            store.put_if_absent("backups/a/manifest.json", "data".into()).await.unwrap();
            store.start_upload("backups/a/b").await.unwrap().complete().await.unwrap();
            let owner = |path: &str| fs::metadata(root.path().join(path)).unwrap().uid();
            let expected = if has_written { owner("") } else { own.as_raw() };
            assert_eq!(Vec::from_iter(tree(&root).iter().take(7).map(|path| owner(path))), [expected; 7]);
        }
    }

    #[tokio::test]
    async fn a_store_that_is_gone_is_neither_empty_nor_created_again() {
        let (root, store) = store_with(&["backups/a/b"]);
        fs::remove_dir_all(&root).unwrap();
        let errors = [
            store.put("archive/c/1.zst", "data".into()).await.unwrap_err(),
            store.start_upload("backups/a/c").await.unwrap_err(),
            store.get("backups/a/b").await.unwrap_err(),
            store.list(BACKUPS).try_collect::<Vec<_>>().await.map(drop).unwrap_err(),
        ];
        for error in errors {
            assert!(error.reason.is_transient() && error.message.contains("no longer mounted"), "{error}");
        }
        assert!(!root.path().exists());
        fs::create_dir(&root).unwrap();
        store.put("archive/c/1.zst", "data".into()).await.unwrap();
    }

    /// Opening a FIFO blocks until it has a writer, as a call to a silent share does.
    #[tokio::test]
    async fn a_file_that_never_answers_fails_after_the_timeout() {
        let (root, store) =
            crate::store::tests::store_with_timeout(&["backups/a/b"], Duration::from_millis(200));
        let path = root.path().join("backups/a/fifo");
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        let error = store.get("backups/a/fifo").await.unwrap_err();
        assert!(
            error.reason.is_transient() && error.message.contains("has not answered for 200ms"),
            "{error}"
        );
        // This releases the abandoned thread.
        fs::File::options().write(true).open(path).unwrap();
    }

    /// A directory that can be written but not read cannot be opened for a sync.
    #[cfg(target_os = "linux")]
    #[test]
    fn a_file_whose_directory_was_not_synced_is_not_stored() {
        let (root, store) = store_with(&["backups/a/snapshot"]);
        let set_mode =
            |mode| fs::set_permissions(root.path().join("backups/a"), fs::Permissions::from_mode(mode));
        // Root ignores the mode unless the thread that writes gives up its capabilities.
        let obey_modes = || {
            let mut sets = rustix::thread::capabilities(None).unwrap();
            sets.effective = rustix::thread::CapabilitySet::empty();
            rustix::thread::set_capabilities(None, sets).unwrap();
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .on_thread_start(obey_modes)
            .build()
            .unwrap();
        let put = || runtime.block_on(store.put_if_absent("backups/a/manifest.json", "data".into()));
        set_mode(0o300).unwrap();
        let failed = put();
        set_mode(0o700).unwrap();
        assert!(failed.unwrap_err().message.contains("cannot write backups/a/manifest.json"));
        assert_eq!(tree(&root), ["backups", "backups/a", "backups/a/snapshot"]);
        assert_eq!(put().unwrap(), "data");
    }

    #[test]
    fn a_denied_directory_gets_no_advice_about_credentials() {
        let (_root, store) = store_with(&[]);
        let error = store.error("list", BACKUPS, &local_error(rustix::io::Errno::ACCESS.into())).to_string();
        assert!(error.contains("chown -R") && !error.contains("credentials"), "{error}");
    }

    #[tokio::test]
    async fn writers_of_one_path_do_not_disturb_each_other() {
        let (root, store) = store_with(&["backups/a/b#1"]);
        assert_eq!(store.put_if_absent("backups/a/b", "first".into()).await.unwrap(), "first");
        assert_eq!(store.put_if_absent("backups/a/b", "second".into()).await.unwrap(), "first");
        store.put("backups/a/b", "third".into()).await.unwrap();
        assert_eq!(store.get("backups/a/b").await.unwrap().unwrap(), "third");

        let mut upload = store.start_upload("backups/a/c").await.unwrap();
        let parts = ["one ", "two"].map(|part| upload.put_part(part.into()));
        for part in parts.into_iter().rev() {
            part.await.unwrap();
        }
        upload.complete().await.unwrap();
        assert_eq!(store.get("backups/a/c").await.unwrap().unwrap(), "one two");
        assert_eq!(tree(&root), ["backups", "backups/a", "backups/a/b", "backups/a/b#1", "backups/a/c"]);
    }

    #[tokio::test]
    async fn only_stale_staging_files_and_empty_directories_are_removed() {
        let old = ["archive/c/1.zst", "archive/c/2.zst#1", "backups/killed/a#2", "other/a#1"];
        let (root, store) = store_with(&[&old[..], &["backups/running/a#1", "backups/future/a#1"]].concat());
        for directory in ["backups/empty", "backups/new"] {
            fs::create_dir(root.path().join(directory)).unwrap();
        }
        let touch = |path, time| fs::File::open(root.path().join(path)).unwrap().set_modified(time).unwrap();
        for path in old.into_iter().chain(["backups/empty", "backups/running"]) {
            touch(path, SystemTime::now() - 2 * HOUR);
        }
        touch("backups/future/a#1", SystemTime::now() + 2 * HOUR);
        store.remove_stale_uploads(HOUR).await.unwrap();
        assert_eq!(
            tree(&root).join(" "),
            "archive archive/c archive/c/1.zst backups backups/future backups/future/a#1 backups/new \
             backups/running backups/running/a#1 other other/a#1"
        );
    }
}
