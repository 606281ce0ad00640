//! Converts a JSON request to protobuf, accepting the same forms as etcd.
//!
//! Fields are encoded as they are parsed, because a tree of values would take fifty times the size of the request.
//!
//! prost-reflect's own deserializer does not fit. It accepts duplicate fields, rounds 64-bit IDs that have a
//! fraction or exponent, rejects line breaks in base64, and does not name the field in its errors.

use std::fmt;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use prost::encoding::{bytes, uint64};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use tonic::Status;

use crate::rpc::wire::refusals::RefusalCause;

use crate::rpc::wire::framing::PREFIX_BYTES;

/// Returns the gRPC frame for one JSON object.
pub(super) fn frame(descriptor: MessageDescriptor, json: &[u8]) -> Result<Vec<u8>, Status> {
    let mut frame =
        parse(descriptor, json).map_err(|error| Status::invalid_argument(format!("{error:.512}")))?;
    let length = u32::try_from(frame.len() - PREFIX_BYTES).map_err(|_| {
        RefusalCause::JsonRequestTooLarge.status("request is larger than 4 GiB; send less data")
    })?;
    frame[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(frame)
}

/// Returns the encoded message after an empty prefix.
fn parse(descriptor: MessageDescriptor, json: &[u8]) -> Result<Vec<u8>, String> {
    let json = str::from_utf8(json).map_err(|error| format!("{error}; encode binary data in base64"))?;
    let visitor = MessageVisitor { descriptor, name: "the request", out: vec![0; PREFIX_BYTES] };
    serde_json::Deserializer::from_str(json).deserialize_map(visitor).map_err(|error| error.to_string())
}

/// A message, which is appended to `out`. Fields have their proto or camelCase name, and unknown ones are ignored.
struct MessageVisitor<'a> {
    descriptor: MessageDescriptor,
    name: &'a str,
    out: Vec<u8>,
}

impl<'de> Visitor<'de> for MessageVisitor<'_> {
    type Value = Vec<u8>;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "an object for {}", self.name)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Vec<u8>, A::Error> {
        let (mut seen, mut set) = (Vec::new(), Vec::new());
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
            let before = self.out.len();
            map.next_value_seed(Field(&field, &mut self.out))?;
            let Some(oneof) = field.containing_oneof().filter(|_| self.out.len() > before) else { continue };
            if let Some(other) = oneof.fields().find(|other| set.contains(&other.number())) {
                return Err(Error::custom(format!(
                    "field {name:?} conflicts with {:?}; set only one",
                    other.name()
                )));
            }
            set.push(field.number());
        }
        Ok(self.out)
    }
}

/// The value of a field: `null`, an array of elements, or one element.
struct Field<'a>(&'a FieldDescriptor, &'a mut Vec<u8>);

impl<'de> DeserializeSeed<'de> for Field<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Field<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "an array for {}", self.0.name())
    }

    fn visit_none<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.0.is_list() {
            deserializer.deserialize_seq(self)
        } else {
            Element(self.0, self.1).deserialize(deserializer)
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        while array.next_element_seed(Element(self.0, self.1))?.is_some() {}
        Ok(())
    }
}

/// A message or a scalar. An unknown enum name is left out, because etcd ignores it.
struct Element<'a>(&'a FieldDescriptor, &'a mut Vec<u8>);

/// A value as protobuf encodes it.
#[derive(Debug)]
enum Value {
    Varint(u64),
    Bytes(Vec<u8>),
}

impl<'de> DeserializeSeed<'de> for Element<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let Element(field, out) = self;
        let name = field.name();
        let value = match field.kind() {
            Kind::Message(descriptor) => {
                Some(Value::Bytes(deserializer.deserialize_map(MessageVisitor {
                    descriptor,
                    name,
                    out: Vec::new(),
                })?))
            }
            kind => {
                let json = <&RawValue>::deserialize(deserializer)?.get();
                scalar(&kind, json).map_err(|expected| {
                    Error::custom(format!("invalid value for field {name}: {json:.64}; use {expected}"))
                })?
            }
        };
        match value {
            Some(Value::Varint(number)) => uint64::encode(field.number(), &number, out),
            Some(Value::Bytes(data)) => bytes::encode(field.number(), &data, out),
            None => {}
        }
        Ok(())
    }
}

/// Parses a scalar, or describes the expected form. etcd's requests use no other types than these.
fn scalar(kind: &Kind, json: &str) -> Result<Option<Value>, &'static str> {
    let string = serde_json::from_str::<String>(json).ok();
    let number = string.as_deref().unwrap_or(json);
    let signed = |number: i64| Value::Varint(number.cast_unsigned());
    let value = match kind {
        Kind::Bool => Value::Varint(json.parse::<bool>().or(Err("true or false"))?.into()),
        Kind::Int64 => signed(integer(number).ok_or("a signed 64-bit decimal integer")?),
        Kind::Uint64 => Value::Varint(integer(number).ok_or("an unsigned 64-bit decimal integer")?),
        Kind::String => Value::Bytes(string.ok_or("a string")?.into_bytes()),
        Kind::Bytes => Value::Bytes(string.and_then(decode_base64).ok_or("a base64 string")?),
        Kind::Enum(values) => match string.map(|name| values.get_value_by_name(&name)) {
            Some(value) => return Ok(value.map(|value| signed(value.number().into()))),
            None => signed(integer::<i32>(json).ok_or("an enum name or number")?.into()),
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
fn decode_base64(mut text: String) -> Option<Vec<u8>> {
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
    GeneralPurpose::new(&alphabet, config).decode(text).ok()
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
    fn lists_nested_messages_and_zero_oneofs_survive_the_encoding() {
        use kvorum_proto::etcdserverpb::{self as pb, compare::TargetUnion, request_op::Request};
        let json = r#"{"compare":[{"version":0},{"lease":-2,"result":"LESS"}],"failure":[{"requestPut":{"key":"YQ=="}}]}"#;
        let frame = frame(find("/v3/kv/txn").unwrap().method.input(), json.as_bytes()).unwrap();
        let txn: pb::TxnRequest = prost::Message::decode(&frame[PREFIX_BYTES..]).unwrap();
        let compares: Vec<_> =
            txn.compare.into_iter().map(|compare| (compare.result, compare.target_union)).collect();
        assert_eq!(compares, [(0, Some(TargetUnion::Version(0))), (2, Some(TargetUnion::Lease(-2)))]);
        assert!(matches!(&txn.failure[0].request, Some(Request::RequestPut(put)) if put.key == "a"));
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
