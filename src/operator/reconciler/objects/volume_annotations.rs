//! Stores [`VolumeAnnotations`] as human-readable annotations of a PVC, so that the PVC can be identified even if no other
//! object is left.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_api::{DefaultTls, Protection};
use kvorum_planner::observed::{ProtectionRecord, RestoreRecord, VolumeAnnotations};
use kvorum_planner::tls::TlsMode;

const OWNER: &str = "kvorum.dev/owner-uid";
const CLUSTER_ID: &str = "kvorum.dev/cluster-id";
const MEMBER_ID: &str = "kvorum.dev/member-id";
const VOTERS: &str = "kvorum.dev/voters";
const NEXT_ORDINAL: &str = "kvorum.dev/next-ordinal";
const ATTEMPT: &str = "kvorum.dev/founding-attempt";
const GRANT: &str = "kvorum.dev/founding-leave";
const EPOCH: &str = "kvorum.dev/epoch";
pub(super) const TOKEN: &str = "kvorum.dev/recovery-token";
const QUARANTINED: &str = "kvorum.dev/quarantined";
const TLS: &str = "kvorum.dev/tls";
const PROTECTIONS: &str = "kvorum.dev/protections";
const ORIGIN: &str = "kvorum.dev/origin";
const COPIED_FROM: &str = "kvorum.dev/copied-from";
const RESTORE_POINT: &str = "kvorum.dev/restore-point";
const AWAITS_RESTORE: &str = "kvorum.dev/awaits-restore";
const RETIRED: &str = "kvorum.dev/retired";

/// An annotation with a value that the operator never writes. It is never ignored, because this PVC may be the only record
/// of which cluster the data belongs to.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("annotation {annotation} is {value:?}: must be {expected}")]
pub struct AnnotationError {
    pub annotation: &'static str,
    pub value: String,
    pub expected: &'static str,
}

/// Returns the annotations to set on a new PVC.
pub fn annotations_of(annotations: &VolumeAnnotations) -> BTreeMap<String, String> {
    let all = every_annotation_of(annotations).into_iter();
    all.filter_map(|(annotation, value)| Some((annotation.to_owned(), value?))).collect()
}

/// Returns every annotation key, with `None` for those that are unset. As a merge patch, it removes all earlier values.
pub fn every_annotation_of(annotations: &VolumeAnnotations) -> BTreeMap<&'static str, Option<String>> {
    let voters: Vec<_> = annotations.voters.iter().map(u32::to_string).collect();
    let sections: Vec<_> = annotations.protections.sections.iter().map(|section| section.name()).collect();
    BTreeMap::from([
        (OWNER, Some(annotations.owner.clone())),
        (CLUSTER_ID, annotations.cluster_id.map(|id| id.to_string())),
        (MEMBER_ID, annotations.member_id.map(|id| id.to_string())),
        (VOTERS, Some(voters.join(","))),
        (NEXT_ORDINAL, (annotations.next_ordinal > 0).then(|| annotations.next_ordinal.to_string())),
        (ATTEMPT, (annotations.attempt > 0).then(|| annotations.attempt.to_string())),
        (GRANT, annotations.grant.clone()),
        (EPOCH, (!annotations.epoch.is_first()).then(|| annotations.epoch.to_string())),
        (TOKEN, annotations.token.clone()),
        (QUARANTINED, annotations.quarantined.map(|since| since.to_string())),
        (TLS, format_tls(annotations)),
        (PROTECTIONS, (!sections.is_empty()).then(|| sections.join(","))),
        (ORIGIN, annotations.origin.clone()),
        (COPIED_FROM, annotations.copied_from.clone()),
        (RESTORE_POINT, annotations.restore.point.clone()),
        (AWAITS_RESTORE, annotations.restore.is_pending.then(|| "true".to_owned())),
        (RETIRED, annotations.retired.then(|| "true".to_owned())),
    ])
}

