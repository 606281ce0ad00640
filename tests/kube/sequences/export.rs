//! Exports the objects of a namespace, and restores them as Velero does. The long part `gitops` runs Velero itself.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::commands::list;
use super::namespace::Namespace;
use super::shell::Shell;
use crate::scenes::text;

/// In the order of their restore.
const KINDS: [&str; 9] = [
    CLAIMS,
    "secrets",
    "configmaps",
    "pods",
    "kvorumbackupschedules",
    "kvorumclusters",
    "networkpolicies",
    "poddisruptionbudgets",
    "services",
];
const CLAIMS: &str = "persistentvolumeclaims";

/// Velero skips an object that exists. The other message is the admission policy's for the Pod of a retired member.
const EXPECTED_ERRORS: [&str; 2] = ["already exists", "-member-protection"];

#[derive(Clone, Default)]
pub(super) struct Export(Vec<Value>);

impl Export {
    pub(super) fn of(namespace: &Namespace) -> Result<Self> {
        let mut objects = Vec::new();
        for kind in KINDS {
            objects.extend(namespace.list(kind, "!velero.io/exclude-from-backup")?);
        }
        objects.retain(|object| object["metadata"]["deletionTimestamp"].is_null());
        Ok(Self(objects))
    }

    /// Creates the objects that the namespace lacks. Each PVC gets its old volume if `binds_volumes` is true.
    pub(super) fn restore(&self, shell: &mut Shell<'_>, namespace: &str, binds_volumes: bool) -> Result<()> {
        for object in &self.0 {
            let object = to_restore(object, binds_volumes);
            shell.comment(&format!(
                "Restore the {} {}",
                text(&object["kind"]),
                text(&object["metadata"]["name"])
            ));
            let command =
                format!("kubectl create -n {namespace} --validate=false -f - <<<{}", list(&[object]));
            if let Err(error) = shell.environment.execute(&command)? {
                ensure!(EXPECTED_ERRORS.iter().any(|expected| error.contains(expected)), "{error}");
            }
        }
        Ok(())
    }

    /// Returns the command that applies a merge patch to the spec of each exported PVC's volume.
    pub(super) fn patch_volumes(&self, spec: &Value) -> String {
        let claims = self.0.iter().filter(|object| object["kind"] == "PersistentVolumeClaim");
        let volumes = Vec::from_iter(claims.map(|claim| text(&claim["spec"]["volumeName"])));
        format!("kubectl patch pv {} --type=merge -p '{}'", volumes.join(" "), json!({ "spec": spec }))
    }
}

/// Removes the status, the owners, and what Kubernetes has assigned.
fn to_restore(object: &Value, binds_volumes: bool) -> Value {
    let keep = |object: &mut Value, is_kept: &dyn Fn(&str) -> bool| {
        object.as_object_mut().into_iter().for_each(|fields| fields.retain(|name, _| is_kept(name)));
    };
    let mut object = object.clone();
    keep(&mut object, &|field| field != "status");
    keep(&mut object["metadata"], &|field| {
        ["name", "labels", "annotations", "managedFields"].contains(&field)
    });
    if let Some(annotations) = object.pointer_mut("/metadata/annotations") {
        keep(annotations, &|name| !name.starts_with("pv.kubernetes.io/"));
    }
    if let Some(spec) = object.get_mut("spec") {
        let is_headless = spec["clusterIP"] == "None";
        keep(spec, &|field| match field {
            "nodeName" => false,
            "clusterIP" | "clusterIPs" => is_headless,
            "volumeName" => binds_volumes,
            _ => true,
        });
    }
    object
}
