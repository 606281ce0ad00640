//! The rules of gRPC over HTTP/2 for a request's content type, timeout and status.

use std::time::Duration;

use axum::body::Body;
use axum::response::IntoResponse;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version, header};
use tonic::{Code, Status};

use super::status;

pub(in crate::rpc) fn is_grpc(request: &Request<Body>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    let subtype = content_type.and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    request.method() == Method::POST
        && request.version() == Version::HTTP_2
        && matches!(subtype, Some([] | [b'+' | b';', ..]))
}

/// Returns the response to a request that has a method's path but is not gRPC.
pub(in crate::rpc) fn reject(request: &Request<Body>) -> Response<Body> {
    if request.method() != Method::POST {
        return (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "POST")]).into_response();
    }
    if request.version() != Version::HTTP_2 {
        return not_found();
    }
    let content_type = request.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let text = format!("invalid gRPC request content-type {:?}", content_type.unwrap_or_default());
    let mut response = Status::invalid_argument(text).into_http();
    *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    response
}

pub(in crate::rpc) fn not_found() -> Response<Body> {
    let mut response = Response::new(Body::from("404 page not found\n"));
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}

/// Returns the call's `grpc-timeout`, if it has one.
pub(in crate::rpc) fn timeout(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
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

pub(in crate::rpc) fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    if status.add_header(&mut trailers).is_err() {
        trailers.insert(Status::GRPC_STATUS, HeaderValue::from(status.code() as i32));
    }
    trailers
}

/// Returns grpc-go's error for a codec error of tonic's, because clients match its code and text.
///
/// tonic's errors have no kind, so this matches their text. `tests/it/daemon/grpc.rs` detects a change.
pub(in crate::rpc) fn translate_error(error: &Status) -> Option<Status> {
    let text = error.message();
    let mut sizes = text.split(' ').filter_map(|word| word.parse::<usize>().ok());
    Some(match (error.code(), text.split([':', '`']).next()?) {
        (Code::OutOfRange, "Error, decoded message length too large") => {
            let (size, max) = (sizes.next()?, sizes.next()?);
            status::exceeds_message_limit(&format!("received message larger than max ({size} vs. {max})"))
        }
        (Code::OutOfRange, "Error, encoded message length too large") => {
            status::too_large(sizes.next()?, sizes.next()?)
        }
        (Code::ResourceExhausted, "Error decompressing") => {
            let max = sizes.next()?;
            status::exceeds_message_limit(&format!(
                "received message after decompression larger than max {max}"
            ))
        }
        (Code::Internal, "Error decompressing") => {
            Status::internal(format!("grpc: failed to decompress the message:{}", text.split_once(':')?.1))
        }
        (Code::Unimplemented, "Content is compressed with ") => {
            let encoding = text.split('`').nth(1)?;
            Status::unimplemented(format!(
                "grpc: Decompressor is not installed for grpc-encoding {encoding:?}"
            ))
        }
        (Code::Internal, "failed to decode Protobuf message") => {
            match text.ends_with("recursion limit reached") {
                true => status::nested_too_deeply(),
                false => Status::internal(format!("grpc: error unmarshalling request: {text}")),
            }
        }
        _ => return None,
    })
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
