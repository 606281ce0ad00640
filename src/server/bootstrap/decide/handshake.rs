//! The bootstrap handshake: how a member responds to a peer, and what it decides from the responses. Does no I/O.
//!
//! # Invariants
//!
//! An empty data directory never creates a second cluster while a directory of the first is left. A member ID that
//! has taken part in an election never starts from another directory.
//!
//! 1. A member durably records a peer's data directory ID before it responds to that peer.
//! 2. A member creates the cluster only if every pair of initial members has recorded each other, with the same IDs
//!    and names. Each response lists its sender's records. A round of responses counts only if the member's own
//!    records have not changed during it.
//! 3. A member also starts if a peer has created the cluster with this member's directory. It adopts that peer's
//!    records, so all initial members store the same ones.
//! 4. A wiped directory has a new ID. Any member of the created cluster rejects it.
//! 5. Before the cluster exists, a new directory may replace a lost one, which is then never accepted again. That ends
//!    once a majority has been replaced since all members first met. That majority may have created a cluster and
//!    acknowledged writes, and no directory would be left to show it.
//! 6. A joining member starts only after a majority of the started voters has recorded its directory, so a second
//!    directory for the same ID meets at least one voter that rejects it.
//!
//! For example, `a`, `b` and `c` have met, and `a` and `b` have created the cluster and accepted a write. If `a` is
//! wiped, `b` rejects it (4), and `a` waits if `b` is down (2). If both are wiped, `c` rejects the second one (5).

use std::collections::BTreeMap;

use kvorum_core::feature::PeerTooOld;
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use serde::{Deserialize, Serialize};

use crate::directory::identity::{
    BootstrapPlan, DirectoryId, IdentityFile, InitialMember, InitialState, PeerRecord, Stage, hex,
    snapshot_of,
};

/// A member's request to a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Handshake {
    #[serde(with = "hex")]
    pub cluster: ClusterId,
    #[serde(with = "hex")]
    pub from: MemberId,
    #[serde(with = "hex")]
    pub nonce: DirectoryId,
    pub name: String,
    pub peer_urls: Vec<String>,
    /// The member that the sender expects at this URL.
    #[serde(with = "hex")]
    pub to: MemberId,
    pub purpose: Purpose,
    /// The epoch that the sender belongs to or is joining.
    #[serde(default)]
    pub epoch: Epoch,
}

