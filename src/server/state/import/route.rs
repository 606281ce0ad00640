//! Where a member runs a client's request during a switch. `standby::switch` explains why this is safe.

use kvorum_core::transfer::switch::SwitchMode as Mode;

use super::record::Import;
use super::switch::{SourceAuth, Switch};

/// What a member needs to route a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    pub mode: Mode,
    pub epoch: u64,
    pub handovers: u64,
    pub source_auth: Option<SourceAuth>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Read,
    Renewal,
    Write,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    Source,
    Local,
    /// The request waits for the next mode.
    Held,
}

impl Route {
    pub fn destination(self, effect: Effect) -> Destination {
        match (self.mode, effect) {
            (Mode::Switching, Effect::Write) | (Mode::Holding, Effect::Write | Effect::Renewal) => {
                Destination::Held
            }
            (mode, _) if mode.is_forwarding() => Destination::Source,
            _ => Destination::Local,
        }
    }

    /// Returns whether a local renewal counts only after the source has made it too.
    pub fn repeats_renewals(self) -> bool {
        self.mode == Mode::Draining
    }

    /// Returns whether members keep the source's leases alive. One that expired would add a revision there.
    pub fn keeps_source_leases(self) -> bool {
        self.mode != Mode::Forwarding
    }
}

impl Switch {
    pub fn route(&self) -> Option<Route> {
        let Switch { mode, epoch, handovers, source_auth, .. } = *self;
        (mode.is_forwarding() || mode.has_way_back()).then_some(Route { mode, epoch, handovers, source_auth })
    }
}

impl Import {
    /// Returns whether this cluster has, or will get, a write that the source acknowledged at `revision`. `self` must
    /// be from a read index after that response, and `route` from before the request.
    pub fn includes_forwarded_write(&self, route: Route, revision: i64) -> bool {
        let Some(switch) = &self.switch else { return false };
        // The fence has stayed up since the promotion, so the write preceded it.
        let precedes_fence =
            switch.handovers == route.handovers + 1 && !switch.failed_over && revision <= self.revision.0;
        switch.handovers == route.handovers || precedes_fence
    }
}
