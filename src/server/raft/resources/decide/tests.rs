//! The rules for alarms and for stepping aside. Member 1 decides, and its index limit is 32 MiB.

use kvorum_state::apply::AlarmCause::{Disk, FilledVolumes, Memory};

use super::*;
use crate::resources::headroom::{IndexMemory, Volume};
use crate::transport::fitness_message::{Ceilings, Progress};

const ME: MemberId = MemberId(1);
const MIB: u64 = 1 << 20;

const fn reporting(index_limit: Option<u64>, lacks_space: bool, has_stalled: bool) -> PeerAnswer {
    let report = PeerFitness {
        lacks_space,
        progress: Progress { position: 0, has_stalled },
        ceilings: Some(Ceilings { disk: None, quota: None, memory: index_limit }),
        ..PeerFitness::STARTING
    };
    PeerAnswer { report: Some(report), ..SILENT }
}

const EQUAL: PeerAnswer = reporting(Some(32 * MIB), false, false);
const NEARLY_EQUAL: PeerAnswer = reporting(Some(33 * MIB), false, false);
const LARGER: PeerAnswer = reporting(Some(256 * MIB), false, false);
const UNLIMITED: PeerAnswer = reporting(None, false, false);
const NO_SPACE: PeerAnswer = reporting(Some(256 * MIB), true, false);
const STALLED: PeerAnswer = reporting(Some(32 * MIB), false, true);
const UNDECIDED: PeerAnswer = PeerAnswer { report: Some(PeerFitness::STARTING), ..SILENT };
const SILENT: PeerAnswer = PeerAnswer { report: None, is_awaited: false, is_gone: false };
const AWAITED: PeerAnswer = PeerAnswer { is_awaited: true, ..SILENT };
const GONE: PeerAnswer = PeerAnswer { is_gone: true, ..SILENT };

struct Case {
    state: MonitorState,
    observed: Observation,
    peers: BTreeMap<MemberId, PeerAnswer>,
    is_behind: bool,
}

/// Returns a healthy follower beside these voters, whose IDs start at 2.
fn beside(voters: &[PeerAnswer]) -> Case {
    let peers: BTreeMap<_, _> = (2..).map(MemberId).zip(voters.iter().copied()).collect();
    let measured = Measured {
        index: IndexMemory::new(MIB, 128 * MIB, true),
        size_in_use: 100,
        full_volume: None,
        is_filled: false,
        has_disk_margin: true,
    };
    let observed = Observation {
        me: ME,
        measured,
        quota_bytes: Some(1000),
        is_raised: false,
        causes: Vec::new(),
        has_causes: true,
        other_voters: peers.keys().copied().collect(),
        is_voter: true,
        is_leader: false,
        applied: 50,
        is_stuck: false,
        waits_for_memory: false,
        has_refused_snapshot: false,
    };
    Case { state: MonitorState::default(), observed, peers, is_behind: false }
}

fn follower() -> Case {
    beside(&[EQUAL, EQUAL])
}

impl Case {
    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    fn leader(self) -> Self {
        self.with(|case| case.observed.is_leader = true)
    }

    fn learner(self) -> Self {
        self.with(|case| case.observed.is_voter = false)
    }

    fn behind(self) -> Self {
        self.with(|case| case.is_behind = true)
    }

    fn stuck(self) -> Self {
        self.with(|case| case.observed.is_stuck = true)
    }

    fn below_level_3(self) -> Self {
        self.with(|case| case.observed.has_causes = false)
    }

    fn index_mib(self, mib: u64) -> Self {
        self.with(|case| case.observed.measured.index.bytes = mib * MIB)
    }

    fn index_full(self) -> Self {
        self.index_mib(32)
    }

    fn not_applying(self) -> Self {
        self.index_mib(64).with(|case| case.observed.waits_for_memory = true)
    }

    fn refused_snapshot(self) -> Self {
        self.with(|case| case.observed.has_refused_snapshot = true)
    }

    fn disk_nearly_full(self) -> Self {
        self.with(|case| case.observed.measured.has_disk_margin = false)
    }

