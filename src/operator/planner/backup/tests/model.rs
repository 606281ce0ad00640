//! The Pods of a backup and of drills in the model checker of `job`. Each Pod is created before the status that names it
//! is written, so an operator crash leaves a Pod that the status does not know.

use std::collections::BTreeSet;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvorum_api::{KvorumBackup, KvorumBackupSchedule, KvorumCluster};
use kvorum_core::transfer::{DrillResult, Outcome, SaveResult};

use super::*;
use crate::backup::attempt::{self, ObservedBackup};
use crate::backup::drill::{ObservedDrill, RESTORE_VERIFIED};
use crate::backup::schedule::{self, ObservedSchedule};
use crate::job::tests::{Model, explore};

/// The data in the second store is damaged, so no drill passes there.
const STORES: [&str; 2] = ["s3://sound", "s3://damaged"];

#[derive(Clone, Copy, Debug)]
enum Event {
    Reconcile,
    Advance(usize),
    /// The operator dies after it has created a Pod.
    Crash,
    Evict(usize),
    Delete(usize),
    Rerun(usize),
    ExitWithoutResult(usize),
    LoseStatus,
    Wait,
    /// Another manifest is applied: one with the other store, or with other Pod settings.
    Edit,
}

#[derive(Clone)]
enum Resource {
    Backup(Box<KvorumBackup>),
    Schedule(Box<KvorumBackupSchedule>),
}

#[derive(Clone)]
struct World {
    resource: Resource,
    pods: Vec<Pod>,
    /// The index of the current settings, which is also the Pods' spec hash.
    version: usize,
    /// The settings under which a Pod has really succeeded.
    proven: BTreeSet<usize>,
    now: Timestamp,
}

impl World {
    fn new(resource: Resource) -> Self {
        Self { resource, pods: Vec::new(), version: 0, proven: BTreeSet::new(), now: at("10:30:00") }
    }

    /// Returns whether the resource has a result.
    fn reconcile(&mut self, publishes: bool) -> bool {
        let (hash, now, pods) = (self.version.to_string(), self.now, &self.pods);
        let desired_hash = Some(hash.as_str());
        let mut next = self.resource.clone();
        let (create, delete, result) = match &mut next {
            Resource::Backup(backup) => {
                let observed =
                    ObservedBackup { backup, pods, desired_hash, blocker: None, suspicion: None, now };
                let plan = attempt::plan(&observed);
                let result = condition::find(&plan.status.conditions, "Succeeded");
                let result = result.map_or("Unknown".to_owned(), |condition| condition.status.clone());
                assert!(!result.starts_with("True") || !self.proven.is_empty(), "nothing was stored");
                let create = plan.create_pod.then(|| attempt::pod_name(backup));
                backup.status = Some(plan.status);
                (create, plan.delete_pods, result)
            }
            Resource::Schedule(resource) => {
                resource.spec.store.url = Some(STORES[self.version].to_owned());
                let cluster: KvorumCluster = parse(json!({ "metadata": { "uid": "1" }, "spec": {} }));
                let status = json!({ "phase": "Succeeded", "completionTime": at("10:30:00"), "revision": 7 });
                let mut backup = KvorumBackup { status: parse(status), ..super::resource(json!({})) };
                backup.spec.store = resource.spec.store.clone();
                let plan = schedule::plan(&ObservedSchedule {
                    schedule: resource,
                    cluster: &ClusterState::Serving,
                    backups: &[backup],
                    rejection: None,
                    archiver: Default::default(),
                    drill: ObservedDrill { cluster: Some(&cluster), pods, desired_hash, rejection: None },
                    readers: Default::default(),
                    now,
                });
                let result = summary(&plan.status.conditions, RESTORE_VERIFIED);
                assert!(
                    !result.starts_with("True") || self.proven.contains(&self.version),
                    "another store's result"
                );
                resource.status = Some(plan.status);
                (plan.start_drill.map(|start| start.pod_name), plan.delete_pods, result)
            }
        };
        if let Some(name) = create.filter(|name| self.pods.iter().all(|pod| pod.name_any() != *name)) {
            let mut pod = pod(&name, json!({ "waiting": { "reason": "ContainerCreating" } }));
            pod.annotations_mut().insert(SPEC_HASH.to_owned(), hash);
            self.pods.push(pod);
        }
        if publishes {
            self.resource = next;
            for pod in self.pods.iter_mut().filter(|pod| delete.contains(&pod.name_any())) {
                pod.metadata.deletion_timestamp = Some(Time(at("10:30:00")));
            }
        }
        !result.starts_with("Unknown")
    }

