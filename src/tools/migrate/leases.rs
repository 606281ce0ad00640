//! Reads and renews all leases of a cluster, many at a time.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use kvorum_client::{Client, Error};
use kvorum_core::types::LeaseId;
use kvorum_proto::etcdserverpb as pb;

pub(crate) const IN_FLIGHT: usize = 64;
/// Up to this many leases are read again although they are known, in case an ID was reused with another TTL.
const REREAD_MAX: usize = 32;

/// The granted TTL in seconds, by lease ID.
pub(crate) type Ttls = BTreeMap<i64, i64>;

pub(crate) async fn list(client: &Client) -> Result<BTreeSet<i64>, Error> {
    Ok(client.call(&pb::LeaseLeasesRequest {}).await?.leases.iter().map(|lease| lease.id).collect())
}

/// Returns the leases that exist now. Most TTLs may come from `known`.
pub(crate) async fn read(client: &Client, known: &Ttls) -> Result<Ttls, Error> {
    let ids = list(client).await?;
    let rereads = ids.len() <= REREAD_MAX;
    let ttl_of = |id| async move {
        match known.get(&id).filter(|_| !rereads) {
            Some(ttl) => Ok::<_, Error>((id, *ttl)),
            None => Ok((id, client.call(&pb::LeaseTimeToLiveRequest { id, keys: false }).await?.granted_ttl)),
        }
    };
    let mut ttls: Ttls = stream::iter(ids).map(ttl_of).buffer_unordered(IN_FLIGHT).try_collect().await?;
    ttls.retain(|_, ttl| *ttl > 0);
    Ok(ttls)
}

/// Renews the leases, and returns those that exist.
pub(crate) async fn renew(client: &Client, ids: BTreeSet<i64>) -> Result<Ttls, Error> {
    let ids: Vec<_> = ids.into_iter().map(LeaseId).collect();
    match client.keep_alive_each(&ids).await {
        (_, Some(error)) => Err(error),
        (leases, None) => {
            Ok(leases.iter().filter(|lease| lease.ttl > 0).map(|lease| (lease.id, lease.ttl)).collect())
        }
    }
}
