//! Steps through restores in place one reconcile at a time.

use kvorum_api::{ConditionStatus, ConditionType, KvorumClusterStatus};
use kvorum_core::transfer::Outcome;

use super::*;
use crate::effective::EffectiveSpec;
use crate::helper::{Failure, HelperReason};
use crate::import::{Admission, Job, JobState, Standby};
use crate::names::MemberName;
use crate::observed::{PodState, Response, VolumeAnnotations};
use crate::report::tests::look;
use crate::report::{Outcome as Planned, Transfers, report_with_transfers};
use crate::step::Step;
use kvorum_core::types::ClusterId;

struct Cluster(Observed);

impl Cluster {
    /// A healthy cluster whose spec requests a restore.
    fn requested() -> Self {
        let mut cluster = Self(look(&[]));
        cluster.0.import.jobs = Some(Jobs::new());
        cluster.0.import.admission = Some(Admission::default());
        cluster.reconcile();
        cluster.0.spec.recovery.restore =
            serde_json::from_value(json!({ "schedule": { "name": "daily" } })).unwrap();
        cluster.reconcile();
        cluster
    }

    fn verifying() -> Self {
        let mut cluster = Self::requested();
        cluster.confirm();
        cluster.reconcile();
        cluster.reconcile();
        assert_eq!(cluster.jobs().keys().collect::<Vec<_>>(), [&JobKind::Verify]);
        cluster
    }

    fn stopping() -> Self {
        let mut cluster = Self::verifying();
        let verified = json!({ "revision": 40, "storeBytes": 1, "backup": { "history": "a1" } });
        cluster.finish(JobKind::Verify, JobState::Succeeded(json!(Outcome::Succeeded(verified)).to_string()));
        assert_eq!(cluster.reconcile(), Step::Nothing, "the phase is published first");
        assert!(matches!(cluster.reconcile(), Step::Hibernate { members, .. } if members.len() == 3));
        cluster.0.clear_responses();
        cluster.0.pods_mut().for_each(|(_, pod)| pod.state = PodState::Stopping);
        cluster
    }

    /// The new members db-3 to db-5 run in standby, and the restore job has started.
    fn restoring() -> Self {
        let mut cluster = Self::stopping();
        cluster.0.clear_pods();
        cluster.reconcile();
        let Step::Form { initial_members, .. } = cluster.reconcile() else { panic!("no bootstrap") };
        let template = look(&[]);
        for (start, (old, pod)) in initial_members.iter().zip(template.pods()) {
            let mut status = template.member(old).running().unwrap().clone();
            status.cluster = ClusterId(0xc2);
            for (listed, start) in status.list.as_mut().unwrap().members.iter_mut().zip(&initial_members) {
                listed.name = start.member.to_string();
                listed.peer_urls = vec![template.addressing.peer_url(&start.member)];
            }
            let annotations =
                VolumeAnnotations { cluster_id: Some(status.cluster), ..start.annotations.clone() };
            let name = &start.member;
            cluster.0.set_volume(name.clone(), crate::Volume::usable(Some(annotations)));
            cluster
                .0
                .set_pod(name.clone(), crate::MemberPod { settings: start.settings.clone(), ..pod.clone() });
            cluster.0.set_response(name.clone(), Response::Running(status));
        }
        cluster.0.import.standby = Some(Standby { phase: StandbyPhase::Loading, revision: 0 });
        cluster.reconcile();
        assert_eq!(cluster.0.last_status.cluster_id.as_deref(), Some("c2"));
        assert_eq!(cluster.jobs().keys().collect::<Vec<_>>(), [&JobKind::Restore]);
        cluster
    }

    /// Publishes the status, performs the jobs' actions and returns the step.
    fn reconcile(&mut self) -> Step {
        let observed = self.0.clone();
        let effective = EffectiveSpec::of(&observed);
        let plan = crate::plan(&effective, &observed, &[]);
        let transfers = Transfers::decide(&observed);
        let outcome = Planned::Planned { effective: &effective, plan: &plan, failed: None, refused: false };
        self.0.last_status = report_with_transfers(&observed, outcome, &transfers).status;
        self.0.now += SignedDuration::from_secs(1);
        let since = self.0.now;
        for action in transfers.actions(&observed) {
            match action {
                Action::Start(JobRequest { kind, key, .. }) => {
                    self.jobs().insert(kind, Job { key, state: JobState::Running, since, address: None })
                }
                Action::Remove(kind) => self.jobs().remove(&kind),
            };
        }
        plan.step
    }

