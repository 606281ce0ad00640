//! Chooses the access rules of a restored cluster: whether authentication is enabled, and its users and roles.
//!
//! A restore takes the keys back in time, but must not let in a client that the cluster has shut out since. So the rules
//! are the newest readable ones, from a rules object or a backup. Authentication stays enabled if the point, the newest
//! known rules or the target had it enabled.
//!
//! | Backup | Authentication | Users |
//! |---|---|---|
//! | monday, the restored point | disabled | root, alice |
//! | friday | enabled | root, bob |
//! | The restored cluster | enabled | root, bob |
//!
//! A history that has replaced the restored one supplies the rules if it has rules objects. No other history does,
//! because it may be a copy's.
//!
//! For etcd and below feature level 5, the archive records only the version of the rules. A store can then show that
//! there were later ones than it holds, and the restore refuses.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use kvorum_core::transfer::{Accepted, AccessNote, FailureReason as Reason, Risk};
use kvorum_proto::authpb::{Role, User};
use kvorum_proto::kvorumpb::{Auth, Tenant};
use kvorum_snapshot::AuthImage;

use crate::catalog::withheld::is_withheld;
use crate::catalog::{Backup, Catalog};
use crate::error::Result;
use crate::format::layout::{AuthVersion, Manifest};
use crate::history::{Histories, History};
use crate::progress::Progress;
use crate::rules;
use crate::scanner::scan_backup;
use crate::store::Store;

/// Among the codes in a cluster's label, it says that the rules are not those of the restored point.
pub(super) const NEWER_MARK: &str = "newer-rules";

const ROOT: &str = "root";

/// If the newest rules objects have another key, so have most of those before them.
const OBJECTS_TRIED: usize = 3;

/// What a restore knows about access rules, apart from those of its point.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// Describes the point's base, as in "backup monday".
    base: String,
    /// Describes the newest readable rules and has them, if they may differ from the point's.
    newer: Option<(String, AuthImage)>,
    /// The tenant limits of the newest readable rules object, unless the base has later ones.
    pub tenants: Option<Vec<Tenant>>,
    /// Why still newer rules cannot be read.
    unreadable: Option<String>,
    has_unreadable_object: bool,
    /// The store withholds a rules object, which it may serve again.
    has_withheld_object: bool,
    /// Names a newer backup that the store withholds, if its rules are unknown.
    withheld: Option<String>,
    known: Known,
    pub is_target_closed: bool,
}

/// The last versions of the rules that a store has recorded.
#[derive(Debug, Default)]
struct Known {
    own: Option<AuthVersion>,
    /// Those of the histories that may have replaced the restored one, by ID.
    successors: Vec<(String, AuthVersion)>,
    /// A history whose rules are not used had authentication enabled.
    was_closed: bool,
}

impl Known {
    fn of(catalog: &Catalog, id: &str) -> Self {
        let histories = Histories::of(catalog);
        let Some(history) = histories.get(id) else { return Self::default() };
        let timeline = history.timeline();
        let baseless = catalog.orphans.iter().map(|orphan| &orphan.chain);
        let baseless = baseless.filter(|chain| chain.header.timeline.may_equal(&timeline));
        let newest = |history: &History<'_>| {
            history.newest_auth().max(catalog.rules_of(history.id).next_back().map(|(name, _)| name.version))
        };
        let own = baseless.flat_map(|chain| chain.auth.iter().copied()).chain(newest(history)).max();
        let successors = histories.possible_successors(history).into_iter();
        let successors = successors.filter_map(|other| Some((other.id.to_owned(), newest(other)?)));
        Self { own, successors: successors.collect(), was_closed: false }
    }

    fn is_closed(&self) -> bool {
        let mut versions = self.own.iter().chain(self.successors.iter().map(|(_, version)| version));
        self.was_closed || versions.any(|version| version.enabled)
    }

    /// Enabling authentication changes no user, and does not raise the revision.
    fn has_changed_after(&self, version: AuthVersion) -> bool {
        self.own.is_some_and(|own| own.revision > version.revision)
    }

    /// The auth revisions of two histories have no order.
    fn find_other_successor(&self, version: AuthVersion) -> Option<&str> {
        self.successors
            .iter()
            .find(|(_, other)| other.revision != version.revision)
            .map(|(id, _)| id.as_str())
    }
}

