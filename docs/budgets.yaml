# The most words that each hand-written page for users may have. tests/tidy/page_budgets.rs enforces this file.
# Words are counted as by `wc -w`. Generated pages and blocks, develop/ and decisions/ do not count.

# The sum of `pages`. Lower it with each budget that you lower, and never raise it.
total: 60892

# The features of 0.8 may add pages or raise budgets by this many words in all.
allowance: 4700

# The words that those features have taken, such as `backups/restore.md: 150`. They add to the page's entry in `pages`,
# if it has one.
features:
  backups/back-up.md: 28
  clients/gateway.md: 64
  fix/quorum-on-kubernetes.md: 10
  kubernetes/without-volumes.md: 552
  operate/audit-log.md: 5
  operate/sizing.md: 8
  operate/tracing.md: 200
  reference/permissions.md: 31
  start/install.md: 11

# If you rewrite a page, lower its budget. If you move text to another page, move its words too.
pages:
  README.md: 181
  SUMMARY.md: 434
  backups/archive.md: 800
  backups/back-up.md: 1200
  backups/drills.md: 450
  backups/encryption.md: 800
  backups/history-and-diff.md: 620
  backups/restore-in-place.md: 500
  backups/restore.md: 1300
  backups/stores.md: 1000
  backups/undo.md: 1080
  clients/examples.md: 225
  clients/gateway.md: 700
  clients/leases-and-locks.md: 525
  clients/recipes.md: 1150
  clients/rust.md: 600
  fix/README.md: 800
  fix/backups.md: 500
  fix/certificates.md: 248
  fix/damaged-data.md: 700
  fix/full.md: 850
  fix/member.md: 1300
  fix/nodes.md: 600
  fix/operator-stuck.md: 1000
  fix/quorum-on-hosts.md: 1500
  fix/quorum-on-kubernetes.md: 1300
  fix/restore.md: 350
  fix/slow.md: 550
  fix/switch.md: 627
  hosts/discovery.md: 600
  hosts/install.md: 1050
  hosts/members.md: 1150
  hosts/snapshots.md: 450
  hosts/tls-and-users.md: 850
  kubernetes/gitops.md: 1100
  kubernetes/members.md: 900
  kubernetes/operator.md: 600
  kubernetes/pause-and-delete.md: 800
  kubernetes/platforms.md: 900
  kubernetes/plugin.md: 600
  kubernetes/production.md: 600
  kubernetes/settings.md: 1000
  kubernetes/tls.md: 1400
  kubernetes/users.md: 1200
  kubernetes/volumes.md: 650
  move/README.md: 392
  move/bitnami.md: 1281
  move/convert.md: 987
  move/migrate.md: 1196
  move/standby.md: 755
  move/switch.md: 2136
  operate/audit-log.md: 480
  operate/find-the-load.md: 562
  operate/monitoring.md: 500
  operate/old-releases.md: 1292
  operate/sizing.md: 971
  operate/tenant-limits.md: 700
  operate/tenants.md: 1000
  operate/upgrade.md: 824
  reference/benchmarks.md: 900
  reference/certificates.md: 800
  reference/chart-values.md: 180
  reference/commands.md: 50
  reference/files.md: 275
  reference/flags.md: 50
  reference/kvorumctl.md: 750
  reference/labels.md: 700
  reference/limits.md: 800
  reference/metrics.md: 130
  reference/names.md: 391
  reference/permissions.md: 1000
  reference/reasons.md: 190
  reference/server.md: 825
  reference/storage.md: 500
  start/backup-tutorial.md: 557
  start/compatibility.md: 795
  start/guarantees.md: 843
  start/install.md: 1058
  start/is-it-for-you.md: 343
  start/on-kubernetes.md: 557
  start/on-one-machine.md: 382
