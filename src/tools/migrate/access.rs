//! Finds out how the source keeps strangers out, and seals the target to match.

use kvorum_client::Client;
use kvorum_core::transfer::TransferError;
use kvorum_core::transfer::check::Hazard;
use kvorum_proto::kvorumpb::{SealKind, StandbyStatus};
use kvorum_transfer::feed;
use kvorum_transfer::load::{Import, has_guards};

use crate::state::SwitchState;
use crate::{Migration, source};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Protection {
    pub(crate) has_users: bool,
    pub(crate) requires_certificate: bool,
}

impl Protection {
    pub(crate) async fn of(member: &Client) -> Result<Protection, TransferError> {
        let requires_certificate = member.has_certificate()
            && feed::head(&member.as_stranger()).await.is_err_and(|error| !error.is_denied());
        // This also shows that the member was up when it refused the stranger.
        Ok(Protection { has_users: source::auth_status(member).await?.enabled, requires_certificate })
    }

    /// Returns whether certificates are all that protects the source, so that no imported user protects the target.
    pub(crate) fn relies_on_certificates(self) -> bool {
        self.requires_certificate && !self.has_users
    }
}

impl Migration {
    pub(crate) fn seal_for(&self, protection: Protection) -> SealKind {
        match protection {
            Protection { has_users: true, .. } => SealKind::Key,
            Protection { requires_certificate: false, .. } => SealKind::None,
            _ if self.accepted.contains(&Hazard::OpenAccess) => SealKind::Waived,
            _ => SealKind::Certificate,
        }
    }

    /// Brings the seal of a target that is not promoted up to date.
    pub(crate) async fn adjust_seal(
        &self,
        import: &Import,
        standby: &StandbyStatus,
        protection: Protection,
    ) -> Result<(), TransferError> {
        let has_users =
            standby.switch().and_then(|switch| switch.source_auth).is_some_and(|auth| auth.enabled);
        let wanted = self.seal_for(protection);
        let is_current = match wanted {
            SealKind::Key => has_users || standby.seal() == wanted,
            _ => [wanted, SealKind::Waived].contains(&standby.seal()),
        };
        // A source can have users and still serve a client without credentials, such as through a proxy.
        let has_key = self.target.import_key_hash().is_some() || wanted == SealKind::None;
        match has_guards(standby) && has_key && !is_current {
            true => Ok(import.seal(wanted).await?),
            false => Ok(()),
        }
    }
}
