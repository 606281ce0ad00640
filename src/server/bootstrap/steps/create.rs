//! Creates a cluster (`--initial-cluster-state=new`): repeats the handshake until all initial members agree.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{ServerState, Waiting};
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use tokio::time::sleep;

use crate::decide::handshake;
use crate::decide::handshake::{Blocker, Decision, Handshake, Purpose, Reply};
use crate::directory::identity::{
    BootstrapPlan, DirectoryId, IdentityFile, InitialMember, InitialState, Stage,
};
use crate::error::StartError;
use crate::flags::initial_cluster::InitialCluster;
use crate::flags::{BootstrapFlags, ClusterState, Source};
use crate::members::initial_members::InitialMembers;
use crate::peers::client::{Round, send_handshake};
use crate::status::local_member::LocalMember;
use crate::status::progress::ProgressLog;

/// The pause between rounds doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest pause of a member with address hints, which arrive without notice. Its DNS lookups are cached.
const PAUSE_MAX_WITH_HINTS: Duration = Duration::from_millis(100);

/// The result of the bootstrap handshake.
pub(crate) enum BootstrapOutcome {
    /// The cluster was created and the identity is stored.
    Formed,
    /// A running cluster waits for this member instead.
    Invited { cluster: ClusterId, epoch: Epoch, me: MemberId },
}

/// Repeats the handshake until the cluster can be created. Waits indefinitely for missing members.
pub(crate) async fn bootstrap(
    local: &Arc<LocalMember>,
    flags: &BootstrapFlags,
    initial: &InitialMembers,
) -> Result<BootstrapOutcome, StartError> {
    let (plan, me) = (initial.plan(), initial.me());
    resume_or_restart(local, flags, initial, &plan, me)?;
    let mut log = ProgressLog::new("cluster bootstrap is waiting");
    let pause_max = if flags.peer_hints.is_enabled() { PAUSE_MAX_WITH_HINTS } else { PAUSE_MAX };
    let mut pause = PAUSE_MIN;
    loop {
        let before = local.directory.document();
        let Round { replies, is_standby } = round(local, &plan, me).await?;
        let Some(mine) = local.directory.document() else {
            return Err(StartError::Refused(
                ReasonCode::DataCorrupt,
                "the member's identity disappeared during bootstrap".to_owned(),
            ));
        };
        let missing_grant = flags.why_grant_is_needed(mine.nonce).filter(|_| !local.is_granted());
        let decision = handshake::decide(&mine, &plan, &replies);
        if let Some(discarded) = &flags.discarded_verification
            && leads_to_new_cluster(&decision, flags.state)
        {
            return Err(StartError::invalid_config(format!(
                "refusing to bootstrap a new cluster: {discarded}"
            )));
        }
        match (decision, missing_grant) {
            (Decision::Create(_), Some(reason)) => log.report(local, ServerState::Hold, &reason, Vec::new()),
            (Decision::Create(formation), None) => {
                // A round is void if the records changed during it. The next one follows at once.
                if before.as_ref() == Some(&mine) && form(local, &mine, &formation, is_standby)? {
                    return Ok(BootstrapOutcome::Formed);
                }
                continue;
            }
            (Decision::Follow(formation), _) => {
                if form(local, &mine, &formation, is_standby)? {
                    return Ok(BootstrapOutcome::Formed);
                }
                continue;
            }
            (Decision::Join { cluster, epoch, me }, _) => {
                return Ok(BootstrapOutcome::Invited { cluster, epoch, me });
            }
            (Decision::DuplicateName(why), _) => {
                return Err(StartError::Refused(ReasonCode::DuplicateName, why));
            }
            (Decision::Rejected(missing), _) => {
                let reason = "refusing to create a second cluster from an empty data directory";
                log.report_rejected(local, reason, waiting(&missing, &plan, &initial.cluster));
                pause = PAUSE_MAX;
            }
            (Decision::Wait(missing), _) => {
                let reason =
                    handshake::explain_wait(replies.values(), "waiting for all initial members to respond");
                log.report(local, ServerState::Starting, reason, waiting(&missing, &plan, &initial.cluster));
            }
        }
        tokio::select! {
            () = sleep(pause) => pause = (pause * 2).min(pause_max),
            () = local.met.notified() => pause = PAUSE_MIN,
        }
    }
}

