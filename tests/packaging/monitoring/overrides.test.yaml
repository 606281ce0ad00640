rule_files: [rules.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{namespace="prod", kvorum_cluster="db"}', values: 60x5}
      - {series: 'etcd_server_quota_backend_bytes{namespace="prod", kvorum_cluster="db"}', values: 100x5}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{namespace="unwatched", kvorum_cluster="db"}', values: 60x5}
      - {series: 'etcd_server_quota_backend_bytes{namespace="unwatched", kvorum_cluster="db"}', values: 100x5}
      - {series: 'etcd_server_has_leader{namespace="prod", kvorum_cluster="db"}', values: 0x5}
      - {series: 'kvorum_server_state{namespace="prod", kvorum_cluster="db", state="voter"}', values: 1x5}
    alert_rule_test:
      - {eval_time: 2m, alertname: KvorumNoLeader, exp_alerts: []}
      - eval_time: 2m
        alertname: KvorumQuotaNearlyFull
        exp_alerts:
          - exp_labels: {namespace: prod, kvorum_cluster: db, severity: info, team: storage}
            exp_annotations:
              summary: The data is approaching the space quota.
              description: Cluster prod/db uses 60% of its space quota.
              runbook_url: https://example.com/docs/operate/monitoring.md#kvorumquotanearlyfull
