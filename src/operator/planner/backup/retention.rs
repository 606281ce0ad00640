//! Holds back a retention that could be meant as months, such as `6m`.
//!
//! A stored schedule may have one, so the backup's Pod gets no retention at all.

use kvorum_api::BackupRetention;
use kvorum_core::units::describe_ambiguous_minutes;

use super::Cause;
use crate::reported::BackupReason;

pub(super) const SHORT_RETENTION: &str = BackupReason::ShortRetention.name();

/// Returns why the retention must delete nothing.
pub fn refusal(retention: &BackupRetention) -> Option<Cause> {
    let problem = describe_ambiguous_minutes("spec.retention.maxAge", retention.max_age.as_deref()?)?;
    Some(Cause::new(SHORT_RETENTION, format!("Backups are saved, but none is deleted, because {problem}")))
}
