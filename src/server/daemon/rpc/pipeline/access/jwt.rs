//! Issues and verifies JSON Web Tokens (RFC 7519) with etcd's claims.
//!
//! The configuration fixes the algorithm, and no part of a token is parsed as JSON before its signature is verified.
//! Verified tokens are cached, so a client pays for one signature check per token.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::jwt_keys::JwtKeys;

/// The cache is emptied when it reaches this size.
const MAX_CACHED_TOKENS: usize = 16_384;

#[derive(Deserialize)]
struct JwtHeader {
    alg: String,
}

/// Numbers are floats because other issuers may write them so.
#[derive(Debug, Deserialize)]
pub(super) struct Claims {
    pub(super) username: String,
    pub(super) revision: f64,
    exp: Option<f64>,
    nbf: Option<f64>,
}

impl Claims {
    pub(super) fn is_valid_at(&self, unix_time: Duration) -> bool {
        let now = unix_time.as_secs_f64();
        self.exp.is_none_or(|exp| now < exp) && self.nbf.is_none_or(|nbf| nbf <= now)
    }
}

pub(super) struct Jwt {
    method: String,
    keys: JwtKeys,
    ttl: Duration,
    verified: Mutex<HashMap<String, Arc<Claims>>>,
}

impl Jwt {
    pub(super) fn new(method: &str, keys: JwtKeys, ttl: Duration) -> Jwt {
        Jwt { method: method.to_owned(), keys, ttl, verified: Mutex::default() }
    }

    pub(super) fn issue(
        &self,
        user: &str,
        revision: u64,
        unix_time: Duration,
    ) -> Result<String, &'static str> {
        let header = json!({"alg": self.method, "typ": "JWT"});
        let claims = json!({"exp": (unix_time + self.ttl).as_secs(), "revision": revision, "username": user});
        let message = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        Ok(format!("{message}.{}", BASE64.encode(self.keys.sign(message.as_bytes())?)))
    }

    /// Returns the claims of a token that was verified before.
    pub(super) fn cached(&self, token: &str) -> Option<Arc<Claims>> {
        self.verified.lock().get(token).cloned()
    }

    /// Verifies the signature. The caller must check [`Claims::is_valid_at`] on each use.
    pub(super) fn verify(&self, token: &str) -> Result<Arc<Claims>, &'static str> {
        // Concurrent requests with a new token all miss the cache before they queue here.
        if let Some(claims) = self.cached(token) {
            return Ok(claims);
        }
        let (message, signature) = token.rsplit_once('.').ok_or("malformed token")?;
        if !BASE64.decode(signature).is_ok_and(|signature| self.keys.verify(message.as_bytes(), &signature)) {
            return Err("invalid signature");
        }
        let (header, claims) = message.split_once('.').ok_or("malformed token")?;
        decode(header).filter(|header: &JwtHeader| header.alg == self.method).ok_or("wrong sign method")?;
        let claims: Arc<Claims> = Arc::new(decode(claims).ok_or("missing or malformed claims")?);
        let mut verified = self.verified.lock();
        if verified.len() >= MAX_CACHED_TOKENS {
            verified.clear();
        }
        verified.insert(token.to_owned(), claims.clone());
        Ok(claims)
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}

/// Omits the keys and the cached tokens.
impl fmt::Debug for Jwt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Jwt")
            .field("method", &self.method)
            .field("ttl", &self.ttl)
            .finish_non_exhaustive()
    }
}

/// Compares by identity, because loaded keys cannot be compared.
impl PartialEq for Jwt {
    fn eq(&self, other: &Jwt) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Jwt {}

#[cfg(test)]
mod tests {
    use super::*;

    fn hmac(secret: &[u8]) -> Jwt {
        Jwt::new("HS256", JwtKeys::load("HS256", Some(secret), None).unwrap(), Duration::from_secs(10))
    }

    fn sign(jwt: &Jwt, header: &str, claims: &str) -> String {
        let message = [header, claims].map(|part| BASE64.encode(part)).join(".");
        format!("{message}.{}", BASE64.encode(jwt.keys.sign(message.as_bytes()).unwrap()))
    }

    #[test]
    fn cached_tokens_are_valid_only_between_nbf_and_exp() {
        let jwt = hmac(b"secret");
        let issued = jwt.issue("app", 3, Duration::from_secs(100)).unwrap();
        let external = sign(&jwt, r#"{"alg":"HS256"}"#, r#"{"username":"app","revision":3.0,"nbf":110}"#);
        for (token, expected) in [(issued, [true, false]), (external, [false, true])] {
            jwt.verify(&token).unwrap();
            let claims = jwt.cached(&token).unwrap();
            assert_eq!((claims.username.as_str(), claims.revision), ("app", 3.0));
            assert_eq!([109, 110].map(|now| claims.is_valid_at(Duration::from_secs(now))), expected);
        }
    }

    #[test]
    fn invalid_tokens_are_rejected_and_not_cached() {
        let (jwt, header, claims) =
            (hmac(b"secret"), r#"{"alg":"HS256"}"#, r#"{"username":"root","revision":3}"#);
        let none = sign(&jwt, r#"{"alg":"none"}"#, claims);
        for (token, reason) in [
            (String::new(), "malformed token"),
            (sign(&hmac(b"other"), header, claims), "invalid signature"),
            (none[..=none.rfind('.').unwrap()].to_owned(), "invalid signature"),
            (none, "wrong sign method"),
            (sign(&jwt, header, r#"{"username":"root"}"#), "missing or malformed claims"),
            (
                sign(&jwt, header, r#"{"username":"root","revision":3,"exp":"x"}"#),
                "missing or malformed claims",
            ),
        ] {
            assert_eq!(jwt.verify(&token).unwrap_err(), reason);
            assert!(jwt.cached(&token).is_none());
        }
    }
}
