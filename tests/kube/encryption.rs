//! An encrypted schedule: the plugin's undo beyond a compaction, a drill, and restores with a wrong and the right key.

use age::pq::Identity;
use age::secrecy::ExposeSecret;
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::backups::{BACKUP, Resource, SCHEDULE, SECURE, wait_for_no_helpers};
use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::object_store::ObjectStore;
use crate::plugin::Plugin;
use crate::restores::block_on;
use crate::scenes::{STEP, text};

const NAME: &str = "vault";
const VALUE: &str = "correct-horse-battery";
const DECRYPTION: &str = "DecryptionVerified";
const READERS: &str = "app.kubernetes.io/component=reader";

struct Fixture {
    db: Cluster,
    schedule: Resource,
    plugin: Plugin,
    store: ObjectStore,
}

pub(crate) fn undo_and_restore(bench: &'static Bench) -> Result<()> {
    let store = block_on(ObjectStore::start())?;
    bench.apply(&store.secret(NAMESPACE).to_string())?;
    let db = Cluster::create(bench, NAME, SECURE)?;
    let recipient = create_key(bench, "right-key")?;
    create_key(bench, "wrong-key")?;
    db.wait_ready(1)?;
    let mut location = store.spec(NAME);
    location["encryption"] = json!({ "type": "Age", "recipients": [recipient] });
    let archive = json!({ "flushIntervalSeconds": 1 });
    let spec = json!({ "clusterName": NAME, "schedule": "@yearly", "store": location, "archive": archive });
    let schedule = Resource::create(bench, SCHEDULE, NAME, spec)?;
    let mut fixture = Fixture { db, schedule, plugin: Plugin::install(bench)?, store };

    fixture.back_up_without_a_private_key()?;
    fixture.undo_beyond_compaction()?;
    fixture.kill_the_plugin()?;
    fixture.refuse_restores()?;
    fixture.drill()?;
    fixture
        .plugin
        .prints("restore vault --in-place --schedule=vault --yes --timeout=4m", "vault is ready")?;
    fixture.plugin.prints("ctl vault -- get /app/a", VALUE)?;

    fixture.schedule.delete()?;
    wait_for_no_helpers(&fixture.db)?;
    bench.kubectl(&["delete", "secret", "s3-credentials", "right-key", "wrong-key", "vault-digest-key"])?;
    fixture.db.delete()
}

/// Stores a new private key in a Secret, and returns the public one.
fn create_key(bench: &Bench, name: &str) -> Result<String> {
    let identity = Identity::generate();
    let data = json!({ "identity": identity.to_string().expose_secret() });
    let secret =
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data });
    bench.apply(&secret.to_string())?;
    Ok(identity.to_public().to_string())
}

impl Fixture {
    fn back_up_without_a_private_key(&self) -> Result<()> {
        self.schedule.wait("Archiving", "Archiving")?;
        let status = self.schedule.wait("Ready", "Scheduled")?;
        let backup = Resource::named(self.db.bench, BACKUP, &text(&status["lastSuccessfulBackup"])).get()?;
        ensure!(backup["status"]["encrypted"] == true, "{backup}");
        self.schedule.wait(DECRYPTION, "NeverDecrypted")?;
        self.plugin.prints("status vault", "No drill has decrypted")?;
        self.plugin.prints("backup vault", "is encrypted")?;
        // The backups and the archiver recognize each other's data only if they share the digest key.
        self.schedule.wait("HistoriesKnown", "NoUnrelatedHistory").map(drop)
    }

