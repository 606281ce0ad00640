//! The server's configuration file, including the YAML loader that the operator also uses.

const YAML: &str = "\
name: &name 'a'
initial-cluster-token: *name
<<: {snapshot-count: 0x10, heartbeat-interval: 1e2}
data-dir: !!str >-
  folded
log-outputs: [stderr]
grpc-keepalive-timeout: 20000000000
feature-gates: InitialCorruptCheck=true
peer-transport-security:
  auto-tls: yes
  allowed-cn:
    - \"\\u00e9\"
---
";

const JSON: &str = r#"{"Name": "a", "listen-client-urls": "http://[::1]:2379", "wal-dir": null}"#;

pub fn run(input: &[u8]) -> bool {
    kvorum_flags::from_file(&String::from_utf8_lossy(input))
        .map(|settings| crate::flags::read_all(&settings))
        .is_ok()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let defaults = kvorum_flags::all().map(|flag| format!("{}: {}\n", flag.name, flag.default).into_bytes());
    defaults.filter(|seed| run(seed)).chain([YAML.into(), JSON.into()]).collect()
}