/// Parses the annotations of a PVC. Returns `None` if the operator has not annotated it.
///
/// # Errors
/// Fails if one of the operator's annotations is malformed.
pub fn parse_annotations(
    annotations: &BTreeMap<String, String>,
) -> Result<Option<VolumeAnnotations>, AnnotationError> {
    let Some(owner) = annotations.get(OWNER) else { return Ok(None) };
    let expected = "Strict or Permissive, optionally followed by a comma and Mutual, Peers, Omitted or Reverted; or absent";
    let (tls, protections) = read(annotations, TLS, expected, parse_tls)?.unwrap_or_default();
    let sections =
        read(annotations, PROTECTIONS, "a comma-separated list of auth, tls and networkPolicy", |text| {
            text.split(',').map(Protection::named).collect()
        })?;
    Ok(Some(VolumeAnnotations {
        owner: owner.clone(),
        cluster_id: read(annotations, CLUSTER_ID, "a hexadecimal ID", |text| text.parse().ok())?,
        member_id: read(annotations, MEMBER_ID, "a hexadecimal ID", |text| text.parse().ok())?,
        voters: read(annotations, VOTERS, "a comma-separated list of ordinals", parse_ordinals)?
            .unwrap_or_default(),
        next_ordinal: read(annotations, NEXT_ORDINAL, "an ordinal", |text| text.parse().ok())?
            .unwrap_or_default(),
        attempt: read(annotations, ATTEMPT, "a number of attempts", |text| text.parse().ok())?
            .unwrap_or_default(),
        grant: annotations.get(GRANT).cloned(),
        epoch: read(annotations, EPOCH, "an epoch such as 1-7f3c09", |text| text.parse().ok())?
            .unwrap_or_default(),
        token: annotations.get(TOKEN).cloned(),
        quarantined: read(annotations, QUARANTINED, "a timestamp, or absent", |text| text.parse().ok())?,
        tls,
        protections: ProtectionRecord { sections: sections.unwrap_or_default(), ..protections },
        origin: annotations.get(ORIGIN).cloned(),
        copied_from: annotations.get(COPIED_FROM).cloned(),
        restore: RestoreRecord {
            point: annotations.get(RESTORE_POINT).cloned(),
            is_pending: read(annotations, AWAITS_RESTORE, "true, or absent", parse_true)?.unwrap_or_default(),
        },
        retired: read(annotations, RETIRED, "true, or absent", parse_true)?.unwrap_or_default(),
    }))
}

fn read<T>(
    annotations: &BTreeMap<String, String>,
    annotation: &'static str,
    expected: &'static str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, AnnotationError> {
    let Some(value) = annotations.get(annotation) else { return Ok(None) };
    match parse(value) {
        Some(parsed) => Ok(Some(parsed)),
        None => Err(AnnotationError { annotation, value: value.clone(), expected }),
    }
}

/// Follows the TLS mode with the protections that the spec does not show, as in `Strict,Mutual`.
fn format_tls(annotations: &VolumeAnnotations) -> Option<String> {
    let mut words = vec![format!("{:?}", annotations.tls)];
    words.extend(annotations.protections.default_tls.map(|default| format!("{default:?}")));
    words.extend(annotations.protections.was_reverted.then(|| "Reverted".to_owned()));
    (!annotations.tls.is_off() || words.len() > 1).then(|| words.join(","))
}

fn parse_tls(text: &str) -> Option<(TlsMode, ProtectionRecord)> {
    let mut words = text.split(',');
    let mode = serde_json::from_value(words.next()?.into()).ok()?;
    let mut protections = ProtectionRecord::default();
    for word in words {
        match word {
            "Mutual" => protections.default_tls = Some(DefaultTls::Mutual),
            "Peers" => protections.default_tls = Some(DefaultTls::Peers),
            // Kvorum 0.7 added this while the spec omitted a section.
            "Omitted" => {}
            "Reverted" => protections.was_reverted = true,
            _ => return None,
        }
    }
    Some((mode, protections))
}

fn parse_true(text: &str) -> Option<bool> {
    (text == "true").then_some(true)
}

fn parse_ordinals(text: &str) -> Option<BTreeSet<u32>> {
    let parts = text.split(',').filter(|part| !part.is_empty());
    parts.map(|part| part.parse().ok()).collect()
}
