//! Members meet over real HTTP on loopback.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use kvorum_client::{MemberState, Names, ServerState};
use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::{LogId, Token};
use kvorum_core::types::{LogIndex, MemberId, Release, Term};
use kvorum_storage::DataDir;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::bootstrapper::{Bootstrapper, Unidentified};
use crate::decide::handshake::{Handshake, HandshakeResponse, Purpose};
use crate::directory::identity::{Identity, IdentityFile, PendingRecovery};
use crate::error::Error;
use crate::flags::{BootstrapFlags, ClusterState, Recover, Source};
use crate::offline::directory::{OfflineDirectory, OfflineError};
use crate::peers::client::ask_members;
use crate::peers::client::full_report;
use crate::status::local_member::ServerHooks;
use crate::status::refusal::Refusal;
use crate::status::report::MemberStatus;

mod old_peer;

const LONG: Duration = Duration::from_secs(20);

/// A member's program on its disk and port; the port stays its own while it is stopped.
struct Program {
    founding: Arc<Bootstrapper>,
    port: JoinHandle<()>,
    _data: DataDir,
}

struct Machine {
    first: BootstrapFlags,
    folder: TempDir,
    listener: std::net::TcpListener,
}

impl Machine {
    async fn start(&self) -> Program {
        let data = DataDir::open(self.folder.path(), None).expect("the data folder opens");
        let founding = Arc::new(
            Bootstrapper::new(self.first.clone(), &data, Names::default()).expect("the disk is read"),
        );
        let listener = self.listener.try_clone().expect("the port is ours");
        let routes: Router = founding.peer_routes().merge(founding.client_routes());
        let listener = TcpListener::from_std(listener).expect("the port is ours");
        let port = tokio::spawn(async move {
            let _ = axum::serve(listener, routes).await;
        });
        Program { founding, port, _data: data }
    }

