//! The state key, which is equal for worlds that behave alike. It reduces names and IDs to their ranks, times to the
//! timeouts that have expired since, and logs to their common prefixes. It omits what is only shown to the user.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;

use jiff::SignedDuration;
use kvorum_api::{OperationKind, RecordedMember, RecoveryPlan, RecoveryStatus};
use kvorum_core::recovery::{Epoch, LogId, Token};
use kvorum_core::types::{LogIndex, MemberId, Term};

use super::logs::Log;
use super::{World, WorldPod, WorldVolume};
use crate::names::MemberName;
use crate::observed::{Listed, Memory, RememberedMember};

/// Covers the removal of an endpoint, the settling of a connection, and `spec.recovery.detectionWindowSeconds`.
const SHORT: SignedDuration = SignedDuration::from_secs(10);
/// Covers an election, the start of a member, and the wait for responses in a recovery.
const MEDIUM: SignedDuration = SignedDuration::from_secs(40);
/// Covers the timeout of an unhealthy member, and the window of the replacement budget.
const LONG: SignedDuration = SignedDuration::from_hours(1);

/// The bytes that identify a state. They are hashed once at the end, which is faster than hashing each piece.
struct Key(Vec<u8>);

impl Hasher for Key {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.0.hash(&mut hasher);
        hasher.finish()
    }
}

impl Key {
    fn put(&mut self, what: impl Hash) {
        what.hash(self);
    }
}

impl World {
    /// Returns a key that is equal for worlds with the same possible futures. Among a hundred million worlds, the
    /// chance of a collision is one in 10^22.
    pub(in crate::plan::tests) fn key(&self) -> u128 {
        let ranks = Ranks::of(self);
        let mut key = Key(Vec::with_capacity(2048));
        let recovery = &self.spec.recovery;
        let lost = recovery.treat_as_lost.iter().map(|name| ranks.named(name));
        let lost = ranks.in_order(lost, |rank| *rank);
        key.put((
            self.spec.replicas,
            self.spec.timing.election_timeout_ms,
            discriminant(&recovery.policy),
            lost,
        ));
        let is_discarded = self.confirmed.empty.as_ref().map(|id| *id == self.cluster.to_string());
        key.put((is_discarded, self.confirmed.plan.is_some()));
        // Only initial members are recreated under the same name.
        let to_replace = self.member_to_replace.map(|ordinal| ranks.ordinal(ordinal));
        key.put(to_replace.filter(|to_replace| to_replace.is_some() || self.list.is_empty()));
        // Members that were added by hand have no rank.
        let place = |listed: &&Listed| self.name_of(listed).and_then(|name| ranks.name(&name));
        for listed in ranks.in_order(self.list.iter(), place) {
            key.put(self.listed_key(&ranks, listed));
        }
        let next = self.next_ordinal();
        for (name, volume) in ranks.in_order(self.volumes_in_use(), |(name, _)| ranks.name(name)) {
            self.put_volume(&ranks, name, volume, next, &mut key);
        }
        for (name, pod) in ranks.in_order(self.pods.iter(), |(name, _)| ranks.name(name)) {
            self.put_pod(&ranks, name, pod, &mut key);
        }
        let refused = self.refused.keys().map(|name| ranks.name(name));
        key.put(ranks.in_order(refused, |rank| *rank));
        self.put_old_epochs(&ranks, &mut key);
        self.put_status(&ranks, &mut key);
        self.put_site(&ranks, &mut key);
        if let Some(policy) = &self.policy {
            key.put(policy.key());
        }
        if self.has_writes() {
            self.put_logs(&ranks, &mut key);
        }
        let first = key.finish();
        key.put(());
        key.put(0_u8);
        u128::from(first) << 64 | u128::from(key.finish())
    }

