//! A cluster that the operator runs on this machine from a document, with what stories ask of it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvorum::api::{ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, MemberRole};
use kvorum::client::{Client, Consistency, Timeouts};
use kvorum::operator::{Addressing, MemberName};
use kvorum::types::MemberId;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::common::bench::Bench;
use crate::common::load::Load;
use crate::common::process::{Launch, Process, read_log};
use crate::common::programs::program;
use crate::common::wait::{holds, until};

/// For any one change; on a loaded machine the servers' own waits (five seconds of connection
/// before a member may be added) make up most of it.
pub(crate) const SETTLES_WITHIN: Duration = Duration::from_secs(60);

/// Of a spec: timings so long that a machine that stalls for some seconds costs no leader its place.
pub(crate) const STEADY: &str = "timing: {heartbeatIntervalMs: 500, electionTimeoutMs: 5000}";

/// So many members, as steady but for the election timeout.
pub(crate) fn spec(replicas: i32, election_timeout_ms: i32) -> String {
    let timing = STEADY.replace("5000", &election_timeout_ms.to_string());
    format!("{{replicas: {replicas}, {timing}}}")
}

/// A cluster on this machine, run from a document by the operator.
pub(crate) struct Local {
    pub(crate) launch: Launch,
    pub(crate) operator: Option<Process>,
    document: PathBuf,
    pub(crate) folder: PathBuf,
}

impl Local {
    pub(crate) fn new(bench: &Bench) -> Local {
        Local::named(bench, "db")
    }

    /// One of several, in a folder of that name.
    pub(crate) fn named(bench: &Bench, name: &str) -> Local {
        let (document, folder) = (bench.folder().join(format!("{name}.yaml")), bench.folder().join(name));
        let argument = |path: &Path| path.display().to_string();
        let launch = Launch {
            program: program("kvorum-operator").into(),
            arguments: vec![
                "local".to_owned(),
                "--file".to_owned(),
                argument(&document),
                "--dir".to_owned(),
                argument(&folder),
                "--server-binary".to_owned(),
                argument(&bench.server.path),
            ],
            environment: Vec::new(),
            folder: bench.folder().to_owned(),
            log: bench.log_file(&format!("operator of {name}")),
        };
        Local { launch, operator: None, document, folder }
    }

    /// Of a document that was just written, once it is ready.
    pub(crate) async fn born(bench: &Bench, spec: &str) -> Local {
        let mut local = Local::new(bench);
        local.write(spec);
        local.start();
        local.ready().await;
        local
    }

    /// The same with clients that write to it, whatever members it will have.
    pub(crate) async fn at_work(bench: &Bench, spec: &str) -> (Local, Load) {
        let local = Local::born(bench, spec).await;
        let load = local.load();
        load.progress(50, SETTLES_WITHIN).await;
        (local, load)
    }

    /// Clients that know the places of all members that a story may come to.
    pub(crate) fn load(&self) -> Load {
        let endpoints: Vec<_> = (0..8).map(|ordinal| self.client_url(ordinal)).collect();
        Load::over(&endpoints, 3)
    }

    /// The end of a story: its clients are still served, every acknowledged write is there, and nobody is left behind.
    pub(crate) async fn end(mut self, bench: &Bench, load: Load) {
        load.progress(50, SETTLES_WITHIN).await;
        let status = self.status().expect("a status");
        let members: Vec<_> = voters(&status).into_iter().map(ordinal).collect();
        let judged = load.judge_by(&self.client(&members)).await;
        bench.note(&format!("{judged:?}"));
        self.stop().await;
    }

    pub(crate) fn start(&mut self) {
        self.operator = Some(Process::start(&self.launch));
    }

    pub(crate) fn write(&self, spec: &str) {
        self.write_document("{name: db}", spec);
    }

