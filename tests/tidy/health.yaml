# How Argo CD and Flux see each state. gitops.rs fails if a phase or a reason occurs in no row.
#
#   status   TYPE=STATUS/REASON is a condition whose message is its reason, and PATH=VALUE is another field. The suffix @old
#            moves a condition's last transition, the creation or an edit far into the past. `unobserved` is before the first reconcile.
#   each     the words that take the place of *
#   ends     `itself`; after a `repair` outside the resource, which may need a commit too; or only after an `edit`
#   health   Argo CD's and then Flux's

KvorumCluster:
  # No operator reports.
  - {status: unobserved, ends: itself, health: Progressing InProgress}
  - {status: unobserved created@old, ends: repair, health: Degraded InProgress}
  - {status: unobserved created@old edited Ready=True/AsSpecified, ends: itself, health: Progressing InProgress}
  - {status: unobserved created@old edited@old Ready=True/AsSpecified, ends: repair, health: Degraded InProgress}
  - {status: phase=Pending Ready=Unknown/StaleView, ends: itself, health: Progressing InProgress}
  - {status: phase=Running Ready=Unknown/StaleView@old, ends: repair, health: Degraded InProgress}
  - {status: unobserved Ready=Unknown/StaleView@old, ends: repair, health: Degraded InProgress}

  # The cluster is as its spec says.
  - {status: phase=* Ready=True/AsSpecified@old created@old, each: Running Paused, ends: edit, health: Healthy Current}
  - {status: phase=* Ready=False/Hibernated@old, each: Hibernated Paused, ends: edit, health: Healthy Current}
  - status: phase=Running Ready=True/AsSpecified DataImported=True/* migration.phase=Completed
    each: ImportCompleted ExistingDataKept
    ends: edit
    health: Healthy Current

  # Other conditions do not affect the health of a Ready cluster.
  - status: phase=Running Ready=True/AsSpecified Other=True/*
    each: >-
      QuorumHealthy ClocksDiffer HeartbeatTooShort ElectionTooShort EvenSize FeatureLevelCurrent FeatureLevelAlreadyRaised
      CertificatesValid RotatingCA AuthEnforced AuthWithoutTLS SharedCertificateIsUser ConnectionSecretsCurrent MembersSpread
      QuotaNearlyFull StorageLimitReached DiskNearlyFull MemoryNearlyFull CompactionDisabled Mirroring TenantsApplied TenantNearlyFull TenantFull
    ends: edit
    health: Healthy Current
  - status: phase=Running Ready=True/AsSpecified Other=False/*
    each: >-
      ClocksAgree TimingFits FeatureLevelDeferred FeatureLevelPending MembersTooOld CertificateExpiring QuorumOnOneNode QuorumInOneZone
      TooFewNodes NodesUnreadable RestoreRefused SourceLocked MirrorStalled WayBackLost TenantsPending TenantsFailed
      DefaultsNotApplied TenantsWithinLimits TenantsUndeclared ConsentMissing
    ends: edit
    health: Healthy Current

  # An operation is running, for however long.
  - status: phase=Forming Ready=False/*@old Progressing=True/Forming@old
    each: Forming NotFormed
    ends: itself
    health: Progressing InProgress
  - status: phase=Changing Ready=False/*@old Progressing=True/*@old
    each: ScalingOut ScalingIn Rolling RestoringMember Replacing Maintaining WaitingForSafety Hibernating Waking Rebuilding VerifyingBackup
    ends: itself
    health: Progressing InProgress
  - status: phase=Changing Ready=False/Rolling TLSReady=False/*@old nextStep.action=FreeSpace
    each: EnablingTLS DisablingTLS
    ends: itself
    health: Progressing InProgress
  - {status: phase=Changing Ready=False/ScalingOut Recovery=True/Regrowing, ends: itself, health: Progressing InProgress}
  - {status: phase=Deleting Ready=False/Deleting, ends: itself, health: Progressing InProgress}
  - {status: phase=Restoring Ready=False/RestoringInPlace, ends: itself, health: Progressing InProgress}

  # An operation waits for the user.
  - {status: phase=Changing Ready=False/WaitingForSafety manualAction=text, ends: repair, health: Degraded InProgress}
  - {status: phase=Forming Ready=False/Forming nextStep.action=FixPod, ends: repair, health: Degraded InProgress}
  - {status: phase=Forming Ready=False/Forming TLSReady=False/CertificatePending, ends: itself, health: Progressing InProgress}
  - {status: phase=Forming Ready=False/Forming TLSReady=False/CertificatePending@old, ends: repair, health: Degraded InProgress}
  - {status: phase=Paused Ready=False/*, each: Paused AuthPending NotFormed, ends: edit, health: Degraded Failed}

  # Without an operation, these normally end within seconds.
  - status: phase=Running Ready=False/* Progressing=False/Settled@old
    each: &brief Settled Maintaining NoEndpoints AuthPending ConnectionSecretPending ImportPending
    ends: itself
    health: Progressing InProgress
  - {status: phase=Running Ready=False/*@old Progressing=False/Settled, each: *brief, ends: itself, health: Progressing InProgress}
  - {status: phase=Running Ready=False/*@old Progressing=False/Settled@old, each: *brief, ends: repair, health: Degraded InProgress}

  # Something has failed.
  - status: phase=Running Ready=False/*
    each: AuthFailed PasswordUnavailable ConnectionSecretFailed ReasonOfALaterRelease
    ends: repair
    health: Degraded InProgress
  - status: phase=Degraded Ready=False/* Degraded=True/*
    each: >-
      MemberUnhealthy DiskMissing NoSpace MembershipDrift MemberCorrupt NoMajority MemberCannotStart VoterMissing CorruptAlarm NoEndpoints
      CertificateMissing CertificateInvalid CertificateExpired CredentialRejected
    ends: repair
    health: Degraded InProgress
  - status: phase=Unavailable Ready=False/QuorumLost Recovery=True/*
    each: Suspected Reviving AwaitingUnknown Holding ManualOnly RecoveryRefused Fencing Rebuilding
    ends: repair
    health: Degraded InProgress
  - {status: phase=Unavailable Ready=False/AwaitingConfirmation, ends: edit, health: Degraded Failed}
  - status: phase=Unavailable Ready=False/* Degraded=True/*
    each: DataLost CopiedVolumes Abandoned
    ends: edit
    health: Degraded Failed
  - {status: phase=Halted Ready=False/*, each: Halted DowngradeRefused VersionSkew, ends: edit, health: Degraded Failed}
  - status: phase=Refused Ready=False/* Degraded=True/*
    each: >-
      InvalidSpec ForeignDisks ProtectionOmitted DiscoveryTokenUnknown DiscoveryTokenUsed DiscoverySizeWrong DiscoveryAway
      RecordsIncomplete DuplicateName FoundingDiskLost FoundingRefused BackupsExist RestorePointDiffers PredecessorHasData
    ends: edit
    health: Degraded Failed
  - {status: phase=Forming Ready=False/* Degraded=True/*, each: StoreUnreadable, ends: repair, health: Degraded InProgress}
  - {status: phase=Migrating Ready=False/* Degraded=True/*, each: CutOverBeforePromotion, ends: edit, health: Degraded Failed}
  - {status: phase=Degraded Ready=False/* Degraded=True/*, each: StandbyAbandoned ProtectionOmitted, ends: edit, health: Degraded Failed}

  # A restore.
  - status: phase=Restoring Ready=False/*@old Progressing=True/*@old DataImported=False/*@old
    each: ImportPending LoadingData
    ends: itself
    health: Progressing InProgress
  - status: phase=Restoring Ready=False/* DataImported=False/*
    each: SourceNotFound SourceUnavailable SourceDenied TargetNotRecoverable ImportFailed BackupSuspect
    ends: repair
    health: Degraded InProgress
  - status: phase=Restoring Ready=False/* DataImported=False/*
    each: SourceCorrupt SourceInvalid TargetInGap AmbiguousHistory RiskNotAccepted NewerBackupExists ExistingDataKept
    ends: edit
    health: Degraded Failed

  # A migration is never Healthy or Current before its promotion.
  - status: phase=Migrating Ready=False/* DataImported=False/* migration.phase=Loading
    each: ImportPending LoadingData Promoting
    ends: itself
    health: Progressing InProgress
  - status: phase=Migrating Ready=False/* DataImported=False/* migration.phase=Following
    each: AwaitingPromotion Forwarding PromotionRefused
    ends: edit
    health: Degraded Failed
  - status: phase=Migrating Ready=False/* DataImported=False/* migration.phase=Following
    each: ForwardingRefused
    ends: repair
    health: Degraded InProgress
  - status: phase=Hibernated Ready=False/Hibernated DataImported=False/ImportPending migration.phase=Pending
    ends: edit
    health: Degraded Failed
  - status: phase=Paused Ready=False/Hibernated DataImported=False/ImportPending migration.phase=Pending
    ends: edit
    health: Degraded Failed

KvorumBackupSchedule:
  - {status: unobserved, ends: itself, health: Progressing InProgress}
  - {status: unobserved created@old, ends: repair, health: Degraded InProgress}
  - {status: unobserved created@old edited Ready=True/Suspended, ends: itself, health: Progressing InProgress}
  - {status: unobserved created@old edited@old Ready=True/Suspended, ends: repair, health: Degraded InProgress}
  - {status: Ready=Unknown/FirstBackup HistoriesKnown=Unknown/NotChecked, ends: itself, health: Progressing InProgress}
  - {status: Ready=True/* created@old, each: Scheduled Suspended, ends: edit, health: Healthy Current}
  - status: Ready=True/Scheduled Other=True/*
    each: Archiving NoUnrelatedHistory Acknowledged DrillPassed Decrypted
    ends: edit
    health: Healthy Current
  - status: Ready=True/Scheduled Other=Unknown/*
    each: Starting ArchiverUnreachable NotReported FirstDrill
    ends: edit
    health: Healthy Current

  # The schedule may be in an earlier wave than the cluster that it waits for.
  - status: Ready=False/* Archiving=False/* RestoreVerified=False/DrillOverdue DecryptionVerified=False/NeverDecrypted
    each: &cluster ClusterNotFound ClusterImporting ClusterWaiting ClusterHibernated ClusterUnavailable ClusterTooOld
    ends: edit
    health: Healthy Current
  - {status: Ready=True/Suspended Archiving=False/*, each: *cluster, ends: edit, health: Healthy Current}
  - {status: Ready=False/* lastFailure.message=earlier, each: *cluster, ends: edit, health: Healthy Current}
  - {status: Ready=Unknown/ClusterStarting, ends: repair, health: Healthy InProgress}

  - {status: Ready=False/*, each: InvalidSpec EncryptionOmitted ShortRetention, ends: edit, health: Degraded Failed}
  - status: Ready=False/* lastFailure.message=*
    each: &failures >-
      InvalidArgument StoreUnavailable StoreAccessDenied StoreNotFound StoreFull StoreRejected BackupNotFound BackupExists BackupCorrupt
      UnsupportedVersion ClusterUnavailable ClusterAccessDenied LocalIoError Interrupted PodFailed OOMKilled TimedOut NotEncrypted
    ends: repair
    health: Degraded InProgress
  - status: Ready=False/*
    each: &obstacles PodCannotStart Unschedulable ImageUnavailable SecretNotFound VolumeNotFound PodRejected SecretRejected
    ends: repair
    health: Degraded InProgress
  - {status: Ready=False/*, each: BackupRejected BackupSuspect RetentionFailed, ends: repair, health: Degraded InProgress}
  - {status: Ready=Unknown/ReasonOfALaterRelease, ends: repair, health: Degraded InProgress}
  - status: Ready=True/Scheduled Other=False/*
    each: >-
      ArchiveLagging ClusterUnavailable UnrelatedHistory RoleUndeclared NeverDecrypted DrillOverdue BackupStale DigestMismatch
      ReferenceUnavailable DrillMemberFailed AmbiguousHistory TargetOutsideWindow TargetInGap ImportRefused
    ends: edit
    health: Degraded Current
  - {status: Ready=True/Suspended RestoreVerified=False/DigestMismatch, ends: edit, health: Degraded Current}

KvorumBackup:
  - {status: unobserved, ends: itself, health: Progressing InProgress}
  - {status: unobserved created@old, ends: repair, health: Degraded InProgress}
  - {status: phase=Pending Succeeded=Unknown/*, each: Starting ClusterStarting, ends: itself, health: Progressing InProgress}
  - {status: phase=Running Succeeded=Unknown/Running created@old, ends: itself, health: Progressing InProgress}
  - {status: phase=Pending Succeeded=Unknown/* lastFailure.message=*, each: *failures, ends: itself, health: Progressing InProgress}
  - {status: phase=Pending Succeeded=Unknown/* lastFailure.message=earlier, each: *cluster, ends: repair, health: Degraded InProgress}
  - {status: phase=Pending Succeeded=Unknown/*, each: *obstacles, ends: repair, health: Degraded InProgress}
  - {status: phase=Succeeded Succeeded=True/* Pruned=True/RetentionApplied, each: Verified Adopted, ends: edit, health: Healthy Current}
  - {status: phase=Succeeded Succeeded=True/Verified Pruned=False/RetentionFailed, ends: edit, health: Healthy Current}
  - {status: phase=Succeeded Succeeded=True/BackupSuspect suspect=text, ends: edit, health: Degraded Failed}
  - {status: phase=Failed Succeeded=False/*, each: *failures, ends: edit, health: Degraded Failed}
  # kvorumctl has these reasons too, mostly for migrations.
  - status: phase=Failed Succeeded=False/*
    each: SourceUnavailable SourceDenied SourceChanged PromotionRefused SwitchRefused SwitchAborted OutcomeUnknown ConfirmationRequired
    ends: edit
    health: Degraded Failed
