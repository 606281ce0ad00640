//! Applies diffs to a table with the server's rules, and checks the conditions and the validation.

use std::collections::BTreeMap;

use kvorum_api::ConditionReason as Reason;
use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_core::tenant::overlap;
use serde_json::{Value, json};

use super::status::{pressure, published, reported_inherited, settled};
use super::*;
use crate::observed::auth::KeyRange;
use crate::report::tests::look;

type Table = BTreeMap<String, StoredTenant>;

/// Applies changes until none is left. `roles` has entries such as `a=/a/,/b/`. A tenant has 1 kB until it is changed.
fn converge(table: &mut Table, spec: &Value, roles: &str) -> Diff {
    let range = |key: &str| KeyRange { key: key.into(), end: format!("{}0", &key[..key.len() - 1]).into() };
    let roles = roles.split_whitespace().filter_map(|role| role.split_once('='));
    let roles = roles
        .map(|(name, keys)| (name.to_owned(), keys.split_terminator(',').map(range).collect()))
        .collect();
    for _ in 0..4 {
        let diff = diff(&serde_json::from_value(spec.clone()).unwrap(), &roles, table);
        if diff.changes.is_empty() {
            return diff;
        }
        for change in diff.changes {
            match change {
                Change::Remove { name } => drop(table.remove(&name).unwrap()),
                Change::Set { name, limits } => {
                    let live_bytes = table.remove(&name).map_or(Some(1000), |old| old.live_bytes);
                    assert!(table.values().all(|other| !overlap(&other.limits.prefix, &limits.prefix)));
                    table.insert(
                        name,
                        StoredTenant { limits, is_managed: true, live_bytes, ..Default::default() },
                    );
                }
            }
        }
    }
    panic!("no convergence for {spec} and {roles:?}: {table:?}");
}

fn show(table: &Table) -> String {
    let show = |(name, StoredTenant { limits, .. }): (_, &_)| {
        format!("{name}={}{}", limits.prefix.escape_ascii(), limits.quota_bytes.unwrap_or(0))
    };
    Vec::from_iter(table.iter().map(show)).join(" ")
}

#[test]
fn defaults_adopt_roles_with_one_prefix_and_no_new_role_takes_a_limit_away() {
    let (table, spec) =
        (&mut Table::new(), json!({"defaults": {"quota": "2k"}, "roles": [{"name": "b", "quota": "5k"}]}));
    let diff = converge(table, &spec, "a=/a/ all=/ b=/b/ c=/c/ range=/r reader= root=/root/ two=/x/,/y/");
    assert_eq!(
        (show(table).as_str(), diff.warnings.len(), diff.errors.len()),
        ("a=/a/2000 b=/b/5000 c=/c/2000", 3, 0)
    );
    let diff = converge(table, &spec, "a=/a/,/z/ inner=/a/inner/");
    assert_eq!((show(table).as_str(), diff.warnings.len(), diff.errors.len()), ("a=/a/2000 b=/b/5000", 2, 1));
    table.get_mut("a").unwrap().is_managed = false;
    converge(table, &json!({"defaults": {"quota": "9k"}}), "a=/a/");
    converge(table, &json!({}), "");
    assert_eq!(show(table), "a=/a/2000");
}

#[test]
fn a_tenant_that_is_too_large_for_the_default_is_held_at_its_size() {
    let (table, spec) = (&mut Table::new(), json!({"defaults": {"quota": "0.5k"}}));
    assert!(converge(table, &spec, "a=/a/").warnings[0].contains("is held at 1000 B"));
    for (live_bytes, quota) in
        [(Some(1090), 1000), (None, 1000), (Some(700), 700), (Some(500), 500), (Some(549), 500)]
    {
        table.get_mut("a").unwrap().live_bytes = live_bytes;
        assert_eq!(converge(table, &spec, "a=/a/").is_settled(), live_bytes.is_some());
        assert_eq!(show(table), format!("a=/a/{quota}"));
    }
}

