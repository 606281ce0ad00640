//! Reads and generates the Secrets that hold tokens and passwords. Error messages never quote a value.

use std::collections::BTreeMap;

use kvorum_api::{AuthMethod, AuthUser, PasswordSecretRef};
use kvorum_client::{Credential, CredentialHashes, ServiceRole};
use kvorum_core::text::decode;
use kvorum_planner::assess::assess;
use kvorum_planner::auth::{self, BACKUP_KEY, HASHES_KEY, OPERATOR_KEY};
use kvorum_planner::connection::import_source;
use kvorum_planner::observed::Observed;
use rand::distr::{Alphanumeric, SampleString};

use super::AuthSync;
use crate::platform::{Platform, PlatformError, SecretData, chain};

/// 256 bits.
const GENERATED_LENGTH: usize = 43;

/// bcrypt's limit.
const PASSWORD_BYTES_MAX: usize = 72;

/// The usable passwords, by user name.
pub(crate) type Passwords = BTreeMap<String, String>;

/// Returns a random token or password.
pub(crate) fn generate() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), GENERATED_LENGTH)
}

impl<P: Platform> AuthSync<'_, P> {
    pub(super) async fn read_token(&self, observed: &Observed) -> Option<String> {
        let name = auth::credentials_secret_name(&observed.cluster.name);
        let secret = self.platform.read_secret(&name).await.ok()??;
        Some(text(&secret.data, OPERATOR_KEY).trim().to_owned())
    }

    pub(super) async fn ensure_credential(&self, observed: &Observed, is_synced: bool) -> Result<(), String> {
        let name = auth::credentials_secret_name(&observed.cluster.name);
        let complete = |data: &mut SecretData| {
            let hashes = text(data, HASHES_KEY);
            let is_stored = hashes.lines().any(|line| line == CredentialHashes::REQUIRE_AUTH);
            let stored = data.contains_key(HASHES_KEY).then_some(is_stored);
            let mut lines = hashes.split_inclusive('\n');
            let listed = lines.find(|line| line.starts_with(CredentialHashes::DECLARED_USERS));
            let keeps_list = assess(observed).is_paused() || (listed.is_some() && auth::is_omitted(observed));
            let users = match keeps_list {
                true => listed.map(str::to_owned),
                false => auth::users_to_admit(observed, listed.is_some(), is_synced)
                    .map(|names| CredentialHashes::declared_users_line(&names)),
            };
            complete_credentials(data, auth::is_required(observed, stored));
            data.entry(HASHES_KEY.to_owned()).or_default().extend(users.unwrap_or_default().bytes());
        };
        self.ensure_secret(observed, &name, complete).await.map(drop)
    }

    /// Returns the usable passwords, and a message for each of the others.
    pub(super) async fn ensure_passwords(&self, observed: &Observed) -> (Passwords, Vec<String>) {
        let mut passwords = Passwords::new();
        let mut errors = Vec::new();
        let mut users: Vec<_> = observed.spec.auth.iter().flat_map(auth::declared_users).collect();
        users.retain(|user| user.authentication == AuthMethod::Password);
        for user in users {
            match self.ensure_password(observed, &user).await {
                Ok(password) => {
                    passwords.insert(user.name, password);
                }
                Err(error) => errors.push(format!("cannot set the password of user {}: {error}", user.name)),
            }
        }
        (passwords, errors)
    }

    async fn ensure_password(&self, observed: &Observed, user: &AuthUser) -> Result<String, String> {
        let location = auth::password_ref(&observed.cluster.name, user);
        let name = &location.name;
        let data = if user.password_secret_ref.is_some() {
            let secret = self.platform.read_secret(name).await.map_err(describe)?;
            secret.ok_or_else(|| format!("Secret {name} does not exist; create it"))?.data
        } else {
            let imported = self.read_imported_password(observed, user).await?;
            let complete = |data: &mut SecretData| {
                data.insert("username".to_owned(), user.name.clone().into());
                data.extend(imported.map(|password| (location.key.clone(), password.into())));
                data.entry(location.key.clone()).or_insert_with(|| generate().into());
            };
            self.ensure_secret(observed, name, complete).await?
        };
        parse_password(&data, &location)
    }

    /// Returns the password in a connection Secret with `importPassword`, if someone else created that Secret.
    async fn read_imported_password(
        &self,
        observed: &Observed,
        user: &AuthUser,
    ) -> Result<Option<String>, String> {
        let Some(source) = import_source(observed, &user.name) else { return Ok(None) };
        let secret = self.platform.read_secret(&source.name).await.map_err(describe)?;
        secret
            .filter(|secret| !secret.managed)
            .map(|secret| parse_password(&secret.data, &source))
            .transpose()
    }

    /// Returns the contents of a generated Secret, after `complete` has added what is missing.
    async fn ensure_secret(
        &self,
        observed: &Observed,
        name: &str,
        complete: impl FnOnce(&mut SecretData),
    ) -> Result<SecretData, String> {
        let previous = self.platform.read_secret(name).await.map_err(describe)?;
        let mut data = previous.as_ref().map(|secret| secret.data.clone()).unwrap_or_default();
        complete(&mut data);
        let is_read_only = assess(observed).is_paused() || observed.deleting;
        if previous.as_ref().is_some_and(|secret| secret.data == data && (is_read_only || !secret.managed)) {
            return Ok(data);
        }
        if is_read_only {
            return Err(format!(
                "Secret {name} is missing or incomplete; set spec.paused to false to generate it"
            ));
        }
        self.leader_lease.require(format!("write Secret {name}")).map_err(describe)?;
        let written =
            self.platform.write_secret(&observed.cluster, name, data.clone(), previous.as_ref()).await;
        written.map_err(describe)?;
        if previous.is_some_and(|secret| secret.data == data) {
            return Ok(data);
        }
        // An admission policy may have rewritten a value, and clients can use only the stored one.
        let stored = self.platform.read_secret(name).await.map_err(describe)?;
        Ok(stored.map_or(data, |secret| secret.data))
    }

    pub(super) async fn delete_obsolete_secrets(&self, observed: &Observed) -> Result<(), PlatformError> {
        for name in auth::obsolete_secrets(observed) {
            if let Some(secret) = self.platform.read_secret(&name).await?.filter(|secret| secret.managed) {
                self.leader_lease.require(format!("delete Secret {name}"))?;
                self.platform.delete_secret(&name, &secret).await?;
            }
        }
        Ok(())
    }
}

