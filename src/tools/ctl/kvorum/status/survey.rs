//! Asks the endpoints, and then the members that they list. A part that cannot be read is left out, so that the
//! survey also works without a leader or without credentials.

use futures::future::join_all;
use kvorum_client::{Client, Code, Consistency, Error, ErrorKind, MemberState};
use kvorum_core::transfer::migration::MigrationStatus;
use kvorum_core::types::MemberId;
use kvorum_proto::etcdserverpb as pb;

use crate::base::diagnosis;
use crate::base::fail::{Failure, describe};
use crate::base::globals::Globals;
use crate::base::security::{Credentials, Security};

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// One for each endpoint, followed by one for each further client URL in the list.
    pub probes: Vec<Probe>,
    /// `None` if no endpoint served it.
    pub list: Option<Vec<pb::Member>>,
    /// From the first endpoint that responded.
    pub cluster_id: Option<String>,
    /// Why the password was not used.
    pub login_error: Option<String>,
}

/// What one URL returned.
#[derive(Clone, Debug, Default)]
pub(super) struct Probe {
    pub url: String,
    /// It is among `--endpoints`.
    pub is_given: bool,
    pub uses_tls: bool,
    /// etcd has none.
    pub state: Option<MemberState>,
    pub status: Option<pb::StatusResponse>,
    pub metrics: String,
    /// Read only from a cluster that has imported its data, and that has a leader.
    pub migration: Option<Result<MigrationStatus, String>>,
    /// Whether a linearizable read works, or why not. `None` for a learner and without a leader.
    pub read: Option<Result<(), String>>,
    pub auth_enabled: Option<bool>,
    /// It refused the status for lack of credentials.
    pub is_denied: bool,
    /// The alarm that `/health` names, which needs no credentials. Read only if the status was refused.
    pub health_alarm: Option<String>,
    /// Why it returned neither a state nor a status, as in "refuses connections".
    pub problem: Option<String>,
}

impl Probe {
    /// Returns whether it asked `url`. An endpoint may omit the scheme.
    pub(super) fn is_at(&self, url: &str) -> bool {
        let scheme = if self.uses_tls { "https://" } else { "http://" };
        url == self.url || url.strip_prefix(scheme) == Some(&self.url)
    }

    fn header(&self) -> Option<pb::ResponseHeader> {
        self.status.as_ref()?.header
    }

    fn position_field(&self, field: impl Fn(&MemberState) -> &String) -> Option<String> {
        self.state.as_ref().map(field).filter(|value| !value.is_empty()).cloned()
    }

    pub(super) fn member_id(&self) -> Option<String> {
        let from_status = || Some(MemberId(self.header()?.member_id).to_string());
        self.position_field(|state| &state.position.member_id).or_else(from_status)
    }

    pub(super) fn cluster_id(&self) -> Option<String> {
        let from_status = || Some(format!("{:x}", self.header()?.cluster_id));
        self.position_field(|state| &state.position.cluster_id).or_else(from_status)
    }

    pub(super) fn leader_id(&self) -> Option<String> {
        match &self.status {
            Some(status) => (status.leader != 0).then(|| MemberId(status.leader).to_string()),
            None => self.position_field(|state| &state.position.leader),
        }
    }

    /// Returns the values of a metric, for all its labels.
    pub(super) fn gauges<'a>(&'a self, name: &'a str) -> impl Iterator<Item = i64> + 'a {
        self.values(name).map(|value| value as i64)
    }

    /// Like [`Probe::gauges`], but keeps fractions.
    pub(super) fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = f64> + 'a {
        let series = self.metrics.lines().filter_map(move |line| line.strip_prefix(name));
        let values =
            series.filter(|rest| rest.starts_with([' ', '{'])).filter_map(|rest| rest.rsplit(' ').next());
        values.filter_map(|value| value.parse::<f64>().ok())
    }
}

