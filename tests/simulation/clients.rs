//! The workload. Each member has its own clients, which end with its process.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::{LeaseId, Revision};
use kvorum_raft::Error;
use kvorum_state::apply::{Command, Outcome, Rejection};
use kvorum_state::lease::LeaseCommand;
use kvorum_state::mvcc::{
    self, Compare, CompareResult, CompareTarget, DeleteOp, KeyRange, Op, PutOp, RangeOp, TxnOp,
};
use kvorum_state::watch::{CloseReason, Create, Filters, Message, Next, Stream, WatchId};
use rand::RngCore;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use crate::history::tag;
use crate::member::{POLL_INTERVAL, Server};
use crate::space::{self, Growth};
use crate::trace::{count, fail, log};
use crate::world::{config, machine, millis, pausable, random, world};
use crate::{copies, leases};

const KEYS: u64 = 8;
const BULK_VALUE_BYTES: usize = 32 << 10;

pub(crate) fn spawn(server: &Server) {
    spawn_local(pausable(server.id, send_requests(server.clone())));
    spawn_local(pausable(server.id, renew_leases(server.clone())));
    spawn_local(pausable(server.id, watch(server.clone())));
    spawn_local(pausable(server.id, probe(server.clone())));
    spawn_local(pausable(server.id, grow(server.clone())));
}

fn random_key() -> Bytes {
    format!("key/{}", random(0..KEYS)).into()
}

fn all_keys() -> KeyRange {
    KeyRange::From(Bytes::from_static(b"\0"))
}

fn put_op(key: Bytes, value: &Bytes, lease: LeaseId) -> PutOp {
    PutOp { key, value: value.clone(), lease, prev_kv: false, ignore_value: false, ignore_lease: false }
}

/// Starts requests without waiting for earlier ones.
async fn send_requests(server: Server) {
    while !world(|world| world.is_quiet) {
        let server = server.clone();
        spawn_local(pausable(server.id, async move { request(&server).await }));
        sleep(millis(random(1..config().think_millis))).await;
    }
}

async fn request(server: &Server) {
    let limit = if random(0..3) == 0 { millis(random(1..1000)) } else { Duration::MAX };
    match random(0..100) {
        0..35 => _ = put(server, limit).await,
        35..38 => _ = join_all((0..6).map(|_| put(server, limit))).await,
        38..48 => swap(server, limit).await,
        48..52 => {
            let delete = DeleteOp { range: KeyRange::One(random_key()), prev_kv: true };
            let response = server.raft.propose(Command::DeleteRange(delete)).await;
            if let Ok(Outcome::DeleteRange(result)) = response.map(|proposed| proposed.outcome)
                && let Ok(previous) = kvorum_state::mvcc::Entry::load(&result.previous)
            {
                world(|world| world.history.check_previous(result.revision, &previous));
            }
        }
        52..82 => read(server).await,
        82..94 => grant_lease(server).await,
        94..98 => {
            let revision = Revision(server.state.store().revision().0 - random(0..20) as i64);
            if server.raft.propose(Command::Compact { revision, physical: false }).await.is_ok() {
                count("compaction");
            }
        }
        _ => {
            if server.raft.defragment().await.is_ok() {
                count("defragmentation");
            }
        }
    }
}

fn new_value(server: &Server) -> Bytes {
    let padding = if random(0..8) == 0 { random(500..3000) } else { random(0..50) };
    // The WAL compresses entries from 4 KiB.
    let padding = if padding > 2500 { padding + 2000 } else { padding };
    // The padding is compressible, and so similar in all values that segments store deltas.
    let digits = (0_u64..).flat_map(|n| (n * n * n).to_string().into_bytes());
    world(|world| world.history.begin_write(server.id, &digits.take(padding as usize).collect::<Vec<_>>()))
}

