//! Whether the measured memory of this process is near its limit. `server::overload` does the measuring.

use std::sync::atomic::{AtomicBool, Ordering};

static IS_HIGH: AtomicBool = AtomicBool::new(false);

pub(crate) fn set(is_high: bool) {
    IS_HIGH.store(is_high, Ordering::Relaxed);
}

/// While this holds, each budget admits one large request or response at a time.
pub(in crate::rpc) fn is_high() -> bool {
    IS_HIGH.load(Ordering::Relaxed)
}
