//! Joins a running cluster (`--initial-cluster-state=existing`).
//!
//! The member finds its ID in the cluster's member list. It starts once a majority of the voters has recorded
//! its data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http::Method;
use kvorum_client::Waiting;
use kvorum_core::flags::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use tokio::time::sleep;

use super::error::StartError;
use super::first_start::FirstStart;
use super::handshake::{self, Heard, Hello, Missing, Purpose, Verdict};
use super::identity::{Document, Nonce, Planned, Stage};
use super::initial_members::InitialMembers;
use super::local_member::LocalMember;
use super::new_cluster::{say_hello, settle};
use super::progress::ProgressLog;
use super::report::ServerState;
use super::routes::{CLUSTER_ID_HEADER, EPOCH_HEADER, MEMBERS_PATH, from_etcd};
use super::source;

const PAUSE: Duration = Duration::from_millis(500);
const LIST_WITHIN: Duration = Duration::from_secs(3);

/// A running cluster as one of its members tells it.
struct Running {
    cluster: ClusterId,
    epoch: Epoch,
    members: Vec<Member>,
}

/// Joins as the member that a cluster of the plan's other members told us to be.
pub(super) async fn join_invited(
    local: &Arc<LocalMember>,
    initial: &InitialMembers,
    cluster: ClusterId,
    epoch: Epoch,
    me: MemberId,
) -> Result<(), StartError> {
    begin(local, initial, cluster, epoch, me)?;
    register_with_voters(local, initial).await
}

/// Joins by `existing`: from an empty disk, or going on with what an earlier start found out.
pub(super) async fn join(
    local: &Arc<LocalMember>,
    initial: &InitialMembers,
    resume: Option<Document>,
) -> Result<(), StartError> {
    if resume.is_none_or(|document| document.stage != Stage::Joining) {
        let (running, me) = find_own_id(local, initial).await?;
        begin(local, initial, running.cluster, running.epoch, me)?;
    }
    register_with_voters(local, initial).await
}

/// Returns once a running cluster that the flags lead to does not list the founder that this disk was to be by
/// `begun`: then what was half done counts for nothing, and that is the cluster to join.
pub(super) async fn wait_for_other_cluster(
    local: &Arc<LocalMember>,
    first: &FirstStart,
    begun: &InitialMembers,
) -> Result<InitialMembers, StartError> {
    let (cluster, me) = (begun.plan().cluster(), begun.me());
    let initial = source::resolve(local, first).await?;
    loop {
        if let Ok(running) = ask_anyone(local, &initial).await
            && (running.cluster != cluster || running.members.iter().all(|member| member.id != me))
        {
            return Ok(initial);
        }
        sleep(PAUSE).await;
    }
}

fn begin(
    local: &LocalMember,
    initial: &InitialMembers,
    cluster: ClusterId,
    epoch: Epoch,
    me: MemberId,
) -> Result<(), StartError> {
    let document = Document::joining(cluster, epoch, me, initial.name.clone(), Nonce(rand::random()));
    local.update(|_| ((), Some(document)))?;
    Ok(())
}

/// Waits until a listed peer tells the member list, and finds this member in it by its URLs.
async fn find_own_id(
    local: &Arc<LocalMember>,
    initial: &InitialMembers,
) -> Result<(Running, MemberId), StartError> {
    if initial.cluster.len() < 2 {
        let text = "cannot fetch cluster info from peer urls: --initial-cluster lists no other member";
        return Err(StartError::invalid_config(text.to_owned()));
    }
    let mut log = ProgressLog::new("waiting to join the cluster");
    loop {
        match ask_anyone(local, initial).await {
            Ok(running) => {
                if let Some(me) = added_here(initial, &running) {
                    return Ok((running, me));
                }
                // Whoever told that may lag, and have yet to hear of this member.
                for other in ask_everyone(local, initial).await {
                    if let Some(me) = added_here(initial, &other) {
                        return Ok((other, me));
                    }
                }
                match match_members(local, initial, &running).await {
                    // A restarted container keeps its old flags. Exiting would hide the empty data directory
                    // from the operator.
                    Err(StartError::Refused(_, reason)) if local.is_managed => {
                        log.report(local, ServerState::Starting, &reason, Vec::new());
                    }
                    me => return Ok((running, me?)),
                }
            }
            Err(waiting) => {
                let reason = "waiting for the cluster's member list";
                log.report(local, ServerState::Starting, reason, waiting);
            }
        }
        sleep(PAUSE).await;
    }
}

