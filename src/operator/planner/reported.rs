//! The reasons that the operator reports besides those of a cluster's conditions: of events, backups and schedules.
//!
//! Users match these names, so they are stable. `make generate` copies the doc comments to docs/reference/reasons.md.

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
        Form,
        /// Issuing the bootstrap grants of the initial members.
        Grant,
        /// Starting the operator's discovery service.
        ServeDiscovery,
        /// Stopping the operator's discovery service.
        EndDiscovery,
        /// Syncing owned resources.
        Apply,
        /// Updating the annotations of PVCs.
        Annotate,
        /// Creating a member's Pod.
        Start,
        /// Deleting a member's Pod.
        Stop,
        /// Adding a member as a learner.
        AddLearner,
        /// Promoting a learner to a voter.
        Promote,
        /// Removing a member.
        Remove,
        /// Changing a member's peer URL.
        UpdatePeerUrl,
        /// Transferring leadership.
        MoveLeader,
        /// Retiring or deleting a PVC that is no longer used.
        ReleaseDisk,
        /// Stopping all members for hibernation.
        Hibernate,
        /// Cleaning up a deleted cluster.
        Dismantle,
        /// The next step cannot start yet. It is a Warning if you must act.
        Waiting,
        /// A change cannot be applied. See `status.pendingChanges`.
        ChangeBlocked,
        /// A restore in place has succeeded.
        RestoreSucceeded,
        /// A restore in place was canceled.
        RestoreCanceled,
        /// A restore completed with a warning. See `status.restore.warning`.
        RestoreWarning,
        /// A restore brought back authentication that you had turned off.
        AuthRestored,
        /// A member has repaired damaged files.
        MemberRepaired,
        /// A member has stepped aside, because another program has filled its volume.
        MemberSteppedAside,
        /// A member that had stepped aside has space again.
        MemberReturned,
        /// `autoGrow` is growing the volumes, and then the quota.
        StorageGrown,
        /// `autoGrow` cannot grow the cluster. The message names the largest prefixes.
        LargestPrefixes,
        /// The operator disarms the NOSPACE alarm, because there is space again.
        AlarmDisarmed,
        /// The operator cannot parse the resource, and leaves it alone.
        Unreadable,
        /// This operator waits, because another one manages the resource.
        ManagedByAnotherOperator,
        /// The operator cannot write `kvorum.dev/managed-by`, and does not reconcile the resource until it can.
        ClaimFailed,
        /// A schedule created a `KvorumBackup`.
        BackupCreated,
        /// A schedule skipped a backup, because `startingDeadlineSeconds` had passed.
        MissedSchedule,
        /// The archiver stopped responding, and is being replaced.
        ArchiverLost,
        /// An encrypted backup started a new history, because it has another digest key.
        DigestKeyChanged,
    }
}

reasons! {
    /// The reason of a condition of a backup or a schedule, unless its Pod has [failed](crate::helper::HelperReason).
    pub enum BackupReason {
        /// `Succeeded`, `Archiving`: the Pod is starting, or the archiver is taking its base backup.
        Starting,
        /// `Succeeded`: the backup's Pod is running.
        Running,
        /// `Succeeded`: the backup was stored and verified.
        Verified,
        /// `Succeeded`: an existing backup was verified.
        Adopted,
        /// `Succeeded`: the backup is stored, but may hold wrong data, because it was read under the CORRUPT alarm or the members differ.
        BackupSuspect,
        /// `Succeeded`: the stored backup is plaintext, although the spec asks for encryption.
        NotEncrypted,
        /// `Succeeded`: the backup exceeded `spec.timeoutSeconds`.
        TimedOut,
        /// `Pruned`: old backups were deleted.
        RetentionApplied,
        /// `Pruned`, `Ready`: old backups could not be deleted.
        RetentionFailed,
        /// `Pruned`, `Ready`: `retention.maxAge` is between `1m` and `24m`, so nothing is deleted. For months, use days, such as `186d`.
        ShortRetention,
        /// `Ready`: backups work.
        Scheduled,
        /// `Ready`: the first backup has not finished.
        FirstBackup,
        /// `Ready`, `RestoreVerified`: `spec.suspend` is true, so no backup or drill starts. `Ready` is true.
        Suspended,
        /// `Ready`: the API server rejected the `KvorumBackup`.
        BackupRejected,
        /// `Archiving`: the archiver works.
        Archiving,
        /// `Archiving`: the archive is over two minutes late.
        ArchiveLagging,
        /// `Archiving`: the operator cannot read the archiver's status. Archiving may still work.
        ArchiverUnreachable,
        /// `HistoriesKnown`: the store has no unrelated history.
        NoUnrelatedHistory,
        /// `HistoriesKnown`: you have acknowledged each unrelated history.
        Acknowledged,
        /// `HistoriesKnown`: the store has an unrelated history that you have not acknowledged.
        UnrelatedHistory,
        /// `HistoriesKnown`: a history in the store is not declared as a replacement or a copy of its original.
        RoleUndeclared,
        /// `HistoriesKnown`: no backup has checked the store yet.
        NotChecked,
        /// `HistoriesKnown`: the last backup could not check the store.
        NotReported,
        /// `RestoreVerified`: the last drill passed, and the next is not overdue.
        DrillPassed,
        /// `RestoreVerified`: no drill passed by `status.drill.deadline`.
        DrillOverdue,
        /// `RestoreVerified`, `DecryptionVerified`: no drill has ended yet.
        FirstDrill,
        /// `DecryptionVerified`: a drill has decrypted a backup with the key of a current recipient.
        Decrypted,
        /// `DecryptionVerified`: no drill has done so.
        NeverDecrypted,
        /// A setting is invalid. The message names it.
        InvalidSpec,
        /// Nothing is stored, because plaintext would follow an encrypted backup.
        EncryptionOmitted,
        /// The cluster does not exist in this namespace.
        ClusterNotFound,
        /// The cluster is hibernated.
        ClusterHibernated,
        /// The cluster has not completed its restore or migration.
        ClusterImporting,
        /// The cluster is starting.
        ClusterStarting,
        /// The cluster waits for you to choose its data. See its `status.nextStep`.
        ClusterWaiting,
        /// The cluster is not available.
        ClusterUnavailable,
        /// The cluster runs Kvorum 0.1, which has no snapshots.
        ClusterTooOld,
        /// The API server rejected the Pod.
        PodRejected,
        /// The API server rejected the Secret with the digest key.
        SecretRejected,
        /// Only in `status.readers`: too many Pods already read the store for the plugin.
        TooManyReaders,
    }
}
