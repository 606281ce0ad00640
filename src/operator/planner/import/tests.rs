//! Steps through imports one reconcile at a time.

use kvorum_api::ConditionReason::*;
use kvorum_api::ConditionStatus::{False, True};
use kvorum_api::{
    ConditionStatus, ConditionType, KvorumClusterSpec, MigrationAction, MigrationStep, Phase, PromotionResult,
};
use kvorum_core::transfer::migration::MigrationStatus as FollowerStatus;
use kvorum_core::transfer::switch::{SwitchMode as Mode, SwitchStatus};
use kvorum_core::transfer::{self, FailureReason, RestoreResult};
use serde_json::{Value, json};

use super::*;
use crate::effective::EffectiveSpec;
use crate::helper::{Failure, HelperReason, short_hash};
use crate::observed::Schedule;
use crate::report::tests::look;
use crate::report::{Outcome, Transfers, report};
use crate::validate::{document, document_with_status};

fn cluster(bootstrap: Value, phase: StandbyPhase) -> Observed {
    let mut observed = look(&[]);
    observed.spec.bootstrap = crate::fixtures::bootstrap(bootstrap);
    let settings = EffectiveSpec::of(&observed).settings;
    observed.pods_mut().for_each(|(_, pod)| pod.settings = settings.clone());
    observed.import.jobs = Some(Jobs::new());
    set_phase(&mut observed, phase);
    observed
}

fn restoring(phase: StandbyPhase) -> Observed {
    cluster(json!({ "restore": { "store": { "url": "s3://backups/db", "credentialsSecret": "s3" } } }), phase)
}

fn following() -> Observed {
    let migrate = json!({ "endpoints": ["http://etcd:2379"], "accept": ["WritableSource"] });
    let mut observed = cluster(json!({ "migrate": migrate }), StandbyPhase::Empty);
    reconcile(&mut observed);
    assert_eq!(migration(&observed).promotion_token, None);
    set_phase(&mut observed, StandbyPhase::Following);
    set_lag(&mut observed, 0);
    reconcile(&mut observed);
    observed
}

fn transfer_failure(reason: FailureReason, message: &str) -> Failure {
    Failure { reason: HelperReason::Transfer(reason), message: message.to_owned() }
}

fn set_phase(observed: &mut Observed, phase: StandbyPhase) {
    observed.import.standby = Some(Standby { phase, revision: 40 });
}

fn set_lag(observed: &mut Observed, lag: i64) {
    observed.import.follower = Some(FollowerStatus {
        phase: MigrationPhase::Following,
        revision: 40,
        source_revision: Some(40 + lag),
        lag_revisions: Some(lag),
        ..Default::default()
    });
}

fn set_state(observed: &mut Observed, kind: JobKind, state: JobState) {
    let job = observed.import.jobs.as_mut().unwrap().get_mut(&kind).unwrap();
    (job.state, job.since) = (state, observed.now);
}

/// Publishes the status, performs the actions and advances the time by one second.
fn reconcile(observed: &mut Observed) -> Vec<Action> {
    let effective = EffectiveSpec::of(observed);
    let plan = crate::plan(&effective, observed, &[]);
    let actions = Transfers::decide(observed).actions(observed);
    let outcome = Outcome::Planned { effective: &effective, plan: &plan, failed: None, refused: false };
    observed.last_status = report(observed, outcome).status;
    for action in actions.clone() {
        let jobs = observed.import.jobs.as_mut().unwrap();
        match action {
            Action::Start(JobRequest { kind, key, .. }) => {
                let job = Job { key, state: JobState::Running, since: observed.now, address: None };
                assert_eq!(jobs.insert(kind, job), None);
            }
            Action::Remove(kind) => assert!(jobs.remove(&kind).is_some()),
        }
    }
    observed.now += SignedDuration::from_secs(1);
    actions
}

#[track_caller]
fn started(observed: &mut Observed) -> String {
    match &reconcile(observed)[..] {
        [Action::Start(request)] => request.args.join(" "),
        actions => panic!("expected one start: {actions:?}"),
    }
}

#[track_caller]
fn assert_idle(observed: &mut Observed) {
    for _ in 0..3 {
        assert_eq!(reconcile(observed), []);
    }
}

