//! Resolves peer URLs. Each dial asks again, because a Pod's address changes while its name stays.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kvorum_core::dial::socket_address;
use kvorum_core::hints::PeerHints;
use kvorum_core::host_url::HostUrl;

type Resolve = dyn Fn(String) -> BoxFuture<'static, io::Result<Vec<IpAddr>>> + Send + Sync;

/// Resolves the host names of members. It is never called for an IP address.
#[derive(Clone)]
pub struct Names {
    resolve: Arc<Resolve>,
    pub(crate) hints: PeerHints,
}

impl Names {
    /// Creates a resolver from a lookup function. An error of the kind `NotFound` means that the name does not exist.
    /// Any other error means that DNS is unavailable.
    pub fn by<F>(resolve: impl Fn(String) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = io::Result<Vec<IpAddr>>> + Send + 'static,
    {
        Self { resolve: Arc::new(move |name| Box::pin(resolve(name))), hints: PeerHints::default() }
    }

    /// Makes the member dial hinted addresses too.
    pub fn with_hints(self, hints: PeerHints) -> Self {
        Self { hints, ..self }
    }

    /// Returns the addresses that DNS has for an `http` or `https` URL, in the order to try them.
    pub(crate) async fn addresses(&self, url: &HostUrl, timeout: Duration) -> io::Result<Vec<SocketAddr>> {
        let name = url.host();
        let timed_out = |_| {
            io::Error::new(io::ErrorKind::TimedOut, format!("DNS lookup of {name} took over {timeout:?}"))
        };
        let ips = match url.ip() {
            Some(ip) => vec![ip],
            None => {
                tokio::time::timeout(timeout, (self.resolve)(name.to_owned())).await.map_err(timed_out)??
            }
        };
        ips.into_iter().map(|ip| socket_address(name, ip, url.port())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_names_are_resolved() {
        let names = Names::by(|_| async { Ok(vec![IpAddr::from([10, 0, 0, 9])]) });
        for (url, address) in [
            ("http://[::1]:2380", "[::1]:2380"),
            ("http://[fe80::1%257]:2380", "[fe80::1%7]:2380"),
            ("https://m1:2380", "10.0.0.9:2380"),
        ] {
            let found = names.addresses(&HostUrl::parse(url).unwrap(), Duration::from_secs(9)).await.unwrap();
            assert_eq!(found, [address.parse().unwrap()]);
        }
    }
}
