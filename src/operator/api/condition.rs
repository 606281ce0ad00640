//! Status conditions, their types and their reasons.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One aspect of the cluster state, in the shape of `metav1.Condition`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// `Ready` (healthy and matching the spec), `AuthReady` (`spec.auth` is enforced), `Available` (a quorum
    /// is serving), `Progressing` (an operation is running), `Degraded` (needs attention), `MembershipDrift`
    /// (has members that the operator did not create), `QuotaPressure` (near the space quota), `QuorumLost`,
    /// `Recovery` (disaster recovery is in progress), `DataLost` (no volume is left), `DataDiffers` (hash
    /// mismatch), `ClockSkew` (over one second), `TimingMismatch` (Raft timing is too short for the network),
    /// `ConnectionSecretsReady` (`spec.connectionSecrets` is published),
    /// `TenantsReady` (`spec.tenants` is applied), `TenantPressure` (a tenant is near a limit),
    /// `TLSReady` (TLS is enforced with valid certificates), `DataImported` (the restore or migration has
    /// completed), `WayBackAvailable` (the migration's source can become the primary again), `PlacementSafe` (the
    /// quorum survives the loss of any one node or zone), `EvenSize` (`spec.replicas` is even) or
    /// `FeatureLevelReady` (at the desired feature level). Later releases may add types.
    #[serde(rename = "type")]
    #[schemars(with = "String", length(min = 1, max = 316))]
    pub kind: ConditionType,

    /// Status of the condition. `Unknown` if the operator's view is stale.
    pub status: ConditionStatus,

    /// Machine-readable reason in CamelCase. Later releases may add reasons.
    #[schemars(with = "String", length(min = 1, max = 1024))]
    pub reason: ConditionReason,

    /// Human-readable explanation.
    #[schemars(length(max = 4096))]
    pub message: String,

    /// When `status` last changed.
    pub last_transition_time: Time,

    /// Generation of the spec that this condition describes.
    #[serde(default)]
    pub observed_generation: i64,
}

/// The conditions. Each comment says when the condition is true, and `make generate` copies it to the manual.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionType {
    /// The cluster is healthy and matches its spec, and the client Service has a ready endpoint.
    Ready,
    /// A quorum is serving.
    Available,
    /// An operation is in progress.
    Progressing,
    /// The cluster needs attention, for example with reason `MemberCannotStart`, `VoterMissing`, `CorruptAlarm`, `NoEndpoints` or `ProtectionOmitted`.
    Degraded,
    /// The cluster has members that the operator did not create.
    MembershipDrift,
    /// Fewer than a majority of the voters serve.
    QuorumLost,
    /// A recovery from quorum loss is in progress.
    Recovery,
    /// No usable volume is left.
    DataLost,
    /// Members hold different data at one revision.
    DataDiffers,
    /// Clocks of members differ by more than a second.
    ClockSkew,
    /// The Raft timeouts are too short for the round trips between the members.
    TimingMismatch,
    /// `spec.replicas` is an even number.
    EvenSize,
    /// The cluster has reached the desired feature level.
    FeatureLevelReady,
    /// TLS is enforced with valid certificates.
    TLSReady,
    /// Authentication is enforced as `spec.auth` declares.
    AuthReady,
    /// The data is close to the space quota, or to the limit of the disk or the memory.
    QuotaPressure,
    /// The restore or migration has completed.
    DataImported,
    /// The quorum survives the loss of any one node, and of any one zone if there are enough zones.
    PlacementSafe,
    /// The source of the migration can become the primary again without loss.
    WayBackAvailable,
    /// The Secrets in `spec.connectionSecrets` are current.
    ConnectionSecretsReady,
    /// The limits in `spec.tenants` apply.
    TenantsReady,
    /// A tenant uses over 80% of one of its limits.
    TenantPressure,
}

/// Whether a condition holds.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionStatus {
    True,
    False,
    Unknown,
}

