//! The founding handshake, pure: what a member answers to another, and what it makes of the answers.
//!
//! What always holds:
//! 1. A member notes durably whom it met, with the nonce of that member's disk, before it answers.
//! 2. When a member forms the cluster, all members have noted each other, every pair both ways and with the
//!    same nonces and names: each answer tells whom its sender has met. A round of answers counts only if the
//!    member's own notes are the same when it forms as when the round began.
//! 3. A member that hears from a formed one that it was noted there (same nonce) forms as well: by 2 it is one
//!    of those who met. It takes over that one's notes, so that all who have formed hold the same.
//! 4. A member whose disk was wiped has another nonce. Whoever has formed says so, and it stays out.
//! 5. Whoever has not formed takes the new disk in place of the old one, which never comes back: a disk may die
//!    before the formation. Since forming takes the word of everybody, that helps only while all others are
//!    unformed. It is refused once a majority of the disks is new since all had met: they may have formed
//!    a cluster, written to it, and been lost, and nobody would be left to tell.
//!
//! So no two clusters are formed while a disk of the first is left; and where only disks that have formed are
//! lost, they were too few to have taken a write.

use std::collections::BTreeMap;

use kvorum_core::flags::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use serde::{Deserialize, Serialize};

use super::identity::{Document, Formation, Nonce, Plan, Planned, Seen, Stage, hex};
use super::restore::{self, snapshot_of};

/// What a member tells another of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Hello {
    #[serde(with = "hex")]
    pub cluster: ClusterId,
    #[serde(with = "hex")]
    pub from: MemberId,
    #[serde(with = "hex")]
    pub nonce: Nonce,
    pub name: String,
    pub peer_urls: Vec<String>,
    /// Whom the sender believes to be here.
    #[serde(with = "hex")]
    pub to: MemberId,
    pub purpose: Purpose,
    /// The life of the cluster that the sender belongs to or joins; one who founds knows of none.
    #[serde(default)]
    pub epoch: Epoch,
}

impl Hello {
    /// Returns a handshake without peer URLs, which only [`Purpose::Found`] needs.
    pub(super) fn new(mine: &Document, to: MemberId, purpose: Purpose) -> Hello {
        let (name, epoch) = (mine.name.clone(), mine.epoch.clone());
        Hello {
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
pub(super) enum Purpose {
    Found,
    /// The cluster's list holds me as never started.
    Join,
    /// The sender was restored from the snapshot that its epoch names.
    Restore,
}

/// What the other one answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "camelCase")]
pub(super) enum Answer {
    /// You are durably noted; nothing is formed here yet.
    Noted {
        #[serde(with = "hex")]
        nonce: Nonce,
        name: String,
        /// Everybody whom the sender has noted.
        seen: Vec<Seen>,
    },
    /// The cluster is formed, on these disks, and you are one of its founders with this very disk.
    Formed { founders: Vec<Member>, disks: Vec<Seen> },
    /// The cluster is formed; its list holds a member with your URLs that has never started.
    Invited {
        #[serde(with = "hex")]
        cluster: ClusterId,
        #[serde(with = "hex")]
        member: MemberId,
        #[serde(default)]
        epoch: Epoch,
    },
    /// The cluster was recovered, and you join the one before or another.
    OtherEpoch { epoch: Epoch },
    /// You are durably noted as joining.
    Welcome,
    /// You were met before, with another disk.
    SeenBefore { formed: bool },
    /// The cluster is formed without you.
    NotListed {
        #[serde(with = "hex")]
        cluster: ClusterId,
    },
    /// Another cluster is to be founded here.
    OtherPlan { plan: String },
    /// The member here is not the one you look for.
    OtherMember {
        #[serde(with = "hex")]
        member: MemberId,
    },
    /// Cannot say yet.
    NotReady { because: String },
}

/// What came back from a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Heard {
    Said(Answer),
    /// No answer, and why.
    Silence(String),
}

/// What a founding member does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Everybody has met: begin, if the notes are still the same.
    Form(Formation),
    /// The cluster exists and knows this disk: begin as it did.
    Follow(Formation),
    /// A cluster is running and waits for a member at these URLs.
    Join {
        cluster: ClusterId,
        epoch: Epoch,
        me: MemberId,
    },
    /// Two members have the same name. The message says which.
    DuplicateName(String),
    /// Nothing may be founded; who says so, and why.
    StayOut(Vec<Missing>),
    Wait(Vec<Missing>),
}

/// A peer that stands between this member and its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Missing {
    pub member: MemberId,
    pub because: String,
}

