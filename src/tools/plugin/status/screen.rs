//! Fills the status screen of `kvorum_ctl::screen` from a [`Summary`].

use console::{Style, style};
use jiff::Timestamp;
use kvorum_api::{CapacityLimit, CapacityStatus, CapacityTrend, DefaultTls, SwitchMode};
use kvorum_api::{MemberHealth, MemberRole, MemberState, Phase, RecoverableWindow};
use kvorum_ctl::screen::{NO_ACTION, Screen, expiry, storage};

use super::probe::Probe;
use super::summary::{Backups, Drill, Member, Summary};
use crate::output::{self, bytes, relative};
use crate::restore::describe_point;

const GAPS_SHOWN: usize = 2;

pub(crate) fn render(summary: &Summary, now: Timestamp, width: usize) -> String {
    let window = summary.backups.as_ref().and_then(|backups| backups.recoverable_window.as_ref());
    let auth = match summary.auth_enabled {
        Some(true) => "on",
        Some(false) => "pending",
        None => "not managed by the operator",
    };
    let turned_off = |name: &str| {
        let found = summary.disabled_protections.iter().find(|found| found.name == name)?;
        Some(match found.restored {
            true => "on, as in the restored backup".to_owned(),
            false => format!("TURNED OFF {}", relative(found.time.0.min(now), now)),
        })
    };
    let facts = [
        ("Endpoint", summary.endpoints.first().cloned()),
        ("Secret", summary.binding.clone()),
        ("Storage", summary.size_bytes.map(|size| storage(size, summary.quota_bytes))),
        ("Capacity", summary.capacity.as_ref().map(|found| capacity(found, now))),
        ("TLS", turned_off("tls").or_else(|| Some(certificates(summary, now)))),
        ("Auth", turned_off("auth").or_else(|| Some(auth.to_owned()))),
        ("Network", turned_off("networkPolicy").map(|text| format!("policy {text}"))),
        ("Migration", migration(summary)),
        ("Restored", summary.restore.as_ref().map(describe_point)),
        ("Backup", summary.backups.as_ref().map(|found| backups(found, now))),
        ("Archive", window.map(|window| format!("{:.0} to {:.0}", window.first_time.0, window.last_time.0))),
        ("Gaps", window.and_then(gaps)),
        ("Drill", summary.backups.as_ref().and_then(|found| drills(&found.drills, now))),
    ];
    let runbook = summary.runbook.as_ref().map(|page| format!(" (see {page})")).unwrap_or_default();
    let action = summary.action.as_ref().map(|action| format!("{action}{runbook}"));
    let screen = Screen {
        title: title(summary),
        facts: &facts,
        columns: ["MEMBER", "ROLE", "STATE", "LAG", "SIZE", "ZONE", "NODE"],
        members: summary.members.iter().map(|member| row(member, summary.leader.is_some(), now)).collect(),
        operation: summary.operation.as_deref(),
        warnings: &summary.warnings,
        action: action.as_deref(),
    };
    screen.render(width)
}

/// Drops the last warnings until the text fits `height`. They follow the members but precede the action.
pub(super) fn render_within(mut summary: Summary, now: Timestamp, width: usize, height: usize) -> String {
    let mut text = render(&summary, now, width);
    while text.lines().count() >= height && summary.warnings.pop().is_some() {
        text = render(&summary, now, width).replace(NO_ACTION, "")
            + "\nRun without --watch to see all warnings.";
    }
    // Scrolling would hide the title.
    let lines: Vec<_> = text.lines().collect();
    match lines.len().checked_sub(height.saturating_sub(1).max(1)) {
        Some(excess @ 1..) => [&lines[..1], &lines[1 + excess..]].concat().join("\n"),
        _ => text,
    }
}

