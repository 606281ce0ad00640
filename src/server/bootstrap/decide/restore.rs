//! Decides whether a restored member may start Raft. Does no I/O.
//!
//! It starts once a majority has the same snapshot. Each peer durably records the member's data directory ID before it
//! accepts. If the member is restored again, it has lost its votes and its log, and those peers reject it. A peer that
//! never met the first directory accepts the second; [`kvorum_raft::Lineage`] then keeps the two clusters apart.

use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;

use crate::decide::handshake;
use crate::decide::handshake::{HandshakeResponse, Reply};
use crate::directory::identity::{IdentityFile, snapshot_of};
use crate::flags::initial_cluster::InitialCluster;
use crate::flags::{BootstrapFlags, Recover, Source};

/// The member that a restore without the member flags creates.
const DEFAULT_NAME: &str = "default";
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// Fails if a restore has omitted the member flags, although the server's flags name several members. Each of them would
/// serve as a cluster of its own.
pub(crate) fn check_first_start(restored: &[Member], flags: &BootstrapFlags) -> Result<(), String> {
    let is_default =
        matches!(restored, [only] if only.name == DEFAULT_NAME && only.peer_urls == [DEFAULT_PEER_URL]);
    let (flag, count, members) = match &flags.source {
        Source::Listed(text) => {
            let count = InitialCluster::parse(text).map_or(0, |listed| listed.len());
            ("--initial-cluster", count, quote(text))
        }
        _ => ("--kvorum-discovery-size", flags.size.unwrap_or(0), "NAME=PEER_URL,...".to_owned()),
    };
    if !is_default || count < 2 || flags.recover == Recover::Forced {
        return Ok(());
    }
    let own_urls = flags.advertise_peer.iter().map(HostUrl::as_str).collect::<Vec<_>>().join(",");
    Err(format!(
        "the data directory was restored without the member flags and lists only the member \
         {DEFAULT_NAME}={DEFAULT_PEER_URL}, but {flag} has {count} members, so each would serve as a separate cluster. \
         Delete the directory and restore every member with its own flags, this one with `kvorumctl snapshot restore \
         FILE --data-dir=DIR --name={} --initial-advertise-peer-urls={} --initial-cluster={members} \
         --initial-cluster-token={}`. Or start only this member, with --force-new-cluster, and add the others to it",
        quote(&flags.name),
        quote(&own_urls),
        quote(&flags.token),
    ))
}

