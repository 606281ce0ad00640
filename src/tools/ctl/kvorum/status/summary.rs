//! Decides what a survey means. [`Summary`] is also the format of `-w json`.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use kvorum_client::{MemberState, Observation, ServerState, StandbyPhase};
use kvorum_core::feature::PeerTooOld;
use kvorum_core::reason::ReasonCode;
use kvorum_core::space::{Limit, Usage, threshold};
use kvorum_core::transfer::migration::MigrationStatus;
use kvorum_core::transfer::next_step::NextStep;
use kvorum_core::transfer::switch::parse_fence;
use kvorum_core::types::MemberId;
use kvorum_core::verdict::{Cause, Verdict};
use serde::Serialize;

use super::clocks::find_drift;
use super::limits::{find_resized, find_unequal};
use super::survey::{Probe, Survey};
use crate::base::diagnosis::REFUSED;
use crate::base::screen;

/// The members are asked at slightly different times, so a busy one always seems a little behind.
const IN_SYNC_LAG_MAX: u64 = 1000;
const UNKNOWN_MEMBER: &str = "unknown";
const QUOTA_WARNING_PERCENT: i64 = threshold::WARN as i64;
const EXPIRY_WARNING: SignedDuration = SignedDuration::from_hours(14 * 24);

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary {
    pub cluster_id: Option<String>,
    pub phase: Phase,
    pub leader: Option<String>,
    pub versions: BTreeSet<String>,
    pub endpoints: Vec<String>,
    pub size_bytes: Option<i64>,
    pub quota_bytes: Option<i64>,
    /// `None` if no member reported them.
    pub alarms: Option<BTreeSet<Alarm>>,
    pub auth_enabled: Option<bool>,
    pub client_tls: Option<bool>,
    pub peer_tls: Option<bool>,
    /// When the first certificate or CA of a member expires.
    pub certificate_expiry: Option<Timestamp>,
    pub feature_level: Option<u32>,
    /// The highest level that the releases of all responding members support.
    pub supported_feature_level: Option<u32>,
    pub members: Vec<Member>,
    pub operation: Option<String>,
    pub warnings: Vec<String>,
    pub action: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) enum Phase {
    Running,
    /// It serves, but a member does not.
    Degraded,
    /// An alarm blocks writes.
    ReadOnly,
    Unavailable,
    /// No endpoint responds, so nothing is known.
    #[default]
    Unreachable,
}