    /// Returns the next ordinal, as the operator derives it from its observation.
    fn next_ordinal(&self) -> u32 {
        let objects = self
            .pods
            .keys()
            .chain(self.volumes.keys())
            .filter(|name| !self.is_reserved(name))
            .map(MemberName::ordinal);
        let listed = self.list.iter().filter_map(|listed| self.name_of(listed)).map(|name| name.ordinal());
        let voters = self.volumes.values().flat_map(|volume| volume.annotations.voters.iter().copied());
        let above = objects.chain(listed).chain(voters).max().map_or(0, |ordinal| ordinal + 1);
        let latched = self.volumes.values().map(|volume| volume.annotations.next_ordinal).max().unwrap_or(0);
        above.max(latched).max(u32::try_from(self.memory().next_ordinal).unwrap_or(0))
    }

    fn is_reserved(&self, name: &MemberName) -> bool {
        self.volumes.get(name).is_some_and(|WorldVolume { annotations, .. }| {
            annotations.member_id.is_none()
                && !annotations.retired
                && !annotations.voters.contains(&name.ordinal())
        })
    }

    /// Omits retired volumes, which are never used again.
    fn volumes_in_use(&self) -> impl Iterator<Item = (&MemberName, &WorldVolume)> {
        self.volumes.iter().filter(|(_, volume)| !volume.annotations.retired)
    }

    /// Hashes the state of one member, without its name and without the references of other members to it.
    fn member_hash(&self, ordinal: u32) -> u64 {
        let no_ranks = Ranks::default();
        let mut key = Key(Vec::with_capacity(256));
        let name = self.name(ordinal);
        if let Some(listed) = self.listed(&name) {
            key.put(self.listed_key(&no_ranks, listed));
        }
        if let Some(volume) = self.volumes.get(&name) {
            self.put_volume(&no_ranks, &name, volume, 0, &mut key);
        }
        if let Some(pod) = self.pods.get(&name) {
            self.put_pod(&no_ranks, &name, pod, &mut key);
        }
        let text = name.to_string();
        let remembered = self.memory().members.get(&name);
        key.put(remembered.map(|member| self.status_key(member, true)));
        // A scale-in removes the newest members first.
        let stay = usize::try_from(self.spec.replicas).unwrap_or_default();
        let older = self.pods.keys().filter(|other| other.ordinal() < ordinal).count();
        key.put((self.member_to_replace == Some(ordinal), self.refused.contains_key(&name), older >= stay));
        let plan = self.memory().recovery.and_then(|recovery| recovery.plan.as_ref());
        key.put((
            plan.is_some_and(|plan| plan.source == text),
            self.spec.recovery.treat_as_lost.contains(&text),
        ));
        key.finish()
    }

    /// Returns how much of the acknowledged log the member has, and where its own log ends.
    fn log_progress(&self, ordinal: u32) -> Option<(u64, LogId)> {
        let volume = self.volumes.get(&self.name(ordinal))?;
        Some((volume.log.common(&self.log), volume.log.end()))
    }

    fn listed_key(&self, ranks: &Ranks, listed: &Listed) -> impl Hash + use<> {
        (
            self.name_of(listed).and_then(|name| ranks.name(&name)),
            listed.started(),
            listed.learner,
            self.in_sync.contains(&listed.id),
            self.leader == Some(listed.id),
            self.connected_since.get(&listed.id).map(|since| self.has_elapsed(*since, SHORT)),
        )
    }

    fn put_volume(&self, ranks: &Ranks, name: &MemberName, volume: &WorldVolume, next: u32, key: &mut Key) {
        let annotations = &volume.annotations;
        key.put((
            volume.is_annotated,
            annotations.owner == self.uid,
            annotations.owner == crate::assess::previous::UNKNOWN_OWNER,
        ));
        // Removed voters count too, because the operator has work to do while the annotations list them.
        let mut voters: Vec<_> = annotations.voters.iter().map(|ordinal| ranks.ordinal(*ordinal)).collect();
        voters.sort_unstable();
        key.put((
            ranks.name(name),
            volume.data.map(|id| ranks.id(id)),
            annotations.cluster_id.is_some(),
            annotations.member_id.map(|id| ranks.id(id)),
            voters,
            annotations.next_ordinal.cmp(&next),
            annotations.grant.as_ref().map(|directory_id| *directory_id == volume.directory_id),
            annotations.quarantined.is_some(),
            self.grants.contains(&volume.directory_id),
        ));
        if self.is_reserved(name) {
            key.put(name.ordinal() >= next);
        }
        key.put((
            volume.epoch == self.epoch,
            annotations.epoch == volume.epoch,
            annotations.epoch == self.epoch,
        ));
        key.put(annotations.epoch.counter().cmp(&self.epoch.counter()));
        key.put((annotations.token.is_some(), self.nodes.get(name).map(discriminant), self.faults_of(name)));
        key.put((discriminant(&volume.state), self.readable.get(name)));
    }

