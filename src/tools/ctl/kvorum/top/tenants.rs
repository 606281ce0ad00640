//! Collects the tenants for a report: their usage from the most current member, and their refusals from all.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use futures::future::join_all;

use super::members::Sample;
use crate::base::fail::describe;
use crate::kvorum::tenant::output::Row;
use crate::kvorum::tenant::warnings::list_locally;

/// Returns the fullest tenants first.
pub(super) async fn collect(samples: &[Sample]) -> Result<Vec<Row>, String> {
    let mut samples = Vec::from_iter(samples);
    samples.sort_by_key(|sample| {
        Reverse(sample.activity.as_ref().ok().and_then(|activity| Some(activity.header?.revision)))
    });
    let clients = samples.iter().filter_map(|sample| sample.client.as_ref());
    let lists = join_all(clients.map(|client| list_locally(client, false))).await;
    if lists.is_empty() {
        return Err("no member responded".to_owned());
    }
    let mut rows = BTreeMap::<String, Row>::new();
    for list in lists {
        for row in list.map_err(|error| describe(&error))?.iter().map(Row::new) {
            rows.entry(row.name.clone()).and_modify(|known| known.refused += row.refused).or_insert(row);
        }
    }
    let mut rows = Vec::from_iter(rows.into_values());
    rows.sort_by_key(|row| Reverse((row.used_percent, row.live_bytes)));
    Ok(rows)
}
