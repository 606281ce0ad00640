//! Weeks of overwrites on the production sample, in minutes.
//!
//! The memory limit is an eighth of the sample's, and remains the tightest limit. Long keys fill the index quickly.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use kvorum::client::{Client, User};
use kvorum::proto::etcdserverpb::PutRequest;
use tokio::time::MissedTickBehavior;

use crate::backups::{Resource, SCHEDULE};
use crate::bench::Bench;
use crate::cluster::Access;
use crate::restores::block_on;
use crate::scenes::STEP;
use crate::{drills, production};

/// The index's share of a limit of 128Mi.
const LIMIT_BYTES: u64 = 32 << 20;
const KEY_BYTES: u64 = 32 << 10;
const PUTS: u64 = 20 * LIMIT_BYTES / KEY_BYTES;
/// Fills 4% of the limit per second.
const PUT_INTERVAL: Duration = Duration::from_millis(25);

pub(crate) fn overwrites(bench: &'static Bench) -> Result<()> {
    let scale_down = |sample: &str| {
        sample.replace("memory: 1Gi", "memory: 128Mi").replace("minRetention: 5m", "minRetention: 2s")
    };
    let (db, _store) = production::apply(bench, scale_down)?;
    let service = Access::to_service(bench, db.name)?;
    let password = std::fs::read_to_string(production::credentials(bench)?.path().join("password"))?;
    let client = service.client()?.as_user(User { name: "app".to_owned(), password });
    let written = Arc::new(AtomicU64::new(0));
    let writer = tokio::spawn(write(client, written.clone()));
    let wait_for_quarter = |quarter: u64| {
        bench.wait(&format!("quarter {quarter} of the puts"), STEP * 6, || {
            Ok(writer.is_finished() || written.load(Ordering::Relaxed) >= PUTS * quarter / 4)
        })
    };
    wait_for_quarter(1)?;
    let capacity = db.get()?["status"]["capacity"].take();
    ensure!(capacity["limit"] == "Memory" && capacity["limitBytes"] == LIMIT_BYTES, "{capacity}");
    db.patch("{snapshotCount: 9000}")?;
    wait_for_quarter(2)?;
    db.wait_ready(3)?;
    production::lose_volume(bench)?;
    wait_for_quarter(3)?;
    db.wait_ready(3)?;
    db.patch("{snapshotCount: 8000}")?;
    wait_for_quarter(4)?;
    block_on(writer)??;
    db.wait_ready(3)?;
    ensure!(!db.uids("pods")?.contains_key("production-1"), "no member was replaced");

    let schedule = Resource::named(bench, SCHEDULE, db.name);
    schedule.patch("{drill: {schedule: '@yearly'}}")?;
    let status = drills::drill(&db, &schedule, "aged", "DrillPassed")?;
    bench.say(format!("window: {}\nwarnings: {:#?}", status["recoverableWindow"], db.warnings()?));
    production::delete(db)
}

/// A restart may interrupt a put, but none may be refused for space.
async fn write(client: Client, written: Arc<AtomicU64>) -> Result<()> {
    let mut ticks = tokio::time::interval(PUT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    while let count @ ..PUTS = written.load(Ordering::Relaxed) {
        ticks.tick().await;
        let key = format!("/app/{}{}", count % 16, "k".repeat(KEY_BYTES as usize));
        match client.put(&PutRequest { key: key.into(), ..PutRequest::default() }).await {
            Ok(_) => _ = written.fetch_add(1, Ordering::Relaxed),
            Err(error) => {
                ensure!(error.code() != Some(tonic::Code::ResourceExhausted), "put {count}: {error}")
            }
        }
    }
    Ok(())
}
