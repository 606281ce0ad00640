//! Shows a Pod's annotation with its peers' addresses as a file (see [`kvorum_core::hints`]).
//!
//! The volume is not one of the Pod's settings, so it causes no rolling update. An older image ignores the variables.

use k8s_openapi::api::core::v1::{
    DownwardAPIVolumeFile, DownwardAPIVolumeSource, EnvVar, Pod, Volume, VolumeMount,
};
use kvorum_api::KvorumClusterSpec;
use kvorum_planner::arguments;

use super::pod::{field, field_variable};

/// The annotation of a member's Pod that holds the contents of its hints file.
pub(crate) const PEER_HINTS: &str = "kvorum.dev/peer-hints";

const VOLUME: &str = "kvorum-peer-hints";
const MOUNT: &str = "/etc/kvorum/peers";
const FILE: &str = "hints";

/// Does nothing if `spec.pod` has one of the settings. An empty variable there turns hints off.
pub(super) fn mount_hints(pod: &mut Pod, cluster: &KvorumClusterSpec) {
    let is_overridden = arguments::names(cluster, &["kvorum-peer-hints-file", "kvorum-peer-hints-owner"]);
    if is_overridden {
        return;
    }
    let Some(spec) = &mut pod.spec else { return };
    let file = DownwardAPIVolumeFile {
        path: FILE.to_owned(),
        field_ref: Some(field(&format!("metadata.annotations['{PEER_HINTS}']"))),
        ..DownwardAPIVolumeFile::default()
    };
    spec.volumes.get_or_insert_default().push(Volume {
        name: VOLUME.to_owned(),
        downward_api: Some(DownwardAPIVolumeSource { items: Some(vec![file]), ..Default::default() }),
        ..Volume::default()
    });
    let member = &mut spec.containers[0];
    member.volume_mounts.get_or_insert_default().push(VolumeMount {
        name: VOLUME.to_owned(),
        mount_path: MOUNT.to_owned(),
        read_only: Some(true),
        ..VolumeMount::default()
    });
    member.env.get_or_insert_default().extend([
        EnvVar {
            name: "KVORUM_PEER_HINTS_FILE".to_owned(),
            value: Some(format!("{MOUNT}/{FILE}")),
            value_from: None,
        },
        field_variable("KVORUM_PEER_HINTS_OWNER", "metadata.uid"),
    ]);
}

pub(crate) fn has_hints_volume(pod: &Pod) -> bool {
    pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten()).any(|volume| volume.name == VOLUME)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_user_can_turn_hints_off() {
        for (settings, expected) in [
            (json!({}), true),
            (json!({ "env": [{ "name": "KVORUM_PEER_HINTS_FILE", "value": "" }] }), false),
            (json!({ "extraArgs": ["--kvorum-peer-hints-file=/own"] }), false),
        ] {
            let mut pod: Pod =
                from_value(json!({ "spec": { "containers": [{ "name": "member" }] } })).unwrap();
            mount_hints(&mut pod, &from_value(json!({ "pod": settings })).unwrap());
            assert_eq!(has_hints_volume(&pod), expected);
            assert_eq!(pod.spec.unwrap().containers[0].env.is_some(), expected);
        }
    }
}