fn condition(observed: &Observed, kind: ConditionType) -> (ConditionStatus, ConditionReason) {
    let condition = observed.last_status.conditions.iter().find(|condition| condition.kind == kind).unwrap();
    (condition.status, condition.reason)
}

fn migration(observed: &Observed) -> MigrationStatus {
    observed.last_status.migration.clone().unwrap()
}

fn result(observed: &Observed) -> PromotionResult {
    migration(observed).last_promotion.unwrap().result
}

fn request_promotion(observed: &mut Observed) {
    let token = migration(observed).promotion_token.unwrap();
    observed.spec.bootstrap.migrate.as_mut().unwrap().promotion_token = Some(token);
}

#[test]
fn only_the_members_complete_a_restore() {
    let observed = &mut restoring(StandbyPhase::Empty);
    assert_eq!(started(observed), "backup restore");
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::Ready), (False, LoadingData));
    assert_eq!(condition(observed, ConditionType::Available), (False, LoadingData));
    assert_eq!(condition(observed, ConditionType::QuorumLost), (False, QuorumHealthy));
    assert_eq!(observed.last_status.phase, Some(Phase::Restoring));
    set_state(observed, JobKind::Restore, JobState::Succeeded(String::new()));
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::Ready), (False, ImportPending));

    set_phase(observed, StandbyPhase::Promoted);
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Restore)]);
    assert_eq!(condition(observed, ConditionType::DataImported), (True, ImportCompleted));
    assert_eq!(condition(observed, ConditionType::Ready), (True, AsSpecified));
    let status = observed.last_status.restore.clone();
    assert_eq!(status.clone().unwrap().source.unwrap(), "s3://backups/db");
    observed.import.standby = None;
    observed.spec.bootstrap.restore.as_mut().unwrap().to_revision = Some(3);
    assert_idle(observed);
    assert_eq!(observed.last_status.restore, status);
}

#[test]
fn a_schedule_restricts_the_restore_unless_the_data_is_named() {
    for (more, expected) in [
        (json!({}), "--schedule=nightly"),
        (json!({ "history": "00112233aabbccdd" }), "--history=00112233aabbccdd"),
        (json!({ "role": "Copy" }), "--schedule=nightly --copy"),
        (json!({ "role": "Replacement" }), "--schedule=nightly --replace"),
        (json!({ "backupId": "manual" }), "--backup=manual"),
        (json!({ "snapshot": "etcd.db" }), "--snapshot=etcd.db"),
        (json!({ "bumpRevision": 0 }), "--schedule=nightly --bump-revision=0"),
    ] {
        let mut bootstrap = json!({ "restore": more });
        bootstrap["restore"]["schedule"] = json!({ "name": "nightly" });
        let command = started(&mut cluster(bootstrap, StandbyPhase::Empty));
        assert_eq!(command, format!("backup restore {expected}"));
    }
}

#[test]
fn a_restore_that_the_0_2_operator_began_is_not_restarted() {
    let observed =
        &mut cluster(json!({ "restore": { "schedule": { "name": "nightly" } } }), StandbyPhase::Loading);
    let source = json!({ "schedule": { "name": "nightly" }, "bumpRevision": 1_000_000_000 });
    let key = short_hash(&json!([source, null, observed.spec.image]).to_string());
    let job = Job { key, state: JobState::Running, since: observed.now, address: None };
    observed.import.jobs = Some([(JobKind::Restore, job)].into());
    assert_idle(observed);
    set_state(observed, JobKind::Restore, JobState::Succeeded(String::new()));
    set_phase(observed, StandbyPhase::Promoted);
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Restore)]);
    assert_idle(observed);
}