impl Access {
    /// Downloads a later backup only if no rules object is as new.
    pub(super) async fn read(
        store: &Store,
        catalog: &Catalog,
        base: &Manifest,
        accepted: &Accepted,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        let known = Known::of(catalog, &base.info.history);
        let mut access = Self { base: format!("backup {}", base.info.name), known, ..Self::default() };
        if accepted.contains(Risk::OldAccess) {
            return Ok(access);
        }
        let own = base.info.history.as_str();
        let histories = Histories::of(catalog);
        let current = histories.succession().current_of(own);
        let mut history = own;
        if current != own && access.read_object(store, catalog, current, base).await? {
            access.known = Known { was_closed: access.known.is_closed(), ..Known::of(catalog, current) };
            history = current;
        } else {
            access.read_object(store, catalog, own, base).await?;
        }
        let stored = access.newer.as_ref().map(|(_, rules)| AuthVersion::of(rules));
        for Backup { manifest, .. } in later_backups(catalog, history, base, stored) {
            let name = &manifest.info.name;
            let cause = match &manifest.info.suspect {
                Some(_) => "it is suspect".to_owned(),
                None => match scan_backup(store, manifest, None, scratch, progress).await {
                    Ok(scan) => {
                        access.newer = Some((format!("backup {name}"), scan.rules));
                        break;
                    }
                    Err(error) if error.reason.is_transient() || error.reason == Reason::LocalIoError => {
                        return Err(error);
                    }
                    Err(error) => {
                        // Without a recorded version, nothing else shows that the rules have changed.
                        if is_withheld(&error) && manifest.auth.is_none() {
                            access.withheld = Some(format!(
                                "the store withholds the snapshot of backup {name}, which may have other users or \
                                 roles ({:.350}). Make it readable",
                                error.message
                            ));
                        }
                        error.message
                    }
                },
            };
            access.unreadable.get_or_insert(format!("backup {name} cannot be used: {cause:.200}"));
        }
        Ok(access)
    }

    /// Takes what the history's newest readable rules object adds to `base`. Returns whether it found one.
    async fn read_object(
        &mut self,
        store: &Store,
        catalog: &Catalog,
        id: &str,
        base: &Manifest,
    ) -> Result<bool> {
        let is_own = id == base.info.history;
        for (name, modified) in catalog.rules_of(id).rev().take(OBJECTS_TRIED) {
            let found = match rules::read(store, name).await {
                Ok(found) => found,
                Err(error) if error.reason.is_transient() => return Err(error),
                Err(error) => {
                    self.has_unreadable_object = true;
                    self.has_withheld_object |= is_withheld(&error);
                    self.unreadable
                        .get_or_insert(format!("the newest rules cannot be used: {:.300}", error.message));
                    continue;
                }
            };
            if !is_own || Some(name.version) > base.auth {
                let Auth { enabled, revision, users, roles } = found.auth.unwrap_or_default();
                let source = format!("the record of history {id} at {modified:.0}");
                self.newer = Some((source, AuthImage { enabled, revision, users, roles }));
            }
            // An object precedes the base that was saved with it. It has later limits only if it is the newest.
            let is_base_later =
                catalog.backup(&base.info.name).is_ok_and(|stored| stored.modified > *modified)
                    && (!base.has_rules || self.has_unreadable_object);
            self.tenants = (!is_own || !is_base_later).then_some(found.tenants);
            return Ok(true);
        }
        Ok(false)
    }

    /// Returns whether the store has newer rules than those that apply, which may have other tenant limits.
    pub(super) fn has_unreadable(&self) -> bool {
        self.has_unreadable_object
    }

    pub(super) fn has_newer(&self) -> bool {
        self.newer.is_some()
    }

