//! Settings that ask for a verification of certificates which would not take place.

use std::time::Duration;

use kvorum_client::Role;
use kvorum_testkit::call::add_member;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put;

const LIMIT: Duration = Duration::from_secs(60);
const REFUSAL: &str = "refusing to bootstrap a new cluster";
const AUTO_TLS: [&str; 2] = ["--auto-tls", "--client-cert-auth"];
const AUTO_TLS_WARNING: &str = "--auto-tls disables the verification of client certificates";

fn members(members: usize) -> ClusterConfig {
    ClusterConfig { members, ..ClusterConfig::default() }
}

#[test]
fn a_new_cluster_is_refused_and_an_existing_one_starts_with_the_warning() {
    kvorum_test(LIMIT, async |ctx| {
        for is_file in [false, true] {
            let mut member = Cluster::prepare(ctx, members(1)).members.remove(0);
            let plain = member.flags.clone();
            let (discarding, warning) = if is_file {
                let file = ctx.dir().join("member.yaml");
                let lines: Vec<_> = plain.iter().map(|flag| flag[2..].replacen('=', ": ", 1)).collect();
                std::fs::write(&file, format!("{}\nclient-cert-auth: true", lines.join("\n"))).unwrap();
                (vec![format!("--config-file={}", file.display())], "move it into client-transport-security")
            } else {
                (plain.iter().cloned().chain(AUTO_TLS.map(str::to_owned)).collect(), AUTO_TLS_WARNING)
            };

            // A refusal leaves nothing behind that would let the next start pass.
            member.flags = discarding.clone();
            for attempt in 1..=2 {
                member.start();
                assert_eq!(member.wait_for_exit().await.code(), Some(1));
                let log = member.log_text();
                let refusals = log.lines().filter(|line| line.contains(REFUSAL) && line.contains(warning));
                assert!(refusals.count() >= attempt, "{log}");
            }

            member.flags = plain;
            member.start();
            member.ready().await;
            member.stop().await;

            let logged = member.log_text().len();
            member.flags = discarding;
            member.start();
            member.ready().await;
            put(member.client(), "key", "value").await;
            member.stop().await;
            let log = member.log_text().split_off(logged);
            assert!(log.contains(warning) && !log.contains(REFUSAL), "{log}");
        }
    });
}

#[test]
fn an_initial_member_is_refused_without_waiting_for_its_peers() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, members(3));
        let member = &mut cluster.members[0];
        member.flags.extend(["--peer-auto-tls", "--peer-client-cert-auth"].map(str::to_owned));
        member.start();
        assert_eq!(member.wait_for_exit().await.code(), Some(1));
        assert!(member.log_text().contains(REFUSAL));
    });
}

#[test]
fn a_joining_member_starts_with_the_warning_whatever_its_initial_state() {
    kvorum_test(LIMIT, async |ctx| {
        for state in ["existing", "new"] {
            let mut cluster = Cluster::start_new(ctx, members(1)).await;
            let client = cluster.client();
            let member = cluster.prepare_joining();
            add_member(&client, &member.peer_url, Role::Voter).await;
            member.flags.retain(|flag| !flag.starts_with("--initial-cluster-state"));
            member.flags.push(format!("--initial-cluster-state={state}"));
            member.flags.extend(AUTO_TLS.map(str::to_owned));
            member.start();
            member.ready().await;
            put(member.client(), "key", "value").await;
            member.stop().await;
            assert!(member.log_text().contains(AUTO_TLS_WARNING));
        }
    });
}