/// The member list of the first listed peer that tells one.
async fn ask_anyone(local: &Arc<LocalMember>, initial: &InitialMembers) -> Result<Running, Vec<Waiting>> {
    let mut silent = Vec::new();
    for (name, urls) in others(initial) {
        match ask_peer(local, name, urls).await {
            Ok(running) => return Ok(running),
            Err(waiting) => silent.extend(waiting),
        }
    }
    Err(silent)
}

/// The member lists of all listed peers that tell one.
async fn ask_everyone(local: &Arc<LocalMember>, initial: &InitialMembers) -> Vec<Running> {
    let asked = others(initial).map(|(name, urls)| ask_peer(local, name, urls));
    join_all(asked).await.into_iter().flatten().collect()
}

fn others(initial: &InitialMembers) -> impl Iterator<Item = (&str, &[HostUrl])> {
    initial.cluster.iter().filter(|(name, _)| *name != initial.name)
}

/// By the first of its URLs that answers.
async fn ask_peer(local: &LocalMember, name: &str, urls: &[HostUrl]) -> Result<Running, Vec<Waiting>> {
    let mut silent = Vec::new();
    for url in urls {
        match ask_members(local, url).await {
            Ok(running) => return Ok(running),
            Err(why) => {
                let waiting = Waiting::new(MemberId(0), name, vec![url.to_string()], why);
                silent.push(Waiting { member: String::new(), ..waiting });
            }
        }
    }
    Err(silent)
}

async fn ask_members(local: &LocalMember, url: &HostUrl) -> Result<Running, String> {
    let response = local.http.ask(url, Method::GET, MEMBERS_PATH, Bytes::new(), LIST_WITHIN).await?;
    if response.status != 200 {
        return Err(String::from_utf8_lossy(&response.body).trim().to_owned());
    }
    let header = |name: &str| response.headers.get(name).and_then(|value| value.to_str().ok());
    let cluster = header(CLUSTER_ID_HEADER).and_then(|id| id.parse().ok());
    // Without the header it is a member of another version, which knows of no recoveries.
    let epoch: Option<Epoch> = header(EPOCH_HEADER).unwrap_or("0").parse().ok();
    let members: Option<Vec<Member>> = serde_json::from_slice::<Vec<serde_json::Value>>(&response.body)
        .ok()
        .and_then(|list| list.iter().map(from_etcd).collect());
    match (cluster, epoch, members) {
        (Some(cluster), Some(epoch), Some(members)) if !members.is_empty() => {
            Ok(Running { cluster, epoch, members })
        }
        _ => Err(format!("{MEMBERS_PATH} returned no member list")),
    }
}

/// The member that was added for this very place and never ran. Others may have come and gone since the flags were
/// written, which etcd refuses.
fn added_here(initial: &InitialMembers, running: &Running) -> Option<MemberId> {
    let own: BTreeSet<String> =
        initial.cluster.urls_of(&initial.name)?.iter().map(ToString::to_string).collect();
    let is_here = |member: &&Member| {
        let urls = member.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok());
        !member.has_started() && urls.map(|url| url.to_string()).collect::<BTreeSet<_>>() == own
    };
    running.members.iter().find(is_here).map(|member| member.id)
}

