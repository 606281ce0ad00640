//! Maps between HTTP headers and gRPC metadata.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use tonic::Status;

use crate::rpc::pipeline::observe::Origin;
use crate::rpc::wire::protocol;

const PREFIX: &str = "grpc-metadata-";

pub(super) struct Metadata {
    /// The headers of the gRPC request.
    pub(super) headers: HeaderMap,
    pub(super) timeout: Option<Duration>,
    pub(super) origin: Origin,
}

impl Metadata {
    /// Reads `Authorization`, `Grpc-Metadata-*` and `Grpc-Timeout`.
    pub(super) fn parse(http: &HeaderMap, origin: Origin) -> Result<Metadata, Status> {
        let timeout = protocol::timeout(http).map_err(|status| Status::invalid_argument(status.message()))?;
        let forwarded = http.iter().filter_map(|(name, value)| {
            let name = match name.as_str() {
                name @ "authorization" => name,
                name => name.strip_prefix(PREFIX).filter(|name| !is_reserved(name))?,
            };
            Some((HeaderName::try_from(name).ok()?, value.clone()))
        });
        let mut headers: HeaderMap = forwarded.collect();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        Ok(Metadata { headers, timeout: timeout.filter(|timeout| !timeout.is_zero()), origin })
    }
}

pub(super) fn response_headers(grpc: &HeaderMap) -> HeaderMap {
    grpc.iter()
        .filter(|(name, _)| !is_reserved(name.as_str()))
        .filter_map(|(name, value)| {
            Some((HeaderName::try_from(format!("{PREFIX}{name}")).ok()?, value.clone()))
        })
        .collect()
}

/// Returns whether a header controls the transport of the in-process call.
fn is_reserved(name: &str) -> bool {
    name.starts_with("grpc-") || name == "content-length"
}
