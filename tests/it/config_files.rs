//! Configuration files and variables: Kvorum and etcd read the same settings from the same bytes.

use std::time::Duration;

use crate::common::bench::{Bench, Turn, our_story, story};
use crate::common::member::PATIENCE;
use crate::common::process::{Launch, run};
use crate::common::tools::{self, Server};

/// Both servers print this and exit once they have loaded a heartbeat interval of 300 ms. It shows the
/// value that they read without opening a port.
const LOADED: &str = "5 times as --heartbeat-interval[300ms]";

/// Runs the server beside the file `etcd.yml`, expects exit code 1, and returns the output.
async fn load(bench: &Bench, server: &Server, file: &[u8], environment: &[(&str, &str)]) -> String {
    let log = bench.log_file("config");
    let folder = log.with_extension("dir");
    std::fs::create_dir(&folder).expect("the directory is new");
    std::fs::write(folder.join("etcd.yml"), file).expect("the directory is writable");
    let environment = environment.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    let launch = Launch { program: server.path.clone(), arguments: Vec::new(), environment, folder, log };
    let (code, output) = run(&launch, PATIENCE).await;
    assert_eq!(code, Some(1), "{}: {output}", server.path.display());
    output
}

async fn load_file(bench: &Bench, server: &Server, file: &[u8]) -> String {
    load(bench, server, file, &[("ETCD_CONFIG_FILE", "etcd.yml")]).await
}

async fn assert_both(bench: &Bench, file: &[u8], loads: bool) {
    for server in [&tools::etcd(), &bench.server] {
        let output = load_file(bench, server, file).await;
        assert_eq!(
            output.contains(LOADED),
            loads,
            "{}: {}\n{output}",
            server.path.display(),
            file.escape_ascii()
        );
    }
}

#[test]
fn values_are_read_as_etcd_reads_them() {
    story(Turn::Shared, Duration::from_secs(120), async |bench| {
        for form in [
            "heartbeat-interval: 3e+02",
            "heartbeat-interval: 300.0",
            "heartbeat-interval: 3_00",
            "heartbeat-interval: 0454",
            "heartbeat-interval: !!int '300'",
            "Heartbeat-Interval: 300",
            "heartbeat-interval: 300\nHEARTBEAT-INTERVAL: 400",
            "heartbeat-interval: 400\nheartbeat-interval: 300",
            "base: &base {heartbeat-interval: 300}\nheartbeat-interval: 400\n<<: *base",
            "<<: [{heartbeat-interval: 300}, {heartbeat-interval: 400}]",
            "heartbeat-interval: 300\n---\nheartbeat-interval: [",
        ] {
            // The election timeout makes the server exit even if it drops the setting.
            assert_both(bench, format!("election-timeout: 1\n{form}").as_bytes(), true).await;
        }
        let windows = "\u{feff}heartbeat-interval: 300\r\nelection-timeout: 1\r\n";
        assert_both(bench, windows.as_bytes(), true).await;
        assert_both(bench, &Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes)), true).await;
    });
}

#[test]
fn keys_are_accepted_and_refused_as_in_etcd() {
    story(Turn::Shared, Duration::from_secs(120), async |bench| {
        for (form, loads) in [
            ("log-level: warning", true),
            ("watch-progress-notify-interval: 5e9", true),
            ("enable-v2: true\nproxy: on\nversion: 3\nv2-deprecation: not-yet", true),
            ("tls-max-version: TLS1.3\ncert-file: a\npeer-transport-security: {ca-file: a}", true),
            ("experimental-corrupt-check-time: 5m", true),
            ("experimental-initial-corrupt-check: true\nfeature-gates: InitialCorruptCheck=true", true),
            ("ListenPeerUrls: [{Scheme: http, Host: '127.0.0.1:0'}]", true),
            ("ListenPeerUrls: [{Scheme: http, Host: 'not-an-ip.invalid:0'}]", false),
            ("corrupt-check-time: 5m", false),
            ("snapshot-count: 1.5", false),
            ("snapshot-count: '5'", false),
            ("name: {{ name }}", false),
        ] {
            assert_both(bench, format!("heartbeat-interval: 300\n{form}").as_bytes(), loads).await;
        }
    });
}

#[test]
fn leftover_variables_are_accepted_as_in_etcd() {
    story(Turn::Shared, Duration::from_secs(60), async |bench| {
        let environment =
            [("ETCD_HEARTBEAT_INTERVAL", "300"), ("ETCD_ENABLE_V2", "true"), ("ETCD_PROXY", "no")];
        for server in [&tools::etcd(), &bench.server] {
            let output = load(bench, server, b"", &environment).await;
            assert!(output.contains(LOADED), "{}: {output}", server.path.display());
        }
    });
}

#[test]
fn files_past_a_limit_are_refused() {
    our_story(Turn::Shared, Duration::from_secs(60), async |bench| {
        for (form, limit) in [
            (format!("a: &a [{}]\nb: [{}]", "x,".repeat(10_000), "*a,".repeat(10_000)), "100000 keys"),
            (format!("a: {}{}", "[".repeat(50_000), "]".repeat(50_000)), "128 levels"),
            ("#".repeat(4 << 20), "3 MiB"),
        ] {
            let output =
                load_file(bench, &bench.server, format!("election-timeout: 1\n{form}").as_bytes()).await;
            assert!(output.contains(&format!("exceeds the limit of {limit}")), "{output}");
        }
    });
}
