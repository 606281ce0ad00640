//! The rules by cases, and by every state of a small model of Raft.

use std::collections::{BTreeSet, HashSet, VecDeque};

use super::*;
use crate::recovery::{CHECKSUM_OK, Config};
use crate::types::Term;

fn id(term: u64, index: u64) -> LogId {
    LogId { term: Term(term), index: LogIndex(index) }
}

/// A whole disk whose log's entries are of these terms.
fn disk(member: usize, log: &[u8], committed: usize, voters: usize) -> Survivor {
    let began = |at: &usize| *at == 0 || log[*at] != log[*at - 1];
    let terms = (0..log.len()).filter(began).map(|at| id(log[at].into(), at as u64 + 1)).collect();
    let term_at = |index: usize| index.checked_sub(1).map_or(0, |at| u64::from(log[at]));
    let position = Position {
        cluster_id: "c1".into(),
        member_id: format!("{member:x}"),
        disk: format!("d{member:x}"),
        last_term: term_at(log.len()),
        last_index: log.len() as u64,
        committed_term: term_at(committed),
        committed: committed as u64,
        terms,
        config: Config { voters: hex(1..=voters).into_iter().collect(), ..Config::default() },
        checksum: CHECKSUM_OK.into(),
        ..Position::default()
    };
    Survivor { name: format!("db-{member}"), position }
}

fn hex(members: impl IntoIterator<Item = usize>) -> BTreeSet<String> {
    members.into_iter().map(|member| format!("{member:x}")).collect()
}

/// As [`disk`], but damaged: `log` is what can be read of it.
fn damaged(member: usize, log: &[u8], committed: usize, voters: usize) -> Survivor {
    let mut damaged = disk(member, log, committed.min(log.len()), voters);
    damaged.position.checksum = "record 4 of segment 1 does not fit".into();
    damaged.position.salvageable = !log.is_empty();
    damaged
}

/// All that could be known to the good.
fn known(voters: usize) -> Evidence {
    let recorded = RecordedMembership { voters: hex(1..=voters), ..RecordedMembership::default() };
    Evidence { recorded: Some(recorded), refuses_by_hand: true, ..Evidence::default() }
}

#[test]
fn one_disk_of_three_is_a_plan_that_may_lose() {
    let plan = plan(&[disk(2, &[1, 1, 4], 2, 3)], &known(3)).unwrap();
    assert_eq!(plan.source.name, "db-2");
    assert_eq!(plan.absent, hex([1, 3]));
    assert_eq!(
        plan.verdict.to_string(),
        "LossPossible: only 1 of 3 voter volumes survived intact (2 needed), so recent acknowledged \
         writes may be lost"
    );
    assert_eq!((plan.epoch.to_string(), plan.next_epoch().counter()), ("0".to_owned(), 1));
    let token = plan.token().unwrap();
    assert_eq!(token.to_string(), format!("1-{}/2/d2/4.3/{BUMP}", plan.id));
}

#[test]
fn copies_are_no_majority_and_never_lossless() {
    let mut survivors = [1, 2, 3].map(|member| disk(member, &[1, 1], 2, 3));
    survivors[0].position.copied = true;
    assert_eq!(plan(&survivors, &known(3)), Err(PlanError::MajorityIsThere { whole: 2, voters: 3 }));
    survivors[1].position.copied = true;
    let members = ["db-1", "db-2"].map(str::to_owned).into();
    assert_eq!(plan(&survivors, &known(3)).unwrap().verdict.why(), [LossRisk::OtherVolumes { members }]);
}

/// Clients have seen its revisions, which were left out as well.
#[test]
fn a_life_that_is_lost_was_ahead_by_as_much() {
    let mut seen = 0;
    for lives in 0..9 {
        let epoch = if lives == 0 { "0".to_owned() } else { format!("{lives}-aa") };
        let known = Evidence { epoch: epoch.parse().unwrap(), ..known(3) };
        let plan = plan(&[disk(2, &[1, 1, 4], 2, 3)], &known).unwrap();
        // Even if all lives before it went on from each other, and this one from the first disk of all.
        assert!(plan.bump > seen, "{lives}: {} after {seen}", plan.bump);
        seen = plan.bump.max(seen + BUMP) + BUMP - 1;
    }
}

