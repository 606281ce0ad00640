//! What a user writes and does, and the refusals that the user may meet.

/// The number of an acknowledged write. Write 3 creates the key `/app/3`.
pub(super) type Write = usize;

/// How a manifest states a protection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    Omitted,
    Set,
    /// Listed in `spec.disable`.
    Disabled,
}

/// `spec.bootstrap.restore`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Omitted,
    IfAvailable,
    /// The revision of this write.
    Point(Write),
}

/// The part of a manifest, or of a release's values, that changes during a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Manifest {
    pub(super) tls: Section,
    pub(super) auth: Section,
    pub(super) network_policy: Section,
    pub(super) source: Source,
    pub(super) hibernate: bool,
}

impl Manifest {
    pub(super) const MINIMAL: Self = Self {
        tls: Section::Omitted,
        auth: Section::Omitted,
        network_policy: Section::Omitted,
        source: Source::Omitted,
        hibernate: false,
    };

    /// Returns each protection with its name in the spec.
    pub(super) fn sections(&self) -> [(&'static str, Section); 3] {
        [("tls", self.tls), ("auth", self.auth), ("networkPolicy", self.network_policy)]
    }

    /// Returns a manifest with only the protections that `earlier` states differently.
    pub(super) fn changes_from(&self, earlier: &Self) -> Self {
        let change = |new, old| if new == old { Section::Omitted } else { new };
        Self {
            tls: change(self.tls, earlier.tls),
            auth: change(self.auth, earlier.auth),
            network_policy: change(self.network_policy, earlier.network_policy),
            ..Self::MINIMAL
        }
    }
}

/// The part of a sequence that never changes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) tool: Tool,
    pub(super) replicas: usize,
    /// The manifest has a schedule that archives to the object store.
    pub(super) has_backups: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tool {
    Kubectl,
    /// Patches on the client.
    Helm3,
    /// Applies on the server.
    Helm4,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    /// The last release, with its own CRDs and charts.
    Old,
    Current,
    /// The last release again, with the current CRDs.
    RolledBack,
}

/// Which of two ways on the user takes, if the action is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    /// The user has made a mistake, and wants to keep the protection or the data.
    Keep,
    /// The user gives the protection or the data up.
    GiveUp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// `kubectl apply` or `helm upgrade --install`. It also recreates what was deleted, and wakes the cluster.
    Apply {
        manifest: Manifest,
        force: bool,
        intent: Intent,
    },
    /// `helm rollback` to the revision that has this manifest.
    Rollback {
        manifest: Manifest,
        intent: Intent,
    },
    Hibernate,
    /// `kubectl delete` or `helm uninstall`. The volumes stay.
    DeleteResource {
        foreground: bool,
    },
    DeleteNamespace,
    RestoreInPlace(Write),
    /// Saves the namespace's objects, including its Pods and the annotations of its PVCs.
    Export,
    RestoreExport(Target),
    /// All sequences take this action together.
    ChangeOperator(Operator),
}

/// Where an export is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    /// Over the running namespace.
    Live,
    /// The namespace is deleted first, and its volumes are retained.
    Retained,
    /// The namespace is deleted first, with its volumes.
    Empty,
    /// A rehearsal in another namespace, which restores the backups and is written to. The original stays as it is.
    Elsewhere,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Refusal {
    /// The API server rejects an update that omits a protection.
    OmissionRejected,
    /// The operator does not start retained volumes, because the spec omits a protection.
    OmissionHeld,
    /// The API server rejects a section, because an earlier patch still lists it in `spec.disable`.
    StillDisabled,
    /// A new cluster does not start empty beside its backups.
    HistoryFound,
    /// A new cluster does not restore a point while the store has newer data.
    NewerBackup,
    /// The API server rejects another point for a finished restore.
    PointEdited,
    /// The operator does not start retained volumes that were restored from another point.
    OtherPoint,
    /// The PVCs have returned without their data.
    DataLost,
}

/// A way to end a refusal. All but `Revert` run a command that the refusal prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Answer {
    /// Puts the omitted section back into the manifest.
    Revert,
    Disable,
    Enable,
    Restore,
    StartEmpty,
    Confirm,
    RestoreInPlace,
    KeepVolumes,
    DiscardVolumes,
}
