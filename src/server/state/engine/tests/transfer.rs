//! Transfers between two engines, seeds, builds and heads files.

use std::io;
use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use kvorum_core::membership;
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::{LogIndex, MemberId, Revision, Term};
use kvorum_proto::kvorumpb as pb;
use kvorum_storage::compression::{Unpacked, compress};
use kvorum_storage::fs::Fs;
use kvorum_storage::fs_forgetful::Forgetful;
use prost::Message;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::member::{checkpoints, files, position};
use super::workload::{COMPRESSION_INDEX, Digest, LEADER_INDEX, Step, apply, put, version};
use super::{for_each_point, start};
use crate::apply::{Applier, Checkpoint, Command, Rejection};
use crate::engine::{
    Engine, Part, Progress, Received, Reclaim, Seed, Sender, TRANSFER_FEATURE_LEVEL, TransferReport,
    is_disk_full,
};
use crate::mvcc::{DeleteOp, KeyRange};
use crate::standby::{self, BuildId, FileBuilder, Request};

const SEGMENT_BYTES: u64 = 20_000;
const VALUE_BYTES: usize = 2000;

/// Runs a transfer over a link that passes each of the sender's messages through `link`.
fn exchange(
    mut sender: Sender,
    to: &Engine,
    seed: Option<&Seed>,
    mut link: impl FnMut(Vec<u8>) -> io::Result<Vec<u8>>,
) -> io::Result<(Option<Box<Received>>, TransferReport)> {
    let Part::Offer(offer) = sender.next_part(0)? else { panic!("expected an offer") };
    let mut receiver = to.accept_offer(offer, seed)?;
    let mut progress = receiver.start();
    loop {
        match progress {
            Ok(Progress::Complete(received)) => return Ok((received, receiver.report)),
            Ok(Progress::Reply(request)) => sender.accept(*request)?,
            Ok(Progress::Continue) => {}
            Err(error) => {
                let _ = receiver.abort(&error);
                return Err(error);
            }
        }
        progress = sender.next_part(700).and_then(|part| {
            let mut encoded = Vec::new();
            part.encode(&mut encoded);
            receiver.accept(Part::decode(link(encoded)?.into())?)
        });
    }
}

/// Receives the workload's state from a leader whose blocks are cut in other places.
pub(super) fn fetch_leader(engine: &Engine) -> io::Result<Received> {
    static LEADER: LazyLock<Checkpoint> = LazyLock::new(|| {
        let (mut leader, ..) = start();
        leader.run_all(&[
            Step::Write(COMPRESSION_INDEX),
            Step::Save,
            Step::Write(LEADER_INDEX),
            Step::Trim,
            Step::Save,
        ]);
        leader.applier.checkpoint()
    });
    let (received, report) =
        exchange(Sender::of_state(&LEADER, Bytes::new(), Bytes::new())?, engine, None, Ok)?;
    assert!(report.reused_bytes > 0);
    Ok(*received.unwrap())
}

pub(super) struct Node {
    pub(super) fs: Forgetful,
    pub(super) engine: Engine,
    pub(super) applier: Applier,
}

impl Node {
    fn open(fs: Forgetful) -> Self {
        let mut applier = Applier::new();
        let engine = Engine::open(checkpoints(&fs).unwrap(), &mut applier, Some(SEGMENT_BYTES)).unwrap();
        engine.segments().remove_unused().unwrap();
        engine.segments().tolerate_damage();
        Self { fs, engine, applier }
    }

    fn empty() -> Self {
        Self::open(Forgetful::default())
    }

    /// Returns one of three members, with a checkpoint of two versions of each key.
    pub(super) fn with(history: u64, keys: Range<u64>) -> Self {
        let mut node = Self::empty();
        let member = |id| membership::Member { id: MemberId(id), ..Default::default() };
        node.applier.apply_membership(LogIndex(1), Term(1), (1..=3).map(member).collect());
        node.run(Command::RaiseFeatureLevel(TRANSFER_FEATURE_LEVEL));
        node.run(Command::AssignHistory(history.try_into().unwrap()));
        for (key, number) in keys.flat_map(|key| [(key, 0), (key, 1)]) {
            node.run(Command::Put(put(key, version(key, number, VALUE_BYTES))));
        }
        node.save().unwrap();
        node
    }

