//! The rules of gRPC over HTTP/2 for a request's content type, timeout and compression.

use std::io::Read;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Version, header};
use tonic::Status;
use tonic::metadata::MetadataValue;

use super::grpc;

pub(super) fn is_grpc(request: &Request<Body>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    let subtype = content_type.and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    request.version() == Version::HTTP_2 && matches!(subtype, Some([] | [b'+' | b';', ..]))
}

/// Returns the response to a request that has a method's path but is not gRPC.
pub(super) fn reject(request: &Request<Body>) -> Response<Body> {
    if request.version() != Version::HTTP_2 {
        return not_found();
    }
    let content_type = request.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let text = format!("invalid gRPC request content-type {:?}", content_type.unwrap_or_default());
    let mut response = grpc::refuse(&Status::invalid_argument(text));
    *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    response
}

pub(super) fn not_found() -> Response<Body> {
    let mut response = Response::new(Body::from("404 page not found\n"));
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}

/// Returns the call's `grpc-timeout`, if it has one.
pub(super) fn timeout(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    let Some(value) = headers.get("grpc-timeout") else { return Ok(None) };
    parse_timeout(value.as_bytes()).map(Some).ok_or_else(|| {
        Status::internal(format!(
            "malformed grpc-timeout: {value:?}; use up to 8 digits followed by H, M, S, m, u or n"
        ))
    })
}

fn parse_timeout(text: &[u8]) -> Option<Duration> {
    let (unit, digits) = text.split_last()?;
    if !(1..=8).contains(&digits.len()) || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let count = digits.iter().fold(0, |count, digit| count * 10 + u64::from(digit - b'0'));
    match unit {
        b'H' => Some(Duration::from_secs(count * 3600)),
        b'M' => Some(Duration::from_secs(count * 60)),
        b'S' => Some(Duration::from_secs(count)),
        b'm' => Some(Duration::from_millis(count)),
        b'u' => Some(Duration::from_micros(count)),
        b'n' => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

/// Decompresses a message. Stops as soon as the result exceeds `bytes_max`.
#[cold]
pub(super) fn decompress(
    encoding: Option<&HeaderValue>,
    message: &[u8],
    bytes_max: usize,
) -> Result<Bytes, Status> {
    let encoding = encoding.and_then(|value| value.to_str().ok()).unwrap_or_default();
    if encoding != "gzip" {
        let text = format!("grpc: Decompressor is not installed for grpc-encoding {encoding:?}");
        let mut status = Status::unimplemented(text);
        status.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("gzip"));
        return Err(status);
    }
    let mut plain = Vec::new();
    MultiGzDecoder::new(message)
        .take((bytes_max as u64).saturating_add(1))
        .read_to_end(&mut plain)
        .map_err(|error| Status::internal(format!("grpc: failed to decompress the message: {error}")))?;
    if plain.len() > bytes_max {
        let text = format!("grpc: received message after decompression larger than max {bytes_max}");
        return Err(Status::resource_exhausted(text));
    }
    Ok(plain.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_up_to_eight_digits_and_a_unit() {
        for (text, millis) in
            [("1H", 3_600_000), ("2M", 120_000), ("3S", 3000), ("4m", 4), ("5000u", 5), ("60000000n", 60)]
        {
            assert_eq!(parse_timeout(text.as_bytes()), Some(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "S", "1", "1s", "-1S", "123456789S"] {
            assert_eq!(parse_timeout(text.as_bytes()), None, "{text}");
        }
    }
}
