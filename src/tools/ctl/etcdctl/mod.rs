//! The commands and flags of etcdctl. Their output and exit codes stay as etcdctl has them.

mod alarm;
mod auth;
mod check;
mod child;
mod concurrency;
mod downgrade;
mod endpoint;
mod events;
pub(crate) mod kv;
mod lease;
mod member;
mod member_arg;
mod mirror;
mod txn;
mod watch;

use clap::Arg;

use self::auth::{role, user};
use self::concurrency::{elect, lock};
use crate::base::command::{Command, group, online};
use crate::base::flags::{boolean, int, list, switch, text, uint};
use crate::base::options::flags_of;
use crate::base::security::Destination;

fn get_flags() -> Vec<Arg> {
    vec![
        text("consistency", "l", "Linearizable (l) or serializable (s)"),
        switch("count-only", "Print only the key count; needs --write-out=fields"),
        switch("from-key", "All keys greater than or equal to the given key, in byte order"),
        switch("keys-only", "Keys without values"),
        int("limit", 0, "Maximum number of results"),
        int("max-create-rev", 0, "Maximum create revision"),
        int("max-mod-rev", 0, "Maximum modification revision"),
        int("min-create-rev", 0, "Minimum create revision"),
        int("min-mod-rev", 0, "Minimum modification revision"),
        text("order", "", "ASCEND (default) or DESCEND"),
        switch("prefix", "All keys with the given prefix"),
        switch("print-value-only", "Values without keys; needs --write-out=simple"),
        int("rev", 0, "Read at this revision"),
        text("sort-by", "", "CREATE, KEY, MODIFY, VALUE or VERSION"),
        switch("stream", "Stream the response in chunks (RangeStream)"),
    ]
}

fn put_flags() -> Vec<Arg> {
    vec![
        switch("ignore-lease", "Keep the key's lease"),
        switch("ignore-value", "Keep the key's value"),
        text("lease", "0", "Lease (hexadecimal) to attach to the key"),
        switch("prev-kv", "Also print the previous key-value pair"),
    ]
}

fn delete_flags() -> Vec<Arg> {
    vec![
        switch("from-key", "All keys greater than or equal to the given key, in byte order"),
        switch("prefix", "All keys with the given prefix"),
        switch("prev-kv", "Also print the deleted keys"),
        switch("range", "Confirm that the two arguments are a range, and not two keys"),
    ]
}

fn watch_flags() -> Vec<Arg> {
    vec![
        switch("interactive", "Read watch requests from standard input").short('i'),
        switch("prefix", "All keys with the given prefix"),
        switch("prev-kv", "Also print the previous key-value pair"),
        switch("progress-notify", "Also print progress notifications"),
        int("rev", 0, "Start with the events of this revision"),
    ]
}

pub(crate) fn key_value() -> Vec<Command> {
    let lease = [
        online("grant <TTL>", "Creates a lease with a TTL in seconds", lease::grant),
        online("revoke <LEASE_ID>", "Revokes a lease and deletes its keys", lease::revoke),
        online("timetolive <LEASE_ID>", "Prints the remaining TTL of a lease", lease::time_to_live)
            .flags([switch("keys", "Also print the attached keys")]),
        online("list", "Lists all leases", lease::list),
        online("keep-alive <LEASE_ID>", "Renews a lease until interrupted", lease::keep_alive)
            .flags([switch("once", "Renew once and exit")]),
    ];
    vec![
        online("get <KEY> [RANGE_END]", "Gets a key or a range of keys", kv::get).flags(get_flags()),
        online("put <KEY> [VALUE]", "Puts a key", kv::put).flags(put_flags()).details(
            "If the value is omitted, it is read from standard input.\n\
             A value that begins with '-' goes after '--': put KEY -- VALUE",
        ),
        online("del <KEY> [RANGE_END]", "Deletes a key or a range of keys", kv::delete).flags(delete_flags()),
        online("txn", "Runs requests in one transaction", txn::run)
            .flags([switch("interactive", "Prompt for each part of the transaction").short('i')])
            .details(
                "Reads comparisons, success requests and failure requests from standard input.\n\
                 End each section with an empty line.\n\n\
                 mod(\"key1\") > \"0\"\n\n\
                 put key1 \"overwritten\"\n\n\
                 put key1 \"created\"",
            ),
        online("watch [KEY] [RANGE_END] [-- COMMAND...]", "Watches keys for changes", watch::run)
            .flags(watch_flags()),
        online("compaction <REVISION>", "Compacts the history before a revision", kv::compact)
            .flags([switch("physical", "Wait until old revisions are physically removed")]),
        group("lease", "Grants, renews and revokes leases", lease),
    ]
}

pub(crate) fn hash_revision() -> Arg {
    int("rev", 0, "Hash up to this revision (0: the latest)")
}

