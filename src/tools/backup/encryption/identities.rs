//! The private keys that decrypt backups and segments.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};
use std::sync::Arc;

use age::stream::StreamReader;
use age::{DecryptError, Decryptor, Identity};
use kvorum_core::text;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};

use super::{abbreviate, has_private_key, key_lines};
use crate::error::Result;

/// More would not fit in a message.
const LISTED_MAX: usize = 5;

type Shared = Arc<dyn Identity + Send + Sync>;

/// Private keys, by the text of their public keys.
#[derive(Clone, Default)]
pub struct Identities(BTreeMap<String, Shared>);

impl Identities {
    /// Reads files as `age-keygen` writes them: one key per line, and comments that start with `#`.
    pub fn read(paths: &[String]) -> Result<Self> {
        let mut identities = BTreeMap::new();
        for path in paths {
            if has_private_key(path) {
                let message = "--identity-file: the value is a private key; name the file that holds it";
                return Err(Reason::InvalidArgument.error(message));
            }
            let text = text::read(path.as_ref(), text::SECRET_BYTES_MAX).map_err(|error| error.to_string());
            let keys = text.and_then(|text| parse(&text.lossy()));
            identities.extend(keys.map_err(|problem| {
                Reason::InvalidArgument.error(format!(
                    "--identity-file={path}: {problem}; name a file that age-keygen wrote, without a passphrase"
                ))
            })?);
        }
        Ok(Self(identities))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns those of `recipients` whose private key is here.
    pub(crate) fn matching<'a>(&self, recipients: &'a [String]) -> Vec<&'a String> {
        recipients.iter().filter(|recipient| self.0.contains_key(*recipient)).collect()
    }

    /// Refuses the object with this name unless the private key of one of its recipients is here.
    pub(crate) fn check(&self, name: &str, recipients: &[String]) -> Result<()> {
        if !self.matching(recipients).is_empty() {
            return Ok(());
        }
        let listed: Vec<_> = recipients.iter().take(LISTED_MAX).map(|key| abbreviate(key)).collect();
        let more = if recipients.len() > LISTED_MAX { " and others" } else { "" };
        let state = format!("it is encrypted to {}{more}", listed.join(", "));
        Err(self.refusal(name, &state))
    }

    /// Starts to read an age file. The outer error is a missing key, and the inner one is damage.
    pub(crate) fn decrypt<R: BufRead>(&self, name: &str, input: R) -> Result<io::Result<StreamReader<R>>> {
        let keys = self.0.values().map(|identity| &**identity as &dyn Identity);
        match Decryptor::new_buffered(input).and_then(|decryptor| decryptor.decrypt(keys)) {
            Err(DecryptError::NoMatchingKeys) => Err(self.refusal(name, "it is encrypted")),
            result => Ok(result.map_err(io::Error::other)),
        }
    }

    /// Like [`Self::decrypt`], for a file in memory.
    pub(crate) fn decrypt_all(&self, name: &str, ciphertext: &[u8]) -> Result<io::Result<Vec<u8>>> {
        let mut plaintext = Vec::with_capacity(ciphertext.len());
        let read = self.decrypt(name, ciphertext)?.and_then(|mut reader| reader.read_to_end(&mut plaintext));
        Ok(read.map(|_| plaintext))
    }

    fn refusal(&self, name: &str, state: &str) -> TransferError {
        let advice = match self.is_empty() {
            true => "no private key was given; set --identity-file",
            false => {
                "no key in --identity-file matches; add the private key that was in use when it was written"
            }
        };
        Reason::InvalidArgument.error(format!("cannot decrypt {name}: {state}, and {advice}"))
    }
}

/// An error gives only the number of a line, because the line may be a damaged key.
fn parse(text: &str) -> Result<Vec<(String, Shared)>, String> {
    let keys = key_lines(text).map(|(number, line)| {
        parse_one(line).ok_or_else(|| format!("line {number} is not an age private key"))
    });
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    if keys.is_empty() { Err("it has no private key".to_owned()) } else { Ok(keys) }
}

fn parse_one(line: &str) -> Option<(String, Shared)> {
    if let Ok(key) = line.parse::<age::x25519::Identity>() {
        return Some((key.to_public().to_string(), Arc::new(key)));
    }
    let key = line.parse::<age::pq::Identity>().ok()?;
    Some((key.to_public().to_string(), Arc::new(key)))
}
