//! The server and `kvorumctl` read files as Windows programs save them, and read pipes.

use std::fs;
use std::process::Command;

use kvorum_client::ServiceRole;
use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;

use crate::story::{LIMIT, Step};
use crate::tool::{Tool, assert_contains};

/// Returns the text as Windows PowerShell saves it with `-Encoding utf8`.
fn as_marked_utf_8(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes()
}

/// Returns the text as Windows PowerShell saves it with `>`.
fn as_utf_16(text: &str) -> Vec<u8> {
    str::from_utf8(&as_marked_utf_8(text)).unwrap().encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_member_and_its_client_use_files_from_windows_and_pipes() {
    kvorum_test(LIMIT, async |ctx| {
        for save in [as_marked_utf_8, as_utf_16] {
            let address = Address::claim();
            let ip = address.ip();
            let directory = ctx.cluster_dir();
            let write = |name: &str, text: &str| {
                let path = directory.path.join(name);
                fs::write(&path, save(text)).unwrap();
                path.display().to_string()
            };
            let server = rcgen::generate_simple_self_signed([ip.to_string()]).unwrap();
            let other = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap();
            let token = "t".repeat(32);
            write("server.crt", &server.cert.pem());
            write("hashes", &ServiceRole::Operator.hash_line(&token));
            let config = format!(
                "listen-client-urls: http://{ip}:2379,https://{ip}:2379\n\
                 advertise-client-urls: http://{ip}:2379\n\
                 listen-peer-urls: http://{ip}:2380\n\
                 initial-advertise-peer-urls: http://{ip}:2380\n\
                 kvorum-service-credentials-file: hashes\n\
                 client-transport-security: {{cert-file: server.crt, key-file: key.pipe}}\n"
            );

            // Only one writer comes, so opening this pipe a second time would block the member.
            let pipe = directory.path.join("key.pipe");
            assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
            let key = save(&server.signing_key.serialize_pem());
            std::thread::spawn(move || fs::write(pipe, key));
            let flags = vec![format!("--config-file={}", write("config.yaml", &config))];
            let mut member = Member::new(&directory, &ctx.server, "default", &address, flags);
            member.start();
            member.ready().await;
            let ctl = Tool::kvorumctl();
            for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
                ctl.output(line, &member.client_url).await;
            }

            let put = Step::line("put greeting hello --command-timeout=60s")
                .arg(&format!("--credential-file={}", write("token", &format!("{token}\n"))));
            let mut piped = put.clone().arg("--cacert=/dev/stdin");
            piped.stdin = [save(&other.cert.pem()), save(&server.cert.pem())].concat();
            for step in [piped, put.env("SSL_CERT_FILE", &write("ca.crt", &server.cert.pem()))] {
                let run = ctl.run(&step, Some(&format!("https://{ip}:2379"))).await;
                assert_eq!(run.out, b"OK\n", "{}", run.err);
            }
        }
    });
}

#[test]
fn standard_input_may_come_from_a_file_that_windows_saved() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        let url = &cluster.members[0].client_url;
        let ctl = Tool::kvorumctl();
        for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
            ctl.output(line, url).await;
        }
        let run = async |line: &str, stdin: Vec<u8>| {
            let mut step = Step::line(line).arg("--command-timeout=60s");
            step.stdin = stdin;
            let run = ctl.run(&step, Some(url)).await;
            assert_eq!(run.code, Some(0), "{line}: {}", run.err);
            String::from_utf8(run.out).unwrap()
        };

        // A value is not decoded.
        run("put a --user root:secret", as_marked_utf_8("one")).await;
        assert_eq!(run("get a --user root:secret", Vec::new()).await, "a\n\u{feff}one\n");

        let script = as_marked_utf_8("version(\"a\") = \"1\"\n\nput a two\n\n\n");
        run("txn --user root", [as_utf_16("secret\n"), script].concat()).await;
        assert_eq!(run("get a --user root:secret", Vec::new()).await, "a\ntwo\n");

        let watch = Step::line("watch -i --user root:secret").stdin("\u{feff}watch a --rev=1\n");
        ctl.run(&watch.until("two"), Some(url)).await;
    });
}