#[test]
fn a_thousand_recoveries_keep_14_digits() {
    let bump = |lives: u64| {
        let mut survivor = disk(2, &[1, 1, 4], 2, 3);
        survivor.position.epoch = format!("{lives}-aa").parse().unwrap();
        let known = Evidence { epoch: survivor.position.epoch.clone(), ..known(3) };
        plan(&[survivor], &known).unwrap().bump
    };
    assert_eq!((1..=1000).map(bump).sum::<u64>(), 1000 * BUMP);
}

#[test]
fn two_copies_of_one_member_are_no_majority() {
    let copy = Survivor { name: "copy".to_owned(), ..disk(1, &[1, 2], 1, 3) };
    let plan = plan(&[disk(1, &[1, 2], 1, 3), copy], &known(3)).unwrap();
    assert_eq!(plan.absent, hex([2, 3]));
    assert!(plan.verdict.to_string().contains("1 of 3 voter volumes survived intact"), "{}", plan.verdict);
}

#[test]
fn half_of_an_even_number_is_lossless() {
    for (voters, left) in [(2, 1), (4, 2)] {
        let disks: Vec<_> = (1..=left).map(|member| disk(member, &[1, 2], 1, voters)).collect();
        let plan = plan(&disks, &known(voters)).unwrap();
        assert_eq!((plan.verdict, plan.bump), (Verdict::Lossless, 0));
    }
}

#[test]
fn lossless_is_not_said_when_the_membership_is_in_doubt() {
    let disks = [disk(1, &[1, 1], 2, 2)];
    let said = |known: &Evidence| plan(&disks, known).unwrap().verdict.to_string();
    let good = known(2);
    let recorded = |change: fn(&mut RecordedMembership)| {
        let mut known = good.clone();
        change(known.recorded.as_mut().unwrap());
        said(&known)
    };
    assert_eq!(said(&good), "Lossless");
    assert!(said(&Evidence { recorded: None, ..good.clone() }).contains("was not recorded"));
    assert!(said(&Evidence { refuses_by_hand: false, ..good.clone() }).contains("manual membership changes"));
    assert!(recorded(|recorded| recorded.changing = true).contains("change was in progress"));
    assert!(recorded(|recorded| recorded.index = LogIndex(7)).contains("recorded membership (index 7)"));
    assert!(said(&Evidence { unsynced: true, ..good.clone() }).contains("--unsafe-no-fsync"));
    assert!(
        said(&Evidence { outdated_record: true, ..good.clone() })
            .contains("the recorded membership is stale")
    );
    let names = || BTreeSet::from(["db-7".to_owned(), "db-9".to_owned()]);
    assert!(
        said(&Evidence { unrecorded: names(), ..good.clone() })
            .contains("outside the recorded membership: db-7, db-9")
    );
    assert!(
        said(&Evidence { other_volumes: names(), ..good.clone() }).contains("may lack its latest writes")
    );
    let refused = BTreeSet::from(["db-1 did not begin anew".to_owned()]);
    assert!(said(&Evidence { refused, ..good.clone() }).contains("db-1 did not begin anew"));
    // Recovered by hand meanwhile, and grown again.
    let mut later = disks.clone();
    later[0].position.epoch = "1-a".parse().unwrap();
    let later = plan(&later, &good).unwrap().verdict.to_string();
    assert!(later.contains("recorded in epoch 0"), "{later}");
    // Three members by the record and two by the disk: the record is the older, and in doubt.
    assert!(recorded(|recorded| recorded.voters = hex(1..=3)).contains("recorded membership (index 0)"));
    // Peer URLs that changed are an entry of the record's, and no other membership.
    assert_eq!(recorded(|recorded| recorded.index = LogIndex(2)), "Lossless");
}

/// A learner has all that a leader sent it, and no vote.
#[test]
fn a_learner_may_be_the_source_and_does_not_count() {
    let mut learner = disk(5, &[1, 1, 1], 1, 4);
    learner.position.config.learners = vec!["5".into()];
    let disks = [disk(1, &[1], 1, 4), disk(2, &[1, 1], 1, 4), learner.clone()];
    let mut with_learner = disks.to_vec();
    with_learner.iter_mut().for_each(|disk| disk.position.config.learners = vec!["5".into()]);
    let two = plan(&with_learner, &known(4)).unwrap();
    assert_eq!((two.source.name.as_str(), two.verdict), ("db-5", Verdict::Lossless));
    let one = plan(&[with_learner[0].clone(), learner], &known(4)).unwrap();
    assert!(one.verdict.to_string().starts_with("LossPossible: only 1 of 4"), "{}", one.verdict);
}

