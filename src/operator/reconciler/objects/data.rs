//! The volume with a member's data: its PVC, or an `emptyDir` if `spec.storage.medium` is set.
//!
//! A Pod with an `emptyDir` has the annotations of a PVC, so that the record ends with the data. Its flags cannot change,
//! so its server reads two of them from those annotations.

use k8s_openapi::api::core::v1::{
    DownwardAPIVolumeFile, DownwardAPIVolumeSource, EmptyDirVolumeSource, EnvVar,
    PersistentVolumeClaimVolumeSource, Pod, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use kvorum_api::{KvorumClusterSpec, StorageMedium};
use kvorum_core::recovery::{HOLD_FILE, RECOVER_FILE};
use kvorum_planner::limits::ephemeral_bytes;
use kvorum_planner::step::StartOptions;

use super::pod::field;
use super::volume_annotations::TOKEN;
use super::{HOLDS, annotations_of};

const VOLUME: &str = "data";

/// The data is in a subdirectory, because a file system has directories of its own at its root.
pub(super) const MOUNT: &str = "/var/lib/kvorum";

const MODE_VOLUME: &str = "kvorum-mode";
const MODE_MOUNT: &str = "/etc/kvorum/mode";

const NODE_DISK: &str = "ephemeral-storage";

/// Returns whether the member's data ends with this Pod.
pub(crate) fn is_ephemeral(pod: &Pod) -> bool {
    let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes.any(|volume| volume.name == VOLUME && volume.empty_dir.is_some())
}

pub(super) fn mount_data(pod: &mut Pod, cluster: &KvorumClusterSpec, start_options: &StartOptions) {
    let source = match cluster.storage.medium {
        None => {
            let claim = PersistentVolumeClaimVolumeSource { claim_name: pod.name_any(), read_only: None };
            Volume { persistent_volume_claim: Some(claim), ..Volume::default() }
        }
        Some(medium) => Volume { empty_dir: Some(empty_dir(pod, cluster, medium)), ..Volume::default() },
    };
    mount(pod, Volume { name: VOLUME.to_owned(), ..source }, MOUNT, None);
    if cluster.storage.medium.is_some() {
        pod.annotations_mut().extend(annotations_of(&start_options.annotations));
        mount_mode(pod);
    }
}

/// A directory on the node's disk gets a request instead of a `sizeLimit`. The kubelet enforces that limit by eviction,
/// whatever the budget, and all members would reach it together.
fn empty_dir(pod: &mut Pod, cluster: &KvorumClusterSpec, medium: StorageMedium) -> EmptyDirVolumeSource {
    let size = ephemeral_bytes(cluster).map(|bytes| Quantity(format!("{bytes:.0}")));
    if medium == StorageMedium::Memory {
        return EmptyDirVolumeSource {
            medium: Some("Memory".to_owned()),
            size_limit: size,
            ..Default::default()
        };
    }
    if let Some((spec, size)) = pod.spec.as_mut().zip(size) {
        let resources = spec.containers[0].resources.get_or_insert_default();
        resources.requests.get_or_insert_default().entry(NODE_DISK.to_owned()).or_insert(size);
    }
    EmptyDirVolumeSource::default()
}

fn mount_mode(pod: &mut Pod) {
    let files = [(HOLD_FILE, HOLDS), (RECOVER_FILE, TOKEN)].map(|(path, annotation)| DownwardAPIVolumeFile {
        path: path.to_owned(),
        field_ref: Some(field(&format!("metadata.annotations['{annotation}']"))),
        ..DownwardAPIVolumeFile::default()
    });
    let source = DownwardAPIVolumeSource { items: Some(files.into()), ..Default::default() };
    let volume = Volume { name: MODE_VOLUME.to_owned(), downward_api: Some(source), ..Volume::default() };
    mount(pod, volume, MODE_MOUNT, Some(true));
    if let Some(spec) = &mut pod.spec {
        let variable = EnvVar {
            name: "KVORUM_MODE_DIR".to_owned(),
            value: Some(MODE_MOUNT.to_owned()),
            value_from: None,
        };
        spec.containers[0].env.get_or_insert_default().push(variable);
    }
}

fn mount(pod: &mut Pod, volume: Volume, path: &str, read_only: Option<bool>) {
    let Some(spec) = &mut pod.spec else { return };
    spec.containers[0].volume_mounts.get_or_insert_default().push(VolumeMount {
        name: volume.name.clone(),
        mount_path: path.to_owned(),
        read_only,
        ..VolumeMount::default()
    });
    spec.volumes.get_or_insert_default().push(volume);
}
