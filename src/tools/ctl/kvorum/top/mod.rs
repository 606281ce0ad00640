//! `top`: the largest prefixes, the hottest keys and the busiest clients of a cluster.
//!
//! `members` asks each member for its traffic, and `scan` asks one of them for the prefixes. `report` merges the
//! responses, and `screen` lays them out.

mod keyboard;
mod members;
mod report;
mod scan;
mod screen;
mod tenants;

use std::io::IsTerminal;
use std::time::Duration;

use kvorum_proto::kvorumpb::PrefixesRequest;
use tokio::time::{Instant, sleep_until};

use self::keyboard::Keyboard;
use self::members::Members;
use self::report::Report;
use self::scan::Scanner;
use crate::base::command::{Command, online_with};
use crate::base::fail::{Exit, Failure};
use crate::base::flags::parse_duration;
use crate::base::globals::Globals;
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::base::text;

/// The longest window that a member counts for.
const WINDOW_MAX: Duration = Duration::from_secs(5);
const PREFIX_BYTES_MAX: usize = 512;
const DEFAULT_ROWS: usize = 10;
/// How long a live report waits for a scan before it shows the previous one.
const SCAN_PATIENCE: Duration = Duration::from_millis(200);

#[derive(clap::Args)]
struct Options {
    /// Print one report and exit, with 1 if it is incomplete
    #[arg(long)]
    once: bool,
    /// Time between reports, from 100ms to 1h
    #[arg(long, default_value = "2s", value_parser = parse_duration)]
    interval: Duration,
    /// Add up only the keys with this prefix
    #[arg(long, default_value = "")]
    prefix: String,
    /// Segments after --prefix that form a group, up to 16 (0: single keys)
    #[arg(long, default_value = "2")]
    depth: i64,
    /// Rows per table, up to 100 (0: fit the terminal, or else 10)
    #[arg(long, default_value = "0")]
    limit: i64,
}

/// The options after their validation.
struct Settings {
    is_once: bool,
    interval: Duration,
    prefixes: PrefixesRequest,
    rows: Option<usize>,
}

impl Settings {
    fn new(Options { once, interval, prefix, depth, limit }: Options) -> Result<Settings, Failure> {
        let up_to = |name: &str, value: i64, max: u32| {
            let valid = u32::try_from(value).ok().filter(|value| *value <= max);
            valid
                .ok_or_else(|| Failure::bad_args(format!("--{name}={value} is out of range; use 0 to {max}")))
        };
        if !(Duration::from_millis(100)..=Duration::from_secs(3600)).contains(&interval) {
            let interval = text::duration(interval);
            return Err(Failure::bad_args(format!("--interval={interval} is out of range; use 100ms to 1h")));
        }
        if prefix.len() > PREFIX_BYTES_MAX {
            let length = prefix.len();
            return Err(Failure::bad_args(format!(
                "--prefix has {length} bytes; use at most {PREFIX_BYTES_MAX}"
            )));
        }
        Ok(Settings {
            is_once: once,
            interval,
            prefixes: PrefixesRequest { prefix: prefix.into(), depth: up_to("depth", depth, 16)? },
            rows: Some(up_to("limit", limit, 100)? as usize).filter(|rows| *rows > 0),
        })
    }
}

pub(crate) fn command() -> Command {
    online_with("top", "Shows the largest prefixes, the hottest keys and the busiest clients", run).details(
        "It asks every member, and needs the root role if authentication is on. -w json prints JSON.\n\
         Press q to quit.",
    )
}

async fn run(mut session: Session, options: Options) -> Result<(), Failure> {
    if !session.args().is_empty() {
        return Err(Failure::bad_args("top takes no argument; select keys with --prefix"));
    }
    let settings = Settings::new(options)?;
    let (globals, printer) = session.globals()?;
    if matches!(printer.format, Format::Fields | Format::Protobuf) {
        let format = session.write_out();
        return Err(Failure::new(
            Exit::BadFeature,
            format!("top has no --write-out={format}; use simple or json"),
        ));
    }
    let reports = print_reports(&globals, globals.timeouts.call, &settings, printer.format);
    let keyboard = if settings.is_once { None } else { Keyboard::open()? };
    let Some(mut keyboard) = keyboard else { return reports.await };
    tokio::select! {
        result = reports => result,
        () = keyboard.wait_for_quit() => Ok(()),
    }
}

async fn print_reports(
    globals: &Globals,
    timeout: Duration,
    settings: &Settings,
    format: Format,
) -> Result<(), Failure> {
    let mut members = Members::list(globals.connect().await?, timeout).await?;
    let mut scanner = Scanner::new(settings.prefixes.clone(), globals.transfer_timeout);
    loop {
        let next = Instant::now() + settings.interval;
        let samples = members.sample(settings.interval.min(WINDOW_MAX)).await?;
        let sizes = scanner.refresh(&samples, (!settings.is_once).then_some(SCAN_PATIENCE)).await;
        let report = Report::new(jiff::Timestamp::now(), &samples, sizes, tenants::collect(&samples).await);
        let is_complete = report.complete;
        print(render(report, settings, format))?;
        if settings.is_once {
            return if is_complete { Ok(()) } else { Err(Failure::failed("the report is incomplete")) };
        }
        sleep_until(next).await;
    }
}

fn render(report: Report, settings: &Settings, format: Format) -> String {
    let rows = settings.rows.unwrap_or(DEFAULT_ROWS);
    if format == Format::Json {
        return serde_json::to_string(&report.limited_to(rows)).expect("a report is valid JSON") + "\n";
    }
    match terminal_size().filter(|_| !settings.is_once) {
        Some((width, height)) => {
            // Overwrites the screen instead of clearing it first, which would flicker.
            let lines = screen::render_within(&report, settings.rows, width, height);
            format!("\x1b[H{}\x1b[K\n\x1b[J", lines.join("\x1b[K\n"))
        }
        None => screen::render(&report, [rows; 4], usize::MAX).join("\n") + "\n\n",
    }
}

/// Leaves the last column and row free, because writing to them can wrap or scroll.
fn terminal_size() -> Option<(usize, usize)> {
    let stdout = Some(std::io::stdout()).filter(IsTerminal::is_terminal)?;
    let size =
        rustix::termios::tcgetwinsize(stdout).ok().filter(|size| size.ws_col > 1 && size.ws_row > 1)?;
    Some((usize::from(size.ws_col) - 1, usize::from(size.ws_row) - 1))
}
