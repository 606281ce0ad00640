//! Discovery services that speak TLS, or let in only whom they know: an etcd with certificates and users (v3),
//! and a v2 service behind TLS and a proxy.

use std::sync::Arc;
use std::time::Duration;

use kvorum::api::ConditionReason;
use kvorum_testkit::address::Address;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::local::LocalCluster;
use kvorum_testkit::member::Member;
use kvorum_testkit::process::{Launch, run};
use kvorum_testkit::tools::{self, Server};
use kvorum_testkit::wait::WAIT_TIMEOUT;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::births::says as tells;
use crate::certificates::{Authority, Papers};
use crate::discovery::{Service, gives_up, says};
use crate::discovery_v3::{found, set_size};

/// Where the etcd speaks TLS, beside the port for plain text that the tests look after it by.
const TLS_PORT: u16 = 2378;

/// How long a user's token lives there when nobody uses it.
const TOKEN_LIVES: Duration = Duration::from_secs(1);

/// An etcd whose keys are the registry: by TLS, for clients with a certificate and a user's password.
struct Guarded {
    etcd: Member,
    ca: Authority,
    client: Papers,
    /// `https://...`
    url: String,
}

impl Guarded {
    /// Sizes can be set until it is guarded.
    async fn place(ctx: &TestContext, sizes: &[(&str, &str)]) -> Guarded {
        let address = Address::claim();
        let ca = Authority::new(ctx.dir(), "ca");
        let server = ca.sign(&[&address.ip().to_string()]);
        let url = format!("https://{}:{TLS_PORT}", address.ip());
        let mut flags = Member::url_flags("guarded", &address);
        flags.retain(|flag| !flag.contains("client-urls"));
        flags.extend([
            format!("--initial-cluster=guarded={}", address.peer_url()),
            format!("--listen-client-urls={},{url}", address.client_url()),
            format!("--advertise-client-urls={url}"),
            format!("--cert-file={}", server.certificate.display()),
            format!("--key-file={}", server.key.display()),
            format!("--trusted-ca-file={}", ca.file.display()),
            "--client-cert-auth".to_owned(),
            format!("--auth-token-ttl={}", TOKEN_LIVES.as_secs()),
        ]);
        let mut etcd = Member::new(&ctx.cluster_dir(), &tools::etcd(), "guarded", &address, flags);
        etcd.start();
        etcd.ready().await;
        for (token, size) in sizes {
            set_size(&etcd, token, size).await;
        }
        let client = ca.sign(&["a-member"]);
        Guarded { etcd, ca, client, url }
    }

    /// From now on only users are let in: `members` with the password `secret`, to the keys of `token` alone.
    async fn let_in_users_only(&self, ctx: &TestContext, token: &str) {
        for line in [
            "user add root:root",
            "user grant-role root root",
            "role add members",
            &format!("role grant-permission members --prefix=true readwrite /_etcd/registry/{token}/"),
            "user add members:secret",
            "user grant-role members members",
            "auth enable",
        ] {
            let mut arguments = vec![format!("--endpoints={}", self.etcd.client_url)];
            arguments.extend(line.split(' ').map(str::to_owned));
            let launch = Launch {
                program: tools::tool("etcdctl"),
                arguments,
                environment: Vec::new(),
                dir: ctx.dir().to_owned(),
                log: ctx.log_file("etcdctl"),
            };
            let (code, said) = run(&launch, WAIT_TIMEOUT).await;
            assert_eq!(code, Some(0), "{line}: {said}");
        }
    }

    /// The flags of whoever is let in.
    fn flags(&self) -> Vec<String> {
        vec![
            format!("--discovery-endpoints={}", self.url),
            format!("--discovery-cacert={}", self.ca.file.display()),
            format!("--discovery-cert={}", self.client.certificate.display()),
            format!("--discovery-key={}", self.client.key.display()),
            "--discovery-user=members".to_owned(),
            "--discovery-password=secret".to_owned(),
        ]
    }
}

/// So many members that know `flags` alone.
fn strangers(ctx: &TestContext, server: &Server, count: usize, flags: &[String]) -> Vec<Member> {
    let cluster_dir = ctx.cluster_dir();
    let stranger = |at: usize| {
        let (name, address) = (format!("infra{at}"), Address::claim());
        let flags = Member::url_flags(&name, &address).into_iter().chain(flags.iter().cloned()).collect();
        Member::new(&cluster_dir, server, &name, &address, flags)
    };
    (0..count).map(stranger).collect()
}

