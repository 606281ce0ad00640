//! Talks to the members: asks what they know, and changes the membership. I/O, and no decisions.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use futures::future::join_all;
use kvorum_api::EtcdDiscovery;
use kvorum_client::{
    self as client, Client, Consistency, Credential, Error, Link, MemberState, Membership, Names, Role,
    ServerState, Timeouts, Tls,
};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::{ClusterId, LogIndex, MemberId, Release};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::names::MemberName;
use super::observed::{
    Agreement, Answer, Compared, DiskFault, Guard, Links, Listed, Measured, MemberList, Observed, Stand,
    TokenState, Told, Unborn,
};
use super::platform::PlatformError;
use super::step::{Grant, Step};

/// For asking. A member that needs longer is of no use to its clients either.
const ASK: Timeouts = Timeouts { dial: Duration::from_secs(1), call: Duration::from_secs(2) };

/// For all that one member is asked. One that hangs must not hold up what the others need.
const ASKED_WITHIN: Duration = Duration::from_millis(2_500);

/// For changing the membership, which waits for a majority to agree.
const CHANGE_WITHIN: Duration = Duration::from_secs(10);

/// `Key not found` of the v2 keys API.
const KEY_NOT_FOUND: u64 = 100;

/// Timeout for asking a member that is not serving for its release. It is short because the member may hang.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// Prefixes of the membership errors of Kvorum 0.1, which sends no reason codes. The first match wins.
const LEGACY_ERRORS: &[(&str, ReasonCode)] = &[
    ("etcdserver: member not found", ReasonCode::MemberNotFound),
    ("etcdserver: Peer URLs already exists", ReasonCode::PeerUrlsExist),
    (
        "etcdserver: can only promote a learner member which is in sync with leader",
        ReasonCode::LearnerNotReady,
    ),
    ("etcdserver: can only promote a learner member", ReasonCode::NotLearner),
    ("etcdserver: re-configuration failed due to not enough started members", ReasonCode::NotEnoughStarted),
    ("etcdserver: unhealthy cluster", ReasonCode::UnhealthyCluster),
    ("etcdserver: too many learner members in cluster", ReasonCode::TooManyLearners),
    ("etcdserver: membership has changed since revision", ReasonCode::MembershipChanged),
    ("etcdserver: the membership is managed by an operator", ReasonCode::MembershipManaged),
];

fn reason_code(error: &Error) -> Option<ReasonCode> {
    error.reason().or_else(|| {
        let text = error.text()?;
        LEGACY_ERRORS.iter().find(|(prefix, _)| text.starts_with(prefix)).map(|(_, code)| *code)
    })
}

/// Returns whether the member enforces auth and has either other service credentials or none.
fn is_unauthenticated(error: &Error) -> bool {
    error.reason() == Some(ReasonCode::CredentialRejected)
        || error.text() == Some("etcdserver: user name is empty")
}

/// Returns whether the membership change failed because it had already been made.
fn is_already_applied(error: &Error) -> bool {
    matches!(
        reason_code(error),
        Some(ReasonCode::MemberNotFound | ReasonCode::PeerUrlsExist | ReasonCode::NotLearner)
    )
}

/// Returns whether the failed membership change can never take effect. After any other error it still may.
pub fn is_refusal(error: &PlatformError) -> bool {
    let Some(error) = error.source.downcast_ref::<Error>() else { return false };
    let rejections = [
        ReasonCode::NotEnoughStarted,
        ReasonCode::UnhealthyCluster,
        ReasonCode::LearnerNotReady,
        ReasonCode::TooManyLearners,
        ReasonCode::MembershipChanged,
        ReasonCode::MembershipManaged,
        ReasonCode::CredentialRejected,
    ];
    error.is_unsent() || reason_code(error).is_some_and(|code| rejections.contains(&code))
}

/// Connections to members, kept from pass to pass.
#[derive(Default)]
pub struct Members {
    clients: Mutex<HashMap<String, Client>>,
    tls: Mutex<Option<kvorum_tls::Connector>>,
    credential: Mutex<Option<Credential>>,
    /// The URLs of the members that denied the last status request.
    denied: Mutex<HashSet<String>>,
    /// The members that did not respond to the last status request because a certificate was rejected.
    handshake_failed: Mutex<BTreeSet<MemberName>>,
}

