//! The discovery service through which the initial members find each other.

use super::pod::PodState;
use crate::settings::Settings;

/// The state of discovery during bootstrap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registry {
    /// The operator-managed discovery service, if it exists.
    pub service: Option<Service>,
    /// The state of the token. `None` if it was not queried.
    pub token: Option<TokenState>,
}

/// The operator-managed discovery service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub state: PodState,
    /// The settings that it was started with, including its token.
    pub settings: Settings,
    /// The URL at which the operator reaches it, if known.
    pub client_url: Option<String>,
}

impl Service {
    /// Returns the state of a Service without a Pod.
    pub fn without_pod() -> Self {
        let state = PodState::Terminated { detail: "its Service exists but its Pod is missing".to_owned() };
        Service { state, settings: Settings::default(), client_url: None }
    }

    /// Returns whether it must be recreated.
    pub fn is_terminated(&self) -> bool {
        self.state.is_terminated()
    }
}

/// What a discovery service stores for a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenState {
    /// The token is registered for a cluster of this size.
    Size(usize),
    /// The token is not registered.
    Unknown,
    /// The stored size is not a positive number.
    Bad { text: String },
    /// The service gave no usable response.
    Silent { detail: String },
}
