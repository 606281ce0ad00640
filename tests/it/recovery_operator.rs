//! So many disks are lost that no majority can come together, under the operator's local platform:
//! real servers, real folders that go away, clients writing until then and from then on.

use std::fs;
use std::time::Duration;

use kvorum::api::{
    ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, Phase, Recovered, RecoveryPlan,
    RecoveryVerdict,
};
use kvorum::client::{Client, Code, Role};
use kvorum_core::recovery::Token;
use kvorum_testkit::call::{add_member, range, remove_member, retry};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit;
use kvorum_testkit::history::{Operation, Outcome, Request};
use kvorum_testkit::load::{Load, put, text};
use kvorum_testkit::local::{LocalCluster, condition, is_ready, voters};
use kvorum_testkit::process::{Launch, Process, kill, read_log, signal};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;

use crate::recovery::recover;

const STORY: Duration = Duration::from_secs(300);

/// Members are judged soon: the story is not about waiting.
fn spec(replicas: u32, recovery: &str) -> String {
    format!("{{replicas: {replicas}, recovery: {{detectionWindowSeconds: 1{recovery}}}}}")
}

async fn plan(local: &LocalCluster) -> RecoveryPlan {
    until("a plan", WAIT_TIMEOUT, async || {
        let status = local.status()?;
        let plan = status.recovery.as_ref().and_then(|recovery| recovery.plan.clone());
        plan.ok_or_else(|| format!("{:?} {:?}", status.operation, status.recovery))
    })
    .await
}

/// The members are written down as those that nobody else can have changed.
async fn is_recorded(local: &LocalCluster) {
    until("the members to be recorded", WAIT_TIMEOUT, async || {
        let recovery = local.status()?.recovery;
        let recorded = recovery.as_ref().and_then(|recovery| recovery.membership.as_ref());
        holds(recorded.is_some_and(|recorded| recorded.managed && !recorded.changing), &recovery)
    })
    .await;
}

async fn recovered(local: &LocalCluster) -> Recovered {
    until("a recovery", WAIT_TIMEOUT, async || {
        let status = local.status()?;
        let done = status.recovery.as_ref().and_then(|recovery| recovery.history.last().cloned());
        done.ok_or_else(|| format!("{:?} {:?}", status.operation, status.recovery))
    })
    .await
}

async fn awaits(local: &LocalCluster, expected: ConditionReason) {
    local.wait_for_condition(ConditionType::Recovery, ConditionStatus::True, expected).await;
}

/// The acknowledged writes: key, value and revision.
fn acknowledged(calls: &[Operation]) -> impl Iterator<Item = (&str, &str, i64)> {
    calls.iter().filter_map(|call| match (&call.request, &call.outcome) {
        (Request::Put { key, value }, Outcome::Written(revision)) => Some((&**key, &**value, *revision)),
        _ => None,
    })
}

/// The plan said that something may be lost. What stood in the source's log is not: the new life begins behind `told`,
/// the last revision that the source itself had told a client, and every acknowledged write up to there is there, or
/// a later one of its key. No revision comes twice. Says how many were lost.
async fn keeps_what_the_source_had(
    client: &Client,
    plan: &RecoveryPlan,
    calls: &[Operation],
    told: i64,
) -> String {
    let token: Token = plan.token.parse().expect("a token");
    let found = range(client, &crate::prefix_request("load/")).await;
    let begins = found.header.expect("a header").revision;
    let last = begins - i64::try_from(token.bump).expect("it is small");
    assert!(last >= told, "the source had told of revision {told}, and its log came to an end at {last}");
    let (kept, lost): (Vec<_>, Vec<_>) = acknowledged(calls).partition(|(.., revision)| *revision <= last);
    assert!(!kept.is_empty(), "nothing was written before the loss");
    for (key, value, revision) in &kept {
        let kv =
            found.kvs.iter().find(|kv| kv.key == key.as_bytes()).unwrap_or_else(|| panic!("{key} is lost"));
        let is_kept =
            kv.mod_revision > *revision || (kv.mod_revision == *revision && kv.value == value.as_bytes());
        assert!(is_kept, "{key} had {value} at {revision}, and now {kv:?}");
    }
    assert!(lost.iter().all(|(.., revision)| *revision < begins), "{lost:?} come again after {begins}");
    format!("{} acknowledged writes are kept, {} are lost", kept.len(), lost.len())
}

