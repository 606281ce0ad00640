//! The `migrate` commands and their flags.

use clap::Arg;

use super::flags::{duration, list, path, switch, text};
use super::{Command, group, online};
use crate::migrate;

pub(super) fn command() -> Command {
    let follow = online("follow", "Copies a running etcd and follows it until promotion", migrate::follow)
        .flags(source_flags())
        .flags(transfer_flags())
        .flags([
            text("status-listen", "", "IP address and port that serve the status as JSON at /status"),
            switch("restart", "Discard the data copied so far, even if it came from another source"),
            switch(
                "allow-reads",
                "Serve reads before promotion even if the source has auth enabled, without its permissions",
            ),
        ]);
    let status = online("status", "Shows the phase, and the lag if a source is given", migrate::status)
        .flags(source_flags());
    let promote = online("promote", "Verifies the copy and makes it writable", migrate::promote)
        .details(
            "Stop all writers of the source first. If the promotion is refused, the target keeps following.",
        )
        .flags(source_flags())
        .flags(transfer_flags())
        .flags([
            duration(
                "quiet-period",
                1,
                "How long the source must stay without writes after the final snapshot",
            ),
            text("start-before", "", "Refuse to start after this time (RFC 3339)"),
        ]);
    group("migrate", "Migrates a running etcd cluster to Kvorum", [follow, status, promote]).details(
        "--endpoints and the other global options address the new Kvorum cluster. The --source- options address \
         etcd, which is only read.",
    )
}

fn source_flags() -> [Arg; 7] {
    [
        list("source-endpoints", "", "Client URLs of the etcd cluster"),
        path("source-cacert", "", "CA bundle that verifies the source's certificates"),
        path("source-cert", "", "Client certificate for the source"),
        path("source-key", "", "Key of the client certificate"),
        text(
            "source-server-name",
            "",
            "Name that the source's certificates must have (default: the endpoint's host)",
        ),
        text("source-user", "", "User with the root role at the source (default: $KVORUM_SOURCE_USER)"),
        path(
            "source-password-file",
            "",
            "File with that user's password (default: the value of $KVORUM_SOURCE_PASSWORD)",
        ),
    ]
}

fn transfer_flags() -> [Arg; 2] {
    [
        path(
            "scratch-dir",
            "",
            "Directory with space for one snapshot of the source (default: $TMPDIR or /tmp)",
        ),
        path("result-file", "", "File that receives the result or the failure as JSON"),
    ]
}