    fn wipe(&self) {
        for entry in std::fs::read_dir(self.folder.path()).expect("the folder is there").flatten() {
            let _ = std::fs::remove_dir_all(entry.path());
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

impl Program {
    async fn identity(&self) -> Identity {
        tokio::time::timeout(LONG, self.founding.identify())
            .await
            .expect("it forms in time")
            .expect("it forms")
    }

    /// Expects the member to be refused, and reports the refusal as the lifecycle does.
    async fn report_refusal(&self) {
        match tokio::time::timeout(LONG, self.founding.identify()).await {
            Ok(Err(Unidentified::Refused(refusal))) => self.founding.report_refusal(&refusal).await,
            other => panic!("the member is not refused: {other:?}"),
        }
    }

    /// Pretends that the member runs, without a leader.
    fn run(&self, members: Vec<Member>) {
        let standing = Box::new(MemberStatus::default);
        self.founding.running(ServerHooks {
            raft: None,
            standing,
            members: Box::new(move || members.clone()),
        });
    }
}

fn machines(count: usize) -> Vec<Machine> {
    let listeners: Vec<std::net::TcpListener> = (0..count)
        .map(|_| {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
            listener.set_nonblocking(true).expect("tokio wants it so");
            listener
        })
        .collect();
    let urls: Vec<HostUrl> = listeners
        .iter()
        .map(|listener| {
            HostUrl::parse(&format!("http://{}", listener.local_addr().expect("bound"))).expect("a URL")
        })
        .collect();
    let text: Vec<String> = urls.iter().enumerate().map(|(n, url)| format!("infra{n}={url}")).collect();
    let machine = |(n, listener): (usize, std::net::TcpListener)| Machine {
        first: BootstrapFlags {
            name: format!("infra{n}"),
            state: ClusterState::New,
            token: "etcd-cluster-1".to_owned(),
            source: Source::Listed(text.join(",")),
            advertise_peer: vec![urls[n].clone()],
            size: None,
            patience: LONG,
            managed: false,
            await_grant: false,
            wait_until_added: false,
            discarded_verification: None,
            peer_hints: Default::default(),
            hold: false,
            standby: false,
            recover: Recover::No,
            max_feature_level: FeatureLevel::LATEST,
        },
        folder: tempfile::tempdir().expect("a folder"),
        listener,
    };
    listeners.into_iter().enumerate().map(machine).collect()
}

/// Waits until the report says this; the handshake's own rounds move it on.
async fn until(program: &Program, wanted: impl Fn(&MemberState) -> bool) -> MemberState {
    let look = async {
        loop {
            let report = full_report(&program.founding.local).await;
            if wanted(&report) {
                return report;
            }
            tokio::task::yield_now().await;
        }
    };
    match tokio::time::timeout(LONG, look).await {
        Ok(report) => report,
        Err(_) => panic!("never came: {:?}", program.founding.report()),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_form_two_are_wiped_and_nothing_is_founded_anew() {
    let machines = machines(3);
    let mut programs = Vec::new();
    for machine in &machines {
        programs.push(machine.start().await);
    }
    let identities = futures::future::join_all(programs.iter().map(Program::identity)).await;
    let founders = identities[0].founders.clone().expect("a founder");
    assert!(identities.iter().all(|identity| identity.founders.as_ref() == Some(&founders)));
    assert!(identities.iter().all(|identity| identity.cluster == identities[0].cluster));
    for program in programs.drain(..) {
        program.port.abort();
    }

    machines[0].wipe();
    machines[1].wipe();
    let wiped = [machines[0].start().await, machines[1].start().await];
    let waits: Vec<JoinHandle<_>> = wiped
        .iter()
        .map(|program| {
            let founding = program.founding.clone();
            tokio::spawn(async move { founding.identify().await })
        })
        .collect();
    for program in &wiped {
        let report = until(program, |report| report.waiting_for.len() == 1).await;
        assert_eq!(report.state, ServerState::Starting);
        assert_eq!(report.waiting_for[0].name, "infra2", "{report:?}");
    }

    let third = machines[2].start().await;
    let identity = third.identity().await;
    assert_eq!(identity.me, identities[2].me);
    third.run(founders);
    for program in &wiped {
        let report = until(program, |report| report.state == ServerState::Safe).await;
        assert!(report.summary().contains("data was lost or wiped"), "{report:?}");
        assert_eq!(report.reason_code, Some(ReasonCode::DataLost));
    }
    let report =
        until(&third, |report| report.waiting_for.iter().all(|peer| peer.because.contains("safe"))).await;
    assert_eq!(report.state, ServerState::Voter);
    assert_eq!(report.waiting_for.len(), 2, "{report:?}");
    assert!(report.reason.starts_with("no leader: 2 of 3 voters"), "{report:?}");
    assert!(waits.iter().all(|wait| !wait.is_finished()), "nothing may form");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_added_member_finds_its_place_by_its_urls() {
    let mut machines = machines(2);
    // The first member alone is a cluster.
    let Source::Listed(both) = machines[0].first.source.clone() else { panic!("they are listed") };
    let alone = both.split(',').next().unwrap_or_default().to_owned();
    machines[0].first.source = Source::Listed(alone);
    let first = machines[0].start().await;
    let identity = first.identity().await;
    let mut members = identity.founders.clone().expect("a founder");
    let added = Member {
        id: MemberId(0xadd),
        peer_urls: vec![machines[1].first.advertise_peer[0].to_string()],
        is_learner: true,
        ..Member::default()
    };
    members.push(added.clone());
    first.run(members);

    machines[1].first.state = ClusterState::Existing;
    machines[1].first.source = Source::Listed(both);
    let second = machines[1].start().await;
    let joined = second.identity().await;
    assert_eq!(joined, Identity { me: added.id, founders: None, ..identity });
    second.port.abort();
    drop(second);

    // The same ID never starts again from an empty disk.
    machines[1].wipe();
    let again = machines[1].start().await;
    let founding = again.founding.clone();
    let wait = tokio::spawn(async move { founding.identify().await });
    let report = until(&again, |report| report.state == ServerState::Safe).await;
    assert!(report.summary().contains("knows this member by another data directory"), "{report:?}");
    assert_eq!(report.reason_code, Some(ReasonCode::DataLost));
    assert!(!wait.is_finished());
}

#[tokio::test]
async fn a_member_that_was_rejected_earlier_accepts_handshakes_once_it_has_bootstrapped() {
    let machines = machines(1);
    let program = machines[0].start().await;
    let local = &program.founding.local;
    local.set_failed(ServerState::Safe, ReasonCode::DataLost, "rejected by the old cluster", Vec::new());
    let me = program.identity().await.me;
    let hello = Handshake::new(&local.directory.document().unwrap(), MemberId(1), Purpose::Bootstrap);
    assert_eq!(local.respond(&hello).unwrap(), HandshakeResponse::OtherMember { member: me });
}

#[tokio::test]
async fn flags_that_do_not_fit_the_cluster_are_refused_in_etcds_words() {
    let mut machines = machines(2);
    let Source::Listed(both) = machines[0].first.source.clone() else { panic!("they are listed") };
    let alone = both.split(',').next().unwrap_or_default().to_owned();
    machines[0].first.source = Source::Listed(alone);
    let first = machines[0].start().await;
    let members = first.identity().await.founders.expect("a founder");
    first.run(members);
    machines[1].first.state = ClusterState::Existing;
    machines[1].first.source = Source::Listed(both);
    let second = machines[1].start().await;
    let error = second.founding.identify().await.expect_err("it was not added");
    let Unidentified::Rejected(_, error) = error else { panic!("{error:?}") };
    assert!(error.contains("member count is unequal"), "{error}");
}

/// Founders on these machines that have all met, each of which waits for leave.
async fn met(machines: &mut [Machine]) -> (Vec<Program>, Vec<JoinHandle<Result<Identity, Unidentified>>>) {
    let mut programs = Vec::new();
    for machine in machines {
        machine.first.await_grant = true;
        programs.push(machine.start().await);
        machine.first.await_grant = false;
    }
    let founding = programs.iter().map(|program| program.founding.clone());
    let waits =
        founding.map(|founding| tokio::spawn(async move { founding.identify().await })).collect::<Vec<_>>();
    for program in &programs {
        until(program, |report| report.state == ServerState::Hold).await;
    }
    (programs, waits)
}

fn grant(program: &Program) {
    let disk = program.founding.local.directory.document().expect("it has begun").nonce.to_string();
    program.founding.local.grant(&disk).expect("it awaits leave");
}

/// Whoever gives leave gives it to all at once, and the others do not wait for the last to hear of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leave_that_comes_after_the_member_has_followed_another_founder_is_taken() {
    let mut machines = machines(2);
    let (programs, waits) = met(&mut machines).await;
    grant(&programs[0]);
    for wait in waits {
        let formed = tokio::time::timeout(LONG, wait).await.expect("it forms in time");
        formed.expect("it runs").expect("it forms");
    }
    grant(&programs[1]);
    let other_disk = programs[1].founding.local.grant("cafe").expect_err("it is not this disk");
    assert!(other_disk.contains("but this member's is"), "{other_disk}");
}

/// The others have formed a moment before it, and whoever starts it again says by the flags that there is a cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_that_is_started_again_with_existing_is_a_founder_all_the_same() {
    let mut machines = machines(3);
    let (mut programs, mut waits) = met(&mut machines).await;
    // Its port still says whom it has met; it does not go on.
    waits.pop().expect("three").abort();
    let late = programs.pop().expect("three");
    grant(&programs[0]);
    let first = programs[0].founding.clone();
    let formed = tokio::time::timeout(LONG, waits.remove(0)).await.expect("it forms in time");
    let formed = formed.expect("it runs").expect("it forms");
    late.port.abort();
    drop(late);

    // No leader, no member list: the founders' word is enough.
    machines[2].first.state = ClusterState::Existing;
    let again = machines[2].start().await;
    let identity = again.identity().await;
    assert_eq!((identity.cluster, identity.founders), (formed.cluster, formed.founders));
    let noted = first.local.directory.document().expect("it has formed");
    let nonce = again.founding.local.directory.document().expect("it has formed").nonce;
    assert_eq!(noted.seen(identity.me).map(|seen| seen.nonce), Some(nonce), "it is the disk that was met");
}

/// Somebody said `new` by mistake, and the members that were listed are nobody.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founding_that_was_a_mistake_is_given_up_for_the_cluster_that_the_flags_lead_to() {
    let mut machines = machines(2);
    let Source::Listed(both) = machines[0].first.source.clone() else { panic!("they are listed") };
    let (one, other) = both.split_once(',').expect("two are listed");
    machines[0].first.source = Source::Listed(one.to_owned());
    machines[1].first.source = Source::Listed(format!("{other},nobody=http://127.0.0.1:1"));
    let first = machines[0].start().await;
    let identity = first.identity().await;
    let mistaken = machines[1].start().await;
    let founding = mistaken.founding.clone();
    let wait = tokio::spawn(async move { founding.identify().await });
    until(&mistaken, |report| report.waiting_for.len() == 1).await;
    wait.abort();
    mistaken.port.abort();
    drop(mistaken);

    let mut members = identity.founders.clone().expect("a founder");
    let peer_urls = vec![machines[1].first.advertise_peer[0].to_string()];
    members.push(Member { id: MemberId(0xadd), peer_urls, ..Member::default() });
    first.run(members);
    machines[1].first.state = ClusterState::Existing;
    machines[1].first.source = Source::Listed(both);
    let joined = machines[1].start().await.identity().await;
    assert_eq!(joined, Identity { me: MemberId(0xadd), founders: None, ..identity });
}

/// Its only disk may have been wiped, and begun anew before anybody saw it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn existing_founds_no_cluster_without_leave() {
    let mut machines = machines(1);
    let (programs, waits) = met(&mut machines).await;
    waits.iter().for_each(JoinHandle::abort);
    programs.iter().for_each(|program| program.port.abort());
    drop(programs);
    machines[0].first.state = ClusterState::Existing;
    let again = machines[0].start().await;
    let founding = again.founding.clone();
    let wait = tokio::spawn(async move { founding.identify().await });
    let report = until(&again, |report| report.state == ServerState::Hold).await;
    assert!(report.reason.contains("=new if the cluster never existed"), "{report:?}");
    assert!(!wait.is_finished());
}

/// A member that was stopped after it had formed a cluster alone.
async fn formed_alone() -> Machine {
    let machine = machines(1).remove(0);
    let program = machine.start().await;
    program.identity().await;
    program.port.abort();
    machine
}

/// A member alone, on whose disk a cluster has begun anew and is not done with it.
async fn begun_anew() -> Machine {
    let machine = machines(1).remove(0);
    let program = machine.start().await;
    program.identity().await;
    let begin = |document: Option<&IdentityFile>| {
        let document = document.expect("it has formed").clone();
        let epoch = document.epoch.next("7f3c".parse().expect("a name"));
        let last = LogId { term: Term(3), index: LogIndex(9) };
        let token = Token { epoch, member: document.me, disk: document.nonce.0, last, bump: 0 };
        ((), Some(IdentityFile { recovery: Some(PendingRecovery { token, term: 4 }), ..document }))
    };
    program.founding.local.directory.update(begin).expect("the disk takes it");
    program.port.abort();
    machine
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_fails_while_it_begins_anew_ends_the_member_and_a_damaged_one_keeps_it_out() {
    let machine = begun_anew().await;
    let segment = machine.folder.path().join("member/wal/0000000000000001.log");
    // Nobody reads or writes this, whoever is asked.
    std::fs::create_dir_all(&segment).expect("there is room");
    let program = machine.start().await;
    let failed = tokio::time::timeout(LONG, program.founding.identify()).await.expect("it does not stay");
    let Err(Unidentified::Failed(error)) = failed else { panic!("{failed:?}") };
    let error = error.to_string();
    assert!(error.starts_with("quorum-loss recovery failed: log in "), "{error}");
    program.port.abort();
    drop(program);

    // Its next start goes on, and what it finds now no start mends.
    std::fs::remove_dir(&segment).expect("it is empty");
    std::fs::write(&segment, [7; 100]).expect("there is room");
    let program = machine.start().await;
    program.report_refusal().await;
    let report = until(&program, |report| report.state == ServerState::Safe).await;
    assert!(report.reason.contains("corrupt at offset"), "{report:?}");
    assert_eq!(report.reason_code, Some(ReasonCode::DataCorrupt));
}

/// It has nothing to begin anew from yet; and what it was told once is not done to a cluster that has grown since.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_start_with_force_new_cluster_is_an_ordinary_one_and_the_flag_is_spent() {
    let mut machine = machines(1).remove(0);
    machine.first.recover = Recover::Forced;
    for _ in 0..2 {
        let program = machine.start().await;
        assert_eq!(program.identity().await.epoch.counter(), 0);
        program.port.abort();
    }
}

/// An empty log is whole, but this is not the log that the member had.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_disk_whose_log_is_gone_is_told_as_damaged() {
    let mut machine = formed_alone().await;
    std::fs::remove_dir_all(machine.folder.path().join("member/wal")).expect("it is there");
    machine.first.hold = true;
    let program = machine.start().await;
    program.report_refusal().await;
    let report = until(&program, |report| report.state == ServerState::Hold).await;
    assert!(report.position.checksum.contains("its WAL is missing"), "{report:?}");
    assert!(!report.position.can_be_source());
}

/// A later release may have written anything there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_a_disk_that_needs_a_later_release_nothing_else_is_read_and_nothing_is_written_there() {
    let mut machine = formed_alone().await;
    let path = machine.folder.path().join("member/identity.json");
    let later = r#"{"readableSince":"99.1","stage":"hovering"}"#;
    std::fs::write(&path, later).expect("there is room");
    for hold in [false, true] {
        machine.first.hold = hold;
        let program = machine.start().await;
        // Whoever asks early must not take it for an empty disk.
        assert_eq!(program.founding.report().needs_release, "99.1");
        program.report_refusal().await;
        let report = until(&program, |report| report.state == ServerState::Refused).await;
        assert!(report.reason.starts_with("the data directory needs kvorum 99.1 or later"), "{report:?}");
        assert_eq!(report.reason_code, Some(ReasonCode::DataTooNew));
        program.port.abort();
    }
    match OfflineDirectory::open(machine.folder.path(), None) {
        Err(OfflineError::Read(Error::Refused(why))) => assert!(why.contains("needs kvorum 99.1"), "{why}"),
        opened => panic!("it is opened, or fails otherwise: {:?}", opened.err()),
    }
    assert_eq!(std::fs::read_to_string(&path).expect("it is there"), later);
}

