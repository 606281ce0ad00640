# Prometheus alert rules. templates/prometheusrule.yaml adds the runbook links and relies on these conventions:
# - Each selector contains kvorum_cluster!="" or job="kvorum-operator", which it narrows to the release.
# - A threshold that users can override is the last number of its expression.
groups:
  - name: kvorum-availability
    rules:
      - alert: KvorumNoLeader
        expr: |-
          etcd_server_has_leader{kvorum_cluster!=""} == 0
          and ignoring (state) kvorum_server_state{kvorum_cluster!="", state="voter"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A voting member has no leader.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} cannot serve writes or linearizable reads.

      - alert: KvorumQuorumLost
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_condition{kvorum_cluster!="", condition=~"QuorumLost|DataLost", status="True"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A cluster has lost quorum.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} cannot serve writes, because a majority of
            its voters is unavailable.

      - alert: KvorumQuorumAtRisk
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_condition{kvorum_cluster!="", condition="PlacementSafe", status="False"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The loss of one node or zone would stop a cluster.
          description: >-
            A quorum of {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} depends on one node or zone, although its
            members could be spread better. Its PlacementSafe condition names them.

      - alert: KvorumMemberDown
        expr: |-
          up{kvorum_cluster!=""} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape a member.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} does not respond on its metrics port.

      - alert: KvorumMemberFailed
        expr: |-
          kvorum_server_state{kvorum_cluster!="", state=~"safe|refused"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member runs but refuses to serve.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} has unusable data or settings.

      - alert: KvorumClusterDegraded
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_condition{kvorum_cluster!="", condition="Degraded", status="True"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A cluster is degraded.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} needs attention. Its Degraded condition gives
            the reason.

      - alert: KvorumDataInconsistent
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_condition{kvorum_cluster!="", condition="DataDiffers", status="True"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Members hold different data.
          description: >-
            The data hashes of the members of {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} differ.

      - alert: KvorumDataRepaired
        # The second part finds a repair at startup, which precedes the first scrape.
        expr: |-
          sum without (kind) (
            increase(kvorum_storage_repairs_total{kvorum_cluster!=""}[1h]) > 0
            or kvorum_storage_repairs_total{kvorum_cluster!=""} unless kvorum_storage_repairs_total{kvorum_cluster!=""} offset 1h
          ) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A member has repaired damaged data.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} found damage in its files and repaired it within the last
            hour. Its disk may be failing.

      - alert: KvorumDataDamaged
        expr: |-
          kvorum_storage_damaged{kvorum_cluster!=""} == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: A member cannot repair its damaged data.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} has damaged files, and its repair has not completed.

  - name: kvorum-performance
    rules:
      - alert: KvorumFrequentLeaderChanges
        expr: |-
          max by (namespace, kvorum_cluster) (
            increase(etcd_server_leader_changes_seen_total{kvorum_cluster!=""}[15m])
          ) > 4
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The leader keeps changing.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} had {{ $value | printf "%.0f" }} leader
            changes in 15 minutes.

      - alert: KvorumRequestsFailing
        expr: |-
          100 * sum by (namespace, kvorum_cluster) (rate(grpc_server_handled_total{
            kvorum_cluster!="", grpc_type="unary", grpc_service="etcdserverpb.KV",
            grpc_code=~"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|DataLoss"
          }[5m]))
          / sum by (namespace, kvorum_cluster) (rate(grpc_server_handled_total{
            kvorum_cluster!="", grpc_type="unary", grpc_service="etcdserverpb.KV"
          }[5m])) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Key-value requests fail with server errors.
          description: >-
            {{ $value | printf "%.0f" }}% of the key-value requests to
            {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} fail.

      - alert: KvorumRequestsSlow
        expr: |-
          histogram_quantile(0.99, sum by (namespace, kvorum_cluster, pod, le) (
            rate(etcd_server_request_duration_seconds_bucket{kvorum_cluster!="", type=~"Range|Put|DeleteRange|Txn"}[5m])
          )) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Key-value requests are slow.
          description: >-
            The p99 request latency of {{ $labels.namespace }}/{{ $labels.pod }} is {{ $value | humanizeDuration }}.

      - alert: KvorumFsyncSlow
        expr: |-
          histogram_quantile(0.99, sum by (namespace, kvorum_cluster, pod, le) (
            rate(etcd_disk_wal_fsync_duration_seconds_bucket{kvorum_cluster!=""}[5m])
          )) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member's disk is slow.
          description: >-
            The p99 WAL fsync latency of {{ $labels.namespace }}/{{ $labels.pod }} is {{ $value | humanizeDuration }}.

      - alert: KvorumPeerLatencyHigh
        expr: |-
          histogram_quantile(0.99, sum by (namespace, kvorum_cluster, pod, le) (
            rate(etcd_network_peer_round_trip_time_seconds_bucket{kvorum_cluster!=""}[5m])
          )) > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The network between members is slow.
          description: >-
            The p99 round-trip time from {{ $labels.namespace }}/{{ $labels.pod }} to its peers is
            {{ $value | humanizeDuration }}.

      - alert: KvorumMemberLagging
        expr: |-
          max by (namespace, kvorum_cluster, member) (kvorum_member_lag_entries{kvorum_cluster!=""}) > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member is falling behind.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.member }} is {{ $value | printf "%.0f" }} log entries behind.

      - alert: KvorumClockSkew
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_condition{kvorum_cluster!="", condition="ClockSkew", status="True"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The members' clocks differ.
          description: >-
            The clocks of the nodes that run {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} are not
            synchronized.

  - name: kvorum-capacity
    rules:
      - alert: KvorumQuotaNearlyFull
        expr: |-
          100 * max by (namespace, kvorum_cluster) (
            etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster!=""}
            / (etcd_server_quota_backend_bytes{kvorum_cluster!=""} > 0)
          ) > 80
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The data is approaching the space quota.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} uses {{ $value | printf "%.0f" }}% of its
            space quota.

      - alert: KvorumQuotaExhausted
        expr: |-
          100 * max by (namespace, kvorum_cluster) (
            etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster!=""}
            / (etcd_server_quota_backend_bytes{kvorum_cluster!=""} > 0)
          ) > 95
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The space quota is almost or completely used up.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} uses {{ $value | printf "%.0f" }}% of its
            space quota. Puts fail at 100%.

      - alert: KvorumQuotaFillingUp
        expr: |-
          min by (namespace, kvorum_cluster) (
            ((etcd_server_quota_backend_bytes{kvorum_cluster!=""} > 0) - etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster!=""})
            / (deriv(etcd_mvcc_db_total_size_in_use_in_bytes{kvorum_cluster!=""}[1h]) > 0)
          ) / 3600 < 4
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The data is growing fast.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} will reach its space quota in
            {{ $value | printf "%.1f" }} hours.

      - alert: KvorumTenantNearlyFull
        expr: |-
          100 * max by (namespace, kvorum_cluster, tenant) (kvorum_tenant_used_ratio{kvorum_cluster!=""}) > 80
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A tenant is approaching one of its limits.
          description: >-
            Tenant {{ $labels.tenant }} of cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} uses
            {{ $value | printf "%.0f" }}% of its tightest limit. Its puts fail at 100%.

      - alert: KvorumDiskNearlyFull
        expr: |-
          kvorum_disk_free_bytes{kvorum_cluster!=""} / (kvorum_disk_reserve_bytes{kvorum_cluster!=""} > 0) < 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member's volume is nearly full.
          description: >-
            Free space on {{ $labels.namespace }}/{{ $labels.pod }} is {{ $value | printf "%.1f" }} times the reserve.
            Puts fail below 1.

      - alert: KvorumMemberSteppedAside
        expr: |-
          kvorum_disk_stepped_aside{kvorum_cluster!=""} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A member has stepped aside because its volume is full.
          description: >-
            Another program has filled the volume of {{ $labels.namespace }}/{{ $labels.pod }}. The member does not count
            towards the quorum until there is free space.

      - alert: KvorumIndexMemoryNearlyFull
        expr: |-
          100 * kvorum_memory_index_bytes{kvorum_cluster!=""}
          / (kvorum_memory_index_limit_bytes{kvorum_cluster!=""} > 0) > 80
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The key index is approaching its memory limit.
          description: >-
            The index of {{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | printf "%.0f" }}% of its limit.
            Puts fail at 100%.

      - alert: KvorumFileDescriptorsLow
        expr: |-
          100 * os_fd_used{kvorum_cluster!=""} / os_fd_limit{kvorum_cluster!=""} > 80
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member is running out of file descriptors.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | printf "%.0f" }}% of its file
            descriptors.

  # A certificate is renewed when a third of its validity remains, so a short-lived one is late only after that.
  - name: kvorum-certificates
    rules:
      - alert: KvorumCertificateExpiringSoon
        expr: |-
          (min by (namespace, kvorum_cluster) (
            (
              kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster!=""}
              or kvorum_tls_certificate_expiry_timestamp_seconds{kvorum_cluster!=""}
            ) < on (namespace, kvorum_cluster) group_left () max by (namespace, kvorum_cluster) (
              time() + kvorum_cluster_certificate_validity_seconds{kvorum_cluster!=""} / 4
            )
            or (
              kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster!=""}
              or kvorum_tls_certificate_expiry_timestamp_seconds{kvorum_cluster!=""}
            ) unless on (namespace, kvorum_cluster) kvorum_cluster_certificate_validity_seconds{kvorum_cluster!=""}
          ) - time()) / 86400 < 7
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A certificate has not been renewed.
          description: >-
            A certificate or CA of {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} has
            {{ $value | printf "%.1f" }} days left.

      - alert: KvorumCertificateExpiryImminent
        expr: |-
          (min by (namespace, kvorum_cluster) (
            (
              kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster!=""}
              or kvorum_tls_certificate_expiry_timestamp_seconds{kvorum_cluster!=""}
            ) < on (namespace, kvorum_cluster) group_left () max by (namespace, kvorum_cluster) (
              time() + kvorum_cluster_certificate_validity_seconds{kvorum_cluster!=""} / 8
            )
            or (
              kvorum_cluster_certificate_expiration_timestamp_seconds{kvorum_cluster!=""}
              or kvorum_tls_certificate_expiry_timestamp_seconds{kvorum_cluster!=""}
            ) unless on (namespace, kvorum_cluster) kvorum_cluster_certificate_validity_seconds{kvorum_cluster!=""}
          ) - time()) / 86400 < 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A certificate is about to expire, or has expired.
          description: >-
            A certificate or CA of {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} has
            {{ $value | printf "%.1f" }} days left.

      - alert: KvorumCertificateReloadFailed
        expr: |-
          kvorum_tls_reload_failed{kvorum_cluster!=""} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member cannot load a changed TLS file.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} still uses the previous contents of {{ $labels.file }}.

      - alert: KvorumSecurityNotReady
        expr: |-
          max by (namespace, kvorum_cluster, condition) (
            kvorum_cluster_condition{kvorum_cluster!="", condition=~"TLSReady|AuthReady", status="False"}
          )
          and on (namespace, kvorum_cluster) kvorum_cluster_condition{kvorum_cluster!="", condition="Available", status="True"}
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The operator cannot apply the TLS or auth settings.
          description: >-
            The {{ $labels.condition }} condition of {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} is false.

  - name: kvorum-backups
    rules:
      - alert: KvorumBackupFailing
        expr: |-
          max by (namespace, kvorum_cluster, schedule) (kvorum_backup_schedule_condition{
            kvorum_cluster!="", condition="Ready", status="False", reason!~"Suspended|ClusterHibernated|ClusterImporting"
          }) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Scheduled backups are failing.
          description: >-
            Schedule {{ $labels.schedule }} cannot back up {{ $labels.namespace }}/{{ $labels.kvorum_cluster }}.

      - alert: KvorumBackupTooOld
        expr: |-
          (time() - max by (namespace, kvorum_cluster) (
            kvorum_backup_last_success_timestamp_seconds{kvorum_cluster!=""} > 0
            and on (namespace, kvorum_cluster)
            kvorum_backup_schedule_condition{kvorum_cluster!="", condition="Ready", reason!~"Suspended|ClusterHibernated"}
          )) / 3600 > 26
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: A cluster with an active schedule has no recent backup.
          description: >-
            The last successful backup of {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} is
            {{ $value | printf "%.0f" }} hours old.

      - alert: KvorumBackupUnrelatedHistory
        expr: |-
          max by (namespace, kvorum_cluster, schedule) (kvorum_backup_unacknowledged_histories{kvorum_cluster!=""}) != 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A backup store holds data that its cluster does not continue.
          description: >-
            The store of schedule {{ $labels.schedule }} has an unrelated history.
            {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} may have been recreated without its data.

      - alert: KvorumArchiveLagging
        expr: |-
          max by (namespace, kvorum_cluster, schedule) (
            (
              kvorum_archive_lag_seconds{kvorum_cluster!=""} - kvorum_archive_flush_interval_seconds{kvorum_cluster!=""}
              or kvorum_archive_lag_seconds{kvorum_cluster!=""}
            )
            unless on (namespace, kvorum_cluster, schedule)
            kvorum_backup_schedule_condition{
              kvorum_cluster!="", condition="Archiving", reason=~"Suspended|ClusterHibernated|ClusterImporting"
            }
          ) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Recent writes are not archived.
          description: >-
            The newest recoverable point of {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} is
            {{ $value | humanizeDuration }} older than its flush interval.

      - alert: KvorumRestoreDrillFailed
        expr: |-
          max by (namespace, kvorum_cluster, schedule) (kvorum_backup_schedule_condition{
            kvorum_cluster!="", condition="RestoreVerified", status="False", reason!="DrillOverdue"
          }) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A restore drill has failed.
          description: >-
            The backups of {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} by schedule {{ $labels.schedule }} may
            not be restorable.

      # This uses the deadline instead of the condition, so it also fires if the operator cannot update the status.
      - alert: KvorumRestoreDrillOverdue
        expr: |-
          max by (namespace, kvorum_cluster, schedule) (
            time() - kvorum_backup_drill_deadline_timestamp_seconds{kvorum_cluster!=""}
            unless on (namespace, kvorum_cluster, schedule)
            kvorum_backup_schedule_condition{
              kvorum_cluster!="", condition="RestoreVerified", status="False", reason!="DrillOverdue"
            }
          ) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A restore drill has not run.
          description: >-
            The restore drill of schedule {{ $labels.schedule }} for {{ $labels.namespace }}/{{ $labels.kvorum_cluster }}
            is {{ $value | humanizeDuration }} overdue.

      # A lost way back is final, so that alert ends after a day.
      - alert: KvorumWayBackAtRisk
        expr: |-
          max by (namespace, kvorum_cluster) (
            kvorum_cluster_condition{kvorum_cluster!="", condition="WayBackAvailable", status!="True"}
            unless on (namespace, kvorum_cluster)
            kvorum_cluster_condition{kvorum_cluster!="", condition="WayBackAvailable", status="False"} offset 1d
          ) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The former source of a switch is not kept current.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} may not be able to return its clients to the
            source. Its WayBackAvailable condition has the cause.

  - name: kvorum-operator
    rules:
      - alert: KvorumOperatorDown
        expr: |-
          absent(kvorum_operator_lease_age_seconds{job="kvorum-operator"} < 60)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No operator replica is active.
          description: >-
            Clusters keep serving, but repairs, backups and certificate renewals have stopped.

      - alert: KvorumReconcileErrors
        expr: |-
          100 * sum by (controller) (rate(controller_runtime_reconcile_total{job="kvorum-operator", result="error"}[10m]))
          / sum by (controller) (rate(controller_runtime_reconcile_total{job="kvorum-operator"}[10m])) > 10
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Reconciles keep failing.
          description: >-
            {{ $value | printf "%.0f" }}% of the reconciles of the {{ $labels.controller }} controller fail.

      - alert: KvorumClusterUnobserved
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_ready{kvorum_cluster!=""})
          unless on (namespace, kvorum_cluster)
          kvorum_cluster_condition{kvorum_cluster!="", condition="Available", status!="Unknown"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The operator cannot observe a cluster.
          description: >-
            The operator does not know whether {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} is available, and
            cannot repair it.
