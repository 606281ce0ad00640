//! Runs the commands of the walk-through, the backup tutorial and the pages for members on hosts.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use kvorum_testkit::address::{PortBlock, Subnet};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::local::pid_of;
use kvorum_testkit::page;
use kvorum_testkit::process::{is_alive, kill, read_log};
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::until;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::srv::Dns;

/// What the addresses of the page begin with.
const ADDRESSES: &str = "127.0.1.";

const LIMIT: Duration = Duration::from_secs(180);

/// A chapter that `tests/kube` runs.
const ON_KUBERNETES: &str = "On Kubernetes";

#[test]
fn every_command_of_the_walk_through_does_what_the_page_says() {
    kvorum_test(LIMIT, async |ctx| {
        let mut blocks =
            page::blocks(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/packaging/docs/walk-through.md"));
        blocks.retain(|block| block.chapter != ON_KUBERNETES);
        let net = Subnet::claim();
        for block in &mut blocks {
            block.text = block.text.replace(ADDRESSES, &net.prefix());
        }
        let dns = Dns::of("mycluster.com.").await;
        for zone in blocks.iter().filter(|block| block.language == "zone") {
            dns.load(&zone.text).await;
        }
        let mut shell = Shell::start(ctx, &page::script(&blocks), &format!("name_servers={}", dns.at));
        let ended = shell.end().await;
        let wrote = read_log(&shell.output);
        let place = wrote.lines().rfind(|line| line.starts_with("@@")).unwrap_or("the first block");
        assert!(ended.is_ok(), "{place}: {ended:?}");
        page::compare(&blocks, &wrote)
            .unwrap_or_else(|wrong| panic!("tests/packaging/docs/walk-through.md: {wrong}"));
    });
}

const MEMBERS: &str = "docs/hosts/members.md";

/// The chapter of that page that starts with a failed member.
const REPLACEMENT: &str = "Replace a failed member";

/// The prefix of the hosts' addresses in the runbooks.
const HOSTS: &str = "10.0.0.";

/// Lets all hosts share one shell: servers run in the background, and `ssh` runs its command locally. A refused command
/// is repeated, as the runbooks advise. `start_cluster N...` starts the members that a page assumes, and fills `pid`.
const ONE_SHELL: &str = r#"
kvorum() { env kvorum "$@" & }
kvorumctl() { for _ in {1..120}; do env kvorumctl "$@" && return; sleep 0.5; done; return 1; }
ssh() { "${@:2}"; }
start_cluster() {
  local n peers endpoints
  for n; do peers+=,m$n=http://10.0.0.$n:2380 endpoints+=,10.0.0.$n:2379; done
  for n; do
    kvorum --name=m$n --listen-peer-urls=http://10.0.0.$n:2380 --initial-advertise-peer-urls=http://10.0.0.$n:2380 \
      --listen-client-urls=http://10.0.0.$n:2379 --advertise-client-urls=http://10.0.0.$n:2379 \
      --initial-cluster=${peers#,}
    pid[n]=$!
  done
  kvorumctl --endpoints=${endpoints#,} endpoint health
}
"#;

/// Leaves `m1` and `m2` as the stopped survivors of five members. Only `m1` has the last write.
const LOSE_THREE_OF_FIVE: &str = r"
start_cluster 1 2 3 4 5
lost=$(kvorumctl --endpoints=10.0.0.1:2379 member list | grep '//10.0.0.[345]:2380' | cut -d, -f1 | paste -sd,)
kill ${pid[2]}; wait ${pid[2]}
kvorumctl --endpoints=10.0.0.1:2379 put /app/color blue
kill -9 ${pid[3]} ${pid[4]} ${pid[5]}; kill ${pid[1]}; wait
rm -r m[345].etcd
";

#[test]
fn the_backup_tutorial_restores_the_last_write() {
    kvorum_test(LIMIT, async |ctx| {
        follow(ctx, "docs/start/backup-tutorial.md", |_| true, ADDRESSES, "").await;
    });
}

#[test]
fn the_runbook_for_hosts_adds_and_removes_a_member() {
    kvorum_test(LIMIT, async |ctx| {
        follow_on_hosts(ctx, MEMBERS, |chapter| chapter != REPLACEMENT, "start_cluster 1 2 3").await;
    });
}

#[test]
fn the_runbook_for_hosts_replaces_a_failed_member() {
    kvorum_test(LIMIT, async |ctx| {
        let setup = "start_cluster 1 2 3; kill -9 ${pid[3]}; wait ${pid[3]}";
        follow_on_hosts(ctx, MEMBERS, |chapter| chapter == REPLACEMENT, setup).await;
    });
}

#[test]
fn the_guide_for_hosts_sets_up_tls_and_users() {
    kvorum_test(LIMIT, async |ctx| {
        follow_on_hosts(ctx, "docs/hosts/tls-and-users.md", |_| true, "").await;
    });
}

#[test]
fn the_runbook_for_hosts_recovers_from_two_survivors() {
    kvorum_test(LIMIT, async |ctx| {
        let is_procedure = |chapter: &str| chapter == "Recover without the operator";
        follow_on_hosts(ctx, "docs/fix/quorum-on-hosts.md", is_procedure, LOSE_THREE_OF_FIVE).await;
    });
}

async fn follow_on_hosts(ctx: &TestContext, path: &str, is_selected: fn(&str) -> bool, setup: &str) {
    follow(ctx, path, is_selected, HOSTS, &format!("{ONE_SHELL}{setup}")).await;
}

/// Runs `setup` and then the page's selected chapters, with a loopback network in place of the prefix `addresses`.
async fn follow(ctx: &TestContext, path: &str, is_selected: fn(&str) -> bool, addresses: &str, setup: &str) {
    let mut blocks = page::blocks(&Path::new(env!("CARGO_MANIFEST_DIR")).join(path));
    blocks.retain(|block| is_selected(&block.chapter));
    assert!(!blocks.is_empty(), "{path} has no commands in the selected chapters");
    for block in blocks.iter_mut().filter(|block| block.language == "text") {
        block.text = block.text.lines().map(mask_numbers).collect::<Vec<_>>().join("\n");
    }
    let net = Subnet::claim();
    let script = page::script(&blocks).replace(addresses, &net.prefix());
    let mut shell = Shell::start(ctx, &script, &setup.replace(addresses, &net.prefix()));
    let ended = shell.end().await;
    let output = read_log(&shell.output);
    assert!(ended.is_ok(), "{path}: {ended:?}\n{output}");
    page::compare(&blocks, &output).unwrap_or_else(|wrong| panic!("{path}: {wrong}"));
}

/// Replaces each word that has several digits with a wildcard, because IDs, times and sizes vary between runs.
fn mask_numbers(line: &str) -> String {
    let varies = |word: &str| word.chars().filter(char::is_ascii_digit).count() > 1;
    line.split(' ').map(|word| if varies(word) { "..." } else { word }).collect::<Vec<_>>().join(" ")
}

/// A shell in a folder of its own, with our programs under all their names.
struct Shell {
    child: Child,
    folder: PathBuf,
    output: PathBuf,
    _ports: PortBlock,
}

impl Shell {
    fn start(ctx: &TestContext, script: &str, setup: &str) -> Shell {
        let folder = ctx.cluster_dir().path;
        let programs = folder.join("programs");
        fs::create_dir(&programs).expect("a folder");
        let ours = [
            ("kvorum", program("kvorum")),
            ("etcd", program("kvorum")),
            ("kvorumctl", program("kvorumctl")),
            ("etcdctl", program("kvorumctl")),
            ("kvorum-operator", program("kvorum-operator")),
        ];
        for (name, program) in ours {
            symlink(program, programs.join(name)).expect("a link");
        }
        let path = std::env::var("PATH").expect("PATH is set");
        let (output, errors) = (folder.join("output"), ctx.log_file("shell"));
        let mut command = Command::new("bash");
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCD") {
                command.env_remove(name);
            }
        }
        let ports = PortBlock::claim();
        let child = command
            .envs([ports.variable()])
            .args(["-c", &format!("{setup}\n{script}")])
            .env("PATH", format!("{}:{path}", programs.display()))
            // The page waits for the servers; five seconds may be too few where the machine stalls.
            .env("ETCDCTL_COMMAND_TIMEOUT", "60s")
            .current_dir(&folder)
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(File::create(&output).expect("a file"))
            .stderr(File::create(errors).expect("a file"))
            .spawn()
            .expect("bash starts");
        Shell { child, folder, output, _ports: ports }
    }

    /// Until the script is over; an error when it failed.
    async fn end(&mut self) -> Result<(), String> {
        let status = until("the script to end", 5 * LIMIT, async || {
            self.child.try_wait().expect("a child can be waited for").ok_or_else(|| read_log(&self.output))
        })
        .await;
        if status.success() { Ok(()) } else { Err(status.to_string()) }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // Whatever the script began and did not end.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
        let members = fs::read_dir(self.folder.join(".kvorum/db/members")).into_iter().flatten().flatten();
        for member in members.filter(|member| member.path().join("process.json").exists()) {
            let pid = pid_of(&member.path());
            if is_alive(pid) {
                kill(pid);
            }
        }
    }
}
