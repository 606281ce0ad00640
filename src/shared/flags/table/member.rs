//! The member itself: its name, its folder, its ports, its timing.

use crate::{Flag, Kind, Releases};

pub(super) const USAGE: &[Flag] = &[
    Flag::bool("version", "false").help("Print the version and exit."),
    Flag::text("config-file", "").help(
        "YAML or JSON configuration file. If set, all other flags and \
         environment variables are ignored, except --kvorum-hold and --kvorum-standby.",
    ),
];

pub(super) const KVORUM: &[Flag] = &[
    Flag::text("kvorum-max-feature-level", "")
        .releases(Releases::Kvorum)
        .range("0 or higher; empty means the highest level of this release")
        .help("Highest feature level that the leader may raise the cluster to. Set the current level during an upgrade to \
               keep rollback possible. It never lowers the cluster's level."),
    Flag::int("kvorum-memory-limit-bytes", "0")
        .releases(Releases::Kvorum)
        .range("at least 33554432; 0 means the cgroup's limit or else the machine's memory; negative means no limit")
        .help("Memory that the member may use. Buffers are sized from it, and the NOSPACE alarm is raised before \
               the key index outgrows it."),
    Flag::uint("kvorum-api-threads", "0")
        .releases(Releases::Kvorum)
        .range("0 to 256")
        .help("Threads that serve client requests. 0 selects 1 for up to 2 CPUs, otherwise half of the CPUs, up to 8. \
               A memory limit allows one for each 32 MiB, and only one below 256 MiB."),
    Flag::bool("kvorum-hold-when-removed", "false")
        .releases(Releases::Kvorum)
        .help("If this member is removed from the cluster, stay up in state removed and serve probes \
               instead of exiting."),
    Flag::bool("kvorum-hold-when-refused", "false").releases(Releases::Kvorum).help(
        "If bootstrap fails permanently (for example, the discovery token is full), stay up in state \
         refused and serve probes instead of exiting.",
    ),
    Flag::bool("kvorum-hold", "false").releases(Releases::Kvorum).help(
        "Start in inspect-only mode: report the data directory's log position at /kvorum/state, without \
         voting or serving requests. Restart without this flag to resume.",
    ),
    Flag::duration("kvorum-corruption-check-time", "0s").releases(Releases::Kvorum).help(
        "Interval at which the leader compares the members' data hashes; 0s disables the check. A member \
         that differs from the majority gives up leadership and permanently enters state safe. No alarm is \
         raised, and the other members keep serving.",
    ),
    Flag::text("kvorum-recover", "").releases(Releases::Kvorum).range("EPOCH/MEMBER/DISK/TERM.INDEX/BUMP").help(
        "Recovery token that forces a new single-member cluster after quorum loss. It applies only to the \
         data directory that it names, and only once, so it is safe to leave set.",
    ),
    Flag::text("kvorum-mode-dir", "").releases(Releases::Kvorum).help(
        "Directory whose files hold and recover replace --kvorum-hold and --kvorum-recover. The server restarts \
         itself when they change. The operator sets this.",
    ),
    Flag::bool("kvorum-await-founding-grant", "false").releases(Releases::Kvorum).help(
        "Wait for a bootstrap grant before creating a cluster: POST /kvorum/founding/grant/DISK, where \
         DISK is position.disk from /kvorum/state. A wiped data directory gets a new ID and needs a new \
         grant.",
    ),
    Flag::bool("kvorum-standby", "false").releases(Releases::Kvorum).help(
        "Refuse client requests while the cluster is empty and waits for a restore or migration. It has no \
         effect after promotion, or if the cluster holds its own data.",
    ),
    Flag::list("kvorum-source-endpoints", "").releases(Releases::Kvorum).help(
        "Client URLs of the cluster that this standby follows. The member passes client requests to them after \
         kvorumctl migrate forward, and does not use them before that.",
    ),
    Flag::text("kvorum-source-config-file", "").releases(Releases::Kvorum).help(
        "The file of kvorumctl migrate --config-file, instead of the other --kvorum-source- flags. It is read for \
         each new connection.",
    ),
    Flag::text("kvorum-source-cacert", "")
        .releases(Releases::Kvorum)
        .help("CA bundle that verifies the certificates of --kvorum-source-endpoints."),
    Flag::text("kvorum-source-cert", "")
        .releases(Releases::Kvorum)
        .help("Client certificate for --kvorum-source-endpoints."),
    Flag::text("kvorum-source-key", "").releases(Releases::Kvorum).help("Key of --kvorum-source-cert."),
    Flag::text("kvorum-source-server-name", "").releases(Releases::Kvorum).help(
        "Name that the certificates of --kvorum-source-endpoints must have. Defaults to the endpoint's host.",
    ),
    Flag::text("kvorum-source-user", "")
        .releases(Releases::Kvorum)
        .help("User with the root role at --kvorum-source-endpoints."),
    Flag::text("kvorum-source-user-file", "")
        .releases(Releases::Kvorum)
        .help("File with the name of that user, instead of --kvorum-source-user."),
    Flag::text("kvorum-source-password-file", "")
        .releases(Releases::Kvorum)
        .help("File with the password of --kvorum-source-user. Changes to the file need no restart."),
    Flag::bool("kvorum-managed-membership", "false").releases(Releases::Kvorum).help(
        "Reject requests to add, remove, promote or update members unless they carry the kvorum-manager \
         metadata or, with --kvorum-service-credentials-file, the operator credential. The operator must \
         know of every membership change to prove that a quorum-loss recovery loses no data.",
    ),
    Flag::bool("kvorum-strict-peer-urls", "false").releases(Releases::Kvorum).help(
        "Take part in the cluster only at a peer URL that the member list has for this member, and admit only \
         peers that do. This stops a copy of a data directory even while its original is down. To move a member, \
         run member update first.",
    ),
    Flag::uint("kvorum-scrub-bytes-per-second", "2097152")
        .releases(Releases::Kvorum)
        .range("0 turns the scrub off")
        .help("Rate at which the member verifies its files in the background."),
    Flag::uint("kvorum-transfer-bytes-per-second", "268435456")
        .releases(Releases::Kvorum)
        .range("0 means no limit")
        .help("Rate at which the member sends data files to each peer, for a snapshot, a repair or a restore."),
    Flag::text("kvorum-seed-dir", "").releases(Releases::Kvorum).help(
        "Old data directory of any member of this cluster, or a copy of one. A new member copies from it the records \
         that the leader confirms, and fetches only the rest. The directory is only read.",
    ),
    Flag::text("kvorum-service-credentials-file", "").releases(Releases::Kvorum).help(
        "File with the hashes of service credentials, one per line: operator sha256:HEX or backup \
         sha256:HEX. The operator credential acts as root, and is required for bootstrap grants and managed \
         membership changes. The backup credential can only read. With the line #kvorum:require-auth, the \
         member serves only these credentials until authentication is enabled. Changes to the file need no \
         restart.",
    ),
    Flag::duration("kvorum-discovery-timeout", "5m")
        .releases(Releases::Kvorum)
        .range("> 0")
        .help("How long to retry if the discovery service is unreachable or the SRV records are \
               incomplete. Waiting for other members to register has no timeout."),
    Flag::uint("kvorum-discovery-size", "0")
        .releases(Releases::Kvorum)
        .range("0 means the token's size, or the number of SRV records in two consecutive lookups")
        .help("Expected number of initial members. Bootstrap waits until --discovery-srv lists exactly \
               this many, and rejects a discovery token of another size."),
    Flag::list("kvorum-name-servers", "")
        .releases(Releases::Kvorum)
        .range("IP or IP:PORT,...; empty means the system resolver")
        .help("DNS servers used to resolve SRV records, peers and discovery services."),
    Flag::text("kvorum-peer-hints-file", "").releases(Releases::Kvorum).help(
        "File with addresses at which to dial peers, besides those from DNS. Its first line is owner ID, and each \
         further line has an IP address and its host names. Changes to the file need no restart. The operator sets \
         this.",
    ),
    Flag::text("kvorum-peer-hints-owner", "").releases(Releases::Kvorum).help(
        "ID that the first line of --kvorum-peer-hints-file must have. The operator sets it to the Pod's UID, so \
         that a copied Pod ignores the file.",
    ),
    Flag::bool("kvorum-wait-until-added", "false").releases(Releases::Kvorum).help(
        "With --initial-cluster-state=existing, wait until the member list has this member's URLs exactly as \
         --initial-cluster gives them, instead of exiting. The operator sets this.",
    ),
];

