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

/// Machine-readable reason of a condition. The CRD schema accepts any string. `make generate` copies each meaning and
/// action to the manual.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConditionReason {
    /// All members are healthy and match the spec.
    /// Action: No action is needed.
    AsSpecified,
    /// A majority of the voters serves.
    /// Action: No action is needed.
    QuorumHealthy,
    /// Fewer than a majority of the voters serve.
    /// Action: Bring the missing members back, and delete no PVC. If their volumes are gone, follow [Quorum
    /// loss](docs/fix/quorum-on-kubernetes.md).
    QuorumLost,
    /// Bootstrap has not completed.
    /// Action: Wait. If it lasts, follow [Bootstrap fails](docs/fix/operator-stuck.md#bootstrap-fails).
    NotFormed,
    /// The initial members are bootstrapping.
    /// Action: Wait. If it lasts, `status.operation.waitingOn` names the member or discovery service that has not
    /// started.
    Forming,
    /// Members are being added.
    /// Action: Wait. If it lasts, check that [the new member has room](docs/fix/member.md#a-new-member-has-no-room).
    ScalingOut,
    /// Members are being removed.
    /// Action: Wait. `status.operation` shows the current step.
    ScalingIn,
    /// A rolling update is in progress. A cluster of one or two members is unavailable during each restart.
    /// Action: Wait. `status.operation` shows the current step.
    Rolling,
    /// The rolling update stopped because the first updated member is unhealthy, or because the API server rejected the
    /// new Pod in a dry run, before any member stopped.
    /// Action: Fix or revert the field that the message names. If the Pod was rejected, fix `spec.pod`, or the quota or
    /// policy that the message names.
    Halted,
    /// A member's release is too old for the cluster's [feature level](docs/operate/upgrade.md#feature-levels) or for
    /// its own data.
    /// Action: Set `spec.image` to the release that the message names, or to a later one.
    DowngradeRefused,
    /// A member's release is more than one minor release ahead of the others.
    /// Action: Revert `spec.image`, and then [upgrade](docs/operate/upgrade.md) one minor release at a time.
    VersionSkew,
    /// A member's Pod is being recreated on its existing PVC.
    /// Action: Wait. If it lasts, find out [why the member cannot start](docs/fix/member.md#a-member-cannot-start).
    RestoringMember,
    /// A failed or migrating member is being replaced.
    /// Action: Wait. If it lasts, check that [the new member has room](docs/fix/member.md#a-new-member-has-no-room).
    Replacing,
    /// Owned resources are being updated, or a change such as a larger volume has not reached every member.
    /// Action: Wait. If it lasts, `status.pendingChanges` names the change and the members that lack it.
    Maintaining,
    /// A step waits until it is safe.
    /// Action: Wait. If it lasts, [repair the member](docs/fix/member.md) that `status.operation.waitingOn` names.
    WaitingForSafety,
    /// Nothing is in progress.
    /// Action: No action is needed.
    Settled,
    /// A member does not serve.
    /// Action: [Find the member and the cause](docs/fix/member.md#diagnose). The operator recreates a missing Pod, and
    /// by default replaces a failed member.
    MemberUnhealthy,
    /// A member's PVC is missing or `Terminating`.
    /// Action: If the PVC is `Terminating`, [replace the member](docs/kubernetes/members.md#replace-a-member) while it
    /// still runs. If it is missing and automatic replacement is off, bring the volume back or replace the member.
    DiskMissing,
    /// A member has reached its space quota, its volume size or its memory limit, and all members refuse puts.
    /// Action: [Find the limit that is reached, and free space](docs/fix/full.md#find-the-cause).
    NoSpace,
    /// The cluster has members that the operator did not create, or its members report different cluster IDs.
    /// Action: [Remove the unmanaged members](docs/fix/operator-stuck.md#unmanaged-members) that the message names. If
    /// the IDs differ, decide which cluster to keep, and stop the members of the other.
    MembershipDrift,
    /// The spec is invalid.
    /// Action: Fix the field that the message names.
    InvalidSpec,
    /// A PVC has the name of a member, but holds no member data.
    /// Action: Give the cluster another name, or delete that PVC if nothing needs it.
    ForeignDisks,
    /// The spec omits `tls`, `auth` or `networkPolicy`, which protects the data, and does not list it in `disable`.
    /// Action: Add the section again with its earlier contents, or [turn the protection
    /// off](docs/kubernetes/tls.md#turn-a-protection-off).
    ProtectionOmitted,
    /// The discovery service has no size for the token.
    /// Action: Set the token's size to `spec.replicas`. The operator retries.
    DiscoveryTokenUnknown,
    /// Another cluster has used the discovery token.
    /// Action: [Recreate the cluster](docs/fix/operator-stuck.md#recreate-the-cluster) with an unused token.
    DiscoveryTokenUsed,
    /// The discovery token is for another number of members.
    /// Action: [Recreate the cluster](docs/fix/operator-stuck.md#recreate-the-cluster) with a token for `spec.replicas`
    /// members.
    DiscoverySizeWrong,
    /// The discovery service was unreachable for too long.
    /// Action: Make the service reachable from the members. The operator retries every minute.
    DiscoveryAway,
    /// The SRV records do not list exactly the initial members.
    /// Action: [Fix the records](docs/hosts/discovery.md#use-your-own-srv-records). The operator retries every minute.
    RecordsIncomplete,
    /// Two initial members have the same name.
    /// Action: Check `spec.pod.extraArgs` and `spec.pod.env`, and then [recreate the
    /// cluster](docs/fix/operator-stuck.md#recreate-the-cluster).
    DuplicateName,
    /// A volume was lost during bootstrap, after its grant, and may have held writes.
    /// Action: If you can accept that loss, delete the resource and its PVCs, and create the cluster again.
    FoundingDiskLost,
    /// Bootstrap failed for another reason, such as rejected discovery credentials or invalid flags.
    /// Action: Check `spec.pod.extraArgs` and `spec.pod.env`. The operator retries rejected credentials every minute.
    /// Otherwise [recreate the cluster](docs/fix/operator-stuck.md#recreate-the-cluster).
    FoundingRefused,
    /// Too few volumes of a bootstrapped cluster are left.
    /// Action: Bring a volume back, or [restore a backup](docs/fix/quorum-on-kubernetes.md#if-all-volumes-are-lost).
    DataLost,
    /// `spec.paused` is set.
    /// Action: [Unset `spec.paused`](docs/kubernetes/pause-and-delete.md#pause-reconciliation) to resume repairs and
    /// changes.
    Paused,
    /// The members are being stopped because the spec says so.
    /// Action: No action is needed.
    Hibernating,
    /// No member runs because the spec says so.
    /// Action: To start the members, [set `spec.hibernate` to false](docs/kubernetes/pause-and-delete.md#hibernate).
    Hibernated,
    /// Members are starting after hibernation, or on retained PVCs.
    /// Action: Wait. If it lasts, find out [why a member cannot start](docs/fix/member.md#a-member-cannot-start).
    Waking,
    /// The resource is being deleted.
    /// Action: Wait. If it lasts, follow [If deletion hangs](docs/kubernetes/pause-and-delete.md#if-deletion-hangs).
    Deleting,
    /// The operator cannot observe the cluster, or no member responds.
    /// Action: [Check the operator's permissions, and its network path to the
    /// members](docs/fix/operator-stuck.md#the-operator-is-down).
    StaleView,
    /// Quorum is lost, and the operator waits for `recovery.detectionWindowSeconds`.
    /// Action: No action is needed.
    Suspected,
    /// Members whose volumes may be intact are being restarted.
    /// Action: [Fix any Pod that cannot start](docs/fix/member.md#a-member-cannot-start).
    Reviving,
    /// Recovery is waiting for unreachable members that could restore quorum.
    /// Action: Bring the members back, or [declare them lost](docs/fix/quorum-on-kubernetes.md#declare-a-member-lost).
    AwaitingUnknown,
    /// From halfway through the detection window, survivors run with `--kvorum-hold` so that their logs can be
    /// compared.
    /// Action: No action is needed.
    Holding,
    /// A recovery waits for your decision.
    /// Action: [Review and confirm the plan](docs/fix/quorum-on-kubernetes.md#confirm-the-plan). If the condition
    /// `DataLost` is true, [restore a backup](docs/fix/quorum-on-kubernetes.md#if-all-volumes-are-lost) instead.
    AwaitingConfirmation,
    /// A recovery plan exists, but `recovery.policy` is `Manual`, so the operator only reports and restarts members.
    /// Action: [Recover manually](docs/fix/quorum-on-kubernetes.md#by-hand-under-the-operator), or change the policy.
    ManualOnly,
    /// No safe recovery plan exists, for example because the survivors are behind an earlier recovery's source.
    /// Action: Fix the problem that the message names, or [recover
    /// manually](docs/fix/quorum-on-kubernetes.md#by-hand-under-the-operator).
    RecoveryRefused,
    /// The old voters are being stopped until they cannot form a quorum.
    /// Action: If a Pod is stuck on a dead node, make sure that the node is off, and [taint or delete
    /// it](docs/fix/nodes.md#failed-node).
    Fencing,
    /// The cluster is being rebuilt from one member.
    /// Action: Wait. If it lasts, find out [why the source does not
    /// start](docs/fix/quorum-on-kubernetes.md#if-the-source-does-not-start).
    Rebuilding,
    /// The cluster serves again, and new members join it. The old PVCs are quarantined.
    /// Action: No action is needed.
    Regrowing,
    /// A member is repairing damaged files, or its data is corrupt or differs from the majority's.
    /// Action: If the member is repairing, wait and [check its disk](docs/fix/damaged-data.md#damaged-files). Otherwise
    /// the operator [replaces it](docs/fix/damaged-data.md#one-member-differs-from-the-majority), or you do if
    /// automatic replacement is off.
    MemberCorrupt,
    /// Data hashes differ and no majority agrees.
    /// Action: Bring back any member that is down. Otherwise [compare the members, and replace the wrong
    /// one](docs/fix/damaged-data.md#no-majority-agrees).
    NoMajority,
    /// No clock skew was detected.
    /// Action: No action is needed.
    ClocksAgree,
    /// Clock skew was detected.
    /// Action: [Fix the time synchronization](docs/fix/slow.md#clock-skew) on the nodes of the members that the message
    /// names.
    ClocksDiffer,
    /// No timing mismatch was detected.
    /// Action: No action is needed.
    TimingFits,
    /// The heartbeat interval is shorter than a round trip.
    /// Action: [Set `spec.timing`](docs/fix/slow.md#timeouts-too-short-for-the-network) to the values in the message,
    /// or to the mode `Auto`.
    HeartbeatTooShort,
    /// The election timeout is shorter than ten round trips.
    /// Action: [Set `spec.timing`](docs/fix/slow.md#timeouts-too-short-for-the-network) to the values in the message,
    /// or to the mode `Auto`.
    ElectionTooShort,
    /// The cluster would tolerate as many failures with one member fewer.
    /// Action: Set `spec.replicas` to an odd number.
    EvenSize,
    /// The cluster is at the desired feature level.
    /// Action: No action is needed.
    FeatureLevelCurrent,
    /// Raising the feature level is deferred, so rollback remains possible.
    /// Action: Remove `spec.featureLevel` when you no longer need to roll back.
    FeatureLevelDeferred,
    /// The leader has not raised the feature level yet.
    /// Action: Bring back any member that is down. If the message names members with a lower maximum, wait for their
    /// rolling update.
    FeatureLevelPending,
    /// Members run a release that is too old for this operator, or for the cluster's feature level.
    /// Action: [Upgrade the members](docs/operate/upgrade.md#upgrade-from-an-older-release) as the message says.
    MembersTooOld,
    /// `spec.featureLevel` is below the cluster's level, which cannot be lowered.
    /// Action: Set `spec.featureLevel` to the level in the message, or remove the field.
    FeatureLevelAlreadyRaised,
    /// A member's Pod or PVC is rejected, cannot be scheduled or keeps failing.
    /// Action: [Fix the cause](docs/fix/member.md#a-member-cannot-start) that the message of `Degraded` names.
    MemberCannotStart,
    /// A failed voter was removed, and its replacement does not vote yet.
    /// Action: Wait, and stop no other member. If it lasts, check that [the new member has
    /// room](docs/fix/member.md#a-new-member-has-no-room).
    VoterMissing,
    /// The CORRUPT alarm is active, and all members refuse writes.
    /// Action: [Find out what raised the alarm](docs/fix/damaged-data.md#the-corrupt-alarm-is-active) before you disarm
    /// it, because it can be the fence of a switch.
    CorruptAlarm,
    /// The client Service does not route to any member, or one of its aliases cannot be updated.
    /// Action: For an alias, fix the error in the message. Otherwise wait, and then [compare the Service's selector
    /// with the Pods](docs/fix/member.md#the-client-service-has-no-endpoints).
    NoEndpoints,
    /// All certificates are valid.
    /// Action: No action is needed.
    CertificatesValid,
    /// A certificate has not been issued or loaded yet.
    /// Action: For cert-manager, run `kubectl describe certificate,certificaterequest`. If the message names a member,
    /// [make it load the files](docs/fix/certificates.md#a-member-does-not-load-new-certificates).
    CertificatePending,
    /// A certificate's Secret is absent or incomplete, or the operator cannot read or write it.
    /// Action: Create the Secret or key that the message names. If a Secret "does not belong to this cluster", rename
    /// or delete it. If access is forbidden, upgrade the operator's chart.
    CertificateMissing,
    /// A certificate has the wrong key, CA, names or usages.
    /// Action: Reissue the certificate to meet [the requirements](docs/kubernetes/tls.md#use-your-own-certificates).
    CertificateInvalid,
    /// A certificate or its CA expires within 30 days, or is in the last fifth of a shorter lifetime, and has not been
    /// renewed.
    /// Action: Renew the certificate. With the operator's CAs, unset `spec.paused` or unblock the rotation. With
    /// cert-manager, make sure that the issuer's CA is renewed, and then run `cmctl renew` on the Certificate.
    CertificateExpiring,
    /// A certificate or its CA has expired.
    /// Action: Renew it, and the members reconnect without a restart. The operator renews its own certificates as soon
    /// as it runs.
    CertificateExpired,
    /// A CA is being replaced. The certificates stay valid throughout.
    /// Action: Let your applications reload their Secret within the [grace
    /// period](docs/kubernetes/tls.md#renew-certificates-and-rotate-cas). If the message keeps naming a member, [make
    /// it load the files](docs/fix/certificates.md#a-member-does-not-load-new-certificates).
    RotatingCA,
    /// TLS is being turned on.
    /// Action: Wait. If the change stalls, follow [Rolling update
    /// halted](docs/fix/operator-stuck.md#rolling-update-halted).
    EnablingTLS,
    /// TLS is being turned off.
    /// Action: Wait. If the change stalls, follow [Rolling update
    /// halted](docs/fix/operator-stuck.md#rolling-update-halted).
    DisablingTLS,
    /// Authentication is enforced, and users and roles match the spec.
    /// Action: No action is needed.
    AuthEnforced,
    /// Authentication is enforced, but traffic is unencrypted and the peer port is unprotected.
    /// Action: [Set `spec.tls`](docs/kubernetes/tls.md#turn-tls-on-or-off-in-a-running-cluster).
    AuthWithoutTLS,
    /// A change to `spec.auth` waits for bootstrap, a rolling update, a promotion or an upgrade. The message says
    /// whether anonymous clients are served.
    /// Action: Wait. If it lasts, look up the reason of `Ready`.
    AuthPending,
    /// The operator failed to update the auth store or its credentials Secret.
    /// Action: Fix the cause that the message names. The operator retries.
    AuthFailed,
    /// A password is missing, empty, not UTF-8 or over 72 bytes.
    /// Action: Fix the Secret that the message names.
    PasswordUnavailable,
    /// Members reject the operator's service credential. They have not reloaded the Secret `NAME-credentials`, or you
    /// ran `auth enable` on a cluster without it.
    /// Action: Wait two minutes. Then set `spec.auth`, and delete the named Pods one at a time.
    CredentialRejected,
    /// Authentication is enforced, but a user has the common name of the shared client certificate, so every
    /// application can act as that user.
    /// Action: Move the user's clients to a user with another name, and delete it.
    SharedCertificateIsUser,
    /// All connection Secrets are current.
    /// Action: No action is needed.
    ConnectionSecretsCurrent,
    /// A connection Secret waits for a certificate, a password or the endpoints, or the cluster is paused.
    /// Action: Wait. If it lasts, supply what the message names.
    ConnectionSecretPending,
    /// A connection Secret asks for something that the cluster does not have, or cannot be written.
    /// Action: Fix the cause that the message names, such as [a key that needs TLS or a
    /// user](docs/kubernetes/users.md#choose-the-keys).
    ConnectionSecretFailed,
    /// Another namespace has not created the annotated Secret that a connection Secret is written to.
    /// Action: [Create that Secret](docs/kubernetes/users.md#publish-to-another-namespace) with the annotation
    /// `kvorum.dev/accept-from`.
    ConsentMissing,
    /// The voters are spread as far as the nodes and zones allow, and no node can cost the quorum. The message says if
    /// there are too few zones.
    /// Action: No action is needed.
    MembersSpread,
    /// The loss of one node would cost the quorum, and better placement could avoid that.
    /// Action: [Move a member](docs/fix/nodes.md#move-a-member) to another node.
    QuorumOnOneNode,
    /// The loss of one zone would cost the quorum, and better placement could avoid that.
    /// Action: [Move a member](docs/fix/nodes.md#move-a-member) to another zone.
    QuorumInOneZone,
    /// The loss of one node would cost the quorum, and too few nodes can run members to avoid that.
    /// Action: Add, repair or uncordon a node.
    TooFewNodes,
    /// No node can cost the quorum, but the operator may not read the nodes' zones.
    /// Action: To check the zones too, set `rbac.nodes=true` in the operator's chart.
    NodesUnreadable,
    /// A restore in place is reading its backup. The old members still serve.
    /// Action: No action is needed.
    VerifyingBackup,
    /// A restore in place is stopping the old members, or is being canceled.
    /// Action: [Follow its progress](docs/backups/restore-in-place.md#follow-it). If an old Pod stays on a lost node,
    /// power the node off and [mark it out of service](docs/fix/nodes.md#failed-node).
    RestoringInPlace,
    /// A confirmed restore in place was refused or undone, and the cluster has its old data.
    /// Action: Fix the [check](docs/backups/restore-in-place.md#checks) that the message names and confirm again, or
    /// remove `spec.recovery.restore`.
    RestoreRefused,
    /// A member has used 80% of its space quota, and has not dropped below 75% since.
    /// Action: [Find what takes the space](docs/fix/full.md#find-the-cause). Then compact, delete keys or raise
    /// `spec.storage.quota`.
    QuotaNearlyFull,
    /// The restore or migration has not started yet.
    /// Action: Wait. If it lasts, supply what the message names.
    ImportPending,
    /// A backup, or a snapshot of the migration source, is being loaded.
    /// Action: No action is needed.
    LoadingData,
    /// The cluster follows the migration source and is read-only.
    /// Action: Once the cluster has caught up, stop the writers and [promote
    /// it](docs/move/migrate.md#migrate-on-kubernetes), or [switch without a stop](docs/move/switch.md#on-kubernetes).
    AwaitingPromotion,
    /// The cluster is being compared with the migration source before it becomes writable.
    /// Action: No action is needed.
    Promoting,
    /// The last promotion was refused or interrupted, and the cluster is still read-only.
    /// Action: Fix the cause in `status.migration.lastPromotion`, and [promote
    /// again](docs/move/migrate.md#if-the-promotion-does-not-succeed) with the new token. If etcd refuses writes,
    /// follow [The switch is stuck](docs/fix/switch.md).
    PromotionRefused,
    /// The cluster passes client requests to the migration source.
    /// Action: Move the clients to this cluster, and [continue the switch](docs/move/switch.md#on-kubernetes).
    Forwarding,
    /// Forwarding could not be started or stopped. The operator retries.
    /// Action: Fix the cause that the message names. `kubectl kvorum migrate check` [lists the
    /// obstacles](docs/move/switch.md#the-check).
    ForwardingRefused,
    /// The migration source is locked at the revision of the switch.
    /// Action: [Keep a way back](docs/move/switch.md#keep-a-way-back) with `kubectl kvorum migrate mirror`, or give it
    /// up with `kubectl kvorum migrate finish`.
    SourceLocked,
    /// The follower keeps the migration source current.
    /// Action: When you no longer need the way back, run `kubectl kvorum migrate finish`. To use it, [return to
    /// etcd](docs/move/switch.md#return-to-etcd).
    Mirroring,
    /// The follower cannot write to the migration source now, or does not report.
    /// Action: Fix the cause that the message names. The cluster keeps the missing revisions until they fill 80% of its
    /// quota.
    MirrorStalled,
    /// The migration source could not be kept equal, so it cannot become the primary again.
    /// Action: If you must go back to etcd, [restore a snapshot there](docs/move/README.md#move-back-to-etcd).
    WayBackLost,
    /// An emergency return has made the migration source the primary, so the cluster refuses clients.
    /// Action: Point the clients at etcd. If the [emergency return](docs/fix/switch.md#give-up-kvorum-and-unlock-etcd)
    /// was a mistake, that runbook shows how to undo it.
    Abandoned,
    /// The restore or migration has completed.
    /// Action: No action is needed.
    ImportCompleted,
    /// The cluster adopted volumes that already contain data, so nothing was imported.
    /// Action: To import, create a cluster with another name. To
    /// [keep that data](docs/fix/restore.md#reuse-a-clusters-name), edit `spec.bootstrap` as the message says.
    ExistingDataKept,
    /// The backup, schedule or snapshot to restore does not exist.
    /// Action: Correct the resource name, PVC, URL, backup ID or path.
    SourceNotFound,
    /// The backup store or migration source is unreachable.
    /// Action: Check the endpoint, its certificate and the network.
    SourceUnavailable,
    /// The backup store or migration source rejected the credentials.
    /// Action: Correct the credentials or the bucket's policy.
    SourceDenied,
    /// The backup or snapshot is truncated or damaged.
    /// Action: Select an earlier backup with `backupId`, or another snapshot.
    SourceCorrupt,
    /// The source cannot be used as specified.
    /// Action: Correct the value that the message names.
    SourceInvalid,
    /// The requested revision or time is outside the recoverable window.
    /// Action: Choose a revision or time in the window that the message gives.
    TargetNotRecoverable,
    /// The Pod of a restore or migration cannot start, or failed for another reason.
    /// Action: Fix the cause that the message names, such as a missing Secret, an evicted Pod or too little space. The
    /// operator retries.
    ImportFailed,
    /// Unrelated histories, or an original and its possible copy, qualify for the restore, and none is selected.
    /// Action: [Select a history](docs/backups/restore.md#select-a-history), or [declare the
    /// role](docs/backups/restore.md#replacements-and-copies) of a possible copy.
    AmbiguousHistory,
    /// The restore would lose or expose something that its `accept` does not name.
    /// Action: Remove the cause, or set [`accept`](docs/backups/restore.md#accept-a-risk) with the command in the
    /// message.
    RiskNotAccepted,
    /// The requested time is in a gap of the archive.
    /// Action: Choose a time on either side of the gap, or use `toRevision`.
    TargetInGap,
    /// The newest data was backed up under the CORRUPT alarm.
    /// Action: Name a good backup, or the [suspect](docs/backups/back-up.md#suspect-backups) one, with `backupId`.
    BackupSuspect,
    /// A KvorumBackupSchedule of the cluster has, or may have, newer data than the source in `spec.bootstrap`.
    /// Action: [Restore the newer data, or confirm the older
    /// source](docs/fix/restore.md#if-a-schedule-has-newer-data).
    NewerBackupExists,
    /// A new cluster does not start empty, because the store of its schedule has a history that is not acknowledged.
    /// Action: [Restore that history, or acknowledge it to start
    /// empty](docs/fix/restore.md#a-new-cluster-finds-backups).
    BackupsExist,
    /// A new cluster does not start empty, because the PVC of the etcd that it replaces still exists.
    /// Action: Revert a change of the subchart's alias, `nameOverride` or `fullnameOverride`. Otherwise [migrate the
    /// data](docs/move/bitnami.md#move-a-releases-data), or set `migration.ignoreSource` to start empty.
    PredecessorHasData,
    /// Clients were sent to a cluster whose migration has not been promoted, so their writes are refused.
    /// Action: Set the subchart's `migration.cutOver` to false, or [promote the
    /// cluster](docs/move/bitnami.md#move-a-releases-data).
    CutOverBeforePromotion,
    /// The members are a standby that was never promoted, and the spec has no restore or migration to continue.
    /// Action: Recreate the resource with its `bootstrap.migrate`, or delete its PVCs to start empty.
    StandbyAbandoned,
    /// A new cluster does not start empty, because a backup store cannot be read or lacks the selected data.
    /// Action: Correct the store's settings, or create the missing Secret, bucket or PVC. You can also [start
    /// empty](docs/fix/restore.md#a-new-cluster-finds-backups).
    StoreUnreadable,
    /// The retained volumes were restored from another point than `spec.bootstrap.restore` selects.
    /// Action: [Keep or discard the volumes](docs/fix/restore.md#correct-a-restore).
    RestorePointDiffers,
    /// The volumes are copies from another namespace or cluster, and no member serves until you confirm.
    /// Action: [Make the copy independent](docs/fix/operator-stuck.md#make-the-copy-independent). If you wanted no
    /// copy, delete the resource and its PVCs.
    CopiedVolumes,
    /// The quota is 80% full, and `spec.storage.autoGrow` cannot add space.
    /// Action: [Delete keys and compact](docs/fix/full.md#resume-writes), or [let the volumes grow
    /// further](docs/kubernetes/volumes.md#grow-automatically).
    StorageLimitReached,
    /// The data has filled 80% of the usable space on a member's volume.
    /// Action: [Expand the volumes](docs/kubernetes/volumes.md#expand-volumes), or [delete keys and
    /// compact](docs/fix/full.md#resume-writes).
    DiskNearlyFull,
    /// The key index has filled 80% of its share of a member's memory limit.
    /// Action: Raise `spec.pod.resources.limits.memory`, or [delete keys and compact](docs/fix/full.md#resume-writes).
    MemoryNearlyFull,
    /// Nothing compacts the history, and it takes 50% of a limit, or 10% with less than a week left.
    /// Action: [Set `spec.autoCompaction.retention`](docs/operate/sizing.md#compact-the-history).
    CompactionDisabled,
    /// The tenants match `spec.tenants`.
    /// Action: No action is needed.
    TenantsApplied,
    /// A change to the tenants has not been applied yet, or their keys are being counted.
    /// Action: Wait while the operator applies the change, or supply what the message names.
    TenantsPending,
    /// A role in `spec.tenants.roles` cannot get its limits, or the operator failed to update the tenants.
    /// Action: Create the listed role, or give it a usable prefix. If a request has failed, fix the cause that the
    /// message names.
    TenantsFailed,
    /// A role does not get `spec.tenants.defaults`, because it has no prefix of its own or is too large. The listed
    /// roles have their limits.
    /// Action: Give the role [a prefix of its own](docs/operate/tenants.md#defaults), or list it in
    /// `spec.tenants.roles` with a quota that fits.
    DefaultsNotApplied,
    /// A tenant uses over 80% of one of its limits.
    /// Action: [Free space or raise the limit](docs/operate/tenant-limits.md).
    TenantNearlyFull,
    /// A tenant has reached a limit, or a member has refused one of its writes in the last two minutes.
    /// Action: [Free space or raise the limit](docs/operate/tenant-limits.md).
    TenantFull,
    /// No tenant is close to a limit.
    /// Action: No action is needed.
    TenantsWithinLimits,
    /// A tenant was set with `kvorumctl`. Only Kvorum 0.5 reports this, because its backups hold no limits.
    /// Action: Declare the tenant in `spec.tenants`, or upgrade the operator.
    TenantsUndeclared,
}
