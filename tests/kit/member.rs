//! One server process, which a test can stop, pause, kill and start again with the same flags.

use std::fs;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use kvorum_client::{Client, Error, HistoryState, MemberState, Timeouts};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::MemberId;
use kvorum_proto::etcdserverpb as pb;
use rustix::process::Signal;

use crate::address::Address;
use crate::call::retry;
use crate::clocks::{self, ShiftedClock};
use crate::context::ClusterDir;
use crate::process::{Launch, Process, read_log};
use crate::tools::Server;
use crate::wait::{WAIT_TIMEOUT, holds, until};

/// Longer than the server's own request timeout.
pub const TIMEOUTS: Timeouts = Timeouts { dial: Duration::from_secs(2), call: Duration::from_secs(20) };

pub struct Member {
    pub name: String,
    pub flags: Vec<String>,
    pub environment: Vec<(String, String)>,
    pub data_dir: PathBuf,
    pub client_url: String,
    pub peer_url: String,
    pub program: PathBuf,
    dir: PathBuf,
    log: PathBuf,
    process: Option<Process>,
    client: Client,
    /// Keeps the address claimed while the member is stopped.
    _address: Address,
}

impl Member {
    /// Returns a stopped member with only the given flags, and etcd's default data directory.
    pub fn new(
        cluster_dir: &ClusterDir,
        server: &Server,
        name: &str,
        address: &Address,
        flags: Vec<String>,
    ) -> Member {
        let client_url = address.client_url();
        Member {
            name: name.to_owned(),
            flags,
            environment: Vec::new(),
            data_dir: cluster_dir.path.join(format!("{name}.etcd")),
            client: Client::connect([&client_url], TIMEOUTS).expect("a member's URL is an endpoint"),
            client_url,
            peer_url: address.peer_url(),
            program: server.path.clone(),
            dir: cluster_dir.path.clone(),
            log: cluster_dir.log_file(name),
            process: None,
            _address: address.clone(),
        }
    }

    /// Returns the flags for the name and the URLs of a member.
    pub fn url_flags(name: &str, address: &Address) -> Vec<String> {
        let (client, peer) = (address.client_url(), address.peer_url());
        vec![
            format!("--name={name}"),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
        ]
    }

    /// Starts the process. It may need its peers to serve, so [`Self::ready`] waits for that separately.
    pub fn start(&mut self) {
        assert!(!self.is_running(), "{} already runs", self.name);
        self.process = Some(Process::start(&Launch {
            program: self.program.clone(),
            arguments: self.flags.clone(),
            environment: self.environment.clone(),
            dir: self.dir.clone(),
            log: self.log.clone(),
        }));
    }

    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(|process| process.exit_status().is_none())
    }

    /// Sends SIGKILL, and returns once the process is gone.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Begins a graceful shutdown. [`Self::stop`] also waits for its end.
    pub fn send_sigterm(&self) {
        self.process().signal(Signal::TERM);
    }

    /// Sends SIGTERM, and returns once the process has exited.
    pub async fn stop(&mut self) -> ExitStatus {
        self.send_sigterm();
        self.wait_for_exit().await
    }

    pub async fn wait_for_exit(&mut self) -> ExitStatus {
        let process = self.process.as_mut().expect("the member was started");
        let status = process.wait_for_exit(WAIT_TIMEOUT).await;
        self.process = None;
        status
    }

    /// Sends SIGSTOP, and returns once every thread has stopped.
    pub fn pause(&self) {
        self.process().signal(Signal::STOP);
    }

    pub fn resume(&self) {
        self.process().signal(Signal::CONT);
    }

    /// Moves the member's wall clock ahead.
    pub fn shift_clock(&self, ahead: Duration) -> ShiftedClock {
        clocks::shift(&self.process().proc_dir(), ahead).expect("its clock can be shifted")
    }

    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("the member runs")
    }

    /// Deletes the data directory.
    pub fn wipe(&mut self) {
        assert!(!self.is_running(), "{} runs on the disk that is to be wiped", self.name);
        fs::remove_dir_all(&self.data_dir).expect("the data directory exists");
    }

    /// Returns a client of only this member.
    pub fn client(&self) -> &Client {
        &self.client
    }

    pub async fn status(&self) -> Result<pb::StatusResponse, Error> {
        self.client.status().await
    }

    pub async fn id(&self) -> MemberId {
        let status = retry(async || self.status().await).await.expect("the member responds");
        MemberId(status.header.expect("every response has a header").member_id)
    }

    /// Reads `/kvorum/state`, which etcd does not have.
    pub async fn state(&self) -> Result<MemberState, String> {
        self.client.state().await.map_err(|error| error.to_string())
    }

    /// Waits until the member serves and has a leader.
    pub async fn ready(&mut self) {
        until(&format!("{} to be ready", self.name), WAIT_TIMEOUT, async || {
            if !self.is_running() {
                let status = self.process.as_mut().and_then(Process::exit_status);
                let cause =
                    status.map_or("it was stopped or never started".to_owned(), |status| status.to_string());
                panic!("{} ({}) does not run: {cause}", self.name, self.program.display());
            }
            let health = self.client.health().await.map_err(|error| error.to_string())?;
            if health.healthy { Ok(()) } else { Err(health.reason) }
        })
        .await;
    }

    /// Waits until the member has applied this cluster feature level.
    pub async fn wait_for_level(&self, level: FeatureLevel) {
        until(&format!("{} to reach feature level {level}", self.name), WAIT_TIMEOUT, async || {
            let state = self.state().await?;
            holds(state.feature_level == Some(level), state)
        })
        .await;
    }

    /// Waits until the member knows the cluster's history ID.
    pub async fn history(&self) -> HistoryState {
        until(&format!("{} to have a history ID", self.name), WAIT_TIMEOUT, async || {
            let state = self.state().await?;
            state.history.ok_or(state.reason)
        })
        .await
    }

    /// Returns the output of all the member's processes so far.
    pub fn log_text(&self) -> String {
        read_log(&self.log)
    }
}
