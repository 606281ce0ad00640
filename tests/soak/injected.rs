//! Shows that each check fails on an error of its kind.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::{put, watch_request};
use kvorum_testkit::process::kill;
use rustix::process::Signal;

use crate::access::Login;
use crate::operations::Operation;
use crate::resources::Resource::{Descriptors, Files, MemoryKib};
use crate::run::{Check, Soak};

#[test]
fn each_check_finds_its_error() {
    kvorum_test(Duration::from_secs(180), async |ctx| {
        let mut soak = Soak::start(ctx, None).await;
        let root = soak.root();

        // A member of another cluster has other data.
        let other = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        soak.check_hashes(vec![root.clone(), other.client()], other.put("other", "data").await).await;

        // A write appears that no client of the load has made, an event is lost, and two leases end early.
        put(&root, "load/0", "phantom").await;
        let lost = put(&root, "app/lost", "event").await;
        soak.mark().await;
        soak.watchers[0].events().retain(|event| event.kv.as_ref().unwrap().mod_revision != lost);
        for id in [soak.lease.0.0, crate::gateway::LEASE_ID] {
            root.call(&pb::LeaseRevokeRequest { id }).await.unwrap();
        }

        // Watchers with long keys, their connections, and files pile up.
        let mut watches = Vec::new();
        for round in 0..3 {
            for number in 0..30 {
                let request = watch_request(&format!("app/{round}/{number}/{}", "x".repeat(500_000)), 0);
                let mut watch = soak.access.balanced(Login::App).watch(request).await.unwrap();
                watch.next().await.unwrap().unwrap();
                watches.push(watch);
                fs::write(soak.programs.local.member(0).join(format!("{round}-{number}")), "").unwrap();
            }
            soak.samples.take(&soak.programs).unwrap();
        }
        drop(watches);

        // The members die outside any fault of the schedule, and the operator is too late to restart them.
        soak.programs.local.kill_operator();
        soak.programs.local.processes().into_values().for_each(kill);
        soak.wait_until_ready(Duration::from_secs(12)).await;
        soak.programs.local.start();

        // A compaction overtakes the archiver, and a drill meets the stale archive.
        soak.programs.archiver.signal(Signal::KILL);
        soak.step(Operation::Drill, None).await;
        let compaction = pb::CompactionRequest { revision: soak.mark().await, physical: true };
        retry(async || root.compact(&compaction).await).await.unwrap();
        soak.programs.archiver = soak.backups.start_archiver();
        soak.backups.window(soak.mark().await).await.unwrap();

        // A program panics after the last step.
        let mut log = fs::File::options().append(true).open(&soak.backups.archiver_log).unwrap();
        log.write_all(b"thread 'main' panicked: no leader\n").unwrap();

        let failed = BTreeSet::from_iter(soak.finish().await.into_iter().map(|(check, _)| check));
        let checks = [
            Check::History,
            Check::Watches,
            Check::Lease,
            Check::Hashes,
            Check::Ready,
            Check::Requests,
            Check::Gateway,
            Check::Commands,
            Check::Window,
            Check::Restores,
            Check::Warnings,
            Check::Panics,
            Check::Growth(MemoryKib),
            Check::Growth(Descriptors),
            Check::Growth(Files),
        ];
        assert_eq!(Vec::from_iter(checks.into_iter().filter(|check| !failed.contains(check))), []);
    });
}
