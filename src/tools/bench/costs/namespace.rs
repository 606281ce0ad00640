//! The row on the undo of a Kubernetes namespace. The size is the number of its objects.
//!
//! The keys and values have kube-apiserver's layout and encodings. Half are ConfigMaps in protobuf, and half are custom
//! resources in JSON. None has an owner, so the undo does not wait for the garbage collector.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use kvorum_client::Client;
use kvorum_proto::etcdserverpb as pb;
use serde_json::Value;

use super::keys::check_count;
use super::turn::{Cost, Turn};
use crate::traffic::{count_keys, put, revision};
use crate::{pods, program};

const PREFIX: &str = "/registry/";
const NAMESPACE: &str = "shop";
const REQUESTS_IN_FLIGHT: usize = 32;
/// A `metav1.Time` with only its seconds.
const DELETION_TIME: &[u8] = b"\x08\x80\x80\x80\x80\x07";

/// A request is the two runs that a script needs: one for the plan, and one to apply it.
pub(super) async fn undo(turn: &mut Turn) -> Result<Cost> {
    let client = turn.member().connect().await?;
    client.put(&namespace(false)).await?;
    let objects: Vec<_> = (0..turn.size).map(object).collect();
    let puts = stream::iter(&objects).map(|object| client.put(object));
    puts.buffer_unordered(REQUESTS_IN_FLIGHT).try_collect::<Vec<_>>().await?;
    let bring_back = async |turn: &Turn| {
        let plan: Value = serde_json::from_slice(&run_undo(turn, "--dry-run").await?)?;
        let id = plan["planId"].as_str().context("the plan has no ID")?;
        run_undo(turn, &format!("--confirm={id}")).await?;
        check_count(count_keys(&client, PREFIX).await?, turn.size + 1)
    };
    let cost = turn.time_command(async |_: &mut Turn| delete(&client, &objects).await, bring_back).await?;
    for object in &objects {
        let request = pb::RangeRequest { key: object.key.clone(), ..Default::default() };
        let found = client.range(&request).await?.kvs;
        ensure!(found.first().is_some_and(|pair| pair.value == object.value), "{:?} has changed", object.key);
    }
    Ok(cost)
}

async fn run_undo(turn: &Turn, flag: &str) -> Result<Vec<u8>> {
    let rescue = turn.path("rescue");
    let mut arguments =
        vec!["undo", PREFIX, "--kubernetes-namespace", NAMESPACE, flag, "--summary", "-w", "json"];
    arguments.extend(["--rescue-dir", rescue.as_str(), "--endpoints", turn.member().endpoint.as_str()]);
    program::capture(&turn.tools.online, &arguments).await
}

/// Compacts the history of earlier requests. Then it does as Kubernetes does: it marks the namespace, deletes each
/// object, and deletes the namespace.
async fn delete(client: &Client, objects: &[pb::PutRequest]) -> Result<()> {
    let revision = revision(client.status().await?.header)?;
    client.compact(&pb::CompactionRequest { revision, physical: true }).await?;
    let marked = namespace(true);
    client.put(&marked).await?;
    let deletes = stream::iter(objects).map(|object| delete_key(client, object.key.clone()));
    deletes.buffer_unordered(REQUESTS_IN_FLIGHT).try_collect::<()>().await?;
    delete_key(client, marked.key).await
}

async fn delete_key(client: &Client, key: Bytes) -> Result<()> {
    let deleted = client.delete_range(&pb::DeleteRangeRequest { key, ..Default::default() }).await?.deleted;
    ensure!(deleted == 1, "an object was already missing");
    Ok(())
}

fn namespace(is_marked: bool) -> pb::PutRequest {
    let mut metadata = [field(1, NAMESPACE), field(5, "uid-of-the-namespace")].concat();
    if is_marked {
        metadata.extend(field(9, DELETION_TIME));
    }
    put(format!("{PREFIX}namespaces/{NAMESPACE}").into(), envelope("Namespace", &field(1, metadata)))
}

fn object(number: usize) -> pb::PutRequest {
    let name = format!("object-{number}");
    let uid = format!("{number:032x}");
    let content = pods::small(number, 0);
    if number.is_multiple_of(2) {
        let metadata = [field(1, &name), field(3, NAMESPACE), field(5, &uid)].concat();
        let entry = [field(1, "settings"), field(2, &content)].concat();
        let value = envelope("ConfigMap", &[field(1, metadata), field(2, entry)].concat());
        return put(format!("{PREFIX}configmaps/{NAMESPACE}/{name}").into(), value);
    }
    let settings = Value::from(String::from_utf8_lossy(&content).into_owned());
    let value = format!(
        r#"{{"apiVersion":"example.com/v1","kind":"Widget","metadata":{{"name":"{name}","namespace":"{NAMESPACE}","uid":"{uid}"}},"spec":{{"settings":{settings}}}}}"#
    );
    put(format!("{PREFIX}example.com/widgets/{NAMESPACE}/{name}").into(), value.into())
}

/// Wraps an object of a built-in kind in a `runtime.Unknown`.
fn envelope(kind: &str, object: &[u8]) -> Bytes {
    let type_meta = [field(1, "v1"), field(2, kind)].concat();
    [b"k8s\0".to_vec(), field(1, type_meta), field(2, object)].concat().into()
}

/// Encodes a protobuf field that has a length. Its `number` is below 16.
fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    let content = content.as_ref();
    let mut encoded = vec![(number << 3) | 2];
    let mut length = content.len();
    while length >= 0x80 {
        encoded.push((length as u8) | 0x80);
        length >>= 7;
    }
    encoded.push(length as u8);
    encoded.extend_from_slice(content);
    encoded
}
