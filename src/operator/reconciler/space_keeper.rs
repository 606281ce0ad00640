//! Performs the requests that [`kvorum_planner::space`] needs: it lists the largest prefixes, and disarms the NOSPACE alarm.

use std::sync::Arc;
use std::time::Duration;

use kvorum_api::PrefixUsage;
use kvorum_client::{Client, Error};
use kvorum_planner::observed::Observed;
use kvorum_planner::space::needs_prefixes;
use kvorum_proto::etcdserverpb::AlarmType;
use kvorum_proto::kvorumpb::{PrefixSize, PrefixesRequest};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::members::Members;

const SCAN_INTERVAL: Duration = Duration::from_secs(300);

/// A scan reads the whole key index.
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);

/// The schema's limits for `status.autoGrow.largestPrefixes`.
const PREFIXES_MAX: usize = 5;
const PREFIX_CHARACTERS_MAX: usize = 128;

/// The last scan. It runs in the background, so that it cannot delay a repair.
#[derive(Default)]
pub(crate) struct PrefixScan {
    started: Mutex<Option<Instant>>,
    result: Arc<Mutex<Option<Vec<PrefixUsage>>>>,
}

impl PrefixScan {
    /// Returns the latest result, and starts a scan if one is due.
    pub(crate) fn refresh(&self, members: &Members, observed: &Observed) -> Option<Vec<PrefixUsage>> {
        let mut started = self.started.lock();
        if !needs_prefixes(observed) {
            (*started, *self.result.lock()) = (None, None);
        } else if started.is_none_or(|time| time.elapsed() >= SCAN_INTERVAL)
            && let Ok(leader) = members.leader(observed)
        {
            *started = Some(Instant::now());
            let result = Arc::clone(&self.result);
            let cluster = observed.cluster.name.clone();
            tokio::spawn(async move {
                match scan(leader.with_call_timeout(SCAN_TIMEOUT)).await {
                    Ok(largest) => *result.lock() = Some(largest),
                    Err(error) => tracing::warn!(cluster, %error, "failed to list the largest prefixes"),
                }
            });
        }
        self.result.lock().clone()
    }
}

async fn scan(leader: Client) -> Result<Vec<PrefixUsage>, Error> {
    let response = leader.call(&PrefixesRequest { depth: 2, ..PrefixesRequest::default() }).await?;
    let describe = |size: &PrefixSize| PrefixUsage {
        prefix: size.prefix.escape_ascii().take(PREFIX_CHARACTERS_MAX).map(char::from).collect(),
        live_bytes: size.live_bytes.try_into().unwrap_or(i64::MAX),
        history_bytes: size.history_bytes.try_into().unwrap_or(i64::MAX),
    };
    Ok(response.largest.iter().take(PREFIXES_MAX).map(describe).collect())
}

/// Disarms the NOSPACE alarms that the operator manages.
pub(crate) async fn disarm(members: &Members, observed: &Observed) -> Result<(), Error> {
    let leader = members.leader(observed)?;
    for alarm in leader.alarms().await?.alarms.iter().filter(|alarm| alarm.alarm() == AlarmType::Nospace) {
        if kvorum_planner::space::may_disarm(observed, kvorum_core::types::MemberId(alarm.member_id)) {
            leader.disarm(alarm).await?;
        }
    }
    Ok(())
}
