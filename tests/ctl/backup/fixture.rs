//! Runs `kvorumctl backup` against one store, and reads its result files and status.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use kvorum::client::{Client, User};
use kvorum::proto::{etcdserverpb as pb, mvccpb::KeyValue};
use kvorum_core::transfer::{ArchiveStatus, FailureReason, Outcome, STATUS_PATH, Window};
use kvorum_testkit::address::Address;
use kvorum_testkit::call::{range, retry};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::member::{Member, TIMEOUTS};
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::Server;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::process::{Child, Command};

/// Commands run in the test's directory with only these variables, so they cannot find real credentials.
#[derive(Clone)]
pub(super) struct Store<'a> {
    pub ctx: &'a TestContext,
    pub flags: Vec<String>,
    pub environment: Vec<(&'static str, String)>,
}

impl<'a> Store<'a> {
    pub(super) fn directory(ctx: &'a TestContext) -> Self {
        let flags = vec![format!("--store=file://{}/my store/db", ctx.dir().display())];
        Self { ctx, flags, environment: Vec::new() }
    }

    /// Returns the sorted entries of a subdirectory of [`Self::directory`].
    pub(super) fn files(&self, directory: &str) -> Vec<PathBuf> {
        let mut files: Vec<_> =
            self.path(directory).read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files
    }

    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.ctx.dir().join("my store/db").join(path)
    }

    /// Changes a backup as if the clocks of its Pod and of the store had been ahead, or behind.
    pub(super) fn shift_clock(&self, name: &str, offset: jiff::SignedDuration) {
        let path = self.path(&format!("backups/{name}/manifest.json"));
        let mut manifest: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        let time = manifest["time"].as_str().unwrap().parse::<jiff::Timestamp>().unwrap() + offset;
        manifest["time"] = time.to_string().into();
        std::fs::write(&path, manifest.to_string()).unwrap();
        std::fs::File::open(path).unwrap().set_modified(time.into()).unwrap();
    }

    pub(super) fn with_flag(&self, flag: impl Into<String>) -> Self {
        Self { flags: [self.flags.clone(), vec![flag.into()]].concat(), ..self.clone() }
    }

    pub(super) fn with_variable(&self, name: &'static str, value: &str) -> Self {
        Self { environment: [self.environment.clone(), vec![(name, value.into())]].concat(), ..self.clone() }
    }

    pub(super) fn at(&self, member: &Member) -> Self {
        self.with_variable("ETCDCTL_ENDPOINTS", &member.client_url)
    }

    /// Sets the variables that an operator in the Kubernetes cluster `site` gives the Pods of the KvorumCluster `owner`.
    pub(super) fn in_place(&self, site: &str, owner: &str) -> Self {
        let store = self.with_variable("KVORUM_SITE", site);
        store.with_variable("KVORUM_OWNER", owner).with_variable("KVORUM_SUCCEEDS", owner)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(kvorumctl());
        command
            .arg("backup")
            .args(&self.flags)
            .args(line.split(' '))
            .env_clear()
            .env("HOME", self.ctx.dir().join("home"))
            .envs(self.environment.clone());
        command.current_dir(self.ctx.dir()).stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    pub(super) async fn text(&self, line: &str) -> String {
        String::from_utf8(self.command(line).output().await.unwrap().stdout).unwrap()
    }

    pub(super) async fn stderr(&self, line: &str) -> String {
        String::from_utf8(self.command(line).output().await.unwrap().stderr).unwrap()
    }

    /// Returns the exit status that a job sees, which has no result file.
    pub(super) async fn status(&self, line: &str) -> i32 {
        self.command(line).output().await.unwrap().status.code().unwrap()
    }

    pub(super) async fn run(&self, line: &str) -> Outcome<Value> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let output = self.command(line).arg("--result-file").arg(file.path()).output().await.unwrap();
        let outcome = serde_json::from_reader(file).unwrap_or_else(|_| panic!("{line}: {output:?}"));
        assert_eq!(output.status.success(), matches!(outcome, Outcome::Succeeded(_)), "{line}: {output:?}");
        outcome
    }

    pub(super) async fn ok(&self, line: &str) -> Value {
        match self.run(line).await {
            Outcome::Succeeded(result) => result,
            Outcome::Failed(error) => panic!("{line}: {error:?}"),
        }
    }

    /// Returns the message.
    pub(super) async fn fails(&self, line: &str, reason: FailureReason) -> String {
        match self.run(line).await {
            Outcome::Failed(error) if error.reason == reason => error.message,
            outcome => panic!("{line}: expected {reason}, got {outcome:?}"),
        }
    }

    pub(super) async fn names(&self) -> Vec<String> {
        let listing = self.ok("list").await;
        listing["backups"]
            .as_array()
            .unwrap()
            .iter()
            .map(|backup| backup["name"].as_str().unwrap().into())
            .collect()
    }

    /// Runs a restore into a new cluster.
    pub(super) async fn restore(&self, line: &str) -> (Member, Value) {
        let target = standby(self.ctx).await;
        let result = self.at(&target).ok(line).await;
        (target, result)
    }

    pub(super) fn archive(&self, interval: &str) -> Archiver {
        self.archive_with(interval, "")
    }

    /// Each of `flags` follows a space.
    pub(super) fn archive_with(&self, interval: &str, flags: &str) -> Archiver {
        let address = Address::claim();
        let listen = address.client_url().replace("http://", "");
        let log = std::fs::File::create(self.ctx.log_file("archiver")).unwrap();
        let line =
            format!("archive --schedule=s --flush-interval={interval} --status-listen={listen}{flags}");
        Archiver { process: self.command(&line).stderr(log).spawn().unwrap(), address }
    }
}

