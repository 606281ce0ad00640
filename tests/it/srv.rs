//! DNS SRV: members and endpoints that stand in records, asked of a real name server.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hickory_server::Server as NameServer;
use hickory_server::net::runtime::TokioRuntimeProvider;
use hickory_server::proto::rr::rdata::{A, PTR, SOA, SRV};
use hickory_server::proto::rr::{LowerName, Name, RData, Record, RecordType, RrKey};
use hickory_server::store::in_memory::InMemoryZoneHandler;
use hickory_server::zone_handler::{AxfrPolicy, Catalog, ZoneType};
use kvorum::client::Names;
use kvorum::reason::ReasonCode;
use kvorum::types::MemberId;
use kvorum_bootstrap::{InitialCluster, ids};
use kvorum_testkit::address::{Address, PEER_PORT};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::put;
use kvorum_testkit::member::Member;
use kvorum_testkit::process::{Launch, run};
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tokio::net::UdpSocket;

use crate::bootstrap::identities;
use crate::certificates::Authority;
use crate::discovery::says;

const ZONE: &str = "cluster.test.";
const SERVERS: &str = "_etcd-server._tcp";
const SERVERS_TLS: &str = "_etcd-server-ssl._tcp";

/// A name server whose zone the story writes.
pub(crate) struct Dns {
    zone: Arc<InMemoryZoneHandler<TokioRuntimeProvider>>,
    pub(crate) at: SocketAddr,
    _server: NameServer<Catalog>,
}

impl Dns {
    pub(crate) async fn start() -> Dns {
        Dns::of(ZONE).await
    }

    /// For the zone of that name, which ends with a dot.
    pub(crate) async fn of(zone: &str) -> Dns {
        let origin = Name::from_ascii(zone).expect("a name");
        let zone = InMemoryZoneHandler::empty(origin.clone(), ZoneType::Primary, AxfrPolicy::Deny);
        let soa = SOA::new(origin.clone(), origin.clone(), 1, 60, 60, 60, 0);
        zone.upsert(Record::from_rdata(origin.clone(), 0, RData::SOA(soa)), 0).await;
        let zone = Arc::new(zone);
        let mut catalog = Catalog::new();
        catalog.upsert(origin.into(), vec![zone.clone()]);
        let mut server = NameServer::new(catalog);
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let at = socket.local_addr().expect("it is bound");
        server.register_socket(socket);
        Dns { zone, at, _server: server }
    }

    /// Takes records as a zone's file has them: `NAME TTL IN SRV PRIORITY WEIGHT PORT TARGET` or `NAME TTL IN A IP`.
    pub(crate) async fn load(&self, records: &str) {
        let name = |text: &str| Name::from_ascii(text).expect("a name");
        let number = |text: &str| text.parse().expect("a number");
        for line in records.lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            let data = match words[3..] {
                ["SRV", priority, weight, port, target] => {
                    RData::SRV(SRV::new(number(priority), number(weight), number(port), name(target)))
                }
                ["PTR", target] => RData::PTR(PTR(name(target))),
                ["A", ip] => RData::A(A(ip.parse().expect("an address"))),
                _ => panic!("no record that is known here: {line}"),
            };
            self.zone.upsert(Record::from_rdata(name(words[0]), 0, data), 0).await;
        }
    }

    /// The targets of a service, instead of those before.
    async fn list(&self, service: &str, members: &[usize], port: u16) {
        let target = |at: &usize| RData::SRV(SRV::new(0, 0, port, name(&host(*at))));
        self.replace(service, RecordType::SRV, members.iter().map(target).collect()).await;
    }

    /// Three members that are all on this machine, each at a port of its own.
    pub(crate) async fn list_on_this_machine(&self, ports: &[u16]) {
        let here = || vec![RData::A(A(Ipv4Addr::LOCALHOST))];
        for at in 0..ports.len() {
            self.replace(&host(at), RecordType::A, here()).await;
        }
        let targets = ports.iter().enumerate();
        let targets = targets.map(|(at, port)| RData::SRV(SRV::new(0, 0, *port, name(&host(at)))));
        self.replace(SERVERS, RecordType::SRV, targets.collect()).await;
    }

    /// Where a member is, instead of where it was.
    async fn place(&self, member: usize, address: &Address) {
        let ip: Ipv4Addr = address.ip().to_string().parse().expect("an address");
        self.replace(&host(member), RecordType::A, vec![RData::A(A(ip))]).await;
    }

    async fn replace(&self, relative: &str, kind: RecordType, data: Vec<RData>) {
        let name = name(relative);
        self.zone.records_mut().await.remove(&RrKey::new(LowerName::new(&name), kind));
        for data in data {
            self.zone.upsert(Record::from_rdata(name.clone(), 0, data), 0).await;
        }
    }
}

