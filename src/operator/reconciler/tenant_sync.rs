//! Keeps a cluster's tenants in line with `spec.tenants`.
//!
//! In steady state, a reconcile makes one List call, and one to each follower if a tenant has a quota.
//! The roles are read again only if the auth revision has changed.

mod refusals;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use kvorum_client::{Client, Error};
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::ClusterId;
use kvorum_planner::auth::KeyRange;
use kvorum_planner::observed::Observed;
use kvorum_planner::tenants::{self, Change, StoredTenant, TenantLimits, TenantsView, WritableRanges};
use kvorum_proto::authpb::permission::Type;
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use parking_lot::Mutex;

use self::refusals::Refusals;
use crate::leader_lease::LeaderLease;
use crate::members::Members;
use crate::platform::{PlatformError, chain};

const CONCURRENT_READS: usize = 16;
/// Keeps a reconcile short, so that adopting many roles cannot delay a repair.
const CHANGES_PER_RECONCILE: usize = 100;
const RESYNC_DELAY: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A restore or a recovery can rewind the auth revision.
type AuthVersion = (Option<ClusterId>, Epoch, u64);

/// The state that is kept between reconciles. Losing it costs one more read of the roles.
#[derive(Default)]
pub(crate) struct TenantSync {
    roles: Mutex<Option<(AuthVersion, Arc<WritableRanges>)>>,
    error: Mutex<Option<String>>,
    refusals: Mutex<Refusals>,
}

impl TenantSync {
    pub(crate) async fn observe(
        &self,
        members: &Members,
        observed: &Observed,
        auth: Option<&pb::AuthStatusResponse>,
    ) -> TenantsView {
        let Some(Ok(leader)) = tenants::may_exist(observed).then(|| members.leader(observed)) else {
            return TenantsView::default();
        };
        let listed = leader.call(&kvorumpb::TenantListRequest::default()).await.ok();
        let mut stored: Option<BTreeMap<_, _>> =
            listed.as_ref().map(|listed| listed.tenants.iter().cloned().filter_map(decode).collect());
        if let Some((listed, stored)) = listed.zip(stored.as_mut())
            && stored.values().any(|tenant| tenant.limits.quota_bytes.is_some())
        {
            let lists = list_on_followers(members, observed).await;
            let mut refusals = self.refusals.lock();
            refusals.update(lists.iter().chain([&listed]), observed.now);
            stored.iter_mut().for_each(|(name, tenant)| tenant.is_refused = refusals.is_recent(name));
        }
        let version = auth.map(|status| auth_version(observed, status));
        TenantsView {
            stored,
            roles: self
                .roles
                .lock()
                .clone()
                .filter(|(read, _)| Some(read) == version.as_ref())
                .map(|(_, roles)| roles),
            sync_error: self.error.lock().clone(),
        }
    }

    /// Updates the tenants if they may differ from the spec, and returns when to reconcile again.
    pub(crate) async fn sync(
        &self,
        members: &Members,
        leader_lease: &LeaderLease,
        observed: &Observed,
    ) -> Duration {
        if !tenants::may_sync(observed)
            || tenants::observed_diff(observed).is_some_and(|diff| diff.is_settled())
        {
            *self.error.lock() = None;
            return Duration::MAX;
        }
        let (Ok(leader), Some(_)) = (members.leader(observed), &observed.tenants.stored) else {
            return if observed.hibernates() { Duration::MAX } else { RETRY_DELAY };
        };
        let converge = async {
            let roles = self
                .roles(&leader, observed)
                .await
                .map_err(|error| PlatformError::new("read the roles", error))?;
            let diff = tenants::diff_with_roles(observed, &roles).unwrap_or_default();
            apply_all(&leader, leader_lease, observed, diff.changes).await
        };
        let result = converge.await;
        *self.error.lock() = result.as_ref().err().map(|error| format!("failed to {}", chain(error)));
        if result.is_ok() { RESYNC_DELAY } else { RETRY_DELAY }
    }

