//! Keeps plaintext out of a store with `Age` encryption, and reports whether its backups were ever decrypted.
//!
//! | If | Then |
//! |---|---|
//! | The helper's image cannot encrypt | It exits on the unknown flag before it writes |
//! | The CRD dropped the recipients | No backup or archiver starts |
//! | An archiver started before encryption was turned on | It is deleted at once, without a handover |
//! | The schedule omits the encryption of its newest backup, and does not disable it | No backup or archiver starts |
//! | Only the store shows that the newest backup is encrypted | The helper refuses |
//! | No drill has decrypted a backup with the key of a current recipient | `DecryptionVerified` is false |

use aws_lc_rs::digest::{SHA256, digest};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::ResourceExt;
use kvorum_api::ConditionStatus::{self, False, True, Unknown};
use kvorum_api::{
    BackupStore, Decryption, HelperPodSettings, KvorumBackup, KvorumBackupSchedule,
    KvorumBackupScheduleStatus, KvorumBackupStatus, KvorumCluster, ScheduleProtection,
};
use kvorum_core::transfer::FailureReason;
use kvorum_core::types::Release;

use super::{Cause, release};
use crate::reported::BackupReason;

pub const DECRYPTION_VERIFIED: &str = "DecryptionVerified";

/// The reason of a backup or a schedule that would follow an encrypted backup with plaintext.
pub const ENCRYPTION_OMITTED: &str = BackupReason::EncryptionOmitted.name();

/// The flag of `kvorumctl` that names one recipient. Older releases exit on it.
pub const ENCRYPT_FLAG: &str = "--encrypt-to=";

/// The first release that encrypts and decrypts.
const FIRST_RELEASE: Release = Release { major: 0, minor: 4 };

/// The key of the Secret [`digest_secret_name`].
pub const DIGEST_KEY: &str = "key";

/// Returns the name of the Secret that keys the digests beside the ciphertext. It decrypts nothing.
pub fn digest_secret_name(cluster: &str) -> String {
    format!("{cluster}-digest-key")
}

/// Returns whether a Pod with these settings is known to accept the digest key. While the members' image changes, the
/// status still has the previous release.
pub fn accepts_digest_key(cluster: &KvorumCluster, pod: &HelperPodSettings) -> bool {
    let is_settled = cluster.status.as_ref().is_some_and(|status| {
        Some(status.observed_generation) == cluster.metadata.generation && status.operation.is_none()
    });
    pod.image.is_none() && is_settled && is_supported_by(cluster)
}

/// Returns whether the members' image is known to encrypt and decrypt.
pub fn is_supported_by(cluster: &KvorumCluster) -> bool {
    release(cluster).is_some_and(|release| release >= FIRST_RELEASE)
}

/// Returns whether the archiver writes plaintext although the schedule's store is encrypted.
pub(super) fn is_forbidden(archiver: &Pod, store: &BackupStore) -> bool {
    let containers = archiver.spec.iter().flat_map(|spec| &spec.containers);
    let mut args = containers.flat_map(|container| container.args.iter().flatten());
    store.age().is_some() && !args.any(|arg| arg.starts_with(ENCRYPT_FLAG))
}

/// Returns why the schedule must start no writer. `newest` is its last successful backup. The admission policy may be
/// absent.
pub(super) fn find_omission(
    schedule: &KvorumBackupSchedule,
    newest: Option<&KvorumBackupStatus>,
) -> Option<Cause> {
    let spec = &schedule.spec;
    let is_omitted = spec.store.age().is_none() && !spec.disable.contains(&ScheduleProtection::Encryption);
    (is_omitted && newest?.encrypted).then(|| schedule_omission(schedule, &schedule.name_any()))
}

/// Restates an archiver's refusal of plaintext, which names flags, with the fields of its schedule.
pub(super) fn explain_for_archiver(cause: Cause, schedule: &KvorumBackupSchedule) -> Cause {
    if is_refusal(&cause) { schedule_omission(schedule, &schedule.name_any()) } else { cause }
}

