//! A document becomes a running cluster and is followed as it is edited: the operator's local
//! platform with real servers, clients writing and reading all the while.

use std::fs;
use std::time::{Duration, Instant};

use kvorum::api::{ConditionReason, ConditionStatus, ConditionType};
use kvorum_testkit::call::{members, range};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put;
use kvorum_testkit::local::{LocalCluster, is_ready, is_true, pid_of, spec, voters, watch_member_lists};
use kvorum_testkit::process::{kill, signal};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

/// As after somebody has set an image of an older release: the disk needs a later one.
#[test]
fn a_member_that_is_too_old_for_its_disk_says_what_is_to_be_done_and_loses_nothing() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let spec = |snapshot_count: u32| format!("{{replicas: 1, snapshotCount: {snapshot_count}}}");
        let mut local = LocalCluster::start_ready(ctx, &spec(5000)).await;
        put(&local.client(&[0]), "key", "kept").await;
        local.stop().await;
        let path = local.member(0).join("data/member/identity.json");
        let own = fs::read_to_string(&path).expect("a member has one");
        let mut later: Value = serde_json::from_str(&own).expect("it is JSON");
        later["readableSince"] = "99.1".into();
        fs::write(&path, later.to_string()).expect("it is written");
        local.start();
        local
            .wait_for_condition(
                ConditionType::Degraded,
                ConditionStatus::True,
                ConditionReason::DowngradeRefused,
            )
            .await;
        local.wait_until_blocked_on("set spec.image to Kvorum 99.1 or later").await;
        assert!(!is_true(&local.status().expect("a status"), ConditionType::DataLost));
        assert_eq!(fs::read_to_string(&path).expect("it is there"), later.to_string());
        // For the release that was there before, this disk is as it was; and the spec is edited to have it back.
        fs::write(&path, own).expect("it is written");
        local.apply(&spec(6000), 1).await;
        assert_eq!(range(&local.client(&[0]), &crate::range_request("key")).await.kvs.len(), 1);
        local.stop().await;
    });
}

#[test]
fn a_document_becomes_a_cluster_that_changes_one_member_at_a_time() {
    kvorum_test(Duration::from_secs(300), async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, &spec(3, 5000)).await;
        let formed = local.ready().await;
        assert_eq!(voters(&formed), ["db-0", "db-1", "db-2"]);

        let load = local.load();
        let stop = CancellationToken::new();
        let watcher = watch_member_lists(local.client(&[0, 1, 2]), stop.clone());

        // A member that is on its way turns back when it is not wanted any more.
        local.write(&spec(5, 5000));
        until("db-3 to be added", WAIT_TIMEOUT, async || {
            holds(local.log_text().contains("learner db-3 is"), local.log_text())
        })
        .await;
        assert_eq!(voters(&local.apply(&spec(3, 5000), 3).await), ["db-0", "db-1", "db-2"]);

        let grown = local.apply(&spec(5, 5000), 5).await;
        assert_eq!(voters(&grown), ["db-0", "db-1", "db-2", "db-4", "db-5"]);
        local.move_leader_to(5).await;
        let shrunk = local.apply(&spec(3, 5000), 3).await;
        assert_eq!(voters(&shrunk), ["db-0", "db-1", "db-2"]);
        assert!(local.log_text().contains("transfer leadership from db-5"), "{}", local.log_text());
        let endpoints = format!("Endpoints      {}\n", shrunk.endpoints.join(","));
        assert!(local.log_text().contains(&endpoints), "{}", local.log_text());
        // README waits for this line, also if the output is no terminal.
        let log = local.log_text();
        let suggestions = Vec::from_iter(log.lines().filter(|line| line.contains("Try next")));
        assert!(matches!(suggestions[..], [line] if line.contains("env.sh")), "{log}");
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        // Nobody asked the servers before they would agree.
        assert!(!local.log_text().contains("unhealthy cluster"), "{}", local.log_text());

        // New settings reach the members one by one, the leader last.
        let before = local.processes();
        let leader = local.status().expect("a status").leader.expect("a leader");
        local.apply(&spec(3, 6000), 3).await;
        assert!(
            before.iter().all(|(name, pid)| local.processes()[name] != *pid),
            "not everybody was restarted"
        );
        let told = local.log_text();
        let stops: Vec<_> =
            told.lines().filter_map(|line| line.split_once(" Stop ")).map(|(_, stop)| stop).collect();
        let last = stops.last().expect("members were stopped");
        assert!(last.trim_start().starts_with(&format!("stop {leader}:")), "{last}");

        // Nothing is done that could not be written down before.
        let no_file = local.dir.join("status.new");
        until("no status to be on its way", WAIT_TIMEOUT, async || {
            fs::create_dir(&no_file).map_err(|error| error.to_string())
        })
        .await;
        local.write(&spec(4, 6000));
        until("the operator to say so", WAIT_TIMEOUT, async || {
            holds(local.log_text().contains("write the status"), local.log_text())
        })
        .await;
        assert_eq!(members(&local.client(&[0, 1, 2])).await.len(), 3);
        fs::remove_dir(&no_file).expect("it is empty");

        // A name is not used again, and a dead member is started again on its disk.
        local.wait_for_voters(&["db-0", "db-1", "db-2", "db-6"]).await;
        let again = local.status().expect("a status");
        let id = again.members[1].id.clone();
        kill(local.processes()["db-1"]);
        until("the death of db-1 to be seen", WAIT_TIMEOUT, async || {
            holds(local.log_text().contains("start db-1: db-1 terminated"), local.log_text())
        })
        .await;
        assert_eq!(local.ready().await.members[1].id, id);

        // The operator dies in the middle of a change, and the next one goes on.
        local.write(&spec(5, 6000));
        until("db-7 to be added", WAIT_TIMEOUT, async || {
            holds(local.log_text().contains("add db-7 as learner"), local.log_text())
        })
        .await;
        let left_behind = local.processes();
        local.kill_operator();
        // That one comes to the folder by another way.
        let (folder, link) = (local.dir.display().to_string(), ctx.dir().join("link"));
        std::os::unix::fs::symlink(&local.dir, &link).expect("a link");
        let arguments = local.launch.arguments.iter_mut().filter(|argument| **argument == folder);
        arguments.for_each(|argument| *argument = link.display().to_string());
        local.start();
        local
            .until("five members", async || {
                let status = local.status()?;
                holds(is_ready(&status) && status.replicas == 5, &status.operation)
            })
            .await;
        let processes = local.processes();
        assert!(left_behind.iter().all(|(name, pid)| processes.get(name) == Some(pid)), "{processes:?}");
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        stop.cancel();
        let looks =
            watcher.await.expect("the watcher does not panic").unwrap_or_else(|wrong| panic!("{wrong}"));
        assert!(looks > 100, "{looks} looks");
        let judged = load.verify_with(&local.client(&[0, 1, 2])).await;
        ctx.note(&format!("{judged:?}"));

        // Everything is stopped, and comes back with its data. The status is still the one from before.
        local.stop().await;
        local.start();
        let client = local.client(&[0, 1, 2]);
        let kept = until("the data to be back", WAIT_TIMEOUT, async || {
            client.range(&super::prefix_request("load/")).await.map_err(|error| error.to_string())
        })
        .await;
        assert_eq!(kept.kvs.len(), 4);
        local.stop().await;
    });
}