impl Handshake {
    /// Returns a handshake without peer URLs, which only [`Purpose::Bootstrap`] needs.
    pub(crate) fn new(mine: &IdentityFile, to: MemberId, purpose: Purpose) -> Handshake {
        let (name, epoch) = (mine.name.clone(), mine.epoch.clone());
        Handshake {
            cluster: mine.cluster,
            from: mine.me,
            nonce: mine.nonce,
            name,
            peer_urls: Vec::new(),
            to,
            purpose,
            epoch,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Purpose {
    /// The sender is an initial member of a new cluster.
    #[serde(rename = "found")]
    Bootstrap,
    /// The cluster lists the sender as a member that has never started.
    Join,
    /// The sender was restored from the snapshot that its epoch names.
    Restore,
}

/// The peer's response. Its JSON is part of the peer protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "camelCase")]
pub(crate) enum HandshakeResponse {
    /// The peer has durably recorded the sender, and has not created the cluster yet.
    #[serde(rename = "noted")]
    Recorded {
        #[serde(with = "hex")]
        nonce: DirectoryId,
        name: String,
        /// All of the peer's records.
        seen: Vec<PeerRecord>,
    },
    /// The cluster was created on these directories, and the sender's is one of them.
    Formed { founders: Vec<Member>, disks: Vec<PeerRecord> },
    /// The cluster exists, and lists a member with the sender's URLs that has never started.
    Invited {
        #[serde(with = "hex")]
        cluster: ClusterId,
        #[serde(with = "hex")]
        member: MemberId,
        #[serde(default)]
        epoch: Epoch,
    },
    /// The peer is in another epoch.
    OtherEpoch { epoch: Epoch },
    /// The peer has durably recorded a joining or restored sender.
    #[serde(rename = "welcome")]
    Accepted,
    /// The peer knows the sender by another data directory.
    SeenBefore { formed: bool },
    /// The peer's cluster does not list the sender.
    NotListed {
        #[serde(with = "hex")]
        cluster: ClusterId,
    },
    /// The peer is bootstrapping a different cluster.
    OtherPlan { plan: String },
    /// A different member listens at this URL.
    OtherMember {
        #[serde(with = "hex")]
        member: MemberId,
    },
    /// The peer cannot respond yet. The sender retries.
    NotReady { because: String },
}

impl HandshakeResponse {
    /// Returns whether the responder knows the cluster or the URLs of `hello`. Any other response may come from an
    /// unrelated member that has taken over the peer's address.
    pub(crate) fn is_from_peer_of(&self, hello: &Handshake) -> bool {
        match self {
            Self::Recorded { .. }
            | Self::Formed { .. }
            | Self::Invited { .. }
            | Self::Accepted
            | Self::SeenBefore { .. } => true,
            Self::NotListed { cluster } => *cluster == hello.cluster,
            Self::OtherEpoch { .. }
            | Self::OtherPlan { .. }
            | Self::OtherMember { .. }
            | Self::NotReady { .. } => false,
        }
    }
}

/// The result of one handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Received(HandshakeResponse),
    /// The connection error or timeout.
    Unreachable(String),
    /// The handshake was not sent, so the peer has not recorded this member.
    TooOld(PeerTooOld),
}

/// Returns the reason to report for a wait: how to upgrade if a peer is too old, and otherwise `usual`.
pub(crate) fn explain_wait<'a>(replies: impl IntoIterator<Item = &'a Reply>, usual: &str) -> &str {
    let has_old_peer = replies.into_iter().any(|reply| matches!(reply, Reply::TooOld(_)));
    if has_old_peer { PeerTooOld::ADVICE } else { usual }
}

/// What a bootstrapping or joining member does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// All members have met. Create the cluster, unless the records have changed meanwhile.
    Create(InitialState),
    /// The cluster was created with this directory. Start with the same initial state.
    Follow(InitialState),
    /// A cluster is running and waits for a member at these URLs.
    Join {
        cluster: ClusterId,
        epoch: Epoch,
        me: MemberId,
    },
    /// Two members have the same name. The message says which.
    DuplicateName(String),
    /// These peers reject this directory.
    Rejected(Vec<Blocker>),
    Wait(Vec<Blocker>),
}

/// A peer that keeps this member from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Blocker {
    pub member: MemberId,
    pub because: String,
}

/// Returns the response to `hello`, and the identity to store before it is sent. `live` is the member list, if Raft is
/// running.
pub(crate) fn respond(
    mine: &IdentityFile,
    live: Option<&[Member]>,
    hello: &Handshake,
) -> (HandshakeResponse, Option<IdentityFile>) {
    if mine.is_copy {
        return (not_ready("its data directory is a copy"), None);
    }
    if hello.to != mine.me && hello.cluster == mine.cluster {
        return (HandshakeResponse::OtherMember { member: mine.me }, None);
    }
    match (&mine.stage, hello.purpose) {
        (_, Purpose::Restore) => respond_to_restored(mine, live, hello),
        (Stage::Restored { .. }, Purpose::Bootstrap) => {
            (HandshakeResponse::OtherEpoch { epoch: mine.epoch.clone() }, None)
        }
        (Stage::Discovering { .. }, _) => {
            (not_ready("waiting for the discovery service to list all members"), None)
        }
        (Stage::Joining, _) => (not_ready("waiting to join a running cluster"), None),
        (Stage::Bootstrapping { .. } | Stage::Restored { .. }, Purpose::Join) => {
            (not_ready("its cluster is not bootstrapped yet"), None)
        }
        (Stage::Bootstrapping { plan }, Purpose::Bootstrap) if hello.cluster != mine.cluster => {
            (HandshakeResponse::OtherPlan { plan: plan.to_string() }, None)
        }
        (Stage::Bootstrapping { plan }, Purpose::Bootstrap) => respond_while_bootstrapping(mine, plan, hello),
        (Stage::Member { founders }, Purpose::Bootstrap) => {
            let founders = founders.as_deref().unwrap_or_default();
            (respond_from_cluster(mine, founders, live, hello), None)
        }
        (Stage::Member { .. }, Purpose::Join) => respond_to_joiner(mine, live, hello),
    }
}

