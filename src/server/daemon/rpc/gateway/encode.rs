//! Converts errors to the JSON and the HTTP status that etcd's gateway gives them.

use http::StatusCode;
use prost_reflect::MethodDescriptor;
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

pub(super) fn error(status: &Status, envelope: Envelope) -> String {
    let error = json!({"code": i32::from(status.code()), "message": status.message()});
    match envelope {
        Envelope::Unary => error.to_string(),
        Envelope::Stream => format!("{}\n", json!({"error": error})),
    }
}

pub(in crate::rpc) fn http_status(code: Code) -> StatusCode {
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
