//! A registry in the key space of any etcd of today, or of a Kvorum: etcd's v3 discovery, its keys and values.

use std::time::Duration;

use kvorum_client::{self as client, Client, Code, ErrorKind, Names};
use kvorum_proto::etcdserverpb as pb;

use super::registrations::{self, Entry, OwnEntry, Refusal, Registrations};
use super::registry::{Registry, RegistryError};
use crate::flags::ServiceV3;

const PREFIX: &str = "/_etcd/registry";

/// A watch that has gone silent is given up after this; reading anew costs little.
const WAIT_WITHIN: Duration = Duration::from_secs(30);

pub(crate) struct RegistryV3<'a> {
    service: &'a ServiceV3,
    client: Client,
}

impl<'a> RegistryV3<'a> {
    /// # Errors
    /// Names the endpoint that is none, or the file that TLS cannot be spoken with.
    pub(crate) fn new(service: &'a ServiceV3, names: &Names) -> Result<Self, String> {
        let ServiceV3 { endpoints, timeouts, tls, user, .. } = service;
        if tls.by_default {
            tls.check()
                .map_err(|problem| format!("invalid TLS settings for the discovery service: {problem}"))?;
        }
        let client = Client::connect_with(tls.clone(), names.clone(), endpoints, *timeouts)
            .map_err(|error| format!("--discovery-endpoints: {error}"))?;
        let client = match user {
            Some(user) => client.as_user(user.clone()),
            None => client,
        };
        Ok(RegistryV3 { service, client })
    }

    /// A key of this token; etcd joins the parts so that no two slashes meet.
    fn key(&self, rest: &str) -> String {
        let token: Vec<&str> = self.service.token.split('/').filter(|part| !part.is_empty()).collect();
        format!("{PREFIX}/{}/{rest}", token.join("/"))
    }
}

impl Registry for RegistryV3<'_> {
    fn place(&self) -> String {
        format!("token {} at {}", self.service.token, self.service.endpoints.join(","))
    }

    async fn read(&self) -> Result<Registrations, RegistryError> {
        let key = self.key("_config/size").into_bytes();
        let size = self.client.range(&pb::RangeRequest { key: key.into(), ..Default::default() }).await;
        let size = match size.map_err(classify)?.kvs.first() {
            Some(kv) => {
                registrations::size(&String::from_utf8_lossy(&kv.value)).map_err(RegistryError::Final)?
            }
            None => return Err(RegistryError::Final(Refusal::SizeNotFound)),
        };
        let (key, range_end) = members(&self.key("members"));
        let request = pb::RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() };
        let mut answer = self.client.range(&request).await.map_err(classify)?;
        answer.kvs.sort_by_key(|kv| kv.create_revision);
        let entry = |kv: kvorum_proto::mvccpb::KeyValue| {
            let key = String::from_utf8_lossy(&kv.key).trim().to_owned();
            let value = String::from_utf8_lossy(&kv.value).trim().to_owned();
            let id = key.rsplit('/').next().unwrap_or_default().to_owned();
            Entry { id, value }
        };
        Ok(Registrations {
            size,
            // etcd passes over what no member can have written.
            entries: answer.kvs.into_iter().map(entry).filter(|entry| entry.value.contains('=')).collect(),
            index: answer.header.and_then(|header| u64::try_from(header.revision).ok()).unwrap_or_default(),
        })
    }

    async fn register(&self, own: &OwnEntry) -> Result<(), RegistryError> {
        let key = self.key(&format!("members/{}", own.id)).into_bytes();
        let unused = pb::Compare {
            result: pb::compare::CompareResult::Equal.into(),
            target: pb::compare::CompareTarget::Create.into(),
            key: key.clone().into(),
            target_union: Some(pb::compare::TargetUnion::CreateRevision(0)),
            ..Default::default()
        };
        let put = pb::PutRequest {
            key: key.into(),
            value: own.value.clone().into_bytes().into(),
            ..Default::default()
        };
        let put = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) };
        let txn = pb::TxnRequest { compare: vec![unused], success: vec![put], failure: Vec::new() };
        // An answer may have been lost on the way; whose the key is shows when it is read.
        self.client.txn(&txn).await.map(drop).map_err(classify)
    }

    async fn wait(&self, listing: &Registrations) {
        let (key, range_end) = members(&self.key("members"));
        let request = pb::WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision: i64::try_from(listing.index + 1).unwrap_or(i64::MAX),
            ..Default::default()
        };
        let event = async {
            let mut stream = self.client.watch(request).await.ok()?;
            while let Some(Ok(response)) = stream.next().await {
                if response.canceled || !response.events.is_empty() {
                    break;
                }
            }
            Some(())
        };
        // Whatever ends the wait, the roster is read anew, and that tells what is wrong.
        let _ = tokio::time::timeout(WAIT_WITHIN, event).await;
    }
}

/// All keys that begin so, as etcd asks for them.
fn members(prefix: &str) -> (Vec<u8>, Vec<u8>) {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        // The last byte is a letter.
        *last += 1;
    }
    (prefix.as_bytes().to_vec(), end)
}

/// What waiting does not mend is final.
fn classify(error: client::Error) -> RegistryError {
    match (error.kind(), error.code()) {
        // Somebody changes the users right now.
        (ErrorKind::InvalidToken, _) => RegistryError::Unreachable(error.to_string()),
        _ if error.is_denied() => RegistryError::Final(Refusal::Denied(error.to_string())),
        (
            _,
            Some(
                Code::InvalidArgument
                | Code::PermissionDenied
                | Code::Unimplemented
                | Code::FailedPrecondition,
            ),
        ) => RegistryError::Final(Refusal::BadEndpoint(error.to_string())),
        _ => RegistryError::Unreachable(error.to_string()),
    }
}
