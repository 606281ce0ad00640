//! Training loads on single keys: puts, gets, transactions and leases, through gRPC and the JSON gateway.

use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use kvorum_client::{Client, ErrorKind};
use kvorum_core::types::LeaseId;
use kvorum_proto::etcdserverpb::{self as pb, compare};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use serde_json::json;
use tokio::time::sleep;

use super::pace::Pace;
use crate::cluster::Member;
use crate::gateway::{Gateway, encode};
use crate::traffic::{count_keys, delete_operation, operation, put, range_of, read_operation, saturate};
use crate::wait::{RETRY_PAUSE, SHORT_TIMEOUT, until};
use crate::{pods, resources};

const KEYS: usize = 6000;
const SERVICES: usize = 300;
const SMALL_BYTES: [usize; 5] = [20, 90, 180, 420, 1300];
const DOCUMENTS: usize = 350;
const DOCUMENT_BYTES: [usize; 4] = [800, 1500, 2700, 4800];
const NOISE_KEYS: usize = 200;
const NOISE_BYTES: [usize; 5] = [3_000, 6_000, 9_000, 21_000, 70_000];
const GATEWAY_CLIENTS: usize = 4;
const SESSIONS: &str = "/sessions/";
/// These leases are renewed in pipelined streams, each [`RENEWALS`] times in one request of the load.
const HELD_LEASES: usize = 24;
const RENEWALS: usize = 30;

#[derive(Clone, Copy)]
pub(super) enum Mix {
    Writes,
    Both,
    Reads,
}

pub(super) async fn run(clients: &[Client], mix: Mix, pace: Pace) -> Result<()> {
    pace.send(clients, |client, number| request(client, mix, number)).await
}

async fn request(client: Client, mix: Mix, number: usize) -> Result<()> {
    let mut random = SmallRng::seed_from_u64(number as u64);
    let index = random.random_range(0..KEYS);
    let percentile = random.random_range(0..100_usize);
    let is_read = match mix {
        Mix::Writes => false,
        Mix::Both => random.random_bool(0.4),
        Mix::Reads => true,
    };
    if is_read {
        read(&client, index, percentile).await
    } else {
        write(&client, index, percentile, number).await
    }
}

async fn read(client: &Client, index: usize, percentile: usize) -> Result<()> {
    let one = pb::RangeRequest { key: key(index), ..Default::default() };
    let request = match percentile {
        0..70 => one,
        70..96 => pb::RangeRequest { serializable: true, ..one },
        96..99 => pb::RangeRequest { limit: 12, ..range_of(&service(index)) },
        _ => pb::RangeRequest { keys_only: true, ..range_of(&service(index)) },
    };
    client.range(&request).await?;
    Ok(())
}

async fn write(client: &Client, index: usize, percentile: usize, number: usize) -> Result<()> {
    let value = pods::noise(index, number as u64, SMALL_BYTES[index % SMALL_BYTES.len()]);
    let request = put(key(index), value);
    let get = read_operation(pb::RangeRequest { key: key(index), ..Default::default() });
    match percentile {
        0..72 => drop(client.put(&request).await?),
        72..77 => drop(client.put(&pb::PutRequest { prev_kv: true, ..request }).await?),
        77..95 => {
            let (target, operand) = match percentile % 3 {
                0 => (compare::CompareTarget::Version, compare::TargetUnion::Version(1)),
                1 => (compare::CompareTarget::Create, compare::TargetUnion::CreateRevision(0)),
                _ => (compare::CompareTarget::Value, compare::TargetUnion::Value("retired".into())),
            };
            let differs = pb::Compare {
                key: key(index),
                target: target.into(),
                result: compare::CompareResult::NotEqual.into(),
                target_union: Some(operand),
                ..Default::default()
            };
            let success = vec![operation(request)];
            client.txn(&pb::TxnRequest { compare: vec![differs], success, failure: vec![get] }).await?;
        }
        95..97 => {
            let success = vec![get, operation(request), delete_operation(key((index + 1) % KEYS))];
            client.txn(&pb::TxnRequest { success, ..Default::default() }).await?;
        }
        _ => {
            client.delete_range(&pb::DeleteRangeRequest { key: key(index), ..Default::default() }).await?;
        }
    }
    Ok(())
}

