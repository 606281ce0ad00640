//! A member's Pod, or its child process on the local platform.

use crate::settings::Settings;

/// A Pod or a child process.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberPod {
    pub state: PodState,
    /// The container has restarted and has not been ready since. A crash-looping container is briefly `Running`
    /// after each restart.
    pub has_restarted: bool,
    /// The settings that it was started with.
    pub settings: Settings,
    /// It was started with the operator's default for `minRetention`, which a Pod from an operator of 0.7 lacks.
    pub has_default_compaction: bool,
    /// It runs in inspect-only mode.
    pub is_inspect_only: bool,
    /// The URL at which the operator reaches its client port. `None` while it stops, because a response would
    /// suggest that it keeps serving.
    pub client_url: Option<String>,
    /// The platform routes clients to it. This lags behind [`PodState::Running`] and its first response.
    pub ready: bool,
    /// When it was removed from the client Service's endpoints, if it was. A platform without Services reports
    /// the earliest time.
    pub left_service_at: Option<jiff::Timestamp>,
    /// The node that it runs on.
    pub node: Option<String>,
    /// When the Pod was created, if known. Container restarts do not change it.
    pub created: Option<jiff::Timestamp>,
    /// The volume has grown since the Pod was created, and a new Pod would get a larger quota or file system.
    pub quota_outdated: bool,
    /// The value that the resource's annotation [`crate::names::RESTART`] had when the Pod was created.
    pub restart: Option<String>,
    /// Why a sidecar keeps the Pod unready although the server runs.
    pub sidecar_failure: Option<String>,
    /// Set while Velero fills the volume through this Pod.
    pub file_restore: Option<FileRestore>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileRestore {
    /// The server that starts afterwards cannot join a cluster that lists it at another address.
    pub has_strict_peer_urls: bool,
}

/// The lifecycle state of a [`MemberPod`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodState {
    /// It is being scheduled, or waits for its volume or image.
    Starting {
        detail: String,
    },
    Running,
    /// It does not run, and the platform keeps retrying, as after a crash or a failed image pull.
    Failing {
        detail: String,
    },
    /// It has terminated and must be recreated.
    Terminated {
        detail: String,
    },
    /// It is terminating.
    Stopping,
}

impl PodState {
    /// Returns whether it is starting normally.
    pub fn is_starting(&self) -> bool {
        matches!(self, Self::Starting { .. })
    }

    /// Returns whether it has terminated for good.
    pub fn is_terminated(&self) -> bool {
        matches!(self, Self::Terminated { .. })
    }

    /// Returns whether it is terminating.
    pub fn is_stopping(&self) -> bool {
        *self == Self::Stopping
    }
}

impl MemberPod {
    /// Returns whether it has a node and is not leaving it. A local process needs none.
    pub(crate) fn is_scheduled(&self) -> bool {
        match self.state {
            PodState::Starting { .. } => self.node.is_some(),
            PodState::Running | PodState::Failing { .. } => true,
            PodState::Stopping | PodState::Terminated { .. } => false,
        }
    }

    /// Returns whether it is known to have existed for at least `age`.
    pub(crate) fn is_older(&self, now: jiff::Timestamp, age: jiff::SignedDuration) -> bool {
        self.created.is_some_and(|created| now.duration_since(created) >= age)
    }

    /// Returns the cause if it has failed or terminated.
    pub fn down(&self) -> Option<&str> {
        match &self.state {
            PodState::Failing { detail } | PodState::Terminated { detail } => Some(detail),
            PodState::Starting { .. } | PodState::Running | PodState::Stopping => None,
        }
    }
}
