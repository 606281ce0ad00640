//! Converts errors to the JSON that etcd's gateway gives them.

use prost_reflect::MethodDescriptor;
use serde_json::json;
use tonic::Status;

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
