//! What a member of ours says of its own standing: `/kvorum/state`. The servers write it from these types, too.

use http::Method;
use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Position;
use kvorum_core::types::{KVORUM_VERSION, MemberId};
use kvorum_core::verdict::Verdict;
use serde::{Deserialize, Serialize};

use super::error::Error;
use super::{Client, Endpoint};

/// The answer of `/kvorum/state`. Fields that a server of another version does not send are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberState {
    /// Its own version, not the one of etcd that it speaks.
    pub version: String,
    pub state: ServerState,
    /// Why it is in that state, or what is wrong; for people. Empty when all is well.
    pub reason: String,
    /// The machine-readable form of `reason`. Kvorum 0.1 sends none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason_code: Option<ReasonCode>,
    /// Whether the member may serve and lead, and why not. Absent before Kvorum 0.6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
    /// The cluster's feature level, as far as this member has applied the log. Absent unless the member runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<FeatureLevel>,
    /// The member's own levels.
    pub member_levels: MemberLevels,
    /// The peers that stand between this member and its duty.
    pub waiting_for: Vec<Waiting>,
    pub position: Position,
    /// The release that its disk needs, where the member is older and does not touch it; else empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub needs_release: String,
    /// What it sees of the other members, once it runs.
    pub links: Vec<Link>,
    /// It refuses changes of the membership by anybody but its manager; told once it runs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub managed_membership: bool,
    /// Whether the request carried a valid operator credential. Absent if the member has no service credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_authorized: Option<bool>,
    /// Whether the running member refuses clients unless authentication is enabled.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub auth_required: bool,
    /// It runs without syncing what it writes (`--unsafe-no-fsync`); told once it runs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unsafe_no_fsync: bool,
    /// Whether the members hold the same data, as the leader last found it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compared: Option<Compared>,
    /// The restore or migration that fills this cluster, as far as this member has applied the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyState>,
    /// Absent below feature level 2, and until the leader has assigned it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryState>,
    /// Absent unless the member has found damage in its files since it started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair: Option<RepairState>,
    /// The member's volume is full, but a quorum may have space. It does not lead, and returns when there is free space.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stepped_aside: bool,
    /// Why a running member cannot serve clients, and what to do. Absent while it only waits for the leader's data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
    /// The member's peer URLs, if the member list has it at other addresses only.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub away_at: Option<String>,
    /// The use of each limit that the member has. Absent before Kvorum 0.5.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<kvorum_core::space::Usage>,
    /// What stops the member's writes although its volumes have free bytes, and what to do. Absent before Kvorum 0.8.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hidden_disk_limit: Option<String>,
    /// The other voters that have responded. Present only for [`Client::state_with_peers`], from Kvorum 0.5.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_limits: Option<Vec<kvorum_core::space::PeerFree>>,
    /// The hexadecimal IDs of the members whose NOSPACE alarm the space quota has raised, from feature level 4.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quota_alarms: Vec<String>,
}

/// The damage that a member has found in its own files, and its repairs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RepairState {
    /// The damage that waits for its repair. Empty if there is none.
    pub damage: String,
    /// How long the member has been damaged without repairing anything.
    pub stalled_seconds: u64,
    /// The number of repairs since the member started.
    pub repairs: u64,
    /// The damage that the last repair removed.
    pub last_repaired: String,
}

/// Distinguishes a cluster from one that was recreated with the same cluster ID. Recovery keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HistoryState {
    /// Random, in 16 hexadecimal digits.
    pub id: String,
    /// The revision at which the ID was assigned. It is above 1 after an upgrade or an offline restore.
    pub since_revision: i64,
}

/// The progress of a restore or migration. It stays after promotion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StandbyState {
    pub phase: StandbyPhase,
    /// The last imported revision.
    pub revision: i64,
    /// The importer's name for the data.
    pub source: String,
}

/// The phase of a restore or migration. Clients can write only after promotion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StandbyPhase {
    /// The member runs with `--kvorum-standby`, and the cluster is empty.
    Waiting,
    Loading,
    Following,
    Promoted,
    /// A phase from a later release.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The states of a server. In starting, hold, safe, refused and removed it takes no part in voting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ServerState {
    /// On its way into a cluster, or waiting for others on that way.
    Starting,
    /// Told to wait.
    Hold,
    /// The disk cannot be trusted: it was lost, wiped, swapped or is corrupt.
    Safe,
    /// Its flags or its discovery token lead to no cluster, or its disk needs a later release, and no waiting mends
    /// that.
    Refused,
    Learner,
    Voter,
    /// No longer a member.
    Removed,
    /// A word of a later version.
    #[default]
    #[serde(other)]
    Unknown,
}

impl ServerState {
    /// As JSON and metrics spell it.
    pub fn as_str(self) -> &'static str {
        match self {
            ServerState::Starting => "starting",
            ServerState::Hold => "hold",
            ServerState::Safe => "safe",
            ServerState::Refused => "refused",
            ServerState::Learner => "learner",
            ServerState::Voter => "voter",
            ServerState::Removed => "removed",
            ServerState::Unknown => "unknown",
        }
    }
}

