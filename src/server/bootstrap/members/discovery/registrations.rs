//! Decides from the entries under a discovery token whether to register, wait or give up. Does no I/O.

use std::fmt;
use std::time::Duration;

use kvorum_core::reason::ReasonCode;
use kvorum_core::types::MemberId;

use crate::directory::identity::BootstrapPlan;
use crate::flags::initial_cluster::InitialCluster;

/// All that is registered under one token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Registrations {
    /// How many members the cluster begins with.
    pub size: usize,
    /// In the order in which they were registered.
    pub entries: Vec<Entry>,
    /// The registry's own count of changes at the time of the reading.
    pub index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// As the registry spells it: a member ID in hex.
    pub id: String,
    /// `name=url,name=url`.
    pub value: String,
}

/// This member's own entry.
#[derive(Clone, Debug)]
pub(crate) struct OwnEntry {
    pub id: MemberId,
    pub value: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Register,
    Wait { found: usize },
    Complete(InitialCluster),
}

/// Why this token gives this member no cluster. Final.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    SizeNotFound,
    BadSize(String),
    /// It is for another number of members than this cluster is to begin with.
    OtherSize {
        size: usize,
        wanted: usize,
    },
    Full {
        size: usize,
    },
    DuplicateId {
        id: MemberId,
        is_full: bool,
    },
    DuplicateName {
        cluster: String,
    },
    DuplicateUrl {
        cluster: InitialCluster,
    },
    BadUrl {
        entry: String,
        problem: String,
    },
    BadEndpoint(String),
    /// The service's own words.
    Denied(String),
    Unreachable {
        within: Duration,
        why: String,
    },
}

/// What to do next. `registered`: this very disk has registered before, so the entry under its ID is its own.
pub(super) fn next(listing: &Registrations, own: &OwnEntry, registered: bool) -> Result<Next, Refusal> {
    let me = own.id.to_string();
    let is_full = listing.entries.len() >= listing.size;
    match listing.entries.iter().position(|entry| entry.id == me) {
        None if !is_full => Ok(Next::Register),
        None => Err(Refusal::Full { size: listing.size }),
        Some(at) if at >= listing.size => Err(Refusal::Full { size: listing.size }),
        Some(at) if !registered || listing.entries[at].value != own.value => {
            Err(Refusal::DuplicateId { id: own.id, is_full })
        }
        Some(_) if !is_full => Ok(Next::Wait { found: listing.entries.len() }),
        // Who comes later than the size is turned away by itself.
        Some(_) => complete(&listing.entries[..listing.size]).map(Next::Complete),
    }
}

/// Whether the entry of a member that has read the whole roster is gone, and nobody else has taken the token over.
pub(super) fn has_lost(listing: &Registrations, own: &OwnEntry, plan: &BootstrapPlan) -> bool {
    let is_listed = |entry: &Entry| plan.members.iter().any(|member| member.id.to_string() == entry.id);
    let is_there = listing.entries.iter().any(|entry| entry.id == own.id.to_string());
    !is_there && listing.size == plan.members.len() && listing.entries.iter().all(is_listed)
}

fn complete(entries: &[Entry]) -> Result<InitialCluster, Refusal> {
    for entry in entries {
        InitialCluster::parse(&entry.value)
            .map_err(|problem| Refusal::BadUrl { entry: entry.value.clone(), problem })?;
    }
    let text = entries.iter().map(|entry| entry.value.as_str()).collect::<Vec<_>>().join(",");
    let cluster =
        InitialCluster::parse(&text).map_err(|problem| Refusal::BadUrl { entry: text.clone(), problem })?;
    if cluster.len() != entries.len() {
        return Err(Refusal::DuplicateName { cluster: text });
    }
    if cluster.has_duplicate_url() {
        return Err(Refusal::DuplicateUrl { cluster });
    }
    Ok(cluster)
}

/// Reads the size as the registry holds it.
pub(super) fn size(text: &str) -> Result<usize, Refusal> {
    text.trim()
        .parse::<usize>()
        .ok()
        .filter(|size| *size > 0)
        .ok_or_else(|| Refusal::BadSize(text.to_owned()))
}

impl fmt::Display for Refusal {
    /// etcd's texts.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::SizeNotFound => f.write_str("discovery: size key not found"),
            Refusal::BadSize(_) | Refusal::OtherSize { .. } => f.write_str("discovery: size key is bad"),
            Refusal::Full { .. } => f.write_str("discovery: cluster is full"),
            Refusal::DuplicateId { .. } => f.write_str("discovery: found duplicate id"),
            Refusal::DuplicateName { .. } => f.write_str("discovery: found duplicate name"),
            Refusal::DuplicateUrl { cluster } => write!(f, "discovery cluster {cluster} has duplicate url"),
            Refusal::BadUrl { .. } => f.write_str("discovery: invalid URL"),
            Refusal::BadEndpoint(_) => f.write_str("discovery: bad discovery endpoint"),
            Refusal::Denied(words) => f.write_str(words),
            Refusal::Unreachable { .. } => f.write_str("discovery: too many retries"),
        }
    }
}