    /// Returns the source of the users and roles that apply, and its rules.
    fn source<'a>(&'a self, point: &'a AuthImage) -> (&'a str, &'a AuthImage) {
        self.newer.as_ref().map_or((&self.base, point), |(name, rules)| (name, rules))
    }

    fn needs_closing(&self, point: &AuthImage, accepted: &Accepted) -> bool {
        let was_closed = point.enabled || self.known.is_closed();
        was_closed && !self.source(point).1.enabled && !accepted.contains(Risk::OpenAccess)
    }

    /// Authentication cannot be enabled without a root user.
    fn can_close(&self, point: &AuthImage) -> bool {
        point.enabled || self.source(point).1.users.iter().any(is_root)
    }

    fn describe_loss(&self, point: &AuthImage, accepted: &Accepted) -> Option<String> {
        const EFFECT: &str = "so a deleted user or an old password may work again";
        let (name, rules) = self.source(point);
        let version = AuthVersion::of(rules);
        // Without authentication, no user can let a client in. Users that the store still has are worth a question.
        let is_open = !point.enabled && !rules.enabled && !self.known.is_closed();
        if (is_open && !self.has_withheld_object) || accepted.contains(Risk::OldAccess) {
            return None;
        }
        let remedy = self.unreadable.as_ref().map(|problem| format!("{problem}. Make that readable"));
        if self.known.has_changed_after(version) {
            let remedy = remedy.as_deref().unwrap_or("if the source still runs, save a backup of it first");
            return Some(format!("users, passwords or roles changed after {name}, {EFFECT}; {remedy}"));
        }
        let id = self.known.find_other_successor(version)?;
        let remedy = remedy.filter(|_| self.has_unreadable_object).unwrap_or_else(|| {
            format!("restore that history, or run `kvorumctl backup declare {id} --copy` if it is a copy")
        });
        Some(format!(
            "history {id} continues the restored one, and has other users, passwords or roles than {name}, \
             {EFFECT}; {remedy}"
        ))
    }

    /// Returns the risks of restoring a point with these rules.
    pub(super) fn risks(&self, point: &AuthImage, accepted: &Accepted) -> Vec<(Risk, String)> {
        let mut risks =
            Vec::from_iter(self.describe_loss(point, accepted).map(|loss| (Risk::LostAccessChanges, loss)));
        risks.extend(self.withheld.clone().map(|cause| (Risk::WithheldObjects, cause)));
        if self.needs_closing(point, accepted) && !self.can_close(point) && !self.is_target_closed {
            let cause = format!(
                "the source has had authentication enabled, but {} has no root user, so every client could read \
                 and write all keys; enable authentication on the target first",
                self.source(point).0
            );
            risks.push((Risk::OpenAccess, cause));
        }
        risks
    }

    /// Returns the rules for the promotion, and a note if the cluster will not have those of the point.
    pub(super) fn choose(&self, point: &AuthImage, accepted: &Accepted) -> (AuthImage, Option<AccessNote>) {
        let (name, rules) = self.source(point);
        let mut rules = rules.clone();
        if self.needs_closing(point, accepted) && self.can_close(point) {
            close(&mut rules, point);
        }
        // A promotion never disables authentication.
        if self.is_target_closed && !rules.enabled {
            let summary =
                "the target keeps its own users and roles, because the data has authentication disabled";
            return (rules, Some(AccessNote::new(summary, Vec::new(), &Accepted::default())));
        }
        let differences = compare(point, &rules);
        let is_lost = self.describe_loss(point, accepted).is_some();
        if differences.is_empty() && !is_lost && !self.is_target_closed {
            return (rules, None);
        }
        let mut summary = format!("users and roles come from {name}");
        summary.extend(self.is_target_closed.then_some(", in place of the target's own users and passwords"));
        summary.extend(is_lost.then_some(", without the changes after it"));
        let mut undo = Vec::new();
        if !differences.is_empty() {
            summary = format!("{summary}. Since {}", self.base);
            undo.push(Risk::OldAccess);
            undo.extend((!point.enabled && self.known.is_closed()).then_some(Risk::OpenAccess));
        }
        (rules, Some(AccessNote::new(&summary, differences, &Accepted::from_iter(undo))))
    }
}

