//! Seeded schedules of writes, users, backups, archivers, copies, clones, rollbacks, restores and faults, checked against a record of
//! what each cluster held.
//!
//! Every restore must equal the record or be refused. It must succeed if no object was deleted and the request is
//! unambiguous. It gets the quota that `verify` states, has the newest stored users or warns, and repeats no revision.
//!
//! Half of the schedules encrypt. They rotate keys and turn encryption off and on, while archivers keep running with
//! the old keys. Writers and retention get no private key, restores get no digest key, and a wrong key is refused.
//!
//! Schedules with an odd seed compact after every step, so that no old record can tell two histories apart.
//!
//! A third of the schedules use a [bucket] with faults in place of a directory, and half of those buckets are write-once.
//! A bucket also has each kind of object [withheld] from some commands.
//!
//! `KVORUM_SEED` sets the first seed or is `new`, and `KVORUM_BACKUP_SCHEDULES` sets how many run.

mod bucket;
mod past;
mod pressure;
mod busy;
mod undo;
mod volumes;
mod withheld;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kvorum::proto::mvccpb::KeyValue;
use kvorum_core::transfer::{FailureReason as Reason, Gap, Outcome, TransferError, Window};
use kvorum_testkit::context::{TestContext, kvorum_test, seed_or};
use kvorum_testkit::member::Member;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{Rng, SeedableRng};
use rustix::process::Signal;
use serde_json::Value;

use self::bucket::Bucket;
use self::past::Fork;
use super::fixture::{
    AS_ROOT, Archiver, ENABLE_AUTH, Store, administer, all_files, all_keys, delete, keys_as_root, put_with,
    recreate, root, source, standby, standby_with_quota,
};
use super::keyring::{ALL_KEYS, encrypt_to, generate};

const STEPS: usize = 24;
const LIMIT: Duration = Duration::from_secs(180);
/// Longer than the archive's time resolution.
const STALL: Duration = Duration::from_millis(1100);
/// Each new cluster doubles the time before an archiver's next base backup.
const CLUSTERS_MAX: usize = 5;

#[derive(Clone, Copy, Debug)]
enum Step {
    Write,
    ChangeAccess,
    Save,
    SaveWithWrongClock,
    Prune,
    StartArchiver,
    KillArchiver,
    StallArchiver,
    Recreate,
    SwitchToRestored,
    SaveFromCopy,
    DeleteObject,
    Restart,
    RollBack,
    SaveFromClone,
}

const WEIGHTS: [(Step, u32); 15] = [
    (Step::Restart, 1),
    (Step::RollBack, 2),
    (Step::SaveFromClone, 1),
    (Step::Write, 7),
    (Step::ChangeAccess, 3),
    (Step::Save, 5),
    (Step::SaveWithWrongClock, 1),
    (Step::Prune, 1),
    (Step::StartArchiver, 4),
    (Step::KillArchiver, 1),
    (Step::StallArchiver, 3),
    (Step::Recreate, 1),
    (Step::SwitchToRestored, 3),
    (Step::SaveFromCopy, 1),
    (Step::DeleteObject, 1),
];

#[derive(Clone, Debug, Default, PartialEq)]
struct Access {
    is_enabled: bool,
    users: BTreeSet<String>,
}

/// What one cluster held.
#[derive(Default)]
struct Record {
    states: BTreeMap<i64, Vec<KeyValue>>,
    /// Times between two writes, with the revision then.
    marks: Vec<(Timestamp, i64)>,
    /// The highest revision that reached the store.
    stored: Option<i64>,
    access: Access,
    /// The last access rules that the store had a chance to record.
    stored_access: Access,
    history: Option<String>,
    /// The index of the cluster that it replaced by a restore.
    parent: Option<usize>,
    fork: Option<Fork>,
    /// Some of its backups by name, each with the revisions whose changes it has.
    saved: Vec<(String, RangeInclusive<i64>)>,
}