    pub(super) fn run(&mut self, command: Command) {
        apply(&mut self.applier, command).unwrap();
    }

    fn index(&self) -> u64 {
        self.applier.state().applied().0.0
    }

    fn digest(&self) -> Digest {
        Digest::of(&self.applier.state())
    }

    pub(super) fn save(&self) -> io::Result<()> {
        self.engine.save(position(self.index()), b"", self.applier.checkpoint()).map(drop)
    }

    pub(super) fn reclaim(&self) {
        while self.engine.reclaim(Reclaim::Sparse).unwrap() {
            self.save().unwrap();
        }
    }

    fn sender(&self) -> Sender {
        Sender::of_state(&self.applier.checkpoint(), Bytes::new(), Bytes::new()).unwrap()
    }

    fn stored_bytes(&self) -> u64 {
        self.engine.segments().bytes()
    }

    pub(super) fn after_power_loss(&self) -> Self {
        Self::open(self.fs.copy_synced())
    }

    fn segment_contents(&self) -> Vec<u8> {
        let read = |(path, size): (std::path::PathBuf, u64)| {
            let mut data = vec![0; size as usize];
            self.fs.open(&path).unwrap().read_at(&mut data, 0).unwrap();
            data
        };
        files(&self.fs, ".segment").into_iter().flat_map(read).collect()
    }

    /// Installs the leader's state, and checks that it is equal and durable.
    pub(super) fn catch_up(&mut self, leader: &Node, seed: Option<&Forgetful>) -> TransferReport {
        let seed = seed.map(|fs| Seed(checkpoints(fs).unwrap()));
        let (received, report) = exchange(leader.sender(), &self.engine, seed.as_ref(), Ok).unwrap();
        self.engine.install(position(leader.index()), *received.unwrap(), &mut self.applier).unwrap();
        assert_eq!([self.digest(), self.after_power_loss().digest()], [leader.digest(), leader.digest()]);
        let in_use = |node: &Node| node.applier.state().store().size_in_use_in_bytes();
        assert_eq!(in_use(self), in_use(leader));
        assert_eq!(files(&self.fs, ".pin"), []);
        report
    }

    /// Applies a step as the state machine does.
    pub(super) fn step(&mut self, request: Request) -> Result<(), Rejection> {
        let (command, index) =
            (Command::Standby(Box::new(standby::Step(request))), LogIndex(self.index() + 1));
        if let Some(files) =
            self.applier.needed_build(&command).and_then(|build| self.engine.claim_build(&build, index))
        {
            self.applier.provide_files(files);
        }
        apply(&mut self.applier, command).map(drop)
    }

    pub(super) fn standby() -> Self {
        let mut node = Self::with(1, 0..0);
        node.step(Request::Begin(pb::BeginRequest::default())).unwrap();
        node.prepare();
        node.save().unwrap();
        node
    }

    fn prepare(&mut self) {
        let session = self.applier.state().import().unwrap().session;
        self.step(Request::Prepare(pb::PrepareRequest { session, ..Default::default() })).unwrap();
    }

    /// Builds the files of the current build from the source's records.
    pub(super) fn build(&self, source: &Node) -> (BuildId, pb::Adoption) {
        let build = self.applier.state().import().unwrap().build.unwrap();
        let (mut builder, mut stream) = (FileBuilder::new(build), Vec::new());
        let visited = source.applier.checkpoint().visit_records(&mut |record| {
            let record = pb::Record {
                revision: record.main.0,
                key_value: record.body.to_vec().into(),
                ..Default::default()
            };
            Ok(record.encode_length_delimited(&mut stream)?)
        });
        visited.unwrap();
        // The parts overlap, as they do after a retry.
        for offset in (0..stream.len()).step_by(777) {
            let data = stream[offset..stream.len().min(offset + 1000)].to_vec().into();
            builder
                .push(&pb::BuildRequest { build: build.id, offset: offset as u64, data, checksum: None })
                .unwrap();
        }
        let revision = source.applier.state().store().revision().0;
        let request =
            pb::AdoptRequest { build: build.id, records: revision as u64 - 1, revision, allow_reads: false };
        assert!(builder.finish(&pb::AdoptRequest { records: request.records + 1, ..request }).is_err());
        let blocks = builder.finish(&request).unwrap();
        builder.spill(self.engine.segments()).unwrap();
        let id = self.engine.pin_build(build.id, blocks).unwrap();
        (id.clone(), pb::Adoption { request: Some(request), digest: id.digest, holders: vec![1, 2] })
    }
}

