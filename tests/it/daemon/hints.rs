//! Members that get their peers' addresses from a hints file, as under the operator.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use hickory_server::proto::rr::RecordType;
use kvorum_client::{Role, ServerState};
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::address::{Address, PEER_PORT};
use kvorum_testkit::call::{add_member, promote_member, range, remove_member};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::put;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::server;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tokio::net::TcpListener;

use super::dns::faulty_proxy;
use crate::certificates::Authority;
use crate::range_request;
use crate::srv::Dns;

const LIMIT: Duration = Duration::from_secs(180);
const CONNECTED: &str = "established TCP streaming connection";

/// A member with a fixed host name, whose address and UID are new each time that it is created.
struct Pod {
    member: Member,
    address: Address,
    uid: String,
    hints: PathBuf,
}

fn host(ordinal: usize) -> String {
    format!("m{ordinal}.cluster.test")
}

fn peer_url(ordinal: usize) -> String {
    format!("http://{}:{PEER_PORT}", host(ordinal))
}

impl Pod {
    /// Returns a stopped member. The first three bootstrap the cluster, and later ones join it.
    fn new(ctx: &TestContext, name_server: SocketAddr, ordinal: usize) -> Pod {
        let address = Address::claim();
        let name = format!("m{ordinal}");
        let uid = format!("uid-{}", address.ip());
        let hints = ctx.dir().join(&uid);
        fs::write(&hints, "").unwrap();
        let initial = Vec::from_iter((0..=ordinal.max(2)).map(|peer| format!("m{peer}={}", peer_url(peer))));
        let mut flags = Member::url_flags(&name, &address);
        flags.extend([
            format!("--initial-advertise-peer-urls={}", peer_url(ordinal)),
            format!("--initial-cluster={}", initial.join(",")),
            format!("--initial-cluster-state={}", if ordinal < 3 { "new" } else { "existing" }),
            format!("--kvorum-name-servers={name_server}"),
        ]);
        let mut member = Member::new(&ctx.cluster_dir(), &server(), &name, &address, flags);
        let variables = [
            ("KVORUM_PEER_HINTS_FILE", hints.to_str().unwrap()),
            ("KVORUM_PEER_HINTS_OWNER", &uid),
            ("KVORUM_STRICT_PEER_URLS", "true"),
            ("KVORUM_WAIT_UNTIL_ADDED", "true"),
        ];
        member.environment.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        Pod { member, address, uid, hints }
    }

    fn with_data_of(self, original: &Pod) -> Pod {
        let directories: [&Path; 2] = [&original.member.data_dir, &self.member.data_dir];
        assert!(Command::new("cp").arg("-a").args(directories).status().unwrap().success());
        self
    }

    /// Replaces the file atomically, as the kubelet does. `addresses` is indexed by ordinal.
    fn set_hints(&self, addresses: &[Ipv4Addr]) {
        let lines = addresses.iter().enumerate().map(|(ordinal, ip)| format!("{ip} {}\n", host(ordinal)));
        let temporary = self.hints.with_file_name("hints.new");
        fs::write(&temporary, format!("owner {}\n{}", self.uid, String::from_iter(lines))).unwrap();
        fs::rename(temporary, &self.hints).unwrap();
    }

    async fn wait_for_report(&self, phrase: &str) -> ServerState {
        until(phrase, WAIT_TIMEOUT, async || {
            let report = self.member.state().await?;
            holds(report.summary().contains(phrase), &report).map(|()| report.state)
        })
        .await
    }
}

fn three_pods(ctx: &TestContext, name_server: SocketAddr) -> Vec<Pod> {
    (0..3).map(|ordinal| Pod::new(ctx, name_server, ordinal)).collect()
}

fn publish_hints(pods: &[Pod]) {
    let addresses = Vec::from_iter(pods.iter().map(|pod| pod.address.ip()));
    pods.iter().for_each(|pod| pod.set_hints(&addresses));
}

async fn publish_records(dns: &Dns, pods: &[Pod]) {
    for (ordinal, pod) in pods.iter().enumerate() {
        dns.load(&format!("{}. 0 IN A {}", host(ordinal), pod.address.ip())).await;
    }
}

fn start(pods: &mut [Pod]) {
    pods.iter_mut().for_each(|pod| pod.member.start());
}

