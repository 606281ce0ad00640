//! `costs`: compares the CPU time of single features, each at two sizes, in one table of ratios. A second table
//! has the absolute figures of commands that etcd lacks.
//!
//! Each turn of a row gets a new cluster of one member. A failed request or a wrong response fails the row, and the
//! results of the others are still written.

mod commands;
mod gateway;
mod histories;
mod keys;
mod logins;
mod maintenance;
mod namespace;
mod objects;
mod rows;
mod rules;
mod spans;
mod table;
mod tmpfs;
mod turn;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::cluster::temporary_directory;
use crate::comparison::{Comparison, Server};
use crate::flags::{parse_number, select_rows};
use crate::machine;
use crate::output::say;
use crate::page::Section;
use crate::program::server_version;
use crate::tools::ToolFlags;
use crate::wait::{OPERATION_TIMEOUT, within};
use rows::{ROWS, Row};
use table::{Line, Rounds};
use turn::{Setting, Turn};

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
    /// A directory in memory, for the tmpfs rows
    #[arg(long, value_name = "PATH", default_value = "/dev/shm")]
    tmpfs: PathBuf,
    /// Markdown file in which to replace or append the results. Rows that do not run stay in it (default: standard output)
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
    let own_version =
        server_version("--kvorum", flags.comparison.binary(Server::Kvorum))?.replace(" Version:", "");
    let fixtures = temporary_directory()?;
    let setting = Setting {
        duration: Duration::from_secs_f64(seconds),
        tmpfs: flags.tmpfs.clone(),
        fixtures: fixtures.path().to_owned(),
    };
    let mut compared = Vec::new();
    let mut absolute = Vec::new();
    let mut errors = Vec::new();
    for row in &rows {
        match measure_row(flags, row, scale, &setting).await {
            Ok(line) if row.is_compared => compared.push(line),
            Ok(line) => absolute.push(line),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }

    let is_measured = |name: &str| compared.iter().chain(&absolute).any(|line| line.name == name);
    let unmeasured: Vec<_> =
        ROWS.iter().filter(|row| !is_measured(row.name)).map(|row| table::name_cell(row.name)).collect();
    let method = match flags.comparison.rounds {
        1 => format!("Each figure is from one round of {seconds} s."),
        rounds => format!("Each figure is the median of {rounds} rounds of {seconds} s, with their range."),
    };
    let conditions = format!("{}.\n{method}", machine::describe());
    let mut tables = Vec::new();
    if !compared.is_empty() {
        let table = table::format(&flags.comparison.servers(), compared);
        tables.push(format!("Measured on {versions}.\n{conditions}\n\n{table}"));
    }
    if !absolute.is_empty() {
        let table = table::format_absolute(&absolute);
        tables.push(format!(
            "etcd has no counterpart of these commands. Measured on {own_version}.\n{conditions}\n\n{table}"
        ));
    }
    if !tables.is_empty() {
        SECTION.publish_rows(flags.out.as_deref().unwrap_or_default(), &tables.join("\n"), &unmeasured)?;
    }
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

async fn measure_row(flags: &Flags, row: &Row, scale: f64, setting: &Setting) -> Result<Line> {
    let mut sizes = Vec::new();
    for size in &flags.sizes {
        let size = row.unit.scale(row.sizes[*size as usize], scale);
        let label = row.unit.label(size);
        let mut micros = vec![Vec::new(); flags.comparison.servers().len()];
        let mut millis = Vec::new();
        for (column, server) in flags.comparison.turns() {
            if !row.is_compared && server != Server::Kvorum {
                continue;
            }
            let title = format!("{}, {label}: {}", row.name, server.name());
            let measure = async {
                let binary = flags.comparison.binary(server);
                let mut turn = Turn::start(binary, flags.tools.of(server), size, setting.clone()).await?;
                say(&format!("{title}: process IDs {:?}", turn.cluster.pids()));
                let outcome = within(OPERATION_TIMEOUT, (row.measure)(&mut turn)).await;
                turn.cluster.finish(outcome, flags.keep)
            };
            let cost = measure.await.with_context(|| title.clone())?;
            say(&format!("{title}: {:.0} us of CPU for each of {} requests", cost.micros(), cost.requests));
            micros[column].push(cost.micros());
            if server == Server::Kvorum {
                millis.push(cost.millis());
            }
        }
        sizes.push(Rounds { label, micros, millis });
    }
    Ok(Line { name: row.name, title: row.title, sizes })
}
