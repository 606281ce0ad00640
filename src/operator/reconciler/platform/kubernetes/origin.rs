//! Finds the origin of copied PVCs that do not record one, because they were backed up under Kvorum 0.3.

use std::collections::BTreeMap;

use kube::ResourceExt;
use kube::api::ListParams;
use kvorum_api::KvorumCluster;

use super::{Kubernetes, failed};
use crate::names::MemberName;
use crate::observed::Volume;
use crate::platform::PlatformError;

type Volumes = BTreeMap<MemberName, Volume>;

impl Kubernetes {
    /// Returns the volumes, with the origin of those whose owner is in another namespace. It makes a request only until
    /// the PVCs are adopted.
    pub(super) async fn with_origins(
        &self,
        mut volumes: Volumes,
        uid: &str,
    ) -> Result<Volumes, PlatformError> {
        let volume_annotations = volumes.values_mut().filter_map(|volume| volume.annotations.as_mut());
        let volume_annotations = volume_annotations.filter(|annotations| {
            annotations.origin.is_none() && annotations.cluster_id.is_some() && !annotations.retired
        });
        let volume_annotations: Vec<_> =
            volume_annotations.filter(|annotations| annotations.owner != uid).collect();
        if volume_annotations.is_empty() {
            return Ok(volumes);
        }
        let namesakes = ListParams::default().fields(&format!("metadata.name={}", self.name));
        let clusters = match self.server.api::<KvorumCluster>(None).list_metadata(&namesakes).await {
            Ok(clusters) => clusters.items,
            // An operator for one namespace must rely on the members, which refuse a peer at another address.
            Err(kube::Error::Api(status)) if status.code == 403 => return Ok(volumes),
            Err(error) => return Err(failed("list KvorumClusters", error)),
        };
        for annotations in volume_annotations {
            let owner = clusters.iter().find(|cluster| cluster.uid().as_ref() == Some(&annotations.owner));
            annotations.origin =
                owner.and_then(|owner| Some(format!("{}/{}", owner.namespace()?, self.name)));
        }
        Ok(volumes)
    }
}
