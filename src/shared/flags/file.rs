//! The configuration file: the flags' names as keys, TLS in two maps, durations in nanoseconds.
//! It replaces the command line and the environment, except as [`super::read_beside_file`] describes.
//!
//! etcd converts the first YAML document to JSON and decodes it into a struct. Keys therefore match in
//! any case, and null leaves the default. Flags that the struct lacks are treated as leftovers.

use serde_json::Value as Json;

use super::leftover::{Leftover, is_leftover};
use super::read::Error;
use super::settings::{Note, Settings};
use super::value::{Kind, Value};
use super::{Effect, Flag, find};
use kvorum_core::duration::GoDuration;
use kvorum_core::yaml::{self, Map, Node, Scalar};

/// etcd treats this value of `initial-cluster` as unset.
const DEFAULT_INITIAL_CLUSTER: &str = "default=http://localhost:2380";

/// The keys that etcd reads in `client-transport-security` and `peer-transport-security`.
const SECURITY_KEYS: &[&str] = &[
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "client-cert-auth",
    "trusted-ca-file",
    "auto-tls",
    "allowed-cn",
    "allowed-hostname",
    "skip-client-san-verification",
];

/// Reads the text of a configuration file, YAML or JSON.
pub fn from_file(text: &str) -> Result<Settings, Error> {
    let mut documents = yaml::documents(text);
    let (mut settings, mut leftovers) = (Settings::new(true), Vec::new());
    match documents.next().transpose().map_err(invalid)?.filter(|root| !root.is_null()) {
        None => {}
        Some(Node::Map(map)) => read_map(&map, Section::Top, &mut settings, &mut leftovers)?,
        Some(_) => return Err(invalid("expected a map of flag names to values")),
    }
    if documents.any(|document| !document.is_ok_and(|root| root.is_null())) {
        settings.note(Note::Skipped {
            setting: "text after ---".to_owned(),
            reason: "only the first YAML document is read".to_owned(),
        });
    }
    for leftover in leftovers {
        leftover.apply(&mut settings);
    }
    settings.settle()
}

fn invalid(problem: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("configuration file: {problem}"))
}

/// A map of the file, which decides what its keys mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Section {
    Top,
    ClientSecurity,
    PeerSecurity,
    Discovery,
    DiscoveryClient,
    DiscoverySecurity,
    DiscoveryAuth,
    Sockets,
}

impl Section {
    /// The map that a key of this map opens.
    fn inner(self, key: &str) -> Option<Section> {
        match (self, key) {
            (Section::Top, "client-transport-security") => Some(Section::ClientSecurity),
            (Section::Top, "peer-transport-security") => Some(Section::PeerSecurity),
            (Section::Top, "discovery-config") => Some(Section::Discovery),
            (Section::Top, "socket-options") => Some(Section::Sockets),
            (Section::Discovery, "client") => Some(Section::DiscoveryClient),
            (Section::DiscoveryClient, "secure") => Some(Section::DiscoverySecurity),
            (Section::DiscoveryClient, "auth") => Some(Section::DiscoveryAuth),
            _ => None,
        }
    }

    /// The flag that a key of this map sets.
    fn flag_name(self, key: &str) -> String {
        match (self, key) {
            (Section::ClientSecurity, "allowed-hostname") => "client-cert-allowed-hostname".to_owned(),
            (Section::ClientSecurity, "crl-file") => "client-crl-file".to_owned(),
            (Section::PeerSecurity, "allowed-hostname") => "peer-cert-allowed-hostname".to_owned(),
            (Section::PeerSecurity, "allowed-cn") => "peer-cert-allowed-cn".to_owned(),
            (Section::PeerSecurity, key) => format!("peer-{key}"),
            (Section::DiscoveryAuth, "username") => "discovery-user".to_owned(),
            // A token of users, not the one of the cluster.
            (Section::DiscoveryAuth, "token") => "discovery-auth-token".to_owned(),
            (
                Section::Discovery
                | Section::DiscoveryClient
                | Section::DiscoverySecurity
                | Section::DiscoveryAuth,
                key,
            ) => {
                format!("discovery-{key}")
            }
            (Section::Sockets, key) => format!("socket-{key}"),
            // etcd also decodes these fields by their Go names.
            (Section::Top, "listenpeerurls") => "listen-peer-urls".to_owned(),
            (Section::Top, "listenclienturls") => "listen-client-urls".to_owned(),
            (Section::Top, "listenclienthttpurls") => "listen-client-http-urls".to_owned(),
            (Section::Top, "listenmetricsurls") => "listen-metrics-urls".to_owned(),
            (Section::Top, "advertisepeerurls") => "initial-advertise-peer-urls".to_owned(),
            (Section::Top, "advertiseclienturls") => "advertise-client-urls".to_owned(),
            (Section::Top | Section::ClientSecurity, key) => key.to_owned(),
        }
    }

