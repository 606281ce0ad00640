//! Standbys that each release left in the middle of a migration. `tests/golden/create-import.sh` describes them.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kvorum_client::StandbyPhase;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use kvorum_testkit::process::{Launch, Process, run};
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::{etcd, tool};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::{etcdctl, unpack};

const LIMIT: Duration = Duration::from_secs(180);

fn single_member(ctx: &TestContext, config: ClusterConfig) -> Cluster {
    Cluster::prepare(ctx, ClusterConfig { members: 1, ..config })
}

async fn start_source(ctx: &TestContext, golden: &Path) -> Cluster {
    const PEER_URL: &str = "http://127.0.0.1:19382";
    let mut source = single_member(ctx, ClusterConfig { server: etcd(), ..ClusterConfig::default() });
    let output = Command::new(tool("etcdutl"))
        .args(["snapshot", "restore", "--name=m0"])
        .args([
            format!("--initial-cluster=m0={PEER_URL}"),
            format!("--initial-advertise-peer-urls={PEER_URL}"),
        ])
        .arg(golden.join("source.db"))
        .arg("--data-dir")
        .arg(&source.members[0].data_dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    source.start().await;
    source
}

fn migrate(ctx: &TestContext, verb: &str, source: &Member, target: &Member) -> Launch {
    let endpoints = [("--source-endpoints", source), ("--endpoints", target)];
    let endpoints = endpoints.map(|(flag, member)| format!("{flag}={}", member.client_url));
    Launch {
        program: program("kvorumctl").into(),
        arguments: ["migrate", verb].map(String::from).into_iter().chain(endpoints).collect(),
        environment: Vec::new(),
        dir: ctx.dir().to_owned(),
        log: ctx.log_file(verb),
    }
}

async fn assert_import_completes(ctx: &TestContext, release: &str, directory: &str, phase: StandbyPhase) {
    let golden = unpack(ctx, &format!("import-{release}"));
    let source = start_source(ctx, &golden).await;
    let flags = vec!["--kvorum-standby".to_owned()];
    let mut target = single_member(ctx, ClusterConfig { flags, ..ClusterConfig::default() });
    fs::rename(golden.join(directory), &target.members[0].data_dir).unwrap();
    target.start().await;
    let (etcd, standby) = (&source.members[0], &target.members[0]);
    let stored = standby.state().await.unwrap().standby.unwrap();
    assert_eq!(stored.phase, phase);

    let revision = source.put("after", "the upgrade").await;
    if phase == StandbyPhase::Following {
        assert_eq!(stored.revision, revision - 1);
    }
    let follower = Process::start(&migrate(ctx, "follow", etcd, standby));
    until("the standby to catch up", WAIT_TIMEOUT, async || {
        let state = standby.state().await?.standby.unwrap();
        holds(state.phase == StandbyPhase::Following && state.revision == revision, state)
    })
    .await;
    let mut promote = migrate(ctx, "promote", etcd, standby);
    promote.arguments.push("--accept=WritableSource".to_owned());
    let (code, output) = run(&promote, LIMIT).await;
    assert_eq!(code, Some(0), "{output}");
    drop(follower);

    let [copy, original] =
        [standby, etcd].map(|member| etcdctl(member, &["get", "", "--prefix"])["kvs"].take());
    assert!(copy.as_array().unwrap().len() > 20 && copy == original);
    let hash = |member| etcdctl(member, &["endpoint", "hashkv"])[0]["HashKV"]["hash"].as_u64().unwrap();
    assert_eq!(hash(standby), hash(etcd));
}

macro_rules! recorded {
    ($($test:ident: $release:literal,)*) => {$(
        #[test]
        fn $test() {
            kvorum_test(LIMIT, async |ctx| {
                assert_import_completes(ctx, $release, "loading", StandbyPhase::Loading).await;
                assert_import_completes(ctx, $release, "following", StandbyPhase::Following).await;
            });
        }
    )*};
}

recorded! {
    an_unfinished_import_of_0_2_completes: "0.2",
    an_unfinished_import_of_0_3_completes: "0.3",
    an_unfinished_import_of_0_4_completes: "0.4",
    an_unfinished_import_of_0_5_completes: "0.5",
    an_unfinished_import_of_0_6_completes: "0.6",
    an_unfinished_import_of_0_7_completes: "0.7",
}
