//! The set of peers: every other member of the effective membership. A peer's links run until it leaves the set.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use kvorum_core::membership::Member;
use kvorum_core::types::MemberId;
use kvorum_telemetry::metrics::Metrics;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::control::{Control, ControlContext};
use super::fitness_message::PeerFitness;
use super::forward::{Forward, ForwardContext};
use super::message::{Reply, Request};
use super::peer::{Peer, PeerState};
use super::reports::Reports;
use crate::node::tasks::Tasks;
use crate::types::Membership;

pub(crate) struct Peers {
    me: MemberId,
    open: Mutex<BTreeMap<MemberId, OpenPeer>>,
    pub reports: Mutex<Reports>,
    control: Arc<ControlContext>,
    forward: Arc<ForwardContext>,
    tasks: Tasks,
    metrics: Metrics,
}

struct OpenPeer {
    peer: Arc<Peer>,
    /// Stops the tasks of its links.
    close: CancellationToken,
    asking: Arc<tokio::sync::Mutex<()>>,
}

impl Peers {
    pub(crate) fn new(
        me: MemberId,
        control: ControlContext,
        forward: ForwardContext,
        tasks: Tasks,
        metrics: Metrics,
    ) -> Self {
        Self {
            me,
            open: Mutex::default(),
            reports: Mutex::default(),
            control: Arc::new(control),
            forward: Arc::new(forward),
            tasks,
            metrics,
        }
    }

    fn open_peer(&self, member: &Member) -> OpenPeer {
        let (control, control_task) = Control::new();
        let (forward, forward_task) = Forward::new();
        let peer =
            Arc::new(Peer::new(member, control, forward, self.metrics.network.peer(self.me, member.id)));
        let tasks = self.tasks.child();
        tasks.spawn(control_task.run(Arc::clone(&self.control), Arc::clone(&peer)));
        tasks.spawn(forward_task.run(Arc::clone(&self.forward), Arc::clone(&peer)));
        OpenPeer { peer, close: tasks.stop, asking: Arc::default() }
    }

    pub(crate) fn get_or_open(&self, member: &Member) -> Arc<Peer> {
        Arc::clone(&self.open.lock().entry(member.id).or_insert_with(|| self.open_peer(member)).peer)
    }

    pub(crate) fn get(&self, id: MemberId) -> Option<Arc<Peer>> {
        self.open.lock().get(&id).map(|open| Arc::clone(&open.peer))
    }

    /// Stops holding back the next commit notice for a follower, because its own clients are waiting.
    pub(crate) fn expedite_commit(&self, id: MemberId) {
        if let Some(open) = self.open.lock().get(&id) {
            open.peer.commit_wanted.notify_one();
        }
    }

    /// Closes the links to members that have left, and opens links to new ones.
    pub(crate) fn update(&self, membership: &Membership) {
        self.reports.lock().retain(|id| membership.get_node(id).is_some());
        let mut open = self.open.lock();
        for (_, removed) in open.extract_if(.., |id, _| membership.get_node(id).is_none()) {
            removed.close.cancel();
        }
        for (id, member) in membership.nodes().filter(|(id, _)| **id != self.me) {
            open.entry(*id).or_insert_with(|| self.open_peer(member));
        }
    }

    pub(crate) fn close(&self) {
        std::mem::take(&mut *self.open.lock()).values().for_each(|open| open.close.cancel());
    }

    /// Returns the members that this member can dial on every kind of link, as far as it knows.
    pub(crate) fn reachable(&self, link_timeout: std::time::Duration) -> Vec<MemberId> {
        let peers = self.states().into_iter().filter_map(|state| self.get(state.id));
        peers
            .filter(|peer| peer.is_usable() && !peer.is_replication_blocked(link_timeout))
            .map(|peer| peer.id)
            .collect()
    }

    /// Returns the fitness of those of `members` that respond in time.
    pub(crate) async fn ask_fitness(
        &self,
        members: impl IntoIterator<Item = MemberId>,
    ) -> BTreeMap<MemberId, PeerFitness> {
        let ask = |id| async move { Some((id, self.ask(id).await?)) };
        join_all(members.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// Like [`Self::ask_fitness`], but asks each member at most once in `age_max`, however many callers there are.
    pub(crate) async fn recent_fitness(
        &self,
        members: impl IntoIterator<Item = MemberId>,
        age_max: std::time::Duration,
    ) -> BTreeMap<MemberId, PeerFitness> {
        let ask = |id| async move {
            let asking = self.open.lock().get(&id)?.asking.clone();
            let _one_at_a_time = asking.lock().await;
            let recent = self.reports.lock().get(id).copied().filter(|report| report.at.elapsed() < age_max);
            let response = match recent {
                Some(report) => report.response,
                None => self.ask(id).await,
            };
            Some((id, response?))
        };
        join_all(members.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    async fn ask(&self, id: MemberId) -> Option<PeerFitness> {
        let asked_at = Instant::now();
        let response = self.request_fitness(id).await;
        self.reports.lock().record(id, response, asked_at, Instant::now());
        response
    }

    async fn request_fitness(&self, id: MemberId) -> Option<PeerFitness> {
        let peer = self.get(id).filter(|peer| peer.control.is_up())?;
        match peer.control.request(Request::Fitness, self.control.timing.election).await {
            Ok(Reply::Fitness(fitness)) => Some(fitness),
            _ => None,
        }
    }

    /// Returns the state of each peer, ordered by ID.
    pub(crate) fn states(&self) -> Vec<PeerState> {
        self.open.lock().values().map(|open| open.peer.state()).collect()
    }

    /// Returns whether the control link to `id` has been up since before `since`.
    pub(crate) fn is_connected_since(&self, id: MemberId, since: Instant) -> bool {
        let active_since = self.get(id).and_then(|peer| peer.state().active_since);
        active_since.is_some_and(|active| active < since.into_std())
    }

    /// Returns whether a majority of all members, counting this one, has been connected since before `since`.
    pub(crate) fn is_quorum_connected_since(&self, since: Instant) -> bool {
        let ids: Vec<_> = self.open.lock().keys().copied().collect();
        let connected = ids.iter().filter(|id| self.is_connected_since(**id, since)).count();
        let members = ids.len() + 1;
        connected + 1 > members / 2
    }
}
