//! Settings that go together, and those that do not, in etcd's words.

use kvorum_bootstrap::discovery::ServiceV3;
use kvorum_bootstrap::{ClusterState, Source};
use kvorum_client::Timeouts;

use super::*;

fn load(line: &str) -> Result<Config, NotStarted> {
    Config::load(line.split_whitespace().map(|word| word.replace("''", "").into()), std::iter::empty())
}

fn config(line: &str) -> Config {
    load(line).unwrap_or_else(|error| panic!("{line}: {error}"))
}

fn texts(urls: &[HostUrl]) -> Vec<&str> {
    urls.iter().map(HostUrl::as_str).collect()
}

#[test]
fn without_flags_everything_has_etcds_default() {
    let config = config("");
    assert_eq!(config.name, "default");
    assert_eq!(config.data_dir, PathBuf::from("default.etcd"));
    assert_eq!(config.heartbeat, Duration::from_millis(100));
    assert_eq!(config.election, Duration::from_secs(1));
    assert_eq!(config.request_timeout(), Duration::from_secs(7));
    assert_eq!(config.quota_bytes(), Some(2 << 30));
    assert_eq!(config.snapshot_count, 10_000);
    assert_eq!(config.max_snapshots, Some(5));
    assert_eq!(config.max_concurrent_streams, u32::MAX);
    assert_eq!(config.auto_compaction, None);
    assert_eq!(texts(&config.listen.client), ["http://localhost:2379"]);
    assert!(
        matches!(&config.first_start.source, Source::Listed(text) if text == "default=http://localhost:2380")
    );
    let members = config.first_start.members().expect("a cluster of one");
    assert_eq!(members.len(), 1);
}

#[test]
fn the_lines_of_the_static_bootstrap() {
    let config = config(
        "-name infra0 -initial-advertise-peer-urls http://127.0.0.1:2380 -listen-peer-urls http://127.0.0.1:2380 \
         -listen-client-urls http://127.0.0.1:2379,http://127.0.0.1:4001 \
         -advertise-client-urls http://127.0.0.1:2379 -initial-cluster-token etcd-cluster-1 \
         -initial-cluster infra0=http://127.0.0.1:2380,infra1=http://127.0.0.2:2380,infra2=http://127.0.0.3:2380 \
         -initial-cluster-state new",
    );
    assert_eq!(config.first_start.state, ClusterState::New);
    assert_eq!(config.first_start.token, "etcd-cluster-1");
    let members = config.first_start.members().expect("three members");
    assert_eq!(members.len(), 3);
    assert_eq!(config.first_start.own_urls_differ(&members, ""), None);
    assert_eq!(texts(&config.listen.client), ["http://127.0.0.1:2379", "http://127.0.0.1:4001"]);
}

