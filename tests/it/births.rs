//! Clusters that the operator brings into the world, in every way a document may ask for, and what it says
//! when they cannot come.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::time::Duration;

use kvorum::api::{ConditionReason, ConditionType, KvorumClusterStatus};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::local::{LocalCluster, pid_of, voters};
use kvorum_testkit::process::{is_alive, kill};
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::discovery::Service;
use crate::discovery_v3;
use crate::srv::Dns;

const LIMIT: Duration = Duration::from_secs(180);

/// The cluster of three serves, grows, and has all that was written to it after a restart of all.
async fn lives_on(ctx: &TestContext, mut local: LocalCluster, bootstrap: &str) {
    let load = local.load();
    load.wait_for_writes(50, WAIT_TIMEOUT).await;
    let grown = local.apply(&format!("{{replicas: 4, bootstrap: {bootstrap}}}"), 4).await;
    assert_eq!(voters(&grown), ["db-0", "db-1", "db-2", "db-3"]);
    assert_eq!(grown.founding, None);
    local.stop().await;
    local.start();
    local.verify_and_stop(ctx, load).await;
}

/// A cluster of three whose operators die one after another while it forms.
async fn born_to_mortals(ctx: &TestContext, bootstrap: &str) -> LocalCluster {
    let mut local = LocalCluster::new(ctx);
    local.write(&format!("{{replicas: 3, bootstrap: {bootstrap}}}"));
    local.start();
    local.kill_operator_repeatedly(&mut ctx.rng()).await;
    local.ready().await;
    local
}

pub(crate) async fn says(local: &LocalCluster, reason: ConditionReason, words: &str) -> KvorumClusterStatus {
    until(&format!("{reason:?} with {words:?}"), WAIT_TIMEOUT, async || {
        let status = local.status()?;
        let degraded = status.conditions.iter().find(|held| held.kind == ConditionType::Degraded);
        let degraded = degraded.ok_or("no conditions")?;
        holds(degraded.reason == reason && degraded.message.contains(words), degraded)?;
        Ok(status)
    })
    .await
}

#[test]
fn by_a_discovery_service_of_the_operators_own() {
    kvorum_test(LIMIT, async |ctx| {
        const WAY: &str = "{discovery: {service: {}}}";
        let local = born_to_mortals(ctx, WAY).await;
        let service = pid_of(&local.dir.join("discovery"));
        until("the service to be gone", WAIT_TIMEOUT, async || holds(!is_alive(service), service)).await;
        lives_on(ctx, local, WAY).await;
    });
}

/// A server that does not begin as that member until `go` is there.
fn held_back(ctx: &TestContext, member: &str) -> (PathBuf, PathBuf) {
    let (bin, go) = (ctx.dir().join("bin"), ctx.dir().join("go"));
    fs::create_dir_all(&bin).expect("a folder");
    symlink(program("kvorumctl"), bin.join("kvorumctl")).expect("a link");
    let script = format!(
        "#!/bin/sh\ncase \"$*\" in *--name={member}\\ *) while [ ! -e {} ]; do sleep 0.1; done;; esac\nexec {} \"$@\"\n",
        go.display(),
        ctx.server.path.display()
    );
    let server = bin.join("kvorum");
    fs::write(&server, script).expect("a script");
    fs::set_permissions(&server, fs::Permissions::from_mode(0o755)).expect("it may be run");
    (server, go)
}

