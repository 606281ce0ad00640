//! Withholds each kind of object from the commands of the backup model, and compares them with a sound store.
//!
//! A verification must give the same point and rules, or fail because of the store. A deletion must be one that a sound
//! store allows. A save must succeed, and its retention must shorten the window of no backup that it keeps.

use std::collections::BTreeSet;

use kvorum_core::transfer::{FailureReason as Reason, Outcome};
use kvorum_testkit::context::kvorum_test;
use rand::Rng;
use rand::seq::IndexedRandom;
use serde_json::Value;

use super::super::fixture::Store;
use super::super::scripted_s3::Fault;
use super::bucket::{Bucket, RESTRICTED_KEY};
use super::{LIMIT, Model, seeds};

/// The start and the end of the keys of each kind of object.
const KINDS: [(&str, &str); 8] = [
    ("db/backups/", "/manifest.json"),
    ("db/backups/", "b.zst"),
    ("db/archive/", "/chain.json"),
    ("db/archive/", ".zst"),
    ("db/histories/", ".role.json"),
    ("db/histories/", "inferred.json"),
    ("db/rules/", ".zst"),
    ("db/policy/", "require-encryption"),
];

/// The first counts as transient, but unlike a 503 it is not repeated for a whole timeout.
const FAULTS: [Fault; 3] = [
    Fault::Error(409, "OperationAborted", ""),
    Fault::Error(403, "AccessDenied", ""),
    Fault::Error(403, "InvalidObjectState", ""),
];

#[test]
fn no_withheld_object_changes_a_decision() {
    // The schedules of these seeds use a bucket.
    for seed in seeds().filter(|seed| seed % 3 == 2) {
        // This one allows deletes.
        let seed = if seed % 24 < 12 { seed + 12 } else { seed };
        kvorum_test(2 * LIMIT, async |ctx| {
            let mut model = Model::start(ctx, ctx.use_seed(seed)).await;
            model.write().await;
            model.save().await;
            model.switch_to_restored().await;
            model.start_archiver();
            model.settle(0).await;
            for (kind, fault) in KINDS.into_iter().flat_map(|kind| FAULTS.map(|fault| (kind, fault))) {
                if model.random.random_bool(0.2) {
                    model.change_access().await;
                }
                model.withhold(kind, fault).await;
            }
            model.check().await;
        });
    }
}

fn restricted<'a>(store: &Store<'a>) -> Store<'a> {
    store.with_variable("AWS_ACCESS_KEY_ID", RESTRICTED_KEY)
}

/// Returns each backup from which the archive restores later revisions, with the last of them.
fn replayable(listing: &Value) -> Vec<(&Value, i64)> {
    let number = |value: &Value| value.as_i64().unwrap();
    let backups = listing["backups"].as_array().unwrap().iter().filter(|backup| backup["schedule"] == "s");
    let reach = |backup: &Value| {
        let revision = number(&backup["revision"]);
        let windows = listing["windows"].as_array().unwrap().iter();
        let own = windows.filter(|window| window["history"] == backup["history"]);
        let own = own.filter(|window| number(&window["startRevision"]) <= revision);
        own.map(|window| number(&window["endRevision"])).filter(|end| *end > revision).max()
    };
    backups.filter_map(|backup| Some((&backup["name"], reach(backup)?))).collect()
}