impl Members {
    /// Sets the certificates for `https` URLs, and closes the connections that used other ones.
    pub(crate) fn set_tls(&self, tls: Option<kvorum_tls::Connector>) {
        let previous = std::mem::replace(&mut *self.tls.lock(), tls.clone());
        if previous != tls {
            self.clients.lock().clear();
        }
    }

    pub(crate) fn set_credential(&self, credential: Option<Credential>) {
        *self.credential.lock() = credential;
    }

    /// Asks every member that has an address, all at once.
    pub async fn ask(&self, observed: &Observed) -> BTreeMap<MemberName, Answer> {
        let reachable = observed.processes.iter();
        let reachable = reachable.filter_map(|(name, process)| Some((name.clone(), process.ask_at.clone()?)));
        let reachable: Vec<_> = reachable.collect();
        self.forget_all_but(&reachable);
        self.denied.lock().clear();
        self.handshake_failed.lock().clear();
        let asked = reachable.into_iter().map(|(name, url)| async move {
            let take_rejection = || self.connection(&url).ok()?.take_certificate_rejection();
            // An error from an earlier request says nothing about this one.
            take_rejection();
            let answer = timeout(ASKED_WITHIN, self.answer_of(&url)).await;
            let hangs = |_| Answer::Silent { detail: "request timed out".to_owned() };
            match (answer.unwrap_or_else(hangs), take_rejection()) {
                (Answer::Silent { .. }, Some(rejection)) => {
                    self.handshake_failed.lock().insert(name.clone());
                    (name, Answer::Silent { detail: rejection.to_string() })
                }
                (answer, _) => (name, answer),
            }
        });
        join_all(asked).await.into_iter().collect()
    }

    /// What members tell of each other and of themselves besides: whom the leader is connected to and what it
    /// found when it compared their data, what they measured, and how each was started. Filled into `observed`.
    pub async fn survey(&self, observed: &mut Observed) {
        let addresses = observed.told().filter_map(|(name, told)| {
            let url = observed.processes.get(name)?.ask_at.clone()?;
            Some((name.clone(), told.member, told.leader == Some(told.member), url))
        });
        let asked = addresses.map(|(name, id, leads, url)| async move {
            let state = timeout(ASKED_WITHIN, self.client(&url).ok()?.state()).await.ok()?.ok()?;
            Some((name, id, leads, state))
        });
        let told: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        let leader = told.iter().find_map(|(_, _, leads, state)| leads.then_some(state));
        let links = leader.map(|leader| links_of(&leader.links));
        let compared = leader.and_then(|leader| compared(leader.compared.as_ref()?));
        let measured = told
            .iter()
            .flat_map(|(_, id, _, state)| state.links.iter().filter_map(|link| measured(*id, link)))
            .collect();
        let release = |state: &MemberState| state.version.parse().ok();
        let releases =
            told.iter().filter_map(|(name, .., state)| Some((name.clone(), release(state)?))).collect();
        let guard =
            |state: &MemberState| Guard { managed: state.managed_membership, synced: !state.unsafe_no_fsync };
        let guards = told.iter().map(|(_, id, _, state)| (*id, guard(state))).collect();
        for (name, _, _, state) in &told {
            if let Some(Answer::Told(told)) = observed.answers.get_mut(name) {
                told.epoch = Some(state.position.epoch.clone());
                told.feature_level = applied_level(state);
                told.levels = Some(state.member_levels);
            }
        }
        (observed.links, observed.compared, observed.measured) = (links, compared, measured);
        (observed.releases, observed.guards) = (releases, guards);
        let authorized = told.iter().filter(|(.., state)| state.operator_authorized == Some(true));
        observed.auth.accepted_by = authorized.map(|(name, ..)| name.clone()).collect();
        for (name, process) in &observed.processes {
            if process.ask_at.as_ref().is_some_and(|url| self.denied.lock().contains(url)) {
                observed.auth.rejected_by.insert(name.clone());
            }
        }
        observed.tls.handshake_failed = self.handshake_failed.lock().clone();
        let unjoined = self.unjoined_releases(observed).await;
        observed.releases.extend(unjoined);
    }