impl Phase {
    /// Returns the error of a cluster that cannot serve.
    pub(super) fn failure(self) -> Option<&'static str> {
        match self {
            Phase::Running | Phase::Degraded => None,
            Phase::ReadOnly => Some("an alarm blocks writes"),
            Phase::Unavailable => Some("the cluster cannot serve requests"),
            Phase::Unreachable => Some("no endpoint returned a status"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Alarm {
    pub alarm: String,
    pub member: String,
    /// A switch has raised it to lock this cluster, and `member` does not exist.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub fence: bool,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Member {
    /// The ID if the name is not known.
    pub name: String,
    pub id: String,
    pub role: Role,
    pub state: State,
    /// It was added as a voter, but has not received its data.
    pub vote_pending: bool,
    /// Why it is not in sync.
    pub message: Option<String>,
    /// Log entries that the leader has applied and this member has not. Without a response from the leader, the most
    /// advanced member takes its place.
    pub lag: Option<u64>,
    pub size_bytes: Option<i64>,
    pub endpoint: Option<String>,
}

impl Member {
    fn is_at(&self, probe: &Probe) -> bool {
        self.endpoint.as_deref().is_some_and(|url| probe.is_at(url))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) enum Role {
    Leader,
    #[default]
    Voter,
    Learner,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum State {
    InSync,
    CatchingUp,
    /// A peer is connected to it, but this client is not.
    SeenByPeers,
    /// It repairs damaged files, and still votes.
    Repairing,
    /// Its volume is full, so it neither votes nor acknowledges writes.
    SteppedAside,
    NoLeader,
    Unhealthy,
    NotStarted,
    #[default]
    Unreachable,
}

impl State {
    /// Returns what the table shows for a member that has responded.
    pub fn of(verdict: Verdict) -> Self {
        match verdict.causes().next() {
            Some(Cause::VolumeFull) => State::SteppedAside,
            Some(Cause::Starting) if verdict.has(Cause::VolumeFull) => State::SteppedAside,
            Some(Cause::Repairing) => State::Repairing,
            Some(Cause::NoLeader) => State::NoLeader,
            Some(Cause::CatchingUp | Cause::FetchingFiles | Cause::ReplicationStalled) => State::CatchingUp,
            _ if verdict.may_serve() => State::InSync,
            _ => State::Unhealthy,
        }
    }

    pub(super) fn is_ready(self) -> bool {
        matches!(self, State::InSync | State::SeenByPeers)
    }

    fn is_down(self) -> bool {
        matches!(self, State::SteppedAside | State::Unhealthy | State::NotStarted | State::Unreachable)
    }
}

/// A member as the list or its peers describe it.
#[derive(Default)]
struct Listed {
    name: String,
    is_learner: bool,
    client_urls: Vec<String>,
    peer_urls: Vec<String>,
}

impl Summary {
    pub(super) fn new(survey: &Survey, now: Timestamp) -> Summary {
        let is_own = |probe: &&Probe| probe.problem.is_none() && !is_foreign(survey, probe);
        let probes = Vec::from_iter(survey.probes.iter().filter(is_own));
        let states = || probes.iter().filter_map(|probe| probe.state.as_ref());
        let listed = list_members(survey, &probes);
        let leader = probes.iter().filter_map(|probe| Some((term(probe), probe.leader_id()?))).max();
        let leader = leader.map(|(_, id)| id);
        let members = listed.iter().map(|(id, member)| judge(survey, &probes, id, member, leader.as_ref()));
        let mut members = Vec::from_iter(members);
        members.sort_by(|left, right| left.name.cmp(&right.name));
        let name_of = |id: &String| {
            members.iter().find(|member| member.id == *id).map_or(id, |member| &member.name).clone()
        };
        let mut peer_urls = listed.values().flat_map(|member| &member.peer_urls).peekable();
        let is_secure = |url: &String| url.starts_with("https:") || url.starts_with("unixs:");
        let expiries = probes.iter().flat_map(|probe| probe.gauges(CERTIFICATE_EXPIRY));
        let mut summary = Summary {
            cluster_id: survey.cluster_id.clone(),
            leader: leader.as_ref().map(name_of),
            versions: probes.iter().filter_map(|probe| version(probe)).collect(),
            endpoints: survey
                .probes
                .iter()
                .filter(|probe| probe.is_given)
                .map(|probe| probe.url.clone())
                .collect(),
            size_bytes: not_aside(&probes)
                .filter_map(size)
                .max()
                .or_else(|| probes.iter().find_map(|probe| size(probe))),
            quota_bytes: probes.iter().filter_map(|probe| quota(probe)).min(),
            alarms: alarms(&probes, &listed, name_of),
            auth_enabled: survey
                .probes
                .iter()
                .filter(|probe| !is_foreign(survey, probe))
                .find_map(|probe| probe.auth_enabled),
            client_tls: (!probes.is_empty()).then(|| probes.iter().all(|probe| probe.uses_tls)),
            peer_tls: peer_urls.peek().is_some().then(|| peer_urls.all(is_secure)),
            certificate_expiry: expiries.min().and_then(|seconds| Timestamp::from_second(seconds).ok()),
            feature_level: states().filter_map(|state| Some(state.feature_level?.0)).max(),
            supported_feature_level: states().map(|state| state.member_levels.supported.0).min(),
            operation: states()
                .max_by_key(|state| (is_running(state), state.position.applied))
                .and_then(import),
            members,
            ..Summary::default()
        };
        if let Some(switch) = unfinished_switch(survey).and_then(|status| status.switch.as_ref()) {
            summary.operation = Some(format!("Unfinished migration, in mode {:?}", switch.mode));
        }
        summary.phase = summary.decide_phase(&probes);
        summary.warnings = summary.list_warnings(survey, &probes, now);
        summary.action = summary.choose_action(survey);
        summary
    }

    fn has_alarm(&self, name: &str) -> bool {
        self.alarms.iter().flatten().any(|raised| raised.alarm == name)
    }

    fn decide_phase(&self, probes: &[&Probe]) -> Phase {
        // A member that is aside says nothing about the others, but it knows whether they have a leader.
        let is_led_elsewhere = not_aside(probes).next().is_none()
            && self
                .members
                .iter()
                .any(|member| (member.role, member.state) == (Role::Leader, State::SeenByPeers));
        let serves = is_led_elsewhere || probes.iter().any(|probe| probe.read == Some(Ok(())));
        if probes.is_empty() {
            Phase::Unreachable
        } else if !serves || self.has_alarm("CORRUPT") {
            Phase::Unavailable
        } else if self.has_alarm("NOSPACE") {
            Phase::ReadOnly
        } else if self.members.iter().all(|member| member.state.is_ready())
            && of_earlier_epochs(probes.iter().copied()).is_empty()
        {
            Phase::Running
        } else {
            Phase::Degraded
        }
    }

    fn list_warnings(&self, survey: &Survey, probes: &[&Probe], now: Timestamp) -> Vec<String> {
        let members = self.members.iter();
        let mut warnings = Vec::from_iter(
            members.filter_map(|member| Some(format!("{}: {}", member.name, member.message.as_ref()?))),
        );
        let states = || probes.iter().filter_map(|probe| probe.state.as_ref());
        let is_recovered = states().any(|state| !state.position.epoch.is_first());
        for probe in survey.probes.iter().filter(|probe| probe.is_given) {
            let is_listed = self.members.iter().any(|member| member.is_at(probe));
            let problem = match (&probe.problem, &probe.state) {
                _ if is_foreign(survey, probe) => "belongs to another cluster".to_owned(),
                _ if is_listed => continue,
                // The address may be a typo or that of an excluded member, which must not be started. The cluster
                // does not keep the addresses of excluded members, so the advice must fit both.
                (Some(problem), _) if problem == REFUSED && is_recovered && survey.list.is_some() => {
                    "refuses connections, and no member advertises it; correct or remove the endpoint"
                        .to_owned()
                }
                (Some(problem), _) => problem.clone(),
                (None, Some(state)) if !is_running(state) => format!("is not serving: {}", state.summary()),
                (None, _) => continue,
            };
            warnings.push(format!("{} {problem}", probe.url));
        }
        for probe in probes {
            let repair = probe.state.as_ref().and_then(|state| state.repair.as_ref());
            let member = self.members.iter().find(|member| member.is_at(probe));
            if let Some((member, repair)) = member.zip(repair.filter(|repair| repair.repairs > 0)) {
                warnings.push(format!(
                    "{}: check its disk. Repairs since its start: {}, the last of: {}",
                    member.name, repair.repairs, repair.last_repaired
                ));
            }
        }
        let migrations = || probes.iter().filter_map(|probe| probe.migration.as_ref());
        if let Some(Err(error)) = migrations().min_by_key(|result| result.is_err()) {
            warnings
                .push(format!("A migration may be unfinished, because its state cannot be read: {error}"));
        }
        if probes.iter().any(|probe| probe.is_denied) {
            warnings.push(match &survey.login_error {
                Some(error) => format!("Names and alarms may be missing, because the login failed: {error}"),
                None => "Names and alarms may be missing. Pass --user or a client certificate.".to_owned(),
            });
        }
        if self.quota_percent().is_some_and(|percent| percent >= QUOTA_WARNING_PERCENT)
            && !self.has_alarm("NOSPACE")
        {
            warnings.push(
                "Writes stop at the quota. Compact, delete keys or raise --quota-backend-bytes.".to_owned(),
            );
        }
        let limits =
            not_aside(probes).filter_map(|probe| probe.state.as_ref()).flat_map(|state| state.limits.clone());
        let tightest = Usage::tightest(limits.filter(|usage| usage.limit != Limit::Quota));
        if let Some(usage) = tightest.filter(|usage| usage.percent().cast_signed() >= QUOTA_WARNING_PERCENT) {
            let (limit, percent, history) = (usage.limit, usage.percent(), usage.history_percent());
            let advice = match limit {
                Limit::Disk => "Check what fills its volume (docs/fix/full.md).",
                Limit::Quota | Limit::Memory => "Compact, delete keys or raise that limit.",
            };
            warnings.push(format!(
                "A member has filled {percent}% of its {limit}, {history}% with history. {advice}"
            ));
        }
        let named = self.name_probes(survey);
        warnings.extend(named.iter().filter_map(|(name, probe)| {
            Some(format!("{name}: {}", probe.state.as_ref()?.hidden_disk_limit.as_ref()?))
        }));
        warnings.extend(self.clock_drift(survey));
        warnings.extend(find_unequal(&named));
        warnings.extend(named.iter().filter_map(|(name, probe)| find_resized(name, probe)));
        let ratios = not_aside(probes).flat_map(|probe| probe.values("kvorum_tenant_used_ratio"));
        let fullest = ratios.map(|ratio| (ratio * 100.0).round() as i64).max();
        if let Some(percent) = fullest.filter(|percent| *percent >= QUOTA_WARNING_PERCENT) {
            warnings
                .push(format!("A tenant uses {percent}% of a limit. Find it with `kvorumctl tenant list`."));
        }
        if let Some(time) = self.certificate_expiry.filter(|time| time.duration_since(now) < EXPIRY_WARNING) {
            warnings.push(format!("A member's certificate or CA {}. Renew it.", screen::expiry(time, now)));
        }
        let compared = probes.iter().filter_map(|probe| probe.state.as_ref()?.compared.as_ref());
        let difference = compared.map(|compared| &compared.detail).find(|detail| !detail.is_empty());
        warnings.extend(difference.map(|detail| format!("The members' data differs: {detail}")));
        warnings
    }

    fn name_probes<'a>(&'a self, survey: &'a Survey) -> Vec<(&'a str, &'a Probe)> {
        let find = |member: &Member| survey.probes.iter().find(|probe| member.is_at(probe));
        self.members.iter().filter_map(|member| Some((&*member.name, find(member)?))).collect()
    }

    fn clock_drift(&self, survey: &Survey) -> Option<String> {
        let name_of = |id: &str| {
            let member = self.members.iter().find(|member| member.id == id);
            member.map_or_else(|| id.to_owned(), |member| member.name.clone())
        };
        find_drift(&self.name_probes(survey), name_of)
    }

    fn action_for_clocks(&self, survey: &Survey) -> Option<String> {
        self.clock_drift(survey).map(|_| "Synchronize the members' clocks, for example with NTP.".to_owned())
    }

    fn names(&self, matches: impl Fn(&Member) -> bool) -> String {
        Vec::from_iter(self.members.iter().filter(|member| matches(member)).map(|member| &*member.name))
            .join(", ")
    }

    /// A learner counts as ready, so an unfinished replacement would otherwise look like a complete cluster.
    fn action_for_learners(&self) -> Option<String> {
        let mut learners = self.members.iter().filter(|member| member.role == Role::Learner);
        learners.find_map(|learner| {
            let (name, id) = (&learner.name, &learner.id);
            match learner.state {
                State::InSync => Some(format!(
                    "{name} does not vote. To make it a voter, run `kvorumctl member promote {id}`."
                )),
                state if state.is_down() => {
                    Some(format!("Start the learner {name}, or run `kvorumctl member remove {id}`."))
                }
                _ => None,
            }
        })
    }

    /// New members dial only the registered URL.
    fn action_for_moved(&self, survey: &Survey) -> Option<String> {
        survey.probes.iter().find_map(|probe| {
            let urls = probe.state.as_ref()?.away_at.as_ref()?;
            let Member { name, id, .. } = self.members.iter().find(|member| probe.member_id().as_ref() == Some(&member.id))?;
            Some(format!("{name} is not at its registered peer URL. Run `kvorumctl member update {id} --peer-urls={urls}`, or finish its move."))
        })
    }

    fn action_for_two_voters(&self) -> Option<String> {
        let advice = "Two voters survive no failure. Add a third (docs/hosts/members.md).";
        let are_voters = self.members.iter().all(|member| member.role != Role::Learner);
        (self.members.len() == 2 && are_voters).then(|| advice.to_owned())
    }

    /// A new voter joins only if most of the other voters confirm that it has never run. Starting it cannot replace them.
    fn action_for_pending_votes(&self) -> Option<String> {
        let pending = Some(self.names(|member| member.vote_pending)).filter(|names| !names.is_empty())?;
        let has_vote = |member: &Member| member.role != Role::Learner && !member.vote_pending;
        let voters = || self.members.iter().filter(|member| has_vote(member));
        let up = voters().filter(|member| !member.state.is_down()).count();
        let missing = (voters().count() / 2 + 1).checked_sub(up).filter(|missing| *missing > 0 && up > 0)?;
        Some(format!(
            "{pending} has no vote yet, and cannot help to elect a leader. Start {missing} of: {}. If they are lost \
             for good, stop the others and run `kvorumctl recover plan` (docs/fix/quorum-on-hosts.md).",
            self.names(|member| has_vote(member) && member.state.is_down())
        ))
    }

    /// Returns whether the members that have raised an alarm have responded, and no member has a full limit.
    fn has_free_space(&self, survey: &Survey) -> bool {
        let is_alarmed =
            |member: &&Member| self.alarms.iter().flatten().any(|raised| raised.member == member.name);
        let own = survey.probes.iter().filter(|probe| !is_foreign(survey, probe));
        let mut limits = own.filter_map(|probe| probe.state.as_ref()).flat_map(|state| &state.limits);
        self.members.iter().filter(is_alarmed).all(|member| member.size_bytes.is_some())
            && self.quota_percent().is_some_and(|percent| percent < threshold::FULL.cast_signed())
            && limits.all(|usage| usage.used_bytes < threshold::part(usage.limit_bytes, threshold::FULL))
    }

    fn quota_percent(&self) -> Option<i64> {
        Some(self.size_bytes?.saturating_mul(100) / self.quota_bytes?)
    }

    fn choose_action(&self, survey: &Survey) -> Option<String> {
        let voters = || self.members.iter().filter(|member| member.role != Role::Learner);
        let down =
            Vec::from_iter(voters().filter(|member| member.state.is_down()).map(|member| &*member.name));
        let (quorum, up) = (voters().count() / 2 + 1, voters().count() - down.len());
        let down = down.join(", ");
        let [cut_off, full, damaged] = [State::NoLeader, State::SteppedAside, State::Repairing]
            .map(|state| self.names(|member| member.state == state));
        let reporting = |matches: fn(&MemberState) -> bool| {
            let probes = || survey.probes.iter().filter(|probe| probe.state.as_ref().is_some_and(matches));
            self.names(|member| probes().any(|probe| probe.member_id().as_ref() == Some(&member.id)))
        };
        let diverged = reporting(|state| state.reason_code == Some(ReasonCode::DataDiverged));
        let blocked = reporting(|state| state.blocked.is_some());
        let unwritable = reporting(|state| state.hidden_disk_limit.is_some());
        let starting =
            self.names(|member| survey.probes.iter().any(|probe| member.is_at(probe) && is_starting(probe)));
        let unfenced = of_earlier_epochs(survey.probes.iter().filter(|probe| !is_foreign(survey, probe)));
        let pending = self.action_for_pending_votes().filter(|_| self.leader.is_none());
        let moved = self.action_for_moved(survey);
        let corrupt = || self.alarms.iter().flatten().filter(|raised| raised.alarm == "CORRUPT");
        let command = |verb: &str, flags: &str| {
            format!("kvorumctl migrate {verb} --config-file=FILE {flags}").trim_end().to_owned()
        };
        let migration =
            unfinished_switch(survey).and_then(|status| crate::kvorum::migrate::next_step(status, command));
        let migration = migration.map(|step| format!("Continue the migration: {step}."));
        Some(match self.phase {
            Phase::Unreachable if survey.probes.iter().any(|probe| probe.is_denied) => {
                "Pass --user or a client certificate.".to_owned()
            }
            Phase::Unreachable => {
                "Check --endpoints and the TLS flags, and that the members are running.".to_owned()
            }
            _ if !unfenced.is_empty() => format!(
                "Stop {unfenced} for good. A recovery has excluded those members, and they may accept writes of their \
                 own (docs/fix/quorum-on-hosts.md#epochs-and-fencing)."
            ),
            _ if !diverged.is_empty() => format!(
                "Keep the data directory of {diverged}, and choose which writes to keep \
                 (docs/fix/quorum-on-hosts.md#ways-to-lose-a-disk)."
            ),
            _ if corrupt().any(|raised| raised.fence) => {
                "A switch to another cluster has locked this one. Do not disarm the fence, or both clusters accept \
                 writes. Point clients and backup jobs at the new cluster, or see docs/fix/switch.md."
                    .to_owned()
            }
            _ if corrupt().any(|raised| raised.member == UNKNOWN_MEMBER) => {
                "Pass --user or a client certificate, to see whether the CORRUPT alarm names a member or is the \
                 fence of a switch."
                    .to_owned()
            }
            _ if self.has_alarm("CORRUPT") => {
                "Replace the member that the CORRUPT alarm names (docs/fix/damaged-data.md).".to_owned()
            }
            _ if !unwritable.is_empty() && (self.has_alarm("NOSPACE") || !full.is_empty()) => format!(
                "Follow the warning above for {unwritable}. A disarm alone does not help (docs/fix/full.md)."
            ),
            _ if !full.is_empty() => {
                format!(
                    "Free space on the volume of {full}, which then returns (docs/fix/full.md)."
                )
            }
            _ if !blocked.is_empty() => format!("Follow the warning above for {blocked}."),
            _ if let Some(refusal) = refusal_of_old_peers(survey) => format!("Members are {refusal}."),
            _ if pending.is_some() => return pending,
            _ if !starting.is_empty() => {
                format!("Keep {starting} running. The warning above says what the start waits for.")
            }
            _ if self.leader.is_none() && up < quorum && up > 0 => format!(
                "A leader needs {quorum} voters. Start {} of: {down}. If they are lost for good, stop the others and \
                 run `kvorumctl recover plan` (docs/fix/quorum-on-hosts.md).",
                quorum - up
            ),
            _ if self.leader.is_none() && up > 0 => {
                "Enough voters are running to elect a leader. If this lasts, \
                 check the network and TLS between their peer URLs."
                    .to_owned()
            }
            _ if self.has_alarm("NOSPACE") && !find_unequal(&self.name_probes(survey)).is_empty() => {
                "Raise the lower limit that the warning names, then run `kvorumctl alarm disarm`.".to_owned()
            }
            _ if self.has_alarm("NOSPACE") && self.has_free_space(survey) => {
                "There is free space. To allow writes again, run `kvorumctl alarm disarm` (docs/fix/full.md)."
                    .to_owned()
            }
            _ if self.has_alarm("NOSPACE") => {
                "Free space, then run `kvorumctl alarm disarm` (docs/fix/full.md).".to_owned()
            }
            Phase::Unavailable if migration.is_some() => return migration,
            Phase::Unavailable if self.operation.is_some() => {
                "Finish the restore, or see `kvorumctl migrate status`.".to_owned()
            }
            Phase::Unavailable => "Fix the causes above, and read the members' logs.".to_owned(),
            _ if moved.is_some() && migration.is_none() => return moved,
            _ if !cut_off.is_empty() => {
                format!("The leader does not reach {cut_off}. Check the network and TLS to the peer URLs.")
            }
            _ if down.is_empty() && !damaged.is_empty() => {
                format!("Wait for the repair of {damaged}. If it stalls, see docs/fix/damaged-data.md.")
            }
            _ if down.is_empty() && !unwritable.is_empty() => format!("Follow the warning above for {unwritable}."),
            _ if down.is_empty() => {
                return migration
                    .or_else(|| self.action_for_learners())
                    .or_else(|| self.action_for_clocks(survey))
                    .or_else(|| self.action_for_two_voters());
            }
            _ => format!(
                "Start or replace {down}. Further failures that the cluster survives: {}.",
                up.saturating_sub(quorum)
            ),
        })
    }
}

const CERTIFICATE_EXPIRY: &str = "kvorum_tls_certificate_expiry_timestamp_seconds";

fn is_foreign(survey: &Survey, probe: &Probe) -> bool {
    probe.cluster_id().is_some_and(|id| Some(id) != survey.cluster_id)
}

/// Leaves out the members that have stepped aside. They may have stopped applying entries, so no cleanup would change their
/// figures, and their own warnings say what brings them back.
fn not_aside<'a>(probes: &'a [&'a Probe]) -> impl Iterator<Item = &'a Probe> {
    let is_aside = |state: &MemberState| {
        state.stepped_aside || state.verdict.is_some_and(|verdict| verdict.has(Cause::MemoryFull))
    };
    probes.iter().copied().filter(move |probe| !probe.state.as_ref().is_some_and(is_aside))
}

/// Lists the endpoints that still run in an epoch which another has left.
fn of_earlier_epochs<'a>(probes: impl Iterator<Item = &'a Probe>) -> String {
    let epoch = |probe: &Probe| {
        Some(probe.state.as_ref().filter(|state| is_running(state))?.position.epoch.counter())
    };
    let running = Vec::from_iter(probes.filter_map(|probe| Some((epoch(probe)?, &*probe.url))));
    let newest = running.iter().map(|(epoch, _)| *epoch).max();
    Vec::from_iter(running.iter().filter(|(epoch, _)| Some(*epoch) < newest).map(|(_, url)| *url)).join(", ")
}

fn is_running(state: &MemberState) -> bool {
    matches!(state.state, ServerState::Voter | ServerState::Learner)
}

/// Returns whether the process has yet to learn its ID, as during a conversion from etcd.
fn is_starting(probe: &Probe) -> bool {
    probe.member_id().is_none()
        && probe.state.as_ref().is_some_and(|state| state.state == ServerState::Starting)
}

/// Without a member list, falls back to the Raft configuration and to the peers that a member waits for.
fn list_members(survey: &Survey, probes: &[&Probe]) -> BTreeMap<String, Listed> {
    let mut members = BTreeMap::<String, Listed>::new();
    if let Some(list) = &survey.list {
        for member in list.iter().cloned() {
            let (name, is_learner) = (member.name, member.is_learner);
            let listed =
                Listed { name, is_learner, client_urls: member.client_ur_ls, peer_urls: member.peer_ur_ls };
            members.insert(MemberId(member.id).to_string(), listed);
        }
        return members;
    }
    let states = || probes.iter().filter_map(|probe| probe.state.as_ref());
    if let Some(config) = states().map(|state| &state.position.config).max_by_key(|config| config.index) {
        members.extend(config.voters.iter().map(|id| (id.clone(), Listed::default())));
        members.extend(
            config.learners.iter().map(|id| (id.clone(), Listed { is_learner: true, ..Listed::default() })),
        );
    }
    for peer in states().flat_map(|state| &state.waiting_for) {
        if let Some(member) = members.get_mut(&peer.member) {
            (member.name, member.peer_urls) = (peer.name.clone(), peer.peer_urls.clone());
        }
    }
    members
}

fn judge(
    survey: &Survey,
    probes: &[&Probe],
    id: &String,
    listed: &Listed,
    leader: Option<&String>,
) -> Member {
    let find = |id: &String| probes.iter().find(|probe| probe.member_id().as_ref() == Some(id));
    let probe = find(id);
    // A follower that is asked after the leader may be ahead of the leader's response.
    let newest = || probes.iter().filter_map(|probe| applied(probe)).max();
    let target = leader.and_then(|leader| applied(find(leader)?)).or_else(newest).unwrap_or_default();
    let lag = probe.and_then(|probe| applied(probe)).map(|index| target.saturating_sub(index));
    let (state, message) = match probe {
        Some(probe) => judge_response(probe, lag),
        None => judge_silence(survey, probes, id, listed),
    };
    let vote_pending = is_vote_pending(survey, probes, id, listed);
    // A connection from the leader does not mean that the member has its data.
    let state = if vote_pending && state == State::SeenByPeers { State::NotStarted } else { state };
    Member {
        vote_pending,
        name: if listed.name.is_empty() { id.clone() } else { listed.name.clone() },
        id: id.clone(),
        role: match listed.is_learner {
            _ if leader == Some(id) => Role::Leader,
            true => Role::Learner,
            false => Role::Voter,
        },
        state,
        message,
        lag,
        size_bytes: probe.and_then(|probe| size(probe)),
        endpoint: probe.map(|probe| &probe.url).or(listed.client_urls.first()).cloned(),
    }
}

/// A member publishes its name once it has caught up. In etcd, it votes before that.
fn is_vote_pending(survey: &Survey, probes: &[&Probe], id: &String, listed: &Listed) -> bool {
    let states = || probes.iter().filter_map(|probe| probe.state.as_ref());
    let own = probes.iter().find(|probe| probe.member_id().as_ref() == Some(id));
    let is_name_known =
        survey.list.is_some() || states().flat_map(|state| &state.waiting_for).any(|peer| peer.member == *id);
    let has_no_data = match own {
        Some(probe) => probe.state.as_ref().is_some_and(|state| state.position.stage == "joining"),
        None => states().next().is_some() && is_name_known && listed.name.is_empty(),
    };
    has_no_data && !listed.is_learner
}

fn judge_response(probe: &Probe, lag: Option<u64>) -> (State, Option<String>) {
    let state = probe.state.as_ref();
    // A standby refuses reads by design.
    let read = probe.read.as_ref().filter(|_| state.and_then(import).is_none());
    let has_leader = Some(probe.leader_id().is_some());
    let verdict =
        Observation { state, metrics: None, has_leader, has_read: read.map(Result::is_ok) }.classify();
    let is_behind = lag > Some(IN_SYNC_LAG_MAX);
    let message = match (State::of(verdict), verdict.causes().next()) {
        (State::InSync, _) | (_, Some(Cause::ReadFailed)) if is_behind => return (State::CatchingUp, None),
        (State::NoLeader, _) => state.and_then(|state| state.blocked.clone()),
        (State::InSync | State::CatchingUp, _) | (_, None) => None,
        (_, Some(cause)) => Some(explain(probe, cause).unwrap_or_else(|| cause.to_string())),
    };
    (State::of(verdict), message)
}

/// Returns the details that the member has reported for a cause.
fn explain(probe: &Probe, cause: Cause) -> Option<String> {
    match (cause, &probe.state) {
        (Cause::ReadFailed, _) => Some(format!("a read failed: {}", probe.read.clone()?.err()?)),
        (Cause::VolumeFull, _) | (_, None) => None,
        (_, Some(state)) if !is_running(state) => Some(state.summary()),
        (Cause::Repairing, Some(MemberState { repair: Some(repair), .. })) => Some(format!(
            "is repairing, without progress for {} s: {}",
            repair.stalled_seconds, repair.damage
        )),
        (_, Some(state)) => state.blocked.clone(),
    }
}

/// Judges a member that this client did not reach by what its peers report.
fn judge_silence(
    survey: &Survey,
    probes: &[&Probe],
    id: &String,
    listed: &Listed,
) -> (State, Option<String>) {
    let states = || probes.iter().filter_map(|probe| probe.state.as_ref());
    let probe = survey.probes.iter().find(|probe| listed.client_urls.iter().any(|url| probe.is_at(url)));
    // A process that has not opened its data directory does not know its ID.
    if let Some(probe) = probe.filter(|probe| probe.member_id().is_none())
        && let Some(state) = probe.state.as_ref().filter(|state| !is_running(state))
    {
        return (State::Unhealthy, Some(format!("{} is not serving: {}", probe.url, state.summary())));
    }
    let problem = probe.map(|probe| {
        format!("{} {}", probe.url, probe.problem.as_deref().unwrap_or("leads to another member"))
    });
    if let Some(peer) = states().flat_map(|state| &state.waiting_for).find(|peer| peer.member == *id) {
        return (State::Unreachable, problem.or_else(|| Some(peer.because.clone())));
    }
    if states().flat_map(|state| &state.links).any(|link| link.member == *id && link.up) {
        return (State::SeenByPeers, problem);
    }
    match survey.list.is_some() && listed.name.is_empty() {
        true => (
            State::NotStarted,
            Some(format!("was added with {} but never started", listed.peer_urls.join(","))),
        ),
        false => (State::Unreachable, problem),
    }
}

fn term(probe: &Probe) -> Option<u64> {
    probe
        .status
        .as_ref()
        .map(|status| status.raft_term)
        .or(probe.state.as_ref().map(|state| state.position.term))
}

fn applied(probe: &Probe) -> Option<u64> {
    let from_state =
        probe.state.as_ref().filter(|state| is_running(state)).map(|state| state.position.applied);
    probe.status.as_ref().map(|status| status.raft_applied_index).or(from_state)
}

/// Returns the size that counts against the quota. For etcd, that includes free pages.
fn size(probe: &Probe) -> Option<i64> {
    match (&probe.status, &probe.state) {
        (Some(status), None) => Some(status.db_size),
        (Some(status), Some(_)) => Some(status.db_size_in_use),
        (None, _) => applied(probe).and(probe.gauges("etcd_mvcc_db_total_size_in_use_in_bytes").next()),
    }
}

fn quota(probe: &Probe) -> Option<i64> {
    let reported = probe.status.iter().map(|status| status.db_size_quota);
    reported.chain(probe.gauges("etcd_server_quota_backend_bytes")).find(|quota| *quota > 0)
}

fn version(probe: &Probe) -> Option<String> {
    let own = probe.state.as_ref().map(|state| format!("Kvorum {}", state.version));
    own.or_else(|| Some(format!("etcd {}", probe.status.as_ref()?.version)))
}

/// The refused members look as if the network had cut them off.
fn refusal_of_old_peers(survey: &Survey) -> Option<&str> {
    let mut reasons = survey.probes.iter().filter_map(|probe| Some(probe.state.as_ref()?.reason.as_str()));
    reasons.find(|reason| reason.starts_with(PeerTooOld::ADVICE))
}

/// A standby that only follows its primary is in its final state.
fn unfinished_switch(survey: &Survey) -> Option<&MigrationStatus> {
    let mut own = survey.probes.iter().filter(|probe| !is_foreign(survey, probe));
    let status = own.find_map(|probe| probe.migration.as_ref()?.as_ref().ok())?;
    let step = NextStep::of(status.phase, Some(status.switch.as_ref()?));
    (!matches!(step, NextStep::Done | NextStep::Standby)).then_some(status)
}

fn import(state: &MemberState) -> Option<String> {
    let standby = state.standby.as_ref().filter(|standby| standby.phase != StandbyPhase::Promoted)?;
    let phase = format!("{:?}", standby.phase).to_lowercase();
    Some(format!("Standby for a restore or migration: {phase}, at revision {}", standby.revision))
}

/// Reads the alarms from the newest status, because listing them needs a quorum.
fn alarms(
    probes: &[&Probe],
    listed: &BTreeMap<String, Listed>,
    name_of: impl Fn(&String) -> String,
) -> Option<BTreeSet<Alarm>> {
    let statuses = probes.iter().filter_map(|probe| probe.status.as_ref());
    let parse = |error: &String| {
        let field = |name| error.split_whitespace().find_map(|word| word.strip_prefix(name));
        let id = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or_default();
        let id = MemberId(id).to_string();
        let fence = parse_fence(error).is_some() && !listed.contains_key(&id);
        Some(Alarm { alarm: field("alarm:")?.to_owned(), member: name_of(&id), fence })
    };
    if let Some(status) = statuses.max_by_key(|status| status.raft_applied_index) {
        return Some(status.errors.iter().filter_map(parse).collect());
    }
    let alarm = probes.iter().find_map(|probe| probe.health_alarm.clone())?;
    Some(BTreeSet::from([Alarm { alarm, member: UNKNOWN_MEMBER.to_owned(), fence: false }]))
}
