//! What the logs and `top` may know about each request and response.
//!
//! This is an allowlist. It never reads a value, a password, a hash or a token, so none can reach a log. A request
//! type without a description cannot be dispatched.

use std::any::Any;
use std::borrow::Cow;

use kvorum_core::types::MemberId;
use kvorum_proto::{etcdserverpb as pb, health, kvorumpb, v3electionpb as election, v3lockpb as lock};
use serde::Serialize;
use serde_json::{Value, json};

use super::{TEXT_BYTES_MAX, cut, printable};
use crate::rpc::wire::parse;

const PEER_URLS_MAX: usize = 8;

/// A request as it is observed.
pub(in crate::rpc) trait Describe {
    /// Whether the method can write or administer. Such a call is audited even if its request was never decoded.
    const AUDITED: bool = true;

    fn is_audited(&self) -> bool {
        Self::AUDITED
    }

    fn keys(&self, _keys: &mut Keys) {}

    /// Returns the arguments other than keys, for the audit log.
    fn arguments(&self) -> Value {
        Value::Null
    }

    /// Returns the name that a login claims. An unknown one may be a password typed into the wrong field.
    fn login_name(&self) -> Option<&str> {
        None
    }
}

/// A key, or a range if `range_end` is not empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct KeySpan {
    pub(super) key: Box<[u8]>,
    pub(super) range_end: Box<[u8]>,
}

impl KeySpan {
    /// Returns the whole prefix for a later page of a list, so that all pages count as one range.
    pub(super) fn unpaged(&self) -> Cow<'_, KeySpan> {
        let Some((last, stem)) = self.range_end.split_last() else { return Cow::Borrowed(self) };
        let length = self.range_end.len();
        if self.key.len() > length
            && self.key.starts_with(stem)
            && last.checked_sub(1) == Some(self.key[length - 1])
        {
            return Cow::Owned(KeySpan { key: self.key[..length].into(), range_end: self.range_end.clone() });
        }
        Cow::Borrowed(self)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Operation {
    Read,
    Put,
    Delete,
}

#[derive(Debug)]
pub(super) struct KeyUse {
    pub(super) operation: Operation,
    pub(super) span: KeySpan,
    pub(super) is_truncated: bool,
    /// The branch of the transaction. An operation in a nested one also depends on that one's comparisons.
    pub(super) branch: Option<&'static str>,
}

impl KeyUse {
    pub(super) fn is_write(&self) -> bool {
        self.operation != Operation::Read
    }
}

/// The first keys of a request, writes before reads. They are copies, because a slice would keep the values alive.
#[derive(Debug)]
pub(in crate::rpc) struct Keys {
    pub(super) uses: Vec<KeyUse>,
    limit: usize,
    has_all_writes: bool,
}

impl Keys {
    pub(super) fn first(request: &impl Describe, limit: usize) -> Keys {
        Keys { uses: Vec::new(), limit, has_all_writes: false }.fill(request)
    }

    /// Like [`Keys::first`], but the limit does not apply to writes. A client could otherwise hide one behind others.
    pub(super) fn with_all_writes(request: &impl Describe, limit: usize) -> Keys {
        Keys { uses: Vec::new(), limit, has_all_writes: true }.fill(request)
    }

    fn fill(mut self, request: &impl Describe) -> Keys {
        request.keys(&mut self);
        self
    }

    fn add(&mut self, operation: Operation, key: &[u8], range_end: &[u8], branch: Option<&'static str>) {
        if self.uses.len() >= self.limit && (operation == Operation::Read || !self.has_all_writes) {
            return;
        }
        // Kubernetes' update compares, puts and gets one key.
        let is_first = |first: &KeyUse| *first.span.key == *key && *first.span.range_end == *range_end;
        if operation == Operation::Read && self.uses.first().is_some_and(is_first) {
            return;
        }
        let span = KeySpan { key: cut(key).into(), range_end: cut(range_end).into() };
        let is_truncated = key.len().max(range_end.len()) > TEXT_BYTES_MAX;
        self.uses.push(KeyUse { operation, span, is_truncated, branch });
    }

    fn add_writes(&mut self, ops: &[pb::RequestOp], branch: &'static str, nested: &'static str) {
        use pb::request_op::Request;
        for request in ops.iter().filter_map(|op| op.request.as_ref()) {
            match request {
                Request::RequestPut(put) => self.add(Operation::Put, &put.key, b"", Some(branch)),
                Request::RequestDeleteRange(delete) => {
                    self.add(Operation::Delete, &delete.key, &delete.range_end, Some(branch));
                }
                Request::RequestTxn(txn) => {
                    self.add_writes(&txn.success, nested, nested);
                    self.add_writes(&txn.failure, nested, nested);
                }
                Request::RequestRange(_) => {}
            }
        }
    }