fn not_ready(because: &str) -> HandshakeResponse {
    HandshakeResponse::NotReady { because: because.to_owned() }
}

/// Applies rules 1 and 5.
fn respond_while_bootstrapping(
    mine: &IdentityFile,
    plan: &BootstrapPlan,
    hello: &Handshake,
) -> (HandshakeResponse, Option<IdentityFile>) {
    let noted = |document: &IdentityFile| HandshakeResponse::Recorded {
        nonce: document.nonce,
        name: document.name.clone(),
        seen: document.seen.clone(),
    };
    match mine.seen(hello.from) {
        Some(seen) if seen.nonce == hello.nonce && seen.name == hello.name => (noted(mine), None),
        Some(seen) if seen.nonce == hello.nonce => {
            let document = rename(mine, hello);
            (noted(&document), Some(document))
        }
        // A delayed request from a directory that has been replaced.
        Some(seen) if seen.replaced.contains(&hello.nonce) => {
            (HandshakeResponse::SeenBefore { formed: false }, None)
        }
        Some(_) if !may_replace(mine, plan, hello.from) => {
            (HandshakeResponse::SeenBefore { formed: false }, None)
        }
        Some(_) => {
            let document = replace(mine, hello, has_met_all(mine, plan));
            (noted(&document), Some(document))
        }
        None => {
            let document = record_peer(mine, hello);
            (noted(&document), Some(document))
        }
    }
}

fn has_met_all(mine: &IdentityFile, plan: &BootstrapPlan) -> bool {
    plan.others(mine.me).all(|planned| mine.seen(planned.id).is_some())
}

/// Returns whether a new directory may replace the recorded one (rule 5).
fn may_replace(mine: &IdentityFile, plan: &BootstrapPlan, from: MemberId) -> bool {
    let is_late = |seen: &&PeerRecord| seen.member == from || seen.is_late;
    let late = plan.others(mine.me).filter_map(|planned| mine.seen(planned.id)).filter(is_late).count();
    // No peer can have created the cluster before this member's records were complete.
    !has_met_all(mine, plan) || late < plan.members.len() / 2 + 1
}

fn record_peer(mine: &IdentityFile, hello: &Handshake) -> IdentityFile {
    let mut document = mine.clone();
    document.seen.push(PeerRecord::first(hello.from, hello.nonce, &hello.name));
    document
}

/// Records a peer's new name for the same directory.
fn rename(mine: &IdentityFile, hello: &Handshake) -> IdentityFile {
    let mut document = mine.clone();
    for seen in document.seen.iter_mut().filter(|seen| seen.member == hello.from) {
        seen.name.clone_from(&hello.name);
        seen.renames += 1;
    }
    document
}

/// Records a peer's new directory in place of its earlier one.
fn replace(mine: &IdentityFile, hello: &Handshake, is_late: bool) -> IdentityFile {
    let mut document = mine.clone();
    for seen in document.seen.iter_mut().filter(|seen| seen.member == hello.from) {
        seen.replaced.push(seen.nonce);
        seen.nonce = hello.nonce;
        seen.name.clone_from(&hello.name);
        seen.is_late |= is_late;
    }
    document
}

