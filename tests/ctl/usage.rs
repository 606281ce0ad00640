//! Lines that do nothing must fail, and the conveniences that kvorumctl has beyond etcdctl.

use std::process::Stdio;

use kvorum_testkit::address::Address;
use kvorum_testkit::call::members;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{kvorum_test, server_test};
use kvorum_testkit::programs::program;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use crate::run;
use crate::story::LIMIT;
use crate::tool::{Tool, assert_contains};

#[test]
fn a_wrong_or_missing_verb_of_our_groups_fails_under_both_names() {
    kvorum_test(LIMIT, async |ctx| {
        let (address, store) = (Address::claim(), format!("file://{}", ctx.dir().display()));
        let wrong = [
            "backup create",
            "backup drills",
            "backup retore",
            "migrate begin",
            "recover force-new",
            "convert revert",
            "discovery start",
            "bench puts",
        ];
        for tool in [Tool::kvorumctl(), Tool::ours(ctx.dir())] {
            for line in wrong {
                let (group, verb) = line.split_once(' ').unwrap();
                for (line, expected) in [(line, verb), (group, "needs a command")] {
                    let ran =
                        tool.run(&run(line).env("ETCDCTL_STORE", &store), Some(&address.client_url())).await;
                    assert_eq!((ran.code, &*ran.out), (Some(1), &[][..]), "{line}");
                    assert_contains(&ran.err, &[expected]);
                }
            }
        }
    });
}

#[test]
fn a_wrong_verb_of_a_shared_group_succeeds_only_under_the_name_etcdctl() {
    server_test(LIMIT, async |ctx| {
        let address = Address::claim();
        let (endpoint, ctl) = (&address.client_url(), Tool::kvorumctl());
        for line in ["member rm 1f", "snapshot create x", "user nosuch"] {
            for tool in [Tool::etcdctl(), Tool::ours(ctx.dir())] {
                assert_contains(&tool.output(line, endpoint).await.to_lowercase(), &["usage"]);
            }
            assert_contains(&ctl.error(line, endpoint, 1).await, &["unknown command"]);
        }
        assert_eq!(ctl.run(&run("member").arg(""), Some(endpoint)).await.code, Some(1));
        for tool in [Tool::etcdctl(), Tool::ours(ctx.dir())] {
            tool.error("--version", endpoint, 1).await;
        }
        assert_eq!(ctl.output("--version", endpoint).await, ctl.output("version", endpoint).await);
    });
}

#[test]
fn a_name_selects_a_member() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let (ctl, leader) = (Tool::kvorumctl(), cluster.leadership().await.leader);
        let endpoint = &cluster.members[leader].client_url.clone();
        let (next, last) = ((leader + 1) % 3, (leader + 2) % 3);
        ctl.output(&format!("move-leader {}", cluster.members[next].name), endpoint).await;
        assert_eq!(cluster.leadership().await.leader, next);

        let (name, id) = (&cluster.members[last].name, cluster.members[last].id().await);
        assert_contains(&ctl.error("member remove nobody", endpoint, 128).await, &["\"nobody\"", name]);
        Tool::ours(ctx.dir()).error(&format!("member remove {name}"), endpoint, 128).await;
        // Strict reconfiguration refuses it until the members have been connected for a while.
        ctl.wait_for(&format!("member remove {name}"), endpoint, "\n").await;
        let left = members(cluster.members[next].client()).await;
        assert!(left.len() == 2 && left.iter().all(|member| member.id != id.0), "{left:?}");
    });
}

#[test]
fn q_ends_top_and_restores_the_terminal() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        let line = r#"stty -g; "$CTL" --endpoints="$URL" top --interval=100ms; echo "exit $?"; stty -g"#;
        // `script` runs the line on a pseudo-terminal.
        let mut script = tokio::process::Command::new("script");
        script.args(["--quiet", "--command", line, "/dev/null"]).env("SHELL", "/bin/sh");
        script.env("CTL", program("kvorumctl")).env("URL", &cluster.members[0].client_url);
        let mut script =
            script.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(script.stdout.take().unwrap()).lines();
        let mut read_until = async |part: &str| loop {
            let line = lines.next_line().await.unwrap().expect("the output goes on");
            if line.contains(part) {
                break line;
            }
        };
        let settings = read_until(":").await;
        read_until("1 of 1 members").await;
        script.stdin.as_mut().unwrap().write_all(b"q").await.unwrap();
        assert_contains(&read_until("exit ").await, &["exit 0"]);
        assert_eq!(read_until(":").await, settings);
    });
}