/// Like [`explain_for_archiver`], for a backup.
pub(super) fn explain_for_backup(cause: Cause, backup: &KvorumBackup) -> Cause {
    match &backup.spec.schedule_name {
        _ if !is_refusal(&cause) => cause,
        Some(schedule) => schedule_omission(backup, schedule),
        None => {
            omission("Create another KvorumBackup with that encryption, or with spec.accept: [Plaintext]")
        }
    }
}

/// Plaintext is the only thing for which a writer asks for a confirmation.
fn is_refusal(cause: &Cause) -> bool {
    cause.reason == FailureReason::ConfirmationRequired.to_string()
}

fn schedule_omission(resource: &impl ResourceExt, schedule: &str) -> Cause {
    let namespace = resource.namespace().unwrap_or_default();
    omission(&format!(
        "Set that encryption in the schedule. To store plaintext, list encryption in its spec.disable, or run `kubectl \
         patch kvorumbackupschedules {schedule} -n {namespace} --type=merge -p \
         '{{\"spec\":{{\"disable\":[\"encryption\"]}}}}'`"
    ))
}

fn omission(advice: &str) -> Cause {
    let message = format!(
        "Refusing to store plaintext, because the previous backup is encrypted and spec.store.encryption does not \
         have the type Age. {advice}"
    );
    Cause::new(ENCRYPTION_OMITTED, message)
}

fn recipients(store: &BackupStore) -> &[String] {
    store.age().map_or(&[], |age| &age.recipients)
}

/// Returns the ID by which a drill reports a recipient. A whole key may not fit in a termination message.
pub(super) fn key_id(recipient: &str) -> String {
    hex::encode(&digest(&SHA256, recipient.as_bytes()).as_ref()[..8])
}

/// Returns the record of a drill that passed, if it had the key of a current recipient.
pub(super) fn decryption(
    store: &BackupStore,
    backup_id: &str,
    key_ids: &[String],
    now: Timestamp,
) -> Option<Decryption> {
    let proven = recipients(store).iter().filter(|recipient| key_ids.contains(&key_id(recipient)));
    let recipients: Vec<_> = proven.cloned().collect();
    (!recipients.is_empty()).then(|| Decryption {
        time: Time(now),
        backup_id: backup_id.to_owned(),
        recipients,
    })
}

/// Returns whether new backups are encrypted, and only to keys that no drill has used.
pub(super) fn is_unproven(store: &BackupStore, last: Option<&Decryption>) -> bool {
    let (current, proven) = (recipients(store), last.map_or(&[][..], |last| &last.recipients));
    !current.is_empty() && !current.iter().any(|recipient| proven.contains(recipient))
}

/// Returns the condition, or else removes it. `drill` is the condition `RestoreVerified` of this reconcile.
pub(super) fn review(
    store: &BackupStore,
    drill: Option<&Condition>,
    status: &mut KvorumBackupScheduleStatus,
) -> Option<(ConditionStatus, Cause)> {
    if store.age().is_none() {
        status.conditions.retain(|condition| condition.type_ != DECRYPTION_VERIFIED);
        status.last_decryption = None;
        return None;
    }
    status.last_decryption.take_if(|last| is_unproven(store, Some(last)));
    let never = |advice: &str| {
        let message = format!(
            "No drill has decrypted a backup with the current recipients, so only hashes of the ciphertext are \
             verified; {advice}"
        );
        (False, Cause::new(BackupReason::NeverDecrypted, message))
    };
    Some(match (&status.last_decryption, drill.map(|drill| (&*drill.status, &*drill.reason))) {
        (Some(Decryption { time: Time(time), backup_id, .. }), _) => (
            True,
            Cause::new(
                BackupReason::Decrypted,
                format!("A drill decrypted and restored backup {backup_id} at {time}"),
            ),
        ),
        (None, None) => never("set spec.drill and spec.store.encryption.identitySecret"),
        (None, Some(("Unknown", reason))) if reason == BackupReason::FirstDrill.name() => {
            (Unknown, Cause::new(BackupReason::FirstDrill, "The first drill will decrypt a backup"))
        }
        (None, Some(("True", _))) => never("a drill runs after the schedule's next backup"),
        (None, Some(_)) => never("see the condition RestoreVerified"),
    })
}