/// Proposes a command with a unique value, and gives up after `limit`. Returns whether it was stored.
async fn write(
    server: &Server,
    limit: Duration,
    value: Bytes,
    command: impl FnOnce(&Bytes) -> Command,
) -> bool {
    let response = timeout(limit, server.raft.propose(command(&value))).await;
    let (name, grace) = (tag(&value), config().tick);
    let stored_at = match response.map(|response| response.map(|proposed| proposed.outcome)) {
        Ok(Ok(Outcome::Put(result))) => Some(result.revision),
        Ok(Ok(Outcome::Txn(result))) => Some(result.revision).filter(|_| result.succeeded),
        Ok(Err(Error::Rejected(Rejection::LeaseNotFound) | Error::Stalled)) => None,
        Ok(Err(Error::DamagedValue { .. })) if was_damaged(server) => None,
        Ok(Err(Error::Rejected(Rejection::NoSpace) | Error::SteppedAside)) => {
            log(format_args!("write {name} refused: no space"));
            space::check_refusal(server.id);
            None
        }
        Ok(other @ (Ok(_) | Err(Error::Rejected(_)))) => {
            fail("response", format_args!("{name} returned {other:?}"))
        }
        Ok(Err(error)) => {
            log(format_args!("write {name} failed: {error}"));
            world(|world| world.history.fail_write(&value));
            return false;
        }
        Err(_) => {
            log(format_args!("write {name} cancelled after {limit:?}"));
            world(|world| world.history.cancel_write(&value, grace));
            return false;
        }
    };
    match stored_at {
        Some(revision) => {
            log(format_args!("write {name} acknowledged at revision {}", revision.0));
            world(|world| world.history.acknowledge_write(&value, revision));
        }
        None => world(|world| world.history.reject_write(&value)),
    }
    stored_at.is_some()
}

async fn put(server: &Server, limit: Duration) -> bool {
    write(server, limit, new_value(server), put_random_key).await
}

fn put_random_key(value: &Bytes) -> Command {
    Command::Put(put_op(random_key(), value, LeaseId(0)))
}

/// The only client of a copy.
pub(crate) async fn write_through_copy(server: Server) {
    while !world(|world| world.is_quiet) {
        let value = new_value(&server);
        if copies::is_barred(server.id) {
            count("write sent to a copy");
            world(|world| world.history.forbid_write(&value, "copy"));
            _ = timeout(config().timing.election, server.raft.propose(put_random_key(&value))).await;
        } else if write(&server, Duration::MAX, value, put_random_key).await {
            count("copy served in place of its stopped twin");
        }
        sleep(millis(random(1..400))).await;
    }
}

/// Puts large, incompressible values under new keys while the data is meant to grow.
async fn grow(server: Server) {
    loop {
        if world(|world| world.space.growth) == Some(Growth::Writing) {
            let mut padding = vec![0; BULK_VALUE_BYTES];
            let value = world(|world| {
                world.rng.fill_bytes(&mut padding);
                world.history.begin_write(server.id, &padding)
            });
            let suffix = "k".repeat(world(|world| world.space.key_padding));
            let put = |value: &Bytes| {
                Command::Put(put_op(space::bulk_key(&(tag(value) + &suffix)), value, LeaseId(0)))
            };
            write(&server, Duration::MAX, value, put).await;
        }
        sleep(2 * POLL_INTERVAL).await;
    }
}

/// Writes two keys if the first has not changed since this member last saw it.
async fn swap(server: &Server, limit: Duration) {
    let (key, store) = (random_key(), server.state.store());
    let target = match store.get_at(&key, store.revision()) {
        // Every member reads the value to apply this.
        Some(kv) if random(0..2) == 0 => CompareTarget::Value(kv.value),
        seen => CompareTarget::Mod(seen.map_or(Revision(0), |kv| kv.mod_revision)),
    };
    let compare = Compare { range: KeyRange::One(key.clone()), result: CompareResult::Equal, target };
    let txn = |value: &Bytes| {
        let success = [key, "last-swap".into()].map(|key| Op::Put(put_op(key, value, LeaseId(0))));
        Command::Txn(TxnOp { compares: vec![compare], success: success.into(), failure: Vec::new() })
    };
    write(server, limit, new_value(server), txn).await;
}

async fn read(server: &Server) {
    let began_at = world(|world| world.history.revision());
    if server.raft.read_index().await.is_err() {
        return;
    }
    let range = RangeOp {
        range: all_keys(),
        limit: 0,
        revision: Revision(0),
        sort: None,
        keys_only: false,
        count_only: false,
        min_mod_revision: Revision(0),
        max_mod_revision: Revision(0),
        min_create_revision: Revision(0),
        max_create_revision: Revision(0),
        serializable: false,
    };
    match server.state.store().range(&range) {
        Ok(result) => world(|world| world.history.check_read(began_at, &result)),
        Err(mvcc::Error::Storage) if was_damaged(server) => count("read refused a damaged value"),
        Err(error) => fail("response", format_args!("a read returned {error:?}")),
    }
}

