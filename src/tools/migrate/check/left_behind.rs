//! Looks for what the source has besides its v3 data, and the copy lacks: a compactor, and keys of the v2 API.

use futures::future::join_all;
use kvorum_client::Client;
use kvorum_core::transfer::TransferError;
use kvorum_core::transfer::check::Verdict;
use kvorum_proto::etcdserverpb::RangeRequest;

use super::members::SourceMembers;
use crate::source::{self, failure};

/// kube-apiserver records its compactions in this key.
const KUBERNETES_COMPACTION_KEY: &str = "compact_rev_key";

/// What the source's data shows of its compactions. No call reports etcd's `--auto-compaction-retention`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Compactor {
    #[default]
    NotSeen,
    Kubernetes,
    /// The source itself, or any other client.
    Other,
}

pub(super) async fn find_compactor(member: &Client) -> Result<Compactor, TransferError> {
    let request =
        RangeRequest { key: KUBERNETES_COMPACTION_KEY.into(), count_only: true, ..Default::default() };
    if member.range(&request).await.map_err(failure)?.count > 0 {
        return Ok(Compactor::Kubernetes);
    }
    // Any compaction removes revision 1.
    let compaction = source::find_compaction(member, 1, 2).await.map_err(failure)?;
    Ok(compaction.map_or(Compactor::NotSeen, |_| Compactor::Other))
}

/// Asks every member of etcd 3.5, because each has its own `--enable-v2`. Later releases have no v2 API.
pub(super) async fn find_v2_data(source: &Client, members: &SourceMembers) -> Verdict {
    let read = |(member, (endpoint, _)): (Client, &(String, _))| {
        let endpoint = endpoint.clone();
        async move {
            let cause = match member.http_get("/v2/keys").await {
                Ok(page) if page.code == 200 && page.text().contains("\"nodes\":[{") => {
                    return Verdict::Failed(format!(
                        "{endpoint} has keys of the v2 API, which Kvorum neither copies nor serves, and the fence \
                         does not stop writes to them; move their clients to the v3 API, and delete those keys"
                    ));
                }
                Ok(page) if matches!(page.code, 200 | 404) => return Verdict::Passed,
                Ok(page) => format!("returns HTTP status {}", page.code),
                Err(_) => "does not respond to HTTP".to_owned(),
            };
            Verdict::Unknown(format!(
                "keys of the v2 API would be left behind, and {endpoint}/v2/keys {cause}; make sure that etcd runs \
                 without --enable-v2 or has no such keys"
            ))
        }
    };
    let all = source.each().zip(&members.endpoints);
    let old = all
        .filter(|(_, (_, status))| status.as_ref().is_some_and(|status| status.version.starts_with("3.5.")));
    join_all(old.map(read)).await.into_iter().max().unwrap_or(Verdict::Passed)
}