    fn add_reads(&mut self, txn: &pb::TxnRequest) {
        use pb::request_op::Request;
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(Request::RequestRange(range)) => range.keys(self),
                Some(Request::RequestTxn(txn)) => self.add_reads(txn),
                _ => {}
            }
        }
        txn.compare
            .iter()
            .for_each(|compare| self.add(Operation::Read, &compare.key, &compare.range_end, None));
    }
}

/// Implements [`Describe`] with the same body for several requests.
macro_rules! describe {
    ([$($request:ty),+ $(,)?] $body:tt) => { $(impl Describe for $request $body)+ };
}

/// Implements [`Describe`] for audited requests that have only arguments.
macro_rules! arguments {
    ($($request:ty: |$it:ident| $fields:tt;)+) => {$(
        impl Describe for $request {
            fn arguments(&self) -> Value {
                let $it = self;
                json!($fields)
            }
        }
    )+};
}

// A keep-alive changes no stored data.
describe!([
    pb::WatchRequest, pb::LeaseKeepAliveRequest, pb::LeaseTimeToLiveRequest, pb::LeaseLeasesRequest,
    pb::MemberListRequest, pb::StatusRequest, pb::HashRequest, pb::HashKvRequest,
    pb::AuthStatusRequest, pb::AuthUserGetRequest, pb::AuthUserListRequest,
    pb::AuthRoleGetRequest, pb::AuthRoleListRequest, kvorumpb::TenantGetRequest, kvorumpb::TenantListRequest,
    kvorumpb::TenantLeasesRequest, kvorumpb::RulesRequest,
    kvorumpb::StatusRequest, kvorumpb::ScanRequest, kvorumpb::InspectRequest,
    kvorumpb::ActivityRequest, kvorumpb::PrefixesRequest, kvorumpb::TimelineRequest, kvorumpb::HoldRequest,
    health::HealthCheckRequest, health::HealthListRequest,
] {
    const AUDITED: bool = false;
});

describe!([
    pb::DefragmentRequest, pb::SnapshotRequest, pb::AuthEnableRequest, pb::AuthDisableRequest,
    kvorumpb::BeginRequest, kvorumpb::LoadRequest, kvorumpb::ReplayRequest, kvorumpb::StageRequest,
    kvorumpb::PrepareRequest, kvorumpb::BuildRequest,
    kvorumpb::ExportAuthRequest, kvorumpb::PackRequest,
] {});

impl Describe for pb::RangeRequest {
    const AUDITED: bool = false;

    fn keys(&self, keys: &mut Keys) {
        keys.add(Operation::Read, &self.key, &self.range_end, None);
    }
}

impl Describe for pb::PutRequest {
    fn keys(&self, keys: &mut Keys) {
        keys.add(Operation::Put, &self.key, b"", None);
    }

    fn arguments(&self) -> Value {
        if self.lease == 0 { Value::Null } else { json!({ "lease": lease(self.lease) }) }
    }
}

impl Describe for pb::DeleteRangeRequest {
    fn keys(&self, keys: &mut Keys) {
        keys.add(Operation::Delete, &self.key, &self.range_end, None);
    }
}

impl Describe for pb::TxnRequest {
    fn is_audited(&self) -> bool {
        !parse::txn_is_read_only(self)
    }

    fn keys(&self, keys: &mut Keys) {
        keys.add_writes(&self.success, "success", "success/nested");
        keys.add_writes(&self.failure, "failure", "failure/nested");
        keys.add_reads(self);
    }
}

// These put a key below the name.
describe!([lock::LockRequest, election::CampaignRequest] {
    fn keys(&self, keys: &mut Keys) {
        keys.add(Operation::Put, &self.name, b"", None);
    }

    fn arguments(&self) -> Value {
        json!({ "lease": lease(self.lease) })
    }
});

impl Describe for lock::UnlockRequest {
    fn keys(&self, keys: &mut Keys) {
        keys.add(Operation::Delete, &self.key, b"", None);
    }
}

impl Describe for election::ProclaimRequest {
    fn keys(&self, keys: &mut Keys) {
        self.leader.iter().for_each(|leader| keys.add(Operation::Put, &leader.key, b"", None));
    }
}

impl Describe for election::ResignRequest {
    fn keys(&self, keys: &mut Keys) {
        self.leader.iter().for_each(|leader| keys.add(Operation::Delete, &leader.key, b"", None));
    }
}

impl Describe for election::LeaderRequest {
    const AUDITED: bool = false;

    fn keys(&self, keys: &mut Keys) {
        keys.add(Operation::Read, &self.name, b"", None);
    }
}

impl Describe for pb::AlarmRequest {
    fn is_audited(&self) -> bool {
        self.action != i32::from(pb::alarm_request::AlarmAction::Get)
    }

