//! Decides which writes make the destination equal to the source at an earlier point, and names that plan.
//!
//! A plan's ID has the destination's revision and a hash of the writes, so a later run computes the same plan from that
//! revision, even after some of it has been applied.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::{Buf, Bytes};
use kvorum_core::transfer::FailureReason as Reason;
use serde::{Deserialize, Serialize};

use crate::diff::{is_same, join};
use crate::{Kind, Result, State, Version};

/// Starts a value that kube-apiserver has encrypted.
const KUBERNETES_CIPHERTEXT: &[u8] = b"k8s:enc:";

#[derive(Clone, Copy, Debug, Default)]
pub struct Filter {
    /// Only create the keys that no longer exist.
    pub only_deleted: bool,
    /// Also write and delete keys that have or had a lease. They are written without one.
    pub include_leased: bool,
}

/// A put or a deletion of one key in the destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub key: Bytes,
    /// The key's revision in the plan, or 0 if it did not exist.
    pub(crate) expected_revision: i64,
    /// The digest of its value then, or empty. A copy of the cluster can have another value at the same revision.
    pub(crate) expected_digest: Vec<u8>,
    pub(crate) expected_size: u64,
    /// The source's version to put. Absent for a deletion.
    pub desired: Option<Version>,
    /// Its place among the writes, from 1. With 0, they are sent in the order of their keys.
    pub(crate) order: usize,
}

impl Write {
    pub fn kind(&self) -> Kind {
        match (&self.desired, self.expected_revision) {
            (None, _) => Kind::Deleted,
            (Some(_), 0) => Kind::Created,
            (Some(_), _) => Kind::Changed,
        }
    }

    /// Returns whether the key already is as this write would leave it.
    pub(crate) fn is_done(&self, current: Option<&Version>) -> bool {
        match (&self.desired, current.filter(|current| current.kind() != Kind::Deleted)) {
            (Some(desired), Some(current)) => desired.digest == current.digest && current.lease == 0,
            (desired, current) => desired.is_none() && current.is_none(),
        }
    }
}

/// A key that differs, but that the plan leaves alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skip {
    pub key: Bytes,
    pub reason: SkipReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SkipReason {
    HasLease,
    HadLease,
    /// It changed again after the range of revisions to undo.
    ChangedLater,
    /// It is a Kubernetes object that describes a process, such as a Pod.
    Transient,
    /// It is a Kubernetes object whose own deletion had already begun.
    Marked,
    /// It is a Service whose cluster IP or node port another one has now.
    AddressTaken,
    AddressUnreadable,
}

pub(crate) struct Inputs<'a> {
    pub source_prefix: &'a [u8],
    pub destination_prefix: &'a [u8],
    /// The source at the point to return to.
    pub desired: &'a State,
    /// The source at the end of the range to undo, if there is one.
    pub until: Option<&'a State>,
    /// The destination at the plan's revision.
    pub current: &'a State,
    /// The destination is the source.
    pub is_in_place: bool,
    /// The keys with a change between the end of the range and the plan.
    pub changed_later: &'a BTreeSet<Bytes>,
    pub filter: Filter,
}

