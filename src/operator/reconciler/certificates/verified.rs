//! Remembers successful certificate verifications, because each reconcile would repeat about thirty signature checks.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{Context, SHA256};
use kvorum_tls::{Bundle, BundleError, Usage, Verified};
use parking_lot::Mutex;

/// Results are dropped at the end of each period of this length, which frees those of replaced certificates.
const PERIOD_SECONDS: i64 = 600;

static CACHE: Mutex<Cache> = Mutex::new(Cache { period: 0, results: BTreeMap::new() });

struct Cache {
    period: i64,
    /// The time and result of each verification, by a digest of its inputs.
    results: BTreeMap<Vec<u8>, (i64, Verified)>,
}

/// Like [`Bundle::verify`]. `now` is in Unix seconds.
pub(super) fn verify_cached(bundle: &Bundle, usages: &[Usage], now: i64) -> Result<Verified, BundleError> {
    let (key, mut cache) = (digest(bundle, usages), CACHE.lock());
    if cache.period != now / PERIOD_SECONDS {
        *cache = Cache { period: now / PERIOD_SECONDS, results: BTreeMap::new() };
    }
    if let Some((checked_at, verified)) = cache.results.get(&key)
        && (*checked_at..verified.not_after.min(verified.ca_not_after)).contains(&now)
    {
        return Ok(verified.clone());
    }
    let verified = bundle.verify(usages, now)?;
    cache.results.insert(key, (now, verified.clone()));
    Ok(verified)
}

fn digest(bundle: &Bundle, usages: &[Usage]) -> Vec<u8> {
    let mut digest = Context::new(&SHA256);
    for part in [&bundle.certificate, &bundle.key, &bundle.ca, &format!("{usages:?}")] {
        digest.update(&part.len().to_le_bytes());
        digest.update(part.as_bytes());
    }
    digest.finish().as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use kvorum_api::TlsSpec;

    use super::super::authority::Authorities;
    use super::*;

    #[test]
    fn a_result_is_reused_only_for_the_same_bundle_while_it_is_valid() {
        let created = 1_800_000_000 + PERIOD_SECONDS / 2;
        let data = Authorities::renew(None, "db", &TlsSpec::default(), created).unwrap().to_data();
        let text = |key: &str| String::from_utf8(data[key].clone()).unwrap();
        let ca =
            Bundle { certificate: text("peer-ca.crt"), key: text("peer-ca.key"), ca: text("peer-ca.crt") };
        let Verified { not_before, not_after, .. } = ca.verify(&[], created).unwrap();
        for now in [not_before, not_before - 1, not_after - 2, not_after - 1, not_after, not_after + 1] {
            assert_eq!(verify_cached(&ca, &[], now), ca.verify(&[], now), "{now}");
        }
        assert!(verify_cached(&ca, &[], created).is_ok());
        assert!(verify_cached(&Bundle { key: text("client-ca.key"), ..ca }, &[], created).is_err());
    }
}
