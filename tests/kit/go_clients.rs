//! Long-lived clients that know all endpoints. Each is an `etcdctl` process, and so uses etcd's Go client.

use std::path::PathBuf;

use crate::cluster::Cluster;
use crate::context::TestContext;
use crate::member::Member;
use crate::process::{self, Launch, Process, read_log};
use crate::tools::tool;
use crate::wait::{WAIT_TIMEOUT, holds, until};

const KEY: &str = "go-clients";

/// Watchers and a lease holder.
pub struct GoClients<'a> {
    ctx: &'a TestContext,
    endpoints: String,
    watchers: Vec<(Process, PathBuf)>,
    lease: String,
    holder: Option<Process>,
    puts: u64,
}

impl<'a> GoClients<'a> {
    /// Starts watchers until one has chosen `member`.
    pub async fn start(ctx: &'a TestContext, cluster: &Cluster, member: &Member) -> Self {
        let endpoints =
            cluster.members.iter().map(|member| &*member.client_url).collect::<Vec<_>>().join(",");
        let mut clients =
            Self { ctx, endpoints, watchers: Vec::new(), lease: String::new(), holder: None, puts: 0 };
        clients.lease =
            clients.run(&["lease", "grant", "15"]).await.split(' ').nth(1).expect("a lease ID").to_owned();
        clients.holder = Some(Process::start(&clients.launch(&["lease", "keep-alive", &clients.lease])));
        loop {
            let launch = clients.launch(&["watch", "--rev=1", KEY]);
            clients.watchers.push((Process::start(&launch), launch.log));
            clients.assert_served(1).await;
            let metrics = member.client().http_get("/metrics").await.expect("the member runs");
            if !metrics.text().contains("etcd_debugging_mvcc_watcher_total 0") {
                return clients;
            }
        }
    }

    /// Asserts that `puts` new clients each put a key with the lease at the first attempt, and that all watchers see it.
    pub async fn assert_served(&mut self, puts: u64) {
        self.puts += 1;
        let value = format!("<{}>", self.puts);
        for _ in 0..puts {
            self.run(&["put", "--lease", &self.lease, KEY, &value]).await;
        }
        for (_, log) in &self.watchers {
            until("the watch event", WAIT_TIMEOUT, async || holds(read_log(log).contains(&value), log)).await;
        }
        assert_eq!(
            self.holder.as_mut().and_then(Process::exit_status),
            None,
            "the lease holder has given up"
        );
    }

    fn launch(&self, words: &[&str]) -> Launch {
        let arguments = ["--endpoints", &self.endpoints, "--dial-timeout=20s", "--command-timeout=20s"];
        let arguments = arguments.iter().chain(words).map(ToString::to_string).collect();
        Launch {
            program: tool("etcdctl"),
            arguments,
            environment: Vec::new(),
            dir: self.ctx.dir().to_owned(),
            log: self.ctx.log_file("etcdctl"),
        }
    }

    async fn run(&self, words: &[&str]) -> String {
        let (code, output) = process::run(&self.launch(words), WAIT_TIMEOUT).await;
        assert_eq!(code, Some(0), "{words:?}: {output}");
        output
    }
}