#[test]
fn a_disk_that_is_lost_on_the_way_makes_all_begin_again_with_a_new_token() {
    kvorum_test(LIMIT, async |ctx| {
        let (server, go) = held_back(ctx, "db-2");
        let mut local = LocalCluster::new(ctx);
        if let Some(path) = local.launch.arguments.last_mut() {
            *path = server.display().to_string();
        }
        local.write("{replicas: 3, bootstrap: {discovery: {service: {}}}}");
        local.start();
        let client = until("db-0 to be begun", WAIT_TIMEOUT, async || {
            let begun = local.processes().contains_key("db-0");
            holds(begun, local.log_text()).map(|()| local.client(&[0]))
        })
        .await;
        until("db-0 to wait for db-2", WAIT_TIMEOUT, async || {
            let state = client.state().await.map_err(|error| error.to_string())?;
            holds(state.reason.contains("2 of 3 members are registered"), &state.reason)
        })
        .await;
        // Whatever any of them acknowledges from now on counts.
        let load = local.load();
        let first = local.status().expect("a status").founding.expect("it is under way");
        assert_eq!((first.attempt, first.leave.len()), (1, 0));
        let member = local.member(0);
        local.while_operator_paused(|| {
            fs::rename(member.join("data"), ctx.dir().join("lost")).expect("the disk is lost");
            kill(pid_of(&member));
        });
        until("a second attempt", WAIT_TIMEOUT, async || {
            let founding = local.status()?.founding.ok_or("none")?;
            holds(founding.attempt == 2 && founding.by != first.by, &founding)
        })
        .await;
        fs::write(&go, "").expect("a file");
        local.ready().await;
        assert!(local.log_text().contains("db-0 lost its volume during bootstrap"), "{}", local.log_text());
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn by_a_token_of_a_discovery_service_and_what_is_said_when_it_is_no_good() {
    kvorum_test(LIMIT, async |ctx| {
        let mut service = Service::place(ctx);
        service.start().await;
        let url = service.new_token(3).await;
        let way = format!("{{discovery: {{url: \"{url}\"}}}}");
        let local = LocalCluster::start_ready(ctx, &format!("{{replicas: 3, bootstrap: {way}}}")).await;

        // The same token, once more.
        let mut second = LocalCluster::named(ctx, "second");
        second.write(&format!("{{replicas: 3, bootstrap: {way}}}"));
        second.start();
        let status = says(&second, ConditionReason::DiscoveryTokenUsed, "cluster is full").await;
        assert_eq!(status.cluster_id, None);
        second.stop().await;

        // No member is begun with a token that cannot serve.
        let five = service.new_token(5).await;
        let mut wrong = LocalCluster::named(ctx, "wrong");
        wrong.write(&format!("{{replicas: 3, bootstrap: {{discovery: {{url: \"{five}\"}}}}}}"));
        wrong.start();
        says(&wrong, ConditionReason::DiscoverySizeWrong, "is for 5 members, spec.replicas is 3").await;
        assert!(wrong.processes().is_empty());
        wrong.stop().await;

        let mut unknown = LocalCluster::named(ctx, "unknown");
        let made_up = format!("{}/v2/keys/discovery/made-up", service.url());
        unknown.write(&format!("{{replicas: 1, bootstrap: {{discovery: {{url: \"{made_up}\"}}}}}}"));
        unknown.start();
        says(&unknown, ConditionReason::DiscoveryTokenUnknown, "was not found").await;
        assert!(unknown.processes().is_empty());
        let size = "/v2/keys/discovery/made-up/_config/size";
        service.call("PUT", size, "value=1").await.expect("it answers");
        unknown.ready().await;
        unknown.stop().await;

        let mut away = LocalCluster::named(ctx, "away");
        let args = "pod: {extraArgs: [--kvorum-discovery-timeout=2s]}";
        away.write(&format!(
            "{{replicas: 1, {args}, bootstrap: {{discovery: {{url: \"http://127.0.0.1:9/token\"}}}}}}"
        ));
        away.start();
        says(&away, ConditionReason::DiscoveryAway, "too many retries").await;
        away.stop().await;
        service.kill();
        lives_on(ctx, local, &way).await;
    });
}

#[test]
fn by_a_token_in_the_keys_of_another_cluster() {
    kvorum_test(LIMIT, async |ctx| {
        let place = kvorum_testkit::address::Address::claim();
        let registry = discovery_v3::registry(ctx, &ctx.server, "registry", &place).await;
        discovery_v3::set_size(&registry, "db", "3").await;
        let endpoint = &registry.client_url;
        let way = format!("{{discovery: {{etcd: {{endpoints: [\"{endpoint}\"], token: db}}}}}}");
        let local = LocalCluster::start_ready(ctx, &format!("{{replicas: 3, bootstrap: {way}}}")).await;
        lives_on(ctx, local, &way).await;
    });
}

#[test]
fn by_the_records_of_a_domain() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        // The members find the records within the time after which they give up without them.
        let spec = |replicas: usize| {
            format!(
                "{{replicas: {replicas}, bootstrap: {{srv: {{domain: cluster.test}}}}, \
                 pod: {{extraArgs: [\"--kvorum-name-servers={}\", --kvorum-discovery-timeout=10s]}}}}",
                dns.at
            )
        };
        let mut local = LocalCluster::new(ctx);
        local.write(&spec(3));
        local.start();
        says(&local, ConditionReason::RecordsIncomplete, "expected 3").await;
        // Members are known by other URLs than those that the platform gives them.
        let ports = until("the ports", WAIT_TIMEOUT, async || {
            local.json("cluster.json").and_then(|held| held["basePort"].as_u64()).ok_or("none".to_owned())
        })
        .await;
        let ports: Vec<u16> = (0..3).map(|at| u16::try_from(ports + 2 * at + 1).expect("a port")).collect();
        dns.list_on_this_machine(&ports).await;
        // Who has given up looks again when it is started again.
        local.stop().await;
        local.start();
        let formed = local.ready().await;
        assert_eq!(voters(&formed), ["db-0", "db-1", "db-2"]);
        let load = local.load();
        let grown = local.apply(&spec(4), 4).await;
        assert_eq!(voters(&grown), ["db-0", "db-1", "db-2", "db-3"]);
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn by_the_operators_own_records() {
    kvorum_test(LIMIT, async |ctx| {
        const WAY: &str = "{srv: {own: {}}}";
        let local = born_to_mortals(ctx, WAY).await;
        lives_on(ctx, local, WAY).await;
    });
}

#[test]
fn a_single_disk_that_is_wiped_founds_nothing_by_itself() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut local, load) = LocalCluster::start_with_load(ctx, "{replicas: 1}").await;
        let formed = local.ready().await;
        let member = local.member(0);
        local.while_operator_paused(|| {
            fs::rename(member.join("data"), ctx.dir().join("data of db-0")).expect("the data are taken away");
            kill(pid_of(&member));
        });
        let lost = says(&local, ConditionReason::DataLost, "refusing to bootstrap an empty cluster").await;
        assert_eq!(lost.cluster_id, formed.cluster_id);
        // The old disk is as good as ever.
        local.stop().await;
        if member.join("data").exists() {
            fs::remove_dir_all(member.join("data")).expect("the empty one goes");
        }
        fs::rename(ctx.dir().join("data of db-0"), member.join("data")).expect("the data are back");
        local.start();
        assert_eq!(local.ready().await.cluster_id, formed.cluster_id);
        local.verify_and_stop(ctx, load).await;
    });
}
