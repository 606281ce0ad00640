//! `kvorumctl migrate`: the command line of the `kvorum-migrate` crate.

mod connect;
mod follow;
mod guide;
mod output;
mod source;
mod step;
mod switch;

pub(crate) use self::output::next_step;
use crate::base::command::{Command, group};

pub(crate) fn command() -> Command {
    let commands = guide::commands().into_iter().chain(follow::commands()).chain(switch::commands());
    group("migrate", "Migrates a running etcd cluster to Kvorum", commands).details(
        "--endpoints and the other global options address the new Kvorum cluster. The --source- options address \
         etcd. --config-file can hold both.\n\n\
         check, status and follow only read etcd, and so does promote with --accept=WritableSource. The other commands can \
         lock etcd or write to it. After the switch, a running follow copies new writes back to etcd.",
    )
}
