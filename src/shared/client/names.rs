//! Resolves host names and SRV records without the C library, which a static binary cannot rely on.
//!
//! Responses are not cached, because a Pod keeps its name when its address changes. `/etc/hosts` takes precedence
//! over DNS, and both it and `/etc/resolv.conf` are reloaded when they change.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use futures::future::{Either, select};
use hickory_resolver::config::{
    ConnectionConfig, NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts,
};
use hickory_resolver::lookup::Lookup;
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::op::Query;
use hickory_resolver::proto::rr::{IntoName, Name, RData, RecordType};
use hickory_resolver::system_conf::parse_resolv_conf;
use hickory_resolver::{Hosts, Resolver, TokioResolver};
use parking_lot::Mutex;

const HOSTS: &str = "/etc/hosts";
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// How long to wait for the second address family after the first has responded. Some networks drop AAAA queries.
const SECOND_FAMILY_WAIT: Duration = Duration::from_millis(200);

/// A name resolver. Cheap to clone.
#[derive(Clone, Default)]
pub struct Names {
    /// If empty, the servers in `/etc/resolv.conf` are used.
    servers: Arc<[SocketAddr]>,
    hosts: Arc<FileCache<Hosts>>,
    dns: Arc<FileCache<Dns>>,
    overrides: Arc<[(String, SocketAddr)]>,
}

/// What an SRV record points at.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SrvTarget {
    /// In lower case, without the dot at its end: every reader gets the same text.
    pub host: String,
    pub port: u16,
}

impl Names {
    /// Asks these name servers, none for the system's.
    pub fn asking(servers: impl IntoIterator<Item = SocketAddr>) -> Names {
        Names { servers: servers.into_iter().collect(), ..Names::default() }
    }

    /// Makes clients connect to a fixed address for each `HOST:PORT`. TLS still verifies `HOST`.
    #[doc(hidden)]
    pub fn with_overrides(self, overrides: Vec<(String, SocketAddr)>) -> Names {
        Names { overrides: overrides.into(), ..self }
    }

    pub(super) fn override_for(&self, host: &str, port: u16) -> Option<SocketAddr> {
        self.overrides.iter().find_map(|(from, to)| (*from == format!("{host}:{port}")).then_some(*to))
    }

