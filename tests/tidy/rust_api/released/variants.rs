//! The variants of enums.

items! {
    kvorum::api::AuthMethod: Certificate Password;
    kvorum::api::AutoCompactionMode: Periodic Revision;
    kvorum::api::BackupPhase: Failed Pending Running Succeeded;
    kvorum::api::CapacityLimit: Disk Memory Quota;
    kvorum::api::CapacityTrend: Growing Steady Unknown;
    kvorum::api::ConditionReason: Abandoned AmbiguousHistory AsSpecified AuthEnforced AuthFailed AuthPending
        AuthWithoutTLS AwaitingConfirmation AwaitingPromotion AwaitingUnknown BackupSuspect CertificateExpired
        CertificateExpiring CertificateInvalid CertificateMissing CertificatePending CertificatesValid ClocksAgree
        ClocksDiffer CompactionDisabled ConnectionSecretFailed ConnectionSecretPending ConnectionSecretsCurrent
        ConsentMissing CopiedVolumes CorruptAlarm CredentialRejected DataLost DefaultsNotApplied Deleting DisablingTLS
        DiscoveryAway DiscoverySizeWrong DiscoveryTokenUnknown DiscoveryTokenUsed DiskMissing DiskNearlyFull
        DowngradeRefused DuplicateName ElectionTooShort EnablingTLS EvenSize ExistingDataKept
        FeatureLevelAlreadyRaised FeatureLevelCurrent FeatureLevelDeferred FeatureLevelPending Fencing ForeignDisks
        Forming Forwarding ForwardingRefused FoundingDiskLost FoundingRefused Halted HeartbeatTooShort Hibernated
        Hibernating Holding ImportCompleted ImportFailed ImportPending InvalidSpec LoadingData Maintaining ManualOnly
        MemberCannotStart MemberCorrupt MemberUnhealthy MembersSpread MembersTooOld MembershipDrift MemoryNearlyFull
        MirrorStalled Mirroring NewerBackupExists NoEndpoints NoMajority NoSpace NodesUnreadable NotFormed
        PasswordUnavailable Paused Promoting PromotionRefused QuorumHealthy QuorumInOneZone QuorumLost QuorumOnOneNode
        QuotaNearlyFull Rebuilding RecordsIncomplete RecoveryRefused Regrowing Replacing RestoreRefused
        RestoringInPlace RestoringMember Reviving Rolling RotatingCA ScalingIn ScalingOut Settled
        SharedCertificateIsUser SourceCorrupt SourceDenied SourceInvalid SourceLocked SourceNotFound SourceUnavailable
        StaleView StorageLimitReached Suspected TargetInGap TargetNotRecoverable TenantNearlyFull TenantsApplied
        TenantsFailed TenantsPending TenantsUndeclared TenantsWithinLimits TimingFits TooFewNodes VerifyingBackup
        VersionSkew VoterMissing WaitingForSafety Waking WayBackLost;
    kvorum::api::ConditionStatus: False True Unknown;
    kvorum::api::ConditionType: AuthReady Available ClockSkew ConnectionSecretsReady DataDiffers DataImported DataLost
        Degraded EvenSize FeatureLevelReady MembershipDrift PlacementSafe Progressing QuorumLost QuotaPressure Ready
        Recovery TLSReady TenantPressure TenantsReady TimingMismatch WayBackAvailable;
    kvorum::api::EncryptionType: Aes256 Age Kms;
    kvorum::api::ImportPhase: Completed Failed Following Loading Pending Promoting;
    kvorum::api::InPlacePhase: Restoring Reverting Stopping Verifying;
    kvorum::api::InPlaceResult: Canceled Refused Succeeded;
    kvorum::api::IpFamilyPolicy: PreferDualStack RequireDualStack SingleStack;
    kvorum::api::KeyAccess: Read ReadWrite Write;
    kvorum::api::KeyAlgorithm: Ecdsa Ed25519 Rsa;
    kvorum::api::MemberHealth: Healthy Unhealthy Unknown;
    kvorum::api::MemberRole: Learner Unlisted Voter;
    kvorum::api::MemberState: CatchingUp InStep Starting Stopped Stopping;
    kvorum::api::MembershipMode: Managed Open;
    kvorum::api::MigrationAction: Check Failover Finish Mirror Promote Return Unlock;
    kvorum::api::NewerSource: Backup Survivor Unknown;
    kvorum::api::NextAction: ChooseCluster ChooseData ChooseSource Confirm ConfirmRecovery DisarmAlarm
        EnableCompaction FenceMembers FixBootstrap FixCertificate FixCredentials FixPod FixSource FixSpec FixUpdate
        FixVolumes FreeSpace RecoverManually RecreateCluster RemoveMembers RemovePlan RemoveVolume ReplaceMember
        RestoreElection RestoreOrDiscard Resume ReturnMembers ReturnSource UncordonNode;
    kvorum::api::OnDrain: Migrate Wait;
    kvorum::api::OperationKind: Delete Form Hibernate Maintain Recover Replace Restore Roll ScaleIn ScaleOut Wake;
    kvorum::api::Phase: Changing Degraded Deleting Forming Halted Hibernated Migrating Paused Pending Refused
        Restoring Running Unavailable;
    kvorum::api::PromotionResult: Interrupted Refused Running Succeeded;
    kvorum::api::RecoveryPolicy: Automatic Confirm Manual;
    kvorum::api::RecoveryVerdict: LossPossible Lossless;
    kvorum::api::RestoreRole: Copy Replacement;
    kvorum::api::RetentionPolicy: Delete Retain;
    kvorum::api::ServiceType: ClusterIP LoadBalancer NodePort;
    kvorum::api::SwitchMode: Draining Fencing Finished Forwarding Holding Idle Locked Mirroring Switching;
    kvorum::api::TimingMode: Auto Fixed;
    kvorum::api::TrafficPolicy: Cluster Local;
    kvorum::apply::Command: AsUser Auth BumpRevision ClearAlarm Compact DeleteRange Lease Publish Put RaiseAlarm
        RaiseFeatureLevel SetClusterVersion Txn UpdateMember;
    kvorum::apply::Outcome: Alarms Applied Compact DeleteRange LeaseGranted LeaseRevoked Members Put ResponseTooLarge
        Txn;
    kvorum::apply::Rejection: AlreadyApplied Auth Compacted Corrupt FutureRevision KeyNotFound LeaseExists
        LeaseNotFound LeaseTtlTooLarge Membership NoSpace Storage;
    kvorum::apply::RestoreError: Checksum Content NotACheckpoint Read Short UnknownField Version;
    kvorum::auth::AuthError: AuthFailed InvalidManagement InvalidToken NoPasswordUser NotEnabled OldRevision
        PermissionDenied PermissionNotGiven PermissionNotGranted RoleEmpty RoleExists RoleNotFound RoleNotGranted
        RootRoleNotGranted RootUserNotFound UserEmpty UserExists UserNotFound;
    kvorum::auth::Mode: Read Write;
    kvorum::bootstrap::ClusterState: Existing New;
    kvorum::bootstrap::Error: Disk Recovery Refused;
    kvorum::bootstrap::OfflineError: Open Read;
    kvorum::bootstrap::Recover: Forced No With;
    kvorum::bootstrap::Source: DiscoveryV2 DiscoveryV3 Listed Srv;
    kvorum::client::Agreement: Agree Differ NoMajority Unknown;
    kvorum::client::Consistency: Linearizable Serializable;
    kvorum::client::Error: Answered BadEndpoint Deadline Http NoEndpoint TooLarge Unreachable;
    kvorum::client::ErrorKind: AuthDisabled Compacted Corrupt DuplicateKey FeatureLevelTooLow FutureRevision
        InvalidArgument InvalidToken Learner LeaseExists LeaseNotFound MemoryLimit NoCredentials NoLeader NoSpace
        Other PasswordlessUser PermissionDenied RoleExists RoleNotFound RootRoleMissing Timeout TooLarge
        TooManyOperations TooManyRequests Unavailable Unimplemented Unreachable UserNotFound WrongPassword;
    kvorum::client::Protocol: Http1 Http2;
    kvorum::client::Role: Learner Voter;
    kvorum::client::ServerKind: Etcd Kvorum;
    kvorum::client::ServerState: Hold Learner Refused Removed Safe Starting Unknown Voter;
    kvorum::client::StandbyPhase: Following Loading Promoted Unknown Waiting;
    kvorum::client::WatchError: Canceled ClusterChanged Compacted Failed Gap Rewound;
    kvorum::client::WatchProgress: AllKeys Settled Trusted;
    kvorum::client::WatchUpdate: Connected Events Interrupted Progress;
    kvorum::flags::Asked: Help Start StartFromFile Version;
    kvorum::flags::Effect: Accepted Effective Gate Ignored Refused SameAs;
    kvorum::flags::Error: Invalid Shadowed Usage;
    kvorum::flags::Group: Auth Clustering Features Former Kvorum Logging Member Monitoring Security Tracing Unsafe
        Usage;
    kvorum::flags::Kind: Bool Choice Choices Duration Gates Ignored Int List Origins Text Uint Uint32 Urls;
    kvorum::flags::Note: Ignored KeyUnknown OlderSpelling Skipped VariableSpecial VariableUnknown VariableUsed
        WithoutEffect;
    kvorum::flags::Releases: All Former Kvorum Only35 Only36 Since36 Until36;
    kvorum::flags::Scheme: Http Https Unix Unixs;
    kvorum::flags::Value: Bool Duration Gates Int List Text Uint Urls;
    kvorum::lease::LeaseCommand: Expire Grant Renew Revoke Tick;
    kvorum::membership::AlarmKind: Corrupt NoSpace;
    kvorum::membership::Change: Add Promote Remove;
    kvorum::membership::Refusal: IdExists LearnerNotReady Managed Moved NotEnoughStarted NotFound NotLearner
        PeerUrlsExist TooManyLearners Unhealthy;
    kvorum::mvcc::CompareResult: Equal Greater Less NotEqual;
    kvorum::mvcc::CompareTarget: Create Lease Mod Value Version;
    kvorum::mvcc::Error: Compacted FutureRevision Storage;
    kvorum::mvcc::EventKind: Delete Put;
    kvorum::mvcc::KeyRange: From One Span;
    kvorum::mvcc::Op: Delete Put Range Txn;
    kvorum::mvcc::OpResult: Delete Put Range Txn;
    kvorum::mvcc::SortTarget: Create Key Mod Value Version;
    kvorum::operator::Addressing: Loopback Service;
    kvorum::operator::Answer: Held Silent Told TooOld Unborn Unfit;
    kvorum::operator::DiskState: Leaving Lost Usable;
    kvorum::operator::Growth: Growing Refused;
    kvorum::operator::Node: Cordoned Emptied Gone Usable;
    kvorum::operator::ProcessState: Ended Failing Running Starting Stopping;
    kvorum::operator::Reason: Adopt AsSpecified AskedToMove BeginAgain BeginEmpty Certificates CorruptAlarm
        CredentialRejected DataLost Deleting DiscoveryOver DiskMissing DiskWithoutMember Drift ForeignDisks
        ForeignMembers Form FounderNodeGone FoundingDiskLost FoundingRefused Halted Hibernated HoldOver LeaderGoesLast
        LearnerCatchesUp LearnerInStep MemberFailed MemberUnhealthy MemberWithoutProcess Misplaced NodeDrained Paused
        ProcessEnded ProcessOutdated ProcessWithoutMember QuarantineOver QuorumLost Recover RestartingForUpdate
        RestoringInPlace RevertingRestore SettingsDiffer SplitIdentity StorageClassChanged TlsChanged TooFew TooMany
        UnboundClaim VoterNeedsQuota Waking;
    kvorum::operator::Step: AddLearner Apply Dismantle EndDiscovery Form Grant Hibernate MoveLeader Nothing Promote
        ReleaseDisk Remove ServeDiscovery Start Stop UpdatePeerUrl;
    kvorum::operator::WaitingOn: Answers Budget CatchUp Discovery DiskLeaving Formation Health Judgement Leader
        LedAway Node NodeOpen Person Process Quorum Retry Return Search Settled Starting Stopping Successor;
    kvorum::operator::controller::Error: Config Lease LeaseLost Listen Metrics;
    kvorum::operator::observed::Agreement: Agree Differ NoMajority;
    kvorum::operator::observed::DiskFault: Corrupt Lost;
    kvorum::operator::observed::Stand: AwaitsLeave Meeting Refused Searching;
    kvorum::operator::observed::TokenState: Bad Silent Size Unknown;
    kvorum::operator::platform::local::Error: Document InUse Io PortsInUse;
    kvorum::operator::reason::Halt: Ahead NotBack Older Rejected TooOld;
    kvorum::operator::reason::RecoveryStage: Begun Fencing Holding Manual Planned Rebuilding Refused Suspected
        Unknown;
    kvorum::operator::reason::Refusal: Away DiskLost DuplicateName NotLetIn Other RecordsIncomplete SizeWrong
        TokenUnknown TokenUsed TooOld;
    kvorum::operator::report::Outcome: Planned Refused;
    kvorum::operator::step::Birth: Found Join;
    kvorum::operator::step::Way: Keys List Records Token;
    kvorum::operator::tenure::Tenure: Unbounded Until;
    kvorum::raft::Error: BadTransferee CopyTooLarge DeleteTooLarge FeatureLevelTooLow LeaderChanged MemoryExceeded
        NoLeader NotLeader Refused Rejected Stopped Timeout TimeoutConnectionLost TimeoutLeaderFailure
        TimeoutLeaderTransfer TimeoutWaitApplied TooLarge TooManyRequests TooManyTombstones;
    kvorum::raft::Role: Candidate Follower Leader Learner;
    kvorum::raft::StartError: Checkpoint Log Raft Thread Timing;
    kvorum::reason::ReasonCode: AuthPending AuthRequired CatchingUp CredentialRejected DataCopied DataCorrupt
        DataDiverged DataLost DataTooNew DiscoveryDenied DiscoveryDuplicateId DiscoverySizeWrong DiscoveryTokenUnknown
        DiscoveryTokenUsed DiscoveryUnreachable DuplicateName ForwardingUnavailable InvalidConfiguration
        LearnerNotReady MemberIdExists MemberNotFound MembershipChanged MembershipManaged NotEnoughStarted NotLearner
        PeerUrlsExist RecordsIncomplete Repairing SnapshotMismatch Stalled Standby StandbyFenced StandbyInvalid
        StandbyNoSpace StandbyNotEmpty StandbyOutOfOrder StandbyPromoted StandbySealed StandbyWrongPhase SteppedAside
        TenantInvalid TenantNotFound TenantQuotaExceeded TooManyLearners UnhealthyCluster Unknown;
    kvorum::recovery::Doubt: ByHand Changing Damaged GreaterLog LaterDamaged LostLife NothingRecorded OtherLife
        OtherMembership OtherVolumes OutdatedRecord Refused TooFewDisks Unrecorded Unsynced;
    kvorum::recovery::PlanIdError: Epoch Plan;
    kvorum::recovery::Refusal: Backwards Differ MajorityIsThere MajorityMayReturn NoSurvivor NoneFit NotFit
        WholeMayReturn;
    kvorum::recovery::TokenError: Epoch NoRecovery Part;
    kvorum::recovery::Verdict: LossPossible Lossless;
    kvorum::server::Ended: Removed Stopped;
    kvorum::server::Error: Bootstrap Checkpoints DataDir Fault Founding Inconsistent Log Port Raft Thread Tls;
    kvorum::server::config::AutoCompaction: Periodic Revision;
    kvorum::server::config::NotStarted: Asked Invalid Shadowed Usage;
    kvorum::storage::OpenError: Foreign Held Import Io;
    kvorum::storage::wal::Error: Corrupt Io UnsupportedVersion;
    kvorum::storage::wal::Record: Committed Entry Purged TruncateAfter Vote;
    kvorum::telemetry::logs::Format: Console Json;
    kvorum::telemetry::logs::Output: File RotatingFile Stderr Stdout;
    kvorum::telemetry::metrics::RpcKind: BidiStream ClientStream ServerStream Unary;
    kvorum::tls::AllowedNames: Any CommonNames Hosts;
    kvorum::tls::BundleError: Expired Invalid;
    kvorum::tls::Protocol: Http1 Http2 Raft;
    kvorum::tls::Side: Client Server;
    kvorum::tls::Socket: Tcp Unix;
    kvorum::tls::Stream: Plain Tls;
    kvorum::tls::Usage: Client Server;
    kvorum::watch::CloseReason: ImportRestarted MemoryLimit NoLeader Stopped Storage Unreadable;
    kvorum::watch::Message: Canceled Closed Compacted Created Events Progress Refused;
    kvorum::watch::Next: CatchUp Message Nothing;
    kvorum::watch::Refused: DuplicateId EmptyRange InvalidAuthToken MemoryLimit NegativeStart OldAuthRevision
        PermissionDenied UserEmpty;
}
