//! The typed options of Kvorum's own commands: a struct with clap's derive defines the flags and holds their values.
//!
//! ```text
//! #[derive(clap::Args)]
//! #[command(next_help_heading = "Retention")]
//! struct Options {
//!     /// Keep this many backups
//!     #[arg(long)]
//!     keep_last: Option<i64>,
//! }
//! ```
//!
//! clap does not fill such a struct from the command line directly, because these flags share that line and its syntax
//! with etcdctl's, and because variables and `--config-file` set some of them later. So [`flags_of`] turns each field
//! into one of the [`flags`], and [`read`] fills the struct with their current values.
//!
//! | Field | Flag |
//! |---|---|
//! | `bool` | `--name` or `--name=false` |
//! | `i64`, `u64`, [`Revision`], [`Size`], `String`, `Duration` | The last value counts |
//! | `Vec<String>` | Can be repeated. With a `value_delimiter`, it also takes a list |
//! | `Option<T>` | `None` unless the flag is given |
//! | [`Setting<T>`] | Has a default, and tells whether the flag is given |

use std::any::TypeId;
use std::ffi::OsStr;
use std::num::ParseIntError;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, ValueHint};

use crate::base::flags::{self, Flags, parse_duration};

/// The last heading of a help that has headings. It also takes the flags without one.
pub(crate) const OTHER: &str = "Other options";

/// A revision, in which leading zeros do not mean octal.
#[derive(Clone, Copy)]
pub(crate) struct Revision(pub i64);

impl FromStr for Revision {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

/// A number of bytes, which the user may give with a unit.
#[derive(Clone, Copy)]
pub(crate) struct Size(pub i64);

impl FromStr for Size {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

/// The value of a flag, or its default. The field needs a [`Tracked`] parser.
#[derive(Clone)]
pub(crate) struct Setting<T> {
    pub value: T,
    /// The text of the value, unless it is the default.
    pub given: Option<String>,
}

/// Wraps the results of a value parser in a [`Setting`].
#[derive(Clone)]
pub(crate) struct Tracked<P>(pub P);

impl<P: TypedValueParser> TypedValueParser for Tracked<P> {
    type Value = Setting<P::Value>;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&Arg>,
        text: &OsStr,
    ) -> Result<Self::Value, clap::Error> {
        self.parse_ref_(command, arg, text, ValueSource::CommandLine)
    }

    fn parse_ref_(
        &self,
        command: &clap::Command,
        arg: Option<&Arg>,
        text: &OsStr,
        source: ValueSource,
    ) -> Result<Self::Value, clap::Error> {
        let given = (source == ValueSource::CommandLine).then(|| text.to_string_lossy().into_owned());
        Ok(Setting { value: self.0.parse_ref(command, arg, text)?, given })
    }
}

/// For a flag whose empty value means the same as no flag.
pub(crate) fn non_empty(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|text| !text.is_empty())
}

/// Returns the directory that a `--scratch-dir` selects.
pub(crate) fn scratch_dir(value: &Option<String>) -> PathBuf {
    non_empty(value).map_or_else(std::env::temp_dir, Into::into)
}

/// Returns a flag for each field of `T`.
pub(crate) fn flags_of<T: Args>() -> Vec<Arg> {
    parser_of::<T>().get_arguments().map(define_flag).collect()
}

/// Returns the current values of `T`'s flags. The command must have them.
pub(crate) fn read<T: Args>(flags: &Flags) -> T {
    T::from_arg_matches(&match_fields(parser_of::<T>(), flags))
        .expect("each field has a default or is optional")
}

fn parser_of<T: Args>() -> clap::Command {
    T::augment_args(clap::Command::new("options"))
}

fn name_of(field: &Arg) -> &str {
    field.get_long().expect("each field is a flag")
}

fn has_type<T: 'static>(field: &Arg) -> bool {
    let id = field.get_value_parser().type_id();
    id == TypeId::of::<T>() || id == TypeId::of::<Setting<T>>()
}

fn is_list(field: &Arg) -> bool {
    matches!(field.get_action(), ArgAction::Append)
}

fn define_flag(field: &Arg) -> Arg {
    let name = name_of(field);
    let help = &field.get_help().map(ToString::to_string).unwrap_or_default();
    let default = field.get_default_values().first().and_then(|value| value.to_str()).unwrap_or_default();
    let mut flag = if has_type::<bool>(field) {
        flags::boolean(name, default == "true", help)
    } else if has_type::<i64>(field) {
        flags::int(name, default.parse().unwrap_or_default(), help)
    } else if has_type::<u64>(field) {
        flags::uint(name, default.parse().unwrap_or_default(), help)
    } else if has_type::<Revision>(field) {
        flags::revision(name, help)
    } else if has_type::<Size>(field) {
        flags::size(name, default.parse().unwrap_or_default(), help)
    } else if has_type::<Duration>(field) {
        flags::duration(name, parse_duration(default).unwrap_or_default(), help)
            .hide_default_value(default.is_empty())
    } else if !has_type::<String>(field) {
        panic!("--{name} has a type that no flag has")
    } else if !is_list(field) {
        flags::text(name, default, help)
    } else if field.get_value_delimiter().is_some() {
        flags::list(name, default, help)
    } else {
        flags::repeated(name, help)
    };
    // By default, the derive names a value after its field.
    if let Some([value_name]) = field.get_value_names()
        && !value_name.eq_ignore_ascii_case(field.get_id().as_str())
    {
        flag = flag.value_name(value_name.clone());
        if value_name.as_str() == "PATH" {
            flag = flag.value_hint(ValueHint::AnyPath);
        }
    }
    if let Some(heading) = field.get_help_heading() {
        flag = flag.help_heading(heading.to_owned());
    }
    flag.short(field.get_short()).hide(field.is_hide_set())
}