/// A member loses all of its disk, another the data on it, a third is asked to move: each gives way to
/// a new one, and what is left of the old disks is left as it is.
#[test]
fn members_that_fail_are_replaced() {
    kvorum_test(Duration::from_secs(300), async |ctx| {
        const SPEC: &str = "{replicas: 3, storage: {retention: {onScaleIn: Delete}}}";
        let (local, load) = LocalCluster::start_with_load(ctx, SPEC).await;
        let stop = CancellationToken::new();
        let watcher = watch_member_lists(local.client(&[0, 1, 2]), stop.clone());

        local.lose_disks(&[1]);
        local.wait_for_voters(&["db-0", "db-2", "db-3"]).await;
        // Found again it is no member's any more.
        local.restore_disks(&[1]);
        local.wait_for_quarantine(&[1]).await;
        local.wait_for_voters(&["db-0", "db-2", "db-3"]).await;

        let emptied = local.member(2);
        fs::write(emptied.join("kept"), "by whom it may concern").expect("a file beside the data");
        local.while_operator_paused(|| {
            fs::rename(emptied.join("data"), ctx.dir().join("data of db-2"))
                .expect("the data are taken away");
            kill(pid_of(&emptied));
        });
        local.wait_for_voters(&["db-0", "db-3", "db-4"]).await;
        until("the disk of db-2 to be quarantined", WAIT_TIMEOUT, async || {
            let mark = local.json("members/db-2/mark.json").unwrap_or_default();
            holds(mark["quarantined"].is_string() && mark["retired"] == true, &mark)
        })
        .await;
        assert!(emptied.join("kept").exists());
        let replaced = local.status().expect("a status").replaced;
        let replaced: Vec<_> = replaced.iter().map(|told| (&*told.member, &*told.because)).collect();
        assert_eq!(replaced[0], ("db-1", "db-1 has failed: its volume is missing"));
        assert_eq!(replaced[1].0, "db-2", "{replaced:?}");

        local.write_with_annotation(SPEC, "replace", "db-0");
        local.wait_for_voters(&["db-3", "db-4", "db-5"]).await;
        stop.cancel();
        let looks = watcher.await.expect("the watcher does not panic");
        assert!(looks.unwrap_or_else(|wrong| panic!("{wrong}")) > 0);
        local.verify_and_stop(ctx, load).await;
    });
}