/// Returns a link that breaks after this many bytes.
fn breaking_after(mut bytes: u64) -> impl FnMut(Vec<u8>) -> io::Result<Vec<u8>> {
    move |part| {
        bytes = bytes.checked_sub(part.len() as u64).ok_or(io::ErrorKind::BrokenPipe)?;
        Ok(part)
    }
}

#[test]
fn a_new_member_gets_the_same_bytes_apart_from_the_checksums_of_the_blocks() {
    let (leader, mut member) = (Node::with(1, 0..100), Node::empty());
    member.catch_up(&leader, None);
    let (sent, stored) = (leader.segment_contents(), member.segment_contents());
    assert_eq!(sent.len(), stored.len());
    assert!(sent.iter().zip(stored).filter(|(sent, stored)| *sent != stored).count() <= 4 * 200);
}

#[test]
fn a_returning_member_fetches_only_what_it_lacks_and_only_within_its_history() {
    let leader = Node::with(1, 0..100);
    let report = Node::with(1, 0..98).catch_up(&leader, None);
    assert!(report.received_bytes < leader.stored_bytes() / 5, "{report:?}");
    assert_eq!(Node::with(2, 0..98).catch_up(&leader, None).reused_bytes, 0);
    // The same history ID, but other records.
    assert_eq!(Node::with(1, 1..98).catch_up(&leader, None).reused_bytes, 0);
}

#[test]
fn members_with_any_layout_and_compaction_end_equal() {
    let mut reused = 0;
    for seed in 0..12 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut nodes = [Node::with(1, 0..3), Node::with(1, 0..3)];
        for step in 0..240 {
            let (key, store) = (random.random_range(0..25), nodes[0].applier.state().store().clone());
            let command = match random.random_range(0..30) {
                0 if store.revision().0 - 5 > store.compacted_revision().0 => {
                    Command::Compact { revision: Revision(store.revision().0 - 5), physical: false }
                }
                1..6 => {
                    Command::DeleteRange(DeleteOp { range: KeyRange::One(put(key, "").key), prev_kv: false })
                }
                kind => Command::Put(put(key, version(key, step, [0, 10, 20, 900][kind % 4]))),
            };
            for node in &mut nodes[..if step % 80 < 60 { 2 } else { 1 }] {
                node.run(command.clone());
                match random.random_range(0..16) {
                    0 | 1 => node.save().unwrap(),
                    2 => node.applier.state().store().finish_compaction(),
                    3 => node.engine.segments().seal().map(|()| node.reclaim()).unwrap(),
                    _ => {}
                }
            }
            if step % 80 == 79 {
                let [leader, member] = &mut nodes;
                Node::empty().catch_up(leader, Some(&member.fs));
                reused += member.catch_up(leader, None).reused_bytes;
                nodes.reverse();
            }
        }
    }
    assert!(reused > 50_000, "{reused}");
}

#[test]
fn a_transfer_resumes_after_a_break_and_a_power_loss_and_from_another_sender() {
    let (first, second, member) = (Node::with(1, 0..100), Node::with(1, 0..101), Node::empty());
    assert!(
        exchange(first.sender(), &member.engine, None, breaking_after(first.stored_bytes() * 3 / 4)).is_err()
    );
    member.engine.release_pins().unwrap();
    for mut member in [member.after_power_loss(), member] {
        let report = member.catch_up(&second, None);
        assert!(report.reused_bytes > first.stored_bytes() * 2 / 3, "{report:?}");
    }
}