    /// Whether `key` in this map is the place from which etcd 3.7 takes the value of `flag`.
    fn is_primary(self, key: &str, flag: &Flag) -> bool {
        match (self, key) {
            _ if is_leftover(flag) => false,
            (Section::ClientSecurity | Section::PeerSecurity, _) => SECURITY_KEYS.contains(&key),
            (Section::Top, "discovery-srv" | "discovery-srv-name" | "auth-token") => true,
            (Section::Top, "version" | "config-file" | "v2-deprecation") => false,
            (Section::Top, _) => {
                let has_prefix =
                    ["discovery-", "socket-", "raft-"].iter().any(|prefix| key.starts_with(prefix));
                key == flag.name && !has_prefix
            }
            _ => true,
        }
    }

    /// Returns the reason to refuse a security key that etcd reads but that has no flag.
    fn refusal(self, key: &str) -> Option<&'static str> {
        match self {
            Section::DiscoverySecurity if key == "server-name" => Some(
                "the supported discovery TLS keys are cacert, cert, key, insecure-transport and \
                 insecure-skip-tls-verify",
            ),
            _ => None,
        }
    }
}

/// Visits keys in byte order, as etcd does, so `name` overrides `Name`.
fn read_map(
    map: &Map,
    section: Section,
    settings: &mut Settings,
    leftovers: &mut Vec<Leftover>,
) -> Result<(), Error> {
    for (written, node) in map.iter().filter(|(_, node)| !node.is_null()) {
        let key = written.to_lowercase();
        if let Some(inner) = section.inner(&key) {
            let Node::Map(map) = node else {
                return Err(Error::Invalid(format!("invalid {key}: expected a map")));
            };
            read_map(map, inner, settings, leftovers)?;
            continue;
        }
        match find(&section.flag_name(&key)) {
            Some(_) if node.text() == Some("") => {}
            Some(_) if key == "initial-cluster" && node.text() == Some(DEFAULT_INITIAL_CLUSTER) => {}
            // Applying a key that etcd ignores could lock out clients that etcd accepts.
            Some(flag) if section == Section::Top && has_security_key(flag) => {
                if is_on(node) && convert(flag.kind, node) != Ok(Value::Bool(false)) {
                    settings.misplaced.insert(current_name(flag));
                }
                settings.note(Note::Skipped {
                    setting: written.to_string(),
                    reason: "TLS settings belong in client-transport-security or peer-transport-security"
                        .to_owned(),
                });
            }
            Some(flag) if section.is_primary(&key, flag) => {
                let value = convert(flag.kind, node)
                    .or_else(|problem| match flag.kind {
                        // These problems already say what a file takes.
                        Kind::Duration if flag.releases != super::Releases::Kvorum => Err(problem),
                        Kind::Bool => Err(problem),
                        _ => flag.parse_with_unit(node.text().unwrap_or_default(), problem),
                    })
                    .map_err(|problem| invalid_value(flag, node, &problem))?;
                settings.set(flag.name, value);
            }
            Some(flag) => leftovers.push(Leftover {
                source: written.to_string(),
                flag,
                value: convert(flag.kind, node),
            }),
            None if section == Section::ClientSecurity && key == "allowed-cn" => {
                let names =
                    convert(Kind::List, node).map_err(|problem| invalid(format!("{key}: {problem}")))?;
                if let Value::List(names) = names {
                    settings.client_allowed_cn = names;
                }
            }
            // The client port never compares SANs with the source address.
            None if section == Section::ClientSecurity && key == "skip-client-san-verification" => {}
            None => match section.refusal(&key).filter(|_| is_on(node)) {
                Some(reason) => return Err(Error::Invalid(format!("{key} is refused: {reason}"))),
                None => settings.note(Note::KeyUnknown { key: written.to_string() }),
            },
        }
    }
    Ok(())
}