/// What a comparison of the members' data found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Compared {
    pub agreement: Agreement,
    /// The revision up to which history was compared.
    pub revision: i64,
    /// Who holds what, for people; empty when all hold the same.
    pub detail: String,
}

/// Whether members hold the same data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Agreement {
    /// A majority does, and nobody is known to hold something else.
    Agree,
    /// A majority does, and some hold something else.
    Differ,
    /// Some differ, and no majority tells who is right.
    NoMajority,
    /// A word of a later version.
    #[default]
    #[serde(other)]
    Unknown,
}

/// What a member sees of another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Link {
    /// In hex.
    pub member: String,
    /// They are connected.
    pub up: bool,
    /// They have been for so long that the rules of strict reconfiguration count the member.
    pub settled: bool,
    /// What pings told; nothing before the first was answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub measured: Option<Measured>,
}

/// What the pings to a member tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Measured {
    /// What a round trip usually takes, by the slowest of the last ten minutes.
    pub round_trip_micros: u64,
    /// For how long it has been measured, up to ten minutes.
    pub for_seconds: u64,
    /// How far the other clock is ahead of this member's; the truth is within `clock_error_micros`.
    pub clock_ahead_micros: i64,
    pub clock_error_micros: u64,
}

/// A peer that is missing, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Waiting {
    /// In hex.
    pub member: String,
    /// Empty when it is not known.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub because: String,
}

impl MemberState {
    #[doc(hidden)]
    pub fn starting(reason: impl Into<String>) -> MemberState {
        MemberState {
            version: KVORUM_VERSION.to_owned(),
            state: ServerState::Starting,
            reason: reason.into(),
            ..MemberState::default()
        }
    }

    /// One line for logs and errors: the reason and who is missing.
    #[doc(hidden)]
    pub fn summary(&self) -> String {
        // The reason in a `/kvorum/state` response is already a summary.
        let missing = self.waiting_for.iter().map(Waiting::summary);
        let missing: Vec<String> = missing.filter(|member| !self.reason.contains(member)).collect();
        match (self.reason.is_empty(), missing.is_empty()) {
            (_, true) => self.reason.clone(),
            (true, false) => missing.join("; "),
            (false, false) => format!("{}: {}", self.reason, missing.join("; ")),
        }
    }
}

impl Waiting {
    pub fn new(member: MemberId, name: &str, peer_urls: Vec<String>, because: impl Into<String>) -> Waiting {
        Waiting { member: member.to_string(), name: name.to_owned(), peer_urls, because: because.into() }
    }

    fn summary(&self) -> String {
        let who = if self.name.is_empty() { &self.member } else { &self.name };
        format!("{who} at {}: {}", self.peer_urls.join(","), self.because)
    }
}

const PATH: &str = "/kvorum/state";

impl Client {
    /// `/kvorum/state`; only members of ours have it.
    #[doc(hidden)]
    pub async fn state(&self) -> Result<MemberState, Error> {
        self.state_at(self.next_endpoint()).await
    }

    /// Like [`Self::state`], for a member that has just responded over gRPC. It reuses that connection if it can, which
    /// saves a TLS handshake.
    #[doc(hidden)]
    pub async fn state_while_connected(&self) -> Result<MemberState, Error> {
        let endpoint = self.next_endpoint();
        match self.http2_get(endpoint, PATH).await.and_then(|body| serde_json::from_slice(&body).ok()) {
            Some(state) => Ok(state),
            None => self.state_at(endpoint).await,
        }
    }

    /// Like [`Self::state`], and the member also asks the other voters for their free space.
    #[doc(hidden)]
    pub async fn state_with_peers(&self) -> Result<MemberState, Error> {
        self.read_state(self.next_endpoint(), &format!("{PATH}?peers")).await
    }

    pub(super) async fn state_at(&self, endpoint: &Endpoint) -> Result<MemberState, Error> {
        self.read_state(endpoint, PATH).await
    }

    async fn read_state(&self, endpoint: &Endpoint, path: &str) -> Result<MemberState, Error> {
        let answer = self.http_at(endpoint, Method::GET, path).await?;
        let fail =
            |reason: String| Error::Http { endpoint: endpoint.text().to_owned(), path: PATH.into(), reason };
        if !answer.is_success() {
            return Err(fail(format!("answered {}: {}", answer.code, answer.text().trim_end())));
        }
        serde_json::from_slice(&answer.body).map_err(|error| fail(format!("invalid member state: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_names_each_member_once() {
        let waiting_for = vec![Waiting::new(MemberId(1), "db-1", vec!["http://db-1".into()], "no response")];
        let mut state = MemberState { reason: "waiting".into(), waiting_for, ..MemberState::default() };
        state.reason = state.summary();
        assert_eq!(state.summary(), "waiting: db-1 at http://db-1: no response");
    }

    #[test]
    fn a_word_of_a_later_version_is_no_error() {
        let text = r#"{"state":"dreaming","compared":{"agreement":"mostly","revision":7}}"#;
        let told = serde_json::from_str::<MemberState>(text).expect("a state");
        assert_eq!(told.state, ServerState::Unknown);
        let compared = told.compared.expect("it was told");
        assert_eq!((compared.agreement, compared.revision), (Agreement::Unknown, 7));
    }
}