/// These members run again as they did before, on the disks that were lost, and nobody asked the operator. They are a
/// majority of the old life, and serve whoever asks them; the new life has nothing to do with them.
async fn old_life_stays_apart(
    ctx: &TestContext,
    local: &LocalCluster,
    old: &[Old],
    source: u32,
    new: &[u32],
) {
    let ordinals: Vec<_> = old.iter().map(|old| old.ordinal).collect();
    local.restore_disks(&ordinals);
    local.wait_for_quarantine(&ordinals).await;
    let _processes: Vec<_> = old.iter().map(|old| old.start(ctx)).collect();
    put(&local.client(&ordinals), "stray", "of the old life").await;
    until("the source to refuse them", WAIT_TIMEOUT, async || {
        let log = read_log(&local.member(source).join("log"));
        let refused = log.lines().filter(|line| line.contains("refused a member of another epoch"));
        let refused: Vec<_> = refused.collect();
        let is_refused = |old: &Old| refused.iter().any(|line| line.contains(&old.id));
        holds(old.iter().all(is_refused), &refused)
    })
    .await;
    for ordinal in new {
        let stray = range(&local.client(&[*ordinal]), &crate::range_request("stray")).await;
        assert_eq!(stray.kvs, [], "db-{ordinal} has it");
    }
}

/// How a member was run.
struct Old {
    ordinal: u32,
    id: String,
    arguments: Vec<String>,
}

impl Old {
    fn of(local: &LocalCluster, ordinal: u32) -> Old {
        let name = format!("db-{ordinal}");
        let line = fs::read(format!("/proc/{}/cmdline", local.processes()[&name])).expect("it runs");
        let arguments = line.split(|byte| *byte == 0).skip(1).filter(|argument| !argument.is_empty());
        let members = local.status().expect("a status").members;
        let member = members.into_iter().find(|member| member.name == name).expect("it is told of");
        Old { ordinal, id: member.id.expect("it has an identity"), arguments: arguments.map(text).collect() }
    }

    fn start(&self, ctx: &TestContext) -> Process {
        Process::start(&Launch {
            program: ctx.server.path.clone(),
            arguments: self.arguments.clone(),
            environment: Vec::new(),
            dir: ctx.dir().to_owned(),
            log: ctx.log_file(&format!("old db-{}", self.ordinal)),
        })
    }
}

/// A person agrees to the plan; the writes that are on the disk that is left are there afterwards, and
/// the cluster goes on with new members, also when the old ones are found again.
#[test]
fn two_of_three_disks_lost_come_back_by_a_plan_that_a_person_agrees_to() {
    kvorum_test(STORY, async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, &spec(3, "")).await;
        // What a member tells its clients stands in its log. These know the one that will be left.
        let load = Load::with_endpoints(&[local.client_url(1)], 3);
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        let old = [0, 2].map(|ordinal| Old::of(&local, ordinal));
        local.lose_disks(&[0, 2]);
        let plan = plan(&local).await;
        let calls = load.stop().await;
        let told = acknowledged(&calls).map(|(.., revision)| revision).max().expect("there are some");
        ctx.note(&format!("{plan:?}"));
        assert_eq!((plan.source.as_str(), plan.verdict), ("db-1", RecoveryVerdict::LossPossible));
        assert_eq!(plan.absent, ["db-0", "db-2"]);
        awaits(&local, ConditionReason::AwaitingConfirmation).await;
        let status = local.status().expect("a status");
        assert_eq!(
            condition(&status, ConditionType::QuorumLost),
            (ConditionStatus::True, ConditionReason::QuorumLost)
        );
        // The operator may die; the plan is the same.
        local.kill_operator();
        local.start();
        assert_eq!(self::plan(&local).await.id, plan.id);

        local.write_with_annotation(&spec(3, ""), "confirm-recovery", &plan.id);
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-1", "db-3", "db-4"]).await;
        let status = local.status().expect("a status");
        assert_eq!(status.epoch.as_deref(), Some(plan.epoch.as_str()));
        let recovery = status.recovery.expect("it is told");
        assert_eq!(recovery.history[0].plan, plan.id);
        ctx.note(&keeps_what_the_source_had(&local.client(&[1, 3, 4]), &plan, &calls, told).await);
        let endpoints: Vec<_> = [1, 3, 4].map(|ordinal| local.client_url(ordinal)).into();
        let after = Load::with_endpoints(&endpoints, 2);
        after.wait_for_writes(20, WAIT_TIMEOUT).await;
        old_life_stays_apart(ctx, &local, &old, 1, &[1, 3, 4]).await;
        after.wait_for_writes(20, WAIT_TIMEOUT).await;
        after.stop().await;
        assert_eq!(voters(&local.ready().await), ["db-1", "db-3", "db-4"]);
        local.stop().await;
    });
}