#[test]
fn a_promoted_cluster_waits_briefly_for_the_point_that_the_restore_reached() {
    let observed = &mut restoring(StandbyPhase::Empty);
    started(observed);
    set_phase(observed, StandbyPhase::Promoted);
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::Ready), (False, LoadingData));
    assert_eq!(condition(observed, ConditionType::Available).0, True);

    let lost_job = &mut observed.clone();
    assert_eq!((0..30).position(|_| !reconcile(lost_job).is_empty()), Some(12));
    assert_eq!(condition(lost_job, ConditionType::Ready).0, True);

    let time = "2026-03-01T09:29:58.5Z".parse().ok();
    let job = observed.import.jobs.as_mut().unwrap().get_mut(&JobKind::Restore).unwrap();
    let result = RestoreResult { time, history: "h".into(), ..Default::default() };
    job.state = JobState::Succeeded(json!(transfer::Outcome::Succeeded(result)).to_string());
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Restore)]);
    assert_idle(observed);
    let status = observed.last_status.restore.clone().unwrap();
    assert_eq!((status.revision, status.history.as_deref()), (Some(40), Some("h")));
    assert_eq!(json!(status.time), "2026-03-01T09:29:58Z");
    assert_eq!(condition(observed, ConditionType::Ready).0, True);
}

#[test]
fn adopted_volumes_are_never_overwritten() {
    for (phase, imported) in [(StandbyPhase::Promoted, True), (StandbyPhase::OwnData, False)] {
        let observed = &mut restoring(phase);
        assert_idle(observed);
        observed.import.standby = None;
        assert_idle(observed);
        assert_eq!(condition(observed, ConditionType::DataImported), (imported, ExistingDataKept));
        assert_eq!(condition(observed, ConditionType::Ready).0, imported);
        assert_eq!(condition(observed, ConditionType::Available).0, True);
    }
}

#[test]
fn nothing_starts_while_the_state_is_unknown_or_the_operator_is_paused() {
    let changes: [fn(&mut Observed); 5] = [
        |observed| observed.import.standby = None,
        |observed| observed.import.jobs = None,
        |observed| _ = observed.copy_part(&look(&[1, 2]), |member| &mut member.status),
        |observed| observed.spec.paused = true,
        |observed| observed.spec.hibernate = true,
    ];
    for change in changes {
        let observed = &mut restoring(StandbyPhase::Empty);
        change(observed);
        assert_idle(observed);
        assert_eq!(condition(observed, ConditionType::Available).0, False);
        assert_eq!(condition(observed, ConditionType::Ready).0, False);
    }
}

#[test]
fn a_failed_restore_backs_off_until_the_source_is_edited() {
    let observed = &mut restoring(StandbyPhase::Empty);
    let failed = JobState::Failed(transfer_failure(FailureReason::BackupCorrupt, "truncated"));
    started(observed);
    for backoff in [5, 10, 20] {
        set_state(observed, JobKind::Restore, failed.clone());
        assert_eq!((0..30).position(|_| !reconcile(observed).is_empty()), Some(backoff));
        started(observed);
        assert_eq!(condition(observed, ConditionType::Degraded), (True, SourceCorrupt));
        assert_eq!(condition(observed, ConditionType::Ready), (False, SourceCorrupt));
    }
    set_state(observed, JobKind::Restore, failed);
    observed.spec.bootstrap.restore.as_mut().unwrap().backup_id = Some("older".to_owned());
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Restore)]);
    assert!(started(observed).contains("--backup=older"));
    assert_eq!(condition(observed, ConditionType::Degraded).0, False);
}

#[test]
fn a_refused_restore_gives_the_edit_that_answers_it() {
    let observed = &mut restoring(StandbyPhase::Empty);
    started(observed);
    let refusal =
        transfer::Accepted::default().require(transfer::Risk::LostLimits, "limits are lost").unwrap_err();
    set_state(
        observed,
        JobKind::Restore,
        JobState::Failed(transfer_failure(refusal.reason, &refusal.message)),
    );
    reconcile(observed);
    assert_eq!(condition(observed, ConditionType::Ready), (False, RiskNotAccepted));
    let message = observed.last_status.restore.clone().unwrap().last_failure.unwrap().message;
    assert!(message.contains(r#"set spec.bootstrap.restore.accept to ["LostLimits"]"#), "{message}");
    assert_eq!(super::accept::asked_risks(&message).to_string(), "LostLimits");

    observed.spec.bootstrap.restore.as_mut().unwrap().accept = vec!["LostLimits".to_owned()];
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Restore)]);
    assert!(!started(observed).contains("accept"), "an older image exits on the flag");
}