    /// The document also asks for something once, as people do with an annotation of ours.
    pub(crate) fn write_asking(&self, spec: &str, annotation: &str, value: &str) {
        self.write_document(
            &format!("{{name: db, annotations: {{kvorum.dev/{annotation}: '{value}'}}}}"),
            spec,
        );
    }

    fn write_document(&self, metadata: &str, spec: &str) {
        let text = format!(
            "apiVersion: kvorum.dev/v1alpha1\nkind: KvorumCluster\nmetadata: {metadata}\nspec: {spec}\n"
        );
        fs::write(&self.document, text).expect("the document is written");
    }

    /// Waits until these are the voters and all is well.
    pub(crate) async fn voters_become(&self, expected: &[&str]) {
        self.voters_become_within(SETTLES_WITHIN, expected).await;
    }

    pub(crate) async fn voters_become_within(&self, within: Duration, expected: &[&str]) {
        until(&format!("{expected:?} to be the voters"), within, async || {
            let status = self.status()?;
            holds(is_ready(&status) && voters(&status) == expected, (&status.members, &status.operation))
        })
        .await;
    }

    /// Edits the document and waits until the cluster is as it says.
    pub(crate) async fn settle(&self, spec: &str, voters: usize) -> KvorumClusterStatus {
        let before = self.status().map(|status| status.observed_generation).unwrap_or_default();
        self.write(spec);
        until(&format!("{spec} to be followed"), SETTLES_WITHIN, async || {
            let status = self.status()?;
            let followed = status.observed_generation > before;
            let ready = status.ready_members.as_deref() == Some(&format!("{voters}/{voters}"));
            holds(followed && ready && is_ready(&status), &status.operation).map(|()| status)
        })
        .await
    }

    pub(crate) async fn ready(&self) -> KvorumClusterStatus {
        until("Ready", SETTLES_WITHIN, async || {
            let status = self.status()?;
            holds(is_ready(&status), &status.operation).map(|()| status)
        })
        .await
    }

    pub(crate) async fn condition_becomes(
        &self,
        kind: ConditionType,
        status: ConditionStatus,
        reason: ConditionReason,
    ) {
        until(&format!("{kind:?} to be {status:?} for {reason:?}"), SETTLES_WITHIN, async || {
            let told = self.status()?;
            let held = condition(&told, kind);
            holds(held == (status, reason), (held, &told.operation))
        })
        .await;
    }

    pub(crate) fn status(&self) -> Result<KvorumClusterStatus, String> {
        let text = fs::read_to_string(self.folder.join("status.json")).map_err(|error| error.to_string())?;
        serde_json::from_str(&text).map_err(|error| error.to_string())
    }

    pub(crate) fn json(&self, path: &str) -> Option<Value> {
        serde_json::from_slice(&fs::read(self.folder.join(path)).ok()?).ok()
    }

    pub(crate) fn addressing(&self) -> Addressing {
        let base = self.json("cluster.json").and_then(|cluster| cluster["basePort"].as_u64());
        Addressing::Loopback { base_port: base.and_then(|base| base.try_into().ok()).expect("a base port") }
    }

    pub(crate) fn client_url(&self, ordinal: u32) -> String {
        self.addressing().client_url(&MemberName::new("db", ordinal))
    }

    pub(crate) fn client(&self, ordinals: &[u32]) -> Client {
        let urls: Vec<_> = ordinals.iter().map(|ordinal| self.client_url(*ordinal)).collect();
        Client::connect(urls, Timeouts::default()).expect("members' URLs are endpoints")
    }

    /// The members' processes that live, by name.
    pub(crate) fn processes(&self) -> BTreeMap<String, i64> {
        let folders = fs::read_dir(self.folder.join("members")).into_iter().flatten().flatten();
        let names = folders.map(|folder| folder.file_name().to_string_lossy().into_owned());
        let notes = names.filter_map(|name| {
            let note = self.json(&format!("members/{name}/process.json"))?;
            Some((name, note["pid"].as_i64()?))
        });
        notes.filter(|(_, pid)| lives(*pid)).collect()
    }

