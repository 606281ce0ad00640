# Prometheus alert rules. templates/prometheusrule.yaml adds the runbook links and relies on these conventions:
# - Each selector contains kvorum_cluster!="" or job="kvorum-operator", which it narrows to the release.
# - A threshold that users can override is the last number of its expression.
#
# `make generate` writes each rule's runbook to docs/operate/monitoring.md. It needs two comments in the rule:
# - `# Unit:` follows the expression if that has a threshold, and completes the sentence "Threshold: NUMBER".
# - `# Action:` precedes the annotations, and says what to do. Its links start at the repository's root.
groups:
  - name: kvorum-availability
    rules:
      - alert: KvorumNoLeader
        expr: |-
          etcd_server_has_leader{kvorum_cluster!=""} == 0
          and ignoring (state) kvorum_server_state{kvorum_cluster!="", state="voter"} == 1
        for: 1m
        labels: {severity: critical}
        # Action: If all running members report this, follow [Quorum loss](docs/fix/quorum-on-kubernetes.md). Otherwise
        # the member is partitioned: check its node and any NetworkPolicy on port 2380.
        annotations:
          summary: A voting member has no leader.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} cannot serve writes or linearizable reads.

      - alert: KvorumQuorumLost
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_condition{kvorum_cluster!="", condition=~"QuorumLost|DataLost", status="True"}) == 1
        for: 1m
        labels: {severity: critical}
        # Action: Bring back the missing members if you can. If their volumes are gone, follow [Quorum
        # loss](docs/fix/quorum-on-kubernetes.md). Do not delete any PVC.
        annotations:
          summary: A cluster has lost quorum.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} cannot serve writes, because a majority of
            its voters is unavailable.

      - alert: KvorumLossAccepted
        expr: |-
          time() - max by (namespace, kvorum_cluster) (kvorum_cluster_last_loss_timestamp_seconds{kvorum_cluster!=""}) < 3600
        # Unit: seconds since the cluster has served again.
        for: 1m
        labels: {severity: warning}
        # Action: Read `status.lastLoss`, and [check what your applications have
        # lost](docs/kubernetes/without-volumes.md#after-a-loss).
        annotations:
          summary: A cluster has continued after a loss.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} has ended a loss by itself within the last
            hour. Acknowledged writes may be lost.

      - alert: KvorumQuorumAtRisk
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_condition{kvorum_cluster!="", condition="PlacementSafe", status="False"}) == 1
        for: 15m
        labels: {severity: warning}
        # Action: The members could be spread better. [Move a member, or add a
        # node](docs/fix/nodes.md#one-node-or-zone-can-cost-the-quorum).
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
        # Action: If the cluster is Ready, admit Prometheus in
        # [`spec.networkPolicy.metrics`](docs/kubernetes/tls.md#restrict-network-access). Otherwise follow [A member is
        # unhealthy](docs/fix/member.md).
        annotations:
          summary: Prometheus cannot scrape a member.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} does not respond on its metrics port.

      - alert: KvorumMemberFailed
        expr: |-
          kvorum_server_state{kvorum_cluster!="", state=~"safe|refused"} == 1
        for: 5m
        labels: {severity: warning}
        # Action: [Ask the member for its reason code, and follow the action for that
        # code](docs/fix/member.md#a-member-refuses-to-serve).
        annotations:
          summary: A member runs but refuses to serve.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.pod }} has unusable data or settings.

      - alert: KvorumClusterDegraded
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_condition{kvorum_cluster!="", condition="Degraded", status="True"}) == 1
        for: 10m
        labels: {severity: warning}
        # Action: [Look up the reason](docs/fix/README.md#by-reason) of the `Degraded` condition. Causes include missing
        # Pods, alarms, halted rolling updates and a spec that [omits a
        # protection](docs/fix/operator-stuck.md#the-spec-omits-a-protection).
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
        # Action: Clients may read wrong values. Follow [Damaged or inconsistent data](docs/fix/damaged-data.md) before
        # you replace a member.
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
        # Unit: repairs in the last hour.
        for: 1m
        labels: {severity: warning}
        # Action: The cluster needs no action, but the disk may be failing. If repairs recur, [check the node's disk and
        # replace the member](docs/fix/damaged-data.md#damaged-files).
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
        # Action: Its peers may be unreachable, or damaged in the same place. Keep all volumes, and follow [Damaged
        # files](docs/fix/damaged-data.md#damaged-files).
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
        # Unit: changes in 15 minutes.
        for: 15m
        labels: {severity: warning}
        # Action: [Check the load, the disk and the network](docs/fix/slow.md), and then [the election
        # timeout](docs/fix/slow.md#timeouts-too-short-for-the-network).
        annotations:
          summary: The leader keeps changing.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} had {{ $value | printf "%.0f" }} leader
            changes in 15 minutes.

      - alert: KvorumRequestsFailing
        # A full tenant's refusals have their own alert, so they are subtracted.
        expr: |-
          100 * sum by (namespace, kvorum_cluster) (rate(grpc_server_handled_total{
            kvorum_cluster!="", grpc_type="unary", grpc_service=~"etcdserverpb.(KV|Lease)",
            grpc_code=~"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|DataLoss"
          }[5m]) or -rate(kvorum_tenant_refused_total{kvorum_cluster!=""}[5m]))
          / sum by (namespace, kvorum_cluster) (rate(grpc_server_handled_total{
            kvorum_cluster!="", grpc_type="unary", grpc_service=~"etcdserverpb.(KV|Lease)"
          }[5m])) > 2
        # Unit: percent.
        for: 10m
        labels: {severity: warning}
        # Action: Find the gRPC code on the dashboard. `ResourceExhausted` means [overload](docs/fix/slow.md) or [no
        # space](docs/fix/full.md). `Unavailable` means no leader, a timeout, an unfinished restore, [damaged
        # files](docs/fix/damaged-data.md#damaged-files) or a member that has stepped aside.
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
        # Unit: seconds at p99.
        for: 10m
        labels: {severity: warning}
        # Action: [Check the load, the disk and the network](docs/fix/slow.md), in that order.
        annotations:
          summary: Key-value requests are slow.
          description: >-
            The p99 request latency of {{ $labels.namespace }}/{{ $labels.pod }} is {{ $value | humanizeDuration }}.

      - alert: KvorumFsyncSlow
        expr: |-
          histogram_quantile(0.99, sum by (namespace, kvorum_cluster, pod, le) (
            rate(etcd_disk_wal_fsync_duration_seconds_bucket{kvorum_cluster!=""}[5m])
          )) > 0.25
        # Unit: seconds at p99.
        for: 10m
        labels: {severity: warning}
        # Action: Check the volume's IOPS limit and other workloads on it, or [change the
        # StorageClass](docs/kubernetes/volumes.md#change-the-storageclass). [The cluster is slow](docs/fix/slow.md) has
        # the other causes.
        annotations:
          summary: A member's disk is slow.
          description: >-
            The p99 WAL fsync latency of {{ $labels.namespace }}/{{ $labels.pod }} is {{ $value | humanizeDuration }}.

      - alert: KvorumPeerLatencyHigh
        expr: |-
          histogram_quantile(0.99, sum by (namespace, kvorum_cluster, pod, le) (
            rate(etcd_network_peer_round_trip_time_seconds_bucket{kvorum_cluster!=""}[5m])
          )) > 0.2
        # Unit: seconds at p99.
        for: 10m
        labels: {severity: warning}
        # Action: Check for packet loss and overloaded nodes. If the members are far apart by design, [raise the
        # timeouts](docs/fix/slow.md#timeouts-too-short-for-the-network) and this threshold.
        annotations:
          summary: The network between members is slow.
          description: >-
            The p99 round-trip time from {{ $labels.namespace }}/{{ $labels.pod }} to its peers is
            {{ $value | humanizeDuration }}.

      - alert: KvorumMemberLagging
        expr: |-
          max by (namespace, kvorum_cluster, member) (kvorum_member_lag_entries{kvorum_cluster!=""}) > 10000
        # Unit: log entries.
        for: 10m
        labels: {severity: warning}
        # Action: Its watches and serializable reads are stale. A new member may still be receiving a snapshot.
        # Otherwise check its CPU and disk, or [replace it](docs/kubernetes/members.md#replace-a-member).
        annotations:
          summary: A member is falling behind.
          description: >-
            Member {{ $labels.namespace }}/{{ $labels.member }} is {{ $value | printf "%.0f" }} log entries behind.

      - alert: KvorumClockSkew
        expr: |-
          max by (namespace, kvorum_cluster) (kvorum_cluster_condition{kvorum_cluster!="", condition="ClockSkew", status="True"}) == 1
        for: 15m
        labels: {severity: warning}
        # Action: [Fix the time synchronization](docs/fix/slow.md#clock-skew) on the nodes of the members that the
        # `ClockSkew` condition names.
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
        # Unit: percent.
        for: 10m
        labels: {severity: warning}
        # Action: [Find the cause](docs/fix/full.md#find-the-cause), and then compact, delete keys or raise the quota.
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
        # Unit: percent.
        for: 1m
        labels: {severity: critical}
        # Action: [Compact now](docs/fix/full.md#resume-writes). If puts already fail, also disarm the NOSPACE alarm.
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
        # Unit: hours until the quota is reached, at the last hour's rate.
        for: 30m
        labels: {severity: warning}
        # Action: If the number of keys grows too, find the client that writes them with [`kubectl kvorum
        # top`](docs/operate/find-the-load.md). Otherwise [compact the history](docs/fix/full.md#resume-writes) more
        # often.
        annotations:
          summary: The data is growing fast.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} will reach its space quota in
            {{ $value | printf "%.1f" }} hours.

      - alert: KvorumTenantNearlyFull
        expr: |-
          100 * max by (namespace, kvorum_cluster, tenant) (kvorum_tenant_used_ratio{kvorum_cluster!=""}) > 80
        # Unit: percent.
        for: 2m
        labels: {severity: warning}
        # Action: Read its usage with `kubectl kvorum tenants`. [Free space](docs/operate/tenant-limits.md), or raise
        # its quota in [`spec.tenants`](docs/operate/tenants.md#declare-the-quotas-on-kubernetes).
        annotations:
          summary: A tenant is approaching one of its limits.
          description: >-
            Tenant {{ $labels.tenant }} of cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} uses
            {{ $value | printf "%.0f" }}% of its tightest limit. Its puts fail at 100%.

      - alert: KvorumTenantFull
        expr: |-
          sum by (namespace, kvorum_cluster, tenant) (increase(kvorum_tenant_refused_total{kvorum_cluster!=""}[5m])) > 0
        # Unit: refused writes in five minutes.
        for: 1m
        labels: {severity: warning}
        # Action: Find the limit with `kubectl kvorum tenants`. [Free space or raise that
        # limit](docs/operate/tenant-limits.md).
        annotations:
          summary: A tenant's writes are refused.
          description: >-
            Tenant {{ $labels.tenant }} of cluster {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} has reached a
            limit. The other tenants keep writing.

      - alert: KvorumDiskNearlyFull
        expr: |-
          kvorum_disk_free_bytes{kvorum_cluster!=""} / (kvorum_disk_reserve_bytes{kvorum_cluster!=""} > 0) < 2
        # Unit: times the [reserve](docs/operate/sizing.md#disk), below which puts fail.
        for: 5m
        labels: {severity: warning}
        # Action: [Expand the volumes](docs/kubernetes/volumes.md#expand-volumes), or delete keys and compact.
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
        # Action: [Free the space](docs/fix/full.md#another-program-fills-the-volume). Until then, the cluster tolerates
        # one failure fewer.
        annotations:
          summary: A member has stepped aside because its volume is full.
          description: >-
            Another program has filled the volume of {{ $labels.namespace }}/{{ $labels.pod }}. The member does not count
            towards the quorum until there is free space.

      - alert: KvorumIndexMemoryNearlyFull
        expr: |-
          100 * kvorum_memory_index_bytes{kvorum_cluster!=""}
          / (kvorum_memory_index_limit_bytes{kvorum_cluster!=""} > 0) > 80
        # Unit: percent of the [index limit](docs/operate/sizing.md#memory).
        for: 10m
        labels: {severity: warning}
        # Action: Raise `spec.pod.resources.limits.memory`, or delete keys and compact.
        annotations:
          summary: The key index is approaching its memory limit.
          description: >-
            The index of {{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | printf "%.0f" }}% of its limit.
            Puts fail at 100%.

      - alert: KvorumFileDescriptorsLow
        expr: |-
          100 * os_fd_used{kvorum_cluster!=""} / os_fd_limit{kvorum_cluster!=""} > 80
        # Unit: percent.
        for: 10m
        labels: {severity: warning}
        # Action: New connections wait when the descriptors run out. Look for a client that leaks connections, or raise
        # the container runtime's `nofile` limit.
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
        # Unit: days, or a quarter of `spec.tls.certificateValidityDays` if that is less. With your own Secrets, only
        # the days apply, so lower them for short-lived certificates.
        for: 15m
        labels: {severity: warning}
        # Action: Read the expiry times in `status.tls.certificates`. Check the issuer and that the cluster is not
        # paused, or [update your own Secrets](docs/kubernetes/tls.md#use-your-own-certificates).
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
        # Unit: day, or an eighth of `spec.tls.certificateValidityDays` if that is less.
        for: 5m
        labels: {severity: critical}
        # Action: [Renew the certificate](docs/fix/certificates.md), because new connections fail after expiry. If the
        # status shows a later date, a member [has not loaded the renewed
        # file](docs/fix/certificates.md#a-member-does-not-load-new-certificates).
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
        # Action: Read the cause in the member's log. [Fix the file](docs/fix/certificates.md) before the member
        # restarts, because the working copy is only in its memory.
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
        # Action: Look up the reason of [`TLSReady`](docs/fix/certificates.md) or
        # [`AuthReady`](docs/kubernetes/users.md#troubleshooting). During a restore or migration, auth waits for
        # promotion.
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
        # Action: [Look up the reason](docs/fix/backups.md) of the schedule's `Ready` condition.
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
        # Unit: hours. Raise it if you back up less than daily.
        for: 30m
        labels: {severity: warning}
        # Action: Look for a [stuck backup](docs/fix/backups.md) with `kubectl get kvb`, and then [take one
        # now](docs/backups/back-up.md#take-one-backup).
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
        # Action: The cluster may have been recreated empty, so first check that it has your keys. Then [restore,
        # declare, acknowledge or delete the other history](docs/backups/archive.md#unrelated-histories).
        annotations:
          summary: A backup store holds data that its cluster does not continue.
          description: >-
            The store of schedule {{ $labels.schedule }} has a history that
            {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} has not replaced. Its condition HistoriesKnown says what to do.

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
        # Unit: seconds beyond the flush interval.
        for: 5m
        labels: {severity: warning}
        # Action: Point-in-time recovery cannot restore these writes yet. [Look up the reason](docs/fix/backups.md) of
        # the schedule's `Archiving` condition.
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
        # Action: The backups may not be restorable. [Look up the reason](docs/fix/backups.md#a-restore-drill-fails) of
        # the schedule's `RestoreVerified` condition.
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
        # Unit: seconds after `status.drill.deadline`, by which a drill must pass.
        for: 15m
        labels: {severity: warning}
        # Action: [Read what the drill waits for](docs/fix/backups.md#a-restore-drill-fails) in the schedule's
        # `RestoreVerified` condition. If that condition is still true, read the operator's log.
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
        # Action: If the reason of the `WayBackAvailable` condition is `MirrorStalled`, fix what its message names.
        # Kvorum keeps the missing revisions until they fill 80% of its quota. If it is `SourceLocked`, [keep a way
        # back](docs/move/switch.md#keep-a-way-back) with `migrate mirror`, or give it up with `migrate finish`.
        # `WayBackLost` is final, and the alert ends after a day.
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
        # Action: Follow [The operator is down](docs/fix/operator-stuck.md#the-operator-is-down). If the operator is
        # healthy, check that Prometheus scrapes it. Meanwhile, alerts that use its metrics cannot fire, including those
        # for quorum loss and backups.
        annotations:
          summary: No operator replica is active.
          description: >-
            Clusters keep serving, but repairs, backups and certificate renewals have stopped.

      - alert: KvorumReconcileErrors
        expr: |-
          100 * sum by (controller) (rate(controller_runtime_reconcile_total{job="kvorum-operator", result="error"}[10m]))
          / sum by (controller) (rate(controller_runtime_reconcile_total{job="kvorum-operator"}[10m])) > 10
        # Unit: percent.
        for: 15m
        labels: {severity: warning}
        # Action: Read the operator's log. Check its RBAC rules, ResourceQuotas, admission policies and the API server's
        # health.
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
        # Action: Read the message of the `Available` condition. Check that the operator can reach the members on port
        # 2379, and that it has permissions in the cluster's namespace.
        annotations:
          summary: The operator cannot observe a cluster.
          description: >-
            The operator does not know whether {{ $labels.namespace }}/{{ $labels.kvorum_cluster }} is available, and
            cannot repair it.
