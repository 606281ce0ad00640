//! The way back while a follower cannot reach the target, which is down or only cut off from that follower.

use kvorum_core::types::LeaseId;
use kvorum_migrate::OUTAGE_LIMIT;
use kvorum_proto::etcdserverpb::PutRequest;
use kvorum_state::apply::{Command, codec};
use kvorum_state::lease::LeaseCommand;
use tokio::time::{Instant, sleep};

use super::{Run, SECOND, Verb};
use crate::clients::{self, CONTENDERS, Op, WRITERS};
use crate::world::{Actor, Side, Way, chance, pause};

const MIRRORED: i64 = 1;
const LATER: i64 = 2;

impl Run {
    async fn require(&self, verbs: &[Verb]) {
        for verb in verbs {
            let is_done = self.command(0, *verb).await;
            self.world.lock().check(is_done, "way-back", |_| format!("{verb:?} fails"));
        }
    }

    async fn open_way_back(&self) {
        self.start_followers(false).await;
        self.world.lock().moved.extend(WRITERS.into_iter().chain(CONTENDERS));
        self.require(&[Verb::Forward, Verb::Promote, Verb::Mirror]).await;
        pause(&self.world, 2000..4000).await;
    }

    /// Writes a key whose lease no client renews, and waits until the source has it.
    async fn leave_key(&self, id: i64, ttl: i64) {
        let put = PutRequest { key: format!("leased-{id}").into(), lease: id, ..Default::default() };
        let grant = Command::Lease(LeaseCommand::Grant { id: LeaseId(id), ttl });
        for command in [grant, Command::Put(codec::put_from_proto(put))] {
            clients::send(&self.world, WRITERS[0], Op::Run(command)).await.unwrap();
        }
        assert!(self.until(10, |world| world.source.time_to_live(id).is_some()).await);
    }

    async fn require_expiry(&self, id: i64, seconds: u32) {
        let has_ended = self.until(seconds, |world| world.source.time_to_live(id).is_none()).await;
        self.world
            .lock()
            .check(has_ended, "expiry", |_| format!("the source keeps lease {id} for {seconds} s"));
    }

    /// Neither orderly changes of follower nor an outage may end the way back, or cost the source its history.
    pub(super) async fn outlast_an_outage(&self) {
        let world = &self.world;
        self.open_way_back().await;
        for index in [0, 1, 0] {
            self.stops[index].notify_waiters();
            pause(world, 6000..8000).await;
        }
        self.leave_key(MIRRORED, 3).await;
        world.lock().target.is_down = true;
        pause(world, 8000..60_000).await;
        world.lock().target.is_down = false;
        pause(world, 3000..8000).await;
        self.require(&[Verb::Return]).await;
        self.conclude().await;
        let mut world = world.lock();
        let (found, wanted) = (world.source.compacted(), world.requested_compaction);
        world.check(found <= wanted, "compaction", |_| {
            format!("the source is compacted at {found}, not {wanted}")
        });
    }

    /// The follower cannot tell this from an outage, but must let the leases of the new primary expire.
    pub(super) async fn return_past_a_follower(&self) {
        let world = &self.world;
        self.open_way_back().await;
        let is_idle = chance(world, 0.5);
        world.lock().clients_run = !is_idle;
        self.leave_key(MIRRORED, 20).await;
        sleep(2 * SECOND).await;
        let link = (Actor::Follower(usize::from(chance(world, 0.3))), Side::Target, Way::Request);
        world.lock().stalls.insert(link, Instant::now() + 2 * OUTAGE_LIMIT);
        self.require(&[Verb::Return]).await;
        world
            .lock()
            .source
            .apply(Command::Lease(LeaseCommand::Grant { id: LeaseId(LATER), ttl: 3 }))
            .unwrap();
        self.require_expiry(LATER, 4).await;
        self.require_expiry(MIRRORED, 35 + if is_idle { OUTAGE_LIMIT.as_secs() as u32 } else { 0 }).await;
        self.conclude().await;
    }

    pub(super) async fn give_up_during_an_outage(&self) {
        let world = &self.world;
        self.open_way_back().await;
        self.leave_key(MIRRORED, 3).await;
        world.lock().target.is_down = true;
        pause(world, 5000..20_000).await;
        world.lock().is_emergency = true;
        self.require(&[Verb::Emergency]).await;
        self.require_expiry(MIRRORED, 5).await;
    }
}