#[test]
fn spec_auth_accepts_open_access_but_no_lost_changes() {
    let observed = &mut restoring(StandbyPhase::Empty);
    let restore = observed.spec.bootstrap.clone();
    assert_eq!(super::accept::accepted(observed, &restore), None);
    observed.spec.auth = Some(Default::default());
    assert_eq!(super::accept::accepted(observed, &restore).as_deref(), Some("OpenAccess"));
}

#[test]
fn a_new_cluster_succeeds_its_namespace_and_name_unless_it_is_a_copy() {
    let observed = &mut restoring(StandbyPhase::Empty);
    let own = format!("{}/{}", observed.cluster.namespace, observed.cluster.name);
    assert_eq!(super::role::replaced_identities(observed), Some(own));
    observed.spec.bootstrap.restore.as_mut().unwrap().role = Some(kvorum_api::RestoreRole::Copy);
    assert_eq!(super::role::replaced_identities(observed), None);
}

#[test]
fn a_restore_that_exceeds_the_quota_names_the_field() {
    let cause = transfer_failure(FailureReason::ImportRefused, "raise --quota-backend-bytes or compact");
    assert_eq!(super::supervise::job_failure(&cause).message, "raise spec.storage.quota or compact");
}

#[test]
fn lag_is_throttled_but_never_stale() {
    let observed = &mut following();
    set_lag(observed, 9);
    let lags = [(); 5].map(|()| {
        reconcile(observed);
        migration(observed).lag_revisions
    });
    assert_eq!(lags, [0, 0, 0, 0, 9].map(Some));
    observed.import.follower = None;
    reconcile(observed);
    assert_eq!(migration(observed).lag_revisions, None);
}

#[test]
fn only_entirely_new_endpoints_discard_the_copy() {
    for (endpoints, restarts) in
        [(&["http://etcd:2379", "http://b:2379"][..], false), (&["http://b:2379"], true)]
    {
        let observed = &mut following();
        observed.spec.bootstrap.migrate.as_mut().unwrap().endpoints =
            endpoints.iter().map(ToString::to_string).collect();
        assert_eq!(reconcile(observed), [Action::Remove(JobKind::Follow)]);
        assert_eq!(started(observed).contains("--restart"), restarts);
    }
}

#[test]
fn a_promotion_needs_a_decision_about_the_source() {
    let observed = &mut following();
    observed.spec.bootstrap.migrate.as_mut().unwrap().accept.clear();
    request_promotion(observed);
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::Ready), (False, PromotionRefused));
    assert!(
        migration(observed).last_promotion.unwrap().message.contains("spec.bootstrap.migrate.fence: true")
    );

    observed.spec.bootstrap.migrate.as_mut().unwrap().fence = true;
    assert_idle(observed);
    request_promotion(observed);
    assert!(started(observed).contains("--fence"));
}

#[test]
fn a_helper_of_release_0_6_gets_no_name_that_it_does_not_know() {
    let observed = &mut following();
    request_promotion(observed);
    assert!(!started(observed).contains("--accept"));
    assert_eq!(
        super::accept::accepted(observed, &observed.spec.bootstrap).as_deref(),
        Some("WritableSource")
    );
}

#[test]
fn a_refused_promotion_needs_a_new_token() {
    let observed = &mut following();
    request_promotion(observed);
    assert!(started(observed).starts_with("migrate promote --source-endpoints=http://etcd:2379"));
    let refusal = transfer_failure(FailureReason::PromotionRefused, "key a was written");
    set_state(observed, JobKind::Promote, JobState::Failed(refusal));
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Promote)]);
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::Ready), (False, PromotionRefused));
    observed.last_status = Default::default();
    assert_idle(observed);
    assert_eq!(result(observed), PromotionResult::Refused);

    request_promotion(observed);
    started(observed);
    observed.last_status = Default::default();
    assert_idle(observed);
    assert_eq!(result(observed), PromotionResult::Running);
    set_phase(observed, StandbyPhase::Promoted);
    assert_eq!(reconcile(observed), [JobKind::Follow, JobKind::Promote].map(Action::Remove));
    assert_eq!(result(observed), PromotionResult::Succeeded);
}

#[test]
fn a_request_that_cannot_run_now_is_not_queued() {
    let observed = &mut following();
    observed.spec.paused = true;
    request_promotion(observed);
    assert_idle(observed);
    observed.spec.paused = false;
    assert_idle(observed);
    assert_eq!(result(observed), PromotionResult::Refused);
}

