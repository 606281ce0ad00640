//! Keeps the copy of a protected source as closed as the source, whatever flags the members have.
//!
//! A standby gets the source's users only for a switch or at the promotion, and a source may have none and rely on
//! client certificates. A seal stands in for that protection. It applies only while auth is disabled.

use kvorum_proto::kvorumpb::{self as pb, SealKind};

use crate::auth::AuthStore;
use crate::import::{Import, KeyHash, Mode, Phase, Refusal, Seal};

pub(super) fn apply(import: Import, request: &pb::SealRequest) -> Result<Import, Refusal> {
    let key = || {
        KeyHash::try_from(&request.key_sha256[..]).map_err(|_| {
            Refusal::invalid(format!("key_sha256 has {} bytes, not 32", request.key_sha256.len()))
        })
    };
    let seal = match SealKind::try_from(request.kind) {
        Ok(SealKind::None) => None,
        Ok(SealKind::Key) => Some(Seal::Key(key()?)),
        Ok(SealKind::Certificate) => Some(Seal::Certificate(key()?)),
        Ok(SealKind::Waived) => Some(Seal::Waived),
        Err(_) => return Err(Refusal::invalid(format!("the seal has the unknown kind {}", request.kind))),
    };
    match import.phase {
        Phase::Promoted => Err(Refusal::promoted()),
        _ => Ok(Import { seal, ..import }),
    }
}

/// Returns the seal that the import of a new snapshot starts with. Forwarding continues meanwhile, so it must stay.
pub(super) fn carry_over(import: &Import) -> Option<Seal> {
    import.seal.filter(|_| import.mode() != Mode::Idle)
}

/// Removes a seal that has served its purpose.
pub(super) fn expire(import: &mut Import, auth: &AuthStore) {
    let has_users =
        auth.is_enabled() && import.switch.as_ref().is_some_and(|switch| switch.source_auth.is_some());
    let has_ended =
        import.phase == Phase::Promoted && !import.mode().has_way_back() && !import.is_abandoned();
    import.seal.take_if(|seal| has_ended || has_users && matches!(seal, Seal::Key(_)));
}