/// Returns `text` as one word of a shell command.
fn quote(text: &str) -> String {
    shlex::Quoter::new().allow_nul(true).quote(text).expect("only NUL can be refused").into_owned()
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RestoreDecision {
    Start,
    Wait,
    /// There is no majority, and some peer has different data.
    Mismatch,
    /// The cluster has run with another data directory for this member, or has removed it.
    Rejected,
}

/// `responses` has one entry for each of the other `members`, in order. Learners do not count towards the majority.
pub(crate) fn decide(mine: &IdentityFile, members: &[Member], responses: &[Reply]) -> RestoreDecision {
    let voters = || members.iter().filter(|member| !member.is_learner);
    let (mut accepted, mut has_mismatch) = (voters().filter(|voter| voter.id == mine.me).count(), false);
    for (peer, response) in members.iter().filter(|member| member.id != mine.me).zip(responses) {
        match response {
            Reply::Received(HandshakeResponse::Accepted) => accepted += usize::from(!peer.is_learner),
            Reply::Received(HandshakeResponse::OtherEpoch { .. }) => has_mismatch = true,
            Reply::Received(HandshakeResponse::SeenBefore { .. }) => return RestoreDecision::Rejected,
            Reply::Received(HandshakeResponse::NotListed { cluster }) if *cluster == mine.cluster => {
                return RestoreDecision::Rejected;
            }
            _ => {}
        }
    }
    match (2 * accepted > voters().count(), has_mismatch) {
        (true, _) => RestoreDecision::Start,
        (false, true) => RestoreDecision::Mismatch,
        (false, false) => RestoreDecision::Wait,
    }
}

/// Returns why a peer has not accepted this member, or `None` if it has.
pub(crate) fn explain(mine: &IdentityFile, peer: &Member, response: &Reply) -> Option<String> {
    match response {
        Reply::Received(HandshakeResponse::Accepted) => None,
        Reply::Received(HandshakeResponse::OtherEpoch { epoch }) => Some(match snapshot_of(epoch) {
            Some(other) => format!("restored from a different snapshot, {other}"),
            None => "not restored from this snapshot".to_owned(),
        }),
        Reply::Received(HandshakeResponse::NotListed { cluster }) if *cluster != mine.cluster => {
            Some("restored with a different --initial-cluster or --initial-cluster-token".to_owned())
        }
        _ => handshake::find_objection(mine, peer.id, Some(response), &[]).map(|(reason, _)| reason),
    }
}

#[cfg(test)]
mod tests {
    use kvorum_core::types::{ClusterId, MemberId};

    use super::*;
    use crate::decide::handshake::{Handshake, Purpose};
    use crate::directory::identity::DirectoryId;

    fn members() -> Vec<Member> {
        (1..=3).map(|id| Member { id: MemberId(id), name: format!("m{id}"), ..Member::default() }).collect()
    }

    fn restored(id: u64, fingerprint: u64) -> IdentityFile {
        IdentityFile::restored(ClusterId(9), MemberId(id), members(), fingerprint, DirectoryId(id))
    }

    /// Decides for member 1 of a cluster with one voter for each response besides it.
    fn decide(mine: &IdentityFile, responses: &[Reply]) -> RestoreDecision {
        let members = (1..).map(|id| Member { id: MemberId(id), ..Member::default() });
        super::decide(mine, &members.take(responses.len() + 1).collect::<Vec<_>>(), responses)
    }

    #[test]
    fn learners_do_not_count_towards_the_majority() {
        let mut members = members();
        members[2].is_learner = true;
        let (yes, no) = (Reply::Received(HandshakeResponse::Accepted), Reply::Unreachable(String::new()));
        assert_eq!(
            super::decide(&restored(1, 7), &members, &[no.clone(), yes.clone()]),
            RestoreDecision::Wait
        );
        assert_eq!(
            super::decide(&restored(1, 7), &members, &[yes.clone(), no.clone()]),
            RestoreDecision::Start
        );
        assert_eq!(super::decide(&restored(3, 7), &members, &[yes, no]), RestoreDecision::Wait);
    }

    fn exchange(from: &IdentityFile, to: &mut IdentityFile, live: Option<&[Member]>) -> Reply {
        let (answer, stored) = handshake::respond(to, live, &Handshake::new(from, to.me, Purpose::Restore));
        *to = stored.unwrap_or_else(|| to.clone());
        Reply::Received(answer)
    }

    #[test]
    fn a_majority_must_have_the_same_snapshot_and_cluster() {
        let mine = restored(1, 7);
        let same = || exchange(&mine, &mut restored(2, 7), None);
        let other_snapshot = || exchange(&mine, &mut restored(3, 8), None);
        let other_cluster =
            exchange(&mine, &mut IdentityFile { cluster: ClusterId(1), ..restored(3, 7) }, None);
        let down = || Reply::Unreachable(String::new());
        assert_eq!(decide(&mine, &[]), RestoreDecision::Start);
        assert_eq!(decide(&mine, &[same(), other_snapshot()]), RestoreDecision::Start);
        assert_eq!(decide(&mine, &[down(), other_snapshot()]), RestoreDecision::Mismatch);
        assert_eq!(decide(&mine, &[down(), other_cluster]), RestoreDecision::Wait);
        assert_eq!(decide(&mine, &[same(), down(), down()]), RestoreDecision::Wait);
    }

    #[test]
    fn a_member_that_is_restored_twice_or_was_removed_is_rejected() {
        let (first, mut witness) = (restored(1, 7), restored(2, 7));
        for _ in 0..2 {
            assert_eq!(exchange(&first, &mut witness, None), Reply::Received(HandshakeResponse::Accepted));
        }
        let (second, mut running) =
            (IdentityFile { nonce: DirectoryId(50), ..first }, restored(3, 7).as_member(None));
        let mut live = members();
        live[0].client_urls.push("http://m1:2379".to_owned());
        for response in [
            exchange(&second, &mut witness, None),
            exchange(&second, &mut running, Some(&live)),
            exchange(&second, &mut running, Some(&live[1..])),
        ] {
            assert_eq!(
                decide(&second, &[Reply::Received(HandshakeResponse::Accepted), response]),
                RestoreDecision::Rejected
            );
        }
    }
}