impl Inputs<'_> {
    /// Returns the writes and the skipped keys, both in the order of their keys.
    pub(crate) fn decide(&self) -> Result<(Vec<Write>, Vec<Skip>)> {
        let (mut writes, mut skipped) = (Vec::new(), Vec::new());
        let (source, destination) = (self.source_prefix, self.destination_prefix);
        let rename = |key: &[u8], old: &[u8], new: &[u8]| Bytes::from([new, &key[old.len()..]].concat());
        for (desired, current) in join(self.desired, source.len(), self.current, destination.len()) {
            let key = match (current, desired) {
                (Some(current), _) => current.key.clone(),
                (None, Some(desired)) => rename(&desired.key, source, destination),
                (None, None) => continue,
            };
            let until = self.until.map(|state| state.get(&rename(&key, destination, source)));
            if !self.is_selected(desired, until, current) {
                continue;
            }
            let desired = desired.filter(|desired| !self.is_stale_copy(desired, current));
            if let Some(reason) = self.find_obstacle(&key, desired, until, current) {
                skipped.push(Skip { key, reason });
                continue;
            }
            if let Some(desired) = desired.filter(|desired| desired.key != key) {
                self.check_movable(desired)?;
            }
            let expected_revision = current.map_or(0, |current| current.revision);
            let expected_digest = current.map(|current| current.digest.clone()).unwrap_or_default();
            let expected_size = current.map_or(0, |current| current.size);
            writes.push(Write {
                key,
                expected_revision,
                expected_size,
                expected_digest,
                desired: desired.cloned(),
                order: 0,
            });
        }
        Ok((writes, skipped))
    }

    /// A move skips a key that has got a lease. Its value from an earlier copy must go, because it would never expire.
    fn is_stale_copy(&self, desired: &Version, current: Option<&Version>) -> bool {
        let is_skipped = !self.is_in_place && desired.lease != 0 && !self.filter.include_leased;
        is_skipped && current.is_some_and(|current| current.lease == 0 && current.digest != desired.digest)
    }

    fn is_selected(
        &self,
        desired: Option<&Version>,
        until: Option<Option<&Version>>,
        current: Option<&Version>,
    ) -> bool {
        let has_same_value = desired.map(|version| &version.digest) == current.map(|version| &version.digest);
        let is_equal = is_same(desired, current) || self.filter.include_leased && has_same_value;
        let is_outside_range = until.is_some_and(|until| is_same(desired, until));
        !(is_equal || is_outside_range || self.filter.only_deleted && current.is_some())
    }

    fn find_obstacle(
        &self,
        key: &Bytes,
        desired: Option<&Version>,
        until: Option<Option<&Version>>,
        current: Option<&Version>,
    ) -> Option<SkipReason> {
        let is_protected = |version: Option<&Version>| {
            !self.filter.include_leased && version.is_some_and(|version| version.lease != 0)
        };
        if is_protected(current) {
            Some(SkipReason::HasLease)
        } else if is_protected(desired) {
            Some(SkipReason::HadLease)
        } else {
            (self.is_in_place
                && until.is_some_and(|until| until != current || self.changed_later.contains(key)))
            .then_some(SkipReason::ChangedLater)
        }
    }

    fn check_movable(&self, version: &Version) -> Result<()> {
        if !self.desired.value(version)?.starts_with(KUBERNETES_CIPHERTEXT) {
            return Ok(());
        }
        Err(Reason::InvalidArgument.error(format!(
            "cannot move key \"{}\": its value starts with k8s:enc:, and Kubernetes may decrypt it only under that key. \
             Remove --dest-prefix, or copy the object through the Kubernetes API",
            version.key.escape_ascii()
        )))
    }
}

/// `REVISION-HASH`, or `REVISION-SOURCE[-UNTIL]-HASH` if the command names a time or no point. The same time can mean
/// another revision later, because it is relative or because an archive has caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlanId {
    /// The destination's revision when the plan was made.
    pub revision: i64,
    /// The revisions that the command's points meant at that time.
    pub(crate) source_revision: Option<i64>,
    pub(crate) until_revision: Option<i64>,
    hash: u64,
}

impl PlanId {
    /// With `pinned`, the ID has the revisions of the points, and is valid only for that wording of them.
    pub(crate) fn new(cluster_id: u64, inputs: &Inputs<'_>, writes: &[Write], pinned: Option<&str>) -> Self {
        let mut hash = Context::new(&SHA256);
        let mut add = |part: &[u8]| {
            hash.update(&(part.len() as u64).to_be_bytes());
            hash.update(part);
        };
        let (revision, source_revision) = (inputs.current.revision, inputs.desired.revision);
        add(&cluster_id.to_be_bytes());
        add(inputs.source_prefix);
        add(inputs.destination_prefix);
        add(&revision.to_be_bytes());
        add(&source_revision.to_be_bytes());
        pinned.into_iter().filter(|wording| !wording.is_empty()).for_each(|wording| add(wording.as_bytes()));
        for Write { key, expected_revision, expected_digest, desired, .. } in writes {
            add(key);
            add(&expected_revision.to_be_bytes());
            add(expected_digest);
            add(desired.as_ref().map_or(&[], |desired| &desired.digest));
        }
        let hash = hash.finish().as_ref().get_u64();
        let until_revision = pinned.and(inputs.until).map(|until| until.revision);
        Self { revision, source_revision: pinned.map(|_| source_revision), until_revision, hash }
    }
}

impl fmt::Display for PlanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        [self.revision]
            .into_iter()
            .chain(self.source_revision)
            .chain(self.until_revision)
            .try_for_each(|part| write!(f, "{part}-"))?;
        write!(f, "{:016x}", self.hash)
    }
}