fn describe(error: PlatformError) -> String {
    format!("failed to {}", chain(&error))
}

fn text(data: &SecretData, key: &str) -> String {
    data.get(key).map(|value| decode(value).lossy()).unwrap_or_default()
}

/// Replaces missing, invalid and duplicate tokens, and derives the hashes.
fn complete_credentials(data: &mut SecretData, requires_auth: bool) {
    let valid = |key| Some(text(data, key).trim().to_owned()).filter(|token| Credential::new(token).is_ok());
    let backup = valid(BACKUP_KEY).unwrap_or_else(generate);
    let operator = valid(OPERATOR_KEY).filter(|token| *token != backup).unwrap_or_else(generate);
    let mut hashes = ServiceRole::Operator.hash_line(&operator) + &ServiceRole::Backup.hash_line(&backup);
    if requires_auth {
        hashes.extend([CredentialHashes::REQUIRE_AUTH, "\n"]);
    }
    for (key, value) in [(OPERATOR_KEY, operator), (BACKUP_KEY, backup), (HASHES_KEY, hashes)] {
        data.insert(key.to_owned(), value.into());
    }
}

/// The password is not decoded, because applications that mount the Secret send its exact bytes.
fn parse_password(
    data: &SecretData,
    PasswordSecretRef { name, key }: &PasswordSecretRef,
) -> Result<String, String> {
    let value = data.get(key).ok_or_else(|| format!("Secret {name} has no key {key}; add it"))?;
    match str::from_utf8(value) {
        Ok(password) if (1..=PASSWORD_BYTES_MAX).contains(&password.len()) => Ok(password.to_owned()),
        _ => Err(format!(
            "key {key} of Secret {name} must hold 1 to {PASSWORD_BYTES_MAX} bytes of UTF-8; if it comes from a file, \
             save that as UTF-8 without a byte order mark"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_damaged_part_of_the_credentials_is_replaced() {
        let mut original = SecretData::new();
        complete_credentials(&mut original, true);
        for (key, value, expected) in [
            (HASHES_KEY, Vec::new(), vec![]),
            (BACKUP_KEY, b"short".to_vec(), vec![BACKUP_KEY, HASHES_KEY]),
            (OPERATOR_KEY, original[BACKUP_KEY].clone(), vec![HASHES_KEY, OPERATOR_KEY]),
        ] {
            let mut data = original.clone();
            data.insert(key.to_owned(), value.clone());
            complete_credentials(&mut data, true);
            assert_ne!(data[key], value);
            assert_eq!(data.keys().filter(|key| data[*key] != original[*key]).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_token_with_a_byte_order_mark_is_kept() {
        let token = generate();
        let mut data = SecretData::from([(BACKUP_KEY.to_owned(), format!("\u{feff}{token}\r\n").into())]);
        complete_credentials(&mut data, false);
        assert_eq!(data[BACKUP_KEY], token.as_bytes());
    }

    #[test]
    fn a_password_is_used_verbatim_or_rejected() {
        let location = PasswordSecretRef::new("app".to_owned());
        let parse =
            |key: &str, value: &[u8]| parse_password(&[(key.to_owned(), value.to_vec())].into(), &location);
        assert_eq!(parse("password", b" a:$(b)\n").unwrap(), " a:$(b)\n");
        assert_eq!(parse("password", b"\xef\xbb\xbfa").unwrap(), "\u{feff}a");
        assert_eq!(parse("other", b"a").unwrap_err(), "Secret app has no key password; add it");
        for invalid in [&[][..], &[0xff], &[b'a'; 73]] {
            assert!(parse("password", invalid).unwrap_err().contains("1 to 72 bytes"));
        }
    }
}