/// Applies rules 3 and 4. Any other sender is invited only if it is listed as never started.
fn respond_from_cluster(
    mine: &IdentityFile,
    founders: &[Member],
    live: Option<&[Member]>,
    hello: &Handshake,
) -> HandshakeResponse {
    let same_disk = mine.seen(hello.from).is_some_and(|seen| seen.nonce == hello.nonce);
    // A recovery removes all other members.
    let is_first_life = mine.epoch == Epoch::default();
    // The list is empty until it has been read from the log.
    let is_listed = |live: &[Member]| live.is_empty() || live.iter().any(|member| member.id == hello.from);
    let belongs = is_first_life && live.is_none_or(is_listed);
    if hello.cluster == mine.cluster && same_disk && belongs && !founders.is_empty() {
        return HandshakeResponse::Formed { founders: founders.to_vec(), disks: mine.disks() };
    }
    let Some(live) = live else { return not_ready("restarting as a member of a cluster") };
    let same_urls = |member: &&Member| {
        let mut urls = member.peer_urls.clone();
        urls.sort();
        urls == hello.peer_urls
    };
    match live.iter().find(same_urls) {
        Some(member) if !member.has_started() && mine.seen(member.id).is_none() => {
            HandshakeResponse::Invited { cluster: mine.cluster, member: member.id, epoch: mine.epoch.clone() }
        }
        // This initial member has never run, so it can still be restored.
        Some(member)
            if snapshot_of(&mine.epoch).is_some()
                && member.client_urls.is_empty()
                && mine.seen(member.id).is_none() =>
        {
            HandshakeResponse::OtherEpoch { epoch: mine.epoch.clone() }
        }
        Some(_) => HandshakeResponse::SeenBefore { formed: true },
        None => HandshakeResponse::NotListed { cluster: mine.cluster },
    }
}

fn respond_to_joiner(
    mine: &IdentityFile,
    live: Option<&[Member]>,
    hello: &Handshake,
) -> (HandshakeResponse, Option<IdentityFile>) {
    if hello.cluster != mine.cluster {
        return (HandshakeResponse::NotListed { cluster: mine.cluster }, None);
    }
    if hello.epoch != mine.epoch {
        return (HandshakeResponse::OtherEpoch { epoch: mine.epoch.clone() }, None);
    }
    let Some(live) = live else { return (not_ready("starting"), None) };
    let Some(member) = live.iter().find(|member| member.id == hello.from) else {
        return (HandshakeResponse::NotListed { cluster: mine.cluster }, None);
    };
    match mine.seen(hello.from) {
        Some(seen) if seen.nonce == hello.nonce => (HandshakeResponse::Accepted, None),
        Some(_) => (HandshakeResponse::SeenBefore { formed: true }, None),
        None if member.has_started() => (HandshakeResponse::SeenBefore { formed: true }, None),
        None => (HandshakeResponse::Accepted, Some(record_peer(mine, hello))),
    }
}

/// Returns the response to a restored peer, and the identity to store first. `live` is the running member list.
fn respond_to_restored(
    mine: &IdentityFile,
    live: Option<&[Member]>,
    hello: &Handshake,
) -> (HandshakeResponse, Option<IdentityFile>) {
    if hello.epoch != mine.epoch {
        return (HandshakeResponse::OtherEpoch { epoch: mine.epoch.clone() }, None);
    }
    let members = match (&mine.stage, live) {
        (Stage::Restored { members }, _) => members,
        (_, Some(live @ [_, ..])) => live,
        _ => return (HandshakeResponse::NotReady { because: "starting".to_owned() }, None),
    };
    let listed = members.iter().find(|member| member.id == hello.from && hello.cluster == mine.cluster);
    match (listed, mine.seen(hello.from)) {
        (None, _) => (HandshakeResponse::NotListed { cluster: mine.cluster }, None),
        (Some(_), Some(seen)) if seen.nonce == hello.nonce => (HandshakeResponse::Accepted, None),
        // A member that has published client URLs has run before.
        (Some(member), None) if member.client_urls.is_empty() => {
            (HandshakeResponse::Accepted, Some(record_peer(mine, hello)))
        }
        (Some(_), _) => (HandshakeResponse::SeenBefore { formed: true }, None),
    }
}

/// Returns the identity to store after a response, before deciding on it.
pub(crate) fn record_response(
    mine: &IdentityFile,
    from: MemberId,
    answer: &HandshakeResponse,
) -> Option<IdentityFile> {
    match answer {
        HandshakeResponse::Recorded { nonce, name, .. } if mine.seen(from).is_none() => {
            let mut document = mine.clone();
            document.seen.push(PeerRecord::first(from, *nonce, name));
            Some(document)
        }
        _ => None,
    }
}