    /// The addresses of a host now; an IP address stands for itself.
    ///
    /// # Errors
    /// `NotFound` when name servers say that it has none, any other kind when nobody says anything.
    pub async fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        if let Ok(ip) = host.parse() {
            return Ok(vec![ip]);
        }
        let name = host.into_name().map_err(io::Error::other)?;
        let listed = self.static_addresses(&name);
        if !listed.is_empty() {
            return Ok(listed);
        }
        let dns = self.dns(RESOLV_CONF.as_ref())?;
        let mut failure = io::Error::new(io::ErrorKind::NotFound, format!("{host} has no address"));
        for candidate in search_order(&name, &dns.search, dns.resolver.options().ndots) {
            match dns.addresses(candidate).await {
                Ok(addresses) if addresses.is_empty() => {}
                Ok(addresses) => return Ok(addresses),
                Err(error) if error.is_no_records_found() => {
                    failure = io::Error::new(io::ErrorKind::NotFound, error)
                }
                Err(error) => failure = io::Error::other(error),
            }
        }
        Err(failure)
    }

    /// The targets of a service such as `_etcd-server._tcp.example.com`, sorted; none when there are no records.
    #[doc(hidden)]
    pub async fn targets(&self, service: &str) -> io::Result<Vec<SrvTarget>> {
        let found = match self.dns(RESOLV_CONF.as_ref())?.resolver.srv_lookup(service).await {
            Ok(found) => found,
            Err(error) if error.is_no_records_found() => return Ok(Vec::new()),
            Err(error) => return Err(io::Error::other(error)),
        };
        let target = |data: &RData| match data {
            RData::SRV(record) => {
                let host = record.target.to_ascii().trim_end_matches('.').to_lowercase();
                Some(SrvTarget { host, port: record.port })
            }
            _ => None,
        };
        let mut targets: Vec<SrvTarget> =
            found.answers().iter().filter_map(|record| target(&record.data)).collect();
        targets.sort();
        targets.dedup();
        Ok(targets)
    }

    /// Returns the PTR names of an address, in lower case and without the trailing dot.
    #[doc(hidden)]
    pub async fn reverse(&self, address: IpAddr) -> io::Result<Vec<String>> {
        let dns = self.dns(RESOLV_CONF.as_ref())?;
        let found = match dns.resolver.lookup(Name::from(address), RecordType::PTR).await {
            Ok(found) => found,
            Err(error) if error.is_no_records_found() => return Ok(Vec::new()),
            Err(error) => return Err(io::Error::other(error)),
        };
        let name = |data: &RData| match data {
            RData::PTR(name) => Some(name.0.to_ascii().trim_end_matches('.').to_lowercase()),
            _ => None,
        };
        Ok(found.answers().iter().filter_map(|record| name(&record.data)).collect())
    }

    /// Returns the addresses that `/etc/hosts` lists. An unreadable file lists none.
    fn static_addresses(&self, name: &Name) -> Vec<IpAddr> {
        let Ok(hosts) = self.hosts.get(HOSTS.as_ref(), Hosts::from_system) else { return Vec::new() };
        let lookup = |family| hosts.lookup_static_host(&Query::query(name.clone(), family));
        [RecordType::AAAA, RecordType::A].into_iter().filter_map(lookup).flat_map(addresses_in).collect()
    }

    fn dns(&self, resolv_conf: &Path) -> io::Result<Arc<Dns>> {
        self.dns.get(resolv_conf, || {
            if !self.servers.is_empty() {
                let servers = self.servers.iter().map(name_server).collect();
                return Dns::new(
                    ResolverConfig::from_parts(None, Vec::new(), servers),
                    ResolverOpts::default(),
                );
            }
            let parsed = fs::read(resolv_conf).map_err(NetError::from).and_then(parse_resolv_conf);
            let (config, options) = parsed.map_err(|error| {
                io::Error::other(format!("cannot read the system's DNS configuration: {error}"))
            })?;
            Dns::new(config, options)
        })
    }
}

/// The inode, size and change time of a file, if it exists.
type FileVersion = Option<(u64, u64, i64, i64)>;

/// A value that is loaded again when its file changes.
struct FileCache<T>(Mutex<Option<(FileVersion, Arc<T>)>>);

impl<T> Default for FileCache<T> {
    fn default() -> Self {
        FileCache(Mutex::new(None))
    }
}

impl<T> FileCache<T> {
    /// Returns the current value. If the file cannot be loaded, as during a rewrite, the last value is kept.
    fn get(&self, path: &Path, load: impl FnOnce() -> io::Result<T>) -> io::Result<Arc<T>> {
        let version =
            fs::metadata(path).ok().map(|file| (file.ino(), file.len(), file.ctime(), file.ctime_nsec()));
        let mut cached = self.0.lock();
        if let Some((loaded, value)) = &*cached
            && *loaded == version
        {
            return Ok(value.clone());
        }
        match load() {
            Ok(value) => Ok(cached.insert((version, Arc::new(value))).1.clone()),
            Err(error) => cached.as_ref().map(|(_, value)| value.clone()).ok_or(error),
        }
    }
}

struct Dns {
    resolver: TokioResolver,
    search: Vec<Name>,
}

impl Dns {
    fn new(config: ResolverConfig, mut options: ResolverOpts) -> io::Result<Dns> {
        let mut search = config.search().to_vec();
        search.extend(config.domain().filter(|domain| !config.search().contains(domain)).cloned());
        options.cache_size = 0;
        options.use_hosts_file = ResolveHosts::Never;
        let builder = Resolver::builder_with_config(config, TokioRuntimeProvider::default());
        Ok(Dns { resolver: builder.with_options(options).build().map_err(io::Error::other)?, search })
    }

