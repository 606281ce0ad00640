//! The server's command line and environment.

use std::ffi::OsString;
use std::hint::black_box;
use std::os::unix::ffi::OsStringExt;

use kvorum_core::duration::GoDuration;
use kvorum_flags::{Asked, Settings, Value};

/// The input has one argument per line. A line `$NAME=VALUE` is an environment variable.
pub fn run(input: &[u8]) -> bool {
    let text = |bytes: &[u8]| OsString::from_vec(bytes.to_vec());
    let (mut arguments, mut environment) = (Vec::new(), Vec::new());
    for line in input.split(|byte| *byte == b'\n') {
        match (line.first(), line.iter().position(|byte| *byte == b'=')) {
            (Some(b'$'), Some(at)) => environment.push((text(&line[1..at]), text(&line[at + 1..]))),
            _ => arguments.push(text(line)),
        }
    }
    let Ok(Asked::Start(settings)) = kvorum_flags::read(arguments, environment) else { return false };
    read_all(&settings);
    true
}

pub fn seeds() -> Vec<Vec<u8>> {
    let defaults = kvorum_flags::all().flat_map(|flag| {
        [format!("--{}={}", flag.name, flag.default), format!("${}={}", flag.variable(), flag.default)]
    });
    let mut seeds: Vec<_> = defaults.map(String::into_bytes).filter(|seed| run(seed)).collect();
    seeds
        .push(b"-name\na\n--listen-peer-urls=https://[::1]:2380,unix://a:1\n--snapshot-count=0x1_0".to_vec());
    seeds.push(b"--feature-gates=InitialCorruptCheck=true\n$ETCD_GRPC_KEEPALIVE_TIMEOUT=1h2.5ms".to_vec());
    seeds
}

/// Reads and formats every value that was set.
pub(crate) fn read_all(settings: &Settings) {
    for flag in kvorum_flags::all().filter(|flag| settings.is_set(flag.name)) {
        let value = settings.value(flag.name);
        let text = black_box(value.to_string());
        if let Value::Duration(duration) = value {
            assert_eq!(GoDuration::parse(&text), Some(duration));
        }
    }
    black_box(settings.all_gates());
}
