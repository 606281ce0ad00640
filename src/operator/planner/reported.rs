//! The reasons that the operator reports besides those of a cluster's conditions: of events, backups and schedules.
//!
//! Users match these names, so they are stable. `make generate` copies each meaning and action to the manual.

macro_rules! reasons {
    ($(#[$doc:meta])* pub enum $reasons:ident { $($(#[$meaning:meta])+ $name:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $reasons {
            $($(#[$meaning])+ $name,)*
        }

        impl $reasons {
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }

        impl From<$reasons> for String {
            fn from(reason: $reasons) -> Self {
                reason.name().to_owned()
            }
        }
    };
}

reasons! {
    /// The reason of an event that does not repeat the reason of a condition.
    pub enum EventReason {
        /// Creating the initial members.
        /// Action: No action is needed.
        Form,
        /// Issuing the bootstrap grants of the initial members.
        /// Action: No action is needed.
        Grant,
        /// Starting the operator's discovery service.
        /// Action: No action is needed.
        ServeDiscovery,
        /// Stopping the operator's discovery service.
        /// Action: No action is needed.
        EndDiscovery,
        /// Syncing owned resources.
        /// Action: No action is needed.
        Apply,
        /// Updating the annotations of PVCs.
        /// Action: No action is needed.
        Annotate,
        /// Creating a member's Pod.
        /// Action: No action is needed.
        Start,
        /// Deleting a member's Pod.
        /// Action: No action is needed.
        Stop,
        /// Adding a member as a learner.
        /// Action: No action is needed.
        AddLearner,
        /// Promoting a learner to a voter.
        /// Action: No action is needed.
        Promote,
        /// Removing a member.
        /// Action: No action is needed.
        Remove,
        /// Changing a member's peer URL.
        /// Action: No action is needed.
        UpdatePeerUrl,
        /// Transferring leadership.
        /// Action: No action is needed.
        MoveLeader,
        /// Retiring or deleting a PVC that is no longer used.
        /// Action: No action is needed.
        ReleaseDisk,
        /// Stopping all members for hibernation.
        /// Action: No action is needed.
        Hibernate,
        /// Cleaning up a deleted cluster.
        /// Action: No action is needed.
        Dismantle,
        /// The next step cannot start yet. It is a Warning if you must act.
        /// Action: If it is a Warning, do what `status.nextStep` says.
        Waiting,
        /// A change cannot be applied, for example because an admission policy rejects or rewrites it.
        /// Action: Fix the cause that the message names, or revert the change. `status.pendingChanges` lists a
        /// cluster's blocked changes.
        ChangeBlocked,
        /// A restore in place has succeeded.
        /// Action: No action is needed.
        RestoreSucceeded,
        /// A restore in place was canceled.
        /// Action: No action is needed.
        RestoreCanceled,
        /// `AcceptLoss` has ended a loss. The message names the point that the cluster continued from.
        /// Action: [Check what your applications have lost](docs/kubernetes/without-volumes.md#after-a-loss).
        LossAccepted,
        /// A restore completed with a warning.
        /// Action: Read `status.restore.warning`, and check that the cluster has the data that you expect.
        RestoreWarning,
        /// A restore brought back authentication that you had turned off.
        /// Action: Set `spec.auth` to delete the removed users. Then disable it again to turn authentication off.
        AuthRestored,
        /// The cluster has had a quorum since you set `kvorum.dev/confirm-empty-cluster`, so that no longer counts.
        /// Action: Remove the annotation.
        ConfirmationSpent,
        /// A member has repaired damaged files.
        /// Action: If repairs recur, [check the node's disk and replace the
        /// member](docs/fix/damaged-data.md#damaged-files).
        MemberRepaired,
        /// A member has stepped aside, because another program has filled its volume.
        /// Action: [Delete the other files, or expand the volume](docs/fix/full.md#another-program-fills-the-volume).
        MemberSteppedAside,
        /// A member that had stepped aside has space again.
        /// Action: No action is needed.
        MemberReturned,
        /// `autoGrow` is growing the volumes, and then the quota.
        /// Action: Check that [the memory limit](docs/operate/sizing.md#memory) fits the new size, because it does not
        /// grow.
        StorageGrown,
        /// `autoGrow` cannot grow the cluster. The message names the largest prefixes.
        /// Action: [Delete keys and compact](docs/fix/full.md#resume-writes), or [let the volumes grow
        /// further](docs/kubernetes/volumes.md#grow-automatically).
        LargestPrefixes,
        /// The operator disarms the NOSPACE alarm, because there is space again.
        /// Action: No action is needed.
        AlarmDisarmed,
        /// The operator cannot parse the resource, and leaves it alone.
        /// Action: Fix the value that the message names, or upgrade the operator.
        Unreadable,
        /// This operator waits, because another one manages the resource.
        /// Action: If the other operator is gone, [remove its
        /// annotation](docs/kubernetes/operator.md#if-an-operator-waits). Otherwise [assign the
        /// cluster](docs/kubernetes/operator.md#run-several-operators) to one of them.
        ManagedByAnotherOperator,
        /// The operator cannot write `kvorum.dev/managed-by`, and does not reconcile the resource until it can.
        /// Action: Let the operator patch the resource. The message has the API server's error.
        ClaimFailed,
        /// A schedule created a `KvorumBackup`.
        /// Action: No action is needed.
        BackupCreated,
        /// A schedule skipped a backup, because `startingDeadlineSeconds` had passed.
        /// Action: [Take one backup](docs/backups/back-up.md#take-one-backup) if you cannot wait for the next. To run
        /// late backups, raise or remove the deadline.
        MissedSchedule,
        /// The archiver stopped responding, and is being replaced.
        /// Action: If the new archiver does not start, [release the volume from the lost
        /// node](docs/backups/archive.md#node-loss).
        ArchiverLost,
        /// An encrypted backup started a new history, because it has another digest key.
        /// Action: Keep the Secret `NAME-digest-key` from now on, because [each new key starts a
        /// history](docs/backups/encryption.md#share-the-digest-key-between-writers).
        DigestKeyChanged,
    }
}

reasons! {
    /// The reason of a condition of a backup or a schedule, unless its Pod has [failed](crate::helper::HelperReason).
    pub enum BackupReason {
        /// `Succeeded`, `Archiving`: the Pod is starting, or the archiver is taking its base backup.
        /// Action: If this lasts for minutes, run `kubectl describe pod`. A ReadWriteOnce PVC may be attached to
        /// another node, or to [a lost one](docs/backups/archive.md#node-loss).
        Starting,
        /// `Succeeded`: the backup's Pod is running.
        /// Action: No action is needed.
        Running,
        /// `Succeeded`: the backup was stored and verified.
        /// Action: No action is needed.
        Verified,
        /// `Succeeded`: an existing backup was verified.
        /// Action: No action is needed.
        Adopted,
        /// `Succeeded`: the backup is stored, but may hold wrong data, because it was read under the CORRUPT alarm or the members differ.
        /// Action: [Repair the cluster](docs/fix/damaged-data.md), and then take another backup.
        BackupSuspect,
        /// `Succeeded`: the stored backup is plaintext, although the spec asks for encryption.
        /// Action: Delete it with `kvorumctl backup delete`, and check `spec.pod.image`.
        NotEncrypted,
        /// `Succeeded`: the backup exceeded `spec.timeoutSeconds`.
        /// Action: Read the last state at the end of the message. If the backup was running, raise
        /// `spec.timeoutSeconds`.
        TimedOut,
        /// `Pruned`: old backups were deleted.
        /// Action: No action is needed.
        RetentionApplied,
        /// `Pruned`, `Ready`: the backup is good, but old backups could not be deleted.
        /// Action: Fix the cause that the message names, such as a missing permission or an object lock.
        RetentionFailed,
        /// `Pruned`, `Ready`: backups work, but `retention.maxAge` is between `1m` and `24m`, so none is deleted.
        /// Action: If you meant months, use days, such as `186d`.
        ShortRetention,
        /// `Ready`: backups work.
        /// Action: No action is needed.
        Scheduled,
        /// `Ready`: the first backup has not finished.
        /// Action: No action is needed.
        FirstBackup,
        /// `Ready`, `RestoreVerified`: `spec.suspend` is true, so no backup or drill starts. `Ready` is true.
        /// Action: To resume backups and drills, unset `spec.suspend`.
        Suspended,
        /// `Ready`: the API server rejected the `KvorumBackup`.
        /// Action: Check the quota or admission policy that the message names.
        BackupRejected,
        /// `Archiving`: the archiver works.
        /// Action: No action is needed.
        Archiving,
        /// `Archiving`: the archive is over two minutes late.
        /// Action: Check the archiver's CPU limit, the store's latency and the node's clock.
        ArchiveLagging,
        /// `Archiving`: the operator cannot read the archiver's status. Archiving may still work.
        /// Action: Wait a minute, in which a Pod on a lost node is replaced. If this lasts, let the operator reach port
        /// 8088 of the archiver's Pod.
        ArchiverUnreachable,
        /// `HistoriesKnown`: the store has no unrelated history.
        /// Action: No action is needed.
        NoUnrelatedHistory,
        /// `HistoriesKnown`: you have acknowledged each unrelated history.
        /// Action: No action is needed.
        Acknowledged,
        /// `HistoriesKnown`: backups work, but the store has an unrelated history that you have not acknowledged.
        /// Action: Check that the cluster has your keys. Then [restore, acknowledge or delete that
        /// history](docs/backups/archive.md#unrelated-histories).
        UnrelatedHistory,
        /// `HistoriesKnown`: a cluster has saved to the store, and it is open whether it is production or a copy.
        /// Action: [Declare which it is](docs/backups/restore.md#replacements-and-copies) with the command in the
        /// message.
        RoleUndeclared,
        /// `HistoriesKnown`: no backup has checked the store yet.
        /// Action: No action is needed.
        NotChecked,
        /// `HistoriesKnown`: the last backup could not check the store for unrelated histories.
        /// Action: Allow the backup to list the store, or [upgrade the members](docs/operate/upgrade.md) if they are
        /// older than the operator.
        NotReported,
        /// `RestoreVerified`: the last drill passed, and the next is not overdue.
        /// Action: No action is needed.
        DrillPassed,
        /// `RestoreVerified`: no drill passed by `status.drill.deadline`.
        /// Action: Supply what the drill waits for, such as the cluster or a first backup. The message ends with it.
        DrillOverdue,
        /// `RestoreVerified`, `DecryptionVerified`: no drill has ended yet.
        /// Action: No action is needed.
        FirstDrill,
        /// `DecryptionVerified`: a drill has decrypted a backup with the key of a current recipient.
        /// Action: No action is needed.
        Decrypted,
        /// `DecryptionVerified`: backups work, but no drill has shown that you hold their private key.
        /// Action: [Run a drill with that key](docs/backups/encryption.md#prove-that-the-key-works).
        NeverDecrypted,
        /// A setting is invalid.
        /// Action: Fix the setting that the message names.
        InvalidSpec,
        /// Nothing is stored, because plaintext would follow an encrypted backup.
        /// Action: Set `store.encryption` again, or [turn encryption
        /// off](docs/backups/encryption.md#turn-encryption-off).
        EncryptionOmitted,
        /// The cluster does not exist in this namespace.
        /// Action: Create the resource in the cluster's namespace, and check `spec.clusterName`.
        ClusterNotFound,
        /// The cluster is hibernated.
        /// Action: [Wake the cluster](docs/kubernetes/pause-and-delete.md#hibernate) to resume backups.
        ClusterHibernated,
        /// The cluster has not completed its restore or migration.
        /// Action: Wait for the restore, or promote the migration. Backups then start.
        ClusterImporting,
        /// The cluster is starting.
        /// Action: Wait. Backups start when the cluster serves.
        ClusterStarting,
        /// The cluster waits for you to choose its data. It [has found backups or cannot read its
        /// store](docs/fix/restore.md#a-new-cluster-finds-backups), or has [volumes from another
        /// restore](docs/fix/restore.md#correct-a-restore).
        /// Action: Do what the cluster's `status.nextStep` says.
        ClusterWaiting,
        /// The cluster is not available.
        /// Action: [Repair the cluster](docs/fix/README.md). Backups resume when it serves.
        ClusterUnavailable,
        /// The cluster runs Kvorum 0.1, which has no snapshots.
        /// Action: [Upgrade the members](docs/operate/upgrade.md) as the cluster's condition `FeatureLevelReady` says.
        ClusterTooOld,
        /// The API server rejected the Pod.
        /// Action: Check the ServiceAccount, quota or admission policy that the message names.
        PodRejected,
        /// The API server rejected the Secret with the digest key.
        /// Action: Check the quota or admission policy that the message names.
        SecretRejected,
        /// Only in `status.readers`: too many Pods already read the store for the plugin.
        /// Action: Repeat the command when another one has ended.
        TooManyReaders,
    }
}
