//! Clients on both sides: writers, contenders for one lock, and a watcher.

use std::time::Duration;

use kvorum_core::types::{LeaseId, Revision};
use kvorum_proto::etcdserverpb::{self as pb, compare, request_op::Request};
use kvorum_proto::mvccpb::Event;
use kvorum_state::apply::{Command, codec};
use kvorum_state::lease::LeaseCommand;
use kvorum_state::standby::{Mode, Phase};
use rand::Rng;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use crate::cluster::Cluster;
use crate::members::{self, route_of};
use crate::world::{Actor, Shared, Side, World, chance, exchange, pause};

pub(crate) const WRITERS: [usize; 2] = [0, 1];
pub(crate) const CONTENDERS: [usize; 2] = [2, 3];
const TTL: Duration = Duration::from_secs(6);
/// Longer than three checks of a member whose source does not respond.
const WATCH_DELAY_MAX: Duration = Duration::from_secs(25);

#[derive(Clone)]
pub(crate) enum Op {
    Run(Command),
    Renew(i64),
}

pub(crate) struct Reply {
    pub(crate) revision: i64,
    /// The events of the revision, if the request has created it.
    pub(crate) events: Vec<Event>,
    ttl: i64,
}

impl Op {
    pub(crate) fn run(&self, cluster: &mut Cluster) -> Result<Reply, Status> {
        let before = cluster.revision();
        let ttl = match self {
            Op::Run(command) => cluster.apply(command.clone()).map(|_| 0)?,
            Op::Renew(id) => cluster.renew(*id)?,
        };
        let events = cluster.history.get(&(before + 1)).filter(|_| cluster.revision() > before).cloned();
        Ok(Reply { revision: cluster.revision(), events: events.unwrap_or_default(), ttl })
    }
}

fn run_directly(world: &mut World, op: &Op) -> Result<Reply, Status> {
    let import = world.import();
    // The user has promised this before the source was unlocked.
    if (import.mode().is_mirroring() || import.mode() == Mode::Finished) && !world.is_emergency {
        return Err(Status::unavailable("cut off"));
    }
    let reply = op.run(&mut world.source)?;
    let is_alone = reply.events.is_empty() || import.phase != Phase::Promoted || world.is_emergency;
    world.check(is_alone, "one-primary", |_| {
        format!("the source accepts revision {} after the promotion", reply.revision)
    });
    Ok(reply)
}

pub(crate) async fn send(world: &Shared, client: usize, op: Op) -> Result<Reply, Status> {
    let (is_moved, member) = {
        let mut world = world.lock();
        (world.moved.contains(&client), world.rng.random_range(0..3))
    };
    let reply = if is_moved {
        // The member completes the request even if the client gives up.
        let remote = world.clone();
        let request = tokio::spawn(async move { members::serve(&remote, member, op).await });
        timeout(TTL, request).await.map(Result::unwrap)
    } else {
        let work = move |world: &mut World| run_directly(world, &op);
        timeout(TTL, exchange(world, Actor::Client(client), Side::Source, Duration::ZERO, work)).await
    };
    let reply = reply.map_err(|_| Status::deadline_exceeded(""))??;
    let mut world = world.lock();
    if !reply.events.is_empty() && !world.is_emergency && world.undone.is_empty() {
        let earlier = world.acknowledged.insert(reply.revision, (reply.events.clone(), Instant::now()));
        world.check(earlier.is_none(), "one-primary", |_| {
            format!("revision {} was acknowledged twice", reply.revision)
        });
    }
    Ok(reply)
}

pub(crate) fn put(world: &Shared, key: String) -> Op {
    let value = world.lock().rng.random::<u32>().to_string().into();
    Op::Run(Command::Put(codec::put_from_proto(pb::PutRequest {
        key: key.into(),
        value,
        ..Default::default()
    })))
}

pub(crate) async fn write(world: Shared, client: usize) {
    let mut seen = 1;
    while world.lock().clients_run {
        let key = format!("key-{}", world.lock().rng.random_range(0..5));
        // An early compaction of a restored source would keep the follower from meeting the other history.
        let undone = world.lock().undone.last().and_then(|history| history.keys().next_back().copied());
        let op = if undone.is_none_or(|last| seen > last + 60) && chance(&world, 0.02) {
            let mut world = world.lock();
            world.requested_compaction = world.requested_compaction.max(seen);
            Op::Run(Command::Compact { revision: Revision(seen), physical: false })
        } else if undone.is_some_and(|last| last % 2 == 0) {
            // The target cannot tell from a new key's version that it belongs to another history.
            put(&world, format!("new-{client}-{seen}"))
        } else if chance(&world, 0.5) {
            put(&world, key)
        } else {
            let delete = pb::DeleteRangeRequest { key: key.into(), ..Default::default() };
            Op::Run(Command::DeleteRange(codec::delete_from_proto(delete)))
        };
        seen = send(&world, client, op).await.map_or(seen, |reply| reply.revision);
        pause(&world, 50..700).await;
    }
}