#[test]
fn an_etcd_that_asks_for_certificates_and_a_user_lets_in_real_etcd_and_ours() {
    kvorum_test(Duration::from_secs(90), async |ctx| {
        let guarded = Guarded::place(ctx, &[("token/theirs", "2"), ("token/ours", "2")]).await;
        guarded.let_in_users_only(ctx, "token").await;
        let flags = |token: &str| {
            let mut flags = guarded.flags();
            flags.push(format!("--discovery-token=token/{token}"));
            flags
        };
        found(&mut strangers(ctx, &tools::etcd(), 2, &flags("theirs"))).await;

        let mut members = strangers(ctx, &ctx.server, 2, &flags("ours"));
        members[0].start();
        says(&members[0], "starting", "1 of 2 members are registered").await;
        // Its user's token is forgotten meanwhile, and it asks for another.
        tokio::time::sleep(3 * TOKEN_LIVES).await;
        members[1].start();
        for member in &mut members {
            member.ready().await;
        }
    });
}

#[test]
fn an_etcd_with_a_certificate_of_its_own_making_is_taken_by_who_takes_any() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let address = Address::claim();
        let url = format!("https://{}:{TLS_PORT}", address.ip());
        let mut flags = Member::url_flags("registry", &address);
        flags.retain(|flag| !flag.contains("client-urls"));
        flags.extend([
            format!("--initial-cluster=registry={}", address.peer_url()),
            format!("--listen-client-urls={},{url}", address.client_url()),
            format!("--advertise-client-urls={url}"),
            "--auto-tls".to_owned(),
        ]);
        let mut etcd = Member::new(&ctx.cluster_dir(), &tools::etcd(), "registry", &address, flags);
        etcd.start();
        etcd.ready().await;
        set_size(&etcd, "token", "1").await;
        let flags = [
            format!("--discovery-endpoints={}", url.trim_start_matches("https://")),
            "--discovery-token=token".to_owned(),
            "--discovery-insecure-skip-tls-verify".to_owned(),
        ];
        found(&mut strangers(ctx, &ctx.server, 1, &flags)).await;
    });
}

#[test]
fn whoever_is_not_let_in_or_trusts_nobody_there_says_why() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let guarded = Guarded::place(ctx, &[("token", "1"), ("others", "1")]).await;
        guarded.let_in_users_only(ctx, "token").await;
        let stranger = Authority::new(ctx.dir(), "stranger");
        let speaks_plain = guarded.etcd.client_url.replace("http:", "https:");
        let behind = guarded.etcd.client_url.trim_start_matches("http://").to_owned();
        let ca_itself = speak_tls_for(behind, &guarded.ca.papers()).await;
        let cases: &[(&[&str], &[String], &str)] = &[
            // Final at once.
            (
                &["password"],
                &["--discovery-password=wrong".to_owned()],
                "(etcdserver: authentication failed, ",
            ),
            (&["user", "password"], &[], "(etcdserver: permission denied)"),
            (&["token"], &["--discovery-token=others".to_owned()], "(etcdserver: permission denied)"),
            (&["cacert"], &["--discovery-cacert=nowhere.pem".to_owned()], "nowhere.pem cannot be read"),
            (
                &["key"],
                &[format!("--discovery-key={}", guarded.client.certificate.display())],
                "contains no PEM private key",
            ),
            // Somebody may mend the service.
            (
                &["cacert"],
                &[format!("--discovery-cacert={}", stranger.file.display())],
                "the server's certificate is not signed by a trusted CA",
            ),
            (
                &["endpoints"],
                &[format!("--discovery-endpoints=https://{ca_itself}")],
                "certificate not valid for name",
            ),
            (&["cert", "key"], &[], "the server requires a client certificate"),
            (
                &["endpoints"],
                &[format!("--discovery-endpoints={speaks_plain}")],
                "the server closed the connection during the TLS handshake",
            ),
        ];
        for (without, with, words) in cases {
            let mut flags = guarded.flags();
            flags.extend(["--discovery-token=token".to_owned(), "--kvorum-discovery-timeout=2s".to_owned()]);
            let is_left_out =
                |flag: &String| without.iter().any(|name| flag.starts_with(&format!("--discovery-{name}=")));
            flags.retain(|flag| !is_left_out(flag));
            flags.extend(with.iter().cloned());
            let mut member = strangers(ctx, &ctx.server, 1, &flags).remove(0);
            gives_up(&mut member, words).await;
            let last = member.log_text().lines().last().unwrap_or_default().to_owned();
            ctx.note(&last);
        }
    });
}

/// Speaks TLS for `service` on a port of its own, which is returned.
async fn speak_tls_for(service: String, papers: &Papers) -> String {
    let chain =
        CertificateDer::pem_file_iter(&papers.certificate).expect("a file").map(|one| one.expect("PEM"));
    let key = PrivateKeyDer::from_pem_file(&papers.key).expect("a key");
    let builder = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let config = builder
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain.collect(), key);
    let acceptor = TlsAcceptor::from(Arc::new(config.expect("they fit")));
    serve(move |stream| {
        let (acceptor, service) = (acceptor.clone(), service.clone());
        async move {
            let mut client = acceptor.accept(stream).await?;
            let mut service = TcpStream::connect(service).await?;
            copy_bidirectional(&mut client, &mut service).await.map(drop)
        }
    })
    .await
}

