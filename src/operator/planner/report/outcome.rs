//! The result of validating and planning, which the status describes.

use crate::effective::EffectiveSpec;
use crate::observed::Observed;
use crate::step::Plan;
use crate::validate::Invalid;
use crate::{import, in_place, space};

/// The result of validating and planning.
#[derive(Clone, Copy)]
pub enum Outcome<'a> {
    /// The spec is invalid.
    Refused { invalid: &'a Invalid },
    /// `failed` is the error of the last attempt at the same step. `refused` says that the servers rejected the last
    /// membership change, so it can no longer take effect.
    Planned { effective: &'a EffectiveSpec, plan: &'a Plan, failed: Option<&'a str>, refused: bool },
}

impl Outcome<'_> {
    pub(super) fn plan(&self) -> Option<&Plan> {
        match self {
            Self::Refused { .. } => None,
            Self::Planned { plan, .. } => Some(plan),
        }
    }
}

/// The decisions about jobs and space, which run beside the plan. They are made once, published, and then acted on.
#[derive(Clone, Debug)]
pub struct Transfers {
    pub import: Option<import::Decision>,
    pub stores: import::stores::Decision,
    pub in_place: in_place::Decision,
    pub space: space::Decision,
}

impl Transfers {
    pub fn decide(observed: &Observed) -> Self {
        Self {
            import: import::decide(observed),
            stores: import::stores::decide(observed),
            in_place: in_place::decide(observed),
            space: space::decide(observed),
        }
    }

    /// Returns the jobs to start and to remove. Those of a source that the spec no longer has are removed.
    pub fn actions(&self, observed: &Observed) -> Vec<import::Action> {
        let mut import = match &self.import {
            Some(decision) => decision.actions.clone(),
            None => import::remove_jobs(observed),
        };
        if self.stores.is_active {
            import.retain(|action| *action != import::Action::Remove(import::JobKind::Survey));
        }
        [import, self.stores.actions.clone(), self.in_place.actions.clone()].concat()
    }
}