#[test]
fn a_new_password_keeps_a_byte_order_mark_only_under_the_name_etcdctl() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        let url = &cluster.members[0].client_url;
        let ctl = Tool::kvorumctl();
        let directory = ctx.cluster_dir();
        let etcdctl = Tool::ours(&directory.path);
        for (tool, line) in [
            (&ctl, "user add root --interactive=false"),
            (&ctl, "user add prompted"),
            (&etcdctl, "user add marked --interactive=false"),
        ] {
            let run = tool.run(&Step::line(line).stdin("\u{feff}secret\r\nsecret\r\n"), Some(url)).await;
            assert_eq!(run.code, Some(0), "{line}: {}", run.err);
        }
        for line in ["user grant-role root root", "auth enable"] {
            ctl.output(line, url).await;
        }
        let log_in = |user: &str| format!("user get {user} --command-timeout=60s --user {user}:secret");
        for user in ["root", "prompted"] {
            ctl.output(&log_in(user), url).await;
        }
        let refused = ctl.run(&Step::line(&log_in("marked")), Some(url)).await;
        assert_contains(&refused.err, &["invalid user ID or password"]);
    });
}

#[test]
fn a_password_with_a_byte_order_mark_opens_a_user_with_or_without_it() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        let url = &cluster.members[0].client_url;
        let ctl = Tool::kvorumctl();
        for line in [
            "user add root:secret",
            "user add marked:\u{feff}secret",
            "user grant-role root root",
            "user grant-role marked root",
            "auth enable",
        ] {
            ctl.output(line, url).await;
        }
        let get = async |user: &str, password: &str| {
            let step = Step::line("get a --command-timeout=60s --user").arg(user).stdin(password);
            ctl.run(&step, Some(url)).await
        };
        for user in ["root", "marked"] {
            let run = get(user, "\u{feff}secret\r\n").await;
            assert_eq!(run.code, Some(0), "{user}: {}", run.err);
            assert_contains(&get(user, "\u{feff}wrong\r\n").await.err, &["invalid user ID or password"]);
        }
        assert_contains(&get("marked", "secret\n").await.err, &["invalid user ID or password"]);
    });
}

#[test]
fn a_new_password_is_its_whole_line_except_under_the_name_etcdctl() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--bcrypt-cost=4".to_owned()];
        let cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        let url = &cluster.members[0].client_url;
        let ctl = Tool::kvorumctl();
        let directory = ctx.cluster_dir();
        let etcdctl = Tool::ours(&directory.path);
        for line in ["user add root:secret", "user add changed:old", "user add asked:old", "user add old:old"]
        {
            ctl.output(line, url).await;
        }
        let phrase = " red  kettle\tunder bridges \r\n";
        let marked = format!("\u{feff}{phrase}");
        // Each row has a command, its input, and whether it keeps only the first word.
        let cases = [
            (&ctl, "user add added --interactive=false", phrase, false),
            (&ctl, "user add marked --interactive=false", marked.as_str(), false),
            (&ctl, "user passwd changed --interactive=false", phrase, false),
            (&ctl, "user add prompted", phrase, false),
            (&ctl, "user passwd asked", phrase, false),
            (&etcdctl, "user add confirmed", phrase, false),
            (&etcdctl, "user add word --interactive=false", " kettle \r\n", false),
            (&etcdctl, "user add cut --interactive=false", phrase, true),
            (&etcdctl, "user passwd old --interactive=false", phrase, true),
        ];
        for (tool, line, input, is_cut) in cases {
            let step = Step::line(line).arg("--command-timeout=60s").stdin(&input.repeat(2));
            let run = tool.run(&step, Some(url)).await;
            assert_eq!((run.code, run.err.contains("first word")), (Some(0), is_cut), "{line}: {}", run.err);
            assert!(!run.err.contains("kettle"), "{line}: {}", run.err);
        }
        for line in ["user grant-role root root", "auth enable"] {
            ctl.output(line, url).await;
        }
        for (_, line, input, is_cut) in cases {
            let user = line.split(' ').nth(2).unwrap();
            let logs_in = async |password: &str| {
                let step = Step::line(&format!("user get {user} --command-timeout=60s --user {user}"));
                ctl.run(&step.stdin(password), Some(url)).await.code == Some(0)
            };
            assert_eq!((logs_in(input).await, logs_in("red\n").await), (!is_cut, is_cut), "{line}");
        }
    });
}