    /// Returns the releases of members that run but do not serve, if the feature level may be keeping them out.
    async fn unjoined_releases(&self, observed: &Observed) -> Vec<(MemberName, Release)> {
        if observed.told().filter_map(|(_, member)| member.levels).all(|levels| levels.stored.is_base()) {
            return Vec::new();
        }
        let unjoined = observed
            .answers
            .iter()
            .filter(|(_, answer)| matches!(answer, Answer::Silent { .. } | Answer::Unborn(_)));
        let requests = unjoined.map(|(name, _)| async move {
            let client = self.client(observed.processes.get(name)?.ask_at.as_deref()?).ok()?;
            let state = timeout(RELEASE_TIMEOUT, client.state()).await.ok()?.ok()?;
            Some((name.clone(), state.version.parse().ok()?))
        });
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Gives leave to found a cluster to these disks.
    ///
    /// # Errors
    /// When one of them did not take it; it may be another disk by now.
    pub async fn grant(&self, grants: &[Grant], observed: &Observed) -> Result<(), PlatformError> {
        let given = grants.iter().map(|grant| async move {
            let fail =
                |error| PlatformError::new(format!("issue a bootstrap grant to {}", grant.member), error);
            let url = observed.processes.get(&grant.member).and_then(|process| process.ask_at.as_deref());
            let client = self.client(url.ok_or(Error::NoEndpoint).map_err(fail)?).map_err(fail)?;
            client.give_leave(&grant.disk).await.map_err(fail)
        });
        join_all(given).await.into_iter().collect()
    }

    /// What the registry that the first members are to use says of their token; `None` once they have
    /// formed, or where there is no registry.
    pub async fn token(&self, observed: &Observed) -> Option<TokenState> {
        let discovery = observed.spec.bootstrap.discovery.as_ref()?;
        if observed.cluster_id().is_some() {
            return None;
        }
        let asked = async {
            match (&observed.registry.service, &discovery.url, &discovery.etcd) {
                (_, Some(url), _) => self.token_at(url).await,
                (_, _, Some(etcd)) => self.token_in(etcd).await,
                (Some(service), ..) => {
                    let at = service.ask_at.as_deref().ok_or(Error::NoEndpoint)?;
                    let (token, _) = service.settings.token().ok_or(Error::NoEndpoint)?;
                    self.token_at(&format!("{at}/{token}")).await
                }
                (None, None, None) => Err(Error::NoEndpoint),
            }
        };
        let silent = |detail: String| TokenState::Silent { detail };
        let asked = timeout(ASKED_WITHIN, asked).await;
        Some(match asked {
            Ok(told) => told.unwrap_or_else(|error| silent(error.to_string())),
            Err(_) => silent("request timed out".to_owned()),
        })
    }

    /// v2: a key below the token's URL.
    async fn token_at(&self, url: &str) -> Result<TokenState, Error> {
        let bad = |reason: String| Error::BadEndpoint { endpoint: url.to_owned(), reason };
        let parsed = url::Url::parse(url).map_err(|error| bad(error.to_string()))?;
        let (Some(host), Some(port)) = (parsed.host_str(), parsed.port_or_known_default()) else {
            return Err(bad("missing host".to_owned()));
        };
        let service = Client::connect([format!("{}://{host}:{port}", parsed.scheme())], ASK)?;
        let path = parsed.path().trim_end_matches('/');
        let answer = service.http_get(&format!("{path}/_config/size")).await?;
        let body: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        Ok(match (body["node"]["value"].as_str(), body["errorCode"].as_u64()) {
            (Some(size), _) => token_state(size),
            (None, Some(KEY_NOT_FOUND)) => TokenState::Unknown,
            (None, _) => TokenState::Silent { detail: format!("{url} returned HTTP {}", answer.code) },
        })
    }

    /// v3: a key in the key space.
    async fn token_in(&self, etcd: &EtcdDiscovery) -> Result<TokenState, Error> {
        let key = format!("/_etcd/registry/{}/_config/size", etcd.token);
        // Without a scheme as its members take it.
        let by_default = etcd.endpoints.iter().any(|endpoint| endpoint.starts_with("https://"));
        let tls = Tls { by_default, ..Tls::default() };
        let size = Client::connect_with(tls, Names::default(), &etcd.endpoints, ASK)?.value(key).await?;
        Ok(size.map_or(TokenState::Unknown, |size| token_state(&String::from_utf8_lossy(&size))))
    }

    /// What a member says that is there and does not serve.
    async fn standing(&self, url: &str) -> Option<Answer> {
        let state = self.client(url).ok()?.state().await.ok()?;
        let starting = (state.state == ServerState::Starting).then(|| state.reason.clone());
        standing(state).or(starting.map(|detail| Answer::Silent { detail }))
    }

    /// Performs a step that changes the membership: AddLearner, Promote, Remove or MoveLeader.
    ///
    /// # Errors
    /// When it was refused, or nobody can tell whether it took effect; the next pass sees that.
    pub async fn change(&self, step: &Step, observed: &Observed) -> Result<(), PlatformError> {
        let fail = |error: Error| PlatformError::new(step.to_string(), error);
        let client = self.leader(observed).map_err(fail)?.with_call_timeout(CHANGE_WITHIN).as_manager();
        // What was planned on one membership is not to meet another.
        let seen = observed.list().and_then(|list| list.seen);
        let done = match step {
            Step::AddLearner { peer_url, .. } => {
                client.add_member(std::slice::from_ref(peer_url), Role::Learner, seen).await.map(drop)
            }
            Step::UpdatePeerUrl { id, peer_url, .. } => {
                client.update_member(*id, std::slice::from_ref(peer_url), seen).await.map(drop)
            }
            Step::Promote { id, .. } => client.promote_member(*id, seen).await.map(drop),
            Step::Remove { id, .. } => client.remove_member(*id, seen).await.map(drop),
            Step::MoveLeader { to_id, .. } => client.move_leader(*to_id).await.map(drop),
            Step::Nothing
            | Step::Apply { .. }
            | Step::Form { .. }
            | Step::ServeDiscovery { .. }
            | Step::EndDiscovery
            | Step::Grant { .. }
            | Step::Start(_)
            | Step::Stop { .. }
            | Step::ReleaseDisk { .. }
            | Step::Hibernate { .. }
            | Step::Dismantle { .. } => Ok(()),
        };
        match done {
            Err(error) if is_already_applied(&error) => Ok(()),
            done => done.map_err(fail),
        }
    }

    /// Queries a member over gRPC, and reads `/kvorum/state` over HTTP/1 if it is up but not running. Such a member
    /// refuses HTTP/2, which the client reports as Unavailable. Kvorum 0.1 returns an error or an empty status.
    async fn answer_of(&self, url: &str) -> Answer {
        match self.ask_one(url).await {
            // Without a cluster there is nothing to tell of one.
            Ok(told) if told.cluster == ClusterId(0) => {
                let silent = || Answer::Silent { detail: "it has not joined a cluster yet".to_owned() };
                self.standing(url).await.unwrap_or_else(silent)
            }
            Ok(told) => Answer::Told(told),
            Err(error) if is_unauthenticated(&error) => {
                self.denied.lock().insert(url.to_owned());
                Answer::Silent { detail: error.to_string() }
            }
            // With TLS, HTTP/2 is refused in the handshake, which looks like an unreachable member.
            Err(error) if !error.is_unsent() || url.starts_with("https://") => {
                let silent = || Answer::Silent { detail: error.to_string() };
                self.standing(url).await.unwrap_or_else(silent)
            }
            Err(error) => Answer::Silent { detail: error.to_string() },
        }
    }

    async fn ask_one(&self, url: &str) -> Result<Told, Error> {
        let client = self.client(url)?;
        let status = client.status().await?;
        let leader = (status.leader != 0).then_some(MemberId(status.leader));
        // A linearizable list proves that the member has just heard from a majority, and is the
        // list that may be acted on. Learners are not asked: they have no say in either.
        let list = match status.is_learner || leader.is_none() {
            true => None,
            false => client.membership(Consistency::Linearizable).await.ok(),
        };
        let position = match leader {
            None => client.state().await.ok().map(|told| Box::new(told.position)),
            Some(_) => None,
        };
        let header = status.header.unwrap_or_default();
        Ok(Told {
            age: Duration::ZERO,
            cluster: ClusterId(header.cluster_id),
            member: MemberId(header.member_id),
            learner: status.is_learner,
            leader,
            healthy: if status.is_learner { leader.is_some() } else { list.is_some() },
            version: status.version,
            last: LogIndex(status.raft_index),
            applied: LogIndex(status.raft_applied_index),
            used_bytes: status.db_size_in_use,
            quota_bytes: status.db_size_quota,
            no_space: status.errors.iter().any(|error| error.ends_with(" alarm:NOSPACE")),
            corrupt: status.errors.iter().any(|error| error.ends_with(" alarm:CORRUPT")),
            position,
            epoch: None,
            feature_level: None,
            levels: None,
            list: list.map(listed),
        })
    }

    /// A client of the leader only: it alone can promote and hand over, and it knows best whether
    /// a change is safe.
    pub(crate) fn leader(&self, observed: &Observed) -> Result<Client, Error> {
        let leading = observed.told().find(|(_, told)| told.leader == Some(told.member));
        let url = leading.and_then(|(name, _)| observed.processes.get(name)?.ask_at.as_deref());
        self.client(url.ok_or(Error::NoEndpoint)?)
    }

    pub(crate) fn client(&self, url: &str) -> Result<Client, Error> {
        let client = self.connection(url)?;
        Ok(match self.credential.lock().clone() {
            Some(credential) => client.with_credential(credential),
            None => client,
        })
    }

    fn connection(&self, url: &str) -> Result<Client, Error> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(url) {
            return Ok(client.clone());
        }
        let client = match self.tls.lock().clone() {
            Some(tls) => Client::connect_to_peer(Names::default(), tls, [url], ASK)?,
            None => Client::connect([url], ASK)?,
        };
        clients.insert(url.to_owned(), client.clone());
        Ok(client)
    }

