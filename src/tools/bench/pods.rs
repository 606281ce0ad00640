//! Synthetic Pods of about 15 kB, with the fields of a Deployment's Pod and a sidecar.
//!
//! Names come from a small vocabulary, and digests, IDs and some settings are random. An update changes the
//! conditions, the container statuses and a timestamp in `managedFields`, as the kubelet's does.

use std::sync::LazyLock;

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, RngCore, SeedableRng};
use serde_json::{Map, Value, json};

pub(crate) const PREFIX: &str = "/registry/pods/";
const DEPLOYMENTS: usize = 500;
const WORDS: &str = "api auth batch billing cache cluster config consumer data database debug endpoint events \
    feature gateway grpc health host http index ingress kafka level limit log max mesh metrics mode namespace \
    orders path pool port profile proxy queue rate redis region replica retry search secret service session \
    shard size storage stream tenant timeout tls token trace upstream url user version worker zone";

/// Each Deployment's spec, and the fields that its controller manages.
static TEMPLATES: LazyLock<Vec<[String; 2]>> = LazyLock::new(|| (0..DEPLOYMENTS).map(template).collect());
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut bytes = vec![0; 64 << 20];
    SmallRng::seed_from_u64(0).fill_bytes(&mut bytes);
    bytes
});

/// Makes the value of a key at a version.
pub(crate) type Values = fn(usize, u64) -> Bytes;

pub(crate) fn key(pod: usize) -> Bytes {
    let deployment = pod % DEPLOYMENTS;
    format!("{PREFIX}team-{}/service-{deployment}-7d9c6b8f54-{pod:07}", deployment % 50).into()
}

pub(crate) fn pod(pod: usize, version: u64) -> Bytes {
    let [spec, fields] = &TEMPLATES[pod % DEPLOYMENTS];
    let mut own = SmallRng::seed_from_u64(pod as u64);
    let mut update = SmallRng::seed_from_u64(own.next_u64() ^ version);
    let (uid, ip) = (hex(&mut own, 2), format!("10.{}.{}.{}", pod >> 16, pod >> 8 & 255, pod & 255));
    let time = timestamp(&mut update);
    let created = timestamp(&mut own);
    let conditions = ["PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"]
        .map(|kind| {
            let since = if kind.ends_with("Ready") { &time } else { &created };
            format!(r#"{{"type":"{kind}","status":"True","lastTransitionTime":"{since}"}}"#)
        });
    let statuses = [("app", hex(&mut update, 4), version), ("proxy", hex(&mut own, 4), 0)].map(|(name, id, restarts)| {
        format!(
            r#"{{"name":"{name}","ready":true,"restartCount":{restarts},"containerID":"containerd://{id}","state":{{"running":{{"startedAt":"{time}"}}}}}}"#
        )
    });
    format!(
        r#"{{"metadata":{{"name":"service-{pod:07}","uid":"{uid}","creationTimestamp":"{created}","managedFields":[{fields},{{"manager":"kubelet","time":"{time}"}}]}},"nodeName":"node-{}",{spec},"status":{{"phase":"Running","podIP":"{ip}","conditions":[{}],"containerStatuses":[{}]}}}}"#,
        pod % 5000,
        conditions.join(","),
        statuses.join(","),
    )
    .into()
}

/// Returns a Pod that kube-apiserver accepts, with the annotations and containers of the synthetic one.
pub(crate) fn manifest(number: usize) -> serde_json::Result<Value> {
    let mut synthetic: Value = serde_json::from_slice(&pod(number, 0))?;
    let spec = &mut synthetic["spec"];
    for container in spec["containers"].as_array_mut().into_iter().flatten() {
        // The Pod has no volumes.
        container["volumeMounts"] = json!([]);
    }
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": format!("pod-{number}"), "annotations": spec["annotations"]},
        "spec": {"containers": spec["containers"]},
    }))
}

/// The end of a Pod, as a small object that also compresses.
pub(crate) fn small(key: usize, version: u64) -> Bytes {
    let pod = pod(key, version);
    pod.slice(pod.len() - 2000..)
}

/// What an API server with encryption at rest stores.
pub(crate) fn encrypted(pod: usize, version: u64) -> Bytes {
    noise(pod, version, 15_000)
}

/// A value of 256 B that does not compress.
pub(crate) fn tiny(key: usize, version: u64) -> Bytes {
    encrypted(key, version).slice(..256)
}

