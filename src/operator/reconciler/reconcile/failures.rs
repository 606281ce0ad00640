//! Remembers recently failed steps, so that the planner can put other work first.
//!
//! This state affects only the order of steps. After an operator restart, one more attempt restores it.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_planner::names::MemberName;
use kvorum_planner::step::Step;
use tokio::time::Instant;

/// A step regains its priority this long after its last attempt, so failing steps cannot starve each other.
const REMEMBERED_FOR: Duration = Duration::from_secs(15);

struct Failure {
    step: Step,
    error: String,
    at: Instant,
}

#[derive(Default)]
pub(super) struct Failures(Vec<Failure>);

impl Failures {
    /// Records the outcome of an attempt.
    pub(super) fn record(&mut self, step: &Step, error: Option<String>, now: Instant) {
        self.0.retain(|failure| !failure.step.is_same_action(step) && now - failure.at < REMEMBERED_FOR);
        self.0.extend(error.map(|error| Failure { step: step.clone(), error, at: now }));
    }

    /// Returns the error of the last attempt at `step`, if it failed.
    pub(super) fn error_of(&self, step: &Step) -> Option<String> {
        self.0.iter().find(|failure| failure.step == *step).map(|failure| failure.error.clone())
    }

    pub(super) fn steps(&self) -> Vec<Step> {
        self.0.iter().map(|failure| failure.step.clone()).collect()
    }

    /// Returns the error of each member whose start failed.
    pub(super) fn starts(&self) -> BTreeMap<MemberName, String> {
        let starts = self.0.iter().flat_map(|failure| {
            failure.step.starts().into_iter().map(|member| (member.clone(), failure.error.clone()))
        });
        starts.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_kept_until_the_step_succeeds_or_expires() {
        let stop = |ordinal| Step::Stop {
            member: MemberName::new("db", ordinal),
            basis: kvorum_planner::step::Basis::Spare,
        };
        let mut failures = Failures::default();
        let now = Instant::now();
        for ordinal in [0, 1, 1] {
            failures.record(&stop(ordinal), Some(format!("error {ordinal}")), now);
        }
        assert_eq!(failures.steps(), [stop(0), stop(1)]);
        assert_eq!(failures.error_of(&stop(0)).as_deref(), Some("error 0"));
        failures.record(&stop(0), None, now);
        assert_eq!(failures.steps(), [stop(1)]);
        failures.record(&Step::Nothing, None, now + REMEMBERED_FOR);
        assert_eq!(failures.steps(), []);
    }
}
