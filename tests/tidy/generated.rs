//! Checks that generated files are up to date. `make generate` (KVORUM_UPDATE=1) rewrites them.

mod alerts;
mod chart_values;
mod commands;
mod metrics;
pub(crate) mod reasons;

use std::fmt::Display;
use std::fs;
use std::path::Path;
use std::process::Command;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use serde::Deserialize;
use serde_json::Value;

use crate::source::root;

#[test]
fn the_crd_files_match_the_types() {
    for crd in kvorum::api::crds() {
        let file = format!("{}_{}.yaml", crd.spec.group, crd.spec.names.plural);
        let expected = kvorum::api::crd_yaml(&crd).expect("the CRD serializes");
        for directory in ["crds", "charts/kvorum-operator/files/crds"] {
            compare(&root().join(directory).join(&file), &expected);
        }
    }
}

/// Client-side `kubectl apply` copies the object into an annotation. Annotations are limited to 256 KiB.
#[test]
fn each_crd_fits_in_the_last_applied_annotation() {
    for crd in kvorum::api::crds() {
        let json = serde_json::to_string(&crd).expect("the CRD serializes");
        // kubectl writes these characters as six-byte escapes.
        let bytes = json.len() + 5 * json.matches(['<', '>', '&']).count();
        assert!(bytes < 250 * 1024, "{} has {bytes} bytes", crd.spec.names.kind);
    }
}