/// Decides an initial member's next step from each peer's latest reply.
pub(crate) fn decide(
    mine: &IdentityFile,
    plan: &BootstrapPlan,
    replies: &BTreeMap<MemberId, Reply>,
) -> Decision {
    for reply in replies.values() {
        match reply {
            Reply::Received(HandshakeResponse::Formed { founders, disks }) => {
                return Decision::Follow(InitialState { founders: founders.clone(), disks: disks.clone() });
            }
            Reply::Received(HandshakeResponse::Invited { cluster, member, epoch }) => {
                return Decision::Join { cluster: *cluster, epoch: epoch.clone(), me: *member };
            }
            _ => {}
        }
    }
    if let Some(why) = find_duplicate_name(mine, plan, replies) {
        return Decision::DuplicateName(why);
    }
    let all_members: Vec<MemberId> = plan.members.iter().map(|member| member.id).collect();
    let missing: Vec<(Blocker, bool)> = plan
        .others(mine.me)
        .filter_map(|peer| {
            let (because, forbids) = find_objection(mine, peer.id, replies.get(&peer.id), &all_members)?;
            Some((Blocker { member: peer.id, because }, forbids))
        })
        .collect();
    let forbidden = missing.iter().any(|(_, forbids)| *forbids);
    let missing: Vec<Blocker> = missing.into_iter().map(|(missing, _)| missing).collect();
    match missing.is_empty() {
        true => Decision::Create(InitialState { founders: founders(mine, plan), disks: mine.disks() }),
        false if forbidden => Decision::Rejected(missing),
        false => Decision::Wait(missing),
    }
}

/// Compares the names in the replies, because a recorded name may have been corrected since.
fn find_duplicate_name(
    mine: &IdentityFile,
    plan: &BootstrapPlan,
    replies: &BTreeMap<MemberId, Reply>,
) -> Option<String> {
    let mut named = BTreeMap::new();
    plan.members.iter().find_map(|member| {
        let name = match replies.get(&member.id) {
            Some(Reply::Received(HandshakeResponse::Recorded { name, .. })) => name,
            _ if member.id == mine.me => &mine.name,
            _ => return None,
        };
        let other: &InitialMember = named.insert(name, member)?;
        let [one, other] = [other, member]
            .map(|member| member.peer_urls.iter().map(HostUrl::as_str).collect::<Vec<_>>().join(","));
        Some(format!("the members at {one} and {other} are both named {name:?}; give each its own --name"))
    })
}

/// Returns why a peer blocks this member and whether that is a rejection, or `None` if the peer is ready. `all_members`
/// must have met each other; it is empty for a joining member.
pub(crate) fn find_objection(
    mine: &IdentityFile,
    peer: MemberId,
    replies: Option<&Reply>,
    all_members: &[MemberId],
) -> Option<(String, bool)> {
    let reply = match replies {
        None => return Some(("not contacted yet".to_owned(), false)),
        Some(Reply::Unreachable(why)) => return Some((format!("no response: {why}"), false)),
        Some(Reply::TooOld(old)) => return Some((old.to_string(), false)),
        Some(Reply::Received(reply)) => reply,
    };
    Some(match reply {
        HandshakeResponse::Recorded { nonce, name, seen } => match mine.seen(peer) {
            Some(met) if met.nonce == *nonce && met.name == *name => {
                return find_unmet_peer(mine, peer, seen, all_members);
            }
            Some(met) if met.nonce == *nonce => {
                (format!("previously named {}; waiting for a handshake with its new name", met.name), false)
            }
            _ => ("its data directory changed since the last handshake".to_owned(), false),
        },
        HandshakeResponse::SeenBefore { formed: true } => {
            let text = "the cluster knows this member by another data directory, so its data was lost or \
                        wiped. Remove this member and add it again";
            (text.to_owned(), true)
        }
        HandshakeResponse::SeenBefore { formed: false } => {
            let text = "this member's data was lost or wiped. A majority of the data directories is new, \
                        so a cluster may have been created and lost. Restart all members with empty \
                        directories and a new --initial-cluster-token";
            (text.to_owned(), true)
        }
        HandshakeResponse::NotListed { cluster } => {
            (format!("belongs to cluster {cluster}, which does not list this member"), true)
        }
        HandshakeResponse::OtherEpoch { epoch }
            if snapshot_of(epoch).is_some() && mine.stage != Stage::Joining =>
        {
            ("restored from a snapshot; restore this member from the same file".to_owned(), true)
        }
        HandshakeResponse::OtherEpoch { epoch } => {
            let text = "the cluster is in recovery epoch";
            (format!("{text} {epoch}, but this member was joining epoch {}", mine.epoch), true)
        }
        HandshakeResponse::OtherPlan { plan } => {
            (format!("bootstrapping a different cluster, with {plan}"), false)
        }
        HandshakeResponse::OtherMember { member } => {
            (format!("a different member, {member}, responds at its URL"), false)
        }
        HandshakeResponse::NotReady { because } => (because.clone(), false),
        HandshakeResponse::Accepted
        | HandshakeResponse::Formed { .. }
        | HandshakeResponse::Invited { .. } => ("unexpected handshake response".to_owned(), false),
    })
}

