//! Creates a cluster (`--initial-cluster-state=new`): repeats the handshake until all initial members agree.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kvorum_client::Waiting;
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use tokio::time::{Instant, sleep};

use super::error::StartError;
use super::first_start::{FirstStart, Source};
use super::handshake::{self, Heard, Hello, Missing, Purpose, Verdict};
use super::identity::{Document, Formation, Nonce, Plan, Planned, Stage};
use super::initial_cluster::InitialCluster;
use super::initial_members::InitialMembers;
use super::local_member::LocalMember;
use super::progress::ProgressLog;
use super::report::ServerState;
use super::routes::HELLO_PATH;

/// First pause between two rounds; it doubles up to the longest.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long a peer may take to answer; it may have to sync its disk first.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// How long names may take to appear that should make the own URLs equal.
const RESOLVE_WITHIN: Duration = Duration::from_secs(30);

/// The result of the bootstrap handshake.
pub(super) enum BootstrapOutcome {
    /// The cluster was created and the identity is stored.
    Formed,
    /// A running cluster waits for this member instead.
    Invited { cluster: ClusterId, epoch: Epoch, me: MemberId },
}

/// Repeats the handshake until the cluster can be created. Waits indefinitely for missing members.
pub(super) async fn bootstrap(
    local: &Arc<LocalMember>,
    first: &FirstStart,
    initial: &InitialMembers,
) -> Result<BootstrapOutcome, StartError> {
    let (plan, me) = (initial.plan(), initial.me());
    resume_or_restart(local, first, initial, &plan, me)?;
    let mut log = ProgressLog::new("cluster bootstrap is waiting");
    let mut pause = PAUSE_MIN;
    loop {
        let before = local.document();
        let heard = round(local, &plan, me).await?;
        let Some(mine) = local.document() else {
            return Err(StartError::Refused(
                ReasonCode::DataCorrupt,
                "the member's identity disappeared during bootstrap".to_owned(),
            ));
        };
        let missing_grant = first.why_grant_is_needed(mine.nonce).filter(|_| !local.is_granted());
        match (handshake::judge(&mine, &plan, &heard), missing_grant) {
            (Verdict::Form(_), Some(reason)) => log.report(local, ServerState::Hold, &reason, Vec::new()),
            (Verdict::Form(formation), None) => {
                // Notes that changed while the round ran make it void; the next one follows at once.
                if before.as_ref() == Some(&mine) && form(local, &mine, &formation)? {
                    return Ok(BootstrapOutcome::Formed);
                }
                continue;
            }
            (Verdict::Follow(formation), _) => {
                if form(local, &mine, &formation)? {
                    return Ok(BootstrapOutcome::Formed);
                }
                continue;
            }
            (Verdict::Join { cluster, epoch, me }, _) => {
                return Ok(BootstrapOutcome::Invited { cluster, epoch, me });
            }
            (Verdict::DuplicateName(why), _) => {
                return Err(StartError::Refused(ReasonCode::DuplicateName, why));
            }
            (Verdict::StayOut(missing), _) => {
                let reason = "refusing to create a second cluster from an empty data directory";
                log.report_rejected(local, reason, waiting(&missing, &plan, &initial.cluster));
                pause = PAUSE_MAX;
            }
            (Verdict::Wait(missing), _) => {
                let reason = "waiting for all initial members to respond";
                log.report(local, ServerState::Starting, reason, waiting(&missing, &plan, &initial.cluster));
            }
        }
        tokio::select! {
            () = sleep(pause) => pause = (pause * 2).min(PAUSE_MAX),
            () = local.met.notified() => pause = PAUSE_MIN,
        }
    }
}

/// Keeps the handshake records of an earlier start if its plan was the same, and otherwise starts over.
fn resume_or_restart(
    local: &LocalMember,
    first: &FirstStart,
    initial: &InitialMembers,
    plan: &Plan,
    me: MemberId,
) -> Result<(), StartError> {
    let name = &initial.name;
    // Records may have led to the address of another member before, and nobody has formed with this disk.
    let may_differ = matches!(first.source, Source::Srv(_)) && !local.has_met_all(plan);
    let nonce = match local.document() {
        Some(Document { me: folder, stage: Stage::Founding { plan: then }, .. })
            if then == *plan && (folder == me || !may_differ) =>
        {
            if folder == me {
                local.update(|mine| ((), mine.and_then(|mine| mine.renamed(name))))?;
                return Ok(());
            }
            return Err(StartError::invalid_config(format!(
                "the data directory belongs to member {folder}, but the peer URLs of {name:?} identify \
                 member {me}; check --name and --data-dir"
            )));
        }
        Some(Document { me: before, nonce, stage: Stage::Discovering { .. }, .. }) if before == me => nonce,
        _ => {
            local.revoke_grant();
            Nonce(rand::random())
        }
    };
    let document = Document::founding(plan.clone(), me, name.clone(), nonce);
    local.update(|_| ((), Some(document)))?;
    Ok(())
}