/// Returns a risk if a snapshot file would let in more clients than its cluster last did.
pub(crate) fn assess_file(catalog: &Catalog, backup: &Manifest) -> Option<(Risk, String)> {
    let known = Known::of(catalog, &backup.info.history);
    let is_outdated = |version: AuthVersion| {
        !version.enabled || known.has_changed_after(version) || known.find_other_successor(version).is_some()
    };
    if !known.is_closed() || !backup.auth.is_some_and(is_outdated) {
        return None;
    }
    let cause = format!(
        "authentication, users or roles changed after backup {}, so a cluster that is restored from its snapshot would \
         have the old ones; `kvorumctl backup restore` takes the newest. Use that command",
        backup.info.name
    );
    Some((Risk::OldAccess, cause))
}

/// Returns the backups of a history that may have later rules than `stored`, or else than `base`. The newest is first.
fn later_backups<'a>(
    catalog: &'a Catalog,
    id: &str,
    base: &Manifest,
    stored: Option<AuthVersion>,
) -> Vec<&'a Backup> {
    let position = |manifest: &Manifest| (manifest.info.revision, manifest.auth, manifest.info.time);
    let is_later = |manifest: &Manifest| match manifest.auth.zip(stored.or(base.auth)) {
        Some((version, own)) => version > own,
        // Kvorum 0.3 recorded no version.
        None => stored.is_none() && position(manifest) > position(base),
    };
    let own = catalog.backups.iter().filter(|backup| backup.info().history == id);
    let mut later: Vec<_> = own.filter(|backup| is_later(&backup.manifest)).collect();
    later.sort_by_key(|backup| position(&backup.manifest));
    later.reverse();
    later
}

fn is_root(user: &User) -> bool {
    user.name == ROOT && user.roles.iter().any(|role| role == ROOT)
}

/// Enables authentication. If root was deleted after it had been disabled, the point's root returns.
fn close(rules: &mut AuthImage, point: &AuthImage) {
    rules.enabled = true;
    if rules.users.iter().any(is_root) {
        return;
    }
    rules.users.retain(|user| user.name != ROOT);
    let root = point.users.iter().find(|user| is_root(user));
    rules.users.extend(root.map(|root| User { roles: vec![ROOT.to_owned()], ..root.clone() }));
    if rules.roles.iter().all(|role| role.name != ROOT) {
        rules.roles.extend(point.roles.iter().find(|role| role.name == ROOT).cloned());
    }
}

/// Describes each change from `old` to `new`.
fn compare(old: &AuthImage, new: &AuthImage) -> Vec<String> {
    let state = if new.enabled { "enabled" } else { "disabled" };
    let switched = (old.enabled != new.enabled).then(|| format!("authentication was {state}"));
    let users = compare_by_name("user", &old.users, &new.users, |user| &user.name, describe_user_change);
    let roles = compare_by_name(
        "role",
        &old.roles,
        &new.roles,
        |role: &Role| &role.name,
        |_, _| "has other permissions",
    );
    switched.into_iter().chain(users).chain(roles).collect()
}

fn describe_user_change(old: &User, new: &User) -> &'static str {
    match (old.password == new.password, old.roles == new.roles) {
        (true, false) => "has other roles",
        (false, false) => "has another password and other roles",
        (_, true) => "has another password",
    }
}

