//! The types of scalars: YAML 1.1 as Go resolves it, followed by a conversion to JSON.

use std::rc::Rc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use granit_parser::{ScalarStyle, Tag};
use serde_json::{Number, Value};

use crate::number;

#[derive(Debug)]
pub struct Scalar {
    /// The scalar as written, without quotes and escapes.
    pub text: Rc<str>,
    /// The value that etcd and kubectl read.
    pub value: Value,
    /// Whether the type was inferred from the text.
    inferred: bool,
}

impl Scalar {
    pub(super) fn new(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Scalar, &'static str> {
        let inferred = match tag.and_then(|tag| tag.suffix_in_namespace("tag:yaml.org,2002:")).as_deref() {
            Some("binary") => {
                let encoded: String = text.split_whitespace().collect();
                let bytes = BASE64_STANDARD.decode(encoded).map_err(|_| "a !!binary value must be base64")?;
                return Scalar::new(&String::from_utf8_lossy(&bytes), ScalarStyle::DoubleQuoted, None);
            }
            Some("bool" | "int" | "float" | "null" | "merge") => true,
            _ => tag.is_none() && style == ScalarStyle::Plain,
        };
        let value = inferred.then(|| infer(text)).flatten().unwrap_or_else(|| text.into());
        Ok(Scalar { text: text.into(), value, inferred })
    }

    pub(super) fn is_merge_key(&self) -> bool {
        self.inferred && &*self.text == "<<"
    }

    /// Returns the value in YAML 1.2, in which `no`, `010` and `1_0` are strings.
    ///
    /// Use it for string fields. Kvorum 0.1 read YAML 1.2, and a member's name or data directory must
    /// not change in an upgrade.
    pub fn value_in_yaml_1_2(&self) -> Value {
        match self.value {
            Value::Bool(_) | Value::Number(_) => {
                serde_yaml::from_str(&self.text).unwrap_or_else(|_| self.value.clone())
            }
            _ => self.value.clone(),
        }
    }
}

/// Returns `None` for a string.
fn infer(text: &str) -> Option<Value> {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Some(Value::Null),
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            Some(true.into())
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            Some(false.into())
        }
        _ if text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.')) => {
            parse_number(&text.replace('_', "")).map(Value::Number)
        }
        _ => None,
    }
}

fn parse_number(text: &str) -> Option<Number> {
    let integer = |text: &str| {
        number::int(text).map(Number::from).or_else(|_| number::uint(text).map(Number::from)).ok()
    };
    integer(text).or_else(|| {
        let float: f64 = text.parse().ok()?;
        // Go writes 5e9 to JSON as 5000000000, which an integer field accepts.
        let is_integer = float.fract() == 0.0 && float.abs() < u64::MAX as f64;
        is_integer.then(|| integer(&float.to_string())).flatten().or_else(|| Number::from_f64(float))
    })
}
