//! The handshake of a restored member. It starts Raft once a majority has the same snapshot.
//!
//! Each peer durably records the member's data directory ID before it accepts. If the member is restored again, it
//! has lost its votes and its log, and those peers reject it.

use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{ServerState, Waiting};
use kvorum_core::flags::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use tokio::time::timeout;

use super::snapshot_of;
use crate::handshake::{self, Answer, Heard, Hello, Purpose};
use crate::identity::{Document, Planned, Stage};
use crate::local_member::LocalMember;
use crate::new_cluster::say_hello;
use crate::progress::ProgressLog;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Start,
    Wait,
    /// There is no majority, and some peer has different data.
    Mismatch,
    /// The cluster has run with another data directory for this member, or has removed it.
    Rejected,
}

/// Waits indefinitely until a majority of `members` accepts this member.
pub(crate) async fn wait_for_majority(local: &LocalMember, mine: &Document, members: &[Member]) {
    let peers: Vec<&Member> = members.iter().filter(|member| member.id != mine.me).collect();
    let snapshot = snapshot_of(&mine.epoch).unwrap_or_default();
    let is_converted = crate::convert::was_converted_with_peers(local);
    let mut log = ProgressLog::new("restored member is waiting");
    loop {
        let responses = join_all(peers.iter().map(|peer| ask(local, mine, peer))).await;
        let waiting = peers.iter().zip(&responses).filter_map(|(peer, response)| {
            Some(Waiting::new(peer.id, &peer.name, peer.peer_urls.clone(), explain(mine, peer, response)?))
        });
        let waiting = waiting.collect();
        match decide(mine, members, &responses) {
            Decision::Start => return,
            Decision::Wait | Decision::Mismatch if is_converted => {
                let reason = "converted from etcd; waiting for a majority of the members to do the same";
                log.report(local, ServerState::Starting, reason, waiting);
            }
            Decision::Wait => {
                let reason = format!("waiting for a majority of members restored from snapshot {snapshot}");
                log.report(local, ServerState::Starting, &reason, waiting);
            }
            Decision::Mismatch => {
                let reason = format!(
                    "this member was restored from snapshot {snapshot}, but its peers differ; restore every \
                     member from the same file with the same --bump-revision"
                );
                log.report_refused(local, ReasonCode::SnapshotMismatch, &reason, waiting);
            }
            Decision::Rejected => {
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

async fn ask(local: &LocalMember, mine: &Document, peer: &Member) -> Heard {
    let peer_urls = peer.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok()).collect();
    let peer = Planned { id: peer.id, peer_urls };
    say_hello(local, &peer, &Hello::new(mine, peer.id, Purpose::Restore)).await
}

/// Returns the response to a restored peer, and the identity to store first. `live` is the running member list.
pub(crate) fn respond(mine: &Document, live: Option<&[Member]>, hello: &Hello) -> (Answer, Option<Document>) {
    if hello.epoch != mine.epoch {
        return (Answer::OtherEpoch { epoch: mine.epoch.clone() }, None);
    }
    let members = match (&mine.stage, live) {
        (Stage::Restored { members }, _) => members,
        (_, Some(live @ [_, ..])) => live,
        _ => return (Answer::NotReady { because: "starting".to_owned() }, None),
    };
    let listed = members.iter().find(|member| member.id == hello.from && hello.cluster == mine.cluster);
    match (listed, mine.seen(hello.from)) {
        (None, _) => (Answer::NotListed { cluster: mine.cluster }, None),
        (Some(_), Some(seen)) if seen.nonce == hello.nonce => (Answer::Welcome, None),
        // A member that has published client URLs has run before.
        (Some(member), None) if member.client_urls.is_empty() => {
            (Answer::Welcome, Some(handshake::note(mine, hello)))
        }
        (Some(_), _) => (Answer::SeenBefore { formed: true }, None),
    }
}

/// `responses` has one entry for each of the other `members`, in order. Learners do not count towards the majority.
fn decide(mine: &Document, members: &[Member], responses: &[Heard]) -> Decision {
    let voters = || members.iter().filter(|member| !member.is_learner);
    let (mut accepted, mut has_mismatch) = (voters().filter(|voter| voter.id == mine.me).count(), false);
    for (peer, response) in members.iter().filter(|member| member.id != mine.me).zip(responses) {
        match response {
            Heard::Said(Answer::Welcome) => accepted += usize::from(!peer.is_learner),
            Heard::Said(Answer::OtherEpoch { .. }) => has_mismatch = true,
            Heard::Said(Answer::SeenBefore { .. }) => return Decision::Rejected,
            Heard::Said(Answer::NotListed { cluster }) if *cluster == mine.cluster => {
                return Decision::Rejected;
            }
            _ => {}
        }
    }
    match (2 * accepted > voters().count(), has_mismatch) {
        (true, _) => Decision::Start,
        (false, true) => Decision::Mismatch,
        (false, false) => Decision::Wait,
    }
}

/// Returns why a peer has not accepted this member, or `None` if it has.
fn explain(mine: &Document, peer: &Member, response: &Heard) -> Option<String> {
    match response {
        Heard::Said(Answer::Welcome) => None,
        Heard::Said(Answer::OtherEpoch { epoch }) => Some(match snapshot_of(epoch) {
            Some(other) => format!("restored from a different snapshot, {other}"),
            None => "not restored from this snapshot".to_owned(),
        }),
        Heard::Said(Answer::NotListed { cluster }) if *cluster != mine.cluster => {
            Some("restored with a different --initial-cluster or --initial-cluster-token".to_owned())
        }
        _ => handshake::objection(mine, peer.id, Some(response), &[]).map(|(reason, _)| reason),
    }
}

#[cfg(test)]
mod tests {
    use kvorum_core::types::{ClusterId, MemberId, Revision};

    use super::*;
    use crate::identity::Nonce;
    use crate::restore::{RestoredMember, identity};

    fn members() -> Vec<Member> {
        (1..=3).map(|id| Member { id: MemberId(id), name: format!("m{id}"), ..Member::default() }).collect()
    }

    fn restored(id: u64, fingerprint: u64) -> Document {
        let member = RestoredMember {
            member: MemberId(id),
            cluster: ClusterId(9),
            revision: Revision(1),
            peers: members(),
        };
        identity(&member, fingerprint, Nonce(id))
    }

    /// Decides for member 1 of a cluster with one voter for each response besides it.
    fn decide(mine: &Document, responses: &[Heard]) -> Decision {
        let members = (1..).map(|id| Member { id: MemberId(id), ..Member::default() });
        super::decide(mine, &members.take(responses.len() + 1).collect::<Vec<_>>(), responses)
    }

    #[test]
    fn learners_do_not_count_towards_the_majority() {
        let mut members = members();
        members[2].is_learner = true;
        let (yes, no) = (Heard::Said(Answer::Welcome), Heard::Silence(String::new()));
        assert_eq!(super::decide(&restored(1, 7), &members, &[no.clone(), yes.clone()]), Decision::Wait);
        assert_eq!(super::decide(&restored(1, 7), &members, &[yes.clone(), no.clone()]), Decision::Start);
        assert_eq!(super::decide(&restored(3, 7), &members, &[yes, no]), Decision::Wait);
    }

    fn exchange(from: &Document, to: &mut Document, live: Option<&[Member]>) -> Heard {
        let (answer, stored) = handshake::answer(to, live, &Hello::new(from, to.me, Purpose::Restore));
        *to = stored.unwrap_or_else(|| to.clone());
        Heard::Said(answer)
    }

    #[test]
    fn a_majority_must_have_the_same_snapshot_and_cluster() {
        let mine = restored(1, 7);
        let same = || exchange(&mine, &mut restored(2, 7), None);
        let other_snapshot = || exchange(&mine, &mut restored(3, 8), None);
        let other_cluster = exchange(&mine, &mut Document { cluster: ClusterId(1), ..restored(3, 7) }, None);
        let down = || Heard::Silence(String::new());
        assert_eq!(decide(&mine, &[]), Decision::Start);
        assert_eq!(decide(&mine, &[same(), other_snapshot()]), Decision::Start);
        assert_eq!(decide(&mine, &[down(), other_snapshot()]), Decision::Mismatch);
        assert_eq!(decide(&mine, &[down(), other_cluster]), Decision::Wait);
        assert_eq!(decide(&mine, &[same(), down(), down()]), Decision::Wait);
    }

    #[test]
    fn a_member_that_is_restored_twice_or_was_removed_is_rejected() {
        let (first, mut witness) = (restored(1, 7), restored(2, 7));
        for _ in 0..2 {
            assert_eq!(exchange(&first, &mut witness, None), Heard::Said(Answer::Welcome));
        }
        let (second, mut running) = (Document { nonce: Nonce(50), ..first }, restored(3, 7).settled(None));
        let mut live = members();
        live[0].client_urls.push("http://m1:2379".to_owned());
        for response in [
            exchange(&second, &mut witness, None),
            exchange(&second, &mut running, Some(&live)),
            exchange(&second, &mut running, Some(&live[1..])),
        ] {
            assert_eq!(decide(&second, &[Heard::Said(Answer::Welcome), response]), Decision::Rejected);
        }
    }
}