    fn arguments(&self) -> Value {
        let (action, alarm) = (self.action().as_str_name(), self.alarm().as_str_name());
        json!({ "action": action, "alarm": alarm, "member": member(self.member_id) })
    }
}

impl Describe for pb::LeaseGrantRequest {
    fn arguments(&self) -> Value {
        match self.id {
            0 => json!({ "ttl": self.ttl }),
            id => json!({ "ttl": self.ttl, "lease": lease(id) }),
        }
    }
}

impl Describe for pb::AuthenticateRequest {
    fn login_name(&self) -> Option<&str> {
        Some(&self.name)
    }
}

impl Describe for pb::AuthRoleGrantPermissionRequest {
    fn arguments(&self) -> Value {
        let permission = self.perm.clone().unwrap_or_default();
        json!({
            "role": printable(&self.name),
            "permission": permission.perm_type().as_str_name(),
            "key": printable(&permission.key),
            "range-end": printable(&permission.range_end),
        })
    }
}

impl Describe for kvorumpb::TenantSetRequest {
    fn arguments(&self) -> Value {
        let tenant = self.tenant.clone().unwrap_or_default();
        json!({
            "tenant": printable(&tenant.name),
            "prefix": printable(&tenant.prefix),
            "quota-bytes": tenant.quota_bytes,
            "history-quota-bytes": tenant.history_quota_bytes,
        })
    }
}

impl Describe for kvorumpb::SwitchRequest {
    fn arguments(&self) -> Value {
        use kvorumpb::switch_request::Action;
        let action = self.action.as_ref().map(|action| match action {
            Action::SyncAuth(_) => "sync-auth",
            Action::SyncLeases(_) => "sync-leases",
            Action::Report(_) => "report",
            Action::Forward(true) => "forward",
            Action::Forward(false) => "stop-forwarding",
            Action::Fence(_) => "fence",
            Action::Abort(_) => "abort",
            Action::Failover(_) => "failover",
            Action::Mirror(_) => "mirror",
            Action::Drain(_) => "drain",
            Action::Hold(_) => "hold",
            Action::StepBack(_) => "step-back",
            Action::Finish(_) => "finish",
            Action::ConfirmLock(_) => "confirm-lock",
            Action::Claim(_) => "claim",
            Action::AllowCompaction(_) => "allow-compaction",
            Action::Abandon(_) => "abandon",
            Action::Reclaim(_) => "reclaim",
        });
        json!({ "action": action })
    }
}

arguments! {
    pb::CompactionRequest: |it| { "revision": it.revision };
    pb::LeaseRevokeRequest: |it| { "lease": lease(it.id) };
    pb::MemberAddRequest: |it| { "peer-urls": peer_urls(&it.peer_ur_ls), "learner": it.is_learner };
    pb::MemberRemoveRequest: |it| { "member": member(it.id) };
    pb::MemberUpdateRequest: |it| { "member": member(it.id), "peer-urls": peer_urls(&it.peer_ur_ls) };
    pb::MemberPromoteRequest: |it| { "member": member(it.id) };
    kvorumpb::DrainClientsRequest: |it| { "member": member(it.member_id), "duration-ms": it.duration_ms };
    pb::MoveLeaderRequest: |it| { "member": member(it.target_id) };
    pb::DowngradeRequest: |it| { "action": it.action().as_str_name(), "version": printable(&it.version) };
    pb::AuthUserAddRequest: |it| { "user": printable(&it.name) };
    pb::AuthUserDeleteRequest: |it| { "user": printable(&it.name) };
    pb::AuthUserChangePasswordRequest: |it| { "user": printable(&it.name) };
    pb::AuthUserGrantRoleRequest: |it| { "user": printable(&it.user), "role": printable(&it.role) };
    pb::AuthUserRevokeRoleRequest: |it| { "user": printable(&it.name), "role": printable(&it.role) };
    pb::AuthRoleAddRequest: |it| { "role": printable(&it.name) };
    pb::AuthRoleDeleteRequest: |it| { "role": printable(&it.role) };
    pb::AuthRoleRevokePermissionRequest: |it| {
        "role": printable(&it.role), "key": printable(&it.key), "range-end": printable(&it.range_end)
    };
    kvorumpb::TenantRemoveRequest: |it| { "tenant": printable(&it.name) };
    kvorumpb::FollowRequest: |it| { "revision": it.revision };
    kvorumpb::AdoptRequest: |it| { "revision": it.revision };
    kvorumpb::CompactRequest: |it| { "revision": it.revision };
    kvorumpb::SealRequest: |it| { "kind": it.kind().as_str_name() };
    kvorumpb::PromoteRequest: |it| { "revision": it.revision };
}

/// IDs are written as etcdctl prints them. As numbers, they would lose digits in many JSON tools.
fn lease(id: i64) -> String {
    format!("{id:016x}")
}

