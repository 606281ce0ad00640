//! The `backup` commands and their flags.

use clap::Arg;

use crate::base::command::{Command, group, online};
use crate::base::flags::{accept, duration, int, path, repeated, revision, switch, text};
use crate::kvorum::backup;

const RESTORE_RISKS: &str = "OldAccess: use the restored point's users and roles. LostAccessChanges: go on without \
    their last changes. OpenAccess: leave authentication disabled. LostLimits: go on without tenant limits";

pub(crate) fn command() -> Command {
    let dry_run = || switch("dry-run", "Only show what would be deleted");
    let name = || text("backup", "", "Same as the argument NAME").value_name("NAME");
    let subcommands = [
        online("save --store=<STORE>", "Uploads and verifies a compressed snapshot", backup::save)
            .flags([
                text("name", "", "Name of the backup (default: the time and a random suffix)"),
                text(
                    "id",
                    "",
                    "Request ID. Repeating a save with the same name and ID returns the first result",
                ),
                text("schedule", "", "Schedule that owns the backup. A backup without one is never pruned"),
                switch("adopt", "Verify and return the existing backup of this --name, and take none"),
            ])
            .flags(retention_flags())
            .flags(encryption_flags()),
        online("list --store=<STORE>", "Lists the backups, recoverable windows and histories", backup::list)
            .flags(scope_flags()),
        online("verify [NAME] --store=<STORE>", "Checks all data that a restore would read", backup::verify).flags([name(), accept(RESTORE_RISKS)])
            .flags(scope_flags())
            .flags(target_flags()),
        online("fetch [NAME] --store=<STORE> --output=<PATH>", "Downloads a backup as an etcd snapshot (default: the newest)", backup::fetch)
            .flags([name(), path("output", "", "File to write"), accept("OldAccess: write a snapshot whose users and roles have changed since")])
            .flags(scope_flags()),
        online("prune --store=<STORE> --schedule=<NAME> <--keep-last=<INT>|--keep-within=<DURATION>>", "Deletes a schedule's old backups and archive segments", backup::prune)
            .flags([
                text("schedule", "", "Schedule to prune"),
                text("history", "", "History to prune (default: the one that the schedule wrote last)"),
                dry_run(),
            ])
            .flags(retention_flags())
            .exact(),
        online("delete <NAME> --store=<STORE>", "Deletes one backup", backup::delete)
            .flags([name(), dry_run(), switch("force", "Delete it even if recoverable points are lost")])
            .details(
                "Refuses if an archive needs the backup as its base, or if it is the newest or the last restorable \
                 point of its history. It first downloads and checks the backups that take over.",
            )
            .exact(),
        online(
            "delete-history <ID> --store=<STORE>",
            "Deletes all backups and archive segments of a history",
            backup::delete_history,
        )
        .flags([
            dry_run(),
            accept("OnlyHistory: leave the store without a backup. ActiveHistory: delete a history that is still being written"),
        ])
        .exact(),
        online("require-encryption --store=<STORE>", "Makes save and archive refuse to store plaintext", backup::require_encryption)
            .flags([switch("off", "Allow plaintext again")])
            .exact(),
        online("declare <ID> --store=<STORE> <--replace|--copy>", "Declares a history a replacement or a copy of the one that it came from", backup::declare)
            .flags(role_flags())
            .exact(),
        online("archive --store=<STORE> --schedule=<NAME>", "Archives changes continuously for point-in-time recovery", backup::archive).flags(
            [
                text("schedule", "", "Schedule that owns the archive and its base backups"),
                duration("flush-interval", 5, "Time between uploads, from 100ms to 1h"),
                text("status-listen", "", "IP address and port on which to serve /status"),
            ],
        ).flags(encryption_flags()),
        online("restore [NAME] <--store=<STORE>|--snapshot=<PATH>>", "Restores into a new cluster that runs with --kvorum-standby", backup::restore)
            .flags([
                name().help("Same as the argument NAME (default: the latest recoverable point)"),
                path(
                    "snapshot",
                    "",
                    "Any etcd snapshot, plain, zstd, gzip, zip or age: a path in --store, or else a file",
                ),
                switch("skip-hash-check", "Accept a --snapshot without a valid checksum"),
                int(
                    "bump-revision",
                    0,
                    "Raise the revision by this much and compact, so that watchers relist; 0 keeps the history \
                     (default: at least 1000000000, and beyond earlier restores by the clock)",
                )
                .hide_default_value(true),
                revision("above-revision", "Also apply the bump to this revision, the highest that clients have seen"),
                switch("lower-revisions", "Renumber revisions of more than 14 digits, which a restore by Kvorum 0.4 gave"),
                accept(RESTORE_RISKS),
                switch("clients-will-restart", "Confirm --lower-revisions: fencing tokens fall, and all clients must restart"),
            ])
            .flags(scope_flags())
            .flags(target_flags())
            .flags(role_flags())
            .exact(),
        online("drill --store=<STORE>", "Restores into a throwaway member and compares it with the cluster", backup::drill)
            .flags([
                text("schedule", "", "Consider only the backups and archive of this schedule"),
                duration(
                    "archive-wait",
                    60,
                    "How long the archive may take to reach the cluster's current revision",
                ),
                duration(
                    "max-age",
                    0,
                    "Without an archive: accept a latest point of up to this age, such as 26h",
                )
                .hide_default_value(true),
                int(
                    "min-revision",
                    0,
                    "Without an archive: accept a latest point with at least this revision",
                ),
                switch("skip-archive-check", "Read only the archive segments that the latest point needs"),
                path(
                    "server-binary",
                    "",
                    "The kvorum program (default: the one beside this program, or in $PATH)",
                ),
            ]),
    ];
    group("backup", "Backs up to and restores from object storage", subcommands).flags(store_flags()).details(
        "Credentials come from the environment:\n  \
         s3://  AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY\n  \
         gs://  GOOGLE_SERVICE_ACCOUNT_KEY or GOOGLE_APPLICATION_CREDENTIALS\n  \
         az://  AZURE_STORAGE_ACCOUNT_NAME, with AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN",
    )
}

