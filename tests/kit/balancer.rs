//! A round-robin TCP load balancer without health checks.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::member::Member;
use crate::proxy::{Direction, Filter, Proxy};

pub struct Balancer {
    proxy: Proxy,
    reloads: watch::Sender<()>,
    backends: watch::Sender<Vec<SocketAddr>>,
}

impl Balancer {
    /// Starts a balancer on a free port, in front of the members' client ports.
    pub async fn start<'a>(members: impl IntoIterator<Item = &'a Member>) -> Balancer {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
        let (backends, current) = watch::channel(Vec::new());
        let reloads = watch::Sender::new(());
        let shared = reloads.clone();
        let mut turns = 0_usize..;
        let proxy = Proxy::route(listener, move |_| {
            let current = current.borrow();
            Some((current[turns.next()?.checked_rem(current.len())?], UntilReload(shared.subscribe())))
        });
        let balancer = Balancer { proxy, reloads, backends };
        balancer.set_backends(members.into_iter().map(|member| &member.client_url));
        balancer
    }

    /// Sends new connections to these URLs. Open connections stay.
    pub fn set_backends<'a>(&self, urls: impl IntoIterator<Item = &'a String>) {
        let addresses: Option<_> = urls.into_iter().map(|url| url.rsplit('/').next()?.parse().ok()).collect();
        self.backends.send_replace(addresses.expect("each URL has an IP address and a port"));
    }

    pub fn url(&self) -> String {
        self.proxy.url()
    }

    /// Closes each open connection before it delivers anything more.
    pub fn reload(&self) {
        self.reloads.send_replace(());
    }
}

struct UntilReload(watch::Receiver<()>);

impl Filter for UntilReload {
    async fn pass(&self, _: Direction, _: &mut [u8]) -> io::Result<()> {
        match self.0.has_changed() {
            Ok(false) => Ok(()),
            _ => Err(io::ErrorKind::ConnectionReset.into()),
        }
    }
}
