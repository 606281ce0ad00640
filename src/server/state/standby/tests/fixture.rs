//! A source with a random history, and the requests that import it.

use kvorum_core::feature::FeatureLevel;
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::{LeaseId, LogIndex, Revision, Term};
use kvorum_proto::{etcdserverpb, kvorumpb as pb, mvccpb};
use prost::Message;
use rand::Rng;
use rand::rngs::StdRng;

use crate::apply::{Applied, Applier, Command, Envelope, ProposalId, Rejection, codec};
use crate::lease::LeaseCommand;
use crate::mvcc::{DeleteOp, Event, EventKind, HashKv, KeyRange, KeyValue, Op, PutOp, TxnOp};
use crate::standby::{Request, Step};

/// An applier and the entries that it has applied.
pub(super) struct Node {
    pub(super) applier: Applier,
    pub(super) log: Vec<Command>,
}

/// Applies a command at the next index, after a round trip through its encoding.
pub(super) fn apply(applier: &mut Applier, command: Command) -> Applied {
    let envelope = Envelope::decode(Envelope { id: ProposalId::default(), command }.encode()).unwrap();
    applier.apply(LogIndex(applier.state().applied().0.0 + 1), Term(1), envelope, &|| true)
}

/// Returns the hash of the history, the hash of leases and auth, the key count and the keys.
pub(super) fn contents(applier: &Applier) -> (HashKv, u32, u64, Vec<KeyValue>) {
    let all = etcdserverpb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let state = applier.state();
    let (hash, _) = state.store().hash_anew(Revision(0)).unwrap();
    let kvs = state.store().range(&codec::range_from_proto(all).unwrap()).unwrap().kvs;
    (hash, state.hash_leases_and_auth(0), state.store().key_count(), kvs)
}

pub(super) fn put(key: &str, lease: i64) -> PutOp {
    let (key, value) = (key.to_owned().into(), key.repeat(20).into());
    PutOp { key, value, lease: LeaseId(lease), prev_kv: false, ignore_value: false, ignore_lease: false }
}

pub(super) fn command(request: Request) -> Command {
    Command::Standby(Box::new(Step(request)))
}

/// Splits a request into Stage requests of `bytes` each.
pub(super) fn staged(session: u64, id: u64, request: Request, bytes: usize) -> Vec<Request> {
    let step = pb::Step { request: Some(request) }.encode_to_vec();
    let part = |(offset, data): (u64, &[u8])| {
        Request::Stage(pb::StageRequest {
            session,
            id,
            size: step.len() as u64,
            offset,
            data: data.to_vec().into(),
        })
    };
    (0..).step_by(bytes).zip(step.chunks(bytes)).map(part).collect()
}

impl Node {
    pub(super) fn new() -> Self {
        let mut node = Self { applier: Applier::new(), log: Vec::new() };
        node.run(Command::RaiseFeatureLevel(FeatureLevel(1)));
        node
    }

    pub(super) fn run(&mut self, command: Command) -> Vec<Event> {
        self.log.push(command.clone());
        let applied = apply(&mut self.applier, command);
        applied.outcome.unwrap();
        applied.events
    }

    pub(super) fn send(&mut self, request: Request) -> Vec<Event> {
        self.run(command(request))
    }

    pub(super) fn begin(&mut self, compact_revision: i64) -> u64 {
        self.send(Request::Begin(pb::BeginRequest { source: "source".into(), compact_revision }));
        self.applier.state().import().unwrap().session
    }

    pub(super) fn revision(&self) -> i64 {
        self.applier.state().store().revision().0
    }

    /// Checks that the command is refused and changes nothing.
    #[track_caller]
    pub(super) fn assert_refuses(&mut self, command: Command, reason: ReasonCode, text: &str) {
        let state = self.applier.state();
        let observe =
            |applier: &Applier| (contents(applier), state.import(), state.store().size_in_use_in_bytes());
        let before = observe(&self.applier);
        match apply(&mut self.applier, command).outcome {
            Err(Rejection::Standby(refusal))
                if refusal.reason == reason && refusal.to_string().contains(text) => {}
            outcome => panic!("expected {reason} with {text:?}, got {outcome:?}"),
        }
        assert_eq!(observe(&self.applier), before);
    }

