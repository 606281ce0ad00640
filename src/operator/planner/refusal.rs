//! Classifies why a member refuses to bootstrap, by its reason code.

use kvorum_api::ConditionReason;
use kvorum_core::reason::ReasonCode;

/// The kinds of refusal that users can tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No size is set for the token.
    TokenUnknown,
    /// Other members have filled the token.
    TokenUsed,
    /// The token's size is invalid, or is not the number of members.
    SizeWrong,
    /// The discovery service was unreachable until the members gave up.
    Away,
    /// DNS does not list the members, or not all of them.
    RecordsIncomplete,
    /// Two members have the same name.
    DuplicateName,
    /// The discovery service rejects the user, or denies it access to the token's keys.
    Denied,
    /// Another data directory has registered this member, or the member's data is unusable.
    VolumeLost,
    /// The member's release is too old for its data.
    TooOld,
    /// Any other cause, such as conflicting flags or the wrong URL scheme.
    Other,
}

impl Refusal {
    pub(crate) fn classify(code: Option<ReasonCode>) -> Self {
        match code {
            Some(ReasonCode::DiscoveryTokenUnknown) => Self::TokenUnknown,
            Some(ReasonCode::DiscoveryTokenUsed) => Self::TokenUsed,
            Some(ReasonCode::DiscoverySizeWrong) => Self::SizeWrong,
            Some(ReasonCode::DiscoveryUnreachable) => Self::Away,
            Some(ReasonCode::DiscoveryDenied) => Self::Denied,
            Some(ReasonCode::DiscoveryDuplicateId) => Self::VolumeLost,
            Some(ReasonCode::RecordsIncomplete) => Self::RecordsIncomplete,
            Some(ReasonCode::DuplicateName) => Self::DuplicateName,
            Some(ReasonCode::DataTooNew) => Self::TooOld,
            Some(_) | None => Self::Other,
        }
    }

    /// Returns the reason that the conditions report.
    pub fn condition(self) -> ConditionReason {
        match self {
            Self::TokenUnknown => ConditionReason::DiscoveryTokenUnknown,
            Self::TokenUsed => ConditionReason::DiscoveryTokenUsed,
            Self::SizeWrong => ConditionReason::DiscoverySizeWrong,
            Self::Away => ConditionReason::DiscoveryAway,
            Self::RecordsIncomplete => ConditionReason::RecordsIncomplete,
            Self::DuplicateName => ConditionReason::DuplicateName,
            Self::VolumeLost => ConditionReason::FoundingDiskLost,
            Self::TooOld => ConditionReason::DowngradeRefused,
            Self::Denied | Self::Other => ConditionReason::FoundingRefused,
        }
    }

    /// Returns what the user must do. If [`Self::may_be_temporary`] holds, the operator then retries by itself.
    pub fn describe_fix(self, members: usize) -> String {
        match self {
            Self::TokenUnknown => {
                format!(
                    "set the discovery token's size to {members}, or recreate the cluster with another \
                     token"
                )
            }
            Self::SizeWrong => format!("recreate the cluster with a token for {members} members"),
            Self::TokenUsed | Self::VolumeLost => "recreate the cluster with an unused token".to_owned(),
            Self::TooOld => "revert spec.image, or set it to a later release".to_owned(),
            Self::Denied => {
                "give the discovery user read and write access to the token's keys, or set another user \
                 in spec.pod.extraArgs"
                    .to_owned()
            }
            Self::Away => "make the discovery service reachable from the members".to_owned(),
            Self::RecordsIncomplete => format!("publish SRV records for {members} members"),
            Self::DuplicateName | Self::Other => {
                "check spec.pod.extraArgs and spec.pod.env, then recreate the cluster".to_owned()
            }
        }
    }

    /// Returns whether a retry may succeed without a change to the spec.
    pub fn may_be_temporary(self) -> bool {
        matches!(self, Self::Away | Self::Denied | Self::RecordsIncomplete | Self::TokenUnknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_has_its_refusal() {
        for (code, refusal) in [
            (ReasonCode::DiscoveryTokenUnknown, Refusal::TokenUnknown),
            (ReasonCode::DiscoveryTokenUsed, Refusal::TokenUsed),
            (ReasonCode::DiscoverySizeWrong, Refusal::SizeWrong),
            (ReasonCode::DiscoveryUnreachable, Refusal::Away),
            (ReasonCode::DiscoveryDenied, Refusal::Denied),
            (ReasonCode::DiscoveryDuplicateId, Refusal::VolumeLost),
            (ReasonCode::RecordsIncomplete, Refusal::RecordsIncomplete),
            (ReasonCode::DuplicateName, Refusal::DuplicateName),
            (ReasonCode::DataTooNew, Refusal::TooOld),
            (ReasonCode::InvalidConfiguration, Refusal::Other),
            (ReasonCode::Unknown, Refusal::Other),
        ] {
            assert_eq!(Refusal::classify(Some(code)), refusal, "{code:?}");
        }
    }
}