/// Returns the first member that the peer has not recorded as this member has (rule 2).
fn find_unmet_peer(
    mine: &IdentityFile,
    peer: MemberId,
    seen: &[PeerRecord],
    all_members: &[MemberId],
) -> Option<(String, bool)> {
    for other in all_members.iter().filter(|other| **other != peer) {
        let (who, name, nonce) = match mine.seen(*other) {
            Some(met) => (met.name.as_str(), &met.name, met.nonce),
            None if *other == mine.me => ("this member", &mine.name, mine.nonce),
            // That member's own reply already blocks this one.
            None => continue,
        };
        let because = match seen.iter().find(|met| met.member == *other) {
            Some(met) if met.nonce != nonce => format!("knows {who} by another data directory"),
            Some(met) if met.name != *name => format!("knows {who} under another name, {}", met.name),
            Some(_) => continue,
            None => format!("has not reached {who} yet"),
        };
        return Some((because, false));
    }
    None
}

/// Returns the initial member list. Rule 2 makes it the same on all members.
fn founders(mine: &IdentityFile, plan: &BootstrapPlan) -> Vec<Member> {
    let name = |id: MemberId| match mine.seen(id) {
        Some(seen) => seen.name.clone(),
        None => mine.name.clone(),
    };
    plan.members
        .iter()
        .map(|planned| Member {
            id: planned.id,
            name: name(planned.id),
            peer_urls: planned.peer_urls.iter().map(ToString::to_string).collect(),
            client_urls: Vec::new(),
            is_learner: false,
        })
        .collect()
}

/// Decides a joining member's next step (rule 6). Voters that have never started do not count, because they may be
/// waiting for this member.
pub(crate) fn decide_join(
    mine: &IdentityFile,
    list: &[Member],
    replies: &BTreeMap<MemberId, Reply>,
) -> Decision {
    let voters: Vec<&Member> =
        list.iter().filter(|member| member.id != mine.me && !member.is_learner).collect();
    let started = || voters.iter().filter(|voter| voter.has_started());
    let accepted = started()
        .filter(|voter| matches!(replies.get(&voter.id), Some(Reply::Received(HandshakeResponse::Accepted))))
        .count();
    let lists_others = |voter: &&&Member| match replies.get(&voter.id) {
        Some(Reply::Received(HandshakeResponse::NotListed { cluster })) => *cluster == mine.cluster,
        _ => false,
    };
    // A lagging minority may not have applied the addition yet.
    let is_listed = 2 * started().filter(lists_others).count() < started().count();
    let objections: Vec<(Blocker, bool)> = voters
        .iter()
        .filter(|voter| !matches!(replies.get(&voter.id), Some(Reply::Received(HandshakeResponse::Accepted))))
        .filter_map(|voter| {
            let (because, forbids) = find_objection(mine, voter.id, replies.get(&voter.id), &[])?;
            let forbids = forbids && !(is_listed && lists_others(&voter));
            Some((Blocker { member: voter.id, because }, forbids))
        })
        .collect();
    let forbidden = objections.iter().any(|(_, forbids)| *forbids);
    let missing: Vec<Blocker> = objections.into_iter().map(|(missing, _)| missing).collect();
    match forbidden {
        true => Decision::Rejected(missing),
        false if accepted > started().count() / 2 => {
            Decision::Join { cluster: mine.cluster, epoch: mine.epoch.clone(), me: mine.me }
        }
        false => Decision::Wait(missing),
    }
}

#[cfg(test)]
mod tests;