/// `KVORUM_TEST_CTL` names another release's program, to see whether a test detects its faults.
fn kvorumctl() -> PathBuf {
    std::env::var_os("KVORUM_TEST_CTL").map_or_else(|| program("kvorumctl").into(), PathBuf::from)
}

pub(super) struct Archiver {
    process: Child,
    address: Address,
}

impl Archiver {
    pub(super) async fn wait(&self, what: &str, condition: impl Fn(&ArchiveStatus) -> bool) -> ArchiveStatus {
        let client = Client::connect([self.address.client_url()], TIMEOUTS).unwrap();
        until(what, WAIT_TIMEOUT, async || {
            let response = client.http_get(STATUS_PATH).await.map_err(|error| error.to_string())?;
            let status = serde_json::from_slice(&response.body).unwrap();
            holds(condition(&status), &status).map(|()| status)
        })
        .await
    }

    /// Waits until the window includes the present and `revision`. Returns the chain and the window.
    pub(super) async fn reach(&self, revision: i64) -> (String, Window) {
        let now = jiff::Timestamp::now();
        let is_reached = |window: Window| window.end_revision >= revision && window.end_time > now;
        // Until it has opened a chain, an archiver reports the window that others have stored.
        let is_running = |status: &ArchiveStatus| !status.chain.is_empty() && status.error.is_none();
        let status = self
            .wait("the window", |status| is_running(status) && status.window.is_some_and(is_reached))
            .await;
        (status.chain, status.window.unwrap())
    }

    pub(super) fn peak_memory_mib(&self) -> u64 {
        kvorum_testkit::process::status_field(self.process.id().unwrap().into(), "VmHWM").unwrap() / 1024
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_raw(self.process.id().unwrap() as i32).unwrap(), signal).unwrap();
    }

    pub(super) async fn wait_for_failure(mut self) {
        assert!(!self.process.wait().await.unwrap().success());
    }

    pub(super) async fn stop(mut self) {
        self.signal(Signal::TERM);
        assert!(self.process.wait().await.unwrap().success());
    }
}

pub(super) fn prepare(ctx: &TestContext, server: &Server) -> Member {
    let flags = vec!["--unsafe-no-fsync".into(), "--bcrypt-cost=4".into()];
    Cluster::prepare(
        ctx,
        ClusterConfig { server: server.clone(), members: 1, flags, ..ClusterConfig::default() },
    )
    .members
    .remove(0)
}

pub(super) async fn start(mut member: Member) -> Member {
    member.start();
    member.ready().await;
    member
}

