//! Modules, types, functions and constants.

items! {
    kvorum: api apply auth bootstrap client clock ctl dial feature flags lease membership mvcc operator proto raft
        reason recovery rpc server storage telemetry tls types watch;
    kvorum::api: ArchiveGap ArchiveSettings ArchiverStatus AuthMethod AuthPermission AuthRole AuthSpec AuthStatus
        AuthUser AuthUserStatus AutoCompaction AutoCompactionMode AutoGrow AutoGrowStatus BackupComparison
        BackupFailure BackupPhase BackupRetention BackupStore Bootstrap CapacityLimit CapacityStatus CapacityTrend
        CertManager CertificateStatus Condition ConditionReason ConditionStatus ConditionType ConnectionKeys
        ConnectionSecret ConnectionSecretStatus CorruptionCheck CurrentRestore Decryption DisabledProtection
        DiscoveryBootstrap DrillAttempt DrillSettings DrillStatus DrillSuccess ELECTION_TIMEOUT_MS_MAX EncryptionType
        EtcdDiscovery Founding GROUP HEARTBEATS_PER_ELECTION_MIN HeadlessServiceSettings HelperPodSettings
        ImportFailure ImportPhase ImportStatus InPlacePhase InPlaceRestore InPlaceRestoreStatus InPlaceResult
        IpFamilyPolicy IssuerReference KeyAccess KeyAlgorithm KvorumBackup KvorumBackupSchedule
        KvorumBackupScheduleSpec KvorumBackupScheduleStatus KvorumBackupSpec KvorumBackupStatus KvorumCluster
        KvorumClusterSpec KvorumClusterStatus LastRestore LeaderMove LeaderSettings Leave LogPosition MemberHealth
        MemberRole MemberState MemberStatus MembershipMode MigrateBootstrap MigrationAction MigrationStatus
        MigrationStep NAME_CHARACTERS_MAX NetworkPolicySettings NewerSource NextAction NextStep OnDrain Operation
        OperationKind OperationRecord OwnDiscovery OwnRecords PasswordSecretRef PendingChange PendingConfirmation
        Phase PodSettings PrefixUsage PrivateKeySpec PromotionResult PromotionStatus Quarantined REPLICAS_MAX
        ReaderStatus RecordedMember RecordedMembership RecoverableWindow Recovered Recovery RecoveryPlan
        RecoveryPolicy RecoveryStatus RecoverySurvivor RecoveryVerdict Replaced ReplacedCluster Replacement
        RestoreBootstrap RestoreRole Retention RetentionPolicy ServiceAlias ServiceSettings ServiceType SourceCheck
        SourceReference SourceTls SrvBootstrap StaticBootstrap Storage StorageStatus StoreEncryption StoredHistory
        StoredPoint SwitchMode SwitchStatus TenantDefaults TenantRole TenantsSpec Timing TimingMode TimingStatus
        TlsSecrets TlsSpec TlsStatus TrafficPolicy UnrelatedHistories VERSION VolumeStore crds crds_yaml;
    kvorum::apply: Applied Applier Checkpoint Command DecodeError Envelope Outcome ProposalId Rejection RestoreError
        State;
    kvorum::auth: AuthCommand AuthError AuthImage AuthStore Identity Login Mode Policy ROOT Session Sessions
        command_name;
    kvorum::bootstrap: ClusterState DiskError Error FirstStart Founding Identity InitialCluster Offline OfflineError
        Recover Running Source SrvSource Standing discovery ids;
    kvorum::bootstrap::discovery: ServiceUrl ServiceV3 parse_proxy;
    kvorum::bootstrap::ids: added_member_id cluster_id founding_ids member_id;
    kvorum::client: Agreement Client Code Compared Consistency Credential Endpoint Error ErrorKind Health HistoryState
        HttpAnswer Identity KeepAlive Link Measured MemberState Membership Names Pages Protocol ResponseStream
        ResumingWatch Role ServerKind ServerState SrvTarget StandbyPhase StandbyState Stream Timeouts Tls UnaryRequest
        User Waiting WatchError WatchOptions WatchProgress WatchStream WatchUpdate dial;
    kvorum::clock: Clock ManualClock Sleep SystemClock WallClock;
    kvorum::ctl: run;
    kvorum::dial: connect;
    kvorum::feature: FeatureLevel MemberLevels;
    kvorum::flags: Asked Effect Error Flag GATES Gate GoDuration Group HostUrl Kind Note Releases SECTIONS Scheme
        Settings TLS_LATER Value all find from_file help markdown read texts usage;
    kvorum::lease: Lease LeaseCommand LeaseTable TTL_MAX;
    kvorum::membership: Alarm AlarmKind Alarms Change Member Members Refusal rules;
    kvorum::membership::rules: Connections Facts HEALTH_INTERVAL LearnerProgress is_in_step may_add may_change
        may_promote may_remove;
    kvorum::mvcc: Compare CompareResult CompareTarget DeleteOp DeleteResult Error Event EventKind HashKv History
        IsAwaited KeyRange KeyValue Leases Op OpResult PutOp PutResult RangeOp RangeResult Sort SortTarget Store TxnOp
        TxnResult;
    kvorum::operator: Addressing Answer Disk DiskMark DiskState Growth Identity Invalid Launch MemberName Node
        Observed Pass Plan Platform PlatformError Process ProcessState Reason Reconciler Registry Report Settings Step
        Surroundings Validated WaitingOn arguments build controller members names observed plan platform reason
        reconcile refusal report settings step surroundings tenure timing validate;
    kvorum::operator::arguments: Place arguments;
    kvorum::operator::build: CLUSTER_LABEL DISCOVERY FIELD_MANAGER FINALIZER HOLDS Image LEARNER LEAVING
        LED_AWAY_SINCE MEMBER MEMBER_LABEL METRICS_PORT MarkError ROLE_LABEL SETTINGS USER VOTER addressing
        annotations_of budget claim client_name client_service discovery_pod discovery_service every_annotation_of
        headless_name headless_service led_away_since mark_of owner pod selector;
    kvorum::operator::controller: Error Options run;
    kvorum::operator::members: Members is_refusal;
    kvorum::operator::names: Addressing CLIENT_PORT CLUSTER_LABEL CONFIRM_EMPTY CONFIRM_RECOVERY DISCOVERY_PORT
        HELPER_LABEL MEMBER_CONTAINER MEMBER_LABEL METRICS_PORT MemberName PEER_PORT REPLACE discovery_name selector;
    kvorum::operator::observed: Agreement Answer Claim Compared Confirmed Disk DiskFault DiskMark DiskState Growth
        Guard Identity Links Listed Measured MemberList Node Observed Process ProcessState Registry Service Stand
        TokenState Told Unborn;
    kvorum::operator::plan: plan surroundings;
    kvorum::operator::platform: Event Platform PlatformError Report kubernetes local;
    kvorum::operator::platform::kubernetes: ApiServer Found Kubernetes Object Refused ServerClock news;
    kvorum::operator::platform::kubernetes::news: of_budget of_claim of_pod;
    kvorum::operator::platform::local: Error Options run;
    kvorum::operator::reason: Halt Reason RecoveryStage Refusal WaitingOn;
    kvorum::operator::reconcile: Pass Reconciler chain;
    kvorum::operator::refusal: Refusal;
    kvorum::operator::report: Event Outcome Report report unseen;
    kvorum::operator::settings: Settings;
    kvorum::operator::step: Birth Grant Launch Plan Step Surroundings Way;
    kvorum::operator::tenure: Tenure;
    kvorum::operator::timing: Mismatch decided mismatch staged suited wanted wanted_by;
    kvorum::operator::validate: Invalid Validated document validate;
    kvorum::proto: authpb etcdserverpb health kvorumpb mvccpb v3electionpb v3lockpb;
    kvorum::raft: Anew ClockDifference Condition Error Fault FeatureLevels Handle Names OnApplied PREFACE PeerState
        Proposed Resources Role Start StartError Status TimeToLive Timing begin_anew inspect start;
    kvorum::reason: REASON_HEADER ReasonCode;
    kvorum::recovery: BUMP BUMP_MAX CHECKSUM_OK CHECKSUM_UNCHECKED Config Diverging Doubt Epoch Known LogId Plan
        PlanId PlanIdError Position Recorded Refusal Survivor Token TokenError Verdict plan quorum;
    kvorum::rpc: Access AuthOptions Limits Services not_running;
    kvorum::server: Ended Error api_runtime config run;
    kvorum::server::config: AutoCompaction Config CorruptionChecks Keepalive Listen NotStarted SocketOptions version;
    kvorum::storage: Checkpoints DataDir OpenError Original UnsupportedVersion checkpoint fs read_json wal
        write_json_durably;
    kvorum::storage::checkpoint: CheckpointFile CheckpointWriter Checkpoints Position;
    kvorum::storage::fs: Disk File Fs Space;
    kvorum::storage::wal: Entry Error Look OnSync OnWrite Options Record Recovered Wal;
    kvorum::telemetry: health http_guard logs metrics;
    kvorum::telemetry::health: Facts Latest metrics_routes routes version_route;
    kvorum::telemetry::http_guard: Guard guarded not_found plain;
    kvorum::telemetry::logs: Error Format Options Output Rotation init parse_level subscriber;
    kvorum::telemetry::metrics: Auth Capacity Disk Families Health Lease Metrics Mvcc Network Own PeerMetrics RpcKind
        RpcMetrics Seconds Server SnapshotMetrics Timings Tls;
    kvorum::tls: Acceptor AllowedNames Bundle BundleError CertificateNames CertificateRejection ClientOptions
        Connector DIGESTS_PATH Error FileStatus KeyPairFiles PeerIdentity Protocol Protocols ServerOptions Side Socket
        Stream Usage Verified Workers digest ensure_self_signed explain;
    kvorum::types: CLUSTER_VERSION ClusterId ETCD_VERSION IF_MEMBERSHIP_HEADER KVORUM_VERSION LeaseId LogIndex
        MANAGER_HEADER MEMBERSHIP_HEADER MemberId Release Revision TLS_LATER Term to_listen_on why_not_served;
    kvorum::watch: CatchUp CaughtUp CloseReason Counts Create Filters Hub Message Next Refused Requests Stream Told
        WatchId;
}