    /// Reads the version first, so that a concurrent change invalidates the result.
    async fn roles(&self, leader: &Client, observed: &Observed) -> Result<Arc<WritableRanges>, Error> {
        if let Some(roles) = &observed.tenants.roles {
            return Ok(roles.clone());
        }
        let version = auth_version(observed, &leader.call(&pb::AuthStatusRequest {}).await?);
        let names = leader.call(&pb::AuthRoleListRequest {}).await?.roles;
        let reads = stream::iter(names).map(|role| read_role(leader, role)).buffered(CONCURRENT_READS);
        let roles = Arc::new(reads.try_collect::<WritableRanges>().await?);
        *self.roles.lock() = Some((version, roles.clone()));
        Ok(roles)
    }
}

/// Only the member that receives a write counts its refusal.
async fn list_on_followers(members: &Members, observed: &Observed) -> Vec<kvorumpb::TenantListResponse> {
    let followers = observed.running().filter(|(_, status)| status.leader != Some(status.member));
    let lists = followers.map(async |(name, _)| {
        let client = members.client(observed.member(name).client_url()?).ok()?;
        client.call(&kvorumpb::TenantListRequest { serializable: true, permitted_only: false }).await.ok()
    });
    join_all(lists).await.into_iter().flatten().collect()
}

fn auth_version(observed: &Observed, status: &pb::AuthStatusResponse) -> AuthVersion {
    (observed.cluster_id(), observed.epoch(), status.auth_revision)
}

async fn read_role(leader: &Client, role: String) -> Result<(String, Vec<KeyRange>), Error> {
    let permissions = leader.call(&pb::AuthRoleGetRequest { role: role.clone() }).await?.perm;
    let writable = permissions.iter().filter(|permission| permission.perm_type() != Type::Read);
    Ok((
        role,
        writable.map(|range| KeyRange { key: range.key.to_vec(), end: range.range_end.to_vec() }).collect(),
    ))
}

/// A tenant that the server rejects, such as one with a very long prefix, does not hold up the others.
async fn apply_all(
    leader: &Client,
    leader_lease: &LeaderLease,
    observed: &Observed,
    changes: Vec<Change>,
) -> Result<(), PlatformError> {
    let namespace = &observed.cluster.namespace;
    let cluster = &observed.cluster.name;
    let mut result = Ok(());
    for change in changes.into_iter().take(CHANGES_PER_RECONCILE) {
        leader_lease.require(change.to_string())?;
        match apply(leader, change.clone()).await {
            Ok(()) => tracing::info!(namespace, cluster, %change, "updated the tenants"),
            Err(error) if error.reason() == Some(ReasonCode::TenantInvalid) => {
                result = Err(PlatformError::new(change.to_string(), error));
            }
            Err(error) => return Err(PlatformError::new(change.to_string(), error)),
        }
    }
    result
}

async fn apply(leader: &Client, change: Change) -> Result<(), Error> {
    match change {
        Change::Remove { name } => leader.call(&kvorumpb::TenantRemoveRequest { name }).await.map(drop),
        Change::Set { name, limits: TenantLimits { prefix, quota_bytes, history_quota_bytes } } => {
            let tenant = kvorumpb::Tenant {
                name,
                prefix: prefix.into(),
                quota_bytes,
                history_quota_bytes,
                managed: true,
            };
            leader.call(&kvorumpb::TenantSetRequest { tenant: Some(tenant) }).await.map(drop)
        }
    }
}

fn decode(status: kvorumpb::TenantStatus) -> Option<(String, StoredTenant)> {
    let kvorumpb::Tenant { name, prefix, quota_bytes, history_quota_bytes, managed } = status.tenant?;
    let tenant = StoredTenant {
        limits: TenantLimits { prefix: prefix.to_vec(), quota_bytes, history_quota_bytes },
        is_managed: managed,
        live_bytes: status.usage.map(|usage| usage.live_bytes),
        used_percent: status.used_percent,
        tightest_limit: status.tightest_limit,
        is_refused: false,
    };
    Some((name, tenant))
}
