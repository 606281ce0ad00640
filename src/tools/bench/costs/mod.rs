//! `costs`: compares the CPU time of single features, each at two sizes, in one table of ratios.
//!
//! Each turn of a row gets a new cluster of one member. A failed request or a wrong response fails the row, and the
//! results of the others are still written.

mod commands;
mod gateway;
mod keys;
mod logins;
mod maintenance;
mod objects;
mod rows;
mod table;
mod turn;

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::comparison::Comparison;
use crate::flags::{parse_number, select_rows};
use crate::machine;
use crate::output::say;
use crate::page::Section;
use crate::tools::ToolFlags;
use crate::wait::{OPERATION_TIMEOUT, within};
use rows::{ROWS, Row};
use table::{Line, Rounds};
use turn::Turn;

const SECTION: Section =
    Section { name: "costs", heading: "# The cost of each feature", replaces_page: false };

#[derive(clap::Args)]
#[command(after_help = rows::help())]
pub(crate) struct Flags {
    #[command(flatten)]
    comparison: Comparison,
    #[command(flatten)]
    tools: ToolFlags,
    /// Rows to run, separated by commas or spaces (default: all)
    #[arg(long)]
    rows: Option<String>,
    /// Which of each row's two sizes to run
    #[arg(long, value_delimiter = ',', default_value = "small,large")]
    sizes: Vec<Size>,
    /// Multiplies every size, by at most 1
    #[arg(long, default_value = "1", allow_hyphen_values = true)]
    scale: String,
    /// How long to measure each size in each round on each server
    #[arg(long, default_value = "2", allow_hyphen_values = true)]
    seconds: String,
    /// Markdown file in which to replace or append the results (default: standard output)
    #[arg(long, value_name = "PATH")]
    out: Option<String>,
    /// Keep the logs and data of a cluster that fails
    #[arg(long, env = "KVORUM_TEST_KEEP", value_parser = clap::builder::FalseyValueParser::new())]
    keep: bool,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Size {
    Small,
    Large,
}

pub(crate) async fn run(flags: &Flags) -> Result<()> {
    let rows = select_rows("--rows", flags.rows.as_deref().unwrap_or_default(), ROWS, |row| row.name)?;
    let scale = parse_number("--scale", &flags.scale, 0.001..=1.0)?;
    let seconds = parse_number("--seconds", &flags.seconds, 0.01..=3600.0)?;
    let versions = flags.comparison.versions()?;
    if rows.iter().any(|row| row.needs_tools) {
        flags.tools.check(&flags.comparison)?;
    }
    let mut lines = Vec::new();
    let mut errors = Vec::new();
    for row in &rows {
        match measure_row(flags, row, scale, Duration::from_secs_f64(seconds)).await {
            Ok(line) => lines.push(line),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    if !lines.is_empty() {
        let method = match flags.comparison.rounds {
            1 => format!("Each figure is from one round of {seconds} s."),
            rounds => {
                format!("Each figure is the median of {rounds} rounds of {seconds} s, with their range.")
            }
        };
        let table = table::format(&flags.comparison.servers(), lines);
        let text = format!("Measured on {versions}.\n{}.\n{method}\n\n{table}", machine::describe());
        SECTION.publish(flags.out.as_deref().unwrap_or_default(), &text, None)?;
    }
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

async fn measure_row(flags: &Flags, row: &Row, scale: f64, duration: Duration) -> Result<Line> {
    let mut sizes = Vec::new();
    for size in &flags.sizes {
        let size = row.unit.scale(row.sizes[*size as usize], scale);
        let label = row.unit.label(size);
        let mut micros = vec![Vec::new(); flags.comparison.servers().len()];
        for (column, server) in flags.comparison.turns() {
            let title = format!("{}, {label}: {}", row.name, server.name());
            let measure = async {
                let binary = flags.comparison.binary(server);
                let mut turn = Turn::start(binary, flags.tools.of(server), size, duration).await?;
                say(&format!("{title}: process IDs {:?}", turn.cluster.pids()));
                let outcome = within(OPERATION_TIMEOUT, (row.measure)(&mut turn)).await;
                turn.cluster.finish(outcome, flags.keep)
            };
            let cost = measure.await.with_context(|| title.clone())?;
            say(&format!("{title}: {:.0} us of CPU for each of {} requests", cost.micros(), cost.requests));
            micros[column].push(cost.micros());
        }
        sizes.push(Rounds { label, micros });
    }
    Ok(Line { name: row.name, title: row.title, sizes })
}
