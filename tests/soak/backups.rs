//! The archiver, backups, drills, undo and restores. All but the restores go through the balancer.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum::proto::mvccpb::KeyValue;
use kvorum_core::transfer::Window;
use kvorum_testkit::call::{range, retry};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::load::{prefix_end, put};
use kvorum_testkit::process::{Launch, Process};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds};
use serde_json::Value;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::access::{Access, Login};
use crate::workload::Watcher;

const STORE: &str = "--store=./store --schedule=soak";
const SETTINGS: &str = "app/settings/";

pub(crate) struct Backups<'a> {
    ctx: &'a TestContext,
    access: Access,
    pub kvorumctl: PathBuf,
    pub archiver_log: PathBuf,
}

impl<'a> Backups<'a> {
    pub(crate) fn new(ctx: &'a TestContext, access: &Access, kvorumctl: PathBuf) -> Self {
        Self { ctx, access: access.clone(), kvorumctl, archiver_log: ctx.log_file("archiver") }
    }

    pub(crate) fn start_archiver(&self) -> Process {
        Process::start(&Launch {
            program: self.kvorumctl.clone(),
            arguments: format!("backup archive {STORE}").split(' ').map(str::to_owned).collect(),
            environment: self.access.environment(),
            dir: self.ctx.dir().to_owned(),
            log: self.archiver_log.clone(),
        })
    }

    /// Retention runs too, and must leave the whole window.
    pub(crate) async fn save(&self) -> Result<(), String> {
        self.run(&format!("backup save {STORE} --keep-within=30d")).await.map(drop)
    }

    pub(crate) async fn drill(&self) -> Result<(), String> {
        self.run(&format!("backup drill {STORE} --server-binary={}", self.ctx.server.path.display()))
            .await
            .map(drop)
    }

    pub(crate) async fn write_settings(&self) {
        let client = self.access.balanced(Login::App);
        for number in 0..5 {
            put(&client, &format!("{SETTINGS}{number}"), &jiff::Timestamp::now().to_string()).await;
        }
    }

    /// Deletes all settings but one, and returns them to `revision`. If that is compacted, they come from the archive.
    pub(crate) async fn undo(&self, revision: i64, log: &Watcher) -> Result<(), String> {
        let client = self.access.balanced(Login::App);
        let settings = pb::RangeRequest {
            key: SETTINGS.into(),
            range_end: prefix_end(SETTINGS).into(),
            ..Default::default()
        };
        let mistake = pb::DeleteRangeRequest {
            key: format!("{SETTINGS}1").into(),
            range_end: settings.range_end.clone(),
            ..Default::default()
        };
        retry(async || client.delete_range(&mistake).await).await.map_err(|error| error.to_string())?;
        let undo = format!("undo {SETTINGS} --to-revision={revision} {STORE}");
        if let Some(id) = self.run(&format!("{undo} --dry-run")).await?["planId"].as_str() {
            self.run(&format!("{undo} --confirm={id}")).await?;
        }
        let values = |kvs: Vec<KeyValue>| {
            Vec::from_iter(
                kvs.into_iter().filter(|kv| kv.key.starts_with(&settings.key)).map(|kv| (kv.key, kv.value)),
            )
        };
        let found = values(range(&client, &settings).await.kvs);
        self.write_settings().await;
        holds(found == values(log.state_at(revision)), (undo, &found))
    }

    /// Waits until the archive has `revision`, and returns the window that reaches back furthest from there.
    pub(crate) async fn window(&self, revision: i64) -> Result<Window, String> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let mut listing = self
                .run("backup list --store=./store")
                .await
                .unwrap_or_else(|error| serde_json::json!({"error": error}));
            let windows: Vec<Window> = serde_json::from_value(listing["windows"].take()).unwrap_or_default();
            let reaching = windows.iter().filter(|window| window.end_revision >= revision);
            match reaching.min_by_key(|window| window.start_revision) {
                Some(window) => return Ok(*window),
                None if Instant::now() > deadline => {
                    return Err(format!(
                        "revision {revision} is not archived: {windows:?} {}",
                        listing["error"]
                    ));
                }
                None => sleep(Duration::from_secs(2)).await,
            }
        }
    }

    pub(crate) async fn check_restore(&self, revision: i64, log: &Watcher) -> Result<(), String> {
        let flags = vec!["--kvorum-standby".into()];
        let mut cluster =
            Cluster::prepare(self.ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() });
        let target = &mut cluster.members[0];
        target.start();
        target.ready().await;
        let restore = format!("backup restore {STORE} --copy --bump-revision=0 --to-revision={revision}");
        self.run_with(&restore, vec![("ETCDCTL_ENDPOINTS".into(), target.client_url.clone())]).await?;
        let all =
            pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..Default::default() };
        let found = range(&target.client().clone().as_user(self.access.root()), &all).await.kvs;
        let expected = log.state_at(revision);
        holds(found == expected, (revision, &found, &expected))
    }

    async fn run(&self, line: &str) -> Result<Value, String> {
        self.run_with(line, self.access.environment()).await
    }

    async fn run_with(&self, line: &str, environment: Vec<(String, String)>) -> Result<Value, String> {
        let mut command = Command::new(&self.kvorumctl);
        command.args(line.split(' ')).arg("--write-out=json").current_dir(self.ctx.dir());
        command
            .env_clear()
            .envs(environment)
            .env("HOME", self.ctx.dir())
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output =
            timeout(5 * WAIT_TIMEOUT, command.output()).await.map_err(|_| format!("{line} hangs"))?.unwrap();
        let result = serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success());
        result.ok_or_else(|| format!("{line}: {output:?}"))
    }
}
