//! The table of flags as docs/reference/flags.md shows it.

use std::fmt::Write;

use super::{Effect, Flag, GATES, Kind, Releases, SECTIONS};

/// The generated part of docs/reference/flags.md, ending in a newline.
pub fn markdown() -> String {
    let mut text = String::new();
    for (group, flags) in SECTIONS {
        let _ = writeln!(text, "### {}\n", group.title());
        let _ = writeln!(
            text,
            "| Flag, variable | Value | Default | etcd | Description |\n|---|---|---|---|---|"
        );
        for flag in *flags {
            row(flag, &mut text);
        }
        text.push('\n');
    }
    let _ = writeln!(text, "### Feature gates\n");
    let _ = writeln!(text, "| Gate | Stage | Default | Description |\n|---|---|---|---|");
    for gate in GATES {
        let does = match gate.has_effect {
            true => format!("{}.", gate.does),
            false => format!("*No effect. In etcd it would {}.*", gate.does),
        };
        let _ = writeln!(text, "| `{}` | {} | {} | {does} |", gate.name, gate.stage, gate.default);
    }
    text
}

fn row(flag: &Flag, text: &mut String) {
    let takes = match flag.range {
        "" => flag.kind.describe(),
        range if matches!(flag.kind, Kind::Text) => range.to_owned(),
        range => format!("{}: {range}", flag.kind.describe()),
    };
    let default = if flag.default.is_empty() { String::new() } else { format!("`{}`", flag.default) };
    let releases = match flag.releases.since_until() {
        (since, None) if flag.releases == Releases::All => format!("{since} and later"),
        ("Kvorum", _) => "Kvorum only".to_owned(),
        (since, None) => match flag.releases {
            Releases::Former => since.to_owned(),
            _ => format!("{since} and later"),
        },
        (since, Some(until)) if since == until => since.to_owned(),
        (since, Some(until)) => format!("{since} to {until}"),
    };
    let here = match flag.effect {
        Effect::Effective => flag.help.to_owned(),
        Effect::Accepted(would) => format!("{} *No effect. In etcd it would {would}.*", flag.help),
        Effect::Refused(reason) => format!("{} **Refused**: {reason}.", flag.help),
        Effect::SameAs(target) => format!("Alias of `--{target}`."),
        Effect::Gate(gate) => format!("Alias of `--feature-gates={gate}=...`."),
        Effect::Ignored => flag.help.to_owned(),
    };
    let variable = flag.variable();
    let cells = format!("`--{}`<br>`{variable}` | {takes} | {default} | {releases} | {here}", flag.name);
    let _ = writeln!(text, "| {} |", cells.replace("NAME=URL,...", "`NAME=URL,...`"));
}
