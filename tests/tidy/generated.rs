//! Checks that generated files are up to date. `make generate` (KVORUM_UPDATE=1) rewrites them.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::source::root;

const BEGIN: &str = "<!-- generated: flags -->\n";
const END: &str = "<!-- end of generated: flags -->\n";

#[test]
fn the_crds_are_what_the_types_say() {
    let expected = kvorum::api::crds_yaml().expect("the CRDs can be written");
    compare(&root().join("crds/kvorum.dev_kvorumclusters.yaml"), &expected);
}

#[test]
fn the_charts_crds_are_copies() {
    let crds = kvorum::api::crds_yaml().expect("the CRDs serialize");
    compare(&root().join("charts/kvorum-operator/files/crds/kvorum.dev_kvorumclusters.yaml"), &crds);
}

/// The rest of install.yaml needs helm and is compared by `manifests/render.sh --check` (make test-kube).
#[test]
fn install_yaml_holds_the_crds() {
    let documents = |text: &str| -> Vec<serde_yaml::Value> {
        serde_yaml::Deserializer::from_str(text)
            .map(|document| serde::Deserialize::deserialize(document).expect("it is YAML"))
            .collect()
    };
    let read = |path: &str| documents(&fs::read_to_string(root().join(path)).expect("it is there"));
    let is_crd = |document: &&serde_yaml::Value| document["kind"] == "CustomResourceDefinition";
    let install = read("manifests/install.yaml");
    let installed: Vec<_> = install.iter().filter(is_crd).map(|crd| &crd["spec"]).collect();
    let crds = read("crds/kvorum.dev_kvorumclusters.yaml");
    let expected: Vec<_> = crds.iter().filter(is_crd).map(|crd| &crd["spec"]).collect();
    assert!(installed == expected, "manifests/install.yaml is stale: run manifests/render.sh");
}

/// What the chart of a cluster does not know, its users cannot set.
#[test]
fn the_clusters_chart_takes_every_field_of_its_spec() {
    let chart = fs::read_to_string(root().join("charts/kvorum-cluster/values.schema.json"));
    let chart: Value = serde_json::from_str(&chart.expect("it is there")).expect("it is JSON");
    let crd = serde_json::to_value(kvorum::api::crds().remove(0)).expect("it is JSON");
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let mut missing = Vec::new();
    compare_fields("spec", spec, &chart, &mut missing);
    assert!(missing.is_empty(), "charts/kvorum-cluster/values.schema.json lacks {missing:?}");
}

/// An object without properties of its own takes them all.
fn compare_fields(path: &str, crd: &Value, chart: &Value, missing: &mut Vec<String>) {
    let (Some(fields), Some(known)) = (crd["properties"].as_object(), chart["properties"].as_object()) else {
        return;
    };
    for (name, field) in fields {
        let path = format!("{path}.{name}");
        match known.get(name) {
            Some(known) => compare_fields(&path, field, known, missing),
            None => missing.push(path),
        }
    }
}

#[test]
fn the_table_of_flags_in_the_documents_is_the_codes() {
    let path = root().join("docs/configuration.md");
    let text = fs::read_to_string(&path).expect("docs/configuration.md is there");
    let (before, rest) = text.split_once(BEGIN).expect("the table's first mark is there");
    let (_, after) = rest.split_once(END).expect("the table's last mark is there");
    compare(&path, &format!("{before}{BEGIN}{}{END}{after}", kvorum::flags::markdown()));
}

