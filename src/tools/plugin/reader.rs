//! Streams the records of a schedule's store from a Pod that the operator starts on request.
//!
//! The stream is the standard input and output of a `pods/exec` session, which no log records. The Pod exits when the
//! session ends, so the operator also cleans up after a plugin that was killed. See `kvorum_planner::backup::reader`.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{AttachParams, AttachedProcess, Patch, PatchParams};
use kvorum_api::{KvorumBackupSchedule, ReaderStatus};
use kvorum_ctl::Connection;
use kvorum_planner::backup::reader::{SOCKET, annotation};
use kvorum_planner::helper::{CONTAINER, PROGRAM};
use serde_json::json;
use tokio::io::{AsyncReadExt, copy};
use tokio::sync::oneshot;

use crate::appliers::FIELD_MANAGER;
use crate::output;
use crate::session::{Session, describe};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(60);

/// Longer than the operator's limit, whose failure says more.
const START_TIMEOUT: Duration = Duration::from_secs(360);

/// How long the operator may take to report why the Pod has ended.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(10);

const BUFFER_BYTES: usize = 256 << 10;
const DIAGNOSTIC_BYTES_MAX: u64 = 1000;

/// Sends a connection to `reply`, and serves it until either end closes it. `secret` replaces the schedule's private key.
pub(crate) async fn serve(
    session: &Session,
    schedule: &KvorumBackupSchedule,
    secret: Option<&str>,
    mut reply: oneshot::Sender<Result<Connection, String>>,
) {
    let id = format!("{:08x}", RandomState::new().hash_one(std::process::id()) >> 32);
    let request = Request { session, schedule, id };
    if let Err(error) = request.annotate(Some(secret.unwrap_or_default())).await {
        let message = format!("cannot request a Pod that reads the store: {}", describe(&error));
        return drop(reply.send(Err(message)));
    }
    let connected = tokio::select! {
        connected = request.connect() => Some(connected),
        () = reply.closed() => None,
    };
    match connected {
        Some(Ok(process)) => {
            if let Err(error) = request.stream(process, reply).await {
                output::note(format!("error: {}", describe(&error)));
            }
        }
        Some(Err(error)) => drop(reply.send(Err(describe(&error)))),
        None => {}
    }
    // If this fails, the operator removes the request when the Pod has ended.
    let _ = request.annotate(None).await;
}

struct Request<'a> {
    session: &'a Session,
    schedule: &'a KvorumBackupSchedule,
    id: String,
}

impl Request<'_> {
    /// Makes or withdraws the request.
    async fn annotate(&self, value: Option<&str>) -> Result<()> {
        let metadata = json!({ "uid": self.schedule.uid(), "annotations": { annotation(&self.id): value } });
        let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        let (api, patch) =
            (self.session.api::<KvorumBackupSchedule>(), Patch::Merge(json!({ "metadata": metadata })));
        api.patch(&self.schedule.name_any(), &params, &patch).await?;
        Ok(())
    }

    /// Returns `None` until the operator has seen the request. Fails if the request has failed or is gone.
    async fn status(&self) -> Result<Option<ReaderStatus>> {
        let name = self.schedule.name_any();
        let schedule: KvorumBackupSchedule = self.session.get(&name).await?;
        let is_requested = schedule.annotations().contains_key(&annotation(&self.id));
        let mut readers = schedule.status.into_iter().flat_map(|status| status.readers);
        let reader = readers.find(|reader| reader.id == self.id);
        if let Some(failure) = reader.as_ref().and_then(|reader| reader.failure.as_ref()) {
            bail!("cannot read the store of schedule {name}: {}", failure.message);
        }
        ensure!(is_requested, "the annotation {} was removed from schedule {name}", annotation(&self.id));
        Ok(reader)
    }

    async fn connect(&self) -> Result<AttachedProcess> {
        let pod = self.wait_until_running().await?;
        let params =
            AttachParams::default().container(CONTAINER).stdin(true).max_stdout_buf_size(BUFFER_BYTES);
        let process =
            self.session.api::<Pod>().exec(&pod, [PROGRAM, "backup", "relay", SOCKET], &params).await;
        process
            .with_context(|| format!("cannot connect to Pod {pod}, which needs the right to use pods/exec"))
    }

    async fn wait_until_running(&self) -> Result<String> {
        let (name, started, mut shown) = (self.schedule.name_any(), Instant::now(), String::new());
        loop {
            match self.status().await? {
                Some(reader) if reader.running => return Ok(reader.pod_name),
                Some(ReaderStatus { pod_name, waiting_on, .. }) => {
                    let message = waiting_on.unwrap_or_else(|| {
                        format!("Starting Pod {pod_name} to read the store of schedule {name}.")
                    });
                    ensure!(
                        started.elapsed() < START_TIMEOUT,
                        "Pod {pod_name} did not start; check the operator"
                    );
                    if message != shown {
                        output::note(&message);
                        shown = message;
                    }
                }
                None => ensure!(
                    started.elapsed() < ACCEPT_TIMEOUT,
                    "no Pod was started for schedule {name}; check that the operator runs"
                ),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails if the Pod closes the stream first.
    async fn stream(
        &self,
        mut process: AttachedProcess,
        reply: oneshot::Sender<Result<Connection, String>>,
    ) -> Result<()> {
        let (Some(mut stdin), Some(mut stdout), Some(stderr)) =
            (process.stdin(), process.stdout(), process.stderr())
        else {
            bail!("the API server opened no stream");
        };
        let (ours, theirs) = tokio::io::duplex(BUFFER_BYTES);
        let (reader, writer) = tokio::io::split(theirs);
        let _ = reply.send(Ok(Connection { reader: Box::new(reader), writer: Box::new(writer) }));
        let (mut requests, mut records) = tokio::io::split(ours);
        let (mut stderr, mut diagnostic) = (stderr.take(DIAGNOSTIC_BYTES_MAX), String::new());
        let receive = async {
            tokio::try_join!(copy(&mut stdout, &mut records), stderr.read_to_string(&mut diagnostic))
        };
        tokio::select! {
            _ = copy(&mut requests, &mut stdin) => return Ok(()),
            received = receive => if received.is_err() { return Ok(()) },
        }
        drop((requests, records));
        let started = Instant::now();
        while diagnostic.is_empty() && started.elapsed() < FAILURE_TIMEOUT {
            self.status().await?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        ensure!(diagnostic.is_empty(), "the Pod that reads the store failed: {}", diagnostic.trim());
        Ok(())
    }
}
