//! Compares the source's endpoints with its member list. It connects only to the given endpoints.

use std::net::IpAddr;

use futures::future::join_all;
use kvorum_client::{Client, Consistency};
use kvorum_core::transfer::check::Verdict;
use kvorum_proto::etcdserverpb::{Member, StatusResponse};

#[derive(Default)]
pub(super) struct SourceMembers {
    /// The members that can have clients. `None` if the list cannot be read.
    pub(super) list: Option<Vec<Member>>,
    /// Each endpoint, with its status if it has responded.
    pub(super) endpoints: Vec<(String, Option<StatusResponse>)>,
}

/// Returns the members that can have clients: the voters that have started.
pub(super) async fn list(member: &Client) -> Option<Vec<Member>> {
    let mut members = member.members(Consistency::Serializable).await.ok()?.members;
    members.retain(|member| !member.is_learner && !member.name.is_empty());
    Some(members)
}

/// Names the members whose ID is not `covered`, if there are any.
pub(super) fn name_missing(list: &[Member], covered: impl Fn(u64) -> bool) -> Option<String> {
    let missing = list.iter().filter(|member| !covered(member.id));
    let names =
        Vec::from_iter(missing.map(|member| format!("{} ({})", member.name, member.client_ur_ls.join(","))));
    (!names.is_empty()).then(|| names.join(", "))
}

impl SourceMembers {
    /// `member` is a healthy member of `source`.
    pub(super) async fn read(source: &Client, member: &Client) -> SourceMembers {
        let statuses = join_all(source.each().map(|member| async move { member.status().await.ok() })).await;
        let endpoints = source.endpoints().map(str::to_owned).zip(statuses).collect();
        SourceMembers { list: list(member).await, endpoints }
    }

    pub(super) fn versions(&self) -> impl Iterator<Item = &String> {
        self.endpoints.iter().filter_map(|(_, status)| Some(&status.as_ref()?.version))
    }

    pub(super) fn first_silent(&self) -> Option<&str> {
        self.endpoints.iter().find(|(_, status)| status.is_none()).map(|(endpoint, _)| endpoint.as_str())
    }

    pub(super) fn judge(&self) -> Verdict {
        let Some(list) = &self.list else {
            return Verdict::Unknown(
                "the source has not returned its member list; check its health".to_owned(),
            );
        };
        let ids = || {
            self.endpoints.iter().filter_map(|(url, status)| Some((url, status.as_ref()?.header?.member_id)))
        };
        let shared = ids().find_map(|(endpoint, id)| {
            let member = list.iter().find(|member| member.id == id)?;
            may_be_balanced(endpoint, member, list).then(|| {
                format!(
                    "{endpoint} does not look like the own address of member {}, and a Service or load balancer \
                     drops every member once the fence fails its health check; use each member's own client URL \
                     in --source-endpoints",
                    member.name
                )
            })
        });
        let missing = name_missing(list, |id| ids().any(|(_, covered)| covered == id));
        Verdict::of(shared).or_unknown(missing.map(|names| {
            format!(
                "no source endpoint leads to {names}, so clients there cannot be seen; list every member in \
                 --source-endpoints, and start or remove those that are down"
            )
        }))
    }
}

/// Splits `[SCHEME://]HOST:PORT`.
fn host_and_port(url: &str) -> (&str, &str) {
    let address = url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/');
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    (host.trim_matches(['[', ']']), port)
}

/// Judges only DNS names, because a member has many IP addresses that it does not advertise.
fn may_be_balanced(endpoint: &str, member: &Member, list: &[Member]) -> bool {
    let (host, port) = host_and_port(endpoint);
    if endpoint.starts_with("unix") || host == "localhost" || host.parse::<IpAddr>().is_ok() {
        return false;
    }
    // A search path may complete a name, so only the first labels are compared.
    let is_alike = |other: &str| other.split('.').next() == host.split('.').next();
    // A Service is NAME.NAMESPACE.svc, and a Pod has one more label.
    let is_service = |name: &str| name.split('.').nth(2) == Some("svc");
    let names = member.client_ur_ls.iter().chain(&member.peer_ur_ls).map(|url| host_and_port(url).0);
    let is_own = names.chain([member.name.as_str()]).any(|name| is_alike(name) && !is_service(name));
    let others = list.iter().filter(|other| other.id != member.id);
    let is_shared =
        others.flat_map(|other| &other.client_ur_ls).any(|url| host_and_port(url) == (host, port));
    is_service(host) || is_shared || !is_own
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_told_from_a_members_own_address() {
        let list = [0, 1].map(|id| Member {
            id,
            name: format!("node{id}"),
            client_ur_ls: [&format!("etcd-{id}.peers.ns.svc"), "etcd.ns.svc", "lb.example.com"]
                .map(|host| format!("http://{host}:2379"))
                .into(),
            ..Default::default()
        });
        for own in
            ["http://etcd-0.peers:2379", "node0.example.com:2379", "10.0.0.1:2379", "https://[::1]:2379"]
        {
            assert!(!may_be_balanced(own, &list[0], &list), "{own}");
        }
        for service in
            ["http://etcd:2379", "etcd.ns.svc.cluster.local:2379", "etcd-0.ns.svc:2379", "other:2379"]
        {
            assert!(may_be_balanced(service, &list[0], &list[..1]), "{service}");
        }
        assert!(may_be_balanced("lb.example.com:2379", &list[0], &list));
    }
}