/// It was added a moment before, and the leader has sent it nothing yet.
#[test]
fn a_learner_with_an_empty_log_does_not_come_before_a_damaged_voter() {
    let mut learner = disk(2, &[], 0, 1);
    learner.position.config = Config::default();
    let mut voter = damaged(1, &[1, 1], 2, 1);
    (voter.position.config.index, voter.position.config.learners) = (1, vec!["2".into()]);
    let plan = plan(&[voter, learner], &known(1)).unwrap();
    assert_eq!(plan.source.name, "db-1");
}

#[test]
fn a_damaged_disk_neither_counts_nor_comes_before_a_whole_one() {
    let mut damaged = disk(1, &[1, 1, 1], 1, 4);
    damaged.position.checksum = "record 4 of segment 1 does not fit".into();
    let plan_of = |disks: &[Survivor]| plan(disks, &known(4));
    let plan = plan_of(&[damaged.clone(), disk(2, &[1], 1, 4)]).unwrap();
    assert_eq!(plan.source.name, "db-2");
    assert_ne!(plan.verdict, Verdict::Lossless);
    assert_eq!(plan.absent, hex([1, 3, 4]));
    assert_eq!(plan_of(std::slice::from_ref(&damaged)), Err(PlanError::NoneFit));
    // What can be read of it may reach further than what is whole: that is told as given up.
    let mut further = damaged;
    (further.position.committed, further.position.committed_term) = (3, 1);
    let plan = plan_of(&[further, disk(2, &[1], 1, 4)]).unwrap();
    assert_eq!(plan.source.name, "db-2");
    assert_eq!(plan.diverging, [DivergingTail { name: "db-1".into(), from: LogIndex(2), last: id(1, 3) }]);
}

#[test]
fn where_nothing_whole_is_left_what_can_be_read_is_the_source_and_the_damage_is_said() {
    // Of one voter, and of half of an even number: nothing else is in doubt.
    for voters in [1, 2, 3] {
        let plan = plan(&[damaged(1, &[1, 2], 2, voters)], &known(voters)).unwrap();
        assert_eq!((plan.source.name.as_str(), plan.bump), ("db-1", BUMP));
        assert_eq!(plan.absent, hex(2..=voters), "the source is not given up");
        let why = plan.verdict.to_string();
        let damage = "the volume of db-1 is damaged and readable only up to entry 2.2: record 4 of segment 1 does not fit";
        assert!(why.starts_with(&format!("LossPossible: {damage}")), "{why}");
        assert_eq!(plan.token().unwrap().last, id(2, 2));
    }
    // Of several that are damaged, the one that can be read furthest; the others hold nothing else that is known.
    let two = [damaged(1, &[1, 2], 1, 5), damaged(2, &[1, 2, 2], 1, 5), damaged(3, &[], 0, 5)];
    assert_eq!(plan(&two, &known(5)).unwrap().source.name, "db-2");
    assert_eq!(plan(&two[2..], &known(5)), Err(PlanError::NoneFit));
    // Somebody of whom nothing is known may have a whole one.
    let silent = Evidence { unknown: hex([4]), ..known(5) };
    assert_eq!(plan(&two, &silent), Err(PlanError::WholeMayReturn { unknown: hex([4]) }));
    // The whole one of somebody who was removed is nobody's to begin from.
    let removed = [two[0].clone(), disk(9, &[1], 1, 5)];
    assert_eq!(plan(&removed, &silent), Err(PlanError::WholeMayReturn { unknown: hex([4]) }));
    assert!(plan(&two, &Evidence { treated_as_lost: hex([4]), ..silent.clone() }).is_ok());
    assert!(plan(&two, &Evidence { source: Some("db-2".into()), ..silent }).is_ok());
    // The cluster had been further at the last recovery: the damage says why this is not.
    let further = Evidence { not_below: Some(id(2, 9)), ..known(3) };
    assert!(plan(&two[..1], &further).is_ok());
}