#[test]
fn settings_that_do_not_go_together() {
    for (line, text) in [
        ("--heartbeat-interval 0", "--heartbeat-interval must be >0 (set to 0ms)"),
        ("--election-timeout 0", "--election-timeout must be >0 (set to 0ms)"),
        (
            "--heartbeat-interval 300",
            "--election-timeout[1000ms] should be at least as 5 times as --heartbeat-interval[300ms]",
        ),
        (
            "--election-timeout 50001",
            "--election-timeout[50001ms] is too long, and should be set less than 50000ms",
        ),
        (
            "--listen-client-urls http://127.0.0.1:2379",
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        (
            "--listen-client-urls http://example.com:2379 --advertise-client-urls http://a:1",
            "expected IP in URL for binding (http://example.com:2379)",
        ),
        (
            "--initial-advertise-peer-urls http://:1",
            r#"--initial-advertise-peer-urls "http://:1" must be "host:port" (unexpected empty host (http://:1))"#,
        ),
        ("--auto-compaction-mode foo", r#"unknown auto-compaction-mode "foo""#),
        (
            "--auto-compaction-retention foo",
            "error parsing CompactionRetention: time: invalid duration \"foo\"; use a whole number of hours, or a \
             duration such as 30m",
        ),
        ("--compact-hash-check-time 0s", "--compact-hash-check-time must be >0 (set to 0s)"),
        (
            "--feature-gates LeaseCheckpointPersist=true",
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint",
        ),
        ("--logger x", r#"unknown logger option "x""#),
        ("--log-format x", "unknown log format: x, supported values json, console"),
        ("--log-level x", r#"unrecognized level: "x""#),
        ("--log-outputs default,stderr", r#"multi logoutput for "default" is not supported yet"#),
        (
            "--force-new-cluster --kvorum-managed-membership",
            "--force-new-cluster cannot be used with --kvorum-managed-membership because it would split \
             the cluster; use the operator's quorum-loss recovery (spec.recovery)",
        ),
        (
            "--config-file /does/not/exist",
            "open /does/not/exist: No such file or directory (os error 2); check the path",
        ),
    ] {
        let error = load(line).expect_err(line);
        assert_eq!((error.exit_code(), error.to_string().as_str()), (1, text), "{line}");
    }
}

#[test]
fn inconsistent_tls_flags_are_refused() {
    for (line, expected) in [
        ("--listen-client-http-urls unixs://a", "(--cert-file, --key-file) must be provided for client url"),
        ("--listen-peer-urls https://127.0.0.1:1 --auto-tls", "(--peer-cert-file, --peer-key-file) must"),
        ("--listen-metrics-urls https://127.0.0.1:1", "must be provided for metrics secure url"),
        ("--listen-client-http-urls https://localhost:2379", "cannot bind both"),
        ("--listen-peer-urls unix://", "has no socket path"),
        ("--cert-file a", "--cert-file=a requires --key-file"),
        ("--peer-client-key-file a", "requires --peer-client-cert-file"),
        ("--peer-cert-allowed-cn a --peer-cert-allowed-hostname b", "mutually exclusive"),
        ("--auto-tls --self-signed-cert-validity 0", "at least 1 year"),
        ("--tls-min-version TLS1.1", r#"unexpected TLS version "TLS1.1""#),
        ("--tls-min-version TLS1.3 --tls-max-version TLS1.2", "is greater than max version"),
        ("--tls-min-version TLS1.3 --cipher-suites TLS_AES_128_GCM_SHA256", "cannot be configured"),
        ("--tls-max-version TLS1.2 --cipher-suites TLS_AES_128_GCM_SHA256", "has no suite"),
        ("--cipher-suites TLS_RSA_WITH_RC4_128_SHA", "has no suite"),
        ("--cipher-suites AES", r#"unexpected TLS cipher suite "AES""#),
    ] {
        let error = load(line).expect_err(line).to_string();
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn ineffective_tls_flags_cause_a_warning() {
    for (line, expected) in [
        ("--cert-file a --key-file b", "http://localhost:2379 is plain text"),
        ("--cert-file a --key-file b --auto-tls", "ignoring client auto TLS"),
        ("--peer-auto-tls --peer-trusted-ca-file a", "disables the verification of peer certificates"),
        ("--client-cert-auth", "all of the system's CAs"),
        ("--peer-crl-file a", "enforces neither a CRL"),
        ("--cipher-suites TLS_RSA_WITH_RC4_128_SHA,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "RC4_128_SHA\")"),
    ] {
        let advice = format!("{:?}", config(line).advice);
        assert!(advice.contains(expected), "{line}: {advice}");
    }
}

#[test]
fn a_discarded_verification_is_passed_to_the_bootstrap() {
    for (file, expected) in [
        ("client-transport-security: {auto-tls: true}", None),
        ("client-transport-security: {auto-tls: true, client-cert-auth: true}", Some("--auto-tls disables")),
        ("peer-transport-security: {auto-tls: true, trusted-ca-file: a}", Some("--peer-auto-tls disables")),
        ("peer-transport-security: {auto-tls: true, allowed-cn: [a]}", Some("--peer-auto-tls disables")),
        ("client-transport-security: {auto-tls: true, cert-file: a, key-file: b, trusted-ca-file: c}", None),
        ("client-cert-auth: true", Some("into client-transport-security as client-cert-auth")),
        ("peer-trusted-ca-file: a", Some("into peer-transport-security as trusted-ca-file")),
        ("peer-cert-allowed-cn: [a]", Some("into peer-transport-security as allowed-cn")),
        ("client-cert-auth: false\npeer-client-cert-auth: 'no'\ntrusted-ca-file: ''\ncert-file: a", None),
        ("client-cert-auth: true\nclient-transport-security: {trusted-ca-file: a}", None),
        (
            "client-cert-auth: true\npeer-transport-security: {trusted-ca-file: a}",
            Some("as client-cert-auth"),
        ),
        // Without the CA file, the port would accept certificates from all of the system's CAs.
        (
            "trusted-ca-file: a\nclient-transport-security: {client-cert-auth: true}",
            Some("as trusted-ca-file"),
        ),
    ] {
        let config = Config::from_settings(&kvorum_flags::from_file(file).unwrap()).unwrap();
        match (config.first_start.discarded_verification, expected) {
            (Some(text), Some(expected)) => assert!(text.contains(expected), "{file}: {text}"),
            (text, expected) => assert_eq!(text.as_deref(), expected, "{file}"),
        }
    }
}

#[test]
fn the_version_contains_the_full_name_of_the_release() {
    assert!(version().contains(&format!("\nGit SHA: {ETCD_VERSION}-kvorum.{KVORUM_VERSION}\n")));
}

#[test]
fn the_flags_of_kubeadm_all_take_effect() {
    let config = config(
        "--advertise-client-urls=https://10.0.0.1:2379 --cert-file=server.crt --client-cert-auth=true
         --data-dir=/var/lib/etcd --feature-gates=InitialCorruptCheck=true
         --initial-advertise-peer-urls=https://10.0.0.1:2380 --initial-cluster=node=https://10.0.0.1:2380
         --key-file=server.key --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379
         --listen-metrics-urls=http://127.0.0.1:2381 --listen-peer-urls=https://10.0.0.1:2380 --name=node
         --peer-cert-file=peer.crt --peer-client-cert-auth=true --peer-key-file=peer.key
         --peer-trusted-ca-file=ca.crt --snapshot-count=10000 --trusted-ca-file=ca.crt
         --watch-progress-notify-interval=5s",
    );
    assert!(config.notes.is_empty() && config.advice.is_empty(), "{config:?}");
    assert!(config.tls.client.verifies_clients() && config.tls.peer.verifies_clients());
    assert_eq!(config.first_start.members().unwrap().len(), 1);
}

#[test]
fn the_security_sections_of_a_file_match_the_flags() {
    let file = "
trusted-ca-file: ignored-as-in-etcd
tls-min-version: TLS1.3
client-transport-security: {cert-file: a, key-file: b, crl-file: c, allowed-cn: [root]}
peer-transport-security:
  {cert-file: d, key-file: e, client-cert-file: f, client-key-file: g, client-cert-auth: true,
   trusted-ca-file: h, crl-file: i, allowed-hostname: [j, k], skip-client-san-verification: true}";
    let mut expected = config(
        "--tls-min-version TLS1.3 --cert-file a --key-file b --client-crl-file c --peer-cert-file d
         --peer-key-file e --peer-client-cert-file f --peer-client-key-file g --peer-client-cert-auth
         --peer-trusted-ca-file h --peer-crl-file i --peer-cert-allowed-hostname j,k
         --peer-skip-client-san-verification",
    );
    expected.tls.client.allowed = kvorum_tls::AllowedNames::CommonNames(vec!["root".to_owned()]);
    assert_eq!(Config::from_settings(&kvorum_flags::from_file(file).unwrap()).unwrap().tls, expected.tls);
}

#[test]
fn the_source_address_and_server_name_for_peers_follow_from_the_flags() {
    let urls = "--initial-advertise-peer-urls http://127.0.0.1:1,http://192.0.2.1:1";
    assert_eq!(config(urls).tls.peer_source_ip, None);
    let gated = config(&format!("{urls} --feature-gates SetMemberLocalAddr=true"));
    assert_eq!(gated.tls.peer_source_ip, Some([192, 0, 2, 1].into()));
    assert_eq!(config("--discovery-srv a.test").tls.peer_server_name.as_deref(), Some("a.test"));
    assert_eq!(config("--discovery-srv a.test --peer-trusted-ca-file ca").tls.peer_server_name, None);
}

#[test]
fn what_only_matters_at_the_first_start_is_checked_then() {
    let members = |line: &str| config(line).first_start.members().expect_err(line);
    assert_eq!(
        members("--name z --initial-cluster y=http://localhost:2380"),
        r#"couldn't find local name "z" in the initial cluster configuration"#
    );
    assert_eq!(
        members("--initial-cluster default=http://localhost:2380,b=http://localhost:2380"),
        "initial cluster b=http://localhost:2380,default=http://localhost:2380 has duplicate url"
    );
    assert_eq!(
        members("--initial-cluster foo"),
        "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: "
    );
}

#[test]
fn the_own_urls_must_be_the_advertised_ones() {
    let differ = |line: &str| {
        let config = config(line);
        let members = config.first_start.members().expect("the members are right");
        config.first_start.own_urls_differ(&members, "they resolve to different addresses")
    };
    assert_eq!(
        differ("--initial-cluster default=http://127.0.0.9:2380").as_deref(),
        Some(
            "--initial-cluster has default=http://127.0.0.9:2380 but missing from \
             --initial-advertise-peer-urls=http://localhost:2380 (they resolve to different addresses)"
        )
    );
    assert_eq!(
        differ("--initial-cluster default=http://a:1 --initial-advertise-peer-urls http://a:1,http://b:1")
            .as_deref(),
        Some(
            "--initial-advertise-peer-urls has http://b:1 but missing from \
             --initial-cluster=default=http://a:1,default=http://b:1"
        )
    );
}

#[test]
fn a_name_alone_is_enough_for_a_cluster_of_one() {
    let config = config("--name abc");
    assert!(
        matches!(&config.first_start.source, Source::Listed(text) if text == "abc=http://localhost:2380")
    );
    assert_eq!(config.data_dir, PathBuf::from("abc.etcd"));
}

#[test]
fn compaction_by_hours_by_time_or_by_revisions() {
    for (line, expected) in [
        ("--auto-compaction-retention 2", Some(AutoCompaction::Periodic(Duration::from_secs(7200)))),
        ("--auto-compaction-retention 90s", Some(AutoCompaction::Periodic(Duration::from_secs(90)))),
        (
            "--auto-compaction-mode revision --auto-compaction-retention 500",
            Some(AutoCompaction::Revision(500)),
        ),
        ("--auto-compaction-mode revision --auto-compaction-retention 0", None),
        ("--auto-compaction-retention ''", None),
    ] {
        assert_eq!(config(line).auto_compaction, expected, "{line}");
    }
}

#[test]
fn only_the_minimum_retention_takes_days() {
    let error = load("--auto-compaction-retention 7d").expect_err("etcd has no days").to_string();
    assert!(error.ends_with("so use 168h0m0s"), "{error}");
    let line =
        |hours: u32| format!("--auto-compaction-retention {hours} --kvorum-auto-compaction-min-retention 1d");
    assert_eq!([23, 24].map(|hours| load(&line(hours)).is_ok()), [false, true]);
}

#[test]
fn the_default_minimum_retention_fits_every_retention_and_yields_to_the_flag() {
    let floor = |flags: &str| {
        let line = format!("--kvorum-default-compaction-min-retention 5m {flags}");
        load(&line).expect(flags).min_retention
    };
    let five_minutes = Some(AutoCompaction::Periodic(Duration::from_secs(300)));
    for flags in [
        "",
        "--auto-compaction-retention 1m",
        "--auto-compaction-mode revision --auto-compaction-retention 9",
    ] {
        assert_eq!(floor(flags), five_minutes, "{flags}");
    }
    assert_eq!(floor("--kvorum-auto-compaction-min-retention 0"), None);
    assert_eq!(load("").expect("the defaults").min_retention, None);
    let error = load("--kvorum-default-compaction-min-retention 5").expect_err("no unit").to_string();
    assert!(error.ends_with("use a duration such as 5m, or 0"), "{error}");
}

#[test]
fn the_short_help_has_only_the_common_flags() {
    let [short, long] = ["-h", "--help"].map(|line| load(line).expect_err(line).report());
    assert_eq!(short.matches("\n  --").count(), 11, "{short}");
    assert!(long.contains("--unsafe-no-fsync"));
}

#[test]
fn help_version_and_mistakes_have_their_exit_codes() {
    let code = |line: &str| load(line).expect_err(line).exit_code();
    assert_eq!((code("--help"), code("--version"), code("--bogus"), code("stray")), (0, 0, 2, 1));
    let version = load("--version").expect_err("a version").to_string();
    let first = version.lines().next();
    assert_eq!(first, Some("etcd Version: 3.7.5"));
    assert!(load("--bogus").expect_err("a mistake").report().contains("kvorum [flags]"));
}

#[test]
fn origins_must_be_listed_and_hosts_may_be() {
    assert_eq!(config("--cors *").cors, ["*"]);
    assert!(config("--cors=").cors.is_empty());
    let config = config("--cors http://a:1,http://b:1 --host-whitelist localhost");
    assert_eq!(config.cors.len(), 2);
    assert_eq!(config.host_whitelist, Some(vec!["localhost".to_owned()]));
    assert_eq!(load("").map(|config| (config.cors, config.host_whitelist)).ok(), Some((Vec::new(), None)));
}

#[test]
fn there_is_one_way_to_a_cluster() {
    let refused = |line: &str| load(line).expect_err(line).to_string();
    let conflict = "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery\", \
                    \"discovery-endpoints\" or \"discovery-srv\"";
    for line in [
        "--initial-cluster a=http://h:1 --discovery http://h/t",
        "--discovery http://h/t --discovery-srv example.com",
        "--discovery-srv example.com --discovery-token t --discovery-endpoints h:1",
    ] {
        assert_eq!(refused(line), conflict, "{line}");
    }
    for line in ["--discovery-token t", "--discovery-endpoints h:1"] {
        assert_eq!(refused(line), "both --discovery-token and --discovery-endpoints must be set", "{line}");
    }
    for (line, part) in [
        ("--discovery ftp://h/t", "use http://HOST:PORT/PATH/TOKEN"),
        ("--discovery h:1", "use http://HOST:PORT/PATH/TOKEN"),
        ("--discovery-token t --discovery-endpoints a:1, ", "must not contain empty endpoints"),
        (
            "--discovery-token t --discovery-endpoints a:1 --discovery-dial-timeout 0s",
            "--discovery-dial-timeout",
        ),
        ("--kvorum-discovery-timeout 0s", "--kvorum-discovery-timeout must be above 0"),
        ("--kvorum-name-servers ns.example.com", "expected IP or IP:PORT"),
    ] {
        let line = line.replace(", ", ",");
        assert!(refused(&line).contains(part), "{line}: {}", refused(&line));
    }
}

/// The service that `flags` describe beside its token.
fn discovery_service(flags: &str) -> Result<ServiceV3, String> {
    match load(&format!("--discovery-token t {flags}")).map_err(|error| error.to_string())?.first_start.source
    {
        Source::DiscoveryV3(service) => Ok(service),
        other => panic!("{other:?}"),
    }
}

#[test]
fn tls_is_spoken_to_the_discovery_service_where_something_asks_for_it() {
    for (flags, by_default) in [
        ("--discovery-endpoints a:1,http://b:2", false),
        ("--discovery-endpoints a:1,https://c:3", true),
        ("--discovery-endpoints a:1 --discovery-insecure-transport=false", true),
        ("--discovery-endpoints a:1 --discovery-cacert ca.pem", true),
        ("--discovery-endpoints a:1 --discovery-insecure-skip-tls-verify", true),
        ("--discovery-endpoints a:1 --discovery-cert c.pem --discovery-key k.pem", true),
    ] {
        assert_eq!(discovery_service(flags).expect(flags).tls.by_default, by_default, "{flags}");
    }
    for (flags, part) in [
        ("--discovery-endpoints a:1 --discovery-cert c.pem", "both --discovery-cert and --discovery-key"),
        ("--discovery-endpoints http://a:1 --discovery-cacert c", "use https://HOST:PORT"),
        ("--discovery-endpoints http://a:1 --discovery-insecure-transport=false", "http://a:1 is plain text"),
        ("--discovery-endpoints unix:///run/etcd --discovery-cacert c", "unix:///run/etcd is plain text"),
        ("--discovery-endpoints http://a:1,https://c:3", "but https://c:3 requires TLS"),
    ] {
        let error = discovery_service(flags).expect_err(flags);
        assert!(error.contains(part), "{flags}: {error}");
    }
    let v2 =
        load("--discovery http://h:1/t --discovery-cacert ca.pem").expect_err("it is for v3").to_string();
    assert!(v2.starts_with("--discovery-cacert applies only to --discovery-endpoints"), "{v2}");
}

#[test]
fn the_discovery_services_user_may_be_given_with_its_password() {
    let user = |flags: &str| {
        let service = discovery_service(&format!("--discovery-endpoints a:1 {flags}"))?;
        Ok::<_, String>(service.user.map(|user| (user.name, user.password)))
    };
    let given = |name: &str, password: &str| Ok(Some((name.to_owned(), password.to_owned())));
    assert_eq!(user(""), Ok(None));
    assert_eq!(user("--discovery-user a:b:c"), given("a", "b:c"));
    assert_eq!(user("--discovery-user a:b --discovery-password c"), given("a:b", "c"));
    for flags in ["--discovery-user a", "--discovery-user a:", "--discovery-user :b"] {
        let error = user(flags).expect_err(flags);
        assert!(error.contains("or --discovery-user=NAME:PASSWORD"), "{error}");
    }
    assert!(user("--discovery-password b").expect_err("whose?").contains("needs --discovery-user"));
}

#[test]
fn every_way_to_a_cluster_is_read() {
    let source = |line: &str| config(line).first_start.source;
    match source("--discovery http://h:8087/t --discovery-proxy proxy:3128") {
        Source::DiscoveryV2 { url, proxy } => {
            assert_eq!(url.as_str(), "http://h:8087/t");
            assert_eq!(proxy.expect("it was given").as_str(), "http://proxy:3128");
        }
        other => panic!("{other:?}"),
    }
    match source("--discovery-token t --discovery-endpoints a:1,b:2") {
        Source::DiscoveryV3(service) => {
            assert_eq!(
                (service.token.as_str(), service.endpoints),
                ("t", vec!["a:1".to_owned(), "b:2".to_owned()])
            );
            assert_eq!(service.timeouts, Timeouts::default());
        }
        other => panic!("{other:?}"),
    }
    match source("--discovery-srv example.com. --discovery-srv-name prod --kvorum-discovery-size 3") {
        Source::Srv(srv) => {
            assert_eq!((srv.domain.as_str(), srv.suffix.as_str()), ("example.com", "prod"));
        }
        other => panic!("{other:?}"),
    }
    let servers = config("--kvorum-name-servers 10.0.0.2,10.0.0.3:5353").name_servers;
    assert_eq!(servers.iter().map(ToString::to_string).collect::<Vec<_>>(), ["10.0.0.2:53", "10.0.0.3:5353"]);
}

#[test]
fn the_max_feature_level_defaults_to_the_latest_and_is_clamped() {
    assert_eq!(config("").max_feature_level, FeatureLevel::LATEST);
    assert_eq!(config("--kvorum-max-feature-level=99").max_feature_level, FeatureLevel::LATEST);
    let deferred = Config::load([], [("KVORUM_MAX_FEATURE_LEVEL".into(), "0".into())]).unwrap();
    assert_eq!(deferred.max_feature_level, FeatureLevel::BASE);
    assert_eq!(deferred.first_start.max_feature_level, FeatureLevel::BASE);
    for bad in ["-1", "0.2", "latest"] {
        let error = load(&format!("--kvorum-max-feature-level={bad}")).unwrap_err().to_string();
        assert!(error.contains(&format!("--kvorum-max-feature-level {bad:?}: use an integer")), "{error}");
    }
}

#[test]
fn zero_and_unknown_values_mean_what_they_mean_in_etcd() {
    let config =
        config("--snapshot-count 0 --snapshot-catchup-entries 0 --grpc-keepalive-timeout 0 --metrics all");
    assert_eq!((config.snapshot_count, config.snapshot_catchup_entries), (10_000, 5000));
    assert_eq!(config.keepalive.interval, None);
    assert!(!config.extensive_metrics);
}

#[test]
fn log_outputs_default_to_stderr_and_can_rotate() {
    for line in ["--log-outputs=", "--log-outputs=systemd/journal"] {
        assert_eq!(config(line).logs.outputs, [logs::Output::Stderr], "{line}");
    }
    let outputs = config("--log-outputs=a.log --enable-log-rotation").logs.outputs;
    assert!(matches!(outputs[..], [logs::Output::RotatingFile(..)]), "{outputs:?}");
}

#[test]
fn peer_hints_need_an_owner() {
    assert!(!config("").first_start.peer_hints.is_enabled());
    assert!(
        config("--kvorum-peer-hints-file f --kvorum-peer-hints-owner u").first_start.peer_hints.is_enabled()
    );
    let error = load("--kvorum-peer-hints-file f").unwrap_err().to_string();
    assert!(error.contains("needs --kvorum-peer-hints-owner"), "{error}");
}