#[test]
fn an_interrupted_promotion_is_not_repeated() {
    let interruptions: [fn(&mut Observed); 3] = [
        |observed| observed.import.jobs.as_mut().unwrap().retain(|kind, _| *kind != JobKind::Promote),
        |observed| observed.spec.bootstrap.migrate.as_mut().unwrap().promotion_token = None,
        |observed| {
            set_state(observed, JobKind::Promote, JobState::Starting);
            observed.now += SignedDuration::from_mins(5);
        },
    ];
    for interrupt in interruptions {
        let observed = &mut following();
        request_promotion(observed);
        started(observed);
        interrupt(observed);
        assert!(reconcile(observed).iter().all(|action| *action == Action::Remove(JobKind::Promote)));
        assert_idle(observed);
        assert_eq!(result(observed), PromotionResult::Interrupted);
        assert!(migration(observed).promotion_token.is_some());
    }
}

#[test]
fn the_source_is_validated_and_can_only_be_edited() {
    let parse = |bootstrap: &str, old: Option<&KvorumClusterSpec>| {
        let head = "apiVersion: kvorum.dev/v1alpha1\nkind: KvorumCluster\nmetadata: {name: db}";
        document(&format!("{head}\nspec: {{bootstrap: {bootstrap}}}"), old).map(|cluster| cluster.spec)
    };
    let (restore, migrate) = ("{restore: {backup: {name: a}}}", "{migrate: {endpoints: ['http://a:1']}}");
    for (old, new, expected) in [
        (None, "{srv: {own: {}}, restore: {schedule: {name: a}, toTime: '2026-01-02T03:04:05+01:00'}}", ""),
        (Some(restore), "{static: {}, restore: {directory: /b, snapshot: a/b.db, skipHashCheck: true}}", ""),
        (Some("{static: {}}"), restore, "restore cannot be added"),
        (Some(restore), migrate, "migrate cannot be added"),
        (Some(migrate), "{static: {}}", "migrate cannot be removed"),
        (Some(restore), "{srv: {own: {}}, restore: {backup: {name: a}}}", "immutable"),
        (None, "{restore: {}}", "exactly one of backup"),
        (None, "{restore: {backup: {name: a}, toRevision: 4}}", "sets backup toRevision"),
        (None, "{restore: {directory: /b, snapshot: ../a}}", "snapshot is ../a"),
        (None, "{restore: {directory: /b, history: '00112233aabbccdd', toRevision: 4}}", ""),
        (None, "{restore: {directory: /b, history: abc}}", "history is abc"),
        (None, "{restore: {backup: {name: a}, history: '00112233aabbccdd'}}", "already select"),
        (None, "{restore: {directory: b}}", "absolute path"),
        (None, "{restore: {directory: /b, skipHashCheck: true}}", "only to a snapshot"),
        (None, "{restore: {directory: /b}}, featureLevel: 0", "needs level 1"),
        (None, "{restore: {directory: /b}, migrate: {endpoints: ['http://a:1']}}", "keep one"),
        (None, "{migrate: {endpoints: ['http://root:secret@a:1']}}", "without credentials"),
        (None, "{migrate: {endpoints: ['http://a:1'], tls: {}}}", "uses http"),
    ] {
        let old = old.map(|old| parse(old, None).unwrap());
        let error = parse(new, old.as_ref()).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{new}: {error}");
    }
}

fn set_mode(observed: &mut Observed, mode: Mode) {
    let is_promoted = !matches!(mode, Mode::Idle | Mode::Forwarding | Mode::Fencing | Mode::Switching);
    set_phase(observed, if is_promoted { StandbyPhase::Promoted } else { StandbyPhase::Following });
    let fence = is_promoted.then(|| "4b56".to_owned());
    observed.import.switch =
        Some(SwitchStatus { mode, fence, source_locked: mode == Mode::Locked, ..Default::default() });
}

fn request_step(observed: &mut Observed, action: MigrationAction) {
    reconcile(observed);
    observed.spec.bootstrap.migrate.as_mut().unwrap().step =
        Some(MigrationStep { action, ..Default::default() });
    request_promotion(observed);
}

