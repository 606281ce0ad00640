//! Enumerates what can happen to the clusters of one store, and knows which of them is production.
//!
//! | Property | Holds after every event |
//! |---|---|
//! | Right | A restore gives production's newest stored history, or asks |
//! | Quiet | It does not ask after an ordinary disaster, and production's saves do not fail |
//! | Reported | Before it asks, a writer has reported the cause |
//! | Answered | The printed commands end each question, with production's history |
//! | Timeless | Clocks change no choice |
//! | Kept | Retention prunes neither production's history nor one that a restore would offer |
//!
//! The process tests in `tests/ctl/backup` check withheld objects, access rules and the stores of earlier releases.
//! `KVORUM_SUCCESSION_EVENTS` sets the length of the sequences.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use super::{Claim, Facts, Place, Succession, Writer};
use crate::format::entry::{Entry, Verb};

const CLUSTERS_MAX: usize = 4;
const ALIVE_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Platform {
    Hosts,
    Kubernetes,
    /// The operator may not read the site.
    WithoutSites,
}

/// A fault in the rule, which one of the properties must show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Mutation {
    Omit(Verb),
    IgnoreSites,
    ForgetSeen,
    IgnoreAway,
    ForgetConversion,
}

/// Each new cluster saves at once, unless the event says otherwise.
#[derive(Clone, Copy, Debug)]
enum Event {
    Save(usize),
    /// The save has read the store, and stores its backup at the cluster's next `Save`.
    BeginSave(usize),
    Lose(usize),
    /// Production is restored in this site. If the old cluster is in another one, it may return and save.
    Restore {
        site: u8,
        claim: Option<Claim>,
    },
    Rehearse {
        claim: Option<Claim>,
        schedule: &'static str,
    },
    /// The clients return to the first cluster without a declaration.
    FailBack,
    Recover,
    Convert,
    /// A copy of production's volumes runs in the other site.
    Clone,
    /// Production's member loses its disk, and starts empty.
    RestartEmpty,
    /// The user gives up the data, and acknowledges it.
    StartOver,
    Answer,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Cluster {
    writer: Writer,
    site: u8,
    schedule: &'static str,
    sources: BTreeSet<String>,
    is_alive: bool,
    has_clients: bool,
    /// What a save in progress has read.
    read: Option<Store>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Store {
    histories: BTreeMap<String, Facts>,
    entries: BTreeSet<Entry>,
}

impl Store {
    fn rule(&self) -> Succession {
        Succession::new(self.histories.clone(), self.entries.clone())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    platform: Platform,
    mutation: Option<Mutation>,
    clusters: Vec<Cluster>,
    store: Store,
    production: usize,
    /// Only one cluster was production at a time, each successor stood in its place or was declared, and so was each copy.
    is_ordinary: bool,
    /// A writer has reported a question, or two saves have raced.
    is_reported: bool,
    /// Another cluster has saved as production's successor, and production has not saved since. The user has declared
    /// that, or there is no site that could tell the two apart.
    has_impostor: bool,
    has_failed_back: bool,
}

fn id(index: usize) -> String {
    index.to_string()
}

impl World {
    fn new(platform: Platform, mutation: Option<Mutation>) -> Self {
        let mut world = Self {
            platform,
            mutation,
            clusters: Vec::new(),
            store: Store::default(),
            production: 0,
            is_ordinary: true,
            is_reported: false,
            has_impostor: false,
            has_failed_back: false,
        };
        world.start(0, "nightly", None, true, |_| ());
        world
    }

    fn place(&self, site: u8) -> Option<Place> {
        let has_site = self.platform == Platform::Kubernetes && self.mutation != Some(Mutation::IgnoreSites);
        let place = Place { owner: "prod/db".to_owned(), site: has_site.then(|| site.to_string()) };
        (self.platform != Platform::Hosts).then_some(place)
    }

    fn is_free(&self, site: u8) -> bool {
        !self.clusters.iter().any(|cluster| cluster.is_alive && cluster.site == site)
    }

    fn events(&self) -> Vec<Event> {
        let mut events = vec![Event::Answer];
        let is_copy =
            self.store.entries.iter().any(|entry| entry.history == id(0) && entry.verb == Verb::Copies);
        events.extend(
            (self.production > 0 && self.clusters[0].is_alive && !is_copy).then_some(Event::FailBack),
        );
        for (index, cluster) in self.clusters.iter().enumerate().filter(|(_, cluster)| cluster.is_alive) {
            events.extend([Event::Save(index), Event::Lose(index)]);
            let is_alone = self.clusters.iter().all(|other| other.read.is_none());
            events.extend((is_alone && cluster.has_clients).then_some(Event::BeginSave(index)));
        }
        let alive = self.clusters.iter().filter(|cluster| cluster.is_alive).count();
        if self.clusters.len() == CLUSTERS_MAX || alive == ALIVE_MAX {
            return events;
        }
        let own = self.clusters[self.production].site;
        events.extend([Event::Recover, Event::Convert, Event::RestartEmpty, Event::StartOver]);
        for claim in [None, Some(Claim::Replacement), Some(Claim::AssumedReplacement)] {
            events.extend([own, 1 - own].map(|site| Event::Restore { site, claim }));
        }
        if self.is_free(1 - own) {
            events.push(Event::Clone);
            for schedule in ["nightly", "staging"] {
                events.extend([None, Some(Claim::Copy)].map(|claim| Event::Rehearse { claim, schedule }));
            }
        }
        events
    }

    /// Adds a cluster with the data of `source`, in place of any that runs in that site, and saves it.
    fn start(
        &mut self,
        site: u8,
        schedule: &'static str,
        source: Option<usize>,
        has_clients: bool,
        describe: impl FnOnce(&mut Writer),
    ) {
        for cluster in self.clusters.iter_mut().filter(|cluster| cluster.site == site) {
            (cluster.is_alive, cluster.read) = (false, None);
        }
        let index = self.clusters.len();
        let mut writer = Writer { id: id(index), ..Writer::default() };
        describe(&mut writer);
        let mut sources = source.map(|source| self.clusters[source].sources.clone()).unwrap_or_default();
        sources.extend(source.map(id));
        self.clusters.push(Cluster {
            writer,
            site,
            schedule,
            sources,
            is_alive: true,
            has_clients,
            read: None,
        });
        self.save(index);
    }

    fn apply(&mut self, event: Event) {
        let (old, new) = (self.production, self.clusters.len());
        let own = self.clusters[old].site;
        let old_id = BTreeSet::from([id(old)]);
        match event {
            Event::Save(index) => self.save(index),
            Event::BeginSave(index) => self.clusters[index].read = Some(self.store.clone()),
            Event::Lose(index) => (self.clusters[index].is_alive, self.clusters[index].read) = (false, None),
            Event::Restore { site, claim } => {
                let is_in_place = site == own && self.platform != Platform::Hosts;
                let is_named_alike = self.platform == Platform::WithoutSites;
                let has_copy = self.clusters.iter().any(|cluster| cluster.writer.claim == Some(Claim::Copy));
                self.is_ordinary &= claim.is_some() || (is_in_place && !(is_named_alike && has_copy));
                self.production = new;
                self.start(site, "nightly", Some(old), true, |new| {
                    (new.restored_from, new.claim) = (old_id, claim)
                });
            }
            Event::Rehearse { claim, schedule } => {
                self.is_ordinary &= claim.is_some();
                self.has_impostor |= claim.is_none() && self.platform == Platform::WithoutSites;
                self.start(1 - own, schedule, Some(old), true, |new| {
                    (new.restored_from, new.claim) = (old_id, claim)
                });
            }
            Event::FailBack => {
                (self.production, self.is_ordinary, self.has_failed_back) = (0, false, true);
                self.save(0);
            }
            Event::Recover => {
                self.production = new;
                self.start(own, "nightly", Some(old), true, |new| new.volumes_of = old_id);
            }
            Event::Convert => {
                self.production = new;
                let is_known = self.mutation != Some(Mutation::ForgetConversion);
                self.start(own, "nightly", Some(old), true, |new| {
                    new.succeeds.extend(is_known.then(|| id(old)))
                });
            }
            Event::Clone => {
                self.is_ordinary = false;
                self.has_impostor |= self.platform == Platform::WithoutSites;
                let is_away = self.platform == Platform::Hosts && self.mutation != Some(Mutation::IgnoreAway);
                self.start(1 - own, "nightly", Some(old), true, |new| {
                    (new.volumes_of, new.is_away) = (old_id, is_away)
                });
            }
            Event::RestartEmpty => self.start(own, "nightly", None, false, |_| ()),
            Event::StartOver => {
                self.production = new;
                let known = self.store.histories.keys().cloned().collect();
                self.start(own, "nightly", None, true, |new| new.acknowledged = known);
            }
            Event::Answer => drop(self.answer()),
        }
    }

    fn save(&mut self, index: usize) {
        let has_raced = self.clusters[index].read.as_ref().is_some_and(|read| *read != self.store);
        let mut view = self.clusters[index].read.take().unwrap_or_else(|| self.store.clone());
        let cluster = &self.clusters[index];
        let own = id(index);
        let first = (!view.histories.contains_key(&own))
            .then(|| Entry::new(view.rule().next_number(), &own, Verb::Begins));
        let mut facts = view.histories.remove(&own).unwrap_or_default();
        facts.revision = facts.revision.max(1) + i64::from(cluster.has_clients);
        facts.schedules.insert(cluster.schedule.to_owned());
        (facts.place, facts.sources) = (self.place(cluster.site), cluster.sources.clone());
        let is_blind = self.mutation == Some(Mutation::ForgetSeen);
        let seen = view
            .histories
            .iter()
            .map(|(id, other)| (id.clone(), if is_blind { i64::MAX } else { other.revision }));
        facts.seen.extend(seen);
        view.histories.insert(own.clone(), facts.clone());
        view.entries.extend(first);
        let mut entries = view.rule().record(&cluster.writer);
        entries.retain(|entry| self.mutation != Some(Mutation::Omit(entry.verb)));
        view.entries.extend(entries);
        self.is_reported |= has_raced || view.rule().report(&own).is_some();
        // A replaced cluster that saves again is no ordinary disaster.
        self.is_ordinary &=
            index == self.production || cluster.writer.claim == Some(Claim::Copy) || !cluster.has_clients;
        self.has_impostor &= index != self.production || has_raced || self.has_unseen_impostor(&view);
        let (rule, production) = (view.rule(), id(self.production));
        let is_declared = rule.replaces(&own, &production) || rule.acknowledges(&own, &production);
        self.has_impostor |= self.has_failed_back && is_declared;
        self.store.histories.insert(own, facts);
        self.store.entries.extend(view.entries);
    }

    /// Returns whether a test still stands in the place of one of production's predecessors.
    fn has_unseen_impostor(&self, view: &Store) -> bool {
        let rule = view.rule();
        let production = id(self.production);
        let is_taken = |other| rule.sources(&production).any(|source| rule.replaces(other, source));
        rule.ids().any(|other| rule.is_last(other) && other != production && is_taken(other))
    }

    fn selection(rule: &Succession) -> Vec<&str> {
        rule.ids().filter(|id| rule.histories[*id].schedules.contains("nightly")).collect()
    }

    /// Runs the command that a refused restore prints, with the true role. Returns whether there was one.
    fn answer(&mut self) -> bool {
        let rule = self.store.rule();
        let Err(offered) = rule.choose(&Self::selection(&rule), None) else { return false };
        let production = id(self.production);
        // Without a question of its own, the user declares the history that he has selected.
        let asked = rule.first_question(&offered).map_or(production.as_str(), |(id, _)| id);
        let verb = if asked == production { Verb::Replaces } else { Verb::Copies };
        let entries = rule.declare(asked, verb);
        let is_answered = !entries.is_empty();
        self.store.entries.extend(entries);
        is_answered
    }

    /// Returns the property that does not hold.
    fn check(&self) -> Option<&'static str> {
        let rule = self.store.rule();
        let selection = Self::selection(&rule);
        let production = id(self.production);
        let own = self.clusters[self.production].site;
        let mut shifted = self.store.clone();
        shifted.histories.values_mut().zip(1..).for_each(|(facts, order)| facts.start_micros = -order);
        let shifted = shifted.rule();
        for site in [own, 1 - own] {
            let place = self.place(site);
            let chosen = rule.choose(&selection, place.as_ref());
            // The manual names these limits. A cluster that returns in its own place also restores its own data.
            let is_elsewhere =
                site != own && chosen.as_ref().is_ok_and(|id| rule.is_at(id, place.as_ref()) == Some(true));
            let is_excused = self.has_impostor
                || (is_elsewhere && (rule.question(&production).is_some() || self.has_started_over()));
            match &chosen {
                Ok(chosen) if *chosen != production && !is_excused => return Some("Right"),
                Err(_) if self.is_ordinary && site == own => return Some("Quiet"),
                Err(_) if !self.is_reported && !self.has_started_over() => return Some("Reported"),
                _ => {}
            }
            if shifted.choose(&selection, place.as_ref()) != chosen {
                return Some("Timeless");
            }
        }
        if self.is_ordinary && rule.question(&production).is_some() {
            return Some("Quiet");
        }
        let offered = rule.choose(&selection, None).err().unwrap_or_default();
        for cluster in
            self.clusters.iter().filter(|cluster| cluster.is_alive && cluster.schedule == "nightly")
        {
            let pruned = rule.prunable(&cluster.writer.id);
            if pruned.iter().any(|id| offered.contains(id) || (*id == production && !self.has_impostor)) {
                return Some("Kept");
            }
        }
        if offered.is_empty() {
            return None;
        }
        let mut answered = self.clone();
        let commands = (0..CLUSTERS_MAX).take_while(|_| answered.answer()).count();
        let rule = answered.store.rule();
        let is_settled = match rule.choose(&Self::selection(&rule), None) {
            Ok(chosen) => (chosen == production || self.has_impostor) && commands < self.clusters.len(),
            Err(_) => false,
        };
        (!is_settled).then_some("Answered")
    }

    /// An acknowledged cluster that lives on is another cluster with its own data. Its saves warn of the new one.
    fn has_started_over(&self) -> bool {
        self.clusters.iter().any(|cluster| !cluster.writer.acknowledged.is_empty())
    }
}

/// Returns the number of distinct worlds, or the first violation.
fn explore(platform: Platform, mutation: Option<Mutation>, events: usize) -> Result<usize, String> {
    let mut known = HashSet::new();
    let mut worlds = vec![(World::new(platform, mutation), Vec::new())];
    for remaining in (0..events).rev() {
        let mut next = Vec::new();
        for (world, path) in &worlds {
            for event in world.events() {
                let mut world = world.clone();
                world.apply(event);
                let mut hasher = DefaultHasher::new();
                world.hash(&mut hasher);
                if !known.insert(hasher.finish()) {
                    continue;
                }
                let path = [path.as_slice(), &[event]].concat();
                if let Some(property) = world.check() {
                    let entries = Vec::from_iter(world.store.entries.iter().map(Entry::to_string));
                    return Err(format!("{property} fails on {platform:?} after {path:?}: {entries:?}"));
                }
                next.extend((remaining > 0).then_some((world, path)));
            }
        }
        worlds = next;
    }
    Ok(known.len())
}

#[expect(clippy::print_stdout, reason = "the count shows how much the search covers")]
fn explore_all(platform: Platform) {
    let events = std::env::var("KVORUM_SUCCESSION_EVENTS").map_or(4, |count| count.parse().unwrap());
    match explore(platform, None, events) {
        Ok(worlds) => println!("{worlds} worlds of up to {events} events"),
        Err(violation) => panic!("{violation}"),
    }
}

#[test]
fn restores_are_right_and_quiet_on_kubernetes() {
    explore_all(Platform::Kubernetes);
}

#[test]
fn restores_are_right_and_quiet_without_sites() {
    explore_all(Platform::WithoutSites);
}

#[test]
fn restores_are_right_and_quiet_on_hosts() {
    explore_all(Platform::Hosts);
}

#[test]
fn each_part_of_the_rule_is_needed() {
    for (platform, mutation, property) in [
        (Platform::Hosts, Mutation::Omit(Verb::Replaces), "Quiet"),
        (Platform::Kubernetes, Mutation::Omit(Verb::Assumes), "Quiet"),
        (Platform::Hosts, Mutation::Omit(Verb::Copies), "Quiet"),
        (Platform::Hosts, Mutation::Omit(Verb::Acknowledges), "Quiet"),
        (Platform::WithoutSites, Mutation::Omit(Verb::Outlives), "Right"),
        (Platform::Kubernetes, Mutation::IgnoreSites, "Right"),
        (Platform::Kubernetes, Mutation::ForgetSeen, "Right"),
        (Platform::Hosts, Mutation::IgnoreAway, "Right"),
        (Platform::Hosts, Mutation::ForgetConversion, "Quiet"),
    ] {
        let violation =
            explore(platform, Some(mutation), 4).expect_err(&format!("{mutation:?} went unnoticed"));
        assert!(violation.starts_with(property), "{mutation:?}: {violation}");
    }
}
