//! Asks every member for its traffic. Each member in the list yields a response or the reason why there is none.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{Client, Consistency, Error, ErrorKind};
use kvorum_core::types::MemberId;
use kvorum_proto::etcdserverpb::{Member, ResponseHeader};
use kvorum_proto::kvorumpb::{ActivityRequest, ActivityResponse};

use crate::base::fail::{Failure, describe};

pub(super) struct Sample {
    pub(super) id: MemberId,
    pub(super) name: String,
    pub(super) activity: Result<ActivityResponse, String>,
    /// A client of the URL that responded.
    pub(super) client: Option<Client>,
}

pub(super) struct Members {
    cluster: Client,
    /// From the first member list. Member IDs repeat in clusters with the same peer URLs and token.
    cluster_id: u64,
    /// How long a member may take beyond the window.
    timeout: Duration,
    list: Vec<Member>,
    /// The member that last responded at each of `--endpoints`, which may be a tunnel or a published port.
    given: BTreeMap<String, u64>,
    /// By URL. They keep their connections between samples.
    clients: HashMap<String, Client>,
}

/// Why a member has no sample.
struct Missing {
    reason: String,
    is_denied: bool,
}

impl Missing {
    fn because(reason: impl Into<String>) -> Missing {
        Missing { reason: reason.into(), is_denied: false }
    }

    fn of(error: &Error) -> Missing {
        let is_denied = error.is_denied() || error.kind() == ErrorKind::InvalidToken;
        let reason = match error.kind() {
            ErrorKind::Timeout => "no response in time".to_owned(),
            ErrorKind::Unimplemented => "it does not run Kvorum".to_owned(),
            _ => describe(error),
        };
        Missing { reason, is_denied }
    }

    fn into_failure(self) -> Failure {
        Failure::failed(format!(
            "{}; top needs a user with the root role; log in with --user",
            self.reason.escape_debug()
        ))
    }
}

impl Members {
    /// Reads the member list without consensus, so that `top` also works without a leader.
    pub(super) async fn list(cluster: Client, timeout: Duration) -> Result<Members, Failure> {
        let (cluster_id, list) = match cluster.members(Consistency::Serializable).await {
            Ok(response) => (response.header.unwrap_or_default().cluster_id, response.members),
            Err(error) if Missing::of(&error).is_denied => return Err(Missing::of(&error).into_failure()),
            Err(error) => return Err(error.into()),
        };
        let members =
            Members { cluster, cluster_id, timeout, list, given: BTreeMap::new(), clients: HashMap::new() };
        Ok(Members { given: members.identify_endpoints(timeout).await, ..members })
    }

    async fn identify_endpoints(&self, limit: Duration) -> BTreeMap<String, u64> {
        let identify = async |client: Client| {
            let client = client.patient(false).with_call_timeout(limit);
            let header = client.members(Consistency::Serializable).await.ok()?.header;
            self.is_own(header).then_some((client.endpoints().collect(), header?.member_id))
        };
        join_all(self.cluster.each().map(identify)).await.into_iter().flatten().collect()
    }

    /// As in `status`, a given endpoint goes before the advertised URLs.
    fn urls<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a String> {
        let given =
            self.given.iter().filter(|(url, id)| **id == member.id && !member.client_ur_ls.contains(url));
        given.map(|(url, _)| url).chain(&member.client_ur_ls)
    }

    /// Samples all members at once, and refreshes the list for the next time. Fails if the user lacks the rights.
    pub(super) async fn sample(&mut self, window: Duration) -> Result<Vec<Sample>, Failure> {
        self.update_clients(window);
        let request = ActivityRequest { window_ms: window.as_millis() as u32 };
        let results = join_all(self.list.iter().map(|member| self.ask(member, request)));
        let refresh = tokio::time::timeout(window, self.cluster.members(Consistency::Serializable));
        let (results, refreshed, given) = tokio::join!(results, refresh, self.identify_endpoints(window));
        self.given.extend(given);
        let is_any_served = results.iter().any(Result::is_ok);
        let mut samples = Vec::new();
        for (member, result) in self.list.iter().zip(results) {
            let (activity, client) = match result {
                Ok((activity, client)) => (Ok(activity), Some(client)),
                Err(missing) if missing.is_denied && !is_any_served => return Err(missing.into_failure()),
                Err(missing) => (Err(missing.reason), None),
            };
            samples.push(Sample { id: MemberId(member.id), name: member.name.clone(), activity, client });
        }
        if let Ok(Ok(response)) = refreshed
            && self.is_own(response.header)
        {
            self.list = response.members;
        }
        Ok(samples)
    }

    fn is_own(&self, header: Option<ResponseHeader>) -> bool {
        header.is_some_and(|header| header.cluster_id == self.cluster_id)
    }

    fn update_clients(&mut self, window: Duration) {
        let timeout = window.saturating_add(self.timeout);
        let mut known = std::mem::take(&mut self.clients);
        for url in Vec::from_iter(self.list.iter().flat_map(|member| self.urls(member)).cloned()).iter() {
            if let Some(client) = known.remove(url).or_else(|| self.cluster.only(url).ok()) {
                self.clients.insert(url.clone(), client.patient(false).with_call_timeout(timeout));
            }
        }
    }

    /// Tries the member's URLs in turn. One may lead to another member, for example through a load balancer.
    async fn ask(
        &self,
        member: &Member,
        request: ActivityRequest,
    ) -> Result<(ActivityResponse, Client), Missing> {
        let mut missing = Missing::because("it has not published a usable client URL");
        for (url, client) in self.urls(member).filter_map(|url| self.clients.get_key_value(url)) {
            missing = match client.call(&request).await {
                Ok(response) if !self.is_own(response.header) => {
                    Missing::because(format!("{url} leads to another cluster"))
                }
                Ok(response) if response.header.is_some_and(|header| header.member_id == member.id) => {
                    return Ok((response, client.clone()));
                }
                Ok(_) => Missing::because(format!("{url} leads to another member")),
                Err(error) => Missing::of(&error),
            };
        }
        Err(missing)
    }
}
