//! Explores every order in which three members' directories are copied, started elsewhere and admitted.
//!
//! Any two processes that count each other may elect a leader and write, while all others are cut off. So no probe finds
//! a twin. The invariant is that one of the two has every committed entry.

use std::collections::BTreeSet;

use kvorum_core::feature::MemberLevels;
use kvorum_core::types::MemberId;

use super::*;
use crate::transport::address::Process;
use crate::transport::message::Claims;

const MEMBERS: usize = 3;
const ADMISSIONS_MAX: u64 = 2;
const COPIES_MAX: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Registered,
    /// It has the original's flags, at another IP address. Its host name leads to itself, but only on its own host.
    SameFlags,
    /// The same, but it advertises its IP address.
    SameHostName,
    OtherUrl,
}

impl Place {
    const ALL: [Self; 4] = [Self::Registered, Self::SameFlags, Self::SameHostName, Self::OtherUrl];

    fn is_away(self) -> bool {
        self > Self::SameFlags
    }

    fn url(self) -> Home {
        Home::At(if self.is_away() { self as u32 } else { 0 })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Directory {
    member: usize,
    place: Place,
    number: u64,
    home: Home,
    /// Its process has run since its admission.
    is_admitted: bool,
    /// It has every committed entry.
    is_current: bool,
    /// No other directory of its member has acknowledged an entry that it lacks.
    is_latest: bool,
    /// The incarnation of each member in its log.
    known: [u64; MEMBERS],
    /// Those that its process has learned with its admission.
    learned: [u64; MEMBERS],
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    directories: Vec<Directory>,
    numbers: [u64; MEMBERS],
    /// Whether the member's incarnation records only an IP address.
    is_by_address: [bool; MEMBERS],
    copies: u8,
}

#[derive(Clone, Copy, PartialEq)]
enum Flaw {
    OwnProbeCounts,
    RegisteredUrlIsAlwaysHome,
    OutdatedCounts,
    AdmissionHasNoNumbers,
}

struct Rules {
    flaw: Option<Flaw>,
}

impl Rules {
    fn placement(&self, directory: Directory) -> Placement {
        let Directory { place, mut home, .. } = directory;
        if self.flaw == Some(Flaw::RegisteredUrlIsAlwaysHome) && place == Place::Registered {
            home = Home::Registered;
        }
        let started = Placement::at_start(Origin {
            home,
            here: place.url(),
            is_away: place.is_away(),
            can_be_admitted: true,
        });
        let probed = match place != Place::OtherUrl {
            true if self.flaw == Some(Flaw::OwnProbeCounts) => started.after(Event::Found),
            finds_itself => started.after(Event::ProbedItself(finds_itself)),
        };
        match place {
            _ if directory.is_admitted => probed.after(Event::Admitted),
            Place::Registered => probed.after(Event::Found),
            Place::SameFlags => probed,
            Place::SameHostName | Place::OtherUrl => probed.after(Event::Dialed),
        }
    }

    fn counts(&self, acceptor: Directory, dialer: Directory) -> bool {
        let placement = self.placement(dialer);
        let is_away = dialer.place.is_away();
        let hello = Hello {
            cluster: 1,
            from: MemberId(1),
            to: MemberId(2),
            link: Link::Control,
            epoch: Default::default(),
            levels: MemberLevels { stored: INCARNATION_FEATURE_LEVEL, ..Default::default() },
            peer_urls: Vec::new(),
            directories: Default::default(),
            process: Process { id: 1, list_index: 0, is_away, is_strict: false, is_probe: false },
            claims: Claims { incarnation: dialer.number, basis: placement.basis, leaderships: Vec::new() },
        };
        let is_excused = self.flaw == Some(Flaw::OutdatedCounts) && dialer.place == Place::Registered;
        let is_superseded =
            dialer.number < acceptor.known[dialer.member].max(acceptor.learned[dialer.member]) && !is_excused;
        let sighting = Sighting { is_away, is_superseded, has_incarnations: true, ..Sighting::default() };
        placement.wait.is_none() && !placement.is_unreached && sighting.find_refusal(&hello).is_none()
    }

    /// Returns the number of states, or one in which a quorum lacks a committed entry.
    fn explore(&self) -> Result<usize, World> {
        let original = |member| Directory {
            member,
            place: Place::Registered,
            number: 0,
            home: Home::Registered,
            is_admitted: false,
            is_current: true,
            is_latest: true,
            known: [0; MEMBERS],
            learned: [0; MEMBERS],
        };
        let directories = (0..MEMBERS).map(original).collect();
        let mut waiting =
            vec![World { directories, numbers: [0; MEMBERS], is_by_address: [false; MEMBERS], copies: 0 }];
        let mut seen = BTreeSet::new();
        while let Some(mut world) = waiting.pop() {
            world.directories.sort();
            if seen.insert(world.clone()) {
                waiting.extend(self.successors(&world).ok_or(world)?);
            }
        }
        Ok(seen.len())
    }

    fn successors(&self, world: &World) -> Option<Vec<World>> {
        let all = || world.directories.iter().copied().enumerate();
        let mut next = Vec::new();
        for (a, one) in all() {
            next.extend(Place::ALL.into_iter().filter_map(|place| Self::copy(world, a, place)));
            let others = all().filter(|(_, other)| one.member < other.member);
            for (b, other) in others.filter(|(_, other)| self.counts(one, *other) && self.counts(*other, one))
            {
                (one.is_current || other.is_current).then_some(())?;
                next.push(Self::commit(world.clone(), [a, b]));
                let outside = all().filter(|(_, third)| ![one.member, other.member].contains(&third.member));
                next.extend(outside.filter_map(|(c, _)| Some(Self::commit(self.admit(world, c)?, [a, b]))));
            }
        }
        Some(next)
    }

    /// Stops a process, and copies its directory. A copy to its own place is only a restart.
    fn copy(world: &World, source: usize, place: Place) -> Option<World> {
        let mut next = world.clone();
        next.directories[source].is_admitted = false;
        next.directories[source].learned = [0; MEMBERS];
        let copy = Directory { place, ..next.directories[source] };
        if copy == next.directories[source] {
            return Some(next);
        }
        next.directories.retain(|other| (other.member, other.place) != (copy.member, place));
        let is_rollback = next.directories.len() < world.directories.len() && !copy.is_latest;
        next.directories.push(copy);
        next.copies += 1;
        (next.copies <= COPIES_MAX && !is_rollback).then_some(next)
    }

    fn admit(&self, world: &World, index: usize) -> Option<World> {
        let mut next = world.clone();
        let directory = &mut next.directories[index];
        let Directory { member, place, number, .. } = *directory;
        let address_low = world.is_by_address[member].into();
        let current = Incarnation { number: world.numbers[member], id: 1, address_low, ..Default::default() };
        let placement = self.placement(*directory);
        let is_admitted = match settle(current, MoveRequest { number: number + 1, id: None }) {
            None => placement.wait.is_some() || placement.is_unreached,
            Some(MoveReply::Outdated { .. }) => true,
            Some(_) => false,
        };
        next.numbers[member] += 1;
        next.is_by_address[member] = !place.is_away();
        directory.number = next.numbers[member];
        directory.is_admitted = true;
        directory.home =
            home_until_caught_up(if number < current.number { Home::Nowhere } else { directory.home });
        if self.flaw != Some(Flaw::AdmissionHasNoNumbers) {
            directory.learned = next.numbers;
        }
        (is_admitted && next.numbers.iter().sum::<u64>() <= ADMISSIONS_MAX).then_some(next)
    }

    fn commit(mut world: World, quorum: [usize; 2]) -> World {
        let members = quorum.map(|index| world.directories[index].member);
        for (index, directory) in world.directories.iter_mut().enumerate() {
            directory.is_current = quorum.contains(&index);
            if members.contains(&directory.member) {
                directory.is_latest = directory.is_current;
            }
            if directory.is_current {
                directory.known = world.numbers;
                directory.learned = [0; MEMBERS];
            }
            if directory.is_current && directory.is_admitted {
                directory.home = home_of_admitted(directory.place.url(), directory.place.is_away());
            }
        }
        world
    }
}

#[test]
fn no_stand_in_costs_a_write() {
    let explored = Rules { flaw: None }.explore();
    assert!(matches!(explored, Ok(100..)), "{explored:?}");
}

#[test]
fn the_model_refutes_each_weaker_rule() {
    for flaw in [
        Flaw::OwnProbeCounts,
        Flaw::RegisteredUrlIsAlwaysHome,
        Flaw::OutdatedCounts,
        Flaw::AdmissionHasNoNumbers,
    ] {
        assert!(Rules { flaw: Some(flaw) }.explore().is_err());
    }
}
