//! DNS discovery from the SRV records `_etcd-server._tcp.DOMAIN` and `_etcd-server-ssl._tcp.DOMAIN`.
//!
//! A partial response would give the wrong member list. The records are therefore used only if two consecutive
//! lookups agree and their number matches `--kvorum-discovery-size`, if that is set.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kvorum_client::ServerState;
use kvorum_core::host_url::{HostUrl, Scheme};
use kvorum_core::reason::ReasonCode;
use tokio::time::{Instant, sleep};

use crate::error::StartError;
use crate::flags::initial_cluster::InitialCluster;
use crate::flags::{BootstrapFlags, SrvSource};
use crate::members::initial_members::InitialMembers;
use crate::status::local_member::LocalMember;
use crate::status::progress::ProgressLog;

/// The pause between lookups.
const PAUSE: Duration = Duration::from_secs(1);

/// The pause between lookups during the handshake.
const PAUSE_AFTERWARDS: Duration = Duration::from_secs(3);

/// One look-up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SrvRecords {
    /// What the records point at, under the scheme of their service.
    targets: BTreeSet<HostUrl>,
    /// Those of them that are this member.
    own: BTreeSet<HostUrl>,
}

/// What a look-up means.
#[derive(Clone, Debug, PartialEq, Eq)]
enum SrvVerdict {
    Complete(InitialCluster),
    /// May change yet.
    Wait(String),
    /// Wrong whatever comes.
    Wrong(String),
}

/// Repeats the lookup until the records are complete or the discovery timeout passes.
pub(crate) async fn look_up(
    local: &Arc<LocalMember>,
    flags: &BootstrapFlags,
    source: &SrvSource,
) -> Result<InitialMembers, StartError> {
    let since = Instant::now();
    let mut waits = ProgressLog::new("waiting for SRV records");
    let mut before = None;
    loop {
        let look = match ask(local, flags, source).await {
            Ok(seen) => {
                let look = evaluate(flags, source, before.as_ref(), &seen);
                before = Some(seen);
                look
            }
            Err(unanswered) => SrvVerdict::Wait(unanswered),
        };
        let why = match look {
            SrvVerdict::Complete(cluster) => {
                tracing::info!(discovery_srv = source.domain, cluster = %cluster, "got bootstrap from DNS");
                return Ok(InitialMembers { name: flags.name.clone(), cluster, token: flags.token.clone() });
            }
            SrvVerdict::Wrong(why) => return Err(StartError::invalid_config(why)),
            SrvVerdict::Wait(why) => why,
        };
        if since.elapsed() + PAUSE > flags.patience {
            return Err(StartError::Refused(
                ReasonCode::RecordsIncomplete,
                format!("{why}; gave up after {:?}", flags.patience),
            ));
        }
        waits.report(local, ServerState::Starting, &why, Vec::new());
        sleep(PAUSE).await;
    }
}

/// Repeats the lookup during the handshake, and returns when the records list other members or identify this one
/// differently. Changes are ignored once all members have met, because they may have created the cluster. So is a
/// shorter list, unless the size is set.
pub(crate) async fn changed(
    local: &LocalMember,
    flags: &BootstrapFlags,
    source: &SrvSource,
    initial: &InitialMembers,
) -> InitialMembers {
    let (mut before, mut told) = (None, None);
    loop {
        sleep(PAUSE_AFTERWARDS).await;
        let Ok(seen) = ask(local, flags, source).await else { continue };
        if let SrvVerdict::Complete(cluster) = evaluate(flags, source, before.as_ref(), &seen) {
            let found = InitialMembers { cluster, ..initial.clone() };
            let is_whole = flags.size.is_some() || found.cluster.len() >= initial.cluster.len();
            let is_other = (found.plan(), found.me()) != (initial.plan(), initial.me());
            if is_whole && is_other {
                let (discovery_srv, cluster) = (&source.domain, &found.cluster);
                if !local.directory.has_met_all(&initial.plan()) {
                    tracing::warn!(discovery_srv, %cluster, "SRV records changed; restarting bootstrap");
                    return found;
                }
                if told.as_ref() != Some(&seen) {
                    tracing::warn!(
                        discovery_srv,
                        %cluster,
                        "ignoring changed SRV records because the previous members may already have \
                         created the cluster; if they do not, restart this member to use the new records"
                    );
                    told = Some(seen.clone());
                }
            }
        }
        before = Some(seen);
    }
}

