//! The response to a scrape of `/metrics`, from the server or the operator.

use std::io::{self, Write};

use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;

/// Returns the rendered metrics, compressed if the request accepts gzip, as Prometheus does by default.
pub fn respond(request: &HeaderMap, text: Vec<u8>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8"),
        (header::VARY, "Accept-Encoding"),
    ];
    if accepts_gzip(request)
        && let Ok(compressed) = gzip(&text)
    {
        return (headers, [(header::CONTENT_ENCODING, "gzip")], compressed).into_response();
    }
    (headers, text).into_response()
}

fn gzip(text: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text)?;
    encoder.finish()
}

/// Returns whether `Accept-Encoding` names gzip with a weight above 0.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let lines = request.get_all(header::ACCEPT_ENCODING).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
        let weight = weight.split_once('=').and_then(|(_, weight)| weight.trim().parse::<f32>().ok());
        name.trim().eq_ignore_ascii_case("gzip") && weight > Some(0.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_must_be_named_and_not_refused() {
        assert!(!accepts_gzip(&HeaderMap::new()));
        for (value, expected) in [
            ("gzip", true),
            ("zstd, GZIP ; q=0.5", true),
            ("identity", false),
            ("br, gzip;q=0", false),
            ("gzip;q=0.000, identity", false),
            ("gzip;q=high", false),
        ] {
            let request = HeaderMap::from_iter([(header::ACCEPT_ENCODING, value.parse().unwrap())]);
            assert_eq!(accepts_gzip(&request), expected, "{value}");
        }
    }
}
