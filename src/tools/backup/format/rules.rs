//! A cluster's users, roles and tenant limits at one moment. They have no revisions, so no segment holds them.
//!
//! ```text
//! rules/HISTORY/NUMBER-INDEX-REVISION-STATE.zst[.age]
//! ```
//!
//! The object is a `kvorumpb.Rules`, compressed with zstd, and then encrypted if the writer's backups are. Its name shows
//! only the auth revision, and whether authentication is enabled. `NUMBER` is one above the highest that the writer has
//! listed, and `INDEX` is the Raft index of the read. They order the changes of tenants, which keep the auth revision.

use std::io::Write;

use bytes::Bytes;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_proto::kvorumpb::Rules;
use prost::Message;

use super::COMPRESSION_LEVEL;
use super::layout::{AGE_SUFFIX, AuthVersion};
use crate::encryption::{Identities, Keys};
use crate::error::Result;

pub(crate) const RULES: &str = "rules";

/// 100,000 users with a role each take 20 MB.
const RULES_BYTES_MAX: u64 = 256 << 20;

/// Later rules of one history are greater.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RulesName {
    pub history: String,
    pub version: AuthVersion,
    pub number: u64,
    pub index: u64,
    pub is_encrypted: bool,
}

pub(crate) fn version_of(rules: &Rules) -> AuthVersion {
    rules.auth.as_ref().map_or(AuthVersion::INITIAL, |auth| AuthVersion::new(auth.revision, auth.enabled))
}

impl RulesName {
    pub(crate) fn path(&self) -> String {
        let Self { history, version, number, index, is_encrypted } = self;
        let suffix = if *is_encrypted { AGE_SUFFIX } else { "" };
        format!("{RULES}/{history}/{number}-{index}-{}-{}.zst{suffix}", version.revision, version.state())
    }

    pub(crate) fn parse(path: &str) -> Option<Self> {
        let (history, file) = path.strip_prefix(RULES)?.strip_prefix('/')?.split_once('/')?;
        let mut parts = file.split(['-', '.']);
        let mut number = || parts.next()?.parse::<u64>().ok().filter(|number| *number < u64::MAX);
        let (number, index, revision) = (number()?, number()?, number()?);
        let version = AuthVersion::new(revision, parts.next()? == "enabled");
        let name = Self {
            history: history.to_owned(),
            version,
            number,
            index,
            is_encrypted: file.ends_with(AGE_SUFFIX),
        };
        (name.path() == path).then_some(name)
    }

    pub(crate) fn decode(&self, bytes: &[u8], identities: &Identities) -> Result<Rules> {
        let path = self.path();
        let damaged = |cause: &dyn std::fmt::Display| {
            Reason::BackupCorrupt.error(format!("{path} is damaged: {cause}"))
        };
        let decrypted;
        let mut packed = bytes;
        if self.is_encrypted {
            decrypted = identities.decrypt_all(&path, bytes)?.map_err(|error| damaged(&error))?;
            packed = &decrypted;
        }
        let mut encoded = Vec::new();
        zstd::Decoder::new(packed)
            .and_then(|input| std::io::copy(&mut std::io::Read::take(input, RULES_BYTES_MAX), &mut encoded))
            .map_err(|error| damaged(&error))?;
        let rules = Rules::decode(Bytes::from(encoded)).map_err(|error| damaged(&error))?;
        if rules.auth.is_none() || version_of(&rules) != self.version {
            return Err(damaged(&"it has another auth revision than its name"));
        }
        Ok(rules)
    }
}

pub(crate) fn encode(rules: &Rules, keys: &Keys) -> Bytes {
    let compress = || {
        let mut encoder = zstd::Encoder::new(Vec::new(), COMPRESSION_LEVEL)?;
        encoder.include_checksum(true)?;
        encoder.write_all(&rules.encode_to_vec())?;
        encoder.finish()
    };
    let packed = compress().expect("a vector takes every write");
    match keys.encryptor() {
        Some(encryptor) => encryptor.recipients.encrypt(&packed).into(),
        None => packed.into(),
    }
}

#[cfg(test)]
mod tests {
    use kvorum_proto::authpb::User;
    use kvorum_proto::kvorumpb::Auth;

    use super::*;

    #[test]
    fn rules_are_read_back_whole_or_not_at_all() {
        let users = vec![User { name: "alice".into(), password: "hash".into(), ..User::default() }];
        let auth = Some(Auth { enabled: true, revision: 4, users, roles: Vec::new() });
        let rules = Rules { auth, ..Rules::default() };
        for keys in [Keys::default(), crate::encryption::tests::keys()] {
            let suffix = if keys.encrypts() { ".age" } else { "" };
            let name = RulesName::parse(&format!("rules/ab/2-90-4-enabled.zst{suffix}")).unwrap();
            let bytes = encode(&rules, &keys);
            assert_eq!(name.decode(&bytes, &keys.identities).as_ref(), Ok(&rules));
            assert_eq!(name.decode(&bytes, &Identities::default()).is_err(), keys.encrypts());
            for index in 0..bytes.len() {
                let mut flipped = bytes.to_vec();
                flipped[index] ^= 1;
                assert!(
                    name.decode(&flipped, &keys.identities).ok().is_none_or(|read| read == rules),
                    "{index}"
                );
            }
            let renamed = RulesName { version: AuthVersion::new(5, true), ..name };
            assert_eq!(renamed.decode(&bytes, &keys.identities).unwrap_err().reason, Reason::BackupCorrupt);
        }
        assert_eq!(RulesName::parse("rules/ab/2-90-4-other.zst"), None);
    }
}
