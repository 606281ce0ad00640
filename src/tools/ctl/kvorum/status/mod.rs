//! `status`: the state of a cluster on one screen, without Kubernetes.
//!
//! `survey` asks the members, `summary` decides what their responses mean, and `view` fills the shared screen.

mod clocks;
mod limits;
pub(crate) mod summary;
mod survey;
#[cfg(test)]
mod tests;
mod view;

use std::io::IsTerminal;
use std::time::Duration;

use jiff::Timestamp;

use self::summary::Summary;
use crate::base::command::{Command, online_with};
use crate::base::fail::{Exit, Failure};
use crate::base::globals::Globals;
use crate::base::print::Format;
use crate::base::screen;
use crate::base::session::Session;
use crate::base::stdout::print;

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

#[derive(clap::Args)]
struct Options {
    /// Refresh every two seconds until interrupted
    #[arg(long)]
    watch: bool,
}

pub(crate) fn command() -> Command {
    online_with("status", "Shows the members, storage, alarms and what to do", run).details(
        "It asks every member, and works without a leader. -w json prints JSON.\n\
         It exits with 1 if the cluster cannot serve reads, or if an alarm blocks writes.",
    )
}

async fn run(mut session: Session, options: Options) -> Result<(), Failure> {
    let [] = session.text_args("status takes no arguments; select the cluster with --endpoints")?;
    let (globals, printer) = session.globals()?;
    if matches!(printer.format, Format::Fields | Format::Protobuf) {
        let format = session.write_out();
        let message = format!("status has no --write-out={format}; use simple or json");
        return Err(Failure::new(Exit::BadFeature, message));
    }
    let (summary, text) = report(&globals, printer.format).await?;
    if options.watch {
        return watch(&globals, printer.format, text).await;
    }
    print(text)?;
    match summary.phase.failure() {
        Some(message) => Err(Failure::failed(message)),
        None => Ok(()),
    }
}

async fn report(globals: &Globals, format: Format) -> Result<(Summary, String), Failure> {
    let survey = survey::run(globals).await?;
    let now = Timestamp::now();
    let summary = Summary::new(&survey, now);
    let text = match format {
        Format::Json => view::json(&summary),
        _ => view::render(&summary, now, screen::width()),
    };
    Ok((summary, text + "\n"))
}

/// Prints the first report, and then a new one after each interval. An outage does not end it.
async fn watch(globals: &Globals, format: Format, first: String) -> Result<(), Failure> {
    let mut latest: Result<String, Failure> = Ok(first);
    loop {
        match latest {
            Ok(text) if format == Format::Json => print(text)?,
            Ok(text) if std::io::stdout().is_terminal() => print(format!("{CLEAR_SCREEN}{text}"))?,
            Ok(text) => print(text + "\n")?,
            Err(failure) => crate::base::stderr::say(&failure.text),
        }
        tokio::time::sleep(REFRESH_INTERVAL).await;
        latest = report(globals, format).await.map(|(_, text)| text);
    }
}
