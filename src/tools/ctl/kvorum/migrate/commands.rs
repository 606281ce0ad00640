//! The `migrate` commands and their flags.

use clap::Arg;

use crate::base::command::{Command, group, online};
use crate::base::flags::{duration, int, list, path, switch, text, yes};
use crate::kvorum::migrate::{self, guide, switch as steps};

const SOURCE: &str = "<--source-endpoints=<LIST>|--config-file=<PATH>>";
const SOURCE_CUT_OFF: &str = "<--source-endpoints=<LIST>|--config-file=<PATH>> --clients-cut-off";

pub(crate) fn command() -> Command {
    let follow = online("follow", "Copies a running etcd and follows it until promotion", migrate::follow)
        .flags(source_flags())
        .flags(transfer_flags())
        .flags([
            text("status-listen", "", "IP address and port that serve the status as JSON at /status"),
            switch("restart", "Discard the data copied so far, even if it came from another source"),
            switch(
                "allow-reads",
                "Serve reads before promotion even if the source is protected, without its permissions",
            ),
            switch("standby", "Also copy users, roles and lease TTLs, so that the target can fail over"),
        ]);
    let status = online("status", "Shows the phase, and the lag if a source is given", migrate::status)
        .flags(source_flags());
    let promote = online("promote", "Verifies the copy and makes it writable", migrate::promote)
        .details(
            "Say what becomes of the source: --fence locks it, and --accept=WritableSource leaves it writable. A target \
             that forwards always locks it. If the promotion is refused, the target keeps following.",
        )
        .flags(step_flags())
        .flags([
            duration(
                "quiet-period",
                1,
                "How long the source must stay without direct writes after the final snapshot",
            ),
            switch("fence", "Lock the source with a CORRUPT alarm, so that its writers need not stop"),
            duration("timeout", 5, "With --fence: abort if the source is locked for longer without a promotion"),
        ]);
    let steps = [promote].into_iter().chain(switch_commands()).map(Command::exact);
    let commands = guided_commands().into_iter().chain([follow.exact(), status]).chain(steps);
    let commands = commands.map(|command| match command.name {
        "status" | "failover" => command,
        "mirror" => Command { synopsis: SOURCE_CUT_OFF, ..command },
        _ => Command { synopsis: SOURCE, ..command },
    });
    group("migrate", "Migrates a running etcd cluster to Kvorum", commands).details(
        "--endpoints and the other global options address the new Kvorum cluster. The --source- options address \
         etcd. --config-file can hold both.\n\n\
         check, status and follow only read etcd, and so does promote with --accept=WritableSource. The other commands can \
         lock etcd or write to it. After the switch, a running follow copies new writes back to etcd.",
    )
}

fn guided_commands() -> [Command; 2] {
    let check = online("check", "Reports what would go wrong in a switch, and changes nothing", guide::check)
        .flags([
            duration("quiet-period", 5, "How long to look for direct writes"),
            switch("report-only", "Succeed despite findings, and shorten them to fit a termination message"),
        ]);
    let guided = online("switch", "Checks, copies, forwards, switches and keeps a way back", guide::switch)
        .details("It asks before it locks or unlocks the source. After an interruption, run it again.")
        .flags([
            duration("quiet-period", 10, "How long no client may use the source directly before the switch"),
            duration("timeout", 5, "Abort the switch if the source is locked for longer without a promotion"),
            yes("Switch without asking, once all clients have moved"),
            switch("clients-cut-off", "Confirm that no client can reach the source after the switch"),
        ]);
    [check, guided].map(|command| command.flags(step_flags()).exact())
}

fn switch_commands() -> [Command; 7] {
    let forward = online("forward", "Makes the target pass client requests to the source", steps::forward)
        .details("Every member of the target needs --kvorum-source-endpoints.")
        .flags([
            switch("require-auth", "Refuse unless the source has auth enabled"),
            switch("stop", "Stop forwarding; the target refuses clients again"),
        ]);
    let unlock =
        online("unlock", "Aborts an unfinished promotion and unlocks the source", steps::unlock).flags([
            text("force-fence", "", "Disarm the fence with this ID even though the target may be promoted"),
        ]);
    let mirror = online("mirror", "Keeps the source current after the switch, as a way back", steps::mirror)
        .details("The follower must be running.")
        .flags([
            switch("clients-cut-off", "Confirm that no client can reach the source any more"),
            duration("wait", 60, "How long to wait for the follower to unlock the source"),
        ]);
    let back = online("return", "Makes the source the primary again; the target forwards to it", steps::back)
        .details("The follower must be running.")
        .flags([
            duration("timeout", 5, "Abort if writes are held for longer"),
            duration("wait", 300, "How long the follower may take to verify the source and catch up"),
            switch("discard-auth-changes", "Return even if users or roles have changed since the switch"),
        ]);
    let emergency = online(
        "emergency-return",
        "Makes the source the primary while the target is lost",
        steps::emergency_return,
    )
    .details("It needs only the source. Without --target-stopped, it only states the possible loss.")
    .flags([
        switch(
            "target-stopped",
            "Confirm that the target is stopped or cut off, and that all clients will restart",
        ),
        switch(
            "target-deleted",
            "Confirm also that the target will never serve again, which is needed after finish",
        ),
    ]);
    let finish = online("finish", "Ends the way back and leaves the source locked", steps::finish)
        .details("After a failover, it locks the old primary and reports the lost revisions.")
        .flags([switch("reclaim", "Undo an emergency return, and lose the source's writes since then")]);
    let failover = online("failover", "Promotes the target while its source is lost", steps::failover)
        .details("Without --accept-loss-after, it only states the possible loss.")
        .flags([
            int("accept-loss-after", 0, "Confirm the loss of all writes after this revision of the target"),
            int("bump-revision", 1_000_000_000, "Revisions to skip, so that watchers list again"),
            switch("without-auth", "Promote even if the source's users and roles were never copied"),
        ]);
    [forward, unlock, mirror, back, emergency, finish, failover].map(|command| command.flags(step_flags()))
}

fn step_flags() -> impl Iterator<Item = Arg> {
    let start_before = text("start-before", "", "Refuse to start after this time (RFC 3339)");
    source_flags().into_iter().chain(transfer_flags()).chain([start_before])
}

fn source_flags() -> [Arg; 8] {
    [
        path("config-file", "", "YAML file with the connection flags of both clusters as keys"),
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

fn transfer_flags() -> [Arg; 3] {
    [
        list("accept", "", "Names of findings of migrate check that must not stop the command"),
        path(
            "scratch-dir",
            "",
            "Directory with space for one snapshot of the source (default: $TMPDIR or /tmp)",
        ),
        path("result-file", "", "File that receives the result or the failure as JSON"),
    ]
}