/// Half of the disks are left, and the operator knows who the members were: it asks nobody, and no
/// acknowledged write is missing from the history, which goes on.
#[test]
fn half_of_four_disks_lost_come_back_without_anybody() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, &spec(4, "")).await;
        is_recorded(&local).await;
        local.lose_disks(&[0, 2]);
        let done = recovered(&local).await;
        ctx.note(&format!("{done:?}"));
        assert!(done.automatic && done.verdict == RecoveryVerdict::Lossless, "{done:?}");
        load.wait_for_writes(20, WAIT_TIMEOUT).await;
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &[&done.source, "db-4", "db-5", "db-6"]).await;
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn one_of_two_disks_lost_keeps_every_acknowledged_write() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, &spec(2, "")).await;
        is_recorded(&local).await;
        local.lose_disks(&[0]);
        let done = recovered(&local).await;
        assert!(done.automatic && done.source == "db-1", "{done:?}");
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-1", "db-2"]).await;
        local.verify_and_stop(ctx, load).await;
    });
}

/// Even where nothing can be lost; the operator dies while it waits.
#[test]
fn a_person_who_wants_to_be_asked_is_asked() {
    kvorum_test(STORY, async |ctx| {
        let confirms = ", policy: Confirm";
        let (mut local, load) = LocalCluster::start_with_load(ctx, &spec(2, confirms)).await;
        is_recorded(&local).await;
        local.lose_disks(&[1]);
        let plan = plan(&local).await;
        assert!(plan.verdict == RecoveryVerdict::Lossless && plan.begun.is_none(), "{plan:?}");
        awaits(&local, ConditionReason::AwaitingConfirmation).await;
        local.kill_operator();
        local.start();
        awaits(&local, ConditionReason::AwaitingConfirmation).await;
        local.write_with_annotation(&spec(2, confirms), "confirm-recovery", &plan.id);
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-0", "db-2"]).await;
        local.verify_and_stop(ctx, load).await;
    });
}

/// Of five disks two are gone, a third cannot be read, and one that is left had fallen behind. Nothing is begun; with
/// leave it is, and what stood on the other is there. Fewer members are asked for meanwhile, and come.
#[test]
fn less_than_half_of_the_disks_waits_for_leave() {
    kvorum_test(STORY, async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, &spec(5, "")).await;
        put(&local.client(&[2]), "canary", "to be damaged").await;
        let load = local.load();
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        is_recorded(&local).await;
        signal(local.processes()["db-3"], Signal::STOP);
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        let told = put(&local.client(&[4]), "load/told", "by the source").await;
        for (member, text) in [(2, "canary"), (4, "by the source")] {
            until(&format!("{text:?} to be on the disk of db-{member}"), WAIT_TIMEOUT, async || {
                holds(edit::is_in_log(&local.member(member).join("data"), text), "it is not")
            })
            .await;
        }
        local.while_operator_paused(|| {
            // All of them: whoever runs on would tell db-3 what it has missed.
            local.processes().into_values().for_each(kill);
            local.remove_disk(0);
            local.remove_disk(1);
            edit::damage_log(&local.member(2).join("data"), "canary");
        });
        let plan = plan(&local).await;
        ctx.note(&format!("{plan:?}"));
        assert_eq!((plan.source.as_str(), plan.verdict), ("db-4", RecoveryVerdict::LossPossible));
        assert!(plan.why[0].starts_with("only 2 of 5 voter volumes survived intact"), "{:?}", plan.why);
        assert_eq!(plan.absent, ["db-0", "db-1", "db-2"]);
        let whole = plan.survivors.iter().filter(|left| left.checksum == "ok");
        let left: Vec<_> = whole.map(|left| (left.member.as_str(), left.last)).collect();
        assert!(matches!(left[..], [("db-3", behind), ("db-4", last)] if behind < last), "{left:?}");
        awaits(&local, ConditionReason::AwaitingConfirmation).await;
        assert_eq!(self::plan(&local).await.begun, None);
        let calls = load.stop().await;
        local.write_with_annotation(&spec(2, ""), "confirm-recovery", &plan.id);
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-4", "db-5"]).await;
        let done = recovered(&local).await;
        assert!(!done.automatic && done.verdict == RecoveryVerdict::LossPossible, "{done:?}");
        let client = local.client(&[4, 5]);
        ctx.note(&keeps_what_the_source_had(&client, &plan, &calls, told).await);
        put(&client, "load/after", "the recovery").await;
        local.wait_for_quarantine(&[2, 3]).await;
        local.stop().await;
    });
}

