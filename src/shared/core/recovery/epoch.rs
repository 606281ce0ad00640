//! Epochs fence a recovered cluster from its old members. Each recovery begins a new one, and members refuse peers
//! of any other.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The number of recoveries and the ID of the latest plan, written `0` or `COUNTER-PLAN`. Two independent recoveries
/// have the same counter and different plans, so epochs are not ordered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Epoch {
    counter: u64,
    plan: Option<PlanId>,
}

/// Names one recovery plan: 1 to 40 lower-case letters and digits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct PlanId(String);

/// An invalid epoch or plan ID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanIdError {
    #[error("plan {0:?}: must be 1 to {PLAN_ID_MAX} lower-case letters and digits")]
    Plan(String),
    #[error("epoch {0:?}: must be 0, or a positive number and a plan ID, such as 1-{PLAN_EXAMPLE}")]
    Epoch(String),
}

const PLAN_ID_MAX: usize = 40;
const PLAN_EXAMPLE: &str = "7f3c09";

impl Epoch {
    /// Returns the epoch that `plan` begins after this one.
    #[must_use]
    pub fn next(&self, plan: PlanId) -> Epoch {
        Epoch { counter: self.counter + 1, plan: Some(plan) }
    }

    /// Returns the number of recoveries.
    pub fn counter(&self) -> u64 {
        self.counter
    }

    /// Returns whether the cluster has never been recovered.
    pub fn is_first(&self) -> bool {
        self.plan.is_none()
    }

    /// Returns the plan that began this epoch, or `None` for the first.
    pub fn plan(&self) -> Option<&PlanId> {
        self.plan.as_ref()
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.plan {
            None => self.counter.fmt(f),
            Some(plan) => write!(f, "{}-{plan}", self.counter),
        }
    }
}

impl FromStr for Epoch {
    type Err = PlanIdError;

    fn from_str(text: &str) -> Result<Epoch, PlanIdError> {
        if text == "0" {
            return Ok(Epoch::default());
        }
        let wrong = || PlanIdError::Epoch(text.to_owned());
        let (counter, plan) = text.split_once('-').ok_or_else(wrong)?;
        let counter: u64 = counter.parse().ok().filter(|counter| *counter > 0).ok_or_else(wrong)?;
        Ok(Epoch { counter, plan: Some(plan.parse()?) })
    }
}

impl PlanId {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PlanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for PlanId {
    type Err = PlanIdError;

    fn from_str(text: &str) -> Result<PlanId, PlanIdError> {
        let right = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
        if text.is_empty() || text.len() > PLAN_ID_MAX || !text.bytes().all(right) {
            return Err(PlanIdError::Plan(text.to_owned()));
        }
        Ok(PlanId(text.to_owned()))
    }
}

impl From<Epoch> for String {
    fn from(epoch: Epoch) -> String {
        epoch.to_string()
    }
}

impl TryFrom<String> for Epoch {
    type Error = PlanIdError;
    fn try_from(text: String) -> Result<Epoch, PlanIdError> {
        text.parse()
    }
}

impl From<PlanId> for String {
    fn from(plan: PlanId) -> String {
        plan.0
    }
}

impl TryFrom<String> for PlanId {
    type Error = PlanIdError;
    fn try_from(text: String) -> Result<PlanId, PlanIdError> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_is_read_as_it_is_written() {
        let first = Epoch::default();
        let second = first.next("7f3c09".parse().unwrap());
        let third = second.next("aa".parse().unwrap());
        assert_eq!([&first, &second, &third].map(Epoch::to_string), ["0", "1-7f3c09", "2-aa"]);
        for epoch in [first, second, third] {
            assert_eq!(epoch.to_string().parse(), Ok(epoch));
        }
    }

    #[test]
    fn two_recoveries_that_know_nothing_of_each_other_differ() {
        let founded = Epoch::default();
        assert_ne!(founded.next("a".parse().unwrap()), founded.next("b".parse().unwrap()));
    }

    #[test]
    fn what_is_no_epoch_is_refused_with_what_would_be_right() {
        for text in ["", "1", "0-aa", "x-aa", "1-", "1-A", "1-a/b", "-aa"] {
            let error = text.parse::<Epoch>().unwrap_err().to_string();
            assert!(error.contains("must be"), "{text}: {error}");
        }
        assert!("a".repeat(41).parse::<PlanId>().is_err());
    }
}
