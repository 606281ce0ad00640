//! Names to addresses, anew at every dial: the addresses of Pods change while their names stay.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kvorum_core::types::why_not_served;
use url::Url;

type Resolve = dyn Fn(String) -> BoxFuture<'static, io::Result<Vec<IpAddr>>> + Send + Sync;

/// How names of members become addresses. IP literals never get here.
#[derive(Clone)]
pub struct Names(Arc<Resolve>);

impl Names {
    /// By asking name servers, or by a table. An error of the kind `NotFound` says that there is no such name; any other,
    /// that nobody knows.
    pub fn by<F>(resolve: impl Fn(String) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = io::Result<Vec<IpAddr>>> + Send + 'static,
    {
        Self(Arc::new(move |name| Box::pin(resolve(name))))
    }

    /// The addresses of a peer URL (`http://host:port`), in the order to try them. Members may be added with URLs of
    /// other schemes, as in etcd; nobody is spoken to in plain text who asks for TLS.
    pub(super) async fn addresses(&self, url: &str, within: Duration) -> io::Result<Vec<SocketAddr>> {
        let invalid = |what: String| io::Error::new(io::ErrorKind::InvalidInput, what);
        let parsed = Url::parse(url).map_err(|error| invalid(format!("peer URL {url:?}: {error}")))?;
        if let Some(reason) = why_not_served(parsed.scheme()) {
            return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
        }
        let port =
            parsed.port_or_known_default().ok_or_else(|| invalid(format!("peer URL {url:?} has no port")))?;
        let ips = match parsed.host() {
            Some(url::Host::Ipv4(ip)) => vec![ip.into()],
            Some(url::Host::Ipv6(ip)) => vec![ip.into()],
            Some(url::Host::Domain(name)) => {
                let timed_out = |_| {
                    io::Error::new(
                        io::ErrorKind::TimedOut,
                        format!("DNS lookup of {name} took over {within:?}"),
                    )
                };
                tokio::time::timeout(within, (self.0)(name.to_owned())).await.map_err(timed_out)??
            }
            None => return Err(invalid(format!("peer URL {url:?} has no host"))),
        };
        Ok(ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_http_urls_have_addresses_to_dial() {
        let names = Names::by(|_| async { Ok(vec![IpAddr::from([10, 0, 0, 9])]) });
        let of = async |url: &str| {
            names.addresses(url, Duration::from_secs(9)).await.map_err(|error| error.to_string())
        };
        assert_eq!(of("http://10.0.0.1:2380").await, Ok(vec!["10.0.0.1:2380".parse().unwrap()]));
        assert_eq!(of("http://m1:2380").await, Ok(vec!["10.0.0.9:2380".parse().unwrap()]));
        for tls in ["https://10.0.0.1:2380", "HTTPS://m1:2380", "unixs://m1:2380"] {
            assert!(of(tls).await.is_err_and(|why| why == kvorum_core::types::TLS_LATER), "{tls}");
        }
        assert!(of("unix://m1:2380").await.is_err_and(|why| why.contains("http://HOST:PORT")));
    }
}
