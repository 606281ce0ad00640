//! Runs each workload on a new cluster of Kvorum and then of etcd.

use std::fmt::Write;
use std::time::Duration;

use tokio::time::sleep;

use crate::common::bench::{Bench, Turn, story};
use crate::common::cluster::{Cluster, Plan};
use crate::common::tools::{Server, etcd};
use crate::kubernetes::{self, Kubernetes};
use crate::pods::{self, Values};
use crate::traffic::{LIGHT_RATE, connect, fill, light_load, stop_after};
use crate::usage::{Usage, disk_megabytes, memory_megabytes};
use crate::{events, kvorum, positive_number, report};

/// The name, title and member count of each workload.
const ROWS: [(&str, &str, usize); 6] = [
    ("idle", "idle", 3),
    ("light", "200 puts of 2 kB a second", 3),
    ("events", "kernel events", 3),
    ("history", "8 versions of 10,000 Pods, one member", 1),
    ("random", "the same with incompressible values", 1),
    ("kubernetes", "Kubernetes", 3),
];
const TIMED: Duration = Duration::from_secs(30);
const COUNTED: Duration = Duration::from_secs(10);
/// Lets deferred work end.
const SETTLE: Duration = Duration::from_secs(5);

type Figures = Vec<(&'static str, f64)>;

#[test]
fn versus_etcd() {
    let names = ROWS.map(|(name, ..)| name).join(" ");
    let wanted = std::env::var("KVORUM_WORKLOAD_ROWS").unwrap_or(names.clone());
    let scale = positive_number("KVORUM_WORKLOAD_SCALE", 0.15);
    story(Turn::Alone, Duration::from_mins(20), async |bench| {
        let mut table = format!(
            "Measured on Kvorum {} and {} CPUs. The Kubernetes load is scaled by {scale}.\n{}\n\n\
             | workload | metric | kvorum | etcd | ratio |\n|---|---|--:|--:|--:|\n",
            env!("CARGO_PKG_VERSION"),
            std::thread::available_parallelism().unwrap(),
            pods::describe(),
        );
        for name in wanted.split_whitespace() {
            let row = ROWS.iter().find(|row| row.0 == name);
            let &(_, mut title, members) =
                row.unwrap_or_else(|| panic!("KVORUM_WORKLOAD_ROWS contains {name:?}: use some of {names}"));
            let ours = measure(bench, kvorum(), members, name, scale).await;
            let theirs = measure(bench, etcd(), members, name, scale).await;
            for ((metric, ours), (_, theirs)) in ours.into_iter().zip(theirs) {
                let ratio = match ours / theirs {
                    ratio if !ratio.is_finite() => "-".to_owned(),
                    ratio if ratio < 0.01 => format!("**{ratio:.3}**"),
                    ratio => format!("**{ratio:.2}**"),
                };
                let title = std::mem::take(&mut title);
                writeln!(table, "| {title} | {metric} | {} | {} | {ratio} |", round(ours), round(theirs))
                    .unwrap();
            }
        }
        bench.note(&table);
        report::publish("workloads", &table).unwrap();
    });
}

async fn measure(bench: &Bench, server: Server, members: usize, row: &str, scale: f64) -> Figures {
    let flags = vec!["--quota-backend-bytes=17179869184".into(), "--log-level=error".into()];
    let mut cluster = Cluster::form(bench, Plan { server, members, flags, ..Plan::default() }).await;
    sleep(SETTLE).await;
    let figures = match row {
        "idle" => idle(&cluster).await,
        "light" => light(&cluster).await,
        "events" => kernel_events(&cluster).await,
        "history" => history(&cluster, pods::pod).await,
        "random" => history(&cluster, pods::encrypted).await,
        _ => kubernetes(&cluster, scale).await,
    };
    for member in &mut cluster.members {
        member.kill();
        member.wipe();
    }
    bench.note(&format!("{row}: {}: {figures:.2?}", cluster.plan.server.path.display()));
    figures
}

async fn idle(Cluster { members, .. }: &Cluster) -> Figures {
    let before = Usage::now(members);
    sleep(TIMED).await;
    let (used, seconds) = (Usage::since(members, before), TIMED.as_secs_f64());
    vec![
        ("CPU ms per second", used.cpu_seconds * 1e3 / seconds),
        ("wake-ups per second", used.wake_ups / seconds),
        ("anonymous MB", memory_megabytes(members)),
    ]
}

async fn light(Cluster { members, .. }: &Cluster) -> Figures {
    let clients = connect(members, 30).await;
    let before = Usage::now(members);
    let puts = light_load(&clients, &stop_after(TIMED)).await;
    let (used, count) = (Usage::since(members, before), puts.count() as f64);
    vec![
        ("CPU us per put", used.cpu_seconds * 1e6 / count),
        ("wake-ups per put", used.wake_ups / count),
        ("kB written per put", used.written_bytes / 1e3 / count),
        ("p50 ms", puts.millis(0.5)),
        ("p99 ms", puts.millis(0.99)),
    ]
}

async fn kernel_events(Cluster { members, .. }: &Cluster) -> Figures {
    let (idle, seconds) = (events::count(members, COUNTED).await, COUNTED.as_secs_f64());
    let clients = connect(members, 30).await;
    // The load outlasts the count, which starts a little later.
    let stop = stop_after(COUNTED + Duration::from_secs(1));
    let (_, busy) = tokio::join!(light_load(&clients, &stop), events::count(members, COUNTED));
    let puts = LIGHT_RATE * seconds;
    vec![
        ("system calls per idle second", idle.system_calls / seconds),
        ("hand-offs per idle second", idle.hand_offs / seconds),
        ("syncs per idle second", idle.syncs / seconds),
        ("system calls per put", busy.system_calls / puts),
        ("hand-offs per put", busy.hand_offs / puts),
        ("syncs per put", busy.syncs / puts),
    ]
}

async fn history(Cluster { members, .. }: &Cluster, values: Values) -> Figures {
    let clients = connect(members, 30).await;
    let before = Usage::now(members);
    for version in 0..8 {
        fill(&clients, 10_000, 1, values, version).await;
    }
    sleep(SETTLE).await;
    let used = Usage::since(members, before);
    vec![
        ("MB on disk", disk_megabytes(&members[0].data_dir)),
        ("MB written", used.written_bytes / 1e6),
        ("CPU s", used.cpu_seconds),
    ]
}

async fn kubernetes(Cluster { members, .. }: &Cluster, scale: f64) -> Figures {
    let load = Kubernetes::create(&connect(members, 12).await, scale).await;
    sleep(SETTLE).await;
    let servers = connect(members, 3).await;
    let before = Usage::now(members);
    let [pods, leases, pages] = load.run(&servers).await;
    let (used, seconds) = (Usage::since(members, before), kubernetes::DURATION.as_secs_f64());
    vec![
        ("CPU ms per second", used.cpu_seconds * 1e3 / seconds),
        ("MB written per second", used.written_bytes / 1e6 / seconds),
        ("Pod update, p50 ms", pods.millis(0.5)),
        ("Pod update, p99 ms", pods.millis(0.99)),
        ("Lease update, p99 ms", leases.millis(0.99)),
        ("list page, p50 ms", pages.millis(0.5)),
        ("anonymous MB", memory_megabytes(members)),
        ("MB on disk", disk_megabytes(&members[0].data_dir)),
    ]
}

fn round(value: f64) -> String {
    let decimals = [100.0, 10.0].iter().filter(|limit| value < **limit).count();
    format!("{value:.decimals$}")
}
