//! The paths, headers and member list format that the client and the routes share.

use kvorum_core::membership::Member;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::decide::handshake::HandshakeResponse;

pub(crate) const HELLO_PATH: &str = "/kvorum/founding/hello";
pub(crate) const MEMBERS_PATH: &str = "/members";
pub(crate) const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";
pub(crate) const EPOCH_HEADER: &str = "x-kvorum-epoch";
/// Serves a member's state without querying its peers.
pub(crate) const OWN_STATE_PATH: &str = "/kvorum/founding/state";

/// The response at [`HELLO_PATH`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HelloResponse {
    #[serde(flatten)]
    pub response: HandshakeResponse,
    /// The responder waits for an import, or will once it runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_standby: bool,
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_response_can_carry_the_standby_role() {
        let founders = vec![Member { id: kvorum_core::types::MemberId(u64::MAX), ..Member::default() }];
        for response in
            [HandshakeResponse::Accepted, HandshakeResponse::Formed { founders, disks: Vec::new() }]
        {
            let plain: HelloResponse =
                serde_json::from_str(&serde_json::to_string(&response).unwrap()).unwrap();
            assert_eq!((&plain.response, plain.is_standby), (&response, false));
            let standby = serde_json::to_string(&HelloResponse { is_standby: true, ..plain }).unwrap();
            assert!(serde_json::from_str::<HelloResponse>(&standby).unwrap().is_standby);
        }
    }
}
