//! Service credentials: bearer tokens for the operator and for backups, which do not depend on the auth store.
//!
//! A client sends a [`Credential`]. A member looks it up in [`CredentialHashes`], a file with one line per token:
//!
//! ```text
//! operator sha256:HEX
//! backup sha256:HEX
//! #kvorum:require-auth
//! ```
//!
//! The last line is optional; see [`CredentialHashes::REQUIRE_AUTH`]. After a restore, the operator also adds
//! [`CredentialHashes::DECLARED_USERS`].
//!
//! Both sides reread their file, so a token can be replaced without a restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use http::{HeaderMap, HeaderName, HeaderValue};
use kvorum_core::text::{self, Text};
use parking_lot::Mutex;

use super::Client;

static HEADER: HeaderName = HeaderName::from_static("kvorum-credential");

/// The hash is fast and unsalted, so a token must be too long to guess.
const TOKEN_LENGTHS: std::ops::RangeInclusive<usize> = 32..=512;
const FILE_BYTES_MAX: u64 = 64 << 10;
const RELOAD_INTERVAL: Duration = Duration::from_millis(250);

/// What a service credential may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceRole {
    /// Acts as root, changes a managed membership and grants bootstrap.
    Operator,
    /// Reads all data and changes nothing.
    Backup,
}

impl ServiceRole {
    pub fn name(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Backup => "backup",
        }
    }

    /// Returns the line of the hash file that gives this role to `token`.
    pub fn hash_line(self, token: &str) -> String {
        format!("{} sha256:{}\n", self.name(), hash(token.trim().as_bytes()))
    }
}

/// A token that a client sends with every request. `Debug` does not show it.
#[derive(Clone, Debug)]
pub struct Credential(Source);

#[derive(Clone, Debug)]
enum Source {
    Fixed(HeaderValue),
    File(Arc<ReloadingFile<HeaderValue>>),
}

impl Credential {
    /// Ignores whitespace around the token.
    ///
    /// # Errors
    /// If the token is not 32 to 512 printable ASCII characters.
    pub fn new(token: &str) -> Result<Self, String> {
        Ok(Self(Source::Fixed(parse_token(token)?)))
    }

    /// Reads the token from a file, and follows changes to it.
    ///
    /// # Errors
    /// If the file cannot be read or does not contain a valid token.
    pub fn from_file(path: &Path) -> Result<Self, String> {
        Ok(Self(Source::File(ReloadingFile::load(path, parse_token)?)))
    }
}

impl Client {
    /// Sends a service credential with every request. etcd and members without service credentials ignore it.
    #[doc(hidden)]
    pub fn with_credential(mut self, credential: Credential) -> Client {
        self.credential = Some(credential);
        self
    }

    pub(super) fn add_credential(&self, headers: &mut HeaderMap) {
        if let Some(key) = &self.import_key {
            key.add_to(headers);
        }
        let token = match &self.credential {
            Some(Credential(Source::Fixed(token))) => token.clone(),
            Some(Credential(Source::File(file))) => file.current(),
            None => return,
        };
        headers.insert(&HEADER, token);
    }
}

/// The result of looking up a request's service credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialCheck {
    Missing,
    Rejected,
    Accepted(ServiceRole),
}

#[derive(Clone, Debug, PartialEq)]
struct HashTable {
    entries: Arc<[(ServiceRole, String)]>,
    requires_auth: bool,
    declared_users: Option<Arc<[String]>>,
}

/// The service credentials that a member accepts.
#[derive(Clone, Debug)]
pub struct CredentialHashes(Arc<ReloadingFile<HashTable>>);

impl CredentialHashes {
    /// The line that makes a member refuse clients unless authentication is enabled. It has the form of a comment
    /// because Kvorum 0.2 rejects a file with any other unknown line.
    #[doc(hidden)]
    pub const REQUIRE_AUTH: &str = "#kvorum:require-auth";

    /// Begins the line that lists the users of `spec.auth`. A member then refuses the other users that the operator once
    /// created. Kvorum 0.5 takes it for a comment, but would reject an unknown `#kvorum:` line.
    #[doc(hidden)]
    pub const DECLARED_USERS: &str = "#kvorum.dev/declared-users";

    /// Returns the line [`Self::DECLARED_USERS`]. The names are hashed, because they may contain any character.
    #[doc(hidden)]
    pub fn declared_users_line(names: &[&str]) -> String {
        let hashes = Vec::from_iter(names.iter().map(|name| hash(name.as_bytes())));
        format!("{} {}\n", Self::DECLARED_USERS, hashes.join(" "))
    }

    /// Returns whether the file has the line [`Self::DECLARED_USERS`].
    #[doc(hidden)]
    pub fn lists_users(&self) -> bool {
        self.0.current().declared_users.is_some()
    }

    /// Returns whether the file lists users, and this is not one of them.
    #[doc(hidden)]
    pub fn omits_user(&self, name: &str) -> bool {
        self.0.current().declared_users.is_some_and(|users| !users.contains(&hash(name.as_bytes())))
    }

