//! A bucket that loses responses, may be write-once, and sometimes cannot read its segments.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::super::scripted_s3::Operation::{BulkDelete, Delete, Get, Put};
use super::super::scripted_s3::{Fault, ScriptedS3};
use super::Model;

const PROTECTED: Fault = Fault::Error(403, "RetentionPolicyNotMet", "");
const ARCHIVED: Fault = Fault::Error(403, "InvalidObjectState", "");

pub(super) struct Bucket {
    pub s3: ScriptedS3,
    pub is_write_once: bool,
    is_unreadable: Arc<AtomicBool>,
}

impl Bucket {
    pub(super) async fn start(seed: u64, is_write_once: bool) -> Bucket {
        let bucket = Bucket { s3: ScriptedS3::start().await, is_write_once, is_unreadable: Arc::default() };
        let is_unreadable = bucket.is_unreadable.clone();
        let mut random = StdRng::seed_from_u64(seed);
        let mut written = BTreeSet::new();
        bucket.s3.script(move |request| {
            let is_segment = request.key.contains("archive/") && request.key.contains(".zst");
            match request.operation {
                Delete | BulkDelete if is_write_once => Some(PROTECTED),
                Put if is_write_once && !written.insert(request.key.clone()) => Some(PROTECTED),
                Put | Delete | BulkDelete => random.random_bool(0.1).then_some(Fault::LoseResponse),
                Get if is_segment && is_unreadable.load(Ordering::Relaxed) => Some(ARCHIVED),
                _ => None,
            }
        });
        bucket
    }
}

impl Model<'_> {
    /// The backup must succeed, and later checks show that its retention has deleted nothing that is needed.
    pub(super) async fn save_beside_unreadable_segments(&mut self) {
        let Some(is_unreadable) = self.bucket.as_ref().map(|bucket| bucket.is_unreadable.clone()) else {
            return;
        };
        let line = format!("save --schedule=s {}{}", self.retention(), self.encryption);
        is_unreadable.store(true, Ordering::Relaxed);
        let saved = self.writer().ok(&line).await;
        is_unreadable.store(false, Ordering::Relaxed);
        self.log.push(format!("  {line}: {saved}"));
        self.note_stored(saved["backup"]["history"].as_str().unwrap_or_default());
    }

    pub(super) fn allows_deletes(&self) -> bool {
        self.bucket.as_ref().is_none_or(|bucket| !bucket.is_write_once)
    }
}
