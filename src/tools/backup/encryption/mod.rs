//! Client-side encryption with [age](https://age-encryption.org).
//!
//! | Key | Held by | Used to |
//! |---|---|---|
//! | [`Recipients`], the public keys | `save`, `archive` | Encrypt snapshots and segments |
//! | [`DigestKey`], a random secret | `save`, `archive` | Authenticate the samples and digests that stay outside the ciphertext |
//! | [`Identities`], the private keys | Restores, drills | Decrypt |
//!
//! Writers must compare the cluster with the store, to resume a chain and to detect a fork. If they could do that
//! from the store and the public keys alone, any reader of the store could do it with guessed data. So the
//! comparison needs a secret, and the digest key is one that decrypts nothing.

mod digest_key;
mod identities;
mod recipients;

use std::io;
use std::path::Path;

pub(crate) use digest_key::DigestKey;
pub use identities::Identities;
pub(crate) use recipients::Recipients;
use recipients::abbreviate;

use crate::error::Result;

/// The keys with which a store is read and written. The default has none.
#[derive(Clone, Default)]
pub struct Keys {
    pub identities: Identities,
    /// If this is set, `digest_key` is too.
    recipients: Option<Recipients>,
    digest_key: Option<DigestKey>,
}

/// The keys of a writer that encrypts.
#[derive(Clone, Copy)]
pub(crate) struct Encryptor<'a> {
    pub recipients: &'a Recipients,
    pub digest_key: &'a DigestKey,
}

impl Keys {
    pub fn for_reading(identities: Identities) -> Self {
        Self { identities, ..Self::default() }
    }

    /// Without recipients, the writer does not encrypt, and uses a digest key only to compare with encrypted objects.
    /// Returns a warning if the default digest key cannot be stored.
    pub fn for_writing(
        recipients: &[String],
        digest_key_file: Option<&Path>,
    ) -> Result<(Self, Option<String>)> {
        let recipients = (!recipients.is_empty()).then(|| Recipients::parse(recipients)).transpose()?;
        let (digest_key, warning) = match (digest_key_file, &recipients) {
            (Some(path), _) => (Some(DigestKey::read(path)?), None),
            (None, None) => (DigestKey::read_default(), None),
            (None, Some(_)) => match DigestKey::create_default() {
                Ok(key) => (Some(key), None),
                // A backup that retention cannot relate to the others is better than none.
                Err(error) => (Some(DigestKey::temporary()), Some(temporary_key_warning(&error))),
            },
        };
        Ok((Self { recipients, digest_key, ..Self::default() }, warning))
    }

    /// Returns the public keys in a file that has one on each line, and comments that start with `#`.
    pub fn read_recipients(path: &str) -> Result<Vec<String>> {
        recipients::read_file(path)
    }

    pub fn encrypts(&self) -> bool {
        self.recipients.is_some()
    }

    pub(crate) fn encryptor(&self) -> Option<Encryptor<'_>> {
        Some(Encryptor { recipients: self.recipients.as_ref()?, digest_key: self.digest_key.as_ref()? })
    }

    pub(crate) fn digest_key(&self) -> Option<&DigestKey> {
        self.digest_key.as_ref()
    }
}

fn temporary_key_warning(cause: &io::Error) -> String {
    format!(
        "using a temporary digest key, so the next run will start a new history, and retention will keep this \
         one: {cause}; set --digest-key-file"
    )
}

/// Returns the numbered lines of a key file, without comments and empty lines.
fn key_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().map(str::trim);
    (1..).zip(lines).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Returns whether a flag's value holds a private key, which no message may repeat.
fn has_private_key(text: &str) -> bool {
    text.to_ascii_uppercase().contains("AGE-SECRET-KEY-")
}

#[cfg(test)]
pub(crate) mod tests {
    use std::io::Write;

    use age::secrecy::ExposeSecret;
    use kvorum_core::transfer::FailureReason as Reason;

    use super::*;

    fn file_with(contents: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(contents.as_ref()).unwrap();
        file
    }

    fn read_identities(text: &str) -> Result<Identities> {
        Identities::read(&[file_with(text).path().display().to_string()])
    }

    /// Returns a new private key and its public key.
    #[expect(deprecated, reason = "age-keygen generates X25519 keys by default")]
    fn generate() -> (String, String) {
        let identity = age::x25519::Identity::generate();
        (identity.to_string().expose_secret().to_owned(), identity.to_public().to_string())
    }

    /// Returns new keys that encrypt and decrypt.
    pub(crate) fn keys() -> Keys {
        let (private, public) = generate();
        Keys {
            identities: read_identities(&private).unwrap(),
            recipients: Some(Recipients::parse(&[public]).unwrap()),
            digest_key: Some(DigestKey::temporary()),
        }
    }