/// Machine-readable reason of a condition. The CRD schema accepts any string.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConditionReason {
    /// All members are healthy and match the spec.
    AsSpecified,
    /// A majority of the voters serves.
    QuorumHealthy,
    /// Fewer than a majority of the voters serve.
    QuorumLost,
    /// Bootstrap has not completed.
    NotFormed,
    /// The initial members are bootstrapping.
    Forming,
    /// Members are being added.
    ScalingOut,
    /// Members are being removed.
    ScalingIn,
    /// A rolling update is in progress. A cluster of one or two members is unavailable during each restart.
    Rolling,
    /// The rolling update stopped because the new Pod is rejected or the first updated member is unhealthy.
    Halted,
    /// A member's release is too old for the cluster.
    DowngradeRefused,
    /// A member's release is too far ahead of the others.
    VersionSkew,
    /// A member's Pod is being recreated on its existing PVC.
    RestoringMember,
    /// A failed or migrating member is being replaced.
    Replacing,
    /// Owned resources are being updated.
    Maintaining,
    /// A step waits until it is safe.
    WaitingForSafety,
    /// Nothing is in progress.
    Settled,
    /// A member does not serve.
    MemberUnhealthy,
    /// A PVC is missing.
    DiskMissing,
    /// A member has reached its space quota, its volume size or its memory limit, and all members refuse puts.
    NoSpace,
    /// The cluster has members that the operator did not make.
    MembershipDrift,
    /// The spec is invalid.
    InvalidSpec,
    /// A PVC has the name of a member, but holds no member data.
    ForeignDisks,
    /// The spec omits `tls`, `auth` or `networkPolicy`, which protects the data, and does not list it in `disable`.
    ProtectionOmitted,
    /// The discovery service does not know the token.
    DiscoveryTokenUnknown,
    /// Another cluster has used the discovery token.
    DiscoveryTokenUsed,
    /// The discovery token is for another number of members.
    DiscoverySizeWrong,
    /// The discovery service was unreachable for too long.
    DiscoveryAway,
    /// The DNS records do not list the members.
    RecordsIncomplete,
    /// Two initial members have the same name.
    DuplicateName,
    /// A volume that may have held data was lost during bootstrap.
    FoundingDiskLost,
    /// Bootstrap failed for another reason.
    FoundingRefused,
    /// Too few volumes of a bootstrapped cluster are left.
    DataLost,
    /// `spec.paused` is set.
    Paused,
    /// The members are being stopped because the spec says so.
    Hibernating,
    /// No member runs because the spec says so.
    Hibernated,
    /// Members are starting after hibernation, or on retained PVCs.
    Waking,
    /// The resource is being deleted.
    Deleting,
    /// The operator cannot observe the cluster, or no member responds.
    StaleView,
    /// Quorum is lost and the detection window has not elapsed.
    Suspected,
    /// Members whose volumes may be intact are being restarted.
    Reviving,
    /// Recovery is waiting for unreachable members that could restore quorum.
    AwaitingUnknown,
    /// Survivors run in inspect-only mode so that their logs can be compared.
    Holding,
    /// The recovery plan needs approval.
    AwaitingConfirmation,
    /// A recovery plan exists, but the policy is `Manual`.
    ManualOnly,
    /// No safe recovery plan exists.
    RecoveryRefused,
    /// Old members are being fenced off.
    Fencing,
    /// The cluster is being rebuilt from one member.
    Rebuilding,
    /// The cluster serves again, and new members join it.
    Regrowing,
    /// A member's data is corrupt or differs from the majority.
    MemberCorrupt,
    /// Data hashes differ and no majority agrees.
    NoMajority,
    /// No clock skew was detected.
    ClocksAgree,
    /// Clock skew was detected.
    ClocksDiffer,
    /// No timing mismatch was detected.
    TimingFits,
    /// The heartbeat interval is shorter than a round trip.
    HeartbeatTooShort,
    /// The election timeout is shorter than ten round trips.
    ElectionTooShort,
    /// The cluster would tolerate as many failures with one member fewer.
    EvenSize,
    /// The cluster is at the desired feature level.
    FeatureLevelCurrent,
    /// Raising the feature level is deferred, so rollback remains possible.
    FeatureLevelDeferred,
    /// The leader has not raised the feature level yet.
    FeatureLevelPending,
    /// Members run Kvorum 0.4 or older, or a release that does not support the cluster's feature level. The message has
    /// the steps.
    MembersTooOld,
    /// `spec.featureLevel` is below the cluster's level, which cannot be lowered.
    FeatureLevelAlreadyRaised,
    /// A member's Pod or PVC is rejected, cannot be scheduled or keeps failing.
    MemberCannotStart,
    /// A failed voter was removed, and its replacement does not vote yet.
    VoterMissing,
    /// The CORRUPT alarm is active, and all members refuse writes.
    CorruptAlarm,
    /// The client Service does not route to any member.
    NoEndpoints,
    /// All certificates are valid.
    CertificatesValid,
    /// A certificate has not been issued or loaded yet.
    CertificatePending,
    /// A certificate's Secret is absent or incomplete, or the operator cannot read or write it.
    CertificateMissing,
    /// A certificate has the wrong key, CA, names or usages.
    CertificateInvalid,
    /// A certificate or its CA expires soon and has not been renewed.
    CertificateExpiring,
    /// A certificate or its CA has expired.
    CertificateExpired,
    /// A CA is being replaced. The certificates stay valid throughout.
    RotatingCA,
    /// TLS is being turned on.
    EnablingTLS,
    /// TLS is being turned off.
    DisablingTLS,
    /// Authentication is enforced, and users and roles match the spec.
    AuthEnforced,
    /// Authentication is enforced, but traffic is unencrypted and the peer port is unprotected.
    AuthWithoutTLS,
    /// A change to `spec.auth` has not been applied yet.
    AuthPending,
    /// The operator failed to update the auth store or its credentials Secret.
    AuthFailed,
    /// A password Secret is missing or invalid.
    PasswordUnavailable,
    /// Members reject the operator's service credential.
    CredentialRejected,
    /// Authentication is enforced, but a user has the common name of the shared client certificate.
    SharedCertificateIsUser,
    /// All connection Secrets are current.
    ConnectionSecretsCurrent,
    /// A connection Secret waits for a certificate, a password or the endpoints.
    ConnectionSecretPending,
    /// A connection Secret asks for something that the cluster does not have, or cannot be written.
    ConnectionSecretFailed,
    /// Another namespace has not created the annotated Secret that a connection Secret is written to.
    ConsentMissing,
    /// The voters are spread as far as the nodes and zones allow, and no node can cost the quorum.
    MembersSpread,
    /// The loss of one node would cost the quorum, and better placement could avoid that.
    QuorumOnOneNode,
    /// The loss of one zone would cost the quorum, and better placement could avoid that.
    QuorumInOneZone,
    /// The loss of one node would cost the quorum, and too few nodes can run members to avoid that.
    TooFewNodes,
    /// No node can cost the quorum, but the operator may not read the nodes' zones.
    NodesUnreadable,
    /// A restore in place is reading its backup. The old members still serve.
    VerifyingBackup,
    /// A restore in place is stopping the old members, or is being canceled.
    RestoringInPlace,
    /// A confirmed restore in place was refused or undone, and the cluster has its old data.
    RestoreRefused,
    /// A member has used 80% of its space quota, and has not dropped below 75% since.
    QuotaNearlyFull,
    /// The restore or migration has not started yet.
    ImportPending,
    /// A backup, or a snapshot of the migration source, is being loaded.
    LoadingData,
    /// The cluster follows the migration source and is read-only.
    AwaitingPromotion,
    /// The cluster is being compared with the migration source before it becomes writable.
    Promoting,
    /// The last promotion was refused or interrupted, and the cluster is still read-only.
    PromotionRefused,
    /// The cluster passes client requests to the migration source.
    Forwarding,
    /// Forwarding could not be started or stopped. The operator retries.
    ForwardingRefused,
    /// The migration source is locked at the revision of the switch.
    SourceLocked,
    /// The follower keeps the migration source current.
    Mirroring,
    /// The follower cannot write to the migration source now, or does not report.
    MirrorStalled,
    /// The migration source could not be kept equal, so it cannot become the primary again.
    WayBackLost,
    /// An emergency return has made the migration source the primary, so the cluster refuses clients.
    Abandoned,
    /// The restore or migration has completed.
    ImportCompleted,
    /// The cluster adopted volumes that already contain data, so nothing was imported.
    ExistingDataKept,
    /// The backup, schedule or snapshot to restore does not exist.
    SourceNotFound,
    /// The backup store or migration source is unreachable.
    SourceUnavailable,
    /// The backup store or migration source rejected the credentials.
    SourceDenied,
    /// The backup or snapshot is truncated or damaged.
    SourceCorrupt,
    /// The source cannot be used as specified.
    SourceInvalid,
    /// The requested revision or time is outside the recoverable window.
    TargetNotRecoverable,
    /// The Pod of a restore or migration cannot start, or failed for another reason.
    ImportFailed,
    /// Unrelated histories, or an original and its possible copy, qualify for the restore, and none is selected.
    AmbiguousHistory,
    /// The restore would lose or expose something that its `accept` does not name.
    RiskNotAccepted,
    /// The requested time is in a gap of the archive.
    TargetInGap,
    /// The newest data was backed up under the CORRUPT alarm.
    BackupSuspect,
    /// A KvorumBackupSchedule of the cluster has, or may have, newer data than the source in `spec.bootstrap`.
    NewerBackupExists,
    /// A new cluster does not start empty, because the store of its schedule has a history that is not acknowledged.
    BackupsExist,
    /// A new cluster does not start empty, because the PVC of the etcd that it replaces still exists.
    PredecessorHasData,
    /// Clients were sent to a cluster whose migration has not been promoted, so their writes are refused.
    CutOverBeforePromotion,
    /// The members are a standby that was never promoted, and the spec has no restore or migration to continue.
    StandbyAbandoned,
    /// A new cluster does not start empty, because a backup store cannot be read or lacks the selected data.
    StoreUnreadable,
    /// The retained volumes were restored from another point than `spec.bootstrap.restore` selects.
    RestorePointDiffers,
    /// The volumes are copies from another namespace or cluster, and no member serves until you confirm.
    CopiedVolumes,
    /// The cluster is nearly full, and `spec.storage.autoGrow` cannot add space.
    StorageLimitReached,
    /// The data has nearly filled a member's volume.
    DiskNearlyFull,
    /// The key index has nearly filled its share of a member's memory limit.
    MemoryNearlyFull,
    /// History will fill the cluster, because `spec.autoCompaction` is not set.
    CompactionDisabled,
    /// The tenants match `spec.tenants`.
    TenantsApplied,
    /// A change to the tenants has not been applied yet, or their keys are being counted.
    TenantsPending,
    /// A role in `spec.tenants.roles` cannot get its limits, or the operator failed to update the tenants.
    TenantsFailed,
    /// A role does not get `spec.tenants.defaults`, because it has no prefix of its own or is too large.
    DefaultsNotApplied,
    /// A tenant uses over 80% of one of its limits.
    TenantNearlyFull,
    /// No tenant is close to a limit.
    TenantsWithinLimits,
    /// A tenant was set with `kvorumctl`. Only Kvorum 0.5 reports this, because its backups hold no limits.
    TenantsUndeclared,
}
