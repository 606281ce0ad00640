//! The YAML file with the connection settings of a migration, which `kvorumctl` and the members share.

use std::collections::BTreeMap;
use std::path::Path;

use crate::text::{self, Text};
use crate::yaml::{self, Node};

const TEXTS: [&str; 5] = ["endpoints", "user", "source-endpoints", "source-server-name", "source-user"];
const PATHS: [&str; 10] = [
    "cacert",
    "cert",
    "key",
    "password-file",
    "credential-file",
    "scratch-dir",
    "source-cacert",
    "source-cert",
    "source-key",
    "source-password-file",
];

/// The values by the name of their `kvorumctl` flag. Lists are joined with commas.
pub type Values = BTreeMap<&'static str, String>;

pub fn read(path: &Path) -> Result<Values, String> {
    let text =
        text::read(path, yaml::FILE_BYTES_MAX).and_then(Text::strict).map_err(|error| error.to_string())?;
    parse(&text, path.parent().unwrap_or(path))
}

/// Paths are relative to `directory`.
fn parse(text: &str, directory: &Path) -> Result<Values, String> {
    let documents: Vec<_> =
        yaml::documents(text).collect::<Result<_, _>>().map_err(|error| error.to_string())?;
    let [Node::Map(map)] = &documents[..] else {
        return Err("expected one map, with keys such as endpoints and source-endpoints".to_owned());
    };
    let entry = |(key, node): (&std::rc::Rc<str>, &Node)| {
        let name =
            TEXTS.into_iter().chain(PATHS).find(|name| **name == **key).ok_or_else(|| {
                format!("unknown key {key:?}; use {}, {}", TEXTS.join(", "), PATHS.join(", "))
            })?;
        let value = match node {
            Node::List(items) if name.ends_with("endpoints") => {
                items.iter().map(Node::text).collect::<Option<Vec<_>>>().map(|urls| urls.join(","))
            }
            _ => node.text().filter(|_| !node.is_null()).map(str::to_owned),
        };
        let value = value
            .filter(|value| !value.is_empty())
            .ok_or_else(|| format!("{name} is empty or is not text; set it or remove it"))?;
        let is_path = PATHS.contains(&name);
        Ok((name, if is_path { directory.join(value).to_string_lossy().into_owned() } else { value }))
    };
    map.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_relative_to_the_file_and_mistakes_name_the_key() {
        let parse = |text| parse(text, Path::new("/etc/move"));
        let values = parse("{endpoints: ['a:1', 'b:2'], cert: c.pem, key: /k.pem, user: 007}").unwrap();
        assert_eq!(values.into_values().collect::<Vec<_>>(), ["/etc/move/c.pem", "a:1,b:2", "/k.pem", "007"]);
        for (text, expected) in [
            ("endpoint: a", "unknown key \"endpoint\"; use endpoints"),
            ("cert:", "cert is empty"),
            ("cert: [a]", "cert is empty or is not text"),
            ("", "expected one map"),
        ] {
            assert!(parse(text).unwrap_err().contains(expected), "{text}");
        }
    }
}
