//! Reads the objects of one sequence.

use anyhow::Result;
use kube::Client;
use serde_json::Value;

use crate::restores::block_on;
use crate::scenes::text;

/// The name of the cluster, of its schedule and of their Helm release.
pub(super) const NAME: &str = "db";

#[derive(Clone)]
pub(super) struct Namespace {
    pub(super) name: String,
    pub(super) client: Client,
}

impl Namespace {
    /// Returns null if the object does not exist.
    pub(super) fn get(&self, kind: &str, name: &str) -> Result<Value> {
        self.read(kind, &format!("/{name}"))
    }

    pub(super) fn list(&self, kind: &str, labels: &str) -> Result<Vec<Value>> {
        let mut list = self.read(kind, &format!("?labelSelector={labels}"))?;
        let mut items: Vec<Value> = serde_json::from_value(list["items"].take())?;
        // The items of a built-in kind do not name it.
        for item in &mut items {
            item["apiVersion"] = list["apiVersion"].clone();
            item["kind"] = text(&list["kind"]).trim_end_matches("List").into();
        }
        Ok(items)
    }

    pub(super) fn cluster(&self) -> Result<Value> {
        self.get("kvorumclusters", NAME)
    }

    /// Returns the members' Pods.
    pub(super) fn pods(&self) -> Result<Vec<Value>> {
        self.list("pods", &format!("kvorum.dev/cluster={NAME}"))
    }

    fn read(&self, kind: &str, suffix: &str) -> Result<Value> {
        let group = match kind {
            "kvorumclusters" | "kvorumbackupschedules" => "apis/kvorum.dev/v1alpha1",
            "networkpolicies" => "apis/networking.k8s.io/v1",
            "poddisruptionbudgets" => "apis/policy/v1",
            _ => "api/v1",
        };
        let request = http::Request::get(format!("/{group}/namespaces/{}/{kind}{suffix}", self.name));
        match block_on(self.client.request(request.body(Vec::new())?)) {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(Value::Null),
            result => Ok(result?),
        }
    }
}
