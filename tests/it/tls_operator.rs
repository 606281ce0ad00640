//! `spec.tls`, its default and its omission, with `kvorum-operator local`.

use std::fs;
use std::time::Duration;

use kvorum::api::{ConditionReason, ConditionStatus, ConditionType, DefaultTls};
use kvorum::client::{Client, Consistency, Names, Timeouts};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::put_request;
use kvorum_testkit::local::{LocalCluster, STEADY, condition, pid_of};
use kvorum_testkit::process::signal;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use kvorum_tls::{Bundle, Connector};
use rustix::process::Signal;

const LIMIT: Duration = Duration::from_secs(300);

/// Reads one version of the client Secret, which the operator may replace at any time.
fn client_secret(local: &LocalCluster) -> Bundle {
    let read = || {
        let directory = local.dir.join("secrets/db-client-tls").canonicalize().ok()?;
        let file = |key| fs::read_to_string(directory.join(key)).ok();
        Some(Bundle { certificate: file("tls.crt")?, key: file("tls.key")?, ca: file("ca.crt")? })
    };
    read().or_else(read).expect("the client Secret exists")
}

fn connect(secret: &Bundle, urls: &[String]) -> Client {
    let connector = Connector::from_bundle(secret, "localhost".to_owned()).unwrap();
    let timeouts = Timeouts { dial: WAIT_TIMEOUT, call: WAIT_TIMEOUT };
    Client::connect_to_peer(Names::default(), connector, urls, timeouts).unwrap()
}

fn client(local: &LocalCluster) -> Client {
    connect(&client_secret(local), &local.status().unwrap().endpoints)
}

async fn assert_peer_scheme(client: &Client, scheme: &str) {
    let members = client.members(Consistency::Linearizable).await.unwrap().members;
    assert!(members.iter().all(|member| member.peer_ur_ls[0].starts_with(scheme)), "{members:?}");
}

#[test]
fn rotation_waits_for_every_member_and_fails_no_write() {
    kvorum_test(LIMIT, async |ctx| {
        let spec = |generation| {
            format!("{{{STEADY}, tls: {{caGeneration: {generation}, rotationGraceSeconds: 2}}}}")
        };
        let mut local = LocalCluster::start_ready(ctx, &spec(0)).await;
        let (status, processes, old) = (local.status().unwrap(), local.processes(), client_secret(&local));
        assert!(local.client(&[0]).status().await.is_err(), "plaintext is refused");
        let peer_ca = fs::read_to_string(local.dir.join("secrets/db-member-tls/peer-ca.crt")).unwrap();
        let peer_urls =
            client(&local).members(Consistency::Linearizable).await.unwrap().members.remove(0).peer_ur_ls;
        let as_peer = Connector::from_bundle(&old.with_ca(&peer_ca), "127.0.0.1".to_owned()).unwrap();
        let as_peer =
            Client::connect_to_peer(Names::default(), as_peer, peer_urls, Timeouts::default()).unwrap();
        assert!(as_peer.http_get("/version").await.is_err(), "the peer port refuses the client certificate");

        let follower = status.members.iter().position(|member| !member.leader).unwrap();
        let frozen = pid_of(&local.member(follower as u32));
        signal(frozen, Signal::STOP);
        local.write(&spec(1));
        until("the rotation to wait for the frozen member", WAIT_TIMEOUT, async || {
            let (conditions, waits) =
                (local.status()?.conditions, format!("waiting for db-{follower} to load"));
            holds(conditions.iter().any(|condition| condition.message.contains(&waits)), &conditions)
        })
        .await;
        assert!(client_secret(&local).certificate == old.certificate);
        // In this order, because the kernel sends SIGHUP to a stopped process when it is orphaned.
        signal(frozen, Signal::CONT);
        local.kill_operator();
        local.start();

        let mut others = status.endpoints.clone();
        others.remove(follower);
        local
            .until("the rotation to finish", async || {
                connect(&client_secret(&local), &others).put(&put_request("key", "value")).await.unwrap();
                let (_, reason) = condition(&local.status()?, ConditionType::TLSReady);
                holds(reason == ConditionReason::CertificatesValid, reason)
            })
            .await;
        assert_eq!(local.processes(), processes);
        assert!(connect(&old.with_ca(&client_secret(&local).ca), &others).status().await.is_err());

        // All Secrets are lost while the cluster is down.
        local.stop().await;
        fs::remove_dir_all(local.dir.join("secrets")).unwrap();
        fs::remove_file(local.dir.join("status.json")).unwrap();
        local.start();
        local.ready().await;
        assert!(client(&local).value("key".into()).await.unwrap().is_some());
        local.stop().await;
    });
}

#[test]
fn rotation_finishes_with_auth_enabled() {
    kvorum_test(LIMIT, async |ctx| {
        let spec = |generation| {
            format!(
                "{{replicas: 1, auth: {{}}, tls: {{caGeneration: {generation}, rotationGraceSeconds: 2}}}}"
            )
        };
        let mut local = LocalCluster::start_ready(ctx, &spec(0)).await;
        assert!(local.status().unwrap().auth.unwrap().enabled);
        let old = client_secret(&local);
        local.write(&spec(1));
        local
            .until("the old CA to be retired", async || {
                let (_, reason) = condition(&local.status()?, ConditionType::TLSReady);
                let is_retired = !client_secret(&local).ca.contains(old.ca.trim());
                holds(is_retired && reason == ConditionReason::CertificatesValid, reason)
            })
            .await;
        local.stop().await;
    });
}