/// Returns whether the member is on its way into a new cluster. One that a running cluster has invited is joining,
/// whatever its `--initial-cluster-state`.
fn leads_to_new_cluster(decision: &Decision, state: ClusterState) -> bool {
    match decision {
        Decision::Create(_) => true,
        Decision::Follow(_) | Decision::Wait(_) => state == ClusterState::New,
        Decision::Join { .. } | Decision::DuplicateName(_) | Decision::Rejected(_) => false,
    }
}

/// Keeps the handshake records of an earlier start if its plan was the same, and otherwise starts over.
fn resume_or_restart(
    local: &LocalMember,
    flags: &BootstrapFlags,
    initial: &InitialMembers,
    plan: &BootstrapPlan,
    me: MemberId,
) -> Result<(), StartError> {
    let name = &initial.name;
    // An SRV record may have pointed at another member's address. No cluster was created with this directory yet.
    let may_differ = matches!(flags.source, Source::Srv(_)) && !local.directory.has_met_all(plan);
    let nonce = match local.directory.document() {
        Some(IdentityFile { me: folder, stage: Stage::Bootstrapping { plan: then }, .. })
            if then == *plan && (folder == me || !may_differ) =>
        {
            if folder == me {
                local.directory.update(|mine| ((), mine.and_then(|mine| mine.renamed(name))))?;
                return Ok(());
            }
            return Err(StartError::invalid_config(format!(
                "the data directory belongs to member {folder}, but the peer URLs of {name:?} identify \
                 member {me}; check --name and --data-dir"
            )));
        }
        Some(IdentityFile { me: before, nonce, stage: Stage::Discovering { .. }, .. }) if before == me => {
            nonce
        }
        _ => {
            local.revoke_grant();
            DirectoryId(local.host.random())
        }
    };
    let document = IdentityFile::founding(plan.clone(), me, name.clone(), nonce);
    local.directory.replace(document)?;
    Ok(())
}

/// Durably makes this member part of the new cluster. Returns false if the document is no longer `judged`.
fn form(
    local: &LocalMember,
    judged: &IdentityFile,
    formation: &InitialState,
    is_standby: bool,
) -> Result<bool, StartError> {
    local.directory.claim_wal(judged.owner())?;
    let formed = local.directory.update(|document| match document {
        Some(document) if document == judged => {
            (true, Some(IdentityFile { is_standby, ..document.formed(formation) }))
        }
        _ => (false, None),
    })?;
    Ok(formed)
}

/// Sends one handshake to every peer and records the responses.
async fn round(local: &Arc<LocalMember>, plan: &BootstrapPlan, me: MemberId) -> Result<Round, StartError> {
    let Some(mine) = local.directory.document() else { return Ok(Round::default()) };
    let own_urls = plan.members.iter().find(|member| member.id == me);
    let own_urls: Vec<String> =
        own_urls.into_iter().flat_map(|member| &member.peer_urls).map(ToString::to_string).collect();
    let ask = |peer: &InitialMember| {
        let hello =
            Handshake { peer_urls: own_urls.clone(), ..Handshake::new(&mine, peer.id, Purpose::Bootstrap) };
        let (local, peer) = (local.clone(), peer.clone());
        async move { (peer.id, send_handshake(&local, &peer, &hello).await) }
    };
    let round: Round = join_all(plan.others(me).map(ask)).await.into_iter().collect();
    for (peer, reply) in &round.replies {
        if let Reply::Received(answer) = reply {
            local
                .directory
                .update(|mine| ((), mine.and_then(|mine| handshake::record_response(mine, *peer, answer))))?;
        }
    }
    Ok(round)
}

fn waiting(missing: &[Blocker], plan: &BootstrapPlan, cluster: &InitialCluster) -> Vec<Waiting> {
    let describe = |missing: &Blocker| {
        let planned = plan.members.iter().find(|member| member.id == missing.member);
        let urls = planned.map(|planned| planned.peer_urls.clone()).unwrap_or_default();
        let name = cluster.iter().find(|(_, listed)| *listed == urls).map_or("", |(name, _)| name);
        let urls = urls.iter().map(ToString::to_string).collect();
        Waiting::new(missing.member, name, urls, missing.because.clone())
    };
    missing.iter().map(describe).collect()
}