fn host(member: usize) -> String {
    format!("m{member}")
}

fn name(relative: &str) -> Name {
    let dot = if relative.is_empty() { "" } else { "." };
    Name::from_ascii(format!("{relative}{dot}{ZONE}")).expect("a name")
}

fn peer_url(member: usize) -> String {
    format!("http://{}.{}:{PEER_PORT}", host(member), ZONE.trim_end_matches('.'))
}

/// The names and the IDs that records of all three give them.
fn planned() -> Vec<(String, MemberId)> {
    let urls: Vec<String> = (0..3).map(|at| format!("infra{at}={}", peer_url(at))).collect();
    let planned = InitialCluster::parse(&urls.join(",")).expect("right");
    ids::founding_ids(&planned, "srv").into_iter().map(|(id, name, _)| (name, id)).collect()
}

/// Three addresses that the name server knows, and members there who know only the domain.
struct Stage {
    dns: Dns,
    addresses: Vec<Address>,
    members: Vec<Member>,
}

impl Stage {
    async fn set(ctx: &TestContext, more: &[&str]) -> Stage {
        let (dns, cluster_dir) = (Dns::start().await, ctx.cluster_dir());
        let addresses: Vec<Address> = (0..3).map(|_| Address::claim()).collect();
        let mut members = Vec::new();
        for (at, address) in addresses.iter().enumerate() {
            dns.place(at, address).await;
            let mut flags = Member::url_flags(&format!("infra{at}"), address);
            flags.retain(|flag| !flag.starts_with("--initial-advertise-peer-urls"));
            flags.push(format!("--initial-advertise-peer-urls={}", peer_url(at)));
            flags.push("--initial-cluster-token=srv".to_owned());
            flags.push(format!("--discovery-srv={}", ZONE.trim_end_matches('.')));
            flags.push(format!("--kvorum-name-servers={}", dns.at));
            flags.extend(more.iter().map(|flag| (*flag).to_owned()));
            members.push(Member::new(&cluster_dir, &ctx.server, &format!("infra{at}"), address, flags));
        }
        Stage { dns, addresses, members }
    }

    async fn serve(&mut self) {
        for member in &mut self.members {
            member.ready().await;
        }
        put(self.members[0].client(), "born", "by SRV").await;
    }

    /// Has a member find itself by its address, as etcd does, because it does not know its name.
    fn find_by_address(&mut self, member: usize) {
        let own_address = format!("--initial-advertise-peer-urls={}", self.addresses[member].peer_url());
        let flags = &mut self.members[member].flags;
        flags.retain(|flag| !flag.starts_with("--initial-advertise-peer-urls"));
        flags.push(own_address);
    }

    fn start(&mut self) {
        self.members.iter_mut().for_each(Member::start);
    }
}

#[test]
fn members_that_stand_in_records_form_with_the_ids_of_their_token_and_urls() {
    kvorum_test(Duration::from_secs(90), async |ctx| {
        let mut stage = Stage::set(ctx, &["--kvorum-discovery-size=3"]).await;
        stage.dns.list(SERVERS, &[0, 1, 2], PEER_PORT).await;
        // Its URL is the record's all the same.
        stage.find_by_address(1);
        stage.start();
        stage.serve().await;
        let wanted: Vec<(String, u64)> = planned().into_iter().map(|(name, id)| (name, id.0)).collect();
        let (_, mut seen) = identities(&stage.members[0]).await;
        seen.sort();
        assert_eq!(seen, wanted);

        // Records that change afterwards change nothing; a member that moves is found under its name.
        stage.dns.list(SERVERS, &[], PEER_PORT).await;
        let moved = Address::claim();
        let (before, after) = (stage.addresses[2].ip().to_string(), moved.ip().to_string());
        stage.members[2].kill();
        let flags = stage.members[2].flags.iter().map(|flag| flag.replace(&before, &after)).collect();
        let data = format!("--data-dir={}", stage.members[2].data_dir.display());
        stage.members[2] = Member::new(&ctx.cluster_dir(), &ctx.server, "infra2", &moved, flags);
        stage.members[2].flags.push(data);
        stage.dns.place(2, &moved).await;
        stage.members[2].start();
        stage.serve().await;
    });
}

