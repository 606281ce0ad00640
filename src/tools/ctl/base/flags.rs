//! Flag definitions and parsed values, with the value syntax of Go's pflag.
//!
//! Booleans accept `--flag=false`, integers accept `0x` prefixes, and durations look like `1m30s`.
//! Kvorum's own flags take the sizes and durations of [`units`].

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, value_parser};
use kvorum_core::duration::GoDuration;
use kvorum_core::units;

const ARGS: &str = "ARGS";
const ARGS_AFTER_DASH: &str = "REST";

#[derive(Clone, Debug, PartialEq)]
enum Value {
    Bool(bool),
    Int(i64),
    Uint(u64),
    Duration(Duration, Syntax),
    Text(String),
    List(Vec<String>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Syntax {
    Go,
    Kvorum,
}

impl Syntax {
    /// A negative duration becomes zero.
    fn parse(self, text: &str) -> Result<Duration, String> {
        let nanos = match self {
            Syntax::Go => text.parse::<GoDuration>()?.nanos,
            Syntax::Kvorum => units::parse_duration(text)?.nanos,
        };
        Ok(Duration::from_nanos(u64::try_from(nanos).unwrap_or_default()))
    }
}

/// Parses the value of one of Kvorum's own duration flags.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    Syntax::Kvorum.parse(text)
}

impl Value {
    /// Parses `text` as a value of the same type.
    fn parse_like(&self, text: &str) -> Result<Value, String> {
        Ok(match self {
            Value::Bool(_) => Value::Bool(crate::base::text::parse_bool(text)?),
            Value::Int(_) => Value::Int(crate::base::text::parse_int(text, 0)?),
            Value::Uint(_) => Value::Uint(crate::base::text::parse_uint(text, 0)?),
            Value::Duration(_, syntax) => Value::Duration(syntax.parse(text)?, *syntax),
            Value::Text(_) => Value::Text(text.to_owned()),
            Value::List(_) => Value::List(split_list(text)),
        })
    }

    /// Combines two occurrences of a flag: lists append, and other values are replaced.
    fn followed_by(self, next: Value) -> Value {
        match (self, next) {
            (Value::List(first), Value::List(second)) => Value::List([first, second].concat()),
            (_, next) => next,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Bool(value) => value.fmt(f),
            Value::Int(value) => value.fmt(f),
            Value::Uint(value) => value.fmt(f),
            Value::Duration(value, _) => GoDuration::from(*value).fmt(f),
            Value::Text(value) => value.fmt(f),
            Value::List(values) => values.join(",").fmt(f),
        }
    }
}

/// Splits at commas, except inside double quotes.
fn split_list(text: &str) -> Vec<String> {
    let (mut items, mut item, mut quoted) = (Vec::new(), String::new(), false);
    for char in text.chars() {
        match char {
            '"' if quoted || item.is_empty() => quoted = !quoted,
            ',' if !quoted => items.push(std::mem::take(&mut item)),
            char => item.push(char),
        }
    }
    if !text.is_empty() {
        items.push(item);
    }
    items
}

fn flag(name: &str, value_name: &'static str, default: Value, help: &str) -> Arg {
    let default_text = default.to_string();
    Arg::new(name.to_owned())
        .long(name.to_owned())
        .help(help.to_owned())
        .value_name(value_name)
        .action(ArgAction::Append)
        .allow_hyphen_values(true)
        .hide_default_value(matches!(default_text.as_str(), "" | "0" | "false"))
        .default_value(default_text)
        .value_parser(move |text: &str| default.parse_like(text))
}

pub(crate) fn boolean(name: &str, default: bool, help: &str) -> Arg {
    flag(name, "BOOL", Value::Bool(default), help)
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value("true")
}

pub(crate) fn is_boolean(flag: &Arg) -> bool {
    flag.is_require_equals_set()
}

/// Defines a boolean flag that is off by default.
pub(crate) fn switch(name: &str, help: &str) -> Arg {
    boolean(name, false, help)
}

pub(crate) fn yes(help: &str) -> Arg {
    switch("yes", help).short('y')
}

/// Defines a number of bytes that may have a unit, as in `4Ki`.
pub(crate) fn size(name: &str, default: i64, help: &str) -> Arg {
    let parse = |text: &str| match text.ends_with(char::is_alphabetic) && !text.contains(['x', 'X']) {
        true => units::parse_bytes(text)
            .and_then(|bytes| i64::try_from(bytes).ok())
            .map(Value::Int)
            .ok_or_else(|| "use a size such as 256 or 4Ki".to_owned()),
        false => Value::Int(0).parse_like(text),
    };
    int(name, default, help).value_name("SIZE").value_parser(parse)
}

pub(crate) fn int(name: &str, default: i64, help: &str) -> Arg {
    flag(name, "INT", Value::Int(default), help)
}

/// Defines an integer in which leading zeros do not mean octal, because the names of segments pad revisions with them.
pub(crate) fn revision(name: &str, help: &str) -> Arg {
    let parse = |text: &str| text.parse().or_else(|_| crate::base::text::parse_int(text, 0)).map(Value::Int);
    int(name, 0, help).value_parser(parse)
}

pub(crate) fn uint(name: &str, default: u64, help: &str) -> Arg {
    flag(name, "UINT", Value::Uint(default), help)
}

pub(crate) fn duration(name: &str, default: Duration, help: &str) -> Arg {
    flag(name, "DURATION", Value::Duration(default, Syntax::Kvorum), help)
}

/// Defines a duration flag of etcdctl or etcdutl, which has no days.
pub(crate) fn go_duration(name: &str, default_seconds: u64, help: &str) -> Arg {
    flag(name, "DURATION", Value::Duration(Duration::from_secs(default_seconds), Syntax::Go), help)
}

pub(crate) fn text(name: &str, default: &str, help: &str) -> Arg {
    flag(name, "STRING", Value::Text(default.to_owned()), help)
}

pub(crate) fn path(name: &str, default: &str, help: &str) -> Arg {
    text(name, default, help).value_name("PATH").value_hint(clap::ValueHint::AnyPath)
}

pub(crate) fn list(name: &str, default: &str, help: &str) -> Arg {
    flag(name, "LIST", Value::List(split_list(default)), help)
}

/// Defines a flag with one value per occurrence. Unlike a [`list`], it keeps commas and empty values.
pub(crate) fn repeated(name: &str, help: &str) -> Arg {
    let parse = |text: &str| Ok::<_, String>(Value::List(vec![text.to_owned()]));
    list(name, "", help).value_parser(parse)
}

/// Accepts any number of arguments. Each command counts them itself, to return etcdctl's error and exit code.
pub(crate) fn positionals() -> [Arg; 2] {
    let any = |id| {
        Arg::new(id).action(ArgAction::Append).num_args(1..).value_parser(value_parser!(OsString)).hide(true)
    };
    [any(ARGS), any(ARGS_AFTER_DASH).last(true)]
}

/// The flags and arguments of one command. The getters panic if the command has no such flag.
pub(crate) struct Flags {
    values: BTreeMap<String, Value>,
    /// The last text of each flag that was set explicitly.
    changed: BTreeMap<String, String>,
    /// Positional arguments. Keys and values need not be UTF-8.
    pub args: Vec<Vec<u8>>,
    /// The number of arguments before `--`, if it is present.
    pub before_dash: Option<usize>,
}

impl Flags {
    pub(crate) fn parse(command: clap::Command, words: &[Vec<u8>]) -> Result<Flags, clap::Error> {
        let matches = command
            .no_binary_name(true)
            .try_get_matches_from(words.iter().cloned().map(OsString::from_vec))?;
        let mut values = BTreeMap::new();
        let mut changed = BTreeMap::new();
        for name in matches.ids().map(clap::Id::as_str) {
            let Ok(Some(occurrences)) = matches.try_get_many::<Value>(name) else { continue };
            values.extend(
                occurrences.cloned().reduce(Value::followed_by).map(|value| (name.to_owned(), value)),
            );
            if matches.value_source(name) == Some(ValueSource::CommandLine) {
                let text = matches.get_raw(name).and_then(|mut texts| texts.next_back()).unwrap_or_default();
                changed.insert(name.to_owned(), text.to_string_lossy().into_owned());
            }
        }
        let [before, after] = [ARGS, ARGS_AFTER_DASH].map(|id| {
            let args = matches.try_get_raw(id).ok().flatten().unwrap_or_default();
            args.map(|arg| arg.as_bytes().to_vec()).collect::<Vec<_>>()
        });
        let has_dash = !after.is_empty() || words.last().is_some_and(|word| word == b"--");
        let before_dash = has_dash.then_some(before.len());
        Ok(Flags { values, changed, args: [before, after].concat(), before_dash })
    }

