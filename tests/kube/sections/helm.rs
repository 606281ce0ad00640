//! Upgrades and rolls back the charts with Helm 3, which patches, and with Helm 4, which applies on the server.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::matrix::Example;
use super::{UNMANAGED, parse};
use crate::bench::{Bench, NAMESPACE};

/// Both charts, each with both versions of Helm.
pub(super) fn check(bench: &Bench, examples: &BTreeMap<String, Example>) -> Result<()> {
    let revisions = &revisions(&examples["KvorumCluster"], &examples["KvorumBackupSchedule"]);
    let [old, new] = std::thread::scope(|scope| {
        let threads = ["helm3", "helm"].map(|program| {
            scope.spawn(move || {
                subchart(&Release { bench, program, chart: "kvorum-etcd" })?;
                cluster_chart(&Release { bench, program, chart: "kvorum-cluster" }, revisions)
            })
        });
        threads.map(|thread| thread.join().expect("it does not panic"))
    });
    let (old, new) = (old?, new?);
    ensure!(old == new, "Helm 3 stored {old:?}, and Helm 4 {new:?}");
    bench.say("upgrades and rollbacks keep the sections with Helm 3 and 4");
    Ok(())
}

struct Release<'a> {
    bench: &'a Bench,
    program: &'static str,
    chart: &'static str,
}

impl Release<'_> {
    fn name(&self) -> String {
        format!("{}-{}", self.chart, self.program)
    }

    fn run(&self, verb: &str, arguments: &[&str]) -> Result<()> {
        let mut helm = self.bench.tool(self.program);
        self.bench.run(helm.args([verb, &self.name(), "--namespace", NAMESPACE]).args(arguments)).map(drop)
    }

    fn upgrade(&self, values: &Value) -> Result<()> {
        let (file, chart) = (tempfile::NamedTempFile::new()?, self.bench.chart(self.chart));
        fs::write(&file, values.to_string())?;
        let (file, chart) = (file.path().to_string_lossy(), chart.to_string_lossy());
        // The API server validates anyway, and Helm would download its whole schema each time.
        self.run(
            "upgrade",
            &[&chart, "--install", "--skip-crds", "--disable-openapi-validation", "--values", &file],
        )
    }
}

/// Returns values with all sections, with empty inner sections, with empty outer sections, and with the protections disabled.
fn revisions(cluster: &Example, schedule: &Example) -> [Value; 4] {
    let edit = |example: &Example, revision: usize| {
        let mut spec = example.spec.clone();
        for section in &example.emptiable {
            let is_inner = section.matches('/').count() > 1;
            if let Some(value) =
                spec.pointer_mut(section).filter(|_| revision > 1 || (revision == 1 && is_inner))
            {
                *value = json!({});
            }
        }
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|name, value| {
                name != "clusterName" && (revision < 3 || name == "store" || !value.is_object())
            });
        }
        spec
    };
    [0, 1, 2, 3].map(|revision| {
        let mut values = edit(cluster, revision);
        if revision == 3 {
            values["disable"] = json!(["tls", "auth", "networkPolicy"]);
        }
        values["backupSchedule"] = edit(schedule, revision);
        values["annotations"] = json!({ "kvorum.dev/operator-name": UNMANAGED });
        values
    })
}

/// Returns the stored specs of each revision, in the layout of the values.
fn cluster_chart(release: &Release<'_>, revisions: &[Value; 4]) -> Result<Vec<Value>> {
    let (api, name) = (&release.bench.api, release.name());
    let read = || {
        let mut stored = api.get("kvorumclusters", &name)?["spec"].take();
        stored["annotations"] = json!({});
        // This label has a hash of the release's name, which differs between the two versions of Helm.
        stored["storage"]["labels"]["charts.kvorum.dev/release"].take();
        stored["backupSchedule"] = api.get("kvorumbackupschedules", &name)?["spec"].take();
        stored["backupSchedule"]["clusterName"].take();
        anyhow::Ok(stored)
    };
    let mut stored = Vec::new();
    for values in revisions {
        release.upgrade(values)?;
        let spec = read()?;
        ensure!(has_sections(&spec, values), "{name} lost a section of {values}: {spec}");
        stored.push(spec);
    }
    for section in [
        "/auth",
        "/tls",
        "/networkPolicy",
        "/storage/autoGrow",
        "/backupSchedule/archive",
        "/backupSchedule/drill",
    ] {
        ensure!(stored[3].pointer(section).is_none(), "{name} did not remove {section}: {}", stored[3]);
    }
    // These rollbacks add, empty and remove the sections.
    for index in [0, 2, 3] {
        release.run("rollback", &[&(index + 1).to_string()])?;
        let spec = read()?;
        ensure!(spec == stored[index], "the rollback of {name} stored {spec}, not {}", stored[index]);
    }
    release.run("uninstall", &[])?;
    omitted_values(release)?;
    Ok(stored)
}

