//! Chooses the missing objects of a namespace that return, and their order. Does no I/O beyond reading the states.

use std::collections::{BTreeMap, BTreeSet};

use super::{Object, ObjectKey};
use crate::{Result, Skip, SkipReason, State, Write};

pub(crate) const SERVICES: &str = "services/specs";

/// Ends a cycle of owners.
const OWNERS_MAX: usize = 32;
const NAMED_MAX: usize = 20;

#[derive(Default)]
pub(crate) struct Selection {
    /// In the order of their keys.
    pub writes: Vec<Write>,
    pub skipped: Vec<Skip>,
    pub warnings: Vec<String>,
}

/// `missing` creates every missing key under `prefix`. `services` has the values of the Services in `current`.
pub(crate) fn select(
    prefix: &[u8],
    namespace: &str,
    missing: Vec<Write>,
    [desired, current, services]: [&State; 3],
) -> Result<Selection> {
    let taken = allocations(services)?;
    let mut selection = Selection::default();
    let mut objects = Vec::new();
    let mut unreadable = BTreeMap::<String, usize>::new();
    for write in missing {
        let key = ObjectKey::parse(prefix, &write.key).filter(|key| key.belongs_to(namespace));
        let Some((key, version)) = key.zip(write.desired.as_ref()) else { continue };
        let object = Object::parse(&desired.value(version)?);
        if let Some(reason) = obstacle(key, object.as_ref(), taken.as_ref()) {
            selection.skipped.push(Skip { key: write.key, reason });
            continue;
        }
        match &object {
            None => *unreadable.entry(key.resource.to_owned()).or_default() += 1,
            Some(claim) if key.resource == "persistentvolumeclaims" => {
                selection
                    .warnings
                    .extend(claim.volume().map(|volume| describe_volume(prefix, key.name, &volume, current)));
            }
            Some(_) => {}
        }
        objects
            .push((if key.is_namespace() { 0 } else { version.create_revision }, object.unwrap_or_default()));
        selection.writes.push(write);
    }
    for (order, index) in owners_first(&objects).into_iter().enumerate() {
        selection.writes[index].order = order + 1;
    }
    if !unreadable.is_empty() {
        let counts =
            Vec::from_iter(unreadable.iter().map(|(resource, count)| format!("{resource} ({count})")));
        selection.warnings.push(format!(
            "these objects are encrypted: {}. They return unchecked, so the plan does not show their volumes, or whether \
             they were already being deleted. The API server still needs their key",
            counts.join(", ")
        ));
    }
    selection.warnings.extend(describe_replaced(prefix, namespace, desired, current));
    Ok(selection)
}

/// Names the objects that have been created again with other content, for example by GitOps.
fn describe_replaced(prefix: &[u8], namespace: &str, desired: &State, current: &State) -> Option<String> {
    let replaced = Vec::from_iter(desired.versions().filter_map(|old| {
        let key = ObjectKey::parse(prefix, &old.key).filter(|key| key.namespace == Some(namespace))?;
        let new = current.get(&old.key)?;
        let is_replaced = new.create_revision != old.create_revision && new.digest != old.digest;
        (is_replaced && !key.is_transient())
            .then(|| format!("{}/{}", key.resource, key.name).escape_debug().to_string())
    }));
    let (named, others) = replaced.split_at(replaced.len().min(NAMED_MAX));
    let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (!named.is_empty()).then(|| {
        format!("these objects exist again, and keep their new content: {}{others}", named.join(", "))
    })
}

/// Returns `None` if a Service cannot be read.
fn allocations(services: &State) -> Result<Option<BTreeSet<String>>> {
    let mut taken = BTreeSet::new();
    for version in services.versions() {
        let Some(own) = Object::parse(&services.value(version)?).and_then(|service| service.allocations())
        else {
            return Ok(None);
        };
        taken.extend(own);
    }
    Ok(Some(taken))
}

fn obstacle(
    key: ObjectKey<'_>,
    object: Option<&Object>,
    taken: Option<&BTreeSet<String>>,
) -> Option<SkipReason> {
    if key.is_transient() {
        return Some(SkipReason::Transient);
    }
    if object.is_some_and(|object| object.is_marked) {
        return Some(SkipReason::Marked);
    }
    if key.resource != SERVICES {
        return None;
    }
    match (object.and_then(Object::allocations), taken) {
        (Some(own), _) if own.is_empty() => None,
        (Some(own), Some(taken)) => {
            own.iter().any(|one| taken.contains(one)).then_some(SkipReason::AddressTaken)
        }
        _ => Some(SkipReason::AddressUnreadable),
    }
}

fn describe_volume(prefix: &[u8], claim: &str, volume: &str, current: &State) -> String {
    let key = [prefix, b"persistentvolumes/", volume.as_bytes()].concat();
    let outcome = match current.get(&key) {
        Some(found) if !found.is_marked => "which still exists; check that it binds again",
        _ => "which is gone. The undo does not bring back its data, so the claim will be Lost",
    };
    format!(
        "the claim {} used the PersistentVolume {}, {outcome}",
        claim.escape_debug(),
        volume.escape_debug()
    )
}

/// Returns the indexes by create revision. An object that a younger one has adopted follows that owner.
fn owners_first(objects: &[(i64, Object)]) -> Vec<usize> {
    let by_uid =
        BTreeMap::from_iter(objects.iter().enumerate().map(|(index, (_, object))| (&object.uid, index)));
    let mut ranks = Vec::from_iter(objects.iter().map(|(revision, _)| (*revision, 0)));
    for _ in 0..OWNERS_MAX {
        let before = ranks.clone();
        for (rank, (_, object)) in ranks.iter_mut().zip(objects) {
            let owners = object.owners.iter().filter_map(|uid| Some(before[*by_uid.get(uid)?]));
            *rank = owners.map(|(revision, depth)| (revision, depth + 1)).fold(*rank, Ord::max);
        }
        if ranks == before {
            break;
        }
    }
    let mut indexes = Vec::from_iter(0..objects.len());
    indexes.sort_by_key(|index| ranks[*index]);
    indexes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_that_exists_again_with_other_content_is_named() {
        let desired = crate::state::tests::state(
            "/secrets/a/new=1@2 /secrets/a/same=1@3 /secrets/b/new=1@4 /pods/a/p=1@5",
        );
        let current = crate::state::tests::state(
            "/secrets/a/new=2@7 /secrets/a/same=1@8 /secrets/b/new=2@9 /pods/a/p=2@9",
        );
        assert!(describe_replaced(b"/", "a", &desired, &current).unwrap().ends_with("content: secrets/new"));
        assert_eq!(describe_replaced(b"/", "a", &desired, &desired), None);
    }

    #[test]
    fn an_owner_comes_first_even_if_it_is_younger() {
        let object = |revision, uid: &str, owner: &str| {
            let text = format!(
                r#"{{"apiVersion":"a/v1","kind":"A","metadata":{{"uid":"{uid}","ownerReferences":[{{"uid":"{owner}"}}]}}}}"#
            );
            (revision, Object::parse(&text.into()).unwrap())
        };
        let objects = [
            object(3, "leaf", "child"),
            object(2, "child", "root"),
            object(9, "root", "gone"),
            object(5, "other", ""),
        ];
        assert_eq!(owners_first(&objects), [3, 2, 1, 0]);
        assert_eq!(owners_first(&[object(2, "a", "b"), object(1, "b", "a")]).len(), 2);
    }
}
