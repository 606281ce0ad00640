//! `check perf` and `check datascale`: write test keys under an unused prefix, report, and delete them.

mod report;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use bytes::Bytes;
use kvorum_client::Client;
use kvorum_proto::etcdserverpb as pb;
use tokio::time::Instant;

use crate::base::fail::{Exit, Failure, describe};
use crate::base::flags::Flags;
use crate::base::interrupt::Interrupt;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::base::terminal::{Unit, progress_bar};
use crate::base::text::quote;
use crate::etcdctl::events::revision;
use crate::etcdctl::kv;
use report::Stats;

const PERF_SECONDS: u32 = 60;
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const MEMORY_METRIC: &str = "process_resident_memory_bytes";

/// One of etcdctl's four workload sizes.
struct Load {
    clients: usize,
    writes_per_second: u32,
    data_scale_keys: u32,
}

impl Load {
    fn parse(name: &str) -> Result<Load, Failure> {
        let (clients, writes_per_second, data_scale_keys) = match name {
            "s" | "small" => (50, 150, 10_000),
            "m" | "medium" => (200, 1000, 100_000),
            "l" | "large" => (500, 8000, 1_000_000),
            "xl" | "xLarge" => (1000, 15_000, 3_000_000),
            _ => return Err(Failure::new(Exit::BadFeature, format!("unknown load option {name}"))),
        };
        Ok(Load { clients, writes_per_second, data_scale_keys })
    }
}

pub(crate) async fn perf(mut session: Session) -> Result<(), Failure> {
    let Load { clients, writes_per_second, .. } = Load::parse(session.flags.text("load"))?;
    let mut check = Check::prepare(&mut session).await?;
    let period = Some(Duration::from_secs(PERF_SECONDS.into()));
    let keys = writes_per_second * PERF_SECONDS;
    let stats = check.write(Writes { clients, keys, key_size: 256, value_size: 1024, period }).await?;
    check.clean_up(&session.flags).await?;
    finish(stats.perf_report(writes_per_second))
}

pub(crate) async fn data_scale(mut session: Session) -> Result<(), Failure> {
    let Load { clients, data_scale_keys: keys, .. } = Load::parse(session.flags.text("load"))?;
    let mut check = Check::prepare(&mut session).await?;
    let before = check.resident_memory("before").await?;
    print(format!(
        "Start data scale check for work load [{keys} key-value pairs, 1024 bytes per key-value, \
         {clients} concurrent clients].\n"
    ))?;
    let stats = check.write(Writes { clients, keys, key_size: 512, value_size: 512, period: None }).await?;
    let after = check.resident_memory("after").await;
    check.clean_up(&session.flags).await?;
    finish(stats.data_scale_report(after? - before))
}

fn finish(report: report::Report) -> Result<(), Failure> {
    print(report.text)?;
    if report.passed { Ok(()) } else { Err(Failure::silent(Exit::Failed)) }
}

struct Writes {
    clients: usize,
    keys: u32,
    key_size: usize,
    value_size: usize,
    /// If set, the writes are spread evenly over this period and stop at its end.
    period: Option<Duration>,
}

struct Check {
    client: Client,
    prefix: String,
    interrupt: Interrupt,
}

impl Check {
    /// Connects and makes sure that the cleanup will delete no existing keys.
    async fn prepare(session: &mut Session) -> Result<Check, Failure> {
        let (client, _) = session.connect().await?;
        let prefix = session.flags.text("prefix").to_owned();
        if !client.range(&kv::prefix_request(prefix.as_bytes(), 1)).await?.kvs.is_empty() {
            // etcdctl quotes the command in only one of its two messages.
            let mark = if session.command == "perf" { "'" } else { "" };
            let fix = format!("{mark}{} del --prefix {prefix}{mark}", session.program);
            let text = format!("prefix {} has keys. Delete with {fix} first", quote(prefix.as_bytes()));
            return Err(Failure::new(Exit::InvalidInput, text));
        }
        Ok(Check { client: client.with_call_timeout(CALL_TIMEOUT), prefix, interrupt: Interrupt::catch()? })
    }