struct Model<'a> {
    /// The store, without a cluster or a key.
    location: Store<'a>,
    bucket: Option<Bucket>,
    store: Store<'a>,
    random: StdRng,
    member: Option<Member>,
    archivers: Vec<Archiver>,
    /// The last is the running cluster.
    records: Vec<Record>,
    is_intact: bool,
    always_compacts: bool,
    has_wrong_clock: bool,
    /// Every public key so far. Empty in a schedule that does not encrypt.
    recipients: Vec<String>,
    /// The flags of the writers that start from now on.
    encryption: String,
    log: Vec<String>,
}

#[test]
fn every_restore_is_exact_or_refused_with_even_seeds() {
    run_schedules(0);
}

#[test]
fn every_restore_is_exact_or_refused_with_odd_seeds() {
    run_schedules(1);
}

fn seeds() -> Range<u64> {
    let first = seed_or(0);
    let count = std::env::var("KVORUM_BACKUP_SCHEDULES").map_or(4, |count| count.parse().unwrap());
    first..first + count
}

fn run_schedules(parity: u64) {
    for seed in seeds().filter(|seed| seed % 2 == parity) {
        kvorum_test(LIMIT, async |ctx| Model::start(ctx, ctx.use_seed(seed)).await.run().await);
    }
}

impl Drop for Model<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.store.ctx.note(&self.log.join("\n"));
        }
    }
}

impl<'a> Model<'a> {
    async fn start(ctx: &'a TestContext, seed: u64) -> Self {
        let bucket = if seed % 3 == 2 { Some(Bucket::start(seed, seed % 24 < 12).await) } else { None };
        let location = bucket.as_ref().map_or_else(|| Store::directory(ctx), |bucket| bucket.s3.store(ctx));
        let mut model = Self {
            store: location.clone(),
            location,
            bucket,
            random: StdRng::seed_from_u64(seed),
            member: None,
            archivers: Vec::new(),
            records: Vec::new(),
            is_intact: true,
            always_compacts: seed % 2 == 1,
            has_wrong_clock: false,
            recipients: Vec::new(),
            encryption: String::new(),
            log: vec![format!("KVORUM_SEED={seed}")],
        };
        // The wrong key is among all keys too, so that their file exists in every schedule.
        generate(ctx, "wrong").await;
        if seed % 4 >= 2 {
            model.rotate_key().await;
        }
        model.switch_to(source(ctx).await, 1, None).await;
        model
    }

    async fn run(mut self) {
        self.save().await;
        if self.random.random_bool(0.7) {
            self.start_archiver();
            self.settle(0).await;
        }
        for index in 1..=STEPS {
            if !self.recipients.is_empty() && self.random.random_bool(0.2) {
                self.change_encryption().await;
            }
            let (step, _) = *WEIGHTS.choose_weighted(&mut self.random, |(_, weight)| *weight).unwrap();
            self.log.push(format!("{step:?}"));
            match step {
                Step::Write => self.write().await,
                Step::ChangeAccess => self.change_access().await,
                Step::Save if self.bucket.is_some() && self.random.random_bool(0.4) => {
                    self.withhold_any().await
                }
                Step::Save => drop(self.save().await),
                Step::SaveWithWrongClock if self.bucket.is_none() => self.save_with_wrong_clock().await,
                Step::Prune => self.prune().await,
                Step::StartArchiver if self.archivers.len() < 2 => self.start_archiver(),
                Step::KillArchiver => drop(self.archivers.pop()),
                Step::StallArchiver => self.stall().await,
                Step::Recreate if self.records.len() < CLUSTERS_MAX => self.recreate().await,
                Step::SwitchToRestored if self.records.len() < CLUSTERS_MAX => {
                    self.switch_to_restored().await
                }
                Step::SaveFromCopy if self.is_intact && self.allows_deletes() => self.save_from_copy().await,
                Step::Restart => self.restart().await,
                Step::RollBack if self.records.len() < CLUSTERS_MAX => self.roll_back().await,
                Step::SaveFromClone if self.is_intact && self.allows_deletes() => {
                    self.save_from_clone().await
                }
                // The first half of a schedule checks what must succeed.
                Step::DeleteObject if index > STEPS / 2 && self.allows_deletes() => self.delete_object(),
                _ => {}
            }
            self.settle(0).await;
            if self.always_compacts {
                self.compact().await;
            }
            if index % 6 == 0 {
                self.check().await;
                self.check_undo().await;
                self.check_past().await;
            }
        }
        self.check_undo_under_pressure().await;
    }

