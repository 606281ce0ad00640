//! The operator's own CAs: one for peers, and one for servers and clients. All keys are ECDSA P-256.

use kvorum_api::TlsSpec;
use kvorum_tls::{Bundle, Usage, decode_pem};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use time::OffsetDateTime;

use super::profile::{DAY, ORGANIZATION, Profile, Role};
use super::verified::verify_cached;
use crate::platform::{Secret, SecretData};

/// Certificates start this many seconds in the past, to tolerate clock skew.
const BACKDATE: i64 = 3600;

/// The key that records `spec.tls.caGeneration`.
pub(super) const GENERATION: &str = "generation";

/// The contents of the CA Secret.
pub(super) struct Authorities {
    peer: Bundle,
    client: Bundle,
    generation: i32,
}

impl Authorities {
    /// Returns the stored CAs, or new ones if they are missing, invalid or due for rotation.
    pub(super) fn renew(
        stored: Option<&Secret>,
        cluster: &str,
        spec: &TlsSpec,
        now: i64,
    ) -> Result<Self, rcgen::Error> {
        let renew = |name: &str| {
            let (certificate, key) = (format!("{name}-ca.crt"), format!("{name}-ca.key"));
            renew_ca(stored, [&certificate, &key], &format!("{cluster} {name} CA"), spec, now)
        };
        Ok(Self { peer: renew("peer")?, client: renew("client")?, generation: spec.ca_generation })
    }

    pub(super) fn to_data(&self) -> SecretData {
        let entries = [
            ("peer-ca.crt", &self.peer.certificate),
            ("peer-ca.key", &self.peer.key),
            ("client-ca.crt", &self.client.certificate),
            ("client-ca.key", &self.client.key),
            (GENERATION, &self.generation.to_string()),
        ];
        entries.map(|(key, value)| (key.to_owned(), value.clone().into_bytes())).into()
    }

    /// Returns `current` if it matches `profile` and is not due for renewal. Otherwise issues a certificate.
    pub(super) fn issue(
        &self,
        profile: &Profile,
        current: Option<&Bundle>,
        spec: &TlsSpec,
        now: i64,
    ) -> Result<Bundle, rcgen::Error> {
        let ca = if profile.role == Role::Peer { &self.peer } else { &self.client };
        let lifetime = i64::from(spec.certificate_validity_days) * DAY;
        let is_fresh = |bundle: &Bundle| {
            verify_cached(bundle, profile.role.usages(), now).is_ok_and(|issued| {
                issued.names == profile.names
                    && issued.not_after - issued.not_before == lifetime + BACKDATE
                    && issued.not_after - now > lifetime / 3
            })
        };
        if let Some(current) = current.map(|current| current.with_ca(&ca.certificate)).filter(is_fresh) {
            return Ok(current);
        }
        let mut params =
            params(&profile.names.common_name, profile.names.alternative_names(), now, lifetime)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages.extend(profile.role.usages().iter().map(|usage| match usage {
            Usage::Server => ExtendedKeyUsagePurpose::ServerAuth,
            Usage::Client => ExtendedKeyUsagePurpose::ClientAuth,
        }));
        let issuer = Issuer::from_ca_cert_pem(&ca.certificate, KeyPair::from_pem(&ca.key)?)?;
        let key = generate_key()?;
        let certificate = params.signed_by(&key, &issuer)?.pem();
        Ok(Bundle { certificate, key: key.serialize_pem(), ca: ca.certificate.clone() })
    }
}

/// Returns the CA that is stored under these keys, or a new one if it is missing, invalid or due for rotation.
pub(super) fn renew_ca(
    stored: Option<&Secret>,
    [certificate, key]: [&str; 2],
    subject: &str,
    spec: &TlsSpec,
    now: i64,
) -> Result<Bundle, rcgen::Error> {
    let text =
        |key: &str| stored.and_then(|secret| decode_pem(secret.data.get(key)?).ok()).unwrap_or_default();
    let lifetime = i64::from(spec.ca_validity_days) * DAY;
    let ca = Bundle { certificate: text(certificate), key: text(key), ca: text(certificate) };
    let is_fresh = verify_cached(&ca, &[], now).is_ok_and(|ca| ca.not_after - now > lifetime / 3);
    match is_fresh && spec.ca_generation <= text(GENERATION).parse().unwrap_or(0) {
        true => Ok(ca),
        false => new_ca(subject, now, lifetime),
    }
}

fn new_ca(name: &str, now: i64, lifetime: i64) -> Result<Bundle, rcgen::Error> {
    // Some TLS libraries try only the first trusted CA with a matching subject.
    let mut params = params(&format!("{name} {:08x}", rand::random::<u32>()), Vec::new(), now, lifetime)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = generate_key()?;
    let certificate = params.self_signed(&key)?.pem();
    Ok(Bundle { ca: certificate.clone(), certificate, key: key.serialize_pem() })
}

/// rcgen's default is P-384, whose signatures take over ten times as long to check.
fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn params(
    common_name: &str,
    hosts: Vec<String>,
    now: i64,
    lifetime: i64,
) -> Result<CertificateParams, rcgen::Error> {
    let time = |seconds| OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| rcgen::Error::Time);
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    match common_name {
        "" => params.distinguished_name.push(DnType::OrganizationName, ORGANIZATION),
        name => params.distinguished_name.push(DnType::CommonName, name),
    }
    (params.not_before, params.not_after) = (time(now - BACKDATE)?, time(now + lifetime)?);
    Ok(params)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_p256() {
        let (spec, now) = (TlsSpec::default(), 1_800_000_000);
        let authorities = Authorities::renew(None, "db", &spec, now).unwrap();
        let leaf = authorities.issue(&Profile::of_user("db", "app"), None, &spec, now).unwrap();
        for bundle in [&authorities.peer, &authorities.client, &leaf] {
            assert_eq!(KeyPair::from_pem(&bundle.key).unwrap().algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
        }
    }
}
