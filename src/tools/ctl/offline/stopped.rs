//! Reads a stopped member's data directory for `snapshot save --data-dir`, `snapshot status DIR` and `hashkv DIR`.

use std::fs::File;
use std::io::{self, BufWriter, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use kvorum_bootstrap::StoppedMember;
use kvorum_core::types::Revision;
use kvorum_snapshot::{HashKv, Source, Status};
use kvorum_storage::Layout;

use crate::base::fail::{Failure, describe_io};
use crate::base::flags::Flags;
use crate::base::screen::printable;
use crate::base::stderr::say;

const BUFFER_BYTES: usize = 1 << 20;

pub(super) struct Directory {
    layout: Layout,
    include_uncommitted: bool,
}

impl Directory {
    /// Returns `None` without a `path`, and then refuses the flags that apply only to a data directory.
    pub(super) fn new(path: Option<&Path>, flags: &Flags) -> Result<Option<Directory>, Failure> {
        let Some(path) = path else {
            return match ["wal-dir", "include-uncommitted"].iter().find(|flag| flags.changed(flag)) {
                Some(flag) => Err(Failure::bad_args(format!("--{flag} applies only to a data directory"))),
                None => Ok(None),
            };
        };
        let layout = Layout::new(path, flags.non_empty("wal-dir").map(Path::new));
        Ok(Some(Directory { layout, include_uncommitted: flags.bool("include-uncommitted") }))
    }

    /// Returns whether `directory` is among the member's files.
    pub(super) fn contains(&self, directory: &Path) -> bool {
        let own = [Some(&self.layout.root), self.layout.wal_dir.as_ref()].into_iter().flatten();
        let mut own = own.filter_map(|path| path.canonicalize().ok());
        directory.canonicalize().is_ok_and(|directory| own.any(|own| directory.starts_with(own)))
    }

    pub(super) fn write_snapshot(&self, file: &File) -> Result<(), Failure> {
        let member = self.read()?;
        if member.has_tenants() {
            say(&format!("Warning: {}\n", crate::kvorum::tenant::warnings::NOT_SAVED));
        }
        let written = member.write_snapshot(&mut BufWriter::with_capacity(BUFFER_BYTES, file));
        written.map_err(|error| self.failure("save a snapshot of", &error))
    }

    /// Returns the status of the snapshot that [`Self::write_snapshot`] writes.
    pub(super) fn status(&self) -> Result<Status, Failure> {
        let file = tempfile::tempfile().map_err(|error| {
            let (directory, error) = (std::env::temp_dir(), describe_io(&error));
            Failure::failed(format!("cannot create a file in {directory:?} ({error}); set TMPDIR"))
        })?;
        self.write_snapshot(&file)?;
        let source = Unlinked { size: file.metadata()?.len(), file };
        kvorum_snapshot::read_status(&source, &|_, _| {}).map_err(Failure::failed)
    }

    pub(super) fn hash_kv(&self, revision: i64) -> Result<HashKv, Failure> {
        self.read()?.hash_kv(Revision(revision)).map_err(Failure::failed)
    }

    /// Also reports on standard error what the data may lack.
    fn read(&self) -> Result<StoppedMember, Failure> {
        let member = StoppedMember::read(&self.layout, self.include_uncommitted);
        let member = member.map_err(|error| self.failure("read", &error))?;
        let caveat = caveat(member.is_only_voter, member.uncommitted_entries, self.include_uncommitted);
        say(&format!("Read member {:?} at revision {}. {caveat}\n", member.name, member.revision().0));
        Ok(member)
    }

    fn failure(&self, action: &str, error: &io::Error) -> Failure {
        let advice = match error.kind() {
            ErrorKind::InvalidData => "; use another member, or see `kvorumctl recover inspect`",
            _ => "",
        };
        let root = self.layout.root.display();
        Failure::failed(printable(&format!("cannot {action} data directory {root}: {error}{advice}")))
    }
}

fn caveat(is_only_voter: bool, uncommitted_entries: u64, are_included: bool) -> String {
    const ONLY: &str =
        "It was the only voter, so the data lacks writes only if this is an old or partial copy.";
    const LATER: &str = "The data lacks any write that the other members committed without this one.";
    let tail = format!("Log entries not known to be committed: {uncommitted_entries}.");
    match (uncommitted_entries, are_included) {
        _ if is_only_voter => ONLY.to_owned(),
        (0, _) => LATER.to_owned(),
        (_, true) => {
            format!("{LATER}\n{tail} They are included, and may hold writes that never took effect.")
        }
        (_, false) => format!(
            "{LATER}\n{tail} They are left out, and may hold acknowledged writes; --include-uncommitted adds them."
        ),
    }
}

/// A temporary file without a name, so that a killed process leaves no copy of the data.
struct Unlinked {
    file: File,
    size: u64,
}

impl Source for Unlinked {
    fn size(&self) -> u64 {
        self.size
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }
}