    fn set_state(&mut self, at: usize, state: Value) {
        self.pods[at].status = pod("", state).status;
    }

    fn advance(&mut self, at: usize) {
        let version: usize = self.pods[at].annotations()[SPEC_HASH].parse().unwrap();
        match (pod_state(&self.pods[at]), &self.resource) {
            _ if self.pods[at].metadata.deletion_timestamp.is_some() => drop(self.pods.remove(at)),
            (JobState::Starting, _) => self.set_state(at, running()),
            (JobState::Running, Resource::Schedule(_)) if version == 1 => {
                self.set_state(at, failed("BackupCorrupt"))
            }
            (JobState::Running, resource) => {
                let result = match resource {
                    Resource::Backup(_) => json!(SaveResult::default()),
                    Resource::Schedule(_) => json!(DrillResult::default()),
                };
                self.set_state(at, exited(0, json!(Outcome::Succeeded(result))));
                self.proven.insert(version);
            }
            _ => {}
        }
    }
}

impl Model for World {
    type Event = Event;

    fn events(&self) -> (Vec<Event>, Vec<Event>) {
        let mut faults = vec![Event::Crash, Event::LoseStatus, Event::Wait, Event::Edit];
        for (at, pod) in self.pods.iter().enumerate() {
            faults.extend(match pod_state(pod) {
                JobState::Starting => vec![Event::Delete(at), Event::ExitWithoutResult(at)],
                JobState::Running => vec![Event::Delete(at), Event::Evict(at)],
                JobState::Succeeded(_) => vec![Event::Delete(at), Event::Rerun(at)],
                _ => Vec::new(),
            });
        }
        (std::iter::once(Event::Reconcile).chain((0..self.pods.len()).map(Event::Advance)).collect(), faults)
    }

    fn apply(&mut self, event: Event) {
        match (event, &mut self.resource) {
            (Event::Reconcile, _) => drop(self.reconcile(true)),
            (Event::Crash, _) => drop(self.reconcile(false)),
            (Event::Advance(at), _) => self.advance(at),
            (Event::Evict(at), _) => self.set_state(at, exited(137, "")),
            (Event::Delete(at), _) => {
                self.pods[at].metadata.deletion_timestamp = Some(Time(super::at("10:30:00")))
            }
            (Event::Rerun(at), _) => self.set_state(at, running()),
            (Event::ExitWithoutResult(at), _) => self.set_state(at, exited(0, "")),
            (Event::LoseStatus, Resource::Backup(backup)) => backup.status = None,
            (Event::LoseStatus, Resource::Schedule(schedule)) => schedule.status = None,
            (Event::Wait, _) => self.now += SignedDuration::from_mins(11),
            (Event::Edit, _) => self.version = 1 - self.version,
        }
    }

    fn key(&self) -> String {
        let status = match &self.resource {
            Resource::Backup(backup) => json!(backup.status),
            Resource::Schedule(schedule) => json!(schedule.status),
        };
        json!([status, self.pods, self.version, self.proven, self.now]).to_string()
    }

    fn settle(mut self) {
        let has_result = (0..30).any(|_| {
            (0..self.pods.len()).rev().for_each(|at| self.advance(at));
            self.now += SignedDuration::from_secs(10);
            self.reconcile(true)
        });
        assert!(has_result, "it never has a result");
    }
}

#[test]
fn a_backup_succeeds_only_if_one_of_its_pods_has_stored_it() {
    assert!(explore(World::new(Resource::Backup(Box::new(resource(json!({}))))), 3) > 500);
}

#[test]
fn a_drill_passes_only_for_the_store_that_it_has_read() {
    let spec = json!({ "schedule": "@yearly", "drill": { "schedule": "@yearly", "timeoutSeconds": 600 } });
    assert!(explore(World::new(Resource::Schedule(Box::new(resource(spec)))), 3) > 500);
}