/// Enables and disables TLS under load, and kills the operator meanwhile.
fn turn_on_and_off(replicas: usize) {
    kvorum_test(LIMIT, async move |ctx| {
        let plain = format!("{{replicas: {replicas}}}");
        let (mut local, load) = LocalCluster::start_with_load(ctx, &plain).await;
        local.write(&format!("{{replicas: {replicas}, tls: {{allowPlaintextClients: true}}}}"));
        local.kill_operator_repeatedly(&mut ctx.rng()).await;
        until("status.tls", WAIT_TIMEOUT, async || holds(local.status()?.tls.is_some(), "absent")).await;
        local
            .wait_for_condition(
                ConditionType::TLSReady,
                ConditionStatus::True,
                ConditionReason::CertificatesValid,
            )
            .await;
        local.ready().await;
        assert_peer_scheme(&client(&local), "https:").await;
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        let disabled = format!("{{replicas: {replicas}, disable: [tls]}}");
        assert_eq!(local.apply(&disabled, replicas).await.tls, None);
        assert_peer_scheme(&local.client(&[0]), "http:").await;
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn a_single_member_turns_tls_on_and_off() {
    turn_on_and_off(1);
}

#[test]
fn two_members_turn_tls_on_and_off() {
    turn_on_and_off(2);
}

async fn start_with_defaults(ctx: &TestContext, spec: &str) -> LocalCluster {
    let mut local = LocalCluster::new(ctx);
    local.is_plaintext = false;
    local.write(spec);
    local.start();
    local.ready().await;
    local
}

async fn wait_for_omission(local: &LocalCluster, fields: &str) {
    local
        .wait_for_condition(ConditionType::Ready, ConditionStatus::False, ConditionReason::ProtectionOmitted)
        .await;
    let advice = format!("add {fields} to the spec again");
    until(&advice, WAIT_TIMEOUT, async || {
        let next = local.status()?.next_step;
        holds(next.as_ref().is_some_and(|next| next.message.contains(&advice)), &next)
    })
    .await;
}

#[test]
fn a_new_cluster_serves_only_clients_with_a_certificate() {
    kvorum_test(LIMIT, async |ctx| {
        let mut local = start_with_defaults(ctx, "{replicas: 1}").await;
        client(&local).put(&put_request("key", "value")).await.unwrap();
        assert_peer_scheme(&client(&local), "https:").await;
        assert!(local.client(&[0]).status().await.is_err(), "plaintext is refused");

        // The volume alone remembers the default, and adding auth does not loosen it.
        local.stop().await;
        fs::remove_file(local.dir.join("status.json")).unwrap();
        local.write("{replicas: 1, auth: {}}");
        local.start();
        assert_eq!(local.ready().await.default_tls, Some(DefaultTls::Mutual));
        assert!(local.client(&[0]).status().await.is_err(), "plaintext is refused");
        local.stop().await;
    });
}

#[test]
fn a_new_cluster_with_auth_refuses_plain_http() {
    kvorum_test(LIMIT, async |ctx| {
        let mut local = start_with_defaults(ctx, "{replicas: 1, auth: {}}").await;
        let status = local.ready().await;
        assert_eq!(status.default_tls, Some(DefaultTls::Mutual));
        assert!(status.endpoints.iter().all(|url| url.starts_with("https:")), "{:?}", status.endpoints);
        let error = local.client(&[0]).value("key".into()).await.unwrap_err();
        assert!(!error.to_string().contains("user name is empty"), "plaintext reaches the server: {error}");

        local.apply("{replicas: 1, disable: [auth]}", 1).await;
        assert_eq!(client(&local).value("key".into()).await.unwrap(), None);
        assert_peer_scheme(&client(&local), "https:").await;
        assert!(local.client(&[0]).status().await.is_err(), "plaintext is refused");
        local.stop().await;
    });
}

#[test]
fn omitted_sections_change_nothing_until_the_spec_disables_them() {
    kvorum_test(LIMIT, async |ctx| {
        let mut local = start_with_defaults(ctx, "{replicas: 1, tls: {}, auth: {}}").await;
        let processes = local.processes();
        local.write("{replicas: 1}");
        wait_for_omission(&local, "spec.auth and spec.tls").await;
        local.apply("{replicas: 1, tls: {}, auth: {}}", 1).await;
        assert_eq!(local.processes(), processes);

        // Without the status, as after a recreation over retained volumes.
        local.stop().await;
        fs::remove_file(local.dir.join("status.json")).unwrap();
        local.write("{replicas: 1, disable: [tls]}");
        local.start();
        wait_for_omission(&local, "spec.auth").await;
        let member = connect(&client_secret(&local), &[local.client_url(0).replace("http:", "https:")]);
        assert!(
            member.with_call_timeout(Duration::from_secs(1)).status().await.is_err(),
            "no member is started"
        );

        let status = local.apply("{replicas: 1, disable: [auth, tls]}", 1).await;
        assert_eq!((status.tls, status.auth), (None, None));
        assert_eq!(local.client(&[0]).value("key".into()).await.unwrap(), None);
        local.stop().await;
    });
}

#[test]
fn bootstrap_by_srv_records_and_discovery() {
    kvorum_test(LIMIT, async |ctx| {
        for (name, bootstrap) in [("srv", "{srv: {own: {}}}"), ("discovery", "{discovery: {service: {}}}")] {
            let mut local = LocalCluster::named(ctx, name);
            local.write(&format!("{{tls: {{}}, bootstrap: {bootstrap}}}"));
            local.start();
            local.ready().await;
            assert_peer_scheme(&client(&local), "https:").await;
            local.stop().await;
        }
    });
}