    /// # Errors
    /// If the file cannot be read, is malformed or lists no credential.
    pub fn load(path: &Path) -> Result<Self, String> {
        ReloadingFile::load(path, parse_hashes).map(Self)
    }

    /// Returns whether the file has the line [`Self::REQUIRE_AUTH`].
    #[doc(hidden)]
    pub fn requires_auth(&self) -> bool {
        self.0.current().requires_auth
    }

    pub fn check(&self, headers: &HeaderMap) -> CredentialCheck {
        let Some(token) = headers.get(&HEADER) else { return CredentialCheck::Missing };
        // The time that a comparison of hashes takes reveals nothing about a token.
        let (presented, table) = (hash(token.as_bytes()), self.0.current());
        let entry = table.entries.iter().find(|(_, known)| *known == presented);
        entry.map_or(CredentialCheck::Rejected, |(role, _)| CredentialCheck::Accepted(*role))
    }
}

impl PartialEq for CredentialHashes {
    fn eq(&self, other: &Self) -> bool {
        self.0.path == other.0.path
    }
}

impl Eq for CredentialHashes {}

fn hash(token: &[u8]) -> String {
    hex::encode(digest(&SHA256, token))
}

fn parse_token(text: &str) -> Result<HeaderValue, String> {
    let text = text.trim();
    let is_valid = TOKEN_LENGTHS.contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    let mut token = HeaderValue::from_str(text).ok().filter(|_| is_valid).ok_or_else(|| {
        let (min, max) = TOKEN_LENGTHS.into_inner();
        format!(
            "a token must be {min} to {max} printable ASCII characters without spaces; generate one with \
             `openssl rand -hex 32`"
        )
    })?;
    token.set_sensitive(true);
    Ok(token)
}

/// Errors do not quote the line, because it may be a token.
fn parse_hashes(text: &str) -> Result<HashTable, String> {
    let mut table: Vec<(ServiceRole, String)> = Vec::new();
    let mut requires_auth = false;
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        match line {
            CredentialHashes::REQUIRE_AUTH => requires_auth = true,
            // A typo must not leave the cluster open.
            _ if line.starts_with("#kvorum:") || (line.starts_with('#') && resembles_require_auth(line)) => {
                let known = CredentialHashes::REQUIRE_AUTH;
                return Err(format!(
                    "line {number} has an unknown directive; write exactly `{known}` on a line of its own, or delete \
                     the line"
                ));
            }
            _ => {}
        }
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (role, hash) = parse_hash_line(line).ok_or_else(|| {
            format!("line {number} must be `operator sha256:HEX` or `backup sha256:HEX`, with 64 hex digits")
        })?;
        if table.iter().any(|(other, known)| *known == hash && *other != role) {
            return Err(format!("line {number} gives a token a second role; use one token for each role"));
        }
        table.push((role, hash));
    }
    if table.is_empty() {
        return Err("the file lists no credential; add a line `operator sha256:HEX`".to_owned());
    }
    let declared = text.lines().find_map(|line| line.strip_prefix(CredentialHashes::DECLARED_USERS));
    let declared_users = declared.map(|hashes| hashes.split_whitespace().map(str::to_owned).collect());
    Ok(HashTable { entries: table.into(), requires_auth, declared_users })
}

/// Returns whether a comment contains the directive, or consists of `require-auth`, with up to two typos. Only letters
/// count, in either case.
fn resembles_require_auth(comment: &str) -> bool {
    const SHORT: &[u8] = b"requireauth";
    const TYPOS_MAX: usize = 2;
    let letters: Vec<_> = comment.to_ascii_lowercase().bytes().filter(u8::is_ascii_lowercase).collect();
    substring_distance(b"kvorumrequireauth", &letters) <= TYPOS_MAX
        || (letters.len() <= SHORT.len() + TYPOS_MAX && substring_distance(SHORT, &letters) <= TYPOS_MAX)
}

/// Returns the smallest edit distance between `pattern` and any part of `text` (Sellers' algorithm).
fn substring_distance(pattern: &[u8], text: &[u8]) -> usize {
    let mut column: Vec<_> = (0..=pattern.len()).collect();
    let ending_at = text.iter().map(|letter| {
        let mut diagonal = 0;
        for (row, expected) in (1..).zip(pattern) {
            let distance =
                (diagonal + usize::from(letter != expected)).min(column[row].min(column[row - 1]) + 1);
            diagonal = std::mem::replace(&mut column[row], distance);
        }
        column[pattern.len()]
    });
    ending_at.min().unwrap_or(pattern.len())
}

fn parse_hash_line(line: &str) -> Option<(ServiceRole, String)> {
    let (name, rest) = line.split_once(char::is_whitespace)?;
    let role = [ServiceRole::Operator, ServiceRole::Backup].into_iter().find(|role| role.name() == name)?;
    let hash = hex::decode(rest.trim_start().strip_prefix("sha256:")?).ok()?;
    (hash.len() == SHA256_OUTPUT_LEN).then(|| (role, hex::encode(hash)))
}

