//! S3 with SeaweedFS and Azure with Azurite, both on loopback. Run `make test-long PART=stores`.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kvorum_core::transfer::{FailureReason as Reason, Outcome};
use kvorum_testkit::address::Port;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use kvorum_testkit::process::{Launch, Process};
use kvorum_testkit::proxy::{Direction, Filter, Proxy};
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::json;
use tokio::process::Command;

use super::LIMIT;
use super::fixture::{Store, execute, keys, put, source};

/// Azure needs base64.
const SECRET: &str = "dGVzdC1zZWNyZXQ=";
const WRONG_SECRET: &str = "d3Jvbmctc2VjcmV0";

fn launch(ctx: &TestContext, program: &str, line: &str) -> Launch {
    Launch {
        program: tool(program),
        arguments: line.split(' ').map(str::to_owned).collect(),
        environment: vec![
            ("AZURITE_ACCOUNTS".into(), format!("account:{SECRET}")),
            ("WEED_S3_SSE_KEY".into(), SECRET.into()),
        ],
        dir: ctx.dir().to_owned(),
        log: ctx.log_file(program),
    }
}

/// Repeats a request until it succeeds, and returns the response with its headers.
async fn curl(line: &str) -> String {
    until(line, WAIT_TIMEOUT, async || {
        let output = Command::new("curl")
            .args(["-sSfi", "--noproxy", "*"])
            .args(line.split(' '))
            .output()
            .await
            .unwrap();
        holds(output.status.success(), &output).map(|()| String::from_utf8_lossy(&output.stdout).into())
    })
    .await
}

struct SeaweedFs {
    process: Option<Process>,
    launch: Launch,
    /// S3 over HTTP, S3 over HTTPS, and internal ports.
    ports: [Port; 9],
}

impl SeaweedFs {
    async fn start(ctx: &TestContext) -> Self {
        let credentials = json!([{"accessKey": "id", "secretKey": SECRET}]);
        let config =
            json!({"identities": [{"name": "test", "credentials": credentials, "actions": ["Admin"]}]});
        let tls = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        for (name, text) in [
            ("s3.json", config.to_string()),
            ("s3.crt", tls.cert.pem()),
            ("s3.key", tls.signing_key.serialize_pem()),
        ] {
            fs::write(ctx.dir().join(name), text).unwrap();
        }
        let line = "server -dir=. -ip=127.0.0.1 -master.peers=none -master.telemetry=false -volume.max=100 \
                    -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3 -s3.localSocket=s3.sock \
                    -s3.config=s3.json -s3.cert.file=s3.crt -s3.key.file=s3.key -s3.port.iceberg=0";
        let flags = "s3.port s3.port.https s3.port.grpc master.port master.port.grpc volume.port volume.port.grpc \
                     filer.port filer.port.grpc";
        let (mut launch, ports) = (launch(ctx, "weed", line), std::array::from_fn(|_| Port::claim()));
        launch
            .arguments
            .extend(flags.split(' ').zip(&ports).map(|(flag, port)| format!("-{flag}={}", port.number)));
        let server = Self { process: Some(Process::start(&launch)), launch, ports };
        server.request("-XPUT", "").await;
        server
    }

    async fn request(&self, method: &str, path: &str) -> String {
        let signature = format!(
            "--aws-sigv4 aws:amz:us-east-1:s3 -u id:{SECRET} -H x-amz-content-sha256:UNSIGNED-PAYLOAD"
        );
        curl(&format!("{method} {signature} http://127.0.0.1:{}/backups{path}", self.ports[0].number)).await
    }

    fn store<'a>(&self, ctx: &'a TestContext) -> Store<'a> {
        let flags = vec!["--store=s3://backups/team a/db".into(), endpoint("http", self.ports[0].number)];
        let environment =
            vec![("AWS_ACCESS_KEY_ID", "id\n".into()), ("AWS_SECRET_ACCESS_KEY", SECRET.into())];
        Store { ctx, flags, environment }
    }
}