#[test]
fn a_damaged_disk_may_be_named_if_it_holds_all_that_whole_ones_know_to_be_committed() {
    let named = |disks: &[Survivor]| plan(disks, &Evidence { source: Some("db-1".into()), ..known(4) });
    let whole = disk(2, &[1, 1], 2, 4);
    let further = named(&[damaged(1, &[1, 1, 1], 3, 4), whole.clone()]).unwrap();
    assert_eq!((further.source.name.as_str(), further.absent), ("db-1", hex([3, 4])));
    assert!(further.verdict.to_string().contains("db-1 is damaged"), "{}", further.verdict);
    assert!(!further.verdict.to_string().contains("has a longer log"), "{}", further.verdict);
    let shorter = named(&[damaged(1, &[1], 1, 4), whole.clone()]).unwrap_err();
    assert!(shorter.to_string().contains("db-1 cannot be the source"), "{shorter}");
    // Naming the whole one that would be chosen anyway casts no doubt on it.
    let disks = [disk(1, &[1, 1], 2, 4), disk(3, &[1], 1, 4), damaged(2, &[1, 1, 1], 1, 4)];
    assert_eq!(named(&disks).unwrap().verdict, Verdict::Lossless);
}

#[test]
fn a_majority_that_is_there_or_may_return_is_no_case_for_surgery() {
    let two = [disk(1, &[1], 1, 3), disk(2, &[1], 1, 3)];
    assert_eq!(plan(&two, &known(3)), Err(PlanError::MajorityIsThere { whole: 2, voters: 3 }));
    let mut known = Evidence { unknown: hex([3]), ..known(3) };
    let refusal = plan(&two[..1], &known).unwrap_err();
    assert_eq!(refusal, PlanError::MajorityMayReturn { unknown: hex([3]) });
    known.treated_as_lost = hex([3]);
    assert!(plan(&two[..1], &known).is_ok());
    // Three of five are known to be gone; the fourth cannot make up a majority with the fifth.
    let known = Evidence { unknown: hex([2]), ..self::known(5) };
    assert!(plan(&[disk(1, &[1], 1, 5)], &known).is_ok());
}

#[test]
fn disks_of_two_lives_are_not_mixed() {
    let mut later = disk(2, &[1], 1, 5);
    later.position.epoch = "1-a".parse().unwrap();
    let disks = [disk(1, &[1], 1, 5), later];
    let refusal = plan(&disks, &known(5)).unwrap_err();
    assert_eq!(
        refusal.to_string(),
        "db-1 and db-2 belong to different epochs; recover from the volumes of a single epoch"
    );
    assert_eq!(plan(&[], &known(5)), Err(PlanError::NoSurvivor));
}

/// Whoever is left is of an earlier life, or of one that nobody told of; a majority of them is none of the life
/// that was lost. The next one is told from all of them.
#[test]
fn where_nothing_is_left_of_the_last_life_an_earlier_one_is_begun_anew_and_the_loss_is_said() {
    let known = Evidence { epoch: "2-b".parse().unwrap(), not_below: Some(id(9, 9)), ..known(3) };
    for epoch in ["0", "1-a", "2-a"] {
        let mut disks = [disk(1, &[1, 1], 1, 3), disk(2, &[1], 1, 3)];
        disks.iter_mut().for_each(|disk| disk.position.epoch = epoch.parse().unwrap());
        let plan = plan(&disks, &known).unwrap();
        assert_eq!((plan.source.name.as_str(), plan.next_epoch().counter()), ("db-1", 3));
        let why = plan.verdict.to_string();
        assert!(why.starts_with("LossPossible: all surviving volumes predate recovery b"), "{why}");
    }
}

#[test]
fn a_second_recovery_does_not_go_backwards() {
    let mut known = Evidence { not_below: Some(id(2, 3)), ..known(3) };
    let refusal = plan(&[disk(1, &[1, 2], 2, 3)], &known).unwrap_err().to_string();
    assert_eq!(
        refusal,
        "the log of the best survivor, db-1, ends at entry 2.2, but the cluster had already reached 2.3"
    );
    known.not_below = Some(id(2, 2));
    assert!(plan(&[disk(1, &[1, 2], 2, 3)], &known).is_ok());
}

#[test]
fn a_source_may_be_named_among_those_that_are_fit() {
    let disks = [disk(1, &[1, 1], 1, 5), disk(2, &[1], 1, 5)];
    let named = |name: &str| plan(&disks, &Evidence { source: Some(name.into()), ..known(5) });
    let named_2 = named("db-2").unwrap();
    assert_eq!(named_2.source.name, "db-2");
    assert_eq!(named_2.diverging, [DivergingTail { name: "db-1".into(), from: LogIndex(2), last: id(1, 2) }]);
    let why = named_2.verdict.to_string();
    assert!(why.contains("db-1 has a longer log than the chosen source db-2"), "{why}");
    assert!(named("db-3").unwrap_err().to_string().starts_with("db-3 cannot be the source"));
}

