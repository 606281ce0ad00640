//! Classifies why a member refuses to bootstrap: by its reason code, or by message text for 0.1 members.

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
    DiskLost,
    /// The member is too old for what is on its disk.
    TooOld,
    /// Anything else: flags that do not fit, another scheme.
    Other,
}

/// Substrings of the messages of Kvorum 0.1, which sends no reason codes.
const LEGACY_MESSAGES: &[(&str, Refusal)] = &[
    ("discovery: size key not found", Refusal::TokenUnknown),
    ("discovery: cluster is full", Refusal::TokenUsed),
    ("discovery: size key is bad", Refusal::SizeWrong),
    ("discovery: too many retries", Refusal::Away),
    ("etcdserver: user name is empty", Refusal::NotLetIn),
    ("etcdserver: authentication failed", Refusal::NotLetIn),
    ("etcdserver: permission denied", Refusal::NotLetIn),
    ("discovery: found duplicate id", Refusal::DiskLost),
    ("discovery: found duplicate name", Refusal::DuplicateName),
    ("are both named", Refusal::DuplicateName),
    ("error querying DNS SRV records", Refusal::RecordsIncomplete),
    ("SRV records of", Refusal::RecordsIncomplete),
];

impl Refusal {
    /// Classifies a refusal. The message is used only if there is no code.
    pub(crate) fn classify(code: Option<ReasonCode>, message: &str) -> Self {
        match code {
            None => Self::of(message),
            Some(ReasonCode::DiscoveryTokenUnknown) => Self::TokenUnknown,
            Some(ReasonCode::DiscoveryTokenUsed) => Self::TokenUsed,
            Some(ReasonCode::DiscoverySizeWrong) => Self::SizeWrong,
            Some(ReasonCode::DiscoveryUnreachable) => Self::Away,
            Some(ReasonCode::DiscoveryDenied) => Self::NotLetIn,
            Some(ReasonCode::DiscoveryDuplicateId) => Self::DiskLost,
            Some(ReasonCode::RecordsIncomplete) => Self::RecordsIncomplete,
            Some(ReasonCode::DuplicateName) => Self::DuplicateName,
            Some(ReasonCode::DataTooNew) => Self::TooOld,
            Some(_) => Self::Other,
        }
    }

    /// Classifies the message of a 0.1 member.
    pub fn of(reason: &str) -> Self {
        let known = LEGACY_MESSAGES.iter().find(|(words, _)| reason.contains(words));
        known.map_or(Self::Other, |(_, refusal)| *refusal)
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
            Self::DiskLost => ConditionReason::FoundingDiskLost,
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
            Self::TokenUsed | Self::DiskLost => "recreate the cluster with an unused token".to_owned(),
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
    fn messages_without_a_code_are_classified_by_text() {
        let full = "failed to join discovery cluster (discovery: cluster is full): http://h:1/t: 3 other members \
                    have used this token up";
        let partial = "SRV records of example.com list 2 members (a:1,b:1), 3 would be right, and that did not \
                       change within 5m";
        let lost = "cannot find local etcd member \"db-0\" in SRV records of example.com (a:1)";
        let away = "error querying DNS SRV records for _etcd-server._tcp.example.com: timed out";
        let story = [
            ("failed to join discovery cluster (discovery: size key not found): u", Refusal::TokenUnknown),
            (full, Refusal::TokenUsed),
            ("failed to join discovery cluster (discovery: size key is bad): u", Refusal::SizeWrong),
            ("failed to join discovery cluster (discovery: too many retries): u", Refusal::Away),
            ("failed to join discovery cluster (discovery: found duplicate id): u", Refusal::DiskLost),
            ("failed to join discovery cluster (etcdserver: permission denied): u", Refusal::NotLetIn),
            ("failed to join discovery cluster (discovery: found duplicate name): u", Refusal::DuplicateName),
            (
                "the members at http://a:1 and http://b:1 are both named \"db-0\"; give each its own --name",
                Refusal::DuplicateName,
            ),
            (partial, Refusal::RecordsIncomplete),
            (lost, Refusal::RecordsIncomplete),
            (away, Refusal::RecordsIncomplete),
            ("bootstrap at https://a:1 from DNS for etcd-server-ssl has scheme mismatch", Refusal::Other),
        ];
        for (reason, refusal) in story {
            assert_eq!(Refusal::classify(None, reason), refusal, "{reason}");
        }
    }

    #[test]
    fn a_code_overrides_the_message() {
        for (code, refusal) in [
            (ReasonCode::DiscoveryTokenUnknown, Refusal::TokenUnknown),
            (ReasonCode::DiscoveryTokenUsed, Refusal::TokenUsed),
            (ReasonCode::DiscoverySizeWrong, Refusal::SizeWrong),
            (ReasonCode::DiscoveryUnreachable, Refusal::Away),
            (ReasonCode::DiscoveryDenied, Refusal::NotLetIn),
            (ReasonCode::DiscoveryDuplicateId, Refusal::DiskLost),
            (ReasonCode::RecordsIncomplete, Refusal::RecordsIncomplete),
            (ReasonCode::DuplicateName, Refusal::DuplicateName),
            (ReasonCode::DataTooNew, Refusal::TooOld),
            (ReasonCode::InvalidConfiguration, Refusal::Other),
            (ReasonCode::Unknown, Refusal::Other),
        ] {
            for message in ["", "discovery: cluster is full"] {
                assert_eq!(Refusal::classify(Some(code), message), refusal, "{code:?}");
            }
        }
    }
}
