//! An old `kvorumctl` on a store that the current one has written.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kvorum::feature::FeatureLevel;
use rustix::process::Signal;
use serde_json::Value;

use crate::common::bench::{Bench, Turn, our_story};
use crate::common::cluster::{Cluster, Plan};
use crate::common::edit::checksums;
use crate::common::member::PATIENCE;
use crate::common::process::{Launch, Process, run};
use crate::common::programs::program;
use crate::common::tools::tool;
use crate::common::wait::{holds, until};

fn launch(bench: &Bench, program: &Path, line: &str) -> Launch {
    let store = format!("--store=file://{}/store", bench.folder().display());
    Launch {
        program: program.to_owned(),
        arguments: ["backup", &store].into_iter().chain(line.split(' ')).map(str::to_owned).collect(),
        environment: Vec::new(),
        folder: bench.folder().to_owned(),
        log: bench.folder().join(format!("{:x}.out", rand::random::<u64>())),
    }
}

async fn succeed(bench: &Bench, program: &Path, line: &str) -> String {
    let (code, output) = run(&launch(bench, program, line), PATIENCE).await;
    assert_eq!(code, Some(0), "{line}: {output}");
    output
}

#[test]
fn kvorumctl_from_0_3_leaves_encrypted_backups_and_archives_alone() {
    our_story(Turn::Shared, Duration::from_secs(90), async |bench| {
        let (old, new) = (tool("kvorumctl-0.3"), std::path::PathBuf::from(program("kvorumctl")));
        let cluster = Cluster::form(bench, Plan { members: 1, ..Plan::default() }).await;
        cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
        fs::write(bench.folder().join("digest-key"), "0123456789abcdef".repeat(4)).unwrap();
        let plain = format!("--endpoints={} --schedule=s", cluster.members[0].client_url);
        let recipient = age::pq::Identity::generate().to_public();
        let encrypted = format!("{plain} --encrypt-to={recipient} --digest-key-file=digest-key");

        succeed(bench, &new, &format!("save --name=sealed {encrypted}")).await;
        let mut archiver =
            Process::start(&launch(bench, &new, &format!("archive --flush-interval=100ms {encrypted}")));
        until("a window", PATIENCE, async || {
            cluster.put("key", "value").await;
            let listing = succeed(bench, &new, "list").await;
            holds(listing.contains("RECOVERABLE"), listing)
        })
        .await;
        archiver.signal(Signal::TERM);
        assert!(archiver.end(PATIENCE).await.success());
        let store = bench.folder().join("store");
        let before = checksums(&store);
        // Retention spares recent objects, even those that it takes for the remains of a failed upload.
        let mut touch = std::process::Command::new("find");
        assert!(
            touch.arg(&store).args("-exec touch -t 202001010000 {} +".split(' ')).status().unwrap().success()
        );

        // Its own backups of the same cluster and schedule give it something to delete.
        for name in ["first", "second"] {
            cluster.put("key", name).await;
            succeed(bench, &old, &format!("save --name={name} {plain}")).await;
        }
        let manifest = |name: &str| store.join(format!("backups/{name}/manifest.json"));
        let histories = ["second", "sealed"].map(|name| {
            let manifest: Value = serde_json::from_slice(&fs::read(manifest(name)).unwrap()).unwrap();
            manifest["history"].as_str().unwrap().to_owned()
        });
        succeed(bench, &old, "list").await;
        succeed(bench, &old, "prune --schedule=s --keep-last=1").await;
        assert!(!manifest("first").exists());
        for history in histories {
            // It may refuse, or not find the history.
            bench.note(&run(&launch(bench, &old, &format!("delete-history {history}")), PATIENCE).await.1);
        }
        let mut after = checksums(&store);
        after.retain(|path, _| before.contains_key(path));
        assert_eq!(after, before);
        succeed(bench, &new, "verify sealed").await;
    });
}
