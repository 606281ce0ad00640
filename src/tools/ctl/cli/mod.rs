//! Command-line parsing, help and shell completion with clap.
//!
//! etcdctl accepts a command's flags before its name, as in `--limit=1 get a`, and clap does not. So [`resolve`]
//! first takes the command names out of the line. clap then parses the rest with all flags that apply.

mod backup;
mod commands;
mod completion;
mod convert;
pub(crate) mod etcdutl;
mod extensions;
mod flags;
mod guide;
mod migrate;
mod tenant;
mod tips;
mod undo;
mod verbs;

use clap::Arg;
use futures::future::LocalBoxFuture;

use crate::fail::{Exit, Failure};
use crate::text::lossy;
use crate::{Session, block_on, diagnosis, print, say};

pub(crate) use commands::{delete_flags, get_flags, is_etcdctl_flag, put_flags, watch_flags};
pub(crate) use flags::Flags;
pub use undo::past_flags;
pub(crate) use undo::store_flag_names;

type Handler = Box<dyn Fn(Session) -> Result<(), Failure>>;

/// A command, or a group of subcommands.
struct Command {
    name: &'static str,
    /// The arguments and required flags on the usage line.
    synopsis: &'static str,
    about: &'static str,
    details: &'static str,
    /// Subcommands inherit the flags of a group.
    flags: Vec<Arg>,
    subcommands: Vec<Command>,
    /// Subcommands for other programs. Help, completion and abbreviations ignore them.
    hidden: Vec<Command>,
    handler: Option<Handler>,
    /// etcdctl has no such command.
    is_own: bool,
    /// It changes or deletes data, so no abbreviation selects it.
    is_exact: bool,
}

fn group(name: &'static str, about: &'static str, subcommands: impl IntoIterator<Item = Command>) -> Command {
    let subcommands = subcommands.into_iter().collect();
    Command {
        name,
        synopsis: "<COMMAND>",
        about,
        details: "",
        flags: Vec::new(),
        subcommands,
        hidden: Vec::new(),
        handler: None,
        is_own: false,
        is_exact: false,
    }
}

/// Defines a command from its usage, such as `get <KEY>`.
fn command(
    usage: &'static str,
    about: &'static str,
    run: impl Fn(Session) -> Result<(), Failure> + 'static,
) -> Command {
    let (name, synopsis) = usage.split_once(' ').unwrap_or((usage, ""));
    Command { synopsis, handler: Some(Box::new(run)), ..group(name, about, []) }
}

/// Defines a command that connects to a cluster.
fn online(
    usage: &'static str,
    about: &'static str,
    run: impl AsyncFn(Session) -> Result<(), Failure> + 'static,
) -> Command {
    command(usage, about, move |session| run_online(session, &|session| Box::pin(run(session))))
}

/// Takes a boxed future, so that the runtime and the diagnosis are compiled once for all commands.
fn run_online<'a>(
    session: Session,
    run: &dyn Fn(Session) -> LocalBoxFuture<'a, Result<(), Failure>>,
) -> Result<(), Failure> {
    let session = session.discover_endpoints()?;
    let (is_etcdctl, connection) = (session.is_etcdctl(), session.connection.clone());
    block_on(async {
        match (run(session).await, connection.get()) {
            (Err(failure), Some(globals)) if !is_etcdctl => Err(diagnosis::explain(failure, globals).await),
            (result, _) => result,
        }
    })
}

impl Command {
    fn flags(mut self, flags: impl IntoIterator<Item = Arg>) -> Command {
        self.flags.extend(flags);
        self
    }

    fn details(self, details: &'static str) -> Command {
        Command { details, ..self }
    }

    fn help_text(&self) -> String {
        format!("{}\n\n{}", self.about, self.details).trim_end().to_owned()
    }

    fn own(self) -> Command {
        Command { is_own: true, ..self }
    }

