//! `train`: the load on which an instrumented server records its profile, for profile-guided optimization.
//!
//! The compiler treats a function as hot by its share of all counts. Loops over many keys or bytes collect counts
//! fastest, so they run briefly, and writes that each take their own round of Raft get most of the time.
//!
//! The gain is judged on the other benchmarks. The sizes, rates, numbers of clients and keys here differ from theirs.
//!
//! A member writes its profile when it stops on SIGTERM, to the file that the inherited `LLVM_PROFILE_FILE` names.

mod maintenance;
mod objects;
mod pace;
mod small;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use kvorum_client::{Client, User};
use kvorum_proto::{authpb, etcdserverpb as pb};
use tokio::time::sleep;

use crate::cluster::{COMMON_NAME, Cluster, Spec, as_root, temporary_directory};
use crate::flags::parse_number;
use crate::output::print;
use crate::program;
use crate::traffic::connect;
use crate::wait::within;
use pace::Pace;
use small::Mix;

const PHASE_TIMEOUT: Duration = Duration::from_mins(5);
/// At the default bcrypt cost, a few logins would take a large share of all counts.
const SERVER_FLAGS: [&str; 3] = ["--bcrypt-cost=4", "--log-level=error", "--quota-backend-bytes=17179869184"];
const MEMORY_LIMIT: &str = "--kvorum-memory-limit-bytes=402653184";

#[derive(clap::Args)]
#[command(
    after_help = "Example:\n  LLVM_PROFILE_FILE=profiles/%p.profraw kvorum-bench train --kvorum ./kvorum"
)]
pub(crate) struct Flags {
    /// The instrumented kvorum binary
    #[arg(long, value_name = "PATH", default_value = "kvorum")]
    kvorum: String,
    /// The kvorumctl binary, which backs up and restores
    #[arg(long, value_name = "PATH", default_value = "kvorumctl")]
    kvorumctl: String,
    /// Multiplies the duration of each load
    #[arg(long, default_value = "1", allow_hyphen_values = true)]
    scale: String,
    /// Keep the logs and data of a cluster that fails
    #[arg(long, env = "KVORUM_TEST_KEEP", value_parser = clap::builder::FalseyValueParser::new())]
    keep: bool,
}

struct Training<'a> {
    flags: &'a Flags,
    scale: f64,
}

pub(crate) async fn run(flags: &Flags) -> Result<()> {
    let scale = parse_number("--scale", &flags.scale, 0.01..=10.0)?;
    program::server_version("--kvorum", &flags.kvorum)?;
    program::output("--kvorumctl", &flags.kvorumctl, "version")?;
    let training = Training { flags, scale };

    let cluster = Cluster::start(training.spec(3, &[])).await?;
    let outcome = training.three_members(&cluster).await;
    training.finish(cluster, outcome).await?;

    let cluster = Cluster::start(Spec { is_secure: true, ..training.spec(3, &[MEMORY_LIMIT]) }).await?;
    let outcome = training.secure_members(&cluster).await;
    training.finish(cluster, outcome).await?;

    let cluster = Cluster::start(training.spec(1, &[])).await?;
    let outcome = training.one_member(&cluster).await;
    training.finish(cluster, outcome).await?;

    let mut cluster = Cluster::start(training.spec(1, &maintenance::SHORT_LOG)).await?;
    let outcome = training.changing_members(&mut cluster).await;
    training.finish(cluster, outcome).await
}

