//! `migrate check`, the refusals of the single steps, and the guided command.

use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason::ConfirmationRequired;
use kvorum_core::transfer::check::Hazard::{self, *};
use kvorum_core::transfer::switch::SwitchMode;
use kvorum_core::types::LeaseId;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::member::Member;

use super::fixture::*;
use super::switch::{PROMOTE, assert_locked, follow, started_etcd, step};

pub(super) async fn hazards(migrate: &Migrate<'_>) -> Vec<Hazard> {
    let report = migrate.spawn("check --report-only --quiet-period=1s").succeed().await.check.unwrap();
    assert!(!report.unseen.is_empty());
    report.findings.iter().map(|finding| finding.hazard).collect()
}

pub(super) async fn keep_writing(member: &Member) {
    loop {
        put(member.client(), "direct", "").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn lower_limits_are_found_without_a_change_and_refuse_the_switch() {
    test(async |ctx| {
        for program in ["etcd", "etcd-3.5"] {
            let mut etcd = etcd(ctx, program);
            etcd.flags.extend(
                ["--max-txn-ops=300", "--max-request-bytes=5000000", "--quota-backend-bytes=3000000000"]
                    .map(String::from),
            );
            start(&mut etcd).await;
            let (_target, migrate, _follower) = follow(ctx, &etcd).await;
            let before = (contents(etcd.client()).await, migrate.status().await);
            assert_eq!(hazards(&migrate).await, [LowerLimits, Quota]);
            assert_eq!((contents(etcd.client()).await, migrate.status().await), before);

            migrate.spawn("switch").assert_fails(ConfirmationRequired, "--accept=LowerLimits,Quota").await;
            step(&migrate, "forward").await;
            let fix = "--max-txn-ops=300 instead of 128, and --max-request-bytes=5000000 instead of 1572864";
            migrate.spawn(PROMOTE).assert_fails(ConfirmationRequired, fix).await;
            assert_eq!(
                step(&migrate, &format!("{PROMOTE} --accept=LowerLimits")).await.mode,
                SwitchMode::Locked
            );
        }
    });
}

#[test]
fn a_client_that_has_not_moved_refuses_the_switch() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, _follower) = follow(ctx, &etcd).await;
        step(&migrate, "forward").await;
        tokio::select! {
            () = migrate.spawn(PROMOTE).assert_fails(ConfirmationRequired, "key \"direct\"") => {}
            () = keep_writing(&etcd) => {}
        }

        // The renewals of the first show in its TTL, and those of the second only as an open stream.
        for (id, ttl, cause) in [(1, 9, "renews leases at the source"), (2, 3600, "has a keep-alive stream")]
        {
            etcd.client().call(&pb::LeaseGrantRequest { id, ttl }).await.unwrap();
            let direct = etcd.client().keep_alive(LeaseId(id));
            migrate.spawn(PROMOTE).assert_fails(ConfirmationRequired, cause).await;
            drop(direct);
            etcd.client().call(&pb::LeaseRevokeRequest { id }).await.unwrap();
        }

        // The holder of this lock is disconnected, and then moves.
        etcd.client().call(&pb::LeaseGrantRequest { id: 0x2a, ttl: 3600 }).await.unwrap();
        target.client().put(&pb::PutRequest { lease: 0x2a, ..put_request("lock/2a", "") }).await.unwrap();
        migrate.spawn(PROMOTE).assert_fails(ConfirmationRequired, "the holder of a lock").await;
        target.client().keep_alive_once(LeaseId(0x2a)).await.unwrap();

        let request = pb::WatchCreateRequest { key: "key".into(), ..Default::default() };
        let mut watches = [
            etcd.client().watch(request.clone()).await.unwrap(),
            target.client().watch(request).await.unwrap(),
        ];
        for watch in &mut watches {
            assert!(watch.next().await.unwrap().unwrap().created);
        }
        etcd.client().call(&pb::LeaseGrantRequest { id: 3, ttl: 9 }).await.unwrap();
        let _moved = target.client().keep_alive(LeaseId(3));
        assert_eq!(hazards(&migrate).await, [DirectWatches]);
        let [direct, _relayed] = watches;
        drop(direct);
        assert_eq!(hazards(&migrate).await, []);
        assert_eq!(step(&migrate, PROMOTE).await.mode, SwitchMode::Locked);
    });
}

#[test]
fn the_guided_command_waits_for_clients_asks_and_continues() {
    test(async |ctx| {
        let (etcd, file) = (started_etcd(ctx).await, ctx.dir().join("move.yaml"));
        let flags =
            vec!["--kvorum-standby".to_owned(), format!("--kvorum-source-config-file={}", file.display())];
        let target = Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() })
            .await
            .members
            .remove(0);
        std::fs::write(
            &file,
            format!("endpoints: [{}]\nsource-endpoints: {}\n", target.client_url, etcd.client_url),
        )
        .unwrap();
        let mut migrate = Migrate::new(ctx, "", &[]);
        migrate.flags = format!("--config-file={} --command-timeout=20s", file.display());
        // The file overrides the variables of an etcd administrator's shell.
        migrate.environment.push(("ETCDCTL_ENDPOINTS".into(), etcd.client_url.clone()));
        let switch = |flags: &str| migrate.spawn(&format!("switch --quiet-period=1s --timeout=30s {flags}"));

        let interrupted = switch("--yes");
        tokio::select! {
            () = interrupted.wait_for_line("DirectWrites: a client has written key \"direct\"") => drop(interrupted),
            () = keep_writing(&etcd) => {}
        }
        put(target.client(), "forwarded", "").await;
        switch("").assert_fails(ConfirmationRequired, "the source is still the primary").await;
        switch("--yes").assert_fails(ConfirmationRequired, "--clients-cut-off").await;
        assert_locked(&etcd).await;
        assert!(migrate.status().await.next_step.unwrap().contains("migrate mirror --config-file="));
        for _ in 0..2 {
            let revision = put(target.client(), "unmirrored", "").await;
            assert_eq!(
                switch("--clients-cut-off").succeed().await.switch.unwrap().mode,
                SwitchMode::Mirroring
            );
            assert_eq!(contents(etcd.client()).await.0, revision);
        }

        let (_follower, revision) = (migrate.follow(""), put(target.client(), "mirrored", "").await);
        let returning = migrate.spawn("return --timeout=30s");
        returning.wait_for_line("next-step: the source is the primary; move the clients back").await;
        returning.succeed().await;
        assert!(migrate.status().await.next_step.unwrap().contains("move the clients back"));
        assert_eq!(step(&migrate, "forward --stop").await.mode, SwitchMode::Idle);
        assert!(migrate.status().await.next_step.unwrap().starts_with("the source is the primary again"));
        assert_eq!(contents(etcd.client()).await.0, revision);
    });
}

#[test]
fn the_status_names_a_source_file_that_a_member_cannot_read() {
    test(async |ctx| {
        let (etcd, file) = (started_etcd(ctx).await, ctx.dir().join("move.yaml"));
        let flags =
            vec!["--kvorum-standby".to_owned(), format!("--kvorum-source-config-file={}", file.display())];
        let target =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        let migrate = Migrate::new(ctx, &etcd.client_url, &target.members);
        let follower = migrate.follow("");
        follower.wait_for_revision(put(etcd.client(), "key", "").await).await;
        assert!(migrate.status().await.error.unwrap().contains("move.yaml"));
        std::fs::write(&file, format!("source-endpoints: {}\n", etcd.client_url)).unwrap();
        assert_eq!(migrate.status().await.error, None);
    });
}
