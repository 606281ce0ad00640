//! What all commands share: flags, connections, output and failures. Nothing here imports a command.

mod certificate_hint;
pub(crate) mod command;
pub(crate) mod command_line;
pub(crate) mod diagnosis;
pub(crate) mod fail;
pub(crate) mod flags;
pub(crate) mod globals;
pub mod help;
pub(crate) mod interrupt;
pub(crate) mod keys;
pub(crate) mod options;
mod paragraph;
pub(crate) mod print;
pub(crate) mod runtime;
pub mod screen;
pub(crate) mod security;
pub(crate) mod session;
mod srv;
pub(crate) mod stderr;
pub(crate) mod stdout;
pub(crate) mod terminal;
pub(crate) mod text;
pub mod time;
pub mod waiting;
