use insta::assert_yaml_snapshot;
use k8s_openapi::api::core::v1::{EnvVar, Toleration};
use kvorum_api::{KvorumClusterSpec, PodSettings};
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_planner::names::MemberName;
use kvorum_planner::observed::VolumeAnnotations;
use kvorum_planner::settings::Settings;
use kvorum_planner::step::{InitialClusterState, PeerDiscovery, StartOptions};

use super::*;

fn effective(spec: KvorumClusterSpec) -> EffectiveSpec {
    EffectiveSpec {
        proven_size: None,
        keeps_network_policies: false,
        kept_quota_bytes: None,
        name: "db".into(),
        namespace: "prod".into(),
        uid: "0f8c".into(),
        replicas: 3,
        paused: false,
        retention: spec.storage.retention.clone(),
        settings: Settings::of(&spec),
        spec,
    }
}

fn start_options(
    effective: &EffectiveSpec,
    ordinal: u32,
    initial_cluster_state: InitialClusterState,
) -> StartOptions {
    let addressing = addressing("db", "prod");
    let all = (0..3).map(|ordinal| MemberName::new("db", ordinal));
    StartOptions {
        member: MemberName::new("db", ordinal),
        initial_cluster_state,
        initial_cluster: all.map(|name| (name.to_string(), addressing.peer_url(&name))).collect(),
        token: "0f8c".into(),
        peer_discovery: PeerDiscovery::List,
        settings: effective.settings.clone(),
        hold: false,
        avoid: Default::default(),
        annotations: annotations(),
    }
}

fn annotations() -> VolumeAnnotations {
    VolumeAnnotations {
        origin: None,
        copied_from: None,
        owner: "0f8c".into(),
        cluster_id: Some(ClusterId(0xcafe)),
        member_id: Some(MemberId(0xbeef)),
        voters: [0, 1, 2].into(),
        next_ordinal: 0,
        attempt: 0,
        grant: None,
        epoch: Epoch::default(),
        token: None,
        quarantined: None,
        retired: false,
        protections: Default::default(),
        tls: Default::default(),
        restore: Default::default(),
    }
}

fn image() -> Image {
    Image { name: "kvorum:1".into(), pull_policy: "IfNotPresent".into() }
}

#[test]
fn the_default_pod_and_pvc_match_their_snapshots() {
    let effective = effective(KvorumClusterSpec::default());
    let start_options = start_options(&effective, 1, InitialClusterState::New);
    assert_yaml_snapshot!("default_pod", pod(&effective, &start_options, &image(), None));
    assert_yaml_snapshot!(
        "default_claim",
        claim(&effective, &start_options.member, &start_options.annotations)
    );
}

