//! The table of commands and flags, and finding one's way in it: names, unambiguous prefixes, suggestions.

use super::flags::{Flag, Kind, flag, lossy, takes_next_word};

/// One command, or a group of them.
#[derive(Debug)]
pub(super) struct Command {
    pub name: &'static str,
    pub group: Group,
    /// What follows the name on a usage line.
    pub synopsis: &'static str,
    pub short: &'static str,
    /// Said instead of `short` in the command's own help, when not empty.
    pub long: &'static str,
    pub flags: &'static [Flag],
    /// Flags of all commands below this one.
    pub shared_flags: &'static [Flag],
    pub verb: Verb,
}

/// Under which title a command is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    KeyValue,
    Maintenance,
    Concurrency,
    Authentication,
    Utility,
    /// Below another command.
    None,
}

/// What a command does.
#[derive(Clone, Copy, Debug)]
pub(super) enum Verb {
    Group(&'static [Command]),
    /// A command of etcdctl that comes with a later release of ours.
    Later,
    Help,
    Options,
    Version,
    Get,
    Put,
    Delete,
    Txn,
    Watch,
    Compact,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    MemberList,
    MemberPromote,
    EndpointHealth,
    EndpointStatus,
    EndpointHashKv,
    Defragment,
    MoveLeader,
    AlarmList,
    AlarmDisarm,
    BenchPut,
    BenchRange,
    BenchVersusEtcd,
    DiscoveryServe,
    RecoverInspect,
    RecoverPlan,
    RecoverApply,
}

impl Group {
    pub(super) const ALL: [(Group, &'static str); 5] = [
        (Group::KeyValue, "Key-value commands"),
        (Group::Maintenance, "Cluster maintenance commands"),
        (Group::Concurrency, "Concurrency commands"),
        (Group::Authentication, "Authentication commands"),
        (Group::Utility, "Utility commands"),
    ];
}

/// Flags of every command; each has a variable `ETCDCTL_NAME`.
pub(super) static GLOBAL_FLAGS: &[Flag] = &[
    flag(
        "auth-jwt-token",
        Kind::Text,
        "",
        "JWT token to authenticate with (instead of --user and --password)",
    ),
    flag("cacert", Kind::Text, "", "CA bundle that server certificates are verified against"),
    flag("cert", Kind::Text, "", "client certificate file"),
    flag("command-timeout", Kind::Duration, "5s", "timeout for short commands, excluding the dial timeout"),
    flag("debug", Kind::Bool, "", "show every flag's value on standard error"),
    flag("dial-timeout", Kind::Duration, "2s", "timeout for connecting"),
    Flag {
        name: "discovery-srv",
        short: Some('d'),
        kind: Kind::Text,
        default: "",
        usage: "domain to query for SRV records of the endpoints",
    },
    flag("discovery-srv-name", Kind::Text, "", "service name suffix for SRV discovery"),
    flag("endpoints", Kind::List, "127.0.0.1:2379", "gRPC endpoints"),
    flag("hex", Kind::Bool, "", "print byte strings as hexadecimal numbers"),
    flag("insecure-discovery", Kind::Bool, "true", "accept SRV records of plain-text endpoints"),
    flag("insecure-skip-tls-verify", Kind::Bool, "", "do not verify server certificates (for tests only)"),
    flag("insecure-transport", Kind::Bool, "true", "disable transport security"),
    flag("keepalive-time", Kind::Duration, "2s", "time between keepalive pings; at least 10s is used"),
    flag("keepalive-timeout", Kind::Duration, "6s", "timeout for a keepalive response"),
    flag("key", Kind::Text, "", "client key file"),
    flag("max-recv-bytes", Kind::Int, "0", "maximum response size in bytes (0: no limit)"),
    flag("max-request-bytes", Kind::Int, "0", "maximum request size in bytes (0: 2 MiB)"),
    flag("name-servers", Kind::Text, "", "DNS servers, IP or IP:PORT,... (default: system resolver)"),
    flag("password", Kind::Text, "", "password to authenticate with"),
    flag("user", Kind::Text, "", "NAME or NAME:PASSWORD to authenticate with"),
    Flag {
        name: "write-out",
        short: Some('w'),
        kind: Kind::Text,
        default: "simple",
        usage: "output format: fields, json, protobuf, simple or table",
    },
];

pub(super) static GET_FLAGS: &[Flag] = &[
    flag("consistency", Kind::Text, "l", "linearizable (l) or serializable (s)"),
    flag("count-only", Kind::Bool, "", "print only the key count; needs --write-out=fields"),
    flag("from-key", Kind::Bool, "", "all keys greater than or equal to the given key, in byte order"),
    flag("keys-only", Kind::Bool, "", "keys without values"),
    flag("limit", Kind::Int, "0", "maximum number of results"),
    flag("max-create-rev", Kind::Int, "0", "maximum create revision"),
    flag("max-mod-rev", Kind::Int, "0", "maximum modification revision"),
    flag("min-create-rev", Kind::Int, "0", "minimum create revision"),
    flag("min-mod-rev", Kind::Int, "0", "minimum modification revision"),
    flag("order", Kind::Text, "", "ASCEND (default) or DESCEND"),
    flag("prefix", Kind::Bool, "", "all keys with the given prefix"),
    flag("print-value-only", Kind::Bool, "", "values without keys; needs --write-out=simple"),
    flag("rev", Kind::Int, "0", "read at this revision"),
    flag("sort-by", Kind::Text, "", "CREATE, KEY, MODIFY, VALUE or VERSION"),
    flag("stream", Kind::Bool, "", "stream the response in chunks (RangeStream)"),
];

pub(super) static PUT_FLAGS: &[Flag] = &[
    flag("ignore-lease", Kind::Bool, "", "keep the key's lease"),
    flag("ignore-value", Kind::Bool, "", "keep the key's value"),
    flag("lease", Kind::Text, "0", "lease (hexadecimal) to attach to the key"),
    flag("prev-kv", Kind::Bool, "", "also print the previous key-value pair"),
];

pub(super) static DELETE_FLAGS: &[Flag] = &[
    flag("from-key", Kind::Bool, "", "all keys greater than or equal to the given key, in byte order"),
    flag("prefix", Kind::Bool, "", "all keys with the given prefix"),
    flag("prev-kv", Kind::Bool, "", "also print the deleted keys"),
    flag("range", Kind::Bool, "", "delete a range without the 2-second safety delay"),
];

pub(super) static WATCH_FLAGS: &[Flag] = &[
    Flag {
        name: "interactive",
        short: Some('i'),
        kind: Kind::Bool,
        default: "",
        usage: "read watch requests from standard input",
    },
    flag("prefix", Kind::Bool, "", "all keys with the given prefix"),
    flag("prev-kv", Kind::Bool, "", "also print the previous key-value pair"),
    flag("progress-notify", Kind::Bool, "", "also print progress notifications"),
    flag("rev", Kind::Int, "0", "start with the events of this revision"),
];

static TXN_FLAGS: &[Flag] = &[Flag {
    name: "interactive",
    short: Some('i'),
    kind: Kind::Bool,
    default: "",
    usage: "prompt for each part of the transaction",
}];

static COMPACT_FLAGS: &[Flag] =
    &[flag("physical", Kind::Bool, "", "wait until old revisions are physically removed")];

static CONSISTENCY: &[Flag] = &[flag("consistency", Kind::Text, "l", "linearizable (l) or serializable (s)")];

static MEMBER_ADD_FLAGS: &[Flag] = &[
    flag("learner", Kind::Bool, "", "add the member as a non-voting learner"),
    flag("peer-urls", Kind::Text, "", "peer URLs of the new member, separated by commas"),
];

static MEMBER_UPDATE_FLAGS: &[Flag] =
    &[flag("peer-urls", Kind::Text, "", "new peer URLs of the member, separated by commas")];

static ENDPOINT_FLAGS: &[Flag] =
    &[flag("cluster", Kind::Bool, "", "all endpoints of the cluster's member list")];

static HASHKV_FLAGS: &[Flag] = &[flag("rev", Kind::Int, "0", "hash up to this revision (0: the latest)")];

/// What the load generator takes; the names are those of etcd's own benchmark tool.
static BENCH_FLAGS: &[Flag] = &[
    flag("conns", Kind::Int, "1", "connections"),
    flag("clients", Kind::Int, "1", "clients, each with one request in flight"),
    flag("rate", Kind::Int, "0", "maximum requests per second (0: no limit)"),
    flag("target-leader", Kind::Bool, "", "send everything to the leader"),
    flag(
        "server-pids",
        Kind::Text,
        "",
        "PIDs to measure CPU of (default: processes listening on the endpoint ports)",
    ),
    flag("json", Kind::Bool, "", "print results as JSON"),
];

static BENCH_PUT_FLAGS: &[Flag] = &[
    flag("total", Kind::Int, "10000", "total number of requests"),
    flag("key-size", Kind::Int, "8", "key size in bytes"),
    flag("val-size", Kind::Int, "8", "value size in bytes"),
    flag("key-space-size", Kind::Int, "1", "number of distinct keys"),
    flag("sequential-keys", Kind::Bool, "", "use sequential keys instead of random ones"),
];

static BENCH_RANGE_FLAGS: &[Flag] = &[
    flag("total", Kind::Int, "10000", "total number of requests"),
    flag("consistency", Kind::Text, "l", "linearizable (l) or serializable (s)"),
    flag("limit", Kind::Int, "0", "maximum number of results per request"),
    flag("keys-only", Kind::Bool, "", "keys without values"),
    flag("count-only", Kind::Bool, "", "return only the key count"),
];

static BENCH_VERSUS_FLAGS: &[Flag] = &[
    flag("etcd", Kind::Text, "etcd", "the etcd binary"),
    flag("kvorum", Kind::Text, "kvorum", "the kvorum binary"),
    flag(
        "out",
        Kind::Text,
        "",
        "Markdown file to write; only its 'generated: server' section if it has one (default: standard output)",
    ),
    flag("rounds", Kind::Int, "6", "number of measurement rounds"),
    flag("seconds", Kind::Int, "240", "total duration in seconds"),
];

static DISCOVERY_SERVE_FLAGS: &[Flag] = &[
    flag("listen", Kind::Text, "127.0.0.1:8087", "IP address and port to listen on"),
    flag("data-dir", Kind::Text, "kvorum.discovery", "directory for the registry data"),
    flag("token", Kind::List, "", "tokens to create at startup, TOKEN=SIZE,..."),
    flag(
        "advertise-url",
        Kind::Text,
        "",
        "base URL of new tokens, http or https (default: http:// and the request's Host header)",
    ),
];

static RECOVER_PLAN_FLAGS: &[Flag] = &[
    flag("lost", Kind::List, "", "hexadecimal IDs of members that are permanently lost"),
    flag("source", Kind::Text, "", "data directory to recover from (default: chosen automatically)"),
];

static RECOVER_APPLY_FLAGS: &[Flag] = &[
    flag("lost", Kind::List, "", "same value as for `recover plan`"),
    flag("source", Kind::Text, "", "same value as for `recover plan`"),
    flag("plan", Kind::Text, "", "ID of the plan to apply"),
    flag("no-copy", Kind::Bool, "", "do not back up the source directory first"),
];

const fn command(name: &'static str, synopsis: &'static str, short: &'static str, verb: Verb) -> Command {
    Command { name, group: Group::None, synopsis, short, long: "", flags: &[], shared_flags: &[], verb }
}

const fn later(name: &'static str, group: Group, short: &'static str) -> Command {
    Command { group, ..command(name, "", short, Verb::Later) }
}

static MEMBER: &[Command] = &[
    Command {
        flags: MEMBER_ADD_FLAGS,
        ..command("add", "<memberName> [options]", "Adds a member to the cluster", Verb::MemberAdd)
    },
    command("remove", "<memberID>", "Removes a member from the cluster", Verb::MemberRemove),
    Command {
        flags: MEMBER_UPDATE_FLAGS,
        ..command("update", "<memberID> [options]", "Changes the peer URLs of a member", Verb::MemberUpdate)
    },
    Command {
        flags: CONSISTENCY,
        long: "Lists the members: ID, status, name, peer addresses, client addresses, whether it is a learner.",
        ..command("list", "", "Lists the members of the cluster", Verb::MemberList)
    },
    command("promote", "<memberID>", "Promotes a learner to a voting member", Verb::MemberPromote),
];

static ALARM: &[Command] = &[
    command("disarm", "", "Disarms all alarms", Verb::AlarmDisarm),
    command("list", "", "Lists all alarms", Verb::AlarmList),
];

static ENDPOINT: &[Command] = &[
    command("health", "", "Checks the health of each endpoint", Verb::EndpointHealth),
    Command {
        long: "Prints for each endpoint: endpoint, ID, version, storage version, size, size in use, \
               percentage not in use, quota,\n\
               is leader, is learner, Raft term, Raft index, applied index, errors, downgrade target, \
               downgrade enabled.",
        ..command("status", "", "Prints the status of each endpoint", Verb::EndpointStatus)
    },
    Command {
        flags: HASHKV_FLAGS,
        ..command("hashkv", "", "Prints the key-value hash of each endpoint", Verb::EndpointHashKv)
    },
];

static BENCH: &[Command] = &[
    Command { flags: BENCH_PUT_FLAGS, ..command("put", "", "Benchmarks puts", Verb::BenchPut) },
    Command {
        flags: BENCH_RANGE_FLAGS,
        ..command("range", "<key> [range_end]", "Benchmarks reads of a key or range", Verb::BenchRange)
    },
    Command {
        flags: BENCH_VERSUS_FLAGS,
        ..command("versus-etcd", "", "Compares three-member Kvorum and etcd clusters", Verb::BenchVersusEtcd)
    },
];

static DISCOVERY: &[Command] = &[Command {
    flags: DISCOVERY_SERVE_FLAGS,
    long: "Runs an etcd v2 discovery service for bootstrapping clusters.\n\n\
           $ curl http://HOST:PORT/new?size=3\n\
           http://HOST:PORT/TOKEN\n\
           $ kvorum --discovery=http://HOST:PORT/TOKEN ...\n",
    ..command("serve", "[options]", "Runs a discovery service", Verb::DiscoveryServe)
}];

static RECOVER: &[Command] = &[
    command(
        "inspect",
        "<dir[=wal-dir]> ...",
        "Shows the log position of each data directory",
        Verb::RecoverInspect,
    ),
    Command {
        flags: RECOVER_PLAN_FLAGS,
        ..command(
            "plan",
            "[options] <dir[=wal-dir]> ...",
            "Shows the recovery source and what would be discarded",
            Verb::RecoverPlan,
        )
    },
    Command {
        flags: RECOVER_APPLY_FLAGS,
        ..command(
            "apply",
            "--plan=<plan> [options] <dir[=wal-dir]> ...",
            "Rebuilds a single-member cluster from the source directory",
            Verb::RecoverApply,
        )
    },
];

/// Every command, in etcdctl's order, then ours.
pub(super) static COMMANDS: &[Command] = &[
    Command {
        group: Group::KeyValue,
        flags: GET_FLAGS,
        ..command("get", "[options] <key> [range_end]", "Gets a key or a range of keys", Verb::Get)
    },
    Command {
        group: Group::KeyValue,
        flags: PUT_FLAGS,
        long: "Puts a key. If the value is omitted, it is read from standard input.\n\n\
               A value that begins with '-' goes after '--':\n\n\
               $ put <key> -- <value>",
        ..command("put", "[options] <key> <value> (or the value on standard input)", "Puts a key", Verb::Put)
    },
    Command {
        group: Group::KeyValue,
        flags: DELETE_FLAGS,
        ..command(
            "del",
            "[options] <key> [range_end]",
            "Deletes a key or a range of keys [key, range_end)",
            Verb::Delete,
        )
    },
    Command {
        group: Group::KeyValue,
        flags: TXN_FLAGS,
        long: "Reads one transaction from standard input: comparisons, success requests and failure \
               requests.\n\
               End each section with an empty line.\n\n\
               mod(\"key1\") > \"0\"\n\n\
               put key1 \"overwritten\"\n\n\
               put key1 \"created\"\n",
        ..command("txn", "[options]", "Runs requests in one transaction", Verb::Txn)
    },
    Command {
        group: Group::KeyValue,
        flags: COMPACT_FLAGS,
        ..command(
            "compaction",
            "[options] <revision>",
            "Compacts the history before a revision",
            Verb::Compact,
        )
    },
    Command {
        group: Group::Maintenance,
        long: "Alarm commands",
        ..command("alarm", "<subcommand>", "Lists and disarms alarms", Verb::Group(ALARM))
    },
    Command {
        group: Group::Maintenance,
        flags: ENDPOINT_FLAGS,
        ..command("defrag", "[options]", "Defragments storage", Verb::Defragment)
    },
    Command {
        group: Group::Maintenance,
        long: "Endpoint commands",
        shared_flags: ENDPOINT_FLAGS,
        ..command(
            "endpoint",
            "<subcommand>",
            "Prints the health, status or hash of endpoints",
            Verb::Group(ENDPOINT),
        )
    },
    Command {
        group: Group::Maintenance,
        ..command(
            "move-leader",
            "<transferee-member-id>",
            "Transfers leadership to another member",
            Verb::MoveLeader,
        )
    },
    Command {
        group: Group::KeyValue,
        flags: WATCH_FLAGS,
        ..command(
            "watch",
            "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
            "Watches keys for changes",
            Verb::Watch,
        )
    },
    Command { group: Group::Utility, ..command("version", "", "Prints versions", Verb::Version) },
    later("lease", Group::KeyValue, "Grants, renews and revokes leases"),
    Command {
        group: Group::Maintenance,
        long: "Membership commands",
        ..command(
            "member",
            "<subcommand>",
            "Lists, adds, removes, changes and promotes members",
            Verb::Group(MEMBER),
        )
    },
    later("snapshot", Group::Maintenance, "Saves the key space to a file"),
    later("make-mirror", Group::Utility, "Copies keys to another cluster as they change"),
    later("lock", Group::Concurrency, "Holds a named lock"),
    later("elect", Group::Concurrency, "Takes part in an election"),
    later("auth", Group::Authentication, "Turns authentication on and off"),
    later("user", Group::Authentication, "Manages users"),
    later("role", Group::Authentication, "Manages roles"),
    later("check", Group::Utility, "Checks cluster performance"),
    later("completion", Group::Utility, "Writes a completion script for a shell"),
    later("downgrade", Group::Maintenance, "Prepares a cluster for an older version"),
    Command {
        group: Group::Utility,
        ..command("options", "", "Lists the flags of all commands", Verb::Options)
    },
    Command { group: Group::Utility, ..command("help", "[command]", "Shows help for a command", Verb::Help) },
    Command {
        group: Group::Utility,
        long: "Load generators",
        shared_flags: BENCH_FLAGS,
        ..command("bench", "<subcommand>", "Benchmarks a cluster", Verb::Group(BENCH))
    },
    Command {
        group: Group::Utility,
        long: "Discovery service commands",
        ..command("discovery", "<subcommand>", "Runs discovery for cluster bootstrap", Verb::Group(DISCOVERY))
    },
    Command {
        group: Group::Utility,
        long: "Offline disaster recovery from the surviving data directories after quorum loss",
        ..command("recover", "<subcommand>", "Recovers a cluster after quorum loss", Verb::Group(RECOVER))
    },
];

/// The way to a command: it and the groups above it, outermost first.
pub(super) type Path = Vec<&'static Command>;

/// Where a line leads.
#[derive(Debug)]
pub(super) struct Found {
    /// Empty for the program itself.
    pub path: Path,
    /// The line without the names of `path`.
    pub line: Vec<Vec<u8>>,
}

/// All flags that apply below `path`.
pub(super) fn flags_of(path: &[&'static Command]) -> Vec<&'static Flag> {
    let own = path.last().map_or(&[][..], |command| command.flags);
    own.iter().chain(inherited_flags(path)).collect()
}

/// Flags that come from above the command itself: those that variables may set.
pub(super) fn inherited_flags(path: &[&'static Command]) -> impl Iterator<Item = &'static Flag> {
    path.iter().flat_map(|command| command.shared_flags).chain(GLOBAL_FLAGS)
}

/// Follows names from the start of a line. The error is the name that is no command.
pub(super) fn find(line: &[Vec<u8>]) -> Result<Found, String> {
    let mut found = Found { path: Vec::new(), line: line.to_vec() };
    let mut candidates = COMMANDS;
    while let Some(at) = next_name(&found) {
        let name = lossy(&found.line[at]);
        let Some(next) = by_name(candidates, &name) else {
            // A group shows its help when it is given a name it does not know.
            return if found.path.is_empty() { Err(name) } else { Ok(found) };
        };
        found.line.remove(at);
        found.path.push(next);
        match next.verb {
            Verb::Group(children) => candidates = children,
            _ => break,
        }
    }
    Ok(found)
}

/// The position of the next word that is neither a flag nor a flag's value.
fn next_name(found: &Found) -> Option<usize> {
    let flags = flags_of(&found.path);
    let mut skip = false;
    for (at, word) in found.line.iter().enumerate() {
        let word = lossy(word);
        if std::mem::take(&mut skip) {
            continue;
        }
        if word == "--" {
            return None;
        }
        if takes_next_word(&word, &flags) {
            skip = true;
        } else if !word.starts_with('-') && !word.is_empty() {
            return Some(at);
        }
    }
    None
}

/// The command of that name, or the only one that begins so.
fn by_name(candidates: &'static [Command], name: &str) -> Option<&'static Command> {
    let exact = candidates.iter().find(|command| command.name == name);
    let mut beginning = candidates.iter().filter(|command| command.name.starts_with(name));
    exact.or_else(|| beginning.next().filter(|_| beginning.next().is_none()))
}

/// Commands that may have been meant.
pub(super) fn suggestions(name: &str) -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().map(|command| command.name).filter(move |candidate| {
        candidate.starts_with(&name.to_lowercase()) || distance(name, candidate) <= 2
    })
}

/// How many letters must be added, taken away or changed.
fn distance(a: &str, b: &str) -> usize {
    let (a, b): (Vec<_>, Vec<_>) = (a.to_lowercase().chars().collect(), b.to_lowercase().chars().collect());
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, left) in a.iter().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, right) in b.iter().enumerate() {
            let changed = diagonal + usize::from(left != right);
            diagonal = row[j + 1];
            row[j + 1] = changed.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<Vec<u8>> {
        line.split(' ').filter(|word| !word.is_empty()).map(|word| word.as_bytes().to_vec()).collect()
    }

    #[test]
    fn commands_are_found_behind_flags_and_by_prefix() {
        for (line, path, rest) in [
            ("get a", "get", "a"),
            ("--endpoints get -w json put a b", "put", "--endpoints get -w json a b"),
            ("--hex get a", "get", "--hex a"),
            ("me list", "member list", ""),
            ("endpoint --cluster stat", "endpoint status", "--cluster"),
            ("member nosuch", "member", "nosuch"),
            ("", "", ""),
        ] {
            let found = find(&words(line)).unwrap();
            let names: Vec<_> = found.path.iter().map(|command| command.name).collect();
            assert_eq!((names.join(" ").as_str(), found.line), (path, words(rest)), "{line}");
        }
    }

    #[test]
    fn what_is_no_command_brings_suggestions() {
        assert_eq!(find(&words("comp 1")).unwrap_err(), "comp");
        assert_eq!(suggestions("comp").collect::<Vec<_>>(), ["compaction", "completion"]);
        assert_eq!(suggestions("gett").collect::<Vec<_>>(), ["get"]);
        assert_eq!(suggestions("e").collect::<Vec<_>>(), ["get", "del", "endpoint", "elect"]);
    }

    #[test]
    fn no_two_flags_of_a_command_have_one_name() {
        fn check(path: &mut Path, commands: &'static [Command]) {
            for command in commands {
                path.push(command);
                let mut names: Vec<_> = flags_of(path).iter().map(|flag| flag.name).collect();
                names.sort_unstable();
                let count = names.len();
                names.dedup();
                assert_eq!(names.len(), count, "{}", command.name);
                if let Verb::Group(children) = command.verb {
                    check(path, children);
                }
                path.pop();
            }
        }
        check(&mut Vec::new(), COMMANDS);
    }
}