#[test]
fn a_transfer_that_fills_the_disk_gives_the_space_back_and_waits_for_more() {
    let (leader, mut member) = (Node::with(1, 0..100), Node::empty());
    member.fs.hold(leader.stored_bytes() / 2);
    assert!(exchange(leader.sender(), &member.engine, None, Ok).is_err_and(|error| is_disk_full(&error)));
    assert_eq!(files(&member.fs, ""), []);
    assert!(
        exchange(leader.sender(), &member.engine, None, breaking_after(0))
            .is_err_and(|error| is_disk_full(&error))
    );
    member.fs.hold(2 * leader.stored_bytes());
    member.catch_up(&leader, None);
}

#[test]
fn a_flipped_bit_in_transit_never_changes_the_data() {
    let leader = Node::with(1, 0..4);
    for_each_point(leader.stored_bytes() as usize, |point| {
        let (mut member, mut offset) = (Node::with(1, 0..point as u64 % 2), point);
        let flip = |mut part: Vec<u8>| {
            part.get_mut(offset).into_iter().for_each(|byte| *byte ^= 4);
            offset = offset.wrapping_sub(part.len());
            Ok(part)
        };
        if let Ok((received, _)) = exchange(leader.sender(), &member.engine, None, flip) {
            member.engine.install(position(leader.index()), *received.unwrap(), &mut member.applier).unwrap();
            assert_eq!(member.digest(), leader.digest());
        }
        member.catch_up(&leader, None);
    });
}

#[test]
fn a_seed_that_is_stale_ahead_or_foreign_costs_only_time_and_is_not_written() {
    let leader = Node::with(1, 0..40);
    for (history, keys, tenths) in
        [(1, 0..40, 10), (1, 0..22, 5), (1, 0..60, 10), (2, 0..40, 0), (1, 5..40, 0)]
    {
        let seed = Node::with(history, keys).fs;
        let writes = seed.counts().writes;
        let report = Node::empty().catch_up(&leader, Some(&seed));
        assert_eq!(10 * report.seed_bytes / leader.stored_bytes(), tenths, "{report:?}");
        assert_eq!((report.seed_error.is_some(), seed.counts().writes), (history != 1, writes));
    }
}

#[test]
fn a_damaged_seed_costs_only_time() {
    let leader = Node::with(1, 0..30);
    let all = files(&leader.fs, "");
    for_each_point(600, |point| {
        let (seed, (path, size)) = (leader.fs.copy_all(), &all[point % all.len()]);
        let offset = point * 7919 % *size as usize;
        match point % 5 {
            0 => seed.truncate(path, offset),
            1 => seed.unlink(path),
            _ => seed.flip(path, offset),
        }
        let report = Node::empty().catch_up(&leader, Some(&seed));
        assert_eq!(report.seed_bytes > 0, path.extension().unwrap() == "segment");
    });
}

#[test]
fn a_member_that_has_reported_a_build_can_adopt_it_after_any_power_loss() {
    let (source, builder) = (Node::with(2, 0..30), Node::standby());
    let (build, adoption) = builder.build(&source);
    let receive = |node: &Node| exchange(builder.engine.send_build(&build).unwrap(), &node.engine, None, Ok);
    let adopt = |node: &mut Node| {
        node.engine.release_pins()?;
        node.step(Request::Adopt(adoption.clone())).unwrap();
        // The next build must not release the files before a checkpoint has them.
        node.prepare();
        node.engine.release_pins().and_then(|()| node.save()).and_then(|()| node.engine.release_pins())
    };
    for point in 0.. {
        let (mut node, mut random) = (Node::standby(), StdRng::seed_from_u64(point as u64));
        node.fs.lose_power_after(point);
        let has_reported = receive(&node).is_ok();
        if has_reported && adopt(&mut node).is_ok() && !node.fs.has_lost_power() {
            assert!(point > 50);
            break;
        }
        node.fs.persist_some_names(&mut random);
        let mut node = Node::open(node.fs.crash(&mut random));
        if !has_reported {
            receive(&node).unwrap();
        }
        adopt(&mut node).unwrap();
        assert_eq!(node.after_power_loss().digest(), source.digest(), "at point {point}");
        assert_eq!(files(&node.fs, ".pin"), []);
    }
}

