//! Forces a new single-member cluster from one data directory, exactly once.
//!
//! 1. Check the token against the directory, and make a backup.
//! 2. Store the next epoch and the pending recovery in `identity.json`.
//! 3. Rewrite the WAL. Repeating this gives the same result.
//! 4. Remove the pending recovery from `identity.json`.
//!
//! Step 2 is the commit point. Before it, nothing has changed. After it, the old peers refuse this member, and every
//! start finishes steps 3 and 4 first, whatever its flags. Only a token for a still later epoch overrides that.

use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::{PlanId, Token};
use kvorum_raft::Anew;

use crate::decide::recovery;
use crate::decide::recovery::RecoveryAction;
use crate::directory::identity::{IdentityFile, PendingRecovery};
use crate::directory::store::MemberDirectory;
use crate::error::StartError;
use crate::flags::Recover;
use crate::host::Host;

/// Whether to back up the directory before it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backup {
    /// The caller has made one, or the user has declined it.
    Skip,
    IfSpaceAllows,
}

/// Runs the recovery that the flags request or that an earlier start left unfinished. Blocks until it is durable.
///
/// # Errors
/// [`StartError::Refused`] if the token does not match or a later release wrote the data. No file is changed then.
pub(crate) fn run(
    host: &Host,
    directory: &MemberDirectory,
    recover: &Recover,
    backup: Backup,
) -> Result<(), StartError> {
    if directory
        .document()
        .is_some_and(|document| recovery::choose_recovery(&document, recover) != RecoveryAction::Skip)
    {
        directory.check_formats()?;
    }
    while let Some(document) = directory.document() {
        let (pending, is_forced) = match recovery::choose_recovery(&document, recover) {
            RecoveryAction::Skip => break,
            RecoveryAction::ResetForce => {
                directory.replace(IdentityFile { is_forced: false, ..document })?;
                continue;
            }
            RecoveryAction::Finish(pending) => {
                finish(directory, document, &pending)?;
                continue;
            }
            RecoveryAction::With(token) => (check_token(directory, &document, &token)?, false),
            RecoveryAction::Force => (issue_token(host, directory, &document)?, true),
        };
        if backup == Backup::IfSpaceAllows {
            back_up(directory, &pending);
        }
        directory.replace(recovery::begin(document, pending, is_forced))?;
    }
    Ok(())
}

fn check_token(
    directory: &MemberDirectory,
    document: &IdentityFile,
    token: &Token,
) -> Result<PendingRecovery, StartError> {
    let position = directory.inspect_data();
    let code = if position.is_intact() { ReasonCode::InvalidConfiguration } else { ReasonCode::DataCorrupt };
    recovery::prepare(document, &position, token).map_err(|message| StartError::Refused(code, message))
}

/// Prepares `--force-new-cluster`, which has no plan and accepts only intact data.
fn issue_token(
    host: &Host,
    directory: &MemberDirectory,
    document: &IdentityFile,
) -> Result<PendingRecovery, StartError> {
    let position = directory.inspect_data();
    if !position.is_intact() {
        let message = format!(
            "--force-new-cluster: the data is corrupt: {}; run `kvorumctl recover` to salvage the readable part",
            position.checksum
        );
        return Err(StartError::Refused(ReasonCode::DataCorrupt, message));
    }
    let plan: PlanId =
        format!("forced{:08x}", host.random() as u32).parse().expect("14 letters and digits are a plan ID");
    let token = recovery::forced_token(document, &position, plan);
    recovery::prepare(document, &position, &token).map_err(StartError::invalid_config)
}

/// A failure does not stop the recovery, because this directory may be all that is left of the data.
fn back_up(directory: &MemberDirectory, pending: &PendingRecovery) {
    let Some(plan) = pending.token.epoch.plan() else { return };
    match directory.backups().create_if_space_allows(plan.as_str()) {
        Ok(Some(path)) => {
            tracing::info!(copy = %path.display(), "backed up the data directory before recovery")
        }
        Ok(None) => tracing::warn!("skipped the pre-recovery backup because there is not enough free space"),
        Err(error) => tracing::warn!(%error, "failed to back up the data directory; continuing the recovery"),
    }
}

fn finish(
    directory: &MemberDirectory,
    document: IdentityFile,
    pending: &PendingRecovery,
) -> Result<(), StartError> {
    let Token { ref epoch, member, last, bump, .. } = pending.token;
    let anew = Anew { me: member, last, term: pending.term, bump };
    directory.force_new_cluster(&anew).map_err(StartError::Recovery)?;
    if directory.may_salvage_unowned() {
        directory.claim_wal(document.owner())?;
    }
    directory.replace(IdentityFile { recovery: None, ..document })?;
    tracing::warn!(%epoch, %last, bump, "forced a new cluster from this member's data; all other members are removed");
    Ok(())
}