/// etcd's comparison of `--initial-cluster` with the list: as many members, each found by its URLs.
async fn match_members(
    local: &LocalMember,
    initial: &InitialMembers,
    running: &Running,
) -> Result<MemberId, StartError> {
    let listed = &initial.cluster;
    let shown: Vec<String> =
        running.members.iter().map(|member| format!("{} {:?}", member.id, member.peer_urls)).collect();
    let refused = |why: &str| {
        let cluster = running.cluster;
        StartError::invalid_config(format!(
            "error validating peerURLs {{ClusterID:{cluster} Members:[{}]}}: {why}",
            shown.join(", ")
        ))
    };
    if listed.len() != running.members.len() {
        return Err(refused("member count is unequal"));
    }
    let mut me = None;
    for member in &running.members {
        let urls: Vec<HostUrl> = member.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok()).collect();
        let mut found = None;
        let mut problem = "none".to_owned();
        for (name, candidate) in listed.iter() {
            match local.http.same_places(&urls, candidate).await {
                Ok(true) => found = Some(name),
                Ok(false) => {}
                Err(error) => problem = error,
            }
        }
        let Some(name) = found else {
            return Err(refused(&format!(
                "PeerURLs: no match found for existing member ({}, {:?}), last resolver error ({problem})",
                member.id, member.peer_urls
            )));
        };
        if name == initial.name {
            me = Some(member.id);
        }
    }
    me.ok_or_else(|| refused("this member is not in the member list; add it to the cluster first"))
}

/// Tells the cluster's members that this disk is the one, until enough of them have noted it.
async fn register_with_voters(local: &Arc<LocalMember>, initial: &InitialMembers) -> Result<(), StartError> {
    let mut log = ProgressLog::new("waiting for the cluster to accept this member");
    loop {
        match ask_anyone(local, initial).await {
            Ok(running) => {
                if let Some(done) = try_register(local, &running, &mut log).await? {
                    return Ok(done);
                }
            }
            Err(waiting) => {
                let reason = "waiting for the cluster's member list";
                log.report(local, ServerState::Starting, reason, waiting);
            }
        }
        sleep(PAUSE).await;
    }
}

async fn try_register(
    local: &Arc<LocalMember>,
    running: &Running,
    log: &mut ProgressLog,
) -> Result<Option<()>, StartError> {
    let Some(mine) = local.document() else { return Ok(None) };
    let others: Vec<&Member> = running.members.iter().filter(|member| member.id != mine.me).collect();
    let ask = |member: &&Member| {
        let hello = Hello::new(&mine, member.id, Purpose::Join);
        let urls = member.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok()).collect();
        let peer = Planned { id: member.id, peer_urls: urls };
        let local = local.clone();
        async move { (peer.id, say_hello(&local, &peer, &hello).await) }
    };
    let heard: BTreeMap<MemberId, Heard> = join_all(others.iter().map(ask)).await.into_iter().collect();
    match handshake::judge_joining(&mine, &running.members, &heard) {
        Verdict::Join { .. } | Verdict::Form(_) | Verdict::Follow(_) => {
            settle(local)?;
            return Ok(Some(()));
        }
        Verdict::DuplicateName(why) => return Err(StartError::Refused(ReasonCode::DuplicateName, why)),
        Verdict::StayOut(missing) => {
            let reason = "the cluster rejected this data directory";
            log.report_rejected(local, reason, waiting(&missing, &running.members));
        }
        Verdict::Wait(missing) => {
            let reason = "waiting for a majority of the voters to accept this member";
            log.report(local, ServerState::Starting, reason, waiting(&missing, &running.members));
        }
    }
    Ok(None)
}

fn waiting(missing: &[Missing], members: &[Member]) -> Vec<Waiting> {
    let describe = |missing: &Missing| {
        let member = members.iter().find(|member| member.id == missing.member);
        let (name, urls) =
            member.map(|member| (member.name.as_str(), member.peer_urls.clone())).unwrap_or_default();
        Waiting::new(missing.member, name, urls, missing.because.clone())
    };
    missing.iter().map(describe).collect()
}
