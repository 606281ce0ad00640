//! Data directories that each release wrote (`tests/golden`), and copies edited to look like a later release's.

mod clusters;
mod imports;
mod objects;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use kvorum::reason::ReasonCode;
use kvorum_client::{Client, ServerState};
use kvorum_core::feature::FeatureLevel;
use kvorum_storage::wal::{Entry, Options, Record, Wal};
use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit;
use kvorum_testkit::member::{Member, TIMEOUTS};
use kvorum_testkit::process::{Launch, Process};
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(60);
const SEGMENT: &str = "member/wal/0000000000000001.log";

fn unpack(ctx: &TestContext, name: &str) -> PathBuf {
    let directory = ctx.cluster_dir().path;
    let archive = format!("{}/tests/golden/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    assert!(Command::new("tar").args(["-xzf", &archive]).current_dir(&directory).status().unwrap().success());
    directory
}

/// Returns a stopped member on the golden data, and the directory with the responses that the release gave.
fn golden_member(ctx: &TestContext, release: &str) -> (Member, PathBuf) {
    let golden = unpack(ctx, release);
    let member =
        Cluster::prepare(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).members.remove(0);
    fs::rename(golden.join("data"), &member.data_dir).unwrap();
    (member, golden)
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

fn etcdctl(member: &Member, arguments: &[&str]) -> Value {
    run_client(Command::new(tool("etcdctl")), member, arguments)
}

fn kvorumctl(member: &Member, arguments: &[&str]) -> Value {
    run_client(Command::new(program("kvorumctl")), member, arguments)
}

fn run_client(mut command: Command, member: &Member, arguments: &[&str]) -> Value {
    command.args(["--endpoints", &member.client_url, "--command-timeout=60s", "-w", "json"]);
    // etcdctl ignores the credentials if authentication is disabled.
    let output = command.arg("--user=root:golden").args(arguments).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

fn assert_has_golden_data(member: &Member, golden: &Path) {
    let (keys, expected) = (etcdctl(member, &["get", "", "--prefix"]), read_json(&golden.join("keys.json")));
    for field in ["/kvs", "/header/revision", "/header/cluster_id", "/header/member_id"] {
        assert_eq!(keys.pointer(field).unwrap(), expected.pointer(field).unwrap(), "{field}");
    }
    let (hash, expected) = (etcdctl(member, &["endpoint", "hashkv"]), read_json(&golden.join("hash.json")));
    for field in ["/0/HashKV/hash", "/0/HashKV/compact_revision"] {
        assert_eq!(hash.pointer(field).unwrap(), expected.pointer(field).unwrap(), "{field}");
    }
}

#[test]
fn data_of_0_1_opens_and_is_marked_only_when_the_level_is_raised() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, golden) = golden_member(ctx, "0.1");
        // The last round shows that the flag does not lower the level.
        for (allowed, level, readable_since) in
            [(0, 0, "0.1"), (1, 1, "0.2"), (2, 2, "0.3"), (3, 3, "0.4"), (4, 4, "0.5"), (0, 4, "0.5")]
        {
            member.environment = vec![("KVORUM_MAX_FEATURE_LEVEL".into(), allowed.to_string())];
            member.start();
            member.ready().await;
            assert_has_golden_data(&member, &golden);
            member.wait_for_level(FeatureLevel(level)).await;
            until("the values to be where the level keeps them", WAIT_TIMEOUT, async || {
                let is_migrated = edit::checkpoint_with(&member.data_dir, "checkpoint/text").is_none();
                let count = edit::snap_files(&member.data_dir, "checkpoint").len();
                holds(is_migrated == (level > 0) && count == 1, (is_migrated, count))
            })
            .await;
            member.stop().await;
            assert_eq!(edit::snap_files(&member.data_dir, "segment").is_empty(), level == 0);
            let identity = read_json(&member.data_dir.join("member/identity.json"));
            assert_eq!(identity["readableSince"], readable_since);
        }
    });
}

#[test]
fn data_of_0_2_opens_with_its_leases_and_users() {
    assert_opens_with_leases_and_users("0.2");
}

#[test]
fn data_of_0_3_opens_with_its_compressed_values() {
    assert_opens_with_leases_and_users("0.3");
}

#[test]
fn data_of_0_4_opens_with_its_compressed_log_entries() {
    assert_opens_with_leases_and_users("0.4");
}

#[test]
fn data_of_0_5_opens_with_its_leases_and_users() {
    assert_opens_with_leases_and_users("0.5");
}

#[test]
fn data_of_0_6_opens_with_its_leases_and_users() {
    assert_opens_with_leases_and_users("0.6");
}

#[test]
fn data_of_0_7_opens_with_its_leases_and_users() {
    assert_opens_with_leases_and_users("0.7");
}

#[test]
fn data_of_0_5_keeps_its_tenants_and_times_and_stays_readable_for_0_5() {
    assert_keeps_tenants_and_times("0.5");
}