#[tokio::test]
async fn the_stored_level_is_durable_and_never_goes_down() {
    let mut machine = formed_alone().await;
    let program = machine.start().await;
    let levels = program.founding.feature_levels();
    assert_eq!((levels.stored, levels.allowed), (FeatureLevel::BASE, FeatureLevel::LATEST));
    let stale = program.founding.local.directory.document();
    (levels.store)(FeatureLevel(1)).unwrap();
    (levels.store)(FeatureLevel::BASE).unwrap();
    program.founding.local.directory.update(|_| ((), stale)).unwrap();
    assert!((levels.store)(FeatureLevel(FeatureLevel::LATEST.0 + 1)).is_err());
    program.port.abort();
    drop(program);

    machine.first.max_feature_level = FeatureLevel::BASE;
    let program = machine.start().await;
    assert_eq!(program.founding.local.directory.document().unwrap().readable_since.to_string(), "0.2");
    let expected = MemberLevels {
        stored: FeatureLevel(1),
        allowed: FeatureLevel::BASE,
        supported: FeatureLevel::LATEST,
    };
    let starting = program.founding.report();
    assert_eq!((starting.member_levels, starting.feature_level), (expected, None));
    let standing = Box::new(|| MemberStatus { feature_level: FeatureLevel(1), ..MemberStatus::default() });
    program.founding.running(ServerHooks { raft: None, standing, members: Box::new(Vec::new) });
    let running = full_report(&program.founding.local).await;
    assert_eq!((running.member_levels, running.feature_level), (expected, Some(FeatureLevel(1))));
}

