//! Joins a running cluster (`--initial-cluster-state=existing`).
//!
//! The member finds its ID in the cluster's member list. It starts once a majority of the voters has recorded
//! its data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use kvorum_client::{ServerState, Waiting};
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use tokio::time::sleep;

use crate::decide::handshake;
use crate::decide::handshake::{Blocker, Decision, Handshake, Purpose};
use crate::directory::identity::{DirectoryId, IdentityFile, InitialMember, Stage};
use crate::error::StartError;
use crate::flags::BootstrapFlags;
use crate::members::initial_members::InitialMembers;
use crate::members::source;
use crate::peers::client::{MemberList, Round, ask_members, send_handshake};
use crate::status::local_member::LocalMember;
use crate::status::progress::ProgressLog;

const PAUSE: Duration = Duration::from_millis(500);
/// The pause before the next request to a cluster that responds, and is about to list or accept this member.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
/// The delay between asking one peer and asking the next, so that a peer that is gone holds up no other.
const STAGGER: Duration = Duration::from_millis(100);

/// Joins under the member ID from a peer's invitation.
pub(crate) async fn join_invited(
    local: &Arc<LocalMember>,
    initial: &InitialMembers,
    cluster: ClusterId,
    epoch: Epoch,
    me: MemberId,
) -> Result<(), StartError> {
    begin(local, initial, cluster, epoch, me)?;
    register_with_voters(local, initial).await
}

/// Joins from an empty directory, or resumes an interrupted join.
pub(crate) async fn join(
    local: &Arc<LocalMember>,
    initial: &InitialMembers,
    resume: Option<IdentityFile>,
) -> Result<(), StartError> {
    if resume.is_none_or(|document| document.stage != Stage::Joining) {
        let (running, me) = find_own_id(local, initial).await?;
        begin(local, initial, running.cluster, running.epoch, me)?;
    }
    register_with_voters(local, initial).await
}

