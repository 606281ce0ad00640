//! The names and addresses of members. A name always gives the same address, so a listed member can be identified by its
//! peer URL before it has ever started.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

/// The label of every object of a cluster. Its value is the cluster's name.
pub const CLUSTER_LABEL: &str = "kvorum.dev/cluster";

/// The label of a member's Pod and PVC. Its value is the member's name.
pub const MEMBER_LABEL: &str = "kvorum.dev/member";

/// The label with the name of the cluster that a helper Pod connects to. The NetworkPolicy admits these Pods.
pub const HELPER_LABEL: &str = "kvorum.dev/helper-for";

/// The label of the PVCs and credentials of a cluster with `spec.deletionProtection`. Its value is `true`.
pub const PROTECTED_LABEL: &str = "kvorum.dev/deletion-protection";

/// Precedes the name of an alias in `status.pendingChanges`.
pub const SERVICE_ALIAS: &str = "Service alias";

/// The name of the server's container in a member's Pod.
pub const MEMBER_CONTAINER: &str = "member";

/// Returns the name of the Secret that members mount. It has `ROLE.crt`, `ROLE.key` and `ROLE-ca.crt` for the
/// roles `peer`, `server` and `client`.
pub fn member_secret_name(cluster: &str) -> String {
    format!("{cluster}-member-tls")
}

pub fn with_scheme(url: &str, https: bool) -> String {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    format!("{}://{address}", if https { "https" } else { "http" })
}

/// Returns the label selector of the cluster's objects, in the form of `kubectl --selector`.
pub fn selector(cluster: &str) -> String {
    format!("{CLUSTER_LABEL}={cluster}")
}

/// The name of a member, its Pod and its volume: the cluster's name and an ordinal. A name is never reused. See
/// [`crate::Observed::next_ordinal`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberName {
    // This field is first, so that names sort by ordinal.
    ordinal: u32,
    cluster: String,
}

impl MemberName {
    pub fn new(cluster: &str, ordinal: u32) -> Self {
        Self { cluster: cluster.to_owned(), ordinal }
    }

    /// Parses `CLUSTER-ORDINAL`. Returns `None` for another cluster's name, and for an ordinal with a sign or a leading
    /// zero.
    pub fn parse(cluster: &str, text: &str) -> Option<Self> {
        let digits = text.strip_prefix(cluster)?.strip_prefix('-')?;
        if digits != "0" && digits.starts_with(['0', '+']) {
            return None;
        }
        let ordinal = digits.parse().ok()?;
        Some(Self::new(cluster, ordinal))
    }

    pub fn ordinal(&self) -> u32 {
        self.ordinal
    }

    pub fn cluster(&self) -> &str {
        &self.cluster
    }
}

impl fmt::Display for MemberName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.cluster, self.ordinal)
    }
}

/// The annotation of the resource that names a member to replace. The new member gets a new name and a new volume.
pub const REPLACE: &str = "kvorum.dev/replace";

/// The annotation of the resource whose new value restarts every member once. A Pod has the value that it was created for.
pub const RESTART: &str = "kvorum.dev/restart";

/// The annotation that names a PVC of the etcd that a cluster replaces. The cluster does not start empty while it exists.
pub const PREDECESSOR_CLAIM: &str = "kvorum.dev/predecessor-claim";

/// The label that the subchart puts into `spec.storage.labels`. It stays the same if the chart renames its cluster.
pub const RELEASE_LABEL: &str = "charts.kvorum.dev/release";

/// The annotation with which a chart says that it has pointed the clients of a migration at the cluster.
pub const CUT_OVER: &str = "kvorum.dev/cut-over";

/// The chart `kvorum-etcd` sets this annotation. Its clients expect `http` with a password, as from the chart that it replaces.
pub const CHART: &str = "kvorum.dev/chart";

/// The annotation of the resource that confirms a recovery. Its value is the plan's ID.
pub const CONFIRM_RECOVERY: &str = "kvorum.dev/confirm-recovery";

/// The annotation of the resource that lets an empty cluster replace one that has lost all volumes. Its value is the ID
/// of the lost cluster.
pub const CONFIRM_EMPTY: &str = "kvorum.dev/confirm-empty-cluster";

/// The annotation that confirms `status.pendingConfirmation`. Its value is the token.
pub const CONFIRM: &str = "kvorum.dev/confirm";

/// How a platform gives addresses to members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Addressing {
    /// DNS names under a headless Service, which resolve through a Pod's search path: `MEMBER.SERVICE.NAMESPACE.svc`.
    /// Peers use port 2380, and clients 2379.
    Service { service: String, namespace: String },
    /// Ports on 127.0.0.1, starting at `base_port`. Each ordinal has two: its client port, and then its peer port.
    Loopback { base_port: u16 },
}

/// A member's client port under a Service.
pub const CLIENT_PORT: u16 = 2379;

/// A member's peer port under a Service.
pub const PEER_PORT: u16 = 2380;

/// The port at which a member's Pod serves health checks and metrics, without TLS or credentials.
pub const METRICS_PORT: u16 = 2381;

/// The port of the operator-managed discovery service under a Service.
pub const DISCOVERY_PORT: u16 = 8087;

/// The offset from `base_port` of the discovery service (TCP) or the DNS server (UDP) on loopback. It is also the peer
/// port of ordinal 19, but the service has stopped long before that member exists.
const DISCOVERY_OFFSET: u16 = 39;

