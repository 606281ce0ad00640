//! Runs the commands of docs/operate/tenants.md on one kube-apiserver's keys, while another keeps writing.

use std::fs;

use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::local::{LocalCluster, STEADY};

use super::*;
use crate::connection_secrets::{ADMIN, DATASTORE, Tenant, add_tenant, admin, secret, while_writing};

const PAGE: &str = include_str!("../../../docs/operate/tenants.md");

struct Shell<'a> {
    ctx: &'a TestContext,
    variables: Vec<(&'static str, String)>,
}

impl<'a> Shell<'a> {
    fn new(ctx: &'a TestContext, name: &str, local: &LocalCluster) -> Self {
        std::os::unix::fs::symlink(local.dir.join("secrets/datastore"), ctx.dir().join(name)).unwrap();
        let variables = vec![
            (
                "PATH",
                format!(
                    "{}:/usr/bin:/bin",
                    std::path::Path::new(program("kvorumctl")).parent().unwrap().display()
                ),
            ),
            ("HOME", ctx.dir().display().to_string()),
            ("STORE", format!("{}/store", ctx.dir().display())),
            ("BACKUP", "good".to_owned()),
            ("ETCDCTL_ENDPOINTS", secret(local, "datastore")["endpoints"].clone()),
            ("ETCDCTL_CACERT", format!("{name}/ca.crt")),
            ("ETCDCTL_CERT", format!("{name}/tls.crt")),
            ("ETCDCTL_KEY", format!("{name}/tls.key")),
        ];
        Self { ctx, variables }
    }

    fn command(&self, line: &str) -> tokio::process::Command {
        let mut command = tokio::process::Command::new("bash");
        command.args(["-c", &format!("exec {line}")]).env_clear().envs(self.variables.clone());
        command.current_dir(self.ctx.dir()).kill_on_drop(true);
        command
    }

    async fn run(&self, line: &str) -> String {
        let output = self.command(line).output().await.unwrap();
        let printed = text(&output.stdout) + &text(&output.stderr);
        assert!(output.status.success(), "{line}: {printed}");
        printed
    }

    /// Runs the commands under a heading, and returns what they print. For an undo, that is its plan.
    async fn follow(&self, heading: &str) -> String {
        let section = PAGE.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
        let blocks = section.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap());
        let mut printed = String::new();
        let mut servers = Vec::new();
        for line in blocks.flat_map(str::lines).map(str::trim).filter(|line| !line.is_empty()) {
            if line.starts_with("kvorum ") {
                servers.push(self.command(line).spawn().unwrap());
            } else if line.starts_with("kvorumctl undo") {
                let plan = self.run(&format!("{line} --dry-run")).await;
                self.run(&format!("{line} --confirm {}", plan.split([' ', ':']).nth(1).unwrap())).await;
                printed += &plan;
            } else {
                printed += &self.run(line).await;
            }
        }
        printed
    }
}

#[test]
#[ignore = "needs kube-apiserver; run make test-long PART=tenants"]
fn a_provider_creates_restores_exports_moves_and_deletes_a_tenant() {
    kvorum_test(3 * LIMIT, async |ctx| {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let spec =
            format!("{{{STEADY}, tls: {{}}, auth: {{users: [{ADMIN}]}}, connectionSecrets: [{DATASTORE}]}}");
        let mut old = LocalCluster::start_ready(ctx, &spec).await;
        let mut new = LocalCluster::named(ctx, "second");
        new.write(&spec);
        new.start();
        new.ready().await;
        let [old_store, new_store] = [&old, &new].map(|local| secret(local, "datastore"));
        let root = admin(&old_store);
        let mut shell = Shell::new(ctx, "old", &old);
        shell.variables.push(("NEW", new_store["endpoints"].clone()));
        add_tenant(&root, "neighbour").await;
        let mut neighbour = [Tenant::new(ctx, "neighbour")];
        let _neighbour = neighbour[0].start(&old_store).await;

        let life = async {
            shell.follow("Set a quota").await;
            let orders = Tenant::new(ctx, "orders");
            let kubectl = async |line: &str| orders.api.kubectl(line).await.unwrap();
            let process = orders.start(&old_store).await;
            assert_has(&shell.follow("Raise a quota").await, "32.0 MiB");

            kubectl("create configmap precious").await;
            shell.run("kvorumctl backup save --store $STORE --name $BACKUP").await;
            kubectl("delete configmap precious").await;
            shell.follow("Restore one tenant").await;
            kubectl("get configmap precious").await;

            shell.follow("Export a tenant").await;
            let exported =
                String::from_utf8_lossy(&fs::read(ctx.dir().join("orders.db")).unwrap()).into_owned();
            assert!(
                exported.contains("/orders/configmaps/default/precious") && !exported.contains("/neighbour/")
            );

            Shell::new(ctx, "new", &new).follow("Set a quota").await;
            assert_has(&shell.follow("Move a tenant").await, "the revision falls");
            kubectl("create configmap late").await;
            // An Event has a lease.
            let event = ctx.dir().join("event.yaml");
            fs::write(&event, "apiVersion: v1\nkind: Event\nmetadata: {name: moved}\n").unwrap();
            kubectl(&format!("create --validate=false -f {}", event.display())).await;
            drop(process);
            shell.follow("Move a tenant").await;
            let _process = orders.start(&new_store).await;
            kubectl("get configmap precious late").await;
            kubectl("delete configmap late").await;

            assert!(usage(&root, "orders").await.leases > 0);
            assert!(!shell.follow("Delete a tenant").await.contains("Warning"));
            assert_eq!(root.range(&crate::prefix_request("/orders/")).await.unwrap().count, 0);
        };
        while_writing(&mut neighbour, Box::pin(life)).await;
        old.stop().await;
        new.stop().await;
    });
}
