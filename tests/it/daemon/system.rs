//! File descriptors, sockets, signals, systemd and log files.

use std::fs;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{kvorum_test, server_test};
use kvorum_testkit::load::put;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::{HTTP2_PREFACE, LIMIT, authority, single, wrap};
use crate::discovery::{call, says};

async fn idle_connections(url: &str, first_bytes: &[u8]) -> Vec<TcpStream> {
    let mut streams = Vec::new();
    for _ in 0..160 {
        let mut stream = TcpStream::connect(authority(url)).await.unwrap();
        // The server may already have closed an excess connection.
        let _ = stream.write_all(first_bytes).await;
        streams.push(stream);
    }
    streams
}

#[test]
fn idle_connections_leave_descriptors_for_storage_and_peers() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--snapshot-count=10".into()];
        let mut cluster =
            Cluster::prepare(ctx, ClusterConfig { members: 2, flags, ..ClusterConfig::default() });
        let metrics = cluster.members[0].client_url.replace(":2379", ":2381");
        cluster.members[0].flags.push(format!("--listen-metrics-urls={metrics}"));
        // The member only starts if it raises the soft limit.
        wrap(&mut cluster.members[0], &["prlimit", "--nofile=100:160"]);
        cluster.start().await;
        let [member, peer] = &mut cluster.members[..] else { unreachable!() };
        put(member.client(), "key", "value").await;

        let mut idle = idle_connections(&member.client_url, HTTP2_PREFACE).await;
        assert_eq!(call(authority(&metrics), "GET", "/livez", "").await.unwrap().0, 200);
        idle.extend(idle_connections(&metrics, HTTP2_PREFACE).await);
        idle.extend(idle_connections(&member.peer_url, HTTP2_PREFACE).await);
        idle.extend(idle_connections(&member.peer_url, &[]).await);
        peer.kill();
        peer.start();
        for _ in 0..40 {
            put(member.client(), "key", "value").await;
        }
        drop(idle);
        member.ready().await;
        let log = member.log_text();
        assert!(log.contains("connection limit reached") && !log.contains("os error 24"));
    });
}

#[test]
fn a_descriptor_limit_that_is_too_low_is_refused() {
    server_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &[]);
        wrap(&mut member, &["prlimit", "--nofile=150:150"]);
        member.start();
        assert_eq!(member.wait_for_exit().await.code(), Some(1));
        assert!(member.log_text().contains("file descriptor limit of etcd process is too low"));
    });
}

#[test]
fn client_sockets_have_tcp_keepalive() {
    server_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &[]);
        member.start();
        member.ready().await;
        let stream = TcpStream::connect(authority(&member.client_url)).await.unwrap();
        // Other tests use the same ports on other loopback addresses.
        let ends = [stream.peer_addr(), stream.local_addr()].map(|end| match end.unwrap() {
            std::net::SocketAddr::V4(end) => {
                format!("{:08X}:{:04X}", u32::from_ne_bytes(end.ip().octets()), end.port())
            }
            std::net::SocketAddr::V6(end) => panic!("{end} is not an IPv4 address"),
        });
        until("a keepalive timer of at most 30 s", WAIT_TIMEOUT, async || {
            let table = fs::read_to_string("/proc/net/tcp").unwrap();
            let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            let row = rows.find(|row| row[1..3] == ends);
            let centiseconds =
                row.as_ref().and_then(|row| u32::from_str_radix(row[5].strip_prefix("02:")?, 16).ok());
            holds(centiseconds.is_some_and(|left| left <= 3000), row)
        })
        .await;
    });
}

#[test]
fn signals_have_the_same_effect_as_on_etcd() {
    server_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &[]);
        for fatal in [Signal::TERM, Signal::INT, Signal::QUIT] {
            member.start();
            member.ready().await;
            for ignored in [Signal::USR1, Signal::USR2, Signal::ALARM, Signal::PIPE, Signal::XFSZ] {
                member.process().signal(ignored);
            }
            member.ready().await;
            member.process().signal(fatal);
            let status = member.wait_for_exit().await;
            match fatal {
                Signal::QUIT => assert_eq!(status.code(), Some(2)),
                _ => assert_eq!(status.signal(), Some(fatal.as_raw())),
            }
        }
    });
}

#[test]
fn systemd_is_notified_once_there_is_a_quorum() {
    kvorum_test(LIMIT, async |ctx| {
        let path = ctx.dir().join("notify").display().to_string();
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 2, ..ClusterConfig::default() }).await;
        for (variable, address) in [
            (path.clone(), SocketAddr::from_pathname(&path)),
            (format!("@{path}"), SocketAddr::from_abstract_name(&path)),
        ] {
            let socket = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
            socket.set_nonblocking(true).unwrap();
            let mut message = [0; 64];
            cluster.members.iter_mut().for_each(|member| member.kill());
            cluster.members[0].environment = vec![("NOTIFY_SOCKET".into(), variable)];
            cluster.members[0].start();
            says(&cluster.members[0], "voter", "").await;
            tokio::time::sleep(Duration::from_millis(300)).await;
            assert!(socket.recv(&mut message).is_err(), "notified without a quorum");

            cluster.start().await;
            let receive = async || socket.recv(&mut message).map_err(|error| error.to_string());
            let length = until("the notification", WAIT_TIMEOUT, receive).await;
            assert_eq!(&message[..length], b"READY=1");
        }
    });
}

#[test]
fn log_files_are_rotated_compressed_and_deleted() {
    server_test(LIMIT, async |ctx| {
        let directory = ctx.dir().join("var/log");
        let log = directory.join("a.log");
        let settings = r#"--log-rotation-config-json={"maxsize": 1, "maxbackups": 1, "compress": true}"#;
        let mut member =
            single(ctx, &["--enable-log-rotation", settings, &format!("--log-outputs={}", log.display())]);
        member.start();
        member.ready().await;
        member.stop().await;

        let full = vec![b'\n'; (1 << 20) - 1];
        fs::write(&log, &full).unwrap();
        fs::write(directory.join("a-2020-01-01T00-00-00.000.log"), "expired").unwrap();
        fs::write(directory.join("a-other.log"), "not a backup").unwrap();
        member.start();
        let backup = until("one compressed backup", WAIT_TIMEOUT, async || {
            let mut files: Vec<_> =
                fs::read_dir(&directory).unwrap().map(|file| file.unwrap().path()).collect();
            files.sort();
            let name = files[0].display().to_string();
            let is_new = name.ends_with(".log.gz") && !name.contains("a-2020");
            holds(is_new && files[1..] == [directory.join("a-other.log"), log.clone()], &files).map(|()| name)
        })
        .await;
        assert!(std::process::Command::new("gzip").args(["-dc", &backup]).output().unwrap().stdout == full);
        member.ready().await;
        assert!(fs::read_to_string(&log).unwrap().starts_with(r#"{"level""#));
    });
}
