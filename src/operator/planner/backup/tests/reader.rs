//! The life of the Pods that read a store for the plugin.

use kube::ResourceExt;
use kvorum_api::{KvorumBackupSchedule, ReaderStatus};

use super::*;
use crate::backup::reader::{ObservedReaders, ReaderStart, annotation};
use crate::backup::schedule::{ObservedSchedule, plan};

struct Fixture {
    schedule: KvorumBackupSchedule,
    pods: Vec<Pod>,
    started: Vec<ReaderStart>,
    rejection: Option<Cause>,
}

impl Fixture {
    /// Has the request `a`.
    fn new() -> Self {
        let schedule = resource(json!({ "schedule": "@daily", "suspend": true }));
        let mut db = Self { schedule, pods: Vec::new(), started: Vec::new(), rejection: None };
        db.request("a", "");
        db
    }

    fn request(&mut self, id: &str, secret: &str) {
        self.schedule.annotations_mut().insert(annotation(id), secret.to_owned());
    }

    /// Applies plans until they settle. New Pods wait for their image.
    fn step(&mut self, time: &str) -> Vec<ReaderStatus> {
        for _ in 0..3 {
            let rejections = self.rejection.iter().map(|cause| ("a".to_owned(), cause.clone())).collect();
            let plan = plan(&ObservedSchedule {
                schedule: &self.schedule,
                cluster: &ClusterState::Serving,
                backups: &[],
                rejection: None,
                archiver: Default::default(),
                drill: Default::default(),
                readers: ObservedReaders { pods: &self.pods, rejections },
                now: at(time),
            });
            self.schedule.status = parse(json!(plan.status));
            self.schedule.annotations_mut().retain(|key, _| !plan.remove_annotations.contains(key));
            self.pods.retain(|pod| !plan.delete_pods.contains(&pod.name_any()));
            self.pods.extend(plan.start_readers.iter().map(|start| pod(&start.pod_name, image_missing())));
            self.started.extend(plan.start_readers);
        }
        self.schedule.status.clone().unwrap().readers
    }

    fn set_state(&mut self, state: Value) {
        self.pods[0].status = pod("", state).status;
    }

    fn failure(&mut self, time: &str) -> String {
        self.step(time).pop().unwrap().failure.unwrap().reason
    }

    fn assert_clean(&mut self, time: &str) {
        assert_eq!(self.step(time), []);
        assert!(self.pods.is_empty() && self.schedule.annotations().is_empty() && self.started.len() <= 1);
    }
}

#[test]
fn nothing_is_left_after_a_connection_or_a_withdrawn_request() {
    for is_withdrawn in [false, true] {
        let mut db = Fixture::new();
        assert!(db.step("10:30:00")[0].waiting_on.as_ref().unwrap().contains("cannot pull"));
        db.set_state(running());
        assert!(db.step("12:00:00")[0].running);
        match is_withdrawn {
            true => db.schedule.annotations_mut().clear(),
            false => db.set_state(exited(0, "")),
        }
        db.assert_clean("12:00:01");
    }
}

#[test]
fn a_failure_is_shown_for_a_while_and_is_not_retried() {
    for (state, time, reason) in [
        (Some(image_missing()), "10:35:00", "TimedOut"),
        (Some(running()), "16:30:00", "TimedOut"),
        (Some(failed("StoreNotFound")), "10:30:01", "StoreNotFound"),
        (None, "10:30:01", "Interrupted"),
    ] {
        let mut db = Fixture::new();
        db.step("10:30:00");
        match state {
            Some(state) => db.set_state(state),
            None => db.pods.clear(),
        }
        assert_eq!(db.failure(time), reason);
        assert!(db.pods.is_empty());
        db.assert_clean("17:00:00");
    }
    let mut db = Fixture { rejection: Some(Cause::new("SecretNotFound", "")), ..Fixture::new() };
    assert_eq!(db.failure("10:30:00"), "SecretNotFound");
    db.assert_clean("10:30:30");
}

#[test]
fn a_lost_status_starts_no_second_pod() {
    let mut db = Fixture::new();
    db.step("10:30:00");
    db.schedule.status = None;
    assert_eq!((db.step("10:30:01").len(), db.started.len()), (1, 1));
}

#[test]
fn requests_are_checked_and_limited() {
    let mut db = Fixture::new();
    encrypt(&mut db.schedule.spec.store, &["recipient"]);
    db.request("Not_a_name", "");
    db.request("b", "other-key");
    db.request("c", "../pods");
    assert_eq!(db.failure("10:30:00"), "InvalidArgument");
    let secrets: Vec<_> = db.started.iter().map(|start| start.identity_secret.as_deref()).collect();
    assert_eq!(secrets, [Some("key"), Some("other-key")]);
    for id in ["d", "e", "f"] {
        db.request(id, "");
    }
    assert_eq!((db.failure("10:30:01").as_str(), db.pods.len()), ("TooManyReaders", 4));
}
