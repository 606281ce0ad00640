//! Beginning a cluster anew on one disk: what flags and disk ask for, pure; and doing it, once.
//!
//! ```text
//! order, prepare ──> a copy ──> identity.json: next epoch, pending ──> the log (raft::begin_anew) ──> identity.json: done
//! ```
//! The first write to identity.json decides. Before it nothing has happened; from it on the disk belongs to the next
//! epoch, its old peers refuse it, and every start, with whatever flags, first finishes what was begun; but for a token
//! of a later epoch, which takes the disk as it is. Of a damaged one the log is what can be read of it.

use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::{PlanId, Position, Token};
use kvorum_raft::Anew;

use super::error::StartError;
use super::first_start::Recover;
use super::identity::{Document, Pending};
use super::local_member::LocalMember;

/// What a start does before the member runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Nothing,
    /// A start without `--force-new-cluster`: the next one with it counts again.
    Forget,
    /// Goes on with what an earlier start began.
    Finish(Pending),
    With(Token),
    Force,
}

/// What disk and flags ask for of a member that belongs to its cluster.
pub(super) fn order(document: &Document, recover: &Recover) -> Order {
    match (&document.recovery, recover) {
        (Some(_), Recover::With(token)) if token.epoch.counter() > document.epoch.counter() => {
            Order::With(token.clone())
        }
        (Some(pending), _) => Order::Finish(pending.clone()),
        // Left in the flags since a life before this one, which another recovery has ended.
        (None, Recover::With(token)) if token.epoch.counter() < document.epoch.counter() => {
            order(document, &Recover::No)
        }
        (None, Recover::With(token)) if token.epoch != document.epoch => Order::With(token.clone()),
        (None, Recover::Forced) if document.is_forced => Order::Nothing,
        (None, Recover::Forced) => Order::Force,
        (None, Recover::No | Recover::With(_)) if document.is_forced => Order::Forget,
        (None, Recover::No | Recover::With(_)) => Order::Nothing,
    }
}

/// Whether this disk is the one, as it is now, that the token was made for.
///
/// # Errors
/// What differs, for people.
pub(super) fn prepare(document: &Document, position: &Position, token: &Token) -> Result<Pending, String> {
    let refuse = |why: String| Err(format!("recovery token {token}: {why}"));
    let me = document.me;
    if token.member != me {
        return refuse(format!(
            "issued for member {}, but the data directory belongs to member {me}",
            token.member
        ));
    }
    if token.disk != document.nonce.0 {
        let disk = token.disk;
        return refuse(format!("issued for data directory {disk:x}, but this one is {}", document.nonce));
    }
    // More than one later where nothing is left of the lives in between.
    if token.epoch.counter() <= document.epoch.counter() {
        let (epoch, next) = (&document.epoch, document.epoch.counter() + 1);
        return refuse(format!(
            "the member is in epoch {epoch}, so the token must be for epoch {next}-PLAN or later"
        ));
    }
    let damage = match position.is_whole() {
        true => String::new(),
        false => format!("; the data is corrupt: {}", position.checksum),
    };
    if !position.can_be_source() {
        return refuse(format!("cannot recover from this data directory{damage}"));
    }
    if token.last != position.last() {
        let (planned, found) = (token.last, position.last());
        return refuse(format!(
            "issued for a log that ends at entry {planned}, but the log ends at {found}{damage}"
        ));
    }
    if !position.config.lists(&me.to_string()) {
        return refuse("this member was removed from the cluster; recover from another member".to_owned());
    }
    Ok(Pending { token: token.clone(), term: position.term.max(position.last_term) + 1 })
}

/// The token of somebody who stands beside the disk and wants it whatever it holds.
fn forced(document: &Document, position: &Position, plan: PlanId) -> Token {
    Token {
        epoch: document.epoch.next(plan),
        member: document.me,
        disk: document.nonce.0,
        last: position.last(),
        bump: 0,
    }
}

/// Whether the disk is copied before it is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Copies {
    /// Somebody has seen to it.
    No,
    WhereThereIsRoom,
}

