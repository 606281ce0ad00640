//! Finds the reasons to refuse a restore in place. All but `late_question` are known before any member stops.

use kvorum_api::ConditionReason;
use kvorum_core::feature::FeatureLevel;

use crate::arguments::names;
use crate::assess::assess;
use crate::feature::{cluster_level, requested_level};
use crate::import::{self, Admission, JobKind, Verification, accept};
use crate::observed::Observed;
use crate::observed::membership::Membership;
use crate::validate::bytes;

const LOWERING_FEATURE_LEVEL: FeatureLevel = FeatureLevel(4);

/// A refusal uses up the confirmation.
const CONFIRM_AGAIN: &str = ". Then confirm again";

/// Returns why the old members must not be stopped.
pub(super) fn blocker(observed: &Observed) -> Option<String> {
    let level = [cluster_level(observed), requested_level(&observed.spec)];
    let is_halted = observed.facts().update_halted && observed.list().is_some();
    let lowers = observed.spec.recovery.restore.as_ref().is_some_and(|request| request.lower_revisions);
    let blockers = [
        (observed.spec.paused, "spec.paused is true; set it to false"),
        (
            assess(observed).is_paused() || crate::auth::is_omitted(observed),
            "the spec omits a section that protects the data; set or disable it, as status.nextStep says",
        ),
        (observed.hibernates(), "spec.hibernate is true; set it to false"),
        (
            observed.is_forwarding(),
            "the cluster forwards to the source in spec.bootstrap.migrate; stop that first",
        ),
        (observed.job(JobKind::Promote).is_some(), "a step of the migration in spec.bootstrap is running"),
        (observed.has_way_back(), "the migration in spec.bootstrap still has a way back; finish it first"),
        (
            crate::old_members::guard(observed).is_some(),
            "members run Kvorum 0.4 or older; upgrade them first, as the condition FeatureLevelReady says",
        ),
        (level.contains(&Some(FeatureLevel::BASE)), "a restore needs feature level 1; upgrade the cluster"),
        (
            lowers && cluster_level(observed) < Some(LOWERING_FEATURE_LEVEL),
            "spec.recovery.restore.lowerRevisions needs feature level 4; upgrade the cluster",
        ),
        (is_halted, "a rolling update is halted, so new members could not start; fix or revert the spec"),
        (
            observed.auth.credential_error.is_some() || observed.tls.is_unusable,
            "new members could not start; see the conditions AuthReady and TLSReady",
        ),
    ];
    if let Some((_, cause)) = blockers.into_iter().find(|(applies, _)| *applies) {
        return Some(cause.to_owned());
    }
    if let Some(membership) = Membership::of(observed).filter(|membership| !membership.unmanaged.is_empty()) {
        let names = membership.unmanaged_names().join(", ");
        return Some(format!("the operator cannot stop the unmanaged members {names}; remove them"));
    }
    let (name, _) = observed
        .running()
        .find(|(name, _)| observed.volume(name).is_some_and(|volume| volume.is_terminating()))?;
    Some(format!(
        "PVC {name} is Terminating, so stopping its member would delete it; replace that member first"
    ))
}

/// Returns a message if the verification could not decrypt the data.
pub(super) fn lacks_key(verified: &Verification) -> Option<String> {
    let message = "the backup is encrypted, and no private key was given; set spec.recovery.restore.identitySecret, \
                   or --identity-secret in the plugin";
    verified.ciphertext_only.then(|| message.to_owned())
}

/// Returns a message if the restore would refuse until `accept` names a risk.
pub(super) fn open_question(observed: &Observed, verified: &Verification) -> Option<String> {
    verified.question.as_ref().map(|question| reword(observed, question))
}

/// Replaces the `--accept` in a message of the verification, if it has one, with the edit that has the same effect.
pub(super) fn reword(observed: &Observed, message: &str) -> String {
    accept::reword(observed, message).map_or_else(|| message.to_owned(), |text| text + CONFIRM_AGAIN)
}

/// Returns a message if the load has refused such a risk. The archiver runs until the old members stop, so a change of
/// users can reach the store after the verification.
pub(super) fn late_question(observed: &Observed) -> Option<String> {
    if assess(observed).is_paused() || observed.is_restore_withdrawn() {
        return None;
    }
    let load = import::decide(observed)?;
    (load.reason == ConditionReason::RiskNotAccepted).then(|| load.message + CONFIRM_AGAIN)
}

/// Returns a message unless the verified data is known to fit the new members' space quota.
pub(super) fn exceeds_quota(
    observed: &Observed,
    verified: &Verification,
    admission: &Admission,
) -> Option<String> {
    exceeds(observed, verified.store_bytes, admission.quota_bytes)
}

/// Like [`exceeds_quota`], without asking the platform. The volumes may have grown beyond their declared size.
pub(super) fn exceeds_own_quota(observed: &Observed, needed: Option<i64>) -> Option<String> {
    let reported = observed.memory().storage.and_then(|storage| storage.quota_bytes.try_into().ok());
    exceeds(
        observed,
        needed,
        observed.declared_storage.map(|storage| storage.default_quota_bytes).max(reported),
    )
}

fn exceeds(observed: &Observed, needed: Option<i64>, default_quota: Option<u64>) -> Option<String> {
    let Some(needed) = needed else {
        return Some(
            "the verification reported no size, so the data may not fit the space quota; update spec.image"
                .to_owned(),
        );
    };
    let reported = observed.memory().storage.map(|storage| storage.quota_bytes);
    let declared = observed.grown_spec().storage.quota.as_deref().and_then(bytes).map(|quota| quota as i64);
    let quota = match names(&observed.spec, &["quota-backend-bytes"]) {
        true => reported,
        false => declared.or(default_quota.and_then(|quota| quota.try_into().ok())).or(reported),
    };
    let quota = quota.filter(|quota| needed > *quota)?;
    Some(format!(
        "the data needs {} MiB, but the space quota is {} MiB; raise spec.storage.size and spec.storage.quota",
        (needed >> 20) + 1,
        quota >> 20
    ))
}