    fn put_pod(&self, ranks: &Ranks, name: &MemberName, pod: &WorldPod, key: &mut Key) {
        key.put((
            ranks.name(name),
            discriminant(&pod.state),
            &pod.settings,
            self.data(name)
                .is_none()
                .then_some((discriminant(&pod.initial_cluster_state), pod.initial_members)),
            pod.left_service_at.map(|since| self.has_elapsed(since, SHORT)),
            self.faults_of(name),
            (pod.holds, pod.is_asked_to_hold, pod.has_rejected_token, pod.token.is_some()),
        ));
    }

    fn put_site(&self, ranks: &Ranks, key: &mut Key) {
        let Some(site) = &self.site else { return };
        let named_claims = self.status.next_step.as_ref().map(|step| step.message.matches("PVC db-").count());
        key.put((&site.down, site.had_outage, named_claims));
        site.nodes.iter().for_each(|node| key.put(self.volumes_on(node)));
        self.volumes_in_use().for_each(|(_, volume)| key.put(volume.node));
        for (name, pod) in self.pods.iter() {
            // The age of a serving member's Pod can only delay a step.
            let serves = self.listed(name).is_some_and(|listed| self.serves(listed));
            let created = if serves { None } else { pod.created };
            key.put((
                pod.node,
                created.map(|created| [MEDIUM, LONG].map(|span| self.has_elapsed(created, span))),
            ));
        }
        for name in self.pending_pods() {
            key.put((ranks.name(name), &self.pods[name].avoid.occupied_nodes));
        }
        key.put(self.events_since_request());
    }

    /// What has happened to a member since the user asked to replace it. That decides how long it may be down.
    fn events_since_request(&self) -> Option<impl Hash + use<>> {
        let name = self.name(self.member_to_replace?);
        self.listed(&name)?;
        let requested = self.volumes.get(&name)?.annotations.quarantined?;
        let remembered = self.memory().members.get(&name);
        let unhealthy_since = remembered.and_then(|member| member.unhealthy_since);
        let became_unhealthy =
            unhealthy_since.filter(|since| *since > requested).map(|since| self.has_elapsed(since, LONG));
        let has_restarted = self.pods.get(&name).is_some_and(|pod| pod.created > Some(requested));
        Some((self.now > requested, became_unhealthy, has_restarted))
    }

