//! Compares the resolver with Go's, which etcd uses, on generated files and mock name servers.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::Record;
use hickory_proto::rr::rdata::CNAME;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};
use tokio::process::Command;

use super::super::*;

const SEEDS: u64 = 32;
const NAMES: [&str; 12] = [
    "db",
    "DB",
    "db.",
    "db.ns",
    "Db.Ns.",
    "db.ns.svc",
    "stack_etcd1",
    "_a.b_",
    "a..b",
    "a.b.c.d.e.f",
    "x-1.ns",
    "db.onion.",
];

fn pick<T: Copy>(choices: &[T], key: impl Hash) -> T {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    choices[(hasher.finish() % choices.len() as u64) as usize]
}

fn has_timeouts(seed: u64) -> bool {
    seed.is_multiple_of(4)
}

fn hosts_file(seed: u64) -> String {
    let line = |number: u8| {
        let address = pick(&["10.9.0.", "10.9.0.", "fd09::", "# 10.9.0.", "bad"], (seed, number));
        let [name, alias] = [0, 1].map(|column| pick(&NAMES, (seed, number, column)));
        format!("{address}{number}\t{name}{}{alias}\n", pick(&[" ", "#"], (number, seed)))
    };
    (1..=2).map(line).collect()
}

fn resolv_conf(seed: u64) -> String {
    let servers =
        (0..pick(&[1, 2, 3, 4], seed)).map(|line| format!("nameserver 127.0.0.{}", (seed + line) % 4 + 1));
    let others = [
        "search ns.svc svc. A_b.test",
        "search . ns",
        "domain corp.test",
        "options ndots:5",
        "options ndots:0 unknown",
        "options ndots:2 edns0",
        "options use-vc",
        "; search no",
        "nameserver bad",
        "unknown line",
    ];
    let others = (0..4).map(|line| pick(&others, (seed, line)).to_owned());
    let timing = if has_timeouts(seed) { "options timeout:4 attempts:1" } else { "options timeout:30" };
    servers.chain(others).chain([timing.to_owned()]).map(|line| line + "\n").collect()
}

/// The address identifies the server and the name that gave the result. Returns `None` to drop the query.
fn respond(seed: u64, server: u8, packet: &[u8], is_udp: bool) -> Option<Vec<u8>> {
    let request = Message::from_vec(packet).unwrap();
    let (query, mut response) =
        (&request.queries[0], Message::response(request.metadata.id, request.metadata.op_code));
    let (mut owner, name) = (query.name().clone(), query.name().to_ascii().to_lowercase());
    let behaviors =
        ["found", "alias", "cut", "missing", "missing", "empty", "failure", "refused", "referral", "silent"];
    // These servers are silent only for some names, so they respond to a probe.
    let behavior = if owner.is_root() { "refused" } else { pick(&behaviors, (seed, server, &name)) };
    response.add_query(query.clone());
    response.metadata.recursion_available = behavior != "referral";
    response.metadata.truncation = behavior == "cut" && is_udp;
    response.metadata.response_code = match behavior {
        "silent" if has_timeouts(seed) => return None,
        "missing" => ResponseCode::NXDomain,
        "failure" => ResponseCode::ServFail,
        "refused" => ResponseCode::Refused,
        _ => ResponseCode::NoError,
    };
    if behavior == "alias" {
        let alias = std::mem::replace(&mut owner, Name::from_ascii("target.test.").unwrap());
        response.add_answer(Record::from_rdata(alias, 30, RData::CNAME(CNAME(owner.clone()))));
    }
    let addresses = [format!("10.0.{server}.{}", name.len()), format!("fd00::{server}:{}", name.len())];
    let data = RData::from(addresses[pick(&[0, 1], (seed, &name))].parse::<IpAddr>().unwrap());
    if ["found", "alias", "cut"].contains(&behavior) && data.record_type() == query.query_type() {
        response.add_answer(Record::from_rdata(owner, 30, data));
    }
    let mut packet = response.to_vec().unwrap();
    packet.truncate(packet.len() - usize::from(response.metadata.truncation && !response.answers.is_empty()));
    Some(packet)
}

