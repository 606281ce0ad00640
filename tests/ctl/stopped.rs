//! Snapshots from the data directory of a stopped member.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use serde_json::Value;

use crate::run;
use crate::story::LIMIT;
use crate::tool::{Tool, assert_contains};

/// Returns the modification time and the contents of everything below `path`.
fn contents(path: &Path) -> BTreeMap<PathBuf, (SystemTime, Vec<u8>)> {
    let own = (path.metadata().unwrap().modified().unwrap(), fs::read(path).unwrap_or_default());
    let below = path.read_dir().into_iter().flatten().flat_map(|entry| contents(&entry.unwrap().path()));
    below.chain([(path.to_owned(), own)]).collect()
}

/// Runs a command that connects to no endpoint. Returns standard output and standard error.
async fn offline(tool: &Tool, line: &str, code: i32) -> (String, String) {
    let ran = tool.run(&run(line), None).await;
    assert_eq!(ran.code, Some(code), "{line}: {}", ran.err);
    (String::from_utf8(ran.out).unwrap(), ran.err)
}

async fn hash_of(endpoint: &str) -> Value {
    let hashes = Tool::kvorumctl().output("endpoint hashkv -w json --user=root:secret", endpoint).await;
    serde_json::from_str::<Value>(&hashes).unwrap()[0]["HashKV"]["hash"].clone()
}

#[test]
fn a_killed_member_gives_a_snapshot_with_its_checkpoint_and_its_log() {
    kvorum_test(LIMIT, async |ctx| {
        let (wal, file) = (ctx.dir().join("wal"), ctx.dir().join("out.db"));
        let (ctl, wal_flag) = (Tool::kvorumctl(), format!("--wal-dir={}", wal.display()));
        let flags = ["--snapshot-count=20", "--snapshot-catchup-entries=2", "--bcrypt-cost=4", &wal_flag];
        let plan =
            ClusterConfig { members: 1, flags: flags.map(str::to_owned).into(), ..ClusterConfig::default() };
        let mut member = Cluster::start_new(ctx, plan).await.members.remove(0);
        let (endpoint, root) = (&member.client_url.clone(), member.data_dir.clone());
        for number in 0..30 {
            ctl.output(&format!("put key{} {}", number % 7, "v".repeat(number * 500 + 1)), endpoint).await;
        }
        for line in ["compaction 5", "del key1", "lease grant 3600", "user add root:secret", "auth enable"] {
            ctl.output(line, endpoint).await;
        }
        let save = format!("snapshot save {} --data-dir={}", file.display(), root.display());
        assert_contains(&offline(&ctl, &save, 5).await.1, &["a member is running on it"]);
        ctl.output("put last write --user=root:secret", endpoint).await;
        let hash = hash_of(endpoint).await;
        member.kill();

        let before = [&root, &wal].map(|path| contents(path));
        assert!(before[0].keys().any(|path| path.extension().is_some_and(|found| found == "checkpoint")));
        assert_contains(&offline(&ctl, &save, 5).await.1, &["set --wal-dir"]);
        let inside = format!("snapshot save {0}/member/out.db --data-dir={0} {wal_flag}", root.display());
        assert_contains(&offline(&ctl, &inside, 5).await.1, &["outside the data directory"]);
        assert!(!file.exists());
        assert_contains(
            &offline(&ctl, &format!("{save} {wal_flag}"), 0).await.1,
            &["revision 33", "only voter"],
        );
        for command in ["snapshot status", "hashkv"] {
            let of_directory = offline(&ctl, &format!("{command} {} {wal_flag}", root.display()), 0).await.0;
            // etcdutl's hashkv writes to the file.
            let copy = ctx.dir().join("copy.db");
            fs::copy(&file, &copy).unwrap();
            assert_eq!(
                of_directory,
                offline(&Tool::etcdutl(), &format!("{command} {}", copy.display()), 0).await.0
            );
        }
        assert!(before == [&root, &wal].map(|path| contents(path)), "the directory has changed");

        member.wipe();
        fs::remove_dir_all(&wal).unwrap();
        let (name, url) = (&member.name, &member.peer_url);
        let place =
            format!("--name={name} --initial-cluster={name}={url} --initial-advertise-peer-urls={url}");
        offline(
            &ctl,
            &format!("snapshot restore {} --data-dir={} {place}", file.display(), root.display()),
            0,
        )
        .await;
        let restored = offline(&ctl, &format!("hashkv {}", root.display()), 0).await.0;
        assert!(restored.starts_with(&format!("{hash}, 33,")), "{restored}");
        member.start();
        member.ready().await;
        assert_eq!(hash_of(endpoint).await, hash);
        assert_contains(&ctl.output("lease list --user=root:secret", endpoint).await, &["found 1 leases"]);
        ctl.error("get last", endpoint, 1).await;
    });
}

#[test]
fn an_uncommitted_write_is_reported_and_damage_is_refused() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let (ctl, leader) = (Tool::kvorumctl(), cluster.leadership().await.leader);
        let endpoint = &cluster.members[leader].client_url.clone();
        for key in ["first-committed-key", "b", "c"] {
            ctl.output(&format!("put {key} 1"), endpoint).await;
        }
        [1, 2].iter().for_each(|step| cluster.members[(leader + step) % 3].pause());
        ctl.error("put uncommitted 1 --command-timeout=2s", endpoint, 1).await;
        cluster.members.iter_mut().for_each(|member| member.kill());

        let root = cluster.members[leader].data_dir.display();
        for (flag, expected, note) in
            [("", ", 4, 3, ", "left out"), ("--include-uncommitted", ", 5, 4, ", "are included")]
        {
            let (status, notes) = offline(&ctl, &format!("snapshot status {root} {flag}"), 0).await;
            assert_contains(&status, &[expected]);
            assert_contains(&notes, &["other members committed", "not known to be committed", note]);
        }

        offline(&ctl, &format!("recover inspect {root}"), 0).await;
        let wal = contents(&cluster.members[leader].data_dir.join("member/wal"));
        let find = |bytes: &[u8]| bytes.windows(19).position(|window| window == b"first-committed-key");
        let (path, (_, mut bytes)) = wal.into_iter().find(|(_, (_, bytes))| find(bytes).is_some()).unwrap();
        let at = find(&bytes).unwrap();
        bytes[at] ^= 1;
        fs::write(path, bytes).unwrap();
        let file = ctx.dir().join("out.db");
        let (_, error) =
            offline(&ctl, &format!("snapshot save {} --data-dir={root}", file.display()), 5).await;
        assert!(error.contains("recover inspect") && !file.exists(), "{error}");
        let (table, error) = offline(&ctl, &format!("recover inspect {root}"), 1).await;
        assert!(table.contains("CHECKSUM") && error.contains("is not intact"), "{table}{error}");
        let (_, error) = offline(&ctl, &format!("snapshot status {}", ctx.dir().display()), 1).await;
        assert_contains(&error, &["not a member's data directory"]);
    });
}
