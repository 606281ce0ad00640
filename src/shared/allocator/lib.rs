//! Controls when mimalloc returns freed memory to the kernel.
//!
//! By default it keeps freed memory for a second, which saves page faults. Under a burst of large requests, that is
//! a quarter of a small member's memory limit.

use std::ffi::{c_int, c_long};

// Links the library.
use mimalloc as _;

/// `mi_option_purge_delay`
const PURGE_DELAY: c_int = 15;
const DEFAULT_DELAY_MILLIS: c_long = 1000;

// SAFETY: the signatures are those of mimalloc.h. The functions take no pointers and may be called from any thread.
#[expect(unsafe_code, reason = "the mimalloc crate does not expose its options")]
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    safe fn mi_option_set(option: c_int, value: c_long);
    #[cfg(test)]
    safe fn mi_option_get(option: c_int) -> c_long;
}

/// Makes the allocator return freed memory at once, or after its usual delay.
#[doc(hidden)]
pub fn release_eagerly(is_eager: bool) {
    // Without a delay, mimalloc ignores the memory that is already scheduled for release.
    if is_eager {
        mi_collect(true);
    }
    mi_option_set(PURGE_DELAY, if is_eager { 0 } else { DEFAULT_DELAY_MILLIS });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_option_is_the_purge_delay() {
        assert_eq!(mi_option_get(PURGE_DELAY), DEFAULT_DELAY_MILLIS);
        release_eagerly(true);
        assert_eq!(mi_option_get(PURGE_DELAY), 0);
    }
}
