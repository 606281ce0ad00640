//! Prints the headers of each HTTP/2 request if `GODEBUG` contains `http2debug=2`.
//!
//! This is how etcd users see what a client or proxy sends, so the switch and the line format are Go's.
//! Unlike Go, the trace omits frames and hides the values that could be credentials.

use std::io::Write;
use std::sync::LazyLock;

use hyper::{Request, Version};

static ENABLED: LazyLock<bool> = LazyLock::new(|| {
    std::env::var("GODEBUG").is_ok_and(|all| all.split(',').any(|one| one == "http2debug=2"))
});

/// The headers whose values are printed. A proxy may put a credential in any other.
const PUBLIC_HEADERS: [&str; 9] = [
    "client-api-version",
    "content-type",
    "grpc-accept-encoding",
    "grpc-encoding",
    "grpc-timeout",
    "hasleader",
    "te",
    "user-agent",
    "x-forwarded-for",
];

/// Writes the request's headers to standard error if the trace is enabled.
pub(super) fn trace<B>(request: &Request<B>) {
    if *ENABLED && request.version() == Version::HTTP_2 {
        // A closed standard error must not fail the request.
        let _ = std::io::stderr().write_all(format_headers(request).as_bytes());
    }
}

fn format_headers<B>(request: &Request<B>) -> String {
    let uri = request.uri();
    let pseudo_headers = [
        (":method", Some(request.method().as_str())),
        (":scheme", uri.scheme_str()),
        (":path", Some(uri.path())),
        (":authority", uri.authority().and_then(|authority| authority.as_str().rsplit('@').next())),
    ];
    let headers = request.headers().iter().map(|(name, value)| {
        let shown = value.to_str().ok().filter(|_| PUBLIC_HEADERS.contains(&name.as_str()));
        (name.as_str(), shown.unwrap_or("<redacted>"))
    });
    let all = pseudo_headers.into_iter().filter_map(|(name, value)| Some((name, value?))).chain(headers);
    all.map(|(name, value)| format!("http2: decoded hpack field header field {name:?} = {value:?}\n"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trace_shows_the_received_headers_without_credentials() {
        let request = Request::post("https://root:secret@db:2379/etcdserverpb.KV/Put?secret")
            .header("grpc-timeout", "5S")
            .header("token", "secret")
            .header("authorization", "secret");
        let trace = format_headers(&request.body(()).unwrap());
        for line in [r#"":authority" = "db:2379""#, r#""grpc-timeout" = "5S""#, r#""token" = "<redacted>""#] {
            assert!(trace.contains(line), "{trace}");
        }
        assert!(!trace.contains("secret"), "{trace}");
    }
}
