//! A real kube-apiserver creates, updates, watches and lists Pods at a fixed rate. Only the store's CPU is counted.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::{Method, Request};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kvorum_client::{Protocol, Tls};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::cluster::{Cluster, temporary_directory, write_certificates};
use crate::figures::Figures;
use crate::pods;
use crate::traffic::{at_rate, stop_after};
use crate::usage::Meter;
use crate::wait::{SHORT_TIMEOUT, until, within};

const PODS_PATH: &str = "/api/v1/namespaces/default/pods";
const INITIAL_PODS: usize = 500;
const CREATES_PER_SECOND: f64 = 10.0;
const UPDATES_PER_SECOND: f64 = 30.0;
const LISTS_PER_SECOND: f64 = 0.2;

pub(super) async fn measure(cluster: &Cluster, duration: Duration, binary: &str) -> Result<Figures> {
    let directory = temporary_directory()?;
    let tls = write_certificates(directory.path()).context("creating certificates")?;
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let mut process = start(binary, cluster, address, directory.path())?;
    let outcome = tokio::select! {
        outcome = run(cluster, &tls, address, duration) => outcome,
        status = process.wait() => Err(anyhow::anyhow!("{binary} exited ({})", status?)),
    };
    // Killing fails only if the process has already exited.
    let _ = process.kill().await;
    outcome.with_context(|| {
        let log = fs::read_to_string(directory.path().join("log")).unwrap_or_default();
        format!("kube-apiserver (last log line: {})", log.lines().last().unwrap_or("none"))
    })
}

fn start(binary: &str, cluster: &Cluster, address: SocketAddr, directory: &Path) -> Result<Child> {
    let file = |flag: &str, name: &str| format!("--{flag}-file={}", directory.join(name).display());
    Command::new(binary)
        .arg(format!("--etcd-servers={}", cluster.client.endpoints().collect::<Vec<_>>().join(",")))
        .arg(format!("--secure-port={}", address.port()))
        .args([
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--service-account-issuer=bench",
            "--anonymous-auth=false",
            "--disable-admission-plugins=ServiceAccount",
        ])
        .args([
            file("client-ca", "ca.pem"),
            file("tls-cert", "cert.pem"),
            file("tls-private-key", "key.pem"),
            file("service-account-key", "cert.pem"),
            file("service-account-signing-key", "key.pem"),
        ])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(fs::File::create(directory.join("log"))?)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("starting {binary:?}"))
}

async fn run(cluster: &Cluster, tls: &Tls, address: SocketAddr, duration: Duration) -> Result<Figures> {
    let api = until("kube-apiserver to be ready", SHORT_TIMEOUT, async || {
        let api = Api::connect(tls, address).await?;
        api.call(Method::GET, "/readyz", None).await?;
        api.call(Method::GET, "/api/v1/namespaces/default", None).await?;
        Ok(api)
    })
    .await?;
    let mut events = count_lines(api.send(Method::GET, &format!("{PODS_PATH}?watch=true"), None).await?);
    for pod in 0..INITIAL_PODS {
        api.clone().create(pod).await?;
    }
    let clients = [api];
    let used = Meter::start(cluster.pids());
    let stop = stop_after(duration);
    let creates =
        at_rate(&clients, CREATES_PER_SECOND, &stop, |api: Api, number| api.create(INITIAL_PODS + number));
    let updates = at_rate(&clients, UPDATES_PER_SECOND, &stop, Api::update);
    let lists = at_rate(&clients, LISTS_PER_SECOND, &stop, |api: Api, _| api.list());
    let (creates, updates, lists) = tokio::try_join!(creates, updates, lists)?;
    let expected = INITIAL_PODS + creates.count() + updates.count();
    let delivered = async { Ok(*events.wait_for(|seen| *seen >= expected).await?) };
    within(SHORT_TIMEOUT, delivered).await.context("the watch did not deliver every write")?;
    Ok(vec![
        ("CPU ms per second", used.cpu_seconds()? * 1e3 / duration.as_secs_f64()),
        ("create, p50 ms", creates.millis(0.5)),
        ("update, p50 ms", updates.millis(0.5)),
        ("update, p99 ms", updates.millis(0.99)),
        ("list page, p50 ms", lists.millis(0.5)),
    ])
}

/// Counts the events of a watch, which has one on each line, until the response ends.
fn count_lines(mut body: Incoming) -> watch::Receiver<usize> {
    let (sender, receiver) = watch::channel(0_usize);
    tokio::spawn(async move {
        while let Some(Ok(frame)) = body.frame().await {
            let data = frame.into_data().unwrap_or_default();
            sender.send_modify(|lines| *lines += data.iter().filter(|byte| **byte == b'\n').count());
        }
    });
    receiver
}

/// One HTTP/2 connection to kube-apiserver.
#[derive(Clone)]
struct Api {
    address: SocketAddr,
    sender: SendRequest<Full<Bytes>>,
}

impl Api {
    async fn connect(tls: &Tls, address: SocketAddr) -> Result<Api> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let stream = tls.connect("127.0.0.1", Protocol::Http2, stream).await?;
        let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Api { address, sender })
    }

    async fn create(self, pod: usize) -> Result<()> {
        let manifest = pods::manifest(pod)?;
        self.call(Method::POST, PODS_PATH, Some(manifest)).await
    }

    async fn update(self, number: usize) -> Result<()> {
        let path = format!("{PODS_PATH}/pod-{}/status", number % INITIAL_PODS);
        let patch = json!({"status": {"message": number.to_string()}});
        self.call(Method::PATCH, &path, Some(patch)).await
    }

    async fn list(self) -> Result<()> {
        let path = format!("{PODS_PATH}?limit=500");
        self.call(Method::GET, &path, None).await
    }

    async fn call(&self, method: Method, path: &str, body: Option<Value>) -> Result<()> {
        let response = self.send(method, path, body).await?;
        response.collect().await?;
        Ok(())
    }

    async fn send(&self, method: Method, path: &str, body: Option<Value>) -> Result<Incoming> {
        let kind = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        let body = Bytes::from(body.as_ref().map(Value::to_string).unwrap_or_default());
        let uri = format!("https://{}{path}", self.address);
        let request =
            Request::builder().method(method).uri(uri).header("content-type", kind).body(Full::new(body))?;
        let response = self.sender.clone().send_request(request).await?;
        let status = response.status();
        if !status.is_success() {
            let text = response.into_body().collect().await?.to_bytes();
            bail!("{path} returned {status}: {}", String::from_utf8_lossy(&text));
        }
        Ok(response.into_body())
    }
}