    fn undo_beyond_compaction(&self) -> Result<()> {
        let Self { plugin, store, .. } = self;
        for line in [&format!("put /app/a {VALUE}"), "put /app/b 2", "del /app/ --prefix", "put /other later"]
        {
            plugin.run(&format!("ctl vault -- {line}"))?;
        }
        self.wait_archived(5)?;
        plugin.run("ctl vault -- compact 5")?;
        let keys = block_on(store.keys(NAME))?;
        for key in keys.iter().filter(|key| key.ends_with("/manifest.json") || key.ends_with("/chain.json")) {
            let document: Value = serde_json::from_slice(&block_on(store.read(key))?)?;
            ensure!(document["encryption"] == "age", "{key} is not encrypted");
        }

        let undo = "undo vault /app/ --to-revision=3";
        plugin.fails(&format!("{undo} --dry-run"), "cannot decrypt")?;
        plugin
            .fails(&format!("{undo} --dry-run --identity-secret=absent"), "Secret absent does not exist")?;
        let undo = format!("{undo} --identity-secret=right-key");
        plugin.run("ctl vault -- user add tenant:password")?;
        plugin.fails(&format!("{undo} --dry-run -- --user=tenant:password"), "permission denied")?;
        plugin.prints(
            "history vault /app/a --at-revision=3 --print-value-only --identity-secret=right-key",
            VALUE,
        )?;
        plugin.prints("diff vault /app/ --from-revision=3 --identity-secret=right-key", "/app/b")?;
        let plan = plugin.json(&format!("{undo} --dry-run"))?;
        self.db.bench.say(plugin.run(&format!("{undo} --confirm={}", text(&plan["planId"])))?);
        let values = plugin.run("ctl vault -- get / --prefix --print-value-only")?;
        ensure!(values.split_whitespace().eq([VALUE, "2", "later"]), "the values are {values}");
        self.wait_for_no_readers()
    }

    /// The store is down, so the Pod is still at work when the plugin dies.
    fn kill_the_plugin(&mut self) -> Result<()> {
        let bench = self.db.bench;
        self.store.stop();
        let mut plugin =
            self.plugin.spawn("history vault /app/a --at-revision=3 --identity-secret=right-key")?;
        let connected = bench.wait("the plugin is connected", STEP, || {
            Ok(bench.kubectl(&["logs", "--selector", READERS])?.contains("A client has connected"))
        });
        plugin.kill().and_then(|()| plugin.wait())?;
        connected?;
        self.wait_for_no_readers()?;
        block_on(self.store.resume())?;
        self.wait_archived(6)
    }

    fn refuse_restores(&self) -> Result<()> {
        let pods = self.db.uids("pods")?;
        let restore = "restore vault --in-place --schedule=vault --yes";
        self.plugin.fails(restore, "no private key was given")?;
        self.plugin.fails(&format!("{restore} --identity-secret=wrong-key"), "cannot decrypt")?;
        ensure!(self.db.uids("pods")? == pods, "a refused restore stopped a member");
        Ok(())
    }

    fn drill(&self) -> Result<()> {
        let refusal =
            self.schedule.patch("{drill: {}}").err().context("a drill without a key was accepted")?;
        ensure!(refusal.to_string().contains("needs the private key"), "{refusal}");
        self.schedule
            .patch("{drill: {schedule: '@yearly'}, store: {encryption: {identitySecret: right-key}}}")?;
        let status = self.schedule.wait(DECRYPTION, "Decrypted")?;
        ensure!(status["drill"]["lastSuccess"]["keys"] == 3, "{status}");
        let archiver = self.db.bench.api.get("pods", &text(&status["archiver"]["podName"]))?;
        ensure!(!archiver.to_string().contains("right-key"), "the archiver has the private key");
        Ok(())
    }

    fn wait_archived(&self, revision: i64) -> Result<()> {
        let status = self.schedule.wait_until(&format!("revision {revision} is archived"), |schedule| {
            schedule["status"]["recoverableWindow"]["lastRevision"] == revision
        });
        status.map(drop)
    }

    fn wait_for_no_readers(&self) -> Result<()> {
        let bench = self.db.bench;
        bench.wait("no reader Pod is left", STEP, || Ok(bench.api.list("pods", READERS)?.is_empty()))?;
        let status = self.schedule.wait_until("no request is left", |schedule| {
            schedule["status"]["readers"].is_null()
                && !schedule["metadata"]["annotations"].to_string().contains("reader.kvorum.dev")
        });
        status.map(drop)
    }
}
