//! Loads JWT keys and maps the sign methods of RFC 7518 to AWS-LC's algorithms.
//!
//! A private key is PEM in PKCS #8, PKCS #1 or SEC 1 form. A public key is a PEM certificate, SubjectPublicKeyInfo
//! or PKCS #1 key. An HMAC secret is every byte of the file.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    self as algorithms, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaEncoding,
    RsaKeyPair, UnparsedPublicKey, VerificationAlgorithm,
};
use rustls::pki_types::PrivateKeyDer;
use x509_parser::asn1_rs::FromDer;
use x509_parser::public_key::RSAPublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

const METHODS: &str =
    "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512, EdDSA, HS256, HS384 or HS512";

pub(super) enum JwtKeys {
    Secret(Box<hmac::Key>),
    Pair { private: Option<Box<PrivateKey>>, public: UnparsedPublicKey<Vec<u8>> },
}

pub(super) enum PrivateKey {
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

#[derive(Clone, Copy)]
enum KeyType {
    Rsa(&'static dyn RsaEncoding),
    /// The algorithm and the size of its curve in bits.
    Ecdsa(&'static EcdsaSigningAlgorithm, usize),
    Ed25519,
}

impl JwtKeys {
    /// Loads keys from the contents of their files. Without a private key, tokens can only be verified.
    pub(super) fn load(
        method: &str,
        private: Option<&[u8]>,
        public: Option<&[u8]>,
    ) -> Result<JwtKeys, String> {
        let algorithm = match method {
            "HS256" => hmac::HMAC_SHA256,
            "HS384" => hmac::HMAC_SHA384,
            "HS512" => hmac::HMAC_SHA512,
            _ => return JwtKeys::load_pair(method, private, public),
        };
        match private {
            Some(secret) if !secret.is_empty() => {
                Ok(JwtKeys::Secret(Box::new(hmac::Key::new(algorithm, secret))))
            }
            _ => Err(format!("sign-method {method} needs a secret in the priv-key file")),
        }
    }

    fn load_pair(method: &str, private: Option<&[u8]>, public: Option<&[u8]>) -> Result<JwtKeys, String> {
        let (key_type, verification) = find_method(method)
            .ok_or_else(|| format!("sign-method {method:?} is not supported; use {METHODS}"))?;
        let unusable = |option| {
            format!(
                "sign-method {method} needs {} in the {option} file, as unencrypted PEM",
                key_type.describe()
            )
        };
        let private =
            private.map(|pem| key_type.parse_private(pem).ok_or_else(|| unusable("priv-key"))).transpose()?;
        let public =
            public.map(|pem| key_type.parse_public(pem).ok_or_else(|| unusable("pub-key"))).transpose()?;
        let public = match (&private, public) {
            (Some(private), Some(public)) if private.public_key() != public => {
                return Err("pub-key and priv-key are not from the same key pair".to_owned());
            }
            (_, Some(public)) => public,
            (Some(private), None) => private.public_key().to_vec(),
            (None, None) => return Err(format!("sign-method {method} needs priv-key or pub-key")),
        };
        Ok(JwtKeys::Pair {
            private: private.map(Box::new),
            public: UnparsedPublicKey::new(verification, public),
        })
    }

    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, &'static str> {
        match self {
            JwtKeys::Secret(key) => Ok(hmac::sign(key, message).as_ref().to_vec()),
            JwtKeys::Pair { private: Some(key), .. } => {
                key.sign(message).ok_or("auth: cannot sign the token")
            }
            JwtKeys::Pair { private: None, .. } => Err("auth: token signing attempted with verify-only key"),
        }
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            JwtKeys::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            JwtKeys::Pair { public, .. } => public.verify(message, signature).is_ok(),
        }
    }
}

fn find_method(name: &str) -> Option<(KeyType, &'static dyn VerificationAlgorithm)> {
    use algorithms::*;
    Some(match name {
        "RS256" => (KeyType::Rsa(&RSA_PKCS1_SHA256), &RSA_PKCS1_2048_8192_SHA256),
        "RS384" => (KeyType::Rsa(&RSA_PKCS1_SHA384), &RSA_PKCS1_2048_8192_SHA384),
        "RS512" => (KeyType::Rsa(&RSA_PKCS1_SHA512), &RSA_PKCS1_2048_8192_SHA512),
        "PS256" => (KeyType::Rsa(&RSA_PSS_SHA256), &RSA_PSS_2048_8192_SHA256),
        "PS384" => (KeyType::Rsa(&RSA_PSS_SHA384), &RSA_PSS_2048_8192_SHA384),
        "PS512" => (KeyType::Rsa(&RSA_PSS_SHA512), &RSA_PSS_2048_8192_SHA512),
        "ES256" => (KeyType::Ecdsa(&ECDSA_P256_SHA256_FIXED_SIGNING, 256), &ECDSA_P256_SHA256_FIXED),
        "ES384" => (KeyType::Ecdsa(&ECDSA_P384_SHA384_FIXED_SIGNING, 384), &ECDSA_P384_SHA384_FIXED),
        "ES512" => (KeyType::Ecdsa(&ECDSA_P521_SHA512_FIXED_SIGNING, 521), &ECDSA_P521_SHA512_FIXED),
        "EdDSA" => (KeyType::Ed25519, &ED25519),
        _ => return None,
    })
}

impl KeyType {
    fn describe(self) -> String {
        match self {
            KeyType::Rsa(_) => "an RSA key of 2048 to 8192 bits".to_owned(),
            KeyType::Ecdsa(_, bits) => format!("an ECDSA P-{bits} key"),
            KeyType::Ed25519 => "an Ed25519 key".to_owned(),
        }
    }