#[test]
fn a_standby_keeps_its_copy_until_the_current_build_is_on_a_quorum() {
    let (old, new, mut node) = (Node::with(2, 0..5), Node::with(2, 0..9), Node::standby());
    let first = Request::Adopt(node.build(&old).1);
    assert_eq!(Node::standby().step(first.clone()), Err(Rejection::Storage));
    node.step(first).unwrap();
    let session = node.applier.state().store().import_session();
    node.prepare();
    let (displaced_id, displaced) = node.build(&new);
    node.prepare();
    let (_, current) = node.build(&new);
    let minority = pb::Adoption { holders: vec![1, 1, 4], ..current.clone() };
    for (adoption, reason) in
        [(displaced, ReasonCode::StandbyFenced), (minority, ReasonCode::StandbyOutOfOrder)]
    {
        assert!(
            matches!(node.step(Request::Adopt(adoption)), Err(Rejection::Standby(refusal)) if refusal.reason == reason)
        );
        assert_eq!(node.digest(), old.digest());
    }
    node.engine.release_pins().unwrap();
    assert!(node.engine.send_build(&displaced_id).is_none());
    node.step(Request::Adopt(current)).unwrap();
    assert_eq!(node.digest(), new.digest());
    assert!(node.applier.state().store().import_session() > session);
}

#[test]
fn a_restart_reads_the_heads_of_a_segment_at_once_and_survives_a_damaged_heads_file() {
    let mut node = Node::with(1, 0..0);
    (0..40).for_each(|key| node.run(Command::Put(put(key, version(key, 0, 12_000)))));
    node.save().and_then(|()| node.engine.segments().seal()).unwrap();
    let reads = |fs: Forgetful| Node::open(fs).fs.counts().reads;
    let before = reads(node.fs.copy_all());
    node.reclaim();
    let heads = files(&node.fs, ".heads");
    assert_eq!(heads.len(), files(&node.fs, ".segment").len());
    assert_eq!(before - 40, reads(node.fs.copy_all()) - heads.len());
    let (path, size) = &heads[0];
    for_each_point(2 * *size as usize, |point| {
        let fs = node.fs.copy_all();
        if point % 2 == 0 {
            fs.flip(path, point / 2)
        } else {
            fs.truncate(path, point / 2)
        }
        let restarted = Node::open(fs);
        assert_eq!((restarted.digest(), restarted.engine.segments().damaged()), (node.digest(), Vec::new()));
        restarted.reclaim();
        assert_eq!(reads(restarted.fs.copy_all()), reads(node.fs.copy_all()));
    });
    let mut other = Node::with(2, 0..0);
    (0..50).for_each(|_| other.run(Command::Put(put(0, ""))));
    node.catch_up(&other, None);
    node.reclaim();
    assert_eq!(files(&node.fs, ".heads"), []);
}

#[test]
fn the_proposers_frame_reaches_the_segment_and_survives_a_rewrite_and_a_transfer() {
    let value = version(1, 0, VALUE_BYTES);
    // No member would split a value into two frames.
    let frame: Vec<u8> =
        value.as_bytes().chunks(1000).flat_map(|half| compress(half, &[]).unwrap()).collect();
    let packed =
        [[value.len() as u32, frame.len() as u32].map(u32::to_le_bytes).as_flattened(), &frame].concat();
    let entry = Unpacked::new(&packed.into()).unwrap();
    let has_frame = |node: &Node| node.segment_contents().windows(frame.len()).any(|window| window == frame);

    let (mut node, mut plain, mut member) = (Node::with(1, 0..2), Node::with(1, 0..2), Node::with(1, 0..2));
    let state = node.applier.state();
    state.store().with_frames(entry.clone(), || node.run(Command::Put(put(9, entry.data().clone()))));
    plain.run(Command::Put(put(9, value)));
    node.save().unwrap();
    assert_eq!(node.digest(), plain.digest());
    member.catch_up(&node, None);
    assert!(has_frame(&node) && has_frame(&member));

    let before = files(&node.fs, ".segment");
    node.run(Command::Compact { revision: state.store().revision(), physical: false });
    let scope = node.engine.start_defragment().unwrap();
    while node.engine.reclaim(scope).unwrap() {
        node.save().unwrap();
    }
    assert!(has_frame(&node) && !files(&node.fs, ".segment").contains(&before[0]));
}
