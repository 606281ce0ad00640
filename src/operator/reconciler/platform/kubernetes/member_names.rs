//! Gives the voters the DNS names of a StatefulSet's Pods, for an alias with a `memberPrefix`.
//!
//! Such an alias is a headless Service without a selector. Its EndpointSlice maps `PREFIX-0` to `PREFIX-(replicas - 1)` to
//! Pod addresses. Any voter can serve any request, so a name need not stay with one member. With three replicas:
//!
//! | Voters                   | `PREFIX-0` | `PREFIX-1` | `PREFIX-2` |
//! |--------------------------|------------|------------|------------|
//! | 0, 1, 2                  | 0          | 1          | 2          |
//! | 0, 1, 2, and 1 is down   | 0          | 0          | 2          |
//! | 0, 2, 3 (1 was replaced) | 0          | 3          | 2          |
//! | 0 (scaling up)           | 0          | 0          | 0          |
//!
//! The Service owns its slices, so they are deleted with it. No slice is written for a Service that belongs to someone else.
//!
//! Slices are synced outside the plan. Addresses change during every operation, and a step for each change would
//! overwrite `status.operation`, which the planner reads to continue that operation.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Endpoints, ObjectReference, Pod, Service};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use kvorum_api::KvorumCluster;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::{CLIENT_PORT, SERVICE_ALIAS};
use kvorum_planner::observed::Observed;
use kvorum_planner::plan::owned_resources;
use kvorum_planner::pod_status;
use kvorum_planner::step::OwnedResources;
use serde_json::{Value, json};

use super::aliases::{is_alias, is_headless};
use super::cache::Freshness;
use super::observe::belongs_to;
use super::perform::is_refusal;
use super::rewrites::{Written, optional};
use super::{Found, Kubernetes, Object, failed};
use crate::objects::{ALIAS_LABEL, CLUSTER_LABEL, FIELD_MANAGER, labels};
use crate::platform::{PlatformError, chain};

const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// Kubernetes copies a Service's labels to the slices that it manages, so the cluster's label alone would select those too.
const MANAGED_BY: (&str, &str) = ("endpointslice.kubernetes.io/managed-by", "kvorum.dev");

impl Object for EndpointSlice {
    fn ours() -> ListParams {
        ListParams::default().labels(&format!("{CLUSTER_LABEL},{}={}", MANAGED_BY.0, MANAGED_BY.1))
    }

    fn selector(cluster: &str) -> ListParams {
        ListParams::default().labels(&format!("{CLUSTER_LABEL}={cluster},{}={}", MANAGED_BY.0, MANAGED_BY.1))
    }
}

/// A change to one EndpointSlice.
#[derive(Clone, Debug, PartialEq)]
enum SliceChange {
    Create(EndpointSlice),
    /// Has the version that was read, so the update fails if the slice has changed since.
    Update(EndpointSlice),
    Delete(EndpointSlice),
}

/// Names the slices of an alias in the list of drifted or blocked objects.
fn describe(alias: &str) -> String {
    format!("{SERVICE_ALIAS} {alias} (EndpointSlice)")
}

impl Kubernetes {
    /// Returns `None` if the cluster needs no slices, or if they cannot be read.
    ///
    /// A missing permission is reported as a blocked change, so that it never stops the repair of members.
    pub(super) async fn read_slices(&self, cluster: &KvorumCluster) -> Option<Vec<EndpointSlice>> {
        let aliases = &cluster.spec.service.as_ref()?.aliases;
        let aliases: Vec<_> = aliases.iter().filter(|alias| alias.member_prefix.is_some()).collect();
        if aliases.is_empty() {
            return None;
        }
        let error = match self.server.read(self.scope(), Freshness::Watched).await {
            Ok(slices) => return Some(slices),
            Err(error) => error,
        };
        let is_forbidden = matches!(&error, kube::Error::Api(status) if status.code == 403);
        let error = chain(&failed("list EndpointSlices", error));
        tracing::warn!(namespace = self.namespace, name = self.name, error, "member names may be stale");
        if is_forbidden {
            for alias in aliases {
                self.refused_objects.note(describe(&alias.name), error.clone());
            }
        }
        None
    }

