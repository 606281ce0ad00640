//! Machine-readable reasons, so that no program has to match message text.

use std::fmt;

use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

/// The gRPC metadata key under which an error carries its [`ReasonCode`].
pub const REASON_HEADER: &str = "kvorum-reason";
/// The gRPC metadata key by which a client says that it sends a request again after [`ReasonCode::Drained`].
pub const WILL_RETRY_HEADER: &str = "kvorum-will-retry";

/// Why a member does not serve (`reasonCode` in `/kvorum/state`), or why it refused a request
/// ([`REASON_HEADER`]). The names are stable. Kvorum 0.1 sends no codes. `make generate` copies the comments to the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReasonCode {
    /// The discovery token has no size (`size key not found`).
    /// Action: Create the token, or set its size.
    DiscoveryTokenUnknown,
    /// Other members have filled the discovery token (`cluster is full`).
    /// Action: [Add the member](docs/hosts/members.md#add-a-member) to the running cluster, or use a new token for a
    /// new cluster.
    DiscoveryTokenUsed,
    /// The discovery token's size is invalid or is not the expected one (`size key is bad`).
    /// Action: Set a positive size that matches `--kvorum-discovery-size`.
    DiscoverySizeWrong,
    /// The discovery service cannot be reached (`too many retries`).
    /// Action: Check the service and its certificate.
    DiscoveryUnreachable,
    /// The discovery service rejected the credentials (`authentication failed`, `user name is empty` or
    /// `permission denied`).
    /// Action: Use a user that can read and write the token's keys.
    DiscoveryDenied,
    /// Another data directory has registered this member at the discovery service (`found duplicate id`).
    /// Action: If the member [lost its
    /// directory](docs/hosts/discovery.md#if-a-data-directory-is-lost-during-bootstrap), add it again or use a new
    /// token.
    DiscoveryDuplicateId,
    /// The SRV records are missing or do not list every member (for example `cannot find local etcd member`).
    /// Action: List every member's `--initial-advertise-peer-urls` in the records.
    RecordsIncomplete,
    /// Two members have the same name (`found duplicate name`).
    /// Action: Give each member its own `--name`, and use a new token.
    DuplicateName,
    /// The flags contradict each other or the cluster (for example `bad discovery endpoint` or `scheme mismatch`).
    /// Action: Correct the flag or SRV record that the message names.
    InvalidConfiguration,
    /// A later release wrote the data directory.
    /// Action: [Start that release](docs/operate/upgrade.md#if-you-start-an-old-release-too-late).
    DataTooNew,
    /// The member cannot read or trust its data: it is damaged or incomplete, differs from the majority's, or belongs
    /// to another member.
    /// Action: Check `--data-dir`, `--wal-dir` and the mounts. If they are right, [replace the
    /// member](docs/hosts/members.md#replace-a-failed-member).
    DataCorrupt,
    /// The peers reject this empty data directory: the member has started before on another one, or the cluster
    /// does not list it.
    /// Action: Mount the member's own volume, or [replace the member](docs/hosts/members.md#replace-a-failed-member).
    DataLost,
    /// The initial members were not restored from the same snapshot.
    /// Action: [Restore again](docs/hosts/snapshots.md#if-a-restored-member-does-not-start), from one snapshot.
    SnapshotMismatch,
    /// The data directory is a [copy](docs/hosts/members.md#move-or-copy-a-member): its member runs on another
    /// directory, or has done so since the copy was made.
    /// Action: Delete the copy once the other directory serves. If the other directory is lost, replace the member. You
    /// can also [make an independent cluster](docs/fix/quorum-on-hosts.md#make-a-cluster-from-a-copy) from a copy.
    DataCopied,
    /// The data directory holds committed writes that its cluster has lost.
    /// Action: **Keep the directory**, and [choose which writes to
    /// keep](docs/fix/quorum-on-hosts.md#ways-to-lose-a-disk).
    DataDiverged,

    /// The member that the request names does not exist.
    /// Action: Take the ID from `kvorumctl member list`.
    MemberNotFound,
    /// Another member has that ID.
    /// Action: Check with `kvorumctl member list` whether the member was already added.
    MemberIdExists,
    /// Another member has that peer URL.
    /// Action: Use another URL, or first remove the member that has it.
    PeerUrlsExist,
    /// Too few voters have started for a quorum after the change.
    /// Action: Start or remove the members that were added and have not started. Add new members as learners.
    NotEnoughStarted,
    /// Too few voters are connected for a quorum after the change.
    /// Action: Repeat the request when the voters have been connected for five seconds. If a voter is down, start or
    /// [replace](docs/hosts/members.md#replace-a-failed-member) it first.
    UnhealthyCluster,
    /// The member to promote is a voter.
    /// Action: Check the ID. If it is right, the member needs no promotion.
    NotLearner,
    /// The member to promote is not in sync, or is too small for the data.
    /// Action: Repeat the request when the learner is in sync. If it is too small, restart it with the voters'
    /// `--quota-backend-bytes` and memory limit.
    LearnerNotReady,
    /// The cluster has `--max-learners` learners.
    /// Action: Promote or remove a learner first.
    TooManyLearners,
    /// The membership changed after the caller read it.
    /// Action: Read the member list again, and repeat the change if you still need it.
    MembershipChanged,
    /// Only the operator may change the membership.
    /// Action: Change `spec.replicas` or [request a replacement](docs/kubernetes/members.md#replace-a-member). To add
    /// members yourself, [set `spec.membership: Open`](docs/fix/operator-stuck.md#unmanaged-members).
    MembershipManaged,
    /// The member does not know the service credential of the request.
    /// Action: Add the token's hash to the member's [service
    /// credentials](docs/reference/permissions.md#service-credentials). Under the operator, wait two minutes for the
    /// member to reload them.
    CredentialRejected,
    /// The member has not caught up with the cluster since it started. The request had no effect.
    /// Action: Retry, or use another member.
    CatchingUp,
    /// The member's volume is full, so it has stepped aside. The request had no effect.
    /// Action: Use another member, and [free space on this one's
    /// volume](docs/fix/full.md#another-program-fills-the-volume).
    SteppedAside,
    /// The member has stalled while a quorum continues. The request had no effect.
    /// Action: Use another member, and [find the cause in this one's log](docs/fix/member.md#a-member-has-stalled).
    Stalled,
    /// The member is about to be removed, and the request has the metadata `kvorum-will-retry`. The request had no effect.
    /// Action: Send the request to another member.
    Drained,
    /// The member has no room for the request now, but another member may have. The request had no effect.
    /// Action: Retry after a pause, or use another member. If it recurs, [find the load](docs/fix/slow.md).
    Overloaded,
    /// The request needs a damaged value that the member is repairing, and had no effect.
    /// Action: Retry, or use another member. If it lasts, [check the repair](docs/fix/damaged-data.md#damaged-files).
    Repairing,
    /// The member requires authentication, which is not enabled yet. The request had no effect.
    /// Action: Retry. Without the operator, [enable
    /// authentication](docs/reference/permissions.md#require-authentication) with a service credential.
    AuthPending,
    /// Authentication cannot be disabled, because the member requires it.
    /// Action: Under the operator, [turn `auth` off in the spec](docs/kubernetes/tls.md#turn-a-protection-off).
    /// Otherwise first remove [`#kvorum:require-auth`](docs/reference/permissions.md#require-authentication) from the
    /// members' service credentials.
    AuthRequired,

    /// The cluster refuses this client request until it is promoted.
    /// Action: Wait for the restore, or [promote the migration](docs/move/migrate.md). After an emergency return, use
    /// the source.
    Standby,
    /// An import cannot begin, because the cluster holds its own data.
    /// Action: Import into a new cluster.
    StandbyNotEmpty,
    /// The import has ended with a promotion.
    /// Action: To import again, create a new cluster.
    StandbyPromoted,
    /// The session is not the current import's.
    /// Action: Check whether another restore or follower has taken over. If none runs, start the command again.
    StandbyFenced,
    /// The import's phase does not allow the request.
    /// Action: Read the phase with `kvorumctl migrate status`, and run a [step that it
    /// allows](docs/move/switch.md#single-steps).
    StandbyWrongPhase,
    /// The request does not continue where the import stands.
    /// Action: If the restore or the follower fails with this code, start it again.
    StandbyOutOfOrder,
    /// The imported data is malformed or contradicts earlier data.
    /// Action: Check the source with `kvorumctl backup verify` or `kvorumctl snapshot status`, and import an intact
    /// one.
    StandbyInvalid,
    /// The imported data exceeds the quota, a disk or a memory limit.
    /// Action: [Raise the limit](docs/operate/sizing.md) that the message names, and import again.
    StandbyNoSpace,
    /// The member cannot pass the request to the source of the migration. The request had no effect.
    /// Action: Retry. If it lasts, find the cause with [`kvorumctl migrate check`](docs/move/switch.md#the-check).
    ForwardingUnavailable,
    /// The cluster holds a copy of a protected source, and the caller has not shown that it may use it.
    /// Action: Connect with [credentials that the copy admits](docs/move/migrate.md#who-can-read-the-copy), or wait
    /// until the source's users are copied.
    StandbySealed,

    /// The write does not fit a limit of its tenant. It had no effect, and raised no alarm.
    /// Action: [Free space in the tenant, or raise its limit](docs/operate/tenant-limits.md).
    TenantQuotaExceeded,
    /// A tenant's name, prefix or quota is invalid, its prefix overlaps another, or the cluster already has 1,000 tenants.
    /// Action: Correct the value that the message names, or remove a tenant that you no longer need.
    TenantInvalid,
    /// The tenant does not exist.
    /// Action: Take the name from `kvorumctl tenant list`.
    TenantNotFound,

    /// A code from a later release.
    /// Action: Read the message, and upgrade the program that reports this code.
    #[serde(other)]
    Unknown,
}

impl ReasonCode {
    /// Returns the code with this name, or [`ReasonCode::Unknown`] if this release has none.
    pub fn from_name(name: &str) -> Self {
        Self::deserialize(StrDeserializer::<Error>::new(name)).unwrap_or(Self::Unknown)
    }
}

impl fmt::Display for ReasonCode {
    /// Writes the name used in JSON and in gRPC metadata.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_unknown_names_are_accepted() {
        assert_eq!(ReasonCode::MemberNotFound.to_string(), "MemberNotFound");
        assert_eq!(ReasonCode::from_name("MemberNotFound"), ReasonCode::MemberNotFound);
        assert_eq!(ReasonCode::from_name("FromALaterRelease"), ReasonCode::Unknown);
    }
}