#[test]
fn install_yaml_matches_the_chart() {
    let output =
        Command::new(root().join("manifests/release/render.sh")).arg("--check").output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn the_health_checks_of_flux_list_the_holds() {
    const START: &str = "(c.type == 'Degraded' && c.reason in [";
    let reasons = kvorum_planner::hold::Hold::IN_ANY_PHASE.map(|reason| format!("'{reason:?}'"));
    for file in ["flux-health.yaml", "helmrelease.yaml"] {
        let path = root().join("manifests/gitops").join(file);
        let text = fs::read_to_string(&path).expect("the file exists");
        let (before, rest) = text.split_once(START).expect("the first such list has the holds");
        let (_, after) = rest.split_once(']').expect("the list ends");
        compare(&path, &format!("{before}{START}{}]{after}", reasons.join(", ")));
    }
}

/// Returns the objects of one kind in install.yaml.
fn installed(kind: &str) -> Vec<Value> {
    let text = fs::read_to_string(root().join("manifests/install.yaml")).expect("the file exists");
    let documents = serde_yaml::Deserializer::from_str(&text);
    let objects = documents.map(|document| Value::deserialize(document).expect("the document is YAML"));
    objects.filter(|object| object["kind"] == kind).collect()
}

/// A restarted API server may not know the kind of a policy's parameters yet, and `Ignore` then skips the policy.
#[test]
fn install_yaml_has_no_policy_that_lapses_without_its_parameters() {
    let mut policies = installed("ValidatingAdmissionPolicy");
    policies.retain(|policy| policy["spec"]["paramKind"].is_object());
    assert!(!policies.is_empty());
    for policy in policies {
        // These must lapse, because they also see the objects of unprotected clusters and the operator's own Pods.
        let name = policy["metadata"]["name"].as_str().expect("a policy has a name");
        let lapses = ["-unlabeled-volume-protection", "-member-protection", "-subchart-protection"]
            .iter()
            .any(|suffix| name.ends_with(suffix));
        assert_eq!(policy["spec"]["failurePolicy"], if lapses { "Ignore" } else { "Fail" }, "{name}");
    }
}

/// A forced sync answers `Invalid`, the default reason, by deleting the resource. Flux also does so for the word "immutable".
#[test]
fn install_yaml_rejects_changes_of_its_resources_as_forbidden() {
    let mut policies = installed("ValidatingAdmissionPolicy");
    policies.retain(|policy| {
        let name = policy["metadata"]["name"].as_str().expect("a policy has a name");
        !name.ends_with("-even-size") && !name.ends_with("-crd-downgrade")
    });
    assert!(!policies.is_empty());
    for validation in
        policies.iter().flat_map(|policy| policy["spec"]["validations"].as_array().expect("a list"))
    {
        assert_eq!(validation["reason"], "Forbidden", "{validation}");
        assert!(!validation.to_string().contains("immutable"), "{validation}");
    }
}

#[test]
fn install_yaml_tells_argo_cd_to_keep_the_crds_and_policies() {
    for kind in ["CustomResourceDefinition", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"]
    {
        let objects = installed(kind);
        assert!(!objects.is_empty());
        for metadata in objects.iter().map(|object| &object["metadata"]) {
            let options = &metadata["annotations"]["argocd.argoproj.io/sync-options"];
            assert_eq!(options, "Prune=false,Delete=false", "{kind} {}", metadata["name"]);
        }
    }
}

/// The chart parses each CRD to remove Helm's annotation, which must change nothing else.
#[test]
fn install_yaml_holds_the_crds() {
    let crds = installed("CustomResourceDefinition").into_iter();
    let installed: Vec<CustomResourceDefinition> =
        crds.map(|crd| serde_json::from_value(crd).expect("the CRD is valid")).collect();
    assert_eq!(installed.len(), kvorum::api::crds().len());
    for crd in kvorum::api::crds() {
        let yaml = kvorum::api::crd_yaml(&crd).expect("the CRD serializes");
        let expected: CustomResourceDefinition = serde_yaml::from_str(&yaml).expect("the CRD is valid");
        assert!(installed.iter().any(|found| found.spec == expected.spec), "{:?} differs", crd.metadata.name);
    }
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
fn the_flags_match_the_parser() {
    compare_tables("docs/reference/flags.md", &[("flags", kvorum_flags::markdown())]);
}

#[test]
fn the_limits_match_the_code() {
    let budgets = ("budgets", kvorum_core::space::memory::markdown());
    let refusals = ("refusals", kvorum_daemon::rpc::refusals::markdown());
    compare_tables("docs/reference/limits.md", &[budgets, refusals]);
}

#[test]
fn the_api_reference_matches_the_crd() {
    let crd = serde_json::to_value(kvorum::api::crds().remove(0)).expect("the CRD serializes");
    let mut page = format!(
        "# API reference\n\n<!-- Generated from the CRD by `make generate`. Do not edit. -->\n\n\
         `KvorumCluster` (short name `kvc`) is a namespaced resource in `{}/{}`.\n\
         Its name must be a DNS label of at most {} characters that starts with a letter.\n\
         This page covers the [spec](#spec) and the [status](#status). [Reasons](reasons.md) explains the conditions.\n\
         See also [KvorumBackup](api-reference-backup.md) and [KvorumBackupSchedule](api-reference-schedule.md).\n",
        kvorum::api::GROUP,
        kvorum::api::VERSION,
        kvorum::api::NAME_CHARACTERS_MAX,
    );
    page += &spec_and_status(&crd);
    compare(&root().join("docs/reference/api-reference.md"), &page);
}

#[test]
fn the_backup_api_references_match_the_crds() {
    for (crd, suffix) in kvorum::api::crds()[1..].iter().zip(["backup", "schedule"]) {
        let kind = &crd.spec.names.kind;
        let short_name = crd.spec.names.short_names.as_ref().expect("the CRD has a short name").join(", ");
        let page = format!(
            "# {kind} API reference\n\n<!-- Generated from the CRD by `make generate`. Do not edit. -->\n\n\
             `{kind}` (short name `{short_name}`) is a namespaced resource in `{}/{}`.\n\
             See [Back up a cluster](../backups/back-up.md) for examples, and the [runbook](../fix/backups.md) for condition reasons.\n{}",
            kvorum::api::GROUP,
            kvorum::api::VERSION,
            spec_and_status(&serde_json::to_value(crd).expect("the CRD serializes")),
        );
        compare(&root().join(format!("docs/reference/api-reference-{suffix}.md")), &page);
    }
}

fn spec_and_status(crd: &Value) -> String {
    let fields = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let section = |name: &str| {
        format!("\n## {name}\n\n{}\n{}", description(&fields[name]), field_tables(name, &fields[name]))
    };
    ["spec", "status"].map(section).concat()
}

/// Renders the table of an object's fields, followed by a section for each nested object.
fn field_tables(path: &str, object: &Value) -> String {
    let mut table = "\n| Field | Type | Description |\n|---|---|---|\n".to_owned();
    let mut nested = String::new();
    for (name, field) in object["properties"].as_object().expect("an object schema") {
        let path = format!("{path}.{name}");
        let (list, item) = field.get("items").map_or(("", field), |item| ("list of ", item));
        let kind = if let Some(embedded) = kubernetes_type(&path, item) {
            embedded.to_owned()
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

/// Recognizes an embedded Kubernetes type, mostly by a distinctive field. The reference does not
/// expand these types.
fn kubernetes_type(path: &str, schema: &Value) -> Option<&'static str> {
    let by_field = [
        ("podAntiAffinity", "core/v1 `Affinity`"),
        ("valueFrom", "core/v1 `EnvVar`"),
        ("requests", "core/v1 `ResourceRequirements`"),
        ("tolerationSeconds", "core/v1 `Toleration`"),
        ("maxSkew", "core/v1 `TopologySpreadConstraint`"),
        ("fsGroupChangePolicy", "core/v1 `PodSecurityContext`"),
        ("allowPrivilegeEscalation", "core/v1 `SecurityContext`"),
        ("mountPropagation", "core/v1 `VolumeMount`"),
        ("imagePullPolicy", "core/v1 `Container`"),
        ("emptyDir", "core/v1 `Volume`"),
        ("ipBlock", "networking/v1 `NetworkPolicyPeer`"),
        ("matchExpressions", "meta/v1 `LabelSelector`"),
    ];
    if path.ends_with(".imagePullSecrets") {
        return Some("core/v1 `LocalObjectReference`");
    }
    if description(schema).starts_with("Condition contains ") {
        return Some("meta/v1 `Condition`");
    }
    by_field.iter().find(|(field, _)| schema["properties"].get(field).is_some()).map(|(_, name)| *name)
}

fn leaf_type(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        let values: Vec<_> = values.iter().filter_map(Value::as_str).collect();
        return format!("`{}`", values.join("`, `"));
    }
    if let Some(value) = schema.get("additionalProperties") {
        return format!("map of {}", leaf_type(value));
    }
    if schema["x-kubernetes-int-or-string"] == true {
        return "integer or string".to_owned();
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

fn table<const N: usize>(headings: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = format!("| {} |\n|{}\n", headings.join(" | "), "---|".repeat(N));
    for row in rows {
        table +=
            &format!("| {} |\n", row.map(|cell| cell.replace('\n', " ").replace('|', "\\|")).join(" | "));
    }
    table
}

fn code_list(items: impl IntoIterator<Item = impl Display>) -> String {
    Vec::from_iter(items.into_iter().map(|item| format!("`{item}`"))).join(", ")
}

/// Keeps Markdown from reading plain text as HTML, emphasis or a formula. Code spans stay as they are.
fn escape(text: &str) -> String {
    let plain = |part: &str| part.replace('<', "\\<").replace('*', "\\*").replace('$', "\\$");
    let parts = text.split('`').enumerate();
    Vec::from_iter(parts.map(|(index, part)| if index % 2 == 0 { plain(part) } else { part.to_owned() }))
        .join("`")
}

/// Makes links that start at the repository's root work on a page in a folder of docs/.
fn link_from_section(text: &str) -> String {
    text.replace("](docs/", "](../")
}

/// Adds the period that help texts leave out.
fn sentence(text: &str) -> String {
    if text.is_empty() || text.ends_with(['.', ':']) { text.to_owned() } else { format!("{text}.") }
}

/// Compares the generated parts of a hand-written page, which are between `<!-- generated: NAME -->` and
/// `<!-- end of generated: NAME -->`. Pass all parts of a page in one call, because an update rewrites the file.
fn compare_tables(page: &str, tables: &[(&str, String)]) {
    let path = root().join(page);
    let mut text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{page}: {error}"));
    for (name, table) in tables {
        let begin = format!("<!-- generated: {name} -->\n");
        let end = format!("<!-- end of generated: {name} -->\n");
        let find = |mark: &str| text.find(mark).unwrap_or_else(|| panic!("{page} lacks {mark}"));
        let range = find(&begin) + begin.len()..find(&end);
        text.replace_range(range, table);
    }
    compare(&path, &text);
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