/// What a member answers to `hello`, and what it writes down before it does.
/// `live` is the member list where the cluster runs.
pub(super) fn answer(mine: &Document, live: Option<&[Member]>, hello: &Hello) -> (Answer, Option<Document>) {
    if hello.to != mine.me && hello.cluster == mine.cluster {
        return (Answer::OtherMember { member: mine.me }, None);
    }
    match (&mine.stage, hello.purpose) {
        (_, Purpose::Restore) => restore::quorum::respond(mine, live, hello),
        (Stage::Restored { .. }, Purpose::Found) => (Answer::OtherEpoch { epoch: mine.epoch.clone() }, None),
        (Stage::Discovering { .. }, _) => {
            (not_ready("waiting for the discovery service to list all members"), None)
        }
        (Stage::Joining, _) => (not_ready("waiting to join a running cluster"), None),
        (Stage::Founding { .. } | Stage::Restored { .. }, Purpose::Join) => {
            (not_ready("its cluster is not bootstrapped yet"), None)
        }
        (Stage::Founding { plan }, Purpose::Found) if hello.cluster != mine.cluster => {
            (Answer::OtherPlan { plan: plan.to_string() }, None)
        }
        (Stage::Founding { plan }, Purpose::Found) => answer_founder(mine, plan, hello),
        (Stage::Member { founders }, Purpose::Found) => {
            let founders = founders.as_deref().unwrap_or_default();
            (answer_from_cluster(mine, founders, live, hello), None)
        }
        (Stage::Member { .. }, Purpose::Join) => answer_joining(mine, live, hello),
    }
}

fn not_ready(because: &str) -> Answer {
    Answer::NotReady { because: because.to_owned() }
}

/// Nothing is formed here. The one place that decides whether a disk that was wiped before the cluster was
/// formed may come back.
fn answer_founder(mine: &Document, plan: &Plan, hello: &Hello) -> (Answer, Option<Document>) {
    let noted = |document: &Document| Answer::Noted {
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
        // A word of a disk that is gone, come late.
        Some(seen) if seen.replaced.contains(&hello.nonce) => (Answer::SeenBefore { formed: false }, None),
        Some(_) if !may_replace(mine, plan, hello.from) => (Answer::SeenBefore { formed: false }, None),
        Some(_) => {
            let document = replace(mine, hello, has_met_all(mine, plan));
            (noted(&document), Some(document))
        }
        None => {
            let document = note(mine, hello);
            (noted(&document), Some(document))
        }
    }
}

fn has_met_all(mine: &Document, plan: &Plan) -> bool {
    plan.others(mine.me).all(|planned| mine.seen(planned.id).is_some())
}

/// Whether a new disk may take the place of the one that was noted, as far as this unformed member can tell.
fn may_replace(mine: &Document, plan: &Plan, from: MemberId) -> bool {
    let is_late = |seen: &&Seen| seen.member == from || seen.is_late;
    let late = plan.others(mine.me).filter_map(|planned| mine.seen(planned.id)).filter(is_late).count();
    // Forming takes this member's note of everybody: nobody can have formed before it was complete.
    !has_met_all(mine, plan) || late < plan.members.len() / 2 + 1
}

pub(super) fn note(mine: &Document, hello: &Hello) -> Document {
    let mut document = mine.clone();
    document.seen.push(Seen::first(hello.from, hello.nonce, &hello.name));
    document
}

/// Notes that a member has another name since it was met, on the same disk.
fn rename(mine: &Document, hello: &Hello) -> Document {
    let mut document = mine.clone();
    for seen in document.seen.iter_mut().filter(|seen| seen.member == hello.from) {
        seen.name.clone_from(&hello.name);
        seen.renames += 1;
    }
    document
}

/// Notes a new disk of a member that was met with another one.
fn replace(mine: &Document, hello: &Hello, is_late: bool) -> Document {
    let mut document = mine.clone();
    for seen in document.seen.iter_mut().filter(|seen| seen.member == hello.from) {
        seen.replaced.push(seen.nonce);
        seen.nonce = hello.nonce;
        seen.name.clone_from(&hello.name);
        seen.is_late |= is_late;
    }
    document
}

/// The cluster exists: founders that were here at its founding belong to it, others only when they are listed
/// as never started.
fn answer_from_cluster(
    mine: &Document,
    founders: &[Member],
    live: Option<&[Member]>,
    hello: &Hello,
) -> Answer {
    let same_disk = mine.seen(hello.from).is_some_and(|seen| seen.nonce == hello.nonce);
    // A founder that a recovery has left behind belongs to nothing any more.
    let is_first_life = mine.epoch == Epoch::default();
    // Nor does one that was removed since. An empty list is one that has yet to be read from the log.
    let is_listed = |live: &[Member]| live.is_empty() || live.iter().any(|member| member.id == hello.from);
    let belongs = is_first_life && live.is_none_or(is_listed);
    if hello.cluster == mine.cluster && same_disk && belongs && !founders.is_empty() {
        return Answer::Formed { founders: founders.to_vec(), disks: mine.disks() };
    }
    let Some(live) = live else { return not_ready("restarting as a member of a cluster") };
    let same_urls = |member: &&Member| {
        let mut urls = member.peer_urls.clone();
        urls.sort();
        urls == hello.peer_urls
    };
    match live.iter().find(same_urls) {
        Some(member) if !member.has_started() && mine.seen(member.id).is_none() => {
            Answer::Invited { cluster: mine.cluster, member: member.id, epoch: mine.epoch.clone() }
        }
        // This initial member has never run, so it can still be restored.
        Some(member)
            if snapshot_of(&mine.epoch).is_some()
                && member.client_urls.is_empty()
                && mine.seen(member.id).is_none() =>
        {
            Answer::OtherEpoch { epoch: mine.epoch.clone() }
        }
        Some(_) => Answer::SeenBefore { formed: true },
        None => Answer::NotListed { cluster: mine.cluster },
    }
}