fn endpoint(scheme: &str, port: u16) -> String {
    format!("--store-endpoint={scheme}://127.0.0.1:{port}")
}

/// Counts the bytes that clients send, and cuts every connection after the first megabyte.
#[derive(Clone, Default)]
struct CutUpload(Arc<AtomicUsize>);

impl Filter for CutUpload {
    async fn pass(&self, direction: Direction, chunk: &mut [u8]) -> std::io::Result<()> {
        let sent = self
            .0
            .fetch_add(if direction == Direction::ToServer { chunk.len() } else { 0 }, Ordering::Relaxed);
        if sent < 1 << 20 { Ok(()) } else { Err(std::io::ErrorKind::ConnectionReset.into()) }
    }
}

/// Covers an upload in several parts, a lost store, racing saves, archiving, retention and restore.
async fn exercise(store: &Store<'_>, source: &Member, port: u16, path: &str) {
    for index in 0..20 {
        put(source, &index.to_string(), 1 << 20).await;
    }
    store.ok("save --name=first --schedule=s").await;
    let proxy = Proxy::start(&format!("http://127.0.0.1:{port}"), CutUpload::default()).await;
    let failing = store.with_flag(endpoint("http", proxy.address.port()) + path);
    let save = "save --name=second --schedule=s --keep-last=1";
    let impatient = format!("{save} --store-timeout=3s");
    failing.fails(&impatient, Reason::StoreUnavailable).await;
    assert_eq!(store.names().await, ["first"]);

    match tokio::join!(store.run(save), store.run(save)) {
        (Outcome::Succeeded(saved), Outcome::Failed(error))
        | (Outcome::Failed(error), Outcome::Succeeded(saved)) => {
            assert_eq!(error.reason, Reason::BackupExists, "{error}");
            assert_eq!(saved["pruned"]["deletedBackups"], 1, "{saved}");
            assert_eq!(store.ok("verify").await["backup"], saved["backup"]);
        }
        outcomes => panic!("exactly one save must succeed: {outcomes:?}"),
    }
    assert_eq!(store.names().await, ["second"]);

    let archiver = store.archive("200ms");
    archiver.reach(1).await;
    archiver.reach(put(source, "archived", 8).await).await;
    archiver.stop().await;
    assert!(keys(&store.restore("restore").await.0, 0).await == keys(source, 0).await);
}

#[test]
#[ignore = "needs SeaweedFS"]
fn s3() {
    kvorum_test(LIMIT, async |ctx| {
        let (server, source) = (SeaweedFs::start(ctx).await, source(ctx).await);
        let store = server.store(ctx).at(&source);
        for line in ["save", "list"] {
            store
                .with_variable("AWS_SECRET_ACCESS_KEY", WRONG_SECRET)
                .fails(line, Reason::StoreAccessDenied)
                .await;
            store.with_flag("--store=s3://missing").fails(line, Reason::StoreNotFound).await;
        }
        exercise(&store, &source, server.ports[0].number, "").await;

        let secure =
            store.with_flag("--store=s3://backups").with_flag(endpoint("https", server.ports[1].number));
        let message = secure.fails("list --store-timeout=2s", Reason::StoreUnavailable).await;
        assert!(message.contains("certificate"), "{message}");
        secure.ok("save --store-cacert=s3.crt --sse=AES256 --name=encrypted").await;
        let response = server.request("-XGET", "/backups/encrypted/manifest.json").await;
        let manifest: serde_json::Value =
            serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
        let snapshot = format!("/backups/encrypted/{}", manifest["snapshot"].as_str().unwrap());
        assert!(server.request("--head", &snapshot).await.contains("Encryption: AES256"));
        server.request("-XPUT -H content-type:text/plain -d truncated", &snapshot).await;
        secure.fails("verify --store-cacert=s3.crt", Reason::BackupCorrupt).await;
    });
}