    fn memory(&self) -> Memory<'_> {
        Memory::of(&self.status)
    }

    /// Returns the faults that apply to the member whether or not it runs.
    fn faults_of(&self, name: &MemberName) -> [bool; 3] {
        [&self.cut_off, &self.stuck, &self.unfit].map(|all| all.contains(name))
    }

    /// Adds the past epochs that still have volumes from which a member could start.
    fn put_old_epochs(&self, ranks: &Ranks, key: &mut Key) {
        for (epoch, list) in self.old_lists.iter() {
            let remaining = list.iter().filter_map(|listed| {
                let name = self.name_of(listed)?;
                let volume = self
                    .volumes
                    .get(&name)
                    .filter(|volume| !volume.annotations.retired && volume.epoch == *epoch)?;
                (volume.data == Some(listed.id)).then(|| (ranks.name(&name), listed.learner))
            });
            let mut remaining: Vec<_> = remaining.collect();
            remaining.sort_unstable();
            if !remaining.is_empty() {
                key.put((remaining, list.len()));
            }
        }
    }

    /// Adds what the planner reads from its last status, and what the status asks of the user.
    fn put_status(&self, ranks: &Ranks, key: &mut Key) {
        let Memory {
            cluster_id,
            epoch,
            bootstrap,
            members,
            replaced,
            recovery,
            operation,
            open_operation,
            has_history,
            spent_confirmation,
            // `next_ordinal` and `put_recovery` compare this with the other ordinals.
            next_ordinal: _,
            // The models in `stores` and `job::tests` have their own keys for these.
            pending_confirmation: _,
            restore: _,
            in_place_restore: _,
            migration: _,
            revision_floor: _,
            last_loss: _,
            // These are not in the key. An exploration whose safety checks depend on one of them must add it.
            is_published: _,
            leader: _,
            leader_move: _,
            rebalance_retry_time: _,
            feature_level: _,
            release: _,
            timing: _,
            storage: _,
            memory: _,
            auto_grow: _,
            protections: _,
            disabled_protections: _,
            default_tls: _,
            auth: _,
            declared_tenants: _,
        } = self.memory();
        key.put(
            spent_confirmation.is_some_and(|spent| !spent.removed && spent.value == self.cluster.to_string()),
        );
        // `put_recovery` adds a restart with new timing. Other operations are not in the key.
        let counts = |kind| matches!(kind, OperationKind::Form | OperationKind::Replace);
        let kind = operation.map(|operation| operation.kind).filter(|kind| counts(*kind));
        key.put((cluster_id.is_some(), kind.map(|kind| discriminant(&kind))));
        // After an adoption, the members have some time to wake before the quorum counts as lost.
        let waking = operation.filter(|operation| operation.kind == OperationKind::Wake);
        key.put(waking.map(|waking| waking.started_at.as_ref().map(|start| self.has_elapsed(start.0, LONG))));
        key.put(!has_history && self.memory().was_doing(OperationKind::Maintain));
        // A member that does not return halts an update even if no other member is outdated.
        key.put(open_operation == Some(OperationKind::Roll));
        let last_epoch = epoch.and_then(|text| text.parse::<Epoch>().ok());
        let last_epoch =
            last_epoch.map(|last| (last == self.epoch, last.counter().cmp(&self.epoch.counter())));
        // The user can fix a Pod only by reverting a broken spec.
        key.put((
            last_epoch,
            self.asked().filter(|action| *action != kvorum_api::NextAction::FixPod || self.broken.is_some()),
        ));
        // An outdated message may not name the member that is unreachable now.
        let asks_for_members =
            !self.cut_off.is_empty() && self.asked() == Some(kvorum_api::NextAction::ReturnMembers);
        let named = asks_for_members.then(|| self.named_in_advice());
        // A removed member stays cut off, and must not change the key.
        let unreachable = named.iter().flatten().filter(|name| self.cut_off.contains(*name));
        key.put(ranks.in_order(unreachable.filter_map(|name| ranks.name(name)), |rank| Some(*rank)));
        let grants = bootstrap.into_iter().flat_map(|founding| &founding.leave).map(|grant| {
            let volume = MemberName::parse("db", &grant.member).and_then(|name| self.volumes.get(&name));
            (ranks.named(&grant.member), volume.map(|volume| volume.directory_id == grant.disk))
        });
        let mut grants: Vec<_> = grants.collect();
        grants.sort_unstable();
        key.put(grants);
        if let Some(recovery) = recovery {
            self.put_recovery(ranks, recovery, key);
        }
        for member in ranks.in_order(members.iter(), |member| ranks.named(member.name)) {
            let rank = ranks.named(member.name);
            // A removed member's timer no longer matters, except during bootstrap: initial members are recreated by name.
            let initial_member = (self.list.is_empty() && rank.is_none()).then_some(member.name);
            key.put((
                rank,
                initial_member,
                self.status_key(member, rank.is_some() || initial_member.is_some()),
            ));
        }
        let counted = replaced.iter().filter(|replaced| !self.has_elapsed(replaced.at.0, LONG));
        let (learners, voters): (Vec<_>, Vec<_>) = counted.partition(|replaced| replaced.learner);
        let max_per_hour = usize::try_from(self.spec.replacement.max_per_hour).unwrap_or_default();
        key.put([learners, voters].map(|counted| counted.len().min(max_per_hour)));
    }

    /// Returns the key of an entry of `status.members`. `unhealthy_since` counts only if the member `may_return`.
    fn status_key(&self, member: RememberedMember<'_>, may_return: bool) -> impl Hash + use<> {
        // The key has the IDs of the list and of the volumes, and the caller adds the name.
        let RememberedMember { role, unhealthy_since, unreachable_since, name: _, id: _ } = member;
        let counts = |is_over: &bool| *is_over || !self.is_watched;
        let since = unreachable_since.map(|since| self.has_elapsed(since, LONG));
        let unhealthy = if may_return { unhealthy_since } else { None };
        let unhealthy =
            unhealthy.map(|since| [SHORT, MEDIUM, LONG].map(|span| self.has_elapsed(since, span)));
        (discriminant(&role), since.filter(counts), unhealthy.filter(|[is_over, ..]| counts(is_over)))
    }

    fn put_recovery(&self, ranks: &Ranks, recovery: &RecoveryStatus, key: &mut Key) {
        let spans = [SHORT, MEDIUM, LONG];
        key.put(recovery.since.as_ref().map(|since| spans.map(|span| self.has_elapsed(since.0, span))));
        // `retime` waits up to two minutes for a restart that began during the outage.
        let restart = self.memory().operation.filter(|last| {
            last.kind == OperationKind::Roll
                && last.reason == crate::reason::Reason::NoLeaderWithOldTiming.to_string()
        });
        key.put(restart.and_then(|restart| {
            let start = restart.started_at.as_ref()?.0;
            let age = [1, 2].map(|minutes| self.has_elapsed(start, SignedDuration::from_mins(minutes)));
            Some((ranks.named(restart.member.as_ref()?), age))
        }));
        key.put(recovery.managed_since.is_some());
        if let Some(known) = &recovery.membership {
            let of = |members: &[RecordedMember]| {
                ranks.in_order(members.iter().map(|member| ranks.named(&member.name)), |rank| *rank)
            };
            key.put((u64::try_from(known.index) == Ok(self.changes), known.changing, known.managed));
            key.put((
                of(&known.voters),
                of(&known.learners),
                known.next_ordinal.cmp(&self.memory().next_ordinal),
            ));
        }
        key.put(recovery.plan.as_ref().map(|plan| self.plan_key(ranks, plan)));
        let counted =
            recovery.history.iter().filter(|done| done.automatic && !self.has_elapsed(done.at.0, LONG));
        key.put(counted.count());
        key.put(recovery.history.last().map(|last| last.whole_at.is_some()));
    }

    fn plan_key(&self, ranks: &Ranks, plan: &RecoveryPlan) -> impl Hash + use<> {
        let confirmed = self.confirmed.plan.as_ref() == Some(&plan.id);
        let unmoved = plan.survivors.iter().map(|survivor| {
            let volume = MemberName::parse("db", &survivor.member).and_then(|name| self.volumes.get(&name));
            let last = volume.map(|volume| i64::try_from(volume.log.last));
            (ranks.named(&survivor.member), last == Some(Ok(survivor.last.index)))
        });
        let token = plan.token.parse::<Token>().map(|token| token.epoch == self.epoch).ok();
        let unmoved = ranks.in_order(unmoved, |(rank, _)| *rank);
        (
            ranks.named(&plan.source),
            discriminant(&plan.verdict),
            plan.begun.is_some(),
            confirmed,
            unmoved,
            token,
        )
    }

    /// Adds the common prefix of each pair of logs, and the order of their last entries.
    fn put_logs(&self, ranks: &Ranks, key: &mut Key) {
        let volumes =
            self.volumes_in_use().filter(|(_, volume)| volume.data.is_some() && volume.epoch == self.epoch);
        let volumes = ranks.in_order(volumes, |(name, _)| ranks.name(name));
        let logs: Vec<_> = volumes.into_iter().map(|(_, volume)| &volume.log).chain([&self.log]).collect();
        let last = self.memory().recovery.and_then(|recovery| recovery.last_position);
        let last = last.map(|last| LogId {
            term: Term(u64::try_from(last.term).unwrap_or_default()),
            index: LogIndex(u64::try_from(last.index).unwrap_or_default()),
        });
        let ends: BTreeSet<_> = logs.iter().map(|log| log.end()).chain(last).collect();
        let end = |at: LogId| ends.iter().position(|end| *end == at);
        let common = logs.iter().flat_map(|one| logs.iter().map(move |other| one.common(other)));
        let common: Vec<_> = common.collect();
        let all: BTreeSet<_> = common.iter().copied().collect();
        let rank = |index: u64| all.iter().position(|other| *other == index);
        key.put(logs.iter().map(|log| end(log.end())).collect::<Vec<_>>());
        key.put((last.map(end), common.into_iter().map(rank).collect::<Vec<_>>()));
        self.put_configs(ranks, &logs, key);
    }

    /// Adds the membership in each log, unless all logs have the current one.
    fn put_configs(&self, ranks: &Ranks, logs: &[&Log], key: &mut Key) {
        let configs = || logs.iter().filter_map(|log| log.config());
        if configs().all(|config| config.index == self.changes) {
            return;
        }
        let recovery = self.memory().recovery;
        let recorded = recovery.and_then(|recovery| u64::try_from(recovery.membership.as_ref()?.index).ok());
        let all: BTreeSet<_> = configs().map(|config| config.index).chain(recorded).collect();
        let at = |index: u64| all.iter().position(|other| *other == index);
        let of = |ids: &[String]| {
            let ids = ids.iter().map(|id| id.parse::<MemberId>().ok().and_then(|id| ranks.id(id)));
            ranks.in_order(ids, |rank| *rank)
        };
        key.put(recorded.map(at));
        for config in configs() {
            key.put((at(config.index), of(&config.voters), of(&config.learners)));
        }
    }

    /// Returns whether at least `wait` has passed since that time.
    fn has_elapsed(&self, since: jiff::Timestamp, wait: SignedDuration) -> bool {
        self.now.duration_since(since) >= wait
    }
}

