//! Controls when mimalloc returns freed memory to the kernel.
//!
//! By default it keeps freed memory for a second, which saves page faults. Under a burst of large requests, that is
//! a quarter of a small member's memory limit.

use std::ffi::{c_int, c_long};

// Links the library.
use mimalloc as _;

/// The number of each option, its default and its eager value.
const OPTIONS: [(c_int, c_long, c_long); 3] = [
    // `mi_option_purge_delay`, in milliseconds
    (15, 1000, 0),
    // `mi_option_generic_collect`: the slow allocations after which a thread collects what other threads have freed
    (34, 10_000, 1),
    // `mi_option_page_full_retain`: the full pages of each size that a new thread keeps to itself
    (36, 2, 0),
];

// SAFETY: the signatures are those of mimalloc.h. The functions take no pointers and may be called from any thread.
#[expect(unsafe_code, reason = "the mimalloc crate does not expose its options")]
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    safe fn mi_option_set(option: c_int, value: c_long);
    #[cfg(test)]
    safe fn mi_option_get(option: c_int) -> c_long;
}

/// Returns the freed memory that waits for its delay. mimalloc looks at that delay only when it allocates or frees, so an
/// idle process would keep the memory.
pub fn release_freed() {
    mi_collect(true);
}

/// Makes the allocator return freed memory at once, or after its usual delay.
pub fn release_eagerly(is_eager: bool) {
    // Without a delay, mimalloc ignores the memory that is already scheduled for release.
    if is_eager {
        release_freed();
    }
    for (option, default, eager) in OPTIONS {
        mi_option_set(option, if is_eager { eager } else { default });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_numbers_select_options_with_the_known_defaults() {
        let values = || OPTIONS.map(|(option, ..)| mi_option_get(option));
        assert_eq!(values(), OPTIONS.map(|(_, default, _)| default));
        release_eagerly(true);
        assert_eq!(values(), OPTIONS.map(|(.., eager)| eager));
    }
}
