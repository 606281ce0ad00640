//! The public keys that backups and segments are encrypted to.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use age::stream::StreamWriter;
use age::{EncryptError, Encryptor, Recipient};
use kvorum_core::text;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};

use super::{has_private_key, key_lines};
use crate::error::Result;

/// Each recipient adds to the header of every segment: 100 bytes, or 1.6 kB if it is post-quantum.
const RECIPIENTS_MAX: usize = 20;
/// The length of an X25519 recipient.
const SHOWN_CHARS_MAX: usize = 62;

type Shared = Arc<dyn Recipient + Send + Sync>;

/// At least one public key, by its canonical text.
#[derive(Clone)]
pub(crate) struct Recipients(BTreeMap<String, Shared>);

impl Recipients {
    /// A text may have several keys, separated by commas or line breaks.
    pub(super) fn parse(texts: &[String]) -> Result<Self> {
        let texts = texts.iter().flat_map(|text| text.split(',')).flat_map(|text| text.trim().split('\n'));
        let recipients = Self(texts.map(|text| parse_one(text.trim())).collect::<Result<_>>()?);
        if recipients.0.len() > RECIPIENTS_MAX {
            return Err(invalid(format!("use at most {RECIPIENTS_MAX} keys, not {}", recipients.0.len())));
        }
        // The library panics on an X25519 point of low order, such as a key of zeros.
        match catch_unwind(AssertUnwindSafe(|| recipients.start())) {
            Ok(Ok(_)) => Ok(recipients),
            Ok(Err(EncryptError::IncompatibleRecipients { .. })) => {
                Err(invalid("use only post-quantum keys (age1pq1...) or none, because age cannot mix them"))
            }
            _ => Err(invalid("one of the values is not a usable public key; create a key with age-keygen")),
        }
    }

    /// Returns the keys as text, sorted.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    fn start(&self) -> Result<Encryptor, EncryptError> {
        Encryptor::with_recipients(self.0.values().map(|recipient| &**recipient as &dyn Recipient))
    }

    /// Starts an age file. It is incomplete until [`StreamWriter::finish`].
    pub(crate) fn wrap<W: Write>(&self, output: W) -> io::Result<StreamWriter<W>> {
        self.start().map_err(io::Error::other)?.wrap_output(output)
    }

    pub(crate) fn encrypt(&self, plaintext: &[u8]) -> Vec<u8> {
        let encrypt = || {
            let mut writer = self.wrap(Vec::new())?;
            writer.write_all(plaintext)?;
            writer.finish()
        };
        encrypt().expect("the recipients were tried, and writing to memory does not fail")
    }
}

/// An error gives only the number of a line, because the file may hold secrets.
pub(super) fn read_file(path: &str) -> Result<Vec<String>> {
    let refuse = |shown: &str, problem: String| {
        Reason::InvalidArgument.error(format!(
            "--recipients-file{shown}: {problem}; name a file with the lines that `age-keygen -y KEYFILE` prints"
        ))
    };
    if has_private_key(path) {
        return Err(refuse("", "the value is a private key".to_owned()));
    }
    let refuse = |problem| refuse(&format!("={path}"), problem);
    let text =
        text::read(path.as_ref(), text::SECRET_BYTES_MAX).map_err(|error| refuse(error.to_string()))?.lossy();
    let keys = key_lines(&text).map(|(number, line)| {
        let kind = if has_private_key(line) { "a private key" } else { "not an age public key" };
        parse_one(line).map(|(name, _)| name).map_err(|_| refuse(format!("line {number} is {kind}")))
    });
    let keys = keys.collect::<Result<Vec<_>>>()?;
    if keys.is_empty() { Err(refuse("it has no public key".to_owned())) } else { Ok(keys) }
}

#[expect(deprecated, reason = "age-keygen generates X25519 keys by default")]
fn parse_one(text: &str) -> Result<(String, Shared)> {
    if let Ok(key) = text.parse::<age::x25519::Recipient>() {
        return Ok((key.to_string(), Arc::new(key)));
    }
    if let Ok(key) = text.parse::<age::pq::Recipient>() {
        return Ok((key.to_string(), Arc::new(key)));
    }
    let problem = match has_private_key(text) {
        true => "the value is a private key".to_owned(),
        false => format!("{:?} is not an age public key", abbreviate(text)),
    };
    Err(invalid(format!("{problem}; use the age1... text that `age-keygen -y KEYFILE` prints")))
}

fn invalid(problem: impl std::fmt::Display) -> TransferError {
    Reason::InvalidArgument.error(format!("--encrypt-to: {problem}"))
}

/// Shortens a post-quantum key, which has about 2,000 characters.
pub(super) fn abbreviate(recipient: &str) -> String {
    match recipient.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &recipient[..end]),
        None => recipient.to_owned(),
    }
}