/// Writes through each member, and reads that key from the first.
async fn assert_one_cluster(pods: &mut [Pod]) {
    for pod in &mut *pods {
        pod.member.ready().await;
    }
    for pod in &*pods {
        put(pod.member.client(), &pod.uid, "value").await;
        assert_eq!(range(pods[0].member.client(), &range_request(&pod.uid)).await.count, 1);
    }
}

#[test]
fn a_cluster_forms_grows_and_moves_while_dns_is_down() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let silent = faulty_proxy(dns.at, |_| None).await;
        let mut pods = three_pods(ctx, silent);
        start(&mut pods);
        pods[2].wait_for_report("").await;
        publish_hints(&pods);
        assert_one_cluster(&mut pods).await;

        pods.push(Pod::new(ctx, silent, 3));
        let learner = add_member(pods[0].member.client(), &peer_url(3), Role::Learner).await;
        pods[3].member.start();
        publish_hints(&pods);
        promote_member(pods[0].member.client(), learner).await;
        assert_one_cluster(&mut pods).await;

        pods.iter_mut().for_each(|pod| pod.member.kill());
        let mut moved =
            Vec::from_iter((0..4).map(|ordinal| Pod::new(ctx, silent, ordinal).with_data_of(&pods[ordinal])));
        start(&mut moved);
        publish_hints(&moved);
        assert_one_cluster(&mut moved).await;
        assert_eq!(range(moved[0].member.client(), &range_request(&pods[3].uid)).await.count, 1);
    });
}

#[test]
fn a_joining_member_waits_until_it_is_added_although_its_flags_are_outdated() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let mut pods = three_pods(ctx, dns.at);
        pods.push(Pod::new(ctx, dns.at, 3));
        publish_hints(&pods);
        start(&mut pods);
        assert_one_cluster(&mut pods[..3]).await;
        assert_eq!(pods[3].wait_for_report("waiting to be added").await, ServerState::Starting);

        let client = pods[1].member.client().clone();
        remove_member(&client, pods[0].member.id().await).await;
        promote_member(&client, add_member(&client, &peer_url(3), Role::Learner).await).await;
        assert_one_cluster(&mut pods[1..]).await;
    });
}

#[test]
fn stale_hints_do_not_hide_dns() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let mut pods = three_pods(ctx, dns.at);
        let closed = Address::claim();
        let silent = Address::claim();
        let _listener = TcpListener::bind((silent.ip(), PEER_PORT)).await.unwrap();
        let other_member = pods[0].address.ip();
        pods.iter().for_each(|pod| pod.set_hints(&[closed.ip(), silent.ip(), other_member]));
        publish_records(&dns, &pods).await;
        start(&mut pods);
        assert_one_cluster(&mut pods).await;
    });
}

#[test]
fn a_hinted_address_that_another_cluster_reuses_affects_neither_cluster() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let reused = [Address::claim()];
        let mut other = Cluster::prepare_at(ctx, ClusterConfig::default(), &reused);
        other.start().await;
        let mut pods = three_pods(ctx, dns.at);
        pods.push(Pod::new(ctx, dns.at, 3));
        pods.iter().for_each(|pod| pod.set_hints(&[reused[0].ip(); 4]));
        start(&mut pods);
        for pod in &pods {
            assert_eq!(pod.wait_for_report("did not identify itself").await, ServerState::Starting);
        }

        publish_records(&dns, &pods).await;
        assert_one_cluster(&mut pods[..3]).await;
        let client = pods[0].member.client().clone();
        promote_member(&client, add_member(&client, &peer_url(3), Role::Learner).await).await;
        assert_one_cluster(&mut pods).await;
        assert_eq!(other.put("first", "write").await, 2);
    });
}

#[test]
fn stale_dns_that_leads_to_another_cluster_does_not_hide_the_hints() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let reused = [Address::claim()];
        let mut other = Cluster::prepare_at(ctx, ClusterConfig::default(), &reused);
        other.start().await;
        for ordinal in 0..3 {
            dns.load(&format!("{}. 0 IN A {}", host(ordinal), reused[0].ip())).await;
        }
        let mut pods = three_pods(ctx, dns.at);
        start(&mut pods);
        for pod in &pods {
            pod.wait_for_report("does not list this member").await;
        }
        publish_hints(&pods);
        assert_one_cluster(&mut pods).await;
    });
}