    /// Parses a request that `txn` or `watch --interactive` read from standard input.
    pub(crate) fn parse_request(flags: Vec<Arg>, words: &[Vec<u8>]) -> Result<Flags, String> {
        let command = clap::Command::new("request").disable_help_flag(true).args(flags).args(positionals());
        Flags::parse(command, words).map_err(|error| {
            error.to_string().lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
        })
    }

    /// Sets a flag from its environment variable. An invalid value leaves the flag unchanged.
    pub(crate) fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        self.values.insert(name.to_owned(), self.values[name].parse_like(text)?);
        self.changed.insert(name.to_owned(), text.to_owned());
        Ok(())
    }

    /// Returns whether the command defines the flag.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Returns whether the flag was set explicitly.
    pub(crate) fn changed(&self, name: &str) -> bool {
        self.changed.contains_key(name)
    }

    /// Returns the value as it was typed, or an empty text if the flag was not set.
    pub(crate) fn typed(&self, name: &str) -> &str {
        self.changed.get(name).map_or("", String::as_str)
    }

    pub(crate) fn bool(&self, name: &str) -> bool {
        let Some(Value::Bool(value)) = self.values.get(name) else { undefined(name) };
        *value
    }

    pub(crate) fn int(&self, name: &str) -> i64 {
        let Some(Value::Int(value)) = self.values.get(name) else { undefined(name) };
        *value
    }

    pub(crate) fn uint(&self, name: &str) -> u64 {
        let Some(Value::Uint(value)) = self.values.get(name) else { undefined(name) };
        *value
    }

    pub(crate) fn duration(&self, name: &str) -> Duration {
        let Some(Value::Duration(value, _)) = self.values.get(name) else { undefined(name) };
        *value
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        let Some(Value::Text(value)) = self.values.get(name) else { undefined(name) };
        value
    }

    pub(crate) fn non_empty(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    pub(crate) fn list(&self, name: &str) -> &[String] {
        let Some(Value::List(values)) = self.values.get(name) else { undefined(name) };
        values
    }

    /// Returns the values with which the flag can be given again, one for each occurrence.
    pub(crate) fn values(&self, name: &str) -> Vec<String> {
        match &self.values[name] {
            Value::List(values) => values.clone(),
            value => vec![value.to_string()],
        }
    }

    /// Formats the value for `--debug`.
    pub(crate) fn display(&self, name: &str) -> String {
        match &self.values[name] {
            list @ Value::List(_) => format!("[{list}]"),
            value => value.to_string(),
        }
    }
}

#[track_caller]
fn undefined(name: &str) -> ! {
    panic!("the command does not define --{name} with this type")
}
