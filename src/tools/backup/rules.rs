//! Copies a cluster's users, roles and tenant limits to a store, and reads them back. It needs feature level 5.

use std::time::Duration;

use bytes::Bytes;
use kvorum_client::{Client, Error};
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_proto::kvorumpb::{Rules, RulesRequest, RulesResponse};

use crate::catalog::Catalog;
use crate::error::Result;
use crate::format::layout::Timeline;
use crate::format::rules::{RulesName, encode, version_of};
use crate::store::Store;

const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks the cluster. The response has no rules if they still have the version `known`.
pub(crate) async fn ask(client: &Client, known: Bytes) -> Result<RulesResponse, Error> {
    let client = client.clone().patient(false).with_call_timeout(READ_TIMEOUT);
    client.call(&RulesRequest { known_version: known }).await
}

/// Returns false if another cluster has answered at the same address.
pub(crate) fn is_from(response: &RulesResponse, timeline: &Timeline) -> bool {
    let cluster_id = response.header.map(|header| format!("{:x}", header.cluster_id));
    cluster_id.as_ref() == Some(&timeline.cluster_id)
        && (timeline.incarnation.is_empty()
            || timeline.incarnation == format!("{:016x}", response.incarnation))
}

/// Stores rules as the newest of a history. `listed` has the rules objects of the store.
pub(crate) async fn write(store: &Store, listed: &Catalog, history: &str, rules: &Rules) -> Result<()> {
    let name = RulesName {
        history: history.to_owned(),
        version: version_of(rules),
        number: listed.rules_of(history).map(|(name, _)| name.number).max().unwrap_or(0) + 1,
        index: rules.applied_index,
        is_encrypted: store.keys.encrypts(),
    };
    // Two writers that choose one name have read the same rules.
    store.put_or_keep(&name.path(), encode(rules, &store.keys), |_| true).await
}

pub(crate) async fn read(store: &Store, name: &RulesName) -> Result<Rules> {
    let path = name.path();
    let bytes =
        store.get(&path).await?.ok_or_else(|| Reason::BackupNotFound.error(format!("{path} is gone")))?;
    name.decode(&bytes, &store.keys.identities)
}