#[test]
fn a_copied_pod_ignores_the_hints_of_its_original() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let mut pods = three_pods(ctx, dns.at);
        publish_hints(&pods);
        start(&mut pods);
        assert_one_cluster(&mut pods).await;
        pods[0].member.wait_for_level(FeatureLevel::LATEST).await;
        pods[0].member.stop().await;

        // As in another Kubernetes cluster on the same network: it has the same URLs, which do not resolve.
        let mut copy = Pod::new(ctx, dns.at, 0).with_data_of(&pods[0]);
        fs::copy(&pods[0].hints, &copy.hints).unwrap();
        copy.member.start();
        let ignored = format!("is ignored: its first line is not \"owner {}\"", copy.uid);
        copy.wait_for_report(&ignored).await;
        until("both dials to fail", WAIT_TIMEOUT, async || {
            holds(copy.member.log_text().matches("peer cannot be reached").count() >= 2, "not logged")
        })
        .await;

        pods[0].member.start();
        assert_one_cluster(&mut pods).await;
        assert!(!copy.member.log_text().contains(CONNECTED));
    });
}

#[test]
fn a_copy_from_another_namespace_stays_out_at_a_hinted_address() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let mut pods = three_pods(ctx, dns.at);
        publish_hints(&pods);
        publish_records(&dns, &pods).await;
        start(&mut pods);
        assert_one_cluster(&mut pods).await;
        pods[0].member.wait_for_level(FeatureLevel::LATEST).await;
        pods[0].member.stop().await;

        let mut copy = Pod::new(ctx, dns.at, 0).with_data_of(&pods[0]);
        copy.member.flags.push(format!("--initial-advertise-peer-urls=http://m0.copy.test:{PEER_PORT}"));
        pods.iter().for_each(|pod| pod.set_hints(&[copy.address.ip()]));
        copy.member.start();
        until("the copy to be refused", WAIT_TIMEOUT, async || {
            holds(copy.member.log_text().contains("waiting to be admitted"), "not logged")
        })
        .await;

        pods[0].member.start();
        assert_one_cluster(&mut pods).await;
        assert!(!copy.member.log_text().contains(CONNECTED));
    });
}

#[test]
fn tls_verifies_the_host_name_at_a_hinted_address() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let ca = Authority::new(ctx.dir(), "ca");
        let certify = |pod: &mut Pod, san: &str| {
            let identity = ca.issue(san, &[san]);
            pod.member.flags.extend([
                format!("--peer-cert-file={}", identity.certificate.display()),
                format!("--peer-key-file={}", identity.key.display()),
                format!("--peer-trusted-ca-file={}", ca.file.display()),
            ]);
        };
        let mut pods = three_pods(ctx, dns.at);
        for (ordinal, pod) in pods.iter_mut().enumerate() {
            let peer_flags = pod.member.flags.iter_mut().filter(|flag| !flag.contains("client"));
            peer_flags.for_each(|flag| *flag = flag.replace("http:", "https:"));
            certify(pod, &host(ordinal));
        }
        publish_hints(&pods);
        // All members dial from this address, which the accepting side must find under their certificates' names.
        let source = format!("127.0.0.1 {}\n", [0, 1, 2].map(host).join(" "));
        for pod in &pods {
            fs::write(&pod.hints, fs::read_to_string(&pod.hints).unwrap() + &source).unwrap();
        }
        let only_address = pods[2].address.ip().to_string();
        certify(&mut pods[2], &only_address);
        start(&mut pods);
        pods[0].wait_for_report("certificate").await;

        pods[2].member.kill();
        certify(&mut pods[2], &host(2));
        pods[2].member.start();
        assert_one_cluster(&mut pods).await;
    });
}

#[test]
fn a_member_that_has_not_started_causes_few_dns_queries() {
    static LOOKUPS: AtomicU64 = AtomicU64::new(0);
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let counted = faulty_proxy(dns.at, |kind| {
            LOOKUPS.fetch_add(u64::from(kind == RecordType::A), Ordering::Relaxed);
            Some(Duration::ZERO)
        });
        let mut pod = Pod::new(ctx, counted.await, 0);
        pod.member.flags.push(format!("--initial-cluster=m0={}", peer_url(0)));
        pod.member.start();
        pod.member.ready().await;
        let began = Instant::now();
        add_member(pod.member.client(), &peer_url(1), Role::Learner).await;
        until("repeated lookups", WAIT_TIMEOUT, async || {
            holds(LOOKUPS.load(Ordering::Relaxed) >= 8, &LOOKUPS)
        })
        .await;
        // The member dials ten times a second. A slow machine only makes this take longer.
        assert!(began.elapsed() > Duration::from_secs(2), "{LOOKUPS:?} lookups in {:?}", began.elapsed());
    });
}