impl Training<'_> {
    async fn three_members(&self, cluster: &Cluster) -> Result<()> {
        let leader = cluster.leadership().await?.leader;
        let at_leader = [cluster.members[leader].connect().await?];
        let at_follower = [cluster.members[(leader + 1) % 3].connect().await?];
        let few = connect(&cluster.members, 3).await?;
        let many = connect(&cluster.members, 18).await?;
        phase("one writer at the leader", small::run(&at_leader, Mix::Writes, self.busy(1, 6.0))).await?;
        phase("one writer at a follower", small::run(&at_follower, Mix::Writes, self.busy(1, 6.0))).await?;
        phase("a few clients", small::run(&few, Mix::Both, self.busy(5, 5.0))).await?;
        phase("many writers", small::run(&many, Mix::Writes, self.busy(60, 3.0))).await?;
        phase("many readers", small::run(&many, Mix::Reads, self.busy(140, 3.0))).await?;
        phase("hundreds of clients", small::run(&many, Mix::Both, self.busy(450, 3.0))).await?;
        phase("a trickle of puts", small::put_documents(&many, self.paced(70.0, 4.0))).await?;
        phase("paced puts", small::put_documents(&many, self.paced(420.0, 9.0))).await?;
        phase("paced objects", objects::run(&few, "paced", self.paced(330.0, 14.0))).await?;
        phase("objects at full speed", objects::run(&few, "busy", self.busy(9, 3.0))).await?;
        phase("incompressible values", small::put_noise(&few, self.busy(3, 2.0))).await?;
        phase("the JSON gateway", small::call_gateway(&cluster.members[0], self.seconds(1.5))).await?;
        phase("keep-alives", small::renew_leases(&few, self.seconds(1.5))).await?;
        phase("leases", small::use_leases(&few, self.busy(7, 2.0))).await
    }

    async fn secure_members(&self, cluster: &Cluster) -> Result<()> {
        let user = cluster.user.as_ref().context("the cluster has no user")?;
        add_certificate_user(&cluster.client, user).await?;
        let certified = connect(&cluster.members, 3).await?;
        let mut tokens = Vec::new();
        for client in connect(&cluster.members, 12).await? {
            let client = client.as_user(user.clone());
            client.authenticate().await?;
            tokens.push(client);
        }
        phase("TLS, a few tokens", small::run(&tokens, Mix::Both, self.busy(3, 4.0))).await?;
        phase("TLS, many tokens", small::run(&tokens, Mix::Both, self.busy(70, 3.0))).await?;
        phase("TLS, certificates", small::run(&certified, Mix::Both, self.busy(6, 3.0))).await?;
        phase("TLS, paced objects", objects::run(&certified, "paced", self.paced(270.0, 9.0))).await?;
        phase("TLS, a trickle of puts", small::put_documents(&tokens, self.paced(120.0, 3.0))).await?;
        let idle = async {
            sleep(self.seconds(3.0)).await;
            anyhow::Ok(())
        };
        phase("idle under a memory limit", idle).await
    }

    async fn one_member(&self, cluster: &Cluster) -> Result<()> {
        let clients = connect(&cluster.members, 6).await?;
        let kvorumctl = &self.flags.kvorumctl;
        phase("one member, two clients", small::run(&clients, Mix::Both, self.busy(2, 3.0))).await?;
        phase("one member, many clients", small::run(&clients, Mix::Both, self.busy(45, 1.5))).await?;
        phase("one member, objects", objects::run(&clients[..2], "busy", self.busy(11, 3.0))).await?;
        phase("one member, incompressible values", small::put_noise(&clients, self.busy(6, 0.5))).await?;

        let directory = temporary_directory()?;
        let source = &cluster.members[0];
        phase("a backup and a snapshot", maintenance::save(kvorumctl, source, directory.path())).await?;
        let target = Cluster::start(self.spec(1, &["--kvorum-standby"])).await?;
        let restore = maintenance::restore(kvorumctl, source, &target.members[0], directory.path());
        let outcome = phase("a restore", restore).await;
        self.finish(target, outcome).await
    }

    /// Starts with one member.
    async fn changing_members(&self, cluster: &mut Cluster) -> Result<()> {
        let clients = connect(&cluster.members, 1).await?;
        phase("a short log", objects::run(&clients, "first", self.busy(4, 1.0))).await?;
        phase("two members catch up from snapshots", maintenance::grow(cluster)).await?;
        phase("a restart and a failover", maintenance::fail_over(cluster)).await?;
        let clients = connect(&cluster.members, 3).await?;
        phase("writes under the new leader", small::run(&clients, Mix::Writes, self.busy(2, 2.0))).await
    }

    /// Stops the members so that they write their profiles, unless a phase has failed.
    async fn finish(&self, mut cluster: Cluster, mut outcome: Result<()>) -> Result<()> {
        if outcome.is_ok() {
            outcome = cluster.stop().await;
        }
        cluster.finish(outcome, self.flags.keep)
    }

    fn spec(&self, members: usize, flags: &[&str]) -> Spec {
        let flags = SERVER_FLAGS.iter().chain(flags).map(|flag| (*flag).to_owned()).collect();
        Spec { binary: self.flags.kvorum.clone(), members, flags, ..Spec::default() }
    }

    fn busy(&self, in_flight: usize, seconds: f64) -> Pace {
        Pace::Busy { in_flight, duration: self.seconds(seconds) }
    }

    fn paced(&self, per_second: f64, seconds: f64) -> Pace {
        Pace::Scheduled { per_second, duration: self.seconds(seconds) }
    }

    fn seconds(&self, seconds: f64) -> Duration {
        Duration::from_secs_f64(seconds * self.scale)
    }
}

/// Runs one phase, and prints its line.
async fn phase(title: &str, work: impl Future<Output = Result<()>>) -> Result<()> {
    let started = Instant::now();
    within(PHASE_TIMEOUT, Box::pin(work)).await.with_context(|| format!("training phase {title:?}"))?;
    print(&format!("{title}: {:.1} s\n", started.elapsed().as_secs_f64()))
}

/// Gives the role root to clients that present only the certificate, as is usual for kube-apiserver.
async fn add_certificate_user(client: &Client, user: &User) -> Result<()> {
    let root = client.clone().as_user(as_root(user));
    let options = Some(authpb::UserAddOptions { no_password: true });
    root.call(&pb::AuthUserAddRequest { name: COMMON_NAME.into(), options, ..Default::default() }).await?;
    root.call(&pb::AuthUserGrantRoleRequest { user: COMMON_NAME.into(), role: "root".into() }).await?;
    // A linearizable read shows that a member has applied the change.
    for member in root.each() {
        member.value("/".to_owned()).await?;
    }
    Ok(())
}