fn member(id: u64) -> String {
    MemberId(id).to_string()
}

/// Leaves out everything up to an `@`, which may be a password.
fn peer_urls(urls: &[String]) -> Vec<String> {
    urls.iter().take(PEER_URLS_MAX).map(|url| printable(url.rsplit('@').next().unwrap_or_default())).collect()
}

/// What the audit log records of a response.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::rpc) struct Outcome {
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    succeeded: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<i64>,
    /// The ID of a new lease or member.
    #[serde(skip_serializing_if = "Option::is_none")]
    created: Option<String>,
}

impl Outcome {
    pub(in crate::rpc) fn of(response: &dyn Any) -> Outcome {
        let at = |header: &Option<pb::ResponseHeader>| Outcome {
            revision: header.as_ref().map(|header| header.revision),
            ..Outcome::default()
        };
        if let Some(put) = response.downcast_ref::<pb::PutResponse>() {
            at(&put.header)
        } else if let Some(txn) = response.downcast_ref::<pb::TxnResponse>() {
            Outcome { succeeded: Some(txn.succeeded), ..at(&txn.header) }
        } else if let Some(delete) = response.downcast_ref::<pb::DeleteRangeResponse>() {
            Outcome { deleted: Some(delete.deleted), ..at(&delete.header) }
        } else if let Some(revoke) = response.downcast_ref::<pb::LeaseRevokeResponse>() {
            at(&revoke.header)
        } else if let Some(grant) = response.downcast_ref::<pb::LeaseGrantResponse>() {
            Outcome { created: Some(lease(grant.id)), ..Outcome::default() }
        } else if let Some(add) = response.downcast_ref::<pb::MemberAddResponse>() {
            Outcome { created: add.member.as_ref().map(|added| member(added.id)), ..Outcome::default() }
        } else {
            Outcome::default()
        }
    }

    /// Keeps only the server's own texts, because a parser's error may quote the request.
    pub(super) fn of_error(message: &str) -> Outcome {
        let is_own =
            ["etcdserver: ", "kvorum: the write was applied"].iter().any(|start| message.starts_with(start));
        let error = is_own.then(|| printable(message));
        Outcome { error, ..Outcome::default() }
    }
}

#[cfg(test)]
mod tests {
    use pb::request_op::Request;

    use super::*;

    fn op(request: Request) -> pb::RequestOp {
        pb::RequestOp { request: Some(request) }
    }

    fn put(key: &str) -> pb::RequestOp {
        op(Request::RequestPut(pb::PutRequest { key: key.to_owned().into(), ..Default::default() }))
    }

    #[test]
    fn nothing_pushes_a_write_out_of_the_record() {
        let get = op(Request::RequestRange(pb::RangeRequest { key: "read".into(), ..Default::default() }));
        let nested =
            op(Request::RequestTxn(pb::TxnRequest { failure: vec![put("b")], ..Default::default() }));
        let txn = pb::TxnRequest {
            compare: vec![pb::Compare { key: "a".into(), ..Default::default() }],
            success: vec![get, put("a"), nested],
            failure: vec![put(&"c".repeat(9000))],
        };
        let keys = Keys::first(&txn, 10);
        let uses = keys.uses.iter().map(|used| (used.span.key.len(), used.branch, used.is_truncated));
        let expected = [
            (1, Some("success"), false),
            (1, Some("success/nested"), false),
            (TEXT_BYTES_MAX, Some("failure"), true),
            (4, None, false),
        ];
        assert_eq!(uses.collect::<Vec<_>>(), expected);
        let lengths = |keys: Keys| keys.uses.iter().map(|used| used.span.key.len()).collect::<Vec<_>>();
        assert_eq!(lengths(Keys::first(&txn, 1)), [1]);
        assert_eq!(lengths(Keys::with_all_writes(&txn, 1)), [1, 1, TEXT_BYTES_MAX]);
    }

    #[test]
    fn the_pages_of_a_list_are_one_range() {
        for (key, range_end, start) in [
            ("/pods/web\0", "/pods0", "/pods/"),
            ("/pods/", "/pods0", "/pods/"),
            ("/nodes/a", "/pods0", "/nodes/a"),
            ("ab", "\0", "ab"),
            ("ab", "", "ab"),
        ] {
            let span = KeySpan { key: key.as_bytes().into(), range_end: range_end.as_bytes().into() };
            assert_eq!(&*span.unpaged().key, start.as_bytes());
        }
    }

    #[test]
    fn a_peer_url_loses_its_password() {
        let urls = ["http://a:2380", "http://user:p@ss@b:2380"].map(str::to_owned);
        assert_eq!(peer_urls(&urls), ["http://a:2380", "b:2380"]);
    }
}
