//! A running archiver follows the files that hold its credentials and CAs.

use std::fs;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use kvorum_client::ServiceRole;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::tool;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::LIMIT;
use super::fixture::{Archiver, Store, execute, prepare, put, source, start};
use super::scripted_s3::{Fault, Request, ScriptedS3, self_signed};

type Issued = CertifiedIssuer<'static, KeyPair>;

/// Replaces a file atomically, as the kubelet does.
fn replace(ctx: &TestContext, name: &str, contents: &str) {
    fs::write(ctx.dir().join("next"), contents).unwrap();
    fs::rename(ctx.dir().join("next"), ctx.dir().join(name)).unwrap();
}

async fn wait_for_error(archiver: &Archiver, reason: Reason) {
    archiver
        .wait("an error", |status| status.error.as_ref().is_some_and(|error| error.reason == reason))
        .await;
}

#[test]
fn the_archiver_follows_its_service_credential() {
    kvorum_test(LIMIT, async |ctx| {
        let [old, new] = ["a", "b"].map(|letter| letter.repeat(32));
        replace(ctx, "hashes", &ServiceRole::Backup.hash_line(&old));
        replace(ctx, "token", &old);
        let mut member = prepare(ctx, &ctx.server);
        member.flags.push(format!("--kvorum-service-credentials-file={}/hashes", ctx.dir().display()));
        let member = start(member).await;
        member.wait_for_level(kvorum_core::feature::FeatureLevel::LATEST).await;
        enable_auth(ctx, &member, &[]).await;
        let archiver =
            Store::directory(ctx).at(&member).with_flag("--credential-file=token").archive("200ms");
        let (chain, _) = archiver.reach(1).await;

        replace(ctx, "hashes", &ServiceRole::Backup.hash_line(&new));
        wait_for_error(&archiver, Reason::ClusterAccessDenied).await;
        replace(ctx, "token", &new);
        as_root(ctx, &member, "put a 1").await;
        assert_eq!(archiver.reach(2).await.0, chain);
    });
}

async fn as_root(ctx: &TestContext, member: &Member, line: &str) {
    let flags =
        format!("--endpoints={} --user=root:pw --dial-timeout=30s --command-timeout=30s", member.client_url);
    execute(ctx, tool("etcdctl"), &format!("{flags} {line}")).await;
}

/// Gives the root role to `root` and the other users.
async fn enable_auth(ctx: &TestContext, member: &Member, others: &[&str]) {
    for user in ["root"].iter().chain(others) {
        as_root(ctx, member, &format!("user add {user}:pw")).await;
        as_root(ctx, member, &format!("user grant-role {user} root")).await;
    }
    as_root(ctx, member, "auth enable").await;
}

