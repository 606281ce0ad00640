//! `report`: writes a support bundle. It reads no Secret and makes no key-value request.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use flate2::write::GzEncoder;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt};
use kvorum_api::KvorumCluster;
use kvorum_planner::names::HELPER_LABEL;
use serde_json::{Value, json};

use crate::cli::Target;
use crate::redact::Redactor;
use crate::session::{Namespaced, Session, describe, status_of};
use crate::{backup, forward, output, status};

const LOG_LINES_MAX: i64 = 10_000;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// File to create. Defaults to kvorum-report-CLUSTER-TIME.tar.gz
    #[arg(short, long)]
    file: Option<PathBuf>,
}

#[derive(Default)]
struct Bundle {
    files: BTreeMap<String, String>,
    errors: Vec<String>,
    /// Names of the collected resources, for selecting events.
    names: Vec<String>,
    redactor: Redactor,
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<()> {
    let cluster = session.cluster(args.target.cluster.as_deref()).await?;
    let root = format!("kvorum-report-{}-{}", cluster.name_any(), Timestamp::now().strftime("%Y%m%d-%H%M%S"));
    let path = args.file.unwrap_or_else(|| format!("{root}.tar.gz").into());
    ensure!(!path.exists(), "{} already exists; choose another --file", path.display());
    let mut bundle = Bundle::default();
    bundle.collect(session, &cluster).await;
    if !bundle.errors.is_empty() {
        output::note(format!("Some parts could not be collected:\n{}", bundle.errors.join("\n")));
        bundle.files.insert("errors.txt".to_owned(), bundle.errors.join("\n"));
    }
    bundle.write(&path, &root).with_context(|| format!("cannot write {}", path.display()))?;
    let result = json!({ "file": path.to_string_lossy(), "contents": Vec::from_iter(bundle.files.keys()) });
    session.print(&result, &format!("Wrote {} ({} files).", path.display(), bundle.files.len()))
}

impl Bundle {
    async fn collect(&mut self, session: &Session, cluster: &KvorumCluster) {
        let name = cluster.name_any();
        let selector = &kvorum_planner::names::selector(&name);
        self.add_resources("cluster", Ok(vec![cluster.clone()]));
        self.add_resources("backups", backup::backups_of(session, &name).await);
        self.add_resources("schedules", backup::schedules_of(session, &name).await);
        self.add_resources::<PersistentVolumeClaim>("pvcs", session.list(selector).await);
        self.add_resources::<Service>("services", session.list(selector).await);
        self.add_resources::<PodDisruptionBudget>("disruption-budgets", session.list(selector).await);
        self.add_resources::<NetworkPolicy>("network-policies", session.list(selector).await);
        let mut pods = self.add_resources::<Pod>("pods", session.list(selector).await);
        pods.extend(
            self.add_resources("transfer-pods", session.list(&format!("{HELPER_LABEL}={name}")).await),
        );
        let events = session.list::<Event>("").await.map(|mut events| {
            events.retain(|event| {
                event.involved_object.name.as_ref().is_some_and(|name| self.names.contains(name))
            });
            events
        });
        self.add_resources("events", events);
        for pod in &pods {
            self.add_logs(session, pod, |_| true).await;
        }
        let params = ListParams::default().labels("kvorum.dev/operator=true");
        let operators = Api::<Pod>::all(session.client.clone()).list(&params).await;
        for pod in self.add_resources("operator-pods", operators.map(|list| list.items).map_err(Into::into)) {
            self.add_logs(session, &pod, |line| is_about(line, session.namespace(), &name)).await;
        }
        for member in status_of(cluster).members {
            self.add(format!("metrics/{}.txt", member.name), forward::metrics(session, &member.name).await);
        }
        let screen = status::render(&status::gather(session, cluster).await, Timestamp::now(), usize::MAX);
        self.add("status.txt".to_owned(), Ok(console::strip_ansi_codes(&screen).into_owned()));
        let version = session.client.apiserver_version().await.map(|kubernetes| {
            format!("kubectl-kvorum {}\nKubernetes {}\n", env!("CARGO_PKG_VERSION"), kubernetes.git_version)
        });
        self.add("versions.txt".to_owned(), version.map_err(Into::into));
    }

    fn add(&mut self, path: String, text: Result<String>) {
        match text {
            Ok(text) => drop(self.files.insert(path, text)),
            Err(error) => self.errors.push(format!("{path}: {}", describe(&error))),
        }
    }

    fn add_resources<K: Namespaced>(&mut self, file: &str, listed: Result<Vec<K>>) -> Vec<K> {
        let resources = listed.as_ref().cloned().unwrap_or_default();
        self.names.extend(resources.iter().map(ResourceExt::name_any));
        let text = listed.and_then(|listed| {
            let mut value = serde_json::to_value(listed)?;
            self.redactor.resource(&mut value);
            Ok(format!("{value:#}\n"))
        });
        self.add(format!("{file}.json"), text);
        resources
    }

    /// Adds the logs of Kvorum's own container, which is the first. Sidecars could log anything.
    async fn add_logs(&mut self, session: &Session, pod: &Pod, keep: impl Fn(&str) -> bool) {
        let api = Api::<Pod>::namespaced(session.client.clone(), &pod.namespace().unwrap_or_default());
        let container = pod.spec.as_ref().and_then(|spec| Some(spec.containers.first()?.name.clone()));
        let (name, params) = (
            pod.name_any(),
            LogParams { container, tail_lines: Some(LOG_LINES_MAX), ..LogParams::default() },
        );
        let filter = |text: String| text.split_inclusive('\n').filter(|line| keep(line)).collect::<String>();
        self.add(format!("logs/{name}.log"), api.logs(&name, &params).await.map(filter).map_err(Into::into));
        if let Ok(text) = api.logs(&name, &LogParams { previous: true, ..params }).await {
            self.add(format!("logs/{name}.previous.log"), Ok(filter(text)));
        }
    }

    fn write(&self, path: &Path, root: &str) -> Result<()> {
        let file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path))?;
        let mut archive = tar::Builder::new(GzEncoder::new(file, flate2::Compression::default()));
        for (name, text) in &self.files {
            let (text, mut header) = (self.redactor.text(text), tar::Header::new_gnu());
            header.set_size(text.len() as u64);
            header.set_mode(0o644);
            header.set_mtime(Timestamp::now().as_second().unsigned_abs());
            archive.append_data(&mut header, format!("{root}/{name}"), text.as_bytes())?;
        }
        archive.into_inner()?.finish()?.persist_noclobber(path)?;
        Ok(())
    }
}

/// Returns whether an operator log line concerns this cluster or the operator itself. Lines about other clusters
/// may quote settings that the redactor has not seen.
fn is_about(line: &str, namespace: &str, cluster: &str) -> bool {
    let Ok(fields) = serde_json::from_str::<Value>(line) else { return false };
    [("namespace", namespace), ("name", cluster), ("cluster", cluster)]
        .iter()
        .all(|(key, own)| fields.get(key).is_none_or(|value| value == own))
}
