//! Converts a JSON request to protobuf, accepting the same forms as etcd.
//!
//! prost-reflect's own deserializer does not fit. It accepts duplicate fields, rounds 64-bit IDs that have a
//! fraction or exponent, rejects line breaks in base64, and does not name the field in its errors.

use std::fmt;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use bytes::{BufMut, Bytes};
use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use tonic::Status;

/// Returns the gRPC frame for one JSON object.
pub(super) fn frame(descriptor: MessageDescriptor, json: &[u8]) -> Result<Bytes, Status> {
    let message =
        parse(descriptor, json).map_err(|error| Status::invalid_argument(format!("{error:.512}")))?;
    let length = u32::try_from(message.encoded_len())
        .map_err(|_| Status::resource_exhausted("request is larger than 4 GiB; send less data"))?;
    let mut frame = Vec::with_capacity(5 + length as usize);
    frame.put_u8(0);
    frame.put_u32(length);
    message.encode(&mut frame).expect("a vector grows as needed");
    Ok(frame.into())
}

fn parse(descriptor: MessageDescriptor, json: &[u8]) -> Result<DynamicMessage, String> {
    let json = str::from_utf8(json).map_err(|error| format!("{error}; encode binary data in base64"))?;
    let visitor = Object { descriptor, name: "the request" };
    serde_json::Deserializer::from_str(json).deserialize_map(visitor).map_err(|error| error.to_string())
}

/// A message. Fields have their proto or camelCase name, and unknown ones are ignored.
struct Object<'a> {
    descriptor: MessageDescriptor,
    name: &'a str,
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = DynamicMessage;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "an object for {}", self.name)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<DynamicMessage, A::Error> {
        let (mut message, mut seen) = (DynamicMessage::new(self.descriptor.clone()), Vec::new());
        while let Some(name) = map.next_key::<String>()? {
            let field = self.descriptor.get_field_by_name(&name);
            let Some(field) = field.or_else(|| self.descriptor.get_field_by_json_name(&name)) else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            if seen.contains(&field.number()) {
                return Err(Error::custom(format!("duplicate field {name:?}; set it once")));
            }
            seen.push(field.number());
            let Some(value) = map.next_value_seed(Field(&field))? else { continue };
            if let Some(oneof) = field.containing_oneof()
                && let Some(other) = oneof.fields().find(|other| message.has_field(other))
            {
                return Err(Error::custom(format!(
                    "field {name:?} conflicts with {:?}; set only one",
                    other.name()
                )));
            }
            message.set_field(&field, value);
        }
        Ok(message)
    }
}

/// The value of a field: `null`, an array of elements, or one element.
struct Field<'a>(&'a FieldDescriptor);

impl<'de> DeserializeSeed<'de> for Field<'_> {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<Value>, D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Field<'_> {
    type Value = Option<Value>;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "an array for {}", self.0.name())
    }

    fn visit_none<E>(self) -> Result<Option<Value>, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<Value>, D::Error> {
        if self.0.is_list() {
            deserializer.deserialize_seq(self)
        } else {
            Element(self.0).deserialize(deserializer)
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Option<Value>, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = array.next_element_seed(Element(self.0))? {
            elements.extend(element);
        }
        Ok(Some(Value::List(elements)))
    }
}

/// A message or a scalar. An unknown enum name yields `None`, because etcd ignores it.
struct Element<'a>(&'a FieldDescriptor);

impl<'de> DeserializeSeed<'de> for Element<'_> {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<Value>, D::Error> {
        let (name, kind) = (self.0.name(), self.0.kind());
        if let Kind::Message(descriptor) = kind {
            return Ok(Some(Value::Message(deserializer.deserialize_map(Object { descriptor, name })?)));
        }
        let json = <&RawValue>::deserialize(deserializer)?.get();
        scalar(&kind, json).map_err(|expected| {
            Error::custom(format!("invalid value for field {name}: {json:.64}; use {expected}"))
        })
    }
}

