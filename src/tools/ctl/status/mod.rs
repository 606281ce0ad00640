//! `status`: the state of a cluster on one screen, without Kubernetes.
//!
//! `survey` asks the members, `summary` decides what their responses mean, and `view` fills the shared screen.

mod summary;
mod survey;
#[cfg(test)]
mod tests;
mod view;

use jiff::Timestamp;

use self::summary::Summary;
use crate::fail::{Exit, Failure};
use crate::print::Format;
use crate::{Session, print, screen};

pub(super) async fn run(mut session: Session) -> Result<(), Failure> {
    let [] = session.text_args("status takes no arguments; select the cluster with --endpoints")?;
    let (globals, printer) = session.globals()?;
    if matches!(printer.format, Format::Fields | Format::Protobuf) {
        let format = session.flags.text("write-out");
        let message = format!("status has no --write-out={format}; use simple or json");
        return Err(Failure::new(Exit::BadFeature, message));
    }
    let survey = survey::run(&globals).await?;
    let now = Timestamp::now();
    let summary = Summary::new(&survey, now);
    let text = match printer.format {
        Format::Json => view::json(&summary),
        _ => view::render(&summary, now, screen::width()),
    };
    print(text + "\n")?;
    match summary.phase.failure() {
        Some(message) => Err(Failure::failed(message)),
        None => Ok(()),
    }
}