    fn forget_all_but(&self, reachable: &[(MemberName, String)]) {
        self.clients.lock().retain(|url, _| reachable.iter().any(|(_, kept)| kept == url));
    }
}

/// Returns the level that the member has applied. Kvorum 0.1 reports none and is always at level 0.
fn applied_level(state: &MemberState) -> Option<FeatureLevel> {
    state.feature_level.or(state.member_levels.supported.is_base().then_some(FeatureLevel::BASE))
}

fn links_of(links: &[Link]) -> Links {
    let ids = |wanted: fn(&&Link) -> bool| {
        links.iter().filter(wanted).filter_map(|link| link.member.parse().ok()).collect()
    };
    Links { up: ids(|link| link.up), settled: ids(|link| link.settled) }
}

fn measured(from: MemberId, link: &Link) -> Option<Measured> {
    let told = link.measured.filter(|_| link.up)?;
    Some(Measured {
        from,
        to: link.member.parse().ok()?,
        round_trip: Duration::from_micros(told.round_trip_micros),
        measured_for: Duration::from_secs(told.for_seconds),
        clock_ahead_micros: told.clock_ahead_micros,
        clock_error: Duration::from_micros(told.clock_error_micros),
    })
}

/// `None` also for what a later server may say.
fn compared(told: &client::Compared) -> Option<Compared> {
    let agreement = match told.agreement {
        client::Agreement::Agree => Agreement::Agree,
        client::Agreement::Differ => Agreement::Differ,
        client::Agreement::NoMajority => Agreement::NoMajority,
        client::Agreement::Unknown => return None,
    };
    Some(Compared { agreement, detail: told.detail.clone() })
}

