//! Parses hosts(5) and resolv.conf(5). As in Go, a line or an option that is not understood is skipped.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kvorum_core::dial::socket_address;
use kvorum_core::host_url::split_zone;

const DNS_PORT: u16 = 53;
const SERVERS_MAX: usize = 3;

/// The names of a hosts file in its order, each with its address.
#[derive(Default)]
pub(super) struct Hosts(Vec<(String, IpAddr)>);

impl Hosts {
    pub(super) fn parse(text: &str) -> Hosts {
        let entries = text.lines().filter_map(|line| {
            let mut words = line.split('#').next()?.split_whitespace();
            let address = words.next()?.parse().ok()?;
            Some(words.map(move |name| (Self::key(name), address)))
        });
        Hosts(entries.flatten().collect())
    }

    pub(super) fn addresses(&self, host: &str) -> Vec<IpAddr> {
        let key = Self::key(host);
        self.0.iter().filter(|(name, _)| *name == key).map(|(_, address)| *address).collect()
    }

    pub(super) fn names(&self, address: IpAddr) -> Vec<String> {
        let entries = self.0.iter().filter(|(_, listed)| *listed == address);
        entries.map(|(name, _)| name.trim_end_matches('.').to_owned()).collect()
    }

    /// A trailing dot matters only after a single label.
    fn key(name: &str) -> String {
        name.strip_suffix('.').filter(|rest| rest.contains('.')).unwrap_or(name).to_ascii_lowercase()
    }
}

#[derive(Clone, Debug)]
pub(super) struct DnsConfig {
    pub servers: Vec<SocketAddr>,
    /// Without trailing dots.
    pub search: Vec<String>,
    pub ndots: usize,
    /// How long one server may take for one query.
    pub timeout: Duration,
    pub attempts: u32,
    pub rotates: bool,
    pub uses_tcp: bool,
}

impl DnsConfig {
    /// Without a search list, the domain of `hostname` is searched. Without a server, this machine is asked.
    pub(super) fn parse(text: &str, hostname: &str) -> DnsConfig {
        let (file, _skipped) = resolv_conf::Config::parse_with_errors(text.as_bytes());
        let mut search = domains(file.get_last_search_or_domain().map(String::as_str));
        if search.is_empty() {
            search = domains(hostname.split_once('.').map(|(_, domain)| domain));
        }
        DnsConfig {
            servers: servers(text),
            search,
            ndots: file.ndots.min(15) as usize,
            timeout: Duration::from_secs(file.timeout.max(1).into()),
            attempts: file.attempts.max(1),
            rotates: file.rotate,
            uses_tcp: file.use_vc,
        }
    }

    /// Returns the fully qualified names to try, in order and without trailing dots.
    pub(super) fn candidates(&self, host: &str) -> Vec<String> {
        if let Some(absolute) = host.strip_suffix('.') {
            return vec![absolute.to_owned()];
        }
        let mut names = Vec::from_iter(self.search.iter().map(|domain| format!("{host}.{domain}")));
        let position = if host.matches('.').count() >= self.ndots { 0 } else { names.len() };
        names.insert(position, host.to_owned());
        names
    }
}

fn domains<'a>(words: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let words = words.into_iter().map(|word| word.trim_end_matches('.').to_owned());
    words.filter(|word| !word.is_empty()).collect()
}

/// Reads the `nameserver` lines. The library drops a server on an interface such as `br-lan` or `eth0.7`, which Go uses.
fn servers(text: &str) -> Vec<SocketAddr> {
    let listed = text.lines().filter_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
        ["nameserver", address, ..] => server_address(address),
        _ => None,
    });
    let mut servers = Vec::from_iter(listed.take(SERVERS_MAX));
    if servers.is_empty() {
        servers.extend(["127.0.0.1", "::1"].into_iter().filter_map(server_address));
    }
    servers
}

/// A link-local server names its interface, as in `fe80::1%eth0`.
fn server_address(text: &str) -> Option<SocketAddr> {
    let ip = split_zone(text).0.parse().ok()?;
    // Without the escape, the start of an index such as 251 would be taken for one.
    socket_address(&text.replace('%', "%25"), ip, DNS_PORT).ok()
}
