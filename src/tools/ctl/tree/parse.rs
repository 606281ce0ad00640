//! Parses a command line and renders help, with clap.
//!
//! etcdctl accepts a command's flags before its name, as in `--limit=1 get a`, and clap does not. So [`resolve`]
//! first takes the command names out of the line. clap then parses the rest with all flags that apply.

use clap::{Arg, ArgAction};

use super::{guide, root, tips, verbs};
use crate::base::command::{Command, Handler};
use crate::base::fail::{Exit, Failure};
use crate::base::flags::{self, Flags};
use crate::base::globals::{Environment, global_flags};
use crate::base::options::OTHER;
use crate::base::screen;
use crate::base::session::Session;
use crate::base::text::lossy;
use crate::kvorum::backup::store::CONNECTION_HEADING;
use crate::offline::etcdutl;

/// The command that a line names.
pub(super) struct Resolved {
    /// The names from the program down to the command.
    pub path: Vec<&'static str>,
    pub command: Command,
    inherited: Vec<Arg>,
    /// The line without the command names.
    pub rest: Vec<Vec<u8>>,
}

pub(super) fn resolve(program: &'static str, line: &[Vec<u8>]) -> Resolved {
    // The `options` command lists the global flags, which keeps each command's help short. etcdutl has only one.
    let is_shown = |flag: &Arg| program == etcdutl::PROGRAM && flag.get_id() == "write-out";
    let hide = |flag: Arg| if is_shown(&flag) { flag } else { flag.hide(true) };
    let mut resolved = Resolved {
        path: vec![program],
        command: root(program),
        inherited: global_flags().into_iter().map(hide).collect(),
        rest: line.to_vec(),
    };
    while let Some(at) = resolved.next_positional()
        && let Some(subcommand) = verbs::take_subcommand(&mut resolved.command, &lossy(&resolved.rest[at]))
    {
        resolved.rest.remove(at);
        resolved.inherited.append(&mut resolved.command.flags);
        resolved.command = subcommand;
        resolved.path.push(resolved.command.name);
    }
    resolved
}

impl Resolved {
    fn flags(&self) -> impl Iterator<Item = &Arg> {
        self.command.flags.iter().chain(&self.inherited)
    }

    /// Returns the position of the first word that is neither a flag nor a flag's value.
    pub(super) fn next_positional(&self) -> Option<usize> {
        let mut words = self.rest.iter().map(|word| lossy(word)).enumerate();
        while let Some((at, word)) = words.next().filter(|(_, word)| word != "--") {
            if self.takes_next_word(&word) {
                words.next();
            } else if !word.is_empty() && !word.starts_with('-') {
                return Some(at);
            }
        }
        None
    }

    /// Like cobra, assumes that an unknown flag takes a value: it may belong to a subcommand.
    fn takes_next_word(&self, word: &str) -> bool {
        match word.strip_prefix("--") {
            Some(name) => {
                let is_boolean = self.flags().any(|flag| flag.get_id() == name && flags::is_boolean(flag));
                !is_boolean && name != "help" && !name.contains('=')
            }
            None => word.starts_with('-') && word.len() == 2 && word != "-h",
        }
    }

    fn parser(&self) -> clap::Command {
        self.parser_with(self.flags().cloned().collect(), "")
    }

    fn parser_with(&self, flags: Vec<Arg>, note: &str) -> clap::Command {
        let Command { name, synopsis, subcommands, .. } = &self.command;
        let options = format!("{note}Run \"{} options\" to list the options of all commands.", self.path[0]);
        let options = Some(options.into()).filter(|_| self.path[0] != etcdutl::PROGRAM);
        let parser = clap::Command::new(*name)
            .bin_name(self.path.join(" "))
            .about(self.command.help_text())
            .override_usage(format!("{} [OPTIONS] {synopsis}", self.path.join(" ")))
            .after_help(clap::builder::Resettable::from(options))
            .args(flags)
            .disable_help_subcommand(true)
            .subcommands(
                subcommands.iter().map(|command| clap::Command::new(command.name).about(command.about)),
            );
        // clap reports an unknown name at the top level, and `verbs` reports one in a group.
        if self.path.len() == 1 { parser } else { parser.args(flags::positionals()) }
    }

    /// Returns the parser with the flags in the order of the help. If some have headings, the others come last.
    fn arrange_flags(&self) -> clap::Command {
        if self.flags().all(|flag| flag.get_help_heading().is_none()) {
            return self.parser();
        }
        let help = Arg::new("help").short('h').long("help").help("Print help").action(ArgAction::Help);
        let (mut flags, others): (Vec<_>, Vec<_>) = self
            .flags()
            .cloned()
            .partition(|flag| flag.get_help_heading().is_some_and(|heading| heading != OTHER));
        flags.extend(others.into_iter().chain([help]).map(|flag| flag.help_heading(OTHER)));
        // These are the same for many commands, so only their group lists them.
        let is_left_out = |flag: &Arg| {
            self.command.subcommands.is_empty() && flag.get_help_heading() == Some(CONNECTION_HEADING)
        };
        let note = match flags.iter().any(is_left_out) {
            true => format!(
                "Run \"{} backup --help\" to list the options that connect to a store.\n",
                self.path[0]
            ),
            false => String::new(),
        };
        flags.retain(|flag| !is_left_out(flag));
        self.parser_with(flags, &note).disable_help_flag(true)
    }

    pub(super) fn help(&self) -> String {
        let program = self.path[0];
        let mut parser = self.arrange_flags();
        if program != etcdutl::PROGRAM {
            parser = guide::GUIDE.lay_out(parser, program, &self.path[1..].join(" "), screen::width());
        }
        parser.render_help().to_string()
    }
}

/// What a valid command line asks for.
#[expect(clippy::large_enum_variant, reason = "a process parses one line")]
pub(crate) enum Invocation {
    Help(String),
    Run(Handler, Session),
}

pub(crate) fn parse(
    program: &'static str,
    line: &[Vec<u8>],
    environment: Environment,
) -> Result<Invocation, Failure> {
    let mut resolved = resolve(program, line);
    if program == "kvorumctl" && resolved.path.len() == 1 && line.iter().any(|word| word == b"--version") {
        resolved = resolve(program, &[b"version".to_vec()]);
    }
    let flags = Flags::parse(resolved.parser(), &resolved.rest);
    if resolved.command.handler.is_none() && resolved.path.len() > 1 {
        verbs::check(&resolved, &flags)?;
    }
    match (flags, resolved.command.handler.take()) {
        (Err(mut error), _) if error.use_stderr() => {
            tips::improve(&mut error, &resolved.command);
            Err(Failure::new(Exit::Failed, error.to_string().trim_start_matches("error: ").trim_end()))
        }
        (Ok(flags), Some(handler)) => {
            let inherited = resolved.inherited.iter().map(|flag| flag.get_id().to_string()).collect();
            let command = resolved.command.name;
            let (endpoints, connection, remote, line) = Default::default();
            let session = Session {
                program,
                group: resolved.path[resolved.path.len() - 2],
                command,
                flags,
                inherited,
                environment,
                endpoints,
                connection,
                remote,
                line,
            };
            Ok(Invocation::Run(handler, session))
        }
        _ => Ok(Invocation::Help(resolved.help())),
    }
}
