//! Writes manifests, Helm values and the commands that apply them. No I/O.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::action::{Manifest, Section, Setup, Source, Tool, Write};
use super::application::{PREFIX, USER};
use super::namespace::NAME;
use super::shell::quote;

/// Where the store has a write.
pub(super) struct Point {
    pub(super) history: String,
    pub(super) revision: i64,
}

/// What a user's repository has besides a [`Manifest`].
pub(super) struct Repository {
    pub(super) setup: Setup,
    pub(super) namespace: String,
    /// The schedule's `spec.store`, and the Secret that it names.
    pub(super) store: Value,
    pub(super) store_secret: Value,
    /// The cluster chart, as a word of a command.
    pub(super) chart: String,
    /// The schedule's `spec.acknowledgedHistories`.
    pub(super) acknowledged: Option<Value>,
    pub(super) points: BTreeMap<Write, Point>,
}

impl Repository {
    pub(super) fn create_namespace(&self) -> String {
        let labels = json!({ "pod-security.kubernetes.io/enforce": "restricted" });
        let metadata = json!({ "name": self.namespace, "labels": labels });
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata });
        format!("kubectl create -f - <<<{}", list(&[namespace, self.store_secret.clone()]))
    }

    /// Pods are rejected until then.
    pub(super) fn await_service_account(&self) -> String {
        format!("kubectl wait serviceaccount/default -n {} --for=create --timeout=5m", self.namespace)
    }

    pub(super) fn delete_namespace(&self) -> String {
        format!("kubectl delete namespace {} --timeout=5m", self.namespace)
    }

    pub(super) fn apply(&self, manifest: &Manifest, force: bool) -> String {
        let mut spec = self.spec(manifest);
        let schedule = self.setup.has_backups.then(|| self.schedule());
        if self.setup.tool != Tool::Kubectl {
            spec["backupSchedule"] = json!(schedule);
            // The API server validates anyway, and Helm would download its whole schema each time.
            let upgrade =
                format!("{} {} --install --disable-openapi-validation", self.change("upgrade"), self.chart);
            return format!("{upgrade} -f - <<<{}", quote(&spec.to_string()));
        }
        // The cluster comes first, so the operator can see it before its schedule exists.
        let mut resources = vec![resource("KvorumCluster", spec)];
        resources.extend(schedule.map(|mut schedule| {
            schedule["clusterName"] = json!(NAME);
            resource("KvorumBackupSchedule", schedule)
        }));
        let force = if force { " --force" } else { "" };
        format!("kubectl apply -n {}{force} -f - <<<{}", self.namespace, list(&resources))
    }

    pub(super) fn roll_back(&self, revision: &str) -> String {
        format!("{} {revision}", self.change("rollback"))
    }

    pub(super) fn delete_resource(&self, foreground: bool) -> String {
        if self.setup.tool != Tool::Kubectl {
            return self.helm("uninstall");
        }
        let cascade = if foreground { " --cascade=foreground" } else { "" };
        format!("kubectl delete kvc {NAME} -n {}{cascade} --timeout=5m", self.namespace)
    }

    pub(super) fn restore_in_place(&self, point: Write) -> String {
        let Point { history, revision } = &self.points[&point];
        format!(
            "kubectl kvorum restore {NAME} -n {} --in-place --schedule={NAME} --history={history} \
             --to-revision={revision} --yes --timeout=5m",
            self.namespace
        )
    }

    fn helm(&self, verb: &str) -> String {
        let program = if self.setup.tool == Tool::Helm3 { "helm3" } else { "helm" };
        format!("{program} {verb} {NAME} -n {}", self.namespace)
    }

    /// The manual has you force conflicts after a `kubectl patch`.
    fn change(&self, verb: &str) -> String {
        // Any earlier revision can be the target of a rollback.
        self.helm(verb)
            + " --history-max=0"
            + if self.setup.tool == Tool::Helm4 { " --force-conflicts" } else { "" }
    }

    /// The chart's values have the same layout.
    fn spec(&self, manifest: &Manifest) -> Value {
        let mut spec = json!({ "replicas": self.setup.replicas });
        let role = json!({ "name": USER, "permissions": [{ "access": "ReadWrite", "prefix": PREFIX }] });
        let auth = json!({ "users": [{ "name": USER, "roles": [USER] }], "roles": [role] });
        let mut disabled = Vec::new();
        for (name, section) in manifest.sections() {
            match section {
                Section::Omitted => {}
                Section::Set => spec[name] = if name == "auth" { auth.clone() } else { json!({}) },
                Section::Disabled => disabled.push(name),
            }
        }
        if !disabled.is_empty() {
            spec["disable"] = json!(disabled);
        }
        if manifest.hibernate {
            spec["hibernate"] = json!(true);
        }
        let mut restore = match manifest.source {
            Source::Omitted => return spec,
            Source::IfAvailable => json!({ "ifAvailable": true }),
            Source::Point(point) => {
                let Point { history, revision } = &self.points[&point];
                json!({ "history": history, "toRevision": revision, "role": "Replacement" })
            }
        };
        restore["schedule"] = json!({ "name": NAME });
        spec["bootstrap"] = json!({ "restore": restore });
        spec
    }

    fn schedule(&self) -> Value {
        let archive = json!({ "flushIntervalSeconds": 1 });
        let mut schedule = json!({ "schedule": "@annually", "store": self.store, "archive": archive });
        if let Some(histories) = &self.acknowledged {
            schedule["acknowledgedHistories"] = histories.clone();
        }
        schedule
    }
}

fn resource(kind: &str, spec: Value) -> Value {
    json!({ "apiVersion": "kvorum.dev/v1alpha1", "kind": kind, "metadata": { "name": NAME }, "spec": spec })
}

pub(super) fn list(items: &[Value]) -> String {
    quote(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())
}