    fn disk_full(self) -> Self {
        let volume = Volume { name: "data", free: 0, reserve: MIB, lacks_inodes: false };
        self.disk_nearly_full().with(|case| case.observed.measured.full_volume = Some(volume))
    }

    /// Another program has filled the volume.
    fn disk_filled(self) -> Self {
        self.disk_full().with(|case| case.observed.measured.is_filled = true)
    }

    fn over_quota(self) -> Self {
        self.with(|case| case.observed.measured.size_in_use = 1001)
    }

    fn without_growth(self) -> Self {
        self.with(|case| case.state.size_in_use = case.observed.measured.size_in_use)
    }

    fn aside_for_memory(self) -> Self {
        self.with(|case| case.state.is_aside_for_memory = true)
    }

    fn aside_for_disk(self) -> Self {
        self.with(|case| case.state.is_aside_for_disk = true)
    }

    /// The member has applied the log that it had at its start.
    fn restarted(self) -> Self {
        self.with(|case| case.state = MonitorState::at_start(49, 0))
    }

    /// The quota or a client has raised this member's alarm.
    fn lasting_alarm(self) -> Self {
        self.with(|case| case.observed.is_raised = true)
    }

    fn alarm(self, member: u64, cause: AlarmCause) -> Self {
        self.with(|case| {
            case.observed.causes.push((MemberId(member), cause));
            case.observed.is_raised |= MemberId(member) == ME;
        })
    }

    fn with_learner(self, member: u64) -> Self {
        self.with(|case| case.peers.extend([(MemberId(member), EQUAL)]))
    }

    /// Answers questions as the monitor does, and returns them with the decision.
    fn run(&self) -> (Decision, Vec<Question>) {
        let mut answers = Answers::default();
        let mut asked = Vec::new();
        loop {
            let question = match decide(&self.state, &self.observed, &answers) {
                Ok(decision) => return (decision, asked),
                Err(question) => question,
            };
            assert!(!asked.contains(&question), "{question:?} is asked twice");
            match &question {
                Question::CatchUp => answers.has_caught_up = Some(!self.is_behind),
                Question::KeepsUp => answers.keeps_up = Some(!self.is_behind),
                Question::Peers(ids) => answers.peers.extend(ids.iter().map(|id| (*id, self.peers[id]))),
            }
            asked.push(question);
        }
    }

    /// Runs one check, and keeps its state for the next.
    fn then(self) -> Self {
        Self { state: self.run().0.state, ..self }
    }

    fn describe(&self) -> String {
        let Decision { state, shortage, exceeded_quota, commands } = self.run().0;
        assert_eq!(state.holds_puts, shortage.is_some());
        let flags = [
            (state.holds_puts, "refuse puts"),
            (state.is_aside_for_disk, "aside for disk"),
            (state.is_aside_for_memory, "aside for memory"),
            (state.is_among_largest, "keep applying"),
            (state.is_undecided(&self.observed), "withhold limits"),
            (exceeded_quota.is_some(), "raise Quota"),
        ];
        let effects = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, effect)| effect.to_owned());
        let changes = commands.into_iter().map(|command| match command {
            Command::SetShortage { member: ME, cause: Some(cause) } => format!("raise {cause:?}"),
            Command::SetShortage { member, cause: None } => format!("clear {}", member.0),
            Command::RaiseAlarm(Alarm { member: ME, kind: AlarmKind::NoSpace }) => "raise NOSPACE".to_owned(),
            other => panic!("{other:?}"),
        });
        effects.chain(changes).collect::<Vec<_>>().join(", ")
    }
}

macro_rules! rules {
    ($($case:expr => $expected:literal,)*) => {
        $(assert_eq!($case.describe(), $expected, "{}", stringify!($case));)*
    };
}

