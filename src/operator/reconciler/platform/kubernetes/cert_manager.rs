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
use super::rewrites::{Written, optional};
use super::secret_owners::has_owner;
use super::{Kubernetes, failed};
use crate::platform::PlatformError;
use crate::platform::secret::name_conflict;

/// How often a ready Certificate is checked for edits and deletion.
const RECHECK_AFTER: Duration = Duration::from_secs(300);

/// The ready Certificates by name.
pub(super) type ReadyCertificates = Arc<Mutex<HashMap<String, ReadyCertificate>>>;

#[derive(Clone)]
pub(super) struct ReadyCertificate {
    /// The UID of its owner, and its spec.
    request: (String, Value),
    read_at: Instant,
    is_rewritten: bool,
}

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
        let object = format!("Certificate {name}");
        let ready = self.certificates.lock().get(name).cloned();
        if secret.is_some()
            && let Some(ready) = ready
            && ready.request == request
            && ready.read_at.elapsed() < RECHECK_AFTER
        {
            if ready.is_rewritten {
                self.rewrites.lock().confirm(&object);
            }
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
        let live = api.get_opt(name).await.map_err(fail)?;
        let write = optional(object.clone(), object, &request, live.as_ref());
        let record = |sent: &DynamicObject, stored: DynamicObject| {
            self.record_write(&write, &Written::new(sent, &stored));
            stored
        };
        let differs = |live: &DynamicObject| {
            !has_owner(&live.metadata, &owner.uid) || merge_spec(&mut live.clone(), &request.1)
        };
        let certificate = match live {
            Some(live) if !self.manages(&live) => return Err(name_conflict("Certificate", name)),
            Some(live) if !differs(&live) || !self.should_send(&write)? => live,
            Some(mut live) => {
                self.adopt(owner, &mut live).await?;
                merge_spec(&mut live, &request.1);
                record(&live, api.replace(name, &post_params(), &live).await.map_err(fail)?)
            }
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
                record(&new, api.create(&post_params(), &new).await.map_err(fail)?)
            }
        };
        let is_rewritten = differs(&certificate);
        if is_rewritten {
            self.rewrites.lock().confirm(&write.name);
        }
        let pending = pending_reason(&certificate);
        if pending.is_none() {
            let ready = ReadyCertificate { request, read_at: Instant::now(), is_rewritten };
            self.certificates.lock().insert(name.to_owned(), ready);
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