/// It is there for the platform, and the leader has no contact with it. One that comes back again and again before its
/// time is over has not failed, however long it was away in all.
#[test]
fn a_member_that_hangs_is_replaced_after_a_while() {
    kvorum_test(Duration::from_secs(300), async |ctx| {
        const AFTER: Duration = Duration::from_secs(10);
        let spec = format!("{{replicas: 3, replacement: {{unhealthyAfterSeconds: {}}}}}", AFTER.as_secs());
        let (local, load) = LocalCluster::start_with_load(ctx, &spec).await;
        let slow = local.processes()["db-1"];
        let begun = Instant::now();
        while begun.elapsed() < AFTER {
            for (sent, is_away) in [(Signal::STOP, true), (Signal::CONT, false)] {
                signal(slow, sent);
                until(&format!("db-1 to be away: {is_away}"), WAIT_TIMEOUT, async || {
                    let members = local.status()?.members;
                    let told = members.iter().find(|member| member.name == "db-1").ok_or("it has left")?;
                    holds(told.unreachable_since.is_some() == is_away, told)
                })
                .await;
            }
        }
        assert_eq!(local.status().expect("a status").replaced, []);

        signal(slow, Signal::STOP);
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-0", "db-2", "db-3"]).await;
        assert_eq!(local.status().expect("a status").replaced[0].member, "db-1");
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn wrong_documents_are_told_and_leave_the_cluster_alone() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let mut local = LocalCluster::new(ctx);
        local.write("{replicas: 0}");
        local.start();
        let mut refused = local.operator.take().expect("it was started");
        assert_eq!(refused.wait_for_exit(WAIT_TIMEOUT).await.code(), Some(1));
        assert!(local.log_text().contains("spec.replicas is 0: must be 1 or more"), "{}", local.log_text());

        local.write("{replicas: 1, storage: {className: fast}}");
        local.start();
        let ready = local.ready().await;
        let load = local.load();
        let processes = local.processes();
        let story = [
            ("{replica: 3}", "spec.replica is unknown: valid fields are"),
            ("{replicas: 0}", "spec.replicas is 0: must be 1 or more"),
            (
                "{replicas: 3, timing: {electionTimeoutMs: 400}, storage: {className: fast}}",
                "spec.timing.electionTimeoutMs is 400: must be at least five times",
            ),
            ("{replicas: 3, bootstrap: {srv: {own: {}}}}", "the field is immutable; revert it to static"),
            ("[3", "the manifest is not valid YAML"),
        ];
        for (spec, said) in story {
            local.write(spec);
            until(said, WAIT_TIMEOUT, async || holds(local.log_text().contains(said), local.log_text()))
                .await;
        }
        assert_eq!(local.processes(), processes);
        let after = local.ready().await;
        assert_eq!((after.observed_generation, after.members), (ready.observed_generation, ready.members));
        local.verify_and_stop(ctx, load).await;
    });
}

/// New timings that no two members could live with side by side: elections are raised everywhere
/// before any heartbeat is, and nobody calls an election meanwhile but those who hand over.
#[test]
fn timings_that_do_not_suit_each_other_are_rolled_in_two_goes() {
    kvorum_test(Duration::from_secs(300), async |ctx| {
        let local = LocalCluster::start_ready(ctx, "{replicas: 3}").await;
        let load = local.load();
        local.apply("{replicas: 3, timing: {heartbeatIntervalMs: 300, electionTimeoutMs: 3000}}", 3).await;
        load.wait_for_writes(20, WAIT_TIMEOUT).await;
        let told = local.log_text();
        let rolled = |field: &str| {
            let because = format!("has an outdated {field}");
            told.lines().position(|line| line.contains(" stop db-") && line.contains(&because))
        };
        let first = rolled("spec.timing.electionTimeoutMs").unwrap_or_else(|| panic!("{told}"));
        let second = rolled("spec.timing.heartbeatIntervalMs").unwrap_or_else(|| panic!("{told}"));
        assert!(first < second, "{told}");
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn a_second_local_operator_is_refused_until_the_first_is_gone() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, "{replicas: 1}").await;
        let processes = local.processes();
        let (code, output) = kvorum_testkit::process::run(&local.launch, WAIT_TIMEOUT).await;
        assert!(code == Some(1) && output.contains("is in use by another kvorum-operator"), "{output}");

        local.kill_operator();
        local.start();
        local.apply("{replicas: 2}", 2).await;
        assert_eq!(local.processes()["db-0"], processes["db-0"]);
        local.stop().await;
    });
}