#[test]
fn the_progress_interval_is_short_unless_the_user_sets_it() {
    for (settings, is_set) in [
        ("{}", true),
        (r#"{"extraArgs": ["--experimental-watch-progress-notify-interval=1m"]}"#, false),
        (r#"{"env": [{"name": "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL", "value": "1m"}]}"#, false),
    ] {
        let effective = effective(KvorumClusterSpec {
            pod: serde_json::from_str(settings).unwrap(),
            ..Default::default()
        });
        let pod = pod(&effective, &start_options(&effective, 1, InitialClusterState::New), &image(), None);
        assert_eq!(format!("{pod:?}").contains("--watch-progress-notify-interval=5s"), is_set, "{settings}");
    }
}

#[test]
fn the_default_services_and_budget_match_their_snapshots() {
    let effective = effective(KvorumClusterSpec::default());
    assert_yaml_snapshot!("headless_service", headless_service(&effective));
    assert_yaml_snapshot!("client_service", client_service(&effective));
    assert_yaml_snapshot!("budget", budget(&effective, 2, false));
}

/// If a label or annotation conflicts with one of the operator's, the operator's value wins.
#[test]
fn a_pod_gets_the_users_settings() {
    let pod_settings = PodSettings {
        labels: map(&[("team", "storage"), (CLUSTER_LABEL, "mine")]),
        annotations: map(&[("note", "yes"), (SETTINGS, "{}")]),
        node_selector: map(&[("disk", "fast")]),
        tolerations: vec![Toleration { key: Some("db".into()), ..Toleration::default() }],
        env: vec![EnvVar { name: "ETCD_MAX_TXN_OPS".into(), value: Some("256".into()), ..EnvVar::default() }],
        extra_args: vec!["--log-level=debug".into()],
        ..PodSettings::default()
    };
    let spec = KvorumClusterSpec {
        image: Some("mirror/kvorum:2".into()),
        pod: pod_settings,
        ..KvorumClusterSpec::default()
    };
    let effective = effective(spec);
    let pod = pod(
        &effective,
        &start_options(&effective, 5, InitialClusterState::Existing),
        &image(),
        Some(1_073_741_824.0),
    );
    let labels = pod.metadata.labels.unwrap();
    assert_eq!(labels["team"], "storage");
    assert_eq!(labels[CLUSTER_LABEL], "db");
    assert_eq!(labels[ROLE_LABEL], LEARNER, "5 is not among the voters yet");
    let annotations = pod.metadata.annotations.unwrap();
    assert_eq!(annotations["note"], "yes");
    assert_eq!(Settings::parse(&annotations[SETTINGS]).unwrap(), effective.settings);
    let spec = pod.spec.unwrap();
    assert_eq!(spec.node_selector.unwrap()["disk"], "fast");
    assert_eq!(spec.tolerations.unwrap().len(), 1);
    let container = &spec.containers[0];
    assert_eq!(container.image.as_deref(), Some("mirror/kvorum:2"));
    let args = container.args.as_ref().unwrap();
    assert_eq!(args.last().unwrap(), "--log-level=debug", "the user's arguments come last");
    assert!(args.contains(&"--initial-cluster-state=existing".to_owned()));
    // The quota is half of the space that the log leaves on 1 GiB.
    assert!(args.contains(&"--quota-backend-bytes=268435456".to_owned()), "{args:?}");
}

#[test]
fn volume_annotations_survive_a_round_trip() {
    let grant = Some("1f".to_owned());
    let uninitialized =
        VolumeAnnotations { cluster_id: None, member_id: None, attempt: 2, grant, ..annotations() };
    let retired = VolumeAnnotations { retired: true, voters: [].into(), ..annotations() };
    let quarantined = VolumeAnnotations { quarantined: Some(jiff::Timestamp::UNIX_EPOCH), ..annotations() };
    let protected = |tls, record| VolumeAnnotations {
        tls,
        protections: serde_json::from_str(record).unwrap(),
        ..annotations()
    };
    let peers = protected(
        kvorum_planner::tls::TlsMode::Strict,
        r#"{"sections": ["auth", "networkPolicy"], "defaultTls": "Peers"}"#,
    );
    let mut stored = annotations_of(&peers);
    stored.insert("kvorum.dev/tls".into(), "Strict,Peers,Omitted".into());
    assert_eq!(parse_annotations(&stored), Ok(Some(peers.clone())));
    assert_eq!(annotations_of(&peers)["kvorum.dev/tls"], "Strict,Peers");
    for annotations in [annotations(), uninitialized, retired, quarantined, peers] {
        assert_eq!(parse_annotations(&annotations_of(&annotations)), Ok(Some(annotations)));
    }
    assert_eq!(parse_annotations(&map(&[("note", "yes")])), Ok(None));
}

#[test]
fn a_malformed_volume_annotation_is_an_error() {
    let cases = [
        ("kvorum.dev/cluster-id", "none", "must be a hexadecimal ID"),
        ("kvorum.dev/voters", "0,1,two", "must be a comma-separated list of ordinals"),
        ("kvorum.dev/retired", "maybe", "must be true, or absent"),
    ];
    for (annotation, value, text) in cases {
        let mut annotations = annotations_of(&annotations());
        annotations.insert(annotation.into(), value.into());
        let error = parse_annotations(&annotations).unwrap_err().to_string();
        assert!(error.contains(annotation) && error.contains(value) && error.contains(text), "{error}");
    }
}

#[test]
fn the_feature_level_is_a_variable_and_never_a_flag() {
    let container = |feature_level, settings| {
        let effective = effective(KvorumClusterSpec { feature_level, pod: settings, ..Default::default() });
        pod(&effective, &start_options(&effective, 1, InitialClusterState::Existing), &image(), None)
            .spec
            .unwrap()
            .containers
            .remove(0)
    };
    let limit = |value: &str| {
        vec![EnvVar { name: "KVORUM_MAX_FEATURE_LEVEL".into(), value: Some(value.into()), value_from: None }]
    };
    let unset = container(None, PodSettings::default());
    let deferred = container(Some(0), PodSettings::default());
    assert_eq!(unset.args, deferred.args);
    let limits = |container: k8s_openapi::api::core::v1::Container| {
        Vec::from_iter(container.env.into_iter().flatten().filter(|set| set.name.contains("FEATURE_LEVEL")))
    };
    assert_eq!((limits(unset), limits(deferred)), (Vec::new(), limit("0")));

    let own_variable = PodSettings { env: limit("0"), ..Default::default() };
    assert_eq!(limits(container(Some(1), own_variable)), limit("0"));
    let own_flag =
        PodSettings { extra_args: vec!["--kvorum-max-feature-level=0".into()], ..Default::default() };
    assert_eq!(limits(container(Some(1), own_flag)), []);
}

#[test]
fn strict_peer_urls_are_set_unless_the_user_chooses_the_urls_or_the_mode() {
    use serde_json::json;
    for (spec, expected) in [
        (json!({}), &["true"][..]),
        (json!({ "bootstrap": { "srv": { "own": {} } } }), &["true"]),
        (json!({ "bootstrap": { "srv": { "domain": "example.com" } } }), &[]),
        (json!({ "pod": { "extraArgs": ["--kvorum-strict-peer-urls=false"] } }), &[]),
        (json!({ "pod": { "env": [{ "name": "KVORUM_STRICT_PEER_URLS", "value": "false" }] } }), &["false"]),
    ] {
        let mut variables = kvorum_planner::arguments::environment(&serde_json::from_value(spec).unwrap());
        variables.retain(|variable| variable.name == "KVORUM_STRICT_PEER_URLS");
        assert_eq!(Vec::from_iter(variables.iter().flat_map(|variable| variable.value.as_deref())), expected);
    }
}

#[test]
fn names_shared_with_the_plugin_keep_their_paths_and_values() {
    use crate::objects::{MEMBER, MEMBER_LABEL, METRICS_PORT, helper::HELPER_LABEL};
    assert_eq!((METRICS_PORT, MEMBER), (2381, "member"));
    assert_eq!((MEMBER_LABEL, HELPER_LABEL), ("kvorum.dev/member", "kvorum.dev/helper-for"));
}
