//! `snapshot`, `hashkv`, `make-mirror`, `check` and `downgrade`.

use std::os::unix::fs::PermissionsExt;

use kvorum::client::{Client, Timeouts};
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::server_test;
use kvorum_testkit::tools;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::server::Place;
use crate::story::{LIMIT, compare_on, compare_tools};
use crate::tool::Tool;
use crate::{in_all_formats, run};

#[test]
fn snapshots_match_etcdctl_and_etcdutl() {
    server_test(LIMIT, async |ctx| {
        let ours = Tool::ours(ctx.dir());
        let file = ctx.dir().join("backup.db").display().to_string();
        for server in [tools::etcd(), tools::server()] {
            let source = Place::new(1).begin(ctx, &server).await;
            let at = &source.endpoints()[0];
            for line in ["put a 1", "put a 2", "put b 1", "del b", "compaction 3 --physical", "put c 3"] {
                ours.output(line, at).await;
            }
            let saves = [
                run(&format!("snapshot save {file}")),
                run(&format!("snapshot save {file} --endpoints={at},{at}")),
                run(&format!("snapshot save {file}.missing/file")).any_error_text(),
            ];
            compare_tools(&Tool::etcdctl(), &ours, at, &saves).await;
            assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);

            // etcdutl's hashkv writes to the file.
            let copy = format!("{file}.copy");
            std::fs::copy(&file, &copy).unwrap();
            let mut steps =
                in_all_formats(&[run(&format!("snapshot status {file}")), run(&format!("hashkv {copy}"))]);
            steps.extend([
                run(&format!("hashkv {copy} --rev=4 --timeout=30s")),
                run(&format!("hashkv {copy} --rev=2")).any_error_text(),
                run(&format!("hashkv {copy} --rev=100")).any_error_text(),
                run(&format!("snapshot status {file}.missing")),
                run(&format!("snapshot restore {file} --bump-revision=1")).any_error_text(),
                run(&format!("snapshot restore {file} --data-dir={}", ctx.dir().display())).any_error_text(),
            ]);
            steps.extend([run("hashkv").any_error_text(), run("snapshot status"), run("snapshot restore")]);
            compare_tools(&Tool::etcdutl(), &ours, at, &steps).await;
            drop(source);

            let mut restored =
                Cluster::prepare(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() });
            let member = &restored.members[0];
            let (name, url, directory) = (&member.name, &member.peer_url, member.data_dir.display());
            let restore = format!(
                "snapshot restore {file} --name={name} --data-dir={directory} --initial-cluster={name}={url} \
                 --initial-advertise-peer-urls={url} --bump-revision=100 --mark-compacted"
            );
            assert_eq!(ours.output(&restore, at).await, "");
            restored.start().await;
            let at = &restored.members[0].client_url;
            assert_eq!(ours.output("get a z", at).await, "a\n2\nc\n3\n");
            assert!(ours.output("get a -w json", at).await.contains("\"revision\":106,"));
        }
    });
}

#[test]
fn interrupted_save_leaves_no_file() {
    server_test(LIMIT, async |ctx| {
        let address = Address::claim();
        let silent = std::net::TcpListener::bind((address.ip(), 0)).unwrap();
        let at = silent.local_addr().unwrap().to_string();
        let directory = tempfile::tempdir_in(ctx.dir()).unwrap();
        let files = || directory.path().read_dir().unwrap().count();
        let line = format!("snapshot save {}/backup.db --command-timeout=1m", directory.path().display());
        let save = Tool::ours(ctx.dir()).spawn(&line, &at);
        until("the temporary file", WAIT_TIMEOUT, async || holds(files() == 1, files())).await;
        save.interrupt().expect_exit(5, "Error: context canceled").await;
        assert_eq!(files(), 0);
    });
}

#[test]
fn mirror_matches_etcdctl_across_a_restart() {
    server_test(LIMIT, async |ctx| {
        let mut source = Place::new(1).begin(ctx, &tools::server()).await;
        let destination = Place::new(1).begin(ctx, &tools::etcd()).await;
        let (from, to) = (&source.endpoints()[0], &destination.endpoints()[0]);
        let (etcdctl, ours) = (Tool::etcdctl(), Tool::ours(ctx.dir()));
        // One more key than fits on a page.
        let client = Client::connect([from], Timeouts { call: WAIT_TIMEOUT, ..Timeouts::default() }).unwrap();
        futures::future::join_all((0..=1000).map(async |index| {
            let (key, value) = (format!("app/{index:04}").into(), index.to_string().into());
            client.put(&pb::PutRequest { key, value, ..Default::default() }).await.unwrap();
        }))
        .await;
        let _mirrors = [&etcdctl, &ours].map(|tool| {
            tool.spawn(&format!("make-mirror {to} --prefix=app/ --dest-prefix={}/", tool.name), from)
        });
        for tool in [&etcdctl, &ours] {
            ours.wait_for(&format!("get {}/1000", tool.name), to, "\n1000\n").await;
        }
        source.restart().await;
        // The deletion exceeds the destination's limit of 128 operations per transaction.
        for line in ["del app/0000 app/0200 --range", "put other 1", "put app/last done"] {
            ours.output(line, from).await;
        }
        let expected = ours.output("get --prefix app/", from).await;
        for tool in [&etcdctl, &ours] {
            ours.wait_for(&format!("get {}/last", tool.name), to, "done\n").await;
            let mirrored = ours.output(&format!("get --prefix {}/", tool.name), to).await;
            assert_eq!(mirrored.replace(tool.name, "app"), expected);
        }
        ours.output("compaction 100", from).await;
        let errors = ["--rev=2", "--dest-prefix=a --no-dest-prefix"]
            .map(|flags| run(&format!("make-mirror {to} {flags}")));
        compare_tools(&etcdctl, &ours, from, &errors).await;
    });
}

#[test]
fn check_and_downgrade_match_etcdctl() {
    let mut steps = vec![
        run("put used/a 1"),
        run("check perf --prefix=used/"),
        run("check datascale --prefix=used/"),
        run("check datascale --auto-compact --auto-defrag").mask_after(&["used : ", "."]),
        run("get --prefix").arg(""),
        run("downgrade validate 3.4"),
        run("downgrade validate x"),
        run("downgrade cancel"),
    ];
    steps.extend(in_all_formats(&[run("downgrade validate 3.6")]));
    steps.push(run("downgrade enable 3.6"));
    compare_on(&[tools::etcd()], &steps);
}

#[test]
fn interrupted_check_deletes_its_keys() {
    server_test(LIMIT, async |ctx| {
        let cluster = Place::new(1).begin(ctx, &tools::server()).await;
        let (at, ours) = (&cluster.endpoints()[0], Tool::ours(ctx.dir()));
        let check = ours.spawn("check perf", at);
        ours.wait_for("get / --prefix --limit=1", at, "\n").await;
        check.interrupt().expect_exit(1, "Error: context canceled").await;
        assert_eq!(ours.output("get / --prefix", at).await, "");
    });
}