fn answer_joining(mine: &Document, live: Option<&[Member]>, hello: &Hello) -> (Answer, Option<Document>) {
    if hello.cluster != mine.cluster {
        return (Answer::NotListed { cluster: mine.cluster }, None);
    }
    if hello.epoch != mine.epoch {
        return (Answer::OtherEpoch { epoch: mine.epoch.clone() }, None);
    }
    let Some(live) = live else { return (not_ready("starting"), None) };
    let Some(member) = live.iter().find(|member| member.id == hello.from) else {
        return (Answer::NotListed { cluster: mine.cluster }, None);
    };
    match mine.seen(hello.from) {
        Some(seen) if seen.nonce == hello.nonce => (Answer::Welcome, None),
        Some(_) => (Answer::SeenBefore { formed: true }, None),
        None if member.has_started() => (Answer::SeenBefore { formed: true }, None),
        None => (Answer::Welcome, Some(note(mine, hello))),
    }
}

/// What this member writes down of an answer, before it draws conclusions from it.
pub(super) fn learn(mine: &Document, from: MemberId, answer: &Answer) -> Option<Document> {
    match answer {
        Answer::Noted { nonce, name, .. } if mine.seen(from).is_none() => {
            let mut document = mine.clone();
            document.seen.push(Seen::first(from, *nonce, name));
            Some(document)
        }
        _ => None,
    }
}

/// What a founding member makes of all it heard, the newest word of each.
pub(super) fn judge(mine: &Document, plan: &Plan, heard: &BTreeMap<MemberId, Heard>) -> Verdict {
    for said in heard.values() {
        match said {
            Heard::Said(Answer::Formed { founders, disks }) => {
                return Verdict::Follow(Formation { founders: founders.clone(), disks: disks.clone() });
            }
            Heard::Said(Answer::Invited { cluster, member, epoch }) => {
                return Verdict::Join { cluster: *cluster, epoch: epoch.clone(), me: *member };
            }
            _ => {}
        }
    }
    if let Some(why) = same_name(mine, plan, heard) {
        return Verdict::DuplicateName(why);
    }
    let everybody: Vec<MemberId> = plan.members.iter().map(|member| member.id).collect();
    let missing: Vec<(Missing, bool)> = plan
        .others(mine.me)
        .filter_map(|peer| {
            let (because, forbids) = objection(mine, peer.id, heard.get(&peer.id), &everybody)?;
            Some((Missing { member: peer.id, because }, forbids))
        })
        .collect();
    let forbidden = missing.iter().any(|(_, forbids)| *forbids);
    let missing: Vec<Missing> = missing.into_iter().map(|(missing, _)| missing).collect();
    match missing.is_empty() {
        true => Verdict::Form(Formation { founders: founders(mine, plan), disks: mine.disks() }),
        false if forbidden => Verdict::StayOut(missing),
        false => Verdict::Wait(missing),
    }
}

/// Two members with one name, by what they say now: what was noted of them may have been mended since.
fn same_name(mine: &Document, plan: &Plan, heard: &BTreeMap<MemberId, Heard>) -> Option<String> {
    let mut named = BTreeMap::new();
    plan.members.iter().find_map(|member| {
        let name = match heard.get(&member.id) {
            Some(Heard::Said(Answer::Noted { name, .. })) => name,
            _ if member.id == mine.me => &mine.name,
            _ => return None,
        };
        let other: &Planned = named.insert(name, member)?;
        let [one, other] = [other, member]
            .map(|member| member.peer_urls.iter().map(HostUrl::as_str).collect::<Vec<_>>().join(","));
        Some(format!("the members at {one} and {other} are both named {name:?}; give each its own --name"))
    })
}

