//! The initial member list, whether it came from flags, a discovery service or SRV records.

use kvorum_core::types::MemberId;

use crate::directory::identity::{BootstrapPlan, InitialMember};
use crate::directory::ids;
use crate::flags::initial_cluster::InitialCluster;

/// The members that a source lists, with the token that goes into their IDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InitialMembers {
    /// This member's name. The other names in `cluster` are only for messages; the handshake supplies the real ones.
    pub name: String,
    pub cluster: InitialCluster,
    pub token: String,
}

impl InitialMembers {
    pub(crate) fn plan(&self) -> BootstrapPlan {
        BootstrapPlan::new(&self.cluster, &self.token)
    }

    pub(crate) fn me(&self) -> MemberId {
        ids::member_id(self.cluster.urls_of(&self.name).unwrap_or_default(), &self.token)
    }

    /// Rebuilds the list from a stored plan. The plan has no names, so peers are named after their addresses.
    pub(crate) fn from_plan(name: &str, me: MemberId, plan: &BootstrapPlan) -> InitialMembers {
        let place = |member: &InitialMember| match member.id == me {
            true => name.to_owned(),
            false => member.peer_urls.iter().map(|url| url.authority()).collect::<Vec<_>>().join("+"),
        };
        let members = plan.members.iter().map(|member| (place(member), member.peer_urls.clone()));
        InitialMembers {
            name: name.to_owned(),
            cluster: InitialCluster::from_members(members),
            token: plan.token.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_list_gives_the_same_plan() {
        let cluster = InitialCluster::parse("a=http://h:1,b=http://h:2,b=http://h:3").expect("right");
        let initial = InitialMembers { name: "a".to_owned(), cluster, token: "t".to_owned() };
        let kept = InitialMembers::from_plan("a", initial.me(), &initial.plan());
        assert_eq!((kept.plan(), kept.me()), (initial.plan(), initial.me()));
    }
}