async fn ask(local: &LocalMember, flags: &BootstrapFlags, source: &SrvSource) -> Result<SrvRecords, String> {
    let mut seen = SrvRecords::default();
    let own_scheme = flags.own_scheme();
    for (scheme, service) in source.services() {
        let found = match local.host.http.names().targets(&service).await {
            Ok(found) => found,
            // The other scheme's service may not exist, and its lookup may end at a failing server.
            Err(_) if scheme != own_scheme => continue,
            Err(error) => return Err(format!("error querying DNS SRV records for {service}: {error}")),
        };
        for target in found {
            let host = if target.host.contains(':') { format!("[{}]", target.host) } else { target.host };
            let url = HostUrl::parse(&format!("{}://{host}:{}", scheme.as_str(), target.port))
                .map_err(|problem| format!("SRV record of {service}: {problem}"))?;
            seen.targets.insert(url);
        }
    }
    seen.own = own_by_name(&flags.advertise_peer, &seen.targets);
    if seen.own.is_empty() {
        for url in &seen.targets {
            if has_own_address(local, flags, url).await {
                seen.own.insert(url.clone());
            }
        }
    }
    Ok(seen)
}

/// The targets with the own name, else the one place that the own name is the beginning of: records tell whole
/// names, and within a domain shorter ones do. Where a name tells, addresses are not compared: those of Pods are used
/// again, and names may lag behind.
fn own_by_name(own: &[HostUrl], targets: &BTreeSet<HostUrl>) -> BTreeSet<HostUrl> {
    let named = |is_named: fn(&str, &str) -> bool| -> BTreeSet<HostUrl> {
        let is_own = |target: &&HostUrl| {
            let same_port = own.iter().filter(|own| own.port() == target.port());
            same_port.map(HostUrl::host).any(|own| is_named(target.host(), own))
        };
        targets.iter().filter(is_own).cloned().collect()
    };
    let same = named(|target, own| target.eq_ignore_ascii_case(own));
    if !same.is_empty() {
        return same;
    }
    let longer = named(|target, own| {
        let (start, rest) = target.split_at_checked(own.len()).unwrap_or_default();
        start.eq_ignore_ascii_case(own) && rest.starts_with('.')
    });
    let places: BTreeSet<&str> = longer.iter().map(HostUrl::authority).collect();
    if places.len() == 1 { longer } else { BTreeSet::new() }
}

async fn has_own_address(local: &LocalMember, flags: &BootstrapFlags, url: &HostUrl) -> bool {
    let Ok(addresses) = local.host.http.addresses(url).await else { return false };
    for own in flags.advertise_peer.iter().filter(|own| own.port() == url.port()) {
        if local.host.http.addresses(own).await.is_ok_and(|own| own.iter().any(|ip| addresses.contains(ip))) {
            return true;
        }
    }
    false
}

impl SrvSource {
    fn services(&self) -> [(Scheme, String); 2] {
        let suffix = if self.suffix.is_empty() { String::new() } else { format!("-{}", self.suffix) };
        [(Scheme::Https, "etcd-server-ssl"), (Scheme::Http, "etcd-server")]
            .map(|(scheme, service)| (scheme, format!("_{service}{suffix}._tcp.{}", self.domain)))
    }
}

