//! Sequences that break an invariant under a mutated operator. They show that the checks find such faults.
//!
//! Each fault has a patch of its name in `mutations/`, and `mutations.sh` builds one operator with all of them.

use super::action::{Action, Intent, Manifest, Section, Setup, Tool};
use super::invariant::Invariant;

pub(super) struct KnownFault {
    pub(super) name: &'static str,
    pub(super) invariant: Invariant,
    pub(super) setup: Setup,
    pub(super) actions: &'static [Action],
}

const PROTECTED: Action = Action::Apply {
    manifest: Manifest { tls: Section::Set, auth: Section::Set, ..Manifest::MINIMAL },
    force: false,
    intent: Intent::Keep,
};

pub(super) const KNOWN_FAULTS: [KnownFault; 3] = [
    // A Helm upgrade that omits two values opens the cluster.
    KnownFault {
        name: "omitted-values",
        invariant: Invariant::Closed,
        setup: Setup { tool: Tool::Helm4, replicas: 1, has_backups: false },
        actions: &[
            PROTECTED,
            Action::Apply { manifest: Manifest::MINIMAL, force: false, intent: Intent::GiveUp },
        ],
    },
    // A recreated namespace is Ready and empty beside its backups.
    KnownFault {
        name: "lost-namespace",
        invariant: Invariant::Data,
        setup: Setup { tool: Tool::Kubectl, replicas: 1, has_backups: true },
        actions: &[PROTECTED, Action::DeleteNamespace, PROTECTED],
    },
    // Retained volumes return with a new CA and new passwords.
    KnownFault {
        name: "retained-volumes",
        invariant: Invariant::Credentials,
        setup: Setup { tool: Tool::Kubectl, replicas: 1, has_backups: false },
        actions: &[PROTECTED, Action::DeleteResource { foreground: true }, PROTECTED],
    },
];
