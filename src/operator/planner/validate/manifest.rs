//! Reads the one KvorumCluster in a manifest, as `kubectl apply` and the API server would.
//!
//! A manifest is a stream of YAML documents or JSON objects. Lists are flattened, and empty documents
//! and other kinds are skipped.

use std::borrow::Cow;

use kvorum_api::{GROUP, KvorumCluster};
use kvorum_core::yaml::{self, Node};
use serde::de::IgnoredAny;

use super::{Invalid, schema};

/// Returns the cluster with its defaults, after checking it against the CRD's schema.
pub(super) fn parse(text: &str) -> Result<KvorumCluster, Invalid> {
    let object = find_cluster(text).map_err(|problem| Invalid(vec![problem]))?;
    let value = schema::decode_document(&object);
    let problems = schema::check_document(&value);
    if !problems.is_empty() {
        return Err(Invalid(problems));
    }
    KvorumCluster::from_json(value).map_err(|error| Invalid(vec![error]))
}

/// Returns an error for each protection that is named without a value.
pub fn empty_protections(text: &str) -> Vec<String> {
    let Ok(object) = find_cluster(text) else { return Vec::new() };
    let spec = &schema::decode_document(&object)["spec"];
    let empty = ["auth", "tls", "networkPolicy"]
        .into_iter()
        .filter(|name| spec.get(name).is_some_and(|value| value.is_null()));
    empty
        .map(|name| format!("spec.{name} has no value: write {{}} to turn it on, or remove the key"))
        .collect()
}

fn find_cluster(text: &str) -> Result<Node, String> {
    let mut objects = Vec::new();
    for document in yaml::documents(&separate_json_objects(text)) {
        flatten(&document.map_err(|error| format!("the manifest is not valid YAML: {error}"))?, &mut objects);
    }
    if let [only] = objects.as_slice() {
        return Ok(only.clone());
    }
    // A stray `---` must not silently cut off the rest of a spec.
    if let Some(at) = objects.iter().position(|object| field(object, "kind").is_empty()) {
        return Err(format!(
            "object {} of the manifest has no kind: set it, or remove a misplaced ---",
            at + 1
        ));
    }
    // Matching the group too lets the schema check report a misspelled kind.
    objects.retain(|object| match field(object, "kind") {
        "KvorumCluster" => true,
        "KvorumBackup" | "KvorumBackupSchedule" => false,
        _ => field(object, "apiVersion").split('/').next() == Some(GROUP),
    });
    match objects.as_slice() {
        [] => Err("the manifest contains no KvorumCluster".to_owned()),
        [only] => Ok(only.clone()),
        several => Err(format!(
            "the manifest contains {} KvorumClusters: use one file and one --dir for each",
            several.len()
        )),
    }
}

fn field<'a>(object: &'a Node, name: &str) -> &'a str {
    object.get(name).and_then(Node::text).unwrap_or_default()
}

fn flatten(node: &Node, objects: &mut Vec<Node>) {
    match node.get("items") {
        Some(Node::List(items)) if field(node, "kind").ends_with("List") => {
            items.iter().for_each(|item| flatten(item, objects))
        }
        _ if node.is_null() => {}
        _ => objects.push(node.clone()),
    }
}

/// Turns concatenated JSON objects, as `jq` prints them, into YAML documents. Returns other text unchanged.
fn separate_json_objects(text: &str) -> Cow<'_, str> {
    let mut rest = text;
    let mut objects = Vec::new();
    while rest.trim_start().starts_with('{') {
        let mut stream = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        let Some(Ok(_)) = stream.next() else { break };
        let (object, after) = rest.split_at(stream.byte_offset());
        objects.push(object);
        rest = after;
    }
    if objects.len() > 1 && rest.trim().is_empty() { objects.join("\n--- ").into() } else { text.into() }
}

#[cfg(test)]
mod tests;