/// The last valid contents of a small file.
#[derive(Debug)]
struct ReloadingFile<T> {
    path: PathBuf,
    parse: fn(&str) -> Result<T, String>,
    cached: Mutex<Cached<T>>,
}

#[derive(Debug)]
struct Cached<T> {
    value: T,
    error: Option<String>,
    read_at: Instant,
}

impl<T: Clone + PartialEq> ReloadingFile<T> {
    fn load(path: &Path, parse: fn(&str) -> Result<T, String>) -> Result<Arc<Self>, String> {
        let value = read(path)
            .and_then(|text| parse(&text))
            .map_err(|error| format!("{}: {error}", path.display()))?;
        let cached = Mutex::new(Cached { value, error: None, read_at: Instant::now() });
        Ok(Arc::new(Self { path: path.to_owned(), parse, cached }))
    }

    fn current(&self) -> T {
        let mut cached = self.cached.lock();
        if cached.read_at.elapsed() >= RELOAD_INTERVAL {
            self.reload(&mut cached);
        }
        cached.value.clone()
    }

    fn reload(&self, cached: &mut Cached<T>) {
        let (result, file) = (read(&self.path).and_then(|text| (self.parse)(&text)), self.path.display());
        match &result {
            Ok(value) if *value != cached.value => tracing::info!(%file, "reloaded service credentials"),
            Err(error) if cached.error.as_ref() != Some(error) => {
                tracing::warn!(%file, error, "failed to reload service credentials; keeping the previous ones");
            }
            _ => {}
        }
        cached.error = result.map(|value| cached.value = value).err();
        cached.read_at = Instant::now();
    }
}

fn read(path: &Path) -> Result<String, String> {
    text::read(path, FILE_BYTES_MAX).and_then(Text::strict).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::CredentialCheck::{Accepted, Missing, Rejected};
    use super::ServiceRole::{Backup, Operator};
    use super::*;

    const OLD: &str = "old-0123456789abcdef0123456789abcdef";
    const NEW: &str = "new-0123456789abcdef0123456789abcdef";

    #[test]
    fn a_reload_replaces_the_hashes_unless_the_file_is_invalid() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("# comment\r\n\r\n{}", Operator.hash_line(OLD))).unwrap();
        let hashes = CredentialHashes::load(file.path()).unwrap();
        assert_eq!(hashes.check(&HeaderMap::new()), Missing);
        let check =
            |token| hashes.check(&[(HEADER.clone(), parse_token(token).unwrap())].into_iter().collect());
        for (contents, expected) in [
            (String::new(), [Accepted(Operator), Rejected]),
            (Operator.hash_line(OLD) + &Operator.hash_line(NEW), [Accepted(Operator); 2]),
            (Backup.hash_line(NEW), [Rejected, Accepted(Backup)]),
        ] {
            std::fs::write(&file, &contents).unwrap();
            hashes.0.reload(&mut hashes.0.cached.lock());
            assert_eq!([OLD, NEW].map(check), expected, "{contents}");
        }
    }

    #[test]
    fn a_near_miss_of_the_directive_is_refused_and_other_comments_are_not() {
        let parse = |line| parse_hashes(&(Operator.hash_line(OLD) + line)).map(|table| table.requires_auth);
        for line in [
            "# kvorum:require-auth",
            "#Kvorum:Require-Auth",
            "# rotated in May#kvorum:require-auth",
            "##kvorum: require auth",
            "#kvorum:require-auth # since May",
            "#kvorum-require-authentication",
            "#quorum:require-auth",
            "# kvorum:reqiure-auth",
            "#require-auth",
            "kvorum:require-auth",
        ] {
            assert!(parse(line).unwrap_err().starts_with("line 2 "), "{line}");
        }
        for line in ["#", "# kvorum: tokens of the operator", "# These clients require auth tokens", "# auth"]
        {
            assert_eq!(parse(line), Ok(false), "{line}");
        }
        assert_eq!(parse("  #kvorum:require-auth\r\n"), Ok(true));
    }

    #[test]
    fn errors_and_debug_output_never_contain_a_token() {
        for (contents, expected) in [
            (format!("\noperator {OLD}"), "line 2 must be"),
            (Operator.hash_line(OLD).replace("operator", "root"), "line 1 must be"),
            ("backup sha256:abc".to_owned(), "64 hex digits"),
            (Operator.hash_line(OLD) + &Backup.hash_line(OLD), "second role"),
            (Operator.hash_line(OLD) + "#kvorum:require_auth", "line 2 has an unknown directive"),
            ("# comment".to_owned(), "no credential"),
        ] {
            let error = parse_hashes(&contents).unwrap_err();
            assert!(error.contains(expected) && !error.contains(OLD), "{error}");
        }
        for token in ["short".to_owned(), format!("{OLD}\n{NEW}"), OLD.repeat(20), Operator.hash_line(OLD)] {
            assert!(!Credential::new(&token).unwrap_err().contains(OLD));
        }
        assert!(!format!("{:?}", Credential::new(&format!("{OLD}\n")).unwrap()).contains(OLD));
    }
}
