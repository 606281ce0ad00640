//! Converts responses and errors to the JSON that etcd's gateway prints.

use bytes::Bytes;
use http::StatusCode;
use prost_reflect::{DynamicMessage, MethodDescriptor, SerializeOptions};
use serde_json::json;
use tonic::{Code, Status};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Envelope {
    /// The bare message or error.
    Unary,
    /// A line with `{"result":...}` or `{"error":...}`.
    Stream,
}

impl Envelope {
    pub(super) fn of(method: &MethodDescriptor) -> Envelope {
        if method.is_server_streaming() { Envelope::Stream } else { Envelope::Unary }
    }
}

/// Prints proto field names, 64-bit integers as strings, and no default values.
pub(super) fn message(method: &MethodDescriptor, protobuf: Bytes) -> Result<String, Status> {
    let (prefix, suffix) = match Envelope::of(method) {
        Envelope::Unary => ("", ""),
        Envelope::Stream => ("{\"result\":", "}\n"),
    };
    let mut json = Vec::with_capacity(protobuf.len() * 3 / 2 + 128);
    json.extend(prefix.as_bytes());
    let options = SerializeOptions::new().use_proto_field_name(true);
    let message = DynamicMessage::decode(method.output(), protobuf).map_err(internal)?;
    message
        .serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)
        .map_err(internal)?;
    json.extend(suffix.as_bytes());
    String::from_utf8(json).map_err(internal)
}

fn internal(error: impl std::error::Error) -> Status {
    Status::internal(format!("cannot convert the response to JSON: {error}"))
}

pub(super) fn error(status: &Status, envelope: Envelope) -> String {
    let error = json!({"code": i32::from(status.code()), "message": status.message()});
    match envelope {
        Envelope::Unary => error.to_string(),
        Envelope::Stream => format!("{}\n", json!({"error": error})),
    }
}

pub(super) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Cancelled => StatusCode::from_u16(499).expect("499 is a valid status code"),
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}
