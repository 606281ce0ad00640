//! An old `kvorumctl` on a store that the current one has written.

use std::path::Path;
use std::time::Duration;

use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::process::{Launch, Process, run};
use kvorum_testkit::programs::program;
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
fn the_old_kvorumctl_restores_and_prunes_a_current_store() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let old = crate::old_program("kvorumctl");
        let new = std::path::PathBuf::from(program("kvorumctl"));
        let config = || ClusterConfig { members: 1, ..ClusterConfig::default() };
        let cluster = Cluster::start_new(ctx, config()).await;
        cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
        let source = format!("--endpoints={} --schedule=s --format=etcd", cluster.members[0].client_url);
        let restore = async |program: &Path, revision: i64| {
            let mut target =
                Cluster::prepare(ctx, ClusterConfig { flags: vec!["--kvorum-standby".into()], ..config() });
            let target = &mut target.members[0];
            target.start();
            target.ready().await;
            succeed(
                ctx,
                program,
                &format!("restore --copy --to-revision={revision} --endpoints={}", target.client_url),
            )
            .await;
            retry(async || target.client().value("key".into()).await).await.unwrap().unwrap()
        };

        // The second archiver fills a gap from the cluster's times.
        let mut revisions = Vec::new();
        for name in ["first", "second"] {
            cluster.put("key", "while no archiver runs").await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            let mut archiver =
                Process::start(&launch(ctx, &new, &format!("archive --flush-interval=100ms {source}")));
            succeed(ctx, &new, &format!("save --name={name} {source}")).await;
            let revision = until("a revision after the backup", WAIT_TIMEOUT, async || {
                let revision = cluster.put("key", name).await - 1;
                let (_, listing) = run(&launch(ctx, &new, "list -w json"), WAIT_TIMEOUT).await;
                let listing: Value = serde_json::from_str(&listing).map_err(|_| listing)?;
                let backups = listing["backups"].as_array().unwrap().iter();
                let is_later = backups.map(|backup| backup["revision"].as_i64()).max() < Some(Some(revision));
                let is_archived = listing["windows"][0]["endRevision"].as_i64() >= Some(revision);
                holds(is_later && is_archived, &listing).map(|()| revision)
            });
            revisions.push(revision.await);
            archiver.signal(Signal::TERM);
            assert!(archiver.wait_for_exit(WAIT_TIMEOUT).await.success());
        }
        assert_eq!(restore(&old, revisions[0]).await, "first");

        let store = ctx.dir().join("store");
        make_old(&store);
        succeed(ctx, &old, "prune --schedule=s --keep-last=1").await;
        assert!(!store.join("backups/first/manifest.json").exists());
        for program in [&old, &new] {
            assert_eq!(restore(program, revisions[1]).await, "second");
        }
    });
}

#[test]
fn the_old_kvorumctl_neither_deletes_a_packed_backup_s_objects_nor_restores_an_older_point() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let (old, new) = (crate::old_program("kvorumctl"), std::path::PathBuf::from(program("kvorumctl")));
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
        let source = format!("--endpoints={} --schedule=s", cluster.members[0].client_url);
        let list = async || {
            let (_, listing) = run(&launch(ctx, &new, "list -w json"), WAIT_TIMEOUT).await;
            serde_json::from_str::<Value>(&listing).unwrap_or_default()
        };
        let refuses = async || {
            let (code, output) = run(&launch(ctx, &old, "verify"), WAIT_TIMEOUT).await;
            assert!(code != Some(0) && output.contains("upgrade kvorumctl"), "{output}");
        };
        cluster.put("key", "old").await;
        succeed(ctx, &old, &format!("save --name=old {source}")).await;
        cluster.put("key", "packed").await;
        succeed(ctx, &new, &format!("save --name=packed {source}")).await;
        refuses().await;

        let mut archiver =
            Process::start(&launch(ctx, &new, &format!("archive --flush-interval=100ms {source}")));
        let archive = async || {
            until("a window", WAIT_TIMEOUT, async || holds(list().await["windows"][0].is_object(), "none"))
                .await;
            let revision = cluster.put("key", "archived").await;
            until("the revision", WAIT_TIMEOUT, async || {
                let listing = list().await;
                holds(listing["windows"][0]["endRevision"] == revision, listing)
            })
            .await;
        };
        archive().await;
        succeed(ctx, &old, &format!("save --name=later {source}")).await;
        archive().await;
        archiver.signal(Signal::TERM);
        assert!(archiver.wait_for_exit(WAIT_TIMEOUT).await.success());
        refuses().await;

        make_old(&ctx.dir().join("store"));
        let count = |directory: &str| walk(&ctx.dir().join("store").join(directory));
        let before = (count("archive"), count("backups/packed"));
        succeed(ctx, &old, "prune --schedule=s --keep-last=1").await;
        assert_eq!((count("archive"), count("backups/packed")), before);
        succeed(ctx, &new, "verify").await;
    });
}

/// Returns the number of files below a directory.
fn walk(path: &Path) -> usize {
    path.read_dir().map_or(1, |entries| entries.map(|entry| walk(&entry.unwrap().path())).sum())
}

/// Helper Pods run their cluster's image, so both releases write to one store and restore from it.
#[test]
fn both_releases_follow_each_other_s_replacements() {
    kvorum_test(Duration::from_secs(180), async |ctx| {
        let programs = [crate::old_program("kvorumctl"), std::path::PathBuf::from(program("kvorumctl"))];
        let start = async |flags: &[&str]| {
            // Only then does either release restore what the other saves.
            let flags = flags
                .iter()
                .chain(&["--kvorum-max-feature-level=4"])
                .map(|flag| (*flag).to_owned())
                .collect();
            let mut cluster =
                Cluster::prepare(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() });
            cluster.members[0].start();
            cluster.members[0].ready().await;
            cluster
        };
        let mut cluster = start(&[]).await;
        // Each is the release that saves, and the one that restores.
        for (round, (saver, restorer)) in
            [(0, 1), (1, 0), (0, 0), (1, 1), (0, 1), (1, 0)].into_iter().enumerate()
        {
            cluster.put("key", &round.to_string()).await;
            let save =
                format!("save --schedule=s --keep-last=1 --endpoints={}", cluster.members[0].client_url);
            succeed(ctx, &programs[saver], &save).await;
            cluster.members[0].kill();
            cluster = start(&["--kvorum-standby"]).await;
            let target = &cluster.members[0];
            succeed(
                ctx,
                &programs[restorer],
                &format!("restore --replace --endpoints={}", target.client_url),
            )
            .await;
            let value = retry(async || target.client().value("key".into()).await).await.unwrap().unwrap();
            assert_eq!(value, round.to_string());
        }
    });
}

/// Retention spares recent objects, even those that it takes for the remains of a failed upload.
fn make_old(store: &Path) {
    let touch = "-exec touch -t 202001010000 {} +".split(' ');
    assert!(std::process::Command::new("find").arg(store).args(touch).status().unwrap().success());
}
