//! The cutover from an etcd with TLS, auth and leases, and the way back.

use kvorum::client::{Client, User};
use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason::{PromotionRefused, SourceDenied};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;

use super::fixture::*;
use crate::certificates::Authority;

const ROOT: &str = "--user=root:secret";

fn as_root(member: &Member) -> Client {
    member.client().clone().as_user(User { name: "root".into(), password: "secret".into() })
}

/// Adds a listener that requires client certificates. Returns its URL and the flags that connect to it.
fn add_tls_listener(ctx: &TestContext, etcd: &mut Member) -> (String, String) {
    let authority = Authority::new(ctx.dir(), "ca");
    let (server, client) = (authority.issue("server", &["etcd.test"]), authority.issue("app", &[]));
    let url = etcd.client_url.replace("http:", "https:").replace(":2379", ":2381");
    etcd.flags.extend([
        format!("--listen-client-urls={},{url}", etcd.client_url),
        format!("--cert-file={}", server.certificate.display()),
        format!("--key-file={}", server.key.display()),
        format!("--trusted-ca-file={}", authority.file.display()),
        "--client-cert-auth".into(),
        "--enable-grpc-gateway=false".into(),
    ]);
    let [ca, cert, key] = [&authority.file, &client.certificate, &client.key].map(|path| path.display());
    (
        url,
        format!(
            " --source-cacert={ca} --source-cert={cert} --source-key={key} --source-server-name=etcd.test"
        ),
    )
}

async fn populate(etcd: &Member) {
    for id in [1, 2] {
        etcd.client().call(&pb::LeaseGrantRequest { id, ttl: 3600 }).await.unwrap();
    }
    for command in [
        "put app/a 1 --lease=1",
        "put app/b 1 --lease=2",
        "put app/c 1 --lease=2",
        "compact 3",
        "user add root:secret",
        "user grant-role root root",
        "user add app:words",
        "role add apps",
        "role grant-permission apps read app/ --prefix",
        "auth enable",
    ] {
        etcdctl(etcd, command).await.unwrap();
    }
}

/// Starts a promotion and runs an etcdctl command at the source after the final snapshot.
async fn promote_during(migrate: &Migrate<'_>, etcd: &Member, command: &str) -> Running {
    let snapshots = || etcd.log_text().matches("successfully sent database snapshot").count();
    let before = snapshots();
    let promotion = migrate.spawn(&format!("{UNFENCED} --accept=WeakerTransport --quiet-period=6s"));
    until("the final snapshot", WAIT_TIMEOUT, async || holds(snapshots() > before, before)).await;
    promotion.process.signal(Signal::STOP);
    etcdctl(etcd, &format!("{ROOT} {command}")).await.unwrap();
    promotion.process.signal(Signal::CONT);
    promotion
}

/// Restores a snapshot of `kvorum` into a new etcd.
async fn move_back(ctx: &TestContext, kvorum: &Member) -> Member {
    let (mut etcd, file) = (etcd(ctx, "etcd"), ctx.dir().join("back.db"));
    etcdctl(kvorum, &format!("{ROOT} snapshot save {}", file.display())).await.unwrap();
    let (file, directory, peer) = (file.display(), etcd.data_dir.display(), &etcd.peer_url);
    let member = format!("--name=m0 --initial-cluster=m0={peer} --initial-advertise-peer-urls={peer}");
    run(tool("etcdutl"), &format!("snapshot restore {file} --data-dir={directory} {member}")).await.unwrap();
    start(&mut etcd).await;
    etcd
}

#[test]
fn promotion_takes_leases_and_auth_and_tolerates_only_expiries() {
    test(async |ctx| {
        let mut etcd = etcd(ctx, "etcd");
        let (url, tls_flags) = add_tls_listener(ctx, &mut etcd);
        let ((), cluster) = tokio::join!(start(&mut etcd), standby(ctx, 1));
        let (source, kvorum) = (as_root(&etcd), &cluster.members[0]);
        populate(&etcd).await;

        let mut migrate = Migrate::new(ctx, &url, &cluster.members);
        migrate.flags += &tls_flags;
        migrate.spawn("follow").assert_fails(SourceDenied, "permission denied").await;
        migrate.flags += " --source-user=root";
        migrate.environment = vec![("KVORUM_SOURCE_PASSWORD".into(), "wrong-secret".into())];
        migrate.spawn("follow").assert_fails(SourceDenied, "authentication failed").await;
        // As Windows PowerShell saves it.
        let password = Vec::from_iter("\u{feff}secret\r\n".encode_utf16().flat_map(u16::to_le_bytes));
        std::fs::write(ctx.dir().join("password"), password).unwrap();
        let follower = migrate.follow("--source-password-file=password");
        migrate.environment[0].1 = "secret".into();
        follower.wait_for_revision(4).await;
        assert!(kvorum.client().value("app/a".into()).await.is_err(), "no permissions protect the copy yet");

        for (command, text) in [
            ("put app/late 1", "key \"app/late\" was written at source revision 5"),
            ("user grant-role app apps", "users, roles"),
            ("lease grant 3600", "was granted"),
        ] {
            promote_during(&migrate, &etcd, command).await.assert_fails(PromotionRefused, text).await;
        }
        follower.wait_for_revision(put(&source, "app/d", "1").await).await;

        // etcd expires a lease by revoking it.
        promote_during(&migrate, &etcd, "lease revoke 2").await.assert_promoted(7).await;
        follower.running.assert_promoted(7).await;
        let target = as_root(kvorum);
        assert_eq!(contents(&target).await, contents(&source).await);
        assert_eq!(target.call(&pb::LeaseLeasesRequest {}).await.unwrap().leases.len(), 2);
        let request = pb::LeaseTimeToLiveRequest { id: 1, keys: true };
        let (new, old) = (target.call(&request).await.unwrap(), source.call(&request).await.unwrap());
        assert!(new.ttl > old.ttl + 3 && new.granted_ttl == 3600 && new.keys == ["app/a"], "{new:?} {old:?}");
        assert_eq!(etcdctl(kvorum, "--user=app:words get app/a").await.unwrap(), "app/a\n1\n");
        assert!(
            etcdctl(kvorum, "--user=app:words put app/a 2").await.unwrap_err().contains("permission denied")
        );

        assert_eq!(put(&target, "app/new", "1").await, 8);
        let restored = move_back(ctx, kvorum).await;
        assert_eq!(contents(&as_root(&restored)).await, contents(&target).await);
    });
}
