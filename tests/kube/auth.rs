//! `spec.auth` with TLS: Secrets, logins through the Service, and the loss of the operator's credential.

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use crate::bench::Bench;
use crate::cluster::Cluster;
use crate::scenes::{STEP, condition};

/// Plaintext clients are allowed because the test reaches the Service by its IP address.
const SPEC: &str = "{tls: {allowPlaintextClients: true}, recovery: {detectionWindowSeconds: 1}, auth: {\
    roles: [{name: app, permissions: [{access: ReadWrite, prefix: app/}]}], \
    users: [{name: app, roles: [app]}, {name: given, roles: [app], passwordSecretRef: {name: auth-given}}]}}";

fn read_secret(bench: &Bench, name: &str, key: &str) -> Result<String> {
    let secret = bench.api.get("secrets", name)?;
    let encoded = secret["data"][key].as_str().with_context(|| format!("Secret {name} has no key {key}"))?;
    Ok(String::from_utf8(BASE64_STANDARD.decode(encoded)?)?)
}

pub(crate) fn lifecycle(bench: &'static Bench) -> Result<()> {
    let cluster = Cluster::create(bench, "auth", SPEC)?;
    cluster.wait_warning("Secret auth-given does not exist")?;
    for (auth, expected) in [
        ("{users: [{name: a, roles: [typo]}]}", "unknown role typo"),
        ("{users: [{name: a}, {name: a}]}", "lists a more than once"),
    ] {
        let result = cluster.patch(&format!("{{auth: {auth}}}"));
        ensure!(format!("{result:?}").contains(expected), "{auth}: {result:?}");
    }

    let put = |user: &str| cluster.etcdctl(&[&format!("--user={user}"), "put", "app/key", "value"]);
    for password in ["first-password", "second-password"] {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "auth-given"},
            "stringData": {"password": password},
        });
        bench.apply(&secret.to_string())?;
        cluster.wait_ready(3)?;
        bench.wait("the password works", STEP, || put(&format!("given:{password}")).map(|_| true))?;
    }
    for (user, expected) in [("", "user name is empty"), ("given:first-password", "authentication failed")] {
        ensure!(format!("{:?}", put(user)).contains(expected), "user {user:?} was not rejected");
    }
    put(&format!("app:{}", read_secret(bench, "auth-user-app", "password")?))?;

    // Adding a member proves that the running members have reloaded the new credential.
    let (pods, token) = (cluster.uids("pods")?, read_secret(bench, "auth-credentials", "operator")?);
    bench.kubectl(&["delete", "secret", "auth-credentials"])?;
    cluster.patch("{replicas: 4, auth: {users: []}}")?;
    cluster.wait_ready(4)?;
    ensure!(read_secret(bench, "auth-credentials", "operator")? != token, "the credential was not replaced");
    let (resource, current) = (cluster.get()?, cluster.uids("pods")?);
    ensure!(pods.iter().all(|(name, uid)| current.get(name) == Some(uid)), "Pods were replaced: {current:?}");
    ensure!(condition(&resource, "AuthReady")["reason"] == "AuthEnforced", "{resource}");
    ensure!(resource["status"]["epoch"].is_null(), "a recovery ran: {resource}");

    let root = format!("--user=root:{}", read_secret(bench, "auth-root", "password")?);
    ensure!(cluster.etcdctl(&[&root, "user", "list"])?.trim() == "root", "removed users still exist");
    ensure!(read_secret(bench, "auth-user-app", "password").is_err(), "a removed user's Secret still exists");
    bench.kubectl(&["delete", "secret", "auth-given"])?;
    cluster.delete()
}
