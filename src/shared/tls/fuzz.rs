//! The fuzz target for path validation. `tests/fuzz` runs it under libFuzzer, and a unit test on seeded mutations.
//!
//! An input is a series of unsigned certificates, from the root down to the leaf. All seeds share one key, with which
//! [`run`] signs each certificate, because no mutation would get past a signature check.

use std::hint::black_box;
use std::time::Duration;

use aws_lc_rs::signature::Ed25519KeyPair;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, IsCa, KeyPair};
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::asn1_rs::{Any, FromDer};

use crate::chain::{self, Usage};
use crate::trust::{Root, Roots};
use crate::{CertificateNames, der};

const SECRET: [u8; 32] = [7; 32];
const ED25519: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70";
const CERTIFICATES_MAX: usize = 8;

/// Returns whether the chain is accepted.
///
/// # Panics
/// If the validator accepts a forged leaf or a chain without its root.
pub fn run(mut input: &[u8]) -> bool {
    let mut certificates = Vec::new();
    while let Ok((rest, _)) = Any::from_der(input)
        && certificates.len() < CERTIFICATES_MAX
    {
        certificates.push(sign(&input[..input.len() - rest.len()]));
        input = rest;
    }
    let [root, intermediates @ .., leaf] = certificates.as_slice() else { return false };
    let verify = |leaf: &[u8], roots: &Roots| {
        let (leaf, now) =
            (chain::parse(leaf)?, UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000)));
        black_box(CertificateNames::of(&leaf).is_valid_for("a.corp.test"));
        chain::verify(&leaf, intermediates, roots, Usage::Client, now)
    };
    let trust = |root: Option<Root>| Roots { certificates: Vec::from_iter(root), hints: Vec::new() };
    let roots = trust(Root::parse(root).ok());
    if verify(leaf, &roots).is_err() {
        return false;
    }
    let mut forged = leaf.to_vec();
    forged[leaf.len() - 40] ^= 1;
    assert!(verify(&forged, &roots).is_err(), "a forged leaf is accepted");
    assert!(verify(leaf, &trust(None)).is_err(), "a chain without its root is accepted");
    true
}

fn sign(unsigned: &[u8]) -> CertificateDer<'static> {
    let key = Ed25519KeyPair::from_seed_unchecked(&SECRET).expect("any 32 bytes are a key");
    encode(0x30, &[unsigned, ED25519, &encode(3, &[&[0], key.sign(unsigned).as_ref()])]).into()
}

fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let contents = parts.concat();
    let length = contents.len().to_be_bytes();
    let length = &length[contents.len().leading_zeros() as usize / 8..];
    match contents.len() {
        short @ ..0x80 => [&[tag, short as u8], &contents[..]].concat(),
        _ => [&[tag, 0x80 | length.len() as u8], length, &contents].concat(),
    }
}

/// Returns valid chains: a plain one, one with every kind of name constraint, and one with every policy extension.
pub fn seeds() -> Vec<Vec<u8>> {
    let sequence = |parts: &[&[u8]]| encode(0x30, parts);
    let list = |tag, names: &[(u8, &[u8])], wrap: &dyn Fn(Vec<u8>) -> Vec<u8>| {
        encode(
            tag,
            &[&names.iter().flat_map(|(kind, name)| wrap(encode(*kind, &[name]))).collect::<Vec<_>>()],
        )
    };
    let subtree = |base: Vec<u8>| sequence(&[&base]);
    let network: &[u8] = &[10, 0, 0, 0, 255, 0, 0, 0];
    let permitted = [(0x81, &b"corp.test"[..]), (0x82, b"corp.test"), (0x86, b".corp.test"), (0x87, network)];
    let excluded =
        [(0x82, &b"a.b.corp.test"[..]), (0xa4, b"\x30\x0c\x31\x0a\x30\x08\x06\x03\x55\x04\x03\x0c\x01x")];
    let names =
        [(0x81, &b"a@corp.test"[..]), (0x82, b"*.corp.test"), (0x86, b"s://a.corp.test/"), (0x87, &[10; 4])];
    let constraints = sequence(&[&list(0xa0, &permitted, &subtree), &list(0xa1, &excluded, &subtree)]);
    let (first, second): (&[u8], &[u8]) = (b"\x06\x02\x2a\x01", b"\x06\x02\x2a\x02");
    let policy_rules = [
        (32, sequence(&[&sequence(&[first])])),
        (33, sequence(&[&sequence(&[first, second])])),
        (36, sequence(&[b"\x80\x01\x00\x81\x01\x01"])),
        (54, b"\x02\x01\x00".to_vec()),
    ];
    let client_usage = (37, sequence(&[b"\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x02"]));
    vec![
        seed(&[(15, b"\x03\x02\x01\x06".to_vec())], &[client_usage]),
        seed(&[(30, constraints)], &[(17, list(0x30, &names, &|name| name))]),
        seed(&policy_rules, &[(32, sequence(&[&sequence(&[second])]))]),
    ]
}

/// Each extension is given by the last number of its ID, and its value.
fn seed(of_intermediate: &[(u64, Vec<u8>)], of_leaf: &[(u64, Vec<u8>)]) -> Vec<u8> {
    let pkcs8 = encode(0x30, &[b"\x02\x01\x00", ED25519, b"\x04\x22\x04\x20", &SECRET]);
    let (mut input, mut issuer) = (Vec::new(), None::<CertifiedIssuer<'_, KeyPair>>);
    for (name, extensions) in [("root", &[][..]), ("intermediate", of_intermediate), ("leaf", of_leaf)] {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
        let custom =
            |(id, value): &(u64, Vec<u8>)| CustomExtension::from_oid_content(&[2, 5, 29, *id], value.clone());
        params.custom_extensions = extensions.iter().map(custom).collect();
        let key = KeyPair::try_from(pkcs8.as_slice()).expect("the key is valid");
        let issued = match &issuer {
            Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer),
            None => CertifiedIssuer::self_signed(params, key),
        };
        let issued = issuer.insert(issued.expect("the parameters are valid"));
        let fields = der::sequence(issued.der()).expect("a certificate is a sequence");
        input.extend(encode(0x30, &[fields[0].data]));
    }
    input
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn mutated_chains_cause_no_panic() {
        let (mut random, mut accepted) = (StdRng::seed_from_u64(1), 0);
        for seed in seeds() {
            assert!(run(&seed));
            for _ in 0..1000 {
                let mut input = seed.clone();
                for _ in 0..random.random_range(1..4) {
                    let byte = &mut input[random.random_range(0..seed.len())];
                    *byte = if random.random() {
                        random.random()
                    } else {
                        *byte ^ 1 << random.random_range(0..8)
                    };
                }
                accepted += usize::from(run(&input));
            }
        }
        // Mutations must get past the signatures, and must also cause refusals.
        assert!((100..2000).contains(&accepted), "{accepted}");
    }
}
