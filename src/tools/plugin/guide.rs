//! The sections and examples of the plugin's help. A test fails if a command is missing here.

use clap::{Arg, ArgAction, Command, CommandFactory};
use kvorum_ctl::help::Guide;

use crate::cli::Cli;

const PROGRAM: &str = "kubectl kvorum";
const GUIDE: Guide = Guide { sections: SECTIONS, examples: EXAMPLES };

const SECTIONS: &[(&str, &str, &str)] = &[
    ("", "Inspect a cluster", "status top tenants logs report"),
    ("", "Keys and their earlier versions", "ctl history diff undo"),
    ("", "Maintenance", "restart replace move-leader confirm"),
    ("", "Backup and recovery", "backup restore declare recover"),
    ("", "Moving from etcd", "migrate promote"),
];

const EXAMPLES: &str = "
# Check the health of the cluster db
status db
# Read the keys under /app/
ctl db -- get /app/ --prefix
# Back up to the store of the cluster's schedule
backup db --name before-upgrade

# Follow a rolling update
status db --watch
# Find what takes the space under /app/
top db --once --prefix /app/ --depth 1
# See how much of its quota each tenant uses
tenants db
# Follow the logs, starting ten minutes ago
logs db --since 10m --follow
# Collect the facts for a bug report
report db --file report.tar.gz

# Print a key's value of ten minutes ago
history db /app/config --at-time 10m
# Show the changes of the last ten minutes
diff db /app/ --from-time 10m
# Review a plan that undoes the last ten minutes
undo db /app/ --to-time 10m

# Restart every member, the leader last
restart db
# Replace a member whose volume is lost
replace db db-1
# Make db-2 the leader
move-leader db db-2
# Read the operator's question and answer it
confirm db

# Back up to a bucket
backup db --store s3://backups/db --credentials-secret s3
# Create the cluster staging from a backup
restore staging --backup before-upgrade --copy
# Return all of db to its state of ten minutes ago
restore db --in-place --schedule nightly --to-time 10m
# Make db production after a failover
declare db --replace
# See what a recovery would discard
recover db --dry-run

# Look for problems before you switch
migrate check db
# Switch from etcd to db
migrate switch db
# Stay on Kvorum for good
migrate finish db
# Let clients use db while etcd is still the primary
migrate forward db
# Keep etcd current once no application can reach it
migrate mirror db --clients-cut-off
# Go back to etcd
migrate return db
# See what a failover would lose
migrate failover db
# Unlock etcd after an interrupted promotion
migrate unlock db
# Make db writable after you have stopped etcd's writers
promote db --fence
";

/// Returns the parser with its help pages. Only the first page lists all of kubectl's options.
pub(crate) fn parser(width: usize) -> Command {
    let root = Cli::command().term_width(width);
    let hidden: Vec<Arg> = root
        .get_arguments()
        .filter(|flag| flag.get_id() != "namespace" && flag.get_id() != "output")
        .map(|flag| flag.clone().hide(true))
        .collect();
    GUIDE.lay_out(root, PROGRAM, "", width).mut_subcommands(|command| describe(command, "", &hidden, width))
}

fn describe(mut command: Command, parent: &str, hidden: &[Arg], width: usize) -> Command {
    let path = format!("{parent} {}", command.get_name()).trim_start().to_owned();
    // A script may pass --yes even to a command that asks nothing.
    let yes = Arg::new("yes").short('y').long("yes").action(ArgAction::SetTrue).hide(true);
    let yes = (!command.has_subcommands()).then_some(yes);
    // A command's own copy of a global flag takes the place of the inherited one.
    for flag in hidden.iter().cloned().chain(yes) {
        if !command.get_arguments().any(|own| own.get_id() == flag.get_id()) {
            command = command.arg(flag);
        }
    }
    GUIDE
        .lay_out(command, PROGRAM, &path, width)
        .after_help("Run \"kubectl kvorum --help\" to list kubectl's other options, such as --context.")
        .mut_subcommands(|inner| describe(inner, &path, hidden, width))
}

#[cfg(test)]
mod tests {
    use clap::{ArgMatches, FromArgMatches};

    use super::*;

    fn parse(line: &str) -> Result<ArgMatches, clap::Error> {
        parser(60).try_get_matches_from(format!("kubectl-kvorum {line}").split_whitespace())
    }

    #[test]
    fn every_page_has_an_example_and_fits_the_terminal() {
        fn check(path: &str, command: &Command) {
            let help = parse(&format!("{path} --help")).unwrap_err().to_string();
            assert!(help.contains("Examples:\n  # "), "add an example of {path}");
            assert_eq!(help.contains("--as-group"), path.is_empty(), "{help}");
            // clap never wraps the usage line.
            assert_eq!(
                help.lines().find(|line| line.len() > 60 && !line.starts_with("Usage:")),
                None,
                "{path}"
            );
            for inner in command.get_subcommands() {
                assert!(help.contains(&format!("\n  {}  ", inner.get_name())), "{help}");
                check(&format!("{path} {}", inner.get_name()), inner);
            }
        }
        check("", &Cli::command());
    }

    #[test]
    fn every_example_parses_with_and_without_yes() {
        for (comment, line) in GUIDE.examples_of("") {
            assert!(comment.starts_with("# "), "{comment}");
            for line in [line.to_owned(), format!("{line} -y")] {
                let matches = parse(&line).unwrap_or_else(|error| panic!("{line}: {error}"));
                assert!(Cli::from_arg_matches(&matches).is_ok(), "{line}");
            }
        }
    }

    #[test]
    fn hidden_options_apply_in_every_position() {
        for line in ["--context a status", "status --context a", "migrate check db --context a"] {
            assert_eq!(parse(line).unwrap().get_one::<String>("context").unwrap(), "a", "{line}");
        }
    }
}