/// Waits until the flags lead to a running cluster that does not list the member of the interrupted bootstrap. That
/// bootstrap is then abandoned.
pub(crate) async fn wait_for_other_cluster(
    local: &Arc<LocalMember>,
    flags: &BootstrapFlags,
    resumed: &InitialMembers,
) -> Result<InitialMembers, StartError> {
    let (cluster, me) = (resumed.plan().cluster(), resumed.me());
    let initial = source::resolve(local, flags).await?;
    loop {
        if let Ok(running) = ask_any_peer(local, &initial).await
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
    let document =
        IdentityFile::joining(cluster, epoch, me, initial.name.clone(), DirectoryId(local.host.random()));
    local.directory.replace(document)?;
    Ok(())
}

/// Waits for a peer's member list, and finds this member in it by its URLs.
async fn find_own_id(
    local: &Arc<LocalMember>,
    initial: &InitialMembers,
) -> Result<(MemberList, MemberId), StartError> {
    if initial.cluster.len() < 2 {
        let text = "cannot fetch cluster info from peer urls: --initial-cluster lists no other member";
        return Err(StartError::invalid_config(text.to_owned()));
    }
    let mut log = ProgressLog::new("waiting to join the cluster");
    if local.waits_until_added {
        let running = wait_until_listed(local, initial, &mut log).await;
        if let Some(me) = find_added_member(initial, &running) {
            return Ok((running, me));
        }
    }
    loop {
        match ask_any_peer(local, initial).await {
            Ok(running) => {
                if let Some(me) = find_added_member(initial, &running) {
                    return Ok((running, me));
                }
                // That peer may not have applied the addition yet.
                for other in ask_all_peers(local, initial).await {
                    if let Some(me) = find_added_member(initial, &other) {
                        return Ok((other, me));
                    }
                }
                match match_members(local, initial, &running).await {
                    // A restarted container keeps its old flags. Exiting would hide the empty data directory
                    // from the operator.
                    Err(StartError::Refused(_, reason)) if local.is_managed || local.waits_until_added => {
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

/// Returns the first member list that has this member's URLs. Each peer is polled at its own pace, because the flags may
/// name members that are down or removed. Addresses are not compared, because this Pod may have that of a former one.
async fn wait_until_listed(
    local: &LocalMember,
    initial: &InitialMembers,
    log: &mut ProgressLog,
) -> MemberList {
    let peers = Vec::from_iter(others(initial));
    let poll = |index: usize, pause| {
        let (name, urls) = peers[index];
        async move {
            sleep(pause).await;
            (index, ask_peer(local, name, urls).await)
        }
    };
    let mut polls: FuturesUnordered<_> = (0..peers.len()).map(|index| poll(index, Duration::ZERO)).collect();
    // The error of each peer's last request, if it failed.
    let mut errors = BTreeMap::new();
    loop {
        let (index, response) = polls.select_next_some().await;
        match response {
            Ok(running) if find_own_member(initial, &running).is_some() => return running,
            response => errors.insert(index, response.err()),
        };
        if errors.values().any(Option::is_none) {
            log.report(local, ServerState::Starting, "waiting to be added to the member list", Vec::new());
        } else {
            let unreachable = errors.values().flatten().flatten().cloned().collect();
            log.report(local, ServerState::Starting, "waiting for the cluster's member list", unreachable);
        }
        polls.push(poll(index, SHORT_PAUSE));
    }
}

/// Returns the member list of the first peer that has one.
async fn ask_any_peer(
    local: &Arc<LocalMember>,
    initial: &InitialMembers,
) -> Result<MemberList, Vec<Waiting>> {
    let mut requests = FuturesUnordered::new();
    for (position, (name, urls)) in (0..).zip(others(initial)) {
        requests.push(async move {
            sleep(STAGGER * position).await;
            (position, ask_peer(local, name, urls).await)
        });
    }
    let mut unreachable = BTreeMap::new();
    while let Some((position, response)) = requests.next().await {
        match response {
            Ok(running) => return Ok(running),
            Err(waiting) => unreachable.insert(position, waiting),
        };
    }
    Err(unreachable.into_values().flatten().collect())
}

/// Returns the member list of each peer that has one.
async fn ask_all_peers(local: &Arc<LocalMember>, initial: &InitialMembers) -> Vec<MemberList> {
    let asked = others(initial).map(|(name, urls)| ask_peer(local, name, urls));
    join_all(asked).await.into_iter().flatten().collect()
}

fn others(initial: &InitialMembers) -> impl Iterator<Item = (&str, &[HostUrl])> {
    initial.cluster.iter().filter(|(name, _)| *name != initial.name)
}

/// Tries each of the peer's URLs until one responds.
async fn ask_peer(local: &LocalMember, name: &str, urls: &[HostUrl]) -> Result<MemberList, Vec<Waiting>> {
    let mut unreachable = Vec::new();
    for url in urls {
        match ask_members(local, url).await {
            Ok(running) => return Ok(running),
            Err(why) => {
                let waiting = Waiting::new(MemberId(0), name, vec![url.to_string()], why);
                unreachable.push(Waiting { member: String::new(), ..waiting });
            }
        }
    }
    Err(unreachable)
}

/// Returns the unstarted member with this member's URLs. Unlike etcd, it tolerates other changes since the flags were
/// written.
fn find_added_member(initial: &InitialMembers, running: &MemberList) -> Option<MemberId> {
    find_own_member(initial, running).filter(|member| !member.has_started()).map(|member| member.id)
}

fn find_own_member<'a>(initial: &InitialMembers, running: &'a MemberList) -> Option<&'a Member> {
    let own: BTreeSet<String> =
        initial.cluster.urls_of(&initial.name)?.iter().map(ToString::to_string).collect();
    let is_here = |member: &&Member| {
        let urls = member.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok());
        urls.map(|url| url.to_string()).collect::<BTreeSet<_>>() == own
    };
    running.members.iter().find(is_here)
}

/// etcd's comparison of `--initial-cluster` with the list: as many members, each found by its URLs.
async fn match_members(
    local: &LocalMember,
    initial: &InitialMembers,
    running: &MemberList,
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
            match local.host.http.same_addresses(&urls, candidate).await {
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

/// Repeats the handshake until a majority of the voters has recorded this directory.
async fn register_with_voters(local: &Arc<LocalMember>, initial: &InitialMembers) -> Result<(), StartError> {
    let mut log = ProgressLog::new("waiting for the cluster to accept this member");
    let mut pause = SHORT_PAUSE;
    loop {
        match ask_any_peer(local, initial).await {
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
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE);
    }
}

async fn try_register(
    local: &Arc<LocalMember>,
    running: &MemberList,
    log: &mut ProgressLog,
) -> Result<Option<()>, StartError> {
    let Some(mine) = local.directory.document() else { return Ok(None) };
    let others: Vec<&Member> = running.members.iter().filter(|member| member.id != mine.me).collect();
    let ask = |member: &&Member| {
        let hello = Handshake::new(&mine, member.id, Purpose::Join);
        let urls = member.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok()).collect();
        let peer = InitialMember { id: member.id, peer_urls: urls };
        let local = local.clone();
        async move { (peer.id, send_handshake(&local, &peer, &hello).await) }
    };
    let Round { replies, is_standby } = join_all(others.iter().map(ask)).await.into_iter().collect();
    match handshake::decide_join(&mine, &running.members, &replies) {
        Decision::Join { .. } | Decision::Create(_) | Decision::Follow(_) => {
            local.directory.enter_cluster(is_standby)?;
            return Ok(Some(()));
        }
        Decision::DuplicateName(why) => return Err(StartError::Refused(ReasonCode::DuplicateName, why)),
        Decision::Rejected(missing) => {
            let reason = "the cluster rejected this data directory";
            log.report_rejected(local, reason, waiting(&missing, &running.members));
        }
        Decision::Wait(missing) => {
            let usual = "waiting for a majority of the voters to accept this member";
            let reason = handshake::explain_wait(replies.values(), usual);
            log.report(local, ServerState::Starting, reason, waiting(&missing, &running.members));
        }
    }
    Ok(None)
}

fn waiting(missing: &[Blocker], members: &[Member]) -> Vec<Waiting> {
    let describe = |missing: &Blocker| {
        let member = members.iter().find(|member| member.id == missing.member);
        let (name, urls) =
            member.map(|member| (member.name.as_str(), member.peer_urls.clone())).unwrap_or_default();
        Waiting::new(missing.member, name, urls, missing.because.clone())
    };
    missing.iter().map(describe).collect()
}
