//! The rules of Go's flag package, and etcd's rules for variables beside it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use super::leftover::{Leftover, is_leftover};
use super::settings::{Note, Settings};
use super::value::Value;
use super::{Flag, Releases, all, find, tips};

const FILE_VARIABLE: &str = "ETCD_CONFIG_FILE";

/// What the command line and the environment ask for.
#[derive(Clone, Debug)]
pub enum Asked {
    Start(Box<Settings>),
    /// Read this file with [`super::from_file`], and then call [`read_beside_file`].
    StartFromFile(String),
    Help,
    Version,
}

/// Why nothing can be started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The command line is not understood: exit code 2 and the usage text.
    #[error("{0}")]
    Usage(String),
    /// A value is wrong, refused, or does not go with another: exit code 1.
    #[error("{0}")]
    Invalid(String),
    /// Set both as flag and as variable; the text is etcd's.
    #[error(
        "conflicting environment variable is shadowed by corresponding command-line flag \
         (either unset environment variable or disable flag))"
    )]
    Shadowed { variable: String },
}

/// Reads a command line (without the program's name) and an environment.
///
/// # Errors
/// What is wrong with a flag or with the variable of one. Other variables may hold anything, also what is no text.
pub fn read(
    argv: impl IntoIterator<Item = OsString>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Asked, Error> {
    let Some(mut given) = read_argv(argv)? else { return Ok(Asked::Help) };
    if given.remove("version").is_some_and(|value| value == Value::Bool(true)) {
        return Ok(Asked::Version);
    }
    if let Some(path) =
        given.remove("config-file").map(|path| path.to_string()).filter(|path| !path.is_empty())
    {
        return Ok(Asked::StartFromFile(path));
    }
    let environment: Vec<_> = environment.into_iter().collect();
    let has_file = environment.iter().any(|(name, path)| name == FILE_VARIABLE && !path.is_empty());
    let is_used =
        |name: &str| name == FILE_VARIABLE || !has_file && all().any(|flag| flag.variable() == name);
    let environment: BTreeMap<_, _> = texts(environment, is_used).map_err(Error::Invalid)?;
    if let Some(path) = environment.get(FILE_VARIABLE).filter(|_| has_file) {
        return Ok(Asked::StartFromFile(path.clone()));
    }
    let mut settings = Settings::new(false);
    for (name, value) in &given {
        settings.set(name, value.clone());
    }
    read_environment(&environment, &given, &mut settings)?;
    settings.settle().map(|settings| Asked::Start(Box::new(settings)))
}

/// Switches that keep a member from serving. Ignoring one could split or overwrite a cluster.
const OBEYED_BESIDE_FILE: [&str; 2] = ["kvorum-hold", "kvorum-standby"];

/// Adds Kvorum's own flags and variables to the settings of a configuration file.
///
/// etcd ignores all options beside a file. Here, hold and standby are on if any source turns them on, and every other
/// option of Kvorum gets a warning.
pub fn read_beside_file(
    settings: &mut Settings,
    argv: &[OsString],
    environment: &[(OsString, OsString)],
) -> Result<(), Error> {
    let given = read_argv(argv.iter().cloned())?.unwrap_or_default();
    for flag in all().filter(|flag| flag.releases == Releases::Kvorum) {
        let variable = flag.variable();
        let from_flag = given.get(flag.name).map(|value| (format!("--{}", flag.name), value.to_string()));
        let from_variable = environment
            .iter()
            .find(|(name, value)| *name == *variable && !value.is_empty())
            .map(|(_, value)| (variable, value.to_string_lossy().into_owned()));
        for (setting, text) in from_flag.into_iter().chain(from_variable) {
            if !OBEYED_BESIDE_FILE.contains(&flag.name) {
                let reason = format!("a configuration file is in use; set {} in that file", flag.name);
                settings.note(Note::Skipped { setting, reason });
                continue;
            }
            let invalid =
                |problem| Error::Invalid(format!("invalid value {text:?} for {setting}: {problem}"));
            if flag.parse(&text).map_err(invalid)? == Value::Bool(true) {
                settings.set(flag.name, Value::Bool(true));
            }
        }
    }
    Ok(())
}

/// The variables that are text. Ours must be; the others are nobody's business here.
///
/// # Errors
/// Names the variable of ours that is not UTF-8.
pub fn texts<T: FromIterator<(String, String)>>(
    environment: impl IntoIterator<Item = (OsString, OsString)>,
    is_ours: impl Fn(&str) -> bool,
) -> Result<T, String> {
    let text = |(name, value): (OsString, OsString)| {
        let name = name.into_string().ok()?;
        match value.into_string() {
            Ok(value) => Some(Ok((name, value))),
            Err(_) => is_ours(&name).then(|| Err(format!("invalid value for {name}: it is not UTF-8"))),
        }
    };
    environment.into_iter().filter_map(text).collect()
}

/// The flags of a command line; None: help is asked for.
fn read_argv(
    argv: impl IntoIterator<Item = OsString>,
) -> Result<Option<BTreeMap<&'static str, Value>>, Error> {
    let mut given = Settings::new(false);
    let mut names = BTreeSet::new();
    let mut argv = argv.into_iter();
    while let Some(argument) = argv.next() {
        let argument = argument.into_string().map_err(|word| not_utf8(&word.to_string_lossy()))?;
        let Some((name, value)) = split(&argument)? else {
            let positional = if argument == "--" { argv.next() } else { Some(argument.into()) };
            match positional {
                Some(word) => {
                    let tip = tips::for_argument(&word.to_string_lossy());
                    return Err(Error::Invalid(format!("{word:?} is not a valid flag{tip}")));
                }
                None => break,
            }
        };
        let Some(flag) = find(name) else {
            return match name {
                "help" | "h" => Ok(None),
                _ => Err(Error::Usage(format!(
                    "flag provided but not defined: -{name}{}",
                    tips::for_flag(name)
                ))),
            };
        };
        let value = match value {
            Some(value) => value.to_owned(),
            None if flag.kind.is_switch() => "true".to_owned(),
            None => {
                let value =
                    argv.next().ok_or_else(|| Error::Usage(format!("flag needs an argument: -{name}")))?;
                value.into_string().map_err(|_| not_utf8(&argument))?
            }
        };
        given.set(flag.name, flag.parse(&value).map_err(|problem| bad_flag(flag, &value, &problem))?);
        names.insert(flag.name);
    }
    Ok(Some(names.into_iter().map(|name| (name, given.value(name))).collect()))
}

