//! Compares a process's URLs with its member's *registered address*, which is a peer URL in the member list.
//! [`super::placement`] decides what follows from a difference.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Members;
use kvorum_core::types::MemberId;
use kvorum_state::apply::Incarnation;

use super::message::Hello;
use crate::codec::Home;

/// What the dialing process says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    /// Random for each start. It is all that distinguishes a copy from its original.
    pub id: u64,
    /// The index of the last change of its member list.
    pub list_index: u64,
    /// By its own member list.
    pub is_away: bool,
    pub is_strict: bool,
    /// It only wants to know which process responds.
    pub is_probe: bool,
}

/// A process, and the address at which a quorum has admitted it while DNS had another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub process: u64,
    pub ip: IpAddr,
}

impl Location {
    pub(crate) fn of(incarnation: Incarnation) -> Option<Self> {
        let bits = (u128::from(incarnation.address_high) << 64) | u128::from(incarnation.address_low);
        (bits != 0)
            .then(|| Self { process: incarnation.process, ip: Ipv6Addr::from_bits(bits).to_canonical() })
    }

    pub(crate) fn add_to(self, incarnation: Incarnation) -> Incarnation {
        let bits = match self.ip {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
            IpAddr::V6(ip) => ip.to_bits(),
        };
        Incarnation {
            process: self.process,
            address_high: (bits >> 64) as u64,
            address_low: bits as u64,
            ..incarnation
        }
    }
}

/// Returns the home of a directory that is admitted with these URLs. Their order and their schemes do not count.
pub(crate) fn home_at(urls: &[String]) -> Home {
    let urls = urls.iter().flat_map(|url| HostUrl::parse(url));
    let addresses: BTreeSet<_> =
        urls.map(|url| format!("{}:{},", url.host().to_ascii_lowercase(), url.port())).collect();
    Home::At(crc32c::crc32c(String::from_iter(addresses).as_bytes()))
}

pub(crate) fn needs_dns(url: &HostUrl) -> bool {
    url.ip().is_none() && !url.scheme().is_unix()
}

/// Returns the first URL with a host name.
pub(crate) fn named_url(urls: &[String]) -> Option<HostUrl> {
    urls.iter().flat_map(|url| HostUrl::parse(url)).find(needs_dns)
}

/// Returns whether the lists share a host and port. The scheme changes when a member turns TLS on or off.
pub(crate) fn shares_address(listed: &[String], advertised: &[String]) -> bool {
    let parse = |urls: &[String]| urls.iter().flat_map(|url| HostUrl::parse(url)).collect::<Vec<_>>();
    let is_same = |listed: &HostUrl, url: &HostUrl| {
        let [full, host] = [listed, url].map(|url| url.host().trim_end_matches('.').to_ascii_lowercase());
        // SRV records add the cluster's domain to the name of a Pod, which includes its namespace.
        let adds_domain =
            host.ends_with(".svc") && full.strip_prefix(&host).is_some_and(|rest| rest.starts_with('.'));
        listed.port() == url.port()
            && (full == host || adds_domain || url.ip().is_some_and(|ip| listed.ip() == Some(ip)))
    };
    let advertised = parse(advertised);
    parse(listed).iter().any(|listed| advertised.iter().any(|url| is_same(listed, url)))
}

/// Returns whether the list has `member` at other addresses only.
pub(crate) fn is_away(members: &Members, member: MemberId, advertised: &[String]) -> bool {
    members.get(member).is_some_and(|member| !shares_address(&member.peer_urls, advertised))
}

/// Returns whether the dialer is away by the newer of its member list and `members`. A member that has missed an update
/// of the leader's URLs would otherwise never admit the leader, and so never learn of the update.
pub(crate) fn is_dialer_away(members: &Members, hello: &Hello) -> bool {
    match hello.process.list_index > members.changed_at().0 {
        true => hello.process.is_away,
        false => is_away(members, hello.from, &hello.peer_urls),
    }
}

#[cfg(test)]
mod tests {
    use kvorum_core::membership::Member;
    use kvorum_core::types::LogIndex;

    use super::super::message::Link;
    use super::*;

    #[test]
    fn only_the_host_and_port_count() {
        let listed = ["http://A.db:2380".to_owned(), "http://[::1]:2380".to_owned()];
        let shares = |url: &str| shares_address(&listed, &["http://other:1".to_owned(), url.to_owned()]);
        assert!(shares("https://a.db.:2380") && shares("http://[0:0::1]:2380"));
        assert!(!shares("http://a.db:2381") && !shares("http://a.db.copy:2380") && !shares("invalid"));
        let pod = ["http://db-0.db.prod.svc.cluster.local:1".to_owned()];
        let shares = |host: &str| shares_address(&pod, &[format!("http://{host}:1")]);
        assert!(shares("db-0.db.prod.svc") && !shares("db-0.db.test.svc") && !shares("db-0.db"));
    }

    #[test]
    fn an_incarnation_keeps_an_address_of_either_family() {
        assert_eq!(Location::of(Incarnation::default()), None);
        for ip in ["10.1.2.3", "fd00:1::9", "::1"] {
            let location = Location { process: 7, ip: ip.parse().unwrap() };
            assert_eq!(Location::of(location.add_to(Incarnation::default())), Some(location));
        }
    }

    #[test]
    fn the_newer_member_list_decides() {
        let mut members = Members::default();
        let member = Member { id: MemberId(1), peer_urls: vec!["http://a:1".into()], ..Member::default() };
        members.replace(LogIndex(5), vec![member]);
        let is_away = |urls: &[&str], (list_index, is_away): (u64, bool)| {
            let process = Process { id: 1, list_index, is_away, is_strict: false, is_probe: false };
            let hello = Hello {
                claims: Default::default(),
                cluster: 1,
                from: MemberId(1),
                to: MemberId(2),
                link: Link::Control,
                epoch: Default::default(),
                levels: Default::default(),
                peer_urls: urls.iter().map(|url| (*url).to_owned()).collect(),
                directories: Default::default(),
                process,
            };
            is_dialer_away(&members, &hello)
        };
        assert!(!is_away(&["http://a:1"], (5, false)));
        assert!(is_away(&["http://b:1"], (5, true)));
        assert!(is_away(&["http://b:1"], (9, true)), "a copy of a member that is ahead");
        assert!(is_away(&["http://b:1"], (4, false)), "it has stayed at an old address");
        assert!(!is_away(&["http://b:1"], (9, false)), "this member has missed the update");
        assert!(!is_away(&["http://a:1"], (4, true)), "the dialer has missed the update");
    }
}
