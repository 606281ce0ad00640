use std::time::Duration;

use bytes::Bytes;
use kvorum_core::transfer::switch::SwitchMode;
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb::{AuthStatusResponse, ResponseHeader};
use kvorum_proto::kvorumpb::{ScanResponse, SwitchStatus};
use kvorum_proto::mvccpb::event::EventType::{self, Delete, Put};
use kvorum_proto::mvccpb::{Event, KeyValue};
use kvorum_snapshot::{AuthImage, StoredRecord, Summary};
use prost::Message;
use tokio::time::Instant;

use crate::follow::{Intent, plan_start};
use crate::keys::LiveKeys;
use crate::lag::Lag;
use crate::pacing::Pacing;
use crate::rules::{Cutover, Key, Refusal};
use crate::*;
use kvorum_transfer::feed::Change;

fn key(name: &'static str) -> Key {
    Key(name.into())
}

fn kv(key: &'static str, lease: i64) -> KeyValue {
    KeyValue { key: key.into(), value: "v".into(), lease, ..Default::default() }
}

/// Lease 1 has two keys, lease 2 has one, and lease 3 has none.
fn live() -> Vec<KeyValue> {
    vec![kv("a", 1), kv("b", 1), kv("c", 2), kv("d", 0)]
}

/// Reaches [`live`] through an overwrite, a deletion and a revision bump.
fn live_keys() -> LiveKeys {
    let history =
        [(kv("d", 2), false), (kv("gone", 1), false), (kv("gone", 0), true), (KeyValue::default(), false)];
    let mut keys = LiveKeys::default();
    for (kv, is_tombstone) in history.into_iter().chain(live().into_iter().map(|kv| (kv, false))) {
        keys.apply(StoredRecord { main: Revision(2), sub: 0, is_tombstone, body: &kv.encode_to_vec() })
            .unwrap();
    }
    keys
}

fn compare_edited(edit: fn(&mut Vec<KeyValue>)) -> Result<(), Refusal> {
    let (mut keys, mut first) = (live_keys(), live());
    edit(&mut first);
    let second = first.split_off(2);
    keys.compare(&ScanResponse { header: None, kvs: first, more: true })?;
    keys.compare(&ScanResponse { header: None, kvs: second, more: false })
}

#[test]
fn comparison_names_the_first_difference() {
    let differs = |field| Err(Refusal::DifferentKey { key: key("c"), field });
    assert_eq!(compare_edited(|_| {}), Ok(()));
    assert_eq!(compare_edited(|kvs| drop(kvs.remove(1))), Err(Refusal::MissingKey(key("b"))));
    assert_eq!(compare_edited(|kvs| kvs.truncate(3)), Err(Refusal::MissingKey(key("d"))));
    assert_eq!(compare_edited(|kvs| kvs.insert(1, kv("aa", 0))), Err(Refusal::ExtraKey(key("aa"))));
    assert_eq!(compare_edited(|kvs| kvs.push(kv("gone", 1))), Err(Refusal::ExtraKey(key("gone"))));
    assert_eq!(compare_edited(|kvs| kvs[2].value = "w".into()), differs("value"));
    assert_eq!(compare_edited(|kvs| kvs[2].create_revision = 9), differs("create revision"));
    assert_eq!(compare_edited(|kvs| kvs[2].mod_revision = 9), differs("mod revision"));
    assert_eq!(compare_edited(|kvs| kvs[2].version = 9), differs("version"));
    assert_eq!(compare_edited(|kvs| kvs[2].lease = 9), differs("lease"));
}

fn cutover() -> Cutover {
    let leases = [(1, 10), (2, 20), (3, 30)].into();
    Cutover::new(
        Summary { revision: 8, compacted: -1, leases, auth: AuthImage::default() },
        live_keys().leased(),
    )
}