/// Returns the path and contents of every file under `directory`.
fn files_in(directory: &std::path::Path) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        match path.is_dir() {
            true => files.extend(files_in(&path)),
            false => files.push((path.clone(), std::fs::read(path).unwrap())),
        }
    }
    files.sort();
    files
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newer_wal_is_refused_and_left_unchanged() {
    // A segment header of format version 2: magic, sequence 1, salt 0 and a valid CRC-32C.
    let mut header = [0; 64];
    header[..9].copy_from_slice(b"KVWAL\0\0\x02\x01");
    header[24..28].copy_from_slice(&0x7bcf_05fc_u32.to_le_bytes());
    let next_release = Release { minor: Release::own().minor + 1, ..Release::own() };

    for case in ["hold", "failed start", "refused", "force", "token", "unfinished recovery", "backup"] {
        let mut machine =
            if case == "unfinished recovery" { begun_anew().await } else { formed_alone().await };
        let directory = machine.folder.path();
        match case {
            "force" => machine.first.recover = Recover::Forced,
            "token" => machine.first.recover = Recover::With("1-7f3c/a/b/3.9/0".parse().unwrap()),
            "backup" => {
                std::fs::create_dir(directory.join("before-7f3c")).unwrap();
                std::fs::write(directory.join("before-7f3c/copied-as"), "before-7f3c").unwrap();
            }
            _ => {}
        }
        std::fs::write(directory.join("member/wal/0000000000000001.log"), header).unwrap();
        let before = files_in(directory);
        let offline = OfflineDirectory::open(directory, None).err();
        assert!(matches!(offline, Some(OfflineError::Read(Error::Refused(_)))), "{case}: {offline:?}");

        let program = machine.start().await;
        let refusal = match case {
            "hold" => Some(Refusal::Held),
            "failed start" => Some(Refusal::Corrupt("cannot open the WAL".to_owned())),
            "refused" => Some(Refusal::Rejected(ReasonCode::InvalidConfiguration, "wrong flags".to_owned())),
            _ => None,
        };
        match refusal {
            Some(refusal) => program.founding.report_refusal(&refusal).await,
            None => program.report_refusal().await,
        }
        let report = until(&program, |report| report.state != ServerState::Starting).await;
        assert_eq!(
            (report.state, report.reason_code),
            (ServerState::Refused, Some(ReasonCode::DataTooNew)),
            "{case}"
        );
        assert_eq!(report.needs_release, next_release.to_string(), "{case}");
        assert_eq!(report.position, MemberState::default().position, "{case}");
        assert_eq!(files_in(directory), before, "{case}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_stays_out_with_intact_data_and_serves_no_peer() {
    let machine = machines(1).remove(0);
    let program = machine.start().await;
    program.run(program.identity().await.founders.unwrap());
    let (local, url) = (program.founding.local.clone(), &machine.first.advertise_peer[0]);
    assert!(ask_members(&local, url).await.is_ok());
    program.founding.mark(&Refusal::Copied("its twin runs".into())).await.unwrap();
    assert_eq!(ask_members(&local, url).await.err().unwrap(), "its data directory is a copy");
    let hello = Handshake::new(&local.directory.document().unwrap(), MemberId(1), Purpose::Join);
    assert!(matches!(local.respond(&hello).unwrap(), HandshakeResponse::NotReady { .. }));
    program.port.abort();
    drop(program);

    let program = machine.start().await;
    program.report_refusal().await;
    let report = until(&program, |report| report.state == ServerState::Safe).await;
    assert_eq!((report.reason_code, report.reason.as_str()), (Some(ReasonCode::DataCopied), "its twin runs"));
    assert!(report.position.is_intact() && report.position.copied);

    // Corruption outranks the mark, because no recovery may clear it.
    program.founding.mark(&Refusal::Corrupt("its hash differs".into())).await.unwrap();
    program.founding.mark(&Refusal::Copied("its twin runs".into())).await.unwrap();
    assert_eq!(program.founding.local.directory.inspect_data().checksum, "its hash differs");
}