fn forwarding() -> Observed {
    let bootstrap = json!({ "migrate": { "endpoints": ["http://etcd:2379"], "forward": true } });
    let mut observed = cluster(bootstrap, StandbyPhase::Following);
    set_mode(&mut observed, Mode::Forwarding);
    set_lag(&mut observed, 0);
    for _ in 0..4 {
        reconcile(&mut observed);
    }
    observed
}

#[test]
fn forwarding_follows_the_spec_and_is_available_only_while_the_source_responds() {
    let observed = &mut forwarding();
    assert_eq!(condition(observed, ConditionType::Available), (True, Forwarding));
    assert_eq!(condition(observed, ConditionType::Ready), (False, Forwarding));
    assert_eq!(observed.last_status.phase, Some(Phase::Migrating));
    observed.import.follower.as_mut().unwrap().error = Some("unreachable".to_owned());
    reconcile(observed);
    assert_eq!(condition(observed, ConditionType::Available).0, ConditionStatus::Unknown);

    set_lag(observed, 0);
    set_mode(observed, Mode::Idle);
    assert_eq!(started(observed), "migrate forward --source-endpoints=http://etcd:2379");
    let refusal = transfer_failure(FailureReason::SwitchRefused, "the source has no auth");
    set_state(observed, JobKind::Forward, JobState::Failed(refusal));
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::Available), (False, ForwardingRefused));
    observed.now += SignedDuration::from_secs(15);
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Forward)]);
}

#[test]
fn forwarding_requires_auth_while_the_section_is_omitted() {
    let observed = &mut forwarding();
    observed.last_status.protections.push("auth".to_owned());
    set_mode(observed, Mode::Idle);
    assert!(started(observed).contains("--require-auth"));
}

#[test]
fn a_failed_switch_has_no_result_until_the_members_have_settled() {
    for (mode, expected) in
        [(Mode::Locked, PromotionResult::Succeeded), (Mode::Forwarding, PromotionResult::Interrupted)]
    {
        let observed = &mut forwarding();
        request_promotion(observed);
        assert!(started(observed).contains(" --fence "));
        set_mode(observed, Mode::Switching);
        let unknown = transfer_failure(FailureReason::OutcomeUnknown, "no response");
        set_state(observed, JobKind::Promote, JobState::Failed(unknown));
        assert_idle(observed);
        assert_eq!(result(observed), PromotionResult::Running);
        set_mode(observed, mode);
        assert_eq!(reconcile(observed), [Action::Remove(JobKind::Promote)]);
        assert_eq!(result(observed), expected);
        assert_idle(observed);
    }
}

#[test]
fn a_check_publishes_its_findings_and_a_refusal_its_reason() {
    let observed = &mut forwarding();
    observed.client_endpoint_ready = Some(false);
    observed.spec.bootstrap.migrate.as_mut().unwrap().accept = vec!["Quota".to_owned()];
    request_step(observed, MigrationAction::Check);
    assert!(started(observed).contains(" --accept=Quota --report-only "));
    let report = r#"{"check": {"findings": [{"hazard": "LowerLimits", "message": "--max-txn-ops=300"}]}}"#;
    set_state(observed, JobKind::Promote, JobState::Succeeded(format!(r#"{{"succeeded": {report}}}"#)));
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Promote)]);
    let findings = migration(observed).report.clone().unwrap().findings;
    assert_eq!(
        (&*findings[0].name, &*findings[0].message),
        ("LowerLimits", "the variable ETCD_MAX_TXN_OPS=300")
    );

    assert_idle(observed);
    request_step(observed, MigrationAction::Promote);
    started(observed);
    let refusal = transfer_failure(FailureReason::ConfirmationRequired, "add --accept=LowerLimits");
    set_state(observed, JobKind::Promote, JobState::Failed(refusal));
    reconcile(observed);
    let last = migration(observed).last_promotion.clone().unwrap();
    assert_eq!(last.reason.as_deref(), Some("ConfirmationRequired"));
    assert_eq!(last.message, "add to spec.bootstrap.migrate.accept: LowerLimits");
    assert_eq!(migration(observed).report, None);
}

