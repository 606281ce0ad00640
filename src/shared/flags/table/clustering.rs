//! Who the members are and how they find each other.

use crate::{Flag, Kind, Releases};

pub(super) const CLUSTERING: &[Flag] = &[
    Flag::urls("initial-advertise-peer-urls", "http://localhost:2380")
        .help("Peer URLs that this member advertises to the cluster."),
    Flag::text("initial-cluster", "")
        .range("NAME=URL,...; repeat a name for several URLs; empty means only this member")
        .help("Initial members of a new cluster, or current members of the cluster to join."),
    Flag::new("initial-cluster-state", Kind::Choice(&["new", "existing"]), "new").help(
        "Whether to create a new cluster or join an existing one. Ignored after the first successful \
               start.",
    ),
    Flag::text("initial-cluster-token", "etcd-cluster")
        .help("Token that distinguishes clusters. Member IDs and the cluster ID are derived from it."),
    Flag::urls("advertise-client-urls", "http://localhost:2379")
        .help("Client URLs that this member advertises."),
    Flag::bool("strict-reconfig-check", "true")
        .help("Reject membership changes that could cause quorum loss."),
    Flag::bool("pre-vote", "true")
        .help("Use Raft pre-vote, so that a rejoining member does not disrupt the leader."),
    Flag::text("auto-compaction-retention", "0")
        .range("hours, a duration, or a number of revisions; 0 disables it")
        .help("How much history auto compaction keeps."),
    Flag::text("auto-compaction-mode", "periodic")
        .range("periodic or revision")
        .help("Whether --auto-compaction-retention is a duration or a number of revisions."),
    Flag::text("kvorum-auto-compaction-min-retention", "0")
        .releases(Releases::Kvorum)
        .range("as --auto-compaction-retention, and at most that; 0 disables it")
        .help(
            "Compact early, down to this retention, if history fills 75% of the quota, the disk or the memory. \
             Needs feature level 4.",
        ),
    Flag::text("kvorum-default-compaction-min-retention", "0")
        .releases(Releases::Kvorum)
        .range("a duration, in both modes and with any retention; 0 disables it")
        .help("The minimum retention if --kvorum-auto-compaction-min-retention is not set. The operator sets 5m."),
    Flag::uint("max-learners", "1")
        .releases(Releases::Since36)
        .help("Maximum number of learners in the cluster."),
    Flag::text("discovery", "")
        .releases(Releases::Until36)
        .range("http[s]://HOST:PORT/PATH/TOKEN")
        .help("URL of a v2 discovery service, including the token. It also serves as the cluster token."),
    Flag::new("discovery-fallback", Kind::Choice(&["exit", "proxy"]), "exit")
        .accepted("start a v2 proxy if discovery fails; Kvorum always behaves as with exit")
        .help("What to do when discovery fails; see --kvorum-hold-when-refused."),
    Flag::text("discovery-proxy", "")
        .releases(Releases::Until36)
        .range("http[s]://HOST:PORT")
        .help("HTTP proxy for requests to the v2 discovery service."),
    Flag::text("discovery-srv", "")
        .range("a domain; see --kvorum-discovery-size")
        .help("Domain whose SRV records list the members: _etcd-server-ssl._tcp and _etcd-server._tcp."),
    Flag::text("discovery-srv-name", "").help("Suffix of the SRV service name: _etcd-server-SUFFIX._tcp."),
    Flag::text("discovery-token", "")
        .releases(Releases::Since36)
        .help("Token of the cluster at a v3 discovery service."),
    Flag::list("discovery-endpoints", "")
        .releases(Releases::Since36)
        .help("Endpoints of a v3 discovery service."),
    Flag::duration("discovery-dial-timeout", "2s")
        .releases(Releases::Since36)
        .help("Dial timeout for the v3 discovery service."),
    Flag::duration("discovery-request-timeout", "5s")
        .releases(Releases::Since36)
        .help("Request timeout for the v3 discovery service."),
    Flag::duration("discovery-keepalive-time", "2s")
        .releases(Releases::Since36)
        .accepted("configure keepalive for the discovery service; Kvorum pings every 10s with a 6s timeout")
        .help("Keepalive interval for the v3 discovery service."),
    Flag::duration("discovery-keepalive-timeout", "6s")
        .releases(Releases::Since36)
        .accepted("configure keepalive for the discovery service; Kvorum pings every 10s with a 6s timeout")
        .help("Time to wait for the response to a keepalive ping."),
    Flag::bool("discovery-insecure-transport", "true").releases(Releases::Since36).help(
        "Connect to the v3 discovery service without TLS, unless an endpoint starts with https:// or \
               a certificate is set.",
    ),
    Flag::bool("discovery-insecure-skip-tls-verify", "false")
        .releases(Releases::Since36)
        .help("Skip verification of the v3 discovery service's certificate."),
    Flag::text("discovery-cert", "")
        .releases(Releases::Since36)
        .help("Client certificate for the v3 discovery service."),
    Flag::text("discovery-key", "")
        .releases(Releases::Since36)
        .help("Private key file of the corresponding certificate."),
    Flag::text("discovery-cacert", "")
        .releases(Releases::Since36)
        .help("CA file for the v3 discovery service. Defaults to the system's CAs."),
    Flag::text("discovery-user", "")
        .releases(Releases::Since36)
        .range("NAME or NAME:PASSWORD")
        .help("User name for the v3 discovery service."),
    Flag::text("discovery-password", "").releases(Releases::Since36).help("Password for --discovery-user."),
    Flag::new(
        "v2-deprecation",
        Kind::Choices(&["write-only", "write-only-skip-check", "write-only-drop-data", "gone"]),
        "write-only",
    )
    .accepted("select the v2 store deprecation stage; Kvorum has no v2 store")
    .help("Deprecation stage of the v2 store. etcd 3.7 also ignores it."),
];
