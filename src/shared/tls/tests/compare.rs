//! Compares the validator with Go's `crypto/x509`, which etcd uses, on the chains of `tests/tools/x509-chains`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;

use crate::AllowedNames;
use crate::trust::{Root, Roots};
use crate::verifier::Verifier;

const RANDOM_CHAINS: usize = 1000;

/// The cases that Go accepts and Kvorum refuses, with the reason.
const ONLY_GO_ACCEPTS: &[(&[&str], &str)] = &[
    (&["rsa-1024", "p-224"], "the keys are too weak, and AWS-LC does not verify with them"),
    (&["ecdsa-with-parameter"], "a parameter other than NULL could change the meaning of the signature"),
    (
        &["directory-outside", "other-name-constrained", "constraints-maximum"],
        "Go ignores a constraint that it does not implement, which admits names that the CA forbids",
    ),
    (&["ip-mapped/excluded"], "the certificate is valid for the excluded IPv4 address"),
    (
        &["email-quoted/permitted"],
        "a quoted mailbox has several spellings, so a constraint cannot be checked",
    ),
];

/// The cases that Kvorum accepts and Go refuses. Kvorum 0.3 accepts them too, so a refusal could stop a running cluster.
const ONLY_KVORUM_ACCEPTS: &[(&[&str], &str)] = &[
    (
        &["serial-negative", "serial-padded", "subject-underscore", "compressed-key"],
        "the encoding has one meaning, and a trusted CA has signed it",
    ),
    (&["malformed-key-id", "san-bad-uri"], "the field decides nothing"),
    (
        &["directory-inside-critical", "other-name-unused", "unconstrained-urn", "unconstrained-dns"],
        "the chain satisfies its constraints, which Go cannot evaluate",
    ),
    (&["root-reissued-as-leaf"], "the key of a trusted CA has signed it, but Go takes the path for a loop"),
];

fn generate() -> String {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap()).join(".cache/kvorum-tools");
    let tools = || std::env::var_os("KVORUM_TOOLS").map_or_else(home, PathBuf::from).join("bin");
    let program = std::env::var_os("KVORUM_TOOLS_BIN").map_or_else(tools, PathBuf::from).join("x509-chains");
    let output = Command::new(&program).args(["1", &RANDOM_CHAINS.to_string()]).output();
    let output = output.unwrap_or_else(|error| panic!("cannot run {program:?}: {error}; run `make tools`"));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn decode(field: &str) -> Vec<CertificateDer<'static>> {
    field.split(',').map(|text| hex::decode(text).unwrap().into()).collect()
}

/// Returns the verdicts on a client and on a server.
fn verify(roots: &[CertificateDer<'static>], chain: &[CertificateDer<'_>]) -> [Result<(), rustls::Error>; 2] {
    let verifier = Verifier {
        roots: Arc::new(Roots {
            certificates: roots.iter().flat_map(Root::parse).collect(),
            hints: Vec::new(),
        }),
        revoked: Arc::default(),
        allowed: AllowedNames::Any,
        presented: OnceLock::new(),
    };
    let (host, now) =
        ("127.0.0.1".try_into().unwrap(), UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000)));
    [
        verifier.verify_client_cert(&chain[0], &chain[1..], now).map(drop),
        verifier.verify_server_cert(&chain[0], &chain[1..], &host, &[], now).map(drop),
    ]
}

#[test]
fn the_validator_differs_from_go_only_in_the_listed_cases() {
    let cases = |table: &'static [(&[&str], &str)]| table.iter().flat_map(|(cases, _)| cases.iter().copied());
    let mut unseen: BTreeSet<_> = cases(ONLY_GO_ACCEPTS).chain(cases(ONLY_KVORUM_ACCEPTS)).collect();
    let (mut unexpected, mut valid_random_chains) = (Vec::new(), 0);
    for line in generate().lines() {
        let [name, client, server, roots, chain] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        valid_random_chains += usize::from(name.starts_with("random-") && client == "ok");
        for (go, ours) in [client, server].into_iter().zip(verify(&decode(roots), &decode(chain))) {
            if (go == "ok") == ours.is_ok() {
                continue;
            }
            // An entry covers a case with all its variants, or one variant.
            let mut listed = cases(if ours.is_ok() { ONLY_KVORUM_ACCEPTS } else { ONLY_GO_ACCEPTS });
            match listed.find(|case| *case == name || name.split('/').next() == Some(case)) {
                Some(case) => drop(unseen.remove(case)),
                None => unexpected.push(format!("{name}: Go: {go}, Kvorum: {ours:?}")),
            }
        }
    }
    unexpected.dedup();
    assert!(unexpected.is_empty(), "{}", unexpected.join("\n"));
    assert!(unseen.is_empty(), "these cases no longer differ: {unseen:?}");
    assert!(
        (RANDOM_CHAINS / 4..RANDOM_CHAINS * 3 / 4).contains(&valid_random_chains),
        "{valid_random_chains}"
    );
}