pub(crate) fn maintenance() -> Vec<Command> {
    let cluster = [switch("cluster", "All endpoints of the cluster's member list")];
    let member = [
        online("add <NAME>", "Adds a member to the cluster", member::add).flags([
            switch("learner", "Add the member as a non-voting learner"),
            text("peer-urls", "", "Peer URLs of the new member, separated by commas"),
        ]),
        online("remove <ID|NAME>", "Removes a member from the cluster", member::remove),
        online("update <ID|NAME>", "Changes the peer URLs of a member", member::update).flags([text(
            "peer-urls",
            "",
            "New peer URLs of the member, separated by commas",
        )]),
        online("list", "Lists the members of the cluster", member::list)
            .flags([text("consistency", "l", "Linearizable (l) or serializable (s)")])
            .details("Columns: ID, status, name, peer addresses, client addresses, is learner."),
        online("promote <ID|NAME>", "Promotes a learner to a voting member", member::promote),
    ];
    let endpoint = [
        online("health", "Checks the health of each endpoint", endpoint::health),
        online("status", "Prints the status of each endpoint", endpoint::status).details(
            "Columns: endpoint, ID, version, storage version, size, size in use, percentage not in use,\n\
             quota, is leader, is learner, Raft term, Raft index, applied index, errors, downgrade target,\n\
             downgrade enabled.",
        ),
        online("hashkv", "Prints the key-value hash of each endpoint", endpoint::hash_kv)
            .flags([hash_revision()]),
    ];
    let alarm = [
        online("disarm", "Disarms all alarms", alarm::disarm).flags([list(
            "force-fence",
            "",
            "Also disarm the fence of a switch that has this ID",
        )]),
        online("list", "Lists all alarms", alarm::list),
    ];
    let downgrade = [
        online("validate <VERSION>", "Checks whether a downgrade is possible", downgrade::validate),
        online("enable <VERSION>", "Starts a downgrade", downgrade::enable),
        online("cancel", "Cancels the downgrade in progress", downgrade::cancel),
    ];
    vec![
        group("member", "Lists, adds, removes, changes and promotes members", member),
        group("endpoint", "Prints the health, status or hash of endpoints", endpoint).flags(cluster.clone()),
        group("alarm", "Lists and disarms alarms", alarm),
        online("defrag", "Defragments storage", endpoint::defragment).flags(cluster),
        online("move-leader <ID|NAME>", "Transfers leadership to another member", endpoint::move_leader),
        group("downgrade", "Prepares an etcd cluster for an older version", downgrade),
    ]
}

pub(crate) fn concurrency() -> Vec<Command> {
    vec![
        online("lock <NAME> [-- COMMAND...]", "Acquires a named lock", lock::run)
            .flags([int("ttl", 10, "TTL of the lock's lease in seconds")])
            .details(
                "Holds the lock until interrupted, or until the command exits.\n\
                 The command gets ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment.",
            ),
        online("elect <NAME> [PROPOSAL]", "Campaigns in an election or observes it", elect::run)
            .flags([switch("listen", "Print each leader instead of campaigning").short('l')]),
    ]
}

pub(crate) fn authentication() -> Vec<Command> {
    let interactive =
        || boolean("interactive", true, "Prompt for the password; if false, read it from standard input");
    let range = [
        switch("prefix", "All keys with the given prefix"),
        switch("from-key", "All keys greater than or equal to the given key, in byte order"),
    ];
    let auth = [
        online("enable", "Enables authentication; the root user must exist", auth::enable),
        online("disable", "Disables authentication", auth::disable),
        online("status", "Prints whether authentication is enabled", auth::status),
    ];
    let user = [
        online("add <USER[:PASSWORD]>", "Adds a user", user::add).flags([
            interactive(),
            text("new-user-password", "", "Password of the new user"),
            switch("no-password", "Create a user who authenticates only with a client certificate"),
        ]),
        online("delete <USER>", "Deletes a user", user::delete),
        online("get <USER>", "Prints the roles of a user", user::get)
            .flags([switch("detail", "Also print the permissions of each role")]),
        online("list", "Lists all users", user::list),
        online("passwd <USER>", "Changes the password of a user", user::change_password)
            .flags([interactive()]),
        online("grant-role <USER> <ROLE>", "Grants a role to a user", user::grant_role),
        online("revoke-role <USER> <ROLE>", "Revokes a role from a user", user::revoke_role),
    ];
    let role = [
        online("add <ROLE>", "Adds a role", role::add),
        online("delete <ROLE>", "Deletes a role", role::delete),
        online("get <ROLE>", "Prints the permissions of a role", role::get),
        online("list", "Lists all roles", role::list),
        online(
            "grant-permission <ROLE> <read|write|readwrite> <KEY> [RANGE_END]",
            "Grants a role access to keys",
            role::grant_permission,
        )
        .flags(range.clone()),
        online(
            "revoke-permission <ROLE> <KEY> [RANGE_END]",
            "Revokes a permission from a role",
            role::revoke_permission,
        )
        .flags(range),
    ];
    vec![
        group("auth", "Enables and disables authentication", auth),
        group("user", "Manages users", user),
        group("role", "Manages roles", role),
    ]
}

pub(crate) fn utility() -> Vec<Command> {
    let check_flags = |prefix| {
        [
            text("load", "s", "Workload: s (small), m (medium), l (large) or xl (xLarge)"),
            text("prefix", prefix, "Prefix of the test keys, which must be unused"),
            switch("auto-compact", "Compact the history of all keys afterwards"),
            switch("auto-defrag", "Defragment the endpoints afterwards"),
        ]
    };
    let check = [
        online("perf", "Checks write throughput and latency for 60 seconds", check::perf)
            .flags(check_flags("/etcdctl-check-perf/")),
        online("datascale", "Measures the memory that keys use on the first endpoint", check::data_scale)
            .flags(check_flags("/etcdctl-check-datascale/")),
    ];
    vec![
        group("check", "Checks performance and memory use", check),
        online("make-mirror <DESTINATION>", "Mirrors keys to another cluster", mirror::run)
            .flags([
                text("prefix", "", "Mirror only the keys with this prefix"),
                int("rev", 0, "Skip the initial copy and start with the changes of this revision"),
                uint("max-txn-ops", 128, "Maximum number of operations per transaction (0: no limit)"),
                text("dest-prefix", "", "Replace --prefix with this prefix in the destination"),
                switch("no-dest-prefix", "Remove --prefix from the keys in the destination"),
            ])
            .flags(flags_of::<Destination>()),
    ]
}