    fn jobs(&mut self) -> &mut Jobs {
        self.0.import.jobs.as_mut().unwrap()
    }

    fn finish(&mut self, kind: JobKind, state: JobState) {
        self.jobs().get_mut(&kind).unwrap().state = state;
    }

    fn fail_load(&mut self, message: &str) {
        let failure = Failure { reason: HelperReason::PodFailed, message: message.into() };
        self.finish(JobKind::Restore, JobState::Failed(failure));
    }

    fn request(&mut self) -> &mut InPlaceRestore {
        self.0.spec.recovery.restore.as_mut().unwrap()
    }

    fn confirm(&mut self) {
        self.request().confirm = Some(self.status().confirmation.unwrap());
    }

    fn status(&self) -> InPlaceRestoreStatus {
        self.0.last_status.in_place_restore.clone().unwrap_or_default()
    }

    fn result(&self) -> InPlaceResult {
        self.status().last.unwrap().result
    }

    fn ready(&self) -> (ConditionStatus, ConditionReason) {
        let ready =
            crate::condition::Conditions(&self.0.last_status.conditions).get(ConditionType::Ready).unwrap();
        (ready.status, ready.reason)
    }

    #[track_caller]
    fn assert_idle(&mut self) {
        for _ in 0..3 {
            assert_eq!((self.reconcile(), self.status().current), (Step::Nothing, None));
        }
        assert!(self.jobs().is_empty());
    }

    /// Performs the steps that delete the new members, up to the start of the first old one.
    #[track_caller]
    fn assert_returns_to_old_volumes(&mut self) {
        let started = (0..20).find_map(|_| match self.reconcile() {
            Step::Stop { member, .. } => {
                self.0.member_mut(&member).status = Default::default();
                self.0.import.standby = None;
                self.0.member_mut(&member).pod.take().and(None)
            }
            Step::ReleaseVolume { member, .. } => self.0.member_mut(&member).volume.take().and(None),
            Step::Start(start) => Some(start.member.ordinal()),
            step => Some(u32::MAX).filter(|_| step != Step::Nothing),
        });
        assert_eq!(started, Some(0));
        assert!(self.0.volumes().eq(look(&[]).volumes()));
        assert_eq!(self.0.last_status.cluster_id.as_deref(), Some("c1"));
    }
}

#[test]
fn nothing_happens_without_the_offered_confirmation() {
    let mut cluster = Cluster::requested();
    cluster.assert_idle();
    assert_eq!(cluster.0.last_status.pending_changes[0].field, "spec.recovery.restore");
    cluster.request().confirm = Some("yes".to_owned());
    cluster.assert_idle();
    cluster.confirm();
    cluster.request().to_revision = Some(7);
    cluster.assert_idle();
}

#[test]
fn a_bad_backup_stops_no_member_and_uses_up_the_confirmation() {
    let mut cluster = Cluster::verifying();
    assert_eq!(cluster.ready(), (ConditionStatus::False, ConditionReason::VerifyingBackup));
    cluster.finish(
        JobKind::Verify,
        JobState::Failed(Failure { reason: HelperReason::PodFailed, message: "damaged".into() }),
    );
    cluster.assert_idle();
    assert_eq!(cluster.result(), InPlaceResult::Refused);
    assert_eq!(cluster.ready().0, ConditionStatus::True);
    assert!(
        cluster.0.last_status.conditions.iter().any(|found| found.reason == ConditionReason::RestoreRefused)
    );
}

