//! Terminal output and prompts. Results go to standard output and progress to standard error.

use std::io::{self, IsTerminal, Write};

use anyhow::{Result, ensure};
pub(crate) use kvorum_ctl::screen::{bytes, labeled, printable, relative, table, width};
use kvorum_ctl::waiting;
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
    let text = format!("{}\n", text.trim_end());
    let _pause = waiting::pause_for(text.as_bytes());
    Ok(io::stdout().write_all(text.as_bytes())?)
}

pub(crate) fn note(text: impl AsRef<str>) {
    let _pause = waiting::pause();
    for line in text.as_ref().lines() {
        let _ = writeln!(io::stderr(), "{}", printable(line));
    }
}

/// Succeeds only if the user types the cluster's name. `flag` is the alternative for scripts.
pub(crate) fn confirm(cluster: &str, flag: &str) -> Result<()> {
    ensure!(io::stdin().is_terminal(), "standard input is not a terminal; confirm with {flag}");
    let _pause = waiting::pause();
    write!(io::stderr(), "\nType the cluster name ({cluster}) to continue: ")?;
    let mut typed = String::new();
    io::stdin().read_line(&mut typed)?;
    ensure!(typed.trim() == cluster, "canceled; nothing was changed");
    Ok(())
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