/// Ranks the existing members in the order of their creation, or by their state if the world ignores that order.
#[derive(Default)]
struct Ranks {
    ordinals: Vec<u32>,
    ids: Vec<MemberId>,
    by_state: bool,
}

impl Ranks {
    fn of(world: &World) -> Ranks {
        let objects =
            world.pods.keys().chain(world.volumes_in_use().map(|(name, _)| name)).map(MemberName::ordinal);
        let listed = world.list.iter().filter_map(|listed| world.name_of(listed));
        let mut ordinals: Vec<_> = objects.chain(listed.map(|name| name.ordinal())).collect();
        let on_volumes = world.volumes_in_use().filter_map(|(_, volume)| volume.data);
        let mut ids: Vec<_> = world.list.iter().map(|listed| listed.id).chain(on_volumes).collect();
        ordinals.sort_unstable();
        ordinals.dedup();
        ids.sort_unstable();
        ids.dedup();
        let by_state = world.ignores_order;
        if by_state {
            // Log indexes differ between otherwise equal worlds, but their order does not.
            ordinals
                .sort_by_cached_key(|ordinal| (world.member_hash(*ordinal), world.log_progress(*ordinal)));
            let place = |id: &MemberId| {
                let has_id = |ordinal: &u32| {
                    let name = world.name(*ordinal);
                    let listed = world.listed(&name).map(|listed| listed.id);
                    world.data(&name).or(listed) == Some(*id)
                };
                ordinals.iter().position(has_id)
            };
            ids.sort_by_cached_key(place);
        }
        Ranks { ordinals, ids, by_state }
    }

    /// Collects the items, and sorts them by rank if the world ignores the order of members.
    fn in_order<T>(&self, all: impl Iterator<Item = T>, rank: impl Fn(&T) -> Option<usize>) -> Vec<T> {
        let mut all: Vec<_> = all.collect();
        if self.by_state {
            all.sort_by_key(rank);
        }
        all
    }

    fn ordinal(&self, ordinal: u32) -> Option<usize> {
        self.ordinals.iter().position(|other| *other == ordinal)
    }

    fn name(&self, name: &MemberName) -> Option<usize> {
        self.ordinal(name.ordinal())
    }

    fn named(&self, name: &str) -> Option<usize> {
        MemberName::parse("db", name).and_then(|name| self.name(&name))
    }

    fn id(&self, id: MemberId) -> Option<usize> {
        self.ids.iter().position(|other| *other == id)
    }
}