    /// Applies all changes, and returns the last error. A rejected change is also reported in the status.
    pub(super) async fn sync_slices(
        &self,
        effective: &EffectiveSpec,
        observed: &Observed,
        found: &Found,
    ) -> Result<(), PlatformError> {
        let mut result = Ok(());
        if found.slices.is_none() {
            return result;
        }
        for change in changes(found, effective, &owned_resources(effective, observed)) {
            let (SliceChange::Create(slice) | SliceChange::Update(slice) | SliceChange::Delete(slice)) =
                &change;
            let alias = slice.labels().get(SERVICE_NAME).map_or("", String::as_str);
            let resource = describe(alias);
            let name = slice.name_any();
            let object = format!("EndpointSlice {name}");
            let live = found.slices.iter().flatten().find(|live| live.name_any() == name);
            let write = optional(object.clone(), object.clone(), slice, live);
            if found.refused.contains_key(&resource) || !self.should_send(&write)? {
                continue;
            }
            tracing::info!(namespace = self.namespace, name = self.name, resource, "updating member names");
            let is_owned = |live: &EndpointSlice| {
                found.services.get(alias).is_some_and(|service| is_slice_of(live, service, &self.name))
            };
            let doing = format!("update {resource}");
            // This goes first, because nothing would repeat it once the slice is current.
            if let Err(error) = self.write_endpoints(alias, &change).await {
                result = Err(error);
                continue;
            }
            let written = match &change {
                SliceChange::Create(_) => {
                    let created = self.create(slice, object, is_owned).await;
                    created.map(|stored| stored.map(|stored| Written::new(slice, &stored)))
                }
                SliceChange::Update(_) => {
                    self.patch::<EndpointSlice>(&name, &Patch::Merge(slice), doing).await.map(Some)
                }
                SliceChange::Delete(_) => self.delete(slice, doing).await.map(|()| None),
            };
            match written {
                Ok(Some(written)) => drop(self.record_write(&write, &written)),
                Ok(None) => {}
                Err(error) => {
                    if is_refusal(&error) {
                        self.refused_objects.note(resource, error.source.to_string());
                    }
                    result = Err(error);
                }
            }
        }
        result
    }

    /// Copies a slice to the deprecated Endpoints API, which is all that kube-dns reads. A refusal harms no other DNS server.
    async fn write_endpoints(&self, alias: &str, change: &SliceChange) -> Result<(), PlatformError> {
        let api = Api::<Endpoints>::namespaced(self.server.client(), &self.namespace);
        match api
            .patch_metadata(
                alias,
                &PatchParams::apply(FIELD_MANAGER).force(),
                &Patch::Apply(endpoints(alias, change)),
            )
            .await
        {
            Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 404 | 422) => {
                tracing::warn!(
                    namespace = self.namespace,
                    alias,
                    error = status.message,
                    "cannot write Endpoints, so kube-dns will not resolve the member names"
                );
                Ok(())
            }
            result => result.map(drop).map_err(|error| failed(format!("update Endpoints {alias}"), error)),
        }
    }
}