fn evaluate(
    flags: &BootstrapFlags,
    source: &SrvSource,
    before: Option<&SrvRecords>,
    seen: &SrvRecords,
) -> SrvVerdict {
    let own_scheme = flags.own_scheme();
    // A place that stands under both services is one member, reached as this one is.
    let has_own_scheme = |url: &HostUrl| {
        seen.targets.iter().any(|other| other.scheme() == own_scheme && other.authority() == url.authority())
    };
    let targets: Vec<&HostUrl> =
        seen.targets.iter().filter(|url| url.scheme() == own_scheme || !has_own_scheme(url)).collect();
    let own: Vec<&&HostUrl> = targets.iter().filter(|url| seen.own.contains(**url)).collect();
    let domain = &source.domain;
    match own.as_slice() {
        [own] if own.scheme() != own_scheme => {
            let advertised = flags.advertise_peer.iter().map(HostUrl::as_str).collect::<Vec<_>>().join(",");
            let service = if own.scheme() == Scheme::Https { "etcd-server-ssl" } else { "etcd-server" };
            return SrvVerdict::Wrong(format!(
                "bootstrap at {own} from DNS for {service} has scheme mismatch with expected peer {advertised}"
            ));
        }
        [one, another, ..] => {
            return SrvVerdict::Wait(format!(
                "SRV records of {domain} list {one} and {another}, which are both this member; remove one \
                 of them"
            ));
        }
        _ => {}
    }
    let listed = targets.iter().map(|url| url.authority()).collect::<Vec<_>>().join(",");
    let wanted = flags.size.unwrap_or(targets.len().max(1));
    if targets.len() != wanted {
        return SrvVerdict::Wait(format!(
            "SRV records of {domain} list {} members ({listed}), expected {wanted}",
            targets.len()
        ));
    }
    let [own] = own.as_slice() else {
        let name = &flags.name;
        return SrvVerdict::Wait(format!(
            "cannot find local etcd member {name:?} in SRV records of {domain} ({listed})"
        ));
    };
    if before != Some(seen) {
        return SrvVerdict::Wait(format!(
            "confirming the SRV records of {domain} with a second lookup ({listed})"
        ));
    }
    let name = |url: &HostUrl| match url == **own {
        true => flags.name.clone(),
        // The record does not say it. A founder's name is what it tells by itself.
        false => url.authority().to_owned(),
    };
    let cluster = InitialCluster::from_members(targets.iter().map(|url| (name(url), vec![(*url).clone()])));
    match cluster.len() == targets.len() {
        true => SrvVerdict::Complete(cluster),
        false => SrvVerdict::Wrong(format!(
            "--name={} is the address of another member of {domain}; choose a different name",
            flags.name
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::{ClusterState, Recover, Source};

    fn source() -> SrvSource {
        SrvSource { domain: "example.com".to_owned(), suffix: String::new() }
    }

    fn first(size: Option<usize>) -> BootstrapFlags {
        BootstrapFlags {
            name: "a".to_owned(),
            state: ClusterState::New,
            token: "t".to_owned(),
            source: Source::Srv(source()),
            size,
            advertise_peer: vec![HostUrl::parse("http://a.example.com:2380").expect("a URL")],
            patience: PAUSE,
            managed: false,
            await_grant: false,
            wait_until_added: false,
            discarded_verification: None,
            peer_hints: Default::default(),
            hold: false,
            standby: false,
            recover: Recover::No,
            max_feature_level: kvorum_core::feature::FeatureLevel::LATEST,
        }
    }

    fn seen(targets: &[&str], own: &[&str]) -> SrvRecords {
        let urls = |texts: &[&str]| texts.iter().map(|text| HostUrl::parse(text).expect("a URL")).collect();
        SrvRecords { targets: urls(targets), own: urls(own) }
    }

    const THREE: [&str; 3] =
        ["http://a.example.com:2380", "http://b.example.com:2380", "http://c.example.com:2380"];

    fn waits(size: Option<usize>, before: Option<&SrvRecords>, now: &SrvRecords, part: &str) {
        match evaluate(&first(size), &source(), before, now) {
            SrvVerdict::Wait(why) => assert!(why.contains(part), "{why}"),
            look => panic!("{part}: {look:?}"),
        }
    }

    fn is_wrong(now: &SrvRecords, part: &str) {
        match evaluate(&first(Some(3)), &source(), Some(now), now) {
            SrvVerdict::Wrong(why) => assert!(why.contains(part), "{why}"),
            look => panic!("{part}: {look:?}"),
        }
    }

    #[test]
    fn so_many_targets_seen_twice_are_the_members() {
        let now = seen(&THREE, &THREE[..1]);
        for size in [Some(3), None] {
            waits(size, None, &now, "second lookup");
            let look = evaluate(&first(size), &source(), Some(&now), &now);
            let SrvVerdict::Complete(cluster) = look else { panic!("{look:?}") };
            assert_eq!(cluster.urls_of("a").map(|urls| urls[0].as_str()), Some(THREE[0]));
            assert_eq!(cluster.len(), 3);
        }
        waits(Some(3), Some(&seen(&THREE[..2], &THREE[..1])), &now, "second lookup");
    }

    #[test]
    fn partial_and_foreign_records_are_waited_out() {
        let two = seen(&THREE[..2], &THREE[..1]);
        waits(
            Some(3),
            Some(&two),
            &two,
            "list 2 members (a.example.com:2380,b.example.com:2380), expected 3",
        );
        let four = seen(&[THREE[0], THREE[1], THREE[2], "http://old.example.com:2380"], &THREE[..1]);
        waits(Some(3), Some(&four), &four, "list 4 members");
        let none = seen(&[], &[]);
        waits(None, Some(&none), &none, "list 0 members (), expected 1");
        // An address that another member had before, for all we know.
        let twice = seen(&THREE, &THREE[..2]);
        waits(Some(3), Some(&twice), &twice, "which are both this member");
        let others = seen(&THREE, &[]);
        waits(Some(3), Some(&others), &others, r#"cannot find local etcd member "a" in SRV records"#);
    }

    #[test]
    fn a_wrong_scheme_is_told() {
        let tls = "https://a.example.com:2380";
        is_wrong(
            &seen(&[tls, THREE[1], THREE[2]], &[tls]),
            "has scheme mismatch with expected peer http://a.",
        );
        let mixed = seen(&[THREE[0], "https://b.example.com:2380", THREE[2]], &THREE[..1]);
        let verdict = evaluate(&first(Some(3)), &source(), Some(&mixed), &mixed);
        let SrvVerdict::Complete(cluster) = verdict else { panic!("{verdict:?}") };
        assert_eq!(cluster.urls().filter(|url| url.scheme() == Scheme::Https).count(), 1);
        // Under both services a place is one member.
        let both = seen(&[THREE[0], THREE[1], THREE[2], tls], &[THREE[0], tls]);
        assert!(matches!(evaluate(&first(Some(3)), &source(), Some(&both), &both), SrvVerdict::Complete(_)));
    }

    #[test]
    fn a_member_finds_itself_by_its_name_with_and_without_its_domain() {
        let urls = |hosts: &[&str]| -> BTreeSet<HostUrl> {
            hosts.iter().map(|host| HostUrl::parse(&format!("http://{host}")).expect("a URL")).collect()
        };
        let whole = ["db-1.db.prod.svc.cluster.local:2380", "db-11.db.prod.svc.cluster.local:2380"];
        let story: [(&str, &[&str], &[&str]); 7] = [
            ("db-1.db.prod.svc:2380", &whole, &whole[..1]),
            ("DB-1.db.prod.svc.cluster.local:2380", &whole, &whole[..1]),
            ("db-1.db.prod.svc:2381", &whole, &[]),
            ("db-2.db.prod.svc:2380", &whole, &[]),
            // The whole name counts before the beginning of another.
            ("a.test:1", &["a.test:1", "a.test.test:1"], &["a.test:1"]),
            // Which of them is it? Addresses have to tell.
            ("a:1", &["a.east:1", "a.west:1"], &[]),
            ("10.0.0.1:1", &["10.0.0.1:1", "10.0.0.11:1"], &["10.0.0.1:1"]),
        ];
        for (own, targets, found) in story {
            let own: Vec<HostUrl> = urls(&[own]).into_iter().collect();
            assert_eq!(own_by_name(&own, &urls(targets)), urls(found), "{own:?}");
        }
    }

    #[test]
    fn services_have_etcds_names() {
        let named = SrvSource { suffix: "prod".to_owned(), ..source() };
        let names = named.services().map(|(_, service)| service);
        assert_eq!(names, ["_etcd-server-ssl-prod._tcp.example.com", "_etcd-server-prod._tcp.example.com"]);
        assert_eq!(source().services()[1].1, "_etcd-server._tcp.example.com");
    }
}