/// A bit is flipped in the middle of the only log that is left. A person agrees, and what was written before that is
/// there again.
#[test]
fn what_can_be_read_of_the_only_disk_that_is_left_comes_back_when_a_person_agrees() {
    kvorum_test(STORY, async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, &spec(3, "")).await;
        for number in 0..50 {
            put(&local.client(&[1]), &format!("key-{number}"), "value").await;
        }
        let data = local.member(1).join("data");
        until("db-1 to have written it", WAIT_TIMEOUT, async || {
            holds(edit::is_in_log(&data, "key-49"), "it has not")
        })
        .await;
        local.while_operator_paused(|| {
            local.processes().into_values().for_each(kill);
            [0, 2].into_iter().for_each(|ordinal| local.remove_disk(ordinal));
            edit::damage_log(&data, "key-30");
        });
        let plan = plan(&local).await;
        ctx.note(&format!("{plan:?}"));
        assert_eq!((plan.source.as_str(), plan.verdict), ("db-1", RecoveryVerdict::LossPossible));
        assert!(
            plan.why[0].starts_with("the volume of db-1 is damaged and readable only up to"),
            "{:?}",
            plan.why
        );
        assert_eq!(plan.absent, ["db-0", "db-2"]);
        awaits(&local, ConditionReason::AwaitingConfirmation).await;
        local.write_with_annotation(&spec(3, ""), "confirm-recovery", &plan.id);
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-1", "db-3", "db-4"]).await;
        let kept = range(&local.client(&[1, 3, 4]), &crate::prefix_request("key-")).await;
        let mut kept: Vec<_> = kept.kvs.iter().map(|kv| text(&kv.key)).collect();
        kept.sort_by_key(|key| key.len());
        assert_eq!(kept, (0..30).map(|number| format!("key-{number}")).collect::<Vec<_>>());
        local.stop().await;
    });
}

/// Nobody but the operator changes the membership, until the spec lets everybody; then half of the disks
/// are no proof any more. The disk that was lost is found before anybody agrees to the plan, which is dropped.
#[test]
fn an_open_membership_is_changed_by_hand_and_proves_nothing() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, &spec(2, "")).await;
        is_recorded(&local).await;
        let client = local.client(&[0, 1]);
        let stranger = ["http://127.9.9.9:2380".to_owned()];
        let refused = retry(async || client.add_member(&stranger, Role::Learner, None).await).await;
        let refused = refused.expect_err("it is managed");
        assert!(refused.text().unwrap_or_default().contains("spec.membership to Open"), "{refused:?}");
        assert_eq!(refused.code(), Some(Code::FailedPrecondition));
        let open = "{replicas: 2, membership: Open, recovery: {detectionWindowSeconds: 1}}";
        local.write(open);
        until("the membership to be open", WAIT_TIMEOUT, async || {
            let status = local.status()?;
            let told = status.recovery.as_ref().is_some_and(|recovery| recovery.managed_since.is_none());
            holds(told && is_ready(&status) && status.pending_changes.is_empty(), &status.operation)
        })
        .await;
        let stranger = add_member(&client, &stranger[0], Role::Learner).await;
        let drifts = |status: &KvorumClusterStatus| condition(status, ConditionType::MembershipDrift).0;
        until("the stranger to be told of", WAIT_TIMEOUT, async || {
            let status = local.status()?;
            holds(drifts(&status) == ConditionStatus::True, &status.conditions)
        })
        .await;
        // Who came by hand goes by hand.
        remove_member(&client, stranger).await;
        until("the stranger to be gone", WAIT_TIMEOUT, async || {
            let status = local.status()?;
            holds(drifts(&status) == ConditionStatus::False && is_ready(&status), &status.operation)
        })
        .await;
        local.lose_disks(&[0]);
        let plan = plan(&local).await;
        assert!(plan.why.iter().any(|why| why.contains("manual membership changes")), "{plan:?}");
        awaits(&local, ConditionReason::AwaitingConfirmation).await;
        local.restore_disks(&[0]);
        local.wait_for_voters(&["db-0", "db-1"]).await;
        let status = local.status().expect("a status");
        let recovery = status.recovery.unwrap_or_default();
        assert_eq!((status.epoch, recovery.plan, recovery.history), (None, None, Vec::new()));
        local.verify_and_stop(ctx, load).await;
    });
}