/// Does what flags and disk ask for. Reads and writes the disk; returns when all of it is durable.
///
/// # Errors
/// [`StartError::Refused`] if the token does not match or a later release wrote the data. No file is changed then.
pub(super) fn carry_out(local: &LocalMember, recover: &Recover, copies: Copies) -> Result<(), StartError> {
    if local.document().is_some_and(|document| order(&document, recover) != Order::Nothing) {
        local.check_formats()?;
    }
    loop {
        let Some(document) = local.document() else { return Ok(()) };
        match order(&document, recover) {
            Order::Nothing => return Ok(()),
            Order::Forget => replace(local, Document { is_forced: false, ..document })?,
            Order::Finish(pending) => {
                operate(local, &pending)?;
                replace(local, Document { recovery: None, ..document })?;
                let token = &pending.token;
                tracing::warn!(epoch = %token.epoch, last = %token.last, bump = token.bump,
                    "forced a new cluster from this member's data; all other members are removed");
            }
            Order::With(token) => {
                let position = local.inspect_data();
                let code = if position.is_whole() {
                    ReasonCode::InvalidConfiguration
                } else {
                    ReasonCode::DataCorrupt
                };
                let pending = prepare(&document, &position, &token)
                    .map_err(|message| StartError::Refused(code, message))?;
                copy(local, &pending, copies);
                replace(local, begun(document, pending, false))?;
            }
            Order::Force => {
                let position = local.inspect_data();
                if !position.is_whole() {
                    return Err(StartError::Refused(
                        ReasonCode::DataCorrupt,
                        format!(
                            "--force-new-cluster: the data is corrupt: {}; run `kvorumctl recover` to \
                             salvage the readable part",
                            position.checksum
                        ),
                    ));
                }
                let token = forced(&document, &position, random_plan()?);
                let pending = prepare(&document, &position, &token).map_err(StartError::invalid_config)?;
                copy(local, &pending, copies);
                replace(local, begun(document, pending, true))?;
            }
        }
    }
}

fn begun(document: Document, pending: Pending, is_forced: bool) -> Document {
    Document { epoch: pending.token.epoch.clone(), recovery: Some(pending), is_forced, ..document }
}

/// A disk that cannot be copied is what is left of the data all the same, so that does not end it.
fn copy(local: &LocalMember, pending: &Pending, copies: Copies) {
    let Some(plan) = pending.token.epoch.plan().filter(|_| copies == Copies::WhereThereIsRoom) else {
        return;
    };
    match local.original().copy_if_there_is_room(plan.as_str()) {
        Ok(Some(place)) => {
            tracing::info!(copy = %place.display(), "backed up the data directory before recovery")
        }
        Ok(None) => tracing::warn!("skipped the pre-recovery backup because there is not enough free space"),
        Err(error) => tracing::warn!(%error, "failed to back up the data directory; continuing the recovery"),
    }
}

fn replace(local: &LocalMember, document: Document) -> Result<(), StartError> {
    local.update(|_| ((), Some(document)))?;
    Ok(())
}

fn operate(local: &LocalMember, pending: &Pending) -> Result<(), StartError> {
    let Token { member, last, bump, .. } = pending.token;
    let anew = Anew { me: member, last, term: pending.term, bump };
    local.begin_anew(&anew).map_err(StartError::Recovery)
}

fn random_plan() -> Result<PlanId, StartError> {
    format!("forced{:08x}", rand::random::<u32>())
        .parse()
        .map_err(|error| StartError::invalid_config(format!("{error}")))
}

#[cfg(test)]
mod tests {
    use super::super::identity::{Nonce, Stage};
    use super::*;
    use kvorum_core::recovery::{CHECKSUM_OK, Config, Epoch};
    use kvorum_core::types::{ClusterId, MemberId};

    const TOKEN: &str = "1-7f3c/a/b/3.9/0";

    fn document() -> Document {
        let joining =
            Document::joining(ClusterId(1), Epoch::default(), MemberId(10), "m".to_owned(), Nonce(11));
        Document { stage: Stage::Member { founders: None }, ..joining }
    }