#[test]
fn the_resource_has_every_mode_and_every_finding() {
    let schema = kvorum_api::crds_yaml().unwrap().replace(['\n', ' '], "");
    let names = kvorum_core::transfer::check::Hazard::ALL.map(|hazard| hazard.to_string());
    assert!(schema.contains(&format!("^({})$", names.join("|"))));
    for mode in Mode::ALL {
        let observed = &mut forwarding();
        set_mode(observed, mode);
        reconcile(observed);
        assert_eq!(format!("{:?}", migration(observed).switch.clone().unwrap().mode), format!("{mode:?}"));
    }
}

#[test]
fn an_abandoned_cluster_is_not_ready_and_accepts_a_step() {
    let observed = &mut forwarding();
    set_mode(observed, Mode::Finished);
    observed.import.switch.as_mut().unwrap().abandoned = true;
    reconcile(observed);
    for kind in [ConditionType::Ready, ConditionType::Available] {
        assert_eq!(condition(observed, kind), (False, Abandoned));
    }
    assert!(migration(observed).promotion_token.is_some());
}

#[test]
fn a_used_token_does_not_repeat_a_return() {
    let observed = &mut forwarding();
    set_mode(observed, Mode::Mirroring);
    request_step(observed, MigrationAction::Return);
    assert!(started(observed).starts_with("migrate return "));
    set_mode(observed, Mode::Forwarding);
    set_state(observed, JobKind::Promote, JobState::Succeeded(String::new()));
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Promote)]);
    assert_eq!(result(observed), PromotionResult::Succeeded);
    assert_eq!(condition(observed, ConditionType::DataImported), (False, Forwarding));

    set_mode(observed, Mode::Mirroring);
    observed.last_status.migration = None;
    assert_idle(observed);
    assert_eq!(result(observed), PromotionResult::Refused);
}

#[test]
fn the_way_back_is_available_only_while_the_follower_confirms_it() {
    let observed = &mut forwarding();
    set_mode(observed, Mode::Mirroring);
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::Ready), (True, AsSpecified));
    assert_eq!(
        condition(observed, ConditionType::WayBackAvailable),
        (ConditionStatus::Unknown, MirrorStalled)
    );
    let mirror = SwitchStatus { mirror_lag_revisions: Some(0), ..Default::default() };
    observed.import.follower.as_mut().unwrap().switch = Some(mirror);
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::WayBackAvailable), (True, Mirroring));

    set_mode(observed, Mode::Finished);
    observed.import.switch.as_mut().unwrap().message = Some("a foreign write".to_owned());
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::WayBackAvailable), (False, WayBackLost));
    assert!(migration(observed).promotion_token.is_some(), "Finish must be able to lock the source");
    observed.import.switch.as_mut().unwrap().source_locked = true;
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Follow)]);
    assert_eq!(migration(observed).promotion_token, None);
}

#[test]
fn an_old_token_neither_stops_a_step_nor_hides_its_result() {
    let observed = &mut forwarding();
    request_promotion(observed);
    started(observed);
    let old = observed.spec.clone();
    set_mode(observed, Mode::Mirroring);
    set_state(observed, JobKind::Promote, JobState::Succeeded(String::new()));
    reconcile(observed);
    request_step(observed, MigrationAction::Return);
    started(observed);
    observed.spec = old;
    assert_idle(observed);
    set_mode(observed, Mode::Forwarding);
    set_state(observed, JobKind::Promote, JobState::Succeeded(String::new()));
    reconcile(observed);
    assert_idle(observed);
    let last = migration(observed).last_promotion.unwrap();
    assert_eq!((last.action, last.result), (MigrationAction::Return, PromotionResult::Succeeded));
}

#[test]
fn a_token_that_was_offered_to_another_resource_starts_nothing() {
    let observed = &mut following();
    request_promotion(observed);
    observed.cluster.uid = "copy".to_owned();
    assert_idle(observed);
    assert_eq!(result(observed), PromotionResult::Refused);
}

fn point(revision: i64, history: &str, time: &str) -> JobState {
    let time = format!("2026-03-01T{time}:00Z");
    let result = json!({ "revision": revision, "time": time, "backup": { "history": history } });
    JobState::Succeeded(json!({ "succeeded": result }).to_string())
}

