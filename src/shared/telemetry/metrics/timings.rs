//! Times by what was done and whether it succeeded.

use std::time::Duration;

use prometheus::{Histogram, HistogramVec};

/// A family whose last two labels are what was done and `success`. Each pair is looked up once by whoever keeps a
/// clone, and shown only when it was met.
#[derive(Clone)]
pub struct Timings {
    family: HistogramVec,
    /// Values of the labels before those two.
    first: &'static [&'static str],
    met: Vec<(&'static str, bool, Histogram)>,
}

impl Timings {
    pub(super) fn new(family: HistogramVec, first: &'static [&'static str]) -> Timings {
        Timings { family, first, met: Vec::new() }
    }

    pub fn observe(&mut self, what: &'static str, succeeded: bool, took: Duration) {
        let seconds = took.as_secs_f64();
        if let Some((.., met)) = self.met.iter().find(|met| (met.0, met.1) == (what, succeeded)) {
            return met.observe(seconds);
        }
        let success = if succeeded { "true" } else { "false" };
        let labels: Vec<&str> = self.first.iter().copied().chain([what, success]).collect();
        let met = self.family.with_label_values(&labels);
        met.observe(seconds);
        self.met.push((what, succeeded, met));
    }
}
