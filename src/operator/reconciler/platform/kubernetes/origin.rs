//! Finds the origin of copied PVCs that do not record one, because they were backed up under Kvorum 0.3.

use std::collections::BTreeMap;

use kube::ResourceExt;
use kube::api::ListParams;
use kvorum_api::KvorumCluster;
use kvorum_planner::names::MemberName;
use kvorum_planner::observed::Member;

use super::{Kubernetes, failed};
use crate::platform::PlatformError;

type Members = BTreeMap<MemberName, Member>;

impl Kubernetes {
    /// Adds the origin to the volumes whose owner is in another namespace. It makes a request only until
    /// the PVCs are adopted.
    pub(super) async fn with_origins(
        &self,
        mut members: Members,
        uid: &str,
    ) -> Result<Members, PlatformError> {
        let volumes = members.values_mut().filter_map(|member| member.volume.as_mut());
        let without_origin: Vec<_> = volumes
            .filter_map(|volume| volume.annotations.as_mut())
            .filter(|annotations| annotations.origin.is_none() && annotations.cluster_id.is_some())
            .filter(|annotations| !annotations.retired && annotations.owner != uid)
            .collect();
        if without_origin.is_empty() {
            return Ok(members);
        }
        let namesakes = ListParams::default().fields(&format!("metadata.name={}", self.name));
        let clusters = match self.server.api::<KvorumCluster>(None).list_metadata(&namesakes).await {
            Ok(clusters) => clusters.items,
            // An operator for one namespace must rely on the members, which refuse a peer at another address.
            Err(kube::Error::Api(status)) if status.code == 403 => return Ok(members),
            Err(error) => return Err(failed("list KvorumClusters", error)),
        };
        for annotations in without_origin {
            let owner = clusters.iter().find(|cluster| cluster.uid().as_ref() == Some(&annotations.owner));
            annotations.origin =
                owner.and_then(|owner| Some(format!("{}/{}", owner.namespace()?, self.name)));
        }
        Ok(members)
    }
}
