//! The objects that a store lists, but has not served.
//!
//! An object that cannot be read is one of two things:
//!
//! | Class | The store | Its contents |
//! |---|---|---|
//! | Damaged | Served it, but it is invalid, gone or from a newer release | Cannot be had. A listing shows all that is known |
//! | Withheld | Failed, timed out, denied the read, or keeps it in an archive tier | Are unknown, and may be intact |
//!
//! A withheld object is in [`Catalog::withheld`] and in no other list. `restore::withheld` and `retention::withheld`
//! decide which of them could change a command's decision.

use kvorum_core::transfer::{FailureReason as Reason, TransferError};

use super::{Catalog, Chain, Unreadable};
use crate::error::Result;
use crate::format::layout::SegmentName;
use crate::format::role::Declaration;

#[derive(Clone, Debug)]
pub(crate) struct Withheld {
    pub subject: Subject,
    pub error: TransferError,
}

/// A withheld object, with what the listing shows of it.
#[derive(Clone, Debug)]
pub(crate) enum Subject {
    Manifest(Box<Unreadable>),
    Snapshot {
        backup: String,
    },
    /// The chain has a default header.
    Header(Box<Chain>),
    Segment {
        chain: String,
        name: SegmentName,
    },
    Declaration {
        history: String,
    },
    Assignments {
        path: String,
    },
}

/// Returns whether a read has failed because of the store, and so says nothing about the object.
pub(crate) fn is_withheld(error: &TransferError) -> bool {
    use Reason::{StoreAccessDenied, StoreFull, StoreNotFound, StoreRejected};
    error.reason.is_transient()
        || matches!(error.reason, StoreAccessDenied | StoreRejected | StoreNotFound | StoreFull)
}

impl Withheld {
    /// Returns false if the object is denied or cold, which can last for good.
    pub(crate) fn is_transient(&self) -> bool {
        self.error.reason.is_transient()
    }

    /// Returns whether it is one of the JSON documents that the catalog is built from.
    pub(crate) fn is_document(&self) -> bool {
        !matches!(self.subject, Subject::Snapshot { .. } | Subject::Segment { .. })
    }

    /// Returns the name by which `backup delete` removes it.
    pub(crate) fn name(&self) -> String {
        match &self.subject {
            Subject::Manifest(entry) => entry.name.clone(),
            Subject::Snapshot { backup } => backup.clone(),
            Subject::Header(chain) => chain.id.clone(),
            Subject::Segment { chain, name } => name.path(chain),
            Subject::Declaration { history } => Declaration::path(history),
            Subject::Assignments { path } => path.clone(),
        }
    }

    fn describe(&self) -> String {
        match &self.subject {
            Subject::Manifest(entry) => format!("the manifest of backup {}", entry.name),
            Subject::Snapshot { backup } => format!("the snapshot of backup {backup}"),
            Subject::Header(chain) => format!("the header of chain {}", chain.id),
            Subject::Segment { chain, .. } => format!("a segment of chain {chain}"),
            Subject::Declaration { history } => format!("the declared role of history {history}"),
            Subject::Assignments { .. } => "a record of inferred histories".to_owned(),
        }
    }
}

/// Some withheld objects, and the one that a message names.
pub(crate) struct Summary<'a> {
    /// A transient one if there is any, because the next attempt may then decide otherwise.
    pub first: &'a Withheld,
    others: usize,
}

impl<'a> Summary<'a> {
    pub(crate) fn of(objects: impl IntoIterator<Item = &'a Withheld>) -> Option<Self> {
        let objects = Vec::from_iter(objects);
        let first = objects.iter().copied().min_by_key(|object| !object.is_transient())?;
        Some(Self { first, others: objects.len() - 1 })
    }

    /// Returns a clause such as "the store withholds the manifest of backup monday and 2 more".
    pub(crate) fn describe(&self) -> String {
        let others = if self.others > 0 { format!(" and {} more", self.others) } else { String::new() };
        format!("the store withholds {}{others}", self.first.describe())
    }