/// Returns the flag's name, or the name that has replaced it.
fn current_name(flag: &Flag) -> &'static str {
    if let Effect::SameAs(target) = flag.effect { target } else { flag.name }
}

/// Whether a key of one of the transport security maps sets `flag`.
fn has_security_key(flag: &Flag) -> bool {
    let name = current_name(flag);
    let sections = [Section::ClientSecurity, Section::PeerSecurity];
    SECURITY_KEYS.iter().any(|key| sections.iter().any(|section| section.flag_name(key) == name))
}

fn invalid_value(flag: &Flag, node: &Node, problem: &str) -> Error {
    let name = flag.name;
    match (flag.kind, node.text()) {
        (Kind::Urls, _) => Error::Invalid(format!("unexpected error setting up {name}: {problem}")),
        (_, Some(text)) => invalid(format!("{name}: {text:?}: {problem}")),
        (_, None) => invalid(format!("{name}: {problem}")),
    }
}

/// Whether a value is neither empty nor false.
fn is_on(node: &Node) -> bool {
    match node {
        Node::Scalar(scalar) => !scalar.text.is_empty() && scalar.value != Json::Bool(false),
        Node::List(items) => !items.is_empty(),
        Node::Map(_) => true,
    }
}

fn convert(kind: Kind, node: &Node) -> Result<Value, String> {
    match (kind, node) {
        (_, Node::Scalar(scalar)) => convert_scalar(kind, scalar),
        (Kind::List | Kind::Urls | Kind::Origins | Kind::Choices(_), Node::List(items)) => {
            let word = |item: &Node| match item {
                Node::Map(fields) if kind == Kind::Urls => go_url(fields),
                _ => item.text().map(str::to_owned),
            };
            let words: Option<Vec<_>> = items.iter().filter(|item| !item.is_null()).map(word).collect();
            kind.parse(&words.ok_or("expected a list of strings")?.join(","))
        }
        (_, Node::List(_)) => Err("expected a single value, not a list".to_owned()),
        (_, Node::Map(_)) => Err("expected a single value, not a map".to_owned()),
    }
}

fn convert_scalar(kind: Kind, scalar: &Scalar) -> Result<Value, String> {
    let Scalar { text, value, .. } = scalar;
    let converted = match kind {
        Kind::Bool => yaml_1_1_bool(text).map(Value::Bool).ok_or("expected true or false"),
        Kind::Duration => value
            .as_i64()
            .map(|nanos| Value::Duration(GoDuration { nanos }))
            .ok_or("expected an integer number of nanoseconds (600000000000 for 10m)"),
        Kind::Uint | Kind::Uint32 if value.as_i64().is_some_and(i64::is_negative) => {
            Err("expected 0 or more")
        }
        Kind::Int | Kind::Uint | Kind::Uint32 => match value {
            Json::Number(number) if !number.is_f64() => return kind.parse(&number.to_string()),
            _ if kind.parse(text).is_ok() => Err("expected an integer, without quotes"),
            _ => Err("expected an integer"),
        },
        _ => match scalar.value_in_yaml_1_2() {
            Json::Number(number) => return kind.parse(&number.to_string().replace("e+", "e")),
            _ => return kind.parse(text),
        },
    };
    converted.map_err(str::to_owned)
}

/// Reads a serialized Go `url.URL`.
fn go_url(fields: &Map) -> Option<String> {
    let field = |name| fields.iter().rfind(|(key, _)| key.eq_ignore_ascii_case(name))?.1.text();
    Some(format!("{}://{}", field("scheme")?, field("host")?))
}

/// etcd reads YAML 1.1, where these words are booleans.
fn yaml_1_1_bool(word: &str) -> Option<bool> {
    match word.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" => Some(true),
        "false" | "no" | "off" | "n" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
