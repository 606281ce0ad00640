//! Parses hosts(5) and resolv.conf(5). As in Go, a line or an option that is not understood is skipped.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::time::Duration;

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
        let mut config = DnsConfig {
            servers: Vec::new(),
            search: Vec::new(),
            ndots: 1,
            timeout: Duration::from_secs(5),
            attempts: 2,
            rotates: false,
            uses_tcp: false,
        };
        for line in text.lines() {
            match Vec::from_iter(line.split_whitespace()).as_slice() {
                ["nameserver", address, ..] => config.servers.extend(server_address(address)),
                ["domain", domain, ..] => config.search = domains(&[domain]),
                ["search", list @ ..] => config.search = domains(list),
                ["options", options @ ..] => options.iter().for_each(|option| config.set(option)),
                _ => {}
            }
        }
        config.servers.truncate(SERVERS_MAX);
        if config.servers.is_empty() {
            config.servers.extend(["127.0.0.1", "::1"].into_iter().filter_map(server_address));
        }
        if let (Some((_, domain)), []) = (hostname.split_once('.'), config.search.as_slice()) {
            config.search = domains(&[domain]);
        }
        config
    }

    fn set(&mut self, option: &str) {
        let (name, value) = option.split_once(':').unwrap_or((option, ""));
        let number: u32 = value.parse().unwrap_or(0);
        match name {
            "ndots" => self.ndots = number.min(15) as usize,
            "timeout" => self.timeout = Duration::from_secs(number.max(1).into()),
            "attempts" => self.attempts = number.max(1),
            "rotate" => self.rotates = true,
            "use-vc" | "usevc" | "tcp" => self.uses_tcp = true,
            _ => {}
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

fn domains(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| word.trim_end_matches('.').to_owned()).filter(|word| !word.is_empty()).collect()
}

/// A link-local server names its interface, as in `fe80::1%eth0`.
fn server_address(text: &str) -> Option<SocketAddr> {
    let Some((address, zone)) = text.split_once('%') else {
        return Some(SocketAddr::new(text.parse().ok()?, DNS_PORT));
    };
    let by_name =
        || std::fs::read_to_string(format!("/sys/class/net/{zone}/ifindex")).ok()?.trim().parse().ok();
    let interface = zone.parse().ok().or_else(by_name)?;
    Some(SocketAddrV6::new(address.parse::<Ipv6Addr>().ok()?, DNS_PORT, 0, interface).into())
}