#[test]
#[ignore = "needs SeaweedFS"]
fn the_archiver_outlasts_a_store_crash_in_bounded_memory() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut server, source) = (SeaweedFs::start(ctx).await, source(ctx).await);
        let store = server.store(ctx).at(&source);
        let archiver = store.with_flag("--store-timeout=5s").archive("200ms");
        let (chain, _) = archiver.reach(1).await;
        server.process = None;
        let mut last = 0;
        for index in 0..2000 {
            last = put(&source, &(index % 10).to_string(), 100_000).await;
        }
        let status = archiver.wait("an error", |status| status.error.is_some()).await;
        assert_eq!(
            (status.error.unwrap().reason, status.window.unwrap().end_revision),
            (Reason::StoreUnavailable, 1)
        );

        server.process = Some(Process::start(&server.launch));
        assert_eq!(archiver.reach(last).await.0, chain);
        let peak = archiver.peak_memory_mib();
        ctx.note(&format!("peak memory with a 200 MB backlog: {peak} MiB"));
        assert!(peak <= 128);
        assert!(keys(&store.restore("restore").await.0, 0).await == keys(&source, 0).await);
    });
}

async fn sas_token(ctx: &TestContext, scope: &str, string_to_sign: &str) -> String {
    let (version, expiry) = ("2019-12-12", "2099-01-01T00:00:00Z");
    let text = string_to_sign.replace("VERSION", version).replace("EXPIRY", expiry);
    let hmac = format!("crypto.createHmac('sha256',Buffer.from('{SECRET}','base64')).update({text:?})");
    let signature = execute(ctx, "node", &format!("-p encodeURIComponent({hmac}.digest('base64'))")).await;
    format!("sv={version}&se={expiry}&{scope}&sig={}", signature.trim())
}

#[test]
#[ignore = "needs Azurite"]
fn azure() {
    kvorum_test(LIMIT, async |ctx| {
        let (port, source) = (Port::claim(), source(ctx).await);
        let line = format!(
            "--disableTelemetry --inMemoryPersistence --blobHost 127.0.0.1 --blobPort {}",
            port.number
        );
        let _server = Process::start(&launch(ctx, "azurite-blob", &line));
        let signed = "account\nrwdlac\nb\nsco\n\nEXPIRY\n\n\nVERSION\n";
        let token = sas_token(ctx, "ss=b&srt=sco&sp=rwdlac", signed).await;
        curl(&format!("-XPUT http://127.0.0.1:{}/account/backups?restype=container&{token}", port.number))
            .await;

        let flags = vec!["--store=az://backups/db".into(), endpoint("http", port.number) + "/account"];
        let account =
            Store { ctx, flags, environment: Vec::new() }.with_flag("--store-account=account").at(&source);
        let store = account.with_variable("AZURE_STORAGE_ACCOUNT_KEY", SECRET);
        for line in ["save", "list"] {
            store
                .with_variable("AZURE_STORAGE_ACCOUNT_KEY", WRONG_SECRET)
                .fails(line, Reason::StoreAccessDenied)
                .await;
            store.with_flag("--store=az://missing").fails(line, Reason::StoreNotFound).await;
            let forged = account.with_variable("AZURE_STORAGE_SAS_TOKEN", &format!("{token}hunter2"));
            assert!(!forged.fails(line, Reason::StoreAccessDenied).await.contains("hunter2"));
        }
        exercise(&store, &source, port.number, "/account").await;
        // Azurite implements batch deletion for a container's token, but not for an account's.
        let signed = "racwdl\n\nEXPIRY\n/blob/account/backups\n\n\n\nVERSION\nc\n\n\n\n\n\n";
        let token = sas_token(ctx, "sr=c&sp=racwdl", signed).await;
        let shared = account.with_variable("AZURE_STORAGE_SAS_TOKEN", &token);
        let saved = shared.ok("save --schedule=s --keep-last=1").await;
        assert_eq!(saved["pruned"]["deletedBackups"], 2, "{saved}");
    });
}