impl Addressing {
    /// Returns the URL of the cluster's operator-managed discovery service.
    pub fn discovery_url(&self, cluster: &str) -> String {
        match self {
            Self::Service { namespace, .. } => {
                format!("http://{}.{namespace}.svc:{DISCOVERY_PORT}", discovery_name(cluster))
            }
            Self::Loopback { base_port } => format!("http://127.0.0.1:{}", base_port + DISCOVERY_OFFSET),
        }
    }

    /// Returns the domain in which the platform publishes the members' SRV records.
    pub fn records_domain(&self, cluster: &str) -> String {
        match self {
            Self::Service { service, namespace } => format!("{service}.{namespace}.svc"),
            Self::Loopback { .. } => format!("{cluster}.kvorum.internal"),
        }
    }

    /// Returns the DNS server for that domain, or `None` for the system's resolver.
    pub fn name_server(&self) -> Option<SocketAddr> {
        match self {
            Self::Service { .. } => None,
            Self::Loopback { base_port } => Some((Ipv4Addr::LOCALHOST, base_port + DISCOVERY_OFFSET).into()),
        }
    }

    pub fn peer_url(&self, member: &MemberName) -> String {
        match self {
            Self::Service { .. } => format!("http://{}:{PEER_PORT}", self.host(member)),
            Self::Loopback { base_port } => {
                format!("http://{}:{}", self.host(member), port(*base_port, member, 1))
            }
        }
    }

    pub fn client_url(&self, member: &MemberName) -> String {
        match self {
            Self::Service { .. } => format!("http://{}:{CLIENT_PORT}", self.host(member)),
            Self::Loopback { base_port } => {
                format!("http://{}:{}", self.host(member), port(*base_port, member, 0))
            }
        }
    }

    /// Returns the member's DNS name or IP address.
    pub fn host(&self, member: &MemberName) -> String {
        match self {
            Self::Service { service, namespace } => format!("{member}.{service}.{namespace}.svc"),
            Self::Loopback { .. } => "127.0.0.1".to_owned(),
        }
    }

    /// Returns the member that has this peer URL, or `None` if the platform does not assign that URL.
    pub fn member_at(&self, cluster: &str, peer_url: &str) -> Option<MemberName> {
        let name = match self {
            Self::Service { service, namespace } => {
                let (host, port) = peer_url.strip_prefix("http://")?.rsplit_once(':')?;
                let (name, rest) = host.split_once('.')?;
                // SRV records have fully qualified names, which end with the domain of the Kubernetes cluster.
                let rest = rest.strip_prefix(&**service)?.strip_prefix('.')?;
                let rest = rest.strip_prefix(&**namespace)?.strip_prefix(".svc")?;
                let is_member_url =
                    port == PEER_PORT.to_string() && (rest.is_empty() || rest.starts_with('.'));
                return if is_member_url { MemberName::parse(cluster, name) } else { None };
            }
            Self::Loopback { base_port } => {
                let port: u16 = peer_url.strip_prefix("http://127.0.0.1:")?.parse().ok()?;
                let offset = port.checked_sub(*base_port)?;
                MemberName::new(cluster, u32::from(offset / 2))
            }
        };
        (self.peer_url(&name) == peer_url).then_some(name)
    }
}

/// Returns the name of the Pod and the Service of the operator-managed discovery service.
pub fn discovery_name(cluster: &str) -> String {
    format!("{cluster}-discovery")
}

// Ports wrap within one thousand ordinals, so that an endless series of members stays below 65536.
fn port(base: u16, member: &MemberName, offset: u16) -> u16 {
    base + 2 * (member.ordinal() % 1000) as u16 + offset
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_one_spelling() {
        let cases = [
            ("db", "db-0", Some(0)),
            ("db", "db-12", Some(12)),
            ("db", "db-012", None),
            ("db", "db-", None),
            ("db", "db--1", None),
            ("db", "db-x", None),
            ("db", "dbx-1", None),
            ("db-1", "db-1-4", Some(4)),
            ("db", "db-1-4", None),
        ];
        for (cluster, text, ordinal) in cases {
            let parsed = MemberName::parse(cluster, text);
            assert_eq!(parsed.as_ref().map(MemberName::ordinal), ordinal, "{text}");
            if let Some(name) = parsed {
                assert_eq!(name.to_string(), text);
            }
        }
    }

    #[test]
    fn a_peer_url_identifies_its_member() {
        let addressings = [
            Addressing::Service { service: "db-members".into(), namespace: "prod".into() },
            Addressing::Loopback { base_port: 23_790 },
        ];
        for addressing in addressings {
            for ordinal in [0, 1, 7, 999] {
                let name = MemberName::new("db", ordinal);
                let url = addressing.peer_url(&name);
                assert_eq!(addressing.member_at("db", &url), Some(name), "{url}");
            }
            let qualified = "http://db-7.db-members.prod.svc.cluster.local:2380";
            let by_record = addressing.member_at("db", qualified).map(|name| name.ordinal());
            let is_service = matches!(addressing, Addressing::Service { .. });
            assert_eq!(by_record, is_service.then_some(7));
            for foreign in
                ["http://10.0.0.7:2380", "https://db-0.db-members.prod.svc:2380", "http://127.0.0.1:80"]
            {
                assert_eq!(addressing.member_at("db", foreign), None, "{foreign}");
            }
        }
    }

    #[test]
    fn names_sort_by_ordinal() {
        let mut names: Vec<_> = [10, 9, 2].map(|n| MemberName::new("db", n)).into();
        names.sort();
        assert_eq!(names.iter().map(MemberName::ordinal).collect::<Vec<_>>(), [2, 9, 10]);
    }
}