/// Five voters, three gone. Leader 1 got its entry to two members; leader 2, elected by three others,
/// never sent its own to anybody; leader 3 brought the first entry to a majority, with one of its own
/// on top, and acknowledged both. db-4 was sent only the first of them.
#[test]
fn the_greatest_last_entry_alone_would_lose_what_is_known_to_be_committed() {
    let disks = [disk(4, &[1], 1, 5), disk(5, &[2], 0, 5)];
    assert!(disks[1].position.last() > disks[0].position.last());
    let plan = plan(&disks, &known(5)).unwrap();
    assert_eq!(plan.source.name, "db-4");
    assert_eq!(plan.diverging, [DivergingTail { name: "db-5".into(), from: LogIndex(1), last: id(2, 1) }]);
}

#[test]
fn where_two_logs_part_is_found_across_terms() {
    let case = |one: &[u8], other: &[u8]| {
        diverging(&disk(1, one, 0, 5), &disk(2, other, 0, 5)).map(|tail| tail.from.0)
    };
    assert_eq!(case(&[1, 1, 3], &[1, 1, 2]), Some(3));
    assert_eq!(case(&[1, 1, 3], &[1, 2, 2, 2]), Some(2));
    assert_eq!(case(&[1, 1, 3, 3], &[1, 1]), None);
    assert_eq!(case(&[1, 1], &[1, 1, 1]), Some(3));
    assert_eq!(case(&[3], &[2]), Some(1));
}

#[test]
fn equal_plans_have_equal_names_and_others_do_not() {
    let name = |disks: &[Survivor], known: &Evidence| plan(disks, known).unwrap().id;
    let (one, two) = (disk(1, &[1], 1, 5), disk(2, &[1, 1], 1, 5));
    let first = name(&[one.clone(), two.clone()], &known(5));
    assert_eq!(first, name(&[two.clone(), one.clone()], &known(5)));
    let others = [
        name(std::slice::from_ref(&two), &known(5)),
        name(&[one.clone(), disk(2, &[1, 1, 1], 1, 5)], &known(5)),
        name(&[one.clone(), disk(2, &[1, 1], 2, 5)], &known(5)),
        name(&[one.clone(), two.clone()], &Evidence { recorded: None, ..known(5) }),
        name(&[one, two], &Evidence { source: Some("db-1".into()), ..known(5) }),
    ];
    let all: BTreeSet<_> = others.iter().chain([&first]).collect();
    assert_eq!(all.len(), 6);
}

// --- every state of a small Raft ---

/// A member: its log as the terms of its entries, the term of its vote, what it knows to be
/// committed, and whether it leads in that term.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Server {
    log: Vec<u8>,
    term: u8,
    committed: usize,
    leads: bool,
}

/// The members, in order of their state: which is which does not matter. `acknowledged` is the
/// longest log that any leader knew to be committed, which is what clients may have been told.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Raft {
    servers: Vec<Server>,
    acknowledged: Vec<u8>,
}

const TERMS: u8 = 3;
const ENTRIES: usize = 2;

impl Raft {
    fn new(voters: usize) -> Raft {
        let server = Server { log: Vec::new(), term: 0, committed: 0, leads: false };
        Raft { servers: vec![server; voters], acknowledged: Vec::new() }
    }

    fn ordered(mut self) -> Raft {
        self.servers.sort();
        self
    }

    fn next(&self) -> Vec<Raft> {
        let mut next = Vec::new();
        for one in 0..self.servers.len() {
            next.extend(self.elected(one));
            if self.servers[one].leads {
                next.extend(self.appended(one));
                next.extend(self.committed(one));
                let others = (0..self.servers.len()).filter(|other| *other != one);
                next.extend(others.flat_map(|other| self.sent(one, other)));
            }
        }
        next.into_iter().map(Raft::ordered).collect()
    }

    /// Every majority that may elect it for the next term that it can think of.
    fn elected(&self, one: usize) -> Vec<Raft> {
        let term = self.servers[one].term + 1;
        if term > TERMS {
            return Vec::new();
        }
        let own = &self.servers[one].log;
        let up_to_date = |log: &[u8]| (own.last(), own.len()) >= (log.last(), log.len());
        let grants = |other: &Server| other.term < term && up_to_date(&other.log);
        let willing: Vec<_> =
            (0..self.servers.len()).filter(|at| *at != one && grants(&self.servers[*at])).collect();
        let needed = quorum(self.servers.len()) - 1;
        let groups = subsets(&willing).into_iter().filter(|group| group.len() == needed);
        groups
            .map(|group| {
                let mut next = self.clone();
                for at in group.into_iter().chain([one]) {
                    next.servers[at].term = term;
                    next.servers[at].leads = at == one;
                }
                next
            })
            .collect()
    }