/// Then the people do it, as docs/fix/quorum-on-kubernetes.md says.
#[test]
fn left_to_people_a_plan_is_told_and_nobody_is_stopped() {
    kvorum_test(STORY, async |ctx| {
        let spec = spec(3, ", policy: Manual");
        let (mut local, load) = LocalCluster::start_with_load(ctx, &spec).await;
        let calls = load.stop().await;
        local.lose_disks(&[0, 1]);
        let left = local.processes();
        let told_plan = plan(&local).await;
        assert_eq!(told_plan.source, "db-2");
        assert_eq!(local.processes(), left);
        awaits(&local, ConditionReason::ManualOnly).await;

        let recorded = local.status().expect("a status").recovery.and_then(|recovery| recovery.membership);
        let voters = recorded.expect("the members are recorded").voters;
        let lost: Vec<_> =
            voters.into_iter().filter(|member| member.name != "db-2").map(|lost| lost.id).collect();
        local.write(&spec.replacen('{', "{paused: true, ", 1));
        until("the operator to pause", WAIT_TIMEOUT, async || {
            let status = local.status()?;
            holds(status.phase == Some(Phase::Paused), &status.operation)
        })
        .await;
        kill(left["db-2"]);
        let (lost, data) = (format!("--lost={}", lost.join(",")), local.dir.join("members/db-2/data"));
        let data = data.to_str().expect("a path is text");
        // A process that was killed holds its disk until all of it is over.
        let shown = until("a plan", WAIT_TIMEOUT, async || recover(&["plan", "-w=json", &lost, data])).await;
        let shown: serde_json::Value = serde_json::from_str(&shown).expect("it is JSON");
        let plan = shown["plan"].as_str().expect("it has a name");
        recover(&["apply", &format!("--plan={plan}"), &lost, data]).expect("it is carried out");
        local.write(&spec);
        local.wait_for_voters(&["db-2", "db-3", "db-4"]).await;
        assert_eq!(local.status().expect("a status").epoch, Some(format!("1-{plan}")));
        let by_hand =
            RecoveryPlan { token: shown["token"].as_str().expect("it has a token").to_owned(), ..told_plan };
        ctx.note(&keeps_what_the_source_had(&local.client(&[2, 3, 4]), &by_hand, &calls, 0).await);
        local.stop().await;
    });
}

