//! The rules of etcd's loader, and the forms that only Kvorum accepts.

use super::*;
use crate::{Asked, read};

fn load(text: &str) -> Settings {
    from_file(text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn warnings(settings: &Settings) -> Vec<&str> {
    let names = settings.notes().iter().filter_map(|note| match note {
        Note::Skipped { setting: name, .. } | Note::KeyUnknown { key: name } => Some(name.as_str()),
        _ => None,
    });
    names.collect()
}

#[test]
fn settings_that_etcd_honours_are_applied() {
    for (text, flag, expected) in [
        ("quota-backend-bytes: 8.589934592e+09", "quota-backend-bytes", "8589934592"),
        ("watch-progress-notify-interval: 5e9", "watch-progress-notify-interval", "5s"),
        ("Data-Dir: a", "data-dir", "a"),
        ("name: a\nNAME: b", "name", "a"),
        ("name: a\nname: b\n---", "name", "b"),
        ("x: &x {name: a}\n<<: *x", "name", "a"),
        ("Socket-Options: {Reuse-Port: on}", "socket-reuse-port", "true"),
        ("socket-options: {reuse-port: true}\nsocket-reuse-port: false", "socket-reuse-port", "true"),
        ("ListenPeerUrls: [{Scheme: http, Host: '127.0.0.1:1'}]", "listen-peer-urls", "http://127.0.0.1:1"),
        ("initial-cluster: default=http://localhost:2380\ndiscovery-srv: a", "initial-cluster", ""),
    ] {
        assert_eq!(load(text).text(flag), expected, "{text}");
    }
}

#[test]
fn forms_that_0_1_accepted_keep_their_meaning() {
    for (text, flag, expected) in [
        ("name: no", "name", "no"),
        ("name: 010", "name", "010"),
        ("name: 1_0", "name", "1_0"),
        ("name: 0x10", "name", "16"),
        ("name: 1.0", "name", "1.0"),
        ("pre-vote: 'No'", "pre-vote", "false"),
        ("snapshot-count: ''", "snapshot-count", "10000"),
        ("log-outputs: stdout,a", "log-outputs", "stdout,a"),
        ("listen-peer-urls: ['http://127.0.0.1:1']", "listen-peer-urls", "http://127.0.0.1:1"),
        ("discovery-token: t\ndiscovery-endpoints: a:1", "discovery-token", "t"),
        ("discovery: http://a:1/t", "discovery", "http://a:1/t"),
        ("experimental-corrupt-check-time: 1000", "corrupt-check-time", "1µs"),
        ("proxy: off", "proxy", "off"),
    ] {
        let settings = load(text);
        assert_eq!((settings.text(flag).as_str(), warnings(&settings)), (expected, vec![]), "{text}");
    }
}

#[test]
fn keys_without_effect_in_etcd_cause_a_warning() {
    for text in [
        "enable-v2: true",
        "proxy: on",
        "version: 3",
        "cert-file: a",
        "raft-read-timeout: 5s",
        "v2-deprecation: not-yet",
        "discovery-token: t",
        "discovery: http://a:1/t\ninitial-cluster: a=http://a:1",
        "experimental-corrupt-check-time: 5m",
        "experimental-corrupt-check-time: 1\ncorrupt-check-time: 2",
        "experimental-peer-skip-client-san-verification: true",
        "experimental-initial-corrupt-check: true\nfeature-gates: InitialCorruptCheck=true",
    ] {
        assert_eq!(warnings(&load(text)), Vec::from_iter(text.split(':').next()), "{text}");
    }
    assert_eq!(warnings(&load("peer-transport-security: {some-new-check: true}")), ["some-new-check"]);
    let settings = load("name: a\n---\nname: b");
    assert_eq!((settings.text("name").as_str(), warnings(&settings)), ("a", vec!["text after ---"]));
}

#[test]
fn variables_without_effect_in_etcd_cause_a_warning() {
    for (variable, value) in [
        ("ETCD_ENABLE_V2", "true"),
        ("ETCD_PROXY", "anything"),
        ("ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME", "1s"),
    ] {
        let asked = read(["--corrupt-check-time=2s".into()], [(variable.into(), value.into())]);
        let Ok(Asked::Start(settings)) = asked else { panic!("{variable}: {asked:?}") };
        assert_eq!((warnings(&settings), settings.notes().len()), (vec![variable], 1));
        assert_eq!(settings.text("corrupt-check-time"), "2s");
    }
}

#[test]
fn invalid_values_are_refused_by_name() {
    for (text, expected) in [
        ("snapshot-count: 1.5", r#"snapshot-count: "1.5": expected an integer"#),
        ("snapshot-count: '5'", r#"snapshot-count: "5": expected an integer, without quotes"#),
        ("snapshot-count: -1", r#"snapshot-count: "-1": expected 0 or more"#),
        ("kvorum-hold: 3", r#"kvorum-hold: "3": expected true or false"#),
        ("Client-Transport-Security: {Auto-TLS: a}", r#"auto-tls: "a": expected true or false"#),
        ("client-transport-security: {allowed-cn: {a: b}}", "allowed-cn: expected"),
    ] {
        let error = from_file(text).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}