/// Writes `FILE.crt` and `FILE.key`. Without an issuer, the certificate is a CA.
fn issue(ctx: &TestContext, file: &str, name: &str, issuer: Option<&Issued>) -> Issued {
    let (mut params, key) =
        (CertificateParams::new([name.to_owned()]).unwrap(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    let issued = match issuer {
        Some(issuer) => Issued::signed_by(params, key, issuer).unwrap(),
        None => {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            Issued::self_signed(params, key).unwrap()
        }
    };
    replace(ctx, &format!("{file}.crt"), &issued.pem());
    replace(ctx, &format!("{file}.key"), &issued.key().serialize_pem());
    issued
}

#[test]
fn the_archiver_follows_its_client_certificate_and_the_cluster_ca() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = prepare(ctx, &ctx.server);
        let host = member.client_url.split(['/', ':']).nth(3).unwrap().to_owned();
        let (secure, ca) = (format!("https://{host}:2479"), issue(ctx, "ca", "first-ca", None));
        issue(ctx, "server", &host, Some(&ca));
        issue(ctx, "client", "old", Some(&ca));
        for (flag, file) in [("cert", "server.crt"), ("key", "server.key"), ("trusted-ca", "ca.crt")] {
            member.flags.push(format!("--{flag}-file={}", ctx.dir().join(file).display()));
        }
        member.flags.push("--client-cert-auth".into());
        member.flags.push(format!("--listen-client-urls={},{secure}", member.client_url));
        let mut member = start(member).await;
        member.wait_for_level(kvorum_core::feature::FeatureLevel::LATEST).await;
        enable_auth(ctx, &member, &["old", "new"]).await;
        let mut store = Store::directory(ctx).with_variable("ETCDCTL_ENDPOINTS", &secure);
        store.flags.extend(["--cacert=ca.crt", "--cert=client.crt", "--key=client.key"].map(str::to_owned));
        let archiver = store.archive("200ms");
        let (chain, _) = archiver.reach(1).await;

        // The open connection still names the old user.
        as_root(ctx, &member, "user delete old").await;
        wait_for_error(&archiver, Reason::ClusterAccessDenied).await;
        issue(ctx, "client", "new", Some(&ca));
        as_root(ctx, &member, "put a 1").await;
        archiver.reach(2).await;

        member.stop().await;
        let ca = issue(ctx, "ca", "second-ca", None);
        issue(ctx, "server", &host, Some(&ca));
        issue(ctx, "client", "new", Some(&ca));
        let member = start(member).await;
        as_root(ctx, &member, "put a 2").await;
        assert_eq!(archiver.reach(3).await.0, chain);
    });
}

#[test]
fn the_archiver_follows_the_store_ca() {
    kvorum_test(LIMIT, async |ctx| {
        let (s3, source) = (ScriptedS3::start().await, source(ctx).await);
        let [(old_config, old), (new_config, new)] = ["127.0.0.1"; 2].map(self_signed);
        s3.state().tls = Some(old_config);
        replace(ctx, "store.crt", &old);
        let store = s3.store(ctx).at(&source).with_flag(s3.endpoint("https://127.0.0.1"));
        let archiver =
            store.with_flag("--store-cacert=store.crt").with_flag("--store-timeout=2s").archive("200ms");
        archiver.reach(1).await;

        s3.state().tls = Some(new_config);
        let revision = put(&source, "a", 1).await;
        wait_for_error(&archiver, Reason::StoreUnavailable).await;
        replace(ctx, "store.crt", &new);
        archiver.reach(revision).await;
    });
}

#[test]
fn the_archiver_follows_a_google_key_file() {
    kvorum_test(LIMIT, async |ctx| {
        let (gcs, source) = (ScriptedS3::start().await, source(ctx).await);
        let write_key = |mark: &str, id: &str| {
            let pem = include_str!("../../../src/shared/tls/testdata/rsa.pem");
            let key = serde_json::json!({
                "type": "service_account",
                "client_email": "backup@example.test",
                "private_key_id": id,
                "private_key": pem[pem.find("-----BEGIN RSA").unwrap()..],
            });
            replace(ctx, "key.json", &format!("{mark}{key}"));
        };
        // The client signs its own token, and names the key in the token's header.
        let accept_only = |id: &'static str| {
            move |request: &Request| {
                let token = request.headers["authorization"].to_str().unwrap();
                let header = BASE64_URL_SAFE_NO_PAD.decode(token.split([' ', '.']).nth(1).unwrap()).unwrap();
                (!String::from_utf8(header).unwrap().contains(id)).then_some(Fault::Error(401, "Revoked", ""))
            }
        };
        write_key("", "old-key");
        gcs.script(accept_only("old-key"));
        let store = gcs.store(ctx).at(&source).with_flag("--store=gs://bucket/db");
        let archiver = store.with_variable("GOOGLE_APPLICATION_CREDENTIALS", "key.json").archive("200ms");
        archiver.reach(1).await;

        gcs.script(accept_only("new-key"));
        replace(ctx, "key.json", "{");
        let revision = put(&source, "a", 1).await;
        wait_for_error(&archiver, Reason::StoreAccessDenied).await;
        write_key("\u{feff}", "new-key");
        archiver.reach(revision).await;
    });
}
