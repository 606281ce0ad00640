//! Converts a protobuf response to JSON as its bytes arrive, so that no response has to fit in memory.
//!
//! The JSON is etcd's: proto field names, 64-bit integers as strings, bytes in base64, and no default values. It lists
//! the fields by number, and so does the server's encoder. Each field can therefore be printed as soon as it is read,
//! and the only state is the stack of open objects. For example, a `RangeResponse` in three pieces:
//!
//! ```text
//! 12 06 0a 04 'a' 'b'  ->  {"kvs":[{"key":"
//! 'c' 'd'              ->  YWJjZA=="}
//! 20 01                ->  ],"count":"1"}
//! ```
//!
//! prost-reflect prints the same JSON, but only from a tree of the whole message, which takes 768 bytes for each key.

use std::fmt::{Display, Write};

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::DecodeError;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use tonic::Status;

use super::encode::Envelope;

/// A field starts with two varints: its key, and its value or length.
const HEAD_BYTES_MAX: usize = 20;

/// The conversion of one message. A position is the number of bytes that follow it in the message.
pub(super) struct Transcoder {
    /// The text before the first field, until it is printed.
    opening: &'static str,
    /// The text after the outermost object.
    closing: &'static str,
    /// The open objects, the outermost first.
    objects: Vec<OpenObject>,
    /// The end of the `bytes` field that is being printed.
    bytes_end: Option<usize>,
    /// The input that waits for more: part of a field's head, of a string, or of a base64 group.
    pending: Vec<u8>,
    missing_bytes: usize,
}

struct OpenObject {
    descriptor: MessageDescriptor,
    end: usize,
    last_field: Option<FieldDescriptor>,
}

#[derive(PartialEq)]
enum Step {
    Advanced,
    NeedsInput,
}

impl Transcoder {
    /// Begins a response of `method` that has `length` bytes.
    pub(super) fn new(method: &MethodDescriptor, length: usize) -> Transcoder {
        let (opening, closing) = match Envelope::of(method) {
            Envelope::Unary => ("{", ""),
            Envelope::Stream => ("{\"result\":{", "}\n"),
        };
        Transcoder {
            opening,
            closing,
            objects: vec![OpenObject { descriptor: method.output(), end: 0, last_field: None }],
            bytes_end: None,
            pending: Vec::new(),
            missing_bytes: length,
        }
    }

    /// Returns the number of bytes that have not been pushed yet.
    pub(super) fn missing_bytes(&self) -> usize {
        self.missing_bytes
    }

    /// Takes the next bytes of the message, and returns the JSON that they complete.
    pub(super) fn push(&mut self, data: &[u8]) -> Result<String, Status> {
        self.missing_bytes -= data.len();
        let mut joined = std::mem::take(&mut self.pending);
        let mut input = data;
        if !joined.is_empty() {
            joined.extend_from_slice(data);
            input = &joined;
        }
        let mut json = String::with_capacity(data.len() * 3 / 2 + 128);
        json.push_str(std::mem::take(&mut self.opening));
        while self.step(&mut input, &mut json)? == Step::Advanced {}
        self.pending = input.to_vec();
        if self.objects.is_empty() {
            json.push_str(self.closing);
        }
        Ok(json)
    }

    fn step(&mut self, input: &mut &[u8], json: &mut String) -> Result<Step, Status> {
        let position = self.missing_bytes + input.len();
        if let Some(end) = self.bytes_end {
            return Ok(self.print_bytes(position - end, input, json));
        }
        match self.objects.pop_if(|object| object.end == position) {
            Some(object) => {
                object.end_field(json);
                json.push('}');
                Ok(Step::Advanced)
            }
            None => self.print_field(input, json),
        }
    }

