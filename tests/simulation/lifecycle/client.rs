//! The fault table's client. One that knows all endpoints may be on any member that accepts it, so one runs on each.

use std::time::Duration;

use bytes::Bytes;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{LeaseId, Revision};
use kvorum_state::apply::{Command, Outcome};
use kvorum_state::lease::LeaseCommand;
use kvorum_state::mvcc::{KeyRange, PutOp};
use kvorum_state::watch::{Create, Filters, Message, WatchId};
use rand::RngCore;
use tokio::time::{sleep, timeout};

use super::ledger;
use super::process::node;
use crate::clients::next_message;
use crate::member::Server;
use crate::trace::{self, count, fail};
use crate::world::{Id, config, millis, random, world};

const LEASE: LeaseId = LeaseId(1);
const LEASE_ELECTION_TIMEOUTS: u32 = 12;

/// What the client of one member sees.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Service {
    /// The last time at which a put, its watch event and a lease renewal all succeeded.
    pub served_at: Option<Duration>,
    /// Since when the member has kept the client without serving it.
    pub waiting_since: Option<Duration>,
    /// The lease was seen, and no outage has given it a reason to expire.
    pub expects_lease: bool,
    pub value_bytes: usize,
}

/// Records that the member keeps no client waiting.
pub(super) fn disconnect(id: Id) {
    node(id, |node| node.service.iter_mut().for_each(|service| service.waiting_since = None));
}

pub(super) async fn run(server: Server) {
    let update = |change: &dyn Fn(&mut Service)| node(server.id, |node| node.service.as_mut().map(change));
    if update(&|service| service.waiting_since = None).is_none() {
        return std::future::pending().await;
    }
    let verdict = server.raft.verdict();
    loop {
        if verdict.get().sends_clients_away() {
            count("member stalled");
            update(&|service| service.waiting_since = None);
            verdict.wait_for(|verdict| !verdict.sends_clients_away()).await;
        }
        update(&|service| _ = service.waiting_since.get_or_insert(trace::now()));
        if let Ok(Some(())) = timeout(config().timing.election, put_watch_and_renew(&server)).await {
            update(&|service| {
                (service.served_at, service.waiting_since, service.expects_lease) =
                    (Some(trace::now()), None, true)
            });
        }
        sleep(millis(300)).await;
    }
}

async fn put_watch_and_renew(server: &Server) -> Option<()> {
    let service = node(server.id, |node| node.service)?;
    if server.raft.renew_lease(LEASE).await.ok()?.is_none() {
        if service.expects_lease {
            fail("lease", format_args!("m{} reports that the renewed lease has expired", server.id));
        }
        let ttl = (LEASE_ELECTION_TIMEOUTS * config().timing.election).as_secs() as i64;
        server.raft.propose(Command::Lease(LeaseCommand::Grant { id: LEASE, ttl })).await.ok()?;
    }
    let (key, mut value) =
        (Bytes::from(format!("table/{:x}", random(0..1 << 48))), vec![0; service.value_bytes]);
    world(|world| world.rng.fill_bytes(&mut value));
    let mut stream = server.hub.stream();
    stream.requests().create(Create {
        id: WatchId::AUTO,
        range: KeyRange::One(key.clone()),
        start: Revision(0),
        filters: Filters::default(),
        prev_kv: false,
        progress_notify: false,
        fragment: false,
    });
    next_message(server, &mut stream).await;
    // With `prev_kv`, the write needs the data volume.
    let put = PutOp {
        key: key.clone(),
        value: value.into(),
        lease: LeaseId(0),
        prev_kv: true,
        ignore_value: false,
        ignore_lease: false,
    };
    let Outcome::Put(result) = server.raft.propose(Command::Put(put)).await.ok()?.outcome else {
        return None;
    };
    ledger::acknowledge(&Epoch::default(), key, result.revision);
    matches!(next_message(server, &mut stream).await, Message::Events { .. }).then_some(())
}
