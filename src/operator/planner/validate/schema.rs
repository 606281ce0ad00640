//! Checks bounds, types and unknown fields against the CRD's schema.

use std::sync::LazyLock;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use kvorum_api::{GROUP, KvorumClusterSpec, VERSION, cluster_crd};
use kvorum_core::yaml::Node;
use serde_json::Value;

/// A value with its path and its schema.
struct Field<'a> {
    path: String,
    schema: &'a JSONSchemaProps,
    value: &'a Value,
}

/// The schema of the whole resource.
pub(super) static ROOT: LazyLock<JSONSchemaProps> = LazyLock::new(|| {
    let versions = cluster_crd().spec.versions.into_iter();
    let schema = versions.filter_map(|version| version.schema?.open_api_v3_schema).next();
    schema.unwrap_or_default()
});

/// Converts a resource to the JSON that the API server validates: without status and null fields.
pub(super) fn decode_document(object: &Node) -> Value {
    let mut document = decode(object, Some(&ROOT));
    if let Some(fields) = document.as_object_mut() {
        fields.remove("status");
    }
    for pointer in ["/metadata/labels", "/metadata/annotations"] {
        let entries = document.pointer_mut(pointer).and_then(Value::as_object_mut).into_iter().flatten();
        for (_, value) in entries.filter(|(_, value)| value.is_null()) {
            *value = "".into();
        }
    }
    document
}

fn decode(node: &Node, schema: Option<&JSONSchemaProps>) -> Value {
    match node {
        Node::Scalar(scalar) if schema.is_some_and(|schema| has_type(schema, &scalar.value)) => {
            scalar.value.clone()
        }
        Node::Scalar(scalar) => scalar.value_in_yaml_1_2(),
        Node::List(items) => {
            let schema = match schema.and_then(|schema| schema.items.as_ref()) {
                Some(JSONSchemaPropsOrArray::Schema(schema)) => Some(&**schema),
                _ => None,
            };
            items.iter().map(|item| decode(item, schema)).collect()
        }
        Node::Map(fields) => fields
            .iter()
            .filter_map(|(field, node)| {
                let schema = schema.and_then(|schema| property(schema, field));
                let pruned = node.is_null() && schema.is_some_and(|schema| schema.nullable != Some(true));
                (!pruned).then(|| (field.to_string(), decode(node, schema)))
            })
            .collect(),
    }
}

/// Returns the schema violations of a document.
pub(super) fn check_document(document: &Value) -> Vec<String> {
    let mut errors = Vec::new();
    let text = |field: &str| document.get(field).and_then(Value::as_str).unwrap_or_default();
    let expected = [("apiVersion", format!("{GROUP}/{VERSION}")), ("kind", "KvorumCluster".to_owned())];
    for (field, value) in expected {
        if text(field) != value {
            errors.push(format!("{field} is {:?}: must be {value}", text(field)));
        }
    }
    if document.pointer("/metadata/name").and_then(Value::as_str).is_none() {
        errors.push("metadata.name is missing: must be the name of the cluster".to_owned());
    }
    for (field, value) in document.as_object().into_iter().flatten() {
        match field.as_str() {
            // Kubernetes has its own rules for metadata, and the user does not write the status.
            "apiVersion" | "kind" | "metadata" | "status" => {}
            "spec" => {
                if let Some(schema) = property(&ROOT, "spec") {
                    check(Field { path: "spec".to_owned(), schema, value }, &mut errors);
                }
            }
            _ => errors.push(format!("{field} is unknown: a KvorumCluster has metadata and spec")),
        }
    }
    if document.get("spec").is_none() {
        errors.push("spec is missing: must describe the cluster, such as replicas: 3".to_owned());
    }
    errors
}

/// Returns the schema violations of a spec.
pub(super) fn check_spec(spec: &KvorumClusterSpec) -> Vec<String> {
    let mut errors = Vec::new();
    if let (Ok(value), Some(schema)) = (serde_json::to_value(spec), property(&ROOT, "spec")) {
        check(Field { path: "spec".to_owned(), schema, value: &value }, &mut errors);
    }
    errors
}

