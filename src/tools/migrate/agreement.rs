//! Compares every member of the source with the target before a return. The follower reads and writes only one of them.
//!
//! The follower keeps writing meanwhile, so each member is compared at its own revision.

use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{Client, Consistency};
use kvorum_proto::etcdserverpb::{Member, RangeRequest, ResponseHeader};
use kvorum_proto::kvorumpb::StandbyStatus;
use kvorum_transfer::feed::ZERO;
use kvorum_transfer::load;
use tokio::time::timeout;

use crate::history::{self, Comparison};
use crate::state::SwitchState;
use crate::{Migration, position};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// A compaction can overtake a comparison.
const ATTEMPTS: usize = 3;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Agreement {
    All,
    /// No member is known to differ. The text names those that were not compared.
    Partial(String),
    /// The text names the endpoints that differ.
    Differs(String),
}

struct Compared {
    endpoint: String,
    member_id: u64,
    /// The member's revision before any comparison began.
    first_revision: i64,
    revision: i64,
    is_equal: bool,
}

impl Migration {
    pub(crate) async fn compare_members(&self, standby: &StandbyStatus, limit: Duration) -> Agreement {
        let source = self.source.clone().patient(false).with_call_timeout(PROBE_TIMEOUT);
        let cluster_id = position(standby).map(|position| position.cluster_id);
        let probe = |member: Client| async move {
            Some((read_header(&member).await.filter(|header| Some(header.cluster_id) == cluster_id)?, member))
        };
        let responding: Vec<_> = join_all(source.each().map(probe)).await.into_iter().flatten().collect();
        let lists =
            join_all(responding.iter().map(|(_, member)| member.members(Consistency::Serializable))).await;
        let comparisons = responding
            .iter()
            .map(|(first, member)| timeout(limit, self.compare_member(member, first.revision)));
        let compared: Vec<_> = join_all(comparisons).await.into_iter().flatten().flatten().collect();
        conclude(&compared, lists.iter().flatten().next().map(|list| &list.members[..]))
    }

    /// Returns `None` if the result is unknown.
    async fn compare_member(&self, member: &Client, first_revision: i64) -> Option<Compared> {
        let endpoint = member.endpoints().collect();
        for _ in 0..ATTEMPTS {
            let Some(ResponseHeader { member_id, revision, .. }) = read_header(member).await else {
                continue;
            };
            let is_ahead = revision > load::status(&self.target).await.ok()?.current_revision();
            let is_equal = !is_ahead
                && match history::compare(member, &self.target, None, revision).await {
                    Ok(Comparison::Equal) => true,
                    Ok(Comparison::Different) => false,
                    _ => continue,
                };
            return Some(Compared { endpoint, member_id, first_revision, revision, is_equal });
        }
        None
    }
}

async fn read_header(member: &Client) -> Option<ResponseHeader> {
    member.range(&RangeRequest { key: ZERO, count_only: true, ..Default::default() }).await.ok()?.header
}

fn conclude(compared: &[Compared], members: Option<&[Member]>) -> Agreement {
    // The reads are linearizable, so a member that is behind an earlier read has skipped a write.
    let reached = compared.iter().filter(|one| one.is_equal).map(|one| one.first_revision).max();
    let differs = |one: &&Compared| !one.is_equal || Some(one.revision) < reached;
    let differing: Vec<_> = compared.iter().filter(differs).map(|one| one.endpoint.as_str()).collect();
    if !differing.is_empty() {
        return Agreement::Differs(differing.join(", "));
    }
    let Some(members) = members else { return Agreement::Partial("all except the follower's".to_owned()) };
    let rest = members.iter().filter(|member| compared.iter().all(|one| one.member_id != member.id));
    let names: Vec<_> = rest.map(|member| format!("{:?} ({:x})", member.name, member.id)).collect();
    if names.is_empty() { Agreement::All } else { Agreement::Partial(names.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_differs_by_its_keys_or_by_a_skipped_write() {
        let members = [1, 2].map(|id| Member { id, name: format!("m{id}"), ..Default::default() });
        let at = |member_id, first_revision, revision, is_equal| Compared {
            endpoint: format!("e{member_id}"),
            member_id,
            first_revision,
            revision,
            is_equal,
        };
        let beside_first = |other| conclude(&[at(1, 5, 7, true), other], Some(&members));
        assert_eq!(beside_first(at(2, 4, 5, true)), Agreement::All);
        assert_eq!(beside_first(at(2, 4, 4, true)), Agreement::Differs("e2".into()));
        assert_eq!(beside_first(at(2, 9, 9, false)), Agreement::Differs("e2".into()));
        assert_eq!(beside_first(at(1, 5, 7, true)), Agreement::Partial("\"m2\" (2)".into()));
        assert!(matches!(conclude(&[], None), Agreement::Partial(_)));
    }
}
