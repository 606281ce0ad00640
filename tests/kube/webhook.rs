//! A mutating admission webhook for the namespace of the tests. It listens on loopback, beside the API server.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::TlsAcceptor;

use crate::bench::{Bench, NAMESPACE};
use crate::scenes::{STEP, text};

const NAME: &str = "kvorum-test-policy";

/// Changes an object. The second argument is `CREATE` or `UPDATE`.
pub(crate) type Policy = fn(&mut Value, &str);

pub(crate) struct Webhook {
    bench: &'static Bench,
    state: Arc<Mutex<State>>,
    server: JoinHandle<()>,
}

struct State {
    policy: Policy,
    is_called: bool,
    /// The operator's writes, such as `UPDATE Service db-client`.
    writes: Vec<String>,
}

impl Webhook {
    /// Returns once the API server calls the webhook.
    pub(crate) fn install(bench: &'static Bench, policy: Policy) -> Result<Self> {
        let identity = rcgen::generate_simple_self_signed([Ipv4Addr::LOCALHOST.to_string()])?;
        let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
        let config =
            ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()?
                .with_no_client_auth()
                .with_single_cert(vec![identity.cert.der().clone()], key.into())?;
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let url = format!("https://{}/", listener.local_addr()?);
        let state = Arc::new(Mutex::new(State { policy, is_called: false, writes: Vec::new() }));
        let server = serve(TcpListener::from_std(listener)?, Arc::new(config).into(), state.clone());
        let webhook = Self { bench, state, server: tokio::spawn(server) };
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "MutatingWebhookConfiguration",
            "metadata": { "name": NAME },
            "webhooks": [{
                "name": "policy.example.com",
                "admissionReviewVersions": ["v1"],
                "sideEffects": "None",
                "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": NAMESPACE } },
                "clientConfig": { "url": url, "caBundle": BASE64_STANDARD.encode(identity.cert.pem()) },
                "rules": [{
                    "apiGroups": ["", "policy", "networking.k8s.io", "discovery.k8s.io", "kvorum.dev"],
                    "apiVersions": ["*"],
                    "resources": ["*"],
                    "operations": ["CREATE", "UPDATE"],
                    "scope": "Namespaced",
                }],
            }],
        });
        bench.apply(&configuration.to_string())?;
        bench.wait("the API server calls the webhook", STEP, || {
            bench.apply_dry("{apiVersion: v1, kind: ConfigMap, metadata: {name: probe}}")?;
            Ok(webhook.state.lock().unwrap().is_called)
        })?;
        Ok(webhook)
    }

    pub(crate) fn set_policy(&self, policy: Policy) {
        self.state.lock().unwrap().policy = policy;
    }

    /// Returns the operator's writes since the last call, without its events and statuses.
    pub(crate) fn take_writes(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().unwrap().writes)
    }
}

impl Drop for Webhook {
    fn drop(&mut self) {
        if let Err(error) = self.bench.kubectl(&["delete", "mutatingwebhookconfiguration", NAME]) {
            self.bench.say(format!("the webhook is still installed: {error:#}"));
        }
        self.server.abort();
    }
}

async fn serve(listener: TcpListener, acceptor: TlsAcceptor, state: Arc<Mutex<State>>) {
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        let handshake = acceptor.accept(socket);
        let state = state.clone();
        connections.spawn(async move {
            let service = service_fn(|request| respond(request, state.clone()));
            anyhow::Ok(http1::Builder::new().serve_connection(TokioIo::new(handshake.await?), service).await?)
        });
    }
}

async fn respond(
    request: http::Request<Incoming>,
    state: Arc<Mutex<State>>,
) -> Result<http::Response<Full<Bytes>>> {
    let review: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
    let request = &review["request"];
    let operation = text(&request["operation"]);
    let mut object = request["object"].clone();
    let mut state = state.lock().unwrap();
    state.is_called = true;
    if text(&request["userInfo"]["username"]).ends_with(":kvorum-operator")
        && request["dryRun"] != true
        && object["kind"] != "Event"
    {
        state.writes.push(format!(
            "{operation} {} {}",
            text(&object["kind"]),
            text(&object["metadata"]["name"])
        ));
    }
    (state.policy)(&mut object, &operation);
    let changed =
        object.as_object().into_iter().flatten().filter(|(key, value)| request["object"][key] != **value);
    let patch: Vec<_> = changed
        .map(|(key, value)| json!({ "op": "add", "path": format!("/{key}"), "value": value }))
        .collect();
    let body = json!({
        "apiVersion": review["apiVersion"],
        "kind": review["kind"],
        "response": {
            "uid": request["uid"],
            "allowed": true,
            "patchType": "JSONPatch",
            "patch": BASE64_STANDARD.encode(json!(patch).to_string()),
        },
    });
    let response = http::Response::builder().header(http::header::CONTENT_TYPE, "application/json");
    Ok(response.body(body.to_string().into())?)
}
