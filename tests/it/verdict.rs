//! Crosses every cause of a verdict with every reader. A new cause without a row does not compile.

use kvorum_client::{MemberState, Observation};
use kvorum_core::verdict::{Cause, Verdict};
use kvorum_ctl::StatusState;
use kvorum_daemon::rpc::{readiness_failure, serving_status};
use kvorum_planner::observed::{self, Member, Probe, RunningStatus};
use kvorum_plugin::StatusProbe;
use kvorum_telemetry::metrics::Metrics;
use serde_json::{Value, json};

/// The columns are leadership, admission, connections, readiness, gRPC health, the operator, kvorumctl and the plugin.
#[rustfmt::skip]
fn expected(cause: Cause) -> &'static str {
    use Cause::*;
    match cause {
        DataTooNew | DataCopied | DataDiverged | DataLost | DataCorrupt | Refused | Held | Removed | Starting
                           => "yields admits  keeps fails  NotServing unhealthy Unhealthy    Impaired",
        Stopping | ForwardingBlocked | ReadFailed | Unknown
                           => "leads  admits  keeps fails  NotServing unhealthy Unhealthy    Impaired",
        NotAdmitted        => "yields admits  keeps waits  Serving    unhealthy Unhealthy    Impaired",
        VolumeFull         => "yields admits  keeps fails  NotServing unhealthy SteppedAside Impaired",
        MemoryFull         => "yields admits  keeps fails  NotServing unhealthy Unhealthy    Impaired",
        Repairing          => "yields admits  keeps passes Serving    healthy   Repairing    Serving",
        FetchingFiles      => "yields admits  keeps passes Serving    healthy   CatchingUp   Serving",
        WalStalled         => "yields refuses holds fails  NotServing replaces  Unhealthy    Impaired",
        ApplyStalled       => "yields refuses holds fails  NotServing replaces  Unhealthy    Impaired",
        ReplicationStalled => "yields refuses holds fails  NotServing unhealthy CatchingUp   Impaired",
        NoLeader           => "leads  admits  keeps waits  Serving    unhealthy NoLeader     NoLeader",
        CatchingUp         => "leads  admits  keeps waits  Serving    unhealthy CatchingUp   Impaired",
        Stuck              => "yields admits  keeps passes Serving    healthy   InSync       Serving",
        Drained            => "leads  admits  holds passes Serving    healthy   InSync       Serving",
    }
}

fn classify(state: Value) -> Verdict {
    let state: MemberState = serde_json::from_value(state).unwrap();
    Observation { state: Some(&state), ..Observation::default() }.classify()
}

/// Returns the operator's record of a running member.
fn member_with(verdict: Verdict) -> Member {
    let value = observed::MemberState { verdict, is_running: true, ..Default::default() };
    Member { state: Probe::Ok { value, at: jiff::Timestamp::now() }, ..Member::default() }
}

/// The tools get the verdict as they do from a member: through `/kvorum/state` or `/metrics`.
fn read(verdict: Verdict) -> String {
    let metrics = Metrics::new(false);
    metrics.set_verdict(verdict);
    let reported = classify(json!(MemberState { verdict: Some(verdict), ..MemberState::default() }));
    let leadership = if verdict.may_lead() { "leads" } else { "yields" };
    let admission = kvorum_raft::Error::check_progress(verdict).map_or("refuses", |()| "admits");
    let connections = if verdict.sends_clients_away() { "holds" } else { "keeps" };
    let readiness =
        readiness_failure(verdict).map_or(if verdict.may_serve() { "passes" } else { "waits" }, |_| "fails");
    let health = if RunningStatus::is_healthy(reported, false, false) { "healthy" } else { "unhealthy" };
    let operator = member_with(reported).hung_disk().map_or(health, |_| "replaces");
    let grpc = serving_status(verdict);
    let ctl = StatusState::of(reported);
    let plugin = StatusProbe::of(Some(&metrics.render()), &Ok(None));
    format!("{leadership} {admission} {connections} {readiness} {grpc:?} {operator} {ctl:?} {plugin:?}")
}

#[test]
fn every_reader_knows_every_cause() {
    assert_eq!(read(Verdict::default()), "leads admits keeps passes Serving healthy InSync Serving");
    for cause in Cause::ALL {
        assert_eq!(
            read((*cause).into()),
            Vec::from_iter(expected(*cause).split_whitespace()).join(" "),
            "{cause:?}"
        );
    }
}

#[test]
fn a_stall_that_ends_by_itself_replaces_no_member() {
    for cause in [Cause::VolumeFull, Cause::MemoryFull, Cause::Repairing, Cause::FetchingFiles] {
        assert_eq!(member_with(Verdict::from(Cause::ApplyStalled).with(cause, true)).hung_disk(), None);
    }
}

#[test]
fn other_releases_get_a_verdict_too() {
    let later = |may_serve: bool| json!({ "verdict": { "mayServe": may_serve, "mayLead": true, "causes": ["Later"] } });
    for (state, cause) in [
        (json!({ "state": "voter" }), None),
        (json!({ "state": "safe" }), Some(Cause::Unknown)),
        (json!({ "state": "safe", "reasonCode": "DataCopied" }), Some(Cause::DataCopied)),
        (json!({ "state": "starting", "needsRelease": "0.2" }), Some(Cause::DataTooNew)),
        (later(true), None),
        (later(false), Some(Cause::Unknown)),
    ] {
        assert_eq!(classify(state.clone()), cause.map(Verdict::from).unwrap_or_default(), "{state}");
    }
    let probe = |metrics| StatusProbe::of(Some(metrics), &Ok(None));
    assert_eq!(probe("etcd_server_has_leader 1"), StatusProbe::Serving);
    assert_eq!(probe("etcd_server_has_leader 0"), StatusProbe::NoLeader);
}

#[test]
fn a_failed_read_outweighs_a_healthy_report() {
    let state = MemberState { verdict: Some(Verdict::default()), ..MemberState::default() };
    let may_serve = |has_read| {
        Observation { state: Some(&state), has_read, ..Observation::default() }.classify().may_serve()
    };
    assert_eq!([Some(true), None, Some(false)].map(may_serve), [true, true, false]);
}