fn compare_by_name<T: PartialEq>(
    kind: &str,
    old: &[T],
    new: &[T],
    name: fn(&T) -> &Bytes,
    describe_change: fn(&T, &T) -> &'static str,
) -> Vec<String> {
    let old: BTreeMap<_, _> = old.iter().map(|item| (name(item), item)).collect();
    let new: BTreeMap<_, _> = new.iter().map(|item| (name(item), item)).collect();
    let names: BTreeSet<&Bytes> = old.keys().chain(new.keys()).copied().collect();
    let describe = |name: &Bytes| {
        let change = match (old.get(name), new.get(name)) {
            (Some(old), Some(new)) if old == new => return None,
            (Some(old), Some(new)) => describe_change(old, new),
            (Some(_), None) => "was deleted",
            (None, _) => "was added",
        };
        Some(format!("{kind} {:?} {change}", String::from_utf8_lossy(name)))
    };
    names.into_iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads rules such as `on 5 root alice`.
    fn rules(text: &str) -> AuthImage {
        let words: Vec<_> = text.split(' ').collect();
        let user = |name: &&str| User {
            name: name.to_string().into(),
            roles: vec![name.to_string()],
            ..User::default()
        };
        let users = words[2..].iter().map(user).collect();
        AuthImage { enabled: words[0] == "on", revision: words[1].parse().unwrap(), users, roles: Vec::new() }
    }

    #[test]
    fn access_widens_only_if_that_is_accepted() {
        use Risk::{LostAccessChanges as Lost, OldAccess as Old, OpenAccess as Open};
        // The point, the newest readable backup, the last recorded version, the accepted risks and the result.
        let cases = [
            ("off 1", None, "off 1", &[][..], Ok("off 1")),
            ("on 4 root a", None, "on 4", &[], Ok("on 4 root a")),
            ("off 1", Some("on 3 root"), "on 3", &[], Ok("on 3 root")),
            ("on 4 root a", Some("on 5 root"), "on 5", &[], Ok("on 5 root")),
            ("on 4 root a", Some("off 7 b"), "off 7", &[], Ok("on 7 b root")),
            ("on 4 root a", Some("off 7 b"), "off 7", &[Open], Ok("off 7 b")),
            ("off 3 root", None, "on 3", &[], Ok("on 3 root")),
            ("on 4 root a", None, "on 5", &[], Err("LostAccessChanges")),
            ("on 4 root a", None, "on 5", &[Lost], Ok("on 4 root a")),
            ("on 4 root a", None, "on 5", &[Old], Ok("on 4 root a")),
            ("off 1", None, "off 3", &[], Ok("off 1")),
            ("on 4 root a", None, "off 6", &[], Err("LostAccessChanges")),
            ("off 1", None, "on 3", &[], Err("LostAccessChanges,OpenAccess")),
            ("off 1", None, "on 3", &[Old], Err("OpenAccess")),
            ("off 1", None, "on 3", &[Old, Open], Ok("off 1")),
        ];
        for (point, newer, last, accepted, expected) in cases {
            let known = Known { own: Some(AuthVersion::of(&rules(last))), ..Known::default() };
            let access = Access {
                newer: newer.map(|newer| (String::new(), rules(newer))),
                known,
                ..Access::default()
            };
            let accepted = Accepted::from_iter(accepted.iter().copied());
            let checked = accepted.require_all(access.risks(&rules(point), &accepted));
            let result =
                checked.map(|()| access.choose(&rules(point), &accepted).0).map_err(|error| error.answers);
            let expected = expected.map(rules).map_err(|names| vec![format!("--accept={names}")]);
            assert_eq!(result, expected, "{point}, {newer:?}, {last}, {accepted}");
        }
    }

    #[test]
    fn withheld_rules_are_a_question_without_authentication_only_if_they_differ() {
        let version = |text| AuthVersion::of(&rules(text));
        let own = |text| Known { own: Some(version(text)), ..Known::default() };
        let successor = |text| Known { successors: vec![("b".into(), version(text))], ..own("off 1") };
        for (known, asks) in [
            (own("off 1"), false),
            (own("off 2"), true),
            (successor("off 1"), false),
            (successor("off 2"), true),
        ] {
            let access = Access {
                unreadable: Some("the store denies it".into()),
                has_unreadable_object: true,
                has_withheld_object: true,
                known,
                ..Access::default()
            };
            let risks = access.risks(&rules("off 1"), &Accepted::default());
            assert_eq!(risks.len(), usize::from(asks), "{access:?}");
            assert!(risks.iter().all(|(_, cause)| cause.ends_with("denies it. Make that readable")));
        }
    }

    #[test]
    fn the_note_names_each_difference() {
        let mut new = rules("on 9 root a c");
        new.users[1].password = "other".into();
        new.roles.push(Role { name: "reader".into(), ..Role::default() });
        assert_eq!(
            compare(&rules("off 4 root a b"), &new).join(", "),
            "authentication was enabled, user \"a\" has another password, user \"b\" was deleted, user \"c\" was added, \
             role \"reader\" was added"
        );
    }
}