    /// Writes random keys. A signal stops it, but only after the writes in flight, so the cleanup misses none.
    async fn write(&mut self, writes: Writes) -> Result<Stats, Failure> {
        let (start, next, stats) = (Instant::now(), Cell::new(0), RefCell::new(Stats::default()));
        let value = Bytes::from(vec![0; writes.value_size]);
        let bar = progress_bar("Writing", Unit::Keys);
        bar.set_length(writes.keys.into());
        let writers = (0..writes.clients).map(|_| async {
            while next.get() < writes.keys && writes.period.is_none_or(|period| start.elapsed() < period) {
                let index = next.replace(next.get() + 1);
                if let Some(period) = writes.period {
                    tokio::time::sleep_until(start + period * index / writes.keys).await;
                }
                let key = random_key(&self.prefix, writes.key_size);
                let sent = Instant::now();
                let result = self
                    .client
                    .put(&pb::PutRequest { key, value: value.clone(), ..Default::default() })
                    .await;
                stats.borrow_mut().record(result.map(|_| sent.elapsed()).map_err(|error| describe(&error)));
                bar.inc(1);
            }
        });
        let mut writers = futures::future::join_all(writers);
        tokio::select! {
            _ = &mut writers => return Ok(Stats { elapsed: start.elapsed(), ..stats.take() }),
            () = self.interrupt.wait() => next.set(writes.keys),
        }
        writers.await;
        self.delete_keys().await?;
        Err(Failure::failed("context canceled"))
    }

    /// Deletes the test keys and returns the new revision.
    async fn delete_keys(&self) -> Result<i64, Failure> {
        let (key, range_end) = kv::prefix_range(self.prefix.as_bytes());
        match self.client.delete_range(&pb::DeleteRangeRequest { key, range_end, prev_kv: false }).await {
            Ok(response) => Ok(revision(response.header)),
            Err(error) => Err(Failure::failed(format!(
                "cannot delete the test keys with prefix {:?}: {}",
                self.prefix,
                describe(&error)
            ))),
        }
    }

    async fn clean_up(&self, flags: &Flags) -> Result<(), Failure> {
        let revision = self.delete_keys().await?;
        if flags.bool("auto-compact") {
            print(format!("Compacting with revision {revision}\n"))?;
            self.client.compact(&pb::CompactionRequest { revision, physical: true }).await?;
            print(format!("Compacted with revision {revision}\n"))?;
        }
        if flags.bool("auto-defrag") {
            for (endpoint, member) in self.client.endpoints().zip(self.client.each()) {
                print(format!("Defragmenting {endpoint:?}\n"))?;
                member.defragment().await?;
                print(format!("Defragmented {endpoint:?}\n"))?;
            }
        }
        Ok(())
    }

    /// Returns the resident memory of the first endpoint in bytes.
    async fn resident_memory(&self, when: &str) -> Result<f64, Failure> {
        let member = self.client.each().next().ok_or(kvorum_client::Error::NoEndpoint)?;
        let parse = |line: &str| line.strip_prefix(MEMORY_METRIC)?.trim().parse::<f64>().ok();
        let cause = match member.http_get("/metrics").await.map(|page| page.text().lines().find_map(parse)) {
            Ok(Some(bytes)) => return Ok(bytes),
            Ok(None) => format!("could not find: {MEMORY_METRIC}"),
            Err(error) => format!("fetch error: {error}"),
        };
        print(format!("{cause}\nFAIL: Could not read {MEMORY_METRIC} {when} the put operations.\n"))?;
        Err(Failure::silent(Exit::Failed))
    }
}

fn random_key(prefix: &str, size: usize) -> Bytes {
    let mut key = [prefix.as_bytes(), &rand::random::<[u8; 8]>()].concat();
    key.resize(prefix.len() + size, 0);
    key.into()
}
