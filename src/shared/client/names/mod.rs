//! Resolves host names and SRV records without the C library, which a static binary cannot rely on.
//!
//! It follows Go's resolver, so that a name means what it means to etcd. Decision 24 says why no library does.
//!
//! Responses are not cached by default, because a Pod keeps its name when its address changes. `/etc/hosts` takes
//! precedence over DNS, and both it and `/etc/resolv.conf` are reloaded when they change.

mod files;
mod outages;
mod query;
mod recent;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use hickory_proto::rr::{Name, RData, RecordType};
use kvorum_core::host_url::split_zone;
use parking_lot::Mutex;

use self::files::{DnsConfig, Hosts};
use self::query::Wanted;
use self::recent::RecentLookups;

const HOSTS: &str = "/etc/hosts";
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// A name resolver. Cheap to clone.
#[derive(Clone, Default)]
pub struct Names {
    /// If empty, the servers in `/etc/resolv.conf` are used.
    servers: Arc<[SocketAddr]>,
    hosts: Arc<FileCache<Hosts>>,
    dns: Arc<FileCache<DnsConfig>>,
    overrides: Arc<[(String, SocketAddr)]>,
    recent: Option<Arc<RecentLookups>>,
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

    /// Makes [`Names::addresses`] reuse each result for `lifetime`, even if it is an error.
    #[doc(hidden)]
    pub fn with_cache(self, lifetime: Duration) -> Names {
        Names { recent: Some(Arc::new(RecentLookups::new(lifetime))), ..self }
    }

    pub(super) fn override_for(&self, host: &str, port: u16) -> Option<SocketAddr> {
        self.overrides.iter().find_map(|(from, to)| (*from == format!("{host}:{port}")).then_some(*to))
    }

    /// The addresses of a host now; an IP address stands for itself, without its zone.
    ///
    /// # Errors
    /// `NotFound` when name servers say that it has none, any other kind when nobody says anything.
    pub async fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        if let Ok(ip) = split_zone(host).0.parse() {
            return Ok(vec![ip]);
        }
        if let Some(result) = self.recent.as_ref().and_then(|recent| recent.get(host)) {
            return result;
        }
        let result = resolve(&self.hosts(), &self.config(RESOLV_CONF.as_ref()), host).await;
        if let Some(recent) = &self.recent {
            recent.record(host, &result);
        }
        result
    }

    /// The targets of a service such as `_etcd-server._tcp.example.com`, sorted; none when there are no records.
    #[doc(hidden)]
    pub async fn targets(&self, service: &str) -> io::Result<Vec<SrvTarget>> {
        let found =
            search(&self.config(RESOLV_CONF.as_ref()), service, Wanted::Records(RecordType::SRV)).await?;
        let target = |data: &RData| match data {
            RData::SRV(record) => {
                let host = record.target.to_ascii().trim_end_matches('.').to_lowercase();
                Some(SrvTarget { host, port: record.port })
            }
            _ => None,
        };
        let mut targets: Vec<SrvTarget> = found.iter().filter_map(target).collect();
        targets.sort();
        targets.dedup();
        Ok(targets)
    }

    /// Returns the PTR names of an address, in lower case and without the trailing dot.
    #[doc(hidden)]
    pub async fn reverse(&self, address: IpAddr) -> io::Result<Vec<String>> {
        let listed = self.hosts().names(address);
        if !listed.is_empty() {
            return Ok(listed);
        }
        if address.is_loopback() {
            return Ok(vec!["localhost".to_owned()]);
        }
        let (config, name) = (self.config(RESOLV_CONF.as_ref()), Name::from(address).to_ascii());
        let found = search(&config, &name, Wanted::Records(RecordType::PTR)).await?;
        let name = |data: &RData| match data {
            RData::PTR(name) => Some(name.0.to_ascii().trim_end_matches('.').to_lowercase()),
            _ => None,
        };
        Ok(found.iter().filter_map(name).collect())
    }

    fn hosts(&self) -> Arc<Hosts> {
        self.hosts.get(HOSTS.as_ref(), Hosts::parse)
    }

    fn config(&self, resolv_conf: &Path) -> Arc<DnsConfig> {
        self.dns.get(resolv_conf, |text| match self.servers.is_empty() {
            true => DnsConfig::parse(text, &hostname()),
            false => DnsConfig { servers: self.servers.to_vec(), ..DnsConfig::parse("", "") },
        })
    }
}

fn hostname() -> String {
    fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned()
}

/// Returns IPv6 addresses first.
async fn resolve(hosts: &Hosts, config: &DnsConfig, host: &str) -> io::Result<Vec<IpAddr>> {
    let mut addresses = match hosts.addresses(host) {
        listed if !listed.is_empty() => listed,
        _ if is_in_zone(host, "localhost") => vec![Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()],
        _ => search(config, host, Wanted::Addresses).await?.iter().filter_map(RData::ip_addr).collect(),
    };
    if addresses.is_empty() {
        return Err(io::Error::new(io::ErrorKind::NotFound, format!("no records found for {host}")));
    }
    addresses.sort_by_key(IpAddr::is_ipv4);
    Ok(addresses)
}

/// Reserved names are never sent to a server (RFC 6761, RFC 7686).
async fn search(config: &DnsConfig, host: &str, wanted: Wanted) -> io::Result<Vec<RData>> {
    if ["localhost", "invalid", "onion"].iter().any(|zone| is_in_zone(host, zone)) {
        return Ok(Vec::new());
    }
    Box::pin(query::search(config, host, wanted)).await
}

fn is_in_zone(host: &str, zone: &str) -> bool {
    host.trim_end_matches('.').rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case(zone))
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
    /// Returns the current value. If the file is unreadable or empty, as during a rewrite, the last value is kept.
    fn get(&self, path: &Path, parse: impl FnOnce(&str) -> T) -> Arc<T> {
        let version =
            fs::metadata(path).ok().map(|file| (file.ino(), file.len(), file.ctime(), file.ctime_nsec()));
        let mut cached = self.0.lock();
        if let Some((loaded, value)) = &*cached
            && *loaded == version
        {
            return value.clone();
        }
        match fs::read(path) {
            Ok(bytes) if !bytes.is_empty() => {
                cached.insert((version, Arc::new(parse(&String::from_utf8_lossy(&bytes))))).1.clone()
            }
            _ => cached.as_ref().map_or_else(|| Arc::new(parse("")), |(_, value)| value.clone()),
        }
    }
}

impl std::fmt::Debug for Names {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Names").field("servers", &self.servers).finish()
    }
}