#[test]
fn data_of_0_6_keeps_its_tenants_and_times_and_stays_readable_for_0_5() {
    assert_keeps_tenants_and_times("0.6");
}

#[test]
fn data_of_0_7_keeps_its_tenants_and_times_and_stays_readable_for_0_5() {
    assert_keeps_tenants_and_times("0.7");
}

fn assert_keeps_tenants_and_times(release: &str) {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, golden) = golden_member(ctx, release);
        member.flags.push("--kvorum-max-feature-level=4".into());
        member.start();
        member.ready().await;
        let tenants = read_json(&golden.join("tenants.json"));
        assert_eq!(tenants["tenants"].as_array().unwrap().len(), 2);
        until("the tenants' keys to be counted", WAIT_TIMEOUT, async || {
            let found = kvorumctl(&member, &["tenant", "list"]);
            holds(found["tenants"] == tenants["tenants"], found)
        })
        .await;
        assert_eq!(kvorumctl(&member, &["history", "counter/0"]), read_json(&golden.join("history.json")));
        member.stop().await;
        assert_eq!(read_json(&member.data_dir.join("member/identity.json"))["readableSince"], "0.5");
    });
}

#[test]
fn an_undo_of_0_5_completes_from_its_rescue_file() {
    assert_undo_completes("0.5");
}

#[test]
fn an_undo_of_0_6_completes_from_its_rescue_file() {
    assert_undo_completes("0.6");
}

#[test]
fn an_undo_of_0_7_completes_from_its_rescue_file() {
    assert_undo_completes("0.7");
}

fn assert_undo_completes(release: &str) {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, golden) = golden_member(ctx, release);
        member.start();
        member.ready().await;
        let rescue_dir = format!("--rescue-dir={}", golden.join("rescue").display());
        let line = fs::read_to_string(golden.join("undo-arguments")).unwrap();
        let arguments: Vec<_> = line.split_whitespace().chain([rescue_dir.as_str()]).collect();
        assert_eq!(kvorumctl(&member, &arguments)["result"]["written"], 1);
        let expected = read_json(&golden.join("rescued.json"));
        assert_eq!(etcdctl(&member, &["get", "rescued/key"])["kvs"][0]["value"], expected["kvs"][0]["value"]);
        assert_eq!(fs::read_dir(golden.join("rescue")).unwrap().count(), 0);
    });
}

fn assert_opens_with_leases_and_users(release: &str) {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, golden) = golden_member(ctx, release);
        assert!(edit::segment_with(&member.data_dir, "checkpoint/leased").is_some());
        assert!(edit::segment_with(&member.data_dir, "wal/leased").is_none());
        member.start();
        member.ready().await;
        assert_has_golden_data(&member, &golden);
        assert_eq!(etcdctl(&member, &["auth", "status"])["enabled"], true);
        for round in ["checkpoint", "wal"] {
            let expected = |kind: &str| read_json(&golden.join(format!("{round}-{kind}.json")));
            let id = format!("{:x}", expected("lease")["id"].as_i64().unwrap());
            for (command, field) in [
                (&["lease", "timetolive", &id][..], "granted-ttl"),
                (&["lease", "timetolive", &id, "--keys"], "keys"),
                (&["user", "get", round], "roles"),
                (&["role", "get", round], "perm"),
            ] {
                assert_eq!(&etcdctl(&member, command)[field], expected(command[0]).get(field).unwrap());
            }
        }
    });
}

#[test]
fn etcd_exits_on_our_data_directory_and_destroys_nothing() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, golden) = golden_member(ctx, "0.1");
        member.start();
        member.ready().await;
        member.stop().await;
        for etcd in ["etcd", "etcd-3.5"] {
            member.program = tool(etcd);
            member.start();
            assert!(!member.wait_for_exit().await.success(), "{etcd}");
        }
        assert_eq!(member.log_text().matches("both member and proxy directories exist").count(), 2);
        member.program = ctx.server.path.clone();
        member.start();
        member.ready().await;
        assert_has_golden_data(&member, &golden);
    });
}

#[test]
fn a_new_cluster_has_the_latest_level_when_it_is_ready() {
    kvorum_test(LIMIT, async |ctx| {
        for member in Cluster::start_new(ctx, ClusterConfig::steady()).await.members {
            let state = member.state().await.unwrap();
            assert_eq!(state.feature_level, Some(FeatureLevel::LATEST));
            assert_eq!(state.history.unwrap().since_revision, 1);
        }
    });
}

#[test]
fn a_discovery_registry_of_0_1_opens() {
    kvorum_test(LIMIT, async |ctx| {
        let (golden, address) = (unpack(ctx, "0.1"), Address::claim());
        let listen = address.client_url().replace("http://", "--listen=");
        let _registry = Process::start(&Launch {
            program: program("kvorumctl").into(),
            arguments: ["discovery", "serve", "--data-dir=registry", &listen].map(String::from).into(),
            environment: Vec::new(),
            dir: golden.clone(),
            log: ctx.log_file("registry"),
        });
        let client = Client::connect([address.client_url()], TIMEOUTS).unwrap();
        let get = async || client.http_get("/golden").await.map_err(|error| error.to_string());
        let response = until("the registry", WAIT_TIMEOUT, get).await;
        assert_eq!(
            serde_json::from_slice::<Value>(&response.body).unwrap(),
            read_json(&golden.join("token.json"))
        );
    });
}

