//! The server as a process and as a network service.

mod authority;
mod catch_up;
mod dns;
mod drain;
mod grpc;
mod hints;
mod lifecycle;
mod overload;
mod permissions;
mod redirects;
mod refusals;
mod stalled_readers;
mod system;
pub(crate) mod unread;

use std::time::Duration;

use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::member::Member;

const LIMIT: Duration = Duration::from_secs(40);

/// The client preface and an empty SETTINGS frame.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

fn http2_frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Returns the header block of a gRPC request.
fn http2_headers(method: &str, path: &str) -> Vec<u8> {
    let headers = [
        (":method", method),
        (":scheme", "http"),
        (":path", path),
        (":authority", "db"),
        ("content-type", "application/grpc"),
    ];
    let literal = |(name, value): (&str, &str)| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    };
    headers.map(literal).concat()
}

/// Prepares the only member of a new cluster.
fn single(ctx: &TestContext, flags: &[&str]) -> Member {
    let flags = flags.iter().map(ToString::to_string).collect();
    Cluster::prepare(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).members.remove(0)
}

/// Makes the member start through `command`, which must exec its remaining arguments.
fn wrap(member: &mut Member, command: &[&str]) {
    let server = std::mem::replace(&mut member.program, command[0].into());
    let arguments = command[1..].iter().map(ToString::to_string).chain([server.display().to_string()]);
    member.flags.splice(..0, arguments);
}

fn authority(url: &str) -> &str {
    url.trim_start_matches("http://")
}
