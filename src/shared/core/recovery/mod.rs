//! Plans a recovery from quorum loss. The server, `kvorumctl` and the operator share it. Does no I/O.
//!
//! [`plan()`] takes the [`Position`] of each surviving data directory, and chooses one as the *source*. Its [`Token`] lets
//! that directory force a single-member cluster, once, in a new [`Epoch`].
//!
//! # Invariants
//!
//! 1. There is no plan while a quorum of the old cluster can still start.
//! 2. The source's log contains every entry that an intact survivor knows to be committed. Among such logs it has the
//!    highest last entry, by term and then index, and all of it is kept.
//! 3. The verdict is [`Verdict::Lossless`] only if the intact survivors overlap every quorum that the cluster has had.
//!    With 2, the source then has every acknowledged write.
//! 4. Any other plan skips [`BUMP`] revisions or more, so that no client sees a revision twice.
//! 5. The plan ID is a hash of the plan's inputs, and is part of the new epoch. Members refuse peers of another epoch.
//!
//! # Example
//!
//! Two of four voters survive. A quorum is three, so every acknowledged write is on at least one of them.
//!
//! | Survivor | Last entry (term.index) | Known to be committed |
//! |---|---|---|
//! | `a` | 2.7 | 2.7 |
//! | `b` | 2.9 | 2.5 |
//!
//! The source is `b`, although `a` has the higher commit index: entry 2.9 may have been acknowledged by `b` and the two
//! lost voters. The plan is lossless if the [`Evidence`] shows that those four were the voters. With one survivor of
//! three, the lost two may have acknowledged anything, so the plan bumps the revision.

mod epoch;
mod plan;
mod position;
mod token;
mod verdict;

pub use epoch::{Epoch, PlanId, PlanIdError};
pub use plan::{BUMP, DivergingTail, Evidence, Plan, PlanError, RecordedMembership, Survivor, plan, quorum};
pub use position::{CHECKSUM_OK, CHECKSUM_UNCHECKED, Config, Position};
pub use token::{BUMP_MAX, LogId, Token, TokenError};
pub use verdict::{LossRisk, Verdict};

/// The file in `--kvorum-mode-dir` that is `true` for inspect-only mode.
pub const HOLD_FILE: &str = "hold";

/// The file in `--kvorum-mode-dir` that has a [`Token`], or is empty.
pub const RECOVER_FILE: &str = "recover";
