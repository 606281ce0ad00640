//! How a member comes to a cluster: disk and flags -> [`Begin`] -> `roll` (who the members are, from the
//! flags, a discovery service or SRV records) -> found or join -> [`Identity`].
//!
//! What is decided is pure (`begin`, `discovery/roster`, `srv::judge`, `handshake`); `discovery`, `srv`, `found` and `join` ask
//! services and peers and carry it out; `routes` answers them. An empty disk never founds a second cluster, and a member ID that has once started
//! never starts again from an empty disk: `handshake` says why that holds.

mod begin;
pub mod discovery;
mod facts;
mod first_start;
mod found;
mod handshake;
mod identity;
pub mod ids;
mod initial_cluster;
mod join;
mod offline;
mod peer_http;
mod recover;
mod report;
mod roll;
mod routes;
mod shared;
mod srv;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;

use begin::{Begin, begin};
pub use first_start::{ClusterState, FirstStart, Recover, Source};
use found::Founded;
pub use identity::Identity;
pub use initial_cluster::InitialCluster;
pub use offline::{Offline, OfflineError};
use recover::Copies;
pub use report::Standing;
use roll::Roll;
use shared::Shared;
pub use shared::{DiskError, Running};
pub use srv::SrvSource;

use kvorum_client::{MemberState, Names, ServerState};
use kvorum_storage::DataDir;
use kvorum_telemetry::health::Facts;

/// The data from before a recovery go at the first start that is so long after it.
const COPY_KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

/// Why a member cannot come to a cluster by waiting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The flags do not fit together or do not fit the cluster; in etcd's words where it has some.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("beginning anew: {0}")]
    Recovery(io::Error),
}

/// A member on its way into a cluster, and what it tells others meanwhile and afterwards.
pub struct Founding {
    shared: Arc<Shared>,
    first: FirstStart,
}

impl Founding {
    /// Reads who this member is. Nothing is decided yet; the routes answer from now on.
    pub fn new(first: FirstStart, data: &DataDir, names: Names) -> Result<Founding, Error> {
        let shared = Shared::open(data, names)?.told(&first);
        Ok(Founding { shared: Arc::new(shared), first })
    }

    /// Finds out who this member is, and in which cluster; durable when it returns. Waits as long as it takes,
    /// for ever where the disk must stay out; the report says for what.
    ///
    /// # Errors
    /// [`Error::Refused`] for mistakes that no waiting mends, [`Error::Disk`], [`Error::Recovery`].
    pub async fn identity(&self) -> Result<Identity, Error> {
        // A crash loop would tell nobody that a later release has to be brought back.
        if let Some(reason) = self.shared.is_beyond_us() {
            self.stay_refused(&reason).await;
            return Err(Error::Refused(reason));
        }
        let document = self.shared.document();
        let owner = self.shared.owner()?;
        match begin(document.as_ref(), owner.as_ref(), self.first.state) {
            Begin::Start(_) => {
                let name = document.as_ref().map(|document| &document.name);
                if let Some(reason) = name.and_then(|name| self.first.is_of_another(name)) {
                    self.stay_out(&reason).await;
                }
                if !matches!(self.first.source, Source::Listed(_)) {
                    tracing::warn!("discovery flags are ignored since the member has already started");
                }
                self.recover().await?;
                if let Err(error) = self.shared.original().drop_copy_after(COPY_KEPT_FOR) {
                    tracing::warn!(%error, "the copy from before a recovery could not be removed");
                }
            }
            Begin::StayOut(reason) => self.stay_out(&reason).await,
            Begin::Found | Begin::Finish { .. } | Begin::Join(_)
                if matches!(self.first.recover, Recover::With(_)) =>
            {
                self.stay_refused("a recovery token is given, but no member has started on this disk").await;
            }
            Begin::Found => {
                let mut roll = roll::call(&self.shared, &self.first).await?;
                let founded = loop {
                    // What was half done for the members of before counts for nothing, as after a restart.
                    tokio::select! {
                        biased;
                        founded = found::found(&self.shared, &self.first, &roll) => break founded?,
                        other = roll::changed(&self.shared, &self.first, &roll) => roll = other,
                        never = roll::stay_on(&self.shared, &self.first, &roll) => match never {},
                    }
                };
                self.enter(founded, &roll).await?;
            }
            Begin::Finish { me, plan } => {
                let begun = Roll::kept(&self.first.name, me, &plan);
                tokio::select! {
                    biased;
                    founded = found::found(&self.shared, &self.first, &begun) => self.enter(founded?, &begun).await?,
                    other = join::elsewhere(&self.shared, &self.first, &begun) => {
                        join::join(&self.shared, &other?, None).await?;
                    }
                }
            }
            Begin::Join(resume) => {
                let roll = roll::call(&self.shared, &self.first).await?;
                join::join(&self.shared, &roll, resume).await?;
            }
        }
        let settled = self.shared.document().and_then(|document| document.identity());
        settled.ok_or_else(|| Error::Refused("the way into the cluster ended without an identity".to_owned()))
    }