    /// The steps that were told so far.
    pub(crate) fn told(&self) -> String {
        read_log(&self.launch.log)
    }

    pub(crate) async fn stop(&mut self) {
        let mut operator = self.operator.take().expect("it runs");
        operator.signal(Signal::TERM);
        let status = operator.end(SETTLES_WITHIN).await;
        assert!(status.success(), "{status}");
        // It ends after its members, so there is nothing to wait for.
        assert_eq!(self.processes(), BTreeMap::new(), "members are left behind");
    }

    /// What happens is over before the operator looks again, however long this process is kept from it.
    pub(crate) fn at_once(&self, happens: impl FnOnce()) {
        let operator = self.operator.as_ref().expect("it runs");
        operator.signal(Signal::STOP);
        happens();
        operator.signal(Signal::CONT);
    }

    /// All of these members' folders go together, with the processes on them: of one after another, the first
    /// would be replaced.
    pub(crate) fn lose_disks(&self, members: &[u32]) {
        self.at_once(|| members.iter().for_each(|ordinal| self.take_away(*ordinal)));
    }

    /// The member's folder goes, with the process on it.
    pub(crate) fn take_away(&self, ordinal: u32) {
        let away = self.away(ordinal);
        fs::rename(self.member(ordinal), &away).expect("the disk is taken away");
        kill(pid_of(&away));
    }

    /// Disks that were lost are found again, as they were.
    pub(crate) fn bring_back(&self, members: &[u32]) {
        self.at_once(|| {
            for ordinal in members {
                fs::rename(self.away(*ordinal), self.member(*ordinal)).expect("the disk is brought back");
            }
        });
    }

    /// Where the member's disk and what belongs to its process lie.
    pub(crate) fn member(&self, ordinal: u32) -> PathBuf {
        self.folder.join("members").join(format!("db-{ordinal}"))
    }

    fn away(&self, ordinal: u32) -> PathBuf {
        self.launch.folder.join(format!("lost db-{ordinal}"))
    }

    /// Until these members' disks are listed as kept; nobody runs on them.
    pub(crate) async fn keeps_disks(&self, members: &[u32]) {
        until(&format!("the disks of {members:?} to be listed as kept"), SETTLES_WITHIN, async || {
            let kept = self.status()?.quarantined;
            let is_kept = |ordinal: &u32| kept.iter().any(|disk| disk.name == format!("db-{ordinal}"));
            holds(members.iter().all(is_kept), &kept)
        })
        .await;
        let processes = self.processes();
        for ordinal in members {
            assert!(!processes.contains_key(&format!("db-{ordinal}")), "{processes:?}");
            assert!(self.member(*ordinal).join("data").exists(), "the disk of db-{ordinal} is gone");
        }
    }

    /// Has this member lead.
    pub(crate) async fn hand_over_to(&self, ordinal: u32) {
        let members: Vec<_> =
            voters(&self.status().expect("a status")).into_iter().map(self::ordinal).collect();
        let (all, member) = (self.client(&members), self.client(&[ordinal]));
        until(&format!("db-{ordinal} to lead"), SETTLES_WITHIN, async || {
            let told = member.status().await.map_err(|error| error.to_string())?;
            let own = told.header.as_ref().map(|header| header.member_id).unwrap_or_default();
            if told.leader == own {
                return Ok(());
            }
            // Only the leader does so; the members are asked in turn.
            let moved = all.move_leader(MemberId(own)).await;
            Err(format!("{told:?}, asked to hand over: {moved:?}"))
        })
        .await;
    }

    pub(crate) async fn waits_for(&self, words: &str) {
        until(&format!("it to wait for {words}"), SETTLES_WITHIN, async || {
            let status = self.status()?;
            let waiting_on = status.operation.as_ref().and_then(|operation| operation.waiting_on.as_ref());
            holds(waiting_on.is_some_and(|waiting_on| waiting_on.contains(words)), &status.operation)
        })
        .await;
    }

