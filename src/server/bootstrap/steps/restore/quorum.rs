//! The first start of a restored member: repeats the handshake until a majority has the same snapshot.

use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{ServerState, Waiting};
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use tokio::time::timeout;

use crate::decide::handshake::{Handshake, Purpose, Reply, explain_wait};
use crate::decide::restore;
use crate::decide::restore::RestoreDecision;
use crate::directory::identity::{IdentityFile, InitialMember, snapshot_of};
use crate::peers::client::send_handshake;
use crate::status::local_member::LocalMember;
use crate::status::progress::ProgressLog;
use crate::steps::convert::was_converted_with_peers;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Waits indefinitely until a majority of `members` accepts this member.
pub(crate) async fn wait_for_majority(local: &LocalMember, mine: &IdentityFile, members: &[Member]) {
    let peers: Vec<&Member> = members.iter().filter(|member| member.id != mine.me).collect();
    let snapshot = snapshot_of(&mine.epoch).unwrap_or_default();
    let is_converted = was_converted_with_peers(local);
    let mut log = ProgressLog::new("restored member is waiting");
    loop {
        let responses = join_all(peers.iter().map(|peer| ask(local, mine, peer))).await;
        let waiting = peers.iter().zip(&responses).filter_map(|(peer, response)| {
            Some(Waiting::new(
                peer.id,
                &peer.name,
                peer.peer_urls.clone(),
                restore::explain(mine, peer, response)?,
            ))
        });
        let waiting = waiting.collect();
        match restore::decide(mine, members, &responses) {
            RestoreDecision::Start => return,
            RestoreDecision::Wait | RestoreDecision::Mismatch if is_converted => {
                let reason = "converted from etcd; waiting for a majority of the members to do the same";
                log.report(local, ServerState::Starting, explain_wait(&responses, reason), waiting);
            }
            RestoreDecision::Wait => {
                let reason = format!("waiting for a majority of members restored from snapshot {snapshot}");
                log.report(local, ServerState::Starting, explain_wait(&responses, &reason), waiting);
            }
            RestoreDecision::Mismatch => {
                let reason = format!(
                    "this member was restored from snapshot {snapshot}, but its peers differ; restore every \
                     member from the same file with the same --bump-revision"
                );
                log.report_refused(local, ReasonCode::SnapshotMismatch, &reason, waiting);
            }
            RestoreDecision::Rejected => {
                log.report_refused(
                    local,
                    ReasonCode::DataLost,
                    "cannot restore one member into an existing cluster",
                    waiting,
                );
            }
        }
        // A handshake from a peer ends the wait early.
        let _ = timeout(RETRY_INTERVAL, local.met.notified()).await;
    }
}

async fn ask(local: &LocalMember, mine: &IdentityFile, peer: &Member) -> Reply {
    let peer_urls = peer.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok()).collect();
    let peer = InitialMember { id: peer.id, peer_urls };
    send_handshake(local, &peer, &Handshake::new(mine, peer.id, Purpose::Restore)).await.reply
}