/// And so is a majority of it.
#[test]
fn the_whole_cluster_killed_is_a_plain_restart() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, &spec(3, "")).await;
        // The operator stays, for its claim of the ports keeps other stories' clusters from them.
        for killed in [&["db-0", "db-1", "db-2"][..], &["db-0", "db-2"]] {
            let processes = local.processes();
            local.while_operator_paused(|| killed.iter().for_each(|name| kill(processes[*name])));
            load.wait_for_writes(50, WAIT_TIMEOUT).await;
            let status = local.ready().await;
            assert_eq!((voters(&status), status.epoch.as_deref()), (vec!["db-0", "db-1", "db-2"], None));
        }
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn all_disks_lost_founds_nothing_until_a_person_gives_the_data_up() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, &spec(1, "")).await;
        load.stop().await;
        let cluster = local.status().expect("a status").cluster_id.expect("it is formed");
        let spent = || local.json("status.json").unwrap_or_default()["spentConfirmation"].clone();

        // A confirmation that is set while the cluster serves does not answer a later loss.
        local.write_with_annotation(&spec(1, ""), "confirm-empty-cluster", &cluster);
        local
            .until("the confirmation to be spent", async || {
                holds(spent()["value"] == cluster.as_str(), spent())
            })
            .await;
        local.lose_disks(&[0]);
        local
            .wait_for_condition(ConditionType::DataLost, ConditionStatus::True, ConditionReason::DataLost)
            .await;
        local.write(&spec(1, ""));
        local.until("its removal to be recorded", async || holds(spent()["removed"] == true, spent())).await;
        assert_eq!(local.status().expect("a status").cluster_id.as_ref(), Some(&cluster));
        assert!(local.processes().is_empty());

        local.write_with_annotation(&spec(1, ""), "confirm-empty-cluster", &cluster);
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-1"]).await;
        let status = local.status().expect("a status");
        assert_ne!(status.cluster_id, Some(cluster));
        let load = local.load();
        local.verify_and_stop(ctx, load).await;
    });
}

/// One of four disks is lost, and another member does not answer. Were that one lost as well, half of the disks would do
/// for a recovery that asks nobody; but nobody can tell, so nothing is begun. When it answers again it is the same
/// cluster, in the same life.
#[test]
fn a_majority_that_was_only_silent_comes_back_as_it_was() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, &spec(4, "")).await;
        is_recorded(&local).await;
        let before = local.ready().await;
        let silent = local.processes()["db-2"];
        signal(silent, Signal::STOP);
        local.lose_disks(&[0]);
        awaits(&local, ConditionReason::AwaitingUnknown).await;
        // Long past the time after which lost disks would be judged.
        tokio::time::sleep(Duration::from_secs(10)).await;
        let status = local.status().expect("a status");
        assert_eq!(condition(&status, ConditionType::Recovery).1, ConditionReason::AwaitingUnknown);
        assert_eq!(condition(&status, ConditionType::QuorumLost).0, ConditionStatus::True);
        assert_eq!((status.recovery.and_then(|recovery| recovery.plan), status.epoch), (None, None));
        signal(silent, Signal::CONT);
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-1", "db-2", "db-3", "db-4"]).await;
        let after = local.status().expect("a status");
        assert_eq!((after.epoch, after.cluster_id), (None, before.cluster_id));
        local.verify_and_stop(ctx, load).await;
    });
}

/// Half of the disks go, and then half of those that came in their place. The operator dies while the first recovery is
/// carried out; the second waits for a person, since one an hour is enough for nobody's leave.
#[test]
fn a_cluster_that_was_brought_back_is_brought_back_again() {
    kvorum_test(STORY, async |ctx| {
        let spec = spec(2, "");
        let (mut local, load) = LocalCluster::start_with_load(ctx, &spec).await;
        is_recorded(&local).await;
        local.lose_disks(&[0]);
        until("the recovery to begin", WAIT_TIMEOUT, async || {
            let recovery = local.status()?.recovery.unwrap_or_default();
            let begun = recovery.plan.as_ref().is_some_and(|plan| plan.begun.is_some());
            holds(begun || !recovery.history.is_empty(), &recovery)
        })
        .await;
        local.kill_operator();
        local.start();
        local.wait_for_voters(&["db-1", "db-2"]).await;
        let first = local.status().expect("a status").epoch.expect("a new life");
        assert!(first.starts_with("1-"), "{first}");
        is_recorded(&local).await;
        load.wait_for_writes(20, WAIT_TIMEOUT).await;

        local.lose_disks(&[1]);
        let plan = self::plan(&local).await;
        local.write_with_annotation(&spec, "confirm-recovery", &plan.id);
        local.wait_for_voters(&["db-2", "db-3"]).await;
        let second = local.status().expect("a status").epoch.expect("a new life");
        assert!(second.starts_with("2-"), "{second}");
        local.verify_and_stop(ctx, load).await;
    });
}