    /// A leader takes one entry of its term, from a client or to begin its term with.
    fn appended(&self, one: usize) -> Option<Raft> {
        let leader = &self.servers[one];
        let may = leader.log.len() < ENTRIES && leader.log.last() != Some(&leader.term);
        may.then(|| {
            let mut next = self.clone();
            next.servers[one].log.push(leader.term);
            next
        })
    }

    /// A leader sends its log up to some entry, and what it knows to be committed.
    fn sent(&self, one: usize, other: usize) -> Vec<Raft> {
        let (leader, follower) = (&self.servers[one], &self.servers[other]);
        if follower.term > leader.term {
            return Vec::new();
        }
        let upto = |length: usize| {
            let mut next = self.clone();
            let follower = &mut next.servers[other];
            // What the follower has beyond it stays as long as it is the same.
            if follower.log.len() < length || follower.log[..length] != leader.log[..length] {
                follower.log = leader.log[..length].to_vec();
            }
            follower.term = leader.term;
            follower.leads = false;
            follower.committed = follower.committed.max(leader.committed.min(length));
            next
        };
        (0..=leader.log.len()).map(upto).collect()
    }

    /// A leader finds an entry of its own term on a majority.
    fn committed(&self, one: usize) -> Option<Raft> {
        let leader = &self.servers[one];
        let length = leader.log.len();
        // One that has turned to a later leader answers this one no more.
        let answers = |server: &&Server| server.term == leader.term;
        let has = |server: &&Server| answers(server) && has(&server.log, &leader.log);
        let enough = self.servers.iter().filter(has).count() >= quorum(self.servers.len());
        (enough && leader.committed < length && leader.log.last() == Some(&leader.term)).then(|| {
            let mut next = self.clone();
            next.servers[one].committed = length;
            if next.acknowledged.len() < length {
                next.acknowledged.clone_from(&leader.log);
            }
            next
        })
    }
}

fn has(log: &[u8], entries: &[u8]) -> bool {
    log.len() >= entries.len() && log[..entries.len()] == *entries
}

fn subsets(of: &[usize]) -> Vec<Vec<usize>> {
    let picked = |bits: usize| (0..of.len()).filter(|at| bits >> at & 1 == 1).map(|at| of[at]).collect();
    (0..1 << of.len()).map(picked).collect()
}

/// What is left, and what was acknowledged: all that matters when a majority is gone.
type Left = (Vec<(Vec<u8>, usize)>, Vec<u8>);

/// How often what was seen.
#[derive(Debug, Default)]
struct Seen {
    states: usize,
    plans: usize,
    lossless: usize,
    /// Plans where the survivor with the greatest last entry lacks what another knows to be committed.
    greatest_would_lose: usize,
    /// Plans where the survivor that knows most to be committed lacks what was acknowledged and another has.
    most_committed_would_lose: usize,
    /// Plans whose source lacks what was acknowledged, as nobody could know.
    lost: usize,
}

fn explore(voters: usize) -> Seen {
    let mut seen = Seen::default();
    let first = Raft::new(voters);
    let (mut known_states, mut open) = (HashSet::from([first.clone()]), VecDeque::from([first]));
    let mut judged = HashSet::new();
    while let Some(state) = open.pop_front() {
        seen.states += 1;
        assert!(state.servers.iter().all(|server| server.committed <= state.acknowledged.len()));
        judge(&state, &mut judged, &mut seen);
        for next in state.next() {
            if known_states.insert(next.clone()) {
                open.push_back(next);
            }
        }
    }
    seen
}

