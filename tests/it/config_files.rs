//! Configuration files and variables: Kvorum and etcd read the same settings from the same bytes.

use std::time::Duration;

use kvorum_client::ServerState;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test, server_test};
use kvorum_testkit::load::put_request;
use kvorum_testkit::process::{Launch, run};
use kvorum_testkit::tools::{self, Server};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

/// Both servers print this and exit once they have loaded a heartbeat interval of 300 ms. It shows the
/// value that they read without opening a port.
const LOADED: &str = "5 times as --heartbeat-interval[300ms]";

/// Runs the server beside the file `etcd.yml`, expects exit code 1, and returns the output.
async fn load(ctx: &TestContext, server: &Server, file: &[u8], environment: &[(&str, &str)]) -> String {
    let log = ctx.log_file("config");
    let folder = log.with_extension("dir");
    std::fs::create_dir(&folder).expect("the directory is new");
    std::fs::write(folder.join("etcd.yml"), file).expect("the directory is writable");
    let environment = environment.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    let launch =
        Launch { program: server.path.clone(), arguments: Vec::new(), environment, dir: folder, log };
    let (code, output) = run(&launch, WAIT_TIMEOUT).await;
    assert_eq!(code, Some(1), "{}: {output}", server.path.display());
    output
}

async fn load_file(ctx: &TestContext, server: &Server, file: &[u8]) -> String {
    load(ctx, server, file, &[("ETCD_CONFIG_FILE", "etcd.yml")]).await
}

async fn assert_both(ctx: &TestContext, file: &[u8], loads: bool) {
    for server in [&tools::etcd(), &ctx.server] {
        let output = load_file(ctx, server, file).await;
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
    server_test(Duration::from_secs(120), async |ctx| {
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
            assert_both(ctx, format!("election-timeout: 1\n{form}").as_bytes(), true).await;
        }
        let windows = "\u{feff}heartbeat-interval: 300\r\nelection-timeout: 1\r\n";
        assert_both(ctx, windows.as_bytes(), true).await;
        assert_both(ctx, &Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes)), true).await;
    });
}

#[test]
fn keys_are_accepted_and_refused_as_in_etcd() {
    server_test(Duration::from_secs(120), async |ctx| {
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
            assert_both(ctx, format!("heartbeat-interval: 300\n{form}").as_bytes(), loads).await;
        }
    });
}

#[test]
fn leftover_variables_are_accepted_as_in_etcd() {
    server_test(Duration::from_secs(60), async |ctx| {
        let environment =
            [("ETCD_HEARTBEAT_INTERVAL", "300"), ("ETCD_ENABLE_V2", "true"), ("ETCD_PROXY", "no")];
        for server in [&tools::etcd(), &ctx.server] {
            let output = load(ctx, server, b"", &environment).await;
            assert!(output.contains(LOADED), "{}: {output}", server.path.display());
        }
    });
}

#[test]
fn files_past_a_limit_are_refused() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        for (form, problem) in [
            (
                format!("a: &a [{}]\nb: [{}]", "x,".repeat(10_000), "*a,".repeat(10_000)),
                "exceeds the limit of 100000 keys",
            ),
            (format!("a: {}{}", "[".repeat(50_000), "]".repeat(50_000)), "exceeds the limit of 128 levels"),
            ("#".repeat(4 << 20), "the file has more than 3072 KiB"),
        ] {
            let output = load_file(ctx, &ctx.server, format!("election-timeout: 1\n{form}").as_bytes()).await;
            assert!(output.contains(problem), "{output}");
        }
    });
}

#[test]
fn hold_and_standby_are_obeyed_beside_a_file_and_our_other_options_warn() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut member =
            Cluster::prepare(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).members.remove(0);
        let file = ctx.dir().join("member.yaml");
        let lines: Vec<_> = member.flags.iter().map(|flag| flag[2..].replacen('=', ": ", 1)).collect();
        std::fs::write(&file, lines.join("\n")).unwrap();
        for (flag, (variable, value), accepts_writes) in [
            ("--kvorum-standby", ("KVORUM_STANDBY", "false"), false),
            ("--name=ignored", ("KVORUM_STANDBY", "true"), false),
            ("--kvorum-hold", ("KVORUM_HOLD", ""), false),
            ("--name=ignored", ("KVORUM_HOLD", "true"), false),
            ("--kvorum-hold=false", ("KVORUM_MAX_FEATURE_LEVEL", "1"), true),
        ] {
            member.flags = vec![format!("--config-file={}", file.display()), flag.to_owned()];
            member.environment = vec![(variable.to_owned(), value.to_owned())];
            member.start();
            if variable == "KVORUM_HOLD" {
                until("the member to hold", WAIT_TIMEOUT, async || {
                    let state = member.state().await?.state;
                    holds(state == ServerState::Hold, state)
                })
                .await;
            } else {
                member.ready().await;
            }
            let result = member.client().put(&put_request("key", "value")).await;
            assert_eq!(result.is_ok(), accepts_writes, "{flag} {variable}: {result:?}");
            member.stop().await;
            // A directory keeps the role of a standby.
            member.wipe();
        }
        assert!(member.log_text().contains("set kvorum-max-feature-level in that file"));

        let environment = [("ETCD_CONFIG_FILE", "etcd.yml"), ("KVORUM_HOLD", "yes")];
        let output = load(ctx, &ctx.server, b"heartbeat-interval: 300", &environment).await;
        assert!(output.contains("for KVORUM_HOLD"), "{output}");
    });
}