    /// Returns an error with the store's reason and the way out. `outcome` says what the command did not do.
    pub(crate) fn refuse(&self, outcome: &str) -> TransferError {
        let Withheld { subject, error } = self.first;
        let remove = format!(
            "remove it with `kvorumctl backup delete {} --force` and the store's flags",
            self.first.name()
        );
        let advice = match subject {
            _ if self.first.is_transient() => "Try again".to_owned(),
            Subject::Segment { chain, .. } => {
                format!("Make it readable, or {remove}; the name {chain} removes the whole chain")
            }
            _ => format!("Make it readable, or {remove}"),
        };
        error.reason.error(format!("{outcome}, because {}. {advice}. The cause: {error}", self.describe()))
    }
}

impl Catalog {
    /// Returns what was read, and records the object if the store withheld it.
    pub(crate) fn classify<T>(&mut self, subject: Subject, read: Result<T>) -> Option<T> {
        match read {
            Ok(contents) => return Some(contents),
            Err(error) if is_withheld(&error) => self.withhold(Withheld { subject, error }),
            Err(_) => {}
        }
        None
    }

    /// Records an object once, although several readers may ask for it.
    pub(crate) fn withhold(&mut self, object: Withheld) {
        let name = object.name();
        if object.is_document() || self.withheld.iter().all(|known| known.name() != name) {
            self.withheld.push(object);
        }
    }

    /// Fails if any withheld object `matters`.
    pub(crate) fn require_served(&self, outcome: &str, matters: impl Fn(&Withheld) -> bool) -> Result<()> {
        let found = Summary::of(self.withheld.iter().filter(|object| matters(object)));
        found.map_or(Ok(()), |found| Err(found.refuse(outcome)))
    }

    /// Corrects an error that says that the store lacks something, if a withheld document may have it.
    pub(crate) fn explain(&self, error: TransferError) -> TransferError {
        use Reason::{AmbiguousHistory, BackupCorrupt, BackupNotFound, BackupStale, TargetOutsideWindow};
        let Some(Summary { first, .. }) = self.withheld_documents() else { return error };
        match error.reason {
            // `--history` answers this without the document.
            AmbiguousHistory if !first.is_transient() => self.mention_withheld(error),
            AmbiguousHistory | BackupCorrupt | BackupNotFound | BackupStale | TargetOutsideWindow => {
                first.error.reason.error(self.mention_withheld(error))
            }
            _ => error,
        }
    }

    /// Adds the withheld documents to the message of an error.
    pub(crate) fn mention_withheld(&self, error: TransferError) -> TransferError {
        let Some(found) = self.withheld_documents() else { return error };
        let message = format!("{:.600}. But {}: {}", error.message, found.describe(), found.first.error);
        TransferError { answers: error.answers, ..error.reason.error(message) }
    }

    pub(crate) fn withheld_documents(&self) -> Option<Summary<'_>> {
        Summary::of(self.withheld.iter().filter(|object| object.is_document()))
    }

    pub(crate) fn withheld_manifests(&self) -> impl Iterator<Item = &Unreadable> {
        self.withheld.iter().filter_map(|object| match &object.subject {
            Subject::Manifest(entry) => Some(&**entry),
            _ => None,
        })
    }

    /// Returns the chains whose header is withheld.
    pub(crate) fn withheld_chains(&self) -> impl Iterator<Item = &Chain> {
        self.withheld.iter().filter_map(|object| match &object.subject {
            Subject::Header(chain) => Some(&**chain),
            _ => None,
        })
    }

    pub(crate) fn is_role_withheld(&self, id: &str) -> bool {
        let is_its_role =
            |object: &Withheld| matches!(&object.subject, Subject::Declaration { history } if history == id);
        self.withheld.iter().any(is_its_role)
    }

    /// Returns whether the object could give a backup or a chain that names no history another one.
    pub(crate) fn may_change_inference(&self, object: &Withheld) -> bool {
        match object.subject {
            Subject::Manifest(_) | Subject::Header(_) => !self.inferred.is_empty(),
            Subject::Assignments { .. } => !self.inferred.is_empty() || !self.assignments.is_empty(),
            Subject::Snapshot { .. } | Subject::Segment { .. } | Subject::Declaration { .. } => false,
        }
    }
}