/// Whatever disks are left of this state, the plan for them keeps what it says it keeps.
fn judge(state: &Raft, judged: &mut HashSet<Left>, seen: &mut Seen) {
    let voters = state.servers.len();
    let all: Vec<usize> = (0..voters).collect();
    for left in subsets(&all).into_iter().filter(|left| !left.is_empty()) {
        let servers = left.iter().map(|at| &state.servers[*at]);
        let servers = servers.map(|server| (server.log.clone(), server.committed)).collect();
        if !judged.insert((servers, state.acknowledged.clone())) {
            continue;
        }
        let disks: Vec<_> = left
            .iter()
            .map(|at| disk(at + 1, &state.servers[*at].log, state.servers[*at].committed, voters))
            .collect();
        let plan = match plan(&disks, &known(voters)) {
            Err(PlanError::MajorityIsThere { .. }) if left.len() >= quorum(voters) => continue,
            plan => plan.expect("there is a source among whole disks of one life"),
        };
        let log_of = |name: &str| {
            let at = left.iter().find(|at| format!("db-{}", *at + 1) == name).expect("it is a survivor");
            &state.servers[*at].log
        };
        let committed = |server: &Server| server.log[..server.committed].to_vec();
        let source = log_of(&plan.source.name);
        for at in &left {
            let server = &state.servers[*at];
            assert!(has(source, &committed(server)), "{plan:?} loses what is known, in {state:?}");
            let tail = plan.diverging.iter().any(|tail| tail.name == format!("db-{}", at + 1));
            assert_eq!(tail, !has(source, &server.log), "{plan:?} hides a tail, in {state:?}");
        }
        judge_damaged(state, &left);
        seen.plans += 1;
        let holds_all = has(source, &state.acknowledged);
        let lossless = plan.verdict == Verdict::Lossless;
        assert!(!lossless || holds_all, "{plan:?} promises too much, in {state:?}");
        assert_eq!(lossless, left.len() > voters - quorum(voters), "{plan:?}");
        seen.lossless += usize::from(lossless);
        seen.lost += usize::from(!holds_all);
        let greatest = disks.iter().max_by_key(|disk| disk.position.last()).expect("one is left");
        let greatest = log_of(&greatest.name);
        let would_lose = left.iter().any(|at| !has(greatest, &committed(&state.servers[*at])));
        seen.greatest_would_lose += usize::from(would_lose);
        let most = disks.iter().max_by_key(|disk| disk.position.committed).expect("one is left");
        let would_lose = holds_all && !has(log_of(&most.name), &state.acknowledged);
        seen.most_committed_would_lose += usize::from(would_lose);
    }
}

/// One of these disks is damaged and can be read up to some entry. It is the source only alone, and never without a
/// doubt; a whole one keeps what whole ones know to be committed.
fn judge_damaged(state: &Raft, left: &[usize]) {
    let voters = state.servers.len();
    let lengths = |at: usize| (0..=state.servers[at].log.len()).map(move |length| (at, length));
    for (bad, length) in left.iter().copied().flat_map(lengths) {
        let disks = left.iter().map(|at| {
            let Server { log, committed, .. } = &state.servers[*at];
            match *at == bad {
                true => damaged(at + 1, &log[..length], *committed, voters),
                false => disk(at + 1, log, *committed, voters),
            }
        });
        let disks: Vec<_> = disks.collect();
        let plan = match plan(&disks, &known(voters)) {
            Err(PlanError::NoneFit) if left.len() == 1 && length == 0 => continue,
            plan => plan.expect("something can be read"),
        };
        let source = &plan.source.position;
        assert_eq!(source.is_intact(), left.len() > 1, "{plan:?} in {state:?}");
        assert!(source.is_intact() || plan.verdict != Verdict::Lossless, "{plan:?} in {state:?}");
        let whole = disks.iter().filter(|disk| disk.position.is_intact());
        let kept = whole.map(|disk| disk.position.committed()).all(|committed| source.holds(committed));
        assert!(kept, "{plan:?} loses what is known, in {state:?}");
    }
}

#[test]
#[expect(clippy::print_stderr, reason = "how much was seen tells how much was shown")]
fn in_every_state_of_a_small_raft_the_plan_keeps_what_it_promises() {
    for voters in 1..=5 {
        let seen = explore(voters);
        eprintln!("{voters} voters: {seen:?}");
        assert!(seen.states > 3 && (voters == 1 || seen.plans > 0));
        assert_eq!(seen.lossless > 0, voters % 2 == 0);
        // With a majority of the disks gone something can be missing; with half of an even number nothing.
        assert_eq!(seen.lost > 0, voters > 2, "the model is too small to lose anything");
        assert_eq!(seen.greatest_would_lose > 0, voters == 5);
        assert_eq!(seen.most_committed_would_lose > 0, voters >= 4);
    }
}
