//! Notices changes of users, roles and tenant limits. They have no revisions, so a watch does not show them.
//!
//! The capture asks every second, and before it seals revisions. Each change reaches the store ahead of those revisions:
//!
//! | The cluster | The archiver stores |
//! |---|---|
//! | Has feature level 5 | The rules themselves, and then a marker with their version |
//! | Is older, or etcd | Only the marker. A restore then knows that its base has older rules, and `base` takes a new one |

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use kvorum_client::{Client, Error};
use kvorum_proto::etcdserverpb::AuthStatusRequest;
use kvorum_proto::kvorumpb::Rules;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Archiver;
use super::status::ArchiveEvent;
use crate::catalog::{Catalog, Chain};
use crate::error::Result;
use crate::format::layout::{AuthVersion, Timeline};
use crate::format::rules::version_of;
use crate::{plaintext, rules};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// Changes come in bursts, such as a user with its role and permissions, which should cost one backup.
const QUIET_TIME: Duration = Duration::from_secs(2);
const SETTLE_TIME_MAX: Duration = Duration::from_secs(10);

/// What one read has found.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub version: AuthVersion,
    /// It has brought rules that are not stored yet.
    pub has_new_rules: bool,
}

/// The newest rules that the capture of one chain has seen.
pub(super) struct AuthWatch {
    timeline: Timeline,
    newest: watch::Sender<Option<AuthVersion>>,
    copied: Mutex<Copied>,
    /// Keeps two writes of the rules in order.
    writing: tokio::sync::Mutex<()>,
    /// The store rejects rules objects for good, so the bases must hold the rules.
    is_rejected: AtomicBool,
}

#[derive(Default)]
struct Copied {
    /// Unknown until the chain has a base.
    history: Option<String>,
    /// The cluster's name for the last rules that it sent, and their version.
    last: Option<(Bytes, AuthVersion)>,
    unsaved: Option<Rules>,
}

impl AuthWatch {
    pub(super) fn new(chain: &Chain) -> Self {
        let history = (!chain.header.awaits_base).then(|| chain.header.history.clone());
        Self {
            timeline: chain.header.timeline.clone(),
            newest: watch::Sender::default(),
            copied: Mutex::new(Copied { history, ..Copied::default() }),
            writing: tokio::sync::Mutex::default(),
            is_rejected: AtomicBool::new(false),
        }
    }

    pub(super) fn get(&self) -> Option<AuthVersion> {
        *self.newest.borrow()
    }

    /// Returns the newest version that needs no base, because the archiver stores the rules themselves.
    pub(super) fn copied(&self) -> Option<AuthVersion> {
        let last = self.copied.lock().last.as_ref().map(|(_, version)| *version);
        last.filter(|_| !self.is_rejected.load(Ordering::Relaxed))
    }

    /// Asks the cluster. Returns `None` if it does not respond, or has no such call, as etcd 3.4.
    pub(super) async fn read(&self, client: &Client) -> Option<Reading> {
        if !self.timeline.epoch.is_empty()
            && let Some(reading) = timeout(READ_TIMEOUT, self.read_rules(client)).await.ok().flatten()
        {
            return Some(reading);
        }
        let ask =
            async |client: &Client| timeout(READ_TIMEOUT, client.call(&AuthStatusRequest {})).await.ok();
        let mut status = ask(client).await?;
        // The change may have locked the archiver out. Kvorum and etcd 3.7 answer this call without credentials.
        if status.as_ref().is_err_and(Error::is_denied) {
            status = ask(&client.clone().without_user()).await?;
        }
        let version = match status {
            Ok(status) => AuthVersion::new(status.auth_revision, status.enabled),
            // etcd keeps sending events to a watch that began before auth was enabled.
            Err(error) if error.is_denied() => {
                AuthVersion { enabled: true, ..self.get().unwrap_or(AuthVersion::INITIAL) }
            }
            Err(_) => return None,
        };
        Some(Reading { version, has_new_rules: false })
    }

    async fn read_rules(&self, client: &Client) -> Option<Reading> {
        let known = self.copied.lock().last.as_ref().map(|(name, _)| name.clone());
        let response = rules::ask(client, known.unwrap_or_default()).await.ok()?;
        if !rules::is_from(&response, &self.timeline) {
            return None;
        }
        let mut copied = self.copied.lock();
        let has_new_rules = response.rules.is_some();
        if let Some(rules) = response.rules {
            copied.last = Some((response.version, version_of(&rules)));
            copied.unsaved = Some(rules);
        }
        Some(Reading { version: copied.last.as_ref()?.1, has_new_rules })
    }

    pub(super) fn probe(&self, client: &Client) -> impl Stream<Item = Reading> {
        stream::repeat(()).filter_map(move |()| async move {
            sleep(PROBE_INTERVAL).await;
            self.read(client).await
        })
    }

    pub(super) fn set_history(&self, history: &str) {
        self.copied.lock().history = Some(history.to_owned());
    }

    /// Stores the last rules that were read, unless they are stored or their history is still unknown.
    pub(super) async fn store_rules(&self, Archiver { store, monitor, .. }: &Archiver) -> Result<()> {
        let _writing = self.writing.lock().await;
        let unsaved = {
            let copied = self.copied.lock();
            copied.history.clone().zip(copied.unsaved.clone())
        };
        let Some((history, rules)) = unsaved else { return Ok(()) };
        plaintext::check_writer(store).await?;
        let mut listed = Catalog::default();
        listed.load_rules(store).await?;
        let written = rules::write(store, &listed, &history, &rules).await;
        let is_rejected = written.as_ref().is_err_and(|error| !error.reason.is_transient());
        match written {
            Err(error) if !is_rejected => return Err(error),
            Err(error) => monitor.log(ArchiveEvent::Warning(&format!(
                "users and tenant limits cannot be archived, so each change takes a full backup: {error}"
            ))),
            Ok(()) => {}
        }
        self.is_rejected.store(is_rejected, Ordering::Relaxed);
        self.copied.lock().unsaved.take_if(|unsaved| *unsaved == rules);
        // A wait for a base may depend on the rejection.
        self.newest.send_modify(|_| ());
        Ok(())
    }

    /// Returns whether the version is new.
    pub(super) fn advance(&self, version: AuthVersion) -> bool {
        self.newest.send_if_modified(|newest| {
            let is_new = Some(version) > *newest;
            *newest = (*newest).max(Some(version));
            is_new
        })
    }

    pub(super) async fn wait_for(&self, condition: impl Fn(AuthVersion) -> bool) {
        // This cannot fail while `self` holds the sender.
        let _ = self.newest.subscribe().wait_for(|version| version.is_some_and(&condition)).await;
    }

    /// Waits for the end of a burst of changes.
    pub(super) async fn settle(&self) {
        let mut versions = self.newest.subscribe();
        let quiet = async { while let Ok(Ok(())) = timeout(QUIET_TIME, versions.changed()).await {} };
        let _ = timeout(SETTLE_TIME_MAX, quiet).await;
    }
}
