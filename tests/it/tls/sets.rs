//! The certificate sets of `sets.sh`, in the server and in kvorumctl. etcdctl shows that etcd accepts the same files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use kvorum_testkit::address::Address;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::text;
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::{Server, etcd, server, tool};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tokio::process::Command;

use super::wait_for_log;

const LIMIT: std::time::Duration = std::time::Duration::from_secs(240);

/// Returns the directories of the group's sets.
async fn generate(ctx: &TestContext, group: &str, address: &Address) -> Vec<PathBuf> {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/tls/sets.sh"));
    script.args([group, &address.ip().to_string()]).current_dir(ctx.dir()).kill_on_drop(true);
    let output = script.output().await.unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    let sets: Vec<_> = fs::read_dir(ctx.dir().join("sets")).unwrap().map(|set| set.unwrap().path()).collect();
    assert!(sets.len() >= 9, "{sets:?}");
    sets
}

/// Starts a member that presents the leaf of `set`, and requires client certificates if it has a `ca`.
fn start(ctx: &TestContext, server: &Server, address: &Address, set: &Path, ca: Option<&Path>) -> Member {
    let (name, ip) = (set.file_name().unwrap().to_str().unwrap(), address.ip());
    let mut flags = Member::url_flags(name, address);
    flags.extend([
        format!("--listen-client-urls=https://{ip}:2379"),
        format!("--advertise-client-urls=https://{ip}:2379"),
        format!("--cert-file={}/leaf.pem", set.display()),
        format!("--key-file={}/leaf.key", set.display()),
    ]);
    flags.extend(ca.map(|ca| format!("--trusted-ca-file={}", ca.display())));
    let mut member = Member::new(&ctx.cluster_dir(), server, name, address, flags);
    member.start();
    member
}

/// Returns a command that writes a key, and presents the client certificate of `set`.
fn put(program: impl AsRef<Path>, address: &Address, set: &Path, ca: &Path) -> Command {
    let name = if set.join("client.pem").exists() { "client" } else { "leaf" };
    let mut command = Command::new(program.as_ref());
    command.arg(format!("--endpoints=https://{}:2379", address.ip())).arg("--cacert").arg(ca);
    command.args([format!("--cert={name}.pem"), format!("--key={name}.key")]).args(["put", "key", "value"]);
    command.current_dir(set).kill_on_drop(true);
    command
}

fn assert_plain(text: &str, expected: &str) {
    assert!(text.contains(expected), "expected {expected:?} in {text}");
    assert!(!text.contains("OtherError") && !text.contains("Problem("), "{text}");
}

fn expect_accepted(group: &str) {
    kvorum_test(LIMIT, async |ctx| {
        let address = Address::claim();
        for set in generate(ctx, group, &address).await {
            let ca = set.join("ca.pem");
            let mut member = start(ctx, &server(), &address, &set, Some(&ca));
            until("the member", WAIT_TIMEOUT, async || {
                assert!(member.is_running(), "{}", member.log_text());
                holds(member.log_text().contains("ready to serve client requests"), "not ready")
            })
            .await;
            for program in [tool("etcdctl"), program("kvorumctl").into()] {
                let output =
                    put(&program, &address, &set, &ca).arg("--command-timeout=20s").output().await.unwrap();
                assert!(output.status.success(), "{set:?} with {program:?}: {}", text(&output.stderr));
            }
        }
    });
}

#[test]
fn etcds_key_and_signature_algorithms_are_accepted() {
    expect_accepted("algorithms");
}

#[test]
fn etcds_key_file_forms_are_accepted() {
    expect_accepted("key_forms");
}

#[test]
fn company_ca_extensions_and_v1_chains_are_accepted() {
    expect_accepted("extensions");
}

/// The sets to refuse, each with its message and with a CA file that also has the CA of the valid set.
async fn generate_refused(
    ctx: &TestContext,
    address: &Address,
) -> (PathBuf, Vec<(PathBuf, PathBuf, String)>) {
    let (sets, valid) = (generate(ctx, "refused", address).await, ctx.dir().join("valid"));
    let sets = sets.into_iter().map(|set| {
        let (bundle, error) = (set.join("bundle.pem"), fs::read_to_string(set.join("error")).unwrap());
        fs::write(&bundle, [&valid, &set].map(|set| fs::read(set.join("ca.pem")).unwrap()).concat()).unwrap();
        (set, bundle, error.trim().to_owned())
    });
    (valid.clone(), sets.collect())
}

#[test]
fn an_unusable_file_of_our_own_is_refused_at_startup() {
    kvorum_test(LIMIT, async |ctx| {
        let address = Address::claim();
        let (valid, sets) = generate_refused(ctx, &address).await;
        for (set, bundle, error) in &sets {
            let mut member = start(ctx, &server(), &address, set, Some(bundle));
            assert!(!member.wait_for_exit().await.success());
            assert_plain(&member.log_text(), error);
            let output = put(program("kvorumctl"), &address, set, bundle).output().await.unwrap();
            assert_plain(&text(&output.stderr), "leaf.pem is unusable");
            assert_plain(&text(&output.stderr), error);
        }
        let weak_ca = ctx.dir().join("sets/rsa1024-ca/ca.pem");
        let mut member = start(ctx, &server(), &address, &valid, Some(&weak_ca));
        assert!(!member.wait_for_exit().await.success());
        assert_plain(
            &member.log_text(),
            "ca.pem contains no usable CA: certificate CN=ca has an RSA key of 1024",
        );
    });
}

#[test]
fn a_rejected_client_certificate_is_logged_in_words() {
    kvorum_test(LIMIT, async |ctx| {
        let address = Address::claim();
        let (valid, sets) = generate_refused(ctx, &address).await;
        for (set, bundle, error) in &sets {
            // Each set gets its own member, because the log limits the rate of these lines.
            let own = set.with_extension("member");
            std::os::unix::fs::symlink(&valid, &own).unwrap();
            let member = start(ctx, &server(), &address, &own, Some(bundle));
            wait_for_log(&member, "ready to serve client requests").await;
            let mut client = put(tool("etcdctl"), &address, set, bundle);
            let _client = client.arg("--command-timeout=60s").stderr(Stdio::null()).spawn().unwrap();
            wait_for_log(&member, error).await;
            assert_plain(&member.log_text(), "x509: certificate CN=");
        }
    });
}

#[test]
fn kvorumctl_reports_a_rejected_server_certificate_in_words() {
    kvorum_test(LIMIT, async |ctx| {
        let address = Address::claim();
        let (valid, sets) = generate_refused(ctx, &address).await;
        for (set, bundle, error) in &sets {
            let _etcd = start(ctx, &etcd(), &address, set, None);
            until(error, WAIT_TIMEOUT, async || {
                let output = put(program("kvorumctl"), &address, &valid, bundle)
                    .arg("--command-timeout=500ms")
                    .output()
                    .await;
                let stderr = text(&output.unwrap().stderr);
                assert_plain(&stderr, "Error");
                holds(
                    stderr.contains("the server's certificate was rejected") && stderr.contains(error),
                    &stderr,
                )
            })
            .await;
        }
    });
}
