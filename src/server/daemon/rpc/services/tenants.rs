//! The Tenants service, and the metrics that show the same numbers.

use std::sync::Arc;

use kvorum_core::types::LeaseId;
use kvorum_proto::kvorumpb as pb;
use kvorum_state::apply::{Command, State};
use kvorum_state::lease::Lease;
use kvorum_state::tenant::{Free, Refusal, SharedHistory, Tenant, Usage};
use kvorum_telemetry::metrics::Metrics;
use tonic::Status;

use super::consensus::Consensus;
use super::tenant_quota::Compaction;
use crate::rpc::pipeline::dispatch::Call;
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::status;

const LEASES_PER_PAGE: usize = 200;
const SHOWN_KEY_BYTES: usize = 256;

pub(super) struct Tenants {
    pub(super) compaction: Compaction,
    pub(super) headers: Headers,
    pub(super) consensus: Consensus,
}

impl Tenants {
    pub(super) async fn set(
        self: Arc<Self>,
        call: Call<pb::TenantSetRequest>,
    ) -> Result<pb::TenantSetResponse, Status> {
        let settings = Box::new(call.message.tenant.unwrap_or_default());
        self.consensus.propose(&call.caller, Command::SetTenant(settings)).await?;
        Ok(pb::TenantSetResponse {
            header: self.headers.now(),
            compacts_by_revision: self.compaction.is_by_revision,
        })
    }

    pub(super) async fn remove(
        self: Arc<Self>,
        call: Call<pb::TenantRemoveRequest>,
    ) -> Result<pb::TenantRemoveResponse, Status> {
        self.consensus.propose(&call.caller, Command::RemoveTenant(call.message.name)).await?;
        Ok(pb::TenantRemoveResponse { header: self.headers.now() })
    }

    pub(super) async fn get(
        self: Arc<Self>,
        call: Call<pb::TenantGetRequest>,
    ) -> Result<pb::TenantGetResponse, Status> {
        let tenant = self.find(call.message.name).await?;
        let status = describe(
            &tenant,
            &self.headers.state,
            self.consensus.handle.free_space(),
            self.compaction,
            &self.consensus.metrics,
        );
        Ok(pb::TenantGetResponse { header: self.headers.now(), status: Some(status) })
    }

    pub(super) async fn leases(
        self: Arc<Self>,
        call: Call<pb::TenantLeasesRequest>,
    ) -> Result<pb::TenantLeasesResponse, Status> {
        let pb::TenantLeasesRequest { name, first_id } = call.message;
        let tenant = self.find(name).await?;
        let describe = |(id, lease): (LeaseId, &Lease)| {
            let keys = lease.keys();
            let outside =
                keys.first().into_iter().chain(keys.last()).find(|key| !key.starts_with(&tenant.prefix));
            let outside_key =
                outside.map(|key| key.slice(..key.len().min(SHOWN_KEY_BYTES))).unwrap_or_default();
            pb::TenantLease { id: id.0, granted_ttl: lease.ttl, keys: keys.len() as u64, outside_key }
        };
        let header = self.headers.now();
        let table = self.headers.state.leases();
        let mut all = table.of_tenant(tenant.id, LeaseId(first_id.unwrap_or(i64::MIN))).map(describe);
        let leases = all.by_ref().take(LEASES_PER_PAGE).collect();
        Ok(pb::TenantLeasesResponse { header, leases, next_id: all.next().map(|next| next.id) })
    }

    async fn find(&self, name: String) -> Result<Arc<Tenant>, Status> {
        Tenant::check_name(&name).map_err(status::of_tenant)?;
        self.consensus.read_index().await?;
        self.headers
            .state
            .tenants()
            .get(&name)
            .cloned()
            .ok_or_else(|| status::of_tenant(Refusal::NotFound(name)))
    }

    pub(super) async fn list(
        self: Arc<Self>,
        call: Call<pb::TenantListRequest>,
    ) -> Result<pb::TenantListResponse, Status> {
        if !call.message.serializable {
            self.consensus.read_index().await?;
        }
        let (state, free) = (&self.headers.state, self.consensus.handle.free_space());
        let may_get = |name: &str| call.caller.check(&pb::TenantGetRequest { name: name.to_owned() }).is_ok();
        let tenants = state
            .tenants()
            .iter()
            .filter(|tenant| !call.message.permitted_only || may_get(&tenant.name))
            .map(|tenant| describe(tenant, state, free, self.compaction, &self.consensus.metrics))
            .collect();
        Ok(pb::TenantListResponse { header: self.headers.now(), tenants })
    }
}

fn describe(
    tenant: &Tenant,
    state: &State,
    free: Free,
    compaction: Compaction,
    metrics: &Metrics,
) -> pb::TenantStatus {
    let usage = Some(state.tenant_usage(tenant)).filter(|usage| usage.is_complete);
    let free = usage.map_or(free, |usage| compaction.complete(free, state, &usage));
    let tightest = usage.and_then(|usage| tenant.tightest_limit(&usage, free));
    pb::TenantStatus {
        tenant: Some(tenant.settings()),
        usage: usage.map(
            |Usage {
                 keys, live_bytes, history_bytes, leases, memory_bytes, history_memory_bytes, ..
             }| {
                pb::TenantUsage {
                    keys,
                    live_bytes,
                    history_bytes,
                    leases,
                    memory_bytes,
                    history_memory_bytes,
                }
            },
        ),
        shared_history: free.history.map(
            |SharedHistory { store_bytes, history_bytes, history_memory_bytes }| pb::SharedHistory {
                store_bytes,
                history_bytes,
                history_memory_bytes,
            },
        ),
        refused: metrics.tenants.refused.with_label_values(&[&tenant.name]).get(),
        used_percent: tightest.map(|(_, percent)| percent),
        tightest_limit: tightest.map_or("", |(limit, _)| limit.name()).to_owned(),
    }
}

/// Sets the gauges before a scrape. A value that is unknown or unlimited has no series.
pub(crate) fn refresh_tenant_metrics(state: &State, free: Free, compaction: Compaction, metrics: &Metrics) {
    let (tenants, gauges) = (state.tenants(), &metrics.tenants);
    gauges.retain(&tenants.iter().map(|tenant| tenant.name.as_str()).collect());
    for tenant in tenants.iter() {
        let pb::TenantStatus { usage, used_percent, .. } = describe(tenant, state, free, compaction, metrics);
        for (family, value) in [
            (&gauges.keys, usage.map(|usage| usage.keys as f64)),
            (&gauges.leases, usage.map(|usage| usage.leases as f64)),
            (&gauges.live_bytes, usage.map(|usage| usage.live_bytes as f64)),
            (&gauges.history_bytes, usage.map(|usage| usage.history_bytes as f64)),
            (&gauges.quota_bytes, tenant.quota_bytes.map(|bytes| bytes as f64)),
            (&gauges.history_quota_bytes, tenant.history_quota_bytes().map(|bytes| bytes as f64)),
            (&gauges.used_ratio, used_percent.map(|percent| percent as f64 / 100.0)),
        ] {
            match value {
                Some(value) => family.with_label_values(&[&tenant.name]).set(value),
                None => drop(family.remove_label_values(&[&tenant.name])),
            }
        }
    }
}