/// That it is too old for its disk, does not trust it, does not do with it what it was started for, only holds, or has
/// never belonged to a cluster.
fn standing(told: MemberState) -> Option<Answer> {
    // Of such a disk nothing else was read: what else is told of it, or is not, says nothing.
    if !told.needs_release.is_empty() {
        return Some(Answer::TooOld { needs: told.needs_release });
    }
    if let Some(stand) = stand(&told) {
        let disk = Some(told.position.disk).filter(|disk| !disk.is_empty());
        return Some(Answer::Unborn(Unborn {
            disk,
            stand,
            reason: told.reason,
            reason_code: told.reason_code,
        }));
    }
    let is_member = told.position.stage == "member";
    let mut position = Box::new(told.position);
    match told.state {
        ServerState::Hold => Some(Answer::Held { position, refused: None }),
        ServerState::Refused if !is_member => None,
        ServerState::Refused if position.is_whole() => {
            Some(Answer::Held { position, refused: Some(told.reason) })
        }
        ServerState::Refused | ServerState::Safe => {
            let fault = match told.reason_code {
                Some(ReasonCode::DataCorrupt) => DiskFault::Corrupt,
                Some(ReasonCode::DataLost) => DiskFault::Lost,
                // Newer data must never be grounds for replacing the member.
                Some(ReasonCode::DataTooNew) => return None,
                // A member learns from its peers that its data is lost, but detects corruption itself.
                _ if told.waiting_for.is_empty() => DiskFault::Corrupt,
                _ => DiskFault::Lost,
            };
            let because = told.waiting_for.into_iter().next().map(|peer| format!(": {}", peer.because));
            let detail = format!("{}{}", told.reason, because.unwrap_or_default());
            // What is wrong need not be in what was read: a log that is gone reads as an empty one.
            if position.is_whole() {
                position.checksum.clone_from(&detail);
            }
            let position = Some(position).filter(|_| is_member && fault == DiskFault::Corrupt);
            Some(Answer::Unfit { fault, detail, position })
        }
        ServerState::Starting
        | ServerState::Learner
        | ServerState::Voter
        | ServerState::Removed
        | ServerState::Unknown => None,
    }
}

