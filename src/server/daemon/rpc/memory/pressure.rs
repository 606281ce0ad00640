//! Measures the memory of this process, and slows clients down when it is near the limit.
//!
//! Bytes that clients send or are sent use up an allowance, and the memory is measured again when it is gone. The
//! allowance is half of the free memory, so even a burst cannot pass the limit unnoticed. Under pressure, only
//! `server::overload` renews it, which limits the growth to a rate that its shedding can follow.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::task::{Context, Poll, ready};
use std::thread::{self, Thread};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Sleep, sleep};

/// The shortest time between two renewals under pressure.
pub(crate) const TICK: Duration = Duration::from_millis(5);
/// The allowance under pressure, as a part of the limit. It is 100 MiB a second for a limit of 128 MiB.
const ALLOWANCE_DIVISOR: u64 = 256;

static GAUGE: Mutex<Option<Gauge>> = Mutex::new(None);
static IS_HIGH: AtomicBool = AtomicBool::new(false);
static ALLOWANCE: AtomicI64 = AtomicI64::new(i64::MAX);

struct Gauge {
    statm: File,
    limit_bytes: u64,
    /// Renews the allowance under pressure.
    monitor: Thread,
    is_releasing_eagerly: bool,
}

/// Returns the memory at which the pressure is high.
pub(crate) fn high_bytes(limit_bytes: u64) -> u64 {
    limit_bytes / 4 * 3
}

/// Starts measuring. The calling thread must call [`measure`] regularly, and is unparked when the pressure rises.
pub(crate) fn start(limit_bytes: u64) -> io::Result<()> {
    let (statm, monitor) = (File::open("/proc/self/statm")?, thread::current());
    *GAUGE.lock() = Some(Gauge { statm, limit_bytes, monitor, is_releasing_eagerly: false });
    Ok(())
}

pub(crate) fn stop() {
    *GAUGE.lock() = None;
    measure();
}

/// Returns the anonymous memory of the process, and renews the allowance.
pub(crate) fn measure() -> Option<u64> {
    let mut gauge = GAUGE.lock();
    let Some((gauge, bytes)) =
        gauge.as_mut().and_then(|gauge| anonymous_bytes(&gauge.statm).map(|bytes| (gauge, bytes)))
    else {
        IS_HIGH.store(false, Ordering::Relaxed);
        ALLOWANCE.store(i64::MAX, Ordering::Relaxed);
        return None;
    };
    let eager_bytes = gauge.limit_bytes / 8 * if gauge.is_releasing_eagerly { 3 } else { 4 };
    if gauge.is_releasing_eagerly != (bytes >= eager_bytes) {
        gauge.is_releasing_eagerly = bytes >= eager_bytes;
        kvorum_allocator::release_eagerly(gauge.is_releasing_eagerly);
    }
    let free_bytes = high_bytes(gauge.limit_bytes).saturating_sub(bytes);
    ALLOWANCE
        .store((free_bytes / 2).max(gauge.limit_bytes / ALLOWANCE_DIVISOR).cast_signed(), Ordering::Relaxed);
    if !IS_HIGH.swap(free_bytes == 0, Ordering::Relaxed) && free_bytes == 0 {
        gauge.monitor.unpark();
    }
    Some(bytes)
}

fn anonymous_bytes(statm: &File) -> Option<u64> {
    let mut buffer = [0; 128];
    let length = statm.read_at(&mut buffer, 0).ok()?;
    let mut pages = str::from_utf8(&buffer[..length]).ok()?.split(' ').skip(1).map(str::parse::<u64>);
    let (resident, shared) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(shared) * rustix::param::page_size() as u64)
}

/// While this holds, each budget admits one large request or response at a time.
pub(in crate::rpc) fn is_high() -> bool {
    IS_HIGH.load(Ordering::Relaxed)
}

/// Deducts bytes that may stay in a buffer from the allowance.
pub(crate) fn count(bytes: usize) {
    ALLOWANCE.fetch_sub(bytes as i64, Ordering::Relaxed);
}

/// Waits while the allowance is used up.
pub(in crate::rpc) async fn pace() {
    let mut pacer = Pacer::default();
    std::future::poll_fn(|context| pacer.poll_ready(context)).await;
}

/// Like [`pace`], for a `poll` function.
#[derive(Default)]
pub(crate) struct Pacer(Option<Pin<Box<Sleep>>>);

impl Pacer {
    pub(crate) fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while ALLOWANCE.load(Ordering::Relaxed) <= 0 {
            if is_high() {
                ready!(self.0.get_or_insert_with(|| Box::pin(sleep(TICK))).as_mut().poll(context));
                self.0 = None;
            } else {
                measure();
            }
        }
        self.0 = None;
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn touched_memory_is_measured() {
        let touched = std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!(anonymous_bytes(&File::open("/proc/self/statm").unwrap()).unwrap() >= touched.len() as u64);
    }
}
