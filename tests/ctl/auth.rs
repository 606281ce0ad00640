//! `auth`, `user`, `role`, and the flags for credentials and TLS.

use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::server_test;
use kvorum_testkit::tools;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::story::{LIMIT, compare_on, compare_tools};
use crate::tool::Tool;
use crate::{in_all_formats, run};

#[test]
fn users_and_roles_match_etcdctl() {
    let steps = in_all_formats(&[
        run("role list"),
        run("role add r<&>"),
        run("role add root"),
        run("role get root"),
        run("role grant-permission r<&> read a"),
        run("role grant-permission r<&> WRITE b c"),
        run("role grant-permission r<&> readwrite d/ --prefix"),
        run("role grant-permission r<&> read e --from-key"),
        run("role grant-permission r<&> write --prefix").arg(""),
        run("role get r<&>"),
        run("role list"),
        run("user add u:password"),
        run("user passwd u --interactive=false").stdin("other\n"),
        run("user grant-role u r<&>"),
        run("user get u"),
        run("user list"),
        run("role revoke-permission r<&> a"),
        run("role revoke-permission r<&> b c"),
        run("role revoke-permission r<&> --from-key").arg(""),
        run("user revoke-role u r<&>"),
        run("user delete u"),
        run("role delete r<&>"),
        run("role delete root"),
        run("auth status"),
    ]);
    compare_on(&[tools::etcd(), tools::server()], &steps);
}

#[test]
fn authentication_matches_etcdctl() {
    let steps = [
        run("auth enable"),
        run("get a --user=ignored:password"),
        run("user add root").stdin("\n"),
        run("user add root").stdin("one\ntwo\n"),
        run("user add root").stdin("se:cret\nse:cret\n"),
        run("user add root:again"),
        run("user add a:b --new-user-password=c"),
        run("user add u --interactive=false").stdin("first second\n"),
        run("user add certificate --no-password"),
        run("role add r"),
        run("role grant-permission r readwrite app/ --prefix"),
        run("role revoke-permission r missing"),
        run("user grant-role u r"),
        run("user grant-role u missing"),
        run("auth enable"),
        run("get a"),
        run("get a --user=root:"),
        run("get a --user=root:wrong"),
        run("get a --auth-jwt-token=invalid"),
        run("put a --user=root:se:cret").stdin("1"),
        run("get a --user=root").stdin("se:cret\n"),
        run("get a").env("ETCDCTL_USER", "root").env("ETCDCTL_PASSWORD", "se:cret"),
        run("get a --user=a:b --password=c"),
        run("txn --user=u").stdin("first\n\nput app/a 1\n\n\n"),
        run("watch app/a --rev=1 --user=u:first -- false"),
        run("watch a --user=u:first"),
        run("lock app/lock --user=u:first echo locked"),
        run("lock other --user=u:first echo locked"),
        run("user get u --detail --user=u:first"),
        run("user get root --detail --user=root:se:cret -w json"),
        run("user list --user=u:first"),
        run("endpoint health --user=root:se:cret"),
        run("endpoint health --user=root:wrong"),
        run("endpoint status --user=root:wrong"),
        run("endpoint status --user=root:wrong --cluster"),
        run("user passwd u --user=root").stdin("new\nnew\nse:cret\n"),
        run("get app/a --user=u:new"),
        run("auth status"),
        run("auth disable --user=root:se:cret"),
        run("get a"),
    ];
    compare_on(&[tools::etcd(), tools::server()], &steps);
}

#[test]
fn tls_flags_match_etcdctl() {
    server_test(LIMIT, async |ctx| {
        let address = Address::claim();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "test CA");
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let cert = CertificateParams::new([address.ip().to_string()]).unwrap().signed_by(&key, &ca).unwrap();
        let [ca, cert, key] =
            [("ca", ca.pem()), ("cert", cert.pem()), ("key", key.serialize_pem())].map(|(name, pem)| {
                let path = ctx.dir().join(name);
                std::fs::write(&path, pem).unwrap();
                path.display().to_string()
            });
        let endpoint = address.client_url().replace("http://", "");
        let flags = vec![
            format!("--listen-client-urls=https://{endpoint}"),
            format!("--advertise-client-urls=https://{endpoint}"),
            format!("--trusted-ca-file={ca}"),
            format!("--cert-file={cert}"),
            format!("--key-file={key}"),
            "--client-cert-auth".to_owned(),
        ];
        let mut cluster =
            Cluster::prepare_at(ctx, ClusterConfig { flags, ..ClusterConfig::default() }, &[address]);
        cluster.members[0].start();
        let (ours, identity) = (Tool::ours(ctx.dir()), format!("--cert={cert} --key={key}"));
        ours.wait_for(&format!("put a 1 --cacert={ca} {identity}"), &endpoint, "OK\n").await;

        let untrusted = run(&format!("get a {identity} --command-timeout=2s"));
        let steps = [
            run(&format!("get a --cacert={ca} {identity}")),
            run(&format!("get a --insecure-skip-tls-verify {identity}")),
            run(&format!("endpoint health --cluster --cacert={ca} {identity}")),
            run(&format!("get a --cacert={ca} --command-timeout=500ms")),
        ];
        compare_tools(&Tool::etcdctl(), &ours, &endpoint, &steps).await;
        let refused = ours.run(&untrusted.arg("--debug").arg("--password=secret"), Some(&endpoint)).await;
        assert!(refused.code == Some(1) && refused.err.contains("certificate"), "{refused:?}");
        assert!(!refused.err.contains("secret"), "{refused:?}");
    });
}