#[test]
fn a_question_of_the_verification_stops_no_member() {
    let mut cluster = Cluster::verifying();
    let verified =
        json!({ "revision": 40, "storeBytes": 1, "question": "rules are lost, or add --accept=OpenAccess" });
    cluster.finish(JobKind::Verify, JobState::Succeeded(json!(Outcome::Succeeded(verified)).to_string()));
    cluster.assert_idle();
    let last = cluster.status().last.unwrap();
    assert_eq!(last.result, InPlaceResult::Refused);
    assert!(
        last.message.contains(r#"set spec.recovery.restore.accept to ["OpenAccess"]"#),
        "{}",
        last.message
    );
}

#[test]
fn a_verification_that_a_withheld_object_stops_names_the_field() {
    let mut cluster = Cluster::verifying();
    let message = "the store withholds a manifest, or add --accept=WithheldObjects".into();
    cluster.finish(JobKind::Verify, JobState::Failed(Failure { reason: HelperReason::PodFailed, message }));
    cluster.assert_idle();
    let last = cluster.status().last.unwrap();
    assert_eq!(import::accept::asked_risks(&last.message).to_string(), "WithheldObjects");
}

#[test]
fn a_restore_in_place_succeeds_the_cluster_id_that_it_replaces() {
    let old = look(&[]).cluster_id().unwrap();
    let cluster = Cluster::restoring();
    let succeeded = crate::import::role::replaced_identities(&cluster.0.clone()).unwrap();
    assert!(succeeded.ends_with(&format!("/{},{old}", cluster.0.cluster.name)), "{succeeded}");
}

#[test]
fn a_copy_does_not_succeed_the_cluster_id_of_its_original() {
    let mut cluster = Cluster::restoring();
    let (_, volume) = cluster.0.volumes_mut().next().unwrap();
    volume.annotations.as_mut().unwrap().origin = Some("original/db".to_owned());
    let succeeded = crate::import::role::replaced_identities(&cluster.0.clone());
    assert_eq!(succeeded.as_deref(), Some("prod/db"));
}

#[test]
fn a_confirmation_does_not_wait_for_a_paused_cluster_or_a_stuck_job() {
    let mut paused = Cluster::requested();
    paused.0.spec.paused = true;
    paused.confirm();
    paused.assert_idle();
    paused.0.spec.paused = false;
    paused.assert_idle();

    let mut stuck = Cluster::verifying();
    stuck.finish(JobKind::Verify, JobState::Starting);
    stuck.0.now += START_TIMEOUT;
    stuck.assert_idle();
    assert_eq!([paused.result(), stuck.result()], [InPlaceResult::Refused; 2]);
}

#[test]
fn new_members_start_only_after_all_old_pods_are_gone() {
    let mut cluster = Cluster::stopping();
    cluster.0.members.values_mut().take(2).for_each(|member| member.pod = None);
    cluster.reconcile();
    cluster.0.now += SignedDuration::from_mins(10);
    assert_eq!([cluster.reconcile(), cluster.reconcile()], [Step::Nothing, Step::Nothing]);
    assert!(
        cluster
            .0
            .last_status
            .manual_action
            .as_ref()
            .unwrap()
            .contains("make sure that db-2 cannot run again")
    );
}

#[test]
fn old_volumes_are_retired_only_after_the_restore_and_the_confirmation_never_matches_again() {
    let mut cluster = Cluster::restoring();
    let old_annotations = |cluster: &Cluster| {
        let observed = cluster.0.clone();
        crate::owned_resources(&EffectiveSpec::of(&observed), &observed)
            .volume_annotations
            .remove(&MemberName::new("db", 0))
    };
    assert_eq!((old_annotations(&cluster), cluster.ready().0), (None, ConditionStatus::False));
    cluster.0.import.standby = Some(Standby { phase: StandbyPhase::Promoted, revision: 40 });
    cluster.finish(JobKind::Restore, JobState::Succeeded(String::new()));
    cluster.reconcile();
    cluster.assert_idle();
    assert_eq!((cluster.result(), cluster.ready().0), (InPlaceResult::Succeeded, ConditionStatus::True));
    assert!(
        old_annotations(&cluster)
            .is_some_and(|annotations| annotations.retired && annotations.quarantined.is_some())
    );
    assert_eq!(cluster.status().confirmation, None);

    cluster.0.members.retain(|name, _| name.ordinal() >= 3);
    cluster.0.last_status = KvorumClusterStatus::default();
    for _ in 0..3 {
        cluster.reconcile();
        assert_eq!(cluster.status().current, None);
    }
}

#[test]
fn the_new_volumes_keep_the_restore_point_of_the_old_ones() {
    let mut cluster = Cluster::stopping();
    let point = Some("toRevision=7".to_owned());
    cluster
        .0
        .volumes_mut()
        .flat_map(|(_, volume)| &mut volume.annotations)
        .for_each(|annotations| annotations.restore.point = point.clone());
    cluster.0.clear_pods();
    cluster.reconcile();
    let Step::Form { initial_members, .. } = cluster.reconcile() else { panic!("no bootstrap") };
    assert_eq!(
        initial_members[0].annotations.restore,
        crate::observed::RestoreRecord { point, is_pending: true }
    );
}

#[test]
fn a_cancellation_returns_to_the_old_volumes() {
    let mut cluster = Cluster::restoring();
    cluster.0.spec.recovery.restore = None;
    cluster.assert_returns_to_old_volumes();
    assert_eq!(cluster.result(), InPlaceResult::Canceled);
}

#[test]
fn the_old_members_return_if_only_the_load_finds_a_risk() {
    let mut cluster = Cluster::restoring();
    cluster.fail_load("users changed, or add --accept=LostAccessChanges");
    cluster.assert_returns_to_old_volumes();
    let last = cluster.status().last.unwrap();
    assert_eq!(last.result, InPlaceResult::Refused);
    assert_eq!(import::accept::asked_risks(&last.message).to_string(), "LostAccessChanges");
    assert!(last.message.ends_with("Then confirm again"), "{}", last.message);

    cluster.request().accept = vec!["LostAccessChanges".into()];
    cluster.reconcile();
    cluster.confirm();
    cluster.reconcile();
    assert_eq!(cluster.status().current.unwrap().phase, InPlacePhase::Verifying);
}

#[test]
fn the_load_is_retried_after_another_failure_or_an_accepted_risk() {
    for (message, accept) in [
        ("the store is unavailable", Vec::new()),
        ("users changed, or add --accept=LostAccessChanges", vec!["LostAccessChanges".into()]),
    ] {
        let mut cluster = Cluster::restoring();
        cluster.fail_load(message);
        cluster.request().accept = accept;
        for _ in 0..10 {
            assert_eq!(cluster.reconcile(), Step::Nothing);
        }
        assert_eq!(cluster.jobs()[&JobKind::Restore].state, JobState::Running, "{message}");
    }
}

#[test]
fn a_cancellation_never_discards_members_that_may_have_served() {
    for standby in [None, Some(Standby { phase: StandbyPhase::Promoted, revision: 40 })] {
        let mut cluster = Cluster::restoring();
        cluster.0.spec.recovery.restore = None;
        cluster.0.import.standby = standby;
        cluster.jobs().clear();
        for _ in 0..5 {
            assert_eq!(cluster.reconcile(), Step::Nothing);
            assert!(cluster.status().current.is_none_or(|current| current.phase == InPlacePhase::Restoring));
        }
    }
}

#[test]
fn the_new_revision_exceeds_the_old_one_even_if_the_store_is_far_behind() {
    let mut cluster = Cluster::restoring();
    cluster.0.last_status.revision_floor = Some(3_000_000_000);
    cluster.jobs().clear();
    let args = (0..5).find_map(|_| {
        cluster.0.now += SignedDuration::from_secs(60);
        let observed = cluster.0.clone();
        let actions = Transfers::decide(&observed).actions(&observed);
        cluster.reconcile();
        actions.into_iter().find_map(|action| match action {
            Action::Start(request) => Some(request.args),
            Action::Remove(_) => None,
        })
    });
    assert!(args.unwrap().contains(&"--above-revision=3000000000".to_owned()));
}

#[test]
fn lower_revisions_need_their_own_confirmation_and_feature_level() {
    let mut cluster = Cluster::requested();
    cluster.confirm();
    cluster.request().lower_revisions = true;
    cluster.reconcile();
    assert_eq!(cluster.status().current, None);
    assert!(json!(cluster.0.last_status).to_string().contains("fencing tokens fall"));
    cluster.0.clear_responses();
    for (level, is_blocked) in [(3, true), (4, false)] {
        cluster.0.last_status.feature_level = Some(level);
        assert_eq!(blocker(&cluster.0).is_some(), is_blocked);
    }

    let mut cluster = Cluster::restoring();
    cluster.request().lower_revisions = true;
    cluster.reconcile();
    assert!(!cluster.0.may_lower_revisions());
}

#[test]
fn a_lost_status_during_the_restore_starts_neither_cluster() {
    for are_running in [true, false] {
        let mut cluster = Cluster::restoring();
        cluster.0.last_status = KvorumClusterStatus::default();
        if !are_running {
            cluster.0.clear_pods();
            cluster.0.clear_responses();
        }
        assert_eq!([(); 3].map(|()| cluster.reconcile()), [Step::Nothing, Step::Nothing, Step::Nothing]);
        assert_eq!((cluster.ready().0, &cluster.0.last_status.cluster_id), (ConditionStatus::False, &None));
        assert!(cluster.0.last_status.manual_action.as_ref().unwrap().contains("delete the PVCs"));
    }
}

#[test]
fn no_member_stops_if_the_new_ones_could_not_start_or_hold_the_data() {
    let verified = |bytes: Option<u64>| {
        JobState::Succeeded(json!({ "succeeded": { "revision": 40, "storeBytes": bytes } }).to_string())
    };
    for (rejection, bytes, expected) in [
        (Some("no quota"), Some(1), "no quota"),
        (None, Some(3 << 20), "needs 4 MiB"),
        (None, None, "update spec.image"),
    ] {
        let mut cluster = Cluster::verifying();
        let rejection = rejection.map(str::to_owned);
        cluster.0.import.admission = Some(Admission { rejection, quota_bytes: Some(2 << 20) });
        cluster.finish(JobKind::Verify, verified(bytes));
        cluster.assert_idle();
        assert!(cluster.status().last.unwrap().message.contains(expected));
    }
}

#[test]
fn the_old_members_return_if_the_new_ones_never_start() {
    let mut cluster = Cluster::stopping();
    cluster.0.clear_pods();
    cluster.reconcile();
    assert!(matches!(cluster.reconcile(), Step::Form { .. }));
    cluster.0.now += BOOTSTRAP_TIMEOUT;
    let restarts =
        (0..5).any(|_| matches!(cluster.reconcile(), Step::Start(start) if start.member.ordinal() == 0));
    assert!(restarts && cluster.result() == InPlaceResult::Refused);
}

#[test]
fn an_older_request_in_the_spec_neither_cancels_nor_redirects_the_restore() {
    let mut cluster = Cluster::restoring();
    let job = cluster.jobs().clone();
    *cluster.request() =
        serde_json::from_value(json!({ "backup": { "name": "b" }, "confirm": "old" })).unwrap();
    assert_eq!([cluster.reconcile(), cluster.reconcile()], [Step::Nothing, Step::Nothing]);
    assert_eq!(
        (cluster.jobs().clone(), cluster.status().current.unwrap().phase),
        (job, InPlacePhase::Restoring)
    );
}

#[test]
fn the_load_keeps_the_verified_history_until_other_data_is_selected() {
    let selection = |cluster: &mut Cluster| {
        cluster.jobs().clear();
        let observed = cluster.0.clone();
        let mut actions = Transfers::decide(&observed).actions(&observed).into_iter();
        let started = actions.find_map(|action| match action {
            Action::Start(request) => Some(request.args),
            Action::Remove(_) => None,
        });
        cluster.reconcile();
        let is_selection = |arg: &String| arg.starts_with("--schedule=") || arg.starts_with("--history=");
        Vec::from_iter(started.unwrap().into_iter().filter(is_selection))
    };
    let mut cluster = Cluster::restoring();
    assert_eq!(selection(&mut cluster), ["--schedule=daily", "--history=a1"]);
    cluster.request().accept = vec!["OpenAccess".into()];
    assert_eq!(selection(&mut cluster), ["--schedule=daily", "--history=a1"]);
    cluster.request().to_revision = Some(7);
    assert_eq!(selection(&mut cluster), ["--schedule=daily"]);
    assert_eq!(selection(&mut cluster), ["--schedule=daily"]);
}

#[test]
fn a_backup_that_was_not_decrypted_stops_no_member() {
    let mut cluster = Cluster::verifying();
    let result = json!(Outcome::Succeeded(json!({ "revision": 40, "ciphertextOnly": true })));
    cluster.finish(JobKind::Verify, JobState::Succeeded(result.to_string()));
    assert_eq!([cluster.reconcile(), cluster.reconcile()], [Step::Nothing, Step::Nothing]);
    assert_eq!(cluster.result(), InPlaceResult::Refused);
    assert!(cluster.status().last.unwrap().message.contains("identitySecret"));
}