    /// Lets a script pass `--yes` to this command and its subcommands, even if they ask nothing.
    fn accept_yes(mut self) -> Command {
        if self.handler.is_some() && !self.flags.iter().any(|flag| flag.get_id() == "yes") {
            self.flags.push(flags::yes("No effect, because this command asks nothing").hide(true));
        }
        self.subcommands = self.subcommands.into_iter().map(Command::accept_yes).collect();
        self
    }

    fn exact(self) -> Command {
        Command { is_exact: true, ..self }
    }

    fn hidden(mut self, subcommand: Command) -> Command {
        self.hidden.push(subcommand);
        self
    }

    fn take_subcommand(&mut self, word: &str) -> Option<Command> {
        match self.hidden.iter().position(|command| command.name == word) {
            Some(index) => Some(self.hidden.swap_remove(index)),
            None => verbs::find(self, word).map(|index| self.subcommands.swap_remove(index)),
        }
    }
}

/// The command that a line names.
struct Resolved {
    /// The names from the program down to the command.
    path: Vec<&'static str>,
    command: Command,
    inherited: Vec<Arg>,
    /// The line without the command names.
    rest: Vec<Vec<u8>>,
}

fn resolve(program: &'static str, line: &[Vec<u8>]) -> Resolved {
    // The `options` command lists the global flags, which keeps each command's help short. etcdutl has only one.
    let is_shown = |flag: &Arg| program == etcdutl::PROGRAM && flag.get_id() == "write-out";
    let hide = |flag: Arg| if is_shown(&flag) { flag } else { flag.hide(true) };
    let mut resolved = Resolved {
        path: vec![program],
        command: commands::root(program),
        inherited: commands::global_flags().into_iter().map(hide).collect(),
        rest: line.to_vec(),
    };
    while let Some(at) = resolved.next_positional()
        && let Some(subcommand) = resolved.command.take_subcommand(&lossy(&resolved.rest[at]))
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
    fn next_positional(&self) -> Option<usize> {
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
        let Command { name, synopsis, subcommands, .. } = &self.command;
        let options = format!("Run \"{} options\" to list the options of all commands.", self.path[0]);
        let options = Some(options.into()).filter(|_| self.path[0] != etcdutl::PROGRAM);
        let parser = clap::Command::new(*name)
            .bin_name(self.path.join(" "))
            .about(self.command.help_text())
            .override_usage(format!("{} [OPTIONS] {synopsis}", self.path.join(" ")))
            .after_help(clap::builder::Resettable::from(options))
            .args(self.flags())
            .disable_help_subcommand(true)
            .subcommands(
                subcommands.iter().map(|command| clap::Command::new(command.name).about(command.about)),
            );
        // clap reports an unknown name at the top level, and `verbs` reports one in a group.
        if self.path.len() == 1 { parser } else { parser.args(flags::positionals()) }
    }

    fn help(&self) -> String {
        let (program, mut parser) = (self.path[0], self.parser());
        if program != etcdutl::PROGRAM {
            parser = guide::GUIDE.lay_out(parser, program, &self.path[1..].join(" "), crate::screen::width());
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
    environment: crate::globals::Environment,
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

fn help(session: Session) -> Result<(), Failure> {
    let topic = resolve(session.program, session.args());
    match topic.rest.first() {
        Some(name) => say(&format!("Unknown help topic {:?}\n\n{}", lossy(name), topic.help())),
        None => print(topic.help())?,
    }
    Ok(())
}

/// Returns all commands with their help and their own flags, for the manual. It cannot parse a command line.
pub fn command_tree() -> clap::Command {
    fn describe(command: &Command) -> clap::Command {
        clap::Command::new(command.name)
            .about(command.help_text())
            .override_usage(command.synopsis)
            .args(&command.flags)
            .subcommands(command.subcommands.iter().map(describe))
    }
    describe(&commands::root("kvorumctl").flags(commands::global_flags()))
}

fn options(_: Session) -> Result<(), Failure> {
    let mut options = clap::Command::new("options")
        .args(commands::global_flags())
        .disable_help_flag(true)
        .help_template("The following options can be passed to any command:\n\n{options}");
    print(options.render_help().to_string())
}

#[cfg(test)]
pub(crate) mod tests;
