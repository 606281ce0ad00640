//! Runs random fault schedules under client load. A seed fixes the schedule, but not the timing of the processes.

use std::time::Duration;

use kvorum::client::{Client, Role};
use kvorum_testkit::call::{add_member, promote_member, remove_member};
use kvorum_testkit::cluster::ClusterConfig;
use kvorum_testkit::context::server_test;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tokio::time::sleep;

use crate::disk::SlowDisk;
use crate::leases::LeaseWorkload;
use crate::schedule::{Fault, Schedule, Step, healthy_majority};
use crate::testbed::Testbed;

macro_rules! seeds {
    ($workload:expr; $($name:ident = $seed:literal)*) => {$(
        #[test]
        fn $name() {
            run($seed, $workload);
        }
    )*};
}

seeds! {
    Workload::Keys;
    seed_01 = 1  seed_02 = 2  seed_03 = 3  seed_04 = 4  seed_05 = 5
    seed_06 = 6  seed_07 = 7  seed_08 = 8  seed_09 = 9  seed_10 = 10
    seed_11 = 11 seed_12 = 12 seed_13 = 13 seed_14 = 14 seed_15 = 15
    seed_16 = 16 seed_17 = 17 seed_18 = 18 seed_19 = 19 seed_20 = 20
}

seeds! {
    Workload::Leases(LeaseWorkload::new());
    leases_01 = 1 leases_02 = 2 leases_03 = 3 leases_04 = 4
    leases_05 = 5 leases_06 = 6 leases_07 = 7 leases_08 = 8
}

/// The workloads run separately, because the linearizability check must account for every revision.
enum Workload {
    Keys,
    Leases(LeaseWorkload),
}

impl Workload {
    fn start_clients(&mut self, testbed: &mut Testbed<'_>, index: usize, seed: u64) {
        match self {
            Workload::Keys => testbed.start_clients(index, seed),
            Workload::Leases(leases) => leases.start_clients(&testbed.cluster.members[index], seed),
        }
    }
}

fn run(seed: u64, mut workload: Workload) {
    server_test(Duration::from_secs(30), async |ctx| {
        let mut plan = ClusterConfig::default();
        let schedule = Schedule::generate(seed, plan.election);
        plan.members = schedule.members;
        plan.flags.push(format!("--strict-reconfig-check={}", schedule.strict_reconfig));
        if schedule.frequent_snapshots {
            plan.flags.extend(["--snapshot-count=40".into(), "--snapshot-catchup-entries=5".into()]);
        }
        // A member has this many API threads by default from 15 cores.
        if ctx.server.is_kvorum && seed.is_multiple_of(2) {
            plan.flags.push("--kvorum-api-threads=8".into());
        }
        let mut testbed = Testbed::new(ctx, plan).await;
        for index in testbed.all() {
            workload.start_clients(&mut testbed, index, seed);
        }
        for step in schedule.steps {
            testbed.sort_leader_first().await;
            let names: Vec<_> = testbed.cluster.members.iter().map(|member| &member.name).collect();
            ctx.note(&format!("{:.3} {names:?} {step:?}", jiff::Timestamp::now()));
            match step {
                Step::Inject { faults, duration } => inject(&mut testbed, &faults, duration).await,
                Step::RefusedRemoval => remove_after_refusal(&mut testbed).await,
                Step::Replace { member, kill_in_promotion, kill_in_removal } => {
                    add_voter(&mut testbed, &mut workload, seed, kill_in_promotion).await;
                    remove_voter(&mut testbed, member, kill_in_removal).await;
                }
            }
            testbed.expect_write_on_every_member().await;
        }
        match workload {
            Workload::Keys => testbed.verify().await,
            Workload::Leases(leases) => leases.verify(testbed).await,
        }
    });
}

async fn inject(testbed: &mut Testbed<'_>, faults: &[Fault], duration: Duration) {
    let mut disks = Vec::new();
    for &fault in faults {
        match fault {
            Fault::Kill(index) => testbed.kill(index).await,
            Fault::Pause(index) => testbed.cluster.members[index].pause(),
            Fault::SlowDisk(index, delay) => {
                disks.push(SlowDisk::attach(testbed.ctx, &testbed.cluster.members[index], delay).await);
            }
            Fault::Link(from, to, fault) => testbed.inject_one_way(from, to, fault),
        }
    }
    match healthy_majority(testbed.cluster.members.len(), faults) {
        Some(majority) => testbed.expect_writes_for(&majority, duration).await,
        None => sleep(duration).await,
    }
    drop(disks);
    testbed.network.heal();
    for &fault in faults {
        match fault {
            Fault::Kill(index) => testbed.start(index).await,
            Fault::Pause(index) => testbed.cluster.members[index].resume(),
            Fault::SlowDisk(..) | Fault::Link(..) => {}
        }
    }
}

async fn add_voter(
    testbed: &mut Testbed<'_>,
    workload: &mut Workload,
    seed: u64,
    kill_after: Option<Duration>,
) {
    let (client, index) = (admin_client(testbed), testbed.cluster.members.len());
    let id = add_member(&client, &testbed.cluster.prepare_joining().peer_url, Role::Learner).await;
    testbed.start(index).await;
    workload.start_clients(testbed, index, seed);
    testbed.cluster.members[index].ready().await;
    tokio::join!(promote_member(&client, id), disrupt_change(testbed, kill_after));
    if kill_after.is_some() {
        testbed.start(0).await;
    }
    testbed.expect_write_on_every_member().await;
}

async fn remove_voter(testbed: &mut Testbed<'_>, index: usize, kill_after: Option<Duration>) {
    testbed.sort_leader_first().await;
    let (client, id) = (admin_client(testbed), testbed.cluster.members[index].id().await);
    tokio::join!(remove_member(&client, id), disrupt_change(testbed, kill_after));
    if kill_after.is_some() && index != 0 {
        testbed.start(0).await;
    }
    testbed.retire(index).await;
}

async fn remove_after_refusal(testbed: &mut Testbed<'_>) {
    let all = testbed.all();
    let (majority, minority) = all.split_at(all.len() / 2 + 1);
    let id = testbed.cluster.members[1].id().await;
    for &index in minority {
        testbed.kill(index).await;
    }
    testbed.expect_writes_for(majority, 2 * testbed.election_timeout()).await;
    let client = admin_client(testbed);
    until("the strict check to refuse the removal", WAIT_TIMEOUT, async || {
        let error = client.remove_member(id, None).await.expect_err("the removal would cost the quorum");
        holds(error.text() == Some("etcdserver: unhealthy cluster"), &error)
    })
    .await;
    for &index in minority {
        testbed.start(index).await;
    }
    remove_member(&client, id).await;
    testbed.retire(1).await;
}

/// Kills the leader if `kill_after` is set, and checks that the other members accept writes.
async fn disrupt_change(testbed: &mut Testbed<'_>, kill_after: Option<Duration>) {
    if let Some(delay) = kill_after {
        sleep(delay).await;
        testbed.kill(0).await;
    }
    testbed.expect_writes_for(&testbed.all()[1..], testbed.election_timeout()).await;
}

fn admin_client(testbed: &Testbed<'_>) -> Client {
    testbed.cluster.client().with_call_timeout(2 * testbed.election_timeout())
}