/// Durably makes this member part of the new cluster. Returns false if the document is no longer `judged`.
fn form(local: &LocalMember, judged: &Document, formation: &Formation) -> Result<bool, StartError> {
    local.own_log(judged.owner())?;
    let formed = local.update(|document| match document {
        Some(document) if document == judged => (true, Some(document.formed(formation))),
        _ => (false, None),
    })?;
    Ok(formed)
}

/// Durably makes a joining or restored member part of its cluster.
pub(super) fn settle(local: &LocalMember) -> Result<(), StartError> {
    if let Some(document) = local.document() {
        local.own_log(document.owner())?;
    }
    local.update(|document| ((), document.map(|document| document.settled(None))))?;
    Ok(())
}

/// Sends one handshake to every peer and records the responses.
async fn round(
    local: &Arc<LocalMember>,
    plan: &Plan,
    me: MemberId,
) -> Result<BTreeMap<MemberId, Heard>, StartError> {
    let Some(mine) = local.document() else { return Ok(BTreeMap::new()) };
    let own_urls = plan.members.iter().find(|member| member.id == me);
    let own_urls: Vec<String> =
        own_urls.into_iter().flat_map(|member| &member.peer_urls).map(ToString::to_string).collect();
    let ask = |peer: &Planned| {
        let hello = Hello { peer_urls: own_urls.clone(), ..Hello::new(&mine, peer.id, Purpose::Found) };
        let (local, peer) = (local.clone(), peer.clone());
        async move { (peer.id, say_hello(&local, &peer, &hello).await) }
    };
    let heard: BTreeMap<MemberId, Heard> = join_all(plan.others(me).map(ask)).await.into_iter().collect();
    for (peer, said) in &heard {
        if let Heard::Said(answer) = said {
            local.update(|mine| ((), mine.and_then(|mine| handshake::learn(mine, *peer, answer))))?;
        }
    }
    Ok(heard)
}

/// Asks a peer at each of its URLs until one answers.
pub(super) async fn say_hello(local: &LocalMember, peer: &Planned, hello: &Hello) -> Heard {
    let mut silence = "no peer URL".to_owned();
    for url in &peer.peer_urls {
        match local.http.json(url, HELLO_PATH, Some(hello), ANSWER_WITHIN).await {
            Ok(answer) => return Heard::Said(answer),
            Err(error) => silence = error,
        }
    }
    Heard::Silence(silence)
}

/// Checks that both flags give the same addresses for this member. Waits for DNS if necessary.
pub(super) async fn check_own_urls(
    local: &Arc<LocalMember>,
    first: &FirstStart,
    cluster: &InitialCluster,
) -> Result<(), StartError> {
    let listed = cluster.urls_of(&first.name).unwrap_or_default();
    let until = Instant::now() + RESOLVE_WITHIN;
    loop {
        let resolution = match local.http.same_places(listed, &first.advertise_peer).await {
            Ok(true) => return Ok(()),
            Ok(false) => "they resolve to different addresses".to_owned(),
            Err(unresolved) if Instant::now() < until => {
                local.set_report(ServerState::Starting, &unresolved, Vec::new());
                sleep(PAUSE_MAX).await;
                continue;
            }
            Err(unresolved) => unresolved,
        };
        return match first.own_urls_differ(cluster, &resolution) {
            Some(text) => Err(StartError::invalid_config(text)),
            None => Ok(()),
        };
    }
}

fn waiting(missing: &[Missing], plan: &Plan, cluster: &InitialCluster) -> Vec<Waiting> {
    let describe = |missing: &Missing| {
        let planned = plan.members.iter().find(|member| member.id == missing.member);
        let urls = planned.map(|planned| planned.peer_urls.clone()).unwrap_or_default();
        let name = cluster.iter().find(|(_, listed)| *listed == urls).map_or("", |(name, _)| name);
        let urls = urls.iter().map(ToString::to_string).collect();
        Waiting::new(missing.member, name, urls, missing.because.clone())
    };
    missing.iter().map(describe).collect()
}