fn was_damaged(server: &Server) -> bool {
    machine(server.id, |machine| machine.was_damaged)
}

async fn grant_lease(server: &Server) {
    if server.state.feature_level() == FeatureLevel::BASE {
        return;
    }
    let ttl = Duration::from_secs((config().timing.election * random(4..8) as u32).as_secs());
    // A renewal that waits at the leader can hide an early expiry, so half of the leases get none.
    let lifetime = millis(random(0..2) * random(0..25_000));
    let Some(id) = world(|world| world.leases.begin_grant(ttl, lifetime)) else { return };
    let grant = LeaseCommand::Grant { id, ttl: ttl.as_secs() as i64 };
    if server.raft.propose(Command::Lease(grant)).await.is_ok() {
        log(format_args!("lease {} granted for {ttl:?}", id.0));
        let put = |value: &Bytes| Command::Put(put_op(leases::key(id), value, id));
        write(server, Duration::MAX, new_value(server), put).await;
    }
}

async fn renew_leases(server: Server) {
    let config = config();
    while !world(|world| world.is_quiet) {
        let (ids, sent) = world(|world| (world.leases.to_renew(), world.leases.now()));
        let renewals = join_all(ids.iter().map(|id| server.raft.renew_lease(*id)));
        let responses = timeout(config.timing.election, renewals).await.unwrap_or_default();
        for (id, response) in ids.into_iter().zip(responses) {
            if let Ok(ttl) = response {
                world(|world| world.leases.observe_renewal(id, sent, ttl.is_some()));
            }
        }
        sleep(millis(random(1..config.size * config.timing.election.as_millis() as u64))).await;
    }
}

/// Watches all keys. It resumes after a restart, and sometimes falls behind or goes back in history.
async fn watch(server: Server) {
    let seek = |revision| machine(server.id, |machine| machine.watch_from = revision);
    loop {
        let mut next = machine(server.id, |machine| machine.watch_from).max(Revision(1));
        let mut stream = server.hub.stream();
        stream.requests().create(Create {
            id: WatchId::AUTO,
            range: all_keys(),
            start: next,
            filters: Filters::default(),
            prev_kv: false,
            progress_notify: false,
            fragment: false,
        });
        loop {
            match next_message(&server, &mut stream).await {
                Message::Created { .. } => {}
                Message::Events { events, .. } => {
                    let events: Vec<_> = events.into_iter().map(|event| event.event).collect();
                    next = world(|world| world.history.check_watch(next, &events));
                    seek(next);
                }
                Message::Compacted { compacted, .. } if compacted > next => {
                    count("watch compacted");
                    break seek(compacted);
                }
                Message::Closed(CloseReason::Storage) if was_damaged(&server) => {
                    count("watch refused a damaged value");
                    break sleep(POLL_INTERVAL).await;
                }
                other => fail("watch", format_args!("a watch at {next:?} received {other:?}")),
            }
            match random(0..60) {
                0 => break seek(Revision(next.0 - random(0..30) as i64)),
                1 => sleep(millis(random(1..1000))).await,
                _ => {}
            }
        }
    }
}

pub(crate) async fn next_message(server: &Server, stream: &mut Stream) -> Message {
    loop {
        let message = match poll_fn(|context| stream.poll_take(context)).await {
            Next::Message(message) => Some(message),
            Next::CatchUp(search) => {
                let result = search.run(server.state.store());
                sleep(millis(random(0..20))).await;
                stream.caught_up(result)
            }
            Next::Nothing => None,
        };
        if let Some(message) = message {
            return message;
        }
    }
}

/// Writes until it succeeds, whenever the liveness check asks for that.
async fn probe(server: Server) {
    loop {
        let round = world(|world| world.probing.contains(&server.id).then_some(world.probe_round));
        if round.is_some() && put(&server, 2 * config().timing.election).await {
            world(|world| round == Some(world.probe_round) && world.probing.remove(&server.id));
        }
        sleep(POLL_INTERVAL).await;
    }
}
