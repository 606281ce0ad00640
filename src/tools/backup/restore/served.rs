//! Makes a plan that needs no denied or cold object.
//!
//! A listing does not show whether the store serves an object. So the plan's base and its last segment are opened first,
//! and the plan is made again without one that is withheld for good. For example, if Friday's snapshot is cold, the
//! restore starts from Thursday's and replays the archive. [`withheld::assess`] then asks before anything is skipped.

use std::borrow::Cow;

use super::Selection;
use super::plan::{self, Plan};
use super::withheld::{self, Purpose};
use crate::catalog::Catalog;
use crate::catalog::withheld::{Subject, Summary, Withheld, is_withheld};
use crate::error::Result;
use crate::store::Store;

/// Records the objects that it skips in the plan and in the catalog.
pub(crate) async fn prepare(
    store: &Store,
    catalog: &mut Catalog,
    selection: &Selection,
    purpose: Purpose,
) -> Result<Plan> {
    let first = choose(store, catalog, selection, purpose).await;
    let mut plan = first.map_err(|error| withheld::explain(catalog, selection, error))?;
    let seen_revision = plan.seen_revision;
    // A skipped object must not lead to the data of another cluster.
    let selection = &Selection { history: Some(plan.base.info.history.clone()), ..selection.clone() };
    let mut served = Cow::Borrowed(&*catalog);
    let mut skipped = Vec::new();
    while let Some(object) = find_unserved(store, &plan).await {
        let is_named = selection.backup.is_some() && matches!(object.subject, Subject::Snapshot { .. });
        if object.is_transient() || is_named {
            return Err(object.error);
        }
        remove(served.to_mut(), &object.subject);
        skipped.push(object);
        plan = choose(store, &served, selection, purpose).await.map_err(|error| {
            match Summary::of(&skipped) {
                Some(found) if !error.reason.is_transient() => found.first.error.reason.error(format!(
                    "{}. Make it readable. Without it, {:.600}. The cause: {}",
                    found.describe(),
                    error.message,
                    found.first.error
                )),
                _ => error,
            }
        })?;
    }
    let names = skipped.iter().map(Withheld::name).collect();
    skipped.into_iter().for_each(|object| catalog.withhold(object));
    Ok(Plan { seen_revision, skipped: names, ..plan })
}

async fn choose(store: &Store, catalog: &Catalog, selection: &Selection, purpose: Purpose) -> Result<Plan> {
    match purpose {
        Purpose::Restore => plan::prepare(store, catalog, selection).await,
        Purpose::Fetch => plan::newest_backup(catalog, selection).map(Plan::backup_only),
    }
}

async fn find_unserved(store: &Store, plan: &Plan) -> Option<Withheld> {
    let segment = plan
        .segments
        .last()
        .map(|name| (name.path(&plan.chain), Subject::Segment { chain: plan.chain.clone(), name: *name }));
    let base = (plan.base.snapshot_path(), Subject::Snapshot { backup: plan.base.info.name.clone() });
    for (path, subject) in segment.into_iter().chain([base]) {
        if let Some(error) = store.stream(&path).await.err().filter(is_withheld) {
            return Some(Withheld { subject, error });
        }
    }
    None
}

fn remove(catalog: &mut Catalog, subject: &Subject) {
    match subject {
        Subject::Snapshot { backup } => catalog.backups.retain(|other| other.info().name != *backup),
        Subject::Segment { chain, name } => {
            for own in catalog.chains.iter_mut().filter(|own| own.id == *chain) {
                // Later segments and heartbeats would be a trace of the revisions that are skipped.
                own.segments.retain(|other| other != name && other.after < name.last);
            }
        }
        Subject::Manifest(_)
        | Subject::Header(_)
        | Subject::Declaration { .. }
        | Subject::Assignments { .. } => {}
    }
}
