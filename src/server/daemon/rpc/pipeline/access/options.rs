//! Parses `--auth-token`, `--auth-token-ttl`, `--bcrypt-cost` and `--kvorum-service-credentials-file`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kvorum_client::CredentialHashes;
use kvorum_core::duration::GoDuration;
use kvorum_core::text;

use super::jwt::Jwt;
use super::jwt_keys::JwtKeys;

const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(300);
const DEFAULT_BCRYPT_COST: u32 = 10;

/// How a member authenticates clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthOptions {
    pub(super) tokens: TokenKind,
    /// The idle time after which a simple token expires.
    pub(super) token_ttl: Duration,
    pub(super) bcrypt_cost: u32,
    pub(in crate::rpc) client_cert_auth: bool,
    pub(super) service_credentials: Option<CredentialHashes>,
    warnings: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// Only client certificates authenticate.
    Disabled,
    Simple,
    Jwt(Arc<Jwt>),
}

impl Default for AuthOptions {
    fn default() -> Self {
        AuthOptions {
            tokens: TokenKind::Simple,
            token_ttl: DEFAULT_TOKEN_TTL,
            bcrypt_cost: DEFAULT_BCRYPT_COST,
            client_cert_auth: false,
            service_credentials: None,
            warnings: Vec::new(),
        }
    }
}

impl AuthOptions {
    /// Parses the flag values and loads the JWT keys. A zero `token_ttl` selects the default.
    ///
    /// # Errors
    /// If `auth_token` is malformed, or names a key that cannot be read or does not fit the sign method.
    pub fn parse(
        auth_token: &str,
        token_ttl: Duration,
        bcrypt_cost: u32,
        client_cert_auth: bool,
    ) -> Result<AuthOptions, String> {
        let mut options = AuthOptions { client_cert_auth, ..AuthOptions::default() };
        options.tokens = parse_token_kind(auth_token, &mut options.warnings)
            .map_err(|reason| format!("auth: invalid auth options in --auth-token: {reason}"))?;
        if !token_ttl.is_zero() {
            options.token_ttl = token_ttl;
        }
        match bcrypt_cost {
            4..=31 => options.bcrypt_cost = bcrypt_cost,
            _ => options.warnings.push(format!(
                "--bcrypt-cost={bcrypt_cost} is not between 4 and 31; using {DEFAULT_BCRYPT_COST}"
            )),
        }
        Ok(options)
    }

    /// Loads the service credentials, unless `path` is empty.
    pub(crate) fn with_service_credentials(mut self, path: &str) -> Result<AuthOptions, String> {
        let hashes = (!path.is_empty()).then(|| CredentialHashes::load(path.as_ref())).transpose();
        self.service_credentials =
            hashes.map_err(|error| format!("--kvorum-service-credentials-file={error}"))?;
        Ok(self)
    }

    /// Returns a message for each setting that was ignored.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

fn parse_token_kind(text: &str, warnings: &mut Vec<String>) -> Result<TokenKind, String> {
    let mut parts = text.split(',');
    let kind = parts.next().unwrap_or_default();
    let mut options = BTreeMap::new();
    for part in parts {
        let (name, value) =
            part.split_once('=').ok_or_else(|| format!("{part:?} must have the form NAME=VALUE"))?;
        if options.insert(name, value).is_some() {
            return Err(format!("{name} is set twice"));
        }
    }
    let kind = match kind {
        "" => TokenKind::Disabled,
        "simple" => TokenKind::Simple,
        "jwt" => TokenKind::Jwt(Arc::new(load_jwt(&mut options)?)),
        _ => return Err(format!("unknown token type {kind:?}; use simple or jwt")),
    };
    warnings
        .extend(options.keys().map(|name| format!("ignoring the unknown option {name:?} in --auth-token")));
    Ok(kind)
}

/// Removes the options that it uses.
fn load_jwt(options: &mut BTreeMap<&str, &str>) -> Result<Jwt, String> {
    let mut take = |name: &str| options.remove(name).filter(|value| !value.is_empty());
    let ttl = match take("ttl") {
        Some(text) => GoDuration::parse(text)
            .and_then(GoDuration::positive)
            .ok_or_else(|| format!("ttl={text} must be a positive duration, such as 5m"))?,
        None => DEFAULT_TOKEN_TTL,
    };
    let method = take("sign-method").unwrap_or_default();
    let [private, public] = ["priv-key", "pub-key"].map(|name| {
        let read = |path: &str| {
            text::read_bytes(Path::new(path), text::SECRET_BYTES_MAX)
                .map_err(|error| format!("cannot read {name}={path}: {error}"))
        };
        take(name).map(read).transpose()
    });
    Ok(Jwt::new(method, JwtKeys::load(method, private?.as_deref(), public?.as_deref())?, ttl))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_option() {
        for (flag, expected) in [
            ("basic", "unknown token type \"basic\""),
            ("jwt,ttl", "NAME=VALUE"),
            ("jwt,ttl=1s,ttl=2s", "ttl is set twice"),
            ("jwt,ttl=-1s", "ttl=-1s must be a positive duration"),
            ("jwt,sign-method=none", "sign-method \"none\" is not supported"),
            ("jwt,sign-method=RS256", "needs priv-key or pub-key"),
            ("jwt,sign-method=HS256", "needs a secret"),
            ("jwt,sign-method=RS256,pub-key=/missing", "cannot read pub-key=/missing"),
        ] {
            let error = AuthOptions::parse(flag, Duration::ZERO, 10, false).unwrap_err();
            assert!(error.contains(expected), "{flag}: {error}");
        }
    }

    #[test]
    fn pem_keys_are_text_and_an_hmac_secret_is_bytes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let load = |method: &str, option: &str, contents: &[u8]| {
            std::fs::write(&file, contents).unwrap();
            let path = file.path().to_str().unwrap();
            load_jwt(&mut [("sign-method", method), (option, path)].into())
        };
        let pem = format!(
            "\u{feff}{}",
            include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/tls/testdata/rsa.pem"))
        );
        let utf_16 = Vec::from_iter(pem.encode_utf16().flat_map(u16::to_le_bytes));
        for contents in [pem.as_bytes(), &utf_16] {
            for option in ["priv-key", "pub-key"] {
                assert_eq!(load("RS256", option, contents).err(), None, "{option}");
            }
        }
        // As text, this secret would be empty.
        assert_eq!(load("HS256", "priv-key", b"\xff\xfe").err(), None);
    }

    #[test]
    fn ignored_settings_produce_warnings() {
        let options = AuthOptions::parse("simple,ttl=1s", Duration::ZERO, 32, false).unwrap();
        assert_eq!(options.warnings().len(), 2);
        assert_eq!(AuthOptions { warnings: Vec::new(), ..options }, AuthOptions::default());
    }
}
