//! Checks that a peer connects from an address that its certificate names, by etcd's rules.
//!
//! The address matches if it is an IP SAN, if a DNS SAN resolves to it, or if its PTR record matches a DNS SAN.
//! An address hint counts as both kinds of record. A certificate without SANs matches every address.

use std::collections::HashSet;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvorum_client::Names;
use kvorum_core::hints::PeerHints;
use kvorum_tls::CertificateNames;
use parking_lot::Mutex;
use tokio::time::timeout;

/// Longer than the failover to a second name server. Shorter than the handshake timeout, so that the error names DNS.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a peer that has matched before waits for DNS.
const RECHECK_TIMEOUT: Duration = Duration::from_millis(50);
const MATCHES_MAX: usize = 1024;

pub(super) struct SanVerifier {
    resolver: Names,
    hints: PeerHints,
    /// Earlier matches. They apply while DNS is slow or down, so that failover does not depend on it.
    matches: Mutex<HashSet<(IpAddr, Vec<String>)>>,
}

impl SanVerifier {
    pub(super) fn new(resolver: Names, hints: PeerHints) -> SanVerifier {
        SanVerifier { resolver, hints, matches: Mutex::default() }
    }

    pub(super) async fn verify(&self, names: CertificateNames, remote: IpAddr) -> io::Result<()> {
        let sans = names.alternative_names();
        if sans.is_empty() || names.ip_addresses.contains(&remote) || self.is_hinted(&names.dns_names, remote)
        {
            return Ok(());
        }
        let problem = if names.dns_names.is_empty() {
            format!("x509: certificate is valid for {}, not {remote}", sans.join(", "))
        } else {
            let cause = match self.matches_or_matched(&names.dns_names, remote).await {
                Ok(true) => return Ok(()),
                Ok(false) => String::new(),
                Err(error) => format!(" (DNS lookup: {error})"),
            };
            format!("tls: \"{remote}\" does not match any of DNSNames {:?}{cause}", names.dns_names)
        };
        Err(io::Error::other(format!(
            "{problem}; add the address to the peer's certificate or set --peer-skip-client-san-verification"
        )))
    }

    fn is_hinted(&self, dns_names: &[String], remote: IpAddr) -> bool {
        let hints = self.hints.read().unwrap_or_default();
        let mut hosts = hints.iter().filter(|hint| hint.address == remote).flat_map(|hint| &hint.hosts);
        hosts.any(|host| dns_names.iter().any(|name| matches_ptr(name, host)))
    }

    async fn matches_or_matched(&self, dns_names: &[String], remote: IpAddr) -> io::Result<bool> {
        let key = (remote, dns_names.to_vec());
        let has_matched = self.matches.lock().contains(&key);
        let deadline = if has_matched { RECHECK_TIMEOUT } else { LOOKUP_TIMEOUT };
        let is_match = match timeout(deadline, self.look_up(dns_names, remote)).await {
            Ok(Err(_)) | Err(_) if has_matched => true,
            result => result??,
        };
        let mut matches = self.matches.lock();
        if matches.len() >= MATCHES_MAX {
            matches.clear();
        }
        if is_match {
            matches.insert(key)
        } else {
            matches.remove(&key)
        };
        Ok(is_match)
    }

    /// Runs all lookups at once. Fails if none matched and one got no response.
    async fn look_up(&self, dns_names: &[String], remote: IpAddr) -> io::Result<bool> {
        let forward = dns_names.iter().filter(|name| !name.starts_with("*.")).map(|name| {
            async move { self.resolver.addresses(name).await.map(|found| found.contains(&remote)) }.boxed()
        });
        let mut lookups: FuturesUnordered<_> = forward.collect();
        let reverse = async {
            let hosts = self.resolver.reverse(remote).await?;
            Ok(hosts.iter().any(|host| dns_names.iter().any(|name| matches_ptr(name, host))))
        };
        lookups.push(reverse.boxed());
        let mut outcome = Ok(false);
        while let Some(result) = lookups.next().await {
            match result {
                Ok(true) => return Ok(true),
                Err(error) if error.kind() != io::ErrorKind::NotFound => outcome = Err(error),
                _ => {}
            }
        }
        outcome
    }
}

/// As in etcd, a wildcard here matches any number of labels. `host` is in lower case.
fn matches_ptr(san: &str, host: &str) -> bool {
    let san = san.to_ascii_lowercase();
    if san.starts_with("*.") { host.ends_with(&san[1..]) } else { host == san }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ptr_name_matches_whole_labels() {
        for (san, is_match) in [
            ("*.DB.test", true),
            ("*.test", true),
            ("a.db.test", true),
            ("*.b.test", false),
            ("db.test", false),
        ] {
            assert_eq!(matches_ptr(san, "a.db.test"), is_match, "{san}");
        }
    }
}