#[test]
fn the_rules_for_alarms_and_for_stepping_aside() {
    rules! {
        follower() => "",
        follower().index_mib(31).disk_nearly_full() => "",

        // A voter's own data raises the alarm at once, and a margin ends it.
        follower().disk_full() => "refuse puts, raise Disk",
        follower().disk_full().index_full() => "refuse puts, keep applying, raise Disk",
        follower().disk_full().alarm(1, Disk) => "refuse puts",
        follower().index_full() => "refuse puts, keep applying, raise Memory",
        follower().index_full().alarm(1, Disk) => "refuse puts, keep applying, raise Memory",
        follower().disk_nearly_full().alarm(1, Disk) => "",
        follower().index_mib(31).alarm(1, Memory) => "",
        follower().alarm(1, Memory).alarm(2, Disk) => "clear 1",

        // An alarm without a cause is neither changed nor ended.
        follower().lasting_alarm() => "",
        follower().disk_full().lasting_alarm() => "refuse puts",

        // A volume that another program has filled stops writes only if no quorum can have space.
        follower().disk_filled() => "aside for disk",
        follower().disk_filled().alarm(1, Disk) => "aside for disk, clear 1",
        beside(&[EQUAL, SILENT]).disk_filled() => "aside for disk",
        beside(&[EQUAL, NO_SPACE]).disk_filled() => "refuse puts, raise FilledVolumes",
        beside(&[]).disk_filled() => "refuse puts, raise FilledVolumes",
        follower().aside_for_disk() => "",
        beside(&[NO_SPACE, SILENT]).alarm(1, FilledVolumes).alarm(2, FilledVolumes) => "",
        beside(&[NO_SPACE, EQUAL]).alarm(1, FilledVolumes).alarm(2, FilledVolumes) => "clear 1, clear 2",

        // Only a voter that keeps up speaks for the cluster.
        follower().disk_full().learner() => "aside for disk",
        follower().disk_full().behind() => "aside for disk",
        follower().disk_full().stuck() => "aside for disk",
        follower().disk_full().behind().alarm(1, Disk) => "refuse puts",
        follower().index_full().behind() => "refuse puts, keep applying",
        beside(&[LARGER, LARGER]).index_full().learner() => "refuse puts",

        // The leader ends the alarm of a member that has dropped out, if a quorum has space.
        follower().leader().alarm(2, Disk) => "",
        beside(&[SILENT, EQUAL]).leader().alarm(2, Disk) => "",
        beside(&[GONE, EQUAL]).leader().alarm(2, Disk) => "clear 2",
        beside(&[GONE, EQUAL]).alarm(2, Disk) => "",
        beside(&[GONE, NO_SPACE]).leader().alarm(2, Disk) => "",
        beside(&[STALLED, EQUAL]).leader().alarm(2, Memory) => "clear 2",
        follower().leader().with_learner(4).alarm(4, Disk) => "clear 4",

        // A voter with a full index steps aside only if a quorum reports room.
        beside(&[LARGER, UNLIMITED]).index_full() => "aside for memory",
        beside(&[LARGER, LARGER]).index_full().alarm(1, Memory) => "aside for memory, clear 1",
        beside(&[LARGER, LARGER, LARGER, EQUAL]).index_full() => "aside for memory",
        beside(&[LARGER, LARGER]).index_full().disk_full() => "refuse puts, aside for memory, raise Disk",
        beside(&[LARGER, AWAITED]).index_full() => "refuse puts",
        beside(&[LARGER, SILENT]).index_full() => "refuse puts, raise Memory",
        beside(&[LARGER, NO_SPACE]).index_full() => "refuse puts, raise Memory",
        beside(&[AWAITED, EQUAL]).index_full() => "refuse puts, raise Memory",
        beside(&[NEARLY_EQUAL, UNDECIDED]).index_full() => "refuse puts, keep applying, raise Memory",
        beside(&[LARGER]).index_full() => "refuse puts, raise Memory",
        beside(&[]).index_full() => "refuse puts, keep applying, raise Memory",

        // It stays aside until it has a margin, or until the others report that no quorum has room.
        beside(&[LARGER, SILENT]).index_full().aside_for_memory() => "aside for memory",
        beside(&[AWAITED, SILENT]).index_full().aside_for_memory() => "aside for memory",
        beside(&[LARGER, LARGER]).index_mib(31).aside_for_memory() => "aside for memory",
        beside(&[LARGER, LARGER]).index_mib(30).aside_for_memory() => "",
        beside(&[LARGER, EQUAL]).index_full().aside_for_memory() => "refuse puts, raise Memory",
        beside(&[LARGER]).index_full().aside_for_memory() => "refuse puts, raise Memory",

        // A member that cannot apply could not end its alarm, so it steps aside unless no voter has room.
        beside(&[LARGER, EQUAL]).not_applying() => "aside for memory",
        follower().not_applying() => "refuse puts, keep applying, raise Memory",
        follower().refused_snapshot() => "aside for memory",

        // A voter that starts full without an alarm may have stood aside before. One larger peer confirms that.
        beside(&[LARGER, SILENT]).restarted().index_full() => "aside for memory",
        beside(&[AWAITED, AWAITED]).restarted().index_full() => "refuse puts, withhold limits",
        beside(&[SILENT, SILENT]).restarted().index_full().then() => "refuse puts, withhold limits",
        beside(&[EQUAL, SILENT]).restarted().index_full() => "refuse puts, withhold limits, raise Memory",
        beside(&[LARGER, SILENT]).restarted().index_full().alarm(1, Memory) => "refuse puts",
        beside(&[LARGER, SILENT]).restarted().index_full().learner() => "refuse puts",
        beside(&[LARGER, SILENT]).restarted().then().index_full() => "refuse puts, raise Memory",
        beside(&[LARGER, SILENT]).restarted().with(|case| case.observed.applied = 49).then().index_full()
            => "aside for memory",

        // Writes through other members raise the alarm for this voter's quota, once it has caught up.
        follower().over_quota() => "raise Quota",
        follower().over_quota().disk_full() => "refuse puts, raise Quota",
        follower().over_quota().without_growth() => "",
        follower().over_quota().lasting_alarm() => "",
        follower().over_quota().behind() => "",
        follower().over_quota().learner() => "",

        // Below feature level 3, every shortage of a voter raises an alarm without a cause.
        follower().below_level_3() => "",
        follower().below_level_3().disk_filled() => "refuse puts, raise NOSPACE",
        beside(&[LARGER, LARGER]).below_level_3().index_full() => "refuse puts, raise NOSPACE",
        follower().below_level_3().disk_full().lasting_alarm() => "refuse puts",
        follower().below_level_3().disk_full().behind() => "refuse puts",
        follower().below_level_3().disk_full().learner() => "refuse puts",
    }
}