    /// Prints the next field of the innermost object, or its start if the field holds bytes or a message.
    fn print_field(&mut self, input: &mut &[u8], json: &mut String) -> Result<Step, Status> {
        let Some(object) = self.objects.last_mut() else { return Ok(Step::NeedsInput) };
        let mut rest = *input;
        let (number, wire_type, value) = match read_head(&mut rest) {
            Ok(head) => head,
            Err(_) if self.missing_bytes > 0 && input.len() < HEAD_BYTES_MAX => return Ok(Step::NeedsInput),
            Err(error) => return Err(internal(error)),
        };
        let field = object.descriptor.get_field(number).filter(|field| field.kind().wire_type() == wire_type);
        let field = field.ok_or_else(|| object.reject(number, "is unknown"))?;
        let length = if wire_type == WireType::LengthDelimited { value as usize } else { 0 };
        let end = (self.missing_bytes + rest.len()).checked_sub(length).filter(|end| *end >= object.end);
        let end = end.ok_or_else(|| object.reject(number, "is longer than its message"))?;
        let kind = field.kind();
        if kind == Kind::String && rest.len() < length {
            return Ok(Step::NeedsInput);
        }
        *input = rest;
        if value == 0 && !field.is_list() && !field.supports_presence() {
            return Ok(Step::Advanced);
        }
        object.begin_field(field, json)?;
        match kind {
            Kind::Message(descriptor) => {
                json.push('{');
                self.objects.push(OpenObject { descriptor, end, last_field: None });
            }
            Kind::Bytes => {
                json.push('"');
                self.bytes_end = Some(end);
            }
            Kind::String => {
                let text = str::from_utf8(&rest[..length]).map_err(internal)?;
                json.push_str(&serde_json::to_string(text).map_err(internal)?);
                *input = &rest[length..];
            }
            kind => print_varint(&kind, value, json)?,
        }
        Ok(Step::Advanced)
    }

    /// Continues a `bytes` field that has `length` bytes left. Only the last base64 group may be short.
    fn print_bytes(&mut self, length: usize, input: &mut &[u8], json: &mut String) -> Step {
        let is_complete = length <= input.len();
        let (data, rest) = input.split_at(if is_complete { length } else { input.len() / 3 * 3 });
        BASE64_STANDARD.encode_string(data, json);
        *input = rest;
        if !is_complete {
            return Step::NeedsInput;
        }
        json.push('"');
        self.bytes_end = None;
        Step::Advanced
    }
}

impl OpenObject {
    /// Prints what precedes a value of `field`.
    fn begin_field(&mut self, field: FieldDescriptor, json: &mut String) -> Result<(), Status> {
        if let Some(last) = &self.last_field {
            if last.number() == field.number() && field.is_list() {
                json.push(',');
                return Ok(());
            }
            if last.number() >= field.number() {
                return Err(self.reject(field.number(), "is out of order"));
            }
            self.end_field(json);
            json.push(',');
        }
        json.extend(["\"", field.name(), if field.is_list() { "\":[" } else { "\":" }]);
        self.last_field = Some(field);
        Ok(())
    }

    fn end_field(&self, json: &mut String) {
        if self.last_field.as_ref().is_some_and(FieldDescriptor::is_list) {
            json.push(']');
        }
    }

    fn reject(&self, number: u32, problem: &str) -> Status {
        internal(format_args!("field {number} of {} {problem}", self.descriptor.name()))
    }
}

fn read_head(input: &mut &[u8]) -> Result<(u32, WireType, u64), DecodeError> {
    let (number, wire_type) = decode_key(input)?;
    Ok((number, wire_type, decode_varint(input)?))
}

fn print_varint(kind: &Kind, value: u64, json: &mut String) -> Result<(), Status> {
    let printed = match kind {
        Kind::Bool => write!(json, "{}", value != 0),
        Kind::Int32 => write!(json, "{}", value as i32),
        Kind::Uint32 => write!(json, "{}", value as u32),
        Kind::Int64 => write!(json, "\"{}\"", value as i64),
        Kind::Uint64 => write!(json, "\"{value}\""),
        Kind::Enum(names) => match names.get_value(value as i32) {
            Some(known) => write!(json, "\"{}\"", known.name()),
            None => write!(json, "{}", value as i32),
        },
        kind => return Err(internal(format_args!("the type {kind:?} is not supported"))),
    };
    printed.map_err(internal)
}