fn endpoints(alias: &str, change: &SliceChange) -> Value {
    let (SliceChange::Create(slice) | SliceChange::Update(slice) | SliceChange::Delete(slice)) = change;
    let address = |endpoint: &Endpoint| json!({ "ip": endpoint.addresses[0], "hostname": endpoint.hostname });
    let subsets = match change {
        SliceChange::Delete(_) => json!([]),
        _ => {
            let addresses: Vec<_> = slice.endpoints.iter().flatten().map(address).collect();
            json!([{ "addresses": addresses, "ports": slice.ports }])
        }
    };
    let labels = json!({ "endpointslice.kubernetes.io/skip-mirror": "true" });
    let metadata = json!({ "name": alias, "labels": labels, "ownerReferences": slice.owner_references() });
    json!({ "apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets })
}

/// Compares the live slices with those that the current voters need.
fn changes(found: &Found, effective: &EffectiveSpec, wanted: &OwnedResources) -> Vec<SliceChange> {
    let Some(slices) = &found.slices else { return Vec::new() };
    let pods = assign(&voters(found, effective, wanted), effective.replicas);
    let mut changes = Vec::new();
    for alias in effective.spec.service.iter().flat_map(|settings| &settings.aliases) {
        let service = found.services.get(&alias.name).filter(|service| {
            is_alias(service, &effective.name, &effective.uid)
                && is_headless(service)
                && service.metadata.deletion_timestamp.is_none()
        });
        let Some((prefix, service)) = alias.member_prefix.as_ref().zip(service) else { continue };
        let own = slices.iter().filter(|slice| is_slice_of(slice, service, &effective.name));
        let mut live: BTreeMap<_, _> = own.map(|slice| (slice.name_any(), slice)).collect();
        for mut desired in build(service, &effective.name, prefix, &pods) {
            match live.remove(&desired.name_any()) {
                None => changes.push(SliceChange::Create(desired)),
                Some(current) if is_current(current, &desired) => {}
                Some(current) => {
                    desired.metadata.resource_version = current.resource_version();
                    changes.push(SliceChange::Update(desired));
                }
            }
        }
        let obsolete = live.into_values().filter(|slice| slice.metadata.deletion_timestamp.is_none());
        changes.extend(obsolete.cloned().map(SliceChange::Delete));
    }
    changes
}

/// A voter that stays in the cluster.
struct Voter<'a> {
    ordinal: usize,
    /// Its Pod, if that has an address and is not terminating.
    pod: Option<&'a Pod>,
}

fn voters<'a>(found: &'a Found, effective: &EffectiveSpec, wanted: &OwnedResources) -> Vec<Voter<'a>> {
    // The address of a Pod that has ended may already belong to another Pod.
    let has_address = |pod: &&Pod| {
        belongs_to(pod, &effective.uid)
            && pod_status::ip(pod).is_some()
            && !pod_status::is_terminating(pod)
            && !pod_status::has_ended(pod)
    };
    let staying = wanted.voters.difference(&wanted.leaving);
    staying
        .map(|name| Voter { ordinal: name.ordinal() as usize, pod: found.pods.get(name).filter(has_address) })
        .collect()
}

/// Returns the Pod for each of `count` names, or none if no voter has an address.
///
/// If no voter is ready, the names still resolve, because some clients exit on a failed lookup.
fn assign<'a>(voters: &[Voter<'a>], count: usize) -> Vec<&'a Pod> {
    let any_is_ready = voters.iter().any(|voter| voter.pod.and_then(pod_status::ready).is_some());
    let usable =
        |voter: &Voter<'a>| voter.pod.filter(|pod| !any_is_ready || pod_status::ready(pod).is_some());
    let mut substitutes = voters.iter().filter_map(usable).cycle();
    let mut replacements = voters.iter().filter(|voter| voter.ordinal >= count);
    let pod_for = |index| {
        let voter = voters.iter().find(|voter| voter.ordinal == index).or_else(|| replacements.next());
        voter.and_then(usable).or_else(|| substitutes.next())
    };
    (0..count).filter_map(pod_for).collect()
}

/// Builds one slice for each address family in use.
fn build(service: &Service, cluster: &str, prefix: &str, pods: &[&Pod]) -> Vec<EndpointSlice> {
    let mut families = BTreeMap::<_, Vec<_>>::new();
    for (index, pod) in pods.iter().enumerate() {
        let Some(address) = pod_status::ip(pod) else { continue };
        families.entry(if address.contains(':') { "IPv6" } else { "IPv4" }).or_default().push(Endpoint {
            addresses: vec![address.to_owned()],
            hostname: Some(format!("{prefix}-{index}")),
            conditions: Some(EndpointConditions { ready: Some(true), ..EndpointConditions::default() }),
            target_ref: Some(ObjectReference {
                kind: Some("Pod".to_owned()),
                namespace: pod.namespace(),
                name: Some(pod.name_any()),
                uid: pod.uid(),
                ..ObjectReference::default()
            }),
            ..Endpoint::default()
        });
    }
    let port = EndpointPort {
        name: Some("client".to_owned()),
        port: Some(CLIENT_PORT.into()),
        protocol: Some("TCP".to_owned()),
        app_protocol: None,
    };
    let slice = |(family, endpoints): (&str, _)| EndpointSlice {
        metadata: metadata(service, cluster, family),
        address_type: family.to_owned(),
        endpoints: Some(endpoints),
        ports: Some(vec![port.clone()]),
    };
    families.into_iter().map(slice).collect()
}

