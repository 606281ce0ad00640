//! Periodic timers that fire together.
//!
//! Waking the Raft thread costs an idle member more than the work that it then does. Each periodic timer therefore
//! fires at a multiple of its period, counted from one epoch: a timer of 500 ms shares its wake-up with one of 100 ms.

use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::Host;

impl Host {
    /// Returns an interval whose first tick is due at once, and which skips missed ticks.
    pub(crate) fn interval(&self, period: Duration) -> Interval {
        let mut interval = interval_at(self.next_tick(period) - period, period);
        interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
        interval
    }

    /// Returns the next multiple of `period`, which is at most one period away.
    pub(crate) fn next_tick(&self, period: Duration) -> Instant {
        let now = Instant::now();
        let into_period = (now - self.epoch).as_nanos() % period.as_nanos();
        now + period - Duration::from_nanos_u128(into_period)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timers_that_start_at_different_times_fire_together() {
        let (host, millis) = (Host::current().unwrap(), Duration::from_millis);
        sleep(millis(130)).await;
        let mut interval = host.interval(millis(100));
        let mut fired = Vec::new();
        for pause in [0, 0, 250, 0] {
            sleep(millis(pause)).await;
            interval.tick().await;
            fired.push(host.epoch.elapsed().as_millis());
        }
        assert_eq!(fired, [130, 200, 450, 500]);
        assert_eq!(host.next_tick(millis(500)) - host.epoch, millis(1000));
    }
}
