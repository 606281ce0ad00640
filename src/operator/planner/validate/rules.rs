//! Evaluates the CRD's CEL rules, as the API server would.

use std::sync::LazyLock;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;
use kube::CustomResourceExt;
use kube::core::cel::{CompiledSchema, ErrorKind, ValidationError, compile_schema, validate_compiled};
use kvorum_api::{KvorumCluster, KvorumClusterSpec, KvorumClusterStatus};
use serde_json::{Value, json};

/// The rules that every stored resource must satisfy.
static INVARIANTS: LazyLock<CompiledSchema> = LazyLock::new(|| {
    let schema = KvorumCluster::crd().spec.versions.remove(0).schema;
    compile(&schema.and_then(|schema| schema.open_api_v3_schema).expect("the derived CRD has a schema"))
});

/// The same, plus the rules of [`kvorum_api::admission`].
static ALL_RULES: LazyLock<CompiledSchema> = LazyLock::new(|| compile(&super::schema::ROOT));

/// Checks a resource before it is reconciled.
pub(super) fn check_stored(name: &str, spec: &KvorumClusterSpec) -> Vec<String> {
    let errors = validate_compiled(&INVARIANTS, &resource(name, spec), None).err();
    errors.iter().flatten().map(describe).collect()
}

/// Checks a new resource, or an update of the spec `old`.
pub(super) fn check_write(
    name: &str,
    spec: &KvorumClusterSpec,
    old: Option<&KvorumClusterSpec>,
    status: &KvorumClusterStatus,
) -> Vec<String> {
    let mut messages = check_stored(name, spec);
    let new = resource(name, spec);
    let mut old = old.map(|old| resource(name, old));
    if let Some(old) = &mut old {
        old["status"] = json!(status);
    }
    for error in evaluate(&new, old.as_ref()) {
        if !messages.contains(&error) {
            messages.push(error);
        }
    }
    messages
}

/// Evaluates all rules with ratcheting: a rule without `oldSelf` does not apply to an unchanged field.
pub(super) fn evaluate(new: &Value, old: Option<&Value>) -> Vec<String> {
    let applies = |error: &&ValidationError| {
        let pointer = format!("/{}", error.field_path.replace('.', "/"));
        let previous = old.and_then(|old| old.pointer(&pointer));
        error.rule.contains("oldSelf") || previous.is_none() || previous != new.pointer(&pointer)
    };
    validate_compiled(&ALL_RULES, new, old).err().iter().flatten().filter(applies).map(describe).collect()
}

fn resource(name: &str, spec: &KvorumClusterSpec) -> Value {
    json!({ "metadata": { "name": name }, "spec": spec })
}

/// A rule's own message names its field, but an evaluation error does not.
fn describe(error: &ValidationError) -> String {
    if error.kind == ErrorKind::ValidationFailure { error.message.clone() } else { error.to_string() }
}

fn compile(schema: &JSONSchemaProps) -> CompiledSchema {
    // kube binds an optional `oldSelf` as a nullable value instead of a CEL optional.
    let text = json!(schema).to_string();
    let text = text.replace("oldSelf.hasValue()", "oldSelf != null").replace("oldSelf.value()", "oldSelf");
    compile_schema(&serde_json::from_str(&text).expect("only the contents of strings changed"))
}