#[test]
fn a_check_asks_only_what_its_decision_depends_on() {
    let peers = |ids: &[u64]| Question::Peers(ids.iter().copied().map(MemberId).collect());
    let asked = |case: Case| case.run().1;
    assert_eq!(asked(follower()), []);
    assert_eq!(asked(follower().leader().restarted()), []);
    assert_eq!(asked(follower().leader().over_quota().lasting_alarm()), []);
    assert_eq!(asked(follower().alarm(2, Disk)), []);
    assert_eq!(asked(follower().leader().alarm(2, Disk)), [peers(&[2])]);
    assert_eq!(asked(follower().leader().disk_full()), []);
    assert_eq!(asked(follower().index_full()), [peers(&[2, 3]), Question::KeepsUp]);
    assert_eq!(asked(beside(&[LARGER, LARGER]).index_full()), [peers(&[2, 3])]);
    assert_eq!(asked(follower().over_quota()), [Question::CatchUp]);
}

#[test]
fn a_new_shortage_holds_puts_while_a_question_is_open() {
    let holds_puts = |case: Case| case.state.while_asking(&case.observed).holds_puts;
    assert!(holds_puts(follower().index_full()));
    assert!(holds_puts(follower().disk_full()));
    assert!(!holds_puts(follower().leader().alarm(2, Disk)));
    assert!(!holds_puts(follower().index_full().aside_for_memory()));
    assert!(!holds_puts(follower().disk_filled().aside_for_disk()));
}