fn title(summary: &Summary) -> String {
    let phase = summary.phase.unwrap_or(Phase::Pending);
    let color = match phase {
        Phase::Running => Style::new().green(),
        Phase::Degraded | Phase::Unavailable | Phase::Refused | Phase::Halted => Style::new().red(),
        _ => Style::new().yellow(),
    };
    let name = style(format!("{}/{}", summary.namespace, summary.name)).bold();
    if summary.unverified {
        let unknown = style("Unknown").yellow().bold();
        return format!("{name}: {unknown}, cannot reach the members from here (last reported: {phase:?})");
    }
    let mut parts = vec![format!("{name}: {:?}", color.bold().apply_to(phase))];
    parts.extend(summary.ready_members.iter().map(|ready| format!("{ready} members ready")));
    parts.extend(summary.leader.is_none().then(|| "no leader".to_owned()));
    let unreached = summary.members.iter().filter(|member| member.probe == Probe::Unreachable).count();
    parts.extend((unreached > 0).then(|| format!("{unreached} not reached from here")));
    parts.extend(
        summary.kvorum_version.iter().map(|version| format!("Kvorum {}", output::printable(version))),
    );
    parts.join(", ")
}

fn capacity(capacity: &CapacityStatus, now: Timestamp) -> String {
    let CapacityStatus { used_percent, history_percent, .. } = capacity;
    let limit = match capacity.limit {
        CapacityLimit::Quota => "quota",
        CapacityLimit::Disk => "disk",
        CapacityLimit::Memory => "index memory",
    };
    let trend = match (&capacity.full_time, capacity.trend) {
        (Some(time), _) if time.0 > now => format!("full {} at this rate", relative(time.0, now)),
        (_, CapacityTrend::Growing) => "full or nearly full".to_owned(),
        (_, CapacityTrend::Steady) => "steady".to_owned(),
        (_, CapacityTrend::Unknown) => "rate not known yet".to_owned(),
    };
    let live = used_percent - history_percent;
    format!("{used_percent}% of the {limit} ({history_percent}% history, {live}% live keys), {trend}")
}

fn certificates(summary: &Summary, now: Timestamp) -> String {
    let first = summary.certificates.iter().min_by_key(|certificate| certificate.not_after.0);
    let ca = summary.certificates.iter().map(|certificate| certificate.ca_not_after.0).min();
    match first.zip(ca) {
        Some((first, ca)) => {
            let scope = if summary.default_tls == Some(DefaultTls::Peers) { "between members; " } else { "" };
            let (leaf, ca) = (expiry(first.not_after.0, now), expiry(ca, now));
            format!("{scope}{} certificate {leaf}, CA {ca}", first.name)
        }
        None if summary.tls_enabled => "no valid certificate".to_owned(),
        None if summary.is_tls_undecided => "not decided yet".to_owned(),
        None => "off".to_owned(),
    }
}

fn backups(backups: &Backups, now: Timestamp) -> String {
    let last = backups.last_time.as_ref().zip(backups.last_name.as_ref());
    let last = last.map_or("never".to_owned(), |(time, name)| format!("{} ({name})", relative(time.0, now)));
    match &backups.next_time {
        Some(next) => format!("{last}, next {}", relative(next.0, now)),
        None => format!("{last}, none scheduled"),
    }
}

fn drills(drills: &[Drill], now: Timestamp) -> Option<String> {
    let describe = |Drill { schedule, status }: &Drill| {
        let last = match (&status.last_failure, &status.last_success) {
            (Some(failure), _) => format!("FAILED {} ({})", relative(failure.time.0, now), failure.reason),
            (None, Some(success)) => format!(
                "passed {} (revision {}, restored in {:.1}s)",
                relative(success.completion_time.0, now),
                success.revision,
                success.restore_milliseconds as f64 / 1000.0
            ),
            (None, None) => "never".to_owned(),
        };
        let next = match &status.next_time {
            _ if status.attempt.as_ref().is_some_and(|attempt| !attempt.finished) => {
                "one is running".to_owned()
            }
            Some(next) => format!("next {}", relative(next.0, now)),
            None => "none scheduled".to_owned(),
        };
        let name = if drills.len() > 1 { format!("{schedule}: ") } else { String::new() };
        format!("{name}{last}, {next}")
    };
    (!drills.is_empty()).then(|| drills.iter().map(describe).collect::<Vec<_>>().join("; "))
}

