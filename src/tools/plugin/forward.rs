//! Port forwarding to Pods through the API server.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kvorum_client::{Client, Timeouts};
use kvorum_planner::names::METRICS_PORT;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use crate::session::{Session, describe};

const METRICS_TIMEOUT: Duration = Duration::from_secs(3);

/// A loopback port that leads to a Pod until it is dropped.
pub(crate) struct Forward {
    pub address: SocketAddr,
    /// The first failure to reach the Pod. Clients see only a closed connection.
    pub failure: Arc<OnceLock<String>>,
    _task: AbortOnDropHandle<()>,
}

impl Forward {
    pub(crate) async fn open(session: &Session, pod: &str, port: u16) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (address, failure) = (listener.local_addr()?, Arc::new(OnceLock::new()));
        let tunnel =
            Arc::new(Tunnel { pods: session.api(), pod: pod.to_owned(), port, failure: failure.clone() });
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(tunnel.clone().serve(socket));
            }
        });
        Ok(Self { address, failure, _task: AbortOnDropHandle::new(task) })
    }
}

struct Tunnel {
    pods: Api<Pod>,
    pod: String,
    port: u16,
    failure: Arc<OnceLock<String>>,
}

impl Tunnel {
    async fn serve(self: Arc<Self>, mut socket: TcpStream) {
        if let Err(error) = self.copy(&mut socket).await {
            let _ =
                self.failure.set(format!("cannot forward a port to Pod {}: {}", self.pod, describe(&error)));
        }
    }

    async fn copy(&self, socket: &mut TcpStream) -> Result<()> {
        socket.set_nodelay(true)?;
        let mut forwarder = self.pods.portforward(&self.pod, &[self.port]).await?;
        let mut stream = forwarder.take_stream(self.port).context("the API server opened no stream")?;
        // The client reports a broken connection itself.
        let _ = tokio::io::copy_bidirectional(socket, &mut stream).await;
        forwarder.abort();
        Ok(())
    }
}

/// Returns a member's metrics in Prometheus's text format.
pub(crate) async fn metrics(session: &Session, member: &str) -> Result<String> {
    let forward = Forward::open(session, member, METRICS_PORT).await?;
    let timeouts = Timeouts { dial: METRICS_TIMEOUT, call: METRICS_TIMEOUT };
    let response = Client::connect([forward.address.to_string()], timeouts)?.http_get("/metrics").await;
    let response = response.map_err(|_| match forward.failure.get() {
        Some(failure) => anyhow!("{failure}"),
        None => anyhow!("{member} does not respond on port {METRICS_PORT}"),
    })?;
    ensure!(response.is_success(), "{member} refused to return its metrics: {}", response.text());
    Ok(response.text())
}