fn internal(cause: impl Display) -> Status {
    Status::internal(format!("cannot convert the response to JSON: {cause}"))
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_reflect::{DynamicMessage, SerializeOptions, Value};
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{Rng, SeedableRng};

    use super::super::table::{self, ROUTES};
    use super::*;

    fn transcode(path: &str, message: &[u8], piece_bytes: usize) -> Result<Vec<String>, Status> {
        let mut transcoder = Transcoder::new(&table::find(path).unwrap().method, message.len());
        if message.is_empty() {
            return Ok(vec![transcoder.push(&[])?]);
        }
        message.chunks(piece_bytes).map(|piece| transcoder.push(piece)).collect()
    }

    fn draw_message(descriptor: MessageDescriptor, depth: u32, random: &mut StdRng) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        for field in descriptor.fields() {
            let count = if depth < 7 { random.random_range(0..4) } else { 0 };
            let mut values = (0..count).map(|_| draw_value(field.kind(), depth, random));
            let value = if field.is_list() { Some(Value::List(values.collect())) } else { values.next() };
            if let Some(value) = value {
                message.set_field(&field, value);
            }
        }
        message
    }

    fn draw_value(kind: Kind, depth: u32, random: &mut StdRng) -> Value {
        let number = *[0, 1, 2, 300, -1, i64::MAX, i64::MIN].choose(random).unwrap();
        let length = *[0, 1, 2, 3, 4, 200].choose(random).unwrap();
        match kind {
            Kind::Message(descriptor) => Value::Message(draw_message(descriptor, depth + 1, random)),
            Kind::Bytes => Value::Bytes((0..length).map(|_| random.random::<u8>()).collect()),
            Kind::String => {
                let letters = ['a', '"', '\\', '\n', '\0', '<', 'é', '🦀'];
                Value::String((0..length).map(|_| letters.choose(random).unwrap()).collect())
            }
            Kind::Bool => Value::Bool(random.random()),
            Kind::Int32 => Value::I32(number as i32),
            Kind::Uint32 => Value::U32(number as u32),
            Kind::Int64 => Value::I64(number),
            Kind::Uint64 => Value::U64(number as u64),
            Kind::Enum(_) => Value::EnumNumber(number as i32),
            kind => panic!("a response has a field of type {kind:?}: add it to print_varint"),
        }
    }

    #[test]
    fn every_response_is_printed_as_prost_reflect_prints_it_wherever_it_is_split() {
        let mut random = StdRng::seed_from_u64(1);
        for (path, _) in ROUTES.iter().cycle().take(40 * ROUTES.len()) {
            let method = &table::find(path).unwrap().method;
            let message = draw_message(method.output(), 0, &mut random);
            let mut printer = serde_json::Serializer::new(Vec::new());
            let options = SerializeOptions::new().use_proto_field_name(true);
            message.serialize_with_options(&mut printer, &options).unwrap();
            let mut expected = String::from_utf8(printer.into_inner()).unwrap();
            if method.is_server_streaming() {
                expected = format!("{{\"result\":{expected}}}\n");
            }
            for piece_bytes in [1, random.random_range(2..40), usize::MAX] {
                let pieces = transcode(path, &message.encode_to_vec(), piece_bytes).unwrap();
                assert_eq!(pieces.concat(), expected, "{path} in pieces of {piece_bytes}");
            }
        }
    }

    #[test]
    fn a_value_is_printed_before_it_is_complete() {
        let pieces = transcode("/v3/kv/range", b"\x12\x08\x0a\x06abcdef\x20\x01", 8).unwrap();
        assert_eq!(pieces, [r#"{"kvs":[{"key":"YWJj"#, r#"ZGVm"}],"count":"1"}"#]);
    }

    #[test]
    fn an_encoded_default_is_omitted() {
        assert_eq!(transcode("/v3/kv/range", b"\x12\x02\x0a\x00\x20\x00", 9).unwrap(), [r#"{"kvs":[{}]}"#]);
    }

    #[test]
    fn a_message_that_would_give_wrong_json_is_an_error() {
        for (message, problem) in [
            (&b"\x20\x01\x12\x00"[..], "field 2 of RangeResponse is out of order"),
            (b"\x20\x01\x20\x02", "field 4 of RangeResponse is out of order"),
            (b"\x78\x01", "field 15 of RangeResponse is unknown"),
            (b"\x12\x02\x0a\x02\x20\x01", "field 1 of KeyValue is longer than its message"),
            (b"\x20\x80", "invalid varint"),
        ] {
            for piece_bytes in [1, usize::MAX] {
                let error = transcode("/v3/kv/range", message, piece_bytes).unwrap_err();
                assert!(error.message().ends_with(problem), "{error}");
            }
        }
    }
}
