//! What a run prints: one line for each event, the members' own logs, and a final [`Report`].

use std::cell::{Cell, RefCell};
use std::fmt::{self, Display, Write};
use std::time::Duration;

use kvorum_simulator::Report;
use tracing::field::Field;
use tracing::span::{Attributes, Id};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

thread_local! {
    static REPORT: RefCell<Report> = RefCell::default();
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// The name of the host whose turn it is.
    static HOST: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Returns the true time since the start of the run. Members see their own clocks instead.
pub(crate) fn now() -> Duration {
    NOW.get()
}

/// Records the end of a step, after which no host has its turn.
pub(crate) fn end_step(now: Duration) {
    HOST.take();
    NOW.set(now);
}

pub(crate) fn log(message: impl Display) {
    let source =
        HOST.with_borrow(|host| host.rsplit_once('.').map_or("==".to_owned(), |(_, id)| format!("m{id}")));
    println!("{:8.3} {source} {message}", now().as_secs_f64());
}

pub(crate) fn count(name: &str) {
    REPORT.with_borrow_mut(|report| *report.counts.entry(name.to_owned()).or_default() += 1);
}

pub(crate) fn counted(name: &str) -> u64 {
    REPORT.with_borrow(|report| report.counts.get(name).copied().unwrap_or(0))
}

pub(crate) fn record_traffic(bytes: &[u8]) {
    REPORT.with_borrow_mut(|report| {
        report.traffic = crc32c::crc32c_append(report.traffic ^ now().subsec_millis(), bytes);
    });
}

/// Ends the run because `check` has failed.
pub(crate) fn fail(check: &str, evidence: impl Display) -> ! {
    log(format_args!("FAILED {check}: {evidence}"));
    finish(Some(format!("{check}: {evidence}")))
}

pub(crate) fn finish(failure: Option<String>) -> ! {
    Report { failure, simulated: now(), ..REPORT.take() }.exit()
}

/// Adds the members' logs to the trace, and fails the run on any panic, which tokio would catch.
///
/// `RUST_LOG` selects other logs, such as `info,openraft=debug`.
pub(crate) fn install() {
    let default = Targets::new().with_target("kvorum", Level::INFO).with_target("openraft", Level::ERROR);
    let targets = std::env::var("RUST_LOG").ok().and_then(|text| text.parse().ok()).unwrap_or(default);
    let targets = targets.with_target("turmoil::sim", Level::INFO);
    let subscriber = tracing_subscriber::registry().with(MemberLogs).with(targets);
    tracing::subscriber::set_global_default(subscriber).expect("a process runs one seed");
    std::panic::set_hook(Box::new(|panic| fail("panic", panic.to_string().replace('\n', " "))));
}

/// Counts the paths of a transfer that only a member's log shows.
fn count_transfers(line: &str) {
    for (text, unless, name) in [
        (" reused_bytes=", " reused_bytes=0", "transfer reused stored blocks"),
        (" seed_bytes=", " seed_bytes=0", "transfer copied from a seed"),
        ("receiving snapshot", "WARN", "snapshot begun"),
        ("cannot store the snapshot", "free bytes", "snapshot interrupted"),
        ("fetched the files of an import", "WARN", "files fetched for an adoption"),
        ("fetched a later state", "WARN", "later state fetched for an adoption"),
    ] {
        if line.contains(text) && !line.contains(unless) {
            count(name);
        }
    }
}

struct MemberLogs;

impl<S: Subscriber> Layer<S> for MemberLogs {
    /// turmoil runs each turn of a host in a new span.
    fn on_new_span(&self, span: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        if span.metadata().name() == "node" {
            span.record(&mut |_: &Field, name: &dyn fmt::Debug| {
                HOST.set(format!("{name:?}").replace('"', ""))
            });
        }
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            _ = match field.name() {
                "message" => write!(line, " {value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        count_transfers(&line);
        log(line);
    }
}