pub(crate) fn store_flags() -> Vec<Arg> {
    vec![
        text(
            "store",
            "",
            "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a directory such as ./backups \
             (default: $ETCDCTL_STORE)",
        )
        .value_name("STORE"),
        text("store-endpoint", "", "URL of the storage service (default: the provider's)"),
        path("store-cacert", "", "Additional CAs for the storage service, or its self-signed certificate"),
        text("store-region", "", "S3 region (default: $AWS_REGION or us-east-1)"),
        switch("store-virtual-hosted", "Put the S3 bucket in the host name instead of the path"),
        text("store-account", "", "Azure storage account (default: $AZURE_STORAGE_ACCOUNT_NAME)"),
        switch("store-workload-identity", "Use the Pod's or machine's cloud identity if no keys are set"),
        duration(
            "store-timeout",
            30,
            "How long a request to the store may make no progress, and how long other failures are retried",
        ),
        text("sse", "", "S3 server-side encryption: AES256, aws:kms or aws:kms:dsse"),
        text("sse-kms-key-id", "", "KMS key for --sse=aws:kms or aws:kms:dsse"),
        repeated(
            "identity-file",
            "PATH",
            "File with private keys from age-keygen, to read encrypted data; can be repeated",
        )
        .value_hint(clap::ValueHint::FilePath),
        path("scratch-dir", "", "Directory for the uncompressed snapshot (default: $TMPDIR or /tmp)"),
        path("result-file", "", "Write the result or the failure to this file as JSON"),
    ]
}

fn encryption_flags() -> [Arg; 4] {
    [
        accept("Plaintext: store plaintext although the previous backup is encrypted"),
        repeated("encrypt-to", "RECIPIENT", "Encrypt to this age public key; can be repeated"),
        repeated("recipients-file", "PATH", "Encrypt to the public keys in this file; can be repeated")
            .value_hint(clap::ValueHint::FilePath),
        path(
            "digest-key-file",
            "",
            "Secret with which writers recognize the cluster in encrypted backups; restores do not need it \
             (default: ~/.local/state/kvorum/digest-key, created on first use)",
        ),
    ]
}

pub(crate) fn scope_flags() -> [Arg; 2] {
    [
        text("schedule", "", "Consider only the backups and archive of this schedule"),
        text("history", "", "Consider only this history, if the store has data of several clusters"),
    ]
}

fn role_flags() -> [Arg; 2] {
    [
        switch("replace", "The cluster replaces its source, so later restores choose its backups"),
        switch("copy", "The cluster is a copy, so later restores keep choosing its source's backups"),
    ]
}

fn retention_flags() -> [Arg; 2] {
    [
        int("keep-last", 0, "Prune the schedule, but keep this many backups"),
        duration(
            "keep-within",
            0,
            "Prune the schedule, but keep what restores this period, such as 7d or 6mo",
        )
        .hide_default_value(true),
    ]
}

fn target_flags() -> [Arg; 2] {
    [
        revision("to-revision", "Recover up to and including this revision"),
        text("to-time", "", "Recover up to this time, such as 10m (ago) or 2026-03-01T14:30:00Z"),
    ]
}