fn acquire(lease: i64) -> Op {
    let is_free = pb::Compare {
        key: "lock".into(),
        target: compare::CompareTarget::Create.into(),
        target_union: Some(compare::TargetUnion::CreateRevision(0)),
        ..Default::default()
    };
    let put = Request::RequestPut(pb::PutRequest { key: "lock".into(), lease, ..Default::default() });
    let txn = pb::TxnRequest {
        compare: vec![is_free],
        success: vec![pb::RequestOp { request: Some(put) }],
        failure: Vec::new(),
    };
    Op::Run(Command::Txn(codec::txn_from_proto(txn).unwrap()))
}

/// A client that has not moved keeps its lock, as a leader does.
pub(crate) async fn contend(world: Shared, client: usize) {
    while world.lock().clients_run {
        pause(&world, 300..1500).await;
        let (id, mut valid_until) = (world.lock().rng.random_range(1..i64::MAX), Instant::now() + TTL);
        let grant = LeaseCommand::Grant { id: LeaseId(id), ttl: TTL.as_secs() as i64 };
        if send(&world, client, Op::Run(Command::Lease(grant))).await.is_err() {
            continue;
        }
        let mut holds = false;
        while Instant::now() < valid_until && world.lock().clients_run {
            holds =
                holds || send(&world, client, acquire(id)).await.is_ok_and(|reply| !reply.events.is_empty());
            if holds {
                world.lock().holders.insert(client, valid_until);
            }
            sleep(TTL / 4).await;
            let sent = Instant::now();
            match send(&world, client, Op::Renew(id)).await {
                Ok(reply) if reply.ttl > 0 => valid_until = sent + TTL,
                Ok(_) => break,
                Err(_) => {}
            }
            let is_moved = world.lock().moved.contains(&client);
            if is_moved && chance(&world, 0.1) {
                break;
            }
        }
        world.lock().holders.remove(&client);
        let _ = send(&world, client, Op::Run(Command::Lease(LeaseCommand::Revoke(LeaseId(id))))).await;
    }
}

/// Watches at member 0. A stream that is opened while it forwards reads the source until the promotion.
pub(crate) async fn watch(world: Shared) {
    // Whether the open stream is relayed, and when it was opened.
    let (mut stream, mut next) = (None, 2);
    loop {
        sleep(Duration::from_millis(250)).await;
        let mut world = world.lock();
        let view = world.view(0).filter(|import| !import.is_abandoned());
        let forwards = view.as_ref().and_then(route_of).is_some_and(|route| route.mode.is_forwarding());
        if !forwards && view.is_none_or(|import| import.phase != Phase::Promoted) || world.is_emergency {
            stream = None;
            continue;
        }
        let (is_relayed, opened) = stream.get_or_insert((forwards, Instant::now()));
        *is_relayed &= forwards;
        if !*is_relayed && forwards && world.members[0].has_stalled {
            stream = None;
            continue;
        }
        let cluster = if *is_relayed { &world.source } else { &world.target };
        // A compacted watcher gets an error, and lists again.
        let (first, last) = (next.max(cluster.compacted() + 1), cluster.revision());
        let wrong = world.acknowledged.range(first..).take_while(|(revision, _)| **revision <= last).find(
            |(revision, (events, _))| cluster.history.get(*revision).is_some_and(|found| found != events),
        );
        let wrong = wrong.map(|(revision, _)| *revision);
        next = first.max(last + 1);
        let late = world
            .acknowledged
            .range(next..)
            .find(|(_, (_, at))| (*at).max(*opened).elapsed() > WATCH_DELAY_MAX);
        let late = late.map(|(revision, _)| *revision);
        world.check(wrong.is_none(), "watch", |_| format!("it got another event for revision {wrong:?}"));
        world.check(late.is_none(), "watch", |_| format!("it got neither revision {late:?} nor an error"));
    }
}
