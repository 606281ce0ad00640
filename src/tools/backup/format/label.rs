//! The `source` of a restore. The cluster keeps it as replicated state, and so knows what it continues.
//!
//! ```text
//! ID [at MICROSECONDS] [with CAVEAT,...,as-ROLE] [of history HISTORY up to REVISION]
//! ```
//!
//! Kvorum 0.3 wrote only the ID and the last part, and reads the rest as part of the ID.

use std::fmt;

use jiff::Timestamp;

use super::role::Role;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Label {
    pub restore_id: String,
    /// When the restore began, or the last time in the store if that is later.
    pub time: Option<Timestamp>,
    /// The codes of the restore's warnings, which a rerun repeats.
    pub caveats: Vec<String>,
    /// It is stored among the caveats, because Kvorum 0.4 ignores an unknown one.
    pub role: Option<Role>,
    /// The restored history, and its highest revision in the store.
    pub history: Option<(String, i64)>,
}

impl Label {
    /// Stored among the codes of the restore's warnings, but has no text. See `restore::lower`.
    pub(crate) const LOWERED: &str = "low";

    /// Stored in the same way. The user has asked for the role, so a source that still serves does not revoke it.
    pub(crate) const DECLARED: &str = "declared";

    pub(crate) fn is_declared(&self) -> bool {
        self.caveats.iter().any(|code| code == Self::DECLARED)
    }

    /// Returns whether the cluster has given up the high revisions of its ancestors.
    pub(crate) fn is_lowered(&self) -> bool {
        self.caveats.iter().any(|code| code == Self::LOWERED)
    }

    /// A source of another form has no history.
    pub(crate) fn parse(source: &str) -> Label {
        let (rest, history) = split(source, " of history ");
        let (rest, caveats) = split(rest, " with ");
        let (restore_id, time) = split(rest, " at ");
        let history = history.and_then(|history| history.split_once(" up to "));
        let mut caveats: Vec<_> =
            caveats.iter().flat_map(|codes| codes.split(',')).map(str::to_owned).collect();
        let role = [Role::Replacement, Role::Copy].into_iter().find(|role| caveats.contains(&code(*role)));
        caveats.retain(|caveat| Some(caveat) != role.map(code).as_ref());
        Label {
            restore_id: restore_id.to_owned(),
            time: time.and_then(|micros| Timestamp::from_microsecond(micros.parse().ok()?).ok()),
            caveats,
            role,
            history: history.and_then(|(id, revision)| Some((id.to_owned(), revision.parse().ok()?))),
        }
    }
}

fn code(role: Role) -> String {
    format!("as-{}", role.as_str())
}

fn split<'a>(text: &'a str, separator: &str) -> (&'a str, Option<&'a str>) {
    text.split_once(separator).map_or((text, None), |(before, after)| (before, Some(after)))
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.restore_id)?;
        if let Some(time) = self.time {
            // Rounded up, so that no time in the store is later.
            write!(f, " at {}", time.as_microsecond() + i64::from(time.subsec_nanosecond() % 1000 > 0))?;
        }
        let codes: Vec<_> = self.caveats.iter().cloned().chain(self.role.map(code)).collect();
        if !codes.is_empty() {
            write!(f, " with {}", codes.join(","))?;
        }
        self.history.iter().try_for_each(|(id, revision)| write!(f, " of history {id} up to {revision}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_labels_of_every_release_are_read() {
        for (source, revision) in [
            ("restore-1", None),
            ("restore-1 with clock", None),
            ("restore-1 with clock,as-copy", None),
            ("restore-1 of history ab up to 7", Some(7)),
            ("restore-1 at 5 with open,copy of history ab up to 7", Some(7)),
        ] {
            let label = Label::parse(source);
            assert_eq!((label.restore_id.as_str(), label.to_string().as_str()), ("restore-1", source));
            assert_eq!(label.history, revision.map(|revision| ("ab".to_owned(), revision)));
        }
    }
}