/// Parses a scalar, or describes the expected form. etcd's requests use no other types than these.
fn scalar(kind: &Kind, json: &str) -> Result<Option<Value>, &'static str> {
    let string = serde_json::from_str::<String>(json).ok();
    let number = string.as_deref().unwrap_or(json);
    let value = match kind {
        Kind::Bool => Value::Bool(json.parse().or(Err("true or false"))?),
        Kind::Int64 => Value::I64(integer(number).ok_or("a signed 64-bit decimal integer")?),
        Kind::Uint64 => Value::U64(integer(number).ok_or("an unsigned 64-bit decimal integer")?),
        Kind::String => Value::String(string.ok_or("a string")?),
        Kind::Bytes => Value::Bytes(string.and_then(decode_base64).ok_or("a base64 string")?),
        Kind::Enum(values) => match string.map(|name| values.get_value_by_name(&name)) {
            Some(value) => return Ok(value.map(|value| Value::EnumNumber(value.number()))),
            None => Value::EnumNumber(integer(json).ok_or("an enum name or number")?),
        },
        _ => return Err("gRPC for this field"),
    };
    Ok(Some(value))
}

/// Parses a JSON number that is an integer, such as `15`, `15.0` or `1.5e1`, without rounding.
fn integer<T: TryFrom<i128>>(text: &str) -> Option<T> {
    serde_json::from_str::<serde_json::Number>(text).ok().filter(|_| text.trim() == text)?;
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_end_matches('0');
    if matches!(significant, "" | "-") {
        return T::try_from(0).ok();
    }
    let zeros = i64::from(exponent.parse::<i32>().ok()?) + whole.len() as i64 - significant.len() as i64;
    let scale = 10i128.checked_pow(zeros.try_into().ok()?)?;
    significant.parse::<i128>().ok()?.checked_mul(scale)?.try_into().ok()
}

/// Accepts both alphabets, optional padding, and the line breaks that the `base64` command inserts.
fn decode_base64(mut text: String) -> Option<Bytes> {
    if text.contains('\n') || text.contains('\r') {
        text.retain(|character| !matches!(character, '\r' | '\n'));
    }
    let alphabet =
        if text.contains('-') || text.contains('_') { alphabet::URL_SAFE } else { alphabet::STANDARD };
    let padding = if text.ends_with('=') {
        DecodePaddingMode::RequireCanonical
    } else {
        DecodePaddingMode::RequireNone
    };
    let config =
        GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true).with_decode_padding_mode(padding);
    GeneralPurpose::new(&alphabet, config).decode(text).ok().map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::super::table::{ROUTES, find};
    use super::*;

    #[test]
    fn integers_are_exact() {
        let valid = [
            ("-0", 0),
            ("0.0e5", 0),
            ("100", 100),
            ("-1.50e1", -15),
            ("0.01E+2", 1),
            ("1200e-2", 12),
            ("9007199254740993.0", 9_007_199_254_740_993),
            ("-9223372036854775808", i64::MIN),
        ];
        for (text, value) in valid {
            assert_eq!(integer(text), Some(value), "{text}");
        }
        for text in ["", "+1", "01", " 1", "1.", "1.5", "1e-1", "1e99", "0x10", "9223372036854775808"] {
            assert_eq!(integer::<i64>(text), None, "{text}");
        }
    }

    #[test]
    fn errors_name_the_field() {
        for (json, expected) in [
            (r#"{"compare":[{"key":"a b"}]}"#, r#"field key: "a b"; use a base64 string"#),
            (r#"{"compare":[{"version":0,"lease":0}]}"#, r#""lease" conflicts with "version""#),
            (r#"{"compare":[{"range_end":null,"rangeEnd":""}]}"#, r#"duplicate field "rangeEnd""#),
            (r#"{"success":{}}"#, "expected an array for success"),
            (r#"{"success":[null]}"#, "expected an object for success"),
        ] {
            let error = parse(find("/v3/kv/txn").unwrap().method.input(), json.as_bytes()).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn every_request_field_has_a_supported_type() {
        let mut pending: Vec<_> = ROUTES.iter().map(|(path, _)| find(path).unwrap().method.input()).collect();
        let mut visited = Vec::new();
        while let Some(message) = pending.pop() {
            visited.push(message.clone());
            for field in message.fields() {
                match field.kind() {
                    Kind::Message(inner) if visited.contains(&inner) => {}
                    Kind::Message(inner) if !field.is_map() => pending.push(inner),
                    kind => assert!(scalar(&kind, "\"10\"").or(scalar(&kind, "true")).is_ok(), "{field:?}"),
                }
            }
        }
    }
}
