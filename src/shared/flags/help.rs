//! What `--help` and a misunderstood command line print.

use std::fmt::Write;

use super::{Effect, Flag, Group, Releases, SECTIONS};

const WIDTH: usize = 80;
/// The flags that most clusters set.
const COMMON: [&str; 11] = [
    "name",
    "data-dir",
    "listen-client-urls",
    "advertise-client-urls",
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "auto-compaction-retention",
    "quota-backend-bytes",
    "kvorum-standby",
];

/// Returns the short text that shows how to run `program`.
pub fn usage_for(program: &str) -> String {
    let help = match program {
        "kvorum" => "Show the common flags (-h) or every flag (--help).",
        _ => "Show every flag.",
    };
    format!(
        "Usage:

  {program} [flags]
    Start a server.

  {program} --version
    Show the version.

  {program} -h | --help
    {help}

  {program} --config-file FILE
    Start a server with the settings of a YAML or JSON file; other flags and
    variables are ignored, except --kvorum-hold and --kvorum-standby.
    etcd's durations in the file are nanoseconds (600000000000 for 10m).
"
    )
}

/// Returns the text of `kvorum -h`. `--help` stays complete, because scripts search it for flags.
pub fn short_help() -> String {
    let mut text = usage_for("kvorum") + "\nCommon flags:\n";
    for flag in COMMON.into_iter().filter_map(super::find) {
        describe(flag, &mut text);
    }
    text + "\nUse kvorumctl to read keys and to inspect, back up or repair a cluster.\n"
}

/// Returns the long text: every flag with its default, its meaning, and any difference from etcd.
pub fn help_for(program: &str) -> String {
    let mut text = usage_for(program);
    let _ = writeln!(text, "\nExample:\n  {program} --data-dir ./data --kvorum-memory-limit-bytes 2Gi");
    for (group, flags) in SECTIONS {
        if *group != Group::Usage {
            let _ = writeln!(text, "\n{}:", group.title());
            for flag in *flags {
                describe(flag, &mut text);
            }
        }
    }
    text
}

fn describe(flag: &Flag, text: &mut String) {
    if flag.releases == Releases::Former {
        let _ = writeln!(text, "  --{}", flag.name);
    } else {
        let _ = writeln!(text, "  --{} '{}'", flag.name, flag.default);
    }
    let range = if flag.range.is_empty() { String::new() } else { format!(" ({})", flag.range) };
    let effect = match flag.effect {
        Effect::Accepted(would) => format!("\nNo effect in Kvorum. In etcd it would {would}."),
        Effect::Refused(reason) => format!("\nRefused: {reason}."),
        Effect::SameAs(target) => format!("\nAlias of --{target}."),
        Effect::Gate(gate) => format!("\nAlias of --feature-gates={gate}=..."),
        Effect::Effective | Effect::Ignored => String::new(),
    };
    let options = textwrap::Options::new(WIDTH).initial_indent("    ").subsequent_indent("    ");
    let options = options.break_words(false).word_splitter(textwrap::WordSplitter::NoHyphenation);
    let _ = writeln!(text, "{}", textwrap::fill(&format!("{}{range}{effect}", flag.help), options));
}