/// Name and value of `-name`, `--name`, `-name=value`; None: not a flag, and nothing after it is.
fn split(argument: &str) -> Result<Option<(&str, Option<&str>)>, Error> {
    let Some(rest) = argument.strip_prefix('-').filter(|rest| !rest.is_empty()) else { return Ok(None) };
    let name = rest.strip_prefix('-').unwrap_or(rest);
    if rest == "-" {
        return Ok(None);
    }
    if name.is_empty() || name.starts_with(['-', '=']) {
        return Err(Error::Usage(format!("bad flag syntax: {argument}")));
    }
    Ok(Some(match name.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (name, None),
    }))
}

/// Names the flag alone: the value may be a secret.
fn not_utf8(argument: &str) -> Error {
    let name = argument.split('=').next().unwrap_or_default();
    Error::Usage(format!("invalid value for flag {name}: it is not UTF-8"))
}

fn bad_flag(flag: &Flag, value: &str, problem: &str) -> Error {
    let name = flag.name;
    Error::Usage(if flag.kind.is_switch() {
        format!("invalid boolean value {value:?} for -{name}: {problem}")
    } else {
        format!("invalid value {value:?} for flag -{name}: {problem}")
    })
}

/// Sets from variables what no flag set. An empty variable counts as unset, yet not beside its flag.
fn read_environment(
    environment: &BTreeMap<String, String>,
    given: &BTreeMap<&'static str, Value>,
    settings: &mut Settings,
) -> Result<(), Error> {
    let mut used = BTreeSet::new();
    if let Some(value) = environment.get("ETCD_VERSION").filter(|value| !value.is_empty()) {
        used.insert("ETCD_VERSION".to_owned());
        let variable = "ETCD_VERSION".to_owned();
        settings.note(Note::VariableSpecial { variable, value: value.clone() });
    }
    let mut flags: Vec<_> = all().filter(|flag| !given.contains_key(flag.name)).collect();
    flags.sort_by_key(|flag| is_leftover(flag));
    for flag in flags {
        let variable = flag.variable();
        if used.contains(&variable) {
            continue;
        }
        let Some(value) = environment.get(&variable).filter(|value| !value.is_empty()) else { continue };
        let parsed = flag.parse(value);
        let bad = |problem| Error::Invalid(format!("invalid value {value:?} for {variable}: {problem}"));
        used.insert(variable.clone());
        if !is_leftover(flag) {
            settings.set(flag.name, parsed.map_err(bad)?);
        } else if !(Leftover { source: variable.clone(), flag, value: parsed }).apply(settings) {
            continue;
        }
        let shown = if flag.is_secret() { "..." } else { value };
        settings.note(Note::VariableUsed { variable, value: shown.to_owned() });
    }
    let shadowing: BTreeSet<String> =
        given.keys().filter_map(|name| find(name)).map(Flag::variable).collect();
    for (variable, value) in environment.iter().filter(|(variable, _)| !used.contains(*variable)) {
        if shadowing.contains(variable) {
            return Err(Error::Shadowed { variable: variable.clone() });
        }
        if variable.starts_with("ETCD_") && variable != "ETCD_UNSUPPORTED_ARCH" {
            settings.note(Note::VariableUnknown { variable: format!("{variable}={value}") });
        }
    }
    Ok(())
}