pub(super) async fn run(globals: &Globals) -> Result<Survey, Failure> {
    let (cluster, login_error) = sign_in(globals).await?;
    let given = cluster.each().map(async |client| {
        let (probe, list) = tokio::join!(probe(globals, &client), client.members(Consistency::Serializable));
        (Probe { is_given: true, ..probe }, list.ok().map(|list| list.members))
    });
    let (mut probes, lists): (Vec<_>, Vec<_>) = join_all(given).await.into_iter().unzip();
    let cluster_id = probes.iter().find_map(Probe::cluster_id);
    // The list of the member that has applied the most is the newest.
    let applied = |probe: &Probe| probe.status.as_ref().map(|status| status.raft_applied_index);
    let lists = probes.iter().zip(lists).filter(|(probe, _)| probe.cluster_id() == cluster_id);
    let list =
        lists.filter_map(|(probe, list)| Some((applied(probe), list?))).max_by_key(|(index, _)| *index);
    let list = list.map(|(_, list)| list);

    let is_probed = |member: &pb::Member| {
        let id = Some(MemberId(member.id).to_string());
        probes.iter().any(|probe| probe.member_id() == id && probe.cluster_id() == cluster_id)
    };
    let urls =
        list.iter().flatten().filter(|member| !is_probed(member)).flat_map(|member| &member.client_ur_ls);
    let urls = urls.filter(|url| !probes.iter().any(|probe| probe.is_at(url)));
    let clients = Vec::from_iter(urls.filter_map(|url| cluster.only(url).ok()));
    probes.extend(join_all(clients.iter().map(|client| probe(globals, client))).await);
    Ok(Survey { probes, list, cluster_id, login_error })
}

/// A login needs a quorum, so the survey goes on without it. Only a wrong password is an error.
async fn sign_in(globals: &Globals) -> Result<(Client, Option<String>), Failure> {
    let client = globals.client()?.patient(false);
    if !matches!(globals.security.credentials, Credentials::User(_)) {
        return Ok((client, None));
    }
    match client.authenticate().await {
        Ok(()) => Ok((client, None)),
        Err(error) if error.code() == Some(Code::InvalidArgument) => Err(Failure::bad_connection(error)),
        Err(error) => Ok((globals.anonymous().client()?.patient(false), Some(describe(&error)))),
    }
}

async fn probe(globals: &Globals, client: &Client) -> Probe {
    let url = client.endpoints().collect::<String>();
    let (state, status, metrics) = tokio::join!(client.state(), client.status(), client.http_get("/metrics"));
    let is_denied = status.as_ref().is_err_and(is_denied);
    // With authentication on, Kvorum serves no status to an anonymous client. This shows it without a leader.
    let Security { credentials, tls, .. } = &globals.security;
    let is_open =
        state.is_ok() && status.is_ok() && matches!(credentials, Credentials::None) && tls.identity.is_none();
    let mut probe = Probe {
        uses_tls: globals.uses_tls(&url),
        metrics: metrics.ok().filter(|page| page.is_success()).map(|page| page.text()).unwrap_or_default(),
        state: state.ok(),
        auth_enabled: (is_denied || is_open).then_some(is_denied),
        is_denied,
        url,
        ..Probe::default()
    };
    match status {
        Ok(status) => probe.status = Some(status),
        Err(_) if probe.state.is_some() => {}
        Err(error) if is_denied => probe.problem = Some(format!("needs credentials: {}", describe(&error))),
        Err(error) => {
            let problem = diagnosis::endpoint_problem(globals, &probe.url).await;
            probe.problem = problem.or_else(|| Some(format!("returns an error: {}", describe(&error))));
        }
    }
    if is_denied && let Ok(health) = client.health().await {
        probe.health_alarm = health.reason.strip_prefix("ALARM ").map(str::to_owned);
    }
    let is_learner = probe.status.as_ref().is_some_and(|status| status.is_learner)
        || probe.state.as_ref().is_some_and(|state| state.state == kvorum_client::ServerState::Learner);
    if probe.leader_id().is_some() && !is_learner {
        let (read, auth) = tokio::join!(check_read(client), client.call(&pb::AuthStatusRequest {}));
        probe.read = Some(read);
        if probe.state.as_ref().is_some_and(|state| state.standby.is_some()) {
            probe.migration = Some(kvorum_migrate::status(client, None).await.map_err(|error| error.message));
        }
        probe.auth_enabled = match auth {
            Ok(auth) => Some(auth.enabled),
            Err(error) => self::is_denied(&error).then_some(true).or(probe.auth_enabled),
        };
    }
    probe
}

/// A refusal may precede the consensus, so `/readyz` decides then.
async fn check_read(client: &Client) -> Result<(), String> {
    match client
        .range(&pb::RangeRequest { key: "health".into(), count_only: true, ..Default::default() })
        .await
    {
        Ok(_) => Ok(()),
        Err(error) if is_denied(&error) => match client.ready().await {
            Ok(ready) if ready.healthy => Ok(()),
            Ok(ready) => Err(ready.reason),
            Err(error) => Err(describe(&error)),
        },
        Err(error) => Err(describe(&error)),
    }
}

fn is_denied(error: &Error) -> bool {
    error.is_denied() || error.kind() == ErrorKind::InvalidToken
}
