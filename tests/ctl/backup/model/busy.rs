//! Undo on a busy prefix, under a quota, with a compaction at every step.
//!
//! An application takes locks, works through a queue and stores orders, while its users are deleted by mistake. The
//! first command that `diff` suggests must return the users and nothing else. Each run of that undo is killed after a
//! transaction, and the cluster is compacted. Every write of the application must succeed and stay.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kvorum::proto::etcdserverpb::LeaseGrantRequest;
use kvorum_testkit::context::seed_or;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::super::fixture::{compact, delete, put};
use super::super::undo::{Ctl, on_both, set, set_with_lease, values};

const USERS: usize = 8;
const USER_BYTES: usize = 100_000;
const QUOTA_BYTES: i64 = 4_000_000;
const LEASE: i64 = 7;

struct Application<'a> {
    member: &'a Member,
    random: StdRng,
    /// What the cluster must hold after the undo.
    expected: BTreeMap<Bytes, Bytes>,
    queue: VecDeque<String>,
}

impl Application<'_> {
    async fn set(&mut self, key: &str) -> i64 {
        self.expected.insert(key.to_owned().into(), "1".into());
        set(self.member, key, "1").await
    }

    async fn delete(&mut self, key: &str) {
        self.expected.remove(key.as_bytes());
        delete(self.member, key, "").await;
    }

    /// Handles one order, and returns its revision.
    async fn work(&mut self) -> i64 {
        let id: u32 = self.random.random();
        for (lock, lease) in [(format!("/app/locks/{id:x}"), LEASE), ("/app/mutex".to_owned(), 0)] {
            set_with_lease(self.member, &lock, "", lease).await;
            self.delete(&lock).await;
        }
        let item = format!("/app/queue/{id}");
        self.set(&item).await;
        self.queue.push_back(item);
        while self.queue.len() > self.random.random_range(0..3) {
            let item = self.queue.pop_front().unwrap();
            self.delete(&item).await;
        }
        self.set(&format!("/app/orders/{id}")).await
    }

    async fn count_users(&self) -> usize {
        values(self.member).await.keys().filter(|key| key.starts_with(b"/app/users/")).count()
    }
}

fn user(index: usize) -> String {
    format!("/app/users/{index}")
}

async fn run(ctl: Ctl<'_>, member: &Member, seed: u64, is_loop: bool) {
    member.client().call(&LeaseGrantRequest { id: LEASE, ttl: 3600 }).await.unwrap();
    for index in 0..USERS {
        put(member, &user(index), USER_BYTES).await;
    }
    let (random, expected) = (StdRng::seed_from_u64(seed), values(member).await);
    let mut app = Application { member, random, expected, queue: VecDeque::new() };
    for index in 0..2 * USERS {
        app.work().await;
        match index.checked_sub(USERS) {
            Some(index) if is_loop => _ = delete(member, &user(index), "").await,
            Some(0) => _ = delete(member, "/app/users/", "/app/users0").await,
            _ => {}
        }
    }
    let found = ctl.try_json("diff /app/").await.unwrap()["largestDeletions"][0]["command"].take();
    let line = found.as_str().unwrap().strip_prefix("kvorumctl ").unwrap();

    // History fills the quota until the undo does not fit. The values are small, because each commit of etcd copies
    // the neighbors of the newest revision, and large ones would take the rest of the quota at once.
    while !ctl.try_json(&format!("{line} --dry-run")).await.unwrap()["space"].to_string().contains("false") {
        for _ in 0..12 {
            put(member, "/filler", USER_BYTES / 4).await;
        }
        app.delete("/filler").await;
    }
    let confirm = ctl.try_plan(line).await.unwrap();
    let refusal = ctl.try_json(&confirm).await.unwrap_err();
    app.work().await;
    ctl.follow(&refusal).await;

    while let count @ ..3 = app.count_users().await {
        compact(member, app.work().await).await;
        let mut child = ctl.command(&format!("{confirm} --rate=1")).spawn().unwrap();
        until("a transaction", WAIT_TIMEOUT, async || holds(app.count_users().await > count + 1, count))
            .await;
        child.kill().await.unwrap();
    }
    // A client deletes a user that has returned, and writes one that has not.
    app.delete(&user(0)).await;
    app.set(&user(USERS - 1)).await;
    compact(member, app.work().await).await;
    let error = ctl.try_json(&confirm).await.unwrap_err();
    assert!(error.contains("/app/users/0 and 1 more changed after the plan"), "{error}");
    app.work().await;
    let found = values(member).await;
    assert!(found == app.expected, "{line} left {:?}", found.keys());
}

fn check(is_loop: bool) {
    on_both(&[&format!("--quota-backend-bytes={QUOTA_BYTES}")], async |ctx, member| {
        run(Ctl::without_store(ctx, &member), &member, ctx.use_seed(seed_or(0)), is_loop).await;
    });
}

#[test]
fn the_advice_for_a_loop_returns_only_what_was_lost() {
    check(true);
}

#[test]
fn the_advice_for_a_range_returns_only_what_was_lost() {
    check(false);
}
