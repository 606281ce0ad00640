//! The paths, headers and member list format that the client and the routes share.

use kvorum_core::membership::Member;
use serde_json::json;

pub(crate) const HELLO_PATH: &str = "/kvorum/founding/hello";
pub(crate) const MEMBERS_PATH: &str = "/members";
pub(crate) const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";
pub(crate) const EPOCH_HEADER: &str = "x-kvorum-epoch";
/// Serves a member's state without querying its peers.
pub(crate) const OWN_STATE_PATH: &str = "/kvorum/founding/state";

/// Encodes a member as etcd's `/members` does.
pub(crate) fn as_etcd(member: &Member) -> serde_json::Value {
    let mut value = json!({"id": member.id.0, "peerURLs": member.peer_urls});
    if member.is_learner {
        value["isLearner"] = json!(true);
    }
    if !member.name.is_empty() {
        value["name"] = json!(member.name);
    }
    if !member.client_urls.is_empty() {
        value["clientURLs"] = json!(member.client_urls);
    }
    value
}

/// Reads what [`as_etcd`] writes.
pub(crate) fn from_etcd(value: &serde_json::Value) -> Option<Member> {
    let texts = |key: &str| -> Vec<String> {
        let listed = value.get(key).and_then(serde_json::Value::as_array);
        listed.into_iter().flatten().filter_map(|text| text.as_str().map(str::to_owned)).collect()
    };
    Some(Member {
        id: kvorum_core::types::MemberId(value.get("id")?.as_u64()?),
        name: value.get("name").and_then(|name| name.as_str()).unwrap_or_default().to_owned(),
        peer_urls: texts("peerURLs"),
        client_urls: texts("clientURLs"),
        is_learner: value.get("isLearner").and_then(serde_json::Value::as_bool).unwrap_or(false),
    })
}
