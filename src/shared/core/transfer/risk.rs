//! What a backup command refuses to do unless `--accept` names it.
//!
//! A command calls [`Accepted::require`] before it changes anything. The refusal carries the flag that answers it, and
//! `kvorumctl` prints the user's command line with that flag.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{FailureReason, TransferError, bounded_line};

/// Adds names to `--accept`. The operator uses it because an older `kvorumctl` exits on an unknown flag or name.
pub const ACCEPT_VARIABLE: &str = "KVORUM_ACCEPT";

/// Separates a refusal's cause from its names.
const ANSWER_PREFIX: &str = ", or add --accept=";

/// Leaves room for the names in a bounded message.
const CAUSE_BYTES_MAX: usize = 850;

/// A loss or an exposure. Its name is its override, in `--accept` and in the `accept` fields of the CRDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Risk {
    /// Use the users and roles of the base backup, although they have changed since.
    OldAccess,
    /// Use the newest users and roles that can be read, although they are known to have changed since.
    LostAccessChanges,
    /// Leave authentication disabled, although the source has had it enabled.
    OpenAccess,
    /// Restore without the tenant limits that the backup has.
    LostLimits,
    /// Skip denied or cold objects, although they may show newer data or newer access rules.
    WithheldObjects,
    /// Store plaintext after encrypted backups.
    Plaintext,
    /// Delete the only history in a store.
    OnlyHistory,
    /// Delete a history that is still being written.
    ActiveHistory,
}

impl Risk {
    pub const OF_RESTORE: [Self; 5] =
        [Self::OldAccess, Self::LostAccessChanges, Self::OpenAccess, Self::LostLimits, Self::WithheldObjects];

    /// Finds a name among the risks of one command.
    pub fn parse(name: &str, known: &[Self]) -> Result<Self, String> {
        known.iter().copied().find(|risk| risk.to_string() == name).ok_or_else(|| {
            let names: Vec<_> = known.iter().map(Self::to_string).collect();
            format!("{name:?} is not a risk of this command; use {}", names.join(", "))
        })
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The risks that the user has accepted. `Display` gives the value of `--accept`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accepted(BTreeSet<Risk>);

impl Accepted {
    pub fn contains(&self, risk: Risk) -> bool {
        self.0.contains(&risk)
    }

    /// Refuses unless the risk is accepted. `cause` says what would happen, and ends with the safe way on.
    pub fn require(&self, risk: Risk, cause: impl fmt::Display) -> Result<(), TransferError> {
        self.require_all([(risk, cause.to_string())])
    }

    /// Makes one refusal of all risks that are not accepted, so that one command answers it.
    pub fn require_all(&self, found: impl IntoIterator<Item = (Risk, String)>) -> Result<(), TransferError> {
        let (risks, causes): (BTreeSet<_>, Vec<_>) =
            found.into_iter().filter(|(risk, _)| !self.contains(*risk)).unzip();
        if risks.is_empty() {
            return Ok(());
        }
        let names = Self(risks);
        let cause = bounded_line(&causes.join(". Also, "), CAUSE_BYTES_MAX);
        let error = FailureReason::ConfirmationRequired.error(format!("{cause}{ANSWER_PREFIX}{names}"));
        Err(error.answered_by(format!("--accept={names}")))
    }

    /// Splits the message of a refusal into its cause and the names that answer it.
    pub fn split_refusal(message: &str) -> Option<(&str, Vec<&str>)> {
        let (cause, names) = message.rsplit_once(ANSWER_PREFIX)?;
        let is_list = names.chars().all(|char| char.is_ascii_alphanumeric() || char == ',');
        is_list.then(|| (cause, names.split(',').collect()))
    }
}

impl FromIterator<Risk> for Accepted {
    fn from_iter<I: IntoIterator<Item = Risk>>(risks: I) -> Self {
        Self(risks.into_iter().collect())
    }
}

impl fmt::Display for Accepted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(Risk::to_string)).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_refusal_names_every_risk_that_is_not_accepted() {
        let found = || Risk::OF_RESTORE.map(|risk| (risk, "x".repeat(600)));
        let accepted = Accepted::from_iter([Risk::OldAccess, Risk::LostLimits, Risk::WithheldObjects]);
        let refusal = accepted.require_all(found()).unwrap_err();
        assert_eq!(refusal.answers, ["--accept=LostAccessChanges,OpenAccess"]);
        let (_, names) = Accepted::split_refusal(&refusal.message).unwrap();
        assert_eq!(names, ["LostAccessChanges", "OpenAccess"]);
        assert_eq!(Accepted::from_iter(Risk::OF_RESTORE).require_all(found()), Ok(()));
    }
}
