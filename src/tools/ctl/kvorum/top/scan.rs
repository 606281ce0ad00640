//! Keeps the sizes of the prefixes current. One member is enough, because all members have the same keys.
//!
//! A scan runs in the background, so that a large store does not delay the rest of the screen.

use std::time::Duration;

use kvorum_client::Client;
use kvorum_proto::kvorumpb::{PrefixesRequest, PrefixesResponse};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::members::Sample;
use crate::base::fail::describe;

/// The pause after a scan is this many times its duration, so scans take at most 2% of one CPU.
const PAUSE_FACTOR: u32 = 49;
/// Applies unless `--command-timeout` is set.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Scan {
    pub(super) member: String,
    pub(super) finished: Instant,
    pub(super) took: Duration,
    pub(super) sizes: Result<PrefixesResponse, String>,
}

pub(super) struct Scanner {
    request: PrefixesRequest,
    timeout: Duration,
    running: Option<JoinHandle<Scan>>,
    latest: Option<Scan>,
}

impl Scanner {
    pub(super) fn new(request: PrefixesRequest, transfer_timeout: Duration) -> Scanner {
        let timeout = if transfer_timeout == Duration::MAX { DEFAULT_TIMEOUT } else { transfer_timeout };
        Scanner { request, timeout, running: None, latest: None }
    }

    /// Starts a scan if one is due, and waits for it up to `patience`. Returns the latest that has ended.
    pub(super) async fn refresh(&mut self, samples: &[Sample], patience: Option<Duration>) -> Option<&Scan> {
        if self.running.is_none()
            && self.latest.as_ref().is_none_or(is_outdated)
            && let Some((member, client)) = most_current(samples)
        {
            let client = client.clone().with_call_timeout(self.timeout);
            self.running = Some(tokio::spawn(scan(member.to_owned(), client, self.request.clone())));
        }
        if let Some(running) = &mut self.running
            && let Ok(ended) = timeout(patience.unwrap_or(Duration::MAX), running).await
        {
            (self.running, self.latest) = (None, ended.ok());
        }
        self.latest.as_ref()
    }
}

fn is_outdated(scan: &Scan) -> bool {
    scan.sizes.is_err() || scan.finished.elapsed() >= scan.took * PAUSE_FACTOR
}

fn most_current(samples: &[Sample]) -> Option<(&str, &Client)> {
    let revision = |sample: &&Sample| Some(sample.activity.as_ref().ok()?.header?.revision);
    let sample = samples.iter().max_by_key(revision)?;
    Some((&sample.name, sample.client.as_ref()?))
}

async fn scan(member: String, client: Client, request: PrefixesRequest) -> Scan {
    let started = Instant::now();
    let sizes = client.call(&request).await.map_err(|error| describe(&error));
    Scan { member, finished: Instant::now(), took: started.elapsed(), sizes }
}
