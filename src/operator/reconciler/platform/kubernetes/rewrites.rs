//! Compares the response to a write with what was sent, and skips the writes that an admission policy rewrites.
//! [`kvorum_planner::rewrites`] has the rules.

use kvorum_planner::rewrites::{Digest, Stored, Verdict, Write};
use serde::Serialize;
use serde_json::{Value, json};

use super::Kubernetes;
use super::drift::contains;
use crate::objects::CLUSTER_LABEL;
use crate::platform::PlatformError;

/// An addition to one of these changes which Pods are selected, what is admitted, or what a Secret holds.
const EXACT_FIELDS: [&str; 5] = ["selector", "podSelector", "policyTypes", "ingress", "data"];

/// A request and the object in its response.
pub(super) struct Written {
    /// An object or a merge patch.
    pub(super) sent: Value,
    pub(super) stored: Value,
}

impl Written {
    pub(super) fn new(sent: &impl Serialize, stored: &impl Serialize) -> Self {
        Self { sent: json!(sent), stored: json!(stored) }
    }

    /// Returns the fields that the response lacks. If it lacks none, returns those that it has added to.
    pub(super) fn differences(&self) -> Vec<String> {
        let sent = content(self.sent.clone());
        let mut fields = Vec::new();
        compare("", &sent, &self.stored, Match::Contains, &mut fields);
        if fields.is_empty() {
            compare("", &sent, &self.stored, Match::SameFields, &mut fields);
        }
        fields
    }

    fn summarize(&self) -> Stored {
        let mut data = self.sent["data"].as_object().into_iter().flatten();
        Stored {
            content: digest(&self.stored),
            fields: self.differences(),
            is_watched: is_watched(&self.stored),
            lacks_data: data.any(|(key, value)| self.stored["data"][key] != *value),
        }
    }
}

/// Returns a write that the operator can go on without. `wanted` must be equal whenever the same change is due.
pub(super) fn optional(
    name: String,
    object: String,
    wanted: &impl Serialize,
    live: Option<&impl Serialize>,
) -> Write {
    Write { name, object, wanted: digest(wanted), live: live.map(digest), is_required: false }
}

pub(super) fn is_watched(object: &Value) -> bool {
    object["metadata"]["labels"][CLUSTER_LABEL].is_string()
}

fn digest(object: &impl Serialize) -> Digest {
    Digest::of(&content(json!(object)).to_string())
}

/// Removes what changes without an edit of the object.
fn content(mut object: Value) -> Value {
    let Some(fields) = object.as_object_mut() else { return object };
    fields.remove("status");
    if let Some(Value::Object(metadata)) = fields.get_mut("metadata") {
        metadata.retain(|key, _| !matches!(key.as_str(), "resourceVersion" | "generation" | "managedFields"));
    }
    object.sort_all_objects();
    object
}

#[derive(Clone, Copy, PartialEq)]
enum Match {
    /// Maps and lists may have more entries.
    Contains,
    /// Lists, and the fields of `spec`, must be equal.
    SameFields,
    Equal,
}

/// Adds the path of each field in `sent` that `stored` does not match. A null stands for an absent field.
fn compare(path: &str, sent: &Value, stored: &Value, mode: Match, fields: &mut Vec<String>) {
    match (sent, stored) {
        (Value::Object(entries), Value::Object(_) | Value::Null) => {
            for (key, value) in entries {
                let is_exact =
                    EXACT_FIELDS.contains(&key.as_str()) || (mode == Match::SameFields && path == "spec");
                let mode = if is_exact { Match::Equal } else { mode };
                compare(&join(path, key), value, &stored[key], mode, fields);
            }
            if mode == Match::Equal {
                let keys = stored.as_object().into_iter().flat_map(|stored| stored.keys());
                fields.extend(keys.filter(|key| !entries.contains_key(*key)).map(|key| join(path, key)));
            }
        }
        (Value::Array(items), Value::Null) if items.is_empty() => {}
        (Value::Array(_), _) if mode == Match::Contains && contains(stored, sent) => {}
        _ if sent == stored => {}
        _ => fields.push(path.to_owned()),
    }
}

fn join(path: &str, key: &str) -> String {
    match path {
        "" => key.to_owned(),
        _ if key.contains(['.', '/']) => format!("{path}[{key}]"),
        _ => format!("{path}.{key}"),
    }
}

impl Kubernetes {
    pub(super) fn check_write(&self, write: &Write) -> Verdict {
        self.rewrites.lock().check(write, self.server.clock.now())
    }

    /// Returns whether to send the write.
    ///
    /// # Errors
    /// Fails if the write would be rewritten again, and the caller cannot go on without it.
    pub(super) fn should_send(&self, write: &Write) -> Result<bool, PlatformError> {
        match self.check_write(write) {
            Verdict::Send => Ok(true),
            Verdict::Skip(_) => Ok(false),
            Verdict::Fail(message) => Err(rewritten(write, message)),
        }
    }

    /// Records the response. Returns the error for a caller that cannot go on if the response differs.
    pub(super) fn record_write(&self, write: &Write, written: &Written) -> Option<PlatformError> {
        let stored = written.summarize();
        let message = self.rewrites.lock().record(write, stored, self.server.clock.now())?;
        Some(rewritten(write, message))
    }
}

fn rewritten(write: &Write, message: String) -> PlatformError {
    PlatformError::new(format!("update {}", write.name), message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_differences_name_each_field() {
        let port = json!({ "port": 1 });
        let cases = [
            (json!({ "spec": { "a": 1 } }), json!({ "spec": { "a": 1, "default": 2 } }), vec![]),
            (json!({ "spec": { "a": 1, "b": 2 } }), json!({ "spec": { "a": 3 } }), vec!["spec.a", "spec.b"]),
            (json!({ "metadata": { "resourceVersion": "1", "finalizers": [] } }), json!({}), vec![]),
            (json!({ "metadata": { "labels": { "a": null } } }), json!({ "metadata": {} }), vec![]),
            (
                json!({ "metadata": { "labels": { "a.b/c": null } } }),
                json!({ "metadata": { "labels": { "a.b/c": "x", "added": "y" } } }),
                vec!["metadata.labels[a.b/c]"],
            ),
            (json!({ "data": { "a": "x" } }), json!({ "data": { "a": "x", "b": "y" } }), vec!["data.b"]),
            (
                json!({ "spec": { "ports": [port] } }),
                json!({ "spec": { "ports": [port, { "port": 2 }] } }),
                vec!["spec.ports"],
            ),
            (
                json!({ "spec": { "ports": [port], "type": "a" } }),
                json!({ "spec": { "ports": [{ "port": 1, "nodePort": 2 }], "type": "b" } }),
                vec!["spec.type"],
            ),
        ];
        for (sent, stored, expected) in cases {
            assert_eq!(Written::new(&sent, &stored).differences(), expected, "{sent} became {stored}");
        }
    }
}