#[test]
fn ssl_records_bootstrap_a_cluster_over_mutual_tls() {
    kvorum_test(Duration::from_secs(90), async |ctx| {
        let directory = tempfile::tempdir().expect("a directory");
        let ca = Authority::new(directory.path(), "ca");
        let mut stage = Stage::set(ctx, &["--kvorum-discovery-size=3", "--peer-client-cert-auth"]).await;
        for (at, member) in stage.members.iter_mut().enumerate() {
            // Connections between loopback addresses come from 127.0.0.1.
            let files = ca.sign(&[&format!("{}.cluster.test", host(at)), "127.0.0.1"]);
            for flag in member.flags.iter_mut().filter(|flag| flag.contains("peer-urls")) {
                *flag = flag.replace("http:", "https:");
            }
            for (flag, file) in [("trusted-ca", &ca.file), ("cert", &files.certificate), ("key", &files.key)]
            {
                member.flags.push(format!("--peer-{flag}-file={}", file.display()));
            }
        }
        stage.dns.list(SERVERS_TLS, &[0, 1, 2], PEER_PORT).await;
        stage.start();
        stage.serve().await;
        assert_eq!(identities(&stage.members[0]).await.1.len(), 3);
    });
}

#[test]
fn nothing_forms_of_records_that_appear_one_by_one_until_all_stand() {
    kvorum_test(Duration::from_secs(90), async |ctx| {
        let mut stage = Stage::set(ctx, &["--kvorum-discovery-size=3"]).await;
        stage.start();
        for count in 0..3 {
            stage.dns.list(SERVERS, &[0, 1, 2][..count], PEER_PORT).await;
            for member in &stage.members {
                says(member, "starting", &format!("list {count} members")).await;
            }
        }
        // One record too many, of a member that is gone.
        stage.dns.list(SERVERS, &[0, 1, 2, 9], PEER_PORT).await;
        says(&stage.members[0], "starting", "list 4 members").await;
        stage.dns.list(SERVERS, &[0, 1, 9], PEER_PORT).await;
        says(&stage.members[2], "starting", "cannot find local etcd member").await;
        stage.dns.list(SERVERS, &[0, 1, 2], PEER_PORT).await;
        if stage.members.iter_mut().any(|member| !member.is_running()) {
            panic!("a member has given up");
        }
        // Those that met the wrong record wait for a member that is not there, and look again meanwhile.
        stage.serve().await;
    });
}

/// Addresses are used again: a name may still lead to one that another member has now. Whoever has met nobody until
/// the names are right has done no harm.
#[test]
fn a_member_that_took_itself_for_another_one_is_itself_when_the_names_are_right() {
    kvorum_test(Duration::from_secs(90), async |ctx| {
        let mut stage = Stage::set(ctx, &["--kvorum-discovery-size=3"]).await;
        stage.find_by_address(1);
        let right = stage.addresses.clone();
        stage.dns.place(0, &right[1]).await;
        stage.dns.place(1, &Address::claim()).await;
        stage.dns.list(SERVERS, &[0, 1, 2], PEER_PORT).await;
        stage.members[1].start();
        let takes_itself_for = async |member: usize| {
            let (name, id) = &planned()[member];
            until(&format!("infra1 to take itself for {name}"), WAIT_TIMEOUT, async || {
                let said = stage.members[1].state().await?;
                holds(said.position.member_id == id.to_string(), &said)
            })
            .await;
        };
        takes_itself_for(0).await;
        for (member, address) in right.iter().enumerate() {
            stage.dns.place(member, address).await;
        }
        takes_itself_for(1).await;
        stage.members[0].start();
        stage.members[2].start();
        stage.serve().await;
    });
}