#[test]
fn the_api_reference_matches_the_crd() {
    let crd = serde_json::to_value(kvorum::api::crds().remove(0)).expect("the CRD serializes");
    let fields = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let mut page = format!(
        "# API reference\n\n<!-- Generated from the CRD by `make generate`. Do not edit. -->\n\n\
         `KvorumCluster` (short name `kvc`) is a namespaced resource in `{}/{}`.\n\
         Its name must be a DNS label of at most {} characters that starts with a letter.\n\
         This page covers the [spec](#spec), the [status](#status) and the [condition reasons](#condition-reasons).\n",
        kvorum::api::GROUP,
        kvorum::api::VERSION,
        kvorum::api::NAME_CHARACTERS_MAX,
    );
    for name in ["spec", "status"] {
        page +=
            &format!("\n## {name}\n\n{}\n{}", description(&fields[name]), field_tables(name, &fields[name]));
    }
    page += "\n## Condition reasons\n\n| Reason | Meaning |\n|---|---|\n";
    for reason in kvorum::api::condition_reason_schema()["oneOf"].as_array().expect("a list of reasons") {
        let name = reason["const"].as_str().expect("every reason has a doc comment");
        page += &format!("| `{name}` | {} |\n", description(reason));
    }
    compare(&root().join("docs/api-reference.md"), &page);
}

/// Renders the table of an object's fields, followed by a section for each nested object.
fn field_tables(path: &str, object: &Value) -> String {
    let mut table = "\n| Field | Type | Description |\n|---|---|---|\n".to_owned();
    let mut nested = String::new();
    for (name, field) in object["properties"].as_object().expect("an object schema") {
        let path = format!("{path}.{name}");
        let (list, item) = field.get("items").map_or(("", field), |item| ("list of ", item));
        let kind = if let Some(embedded) = kubernetes_type(&path) {
            format!("core/v1 `{embedded}`")
        } else if item.get("properties").is_some() {
            nested += &format!("\n### {path}\n{}", field_tables(&path, item));
            format!("[object](#{})", path.replace('.', "").to_lowercase())
        } else {
            leaf_type(item)
        };
        let is_required = object["required"].as_array().is_some_and(|all| all.iter().any(|key| key == name));
        let required = if is_required && path.starts_with("spec") { ", required" } else { "" };
        let description = description(field);
        assert!(!description.is_empty(), "{path} needs a doc comment");
        table += &format!("| `{name}` | {list}{kind}{required} | {description} |\n");
    }
    table + &nested
}

/// Names the embedded Kubernetes type at `path`. The reference does not expand these.
fn kubernetes_type(path: &str) -> Option<&'static str> {
    match path.strip_prefix("spec.pod.")? {
        "affinity" => Some("Affinity"),
        "env" => Some("EnvVar"),
        "imagePullSecrets" => Some("LocalObjectReference"),
        "resources" => Some("ResourceRequirements"),
        "tolerations" => Some("Toleration"),
        "topologySpreadConstraints" => Some("TopologySpreadConstraint"),
        _ => None,
    }
}

fn leaf_type(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        let values: Vec<_> = values.iter().filter_map(Value::as_str).collect();
        return format!("`{}`", values.join("`, `"));
    }
    if let Some(value) = schema.get("additionalProperties") {
        return format!("map of {}", leaf_type(value));
    }
    let kind = schema["type"].as_str().expect("every field has a type");
    match (schema["minimum"].as_f64(), schema["maximum"].as_f64()) {
        (Some(min), Some(max)) if max < f64::from(i32::MAX) => format!("{kind}, {min} to {max}"),
        _ if schema["format"] == "date-time" => "timestamp".to_owned(),
        _ => kind.to_owned(),
    }
}

fn description(schema: &Value) -> String {
    schema["description"].as_str().unwrap_or_default().replace('\n', " ").replace('|', "\\|")
}

fn compare(path: &Path, expected: &str) {
    let found = fs::read_to_string(path).unwrap_or_default();
    if found == expected {
        return;
    }
    if std::env::var_os("KVORUM_UPDATE").is_some() {
        return fs::write(path, expected).expect("generated files can be written");
    }
    let line = found.lines().zip(expected.lines()).position(|(a, b)| a != b).unwrap_or_default() + 1;
    panic!("{} is stale from line {line} on: run `make generate`", path.display());
}
