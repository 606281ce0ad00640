//! Writes the addresses of each member's peers to its Pod, so that it need not wait for DNS (see [`kvorum_core::hints`]).
//!
//! Hints depend only on the Pods, and not on the plan or the member list. So they also work during bootstrap, without a
//! quorum, and for a Pod whose member has not been added yet.

use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::Patch;
use kvorum_core::hints::{Hint, render};
use kvorum_planner::names::MemberName;
use kvorum_planner::pod_status;
use serde_json::json;
use tokio::time::timeout;

use super::dns::CLUSTER_DOMAIN;
use super::observe::belongs_to;
use super::perform::is_refusal;
use super::rewrites::{Written, optional};
use super::{Found, Kubernetes, failed};
use crate::objects::addressing;
use crate::objects::hints::{PEER_HINTS, has_hints_volume};
use crate::platform::PlatformError;

/// The plan's step waits for the patches, so a webhook that hangs must not hold them for long.
const PATCH_TIMEOUT: Duration = Duration::from_secs(2);

impl Kubernetes {
    /// Patches every Pod whose hints are outdated, and returns the first error. A patch that was rejected or has timed
    /// out is not repeated for a while.
    pub(super) async fn sync_hints(&self, found: &Found) -> Result<(), PlatformError> {
        let refused = self.refused_hints.standing();
        let mut outdated = find_outdated(found, &CLUSTER_DOMAIN);
        outdated.retain(|(_, hints)| !refused.contains_key(hints));
        let patches = Vec::from_iter(outdated.into_iter().map(|(pod, hints)| self.write_hints(pod, hints)));
        join_all(patches).await.into_iter().collect()
    }

    async fn write_hints(&self, pod: &Pod, hints: String) -> Result<(), PlatformError> {
        let name = pod.name_any();
        let doing = format!("write the address hints of Pod {name}");
        let sent = json!({ "metadata": { "uid": pod.uid(), "annotations": { PEER_HINTS: hints } } });
        let write = optional(format!("address hints of Pod {name}"), format!("Pod {name}"), &sent, Some(pod));
        if !self.should_send(&write)? {
            return Ok(());
        }
        let patch = Patch::Merge(&sent);
        let response = timeout(PATCH_TIMEOUT, self.server.patch::<Pod>(self.scope(), &name, &patch)).await;
        let has_timed_out = response.is_err();
        let error = match response {
            Ok(Ok(stored)) => {
                self.record_write(&write, &Written::new(&sent, &stored));
                return Ok(());
            }
            Ok(Err(kube::Error::Api(status))) if status.is_not_found() || status.is_conflict() => {
                return Ok(());
            }
            Ok(Err(error)) => failed(doing, error),
            Err(_) => PlatformError::new(doing, format!("no response within {PATCH_TIMEOUT:?}")),
        };
        if has_timed_out || is_refusal(&error) {
            self.refused_hints.note(hints, error.source.to_string());
        }
        Err(error)
    }
}