#[test]
fn partial_records_are_final_in_time_and_a_wrong_scheme_at_once() {
    kvorum_test(Duration::from_secs(90), async |ctx| {
        let more =
            ["--kvorum-discovery-size=3", "--kvorum-discovery-timeout=2s", "--kvorum-hold-when-refused"];
        let mut stage = Stage::set(ctx, &more).await;
        stage.dns.list(SERVERS, &[0, 1], PEER_PORT).await;
        stage.members[0].start();
        says(&stage.members[0], "refused", "expected 3; gave up after 2s").await;
        let state = stage.members[0].state().await.expect("the member responds");
        assert_eq!(state.reason_code, Some(ReasonCode::RecordsIncomplete));
        let health = stage.members[0].client().health().await.expect("it answers");
        assert!(health.reason.contains("list 2 members"), "{health:?}");
        let status = stage.members[0].status().await.expect_err("it does not run").to_string();
        assert!(status.contains("member is not running: ") && status.contains("list 2 members"), "{status}");

        stage.dns.list(SERVERS, &[1, 2], PEER_PORT).await;
        stage.dns.list(SERVERS_TLS, &[0], PEER_PORT).await;
        stage.members[0].kill();
        stage.members[0].start();
        let words = format!(
            "bootstrap at https://m0.cluster.test:{PEER_PORT} from DNS for etcd-server-ssl has scheme mismatch with \
             expected peer http://m0.cluster.test:{PEER_PORT}"
        );
        says(&stage.members[0], "refused", &words).await;
    });
}

#[test]
fn without_a_size_two_equal_answers_are_the_members_and_kvorumctl_finds_them_too() {
    kvorum_test(Duration::from_secs(90), async |ctx| {
        let mut stage = Stage::set(ctx, &["--discovery-srv-name=prod"]).await;
        stage.dns.list("_etcd-server-prod._tcp", &[0, 1, 2], PEER_PORT).await;
        stage.start();
        stage.serve().await;
        let folder = ctx.dir().to_owned();
        let call = async |words: &[&str]| {
            let mut arguments = vec![
                format!("--discovery-srv={}", ZONE.trim_end_matches('.')),
                format!("--name-servers={}", stage.dns.at),
            ];
            arguments.extend(words.iter().map(|word| (*word).to_owned()));
            let log = ctx.log_file("kvorumctl");
            let program = program("kvorumctl").into();
            run(
                &Launch { program, arguments, environment: Vec::new(), dir: folder.clone(), log },
                WAIT_TIMEOUT,
            )
            .await
        };
        let (code, said) = call(&["get", "born"]).await;
        assert!(code == Some(1) && said.contains("dns lookup errors"), "{code:?} {said}");
        stage.dns.list("_etcd-client._tcp", &[0, 1], kvorum_testkit::address::CLIENT_PORT).await;
        let (code, said) = call(&["get", "born", "--command-timeout=60s"]).await;
        assert_eq!((code, said.as_str()), (Some(0), "born\nby SRV\n"));
        let (code, said) = call(&[
            "get",
            "born",
            "--insecure-discovery=false",
            "--endpoints=127.0.0.1:9",
            "--command-timeout=1s",
        ])
        .await;
        assert!(
            code == Some(1) && said.contains("ignoring discovered insecure endpoint \"http://m0."),
            "{code:?} {said}"
        );
    });
}

/// What everything here stands on: nothing is remembered, hosts are told in one spelling, and a service
/// without records is no error, while a name server that does not answer is one.
#[tokio::test]
async fn names_are_asked_anew_each_time() {
    let dns = Dns::start().await;
    let names = Names::asking([dns.at]);
    assert_eq!(names.addresses("127.0.0.9").await.expect("it is one"), [IpAddr::from([127, 0, 0, 9])]);
    for last in [11, 12] {
        let ip = Ipv4Addr::new(127, 0, 0, last);
        dns.replace("m0", RecordType::A, vec![RData::A(A(ip))]).await;
        assert_eq!(names.addresses("m0.cluster.test").await.expect("there is a record"), [IpAddr::from(ip)]);
    }
    assert!(names.addresses("nobody.cluster.test").await.is_err());

    let service = format!("{SERVERS}.{}", ZONE.trim_end_matches('.'));
    assert_eq!(names.targets(&service).await.expect("no records are no error"), []);
    let target = |host: &str, port| RData::SRV(SRV::new(0, 0, port, name(host)));
    dns.replace(SERVERS, RecordType::SRV, vec![target("M2", 2380), target("m1", 2380), target("m2", 2381)])
        .await;
    let told: Vec<_> = names.targets(&service).await.expect("there are records");
    let told: Vec<_> = told.iter().map(|target| (&*target.host, target.port)).collect();
    assert_eq!(told, [("m1.cluster.test", 2380), ("m2.cluster.test", 2380), ("m2.cluster.test", 2381)]);

    // Nobody listens there: loopback says so at once.
    let nobody = Names::asking([SocketAddr::from((Address::claim().ip(), 53))]);
    assert!(nobody.targets(&service).await.is_err());
}
