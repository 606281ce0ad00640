# promtool tests, run by check.sh. An alert must wait for its duration, and then fire for the cluster "bad" only.
rule_files: [rules.yaml]
tests:
  - name: KvorumNoLeader
    interval: 1m
    input_series:
      - series: etcd_server_has_leader{kvorum_cluster="bad"}
        values: 0x11
      - series: kvorum_server_state{kvorum_cluster="bad", state="voter"}
        values: 1x11
      - series: etcd_server_has_leader{kvorum_cluster="good"}
        values: 1x11
      - series: kvorum_server_state{kvorum_cluster="good", state="voter"}
        values: 1x11
      - series: etcd_server_has_leader{kvorum_cluster="good", pod="joining"}
        values: 0x11
      - series: kvorum_server_state{kvorum_cluster="good", pod="joining", state="starting"}
        values: 1x11
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumNoLeader", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="KvorumNoLeader", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 0m, exp_samples: []}

  - name: KvorumQuorumLost
    interval: 1m
    input_series:
      - series: kvorum_cluster_condition{kvorum_cluster="bad", condition="QuorumLost", status="True"}
        values: 1x11
      - series: kvorum_cluster_condition{kvorum_cluster="good", condition="QuorumLost", status="False"}
        values: 1x11
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumQuorumLost", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="KvorumQuorumLost", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 0m, exp_samples: []}

  - name: KvorumQuorumAtRisk
    interval: 1m
    input_series:
      - series: kvorum_cluster_condition{kvorum_cluster="bad", condition="PlacementSafe", status="False"}
        values: 1x25
      - series: kvorum_cluster_condition{kvorum_cluster="good", condition="PlacementSafe", status="True"}
        values: 1x25
      - series: kvorum_cluster_condition{kvorum_cluster="unknown", condition="PlacementSafe", status="Unknown"}
        values: 1x25
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumQuorumAtRisk", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="KvorumQuorumAtRisk", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 14m, exp_samples: []}

  - name: KvorumMemberDown
    interval: 1m
    input_series:
      - series: up{kvorum_cluster="bad"}
        values: 0x15
      - series: up{kvorum_cluster="good"}
        values: 1x15
      - series: up{job="etcd"}
        values: 0x15
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumMemberDown", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KvorumMemberDown", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumMemberFailed
    interval: 1m
    input_series:
      - series: kvorum_server_state{kvorum_cluster="bad", state="safe"}
        values: 1x15
      - series: kvorum_server_state{kvorum_cluster="good", state="learner"}
        values: 1x15
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumMemberFailed", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KvorumMemberFailed", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumClusterDegraded
    interval: 1m
    input_series:
      - series: kvorum_cluster_condition{kvorum_cluster="bad", condition="Degraded", status="True"}
        values: 1x20
      - series: kvorum_cluster_condition{kvorum_cluster="good", condition="Degraded", status="False"}
        values: 1x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumClusterDegraded", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumClusterDegraded", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumLossAccepted
    interval: 1m
    input_series:
      - series: kvorum_cluster_last_loss_timestamp_seconds{kvorum_cluster="bad"}
        values: _x70 4200x80
      - series: kvorum_cluster_last_loss_timestamp_seconds{kvorum_cluster="good"}
        values: 0x150
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumLossAccepted", alertstate="firing"})
        eval_time: 72m
        exp_samples: [{labels: '{alertname="KvorumLossAccepted", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 135m, exp_samples: []}

  - name: KvorumDataInconsistent
    interval: 1m
    input_series:
      - series: kvorum_cluster_condition{kvorum_cluster="bad", condition="DataDiffers", status="True"}
        values: 1x11
      - series: kvorum_cluster_condition{kvorum_cluster="good", condition="DataDiffers", status="False"}
        values: 1x11
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumDataInconsistent", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="KvorumDataInconsistent", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 0m, exp_samples: []}

  - name: KvorumDataRepaired
    interval: 1m
    input_series:
      - series: kvorum_storage_repairs_total{kvorum_cluster="bad", pod="running", kind="segment"}
        values: 0x69 1x80
      - series: kvorum_storage_repairs_total{kvorum_cluster="bad", pod="started", kind="checkpoint"}
        values: _x70 1x80
      - series: kvorum_storage_repairs_total{kvorum_cluster="good", pod="running", kind="segment"}
        values: 0x150
      - series: kvorum_storage_repairs_total{kvorum_cluster="good", pod="started", kind="segment"}
        values: _x70 0x80
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumDataRepaired", alertstate="firing"})
        eval_time: 72m
        exp_samples: [{labels: '{alertname="KvorumDataRepaired", kvorum_cluster="bad"}', value: 2}]
      - {expr: *firing, eval_time: 70m, exp_samples: []}
      - {expr: *firing, eval_time: 135m, exp_samples: []}

  - name: KvorumDataDamaged
    interval: 1m
    input_series:
      - series: kvorum_storage_damaged{kvorum_cluster="bad"}
        values: 1x20
      - series: kvorum_storage_damaged{kvorum_cluster="good"}
        values: 0x19 1
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumDataDamaged", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumDataDamaged", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumFrequentLeaderChanges
    interval: 1m
    input_series:
      - series: etcd_server_leader_changes_seen_total{kvorum_cluster="bad"}
        values: 0+1x25
      - series: etcd_server_leader_changes_seen_total{kvorum_cluster="good"}
        values: 1 1 2 3 4x25
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumFrequentLeaderChanges", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="KvorumFrequentLeaderChanges", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 14m, exp_samples: []}

  - name: KvorumRequestsFailing
    interval: 1m
    input_series:
      - series: grpc_server_handled_total{kvorum_cluster="bad", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_code="OK"}
        values: 0+97x20
      - series: grpc_server_handled_total{kvorum_cluster="bad", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_code="Unavailable"}
        values: 0+3x20
      - series: grpc_server_handled_total{kvorum_cluster="good", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_code="OK"}
        values: 0+50x20
      - series: grpc_server_handled_total{kvorum_cluster="good", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_code="Unavailable"}
        values: 0+1x20
      - series: grpc_server_handled_total{kvorum_cluster="good", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_code="PermissionDenied"}
        values: 0+49x20
      - series: grpc_server_handled_total{kvorum_cluster="good", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_code="ResourceExhausted"}
        values: 0+40x20
      - series: kvorum_tenant_refused_total{kvorum_cluster="good", tenant="full"}
        values: 0+40x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumRequestsFailing", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumRequestsFailing", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumRequestsSlow
    interval: 1m
    input_series:
      - series: etcd_server_request_duration_seconds_bucket{kvorum_cluster="bad", type="Put", le="0.064"}
        values: 0+90x20
      - series: etcd_server_request_duration_seconds_bucket{kvorum_cluster="bad", type="Put", le="1.024"}
        values: 0+100x20
      - series: etcd_server_request_duration_seconds_bucket{kvorum_cluster="bad", type="Put", le="+Inf"}
        values: 0+100x20
      - series: etcd_server_request_duration_seconds_bucket{kvorum_cluster="good", type="Put", le="0.064"}
        values: 0+100x20
      - series: etcd_server_request_duration_seconds_bucket{kvorum_cluster="good", type="Put", le="1.024"}
        values: 0+100x20
      - series: etcd_server_request_duration_seconds_bucket{kvorum_cluster="good", type="Put", le="+Inf"}
        values: 0+100x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumRequestsSlow", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumRequestsSlow", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumFsyncSlow
    interval: 1m
    input_series:
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{kvorum_cluster="bad", le="0.064"}
        values: 0+90x20
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{kvorum_cluster="bad", le="1.024"}
        values: 0+100x20
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{kvorum_cluster="bad", le="+Inf"}
        values: 0+100x20
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{kvorum_cluster="good", le="0.064"}
        values: 0+100x20
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{kvorum_cluster="good", le="1.024"}
        values: 0+100x20
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{kvorum_cluster="good", le="+Inf"}
        values: 0+100x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumFsyncSlow", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumFsyncSlow", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumPeerLatencyHigh
    interval: 1m
    input_series:
      - series: etcd_network_peer_round_trip_time_seconds_bucket{kvorum_cluster="bad", le="0.064"}
        values: 0+90x20
      - series: etcd_network_peer_round_trip_time_seconds_bucket{kvorum_cluster="bad", le="1.024"}
        values: 0+100x20
      - series: etcd_network_peer_round_trip_time_seconds_bucket{kvorum_cluster="bad", le="+Inf"}
        values: 0+100x20
      - series: etcd_network_peer_round_trip_time_seconds_bucket{kvorum_cluster="good", le="0.064"}
        values: 0+100x20
      - series: etcd_network_peer_round_trip_time_seconds_bucket{kvorum_cluster="good", le="1.024"}
        values: 0+100x20
      - series: etcd_network_peer_round_trip_time_seconds_bucket{kvorum_cluster="good", le="+Inf"}
        values: 0+100x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumPeerLatencyHigh", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumPeerLatencyHigh", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumMemberLagging
    interval: 1m
    input_series:
      - series: kvorum_member_lag_entries{kvorum_cluster="bad"}
        values: 10001x20
      - series: kvorum_member_lag_entries{kvorum_cluster="good"}
        values: 9999x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumMemberLagging", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumMemberLagging", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumClockSkew
    interval: 1m
    input_series:
      - series: kvorum_cluster_condition{kvorum_cluster="bad", condition="ClockSkew", status="True"}
        values: 1x25
      - series: kvorum_cluster_condition{kvorum_cluster="good", condition="ClockSkew", status="False"}
        values: 1x25
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumClockSkew", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="KvorumClockSkew", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 14m, exp_samples: []}

  - name: KvorumTenantNearlyFull
    interval: 1m
    input_series:
      - series: kvorum_tenant_used_ratio{kvorum_cluster="db", tenant="bad", pod="db-0"}
        values: 0.9x5
      - series: kvorum_tenant_used_ratio{kvorum_cluster="db", tenant="bad", pod="db-1"}
        values: 0.9x5
      - series: kvorum_tenant_used_ratio{kvorum_cluster="db", tenant="good", pod="db-0"}
        values: 0.7x5
    promql_expr_test:
      - expr: &firing count by (alertname, tenant) (ALERTS{alertname="KvorumTenantNearlyFull", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="KvorumTenantNearlyFull", tenant="bad"}', value: 1}]
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: KvorumTenantFull
    interval: 1m
    input_series:
      - series: kvorum_tenant_refused_total{kvorum_cluster="db", tenant="bad", pod="db-0"}
        values: 0x20
      - series: kvorum_tenant_refused_total{kvorum_cluster="db", tenant="bad", pod="db-1"}
        values: 0x9 1+1x10
      - series: kvorum_tenant_refused_total{kvorum_cluster="db", tenant="good", pod="db-0"}
        values: 7x20
    promql_expr_test:
      - expr: &firing count by (alertname, tenant) (ALERTS{alertname="KvorumTenantFull", alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="KvorumTenantFull", tenant="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumQuotaNearlyFull
    interval: 1m
    input_series:
      - series: etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster="bad"}
        values: 81x20
      - series: etcd_server_quota_backend_bytes{kvorum_cluster="bad"}
        values: 100x20
      - series: etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster="good"}
        values: 79x20
      - series: etcd_server_quota_backend_bytes{kvorum_cluster="good"}
        values: 100x20
      - series: etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster="good", pod="unlimited"}
        values: 5x20
      - series: etcd_server_quota_backend_bytes{kvorum_cluster="good", pod="unlimited"}
        values: 0x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumQuotaNearlyFull", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumQuotaNearlyFull", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumQuotaExhausted
    interval: 1m
    input_series:
      - series: etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster="bad"}
        values: 96x11
      - series: etcd_server_quota_backend_bytes{kvorum_cluster="bad"}
        values: 100x11
      - series: etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster="good"}
        values: 94x11
      - series: etcd_server_quota_backend_bytes{kvorum_cluster="good"}
        values: 100x11
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumQuotaExhausted", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="KvorumQuotaExhausted", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 0m, exp_samples: []}

  - name: KvorumQuotaFillingUp
    interval: 1m
    input_series:
      - series: etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster="bad"}
        values: 100+5x40
      - series: etcd_server_quota_backend_bytes{kvorum_cluster="bad"}
        values: 1000x40
      - series: etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster="good"}
        values: 100+1x40
      - series: etcd_server_quota_backend_bytes{kvorum_cluster="good"}
        values: 1000x40
      - series: etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster="good", pod="shrinking"}
        values: 500-5x40
      - series: etcd_server_quota_backend_bytes{kvorum_cluster="good", pod="shrinking"}
        values: 1000x40
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumQuotaFillingUp", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="KvorumQuotaFillingUp", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 29m, exp_samples: []}

  - name: KvorumDiskNearlyFull
    interval: 1m
    input_series:
      - series: kvorum_disk_free_bytes{kvorum_cluster="bad"}
        values: 190x15
      - series: kvorum_disk_reserve_bytes{kvorum_cluster="bad"}
        values: 100x15
      - series: kvorum_disk_free_bytes{kvorum_cluster="good"}
        values: 210x15
      - series: kvorum_disk_reserve_bytes{kvorum_cluster="good"}
        values: 100x15
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumDiskNearlyFull", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KvorumDiskNearlyFull", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumMemberSteppedAside
    interval: 1m
    input_series:
      - series: kvorum_disk_stepped_aside{kvorum_cluster="bad"}
        values: 1x20
      - series: kvorum_disk_stepped_aside{kvorum_cluster="good"}
        values: 0x19 1
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumMemberSteppedAside", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumMemberSteppedAside", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 0m, exp_samples: []}

  - name: KvorumIndexMemoryNearlyFull
    interval: 1m
    input_series:
      - series: kvorum_memory_index_bytes{kvorum_cluster="bad"}
        values: 81x20
      - series: kvorum_memory_index_limit_bytes{kvorum_cluster="bad"}
        values: 100x20
      - series: kvorum_memory_index_bytes{kvorum_cluster="good"}
        values: 81x20
      - series: kvorum_memory_index_limit_bytes{kvorum_cluster="good"}
        values: 0x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumIndexMemoryNearlyFull", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumIndexMemoryNearlyFull", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumFileDescriptorsLow
    interval: 1m
    input_series:
      - series: os_fd_used{kvorum_cluster="bad"}
        values: 81x20
      - series: os_fd_limit{kvorum_cluster="bad"}
        values: 100x20
      - series: os_fd_used{kvorum_cluster="good"}
        values: 79x20
      - series: os_fd_limit{kvorum_cluster="good"}
        values: 100x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumFileDescriptorsLow", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumFileDescriptorsLow", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: KvorumCertificateExpiringSoon
    interval: 1m
    input_series:
      - series: kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster="bad"}
        values: 600000x25
      - series: kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster="good"}
        values: 700000x25
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumCertificateExpiringSoon", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="KvorumCertificateExpiringSoon", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 14m, exp_samples: []}

  - name: KvorumCertificateExpiringSoon with a validity of nine days
    interval: 1m
    input_series:
      - series: kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster="bad"}
        values: 190000x25
      - series: kvorum_cluster_certificate_validity_seconds{kvorum_cluster="bad"}
        values: 777600x25
      - series: kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster="good"}
        values: 260000x25
      - series: kvorum_cluster_certificate_validity_seconds{kvorum_cluster="good"}
        values: 777600x25
      - series: kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster="yearly"}
        values: 700000x25
      - series: kvorum_cluster_certificate_validity_seconds{kvorum_cluster="yearly"}
        values: 31536000x25
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumCertificateExpiringSoon", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="KvorumCertificateExpiringSoon", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 14m, exp_samples: []}

  - name: KvorumCertificateExpiryImminent
    interval: 1m
    input_series:
      - series: kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster="bad"}
        values: 9000000x15
      - series: kvorum_tls_certificate_expiry_timestamp_seconds{kvorum_cluster="bad", file="tls.crt"}
        values: 80000x15
      - series: kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster="good"}
        values: 9000000x15
      - series: kvorum_tls_certificate_expiry_timestamp_seconds{kvorum_cluster="good", file="tls.crt"}
        values: 100000x15
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumCertificateExpiryImminent", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KvorumCertificateExpiryImminent", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumCertificateExpiryImminent with a validity of one day
    interval: 1m
    input_series:
      - series: kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster="bad"}
        values: 10000x15
      - series: kvorum_cluster_certificate_validity_seconds{kvorum_cluster="bad"}
        values: 86400x15
      - series: kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster="good"}
        values: 29000x15
      - series: kvorum_cluster_certificate_validity_seconds{kvorum_cluster="good"}
        values: 86400x15
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumCertificateExpiryImminent", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KvorumCertificateExpiryImminent", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumCertificateReloadFailed
    interval: 1m
    input_series:
      - series: kvorum_tls_reload_failed{kvorum_cluster="bad"}
        values: 1x15
      - series: kvorum_tls_reload_failed{kvorum_cluster="good"}
        values: 0x15
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumCertificateReloadFailed", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KvorumCertificateReloadFailed", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumSecurityNotReady
    interval: 1m
    input_series:
      - series: kvorum_cluster_condition{kvorum_cluster="bad", condition="AuthReady", status="False"}
        values: 1x40
      - series: kvorum_cluster_condition{kvorum_cluster="bad", condition="Available", status="True"}
        values: 1x40
      - series: kvorum_cluster_condition{kvorum_cluster="good", condition="AuthReady", status="False"}
        values: 1x40
      - series: kvorum_cluster_condition{kvorum_cluster="good", condition="Available", status="False"}
        values: 1x40
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumSecurityNotReady", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="KvorumSecurityNotReady", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 29m, exp_samples: []}

  - name: KvorumBackupFailing
    interval: 1m
    input_series:
      - series: kvorum_backup_schedule_condition{kvorum_cluster="bad", condition="Ready", status="False", reason="StoreUnavailable"}
        values: 1x25
      - series: kvorum_backup_schedule_condition{kvorum_cluster="good", condition="Ready", status="False", reason="Suspended"}
        values: 1x25
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumBackupFailing", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="KvorumBackupFailing", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 14m, exp_samples: []}

  - name: KvorumBackupTooOld
    interval: 1m
    input_series:
      - series: kvorum_backup_last_success_timestamp_seconds{kvorum_cluster="bad", schedule="weekly"}
        values: 1x1620
      - series: kvorum_backup_schedule_condition{kvorum_cluster="bad", condition="Ready", reason="Scheduled"}
        values: 1x1620
      - series: kvorum_backup_last_success_timestamp_seconds{kvorum_cluster="good", schedule="weekly"}
        values: 1x1620
      - series: kvorum_backup_last_success_timestamp_seconds{kvorum_cluster="good", schedule="daily"}
        values: 80000x1620
      - series: kvorum_backup_schedule_condition{kvorum_cluster="good", condition="Ready", reason="Scheduled"}
        values: 1x1620
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumBackupTooOld", alertstate="firing"})
        eval_time: 1620m
        exp_samples: [{labels: '{alertname="KvorumBackupTooOld", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 1589m, exp_samples: []}

  - name: KvorumBackupUnrelatedHistory
    interval: 1m
    input_series:
      - series: kvorum_backup_unacknowledged_histories{kvorum_cluster="bad"}
        values: 1x15
      - series: kvorum_backup_unacknowledged_histories{kvorum_cluster="good"}
        values: 1x3 0x11
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumBackupUnrelatedHistory", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KvorumBackupUnrelatedHistory", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumArchiveLagging
    interval: 1m
    input_series:
      - series: kvorum_archive_lag_seconds{kvorum_cluster="bad"}
        values: 301x15
      - series: kvorum_archive_lag_seconds{kvorum_cluster="good"}
        values: 9000x15
      - series: kvorum_backup_schedule_condition{kvorum_cluster="good", condition="Archiving", reason="ClusterHibernated"}
        values: 1x15
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumArchiveLagging", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KvorumArchiveLagging", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumArchiveLagging with an hourly flush
    interval: 1m
    input_series:
      - series: kvorum_archive_lag_seconds{kvorum_cluster="bad"}
        values: 3901x15
      - series: kvorum_archive_flush_interval_seconds{kvorum_cluster="bad"}
        values: 3600x15
      - series: kvorum_archive_lag_seconds{kvorum_cluster="good"}
        values: 3600x15
      - series: kvorum_archive_flush_interval_seconds{kvorum_cluster="good"}
        values: 3600x15
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumArchiveLagging", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KvorumArchiveLagging", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumRestoreDrillFailed
    interval: 1m
    input_series:
      - series: kvorum_backup_schedule_condition{kvorum_cluster="bad", condition="RestoreVerified", status="False", reason="DigestMismatch"}
        values: 1x25
      - series: kvorum_backup_schedule_condition{kvorum_cluster="good", condition="RestoreVerified", status="True", reason="DrillPassed"}
        values: 1x25
      - series: kvorum_backup_schedule_condition{kvorum_cluster="overdue", condition="RestoreVerified", status="False", reason="DrillOverdue"}
        values: 1x25
      - series: kvorum_backup_schedule_condition{kvorum_cluster="suspended", condition="RestoreVerified", status="Unknown", reason="Suspended"}
        values: 1x25
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumRestoreDrillFailed", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="KvorumRestoreDrillFailed", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 14m, exp_samples: []}

  - name: KvorumRestoreDrillOverdue
    interval: 1m
    input_series:
      - series: kvorum_backup_drill_deadline_timestamp_seconds{kvorum_cluster="bad"}
        values: 300x25
      - series: kvorum_backup_schedule_condition{kvorum_cluster="bad", condition="RestoreVerified", status="True", reason="DrillPassed"}
        values: 1x25
      - series: kvorum_backup_drill_deadline_timestamp_seconds{kvorum_cluster="good"}
        values: 9000x25
      - series: kvorum_backup_drill_deadline_timestamp_seconds{kvorum_cluster="failed"}
        values: 300x25
      - series: kvorum_backup_schedule_condition{kvorum_cluster="failed", condition="RestoreVerified", status="False", reason="BackupCorrupt"}
        values: 1x25
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumRestoreDrillOverdue", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="KvorumRestoreDrillOverdue", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 19m, exp_samples: []}

  - name: KvorumWayBackAtRisk
    interval: 1m
    input_series:
      - series: kvorum_cluster_condition{kvorum_cluster="stalled", condition="WayBackAvailable", status="Unknown"}
        values: 1x1450
      - series: kvorum_cluster_condition{kvorum_cluster="lost", condition="WayBackAvailable", status="False"}
        values: 1x1450
      - series: kvorum_cluster_condition{kvorum_cluster="good", condition="WayBackAvailable", status="True"}
        values: 1x1450
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumWayBackAtRisk", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="KvorumWayBackAtRisk", kvorum_cluster="stalled"}', value: 1}
          - {labels: '{alertname="KvorumWayBackAtRisk", kvorum_cluster="lost"}', value: 1}
      - expr: *firing
        eval_time: 1445m
        exp_samples: [{labels: '{alertname="KvorumWayBackAtRisk", kvorum_cluster="stalled"}', value: 1}]
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: KvorumClusterUnobserved
    interval: 1m
    input_series:
      - series: kvorum_cluster_ready{kvorum_cluster="bad"}
        values: 0x20
      - series: kvorum_cluster_condition{kvorum_cluster="bad", condition="Available", status="Unknown"}
        values: 1x20
      - series: kvorum_cluster_ready{kvorum_cluster="good"}
        values: 0x20
      - series: kvorum_cluster_condition{kvorum_cluster="good", condition="Available", status="False"}
        values: 1x20
    promql_expr_test:
      - expr: &firing count by (alertname, kvorum_cluster) (ALERTS{alertname="KvorumClusterUnobserved", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumClusterUnobserved", kvorum_cluster="bad"}', value: 1}]
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: The operator stops renewing its Lease, recovers, and disappears
    interval: 1m
    input_series:
      - series: kvorum_operator_lease_age_seconds{job="kvorum-system/kvorum-operator"}
        values: 2x10 61+60x10 2x10 stale
      - series: kvorum_operator_lease_age_seconds{job="other/kvorum-operator"}
        values: 2x40
    promql_expr_test:
      - expr: &firing count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: &down [{labels: '{alertname="KvorumOperatorDown", namespace="kvorum-system"}', value: 1}]
      - {expr: *firing, eval_time: 15m, exp_samples: []}
      - {expr: *firing, eval_time: 30m, exp_samples: []}
      - {expr: *firing, eval_time: 40m, exp_samples: *down}

  - name: KvorumReconcileErrors
    interval: 1m
    input_series:
      - series: controller_runtime_reconcile_total{job="kvorum-system/kvorum-operator", controller="bad", result="error"}
        values: 0+11x20
      - series: controller_runtime_reconcile_total{job="kvorum-system/kvorum-operator", controller="bad", result="success"}
        values: 0+89x20
      - series: controller_runtime_reconcile_total{job="kvorum-system/kvorum-operator", controller="good", result="error"}
        values: 0+9x20
      - series: controller_runtime_reconcile_total{job="kvorum-system/kvorum-operator", controller="good", result="success"}
        values: 0+91x20
    promql_expr_test:
      - expr: &firing count by (alertname, controller) (ALERTS{alertname="KvorumReconcileErrors", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="KvorumReconcileErrors", controller="bad"}', value: 1}]
      - {expr: *firing, eval_time: 14m, exp_samples: []}