/// Neither an upgrade that omits the protections nor a rollback to a revision without them turns one off.
fn omitted_values(release: &Release<'_>) -> Result<()> {
    let upgrade = |values: &str| {
        release.upgrade(&parse(&format!(
            "{{annotations: {{kvorum.dev/operator-name: {UNMANAGED}}}, {values}}}"
        ))?)
    };
    let read = || anyhow::Ok(release.bench.api.get("kvorumclusters", &release.name())?["spec"].take());
    let protect = |is_on: bool| {
        let patch = format!("--patch=spec: {{deletionProtection: {is_on}}}");
        release.bench.kubectl(&["patch", "kvc", &release.name(), "--type=merge", &patch])
    };
    upgrade("")?;
    // The CRD of 0.6 stored this default, and the chart must not adopt it.
    protect(false)?;
    upgrade("tls: {}, auth: {}")?;
    let before = read()?;
    let omissions: [&dyn Fn() -> Result<()>; 2] =
        [&|| upgrade("snapshotCount: 20000"), &|| release.run("rollback", &["1"])];
    for omit in omissions {
        let result = omit();
        ensure!(rejects(&result, "omits spec.tls and spec.auth"), "{}: {result:?}", release.name());
        ensure!(read()? == before, "a rejected revision changed the cluster");
        // Helm 3 would compute its next patch from the failed revision.
        upgrade("tls: {}, auth: {}")?;
    }
    protect(true)?;
    release.run("rollback", &["2"])?;
    ensure!(read()?["deletionProtection"] == true, "a rollback lifted the deletion protection");
    protect(false)?;
    release.run("uninstall", &[])
}

fn rejects(result: &Result<()>, phrase: &str) -> bool {
    result.as_ref().is_err_and(|error| error.to_string().contains(phrase))
}

fn has_sections(stored: &Value, values: &Value) -> bool {
    let Some(fields) = values.as_object() else { return true };
    stored.is_object() && fields.iter().all(|(name, value)| has_sections(&stored[name], value))
}

/// A rollback from a chosen root password to a generated one empties `spec.auth`. Only `kvorum.disable` removes a section.
fn subchart(release: &Release<'_>) -> Result<()> {
    const TLS: &str = "client: {secureTransport: true, useAutoTLS: true}";
    let upgrade = |auth: &str, kvorum: &str| {
        release.upgrade(&parse(&format!(
            "{{operator: {{enabled: false}}, crds: {{upgrade: false}}, auth: {{{auth}}}, \
             commonAnnotations: {{kvorum.dev/operator-name: {UNMANAGED}}}, kvorum: {{{kvorum}}}}}"
        ))?)
    };
    let read = || {
        anyhow::Ok(release.bench.api.get("kvorumclusters", &format!("{}-kv", release.name()))?["spec"].take())
    };
    upgrade(TLS, "networkPolicy: {}")?;
    let generated = read()?;
    ensure!(has_sections(&generated, &parse("{auth: {}, tls: {}, networkPolicy: {}}")?), "{generated}");
    let omitted = upgrade("rbac: {create: false}", "");
    for name in ["auth", "tls", "networkPolicy"] {
        ensure!(rejects(&omitted, &format!("add {name} to kvorum.disable")), "{omitted:?}");
    }
    upgrade("rbac: {rootPassword: chosen}", "disable: [tls], networkPolicy: {clients: [{podSelector: {}}]}")?;
    let chosen = read()?;
    ensure!(chosen["auth"]["rootPasswordSecretRef"].is_object() && chosen["tls"].is_null(), "{chosen}");
    upgrade("rbac: {create: false}", "disable: [auth, networkPolicy]")?;
    let open = read()?;
    ensure!(open["auth"].is_null() && open["bootstrap"]["plaintext"] == true, "{open}");
    release.run("rollback", &["1"])?;
    let restored = read()?;
    ensure!(restored == generated, "the rollback of {} stored {restored}, not {generated}", release.name());
    release.run("uninstall", &[])
}
