//! The fields of structs.

fields! {
    kvorum::api::ArchiveGap: end_revision end_time start_revision start_time;
    kvorum::api::ArchiveSettings: flush_interval_seconds;
    kvorum::api::ArchiverStatus: pod_name unreachable_since;
    kvorum::api::AuthPermission: access key prefix range_end;
    kvorum::api::AuthRole: name permissions;
    kvorum::api::AuthSpec: roles root_password_secret_ref users;
    kvorum::api::AuthStatus: enabled login_digest roles root_password_secret_ref users;
    kvorum::api::AuthUser: authentication name password_secret_ref roles;
    kvorum::api::AuthUserStatus: name secret_name;
    kvorum::api::AutoCompaction: min_retention mode retention;
    kvorum::api::AutoGrow: max_size;
    kvorum::api::AutoGrowStatus: disarm_time largest_prefixes next_quota quota size;
    kvorum::api::BackupComparison: backup_revision message newer survivor_revision;
    kvorum::api::BackupFailure: message reason time;
    kvorum::api::BackupRetention: keep_last max_age;
    kvorum::api::BackupStore: ca_secret credentials_secret encryption endpoint persistent_volume_claim region
        timeout_seconds url virtual_hosted_style workload_identity;
    kvorum::api::Bootstrap: discovery migrate restore srv static_list transfer_pod;
    kvorum::api::CapacityStatus: full_time history_percent limit limit_bytes trend used_percent;
    kvorum::api::CertManager: issuer_ref peer_issuer_ref private_key;
    kvorum::api::CertificateStatus: ca_not_after name not_after;
    kvorum::api::Condition: kind last_transition_time message observed_generation reason status;
    kvorum::api::ConnectionKeys: addresses ca_certificate certificate endpoints password private_key
        signing_certificate signing_key username;
    kvorum::api::ConnectionSecret: gateway import_password keys name namespace user;
    kvorum::api::ConnectionSecretStatus: name namespace;
    kvorum::api::CorruptionCheck: interval_seconds;
    kvorum::api::CurrentRestore: confirmation failure phase replaced request revert_time start_time verified_bytes
        verified_revision;
    kvorum::api::Decryption: backup_id recipients time;
    kvorum::api::DisabledProtection: name restored time;
    kvorum::api::DiscoveryBootstrap: etcd service url;
    kvorum::api::DrillAttempt: finished pod_name request retries spec_hash start_time;
    kvorum::api::DrillSettings: check_archive resources schedule timeout_seconds;
    kvorum::api::DrillStatus: attempt deadline enabled_time history last_failure last_success next_time target_hash;
    kvorum::api::DrillSuccess: backup_id completion_time digest keys point_time reference restore_milliseconds
        revision segments start_time;
    kvorum::api::EtcdDiscovery: endpoints token;
    kvorum::api::Founding: attempt by leave;
    kvorum::api::HeadlessServiceSettings: annotations ip_family_policy labels;
    kvorum::api::HelperPodSettings: affinity annotations env image labels node_selector priority_class_name resources
        service_account_name tolerations;
    kvorum::api::ImportFailure: message reason;
    kvorum::api::ImportStatus: check completion_time history last_failure phase retries revision source start_time
        time warning;
    kvorum::api::InPlaceRestore: backup backup_id confirm directory history identity_secret lower_revisions role
        schedule store to_revision to_time;
    kvorum::api::InPlaceRestoreStatus: confirmation current first_ordinal last;
    kvorum::api::IssuerReference: group kind name;
    kvorum::api::KvorumBackupScheduleSpec: acknowledged_histories archive backoff_limit cluster_name
        deletion_protection drill failed_history_limit immediate pod retention schedule starting_deadline_seconds
        store successful_history_limit suspend time_zone timeout_seconds;
    kvorum::api::KvorumBackupScheduleStatus: active_backup archiver conditions drill last_decryption last_failure
        last_schedule_time last_successful_backup last_successful_time next_schedule_time observed_generation readers
        recoverable_window retries retry_time unrelated_histories;
    kvorum::api::KvorumBackupSpec: backoff_limit cluster_name pod retention schedule_name store timeout_seconds;
    kvorum::api::KvorumBackupStatus: adopted backup_id cluster_id completion_time conditions encrypted failed_attempts
        history last_failure observed_generation oldest_retained_time phase pod_name revision size_bytes snapshot_time
        start_time suspect unrelated_histories;
    kvorum::api::KvorumClusterSpec: audit_log auth auto_compaction bootstrap connection_secrets corruption_check
        deletion_protection feature_level headless_service hibernate image leader membership network_policy paused pod
        recovery replacement replicas service snapshot_count storage tenants timing tls;
    kvorum::api::KvorumClusterStatus: auth auto_grow capacity cluster_id conditions connection_secrets
        credentials_secret disabled_protections endpoints epoch feature_level founding history image in_place_restore
        kvorum_version leader leader_move manual_action members migration next_ordinal next_step observed_generation
        operation pending_changes pending_confirmation phase protections provisioned_size quarantined ready_members
        rebalance_retry_time recovery replaced replicas restore revision_floor selector storage timing tls version
        waiting;
    kvorum::api::LastRestore: completion_time confirmation message result;
    kvorum::api::LeaderMove: delay_seconds time;
    kvorum::api::LeaderSettings: preferred_zones;
    kvorum::api::Leave: disk member;
    kvorum::api::LogPosition: index term;
    kvorum::api::MemberStatus: claim damage health id last_repaired leader name node repairs role state stepped_aside
        unhealthy_since unreachable_since version vote_pending;
    kvorum::api::MigrateBootstrap: accept credentials_secret endpoints fence forward promotion_token standby step tls;
    kvorum::api::MigrationStatus: import lag_revisions last_promotion progress_time promotion_token report
        source_endpoints source_revision switch used_tokens;
    kvorum::api::MigrationStep: accept_loss_after_revision action clients_cut_off discard_auth_changes reclaim
        timeout_seconds without_auth;
    kvorum::api::NetworkPolicySettings: clients metrics;
    kvorum::api::NextStep: action message runbook;
    kvorum::api::Operation: kind member reason started_at step waiting_on;
    kvorum::api::OperationRecord: began ended kind member reason seconds;
    kvorum::api::PasswordSecretRef: key name;
    kvorum::api::PendingChange: because field members wanted;
    kvorum::api::PendingConfirmation: message reason token;
    kvorum::api::PodSettings: affinity annotations container_security_context env extra_args image_pull_secrets
        init_containers labels node_selector priority_class_name resources security_context service_account_name
        sidecars tolerations topology_spread_constraints volume_mounts volumes;
    kvorum::api::PrefixUsage: history_bytes live_bytes prefix;
    kvorum::api::PrivateKeySpec: algorithm size;
    kvorum::api::PromotionStatus: action message reason result token;
    kvorum::api::Quarantined: holds name since until;
    kvorum::api::ReaderStatus: failure id pod_name running start_time waiting_on;
    kvorum::api::RecordedMember: id name volume;
    kvorum::api::RecordedMembership: changing index learners managed next_ordinal unsynced voters;
    kvorum::api::RecoverableWindow: first_revision first_time gaps history last_revision last_time;
    kvorum::api::Recovered: at automatic plan source verdict whole_at;
    kvorum::api::Recovery: detection_window_seconds max_automatic_per_hour policy restore source treat_as_lost;
    kvorum::api::RecoveryPlan: absent backups begun epoch given_up id source survivors token verdict why;
    kvorum::api::RecoveryStatus: history last_position managed_since membership plan since;
    kvorum::api::RecoverySurvivor: checksum committed last member;
    kvorum::api::Replaced: at because learner member;
    kvorum::api::ReplacedCluster: cluster_id epoch last_position membership next_ordinal;
    kvorum::api::Replacement: enabled max_per_hour on_drain rebalance unhealthy_after_seconds;
    kvorum::api::RestoreBootstrap: backup backup_id bump_revision directory history identity_secret role schedule
        skip_hash_check snapshot store to_revision to_time;
    kvorum::api::Retention: on_delete on_scale_in quarantine_hours quarantine_max;
    kvorum::api::ServiceAlias: member_prefix name port;
    kvorum::api::ServiceSettings: aliases annotations external_traffic_policy ip_family_policy kind labels
        load_balancer_class load_balancer_source_ranges node_port;
    kvorum::api::SourceCheck: key passed points problem;
    kvorum::api::SourceReference: name;
    kvorum::api::SourceTls: ca_secret cert_secret server_name;
    kvorum::api::SrvBootstrap: domain own;
    kvorum::api::Storage: allow_shrink annotations auto_grow class_name labels quota retention size;
    kvorum::api::StorageStatus: quota_bytes used_bytes used_percent;
    kvorum::api::StoreEncryption: identity_secret kind kms_key_id recipients server_side;
    kvorum::api::StoredHistory: id revision snapshot_bytes time;
    kvorum::api::StoredPoint: history revision schedule time;
    kvorum::api::SwitchStatus: abandoned auth_changed failed_over fence message mirror_lag_revisions mode returned
        seconds_without_direct_writes source_locked synced_time;
    kvorum::api::TenantDefaults: history_quota quota;
    kvorum::api::TenantRole: history_quota name prefix quota;
    kvorum::api::TenantsSpec: defaults roles;
    kvorum::api::Timing: election_timeout_ms heartbeat_interval_ms mode;
    kvorum::api::TimingStatus: decided_at election_timeout_ms heartbeat_interval_ms;
    kvorum::api::TlsSecrets: client_secret_name peer_secret_name server_secret_name;
    kvorum::api::TlsSpec: allow_plaintext_clients ca_generation ca_validity_days cert_manager
        certificate_validity_days dns_names ip_addresses peer_dns_names require_client_certificate
        rotation_grace_seconds secrets;
    kvorum::api::TlsStatus: certificates client_secret_name gateway_secret_name;
    kvorum::api::UnrelatedHistories: count newest update_time;
    kvorum::api::VolumeStore: claim_name path;
    kvorum::apply::Applied: events outcome revision;
    kvorum::apply::DecodeError: is_newer reason;
    kvorum::apply::Envelope: command id;
    kvorum::apply::ProposalId: origin sequence;
    kvorum::auth::Session: issued_at user;
    kvorum::bootstrap::FirstStart: advertise_peer await_grant hold managed max_feature_level name patience recover
        size source state token;
    kvorum::bootstrap::Identity: cluster epoch founders me;
    kvorum::bootstrap::Running: members standing;
    kvorum::bootstrap::SrvSource: domain suffix;
    kvorum::bootstrap::Standing: compared feature_level is_learner is_removed links managed_membership position
        standby unsafe_no_fsync;
    kvorum::bootstrap::discovery::ServiceV3: endpoints timeouts tls token user;
    kvorum::client::Compared: agreement detail revision;
    kvorum::client::Health: healthy reason;
    kvorum::client::HistoryState: id since_revision;
    kvorum::client::HttpAnswer: body code;
    kvorum::client::Identity: certificate key;
    kvorum::client::Link: measured member settled up;
    kvorum::client::Measured: clock_ahead_micros clock_error_micros for_seconds round_trip_micros;
    kvorum::client::MemberState: compared feature_level history links managed_membership member_levels needs_release
        operator_authorized position reason reason_code standby state unsafe_no_fsync version waiting_for;
    kvorum::client::Membership: list seen;
    kvorum::client::SrvTarget: host port;
    kvorum::client::StandbyState: phase revision source;
    kvorum::client::Timeouts: call dial;
    kvorum::client::Tls: by_default ca identity skip_verify;
    kvorum::client::User: name password;
    kvorum::client::Waiting: because member name peer_urls;
    kvorum::feature::MemberLevels: allowed stored supported;
    kvorum::flags::Flag: default effect help kind name range releases;
    kvorum::flags::Gate: default does has_effect name stage;
    kvorum::flags::GoDuration: nanos;
    kvorum::lease::Lease: granted_at ttl;
    kvorum::membership::Alarm: kind member;
    kvorum::membership::Member: client_urls id is_learner name peer_urls;
    kvorum::membership::rules::Connections: active local settled;
    kvorum::membership::rules::Facts: connections learners_max progress strict;
    kvorum::membership::rules::LearnerProgress: leader learner;
    kvorum::mvcc::Compare: range result target;
    kvorum::mvcc::DeleteOp: prev_kv range;
    kvorum::mvcc::DeleteResult: deleted prev_kvs revision;
    kvorum::mvcc::Event: kind kv;
    kvorum::mvcc::HashKv: compact_revision hash hash_revision;
    kvorum::mvcc::KeyValue: create_revision key lease mod_revision value version;
    kvorum::mvcc::PutOp: ignore_lease ignore_value key lease prev_kv value;
    kvorum::mvcc::PutResult: prev_kv revision;
    kvorum::mvcc::RangeOp: count_only keys_only limit max_create_revision max_mod_revision min_create_revision
        min_mod_revision range revision serializable sort;
    kvorum::mvcc::RangeResult: count kvs more revision;
    kvorum::mvcc::Sort: after_limit descending target;
    kvorum::mvcc::TxnOp: compares failure success;
    kvorum::mvcc::TxnResult: results revision succeeded;
    kvorum::operator::Disk: claim mark node smaller state volume;
    kvorum::operator::DiskMark: attempt cluster_id epoch leave member_id next_ordinal owner quarantined retired tls
        token voters;
    kvorum::operator::Identity: name namespace uid;
    kvorum::operator::Launch: birth hold initial_cluster mark member settings token way;
    kvorum::operator::Observed: addressing answers auth client_endpoint_ready cluster compared confirmed deleting
        disks generation guards links measured nodes nodes_hidden now orphaning processes refused registry releases
        spec start_failures status tls to_move;
    kvorum::operator::Pass: check_again_after failure observed plan report upkeep;
    kvorum::operator::Plan: check_again_after member operation reason step waiting_on;
    kvorum::operator::PlatformError: doing source;
    kvorum::operator::Process: ask_at created holds led_away_since node quota_outdated ready settings sidecar_failure
        state tried_again;
    kvorum::operator::Registry: service token;
    kvorum::operator::Report: event status;
    kvorum::operator::Surroundings: finalizer leaving marks min_available names voters;
    kvorum::operator::Validated: name namespace paused replicas retention settings spec uid;
    kvorum::operator::arguments::Place: data listen_on metrics_url quota_bytes secrets;
    kvorum::operator::build::Image: name pull_policy;
    kvorum::operator::build::MarkError: annotation right value;
    kvorum::operator::controller::Options: concurrency identity leader_elect lease_name lease_namespace listen_address
        log_format log_level;
    kvorum::operator::observed::Claim: class ever_bound requested_bytes requested_class;
    kvorum::operator::observed::Compared: agreement detail;
    kvorum::operator::observed::Confirmed: empty plan;
    kvorum::operator::observed::Guard: managed synced;
    kvorum::operator::observed::Links: settled up;
    kvorum::operator::observed::Listed: id learner name peer_urls;
    kvorum::operator::observed::Measured: clock_ahead_micros clock_error from measured_for round_trip to;
    kvorum::operator::observed::MemberList: members seen;
    kvorum::operator::observed::Service: ask_at settings state;
    kvorum::operator::observed::Told: age applied cluster corrupt epoch feature_level healthy last leader learner
        levels list member no_space position quota_bytes revision used_bytes version;
    kvorum::operator::observed::Unborn: disk reason reason_code stand;
    kvorum::operator::platform::Event: note reason warning;
    kvorum::operator::platform::kubernetes::ApiServer: clock;
    kvorum::operator::platform::local::Options: document folder server;
    kvorum::operator::step::Grant: disk mark member;
    kvorum::operator::timing::Mismatch: election_too_short heartbeat_too_short round_trip;
    kvorum::raft::Anew: bump last me term;
    kvorum::raft::ClockDifference: ahead_micros error;
    kvorum::raft::Condition: by_manager expected max_learners strict;
    kvorum::raft::FeatureLevels: allowed store stored;
    kvorum::raft::PeerState: active_since clock id measured_for round_trip usual_round_trip;
    kvorum::raft::Proposed: index outcome term;
    kvorum::raft::Resources: ballasts memory_bytes quota_bytes;
    kvorum::raft::Start: applier catchup_entries checkpoints cluster epoch feature_levels managed_membership
        max_request_bytes me metrics names on_applied peer_urls pre_vote recovered resources snapshot_count timing tls
        wal wall_clock;
    kvorum::raft::Status: applied committed last_log leader me membership_index role term;
    kvorum::raft::TimeToLive: granted remaining;
    kvorum::raft::Timing: election heartbeat;
    kvorum::recovery::Config: index learners term voters;
    kvorum::recovery::Diverging: from last name;
    kvorum::recovery::Known: epoch later not_below other_volumes outdated_record recorded refused refuses_by_hand
        source treated_as_lost unknown unrecorded unsynced;
    kvorum::recovery::LogId: index term;
    kvorum::recovery::Plan: absent bump diverging epoch id source survivors verdict voters;
    kvorum::recovery::Position: applied applied_config applied_term checkpoint checksum cluster_id committed
        committed_term config disk epoch last_index last_term leader member_id revision salvageable stage term terms;
    kvorum::recovery::Recorded: changing index voters;
    kvorum::recovery::Survivor: name position;
    kvorum::recovery::Token: bump disk epoch last member;
    kvorum::rpc::Limits: election learners_max managed_membership memory_bytes progress_interval quota_bytes
        request_bytes_max streams_max strict_reconfig txn_ops_max;
    kvorum::rpc::Services: auth clock cluster draining gateway handle hub is_founder limits me metrics published
        state;
    kvorum::server::config::Config: advertise_client advertise_peer api_threads auto_compaction corruption cors
        data_dir election extensive_metrics feature_gates first_start gateway heartbeat hold_when_refused
        hold_when_removed host_whitelist keepalive listen logs managed_membership max_concurrent_streams
        max_feature_level max_learners max_request_bytes max_snapshots max_txn_ops memory_bytes name name_servers
        pre_vote quota_backend_bytes snapshot_catchup_entries snapshot_count socket standby strict_reconfig_check
        unsafe_no_fsync wal_dir warning_apply warning_unary_request watch_progress_notify_interval;
    kvorum::server::config::CorruptionChecks: after_compactions alarm guard initial;
    kvorum::server::config::Keepalive: interval timeout;
    kvorum::server::config::Listen: client client_http metrics peer;
    kvorum::server::config::SocketOptions: reuse_address reuse_port;
    kvorum::storage::Original: data keeps_older wal;
    kvorum::storage::checkpoint::CheckpointFile: meta path position size_bytes;
    kvorum::storage::checkpoint::Position: index term;
    kvorum::storage::fs::Disk: unsafe_no_fsync;
    kvorum::storage::fs::Space: free total;
    kvorum::storage::wal::Entry: index payload term;
    kvorum::storage::wal::Look: damage recovered;
    kvorum::storage::wal::Options: ballast on_sync on_write segment_bytes tail_bytes unsafe_no_fsync;
    kvorum::storage::wal::Recovered: committed first last last_term purged vote;
    kvorum::telemetry::http_guard::Guard: hosts origins;
    kvorum::telemetry::logs::Options: format level outputs;
    kvorum::telemetry::metrics::Auth: revision;
    kvorum::telemetry::metrics::Capacity: disk_free_bytes disk_reserve_bytes index_bytes index_limit_bytes
        memory_limit_bytes;
    kvorum::telemetry::metrics::Disk: backend_commit backend_snapshot checkpoint defragment defragment_in_flight
        wal_fsync;
    kvorum::telemetry::metrics::Families: auth capacity disk health lease mvcc network own server tls;
    kvorum::telemetry::metrics::Health: failures success;
    kvorum::telemetry::metrics::Lease: expired granted renewed revoked ttl;
    kvorum::telemetry::metrics::Mvcc: compact_revision current_revision db_total_size_bytes db_total_size_in_use_bytes
        delete hash hash_at_revision keys put range sent_events slow_watchers total_put_size_bytes txn watch_streams
        watchers;
    kvorum::telemetry::metrics::Network: active_peers client_grpc_received_bytes client_grpc_sent_bytes known_peers
        peer_clock_ahead peer_usual_round_trip;
    kvorum::telemetry::metrics::Own: bootstrap_waiting_for comparisons differing epoch feature_level other_epoch;
    kvorum::telemetry::metrics::PeerMetrics: disconnected received_bytes received_snapshots sent_bytes sent_failures
        sent_snapshots;
    kvorum::telemetry::metrics::RpcMetrics: received sent started;
    kvorum::telemetry::metrics::Server: client_requests has_leader heartbeat_failures is_leader is_learner
        leader_changes_seen learner_promotion_failures learner_promotions proposals_applied proposals_committed
        proposals_failed proposals_pending quota_backend_bytes read_indexes_failed slow_read_indexes
        snapshot_installing;
    kvorum::telemetry::metrics::Tls: certificate_expiry handshake_failures reload_failed;
    kvorum::tls::Bundle: ca certificate key;
    kvorum::tls::CertificateNames: common_name dns_names ip_addresses;
    kvorum::tls::CertificateRejection: rejected;
    kvorum::tls::ClientOptions: allowed ca crl identity protocols server_name skip_verify source_ip;
    kvorum::tls::FileStatus: digest error not_after path;
    kvorum::tls::KeyPairFiles: certificate key;
    kvorum::tls::PeerIdentity: common_name;
    kvorum::tls::ServerOptions: allowed ca crl identity protocols verify_clients;
    kvorum::tls::Verified: ca_not_after names not_after not_before;
    kvorum::types::Release: major minor;
    kvorum::watch::Counts: slow streams watchers;
    kvorum::watch::Create: filters fragment id prev_kv progress_notify range start;
    kvorum::watch::Filters: no_delete no_put;
    kvorum::watch::Told: event prev_kv;
}