/// Returns the promoted leases if `events` follow the snapshot and the source then lists the leases `alive`.
fn decide(events: &[(EventType, &'static str)], alive: &[i64]) -> Result<Vec<(i64, i64)>, Refusal> {
    let events =
        events.iter().map(|&(kind, key)| Event { r#type: kind.into(), kv: Some(kv(key, 0)), prev_kv: None });
    let mut cutover = cutover();
    cutover.accept(&Change { revision: 9, events: events.collect() })?;
    let promotion = cutover.decide(&alive.iter().copied().collect(), &AuthStatusResponse::default())?;
    assert_eq!((promotion.revision, promotion.bump_to), (9, None));
    Ok(promotion.leases.into_iter().collect())
}

#[test]
fn expired_leases_are_dropped_unless_the_target_still_has_their_keys() {
    assert_eq!(decide(&[(Delete, "a"), (Delete, "b")], &[2, 3]), Ok(vec![(2, 20), (3, 30)]));
    assert_eq!(decide(&[(Delete, "c")], &[]), Ok(vec![(1, 10)]));
}

#[test]
fn any_other_write_refuses_the_promotion() {
    let deleted = |name| Err(Refusal::Deleted { key: key(name), revision: 9 });
    assert_eq!(
        decide(&[(Delete, "a"), (Put, "b")], &[]),
        Err(Refusal::Written { key: key("b"), revision: 9 })
    );
    assert_eq!(decide(&[(Delete, "d")], &[]), deleted("d"), "no lease");
    assert_eq!(decide(&[(Delete, "a")], &[]), deleted("a"), "part of a lease");
    assert_eq!(decide(&[(Delete, "a"), (Delete, "c")], &[]), deleted("a"), "two leases");
    assert_eq!(decide(&[(Delete, "c")], &[2]), deleted("c"), "the lease is alive");
    assert_eq!(decide(&[(Delete, "c")], &[4]), Err(Refusal::LeaseGranted(4)));
    for (enabled, auth_revision) in [(true, 0), (false, 1)] {
        let auth = AuthStatusResponse { header: None, enabled, auth_revision };
        assert_eq!(cutover().decide(&[].into(), &auth), Err(Refusal::AuthChanged));
    }
}

#[test]
fn keys_are_escaped_and_shortened() {
    assert_eq!(Key(Bytes::from_static(b"a\"\n\xff")).to_string(), r#""a\"\n\xff""#);
    assert_eq!(Key(vec![b'k'; 5000].into()).to_string(), format!("{:?}...", "k".repeat(200)));
}

#[test]
fn only_a_restart_discards_data_of_another_history() {
    use FailureReason::{ImportRefused, InvalidArgument, SourceChanged};
    let (same, other) = ("etcd cluster a", "etcd cluster b");
    for (phase, source, (cluster_id, revision), intent, expected) in [
        (Phase::Waiting, "", (0xa, 7), Intent::Resume, Ok(None)),
        (Phase::Loading, same, (0xa, 7), Intent::Resume, Ok(None)),
        (Phase::Following, same, (0xa, 7), Intent::Resume, Ok(Some(5))),
        (Phase::Following, same, (0xa, 7), Intent::Reload, Ok(None)),
        (Phase::Following, same, (0xa, 4), Intent::Reload, Err(SourceChanged)),
        (Phase::Following, other, (0xa, 7), Intent::Resume, Err(SourceChanged)),
        (Phase::Following, other, (0xa, 4), Intent::Restart, Ok(None)),
        (Phase::Loading, "a backup", (0xa, 7), Intent::Resume, Err(ImportRefused)),
        (Phase::Following, same, (0xf, 7), Intent::Restart, Err(InvalidArgument)),
    ] {
        let header = Some(ResponseHeader { cluster_id: 0xf, ..Default::default() });
        let standby = StandbyStatus {
            header,
            phase: phase.into(),
            source: source.into(),
            revision: 5,
            ..Default::default()
        };
        let planned = match plan_start(&standby, Position { cluster_id, revision }, intent) {
            Err(Stop::Failed(error)) => Err(error.reason),
            result => Ok(result.unwrap().map(|position| position.revision)),
        };
        assert_eq!(planned, expected, "{phase:?} {source:?} {intent:?}");
    }
}

#[test]
fn lag_is_the_age_of_the_newest_sample_reached() {
    let (start, mut lag) = (Instant::now(), Lag::default());
    let at = |seconds| start + Duration::from_secs(seconds);
    for (seconds, revision) in [(0, 10), (1, 10), (5, 20)] {
        lag.record(at(seconds), revision);
    }
    let measured = [(5, 9), (5, 19), (5, 20), (60, 20)]
        .map(|(now, revision)| lag.measure(at(now), revision).map(|lag| lag.as_secs()));
    assert_eq!(measured, [None, Some(4), Some(0), Some(55)]);
}

#[test]
fn only_versions_before_3_5_are_refused() {
    let is_supported = |version| source::check_version(version).is_ok();
    assert_eq!(["2.3.8", "3.4.23"].map(is_supported), [false; 2]);
    assert_eq!(["3.5.0", "3.10.1", "4.0.0-alpha.0", "custom", ""].map(is_supported), [true; 5]);
}

#[test]
fn the_pause_between_snapshots_grows_until_one_lasts() {
    let (mut now, mut pacing) = (Instant::now(), Pacing::default());
    assert_eq!(pacing.remaining(now), Duration::ZERO);
    let mut pause_after = |idle, duration| {
        let started = now + pacing.remaining(now) + Duration::from_secs(idle);
        now = started + Duration::from_secs(duration);
        pacing.record(started, now);
        pacing.remaining(now).as_secs()
    };
    assert_eq!([0; 8].map(|idle| pause_after(idle, 1)), [5, 10, 20, 40, 80, 160, 300, 300]);
    assert_eq!(pause_after(0, 1000), 1000, "a slow download");
    assert_eq!(pause_after(0, 1), 300);
    assert_eq!(pause_after(3600, 1), 5);
}

#[test]
fn the_status_has_the_current_revision_while_the_source_follows() {
    let revision = |mode: SwitchMode| {
        let standby = StandbyStatus {
            header: Some(ResponseHeader { revision: 5, ..Default::default() }),
            revision: 2,
            switch: Some(SwitchStatus { mode: mode as i32, ..Default::default() }),
            ..Default::default()
        };
        describe(&standby).revision
    };
    assert_eq!([SwitchMode::Mirroring, SwitchMode::Finished].map(revision), [5, 2]);
}