    fn member(&self) -> &Member {
        self.member.as_ref().unwrap()
    }

    /// Has the digest key, and no private key.
    fn writer(&self) -> Store<'a> {
        let writer = self.location.at(self.member()).with_flag(AS_ROOT).on_machine("writer");
        // The schedules turn encryption off, and leave old archivers running when they turn it on.
        writer.with_variable("KVORUM_ACCEPT", "Plaintext")
    }

    fn start_archiver(&mut self) {
        self.archivers.push(self.writer().archive_with("100ms", &self.encryption));
    }

    /// Encrypts to a new key, and sometimes also to the one before it.
    async fn rotate_key(&mut self) {
        self.recipients.push(generate(self.store.ctx, &self.recipients.len().to_string()).await);
        let count = self.random.random_range(1..=2);
        self.encryption = encrypt_to(&Vec::from_iter(self.recipients.iter().rev().take(count)));
    }

    async fn change_encryption(&mut self) {
        if self.random.random_bool(0.75) {
            self.rotate_key().await;
        } else {
            self.encryption.clear();
        }
        self.log.push(format!("ChangeEncryption{}", self.encryption));
        if self.random.random_bool(0.5) && self.archivers.pop().is_some() {
            self.start_archiver();
            self.settle(0).await;
        }
    }

    fn current(&mut self) -> &mut Record {
        self.records.last_mut().unwrap()
    }

    fn revision(&self) -> i64 {
        *self.records.last().unwrap().states.keys().next_back().unwrap()
    }

    async fn switch_to(&mut self, member: Member, revision: i64, parent: Option<usize>) {
        let (states, access) =
            ([(revision, keys_as_root(&member).await)].into(), self.read_access(&member).await);
        self.records.push(Record { states, access, parent, ..Default::default() });
        let store = self.location.at(&member).with_flag(AS_ROOT);
        self.store = store.with_variable("ETCDCTL_IDENTITY_FILE", ALL_KEYS);
        self.member = Some(member);
    }

    async fn read_access(&self, member: &Member) -> Access {
        let users = administer(self.store.ctx, member, &["user list"]).await;
        let is_enabled = member.client().range(&all_keys(0)).await.is_err();
        Access { is_enabled, users: users.lines().map(str::to_owned).collect() }
    }

    /// Waits until the archivers from `first` on have stored everything.
    async fn settle(&mut self, first: usize) {
        for index in first..self.archivers.len() {
            self.archivers[index].reach(self.revision()).await;
            let status = self.archivers[index].wait("the status", |_| true).await;
            self.note_stored(&status.history);
        }
    }

    fn note_stored(&mut self, history: &str) {
        self.current().stored = Some(self.revision());
        self.current().stored_access = self.current().access.clone();
        // Once a history's objects are deleted, it may get another ID.
        let (is_intact, known) = (self.is_intact, &mut self.current().history);
        assert!(
            !is_intact || known.as_deref().is_none_or(|known| known == history),
            "{known:?} became {history}"
        );
        *known = Some(history.to_owned()).filter(|history| !history.is_empty());
    }

    async fn write(&mut self) {
        for _ in 0..self.random.random_range(1..4) {
            let key = format!("k{}", self.random.random_range(0..6));
            if self.random.random_bool(0.8) {
                self.put(&key).await;
            } else {
                let revision = delete(self.member(), &key, "").await;
                self.note_state(revision).await;
            }
        }
    }

    async fn put(&mut self, key: &str) {
        let bytes = *[0, 8, 8, 20_000].choose(&mut self.random).unwrap();
        let revision = put_with(&root(self.member()), key, bytes).await;
        self.note_state(revision).await;
    }

    async fn note_state(&mut self, revision: i64) {
        let state = keys_as_root(self.member()).await;
        self.current().states.insert(revision, state);
    }

    /// A write follows, which no restore may serve under the earlier rules without asking.
    async fn change_access(&mut self) {
        let (access, user) = (self.current().access.clone(), format!("u{}", self.random.random_range(0..2)));
        let (add, remove) = (format!("user add {user}:pw"), format!("user delete {user}"));
        let lines = match self.random.random_bool(0.5) {
            true if access.is_enabled => &["auth disable"][..],
            true if access.users.contains("root") => &["auth enable"],
            true => &ENABLE_AUTH,
            false if access.users.contains(&user) => &[remove.as_str()],
            false => &[add.as_str()],
        };
        self.log.push(format!("  {lines:?}"));
        administer(self.store.ctx, self.member(), lines).await;
        let access = self.read_access(self.member()).await;
        self.current().access = access;
        self.put("after a change of access").await;
    }

    /// Records a time that is further from every write than the archive's resolution, or after an upload.
    async fn mark(&mut self, first_running: usize) {
        self.separate_writes(first_running).await;
        let mark = (Timestamp::now(), self.revision());
        self.current().marks.push(mark);
        self.separate_writes(first_running).await;
    }

    async fn separate_writes(&mut self, first_running: usize) {
        if first_running < self.archivers.len() {
            self.settle(first_running).await;
        } else {
            tokio::time::sleep(STALL).await;
        }
    }

    /// Without an archiver, the same writes fall into an outage.
    async fn stall(&mut self) {
        self.mark(0).await;
        self.archivers.iter().take(1).for_each(|archiver| archiver.signal(Signal::STOP));
        self.write().await;
        self.mark(1).await;
        self.write().await;
        self.settle(1).await;
        self.archivers.iter().take(1).for_each(|archiver| archiver.signal(Signal::CONT));
    }

    fn retention(&mut self) -> &'static str {
        ["--keep-last=1", "--keep-last=2", "--keep-within=24h"].choose(&mut self.random).unwrap()
    }

    async fn save(&mut self) -> String {
        let (line, before) =
            (format!("save --schedule=s {}", self.retention()), self.unrelated_backups().await);
        let saved = self.writer().ok(&format!("{line}{}", self.encryption)).await;
        assert_eq!(saved["encrypted"] == true, !self.encryption.is_empty());
        self.log.push(format!("  {line}: {saved}"));
        self.note_stored(saved["backup"]["history"].as_str().unwrap_or_default());
        let (name, after) = (saved["backup"]["name"].as_str().unwrap().to_owned(), self.store.names().await);
        assert!(after.contains(&name), "retention deleted the new backup");
        assert!(before.iter().all(|name| after.contains(name)), "retention deleted another cluster's backup");
        name
    }

    /// Returns the names of the backups that the running cluster's retention must not touch.
    async fn unrelated_backups(&self) -> Vec<String> {
        if self.records.iter().all(|record| record.stored.is_none()) {
            return Vec::new();
        }
        let own = self.lineage(self.records.len() - 1);
        let others = self.records.iter().enumerate().filter(|(index, _)| !own.contains(index));
        let others: Vec<_> = others.filter_map(|(_, record)| record.history.as_deref()).collect();
        let listing = self.store.ok("list").await;
        let backups = listing["backups"].as_array().unwrap().iter();
        let backups =
            backups.filter(|backup| backup["history"].as_str().is_some_and(|id| others.contains(&id)));
        backups.map(|backup| backup["name"].as_str().unwrap().to_owned()).collect()
    }

    fn lineage(&self, index: usize) -> BTreeSet<usize> {
        std::iter::successors(Some(index), |index| self.records[*index].parent).collect()
    }

    async fn save_with_wrong_clock(&mut self) {
        let (name, days) = (self.save().await, *[-400, -2, 2, 400].choose(&mut self.random).unwrap());
        self.store.shift_clock(&name, SignedDuration::from_hours(24 * days));
        self.has_wrong_clock = true;
    }

    async fn prune(&mut self) {
        let line = format!("prune --schedule=s {}", self.retention());
        let outcome = self.writer().run(&line).await;
        self.log.push(format!("  {line}: {outcome:?}"));
    }

    /// The archivers keep running, and meet the new cluster at the same address.
    async fn recreate(&mut self) {
        let mut member = self.member.take().unwrap();
        member.flags.retain(|flag| flag != "--kvorum-standby");
        self.switch_to(recreate(member).await, 1, None).await;
    }

    /// Goes back to any history of the cluster, as a restore in place does.
    async fn switch_to_restored(&mut self) {
        self.archivers.clear();
        let current = self.records.len() - 1;
        let lineage = self.lineage(current).into_iter();
        let sources: Vec<_> =
            lineage.filter_map(|index| Some((index, self.records[index].history.clone()?))).collect();
        let Some((index, history)) = sources.choose(&mut self.random) else { return };
        let bump = *["", "", " --bump-revision=0", " --bump-revision=1000"].choose(&mut self.random).unwrap();
        let (target, line) =
            (standby(self.store.ctx).await, format!("restore --replace --history={history}{bump}"));
        if let Ok((member, result)) = self.restore_into(target, &line, &[*index]).await {
            self.switch_to(member, result["revision"].as_i64().unwrap(), Some(current)).await;
            let revision = result["restoredRevision"].as_i64().unwrap();
            self.current().fork = Some(Fork { record: *index, revision, is_restore: true });
            if self.random.random_bool(0.7) {
                self.save().await;
            }
        }
    }

    /// A copy of the running cluster saves a backup to its store, and is removed from it again.
    async fn save_from_copy(&mut self) {
        let (index, Some(history)) = (self.records.len() - 1, self.current().history.clone()) else { return };
        let (target, line) = (standby(self.store.ctx).await, format!("restore --history={history}"));
        let (copy, _) = self.restore_into(target, &line, &[index]).await.unwrap();
        put_with(&root(&copy), "copy", 8).await;
        let saved = self.writer().at(&copy).ok(&format!("save{}", self.encryption)).await;
        if self.current().stored > Some(1) {
            self.store.fails("verify", Reason::AmbiguousHistory).await;
        }
        self.put("original").await;
        self.writer().ok(&format!("save --schedule=s{}", self.encryption)).await;
        self.note_stored(&history);
        self.store.fails("verify", Reason::AmbiguousHistory).await;
        self.store
            .ok(&format!(
                "delete-history {} --accept=OnlyHistory,ActiveHistory",
                saved["backup"]["history"].as_str().unwrap()
            ))
            .await;
    }

    fn delete_object(&mut self) {
        self.is_intact = false;
        if let Some(bucket) = &self.bucket {
            let objects = &mut bucket.s3.state().objects;
            let key = objects.keys().choose(&mut self.random).unwrap().clone();
            objects.remove(&key);
            return self.log.push(format!("  {key}"));
        }
        let files = all_files(&self.store.path(""));
        let file = files.choose(&mut self.random).unwrap();
        self.log.push(format!("  {}", file.display()));
        // An archiver may have replaced a heartbeat meanwhile.
        let _ = std::fs::remove_file(file);
    }

    /// Checks that a restore is refused, or gives what one of these clusters held at the reported revision.
    async fn restore(&mut self, line: &str, clusters: &[usize]) -> Result<(Member, Value), TransferError> {
        let target = self.start_target(line).await;
        self.restore_into(target, line, clusters).await
    }

    async fn restore_into(
        &mut self,
        target: Member,
        line: &str,
        clusters: &[usize],
    ) -> Result<(Member, Value), TransferError> {
        let mut outcome = self.store.at(&target).run(line).await;
        self.log.push(format!("  {line}: {outcome:?}"));
        let mut accepted = String::new();
        if let Outcome::Failed(refusal) = &outcome
            && refusal.reason == Reason::ConfirmationRequired
        {
            accepted.clone_from(&refusal.answers[0]);
            outcome = self.store.at(&target).run(&format!("{line} {accepted}")).await;
            self.log.push(format!("  {accepted}: {outcome:?}"));
            assert!(
                !matches!(&outcome, Outcome::Failed(error) if error.reason == Reason::ConfirmationRequired)
            );
        }
        let result = match outcome {
            Outcome::Succeeded(result) => result,
            Outcome::Failed(error) => return Err(error),
        };
        let (revision, state) = (result["restoredRevision"].as_i64().unwrap(), keys_as_root(&target).await);
        let matching: Vec<_> = clusters
            .iter()
            .filter(|index| self.records[**index].states.get(&revision) == Some(&state))
            .collect();
        assert!(!matching.is_empty(), "{line} gave a state that the cluster never had");
        if !self.is_intact {
            return Ok((target, result));
        }
        let access = self.read_access(&target).await;
        assert!(
            line != "restore" || !accepted.contains("LostAccessChanges"),
            "the latest point asked about users"
        );
        let has_newest_rules = |index: usize| {
            let newest = &self.records[index].stored_access;
            (access.is_enabled || !newest.is_enabled || accepted.contains("OpenAccess"))
                && (access.users == newest.users || accepted.contains("LostAccessChanges"))
        };
        let mut sources = matching.iter().flat_map(|index| self.sources_of_rules(**index));
        assert!(sources.any(has_newest_rules), "{line} gave {access:?} without asking");
        if !line.contains("--bump-revision") && !self.has_wrong_clock {
            let given_out = self.records.iter().filter_map(|record| record.states.keys().next_back()).max();
            assert!(result["revision"].as_i64() > given_out.copied(), "{line} repeats revisions");
        }
        Ok((target, result))
    }

    /// Returns the clusters whose users a restore of this one may get. That is its last replacement, unless another
    /// cluster in the store leaves a doubt about that.
    fn sources_of_rules(&self, index: usize) -> Vec<usize> {
        let stored = || (0..self.records.len()).filter(|other| self.records[*other].stored.is_some());
        let last = stored().rfind(|other| self.lineage(*other).contains(&index)).unwrap_or(index);
        let is_certain = stored().all(|other| self.lineage(last).contains(&other));
        if is_certain { vec![last] } else { vec![last, index] }
    }

    /// For the latest point of an intact store, the target has exactly the quota that `verify` states.
    async fn start_target(&self, restore: &str) -> Member {
        if self.is_intact
            && !restore.contains("--to-")
            && !restore.contains("--bump-revision")
            && let Outcome::Succeeded(verified) =
                self.store.run(&restore.replacen("restore", "verify", 1)).await
        {
            return standby_with_quota(self.store.ctx, verified["storeBytes"].as_u64().unwrap()).await;
        }
        standby(self.store.ctx).await
    }

    async fn restored_revision(&mut self, line: &str, clusters: &[usize]) -> Result<i64, Reason> {
        let restored = self.restore(line, clusters).await.map_err(|error| error.reason)?;
        Ok(restored.1["restoredRevision"].as_i64().unwrap())
    }

    async fn check(&mut self) {
        self.check_latest().await;
        // Each restore starts a server, so this checks the running cluster and one other.
        let current = self.records.len() - 1;
        for index in BTreeSet::from([self.random.random_range(0..current.max(1)), current]) {
            let Record { stored: Some(stored), history, .. } = &self.records[index] else { continue };
            let (stored, selector) = (*stored, history.as_ref().map(|id| format!(" --history={id}")));
            if let Some(selector) = &selector {
                let result = self.restored_revision(&format!("restore{selector}"), &[index]).await;
                assert!(!self.is_intact || result == Ok(stored), "the last point of cluster {index} is lost");
                self.check_without_key(selector, stored).await;
            }
            self.check_targets(index, &selector.unwrap_or_default()).await;
        }
    }

    /// A verification without the right key never claims more than it has checked.
    async fn check_without_key(&self, selector: &str, stored: i64) {
        if self.recipients.is_empty() || !self.is_intact {
            return;
        }
        let line = format!("verify{selector}");
        let verified = self.writer().ok(&line).await;
        assert!(
            verified["revision"] == stored && verified["ciphertextOnly"] == verified["encrypted"],
            "{verified}"
        );
        match self.writer().with_key("wrong").run(&line).await {
            Outcome::Succeeded(verified) => assert_eq!(verified["encrypted"], Value::Null),
            Outcome::Failed(error) => assert!(error.message.starts_with("cannot decrypt "), "{error}"),
        }
    }

    async fn check_latest(&mut self) {
        let stored: Vec<_> =
            (0..self.records.len()).filter(|index| self.records[*index].stored.is_some()).collect();
        let newest = *stored.last().unwrap();
        if !self.is_intact {
            // A store cannot show that its newest objects, or all of a history, are gone.
            let _ = self.restore("restore", &stored).await;
        } else if stored.iter().all(|index| self.lineage(newest).contains(index)) {
            assert_eq!(self.restored_revision("restore", &[newest]).await.ok(), self.records[newest].stored);
        } else if let Ok(revision) = self.restored_revision("restore", &stored).await {
            // Only a history without a write is no rival.
            let is_last =
                |old: &usize| stored.iter().all(|new| new == old || !self.lineage(*new).contains(old));
            let last = stored.iter().copied().filter(is_last).filter_map(|index| self.records[index].stored);
            let written: Vec<_> = last.filter(|stored| *stored > 1).collect();
            assert!(
                written == [revision] || (written.is_empty() && revision == 1),
                "it chose among {written:?}"
            );
        } else {
            self.store.fails("verify", Reason::AmbiguousHistory).await;
        }
    }

    async fn check_targets(&mut self, index: usize, selector: &str) {
        let listing = self.store.ok(&format!("list{selector}")).await;
        let listed = listing["windows"].as_array().unwrap();
        let windows: Vec<Window> =
            listed.iter().map(|window| serde_json::from_value(window.clone()).unwrap()).collect();
        let gaps = listed.iter().filter_map(|window| window["gaps"].as_array()).flatten();
        let gaps: Vec<Gap> = gaps.map(|gap| serde_json::from_value(gap.clone()).unwrap()).collect();

        let revisions: Vec<_> = self.records[index].states.keys().copied().collect();
        let revision = *revisions.choose(&mut self.random).unwrap();
        let result =
            self.restored_revision(&format!("restore --to-revision={revision}{selector}"), &[index]).await;
        let is_listed =
            windows.iter().any(|window| (window.start_revision..=window.end_revision).contains(&revision));
        assert!(result == Ok(revision) || (result.is_err() && !(is_listed && self.is_intact)));

        let marks: Vec<_> = self.records[index].marks.choose_multiple(&mut self.random, 3).copied().collect();
        for (time, revision) in marks {
            let result =
                self.restored_revision(&format!("restore --to-time={time}{selector}"), &[index]).await;
            let is_listed =
                windows.iter().any(|window| (window.start_time..=window.end_time).contains(&time))
                    && !gaps.iter().any(|gap| gap.start_time < time && time < gap.end_time);
            let must_succeed = is_listed && self.is_intact && !self.has_wrong_clock;
            assert!(
                result == Ok(revision) || (result.is_err() && !must_succeed),
                "{time} was revision {revision}"
            );
        }
    }
}