pub(super) async fn source(ctx: &TestContext) -> Member {
    let member = start(prepare(ctx, &ctx.server)).await;
    member.wait_for_level(kvorum_core::feature::FeatureLevel::LATEST).await;
    member
}

/// Its archive records only the version of the access rules.
pub(super) async fn source_at_level_4(ctx: &TestContext) -> Member {
    let member = start_with(ctx, &["--kvorum-max-feature-level=4"]).await;
    member.wait_for_level(kvorum_core::feature::FeatureLevel(4)).await;
    member
}

/// Replaces a cluster with an empty one that has the same flags, and so the same ID.
pub(super) async fn recreate(mut member: Member) -> Member {
    member.kill();
    member.wipe();
    start(member).await
}

pub(super) async fn standby(ctx: &TestContext) -> Member {
    start_with(ctx, &["--kvorum-standby"]).await
}

pub(super) async fn standby_with_quota(ctx: &TestContext, bytes: u64) -> Member {
    start_with(ctx, &["--kvorum-standby", &format!("--quota-backend-bytes={bytes}")]).await
}

pub(super) async fn start_with(ctx: &TestContext, flags: &[&str]) -> Member {
    let mut member = prepare(ctx, &ctx.server);
    member.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
    start(member).await
}

/// The flag for the user that [`ENABLE_AUTH`] adds. It also works while auth is disabled.
pub(super) const AS_ROOT: &str = "--user=root:pw";
pub(super) const ENABLE_AUTH: [&str; 3] = ["user add root:pw", "user grant-role root root", "auth enable"];

/// Returns a client with the credentials of [`AS_ROOT`].
pub(super) fn root(member: &Member) -> Client {
    member.client().clone().as_user(User { name: "root".into(), password: "pw".into() })
}

/// Runs `kvorumctl` commands with [`AS_ROOT`], and returns their output.
pub(super) async fn administer(ctx: &TestContext, member: &Member, lines: &[&str]) -> String {
    let mut output = String::new();
    for line in lines {
        let line = format!("--endpoints={} {AS_ROOT} {line}", member.client_url);
        output += &execute(ctx, program("kvorumctl"), &line).await;
    }
    output
}

/// Returns the warnings in the result of a restore or a verification.
pub(super) fn warnings(result: &Value) -> String {
    result["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Writes a random value of this size, and returns its revision.
pub(super) async fn put(member: &Member, key: &str, bytes: usize) -> i64 {
    put_with(member.client(), key, bytes).await
}

pub(super) async fn put_with(client: &Client, key: &str, bytes: usize) -> i64 {
    let mut value = vec![0; bytes];
    std::io::Read::read_exact(&mut std::fs::File::open("/dev/urandom").unwrap(), &mut value).unwrap();
    let request = pb::PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    retry(async || client.put(&request).await).await.unwrap().header.unwrap().revision
}

/// Deletes the keys from `key` up to `end`, or only `key` if `end` is empty. Returns the revision.
pub(super) async fn delete(member: &Member, key: &str, end: &str) -> i64 {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    let request = pb::DeleteRangeRequest { key, range_end, ..Default::default() };
    root(member).delete_range(&request).await.unwrap().header.unwrap().revision
}

pub(super) fn all_keys(revision: i64) -> pb::RangeRequest {
    pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..Default::default() }
}

pub(super) async fn keys(member: &Member, revision: i64) -> Vec<KeyValue> {
    range(member.client(), &all_keys(revision)).await.kvs
}

pub(super) async fn keys_as_root(member: &Member) -> Vec<KeyValue> {
    range(&root(member), &all_keys(0)).await.kvs
}

pub(super) async fn compact(member: &Member, revision: i64) {
    member.client().compact(&pb::CompactionRequest { revision, physical: true }).await.unwrap();
}

pub(super) fn all_files(directory: &Path) -> Vec<PathBuf> {
    let paths = directory.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        paths.flat_map(|path| if path.is_dir() { all_files(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

/// Runs another program in the test's directory, and returns its output.
pub(super) async fn execute(ctx: &TestContext, program: impl AsRef<std::ffi::OsStr>, line: &str) -> String {
    let output = Command::new(program).args(line.split(' ')).current_dir(ctx.dir()).output().await.unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
