//! Forecasts when each limit is reached, from its net growth in the last ten minutes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kvorum_core::space::{Forecast, Limit, Usage, scale};
use tokio::time::Instant;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
const WINDOW: Duration = Duration::from_mins(10);
/// A member that has just started is replaying or catching up, which says nothing about the write rate.
const WARM_UP: Duration = Duration::from_secs(30);
const YEAR_SECONDS: u64 = 365 * 86_400;

#[derive(Default)]
pub(super) struct Growth {
    started: Option<Instant>,
    samples: BTreeMap<Limit, VecDeque<(Instant, u64)>>,
}

impl Growth {
    /// Records a measurement, and returns it with its forecast.
    pub(super) fn record(&mut self, usage: Usage, now: Instant) -> Usage {
        if now < *self.started.get_or_insert(now) + WARM_UP {
            return usage;
        }
        let samples = self.samples.entry(usage.limit).or_default();
        if samples.back().is_none_or(|(time, _)| now >= *time + SAMPLE_INTERVAL) {
            samples.retain(|(time, _)| now <= *time + WINDOW);
            samples.push_back((now, usage.used_bytes));
        }
        let (then, before) = samples[0];
        let (elapsed, grown) = (now.saturating_duration_since(then), usage.used_bytes.saturating_sub(before));
        let seconds = scale(elapsed.as_secs(), usage.limit_bytes.saturating_sub(usage.used_bytes), grown);
        let forecast = if elapsed < WARM_UP {
            Forecast::Unknown
        } else if grown == 0 || seconds > YEAR_SECONDS {
            Forecast::Steady
        } else {
            Forecast::FullInSeconds(seconds)
        };
        Usage { forecast, ..usage }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forecast_is_unknown_at_first_and_then_follows_the_recent_rate() {
        let (mut growth, start) = (Growth::default(), Instant::now());
        let forecasts = Vec::from_iter((0..2000).map(|second: u64| {
            let (used_bytes, forecast) = (10 * second.min(1000), Forecast::Unknown);
            let usage =
                Usage { limit: Limit::Quota, limit_bytes: 50_000, used_bytes, history_bytes: 0, forecast };
            growth.record(usage, start + Duration::from_secs(second)).forecast
        }));
        assert_eq!(forecasts[59], Forecast::Unknown);
        assert_eq!(forecasts[1000], Forecast::FullInSeconds(4000));
        assert_eq!(forecasts[1700], Forecast::Steady);
    }
}
