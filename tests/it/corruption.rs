//! Members whose data differ although every checksum is right: found, and out, while the others serve.

use std::time::Duration;

use kvorum::reason::ReasonCode;
use kvorum_client::{Agreement, MemberState, ServerState};
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit;
use kvorum_testkit::load::{Load, put, put_request};
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

const STORY: Duration = Duration::from_secs(90);

/// What clients wrote, and what a member then reads from its disk.
pub(crate) const WRITTEN: &str = "as it was written";
pub(crate) const READ: &str = "as it is read now";

/// A member that lags far behind would have the leader's data by a snapshot, and nothing would differ.
pub(crate) const ALL_BY_LOG: &str = "--snapshot-catchup-entries=10000000";

fn flags(checks: &str) -> Vec<String> {
    vec![checks.to_owned(), "--snapshot-count=20".to_owned(), ALL_BY_LOG.to_owned()]
}

/// Forms a cluster of which this many members, by place, are stopped and have other data than the rest.
async fn diverged(ctx: &TestContext, flags: Vec<String>, different: &[usize]) -> Cluster {
    let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
    cluster.put("canary", WRITTEN).await;
    for number in 0..40 {
        cluster.put(&format!("later/{number}"), "value").await;
    }
    for at in different {
        let member = &mut cluster.members[*at];
        until("the canary to be in a checkpoint", WAIT_TIMEOUT, async || {
            edit::segment_with(&member.data_dir, WRITTEN).ok_or_else(|| "it is not".to_owned())
        })
        .await;
        member.stop().await;
        // There may be a newer one by now, and that is the one that counts.
        let newest = edit::segment_with(&member.data_dir, WRITTEN);
        edit::change_value(&newest.expect("each has the canary"), WRITTEN, READ);
    }
    cluster
}

/// Until the member has stepped out; all it says then.
async fn is_out(member: &Member) -> MemberState {
    until(&format!("{} to step out", member.name), WAIT_TIMEOUT, async || {
        let said = member.state().await?;
        holds(said.state == ServerState::Safe, &said)?;
        assert_eq!(said.reason_code, Some(ReasonCode::DataCorrupt));
        Ok(said)
    })
    .await
}

#[test]
fn a_member_whose_data_differ_steps_out_for_ever_and_the_others_serve() {
    kvorum_test(STORY, async |ctx| {
        let mut cluster = diverged(ctx, flags("--kvorum-corruption-check-time=1s"), &[1]).await;
        let rest: Vec<String> = [0, 2].map(|at: usize| cluster.members[at].client_url.clone()).into();
        let load = Load::with_endpoints(&rest, 3);
        cluster.members[1].start();
        let said = is_out(&cluster.members[1]).await;
        ctx.note(&said.reason);
        assert!(
            said.reason.starts_with("this member's data differs from the majority's: at revision "),
            "{said:?}"
        );
        assert!(said.position.checksum.contains("this member's data differs"), "{said:?}");
        assert_eq!(said.waiting_for.len(), 0);

        // Alive, not ready, no part of anything; the same after a restart.
        for _ in 0..2 {
            let client = cluster.members[1].client();
            assert_eq!(client.http_get("/livez").await.expect("it answers probes").code, 200);
            assert!(!client.ready().await.expect("it answers probes").healthy);
            assert!(client.range(&crate::range_request("canary")).await.is_err(), "it serves its data");
            cluster.members[1].stop().await;
            cluster.members[1].start();
            assert_eq!(is_out(&cluster.members[1]).await.reason, said.reason);
        }
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        let client = cluster.members[0].client().clone();
        let leader = until("somebody to lead", WAIT_TIMEOUT, async || {
            let status = client.status().await.map_err(|error| error.to_string())?;
            holds(status.leader != 0, &status).map(|()| status.leader)
        })
        .await;
        let members = [cluster.members[0].id().await.0, cluster.members[2].id().await.0];
        assert!(members.contains(&leader), "{leader:x} leads");
        let judged = load.verify_with(&client).await;
        ctx.note(&format!("{judged:?}"));
    });
}