impl Model<'_> {
    pub(super) async fn withhold_any(&mut self) {
        let kind = *KINDS.choose(&mut self.random).unwrap();
        let fault = *FAULTS.choose(&mut self.random).unwrap();
        self.withhold(kind, fault).await;
    }

    fn bucket(&self) -> &Bucket {
        self.bucket.as_ref().unwrap()
    }

    async fn withhold(&mut self, (start, end): (&str, &str), fault: Fault) {
        let newest = self.add_every_kind().await;
        // A running archiver would change the store between the two answers.
        let archivers = std::mem::take(&mut self.archivers).len();
        let all = Vec::from_iter(self.bucket().s3.state().objects.keys().cloned());
        let of_kind =
            all.iter().filter(|key| key.starts_with(start) && key.trim_end_matches(".age").ends_with(end));
        let share = *[0.5, 1.0].choose(&mut self.random).unwrap();
        let mut keys: BTreeSet<_> = of_kind.filter(|_| self.random.random_bool(share)).cloned().collect();
        // The mark is missing, and a writer must not take the refusal for it.
        if start == "db/policy/" && !matches!(fault, Fault::Error(409, ..)) {
            keys.insert(format!("{start}{end}"));
        }
        self.log.push(format!("  {fault:?} for {keys:?}"));
        self.bucket().withhold(keys.clone(), fault);
        self.compare_readers().await;

        // If no manifest of a cluster is served, nothing shows a save that the cluster was once rolled back.
        if self.records.iter().any(|record| record.fork.is_some_and(|fork| !fork.is_restore)) {
            keys.remove(&format!("db/backups/{newest}/manifest.json"));
            self.bucket().withhold(keys, fault);
        }
        self.save_with_retention().await;
        self.bucket().withhold(BTreeSet::new(), fault);
        (0..archivers).for_each(|_| self.start_archiver());
        self.settle(0).await;
    }

    /// Adds a backup between two writes, and documents that change no decision. Returns the backup's name.
    async fn add_every_kind(&mut self) -> String {
        self.write().await;
        let saved = self.writer().ok(&format!("save --schedule=s{}", self.encryption)).await;
        let history = saved["backup"]["history"].as_str().unwrap();
        self.note_stored(history);
        if !self.archivers.is_empty() {
            self.put("k0").await;
            self.settle(0).await;
        }
        if self.current().fork.is_some_and(|fork| fork.is_restore) {
            self.store.run(&format!("declare {history} --replace")).await;
        }
        let assignments = r#"{"formatVersion":1,"rank":0,"histories":{}}"#;
        self.bucket().s3.state().objects.insert("db/histories/inferred.json".into(), assignments.into());
        saved["backup"]["name"].as_str().unwrap().to_owned()
    }

    async fn compare_readers(&mut self) {
        let name = self.store.names().await.choose(&mut self.random).unwrap().clone();
        let decision = |result: &Value| {
            let fields = [&result["backup"]["history"], &result["revision"], &result["access"]["accept"]];
            (fields.map(Value::clone), result["question"].is_null())
        };
        for line in ["verify".to_owned(), format!("verify {name}"), format!("delete {name} --dry-run")] {
            let sound = self.store.run(&line).await;
            let found = restricted(&self.store).run(&line).await;
            self.log.push(format!("  {line}: {found:?}\n  with a sound store: {sound:?}"));
            match (found, sound) {
                // A withheld snapshot with newer rules leads to a question.
                (Outcome::Succeeded(found), _) if !found["question"].is_null() => {}
                (Outcome::Succeeded(found), Outcome::Succeeded(sound)) => {
                    assert_eq!(decision(&found), decision(&sound));
                }
                (Outcome::Succeeded(_), Outcome::Failed(_)) => assert!(!self.is_intact, "{line} succeeded"),
                (Outcome::Failed(error), Outcome::Succeeded(_)) => {
                    use Reason::{StoreAccessDenied, StoreRejected, StoreUnavailable};
                    let blames_store =
                        matches!(error.reason, StoreAccessDenied | StoreRejected | StoreUnavailable);
                    assert!(blames_store || error.message.contains("the store withholds"), "{error}");
                }
                (Outcome::Failed(_), Outcome::Failed(_)) => {}
            }
        }
    }

    async fn save_with_retention(&mut self) {
        let before = self.store.ok("list").await;
        let line =
            format!("save --schedule=s --keep-last={}{}", self.random.random_range(2..5), self.encryption);
        let saved = restricted(&self.writer()).ok(&line).await;
        self.log.push(format!("  {line}: {saved}"));
        self.note_stored(saved["backup"]["history"].as_str().unwrap());
        let after = self.store.ok("list").await;
        let is_kept =
            |name: &Value| after["backups"].as_array().unwrap().iter().any(|backup| backup["name"] == *name);
        let left = replayable(&after);
        for window in replayable(&before).into_iter().filter(|(name, _)| is_kept(name)) {
            assert!(left.contains(&window), "retention deleted the archive after {window:?}");
        }
    }
}
