//! Classifies why a member refuses to bootstrap, by its reason code.

use kvorum_api::ConditionReason;
use kvorum_core::reason::ReasonCode;

/// The kinds of refusal that users can tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No size is set for the token.
    TokenUnknown,
    /// Others have registered under the token, as many as it is for.
    TokenUsed,
    /// The token is for another number of members, or for none.
    SizeWrong,
    /// The service did not answer for so long that the members gave up.
    Away,
    /// DNS does not list the members, or not all of them.
    RecordsIncomplete,
    /// Two members have one name.
    DuplicateName,
    /// The service takes no such user, or lets it not at the token's keys.
    NotLetIn,
    /// The member is registered there, but not by this disk.
    VolumeLost,
    /// The member is too old for what is on its disk.
    TooOld,
    /// Anything else: flags that do not fit, another scheme.
    Other,
}

impl Refusal {
    pub(crate) fn classify(code: Option<ReasonCode>) -> Self {
        match code {
            Some(ReasonCode::DiscoveryTokenUnknown) => Self::TokenUnknown,
            Some(ReasonCode::DiscoveryTokenUsed) => Self::TokenUsed,
            Some(ReasonCode::DiscoverySizeWrong) => Self::SizeWrong,
            Some(ReasonCode::DiscoveryUnreachable) => Self::Away,
            Some(ReasonCode::DiscoveryDenied) => Self::NotLetIn,
            Some(ReasonCode::DiscoveryDuplicateId) => Self::VolumeLost,
            Some(ReasonCode::RecordsIncomplete) => Self::RecordsIncomplete,
            Some(ReasonCode::DuplicateName) => Self::DuplicateName,
            Some(ReasonCode::DataTooNew) => Self::TooOld,
            Some(_) | None => Self::Other,
        }
    }

    /// As a condition names it.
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
            Self::NotLetIn | Self::Other => ConditionReason::FoundingRefused,
        }
    }

    /// What a person has to do; the members try again by themselves where that may be enough.
    pub fn way_out(self, members: usize) -> String {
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
            Self::NotLetIn => {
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

    /// Whether another try may go better without the document being changed.
    pub fn may_pass(self) -> bool {
        matches!(self, Self::Away | Self::NotLetIn | Self::RecordsIncomplete | Self::TokenUnknown)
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
            (ReasonCode::DiscoveryDenied, Refusal::NotLetIn),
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