/// Lists the newest periods that cannot be restored by time.
fn gaps(window: &RecoverableWindow) -> Option<String> {
    if window.gaps.is_empty() {
        return None;
    }
    let newest = window.gaps.iter().rev().take(GAPS_SHOWN).map(|gap| {
        let (start, end) = (gap.start_time.0, gap.end_time.0);
        format!("{start:.0} to {end:.0} (revisions {} to {})", gap.start_revision, gap.end_revision)
    });
    let older = (window.gaps.len() > GAPS_SHOWN).then(|| "and older ones (see -o yaml)".to_owned());
    Some(newest.chain(older).collect::<Vec<_>>().join(", "))
}

fn row(
    Member { status, probe, zone, lag, size_bytes }: &Member,
    has_leader: bool,
    now: Timestamp,
) -> [String; 7] {
    let role = match status.role {
        MemberRole::Voter if *probe != Probe::Serving && !status.vote_pending => style("voter"),
        _ if status.leader => style("leader").bold(),
        MemberRole::Voter if status.vote_pending => style("no vote yet").yellow(),
        MemberRole::Voter => style(if has_leader { "follower" } else { "voter" }),
        MemberRole::Learner => style("learner"),
        MemberRole::Unlisted => style("-"),
    };
    let state = match (status.state, status.health) {
        (MemberState::Stopping, _) => style("stopping").yellow(),
        (MemberState::Stopped, _) => style("stopped").red(),
        _ if status.stepped_aside => style("stepped aside").red(),
        _ if status.damage.is_some() => style("repairing").yellow(),
        // The Pod exists. Its node may be down, or it may be held for a recovery.
        (MemberState::Starting, _) if status.unhealthy_since.is_some() => style("not serving").red(),
        (MemberState::Starting, _) => style("starting").yellow(),
        (_, MemberHealth::Unknown) => style("unreachable").red(),
        (_, MemberHealth::Unhealthy) => style("unhealthy").red(),
        _ if *probe == Probe::Impaired => style("not serving").red(),
        _ if *probe == Probe::Down => style("down").red(),
        _ if *probe == Probe::NoLeader => style("no leader").red(),
        _ if *probe == Probe::Unreachable => style("not reached").yellow(),
        (MemberState::CatchingUp, _) => style("catching up").yellow(),
        (MemberState::InStep, _) => style("in sync").green(),
    };
    let since = status.unhealthy_since.as_ref().map(|time| relative(time.0.min(now), now));
    [
        status.name.clone(),
        role.to_string(),
        since.map_or(state.to_string(), |since| format!("{state} ({})", since.trim_end_matches(" ago"))),
        lag.map(|lag| lag.to_string()).unwrap_or_default(),
        size_bytes.map(bytes).unwrap_or_default(),
        zone.clone().unwrap_or_default(),
        status.node.clone().unwrap_or_default(),
    ]
}

