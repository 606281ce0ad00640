//! The format and the rules of the retentions in `spec.autoCompaction`, which are strings or integers.
//!
//! The rules test for an integer with `x != string(x)`, because the operator's CEL library has no `type()`. They never
//! match or join the result of `string(x)`, whose cost the API server cannot bound.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

pub(crate) const RETENTION_PATTERN: &str =
    r"^([0-9]+|[0-9]{1,5}d|([0-9]{1,5}d)?([0-9]+(\.[0-9]+)?(ms|s|m|h))+)$";

/// Returns a CEL test of whether `field` has no unit.
fn is_number(field: &str) -> String {
    format!("({field} != string({field}) || {field}.matches('^[0-9]+$'))")
}

/// Returns `field` as a CEL duration. A number counts hours.
fn as_duration(field: &str) -> String {
    let days = format!("'%dh%s'.format([int({field}.split('d')[0]) * 24, {field}.split('d')[1]])");
    format!(
        "duration({} ? '%sh'.format([{field}]) : {field}.contains('d') ? {days} : {field})",
        is_number(field)
    )
}

pub(crate) fn revision_rule() -> String {
    format!("self.mode != 'Revision' || {}", is_number("self.retention"))
}

pub(crate) fn minimum_rule() -> String {
    let (least, usual) = ("self.minRetention", "self.retention");
    let revisions =
        format!("{} && {} && double({least}) <= double({usual})", is_number(least), is_number(usual));
    let periods = format!("{} <= {}", as_duration(least), as_duration(usual));
    format!("!has({least}) || (self.mode == 'Revision' ? {revisions} : {periods})")
}

pub(crate) fn tenants_rule() -> String {
    let field = "self.spec.autoCompaction.retention";
    format!(
        "!has(self.spec.tenants) || ({field} != string({field}) ? {field} > 0 : {field}.matches('[1-9]'))"
    )
}

/// Lets a retention be a number without quotes.
pub(crate) fn allow_integer(schema: &mut JSONSchemaProps) {
    if schema.pattern.as_deref() == Some(RETENTION_PATTERN) {
        schema.type_ = None;
        schema.x_kubernetes_int_or_string = Some(true);
        schema.minimum = Some(0.0);
    }
}

pub(crate) fn read_optional<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text)),
        Value::Number(number) if number.is_u64() => Ok(Some(number.to_string())),
        other => Err(D::Error::custom(format!("{other} is not a retention; use one such as 8h or 1000"))),
    }
}

pub(crate) fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    read_optional(deserializer)?.ok_or_else(|| D::Error::custom("null is not a retention; use 0 for none"))
}