fn check(current: Field<'_>, errors: &mut Vec<String>) {
    let Field { path, schema, value } = &current;
    if value.is_null() && schema.nullable == Some(true) {
        return;
    }
    let fault = match value {
        _ if !has_type(schema, value) => Some(format!("must be {}", describe_type(schema))),
        Value::Number(number) => number.as_f64().and_then(|number| number_fault(schema, number)),
        Value::String(text) => {
            length_fault(schema.min_length, schema.max_length, text.chars().count(), "characters")
        }
        Value::Array(items) => length_fault(schema.min_items, schema.max_items, items.len(), "entries"),
        Value::Object(fields) => {
            length_fault(schema.min_properties, schema.max_properties, fields.len(), "entries")
        }
        Value::Null | Value::Bool(_) => None,
    };
    if let Some(fault) = fault.or_else(|| enum_fault(schema, value)) {
        let fault = match path == "spec.replicas" && value.as_i64() == Some(0) {
            true => format!("{fault}; {}", kvorum_api::admission::ZERO_REPLICAS_HINT),
            false => fault,
        };
        errors.push(format!("{path} is {value}: {fault}"));
        return;
    }
    check_children(&current, errors);
}

fn check_children(current: &Field<'_>, errors: &mut Vec<String>) {
    let Field { path, schema, value } = current;
    match value {
        Value::Array(items) => {
            let Some(JSONSchemaPropsOrArray::Schema(schema)) = &schema.items else { return };
            for (index, value) in items.iter().enumerate() {
                check(Field { path: format!("{path}[{index}]"), schema, value }, errors);
            }
        }
        Value::Object(fields) => {
            for (field, value) in fields {
                let path = format!("{path}.{field}");
                match property(schema, field) {
                    Some(schema) => check(Field { path, schema, value }, errors),
                    None => errors.push(format!("{path} is unknown: {}", describe_fields(schema))),
                }
            }
            for field in schema.required.iter().flatten().filter(|field| !fields.contains_key(*field)) {
                errors.push(format!("{path}.{field} is missing: it has no default"));
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn property<'a>(schema: &'a JSONSchemaProps, field: &str) -> Option<&'a JSONSchemaProps> {
    if let Some(found) = schema.properties.as_ref().and_then(|properties| properties.get(field)) {
        return Some(found);
    }
    match schema.additional_properties.as_ref()? {
        JSONSchemaPropsOrBool::Schema(schema) => Some(schema),
        JSONSchemaPropsOrBool::Bool(_) => None,
    }
}

fn describe_fields(schema: &JSONSchemaProps) -> String {
    let fields: Vec<_> = schema.properties.iter().flatten().map(|(field, _)| field.as_str()).collect();
    match fields.is_empty() {
        true => "this object has no fields".to_owned(),
        false => format!("valid fields are {}", fields.join(", ")),
    }
}

fn has_type(schema: &JSONSchemaProps, value: &Value) -> bool {
    if schema.x_kubernetes_int_or_string == Some(true) {
        return value.is_string() || value.is_i64();
    }
    match schema.type_.as_deref() {
        Some("integer") => value.is_i64(),
        Some("number") => value.is_number(),
        Some("string") => value.is_string(),
        Some("boolean") => value.is_boolean(),
        Some("array") => value.is_array(),
        Some("object") => value.is_object(),
        Some(_) | None => true,
    }
}

fn describe_type(schema: &JSONSchemaProps) -> &'static str {
    match schema.type_.as_deref() {
        Some("integer") => "an integer",
        Some("number") => "a number",
        Some("string") => "a string",
        Some("boolean") => "true or false",
        Some("array") => "a list",
        Some("object") => "an object",
        Some(_) | None => "a string or an integer",
    }
}

fn number_fault(schema: &JSONSchemaProps, number: f64) -> Option<String> {
    match (schema.minimum, schema.maximum) {
        (Some(min), _) if number < min => Some(format!("must be {min} or more")),
        (_, Some(max)) if number > max => Some(format!("must be {max} or less")),
        _ => None,
    }
}

fn length_fault(min: Option<i64>, max: Option<i64>, length: usize, unit: &str) -> Option<String> {
    let length = i64::try_from(length).unwrap_or(i64::MAX);
    match (min, max) {
        (Some(min), _) if length < min => Some(format!("must have {min} {unit} or more")),
        (_, Some(max)) if length > max => Some(format!("must have {max} {unit} or fewer, has {length}")),
        _ => None,
    }
}

fn enum_fault(schema: &JSONSchemaProps, value: &Value) -> Option<String> {
    let allowed = schema.enum_.as_ref()?;
    if allowed.iter().any(|allowed| allowed.0 == *value) {
        return None;
    }
    let allowed: Vec<_> = allowed.iter().filter_map(|allowed| allowed.0.as_str()).collect();
    Some(format!("must be one of {}", allowed.join(", ")))
}