    async fn enter(&self, founded: Founded, roll: &Roll) -> Result<(), Error> {
        let Founded::Invited { cluster, epoch, me } = founded else { return Ok(()) };
        tracing::info!(cluster_id = %cluster, local_member_id = %me, "a running cluster expects this member");
        join::join_invited(&self.shared, roll, cluster, epoch, me).await
    }

    /// Begins the cluster anew where flags or an earlier start ask for it. A token for another disk, or for what
    /// this one was, and a log that is damaged, must not look like a member that crashes. A disk that is full or
    /// cannot be reached is mended from outside: the member ends with what failed, and its next start goes on.
    async fn recover(&self) -> Result<(), Error> {
        let (shared, recover) = (self.shared.clone(), self.first.recover.clone());
        let recovered = tokio::task::spawn_blocking(move || {
            recover::carry_out(&shared, &recover, Copies::WhereThereIsRoom)
        })
        .await;
        match recovered.unwrap_or_else(|error| Err(Error::Recovery(io::Error::other(error)))) {
            Err(Error::Refused(reason)) => {
                self.stay_refused(&reason).await;
                Err(Error::Refused(reason))
            }
            Err(Error::Recovery(error)) if error.kind() == io::ErrorKind::InvalidData => {
                let error = Error::Recovery(error);
                self.stay_out(&error.to_string()).await;
                Err(error)
            }
            recovered => recovered,
        }
    }

    async fn look_at_disk(&self) {
        let shared = self.shared.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || shared.look_at_disk()).await {
            tracing::error!(%error, "the disk cannot be looked at");
        }
    }

    /// Whether the member is told to hold: to say where its disk stands, and nothing else.
    pub fn is_held(&self) -> bool {
        self.first.hold
    }

    /// Holds the member in state hold, or refused where its disk is beyond this release; never returns.
    pub async fn stay_held(&self) {
        if let Some(reason) = self.shared.is_beyond_us() {
            self.stay_refused(&reason).await;
        }
        self.look_at_disk().await;
        let reason = "told to hold by --kvorum-hold; it ends by a start without it";
        self.shared.set_report(ServerState::Hold, reason, Vec::new());
        tracing::warn!(state = ServerState::Hold.as_str(), reason, "the member holds");
        std::future::pending::<()>().await;
    }

    /// Holds the member in state refused for this reason; never returns.
    pub async fn stay_refused(&self, reason: &str) {
        self.look_at_disk().await;
        self.shared.set_report(ServerState::Refused, reason, Vec::new());
        tracing::error!(state = ServerState::Refused.as_str(), reason, "the member cannot come to a cluster");
        std::future::pending::<()>().await;
    }

    /// Holds the member in state safe for this reason; never returns.
    pub async fn stay_out(&self, reason: &str) {
        self.look_at_disk().await;
        self.shared.set_report(ServerState::Safe, reason, Vec::new());
        tracing::error!(
            state = ServerState::Safe.as_str(),
            reason,
            "the disk cannot be trusted: while the others serve, remove this member and add it again with an empty disk; \
             where they do not, kvorumctl recover tells what can be read of it"
        );
        std::future::pending::<()>().await;
    }

    /// Has the data on this disk never be served again, durably, once the member that runs on them is gone.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub async fn withdraw(&self, reason: &str) -> Result<(), Error> {
        let (shared, reason) = (self.shared.clone(), reason.to_owned());
        let noted = tokio::task::spawn_blocking(move || shared.withdraw(reason)).await;
        noted.map_err(|error| Error::Recovery(io::Error::other(error)))?.map_err(Error::Disk)
    }

    /// The member no longer runs; its report is bootstrap's own again.
    pub fn stopped(&self) {
        self.shared.set_stopped();
    }

    /// For the peer port: the handshake and `/members`, from the first moment to the last.
    pub fn peer_routes(&self) -> Router {
        routes::peer(self.shared.clone())
    }

    /// For the client port: `/kvorum/state`, from the first moment to the last.
    pub fn client_routes(&self) -> Router {
        routes::client(self.shared.clone())
    }

    /// What probes are told until the member runs.
    pub fn facts(&self) -> Arc<dyn Facts> {
        Arc::new(facts::Starting { shared: self.shared.clone() })
    }

    /// From now on the report and the member list are the running member's. While there is no leader, who is
    /// missing is looked up now and then, and logged when it changes.
    pub fn running(&self, running: Running) {
        self.shared.set_running(running);
        tokio::spawn(watch_leader(Arc::downgrade(&self.shared)));
    }

    /// The report of this moment, as `/kvorum/state` tells it without asking peers.
    pub fn report(&self) -> MemberState {
        self.shared.own_report()
    }
}

/// How often a member looks whether it has a leader.
const LEADER_LOOK: Duration = Duration::from_secs(5);

async fn watch_leader(shared: std::sync::Weak<Shared>) {
    let mut said = String::new();
    loop {
        tokio::time::sleep(LEADER_LOOK).await;
        let Some(shared) = shared.upgrade() else { return };
        let leaderless =
            shared.standing().is_some_and(|standing| !standing.has_leader() && !standing.is_removed);
        let summary = if leaderless { shared.full_report().await.summary() } else { String::new() };
        if leaderless && summary != said {
            tracing::warn!(reason = summary, "no leader");
        }
        said = summary;
    }
}

#[cfg(test)]
mod tests;