/// What a peer's word holds against going on, and whether it forbids it; None: the peer is ready.
/// `everybody` must have met everybody; empty for one who joins.
pub(super) fn objection(
    mine: &Document,
    peer: MemberId,
    heard: Option<&Heard>,
    everybody: &[MemberId],
) -> Option<(String, bool)> {
    let said = match heard {
        None => return Some(("not contacted yet".to_owned(), false)),
        Some(Heard::Silence(why)) => return Some((format!("no response: {why}"), false)),
        Some(Heard::Said(said)) => said,
    };
    Some(match said {
        Answer::Noted { nonce, name, seen } => match mine.seen(peer) {
            Some(met) if met.nonce == *nonce && met.name == *name => {
                return not_met(mine, peer, seen, everybody);
            }
            Some(met) if met.nonce == *nonce => {
                (format!("previously named {}; waiting for a handshake with its new name", met.name), false)
            }
            _ => ("its data directory changed since the last handshake".to_owned(), false),
        },
        Answer::SeenBefore { formed: true } => {
            let text = "the cluster knows this member by another data directory, so its data was lost or \
                        wiped. Remove this member and add it again";
            (text.to_owned(), true)
        }
        Answer::SeenBefore { formed: false } => {
            let text = "this member's data was lost or wiped. A majority of the data directories is new, \
                        so a cluster may have been created and lost. Restart all members with empty \
                        directories and a new --initial-cluster-token";
            (text.to_owned(), true)
        }
        Answer::NotListed { cluster } => {
            (format!("belongs to cluster {cluster}, which does not list this member"), true)
        }
        Answer::OtherEpoch { epoch } if snapshot_of(epoch).is_some() && mine.stage != Stage::Joining => {
            ("restored from a snapshot; restore this member from the same file".to_owned(), true)
        }
        Answer::OtherEpoch { epoch } => {
            let text = "the cluster is in recovery epoch";
            (format!("{text} {epoch}, but this member was joining epoch {}", mine.epoch), true)
        }
        Answer::OtherPlan { plan } => (format!("bootstrapping a different cluster, with {plan}"), false),
        Answer::OtherMember { member } => {
            (format!("a different member, {member}, responds at its URL"), false)
        }
        Answer::NotReady { because } => (because.clone(), false),
        Answer::Welcome | Answer::Formed { .. } | Answer::Invited { .. } => {
            ("unexpected handshake response".to_owned(), false)
        }
    })
}

/// Whom a peer has not met, or met with another disk than this member did.
fn not_met(mine: &Document, peer: MemberId, seen: &[Seen], everybody: &[MemberId]) -> Option<(String, bool)> {
    for other in everybody.iter().filter(|other| **other != peer) {
        let (who, name, nonce) = match mine.seen(*other) {
            Some(met) => (met.name.as_str(), &met.name, met.nonce),
            None if *other == mine.me => ("this member", &mine.name, mine.nonce),
            // Whom this member has not met itself stands in its way by itself.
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

/// The list that every founder begins with: the same on each, since each one's name is what it told everybody.
fn founders(mine: &Document, plan: &Plan) -> Vec<Member> {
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

/// What a joining member makes of the answers of the cluster's other members: enough of their voters must
/// have noted it that a second disk under the same ID would be noticed. Whoever was added and never ran notes nobody, and
/// may be waiting for this very one.
pub(super) fn judge_joining(mine: &Document, list: &[Member], heard: &BTreeMap<MemberId, Heard>) -> Verdict {
    let voters: Vec<&Member> =
        list.iter().filter(|member| member.id != mine.me && !member.is_learner).collect();
    let started = || voters.iter().filter(|voter| voter.has_started());
    let welcomed =
        started().filter(|voter| matches!(heard.get(&voter.id), Some(Heard::Said(Answer::Welcome)))).count();
    let lists_others = |voter: &&&Member| match heard.get(&voter.id) {
        Some(Heard::Said(Answer::NotListed { cluster })) => *cluster == mine.cluster,
        _ => false,
    };
    // Somebody who lags has yet to hear of this member; most have.
    let is_listed = 2 * started().filter(lists_others).count() < started().count();
    let objections: Vec<(Missing, bool)> = voters
        .iter()
        .filter(|voter| !matches!(heard.get(&voter.id), Some(Heard::Said(Answer::Welcome))))
        .filter_map(|voter| {
            let (because, forbids) = objection(mine, voter.id, heard.get(&voter.id), &[])?;
            let forbids = forbids && !(is_listed && lists_others(&voter));
            Some((Missing { member: voter.id, because }, forbids))
        })
        .collect();
    let forbidden = objections.iter().any(|(_, forbids)| *forbids);
    let missing: Vec<Missing> = objections.into_iter().map(|(missing, _)| missing).collect();
    match forbidden {
        true => Verdict::StayOut(missing),
        false if welcomed > started().count() / 2 => {
            Verdict::Join { cluster: mine.cluster, epoch: mine.epoch.clone(), me: mine.me }
        }
        false => Verdict::Wait(missing),
    }
}

#[cfg(test)]
mod tests;
