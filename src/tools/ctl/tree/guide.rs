//! The sections and examples of kvorumctl's help. A test fails if a command of Kvorum's own is missing here.

use crate::base::help::Guide;

pub(super) const GUIDE: Guide = Guide { sections: SECTIONS, examples: EXAMPLES };

const SECTIONS: &[(&str, &str, &str)] = &[
    ("", "Keys, leases and locks", "get put del txn watch lease lock elect"),
    ("", "Health and performance", "status top endpoint alarm check bench"),
    ("", "Maintenance", "member move-leader compaction defrag downgrade discovery"),
    ("", "Access and quotas", "auth user role tenant"),
    ("", "Earlier versions of keys", "history diff undo"),
    ("", "Backup and recovery", "backup snapshot hashkv recover"),
    ("", "Moving from etcd", "migrate convert make-mirror"),
    ("", "This program", "completion version options help"),
    ("backup", "Back up", "save archive"),
    ("backup", "Check", "list verify drill"),
    ("backup", "Restore", "restore fetch"),
    ("backup", "Manage the store", "prune delete delete-history declare require-encryption"),
    ("migrate", "Switch to Kvorum", "check follow switch status finish"),
    ("migrate", "Single steps of a switch", "forward promote mirror unlock"),
    ("migrate", "Go back or fail over", "return emergency-return failover"),
];

const EXAMPLES: &str = "
# Check the health of a cluster
status --endpoints m1:2379,m2:2379,m3:2379
# Back up to a directory
backup save --store ./backups --name before-upgrade
# Review a plan that returns /app/ to its state of ten minutes ago
undo /app/ --to-time 10m

# Follow a rolling restart
status --watch
# Watch the load
top
# Find what takes the space under /registry/
top --once --prefix /registry/ --depth 1

# List the versions of a key
history /app/config
# Print its value of ten minutes ago
history /app/config --at-time 10m
# Find the recent deletions
diff /app/
# Show the changes of the last ten minutes
diff /app/ --from-time 10m
# Show a plan that brings back only the deleted keys
undo /app/ --to-revision 812 --only-deleted --dry-run

# See what you can restore
backup list --store ./backups
# Restore one backup into a new cluster
backup restore before-upgrade --replace --store ./backups --endpoints new1:2379
# Restore the state of ten minutes ago from an archive
backup restore --copy --store s3://backups/db --to-time 10m --endpoints new1:2379
# Back up to S3, and keep a week of backups
backup save --store s3://backups/db --schedule nightly --keep-within 7d
# Upload every change until you stop the command
backup archive --store s3://backups/db --schedule nightly
# Check one backup
backup verify before-upgrade --store ./backups
# Test that a backup of the last 26 hours can be restored
backup drill --store s3://backups/db --schedule nightly --max-age 26h
# Download a backup as a snapshot file
backup fetch before-upgrade --store ./backups --output snapshot.db
# See what keeping only seven backups would delete
backup prune --store s3://backups/db --schedule nightly --keep-last 7 --dry-run
# Delete a backup that you no longer need
backup delete before-upgrade --store ./backups
# See what would be deleted; backup list shows the ID
backup delete-history 3f9a1c07d2b64e58 --store s3://backups/db --dry-run
# Mark the backups of a staging cluster as those of a copy
backup declare 3f9a1c07d2b64e58 --store s3://backups/db --copy
# Refuse unencrypted backups from now on
backup require-encryption --store s3://backups/db
# Print the hash of a snapshot file
hashkv snapshot.db

# Look for problems before you switch
migrate check --source-endpoints etcd1:2379 --endpoints new1:2379
# Copy the data and keep it current; leave this command running
migrate follow --source-endpoints etcd1:2379 --endpoints new1:2379
# Switch to Kvorum while migrate follow runs
migrate switch --source-endpoints etcd1:2379 --endpoints new1:2379
# See how far the copy is behind etcd
migrate status --config-file move.yaml
# Let clients use Kvorum's endpoints while etcd is still the primary
migrate forward --config-file move.yaml
# Make Kvorum writable after you have stopped etcd's writers
migrate promote --config-file move.yaml --fence
# Keep etcd current after you have blocked all applications from it
migrate mirror --config-file move.yaml --clients-cut-off
# Unlock etcd after an interrupted promotion
migrate unlock --config-file move.yaml
# Go back to etcd
migrate return --config-file move.yaml
# See what you would lose by going back without the Kvorum cluster
migrate emergency-return --config-file move.yaml
# Stay on Kvorum for good
migrate finish --config-file move.yaml
# See what a failover would lose
migrate failover --config-file move.yaml

# Check the etcd member on this host
convert check --data-dir /var/lib/etcd --endpoints m1:2379,m2:2379,m3:2379
# Check that a stopped member can return to etcd
convert undo --data-dir /var/lib/etcd --dry-run

# Limit the keys of the role orders to 2 GiB, and their history to 4 GiB
tenant set orders --prefix /orders/ --quota 2Gi --history-quota 4Gi
# See how much of its quota a tenant uses
tenant get orders
# Compare all tenants
tenant list
# Print the limits as commands, to set them again after the restore of a snapshot
tenant list --commands
# End the leases that a tenant has leaked
tenant leases orders --revoke
# Lift a tenant's limits
tenant remove orders

# Check two stopped members, the second with its own WAL directory
recover inspect /data/m1 /data/m2=/wal/m2
# Plan a recovery from the only survivor of three members
recover plan /data/m1 --lost 91bc3c398fb3c146,fd422379fda50e48
# Apply it; replace PLAN with the ID that recover plan printed
recover apply /data/m1 --lost 91bc3c398fb3c146,fd422379fda50e48 --plan PLAN

# Serve the token db for a cluster of three members
discovery serve --listen 10.0.0.9:8087 --token db=3

# Write to a test cluster from 100 clients
bench put --clients 100 --conns 10 --total 100000 --val-size 1Ki
# Read one key from 100 clients
bench range /app/config --clients 100 --conns 10
";
