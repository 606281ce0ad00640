//! Measures what one operation costs the members and the tools together.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::cluster::{Cluster, Network};
use crate::figures::Figures;
use crate::usage::{DeviceMeter, children_cpu_seconds};
use crate::wait::{OPERATION_TIMEOUT, within};

/// How long CPU time and bytes are still counted after the operation, for deferred work.
const SETTLE: Duration = Duration::from_secs(2);

pub(super) struct Cost {
    pub figures: Figures,
    peer_bytes: u64,
}

impl Cost {
    pub(super) fn with_traffic(mut self) -> Figures {
        self.figures.push(("MB between members", self.peer_bytes as f64 / 1e6));
        self.figures
    }
}

pub(super) async fn measure(
    cluster: &mut Cluster,
    operation: impl AsyncFnOnce(&mut Cluster) -> Result<()>,
) -> Result<Cost> {
    let peer_bytes = |cluster: &Cluster| cluster.spec.network.as_ref().map_or(0, Network::bytes);
    let device = DeviceMeter::start();
    let (cpu_before, bytes_before) = (children_cpu_seconds(&cluster.pids())?, peer_bytes(cluster));
    let started = Instant::now();
    within(OPERATION_TIMEOUT, operation(cluster)).await?;
    let elapsed = started.elapsed();
    tokio::time::sleep(SETTLE).await;
    Ok(Cost {
        peer_bytes: peer_bytes(cluster) - bytes_before,
        figures: vec![
            ("CPU s", children_cpu_seconds(&cluster.pids())? - cpu_before),
            ("time s", elapsed.as_secs_f64()),
            ("MB written", device.written_bytes().unwrap_or(f64::NAN) / 1e6),
        ],
    })
}