impl Refusal {
    pub(super) fn code(&self) -> ReasonCode {
        match self {
            Refusal::SizeNotFound => ReasonCode::DiscoveryTokenUnknown,
            Refusal::BadSize(_) | Refusal::OtherSize { .. } => ReasonCode::DiscoverySizeWrong,
            Refusal::Full { .. } => ReasonCode::DiscoveryTokenUsed,
            Refusal::DuplicateId { .. } => ReasonCode::DiscoveryDuplicateId,
            Refusal::DuplicateName { .. } => ReasonCode::DuplicateName,
            Refusal::DuplicateUrl { .. } | Refusal::BadUrl { .. } | Refusal::BadEndpoint(_) => {
                ReasonCode::InvalidConfiguration
            }
            Refusal::Denied(_) => ReasonCode::DiscoveryDenied,
            Refusal::Unreachable { .. } => ReasonCode::DiscoveryUnreachable,
        }
    }

    /// What it means, and the way out.
    pub(super) fn advice(&self) -> String {
        const NEW_TOKEN: &str = "get a new token and start all members with it";
        // Once the token is full its cluster may run, and a new one for all members would end it.
        const JOIN: &str = "if the cluster is running, add this member to it (remove it first if it is \
                            listed), and start it with --initial-cluster-state=existing and \
                            --initial-cluster instead of the token. To create a new cluster, use a new \
                            token";
        match self {
            Refusal::SizeNotFound => {
                "the token is unknown or has no size; set its size or get a new token".to_owned()
            }
            Refusal::BadSize(text) => format!("the token's size is {text:?}; set it to a positive integer"),
            Refusal::OtherSize { size, wanted } => {
                format!(
                    "the token is for {size} members, but --kvorum-discovery-size={wanted} is set; \
                         {NEW_TOKEN}"
                )
            }
            Refusal::Full { size } => {
                format!("{size} other members have already used this token; {JOIN}")
            }
            Refusal::DuplicateId { id, is_full } => format!(
                "member {id} was registered from another data directory, so its data was lost or another \
                 member has the same peer URLs; {}",
                if *is_full { JOIN } else { NEW_TOKEN }
            ),
            Refusal::DuplicateName { cluster } => {
                format!(
                    "two members of {cluster} have the same name; give each its own --name, then \
                         {NEW_TOKEN}"
                )
            }
            Refusal::DuplicateUrl { .. } => {
                format!("give each member its own --initial-advertise-peer-urls, then {NEW_TOKEN}")
            }
            Refusal::BadUrl { entry, problem } => {
                format!("registered entry {entry:?} is invalid: {problem}; {NEW_TOKEN}")
            }
            Refusal::BadEndpoint(what) => format!("unexpected response ({what}); check the discovery URL"),
            Refusal::Denied(_) => "set --discovery-user and --discovery-password to a user that can read \
                              and write the keys under /_etcd/registry/TOKEN/"
                .to_owned(),
            Refusal::Unreachable { within, why } => format!("no response within {within:?}: {why}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(id: u64, name: &str) -> OwnEntry {
        OwnEntry { id: MemberId(id), value: format!("{name}=http://h{id}:2380") }
    }

    fn listing(size: usize, members: &[&OwnEntry]) -> Registrations {
        let entry = |own: &&OwnEntry| Entry { id: own.id.to_string(), value: own.value.clone() };
        Registrations { size, entries: members.iter().map(entry).collect(), index: 7 }
    }

    #[test]
    fn one_registers_waits_and_has_the_first_so_many() {
        let (a, b, c, d) = (own(1, "a"), own(2, "b"), own(3, "c"), own(4, "d"));
        assert_eq!(next(&listing(3, &[&a]), &b, false), Ok(Next::Register));
        assert_eq!(next(&listing(3, &[&a, &b]), &b, true), Ok(Next::Wait { found: 2 }));
        let wanted =
            InitialCluster::parse("a=http://h1:2380,b=http://h2:2380,c=http://h3:2380").expect("right");
        assert_eq!(next(&listing(3, &[&a, &b, &c]), &b, true), Ok(Next::Complete(wanted.clone())));
        // Who registered between our reading and our writing comes after the size and changes nothing for us.
        assert_eq!(next(&listing(3, &[&a, &b, &c, &d]), &a, true), Ok(Next::Complete(wanted)));
        assert_eq!(next(&listing(3, &[&a, &b, &c, &d]), &d, true), Err(Refusal::Full { size: 3 }));
        assert_eq!(next(&listing(3, &[&a, &b, &c]), &d, false), Err(Refusal::Full { size: 3 }));
    }

    #[test]
    fn a_disk_that_has_registered_registers_again_and_an_empty_one_does_not() {
        let (a, b) = (own(1, "a"), own(2, "b"));
        assert_eq!(next(&listing(3, &[&a, &b]), &a, true), Ok(Next::Wait { found: 2 }));
        // The note was written and the registration was not.
        assert_eq!(next(&listing(3, &[&b]), &a, true), Ok(Next::Register));
        let duplicate = |is_full| Err(Refusal::DuplicateId { id: a.id, is_full });
        assert_eq!(next(&listing(3, &[&a, &b]), &a, false), duplicate(false));
        assert_eq!(next(&listing(2, &[&a, &b]), &a, false), duplicate(true));
        let renamed = own(1, "z");
        assert_eq!(next(&listing(3, &[&a, &b]), &renamed, true), duplicate(false));
    }

    #[test]
    fn what_a_registry_has_lost_is_put_back_unless_others_use_it() {
        let members = InitialCluster::parse("a=http://h1:2380,b=http://h2:2380").expect("right");
        let plan = BootstrapPlan::new(&members, "t");
        let [a, b] = [0, 1].map(|at| own(plan.members[at].id.0, "m"));
        for (size, entries, lost) in [
            (2, vec![], true),
            (2, vec![&b], true),
            (2, vec![&a], false),
            (2, vec![&a, &b], false),
            (2, vec![&own(9, "c")], false),
            (3, vec![&b], false),
        ] {
            assert_eq!(has_lost(&listing(size, &entries), &a, &plan), lost, "{entries:?} of {size}");
        }
    }

    #[test]
    fn refusals_have_a_reason_code_and_etcds_text() {
        use ReasonCode::*;
        let denied = "etcdserver: permission denied";
        for (refusal, code, text) in [
            (Refusal::SizeNotFound, DiscoveryTokenUnknown, "discovery: size key not found"),
            (Refusal::BadSize(String::new()), DiscoverySizeWrong, "discovery: size key is bad"),
            (Refusal::OtherSize { size: 1, wanted: 3 }, DiscoverySizeWrong, "discovery: size key is bad"),
            (Refusal::Full { size: 3 }, DiscoveryTokenUsed, "discovery: cluster is full"),
            (
                Refusal::DuplicateId { id: MemberId(1), is_full: true },
                DiscoveryDuplicateId,
                "discovery: found duplicate id",
            ),
            (
                Refusal::DuplicateName { cluster: String::new() },
                DuplicateName,
                "discovery: found duplicate name",
            ),
            (Refusal::BadEndpoint(String::new()), InvalidConfiguration, "discovery: bad discovery endpoint"),
            (Refusal::Denied(denied.to_owned()), DiscoveryDenied, denied),
            (
                Refusal::Unreachable { within: Duration::ZERO, why: String::new() },
                DiscoveryUnreachable,
                "discovery: too many retries",
            ),
        ] {
            assert_eq!((refusal.code(), refusal.to_string().as_str()), (code, text));
        }
    }

    /// Whoever follows the advice must not end a cluster that runs.
    #[test]
    fn where_a_cluster_may_run_the_way_out_leads_into_it() {
        let (a, b, c) = (own(1, "a"), own(2, "b"), own(3, "c"));
        for (entries, me, runs) in [(vec![&a, &b], &a, true), (vec![&a, &b], &c, true), (vec![&a], &a, false)]
        {
            let advice = next(&listing(2, &entries), me, false).expect_err("it is out").advice();
            assert_eq!(advice.contains("--initial-cluster-state=existing"), runs, "{advice}");
            assert_eq!(advice.contains("start all members"), !runs, "{advice}");
        }
    }

    #[test]
    fn what_gives_no_cluster_is_final_and_says_why() {
        let (a, same_name) = (own(1, "a"), own(2, "a"));
        let refusal = next(&listing(2, &[&a, &same_name]), &a, true).expect_err("one name for two");
        assert_eq!(refusal.to_string(), "discovery: found duplicate name");
        let same_url = OwnEntry { id: MemberId(3), value: "c=http://h1:2380".to_owned() };
        let refusal = next(&listing(2, &[&a, &same_url]), &a, true).expect_err("one URL for two");
        assert!(refusal.to_string().ends_with("has duplicate url"), "{refusal}");
        let no_url = OwnEntry { id: MemberId(4), value: "nonsense".to_owned() };
        let refusal = next(&listing(2, &[&a, &no_url]), &a, true).expect_err("no URL");
        assert!(refusal.advice().contains("nonsense"), "{}", refusal.advice());
        let tls = OwnEntry { id: MemberId(5), value: "t=https://h5:2380".to_owned() };
        assert!(matches!(next(&listing(2, &[&a, &tls]), &a, true), Ok(Next::Complete(_))));
        for text in ["", "0", "-3", "three", "3.0"] {
            assert_eq!(size(text), Err(Refusal::BadSize(text.to_owned())));
        }
        assert_eq!(size("3\n"), Ok(3));
    }
}
