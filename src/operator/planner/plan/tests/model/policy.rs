//! A third party that rewrites the operator's writes, as a mutating webhook does, and the operator's memory of that.
//!
//! The policy also stamps each write, so every write changes its object. A world without a policy has none of this state.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::World;
use crate::rewrites::{Digest, Rewrites, Stored, Verdict, Write};
use crate::step::{OwnedResources, Step};

/// A kind of write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::plan::tests) enum Kind {
    Finalizer,
    Service,
    Budget,
    IngressRules,
    PodMetadata,
    ClaimMetadata,
    VolumeSize,
    RoleLabel,
    VolumeRecord,
}

impl Kind {
    /// The kinds that exist only here. The Pods and the volumes of the world hold the other two.
    pub(in crate::plan::tests) const OWNED: [Kind; 7] = [
        Kind::Finalizer,
        Kind::Service,
        Kind::Budget,
        Kind::IngressRules,
        Kind::PodMetadata,
        Kind::ClaimMetadata,
        Kind::VolumeSize,
    ];

    fn object(self) -> &'static str {
        match self {
            Kind::Finalizer => "KvorumCluster",
            Kind::Service => "Service",
            Kind::Budget => "PodDisruptionBudget",
            Kind::IngressRules => "NetworkPolicy",
            Kind::PodMetadata | Kind::RoleLabel => "Pod",
            Kind::ClaimMetadata | Kind::VolumeSize | Kind::VolumeRecord => "PVC",
        }
    }

    fn wanted(self, wanted: &OwnedResources) -> Digest {
        Digest::of(&match self {
            Kind::Finalizer => u32::from(wanted.finalizer),
            Kind::Budget => wanted.min_available,
            Kind::PodMetadata => u32::from(wanted.has_voter_down),
            _ => 0,
        })
    }
}

#[derive(Clone, Default, PartialEq)]
pub(in crate::plan::tests) struct Policy {
    /// The kinds that the policy rewrites.
    pub(in crate::plan::tests) rewrites: BTreeSet<Kind>,
    /// How many writes were rewritten.
    pub(in crate::plan::tests) count: usize,
    /// What each kind of [`Kind::OWNED`] holds, unless its last write was rewritten.
    applied: BTreeMap<Kind, Digest>,
    /// How often each object has changed.
    versions: BTreeMap<&'static str, u32>,
    /// What this operator last sent of each kind that was rewritten, unless another client has changed the object since.
    futile: BTreeMap<Kind, Digest>,
    pub(super) memory: Rewrites,
    /// The last step that has failed.
    pub(super) failed: Option<Step>,
}

impl Policy {
    /// Returns the kinds that differ from `wanted` and that the operator does not skip.
    pub(super) fn drifted(&mut self, wanted: &OwnedResources, is_new: bool, now: Timestamp) -> Vec<Kind> {
        let mut drifted = Vec::new();
        for kind in Kind::OWNED {
            let write = self.write(kind, kind.wanted(wanted), is_new);
            if self.applied.get(&kind) != Some(&write.wanted)
                && !matches!(self.memory.check(&write, now), Verdict::Skip(_))
            {
                drifted.push(kind);
            }
        }
        drifted
    }

    fn write(&self, kind: Kind, wanted: Digest, is_new: bool) -> Write {
        Write {
            name: format!("{kind:?}"),
            object: kind.object().to_owned(),
            wanted,
            live: self.versions.get(kind.object()).map(Digest::of),
            is_required: !Kind::OWNED.contains(&kind) || (kind == Kind::IngressRules && is_new),
        }
    }

    /// Returns whether the step can go on.
    fn send(&mut self, kind: Kind, wanted: Digest, is_new: bool, now: Timestamp) -> bool {
        let write = self.write(kind, wanted, is_new);
        match self.memory.check(&write, now) {
            Verdict::Send => {}
            Verdict::Skip(_) => return true,
            Verdict::Fail(_) => return false,
        }
        assert!(write.is_required || self.futile.get(&kind) != Some(&wanted), "{kind:?} is written again");
        let version = self.versions.entry(kind.object()).or_default();
        *version += 1;
        let mut stored =
            Stored { content: Digest::of(version), fields: Vec::new(), is_watched: true, lacks_data: false };
        if self.rewrites.contains(&kind) {
            self.count += 1;
            self.applied.remove(&kind);
            self.futile.insert(kind, wanted);
            stored.fields.push("spec.field".to_owned());
        } else {
            self.applied.insert(kind, wanted);
            self.futile.remove(&kind);
        }
        self.memory.record(&write, stored, now).is_none() || !write.is_required
    }

    /// Returns what decides the future, without the versions, which only grow.
    pub(super) fn key(&self) -> impl std::hash::Hash {
        (&self.rewrites, &self.applied, &self.futile)
    }

    /// Another client changes an annotation of every object.
    pub(in crate::plan::tests) fn touch_objects(&mut self) {
        self.versions.values_mut().for_each(|version| *version += 1);
        self.futile.clear();
    }

    pub(in crate::plan::tests) fn restart_operator(&mut self) {
        (self.memory, self.failed) = (Rewrites::default(), None);
        self.futile.clear();
    }
}

impl World {
    /// Installs a policy that rewrites these kinds, or changes the installed one.
    pub(in crate::plan::tests) fn rewrite(&mut self, kinds: &[Kind]) -> &mut Policy {
        let policy = self.policy.get_or_insert_default();
        policy.rewrites = kinds.iter().copied().collect();
        policy
    }

    pub(super) fn is_new(&self) -> bool {
        self.list.is_empty()
    }

    /// Writes the drifted kinds of [`Kind::OWNED`]. Returns whether the step can go on.
    pub(super) fn sync_through_policy(&mut self, wanted: &OwnedResources) -> bool {
        let is_new = self.is_new();
        let Some(policy) = &mut self.policy else { return true };
        let mut can_go_on = true;
        for kind in policy.drifted(wanted, is_new, self.now) {
            can_go_on &= policy.send(kind, kind.wanted(wanted), is_new, self.now);
        }
        can_go_on
    }

    /// Returns whether the write of a role label or of a volume record takes effect.
    pub(super) fn admits(&mut self, kind: Kind) -> bool {
        let now = self.now;
        self.policy.as_mut().is_none_or(|policy| policy.send(kind, Digest::of(&0), false, now))
    }
}
