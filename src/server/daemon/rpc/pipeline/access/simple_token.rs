//! The format of a simple token: 16 random letters, a dot and a log index, as in etcd.
//!
//! A member that has applied the index knows the token. The log holds only the SHA-256 digest of the letters.

use aws_lc_rs::digest::{Digest, SHA256};
use kvorum_core::types::LogIndex;
use rand::distr::{Alphabetic, SampleString};

const SECRET_LENGTH: usize = 16;

pub(super) fn generate_secret() -> String {
    Alphabetic.sample_string(&mut rand::rng(), SECRET_LENGTH)
}

pub(super) fn digest(secret: &str) -> Digest {
    aws_lc_rs::digest::digest(&SHA256, secret.as_bytes())
}

pub(super) fn format(secret: &str, index: LogIndex) -> String {
    format!("{secret}.{}", index.0)
}

pub(super) fn parse(token: &str) -> Option<(Digest, LogIndex)> {
    let (secret, index) = token.split_once('.').filter(|(secret, _)| secret.len() == SECRET_LENGTH)?;
    Some((digest(secret), LogIndex(index.parse().ok()?)))
}