    /// Runs transactions, in which a key may change several times.
    fn write_randomly(&mut self, random: &mut StdRng, count: usize) -> Vec<Event> {
        let mut op = || {
            let write = put(&format!("k{}", random.random_range(0..10)), random.random_range(0..3));
            match random.random_range(0..10) {
                0 => Op::Delete(DeleteOp { range: KeyRange::From(write.key), prev_kv: false }),
                1 | 2 => Op::Delete(DeleteOp { range: KeyRange::One(write.key), prev_kv: false }),
                _ => Op::Put(write),
            }
        };
        let txn = |number| TxnOp { success: (0..=number % 4).map(|_| op()).collect(), ..TxnOp::default() };
        (0..count).map(txn).flat_map(|txn| self.run(Command::Txn(txn))).collect()
    }

    fn records(&self) -> Vec<pb::Record> {
        let mut records = Vec::new();
        let visited = self.applier.checkpoint().visit_records(&mut |record| {
            records.push(pb::Record {
                revision: record.main.0,
                sub_revision: record.sub,
                packed_key_value: Default::default(),
                tombstone: record.is_tombstone,
                key_value: record.body.to_vec().into(),
            });
            Ok(())
        });
        visited.unwrap();
        records
    }

    /// Sends a request whole or staged, and repeats some entries as a client does after a timeout.
    fn send_unreliably(&mut self, random: &mut StdRng, session: u64, request: Request) -> Vec<Event> {
        let requests =
            if random.random() { vec![request] } else { staged(session, random.random(), request, 150) };
        let repeated = requests.into_iter().flat_map(|request| vec![request; random.random_range(1..=2)]);
        repeated.flat_map(|request| self.send(request)).collect()
    }

    /// Loads a new random source and follows it. Returns the session and the source.
    fn follow_random_source(&mut self, random: &mut StdRng) -> (u64, Node) {
        let mut source = Node::new();
        for id in [1, 2] {
            source.run(Command::Lease(LeaseCommand::Grant { id: LeaseId(id), ttl: 100 }));
        }
        source.write_randomly(random, 20);
        let compacted = random.random_range(-5..=source.revision()).max(0);
        if compacted > 0 {
            source.run(Command::Compact { revision: Revision(compacted), physical: false });
        }
        if random.random() {
            source.applier.state().store().finish_compaction();
        }
        let (session, all) = (self.begin(compacted), source.records());
        for offset in (0..all.len()).step_by(5) {
            // The requests overlap.
            let records = all[offset..].iter().take(7).cloned().collect();
            self.send_unreliably(
                random,
                session,
                Request::Load(pb::LoadRequest { session, offset: offset as u64, records }),
            );
        }
        let follow = pb::FollowRequest {
            session,
            records: all.len() as u64,
            revision: source.revision(),
            allow_reads: true,
        };
        for round in 0..4 {
            self.send(Request::Follow(follow));
            let written = source.write_randomly(random, 4);
            let replay = pb::ReplayRequest {
                session,
                events: written.iter().cloned().map(to_proto).collect(),
                follower: 0,
            };
            assert_eq!(self.send_unreliably(random, session, Request::Replay(replay)), written);
            if round == 2 && random.random() {
                let revision = source.revision();
                source.run(Command::Compact { revision: Revision(revision), physical: false });
                self.send(Request::Compact(pb::CompactRequest { session, revision }));
            }
        }
        (session, source)
    }
}

fn to_proto(Event { kind, kv }: Event) -> mvccpb::Event {
    let KeyValue {
        key,
        value,
        create_revision: Revision(create_revision),
        mod_revision: Revision(mod_revision),
        version,
        lease: LeaseId(lease),
    } = kv;
    let kv = mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease };
    mvccpb::Event { r#type: (kind == EventKind::Delete).into(), kv: Some(kv), prev_kv: None }
}

/// Abandons one import, promotes another, and revokes a lease on both sides. Returns the target and the source.
pub(super) fn migrate(random: &mut StdRng) -> (Node, Node) {
    migrate_to(Node::new(), random)
}

pub(super) fn migrate_to(mut target: Node, random: &mut StdRng) -> (Node, Node) {
    target.follow_random_source(random);
    let (session, mut source) = target.follow_random_source(random);
    let leases = [1, 2].map(|id| pb::Lease { id, ttl: 100 }).into();
    let promote = pb::PromoteRequest { session, revision: source.revision(), leases, ..Default::default() };
    target.send_unreliably(random, session, Request::Promote(promote));
    let revoke = Command::Lease(LeaseCommand::Revoke(LeaseId(1)));
    assert_eq!(target.run(revoke.clone()), source.run(revoke));
    (target, source)
}
