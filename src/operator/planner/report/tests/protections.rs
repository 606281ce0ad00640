//! A protection that is turned off.

use kvorum_api::Protection;

use super::*;

#[test]
fn a_disabled_protection_is_shown_without_a_warning_until_it_returns() {
    let mut stored = look(&[]);
    let mut reconcile = |has_policy: bool| {
        stored.spec.network_policy = has_policy.then(Default::default);
        stored.spec.disable = Vec::from_iter((!has_policy).then_some(Protection::NetworkPolicy));
        let report = report_of(&stored);
        assert!(
            report.warnings(&stored.last_status).iter().all(|event| !event.note.contains("networkPolicy"))
        );
        stored.last_status = report.status;
        stored.last_status.disabled_protections.len()
    };
    assert_eq!([false, true, false, false, true].map(&mut reconcile), [0, 0, 1, 1, 0]);
}
