//! Decides whether a start runs a recovery, and whether a token fits the data directory. Does no I/O.
//!
//! A token works once, on one directory, with one last log entry. A recovery that has begun is finished first.

use kvorum_core::recovery::{PlanId, Position, Token};

use crate::directory::identity::{IdentityFile, PendingRecovery};
use crate::flags::Recover;

/// The terms that each epoch skips. It exceeds the elections that the lost members can have held without the source.
const TERM_BUMP: u64 = 1_000_000;

/// Keeps a token with an absurd epoch from exhausting the terms.
const EPOCHS_MAX: u64 = 1_000;

/// What a start does before Raft runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecoveryAction {
    Skip,
    /// Records a start without `--force-new-cluster`, so that the flag takes effect again.
    ResetForce,
    /// Finishes the recovery that an earlier start began.
    Finish(PendingRecovery),
    With(Token),
    Force,
}

/// Chooses the action for a member that belongs to a cluster.
pub(crate) fn choose_recovery(document: &IdentityFile, recover: &Recover) -> RecoveryAction {
    match (&document.recovery, recover) {
        (Some(_), Recover::With(token)) if token.epoch.counter() > document.epoch.counter() => {
            RecoveryAction::With(token.clone())
        }
        (Some(pending), _) => RecoveryAction::Finish(pending.clone()),
        // The token is left over from before a later recovery.
        (None, Recover::With(token)) if token.epoch.counter() < document.epoch.counter() => {
            choose_recovery(document, &Recover::No)
        }
        (None, Recover::With(token)) if token.epoch != document.epoch => RecoveryAction::With(token.clone()),
        (None, Recover::Forced) if document.is_forced => RecoveryAction::Skip,
        (None, Recover::Forced) => RecoveryAction::Force,
        (None, Recover::No | Recover::With(_)) if document.is_forced => RecoveryAction::ResetForce,
        (None, Recover::No | Recover::With(_)) => RecoveryAction::Skip,
    }
}

/// Returns why `--force-new-cluster` has no effect on this start, and how to give it one.
pub(crate) fn explain_ignored(document: &IdentityFile, recover: &Recover) -> Option<&'static str> {
    (*recover == Recover::Forced && choose_recovery(document, recover) == RecoveryAction::Skip).then_some(
        "--force-new-cluster is ignored, because it has already taken effect on this data directory. To force a new \
         cluster again, start the member once without the flag, and then with it",
    )
}

/// Checks that the token was issued for this directory in its present state.
///
/// # Errors
/// A message that names the difference.
pub(crate) fn prepare(
    document: &IdentityFile,
    position: &Position,
    token: &Token,
) -> Result<PendingRecovery, String> {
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
    // A token skips epochs if their directories are all lost.
    if token.epoch.counter() <= document.epoch.counter() {
        let (epoch, next) = (&document.epoch, document.epoch.counter() + 1);
        return refuse(format!(
            "the member is in epoch {epoch}, so the token must be for epoch {next}-PLAN or later"
        ));
    }
    let damage = match position.is_intact() {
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
    Ok(PendingRecovery { token: token.clone(), term: first_term(document, position, token) })
}

/// Returns the term of the new cluster's first entries.
///
/// The cluster ID stays, and clients such as Patroni ignore a member whose term is below one that they have seen from
/// that cluster. Other members may have reached later terms than the source, even if no write is lost, so every recovery
/// skips terms. Each lost epoch between the directory's and the token's has skipped as many.
fn first_term(document: &IdentityFile, position: &Position, token: &Token) -> u64 {
    let seen = position.term.max(position.last_term).max(document.etcd_term.unwrap_or(0));
    let epochs = token.epoch.counter() - document.epoch.counter();
    seen + epochs.min(EPOCHS_MAX) * TERM_BUMP
}

/// Returns the token for `--force-new-cluster`, which fits whatever the directory holds.
pub(crate) fn forced_token(document: &IdentityFile, position: &Position, plan: PlanId) -> Token {
    Token {
        epoch: document.epoch.next(plan),
        member: document.me,
        disk: document.nonce.0,
        last: position.last(),
        bump: 0,
    }
}

/// Returns the identity that commits the directory to the next epoch. A copy is independent from then on.
pub(crate) fn begin(document: IdentityFile, pending: PendingRecovery, is_forced: bool) -> IdentityFile {
    IdentityFile {
        epoch: pending.token.epoch.clone(),
        recovery: Some(pending),
        is_forced,
        withdrawn: document.quarantine_reason().map(str::to_owned),
        is_copy: false,
        has_diverged: false,
        ..document
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::identity::{DirectoryId, Stage};
    use kvorum_core::recovery::{CHECKSUM_OK, Config, Epoch};
    use kvorum_core::types::{ClusterId, MemberId};

    const TOKEN: &str = "1-7f3c/a/b/3.9/0";

    fn document() -> IdentityFile {
        let joining = IdentityFile::joining(
            ClusterId(1),
            Epoch::default(),
            MemberId(10),
            "m".to_owned(),
            DirectoryId(11),
        );
        IdentityFile { stage: Stage::Member { founders: None }, ..joining }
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
        assert_eq!(pending, PendingRecovery { token: token(TOKEN), term: 1_000_007 });
    }

    #[test]
    fn each_epoch_skips_terms_even_if_it_was_lost() {
        let term = |epoch: u64| {
            let token = token(&format!("{epoch}-7f3c/a/b/3.9/1000"));
            prepare(&document(), &position(), &token).unwrap().term
        };
        assert_eq!([1, 2, 3, u64::MAX].map(term), [1_000_007, 2_000_007, 3_000_007, 1_000_000_007]);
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
        let older = IdentityFile { epoch: Epoch::default().next("a".parse().unwrap()), ..document() };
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
        assert_eq!(choose_recovery(&document(), &with), RecoveryAction::With(token(TOKEN)));
        let pending = PendingRecovery { token: token(TOKEN), term: 8 };
        let interrupted = begin(document(), pending.clone(), false);
        for recover in [&with, &Recover::No, &Recover::Forced] {
            assert_eq!(choose_recovery(&interrupted, recover), RecoveryAction::Finish(pending.clone()));
        }
        // A later plan overrides a recovery that cannot finish, for example after new damage.
        let next = token("2-b/a/b/3.7/0");
        assert_eq!(choose_recovery(&interrupted, &Recover::With(next.clone())), RecoveryAction::With(next));
        let done = IdentityFile { recovery: None, ..interrupted };
        assert_eq!(choose_recovery(&done, &with), RecoveryAction::Skip);
        assert_eq!(choose_recovery(&done, &Recover::No), RecoveryAction::Skip);
        let other = token("1-b/a/b/3.9/0");
        assert_eq!(choose_recovery(&done, &Recover::With(other.clone())), RecoveryAction::With(other));
        let later = IdentityFile { epoch: done.epoch.next("b".parse().unwrap()), ..done };
        assert_eq!(choose_recovery(&later, &with), RecoveryAction::Skip);
    }

    #[test]
    fn force_new_cluster_counts_again_only_after_a_start_without_it() {
        assert_eq!(choose_recovery(&document(), &Recover::Forced), RecoveryAction::Force);
        let done = IdentityFile { is_forced: true, ..document() };
        assert_eq!(choose_recovery(&done, &Recover::Forced), RecoveryAction::Skip);
        assert_eq!(choose_recovery(&done, &Recover::No), RecoveryAction::ResetForce);
    }
}
