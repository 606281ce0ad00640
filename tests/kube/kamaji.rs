//! Applies manifests/kamaji.yaml. Kamaji does not run, so its kinds are defined without a schema.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize as _;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::bench::Bench;
use crate::object_store::ObjectStore;

pub(crate) fn manifest(bench: &'static Bench) -> Result<()> {
    let kubectl = |line: &str| bench.kubectl(&Vec::from_iter(line.split(' ')));
    let kinds =
        [("DataStore", "datastores", "Cluster"), ("TenantControlPlane", "tenantcontrolplanes", "Namespaced")];
    for (kind, plural, scope) in kinds {
        let schema =
            json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.kamaji.clastix.io")},
            "spec": {
                "group": "kamaji.clastix.io", "scope": scope, "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1alpha1", "served": true, "storage": true, "schema": schema}],
            },
        });
        bench.apply(&definition.to_string())?;
        kubectl(&format!("wait --for=condition=Established crd/{plural}.kamaji.clastix.io"))?;
    }
    let store = Handle::current().block_on(ObjectStore::start())?;
    kubectl("create namespace etcd")?;
    let apply = |object: &Value| {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, object.to_string())?;
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or("default");
        kubectl(&format!("--namespace={namespace} apply --filename={}", file.path().display()))
    };
    apply(&store.secret("etcd"))?;
    for document in
        serde_yaml::Deserializer::from_str(&fs::read_to_string(bench.path("manifests/kamaji.yaml"))?)
    {
        let mut object = Value::deserialize(document)?;
        if object["kind"] == "KvorumBackupSchedule" {
            object["spec"]["store"] = store.spec("kamaji");
        }
        apply(&object)?;
    }
    for (object, condition) in [("kvc/db", "Ready"), ("kvc/db", "TenantsReady"), ("kvbs/db", "Archiving")] {
        kubectl(&format!("--namespace=etcd wait {object} --for=condition={condition} --timeout=4m"))?;
    }

    let references = "jsonpath={range ..secretReference}{.namespace}/{.name}/{.keyPath}{\"\\n\"}{end}";
    let references = bench.kubectl(&["get", "datastore/kvorum", "-o", references])?;
    ensure!(references.lines().count() == 4, "{references}");
    for reference in references.lines() {
        let [namespace, name, key] =
            Vec::from_iter(reference.split('/')).try_into().ok().context("three parts")?;
        let secret: Value =
            serde_json::from_str(&kubectl(&format!("--namespace={namespace} get secret/{name} -o json"))?)?;
        ensure!(secret["data"][key].is_string(), "{reference} does not exist");
    }
    let endpoint = kubectl("get datastore/kvorum -o jsonpath={.spec.endpoints[0]}")?;
    let status = kubectl("--namespace=etcd get kvc/db -o jsonpath={.status}")?;
    ensure!(status.contains(&format!("https://{}", endpoint.trim())), "{endpoint} is not in {status}");
    ensure!(serde_json::from_str::<Value>(&status)?["binding"]["name"] != "datastore", "{status}");
    ensure!(
        kubectl("--namespace=etcd delete kvc/db --dry-run=server").is_err(),
        "the cluster is not protected"
    );

    kubectl(
        r#"--namespace=etcd patch kvc/db kvbs/db --type=merge --patch={"spec":{"deletionProtection":false}}"#,
    )?;
    kubectl("--namespace=etcd delete kvbs/db kvc/db")?;
    kubectl(
        "delete namespace/etcd crd/datastores.kamaji.clastix.io crd/tenantcontrolplanes.kamaji.clastix.io",
    )
    .map(drop)
}
