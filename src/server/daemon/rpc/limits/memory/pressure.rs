//! Measures the memory of this process, and slows clients down when it is near the limit.
//!
//! Bytes that clients send or are sent use up an allowance, and the memory is measured again when it is gone. The
//! allowance is a quarter of the free memory, so even a burst cannot pass the limit unnoticed. Under pressure, only
//! `server::overload` renews it, which limits the growth to a rate that its shedding can follow.
//!
//! The memory is the process's anonymous pages plus the kernel's socket buffers, which a cgroup charges to it too.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::thread::{self, Thread};
use std::time::Duration;

use kvorum_core::space::memory::Overload;
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep};

/// The shortest time between two renewals under pressure.
pub(crate) const TICK: Duration = Duration::from_millis(5);

/// A period with less traffic than this is quiet. Probes and a few small requests must not keep the monitor awake.
const QUIET_BYTES_MAX: i64 = 16 << 10;

static GAUGE: Mutex<Option<Gauge>> = Mutex::new(None);
static IS_HIGH: AtomicBool = AtomicBool::new(false);
static IS_CRITICAL: AtomicBool = AtomicBool::new(false);
static ALLOWANCE: AtomicI64 = AtomicI64::new(i64::MAX);
/// The bytes that may still be counted before the current period stops being quiet.
static QUIET_BYTES_LEFT: AtomicI64 = AtomicI64::new(0);
/// The socket buffers as the connections estimate them, and as the cgroup last reported them. The larger one counts.
static ESTIMATED_SOCKET_BYTES: AtomicU64 = AtomicU64::new(0);
static REPORTED_SOCKET_BYTES: AtomicU64 = AtomicU64::new(0);

struct Gauge {
    statm: File,
    limit_bytes: u64,
    /// Renews the allowance under pressure.
    monitor: Thread,
    is_releasing_eagerly: bool,
}

/// One measurement of the memory.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) bytes: u64,
    /// How much it may grow before it must be measured again.
    pub(crate) headroom_bytes: u64,
}

/// Starts measuring. The calling thread must call [`measure`] regularly, and is unparked when the pressure rises
/// or a period stops being quiet.
pub(crate) fn start(limit_bytes: u64) -> io::Result<()> {
    let (statm, monitor) = (File::open("/proc/self/statm")?, thread::current());
    *GAUGE.lock() = Some(Gauge { statm, limit_bytes, monitor, is_releasing_eagerly: false });
    Ok(())
}

pub(crate) fn stop() {
    *GAUGE.lock() = None;
    measure();
}

/// Measures the process, and renews the allowance.
pub(crate) fn measure() -> Option<Reading> {
    let reading = GAUGE.lock().as_mut().and_then(Gauge::measure);
    if reading.is_none() {
        IS_HIGH.store(false, Ordering::Relaxed);
        IS_CRITICAL.store(false, Ordering::Relaxed);
        ALLOWANCE.store(i64::MAX, Ordering::Relaxed);
    }
    reading
}

impl Gauge {
    fn measure(&mut self) -> Option<Reading> {
        let bytes = anonymous_bytes(&self.statm)? + socket_bytes();
        let at = Overload::of(self.limit_bytes);
        let is_eager = bytes >= if self.is_releasing_eagerly { at.keep_freed } else { at.release_freed };
        if std::mem::replace(&mut self.is_releasing_eagerly, is_eager) != is_eager {
            kvorum_allocator::release_eagerly(is_eager);
        }
        let headroom_bytes = if is_eager { at.slow_down } else { at.slow_down_early }.saturating_sub(bytes);
        let allowance = (headroom_bytes / 4).max(at.step);
        ALLOWANCE.store(allowance.cast_signed(), Ordering::Relaxed);
        IS_CRITICAL.store(bytes >= at.close_connections, Ordering::Relaxed);
        if !IS_HIGH.swap(headroom_bytes == 0, Ordering::Relaxed) && headroom_bytes == 0 {
            self.monitor.unpark();
        }
        Some(Reading { bytes, headroom_bytes })
    }
}

fn anonymous_bytes(statm: &File) -> Option<u64> {
    let mut buffer = [0; 128];
    let length = statm.read_at(&mut buffer, 0).ok()?;
    let mut pages = str::from_utf8(&buffer[..length]).ok()?.split(' ').skip(1).map(str::parse::<u64>);
    let (resident, shared) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(shared) * rustix::param::page_size() as u64)
}

fn socket_bytes() -> u64 {
    ESTIMATED_SOCKET_BYTES.load(Ordering::Relaxed).max(REPORTED_SOCKET_BYTES.load(Ordering::Relaxed))
}

/// Changes one connection's part of the socket buffers.
pub(super) fn replace_socket_estimate(old_bytes: usize, new_bytes: usize) {
    ESTIMATED_SOCKET_BYTES.fetch_add((new_bytes as u64).wrapping_sub(old_bytes as u64), Ordering::Relaxed);
}

pub(crate) fn report_socket_bytes(bytes: u64) {
    REPORTED_SOCKET_BYTES.store(bytes, Ordering::Relaxed);
}

/// While this holds, each budget admits one large request or response at a time.
pub(in crate::rpc) fn is_high() -> bool {
    IS_HIGH.load(Ordering::Relaxed)
}

/// While this holds, any growth makes the member shed connections.
pub(super) fn is_critical() -> bool {
    IS_CRITICAL.load(Ordering::Relaxed)
}

/// Deducts bytes that may stay in a buffer from the allowance.
pub(crate) fn count(bytes: usize) {
    count_work(bytes);
    ALLOWANCE.fetch_sub(bytes as i64, Ordering::Relaxed);
}

/// Like [`count`], for applied entries, which cannot wait.
pub(crate) fn count_applied(bytes: usize) {
    count_work(bytes);
    if !is_high() && ALLOWANCE.fetch_sub(bytes as i64, Ordering::Relaxed) <= bytes as i64 {
        measure();
    }
}

fn count_work(bytes: usize) {
    if is_quiet()
        && (1..=bytes as i64).contains(&QUIET_BYTES_LEFT.fetch_sub(bytes as i64, Ordering::Relaxed))
        && let Some(gauge) = &*GAUGE.lock()
    {
        gauge.monitor.unpark();
    }
}

/// Returns whether clients and the leader have sent next to no work in the current period.
pub(crate) fn is_quiet() -> bool {
    QUIET_BYTES_LEFT.load(Ordering::Relaxed) > 0
}

/// Starts the next period, and returns whether the last one was quiet.
pub(crate) fn end_period() -> bool {
    QUIET_BYTES_LEFT.swap(QUIET_BYTES_MAX, Ordering::Relaxed) > 0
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
    fn socket_buffers_count_as_memory() {
        let (statm, monitor) = (File::open("/proc/self/statm").unwrap(), thread::current());
        // The limit is so large that the other tests are not paced.
        let mut gauge = Gauge { statm, limit_bytes: 1 << 50, monitor, is_releasing_eagerly: false };
        let mut tebibytes = || gauge.measure().unwrap().bytes >> 40;
        replace_socket_estimate(0, 1 << 40);
        assert_eq!(tebibytes(), 1);
        report_socket_bytes(2 << 40);
        assert_eq!(tebibytes(), 2);
        replace_socket_estimate(1 << 40, 0);
        report_socket_bytes(0);
        assert_eq!(tebibytes(), 0);
    }

    #[test]
    fn touched_memory_is_measured() {
        let touched = std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!(anonymous_bytes(&File::open("/proc/self/statm").unwrap()).unwrap() >= touched.len() as u64);
    }
}