    fn position() -> Position {
        let config = Config { voters: vec!["a".to_owned(), "c".to_owned()], ..Config::default() };
        let checksum = CHECKSUM_OK.to_owned();
        Position { term: 7, last_term: 3, last_index: 9, config, checksum, ..Position::default() }
    }

    fn token(text: &str) -> Token {
        text.parse().unwrap()
    }

    #[test]
    fn a_token_is_taken_by_the_disk_that_it_was_made_for_in_a_term_above_every_one_seen() {
        let pending = prepare(&document(), &position(), &token(TOKEN)).unwrap();
        assert_eq!(pending, Pending { token: token(TOKEN), term: 8 });
    }

    #[test]
    fn any_difference_refuses_and_says_which() {
        for (text, says) in [
            ("1-7f3c/c/b/3.9/0", "issued for member c, but the data directory belongs to member a"),
            ("1-7f3c/a/c/3.9/0", "issued for data directory c, but this one is b"),
            ("1-7f3c/a/b/3.8/0", "ends at entry 3.8, but the log ends at 3.9"),
            ("1-7f3c/a/b/2.9/0", "ends at entry 2.9"),
        ] {
            let refused = prepare(&document(), &position(), &token(text)).unwrap_err();
            assert!(refused.contains(says), "{text}: {refused}");
        }
        let removed = Position { config: Config::default(), ..position() };
        assert!(prepare(&document(), &removed, &token(TOKEN)).unwrap_err().contains("was removed"));
        let older = Document { epoch: Epoch::default().next("a".parse().unwrap()), ..document() };
        let refused = prepare(&older, &position(), &token("1-b/a/b/3.9/0")).unwrap_err();
        assert!(
            refused.contains("the member is in epoch 1-a, so the token must be for epoch 2-PLAN"),
            "{refused}"
        );
    }

    #[test]
    fn a_damaged_disk_takes_a_token_for_what_can_be_read_of_it() {
        let damaged = Position { checksum: "log segment 1: corrupt".to_owned(), ..position() };
        let refused = prepare(&document(), &damaged, &token(TOKEN)).unwrap_err();
        assert!(refused.ends_with(
            "cannot recover from this data directory; the data is corrupt: log segment 1: corrupt"
        ));
        let salvageable = Position { salvageable: true, ..damaged };
        assert!(prepare(&document(), &salvageable, &token(TOKEN)).is_ok());
        let shorter = Position { last_index: 5, ..salvageable };
        let refused = prepare(&document(), &shorter, &token(TOKEN)).unwrap_err();
        assert!(refused.contains("the log ends at 3.5; the data is corrupt: log segment 1"), "{refused}");
    }

    #[test]
    fn a_token_counts_once_and_what_was_begun_is_finished_whatever_the_flags_say() {
        let with = Recover::With(token(TOKEN));
        assert_eq!(order(&document(), &with), Order::With(token(TOKEN)));
        let pending = Pending { token: token(TOKEN), term: 8 };
        let begun = begun(document(), pending.clone(), false);
        for recover in [&with, &Recover::No, &Recover::Forced] {
            assert_eq!(order(&begun, recover), Order::Finish(pending.clone()));
        }
        // What cannot be finished, because the disk has been damaged since, does not stand in the way of another plan.
        let next = token("2-b/a/b/3.7/0");
        assert_eq!(order(&begun, &Recover::With(next.clone())), Order::With(next));
        let done = Document { recovery: None, ..begun };
        assert_eq!(order(&done, &with), Order::Nothing);
        assert_eq!(order(&done, &Recover::No), Order::Nothing);
        let other = token("1-b/a/b/3.9/0");
        assert_eq!(order(&done, &Recover::With(other.clone())), Order::With(other));
        let later = Document { epoch: done.epoch.next("b".parse().unwrap()), ..done };
        assert_eq!(order(&later, &with), Order::Nothing);
    }

    #[test]
    fn force_new_cluster_counts_again_only_after_a_start_without_it() {
        assert_eq!(order(&document(), &Recover::Forced), Order::Force);
        let done = Document { is_forced: true, ..document() };
        assert_eq!(order(&done, &Recover::Forced), Order::Nothing);
        assert_eq!(order(&done, &Recover::No), Order::Forget);
    }
}
