//! The histograms in which openraft counts sizes of batches, without the counting: only
//! `Raft::runtime_stats` reads them, which our openraft does not have (docs/decisions/0010).
//!
//! What openraft names is here. What writes does nothing; what reads panics and says why, so that nobody who turns
//! the feature on takes zeros for figures.

use std::fmt;
use std::marker::PhantomData;

const NOT_COUNTED: &str =
    "openraft's statistics are not counted here: take base2histogram out of [patch.crates-io] in Cargo.toml";

/// Takes values and keeps none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    #[expect(clippy::new_without_default, reason = "openraft asks for no more")]
    pub fn new() -> Self {
        Self(PhantomData)
    }

    pub fn record(&mut self, _value: u64) {}

    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// # Panics
    /// Always.
    pub fn percentile_stats(&self) -> PercentileStats {
        panic!("{NOT_COUNTED}")
    }
}

/// Values under which so many of a thousand samples lie: `p0_1` one, `p99_9` 999.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Several histograms, one under the other.
pub struct AsciiChart;

impl AsciiChart {
    #[expect(clippy::new_without_default, reason = "openraft asks for no more")]
    pub fn new() -> Self {
        Self
    }

    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }

    /// # Panics
    /// Always.
    pub fn detailed(&self) -> &'static str {
        panic!("{NOT_COUNTED}")
    }
}