fn migration(summary: &Summary) -> Option<String> {
    let switch = summary.switch.clone().unwrap_or_default();
    let text = match (switch.mode, switch.seconds_without_direct_writes, switch.mirror_lag_revisions) {
        (SwitchMode::Idle, ..) => format!("read-only, {} revisions behind etcd", summary.migration_lag?),
        (SwitchMode::Forwarding, Some(quiet), _) => {
            format!("forwarding; no direct write to etcd for {quiet}s")
        }
        (SwitchMode::Forwarding, None, _) => {
            "forwarding; clients may still write to etcd directly".to_owned()
        }
        (SwitchMode::Locked, ..) => "promoted; etcd is locked and falls behind".to_owned(),
        (SwitchMode::Mirroring, _, Some(lag)) => format!("promoted; etcd is {lag} revisions behind"),
        (SwitchMode::Mirroring, _, None) => {
            "promoted; the follower cannot confirm that etcd is current".to_owned()
        }
        _ if switch.abandoned => "refuses clients, because etcd is the primary again".to_owned(),
        (SwitchMode::Finished, ..) if switch.fence.is_some() && !switch.source_locked => {
            "finished, but the source is not locked; run `migrate finish` once it responds".to_owned()
        }
        (SwitchMode::Finished, ..) => format!("no way back: {}", switch.message?),
        (mode, ..) => format!("{mode:?}").to_lowercase(),
    };
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::super::summary::Sample;
    use super::*;
    use crate::fixture;

    fn screen(summary: &Summary) -> String {
        console::strip_ansi_codes(&render(summary, fixture::NOW.parse().unwrap(), 80)).into_owned()
    }

    #[test]
    fn long_warnings_do_not_scroll_the_screen() {
        let summary =
            Summary { warnings: vec!["word ".repeat(400); 2], ..Summary::new(&fixture::cluster(), &[]) };
        let text = render_within(summary, fixture::NOW.parse().unwrap(), 80, 24);
        assert!(
            text.lines().count() < 24 && text.ends_with("all warnings.") && !text.contains(NO_ACTION),
            "{text}"
        );
    }

    #[test]
    fn a_low_terminal_keeps_the_title_and_the_action() {
        let text =
            render_within(Summary::new(&fixture::cluster(), &[]), fixture::NOW.parse().unwrap(), 80, 5);
        assert!(
            text.lines().count() == 4 && text.starts_with("prod/db") && text.ends_with(NO_ACTION),
            "{text}"
        );
    }

    #[test]
    fn only_a_cluster_with_tls_can_lack_a_certificate() {
        for (spec, expected) in
            [("{}", "TLS        off\n"), ("{tls: {}}", "TLS        no valid certificate\n")]
        {
            let mut cluster = fixture::cluster();
            cluster.spec = serde_yaml::from_str(spec).unwrap();
            cluster.status.as_mut().unwrap().tls = None;
            let text = screen(&Summary::new(&cluster, &[]));
            assert!(text.contains(expected), "{text}");
        }
        let unseen = kvorum_api::KvorumCluster::new("db", Default::default());
        assert!(screen(&Summary::new(&unseen, &[])).contains("TLS        not decided yet\n"));
    }

    #[test]
    fn a_default_cluster_shows_its_tls_and_the_secret_for_applications() {
        let mut cluster = fixture::cluster();
        cluster.spec.tls = None;
        let status = cluster.status.as_mut().unwrap();
        status.default_tls = Some(DefaultTls::Peers);
        status.binding = Some(kvorum_api::ServiceBinding { name: "orders".into() });
        let text = screen(&Summary::new(&cluster, &[]));
        assert!(text.contains("TLS        between members; "), "{text}");
        assert!(text.contains("Secret     orders\n"), "{text}");
    }

    #[test]
    fn a_protection_that_was_turned_off_stands_out() {
        let mut cluster = fixture::cluster();
        cluster.status.as_mut().unwrap().disabled_protections =
            serde_yaml::from_str("[{name: auth, time: '2026-03-01T11:59:26Z'}]").unwrap();
        let summary = Summary::new(&cluster, &[]);
        let text = screen(&summary);
        assert!(text.contains("Auth       TURNED OFF 34s ago\n") && summary.warnings.is_empty(), "{text}");
    }

    #[test]
    fn a_silent_member_is_not_called_starting() {
        let mut cluster = fixture::cluster();
        let member = &mut cluster.status.as_mut().unwrap().members[0];
        (member.state, member.health) = (MemberState::Starting, MemberHealth::Unknown);
        member.unhealthy_since = serde_json::from_value("2026-03-01T11:59:26Z".into()).unwrap();
        let text = render(&Summary::new(&cluster, &[Sample::default()]), fixture::NOW.parse().unwrap(), 80);
        assert!(text.contains("not serving (34s)"), "{text}");
    }

    #[test]
    fn volume_faults_and_a_pending_vote_are_shown() {
        let mut cluster = fixture::cluster();
        let members = &mut cluster.status.as_mut().unwrap().members;
        members[0].damage = Some("segment 7".into());
        (members[1].stepped_aside, members[2].vote_pending) = (true, true);
        let text = screen(&Summary::new(&cluster, &[(); 3].map(|()| Sample::default())));
        for (name, expected) in [("db-0", "repairing"), ("db-1", "stepped aside"), ("db-2", "no vote yet")] {
            assert!(text.lines().any(|line| line.starts_with(name) && line.contains(expected)), "{text}");
        }
    }

    #[test]
    fn the_leader_has_no_lag() {
        let samples = [(1000, 1), (1020, 0), (993, 0)].map(|(applied, is_leader)| Sample {
            metrics: format!(
                "etcd_server_proposals_applied_total {applied}\netcd_server_is_leader {is_leader}\n"
            ),
            ..Sample::default()
        });
        let summary = Summary::new(&fixture::cluster(), &samples);
        assert_eq!(Vec::from_iter(summary.members.iter().map(|member| member.lag)), [0, 0, 7].map(Some));
    }

    #[test]
    fn lag_is_relative_to_the_newest_member_and_empty_columns_are_hidden() {
        let samples = ["1e3", "993", "0"].map(|applied| Sample {
            metrics: format!("etcd_server_proposals_applied_total {applied}\n"),
            probe: crate::status::probe::Probe::Serving,
            ..Sample::default()
        });
        let mut summary = Summary::new(&fixture::cluster(), &samples);
        summary.add_backups(&[], &[]);
        let expected = "\
prod/db: Running, 3/3 members ready

Endpoint   https://db-client.prod.svc:2379
Storage    [#####...............] 512.00 MiB of 2.00 GiB quota (25%)
TLS        peer certificate expires in 61d, CA expires in 365d
Auth       not managed by the operator
Backup     never, none scheduled

MEMBER  ROLE      STATE    LAG  NODE
db-0    leader    in sync  0    a
db-1    follower  in sync  7    b
db-2    follower  in sync  -    c

No action needed.";
        assert_eq!(screen(&summary), expected);
    }

    #[test]
    fn gaps_are_listed_and_never_assumed_absent() {
        let describe = |more: &str| {
            let time = fixture::NOW;
            let window = format!(
                "{{firstRevision: 1, firstTime: '{time}', lastRevision: 9, lastTime: '{time}', {more}}}"
            );
            gaps(&serde_yaml::from_str(&window).unwrap())
        };
        assert_eq!(describe("history: a"), None);
        let gap = "{startTime: '2026-03-01T09:00:00Z', endTime: '2026-03-01T09:00:40Z', startRevision: 3, endRevision: 7}";
        assert_eq!(
            describe(&format!("history: a, gaps: [{gap}]")).unwrap(),
            "2026-03-01T09:00:00Z to 2026-03-01T09:00:40Z (revisions 3 to 7)"
        );
    }

    #[test]
    fn quorum_loss_and_a_stale_status_need_attention() {
        let mut cluster = fixture::without_quorum();
        cluster.metadata.generation = Some(2);
        let text = screen(&Summary::new(&cluster, &[]));
        assert!(text.contains("no leader") && text.contains("has not seen the latest spec"), "{text}");
        assert!(
            text.ends_with(
                "Action     Review the recovery plan:\n             kubectl kvorum recover db -n prod"
            ),
            "{text}"
        );
    }
}
