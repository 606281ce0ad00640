//! Terminal output and prompts. Results go to standard output and progress to standard error.

use std::io::{self, IsTerminal, Write};

use anyhow::{Result, ensure};
use console::{Alignment, measure_text_width, pad_str};
use jiff::Timestamp;
use serde::Serialize;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    Json,
    Yaml,
}

impl Format {
    pub(crate) fn render(self, value: &impl Serialize) -> Result<String> {
        let value = serde_json::to_value(value)?;
        Ok(match self {
            Self::Json => serde_json::to_string_pretty(&value)?,
            // serde_yaml leaves strings such as "on" unquoted, and kubectl would read them as booleans.
            Self::Yaml => format!("---\n{}", serde_saphyr::to_string(&value)?),
        })
    }
}

pub(crate) fn print(text: &str) -> Result<()> {
    Ok(writeln!(io::stdout(), "{}", text.trim_end())?)
}

pub(crate) fn note(text: impl AsRef<str>) {
    for line in text.as_ref().lines() {
        let _ = writeln!(io::stderr(), "{}", printable(line));
    }
}

/// Replaces control characters, so that text from the cluster cannot drive the terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Succeeds only if the user types the cluster's name. `flag` is the alternative for scripts.
pub(crate) fn confirm(cluster: &str, flag: &str) -> Result<()> {
    ensure!(io::stdin().is_terminal(), "standard input is not a terminal; confirm with {flag}");
    write!(io::stderr(), "\nType the cluster name ({cluster}) to continue: ")?;
    let mut typed = String::new();
    io::stdin().read_line(&mut typed)?;
    ensure!(typed.trim() == cluster, "canceled; nothing was changed");
    Ok(())
}

/// Aligns rows in columns. The first row is the header, and a column without values is left out.
pub(crate) fn table<const N: usize>(rows: &[[String; N]]) -> Vec<String> {
    let width = |column: usize| rows.iter().map(|row| measure_text_width(&row[column])).max().unwrap_or(0);
    let columns = (0..N).filter(|column| rows.iter().skip(1).any(|row| !row[*column].is_empty()));
    let line = |row: &[String; N]| {
        let cell = |column: usize| if row[column].is_empty() { "-" } else { &row[column] };
        let cells =
            columns.clone().map(|column| pad_str(cell(column), width(column) + 2, Alignment::Left, None));
        cells.collect::<String>().trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Wraps `text` beside `label`, with a hanging indent.
pub(crate) fn labeled(label: &str, text: &str, width: usize) -> String {
    let indent = " ".repeat(measure_text_width(label));
    let options = textwrap::Options::new(width).initial_indent(label).subsequent_indent(&indent);
    // Names and URLs stay whole, so that they can be copied.
    textwrap::fill(
        &printable(text),
        options.break_words(false).word_splitter(textwrap::WordSplitter::NoHyphenation),
    )
}

pub(crate) fn width() -> usize {
    console::Term::stdout().size_checked().map_or(100, |(_, columns)| columns.into())
}

pub(crate) fn bytes(count: i64) -> String {
    indicatif::BinaryBytes(count.unsigned_abs()).to_string()
}

/// Formats a time as "5m ago" or "in 89d".
pub(crate) fn relative(time: Timestamp, now: Timestamp) -> String {
    let seconds = time.duration_since(now).as_secs().abs();
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    let (size, unit) = units.into_iter().find(|(size, _)| seconds >= 2 * size).unwrap_or((1, 's'));
    let count = seconds / size;
    if time > now { format!("in {count}{unit}") } else { format!("{count}{unit} ago") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text() {
        assert_eq!(labeled("A: ", "one\x1b[2J db-0 three", 12), "A: one [2J\n   db-0\n   three");
        assert_eq!(Format::Yaml.render(&["on"]).unwrap(), "---\n- \"on\"\n");
    }
}