    pub(crate) fn kill_operator(&mut self) {
        self.operator.take().expect("it runs").signal(Signal::KILL);
    }

    /// The operator dies again and again, at any moment, in the middle of any call: whatever one had begun, the
    /// next goes on from what it finds.
    pub(crate) async fn kill_operators(&mut self, random: &mut StdRng) {
        for _ in 0..8 {
            tokio::time::sleep(Duration::from_millis(random.random_range(50..1_000))).await;
            self.kill_operator();
            self.start();
        }
    }
}

/// Chance, with its seed told.
pub(crate) fn chance(bench: &Bench) -> StdRng {
    let seed: u64 = rand::random();
    bench.note(&format!("seed {seed}"));
    StdRng::seed_from_u64(seed)
}

impl Drop for Local {
    fn drop(&mut self) {
        self.operator = None;
        let discovery = self.json("discovery/process.json").and_then(|note| note["pid"].as_i64());
        for pid in self.processes().into_values().chain(discovery.filter(|pid| lives(*pid))) {
            kill(pid);
        }
    }
}

/// Whether a process is there and not over. One that is over stays in sight until somebody asks how
/// it ended, and for members of a killed operator that is nobody of ours.
pub(crate) fn lives(pid: i64) -> bool {
    let told = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The name before the state may hold anything, also brackets.
    told.rsplit(") ").next().and_then(|rest| rest.chars().next()).is_some_and(|state| !"ZX".contains(state))
}

pub(crate) fn kill(pid: i64) {
    // It may have ended meanwhile.
    let _ = send(pid, Signal::KILL);
}

/// To a process that must be there.
pub(crate) fn signal(pid: i64, signal: Signal) {
    send(pid, signal).unwrap_or_else(|error| panic!("process {pid}: {error}"));
}

fn send(pid: i64, signal: Signal) -> rustix::io::Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(Errno::SRCH)?;
    kill_process(pid, signal)
}

pub(crate) fn is_ready(status: &KvorumClusterStatus) -> bool {
    is_true(status, ConditionType::Ready)
}

pub(crate) fn is_true(status: &KvorumClusterStatus, kind: ConditionType) -> bool {
    condition(status, kind).0 == ConditionStatus::True
}

pub(crate) fn condition(
    status: &KvorumClusterStatus,
    kind: ConditionType,
) -> (ConditionStatus, ConditionReason) {
    let held = status.conditions.iter().find(|held| held.kind == kind).expect("a status has every condition");
    (held.status, held.reason)
}

/// Looks at the lists of all members all the time; what must never be in one is kept.
pub(crate) fn watch_lists(client: Client, stop: CancellationToken) -> JoinHandle<Result<u32, String>> {
    tokio::spawn(async move {
        let mut looks = 0;
        while !stop.is_cancelled() {
            for one in client.each() {
                let Ok(list) = one.members(Consistency::Serializable).await else { continue };
                let learners = list.members.iter().filter(|member| member.is_learner).count();
                let unstarted = list.members.iter().filter(|member| member.name.is_empty()).count();
                if learners > 1 || unstarted > 1 {
                    return Err(format!("{learners} learners and {unstarted} unstarted members: {list:?}"));
                }
                looks += 1;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(looks)
    })
}

pub(crate) fn voters(status: &KvorumClusterStatus) -> Vec<&str> {
    let voters = status.members.iter().filter(|member| member.role == MemberRole::Voter);
    voters.map(|member| member.name.as_str()).collect()
}

pub(crate) fn ordinal(member: &str) -> u32 {
    MemberName::parse("db", member).expect("a member's name").ordinal()
}

/// The process whose note lies in that folder.
pub(crate) fn pid_of(folder: &Path) -> i64 {
    let note = fs::read(folder.join("process.json")).expect("there is a note");
    let note: Value = serde_json::from_slice(&note).expect("it is JSON");
    note["pid"].as_i64().expect("it names a process")
}