pub(super) const MEMBER: &[Flag] = &[
    Flag::text("name", "default").help("Human-readable name of this member; unique within the cluster."),
    Flag::text("data-dir", "").help("Data directory; empty means NAME.etcd."),
    Flag::text("wal-dir", "").help("Dedicated WAL directory. Defaults to member/wal in the data directory."),
    Flag::uint("snapshot-count", "10000").help(
        "Number of applied entries between checkpoints. At feature level 0, checkpoints are taken less often if \
         writing them would use more than 10% of the time.",
    ),
    Flag::uint("snapshot-catchup-entries", "5000")
        .releases(Releases::Since36)
        .help("Number of entries kept after a snapshot so that slow followers can catch up."),
    Flag::uint("heartbeat-interval", "100")
        .range("milliseconds, > 0")
        .help("Leader heartbeat interval, in milliseconds."),
    Flag::uint("election-timeout", "1000")
        .range("milliseconds, 5 heartbeats to 50000")
        .help("Time without a heartbeat after which an election starts, in milliseconds."),
    Flag::bool("initial-election-tick-advance", "true")
        .accepted("shorten the first election timeout; Kvorum never lengthens it")
        .help("Whether the first election may start early."),
    Flag::urls("listen-peer-urls", "http://localhost:2380")
        .range("IP address or localhost")
        .help("Addresses to listen on for peers."),
    Flag::urls("listen-client-urls", "http://localhost:2379")
        .range("IP address or localhost")
        .help("Addresses to listen on for clients, gRPC and HTTP."),
    Flag::urls("listen-client-http-urls", "")
        .range("IP address or localhost")
        .help("Addresses to listen on for HTTP clients. If set, --listen-client-urls serves only gRPC."),
    Flag::uint("max-snapshots", "5")
        .range("0 keeps all")
        .help("Maximum number of snapshot (.checkpoint) files to keep."),
    Flag::uint("max-wals", "5")
        .accepted("limit the number of WAL files; Kvorum removes them when they are no longer needed")
        .help("Maximum number of WAL files to keep."),
    Flag::bool("memory-mlock", "false")
        .releases(Releases::Since36)
        .accepted("lock the server's memory against swapping")
        .help("Keep the server's pages in memory."),
    Flag::int("quota-backend-bytes", "0")
        .range("0 means 2 GiB; negative means no limit")
        .help("Database size in use at which the NOSPACE alarm is raised and writes are refused."),
    Flag::text("backend-bbolt-freelist-type", "map")
        .range("array or map")
        .accepted("select bbolt's freelist type; Kvorum does not use bbolt")
        .help("Free list of the bbolt backend."),
    Flag::duration("backend-batch-interval", "0s")
        .accepted("delay bbolt commits; Kvorum does not use bbolt")
        .help("Maximum time before a backend commit."),
    Flag::int("backend-batch-limit", "0")
        .accepted("batch operations into bbolt commits; Kvorum does not use bbolt")
        .help("Maximum number of operations before a backend commit."),
    Flag::uint("max-txn-ops", "128").help("Maximum number of operations in a transaction."),
    Flag::uint("max-request-bytes", "1572864").help("Maximum client request size, in bytes."),
    Flag::new("max-concurrent-streams", Kind::Uint32, "4294967295")
        .help("Maximum number of concurrent streams per client connection."),
    Flag::duration("grpc-keepalive-min-time", "5s")
        .accepted("close connections that ping more often; Kvorum accepts every ping")
        .help("Minimum interval between client keepalive pings."),
    Flag::duration("grpc-keepalive-interval", "2h")
        .range("0 disables it")
        .help("Idle time after which the server pings a client."),
    Flag::duration("grpc-keepalive-timeout", "20s")
        .help("Time to wait for the response to a keepalive ping."),
    Flag::bool("socket-reuse-port", "false").help("Set SO_REUSEPORT on listeners."),
    Flag::bool("socket-reuse-address", "false")
        .accepted("set SO_REUSEADDR; Kvorum always sets it, so that a restarted member can bind its ports")
        .help("Set SO_REUSEADDR on listeners."),
    Flag::bool("enable-grpc-gateway", "true").help("Serve the JSON gateway."),
    Flag::duration("raft-read-timeout", "5s")
        .range("at least 5s")
        .accepted("set the peer read timeout; Kvorum derives it from the election timeout")
        .help("Read timeout of peer connections."),
    Flag::duration("raft-write-timeout", "5s")
        .range("at least 5s")
        .accepted("set the peer write timeout; Kvorum derives it from the election timeout")
        .help("Write timeout of peer connections."),
    Flag::new("feature-gates", Kind::Gates, "").releases(Releases::Since36).help(
        "Comma-separated feature gates, as Name=true or Name=false. A gate that has no effect logs a \
               warning at startup.",
    ),
];