#[test]
fn a_leader_whose_data_differ_hands_over_and_steps_out() {
    kvorum_test(STORY, async |ctx| {
        // Nobody looks before it leads.
        let mut cluster = diverged(ctx, flags("--kvorum-corruption-check-time=0s"), &[1]).await;
        let rest: Vec<String> = [0, 2].map(|at: usize| cluster.members[at].client_url.clone()).into();
        let load = Load::with_endpoints(&rest, 3);
        cluster.members[1].flags.retain(|flag| !flag.starts_with("--kvorum-corruption"));
        cluster.members[1].flags.push("--kvorum-corruption-check-time=1s".to_owned());
        cluster.start().await;
        let id = cluster.members[1].id().await;
        until("it to lead, and to step out", WAIT_TIMEOUT, async || {
            let said = cluster.members[1].state().await?;
            if said.state == ServerState::Safe {
                return Ok(());
            }
            let mut answers = Vec::new();
            for at in [0, 2] {
                answers.push(cluster.members[at].client().move_leader(id).await);
            }
            Err(format!("{said:?}, {answers:?}"))
        })
        .await;
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        load.verify_with(&cluster.members[0].client().clone()).await;
    });
}

/// Two against one that is away, or one against one: nobody can tell who is right, so everybody stays.
#[test]
fn without_a_majority_nobody_steps_out_and_the_leader_says_who_differs() {
    kvorum_test(STORY, async |ctx| {
        let mut cluster = diverged(ctx, flags("--kvorum-corruption-check-time=1s"), &[1]).await;
        cluster.members[2].kill();
        cluster.members[1].start();
        cluster.members[1].ready().await;
        let found = until("the leader to tell", WAIT_TIMEOUT, async || {
            let mut told = Vec::new();
            for at in [0, 1] {
                told.push(cluster.members[at].state().await?.compared);
            }
            let differs =
                told.iter().flatten().find(|compared| compared.agreement == Agreement::NoMajority).cloned();
            differs.ok_or_else(|| format!("{told:?}"))
        })
        .await;
        ctx.note(&found.detail);
        let silent = format!("{} did not respond", cluster.members[2].name);
        assert!(found.detail.contains(&silent), "{found:?}");
        for at in [0, 1] {
            assert_eq!(cluster.members[at].state().await.expect("it serves").state, ServerState::Voter);
        }
        // The third one decides.
        cluster.members[2].start();
        is_out(&cluster.members[1]).await;
        // Two of three serve.
        put(cluster.members[0].client(), "after", "1").await;
    });
}

#[test]
fn etcds_own_checks_raise_the_alarm_for_whoever_differs_and_nobody_serves_its_keys() {
    kvorum_test(STORY, async |ctx| {
        let mut flags = flags("--corrupt-check-time=1s");
        flags.push("--feature-gates=CompactHashCheck=true".to_owned());
        let mut cluster = diverged(ctx, flags, &[1]).await;
        cluster.members[1].start();
        let accused = until("it to say who it is", WAIT_TIMEOUT, async || {
            cluster.members[1].status().await.map_err(|error| error.to_string())
        })
        .await;
        let accused = accused.header.unwrap_or_default().member_id;
        let client = cluster.members[0].client().clone();
        let alarms = until("the alarm", WAIT_TIMEOUT, async || {
            let alarms = client.alarms().await.map_err(|error| error.to_string())?.alarms;
            holds(!alarms.is_empty(), "there is none")?;
            Ok(alarms)
        })
        .await;
        let named: Vec<_> = alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm)).collect();
        assert_eq!(named, [(accused, 2)]);
        let refused = retry(async || client.put(&put_request("after", "1")).await).await;
        let refused = refused.expect_err("the alarm is on");
        assert_eq!(refused.text(), Some("etcdserver: corrupt cluster"));
        let ready = client.http_get("/readyz/data_corruption").await.expect("it answers probes").text();
        assert_eq!(ready, "[-]data_corruption failed: alarm activated: CORRUPT\n\n");
    });
}

#[test]
fn a_member_whose_data_differ_does_not_start_when_it_looks_first() {
    kvorum_test(STORY, async |ctx| {
        let mut cluster = diverged(ctx, flags("--feature-gates=InitialCorruptCheck=true"), &[1]).await;
        cluster.members[1].start();
        let status = cluster.members[1].wait_for_exit().await;
        assert!(!status.success(), "{status}");
        let log = cluster.members[1].log_text();
        assert!(log.contains("found data inconsistency with peers"), "{log}");
        // Two of three serve.
        put(cluster.members[0].client(), "after", "1").await;
    });
}
