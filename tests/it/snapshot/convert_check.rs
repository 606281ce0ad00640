//! `kvorumctl convert check` against a running etcd.

use std::os::unix::fs::FileExt;
use std::path::Path;

use kvorum::client::Role;
use kvorum_testkit::call::{add_member, remove_member};
use kvorum_testkit::load::Load;
use kvorum_testkit::member::Member;
use kvorum_testkit::programs;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::Value;

use super::etcd_dir::stop_etcd;
use super::fixture::*;

/// Returns a line for each check that did not pass, and then the error.
async fn check(directory: &Path, endpoints: &[Member], extra: &str) -> String {
    let endpoints = Vec::from_iter(endpoints.iter().map(|member| member.client_url.as_str())).join(",");
    let line =
        format!("convert check -w json --command-timeout=30s --endpoints={endpoints} {extra} --data-dir");
    let mut command = tokio::process::Command::new(programs::program("kvorumctl"));
    let output = command.args(line.split_whitespace()).arg(directory).output().await.unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let open = report["checks"].as_object().unwrap().iter().filter(|(_, check)| check["result"] != "passed");
    let lines =
        Vec::from_iter(open.map(|(name, check)| format!("{name} {}: {}", check["result"], check["message"])));
    assert_eq!(output.status.success(), lines.is_empty());
    lines.join("\n").replace(['"', '\\'], "") + std::str::from_utf8(&output.stderr).unwrap()
}

/// etcd commits a change of members to its database a moment after it responds.
async fn wait_until_passed(directory: &Path, endpoints: &[Member], extra: &str) {
    until("all checks to pass", WAIT_TIMEOUT, async || {
        let report = check(directory, endpoints, extra).await;
        holds(report.is_empty(), report)
    })
    .await;
}

#[track_caller]
fn assert_reports(report: &str, expected: &[&str]) {
    expected.iter().for_each(|text| assert!(report.contains(text), "expected {text:?} in:\n{report}"));
}

#[test]
fn a_busy_cluster_passes_only_if_every_member_responds() {
    test(async |ctx| {
        let mut cluster = cluster(ctx, "etcd", 3);
        cluster.members.iter_mut().for_each(|member| member.flags.push("--snapshot-count=50".into()));
        cluster.start().await;
        let (directory, load) = (cluster.members[0].data_dir.clone(), Load::start(&cluster, 2));
        load.wait_for_writes(100, WAIT_TIMEOUT).await;
        wait_until_passed(&directory, &cluster.members, "").await;
        load.stop().await;
        let report = check(&directory, &cluster.members[..2], "").await;
        assert_reports(&report, &["members unknown: no endpoint reached member m2", "hashes unknown"]);

        let url = cluster.prepare_joining().peer_url.clone();
        cluster.members.pop();
        let id = add_member(&cluster.client(), &url, Role::Learner).await;
        let advice = format!("etcdctl member remove {:x}", id.0);
        assert_reports(&check(&directory, &cluster.members, "").await, &["members failed", &advice]);
        remove_member(&cluster.client(), id).await;
        wait_until_passed(&directory, &cluster.members, "").await;

        stop_etcd(&mut cluster.members[0]).await;
        cluster.members[0].program = ctx.server.path.clone();
        cluster.members[0].start();
        until("the check to notice the conversion", WAIT_TIMEOUT, async || {
            let report = check(&directory, &cluster.members, "").await;
            holds(report.contains("Error: the conversion has begun"), report)
        })
        .await;
    });
}

#[test]
fn a_refused_flag_missing_credentials_and_a_damaged_wal_are_reported() {
    test(async |ctx| {
        let mut members = [single(ctx, "etcd-3.5")];
        let directory = members[0].data_dir.clone();
        members[0].flags.push("--enable-v2".into());
        start(&mut members[0]).await;
        assert_reports(&check(&directory, &members, "").await, &["flags failed", "enable-v2"]);
        members[0].flags.pop();
        stop_etcd(&mut members[0]).await;
        assert_reports(
            &check(&directory, &members, "").await,
            &["cluster unknown", "flags unknown", "start etcd and repeat"],
        );
        start(&mut members[0]).await;
        wait_until_passed(&directory, &members, "").await;

        let before = members[0].status().await.unwrap().raft_index;
        assert_eq!(check(&directory, &members, "").await, "");
        assert_eq!(members[0].status().await.unwrap().raft_index, before);
        assert_reports(
            &check(ctx.dir(), &members, "").await,
            &["directory failed", "Pass etcd's --data-dir"],
        );

        populate(&members[0]).await;
        assert_reports(&check(&directory, &members, "").await, &["database unknown", "root role"]);
        wait_until_passed(&directory, &members, "--user=root:secret").await;

        let segment = directory.join("member/wal/0000000000000000-0000000000000000.wal");
        std::fs::File::options().write(true).open(segment).unwrap().write_all_at(b"damage", 100_000).unwrap();
        assert_reports(&check(&directory, &members, "").await, &["directory failed: the WAL is damaged"]);
    });
}
