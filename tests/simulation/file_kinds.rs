//! The kinds of file in a data directory. The fault table and its sample on real processes both fail on any other.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    Wal,
    Spare,
    Watermark,
    Owner,
    Identity,
    Checkpoint,
    Segment,
    Heads,
    EtcdGuard,
    Lock,
    /// Simulated members have none.
    Ballast,
}

impl FileKind {
    /// Returns `None` for a file that is still being written, which a start deletes.
    ///
    /// # Panics
    /// If the table does not cover the file.
    pub fn of(name: &str) -> Option<Self> {
        Some(match (name, name.rsplit('.').next()?) {
            (_, "tmp" | "new") => return None,
            (_, "kvwal") => Self::Wal,
            (_, "spare") => Self::Spare,
            (_, "checkpoint") => Self::Checkpoint,
            (_, "segment") => Self::Segment,
            (_, "heads") => Self::Heads,
            ("owner.json", _) => Self::Owner,
            ("identity.json", _) => Self::Identity,
            ("proxy", _) => Self::EtcdGuard,
            ("lock", _) => Self::Lock,
            ("ballast", _) => Self::Ballast,
            _ if name.starts_with("synced-") => Self::Watermark,
            _ => panic!("{name} is a new kind of file; add it to tests/simulation/lifecycle/table.rs"),
        })
    }
}
