//! The definition of a command: its usage, help, flags and handler.

use clap::{Arg, Args};
use futures::future::LocalBoxFuture;

use crate::base::fail::Failure;
use crate::base::options::flags_of;
use crate::base::runtime::block_on;
use crate::base::session::Session;
use crate::base::{diagnosis, flags};

pub(crate) type Handler = Box<dyn Fn(Session) -> Result<(), Failure>>;

/// A command, or a group of subcommands.
pub(crate) struct Command {
    pub name: &'static str,
    /// The arguments and required flags on the usage line.
    pub synopsis: &'static str,
    pub about: &'static str,
    pub details: &'static str,
    /// Subcommands inherit the flags of a group.
    pub flags: Vec<Arg>,
    pub subcommands: Vec<Command>,
    /// Subcommands for other programs. Help, completion and abbreviations ignore them.
    pub hidden: Vec<Command>,
    pub handler: Option<Handler>,
    /// etcdctl has no such command.
    pub is_own: bool,
    /// It changes or deletes data, so no abbreviation selects it.
    pub is_exact: bool,
}

pub(crate) fn group(
    name: &'static str,
    about: &'static str,
    subcommands: impl IntoIterator<Item = Command>,
) -> Command {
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
pub(crate) fn command(
    usage: &'static str,
    about: &'static str,
    run: impl Fn(Session) -> Result<(), Failure> + 'static,
) -> Command {
    let (name, synopsis) = usage.split_once(' ').unwrap_or((usage, ""));
    Command { synopsis, handler: Some(Box::new(run)), ..group(name, about, []) }
}

/// Defines a command that connects to a cluster.
pub(crate) fn online(
    usage: &'static str,
    about: &'static str,
    run: impl AsyncFn(Session) -> Result<(), Failure> + 'static,
) -> Command {
    command(usage, about, move |session| run_online(session, &|session| Box::pin(run(session))))
}

/// Like [`command`], with a flag for each field of the options that `run` takes.
pub(crate) fn command_with<T: Args + 'static>(
    usage: &'static str,
    about: &'static str,
    run: impl Fn(Session, T) -> Result<(), Failure> + 'static,
) -> Command {
    let handler = move |session: Session| {
        let options = session.options();
        run(session, options)
    };
    command(usage, about, handler).flags(flags_of::<T>())
}

/// Like [`online`], with a flag for each field of the options that `run` takes.
pub(crate) fn online_with<T: Args + 'static>(
    usage: &'static str,
    about: &'static str,
    run: impl AsyncFn(Session, T) -> Result<(), Failure> + 'static,
) -> Command {
    let handler = move |session| {
        run_online(session, &|session| {
            let options = session.options();
            Box::pin(run(session, options))
        })
    };
    command(usage, about, handler).flags(flags_of::<T>())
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
    pub(crate) fn flags(mut self, flags: impl IntoIterator<Item = Arg>) -> Command {
        self.flags.extend(flags);
        self
    }

    pub(crate) fn details(self, details: &'static str) -> Command {
        Command { details, ..self }
    }

    pub(crate) fn help_text(&self) -> String {
        format!("{}\n\n{}", self.about, self.details).trim_end().to_owned()
    }

    pub(crate) fn own(self) -> Command {
        Command { is_own: true, ..self }
    }

    /// Lets a script pass `--yes` to this command and its subcommands, even if they ask nothing.
    pub(crate) fn accept_yes(mut self) -> Command {
        if self.handler.is_some() && !self.flags.iter().any(|flag| flag.get_id() == "yes") {
            self.flags.push(flags::yes("No effect, because this command asks nothing").hide(true));
        }
        self.subcommands = self.subcommands.into_iter().map(Command::accept_yes).collect();
        self
    }

    pub(crate) fn exact(self) -> Command {
        Command { is_exact: true, ..self }
    }

    pub(crate) fn hidden(mut self, subcommand: Command) -> Command {
        self.hidden.push(subcommand);
        self
    }
}
