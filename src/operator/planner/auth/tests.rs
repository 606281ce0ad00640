//! The diff, the order in which auth is turned on and off, and validation.

use std::collections::BTreeSet;

use kvorum_api::ConditionReason::*;
use kvorum_api::{AuthStatus, ConditionReason, ConditionType, KeyAccess};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use serde_json::json;

use super::*;
use crate::observed::{Probe, ProbeErrorKind};
use crate::report::tests::look;
use crate::report::{Outcome, report};
use crate::validate::{Invalid, document};
use crate::{EffectiveSpec, Report, Response, Settings, Step, plan};

const APP: &str =
    "{users: [{name: app, roles: [app]}], roles: [{name: app, permissions: [{access: Read, prefix: a}]}]}";

fn parse(auth: &str) -> Result<AuthSpec, Invalid> {
    let manifest = format!(
        "{{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {{name: db}}, spec: {{auth: {auth}}}}}"
    );
    Ok(document(&manifest, None)?.spec.auth.unwrap())
}

fn range(key: &str, end: &str) -> KeyRange {
    KeyRange { key: key.into(), end: end.into() }
}

/// The store after applying [`APP`] to a cluster with an imported user and role.
fn synced() -> Store {
    let user = |name: &str| {
        (name.to_owned(), StoredUser { roles: [name.to_owned()].into(), login: Login::Succeeded })
    };
    let role = |name: &str| (name.to_owned(), vec![(range("a", "b"), KeyAccess::Read)]);
    let marks = ["kvorum.dev/user/app", "kvorum.dev/role/app"].map(|key| (range(key, ""), KeyAccess::Read));
    Store {
        enabled: true,
        users: [ROOT, "app", "imported"].map(user).into(),
        roles: ["app", "imported"]
            .map(role)
            .into_iter()
            .chain([(MANAGED_ROLE.to_owned(), marks.into())])
            .collect(),
    }
}

fn managed() -> AuthStatus {
    let status = json!({
        "enabled": true, "rootPasswordSecretRef": {"name": "db-root"},
        "users": [{"name": "app", "secretName": "db-user-app"}], "roles": ["app"],
    });
    serde_json::from_value(status).unwrap()
}

