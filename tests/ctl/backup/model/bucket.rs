//! A bucket that loses responses, may be write-once, and withholds objects from one client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::super::scripted_s3::Operation::{BulkDelete, Delete, Get, Put};
use super::super::scripted_s3::{Fault, ScriptedS3};
use super::Model;

const PROTECTED: Fault = Fault::Error(403, "RetentionPolicyNotMet", "");
/// The access key from which objects are withheld.
pub(super) const RESTRICTED_KEY: &str = "restricted";

pub(super) struct Bucket {
    pub s3: ScriptedS3,
    pub is_write_once: bool,
    withheld: Arc<Mutex<BTreeMap<String, Fault>>>,
}

impl Bucket {
    pub(super) async fn start(seed: u64, is_write_once: bool) -> Bucket {
        let bucket = Bucket { s3: ScriptedS3::start().await, is_write_once, withheld: Arc::default() };
        let withheld = bucket.withheld.clone();
        let mut random = StdRng::seed_from_u64(seed);
        let mut written = BTreeSet::new();
        bucket.s3.script(move |request| {
            let is_restricted = request.headers["authorization"].to_str().unwrap().contains(RESTRICTED_KEY);
            match request.operation {
                Delete | BulkDelete if is_write_once => Some(PROTECTED),
                Put if is_write_once && !written.insert(request.key.clone()) => Some(PROTECTED),
                Put | Delete | BulkDelete => random.random_bool(0.1).then_some(Fault::LoseResponse),
                Get if is_restricted => withheld.lock().unwrap().get(&request.key).copied(),
                _ => None,
            }
        });
        bucket
    }

    pub(super) fn withhold(&self, keys: BTreeSet<String>, fault: Fault) {
        *self.withheld.lock().unwrap() = keys.into_iter().map(|key| (key, fault)).collect();
    }
}

impl Model<'_> {
    pub(super) fn allows_deletes(&self) -> bool {
        self.bucket.as_ref().is_none_or(|bucket| !bucket.is_write_once)
    }
}