fn match_fields(parser: clap::Command, flags: &Flags) -> ArgMatches {
    let words: Vec<_> = parser.get_arguments().flat_map(|field| spell(field, flags)).collect();
    // A list has been split already, and may be empty.
    let take_items = |field: Arg| match is_list(&field) {
        true => field.value_delimiter(None).num_args(0..=1).require_equals(true),
        false => field,
    };
    let parser = parser.mut_args(take_items).no_binary_name(true);
    parser.try_get_matches_from(words).expect("the flags have accepted these values")
}

/// Returns the words that give a field the value of its flag, in clap's syntax.
fn spell(field: &Arg, flags: &Flags) -> Vec<String> {
    let name = name_of(field);
    assert!(flags.has(name), "the command does not define --{name}");
    if !flags.changed(name) {
        return Vec::new();
    }
    if matches!(field.get_action(), ArgAction::SetTrue) {
        return Vec::from_iter(flags.bool(name).then(|| format!("--{name}")));
    }
    // A `Setting` keeps the unit that the user has typed.
    let values =
        if has_type::<Duration>(field) { vec![flags.typed(name).to_owned()] } else { flags.values(name) };
    if values.is_empty() {
        return vec![format!("--{name}")];
    }
    values.iter().map(|value| format!("--{name}={value}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(clap::Args)]
    struct Sample {
        #[arg(long)]
        dry_run: bool,
        #[arg(long, default_value = "true", value_parser = Tracked(str::parse::<bool>))]
        prefix: Setting<bool>,
        #[arg(long, default_value = "2")]
        depth: i64,
        #[arg(long)]
        to_revision: Option<Revision>,
        #[arg(long, default_value = "8")]
        size: Size,
        #[arg(long, default_value = "1m", value_parser = Tracked(parse_duration))]
        wait: Setting<Duration>,
        #[arg(long)]
        name: Option<String>,
        #[arg(long, value_delimiter = ',')]
        list: Option<Vec<String>>,
        #[arg(long)]
        file: Vec<String>,
    }

    fn parse(line: &str) -> Flags {
        let words: Vec<_> = line.split_whitespace().map(Vec::from).collect();
        Flags::parse_request(flags_of::<Sample>(), &words).unwrap()
    }

    #[test]
    fn a_field_without_its_flag_has_the_default() {
        let sample: Sample = read(&parse(""));
        assert_eq!((sample.dry_run, sample.depth, sample.size.0), (false, 2, 8));
        assert_eq!((sample.prefix.value, sample.prefix.given), (true, None));
        assert_eq!((sample.wait.value.as_secs(), sample.wait.given), (60, None));
        assert!(sample.to_revision.is_none() && sample.name.is_none() && sample.list.is_none());
        assert!(sample.file.is_empty());
    }

    #[test]
    fn fields_take_the_syntax_of_etcdctl() {
        let line = "--dry-run --dry-run=0 --prefix=F --depth 1 --depth -0x10 --to-revision 010 --size 4Ki --wait 1d \
                    --name --dry-run --list a,\"b,c\" --list -d --file a,b --file=";
        let sample: Sample = read(&parse(line));
        assert_eq!(
            (sample.dry_run, sample.prefix.value, sample.prefix.given.is_some()),
            (false, false, true)
        );
        assert_eq!((sample.depth, sample.to_revision.unwrap().0, sample.size.0), (-16, 10, 4096));
        assert_eq!((sample.wait.value.as_secs(), sample.wait.given.as_deref()), (86_400, Some("1d")));
        assert_eq!(sample.name.as_deref(), Some("--dry-run"));
        assert_eq!(sample.list.unwrap(), ["a", "b,c", "-d"]);
        assert_eq!(sample.file, ["a,b", ""]);
    }

    #[test]
    fn an_empty_value_and_a_variable_count_as_given() {
        let mut flags = parse("--name= --list=");
        flags.set("wait", "1m").unwrap();
        flags.set("dry-run", "1").unwrap();
        let sample: Sample = read(&flags);
        assert_eq!((sample.name.as_deref(), sample.list), (Some(""), Some(Vec::new())));
        assert!(sample.dry_run && sample.wait.given.is_some());
    }
}