/// Returns the progress of a member that has never run on its data directory. That includes stage `joining`, which
/// precedes the first write to the WAL, so an emptied directory is recognized even if no peer responds.
fn stand(told: &MemberState) -> Option<Stand> {
    match (told.state, told.position.stage.as_str()) {
        (_, "member") => None,
        (ServerState::Starting, "founding") => Some(Stand::Meeting),
        (ServerState::Starting, _) => Some(Stand::Searching),
        (ServerState::Hold, "founding") => Some(Stand::AwaitsLeave),
        (ServerState::Refused, _) => Some(Stand::Refused),
        _ => None,
    }
}

fn token_state(text: &str) -> TokenState {
    match text.trim().parse() {
        Ok(size) if size > 0 => TokenState::Size(size),
        _ => TokenState::Bad { text: text.to_owned() },
    }
}

fn listed(Membership { list, seen }: Membership) -> MemberList {
    let members = list.members.into_iter().map(|member| Listed {
        id: MemberId(member.id),
        name: member.name,
        peer_urls: member.peer_ur_ls,
        learner: member.is_learner,
    });
    MemberList { members: members.collect(), seen }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_client::Waiting;
    use kvorum_core::recovery::{CHECKSUM_OK, Position};

    fn says(state: ServerState, stage: &str, checksum: &str) -> MemberState {
        let position = Position { stage: stage.into(), checksum: checksum.into(), ..Position::default() };
        MemberState { state, reason: "why".into(), position, ..MemberState::default() }
    }

    #[test]
    fn a_member_that_does_not_serve_says_how_it_stands() {
        let answer = |state, stage, checksum| standing(says(state, stage, checksum));
        let refused = |answer| match answer {
            Some(Answer::Held { refused, .. }) => refused,
            other => panic!("{other:?}"),
        };
        assert_eq!(refused(answer(ServerState::Hold, "member", CHECKSUM_OK)), None);
        assert_eq!(refused(answer(ServerState::Refused, "member", CHECKSUM_OK)).as_deref(), Some("why"));
        // A disk that was emptied, or that has yet to come to its cluster.
        let emptied = answer(ServerState::Refused, "", CHECKSUM_OK);
        assert!(
            matches!(&emptied, Some(Answer::Unborn(unborn)) if unborn.stand == Stand::Refused),
            "{emptied:?}"
        );
        for (state, stand) in
            [(ServerState::Starting, Stand::Searching), (ServerState::Refused, Stand::Refused)]
        {
            let joining = answer(state, "joining", CHECKSUM_OK);
            assert!(matches!(&joining, Some(Answer::Unborn(unborn)) if unborn.stand == stand), "{joining:?}");
        }
        assert_eq!(answer(ServerState::Starting, "member", CHECKSUM_OK), None);
        // Whatever else it says: nothing was read of a disk that needs a later release.
        for (state, stage, checksum) in [
            (ServerState::Starting, "", "unchecked"),
            (ServerState::Refused, "", "unchecked"),
            (ServerState::Refused, "member", "segment 1"),
        ] {
            let told = MemberState { needs_release: "99.1".into(), ..says(state, stage, checksum) };
            assert_eq!(standing(told), Some(Answer::TooOld { needs: "99.1".to_owned() }));
        }
        // Damaged is damaged, whatever state it was found in; and nothing that was read of it passes for whole.
        for (state, checksum, shown) in [
            (ServerState::Refused, "segment 1", "segment 1"),
            (ServerState::Safe, "segment 1", "segment 1"),
            (ServerState::Safe, CHECKSUM_OK, "why"),
        ] {
            match answer(state, "member", checksum) {
                Some(Answer::Unfit { fault: DiskFault::Corrupt, position: Some(position), .. }) => {
                    assert_eq!(position.checksum, shown);
                }
                other => panic!("{state:?}, {checksum}: {other:?}"),
            }
        }
        let told = MemberState {
            waiting_for: vec![Waiting::default()],
            ..says(ServerState::Safe, "member", CHECKSUM_OK)
        };
        let lost = standing(told);
        assert!(
            matches!(lost, Some(Answer::Unfit { fault: DiskFault::Lost, position: None, .. })),
            "{lost:?}"
        );
    }

    #[test]
    fn reason_codes_classify_a_member_that_does_not_serve() {
        let answer = |stage, code| {
            standing(MemberState {
                reason_code: Some(code),
                ..says(ServerState::Refused, stage, "unchecked")
            })
        };
        assert!(matches!(
            answer("member", ReasonCode::DataLost),
            Some(Answer::Unfit { fault: DiskFault::Lost, .. })
        ));
        assert_eq!(answer("member", ReasonCode::DataTooNew), None);
        let Some(Answer::Unborn(refused)) = answer("", ReasonCode::DuplicateName) else {
            panic!("not refused")
        };
        assert_eq!(refused.reason_code, Some(ReasonCode::DuplicateName));
    }

    #[test]
    fn membership_errors_are_matched_by_text_only_without_a_code() {
        let not_ready = "etcdserver: can only promote a learner member which is in sync with leader";
        for (reason, text, applied, refused) in [
            (Some(ReasonCode::MembershipChanged), "reworded", false, true),
            (Some(ReasonCode::MemberNotFound), "reworded", true, false),
            (Some(ReasonCode::Unknown), "etcdserver: unhealthy cluster", false, false),
            (None, not_ready, false, true),
            (None, "etcdserver: can only promote a learner member", true, false),
            (None, "etcdserver: membership has changed since revision 7", false, true),
            (None, "etcdserver: request timed out", false, false),
        ] {
            let error = Error::Answered {
                endpoint: "db-0".into(),
                code: client::Code::Unknown,
                text: text.into(),
                reason,
            };
            assert_eq!(is_already_applied(&error), applied, "{reason:?} {text}");
            assert_eq!(is_refusal(&PlatformError::new("promote", error)), refused, "{reason:?} {text}");
        }
    }

    #[test]
    fn a_missing_level_means_zero_only_for_an_old_member() {
        let mut state = MemberState::default();
        assert_eq!(applied_level(&state), Some(FeatureLevel::BASE));
        state.member_levels.supported = FeatureLevel(1);
        assert_eq!(applied_level(&state), None);
        state.feature_level = Some(FeatureLevel(1));
        assert_eq!(applied_level(&state), Some(FeatureLevel(1)));
    }
}
