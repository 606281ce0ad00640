//! The bootstrap flags. Most are ignored once the member belongs to a cluster.

pub(crate) mod initial_cluster;
pub(crate) mod service_url;

use std::fmt::Display;
use std::time::Duration;

use kvorum_client::{Timeouts, Tls, User};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::hints::PeerHints;
use kvorum_core::host_url::{HostUrl, Scheme};
use kvorum_core::recovery::Token;

use crate::flags::initial_cluster::InitialCluster;
use crate::flags::service_url::ServiceUrl;

/// The flags that decide how a member enters its cluster.
#[derive(Clone, Debug)]
pub struct BootstrapFlags {
    pub name: String,
    pub state: ClusterState,
    pub token: String,
    pub source: Source,
    /// `--kvorum-discovery-size`: the number of initial members that the source must list.
    pub size: Option<usize>,
    /// This member's own peer URLs.
    pub advertise_peer: Vec<HostUrl>,
    /// `--kvorum-managed-membership`: a data directory then belongs to one name for good.
    pub managed: bool,
    /// Create a cluster only after a bootstrap grant for this data directory.
    pub await_grant: bool,
    /// `--kvorum-wait-until-added`: a joining member may start before the cluster lists it.
    pub wait_until_added: bool,
    /// `--kvorum-peer-hints-file`, which applies to every start.
    pub peer_hints: PeerHints,
    /// `--kvorum-hold`: report the directory's position, and take no part in the cluster.
    pub hold: bool,
    /// `--kvorum-standby`, which the data directory stores.
    pub standby: bool,
    pub recover: Recover,
    /// `--kvorum-max-feature-level`.
    pub max_feature_level: FeatureLevel,
    /// How long to wait for a discovery service or for complete SRV records.
    pub patience: Duration,
    /// Why a requested verification of certificates does not take place. The member then creates no cluster.
    pub discarded_verification: Option<String>,
}

/// Where the members are listed.
#[derive(Clone, Debug)]
pub enum Source {
    /// `--initial-cluster`, as the user wrote it.
    Listed(String),
    /// `--discovery`: a registry of etcd's v2 API, and the HTTP proxy on the way to it.
    DiscoveryV2 { url: ServiceUrl, proxy: Option<HostUrl> },
    /// `--discovery-token` and `--discovery-endpoints`: a registry in the key space of an etcd or a Kvorum.
    DiscoveryV3(ServiceV3),
    /// `--discovery-srv`: DNS records.
    Srv(SrvSource),
}

/// `--discovery-token` and related flags.
#[derive(Clone, Debug)]
pub struct ServiceV3 {
    pub token: String,
    pub endpoints: Vec<String>,
    pub timeouts: Timeouts,
    pub tls: Tls,
    pub user: Option<User>,
}

/// `--discovery-srv` and related flags.
#[derive(Clone, Debug)]
pub struct SrvSource {
    pub domain: String,
    /// The suffix of the SRV service name. May be empty.
    pub suffix: String,
}

/// Whether to force a new single-member cluster from this directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recover {
    No,
    /// `--kvorum-recover`: applies once, and only to the directory that the token names.
    With(Token),
    /// `--force-new-cluster`: applies once, until the member has started without the flag.
    Forced,
}

/// `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    New,
    Existing,
}

impl BootstrapFlags {
    /// Returns the URLs in `--initial-cluster`.
    pub fn initial_peer_urls(&self) -> Vec<String> {
        self.members().iter().flat_map(|members| members.urls().map(ToString::to_string)).collect()
    }

    /// Returns the scheme of the peer URLs.
    pub(crate) fn own_scheme(&self) -> Scheme {
        self.advertise_peer.first().map_or(Scheme::Http, HostUrl::scheme)
    }

    /// Returns an error if this member must not run on the directory of `name`. Two processes with one member ID could
    /// vote twice.
    pub(crate) fn find_wrong_owner(&self, name: &str) -> Option<String> {
        (self.managed && name != self.name).then(|| {
            format!(
                "the data directory belongs to {name}, not to {}; check whether the volume was cloned or \
                 mounted for the wrong member",
                self.name
            )
        })
    }

    /// Returns why creating a cluster needs a bootstrap grant, if it does. `existing` always needs one, because the
    /// directory may have been wiped.
    pub(crate) fn why_grant_is_needed(&self, disk: impl Display) -> Option<String> {
        let waiting = format!("waiting for a bootstrap grant for data directory {disk}");
        match self.state {
            ClusterState::Existing => Some(format!(
                "no member belongs to a cluster, and --initial-cluster-state=existing does not create one; \
                 use --initial-cluster-state=new if the cluster never existed; {waiting}"
            )),
            ClusterState::New => self.await_grant.then_some(waiting),
        }
    }

    /// Parses and checks `--initial-cluster` as etcd does. [`BootstrapFlags::own_urls_differ`] checks this member's
    /// URLs, which may need DNS.
    ///
    /// # Errors
    /// etcd's message.
    pub fn members(&self) -> Result<InitialCluster, String> {
        let Source::Listed(text) = &self.source else {
            return Err("initial cluster unset and no discovery URL found".to_owned());
        };
        parse_initial_cluster(text, &self.name)
    }

    /// Returns etcd's error if `--initial-cluster` and `--initial-advertise-peer-urls` differ. `resolution` is the
    /// result of comparing their addresses.
    pub fn own_urls_differ(&self, cluster: &InitialCluster, resolution: &str) -> Option<String> {
        describe_url_mismatch(&self.name, &self.advertise_peer, cluster, resolution)
    }
}

/// Parses `--initial-cluster` and checks that it lists `name`. The errors are etcd's.
pub(crate) fn parse_initial_cluster(text: &str, name: &str) -> Result<InitialCluster, String> {
    let cluster = InitialCluster::parse(text)
        .map_err(|problem| format!("error setting up initial cluster: {problem}"))?;
    if cluster.urls_of(name).is_none() {
        return Err(format!("couldn't find local name {name:?} in the initial cluster configuration"));
    }
    if cluster.has_duplicate_url() {
        return Err(format!("initial cluster {cluster} has duplicate url"));
    }
    Ok(cluster)
}

/// See [`BootstrapFlags::own_urls_differ`].
pub(crate) fn describe_url_mismatch(
    name: &str,
    advertised: &[HostUrl],
    cluster: &InitialCluster,
    resolution: &str,
) -> Option<String> {
    let listed = cluster.urls_of(name).unwrap_or_default();
    let joined = |urls: &[&HostUrl]| urls.iter().map(|url| url.as_str()).collect::<Vec<_>>().join(",");
    let named =
        |urls: &[&HostUrl]| urls.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",");
    let all: Vec<&HostUrl> = advertised.iter().collect();
    let not_advertised: Vec<&HostUrl> = listed.iter().filter(|url| !advertised.contains(url)).collect();
    if !not_advertised.is_empty() {
        return Some(format!(
            "--initial-cluster has {} but missing from --initial-advertise-peer-urls={} ({resolution})",
            named(&not_advertised),
            joined(&all),
        ));
    }
    let not_listed: Vec<&HostUrl> = advertised.iter().filter(|url| !listed.contains(url)).collect();
    if !not_listed.is_empty() {
        return Some(format!(
            "--initial-advertise-peer-urls has {} but missing from --initial-cluster={}",
            joined(&not_listed),
            named(&all),
        ));
    }
    None
}