fn changes(spec: Option<&AuthSpec>, store: &Store) -> String {
    diff(spec, Some(&managed()), store).iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// A healthy cluster whose members accept the credential, with the spec [`APP`] and no status.
fn cluster() -> Observed {
    let mut observed = look(&[]);
    observed.spec.auth = Some(parse(APP).unwrap());
    for ordinal in 0..3 {
        let name = &observed.member_name(ordinal);
        observed.pod_mut(name).unwrap().settings = Settings::of(&observed.spec);
        observed.state_mut(name).accepts_operator = true;
        if let Some(Response::Running(member)) = observed.response_mut(name) {
            member.feature_level = Some(AUTH_LEVEL);
        }
    }
    observed
}

/// Plans and publishes the status.
fn reconcile(observed: &mut Observed) -> (Step, Report) {
    let effective = EffectiveSpec::of(observed);
    let plan = plan(&effective, observed, &[]);
    let report = report(
        observed,
        Outcome::Planned { effective: &effective, plan: &plan, failed: None, refused: false },
    );
    observed.last_status = report.status.clone();
    (plan.step, report)
}

fn ready_reason(observed: &mut Observed) -> ConditionReason {
    reconcile(observed);
    crate::condition::Conditions(&observed.last_status.conditions).get(ConditionType::Ready).unwrap().reason
}

#[test]
fn auth_is_enabled_last_and_only_managed_objects_are_removed() {
    let spec = parse(APP).unwrap();
    assert_eq!(
        changes(Some(&spec), &Store::default()),
        "add role kvorum.dev/managed, grant Read on kvorum.dev/role/app to role kvorum.dev/managed, \
         grant Read on kvorum.dev/user/app to role kvorum.dev/managed, \
         add role app, grant Read on a to role app, add user root, grant role root to user root, add user app, \
         grant role app to user app, enable authentication"
    );
    assert_eq!(changes(Some(&spec), &synced()), "");
    let removal = "delete user app, delete role app, delete role kvorum.dev/managed";
    assert_eq!(changes(Some(&AuthSpec::default()), &synced()), removal);
    assert_eq!(changes(None, &synced()), format!("disable authentication, {removal}"));
    assert_eq!(diff(None, None, &synced()), []);
}

#[test]
fn a_removed_user_that_a_restore_brings_back_is_deleted_and_the_others_are_reported() {
    let deleted = diff(Some(&AuthSpec::default()), None, &synced());
    assert_eq!(
        deleted[..2],
        [Change::DeleteUser { user: "app".into() }, Change::DeleteRole { role: "app".into() }]
    );
    let mut observed = cluster();
    (observed.auth.enabled, observed.auth.store) = (Some(true), Some(synced()));
    let message = condition(&observed).unwrap().message;
    assert!(message.ends_with("these users are not in spec.auth: \"imported\""), "{message}");
}

#[test]
fn a_user_is_recreated_only_to_change_its_method() {
    use AuthMethod::{Certificate, Password};
    let recreate = "delete user app, add user app, grant role app to user app";
    for (name, method, login, expected) in [
        ("app", Password, Login::WrongPassword, "set the password of user app"),
        ("app", Password, Login::Skipped, ""),
        ("app", Password, Login::Passwordless, recreate),
        ("app", Certificate, Login::WrongPassword, recreate),
        ("app", Certificate, Login::Passwordless, ""),
        (ROOT, Password, Login::Passwordless, ""),
    ] {
        let (mut spec, mut store) = (parse(APP).unwrap(), synced());
        spec.users[0].authentication = method;
        store.users.get_mut(name).unwrap().login = login;
        assert_eq!(changes(Some(&spec), &store), expected, "{name} {method:?} {login:?}");
    }
}

#[test]
fn permissions_are_merged_and_granted_before_others_are_revoked() {
    let grant =
        |key, end, access| Change::GrantPermission { role: "app".into(), range: range(key, end), access };
    let revoke = |key, end| Change::RevokePermission { role: "app".into(), range: range(key, end) };
    let update = |permissions: &str, store: &Store| {
        diff(Some(&parse(&APP.replace("{access: Read, prefix: a}", permissions)).unwrap()), None, store)
    };
    let mut store = synced();
    assert_eq!(
        update("{access: Read, prefix: ''}", &store),
        [grant("\0", "\0", KeyAccess::Read), revoke("a", "b")]
    );
    assert_eq!(
        update("{access: Read, prefix: a}, {access: Write, key: a, rangeEnd: b}", &store),
        [grant("a", "b", KeyAccess::ReadWrite)]
    );
    store.roles.get_mut("app").unwrap().push((range("a", ""), KeyAccess::ReadWrite));
    assert_eq!(
        update("{access: Read, prefix: a}, {access: Read, key: a}", &store),
        [
            grant("a", "a\0", KeyAccess::Read),
            revoke("a", ""),
            grant("a", "", KeyAccess::Read),
            revoke("a", "a\0")
        ]
    );
}

/// Applies a request as the server does.
fn apply(store: &mut Store, change: Change) {
    match change {
        Change::AddRole { role } => assert!(store.roles.insert(role, Vec::new()).is_none()),
        Change::DeleteRole { role } => {
            store.roles.remove(&role).unwrap();
            store.users.values_mut().for_each(|user| user.roles.retain(|held| *held != role));
        }
        Change::GrantPermission { role, range, access } => {
            let permissions = store.roles.get_mut(&role).unwrap();
            match permissions.iter_mut().find(|(old, _)| old.key == range.key) {
                Some((old, replaced)) if *old == range => *replaced = access,
                _ => permissions.push((range, access)),
            }
        }
        Change::RevokePermission { role, range } => {
            let permissions = store.roles.get_mut(&role).unwrap();
            assert!(permissions.iter().any(|(old, _)| *old == range), "{range:?} is not granted");
            permissions.retain(|(old, _)| *old != range);
        }
        Change::AddUser { user, .. } => {
            store.users.insert(user, StoredUser { login: Login::Succeeded, ..StoredUser::default() });
        }
        Change::GrantRole { user, role } => assert!(store.users.get_mut(&user).unwrap().roles.insert(role)),
        Change::RevokeRole { user, role } => assert!(store.users.get_mut(&user).unwrap().roles.remove(&role)),
        Change::Enable => store.enabled = true,
        change => panic!("unexpected request: {change}"),
    }
}

/// Returns the sample keys that the user `app` may read or write.
fn access_of_app(store: &Store) -> BTreeSet<(&'static str, &'static str)> {
    let roles = store.users.get("app").into_iter().flat_map(|user| &user.roles);
    let mut allowed = BTreeSet::new();
    for (range, access) in roles.flat_map(|role| &store.roles[role]) {
        let contains = |key: &[u8]| match &range.end[..] {
            [] => key == range.key,
            end => key >= &range.key[..] && (end == [0] || key < end),
        };
        for key in ["\0", "0", "a", "a\0", "a1", "b", "c"].into_iter().filter(|key| contains(key.as_bytes()))
        {
            allowed.extend((*access != KeyAccess::Write).then_some((key, "read")));
            allowed.extend((*access != KeyAccess::Read).then_some((key, "write")));
        }
    }
    allowed
}

fn random_spec(rng: &mut StdRng) -> AuthSpec {
    let ranges = [
        json!({"key": "a"}),
        json!({"prefix": "a"}),
        json!({"key": "a", "rangeEnd": "c"}),
        json!({"key": "b"}),
        json!({"prefix": ""}),
    ];
    let (mut roles, mut held) = (Vec::new(), Vec::new());
    for name in ["x", "y"] {
        if rng.random_bool(0.1) {
            continue;
        }
        let mut permissions = Vec::new();
        for _ in 0..rng.random_range(0..4) {
            let mut permission = ranges.choose(rng).unwrap().clone();
            permission["access"] = json!(["Read", "Write", "ReadWrite"].choose(rng));
            permissions.push(permission);
        }
        roles.push(json!({"name": name, "permissions": permissions}));
        held.extend(rng.random_bool(0.8).then_some(name));
    }
    serde_json::from_value(json!({"roles": roles, "users": [{"name": "app", "roles": held}]})).unwrap()
}

#[test]
fn access_that_an_edit_keeps_never_lapses_even_if_the_sync_is_interrupted() {
    let rng = &mut StdRng::seed_from_u64(1);
    let mut store = Store::default();
    for _ in 0..3000 {
        let spec = random_spec(rng);
        let mut fresh = Store::default();
        diff(Some(&spec), None, &fresh).into_iter().for_each(|change| apply(&mut fresh, change));
        let desired = access_of_app(&fresh);
        let kept = &access_of_app(&store) & &desired;
        for limit in [rng.random_range(0..12), usize::MAX] {
            for change in diff(Some(&spec), None, &store).into_iter().take(limit) {
                apply(&mut store, change.clone());
                assert!(access_of_app(&store).is_superset(&kept), "after {change} for {spec:?}: {store:?}");
            }
        }
        assert_eq!(access_of_app(&store), desired, "{spec:?}");
        assert_eq!(diff(Some(&spec), None, &store), [], "{spec:?}");
    }
}

#[test]
fn ready_waits_for_auth_and_auth_waits_for_every_member() {
    let mut observed = cluster();
    assert_eq!(ready_reason(&mut observed), StaleView);
    observed.auth.enabled = Some(false);
    let lagging = observed.member_name(2);
    observed.state_mut(&lagging).accepts_operator = false;
    assert_eq!(ready_reason(&mut observed), AuthPending);
    assert!(!may_sync(&observed) && needs_polling(&observed) && observed.last_status.auth.is_none());

    observed.state_mut(&lagging).accepts_operator = true;
    assert_eq!(ready_reason(&mut observed), AuthPending);
    assert_eq!(observed.last_status.auth, Some(AuthStatus { enabled: false, ..managed() }));

    let pending = observed.last_status.clone();
    (observed.auth.enabled, observed.auth.store) = (Some(true), Some(synced()));
    assert_eq!(reconcile(&mut observed).1.warnings(&pending)[0].reason, "AuthWithoutTLS");
    assert_eq!(ready_reason(&mut observed), AsSpecified);

    // A restarted operator has not read the store yet.
    let ready = observed.last_status.clone();
    observed.auth.store = None;
    assert_eq!(reconcile(&mut observed).1.warnings(&ready), []);
    assert_eq!(observed.last_status.conditions, ready.conditions);
    observed.auth.enabled = Some(false);
    assert_eq!(ready_reason(&mut observed), AuthPending);
}

#[test]
fn members_keep_the_credential_until_auth_is_disabled() {
    let mut observed = cluster();
    (observed.last_status.auth, observed.auth.enabled) = (Some(managed()), Some(true));
    observed.spec.auth = Some(AuthSpec::default());
    assert_eq!(obsolete_secrets(&observed), ["db-user-app"]);
    assert_eq!(status(&observed), Some(managed()));

    (observed.spec.auth, observed.auth.store) = (None, Some(synced()));
    assert_eq!(ready_reason(&mut observed), kvorum_api::ConditionReason::ProtectionOmitted);
    assert!(!may_sync(&observed));
    observed.spec.disable = vec![Protection::Auth];
    assert_eq!(ready_reason(&mut observed), AuthPending);
    assert!(members_need_credentials(&observed) && obsolete_secrets(&observed).is_empty());
    (observed.auth.enabled, observed.auth.store) = (Some(false), Some(Store::default()));
    assert_eq!(reconcile(&mut observed).1.status.auth, None);
    assert!(!members_need_credentials(&observed) && uses_credentials(&observed));
}

#[test]
fn auth_is_required_at_once_unless_the_cluster_is_serving_without_it() {
    let mut observed = Observed::empty();
    assert!(!is_required(&observed, Some(true)));
    observed.spec.auth = Some(AuthSpec::default());
    assert!(is_required(&observed, None) && is_required(&observed, Some(false)));

    let mut observed = look(&[]);
    observed.spec.auth = Some(AuthSpec::default());
    assert!(!is_required(&observed, None));
    let mut observed = cluster();
    assert!(!is_required(&observed, Some(false)) && is_required(&observed, Some(true)));
    assert!(is_required(&observed, None), "a lost Secret must not open the cluster");
    observed.last_status.auth = Some(AuthStatus { enabled: true, ..managed() });
    assert!(is_required(&observed, Some(false)));
    observed.spec.paused = true;
    assert!(!is_required(&observed, Some(false)) && is_required(&observed, Some(true)));
}

#[test]
fn auth_is_disabled_only_after_no_member_requires_it() {
    let mut observed = cluster();
    (observed.spec.auth, observed.auth.enabled) = (None, Some(true));
    observed.states_mut().for_each(|state| state.requires_auth = true);
    assert!(!may_sync(&observed) && needs_polling(&observed));
    assert!(condition(&observed).unwrap().message.contains("to stop requiring authentication"));
    observed.states_mut().for_each(|state| state.requires_auth = false);
    assert!(!may_sync(&observed), "an omission turns auth off");
    observed.spec.disable = vec![Protection::Auth];
    assert!(may_sync(&observed));
}

#[test]
fn settings_that_admit_strangers_are_rejected_unless_they_are_stored() {
    for (spec, expected) in [
        ("featureLevel: 0, auth: {}", "spec.auth needs level 1"),
        ("tls: {}, auth: {users: [{name: db-client}]}", "lists db-client, the common name"),
    ] {
        let text = |more: &str| {
            format!(
                "{{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {{name: db}}, spec: {{{spec}{more}}}}}"
            )
        };
        for old in [None, Some(&KvorumClusterSpec::default())] {
            let error = crate::validate::document(&text(""), old).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        let stored: KvorumClusterSpec =
            crate::fixtures::spec(serde_yaml::from_str(&format!("{{{spec}}}")).unwrap());
        crate::validate::document(&text(", replicas: 5"), Some(&stored)).unwrap();
    }
}

#[test]
fn no_member_restarts_for_a_secret_that_cannot_be_created() {
    let mut observed = look(&[]);
    observed.spec.auth = Some(AuthSpec::default());
    observed.auth.credential_error = Some("forbidden".to_owned());
    assert_eq!(reconcile(&mut observed).0, Step::Nothing);
    assert_eq!(ready_reason(&mut observed), AuthFailed);
}

#[test]
fn a_rejected_credential_allows_only_restarts() {
    let mut observed = cluster();
    reconcile(&mut observed);
    observed.clear_states();
    for member in observed.members.values_mut() {
        member.status = Probe::failed(ProbeErrorKind::Denied, "permission denied");
    }
    observed.spec.snapshot_count += 1;
    observed.spec.recovery.treat_as_lost = vec!["db-0".to_owned(), "db-1".to_owned()];
    for _ in 0..3 {
        observed.now += jiff::SignedDuration::from_hours(1);
        assert_eq!(reconcile(&mut observed).0, Step::Nothing);
        assert_eq!(ready_reason(&mut observed), CredentialRejected);
    }
    assert_eq!(observed.last_status.recovery.as_ref().and_then(|recovery| recovery.since.as_ref()), None);
    observed.member_mut(&observed.member_name(2)).pod = None;
    assert!(matches!(reconcile(&mut observed).0, Step::Start(start) if !start.hold));
}

#[test]
fn invalid_declarations_are_rejected() {
    parse("{users: [{name: 'Legacy:user', roles: [root], passwordSecretRef: {name: a}}]}").unwrap();
    for (auth, expected) in [
        ("{users: [{name: root}]}", "rootPasswordSecretRef"),
        ("{roles: [{name: root}]}", "built in"),
        ("{users: [{name: a}, {name: b}, {name: b}]}", "users lists b more than once"),
        ("{roles: [{name: a}, {name: a}]}", "roles lists a more than once"),
        ("{users: [{name: a}, {name: b, roles: [root, typo]}]}", "unknown role typo"),
        ("{users: [{name: ../a}]}", "../a, which becomes part of a Secret name"),
        ("{users: [{name: a-tls}]}", "a-tls, which becomes part of a Secret name"),
        ("{rootPasswordSecretRef: {name: ../a}}", "the Secret ../a"),
        ("{users: [{name: a, authentication: Certificate}]}", "user a: set spec.tls"),
        (
            "{users: [{name: a, authentication: Certificate, passwordSecretRef: {name: a}}]}",
            "a passwordSecretRef",
        ),
        ("{roles: [{name: a, permissions: [{access: Read}]}]}", "set exactly one"),
        ("{roles: [{name: a, permissions: [{access: Read, key: b, rangeEnd: a}]}]}", "rangeEnd a"),
    ] {
        let error = parse(auth).unwrap_err().to_string();
        assert!(error.contains(expected), "{auth}: {error}");
    }
}

#[test]
fn members_get_the_declared_users_from_before_older_data_serves_until_it_is_synced() {
    let app = Some(vec!["app"]);
    let running = cluster();
    assert_eq!(users_to_admit(&running, false, false), None);
    assert_eq!(users_to_admit(&running, true, false), app);
    assert_eq!(users_to_admit(&running, true, true), None);

    let mut adopting = cluster();
    adopting.cluster.uid = "recreated".to_owned();
    assert_eq!(users_to_admit(&adopting, false, true), app);

    let mut new = Observed { spec: running.spec.clone(), ..Observed::empty() };
    assert_eq!(users_to_admit(&new, false, false), None);
    new.spec.bootstrap = crate::fixtures::bootstrap(json!({"restore": {"backup": {"name": "nightly"}}}));
    assert_eq!(users_to_admit(&new, false, false), app);
    new.spec.bootstrap = crate::fixtures::bootstrap(json!({"migrate": {"endpoints": ["http://etcd:2379"]}}));
    assert_eq!(users_to_admit(&new, false, false), None);
}