    #[test]
    fn each_recipient_can_decrypt_and_no_other_key_can() {
        let quantum = age::pq::Identity::generate();
        let quantum = (quantum.to_string().expose_secret().to_owned(), quantum.to_public().to_string());
        for pairs in [vec![generate(), generate()], vec![quantum]] {
            let public: Vec<_> = pairs.iter().map(|(_, public)| public.clone()).collect();
            let ciphertext = Recipients::parse(&public).unwrap().encrypt(b"data");
            for (private, _) in &pairs {
                let identities =
                    read_identities(&format!("# old\r\n{}\r\n\n{private}", generate().0)).unwrap();
                assert_eq!(identities.decrypt_all("a", &ciphertext).unwrap().unwrap(), b"data");
                assert!(identities.decrypt_all("a", &ciphertext[..ciphertext.len() - 1]).unwrap().is_err());
            }
            for identities in [Identities::default(), keys().identities] {
                let error = identities.decrypt_all("a", &ciphertext).unwrap_err();
                assert!(error.message.starts_with("cannot decrypt a: "), "{error}");
            }
        }
    }

    #[test]
    fn bad_keys_are_refused_without_repeating_a_secret() {
        let (private, public) = generate();
        let quantum = age::pq::Identity::generate().to_public().to_string();
        let zero = format!("age1{}5cu47z", "q".repeat(52));
        let recipients = |list: &[&str]| {
            Recipients::parse(&list.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>()).map(drop)
        };
        let many: Vec<_> = (0..21).map(|_| generate().1).collect();
        for (result, expected) in [
            (recipients(&[&private]), "a private key"),
            (recipients(&[&public[..61]]), "not an age public key"),
            (recipients(&[&public, ""]), "not an age public key"),
            (recipients(&[&format!("{public},")]), "\"\" is not an age public key"),
            (Keys::read_recipients(&private).map(drop), "a private key"),
            (recipients(&["ssh-ed25519 AAAA"]), "not an age public key"),
            (recipients(&[&public, &quantum]), "post-quantum"),
            (recipients(&[&zero]), "not a usable"),
            (Recipients::parse(&many).map(drop), "at most 20"),
            (read_identities("# nothing\n").map(drop), "no private key"),
            (read_identities(&format!("{private}\n{public}")).map(drop), "line 2"),
            (read_identities(&private[..70]).map(drop), "line 1"),
            (Identities::read(std::slice::from_ref(&private)).map(drop), "a private key"),
            (Identities::read(&["/dev/zero".to_owned()]).map(drop), "more than"),
            (DigestKey::read(file_with("short").path()).map(drop), "at least 32"),
        ] {
            let error = result.unwrap_err();
            assert_eq!(error.reason, Reason::InvalidArgument);
            assert!(error.message.contains(expected), "{expected}: {error}");
            assert!(!error.message.contains(&private[16..40]), "{error}");
        }
    }

    #[test]
    fn key_files_from_windows_work_when_concatenated() {
        let pairs = [generate(), generate()];
        let as_utf_16 = |text: String| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        for encode in [String::into_bytes, as_utf_16] {
            let save =
                |keys: [&String; 2]| file_with(keys.map(|key| encode(format!("\u{feff}{key}\r\n"))).concat());
            let private = save([&pairs[0].0, &pairs[1].0]);
            let public = save([&pairs[0].1, &pairs[1].1]);
            let recipients = Keys::read_recipients(&public.path().display().to_string()).unwrap();
            let identities = Identities::read(&[private.path().display().to_string()]).unwrap();
            assert_eq!(identities.matching(&recipients), [&pairs[0].1, &pairs[1].1]);
        }
    }

    /// Decoding would change the key of stored digests.
    #[test]
    fn a_digest_key_is_bytes() {
        for start in [&b"\xef\xbb\xbf"[..], b"\xff\xfe", b"\x80"] {
            let secret = [start, &[b'k'; 64]].concat();
            assert_eq!(
                DigestKey::read(file_with(&secret).path()).unwrap().id(),
                DigestKey::new(&secret).id()
            );
        }
    }

    /// Stored digests must stay comparable.
    #[test]
    fn the_keyed_digests_are_stable_and_ignore_a_final_newline() {
        for end in ["", "\n"] {
            let key = DigestKey::read(file_with(format!("{}{end}", "k".repeat(32))).path()).unwrap();
            let digests = [key.id().to_owned(), hex::encode(&key.of_key(b"a").as_ref()[..8])];
            assert_eq!(digests, ["eea7016e2ed8ebe4", "e5739a809e8dfe90"]);
        }
    }
}