/// Returns `length` random bytes.
pub(crate) fn noise(key: usize, version: u64, length: usize) -> Bytes {
    let start = SmallRng::seed_from_u64((key as u64) << 20 | version).random_range(0..NOISE.len() - length);
    Bytes::from_static(&NOISE[start..][..length])
}

/// Returns the mean size of a Pod, and zstd's ratios over eight versions: each alone, and each against the previous.
pub(crate) fn describe() -> std::io::Result<String> {
    let (mut plain, mut alone, mut chained) = (0, 0, 0);
    let compress = |value: &[u8], base: &[u8]| {
        zstd::bulk::Compressor::with_dictionary(1, base)?.compress(value).map(|bytes| bytes.len())
    };
    for index in 0..100 {
        let mut previous = Bytes::new();
        for value in (0..8).map(|version| pod(index, version)) {
            plain += value.len();
            alone += compress(&value, &[])?;
            chained += compress(&value, &previous)?;
            previous = value;
        }
    }
    let ratio = |bytes: usize| plain as f64 / bytes as f64;
    Ok(format!(
        "A Pod has {:.1} kB. zstd compresses it {:.1} times alone, and eight versions {:.0} times as differences.",
        plain as f64 / 800e3,
        ratio(alone),
        ratio(chained)
    ))
}

fn template(deployment: usize) -> [String; 2] {
    let rng = &mut SmallRng::seed_from_u64(!(deployment as u64));
    let mut named = |count: usize, separator: &str| -> Map<String, Value> {
        (0..count).map(|_| (phrase(rng, separator), setting(rng).into())).collect()
    };
    let (labels, annotations) = (named(8, "-"), named(12, "."));
    let containers = [("app", named(42, "_")), ("proxy", named(22, "_"))];
    let mut fields = json!({"f:labels": owned(labels.keys()), "f:annotations": owned(annotations.keys())});
    let containers = containers.map(|(name, env)| {
        let env: Map<_, _> = env.into_iter().map(|(name, value)| (name.to_uppercase(), value)).collect();
        let keys = env.keys().map(|name| (format!(r#"k:{{"name":"{name}"}}"#), json!({"f:name": {}, "f:value": {}})));
        fields[format!(r#"k:{{"name":"{name}"}}"#)] = json!({"f:env": keys.collect::<Map<_, _>>()});
        let probe = json!({"httpGet": {"path": "/healthz", "port": 8080}, "periodSeconds": 10, "failureThreshold": 3});
        let mounts = (0..5).map(|_| json!({"name": phrase(rng, "-"), "mountPath": format!("/etc/{}", phrase(rng, "/"))}));
        let mounts: Vec<_> = mounts.collect();
        json!({
            "name": name,
            "image": format!("registry.example.com/{}@sha256:{}", phrase(rng, "/"), hex(rng, 4)),
            "env": env.iter().map(|(name, value)| json!({"name": name, "value": value})).collect::<Vec<_>>(),
            "resources": {"limits": {"cpu": "2", "memory": "1Gi"}, "requests": {"cpu": "100m", "memory": "128Mi"}},
            "livenessProbe": probe, "readinessProbe": probe, "volumeMounts": mounts,
            "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true},
        })
    });
    let spec = json!({"labels": labels, "annotations": annotations, "containers": containers});
    [
        format!(r#""spec":{spec}"#),
        json!({"manager": "kube-controller-manager", "fieldsV1": fields}).to_string(),
    ]
}

fn owned<'a>(names: impl Iterator<Item = &'a String>) -> Map<String, Value> {
    names.map(|name| (format!("f:{name}"), json!({}))).collect()
}

fn phrase(rng: &mut SmallRng, separator: &str) -> String {
    let words: Vec<_> = WORDS.split_whitespace().collect();
    words.choose_multiple(rng, 3).copied().collect::<Vec<_>>().join(separator)
}

fn setting(rng: &mut SmallRng) -> String {
    match rng.random_range(0..5) {
        0 | 1 => hex(rng, 4),
        2 => format!("https://{}.svc.cluster.local:{}", phrase(rng, "."), rng.random_range(1024..9999)),
        3 => phrase(rng, "-"),
        _ => rng.random_range(0..10_000).to_string(),
    }
}

fn hex(rng: &mut SmallRng, words: usize) -> String {
    (0..words).map(|_| format!("{:016x}", rng.next_u64())).collect()
}

fn timestamp(rng: &mut SmallRng) -> String {
    let second = rng.random_range(0..86_400);
    format!("2026-01-15T{:02}:{:02}:{:02}Z", second / 3600, second / 60 % 60, second % 60)
}