/// The name has a part of the Service's UID, because the slice of a deleted Service may still exist.
fn metadata(service: &Service, cluster: &str, family: &str) -> ObjectMeta {
    let name = service.name_any();
    let uid = service.uid().unwrap_or_default();
    let mut labels = labels(cluster);
    for (key, value) in [MANAGED_BY, (ALIAS_LABEL, cluster), (SERVICE_NAME, &name)] {
        labels.insert(key.to_owned(), value.to_owned());
    }
    ObjectMeta {
        name: Some(format!("{name}-{}-{uid:.8}", family.to_lowercase())),
        namespace: service.namespace(),
        labels: Some(labels),
        owner_references: Some(vec![OwnerReference {
            api_version: "v1".to_owned(),
            kind: "Service".to_owned(),
            name,
            uid,
            controller: Some(true),
            block_owner_deletion: None,
        }]),
        ..ObjectMeta::default()
    }
}

/// Returns whether the operator created `slice` for `service`. Restoring from a backup removes the owner.
fn is_slice_of(slice: &EndpointSlice, service: &Service, cluster: &str) -> bool {
    let owners = slice.owner_references();
    let name = service.name_any();
    [MANAGED_BY, (CLUSTER_LABEL, cluster), (ALIAS_LABEL, cluster), (SERVICE_NAME, &name)]
        .iter()
        .all(|(key, value)| slice.labels().get(*key).is_some_and(|label| label == value))
        && (owners.is_empty() || owners.iter().any(|owner| Some(&owner.uid) == service.metadata.uid.as_ref()))
}

/// Ignores the fields that a webhook may add to an endpoint, such as its zone.
fn is_current(live: &EndpointSlice, desired: &EndpointSlice) -> bool {
    let records = |slice: &EndpointSlice| -> Vec<_> {
        let record = |endpoint: Endpoint| {
            let is_ready = endpoint.conditions.and_then(|conditions| conditions.ready);
            (endpoint.hostname, endpoint.addresses, is_ready, endpoint.target_ref.map(|pod| pod.uid))
        };
        slice.endpoints.iter().flatten().cloned().map(record).collect()
    };
    records(live) == records(desired) && live.ports == desired.ports && !live.owner_references().is_empty()
}

#[cfg(test)]
mod tests {

    use super::super::tests::{effective, member, settled};
    use super::*;
    use crate::objects::alias_services;

    struct Fixture {
        found: Found,
        effective: EffectiveSpec,
        wanted: OwnedResources,
    }

    impl Fixture {
        /// Three replicas with the alias `etcd-headless`. Member N is a ready voter at 10.0.0.N.
        fn new(ordinals: &[u32]) -> Self {
            let (mut found, mut wanted) = settled();
            let mut effective = effective();
            let aliases = json!({ "aliases": [{ "name": "etcd-headless", "memberPrefix": "etcd" }] });
            (effective.replicas, effective.spec.service) = (3, serde_json::from_value(aliases).unwrap());
            let mut service = alias_services(&effective).remove(0);
            service.metadata.uid = Some("0123456789".to_owned());
            found.services.insert(service.name_any(), service);
            found.slices = Some(Vec::new());
            wanted.voters = ordinals.iter().copied().map(member).collect();
            let template = found.pods[&member(0)].clone();
            found.pods = ordinals.iter().map(|ordinal| (member(*ordinal), template.clone())).collect();
            let mut fixture = Self { found, effective, wanted };
            for ordinal in ordinals {
                fixture.set_status(*ordinal, "Running", &format!("10.0.0.{ordinal}"), "True");
            }
            fixture
        }