/// A server with a higher number responds sooner, so it would win a race.
async fn start_server(seed: u64, server: u8) -> SocketAddr {
    let (tcp, udp) = loop {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
            break (tcp, udp);
        }
    };
    let address = udp.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut packet, mut streams) = ([0; 512], Vec::new());
        loop {
            tokio::select! {
                Ok((length, client)) = udp.recv_from(&mut packet) => {
                    tokio::time::sleep(Duration::from_millis((4 - server).into())).await;
                    if let Some(response) = respond(seed, server, &packet[..length], true) {
                        udp.send_to(&response, client).await.unwrap();
                    }
                }
                Ok((mut stream, _)) = tcp.accept() => {
                    // The resolver abandons the second address family if that is slow.
                    let Ok(length) = stream.read_u16().await else { continue };
                    stream.read_exact(&mut packet[..length.into()]).await.unwrap();
                    match respond(seed, server, &packet[..length.into()], false) {
                        Some(response) => _ = stream.write_all(&[&(response.len() as u16).to_be_bytes(), &response[..]].concat()).await,
                        None => streams.push(stream),
                    }
                }
            }
        }
    });
    address
}

/// In a user namespace, root could not enter the private home directory of another user.
fn unshare() -> Command {
    let mut command = Command::new("unshare");
    command.arg(if fs::metadata("/proc/self").unwrap().uid() == 0 { "-m" } else { "-rm" });
    command
}

async fn ask_go(seed: u64, servers: &[SocketAddr]) -> Vec<String> {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap()).join(".cache/kvorum-tools");
    let tools = || std::env::var_os("KVORUM_TOOLS").map_or_else(home, PathBuf::from).join("bin");
    let program = std::env::var_os("KVORUM_TOOLS_BIN").map_or_else(tools, PathBuf::from).join("go-lookup");
    let etc = tempfile::tempdir().unwrap();
    fs::write(etc.path().join("hosts"), hosts_file(seed)).unwrap();
    fs::write(etc.path().join("resolv.conf"), resolv_conf(seed)).unwrap();
    let mut command = unshare();
    command.args(["sh", "-c", r#"mount --bind "$0" /etc && exec "$@""#]).arg(etc.path()).arg(program);
    command.arg(Vec::from_iter(servers.iter().map(ToString::to_string)).join(",")).args(NAMES);
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{}; run `make tools`", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

async fn compare(seed: u64) -> Vec<String> {
    let servers = join_all((1..=4).map(|server| start_server(seed, server))).await;
    let (hosts, mut config) =
        (Hosts::parse(&hosts_file(seed)), DnsConfig::parse(&resolv_conf(seed), &hostname()));
    for server in &mut config.servers {
        let IpAddr::V4(listed) = server.ip() else { unreachable!() };
        *server = servers[usize::from(listed.octets()[3]) - 1];
    }
    let ours = NAMES.map(async |name| match resolve(&hosts, &config, name).await {
        Ok(found) => Vec::from_iter(BTreeSet::from_iter(found.iter().map(ToString::to_string))).join(" "),
        Err(error) if error.kind() == io::ErrorKind::NotFound => "missing".to_owned(),
        Err(_) => "failed".to_owned(),
    });
    let (ours, theirs) = tokio::join!(join_all(ours), ask_go(seed, &servers));
    assert_eq!(ours, theirs, "seed {seed}: {NAMES:?}\n{}{}", hosts_file(seed), resolv_conf(seed));
    ours
}

#[tokio::test]
async fn names_resolve_as_in_go() {
    if !unshare().arg("true").status().await.unwrap().success() {
        let is_ci = std::env::var("CI").as_deref() == Ok("true");
        assert!(!is_ci, "CI is true, so this test must run, but this user cannot create a mount namespace");
        return io::Write::write_all(
            &mut io::stderr(),
            b"skipped: this user cannot create a mount namespace\n",
        )
        .unwrap();
    }
    let (slow, quick): (Vec<_>, Vec<_>) = (0..SEEDS).partition(|seed| has_timeouts(*seed));
    let mut results = join_all(slow.into_iter().map(compare)).await.concat();
    for seed in quick {
        results.extend(compare(seed).await);
    }
    for kind in ["missing", "failed", "10.0.", "fd00:", "10.9.", "fd09:"] {
        assert!(results.iter().any(|result| result.starts_with(kind)), "no lookup gave {kind}");
    }
}