    /// Queries both address families of a fully qualified name, and returns IPv6 addresses first.
    async fn addresses(&self, name: Name) -> Result<Vec<IpAddr>, NetError> {
        let v4 = pin!(self.resolver.lookup(name.clone(), RecordType::A));
        let v6 = pin!(self.resolver.lookup(name, RecordType::AAAA));
        // Some servers wrongly return NXDOMAIN for AAAA (RFC 4074), so only the A query can rule out a name.
        let (is_missing, (first, other)) = match select(v4, v6).await {
            Either::Left(race) => (race.0.as_ref().is_err_and(NetError::is_nx_domain), race),
            Either::Right(race) => (false, race),
        };
        let first = first.map(addresses_in);
        let second = match is_missing || first.as_ref().is_ok_and(|addresses| !addresses.is_empty()) {
            true => tokio::time::timeout(SECOND_FAMILY_WAIT, other).await.ok(),
            false => Some(other.await),
        };
        let Some(second) = second else { return first };
        match (first, second.map(addresses_in)) {
            (Err(first), Err(second)) => Err(if first.is_no_records_found() { second } else { first }),
            (first, second) => {
                let mut addresses: Vec<_> = first.into_iter().chain(second).flatten().collect();
                addresses.sort_by_key(IpAddr::is_ipv4);
                Ok(addresses)
            }
        }
    }
}

fn addresses_in(lookup: Lookup) -> Vec<IpAddr> {
    lookup.answers().iter().filter_map(|record| record.data.ip_addr()).collect()
}

/// Returns the fully qualified names to try, in the order that resolv.conf(5) specifies.
fn search_order(name: &Name, search: &[Name], ndots: usize) -> Vec<Name> {
    let mut absolute = name.clone();
    absolute.set_fqdn(true);
    if name.is_fqdn() || absolute.is_localhost() {
        return vec![absolute];
    }
    let mut names: Vec<_> =
        search.iter().filter_map(|domain| name.clone().append_domain(domain).ok()).collect();
    let position = if usize::from(name.num_labels()) > ndots { 0 } else { names.len() };
    names.insert(position, absolute);
    names
}

fn name_server(at: &SocketAddr) -> NameServerConfig {
    let connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()].map(|mut connection| {
        connection.port = at.port();
        connection
    });
    NameServerConfig::new(at.ip(), true, connections.into())
}

impl std::fmt::Debug for Names {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Names").field("servers", &self.servers).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        Name::from_ascii(text).unwrap()
    }

    #[test]
    fn ndots_decides_whether_search_domains_come_first() {
        for (host, ndots, expected) in [
            ("db.ns", 5, "db.ns.a.test. db.ns.b.test. db.ns."),
            ("db.ns", 1, "db.ns. db.ns.a.test. db.ns.b.test."),
            ("db.ns.", 5, "db.ns."),
            ("localhost", 5, "localhost."),
        ] {
            let order = search_order(&name(host), &[name("a.test"), name("b.test")], ndots);
            assert_eq!(order.iter().map(Name::to_ascii).collect::<Vec<_>>().join(" "), expected);
        }
    }

    #[tokio::test]
    async fn resolv_conf_is_reloaded_when_it_changes() {
        let (names, file) = (Names::default(), tempfile::NamedTempFile::new().unwrap());
        for domain in ["old.test", "newer.test"] {
            fs::write(&file, format!("nameserver 127.0.0.1\nsearch {domain}\n")).unwrap();
            assert_eq!(names.dns(file.path()).unwrap().search[0], name(domain));
        }
        let loaded = names.dns(file.path()).unwrap();
        assert!(Arc::ptr_eq(&loaded, &names.dns(file.path()).unwrap()), "an unchanged file was reloaded");
        fs::write(&file, "").unwrap();
        assert!(Arc::ptr_eq(&loaded, &names.dns(file.path()).unwrap()), "a truncated file was used");
    }
}