#[test]
fn any_change_of_prefixes_converges_and_reports_each_role_without_its_tenant() {
    let spec = json!({"defaults": {"quota": "2k"}, "roles": [{"name": "b"}]});
    let prefixes = |number: usize| [0, 2, 4].map(|shift| ["/", "/x/", "/x/y/", "/z/"][number >> shift & 3]);
    for pair in 0..64 * 64 {
        let table = &mut Table::new();
        for [a, b, c] in [pair / 64, pair % 64].map(prefixes) {
            let diff = converge(table, &spec, &format!("a={a} b={b} c={c}"));
            let lacks = |(name, prefix): &(&str, &str)| {
                table.get(*name).is_none_or(|tenant| tenant.limits.prefix != prefix.as_bytes())
            };
            assert_eq!([("a", a), ("b", b), ("c", c)].into_iter().filter(lacks).count(), diff.warnings.len());
        }
    }
}

#[test]
fn pressure_names_five_tenants_with_the_full_ones_first_and_is_unknown_without_a_count() {
    let mut observed = look(&[]);
    assert!(conditions(&observed).is_empty());
    assert_eq!(pressure(&observed).status, Unknown);
    let mut verdict = |percents: &[Option<u64>]| {
        let tenant = |used: &Option<u64>| StoredTenant {
            live_bytes: *used,
            used_percent: *used,
            tightest_limit: "quota".into(),
            ..Default::default()
        };
        observed.tenants.stored = Some(('a'..).map(String::from).zip(percents.iter().map(tenant)).collect());
        pressure(&observed)
    };
    assert_eq!([verdict(&[Some(80)]).status, verdict(&[Some(80), None]).status], [False, Unknown]);
    let message = verdict(&[81, 82, 83, 84, 85, 86, 100].map(Some)).message;
    assert!(
        message.starts_with(r#"tenant "g" uses all of its quota; tenant "a" uses over 80%"#),
        "{message}"
    );
    assert!(message.contains("and 2 more"), "{message}");
    assert_eq!(verdict(&[Some(60), Some(90)]).reason, kvorum_api::ConditionReason::TenantNearlyFull);
    observed.tenants.stored.as_mut().unwrap().get_mut("a").unwrap().is_refused = true;
    assert_eq!(pressure(&observed).reason, kvorum_api::ConditionReason::TenantFull);
    assert!(pressure(&observed).message.starts_with(r#"tenant "a" is full"#));
}

#[test]
fn invalid_tenants_are_refused_with_the_field_and_the_fix() {
    let check = |spec: &str| {
        let text = format!(
            "{{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {{name: db}}, spec: {{{spec}}}}}"
        );
        crate::validate::document(&text, None).err().map(|invalid| invalid.to_string()).unwrap_or_default()
    };
    assert!(check("tenants: {}, autoCompaction: {retention: 5m}").contains("spec.tenants needs spec.auth"));
    assert!(check("tenants: {}, auth: {}, autoCompaction: {retention: 0m}").contains("retention is 0m"));
    for (tenants, error) in [
        ("defaults: {quota: 0.5Gi}, roles: [{name: a, quota: 2G, historyQuota: 999999Ti}, {name: b}]", ""),
        ("defaults: {quota: 400m}", "spec.tenants.defaults.quota is 400m: must be"),
        ("defaults: {historyQuota: 1Gi}", "spec.tenants.defaults has a historyQuota but no quota"),
        ("roles: [{name: a, quota: 0Gi}]", "spec.tenants.roles[].quota is 0Gi"),
        ("roles: [{name: a}, {name: a}]", "spec.tenants.roles lists a more than once"),
        ("roles: [{name: root}]", "spec.tenants.roles lists root"),
    ] {
        let message =
            check(&format!("auth: {{}}, autoCompaction: {{retention: 5m}}, tenants: {{{tenants}}}"));
        assert!(message.starts_with(error) && message.is_empty() == error.is_empty(), "{message}");
    }
}

#[test]
fn a_tenant_that_was_set_by_hand_causes_no_warning() {
    let table = &mut Table::from([("a".to_owned(), StoredTenant::default())]);
    let diff = converge(table, &json!({}), "a=/a/");
    let verdict = settled(&diff, table);
    assert_eq!((verdict.status, verdict.reason), (True, Reason::TenantsApplied));
    let diff = converge(table, &json!({"roles": [{"name": "a"}]}), "a=/a/");
    assert_eq!(settled(&diff, table).reason, Reason::TenantsApplied);
}

#[test]
fn only_a_listed_role_that_gets_its_prefix_displaces_a_tenant_that_was_set_by_hand() {
    for (spec, roles, tenants, reason) in [
        (json!({"roles": [{"name": "a"}]}), "a=/x/", "a=/x/0 y=/y/0", Reason::TenantsApplied),
        (json!({"roles": [{"name": "a"}]}), "a=/", "a=/0", Reason::TenantsApplied),
        (
            json!({"roles": [{"name": "a"}, {"name": "b"}]}),
            "a=/ b=/b/",
            "b=/b/0 x=/x/0 y=/y/0",
            Reason::TenantsFailed,
        ),
        (json!({"defaults": {"quota": "2k"}}), "a=/x/", "x=/x/0 y=/y/0", Reason::DefaultsNotApplied),
    ] {
        let table = &mut Table::from(["x", "y"].map(|name| {
            let limits = TenantLimits { prefix: format!("/{name}/").into(), ..Default::default() };
            (name.to_owned(), StoredTenant { limits, ..Default::default() })
        }));
        let diff = converge(table, &spec, roles);
        assert_eq!((show(table).as_str(), settled(&diff, table).reason), (tenants, reason));
    }
}

/// Sets `spec.tenants` of a cluster whose data has the marked tenants `stored`. Returns those that the operator would remove.
fn edit(observed: &mut Observed, tenants: &Value, stored: &[&str]) -> Vec<String> {
    let tenant = |name: &&str| {
        let limits = TenantLimits { prefix: name.as_bytes().to_vec(), ..Default::default() };
        ((*name).to_owned(), StoredTenant { limits, is_managed: true, ..Default::default() })
    };
    observed.spec =
        crate::fixtures::spec(json!({"auth": {}, "autoCompaction": {"retention": "5m"}, "tenants": tenants}));
    observed.generation += 1;
    observed.last_status.feature_level = FEATURE_LEVEL.0.try_into().ok();
    // The first reconcile finds no leader.
    for listed in [None, Some(stored.iter().map(tenant).collect())] {
        observed.tenants.stored = listed;
        observed.last_status = crate::report::tests::report_of(observed).status;
    }
    assert!(may_exist(observed));
    let changes = diff_with_roles(observed, &WritableRanges::new()).unwrap().changes;
    let removed = changes.into_iter().filter_map(|change| match change {
        Change::Remove { name } => Some(name),
        Change::Set { .. } => None,
    });
    removed.collect()
}

#[test]
fn inherited_tenants_are_reported_and_kept_until_the_spec_has_declared_them() {
    let observed = &mut look(&[]);
    let only_a = json!({"roles": [{"name": "a"}]});
    for (tenants, stored, is_reported, removed) in [
        (&Value::Null, &["a", "b"][..], true, &[][..]),
        (&only_a, &["a", "b"], true, &[]),
        (&Value::Null, &["a", "b"], true, &["a"]),
        (&Value::Null, &["b"], true, &[]),
        (&json!({"roles": [{"name": "a"}, {"name": "b"}]}), &["a", "b"], false, &[]),
        (&only_a, &["a", "b"], false, &["b"]),
    ] {
        assert_eq!(edit(observed, tenants, stored), removed, "{tenants} with {stored:?}");
        assert_eq!(reported_inherited(observed).is_some(), is_reported, "{tenants} with {stored:?}");
        assert_eq!(published(observed).is_some(), !tenants.is_null() || !removed.is_empty());
    }
}

#[test]
fn an_earlier_edit_does_not_remove_the_tenants_that_a_restore_brings() {
    let observed = &mut look(&[]);
    let only_a = json!({"roles": [{"name": "a"}]});
    edit(observed, &json!({"roles": [{"name": "a"}, {"name": "b"}]}), &["a", "b"]);
    assert_eq!(edit(observed, &only_a, &["a", "b"]), ["b"]);
    edit(observed, &only_a, &["a"]);
    assert_eq!(observed.last_status.declared_tenants, ["a"]);

    assert!(edit(observed, &only_a, &["a", "b", "c"]).is_empty());
    assert!(reported_inherited(observed).unwrap().contains(r#"("b"; "c")"#));
}

#[test]
fn removing_the_defaults_removes_the_tenants_that_they_adopted() {
    let observed = &mut look(&[]);
    edit(observed, &json!({"defaults": {}}), &["a", "b"]);
    assert_eq!(edit(observed, &Value::Null, &["a", "b"]), ["a", "b"]);
    edit(observed, &Value::Null, &[]);
    assert!(observed.last_status.declared_tenants.is_empty() && !is_managed(observed));
}