/// Returns the Pods whose annotation must change, each with its new value.
fn find_outdated<'a>(found: &'a Found, domain: &str) -> Vec<(&'a Pod, String)> {
    let cluster = &found.cluster;
    let owner = cluster.uid().unwrap_or_default();
    let addressing = addressing(&cluster.name_any(), &cluster.namespace().unwrap_or_default());
    // A Pod that has ended keeps its address in its status, although another Pod may have it by now.
    let live = || found.pods.iter().filter(|(_, pod)| belongs_to(pod, &owner) && !pod_status::has_ended(pod));
    let hint = |(member, pod): (&MemberName, &Pod)| {
        let host = addressing.host(member);
        // SRV records register members under their fully qualified names.
        let qualified = format!("{host}.{domain}");
        Some(Hint { address: pod_status::ip(pod)?.parse().ok()?, hosts: vec![host, qualified] })
    };
    let readers = live().filter(|(_, pod)| has_hints_volume(pod) && !pod_status::is_terminating(pod));
    let outdated = readers.filter_map(|(member, pod)| {
        let peers: Vec<Hint> = live().filter(|(peer, _)| *peer != member).filter_map(hint).collect();
        let current = pod.annotations().get(PEER_HINTS);
        if current.is_none() && peers.is_empty() {
            return None;
        }
        let desired = render(&pod.uid()?, peers);
        (current != Some(&desired)).then_some((pod, desired))
    });
    outdated.collect()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::super::tests::{member, settled};
    use super::*;

    fn running() -> Found {
        let mut found = settled().0;
        found.cluster.metadata.namespace = Some("prod".into());
        for (name, pod) in &mut found.pods {
            pod.metadata.uid = Some(format!("uid-{}", name.ordinal()));
            pod.status.get_or_insert_default().pod_ip = Some(format!("10.0.0.{}", name.ordinal()));
        }
        found
    }

    fn pod(found: &mut Found, ordinal: u32) -> &mut Pod {
        found.pods.get_mut(&member(ordinal)).unwrap()
    }

    /// Applies the changes, and returns the ordinals of the patched Pods.
    fn sync(found: &mut Found) -> Vec<u32> {
        let mut patched = Vec::new();
        for (outdated, hints) in find_outdated(&found.clone(), "k8s") {
            let ordinal = MemberName::parse("db", &outdated.name_any()).unwrap().ordinal();
            pod(found, ordinal).annotations_mut().insert(PEER_HINTS.to_owned(), hints);
            patched.push(ordinal);
        }
        assert!(find_outdated(found, "k8s").is_empty(), "a steady cluster causes writes");
        patched
    }

    #[test]
    fn a_pod_gets_its_hints_before_it_has_an_address() {
        let mut found = running();
        let status = pod(&mut found, 2).status.take();
        assert_eq!(sync(&mut found), [0, 1, 2]);
        assert_eq!(
            pod(&mut found, 0).annotations()[PEER_HINTS],
            "owner uid-0\n10.0.0.1 db-1.db-members.prod.svc db-1.db-members.prod.svc.k8s\n"
        );
        pod(&mut found, 2).status = status;
        assert_eq!(sync(&mut found), [0, 1]);
    }

    #[test]
    fn single_members_and_pods_of_older_operators_are_not_patched() {
        let mut found = running();
        pod(&mut found, 1).spec.as_mut().unwrap().volumes = None;
        assert_eq!(sync(&mut found), [0, 2]);
        assert!(pod(&mut found, 0).annotations()[PEER_HINTS].contains("10.0.0.1 db-1."));
        let mut single = running();
        single.pods.retain(|name, _| name.ordinal() == 0);
        assert!(sync(&mut single).is_empty());
    }

    #[test]
    fn an_address_stays_while_its_pod_terminates_but_not_once_it_has_ended() {
        let mut found = running();
        sync(&mut found);
        pod(&mut found, 1).metadata.deletion_timestamp = Some(Time(found.now));
        assert!(sync(&mut found).is_empty());
        pod(&mut found, 1).status.as_mut().unwrap().phase = Some("Failed".into());
        pod(&mut found, 2).owner_references_mut()[0].uid = "an-earlier-cluster".into();
        assert_eq!(sync(&mut found), [0]);
        assert_eq!(pod(&mut found, 0).annotations()[PEER_HINTS], "owner uid-0\n");
    }

    #[test]
    fn a_copied_cluster_gets_no_hints_for_the_names_of_its_original() {
        let mut found = running();
        sync(&mut found);
        found.cluster.metadata.namespace = Some("copy".into());
        pod(&mut found, 0).metadata.uid = Some("new".into());
        sync(&mut found);
        let hints = &pod(&mut found, 0).annotations()[PEER_HINTS];
        assert!(hints.starts_with("owner new\n") && !hints.contains("prod"), "{hints}");
    }
}