        fn set_status(&mut self, ordinal: u32, phase: &str, ip: &str, ready: &str) {
            let status =
                json!({ "phase": phase, "podIP": ip, "conditions": [{ "type": "Ready", "status": ready }] });
            self.found.pods.get_mut(&member(ordinal)).unwrap().status =
                serde_json::from_value(status).unwrap();
        }

        fn changes(&self) -> Vec<SliceChange> {
            changes(&self.found, &self.effective, &self.wanted)
        }

        fn created(&self) -> EndpointSlice {
            match &self.changes()[..] {
                [SliceChange::Create(slice)] => slice.clone(),
                other => panic!("expected one new slice: {other:?}"),
            }
        }

        /// Returns the ordinal of the member behind each name.
        fn targets(&self) -> Vec<u32> {
            let endpoints = self.created().endpoints.into_iter().flatten().enumerate();
            let ordinal = |(index, endpoint): (usize, Endpoint)| {
                assert_eq!(endpoint.hostname, Some(format!("etcd-{index}")));
                endpoint.addresses[0].trim_start_matches("10.0.0.").parse().unwrap()
            };
            endpoints.map(ordinal).collect()
        }
    }

    #[test]
    fn every_name_has_a_voter_through_scaling_and_replacement() {
        for (voters, expected) in [
            (&[0, 1, 2][..], [0, 1, 2]),
            (&[0], [0, 0, 0]),
            (&[0, 1], [0, 1, 0]),
            (&[0, 2, 3], [0, 3, 2]),
            (&[7, 8, 9], [7, 8, 9]),
            (&[0, 1, 2, 3, 4], [0, 1, 2]),
        ] {
            assert_eq!(Fixture::new(voters).targets(), expected, "{voters:?}");
        }
    }

    #[test]
    fn names_avoid_learners_and_members_that_leave_or_are_down() {
        let mut fixture = Fixture::new(&[0, 1, 2, 3]);
        fixture.wanted.leaving.insert(member(1));
        assert_eq!(fixture.targets(), [0, 3, 2]);
        fixture.wanted.voters.remove(&member(3));
        assert_eq!(fixture.targets(), [0, 0, 2]);
        fixture.set_status(0, "Running", "10.0.0.0", "False");
        assert_eq!(fixture.targets(), [2, 2, 2]);
        fixture.set_status(2, "Failed", "10.0.0.2", "False");
        assert_eq!(fixture.targets(), [0, 0, 0], "without a ready voter, the names still resolve");
    }

    #[test]
    fn a_slice_follows_the_addresses_and_is_deleted_with_the_last_one() {
        let mut fixture = Fixture::new(&[0]);
        let mut slice = fixture.created();
        slice.metadata.resource_version = Some("7".to_owned());
        fixture.found.slices = Some(vec![slice.clone()]);
        assert_eq!(fixture.changes(), []);
        fixture.set_status(0, "Running", "10.0.0.9", "True");
        assert!(matches!(&fixture.changes()[..], [SliceChange::Update(new)]
            if new.endpoints.as_ref().unwrap()[2].addresses == ["10.0.0.9"] && new.resource_version() == slice.resource_version()));
        fixture.set_status(0, "Running", "fd00::1", "True");
        assert!(matches!(&fixture.changes()[..], [SliceChange::Create(new), SliceChange::Delete(_)]
            if new.address_type == "IPv6"));
        fixture.found.pods.clear();
        assert_eq!(fixture.changes(), [SliceChange::Delete(slice)]);
    }

    #[test]
    fn foreign_services_get_no_slice_and_foreign_slices_stay() {
        let mut fixture = Fixture::new(&[0]);
        let mut unlabeled = fixture.created();
        let mut foreign = fixture.created();
        unlabeled.labels_mut().remove(ALIAS_LABEL);
        foreign.owner_references_mut()[0].uid = "another".to_owned();
        fixture.found.slices = Some(vec![unlabeled, foreign]);
        assert!(matches!(fixture.changes()[..], [SliceChange::Create(_)]));

        let service = fixture.found.services.get_mut("etcd-headless").unwrap();
        service.owner_references_mut()[0].uid = "another".to_owned();
        assert_eq!(fixture.changes(), []);
    }
}