/// An HTTP proxy that leads from `host`, which nobody else knows, to `service`; its place is returned.
async fn lead(host: &'static str, service: String) -> String {
    serve(move |stream| {
        let service = service.clone();
        async move {
            let (mut client, mut line) = (BufReader::new(stream), String::new());
            client.read_line(&mut line).await?;
            let is_known = line == format!("CONNECT {host} HTTP/1.1\r\n");
            while client.read_line(&mut line).await? > 2 {}
            if !is_known {
                return client.write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n").await;
            }
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            let mut service = TcpStream::connect(service).await?;
            copy_bidirectional(&mut client, &mut service).await.map(drop)
        }
    })
    .await
}

/// Has each connection to a port of its own looked after, for as long as the story lasts.
async fn serve<W>(look_after: impl Fn(TcpStream) -> W + Send + 'static) -> String
where
    W: Future<Output = std::io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let at = listener.local_addr().expect("it is bound").to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(look_after(stream));
        }
    });
    at
}

/// Whom the programs take for the system's CAs, wherever this machine has its own.
fn trusting(ca: &std::path::Path) -> [(String, String); 2] {
    let set = |name: &str, value: String| (name.to_owned(), value);
    [set("SSL_CERT_FILE", ca.display().to_string()), set("SSL_CERT_DIR", String::new())]
}

#[test]
fn a_v2_service_is_reached_by_tls_straight_and_through_a_proxy() {
    kvorum_test(Duration::from_secs(90), async |ctx| {
        let mut service = Service::place(ctx);
        service.start().await;
        let ca = Authority::new(ctx.dir(), "ca");
        let at = speak_tls_for(service.authority(), &ca.sign(&["127.0.0.1", "discovery.test"])).await;
        let proxy = lead("discovery.test:443", at.clone()).await;
        for (place, proxy) in [(at.as_str(), None), ("discovery.test", Some(proxy.as_str()))] {
            let token = service.new_token(2).await.rsplit('/').next().expect("a URL").to_owned();
            let mut flags = vec![format!("--discovery=https://{place}/{token}")];
            flags.extend(proxy.map(|proxy| format!("--discovery-proxy=http://{proxy}")));
            let mut members = strangers(ctx, &ctx.server, 2, &flags);
            members.iter_mut().for_each(|member| member.environment.extend(trusting(&ca.file)));
            found(&mut members).await;
        }

        // Final, or bounded where somebody may mend the service.
        let nowhere = ctx.dir().join("nowhere.pem");
        let stranger = Authority::new(ctx.dir(), "stranger").file;
        let lost = Some(format!("--discovery-proxy=http://{proxy}"));
        for (trusted, proxy, words) in [
            (&nowhere, None, "set SSL_CERT_FILE to a PEM file that contains the server's CA"),
            (&stranger, None, "the server's certificate is not signed by a trusted CA"),
            (&ca.file, lost, "refused to connect to 127.0.0.1"),
        ] {
            let url = format!("--discovery=https://{at}/token");
            let flags: Vec<_> =
                [url, "--kvorum-discovery-timeout=2s".to_owned()].into_iter().chain(proxy).collect();
            let mut member = strangers(ctx, &ctx.server, 1, &flags).remove(0);
            member.environment.extend(trusting(trusted));
            gives_up(&mut member, words).await;
            ctx.note(member.log_text().lines().last().unwrap_or_default());
        }
    });
}

#[test]
fn the_operator_looks_at_a_token_by_tls_and_so_do_its_members() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let mut service = Service::place(ctx);
        service.start().await;
        let ca = Authority::new(ctx.dir(), "ca");
        let at = speak_tls_for(service.authority(), &ca.sign(&["127.0.0.1"])).await;
        for (name, size) in [("wrong", 5), ("db", 1)] {
            let token = service.new_token(size).await.rsplit('/').next().expect("a URL").to_owned();
            let mut local = LocalCluster::named(ctx, name);
            local.launch.environment.extend(trusting(&ca.file));
            local.write(&format!(
                "{{replicas: 1, bootstrap: {{discovery: {{url: \"https://{at}/{token}\"}}}}}}"
            ));
            local.start();
            match size {
                1 => drop(local.ready().await),
                _ => {
                    let words = "is for 5 members, spec.replicas is 1";
                    tells(&local, ConditionReason::DiscoverySizeWrong, words).await;
                }
            }
            local.stop().await;
        }
    });
}
