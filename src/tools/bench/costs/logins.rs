//! Rows that log in with a password. Their size is the bcrypt cost.

use anyhow::{Context, Result, ensure};
use kvorum_client::Client;
use kvorum_proto::etcdserverpb as pb;

use super::turn::{Cost, Turn};
use crate::cluster::{enable_auth, write_certificates};

pub(super) async fn simple(turn: &mut Turn) -> Result<Cost> {
    log_in(turn, "simple").await
}

pub(super) async fn jwt(turn: &mut Turn) -> Result<Cost> {
    let identity = write_certificates(turn.directory.path())?.identity.context("no key was created")?;
    log_in(turn, &format!("jwt,priv-key={},sign-method=ES384", identity.key.display())).await
}

async fn log_in(turn: &mut Turn, tokens: &str) -> Result<Cost> {
    turn.replace_cluster(&[&format!("--bcrypt-cost={}", turn.size), &format!("--auth-token={tokens}")])?;
    turn.cluster.launch().await?;
    let clients = turn.connect(1).await?;
    let user = enable_auth(&clients[0]).await?;
    let request = pb::AuthenticateRequest { name: user.name, password: user.password };
    turn.repeat(&clients, async |client: Client, _: usize| {
        ensure!(!client.call(&request).await?.token.is_empty(), "a login returned no token");
        Ok(())
    })
    .await
}
