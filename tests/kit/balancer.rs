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
}

impl Balancer {
    /// Starts a balancer on a free port, in front of the members' client ports.
    pub async fn start<'a>(members: impl IntoIterator<Item = &'a Member>) -> Balancer {
        let address = |member: &Member| member.client_url.rsplit('/').next()?.parse::<SocketAddr>().ok();
        let backends: Option<Vec<_>> = members.into_iter().map(address).collect();
        let mut backends = backends.expect("each URL has an IP address and a port").into_iter().cycle();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
        let reloads = watch::Sender::new(());
        let shared = reloads.clone();
        let proxy =
            Proxy::route(listener, move |_| Some((backends.next()?, UntilReload(shared.subscribe()))));
        Balancer { proxy, reloads }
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