fn rewrite(path: &Path, change: impl FnOnce(&mut [u8])) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn checkpoint(data: &Path) -> PathBuf {
    edit::checkpoint_with(data, "checkpoint/text").unwrap()
}

fn set_segment_version(data: &Path) {
    rewrite(&data.join(SEGMENT), |bytes| {
        bytes[7] = 9;
        let sum = crc32c::crc32c(&bytes[..24]);
        bytes[24..28].copy_from_slice(&sum.to_le_bytes());
    });
}

/// Changes the last record, which a reader could mistake for a torn write.
fn set_last_record_kind(data: &Path) {
    rewrite(&data.join(SEGMENT), |bytes| {
        let length = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap()) as usize;
        let next = |at: &usize| {
            Some((at + 16 + length(*at)).next_multiple_of(8)).filter(|next| bytes.get(next + 4) > Some(&0))
        };
        let at = std::iter::successors(Some(64), next).last().unwrap();
        let payload = at + 16..at + 16 + length(at);
        bytes[at + 4] = 99;
        let summed =
            [&bytes[16..24], &(at as u64).to_le_bytes(), &bytes[at..at + 5], &bytes[payload]].concat();
        bytes[at + 8..at + 12].copy_from_slice(&crc32c::crc32c(&summed).to_le_bytes());
    });
}

fn append_entry(data: &Path, payload: &'static [u8]) {
    let (wal, recovered) = Wal::open(&data.join("member/wal"), Options::default()).unwrap();
    let (index, term) = (recovered.last.unwrap() + 1, recovered.last_term.unwrap());
    wal.write(vec![Record::Entry(Entry { index, term, payload: payload.into() })]).unwrap();
}

async fn start_and_expect(member: &mut Member, state: ServerState, code: ReasonCode, case: &str) {
    member.start();
    let report = until(case, WAIT_TIMEOUT, async || {
        let report = member.state().await?;
        holds(report.state != ServerState::Starting, &report).map(|()| report)
    })
    .await;
    assert_eq!((report.state, report.reason_code), (state, Some(code)), "{case}: {report:?}");
    assert_eq!(report.needs_release.is_empty(), code != ReasonCode::DataTooNew, "{case}");
    member.stop().await;
}

#[test]
fn newer_data_is_reported_as_newer_and_is_not_dropped() {
    type Edit = fn(&Path);
    let cases: [(&str, Edit); 11] = [
        ("WAL version", set_segment_version),
        ("WAL record kind", set_last_record_kind),
        ("entry kind", |data| append_entry(data, b"\x63")),
        ("command", |data| append_entry(data, b"\x01\xfa\x07\x00")),
        ("envelope field", |data| append_entry(data, b"\x01\x1a\x03\x0a\x01k\xf8\x07\x01")),
        ("put field", |data| append_entry(data, b"\x01\x1a\x06\x0a\x01k\xf8\x07\x01")),
        ("feature level", |data| append_entry(data, b"\x03\x60\x63")),
        ("membership field", |data| append_entry(data, b"\x02{\"voters\":[],\"members\":[],\"new\":1}")),
        ("checkpoint version", |data| edit::change(&checkpoint(data), "KVCKPT\0\x01", "KVCKPT\0\x09")),
        ("checkpoint body version", |data| edit::change(&checkpoint(data), "KVORUMCP\x01", "KVORUMCP\x09")),
        ("checkpoint field", |data| edit::change(&checkpoint(data), "\"version\"", "\"unknown\"")),
    ];
    kvorum_test(LIMIT, async |ctx| {
        for (case, make_newer) in cases {
            let (mut member, _) = golden_member(ctx, "0.1");
            make_newer(&member.data_dir);
            let flags = member.flags.clone();
            // Each start finds the newer data again, so the one before it dropped nothing.
            for flag in ["--log-level=info", "--force-new-cluster", "--kvorum-hold"] {
                member.flags = [&flags[..], &[flag.to_owned()]].concat();
                let case = format!("{case} with {flag}");
                start_and_expect(&mut member, ServerState::Refused, ReasonCode::DataTooNew, &case).await;
            }
        }
    });
}

#[test]
fn a_flipped_version_bit_is_corruption() {
    kvorum_test(LIMIT, async |ctx| {
        for file in [checkpoint, |data: &Path| data.join(SEGMENT)] {
            let (mut member, _) = golden_member(ctx, "0.1");
            rewrite(&file(&member.data_dir), |bytes| bytes[7] ^= 2);
            start_and_expect(&mut member, ServerState::Safe, ReasonCode::DataCorrupt, "a flipped bit").await;
        }
    });
}
