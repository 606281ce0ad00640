//! The `kubectl` commands that end a refusal. Each is complete, and stands in backticks.
//!
//! They contain only names and IDs that the schema restricts, so they need no further quoting.

use serde_json::Value;

use crate::names::{Addressing, CONFIRM_EMPTY};
use crate::observed::{Identity, Observed};

/// Returns the alternative to an edit of the manifest: ", or run COMMAND". It is empty on the local platform.
pub(super) fn or_run(observed: &Observed, command: &str) -> String {
    match observed.addressing {
        Addressing::Service { .. } => {
            format!(", or run `kubectl {command} -n {}`", observed.cluster.namespace)
        }
        Addressing::Loopback { .. } => String::new(),
    }
}

/// `resource` is a kind and a name. An array is a JSON patch, and an object a merge patch.
pub(super) fn or_patch(observed: &Observed, resource: &str, patch: &Value) -> String {
    let kind = if patch.is_array() { "json" } else { "merge" };
    or_run(observed, &format!("patch {resource} --type={kind} -p '{patch}'"))
}

/// Returns the request to set an annotation of the cluster, with its command.
pub(super) fn annotate(observed: &Observed, key: &str, value: &str) -> String {
    let command = format!("annotate kvc {} {key}={value} --overwrite", observed.cluster.name);
    format!("annotate the resource with {key}={value}{}", or_run(observed, &command))
}

/// Returns the request to confirm that an empty cluster may replace this one.
pub(crate) fn confirm_empty(observed: &Observed) -> String {
    let cluster_id = observed.cluster_id().map(|id| id.to_string()).unwrap_or_default();
    if !observed.must_confirm_again() {
        return annotate(observed, CONFIRM_EMPTY, &cluster_id);
    }
    // The operator would miss a removal that is undone at once.
    let Identity { name, namespace, .. } = &observed.cluster;
    let commands = format!(
        "annotate kvc {name} {CONFIRM_EMPTY}- -n {namespace} && \
         kubectl wait kvc/{name} --for=jsonpath='{{.status.spentConfirmation.removed}}'=true -n {namespace} && \
         kubectl annotate kvc {name} {CONFIRM_EMPTY}={cluster_id}"
    );
    format!(
        "remove the spent annotation {CONFIRM_EMPTY}, and set it again once status.spentConfirmation shows that{}",
        or_run(observed, &commands)
    )
}
