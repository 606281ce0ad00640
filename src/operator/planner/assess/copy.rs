//! Recognizes volumes that were copied from another cluster, for example by Velero's namespace mapping.
//!
//! The data on a copy lists the original's peer URLs. Each PVC therefore records where its member runs, and a copy
//! carries that annotation with it. A member that has found its original running also reports that itself.

use super::assess;
use crate::names::{Addressing, MemberName};
use crate::observed::{BackupSource, DataFault, Identity, Observed, Volume, VolumeAnnotations};

/// The origin of volumes that only their members have recognized as copies.
const UNKNOWN_ORIGIN: &str = "another cluster";

impl Observed {
    /// Returns the origin to record on a volume of this cluster.
    ///
    /// Names under a Service resolve only inside one Kubernetes cluster. Those of the user's SRV records may also resolve
    /// in another, which can have the same namespace, so the PersistentVolume is recorded with them.
    pub(crate) fn own_origin(&self, volume: Option<&Volume>) -> Option<String> {
        let Addressing::Service { namespace, .. } = &self.addressing else { return None };
        let has_global_names = self.spec.bootstrap.srv.as_ref().is_some_and(|srv| srv.domain.is_some());
        let suffix = match volume.and_then(|volume| volume.persistent_volume.as_ref()) {
            Some(persistent_volume) if has_global_names => format!(" on {persistent_volume}"),
            _ => String::new(),
        };
        Some(format!("{namespace}/{}{suffix}", self.cluster.name))
    }

    /// Returns where the volume was copied from. A copy with a recovery token does not count, because the token makes it
    /// independent before it starts.
    pub(crate) fn foreign_origin(&self, member: &MemberName) -> Option<&str> {
        let volume = self.volume(member)?;
        let origin = volume
            .annotations
            .as_ref()
            .filter(|annotations| annotations.token.is_none())?
            .origin
            .as_deref()?;
        let persistent_volume = origin.split_once(" on ").map(|(_, name)| name);
        let is_here = self.is_here(origin)
            && persistent_volume
                .zip(volume.persistent_volume.as_deref())
                .is_none_or(|(recorded, actual)| recorded == actual);
        (!is_here).then_some(origin)
    }

    /// Returns where the cluster was once copied from. That outlasts a recovery and a restore in place, so that a copy
    /// never declares itself the replacement of its original.
    pub(crate) fn copied_from(&self) -> Option<&str> {
        assess(self).annotated(|role| !role.is_retired()).find_map(|(_, annotations)| {
            let origin = annotations.origin.as_deref().filter(|origin| !self.is_here(origin));
            annotations.copied_from.as_deref().or(origin.filter(|origin| *origin != UNKNOWN_ORIGIN))
        })
    }

    /// Returns the flag with which an advised restore keeps a copy from replacing its original.
    pub(crate) fn role_flag(&self) -> &'static str {
        if self.copied_from().is_some() { " --copy" } else { "" }
    }

    /// Returns the command that restores the latest point of `source` in place.
    pub(crate) fn restore_command(&self, source: &BackupSource) -> String {
        let source = match source {
            BackupSource::Archive { schedule } => format!("--schedule={schedule}"),
            BackupSource::Backup { name } => format!("--backup={name}"),
        };
        let Identity { name, namespace, .. } = &self.cluster;
        format!("kubectl kvorum restore {name} --in-place {source}{} -n {namespace}", self.role_flag())
    }

    /// Returns whether an origin has this cluster's namespace and name.
    fn is_here(&self, origin: &str) -> bool {
        let place = origin.split_once(" on ").map_or(origin, |(place, _)| place);
        place.split_once('/') == Some((&self.cluster.namespace, &self.cluster.name))
    }

    /// Returns where the cluster was copied from, if all volumes of its latest epoch are copies.
    pub(crate) fn copy_origin(&self) -> Option<&str> {
        let cluster = self.cluster_id()?;

        let of_cluster =
            || self.active_annotations().filter(|(_, annotations)| annotations.cluster_id == Some(cluster));
        let latest = of_cluster().map(|(_, annotations)| annotations.epoch.counter()).max()?;
        let latest = of_cluster().filter(|(_, annotations)| annotations.epoch.counter() == latest);
        latest.map(|(name, _)| self.foreign_origin(name)).reduce(Option::and)?
    }

    /// Returns the origin to record if so many members report copies that the others can never have a quorum.
    pub(crate) fn reported_origin(&self, annotations: &VolumeAnnotations) -> Option<String> {
        let copies = self.select(|member| member.explain(DataFault::Copied)).count();
        (copies > 0 && copies * 2 >= annotations.voters.len() && self.copy_origin().is_none())
            .then(|| UNKNOWN_ORIGIN.to_owned())
    }
}
