//! The bootstrap flags. Most are ignored once the member belongs to a cluster.

use std::time::Duration;

use kvorum_client::{Timeouts, Tls, User};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::flags::{HostUrl, Scheme};
use kvorum_core::recovery::Token;

use super::identity::Nonce;
use super::initial_cluster::InitialCluster;
use super::service_url::ServiceUrl;

/// What the flags say about founding or joining.
#[derive(Clone, Debug)]
pub struct FirstStart {
    pub name: String,
    pub state: ClusterState,
    pub token: String,
    pub source: Source,
    /// How many members the cluster begins with, where the source is not believed; None: as many as it says.
    pub size: Option<usize>,
    /// This member's own peer URLs.
    pub advertise_peer: Vec<HostUrl>,
    /// Whoever manages the membership gives each name a disk of its own, for good.
    pub managed: bool,
    /// Create a cluster only after a bootstrap grant for this data directory.
    pub await_grant: bool,
    /// Say where the disk stands and take part in nothing, whatever the disk holds.
    pub hold: bool,
    pub recover: Recover,
    /// `--kvorum-max-feature-level`.
    pub max_feature_level: FeatureLevel,
    /// How long a discovery service may be away, or SRV records be incomplete, before that is final.
    pub patience: Duration,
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

/// Whether this disk is to begin its cluster anew, alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recover {
    No,
    /// `--kvorum-recover`: once, and only the disk that the token names.
    With(Token),
    /// `--force-new-cluster`: whatever the disk holds; once until a start without it.
    Forced,
}

/// `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    New,
    Existing,
}

impl FirstStart {
    /// How members reach each other.
    pub(super) fn own_scheme(&self) -> Scheme {
        self.advertise_peer.first().map_or(Scheme::Http, HostUrl::scheme)
    }

    /// Why no member may run on the disk of `name`: two that vote as one could both be led to by a majority.
    pub(super) fn is_of_another(&self, name: &str) -> Option<String> {
        (self.managed && name != self.name).then(|| {
            format!(
                "the data directory belongs to {name}, not to {}; check whether the volume was cloned or \
                 mounted for the wrong member",
                self.name
            )
        })
    }

    /// Why a cluster that could be founded on `disk` is not, without a bootstrap grant; `None` where none is needed.
    /// `existing` never founds: the disk may be a wiped one, and its cluster lost.
    pub(super) fn why_grant_is_needed(&self, disk: Nonce) -> Option<String> {
        let waiting = format!("waiting for a bootstrap grant for data directory {disk}");
        match self.state {
            ClusterState::Existing => Some(format!(
                "no member belongs to a cluster, and --initial-cluster-state=existing does not create one; \
                 use --initial-cluster-state=new if the cluster never existed; {waiting}"
            )),
            ClusterState::New => self.await_grant.then_some(waiting),
        }
    }

    /// The members that `--initial-cluster` lists, checked as etcd checks them, but for the comparison of the
    /// own URLs, which may need name resolution: [`FirstStart::own_urls_differ`].
    ///
    /// # Errors
    /// In etcd's words.
    pub fn members(&self) -> Result<InitialCluster, String> {
        let Source::Listed(text) = &self.source else {
            return Err("initial cluster unset and no discovery URL found".to_owned());
        };
        parse_initial_cluster(text, &self.name)
    }

    /// etcd's text when the own URLs in `--initial-cluster` are not those of `--initial-advertise-peer-urls`;
    /// `resolution` is what comparing their addresses said. None: they are the same texts.
    pub fn own_urls_differ(&self, cluster: &InitialCluster, resolution: &str) -> Option<String> {
        describe_url_mismatch(&self.name, &self.advertise_peer, cluster, resolution)
    }
}

/// Parses `--initial-cluster` and checks that it lists `name`. The errors are etcd's.
pub(super) fn parse_initial_cluster(text: &str, name: &str) -> Result<InitialCluster, String> {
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

/// See [`FirstStart::own_urls_differ`].
pub(super) fn describe_url_mismatch(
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
