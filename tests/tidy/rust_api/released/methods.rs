//! Methods and associated constants.

methods! {
    kvorum::api::Bootstrap: imports_data;
    kvorum::api::HelperPodSettings: is_default;
    kvorum::api::KvorumBackupScheduleSpec: backup_spec;
    kvorum::api::NextAction: runbook;
    kvorum::api::PasswordSecretRef: new;
    kvorum::api::PodSettings: is_default;
    kvorum::api::SwitchMode: has_way_back;
    kvorum::apply::Applier: apply apply_blank apply_membership checkpoint is_long new restore state;
    kvorum::apply::Checkpoint: position read_feature_level revision write_to;
    kvorum::apply::Command: feature_level may_put name without_identity;
    kvorum::apply::Envelope: decode encode;
    kvorum::apply::RestoreError: is_newer;
    kvorum::apply::State: alarms applied auth cluster_version feature_level leases members store;
    kvorum::auth::AuthStore: export import is_enabled is_unused password_hash permissions_of revision role_names
        roles_of user_names;
    kvorum::auth::Policy: check_lease check_lease_list check_put check_range check_write new require_credentials
        require_role_or_root require_root require_user_or_root;
    kvorum::auth::Session: touch;
    kvorum::auth::Sessions: expire get;
    kvorum::bootstrap::FirstStart: members own_urls_differ;
    kvorum::bootstrap::Founding: client_routes facts identity is_held new peer_routes report running stay_held
        stay_out stay_refused stopped withdraw;
    kvorum::bootstrap::InitialCluster: has_duplicate_url is_empty iter len parse urls urls_of;
    kvorum::bootstrap::Offline: begin_anew copy epoch open position unfinished;
    kvorum::bootstrap::discovery::ServiceUrl: as_str parse;
    kvorum::client::Client: add_member alarms as_manager as_user authenticate compact defragment delete_range disarm
        each endpoints give_leave hash_kv health http_get http_post keep_alive keep_alive_once members membership
        move_leader observe only pages patient promote_member put range range_stream ready remove_member
        resuming_watch server_kind snapshot state status take_certificate_rejection txn update_member value watch
        with_call_timeout with_credential with_keepalive with_message_limits with_server_name with_token;
    kvorum::client::Credential: from_file new;
    kvorum::client::Endpoint: text;
    kvorum::client::Error: code is_denied is_unsent kind may_retry_read may_retry_write reason text;
    kvorum::client::HttpAnswer: is_success text;
    kvorum::client::KeepAlive: next;
    kvorum::client::Names: addresses targets;
    kvorum::client::Pages: next revision unpinned;
    kvorum::client::ResumingWatch: next request_progress revision;
    kvorum::client::ServerState: as_str;
    kvorum::client::Tls: check;
    kvorum::client::WatchError: is_denied kind;
    kvorum::client::WatchOptions: auto_fragment batch_bytes cluster_id progress require_previous_revision retry_for
        retry_refusals;
    kvorum::client::WatchStream: cancel create endpoint next progress;
    kvorum::clock::ManualClock: advance;
    kvorum::clock::WallClock: micros system;
    kvorum::feature::FeatureLevel: BASE LATEST first_release is_base supported_by;
    kvorum::feature::MemberLevels: is_compatible_with;
    kvorum::flags::Flag: is_secret variable;
    kvorum::flags::GoDuration: parse positive;
    kvorum::flags::Group: title;
    kvorum::flags::HostUrl: as_str authority host ip parse parse_list port scheme server_name with_host;
    kvorum::flags::Kind: describe is_switch parse;
    kvorum::flags::Releases: since_until;
    kvorum::flags::Scheme: as_str is_tls is_unix;
    kvorum::flags::Settings: all_gates bool duration from_file gates int is_set list notes text uint urls value;
    kvorum::lease::Lease: is_renewed_in keys;
    kvorum::lease::LeaseCommand: leader_term name;
    kvorum::lease::LeaseTable: get is_empty iter len;
    kvorum::membership::Alarms: has to_vec;
    kvorum::membership::Member: has_started;
    kvorum::membership::Members: changed_at get is_removed iter learners removed to_vec validate voters;
    kvorum::mvcc::KeyRange: contains of;
    kvorum::mvcc::Store: compacted_revision events finish_compaction get_at hash_anew hash_kv key_count range
        range_piece read_txn revision size_in_bytes size_in_use_in_bytes trim_until_closed;
    kvorum::operator::Addressing: client_url discovery_url host member_at name_server peer_url records_domain;
    kvorum::operator::Disk: is_leaving is_lost usable;
    kvorum::operator::DiskMark: retired;
    kvorum::operator::Launch: initial_cluster_flag initial_cluster_state_flag;
    kvorum::operator::MemberName: cluster new ordinal parse;
    kvorum::operator::Observed: asked_to_move closed_node_of cluster_id data_are_disputed epoch gone_with is_gone
        is_in_use is_of_earlier_life list longest_round_trip measured_for member name_by_id name_of next_ordinal
        node_of position_of told told_by too_old unborn;
    kvorum::operator::Plan: is_upkeep;
    kvorum::operator::Process: down;
    kvorum::operator::ProcessState: is_over is_starting is_stopping;
    kvorum::operator::Settings: differences membership of of_discovery parse timing to_text token;
    kvorum::operator::Step: changes_membership kind leads_to starts;
    kvorum::operator::controller::Options: image namespaces;
    kvorum::operator::members::Members: ask change grant survey token;
    kvorum::operator::observed::Listed: called started;
    kvorum::operator::observed::Measured: certainly_apart with_the_later_clock_last;
    kvorum::operator::observed::Service: is_over only_named;
    kvorum::operator::platform::kubernetes::ApiServer: client new;
    kvorum::operator::platform::kubernetes::Kubernetes: new;
    kvorum::operator::platform::kubernetes::ServerClock: heard now;
    kvorum::operator::reason::Halt: condition way_out;
    kvorum::operator::reason::Refusal: condition may_pass of way_out;
    kvorum::operator::tenure::Tenure: extend holds_at over;
    kvorum::raft::ClockDifference: at_least;
    kvorum::raft::Handle: change checkpoint defragment diverged fault found lease_time_to_live move_leader peers
        position propose read_index removed renew_lease request_timeout serve_peer shutdown status subscribe
        wait_for_feature_level;
    kvorum::raft::PeerState: is_settled;
    kvorum::raft::Status: is_leader;
    kvorum::reason::ReasonCode: from_name;
    kvorum::recovery::Config: lists;
    kvorum::recovery::Epoch: counter is_first next plan;
    kvorum::recovery::Plan: next_epoch token;
    kvorum::recovery::PlanId: as_str;
    kvorum::recovery::Position: applied can_be_source committed holds is_whole last;
    kvorum::recovery::Verdict: why;
    kvorum::rpc::AuthOptions: parse warnings;
    kvorum::rpc::Services: routes;
    kvorum::server::config::Config: from_settings log_notes quota_bytes request_timeout;
    kvorum::server::config::NotStarted: exit_code report;
    kvorum::storage::Checkpoints: create drop_newer_at drop_older is_short latest look_at make_room newest_whole_at
        open read read_raw receive;
    kvorum::storage::DataDir: identity member open root snap wal;
    kvorum::storage::Original: copy copy_if_there_is_room drop_copy_after has_copy;
    kvorum::storage::UnsupportedVersion: find;
    kvorum::storage::checkpoint::CheckpointWriter: finish;
    kvorum::storage::wal::Look: at read terms;
    kvorum::storage::wal::Wal: append_lazily bounds budget_bytes free_bytes last_beyond open read terms write;
    kvorum::telemetry::health::Latest: new replace;
    kvorum::telemetry::logs::Format: parse;
    kvorum::telemetry::logs::Output: parse;
    kvorum::telemetry::metrics::Disk: wrote;
    kvorum::telemetry::metrics::Health: record;
    kvorum::telemetry::metrics::Metrics: identify log_slow_applies log_slow_calls new render rpc set_cluster_version
        set_features set_state;
    kvorum::telemetry::metrics::Mvcc: count_write ranged;
    kvorum::telemetry::metrics::Network: peer;
    kvorum::telemetry::metrics::PeerMetrics: measured;
    kvorum::telemetry::metrics::RpcMetrics: handled;
    kvorum::telemetry::metrics::Seconds: observe;
    kvorum::telemetry::metrics::Server: apply_seconds worked;
    kvorum::telemetry::metrics::SnapshotMetrics: begin;
    kvorum::telemetry::metrics::Timings: observe;
    kvorum::tls::Acceptor: accept new reload;
    kvorum::tls::Bundle: verify with_ca;
    kvorum::tls::CertificateNames: alternative_names is_valid_for;
    kvorum::tls::CertificateRejection: of;
    kvorum::tls::Connector: check from_bundle new reload secure source_ip with_workers;
    kvorum::tls::Protocols: parse skipped_suites;
    kvorum::tls::Socket: peek remote_address;
    kvorum::tls::Stream: has_negotiated is_tls move_to_current_runtime peer_names socket;
    kvorum::tls::Workers: new;
    kvorum::types::Release: own;
    kvorum::watch::CatchUp: is_short run;
    kvorum::watch::Hub: close counts new notify stream;
    kvorum::watch::Requests: cancel close create poll_ready progress tick;
    kvorum::watch::Stream: caught_up poll_take requests take;
    kvorum::watch::WatchId: AUTO NONE;
}
