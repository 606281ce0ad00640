//! cert-manager's Certificate resources. They are not watched, because their CRD may not be installed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, ResourceExt};
use kvorum_planner::observed::Identity;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::api_server::post_params;
use super::{Kubernetes, failed};
use crate::platform::PlatformError;
use crate::platform::secret::name_conflict;

/// How often a ready Certificate is checked for edits and deletion.
const RECHECK_AFTER: Duration = Duration::from_secs(300);

/// The ready Certificates by name: their owner's UID and spec, and when they were read.
pub(super) type ReadyCertificates = Arc<Mutex<HashMap<String, ((String, Value), Instant)>>>;

impl Kubernetes {
    /// Creates or updates a Certificate, and returns why it is not ready.
    pub(super) async fn apply_certificate(
        &self,
        owner: &Identity,
        name: &str,
        spec: Value,
    ) -> Result<Option<String>, PlatformError> {
        let request = (owner.uid.clone(), spec);
        let secret = self.secret_object(name).await?;
        let ready = self.certificates.lock().get(name).cloned();
        if secret.is_some()
            && ready.is_some_and(|(ready, at)| ready == request && at.elapsed() < RECHECK_AFTER)
        {
            return Ok(None);
        }
        self.certificates.lock().remove(name);
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate"));
        let api = Api::<DynamicObject>::namespaced_with(self.server.client(), &self.namespace, &resource);
        let fail = |error| match error {
            kube::Error::Api(status) if status.code == 404 => PlatformError::new(
                format!("create Certificate {name}"),
                "cert-manager is not installed; install it or remove spec.tls.certManager",
            ),
            error => failed(format!("apply Certificate {name}"), error),
        };
        let certificate = match api.get_opt(name).await.map_err(fail)? {
            Some(live) if !self.manages(&live) => return Err(name_conflict("Certificate", name)),
            Some(mut live) => match self.adopt(owner, &mut live).await? | merge_spec(&mut live, &request.1) {
                true => api.replace(name, &post_params(), &live).await.map_err(fail)?,
                false => live,
            },
            None => {
                // cert-manager would overwrite any existing Secret.
                let issued_for = secret
                    .map(|secret| secret.annotations().get("cert-manager.io/certificate-name").cloned());
                if issued_for.is_some_and(|certificate| certificate.as_deref() != Some(name)) {
                    return Err(name_conflict("Secret", name));
                }
                let mut new = DynamicObject::new(name, &resource).data(json!({ "spec": {} }));
                new.metadata = self.owned_metadata(owner, name);
                merge_spec(&mut new, &request.1);
                api.create(&post_params(), &new).await.map_err(fail)?
            }
        };
        let pending = pending_reason(&certificate);
        if pending.is_none() {
            self.certificates.lock().insert(name.to_owned(), (request, Instant::now()));
        }
        Ok(pending)
    }
}

/// Sets the fields of `spec` and keeps those that webhooks added. Returns whether anything changed.
fn merge_spec(certificate: &mut DynamicObject, spec: &Value) -> bool {
    let mut has_changed = false;
    for (field, wanted) in spec.as_object().into_iter().flatten() {
        let live = &certificate.data["spec"][field];
        if live != wanted && !(live.is_null() && *wanted == json!([])) {
            certificate.data["spec"][field] = wanted.clone();
            has_changed = true;
        }
    }
    has_changed
}

fn pending_reason(certificate: &DynamicObject) -> Option<String> {
    let conditions = certificate.data["status"]["conditions"].as_array().into_iter().flatten();
    let mut current = conditions
        .filter(|condition| condition["observedGeneration"].as_i64() == certificate.metadata.generation);
    match current.find(|condition| condition["type"] == "Ready") {
        Some(ready) if ready["status"] == "True" => None,
        Some(ready) => Some(ready["message"].as_str().unwrap_or_default().to_owned()),
        None => Some("cert-manager has not processed it".to_owned()),
    }
}
