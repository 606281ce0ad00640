//! Reads the few fields of a stored object that an undo needs. Built-in kinds are in protobuf, and custom ones in JSON.

use bytes::Bytes;
use prost::Message;
use serde::Deserialize;
use serde::de::IgnoredAny;

const PROTOBUF: &[u8] = b"k8s\0";
/// kube-apiserver sorts the fields of a custom resource, and writes those of a built-in kind in their declared order.
const JSON: [&[u8]; 2] = [b"{\"apiVersion\":", b"{\"kind\":"];

/// An object that is not encrypted.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Object {
    pub is_namespace: bool,
    /// Its deletion has begun.
    pub is_marked: bool,
    pub uid: String,
    pub owners: Vec<String>,
    /// The encoded spec of a built-in kind. `None` in JSON.
    spec: Option<Bytes>,
}

impl Object {
    pub(crate) fn parse(value: &Bytes) -> Option<Self> {
        let (kind, metadata, spec) = if value.starts_with(PROTOBUF) {
            let Envelope { kind, raw } = Envelope::decode(value.slice(PROTOBUF.len()..)).ok()?;
            // The second field of some kinds is a number.
            let spec = WithSpec::decode(raw.clone()).ok().map(|found| found.spec);
            (kind?, WithMetadata::decode(raw).ok()?.metadata?, spec)
        } else if JSON.iter().any(|start| value.starts_with(start)) {
            let Document { api_version, kind, metadata } = serde_json::from_slice(value).ok()?;
            let deletion_timestamp = metadata.deletion_timestamp.map(|_| Bytes::new());
            let metadata =
                Metadata { uid: metadata.uid, deletion_timestamp, owners: metadata.owner_references };
            (TypeMeta { api_version, kind }, metadata, None)
        } else {
            return None;
        };
        Some(Self {
            is_namespace: kind.api_version == "v1" && kind.kind == "Namespace",
            is_marked: metadata.deletion_timestamp.is_some(),
            uid: metadata.uid,
            owners: metadata.owners.into_iter().map(|owner| owner.uid).collect(),
            spec,
        })
    }

    /// Returns the cluster IPs and the node ports of a Service. An address never looks like a port.
    pub(crate) fn allocations(&self) -> Option<Vec<String>> {
        let ServiceSpec { ports, cluster_ip, health_check_port, cluster_ips } =
            Message::decode(self.spec.clone()?).ok()?;
        let ports =
            ports.iter().map(|port| port.node_port).chain([health_check_port]).filter(|port| *port > 0);
        let addresses =
            cluster_ips.into_iter().chain([cluster_ip]).filter(|ip| !ip.is_empty() && ip != "None");
        Some(addresses.chain(ports.map(|port| port.to_string())).collect())
    }

    /// Returns the PersistentVolume that a claim is bound to.
    pub(crate) fn volume(&self) -> Option<String> {
        Some(ClaimSpec::decode(self.spec.clone()?).ok()?.volume_name).filter(|name| !name.is_empty())
    }
}

#[derive(Message)]
struct Envelope {
    #[prost(message, tag = "1")]
    kind: Option<TypeMeta>,
    #[prost(bytes = "bytes", tag = "2")]
    raw: Bytes,
}

#[derive(Message)]
struct TypeMeta {
    #[prost(string, tag = "1")]
    api_version: String,
    #[prost(string, tag = "2")]
    kind: String,
}

#[derive(Message)]
struct WithMetadata {
    #[prost(message, tag = "1")]
    metadata: Option<Metadata>,
}

#[derive(Message)]
struct WithSpec {
    #[prost(bytes = "bytes", tag = "2")]
    spec: Bytes,
}

#[derive(Message)]
struct Metadata {
    #[prost(string, tag = "5")]
    uid: String,
    #[prost(bytes = "bytes", optional, tag = "9")]
    deletion_timestamp: Option<Bytes>,
    #[prost(message, repeated, tag = "13")]
    owners: Vec<Owner>,
}

#[derive(Deserialize, Message)]
struct Owner {
    #[prost(string, tag = "4")]
    uid: String,
}

#[derive(Message)]
struct ServiceSpec {
    #[prost(message, repeated, tag = "1")]
    ports: Vec<ServicePort>,
    #[prost(string, tag = "3")]
    cluster_ip: String,
    #[prost(int32, tag = "12")]
    health_check_port: i32,
    #[prost(string, repeated, tag = "18")]
    cluster_ips: Vec<String>,
}

#[derive(Message)]
struct ServicePort {
    #[prost(int32, tag = "5")]
    node_port: i32,
}

#[derive(Message)]
struct ClaimSpec {
    #[prost(string, tag = "3")]
    volume_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    api_version: String,
    kind: String,
    metadata: DocumentMetadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DocumentMetadata {
    uid: String,
    deletion_timestamp: Option<IgnoredAny>,
    #[serde(default)]
    owner_references: Vec<Owner>,
}