fn service(index: usize) -> String {
    format!("/config/{:x}/", index % SERVICES)
}

fn key(index: usize) -> Bytes {
    format!("{}setting-{index}", service(index)).into()
}

/// Overwrites values of a few kB that compress.
pub(super) async fn put_documents(clients: &[Client], pace: Pace) -> Result<()> {
    pace.send(clients, |client, number| {
        let index = number % DOCUMENTS;
        let length = DOCUMENT_BYTES[index % DOCUMENT_BYTES.len()];
        let value = resources::json(index, (number / DOCUMENTS) as u64, length);
        let request = put(format!("/status/host-{index}.example.com").into(), value);
        async move { client.put(&request).await.map(drop).map_err(anyhow::Error::from) }
    })
    .await
}

/// Writes values that do not compress, as with encryption at rest, and reads some back.
pub(super) async fn put_noise(clients: &[Client], pace: Pace) -> Result<()> {
    pace.send(clients, |client, number| async move {
        let index = number % NOISE_KEYS;
        let key = format!("/vault/{index:04x}");
        let length = NOISE_BYTES[index % NOISE_BYTES.len()];
        client.put(&put(key.clone().into(), pods::noise(index, number as u64, length))).await?;
        if number.is_multiple_of(3) {
            let stored = client.value(key).await?;
            ensure!(stored.is_some_and(|value| value.len() == length), "a value was not stored");
        }
        anyhow::Ok(())
    })
    .await
}

pub(super) async fn call_gateway(member: &Member, duration: Duration) -> Result<()> {
    let gateway = Gateway::of(member);
    let request = async |(): (), number: usize| {
        let key = encode(format!("/routes/{}", number % DOCUMENTS).as_bytes());
        let value = encode(&resources::json(number, 0, DOCUMENT_BYTES[number % DOCUMENT_BYTES.len()]));
        gateway.call("kv/put", json!({"key": key, "value": value})).await?;
        let response = gateway.call("kv/range", json!({"key": key})).await?;
        ensure!(response["kvs"].is_array(), "the gateway returned no key: {response}");
        anyhow::Ok(())
    };
    saturate(&[(); GATEWAY_CLIENTS], duration, request).await.map(drop)
}

pub(super) async fn renew_leases(clients: &[Client], duration: Duration) -> Result<()> {
    let mut leases = Vec::new();
    for _ in 0..HELD_LEASES {
        leases.push(LeaseId(clients[0].call(&pb::LeaseGrantRequest { ttl: 900, id: 0 }).await?.id));
    }
    let renewals = leases.repeat(RENEWALS);
    let renew = async |client: Client, _: usize| {
        if let (_, Some(error)) = client.keep_alive_each(&renewals).await {
            return Err(error.into());
        }
        anyhow::Ok(())
    };
    saturate(clients, duration, renew).await.map(drop)
}

/// Opens sessions that each own a key. Half are renewed and revoked, and the others expire.
pub(super) async fn use_leases(clients: &[Client], pace: Pace) -> Result<()> {
    pace.send(clients, hold_session).await?;
    until("the leases to expire", SHORT_TIMEOUT, async || {
        sleep(RETRY_PAUSE).await;
        let count = count_keys(&clients[0], SESSIONS).await?;
        ensure!(count == 0, "{count} of their keys remain");
        Ok(())
    })
    .await
}

async fn hold_session(client: Client, number: usize) -> Result<()> {
    let expires = number.is_multiple_of(2);
    let id = client.call(&pb::LeaseGrantRequest { ttl: if expires { 2 } else { 45 }, id: 0 }).await?.id;
    let request = pb::PutRequest { lease: id, ..put(format!("{SESSIONS}{id:x}").into(), "alive".into()) };
    match client.put(&request).await {
        // On a busy machine, the lease can expire first.
        Err(error) if expires && error.kind() == ErrorKind::LeaseNotFound => {}
        outcome => drop(outcome?),
    }
    if expires {
        return Ok(());
    }
    client.keep_alive_once(LeaseId(id)).await?;
    client.call(&pb::LeaseTimeToLiveRequest { id, keys: true }).await?;
    client.call(&pb::LeaseRevokeRequest { id }).await?;
    Ok(())
}
