//! A client of the JSON gateway, over HTTP/1.1 without TLS.

use anyhow::{Result, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;

use crate::cluster::Member;

/// Opens a connection for each concurrent call, and keeps it.
pub(crate) struct Gateway {
    http: Client<HttpConnector, Full<Bytes>>,
    endpoint: String,
}

impl Gateway {
    pub(crate) fn of(member: &Member) -> Gateway {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let http = Client::builder(TokioExecutor::new()).build(connector);
        Gateway { http, endpoint: member.endpoint.clone() }
    }

    pub(crate) async fn call(&self, path: &str, request: Value) -> Result<Value> {
        Ok(serde_json::from_slice(&self.send(path, request).await?.collect().await?.to_bytes())?)
    }

    pub(crate) async fn send(&self, path: &str, request: Value) -> Result<Incoming> {
        let request =
            Request::post(format!("{}/v3/{path}", self.endpoint)).body(request.to_string().into())?;
        let (head, body) = self.http.request(request).await?.into_parts();
        if !head.status.is_success() {
            let text = body.collect().await?.to_bytes();
            bail!("/v3/{path} returned {}: {}", head.status, String::from_utf8_lossy(&text));
        }
        Ok(body)
    }
}

/// Returns a key or a value as the gateway takes it.
pub(crate) fn encode(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}
