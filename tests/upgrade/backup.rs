//! An old `kvorumctl` on a store that the current one has written.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kvorum::feature::FeatureLevel;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit::checksums;
use kvorum_testkit::process::{Launch, Process, run};
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;
use serde_json::Value;

fn launch(ctx: &TestContext, program: &Path, line: &str) -> Launch {
    let store = format!("--store=file://{}/store", ctx.dir().display());
    Launch {
        program: program.to_owned(),
        arguments: ["backup", &store].into_iter().chain(line.split(' ')).map(str::to_owned).collect(),
        environment: Vec::new(),
        dir: ctx.dir().to_owned(),
        log: ctx.dir().join(format!("{:x}.out", rand::random::<u64>())),
    }
}

async fn succeed(ctx: &TestContext, program: &Path, line: &str) -> String {
    let (code, output) = run(&launch(ctx, program, line), WAIT_TIMEOUT).await;
    assert_eq!(code, Some(0), "{line}: {output}");
    output
}

#[test]
fn kvorumctl_from_0_3_leaves_encrypted_backups_and_archives_alone() {
    kvorum_test(Duration::from_secs(90), async |ctx| {
        let (old, new) = (tool("kvorumctl-0.3"), std::path::PathBuf::from(program("kvorumctl")));
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
        fs::write(ctx.dir().join("digest-key"), "0123456789abcdef".repeat(4)).unwrap();
        let plain = format!("--endpoints={} --schedule=s", cluster.members[0].client_url);
        let recipient = age::pq::Identity::generate().to_public();
        let encrypted = format!("{plain} --encrypt-to={recipient} --digest-key-file=digest-key");

        succeed(ctx, &new, &format!("save --name=sealed {encrypted}")).await;
        let mut archiver =
            Process::start(&launch(ctx, &new, &format!("archive --flush-interval=100ms {encrypted}")));
        until("a window", WAIT_TIMEOUT, async || {
            cluster.put("key", "value").await;
            let listing = succeed(ctx, &new, "list").await;
            holds(listing.contains("RECOVERABLE"), listing)
        })
        .await;
        archiver.signal(Signal::TERM);
        assert!(archiver.wait_for_exit(WAIT_TIMEOUT).await.success());
        let store = ctx.dir().join("store");
        let before = checksums(&store);
        // Retention spares recent objects, even those that it takes for the remains of a failed upload.
        let mut touch = std::process::Command::new("find");
        assert!(
            touch.arg(&store).args("-exec touch -t 202001010000 {} +".split(' ')).status().unwrap().success()
        );

        // Its own backups of the same cluster and schedule give it something to delete.
        for name in ["first", "second"] {
            cluster.put("key", name).await;
            succeed(ctx, &old, &format!("save --name={name} {plain}")).await;
        }
        let manifest = |name: &str| store.join(format!("backups/{name}/manifest.json"));
        let histories = ["second", "sealed"].map(|name| {
            let manifest: Value = serde_json::from_slice(&fs::read(manifest(name)).unwrap()).unwrap();
            manifest["history"].as_str().unwrap().to_owned()
        });
        succeed(ctx, &old, "list").await;
        succeed(ctx, &old, "prune --schedule=s --keep-last=1").await;
        assert!(!manifest("first").exists());
        for history in histories {
            // It may refuse, or not find the history.
            ctx.note(&run(&launch(ctx, &old, &format!("delete-history {history}")), WAIT_TIMEOUT).await.1);
        }
        let mut after = checksums(&store);
        after.retain(|path, _| before.contains_key(path));
        assert_eq!(after, before);
        succeed(ctx, &new, "verify sealed").await;
    });
}
