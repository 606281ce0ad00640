//! Estimates when Kubernetes' garbage collector has finished with a deleted namespace.
//!
//! The collector queues the dependents of each deleted owner, and remembers that the owner is gone. If a dependent returns
//! before its turn, the collector deletes it, although the owner has returned too. Nothing in the store shows that queue.

use std::time::Duration;

use jiff::Timestamp;

use super::moment::one_key;
use super::{Object, ObjectKey, namespace_key};
use crate::{Kind, Plan, Result, Revisions, Undo, Version};

/// With the default limit of kube-controller-manager, the collector sends 40 requests a second, and up to two for an object.
const TIME_PER_DEPENDENT: Duration = Duration::from_millis(50);

impl Undo {
    /// Returns how long to wait before the first write. That is zero unless a namespace has just been deleted.
    pub async fn collector_backlog(&mut self, plan: &Plan) -> Result<Duration> {
        let Some(namespace) = &self.namespace else { return Ok(Duration::ZERO) };
        let (past, prefix) = (&mut self.source, &self.keys.name);
        let is_event = |key| ObjectKey::parse(prefix, key).is_some_and(|key| key.resource == "events");
        let mut dependents = plan.skipped.iter().filter(|skip| !is_event(&skip.key)).count();
        for version in plan.writes.iter().filter_map(|write| write.desired.as_ref()) {
            let object = Object::parse(&plan.desired.value(version)?);
            dependents += usize::from(object.is_none_or(|object| !object.owners.is_empty()));
        }
        if plan.writes.is_empty() || past.is_foreign().await? {
            return Ok(Duration::ZERO);
        }

        let (key, mut deleted) = (one_key(&namespace_key(prefix, namespace)), None);
        let mut visit = |version: Version| {
            deleted = deleted.max((version.kind() == Kind::Deleted).then_some(version.revision));
        };
        let revisions = Revisions::between(plan.desired.revision, plan.id.revision);
        let mut coverage = past.search_cluster(&key, revisions, &mut visit).await?;
        past.fill_gaps(&key, &mut coverage, &mut visit).await?;
        let Some(deleted) = deleted else { return Ok(Duration::ZERO) };
        let time = past.times([deleted].into(), true).await.remove(&deleted).map(|received| received.time);
        Ok(remaining(dependents, time, Timestamp::now()))
    }
}

fn remaining(dependents: usize, deleted: Option<Timestamp>, now: Timestamp) -> Duration {
    let elapsed = deleted.and_then(|time| now.duration_since(time).try_into().ok()).unwrap_or_default();
    TIME_PER_DEPENDENT.saturating_mul(dependents.try_into().unwrap_or(u32::MAX)).saturating_sub(elapsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_deletion_of_many_dependents_delays_the_undo() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let wait =
            |dependents, deleted: Option<i64>| remaining(dependents, deleted.map(at), at(100)).as_secs();
        assert_eq!([wait(10, Some(100)), wait(300, Some(40)), wait(300, Some(95))], [0, 0, 10]);
        // The time is unknown, or from a clock that is ahead.
        assert_eq!([wait(300, None), wait(300, Some(5000))], [15, 15]);
    }
}
