//! Removes text that may be confidential from a support bundle.
//!
//! Resources lose every field in which users can put arbitrary values. The same values are then replaced in
//! messages and logs, which may quote them.

use std::collections::BTreeSet;

use kvorum_planner::names::MEMBER_CONTAINER;
use serde_json::Value;

const REDACTED: &str = "REDACTED";
/// Shorter values, such as "true", are redacted only in their own field.
const QUOTED_BYTES_MIN: usize = 6;
/// A flag with one of these words has a confidential value.
const SECRET_WORDS: [&str; 4] = ["pass", "token", "secret", "user"];

#[derive(Default)]
pub(crate) struct Redactor {
    values: BTreeSet<String>,
}

impl Redactor {
    pub(crate) fn resource(&mut self, value: &mut Value) {
        if let Value::Array(items) = value {
            items.iter_mut().for_each(|item| self.resource(item));
        }
        let Value::Object(fields) = value else { return };
        fields.remove("managedFields");
        let is_member = fields.get("name").is_some_and(|name| name == MEMBER_CONTAINER);
        for (name, value) in fields {
            match (name.as_str(), value) {
                ("env" | "httpHeaders", Value::Array(items)) => {
                    items
                        .iter_mut()
                        .filter_map(|item| item.get_mut("value"))
                        .for_each(|value| self.hide(value));
                }
                ("annotations", Value::Object(annotations)) => {
                    let private = annotations.iter_mut().filter(|(key, _)| !is_public_annotation(key));
                    private.for_each(|(_, value)| *value = REDACTED.into());
                }
                ("args" | "extraArgs", Value::Array(flags)) if is_member || name == "extraArgs" => {
                    flags.iter_mut().for_each(|flag| self.flag(flag));
                }
                ("args" | "command" | "volumeAttributes" | "options" | "wanted", value) => {
                    *value = REDACTED.into()
                }
                ("token" | "promotionToken" | "by", value) => self.hide(value),
                ("discovery", value) => {
                    value.get_mut("url").into_iter().for_each(|url| self.hide(url));
                    self.resource(value);
                }
                (_, value) => self.resource(value),
            }
        }
    }

    /// Replaces the values that [`Self::resource`] has removed.
    pub(crate) fn text(&self, text: &str) -> String {
        // In reverse order, a value comes before its prefixes.
        self.values.iter().rev().fold(text.to_owned(), |text, value| text.replace(value, REDACTED))
    }

    fn flag(&mut self, flag: &mut Value) {
        let text = flag.as_str().unwrap_or_default().to_owned();
        match text.split_once('=') {
            _ if !text.starts_with('-') => self.hide(flag),
            Some((name, value)) if SECRET_WORDS.iter().any(|word| name.contains(word)) => {
                self.hide(&mut value.into());
                *flag = format!("{name}={REDACTED}").into();
            }
            _ => {}
        }
    }

    fn hide(&mut self, value: &mut Value) {
        if let Value::String(mut text) = std::mem::replace(value, REDACTED.into())
            && text.len() >= QUOTED_BYTES_MIN
        {
            // A message may quote the value as JSON, and a log line quotes the message again.
            for _ in 0..3 {
                let quoted = Value::from(text.as_str()).to_string();
                self.values.insert(std::mem::replace(&mut text, quoted[1..quoted.len() - 1].to_owned()));
            }
        }
    }
}

/// Returns whether the operator wrote an annotation without copying the user's text into it.
fn is_public_annotation(key: &str) -> bool {
    key.strip_prefix("kvorum.dev/")
        .is_some_and(|name| !["settings", "applied-metadata", "recovery-token"].contains(&name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_leave_fields_messages_and_logs() {
        let mut resource = json!({
            "metadata": { "annotations": { "last-applied": "hunter", "kvorum.dev/settings": "hunter", "kvorum.dev/epoch": "1-a" } },
            "env": [{ "name": "KEY", "value": "hunter\"1" }],
            "extraArgs": ["--discovery-password", "hunter2", "--log-level=debug"],
            "containers": [
                { "name": "member", "args": ["--discovery-password=hunter3", "--name=db-0"] },
                { "name": "sidecar", "args": ["--dsn=hunter4"], "command": ["sh", "-c", "hunter5"] },
            ],
            "discovery": { "url": "https://example.com/hunter6", "etcd": { "token": "hunter7" } },
            "message": format!("changed to {}", json!("hunter\"1")),
        });
        let mut redactor = Redactor::default();
        redactor.resource(&mut resource);
        let text = redactor.text(&format!("{resource} log: hunter2 hunter3 hunter7"));
        assert!(!text.contains("hunter"), "{text}");
        for kept in ["1-a", "KEY", "--log-level=debug", "--name=db-0", "changed to"] {
            assert!(text.contains(kept), "{kept} in {text}");
        }
    }
}