impl FromStr for PlanId {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let revision = |text: &str| text.parse().ok().filter(|revision| *revision > 0).ok_or(());
        let (revision, source_revision, until_revision, hash) = match Vec::from_iter(text.split('-'))[..] {
            [own, hash] => (revision(own)?, None, None, hash),
            [own, source, hash] => (revision(own)?, Some(revision(source)?), None, hash),
            [own, source, until, hash] => {
                (revision(own)?, Some(revision(source)?), Some(revision(until)?), hash)
            }
            _ => return Err(()),
        };
        Ok(Self {
            revision,
            source_revision,
            until_revision,
            hash: u64::from_str_radix(hash, 16).map_err(drop)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::state;

    fn inputs<'a>(desired: &'a State, current: &'a State) -> Inputs<'a> {
        static NONE: BTreeSet<Bytes> = BTreeSet::new();
        let (source_prefix, destination_prefix, filter) = Default::default();
        Inputs {
            source_prefix,
            destination_prefix,
            desired,
            until: None,
            current,
            is_in_place: true,
            changed_later: &NONE,
            filter,
        }
    }

    fn describe(inputs: Inputs<'_>) -> String {
        let (writes, skipped) = inputs.decide().unwrap();
        let writes = writes.iter().map(|write| format!("{}:{:?}", write.key.escape_ascii(), write.kind()));
        let skipped = skipped.iter().map(|skip| format!("{}:{:?}", skip.key.escape_ascii(), skip.reason));
        Vec::from_iter(writes.chain(skipped)).join(" ")
    }

    #[test]
    fn leases_and_filters_limit_a_plan() {
        let desired = state("a=1@2 b=1@2 d=1@2 held=1@2* lost=1@2* taken=1@2");
        let current = state("b=2@3 c=1@3 d=1@3 held=1@2* new=1@3* taken=1@3*");
        let plan = |only_deleted, include_leased| {
            describe(Inputs { filter: Filter { only_deleted, include_leased }, ..inputs(&desired, &current) })
        };
        assert_eq!(
            plan(false, false),
            "a:Created b:Changed c:Deleted lost:HadLease new:HasLease taken:HasLease"
        );
        assert_eq!(plan(true, false), "a:Created lost:HadLease");
        assert_eq!(plan(false, true), "a:Created b:Changed c:Deleted lost:Created new:Deleted");
    }

    #[test]
    fn a_range_keeps_later_changes() {
        let (desired, until) = (state("a=1@2 b=1@2 c=1@2 d=1@2"), state("b=2@3 c=1@2 e=1@3"));
        let current = state("b=3@4 c=2@4 d=2@4 e=1@3 f=1@4");
        let plan = describe(Inputs { until: Some(&until), ..inputs(&desired, &current) });
        assert_eq!(plan, "a:Created e:Deleted b:ChangedLater d:ChangedLater");
    }

    #[test]
    fn a_move_renames_keys_but_no_ciphertext() {
        let moved = |desired, current| Inputs {
            source_prefix: b"a/",
            destination_prefix: b"new/",
            is_in_place: false,
            ..inputs(desired, current)
        };
        let (plain, current) = (state("a/1=1@2 a/2=1@2"), state("new/2=1@3 new/3=1@3"));
        assert_eq!(describe(moved(&plain, &current)), "new/1:Created new/3:Deleted");
        let leased = state("a/1=1@2* a/2=2@4* a/3=1@4*");
        assert_eq!(describe(moved(&leased, &current)), "new/2:Deleted new/1:HadLease new/3:HadLease");
        let (encrypted, empty) = (state("a/1=k8s:enc:aesgcm:v1:x@2"), state(""));
        assert!(moved(&encrypted, &empty).decide().unwrap_err().message.contains("\"a/1\""));
        assert_eq!(describe(Inputs { is_in_place: false, ..inputs(&encrypted, &empty) }), "a/1:Created");
    }

    #[test]
    fn an_id_depends_on_the_cluster_and_on_every_write() {
        let id = |cluster_id, desired, current, pins_source: bool| {
            let (mut desired, mut current) = (state(desired), state(current));
            (desired.revision, current.revision) = (2, 9);
            let inputs = inputs(&desired, &current);
            PlanId::new(cluster_id, &inputs, &inputs.decide().unwrap().0, pins_source.then_some("10m"))
        };
        let first = id(1, "a=1@2", "a=2@3", false);
        for other in [
            id(2, "a=1@2", "a=2@3", false),
            id(1, "a=3@2", "a=2@3", false),
            id(1, "a=1@2", "a=3@3", false),
            id(1, "a=1@2", "a=2@4", false),
            id(1, "a=1@2", "a=2@3", true),
        ] {
            assert_ne!(first, other);
            assert_eq!(other.to_string().parse(), Ok(other));
        }
        assert!(["", "9", "0-1f", "9-x", "1-2-3-4-5"].iter().all(|text| text.parse::<PlanId>().is_err()));
    }
}