/// Gives the surveys these results, and returns whether the import starts.
fn import_starts(observed: &mut Observed, results: &[JobState]) -> bool {
    observed.schedules = Ok(vec![Schedule { name: "nightly".into(), ..Schedule::default() }]);
    let mut results = results.iter().cloned();
    for _ in 0..6 {
        reconcile(observed);
        if observed.job(JobKind::Survey).is_some_and(|job| job.state == JobState::Running) {
            set_state(observed, JobKind::Survey, results.next().expect("no further survey"));
        }
    }
    assert_eq!(results.next(), None);
    observed.job(JobKind::Restore).or(observed.job(JobKind::Follow)).is_some()
}

#[test]
fn an_import_waits_only_if_a_schedule_may_have_newer_data() {
    let failed = |reason| JobState::Failed(transfer_failure(reason, "details"));
    for (results, expected) in [
        (vec![failed(FailureReason::BackupNotFound)], true),
        (vec![failed(FailureReason::StoreAccessDenied)], false),
        (vec![point(90, "a", "10:00"), point(90, "a", "09:00")], true),
        (vec![point(90, "a", "09:00"), point(40, "a", "10:00")], false),
        (vec![point(90, "b", "09:00"), point(40, "a", "10:00")], true),
        (vec![point(40, "b", "10:00"), point(90, "a", "09:00")], false),
    ] {
        assert_eq!(import_starts(&mut restoring(StandbyPhase::Empty), &results), expected, "{results:?}");
    }
    let own = json!({ "restore": { "schedule": { "name": "nightly" } } });
    assert!(import_starts(&mut cluster(own, StandbyPhase::Empty), &[]));
}

#[test]
fn a_recreated_cluster_copies_its_old_source_only_after_a_confirmation() {
    let bootstrap = json!({ "migrate": { "endpoints": ["http://etcd:2379"], "forward": true } });
    let observed = &mut cluster(bootstrap, StandbyPhase::Empty);
    assert!(!import_starts(observed, &[point(90, "a", "10:00")]));
    assert_eq!(condition(observed, ConditionType::Available), (False, NewerBackupExists));
    assert!(observed.last_status.manual_action.as_ref().unwrap().contains("--in-place --schedule=nightly"));
    observed.confirmed.token = Some(observed.last_status.pending_confirmation.clone().unwrap().token);
    assert!(started(observed).starts_with("migrate follow"));
    assert_eq!(observed.last_status.pending_confirmation, None);
}

#[test]
fn a_used_source_can_be_removed_and_added_again() {
    let head = "apiVersion: kvorum.dev/v1alpha1\nkind: KvorumCluster\nmetadata: {name: db}";
    let edit = |observed: &mut Observed, bootstrap: &str| {
        let text = format!("{head}\nspec: {{bootstrap: {bootstrap}}}");
        let cluster = document_with_status(&text, Some(&observed.spec), &observed.last_status);
        cluster.map(|cluster| observed.spec = cluster.spec).is_ok()
    };
    let observed = &mut following();
    assert!(!edit(observed, "{static: {}}"));
    set_mode(observed, Mode::Mirroring);
    reconcile(observed);
    assert!(!edit(observed, "{static: {}}"), "it has a way back");
    set_mode(observed, Mode::Finished);
    reconcile(observed);
    assert!(edit(observed, "{static: {}}"));
    (observed.import.standby, observed.import.switch) = (None, None);
    assert_eq!(reconcile(observed), [Action::Remove(JobKind::Follow)]);
    assert_idle(observed);
    assert_eq!(condition(observed, ConditionType::Ready), (True, AsSpecified), "no member restarts");
    assert!(!edit(observed, "{restore: {directory: /b}}"));
    assert!(edit(observed, "{migrate: {endpoints: ['http://etcd:2379']}}"));
}

#[test]
fn a_cut_over_before_the_promotion_is_degraded() {
    let mut observed = following();
    let mut degraded = |is_cut_over| {
        observed.is_cut_over = is_cut_over;
        reconcile(&mut observed);
        crate::condition::Conditions(&observed.last_status.conditions)
            .if_true(kvorum_api::ConditionType::Degraded)
            .map(|degraded| degraded.reason)
    };
    assert_eq!(
        [false, true, false].map(&mut degraded),
        [None, Some(ConditionReason::CutOverBeforePromotion), None]
    );
}
