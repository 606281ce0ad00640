//! The results of recent lookups, including failed ones.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// `io::Error` cannot be cloned.
type Lookup = Result<Vec<IpAddr>, (io::ErrorKind, String)>;

pub(super) struct RecentLookups {
    lifetime: Duration,
    by_host: Mutex<BTreeMap<String, (Instant, Lookup)>>,
}

impl RecentLookups {
    pub(super) fn new(lifetime: Duration) -> Self {
        Self { lifetime, by_host: Mutex::default() }
    }

    pub(super) fn get(&self, host: &str) -> Option<io::Result<Vec<IpAddr>>> {
        let mut by_host = self.by_host.lock();
        by_host.retain(|_, (at, _)| at.elapsed() < self.lifetime);
        let (_, lookup) = by_host.get(host)?;
        Some(lookup.clone().map_err(|(kind, text)| io::Error::new(kind, text)))
    }

    pub(super) fn record(&self, host: &str, result: &io::Result<Vec<IpAddr>>) {
        let lookup = result.as_ref().cloned().map_err(|error| (error.kind(), error.to_string()));
        self.by_host.lock().insert(host.to_owned(), (Instant::now(), lookup));
    }
}