    fn parse_private(self, pem: &[u8]) -> Option<PrivateKey> {
        let key = kvorum_tls::parse_private_key(pem).ok()?;
        let der = key.secret_der();
        Some(match (self, &key) {
            (KeyType::Rsa(padding), PrivateKeyDer::Pkcs1(_)) => {
                PrivateKey::Rsa(RsaKeyPair::from_der(der).ok()?, padding)
            }
            (KeyType::Rsa(padding), _) => PrivateKey::Rsa(RsaKeyPair::from_pkcs8(der).ok()?, padding),
            (KeyType::Ecdsa(algorithm, _), _) => {
                PrivateKey::Ecdsa(EcdsaKeyPair::from_private_key_der(algorithm, der).ok()?)
            }
            (KeyType::Ed25519, _) => {
                PrivateKey::Ed25519(Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?)
            }
        })
    }

    /// Returns the key in the form that AWS-LC verifies with.
    fn parse_public(self, pem: &[u8]) -> Option<Vec<u8>> {
        let text = kvorum_tls::decode_pem(pem).ok()?;
        let pem = x509_parser::pem::Pem::iter_from_buffer(text.as_bytes()).next()?.ok()?;
        let key = match (pem.parse_x509(), SubjectPublicKeyInfo::from_der(&pem.contents)) {
            (Ok(certificate), _) => certificate.public_key().subject_public_key.data.to_vec(),
            (_, Ok((_, info))) => info.subject_public_key.data.to_vec(),
            _ => pem.contents.clone(),
        };
        let fits = match self {
            KeyType::Rsa(_) => {
                RSAPublicKey::from_der(&key).is_ok_and(|(_, key)| (2048..=8192).contains(&key.key_size()))
            }
            // A format byte and two coordinates.
            KeyType::Ecdsa(_, bits) => key.len() == 1 + 2 * bits.div_ceil(8),
            KeyType::Ed25519 => key.len() == algorithms::ED25519_PUBLIC_KEY_LEN,
        };
        fits.then_some(key)
    }
}

impl PrivateKey {
    fn public_key(&self) -> &[u8] {
        match self {
            PrivateKey::Rsa(key, _) => key.public_key().as_ref(),
            PrivateKey::Ecdsa(key) => key.public_key().as_ref(),
            PrivateKey::Ed25519(key) => key.public_key().as_ref(),
        }
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self {
            PrivateKey::Rsa(key, padding) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(*padding, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            PrivateKey::Ecdsa(key) => Some(key.sign(&random, message).ok()?.as_ref().to_vec()),
            PrivateKey::Ed25519(key) => Some(key.sign(message).as_ref().to_vec()),
        }
    }
}
