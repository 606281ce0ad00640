//! Moves a deployed certificate to the desired one without failing a handshake.
//!
//! A renewal under the same CA is deployed at once. A new CA takes three steps, and members must have loaded each
//! one before the next:
//!
//! ```text
//! phase       trusted CAs   certificate
//! Trusting    old, new      old
//! Retiring    old, new      new
//! Stable      new           new
//! ```
//!
//! Applications cannot report what they have loaded, so they get a grace period instead: to trust a new server CA,
//! and to stop presenting an old client certificate.

use kvorum_tls::Bundle;
use serde::{Deserialize, Serialize};

use super::profile::{Role, is_expiring};
use super::verified::verify_cached;

/// The progress of a CA rotation. Times are in Unix seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    #[default]
    Stable,
    Trusting {
        since: i64,
    },
    Retiring {
        since: i64,
    },
}

impl Phase {
    /// Returns when the applications' grace period ends, if this phase has one.
    pub(super) fn grace_end(self, role: Role, grace: i64) -> Option<i64> {
        match (role, self) {
            (Role::Server, Phase::Trusting { since }) | (Role::Client, Phase::Retiring { since }) => {
                Some(since.saturating_add(grace))
            }
            _ => None,
        }
    }
}

/// The certificate and trusted CAs of one role.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Deployed {
    pub(super) bundle: Bundle,
    pub(super) phase: Phase,
}

/// The conditions for leaving a phase.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    /// All members and client Secrets have what is deployed.
    pub(super) is_delivered: bool,
    pub(super) now: i64,
    pub(super) grace: i64,
}

/// Returns what to deploy next. `desired` must be valid.
pub(super) fn advance(
    role: Role,
    deployed: Option<&Deployed>,
    desired: &Bundle,
    progress: Progress,
) -> Deployed {
    let Progress { is_delivered, now, grace } = progress;
    let wanted = certificates(&desired.ca);
    let stable = Deployed { bundle: desired.with_ca(&wanted.concat()), phase: Phase::Stable };
    let Some(deployed) = deployed else { return stable };
    let trusted = certificates(&deployed.bundle.ca);
    let added: Vec<_> = wanted.iter().filter(|ca| !trusted.contains(ca)).cloned().collect();
    let all = trusted.concat() + &added.concat();
    let has_old_ca = trusted.iter().any(|ca| !wanted.contains(ca));
    let verify = |bundle: &Bundle| verify_cached(bundle, role.usages(), now);
    let retiring = |since| Deployed { bundle: desired.with_ca(&all), phase: Phase::Retiring { since } };
    // Handshakes already fail, so there is nothing to wait for.
    let Ok(current) = verify(&deployed.bundle) else {
        return Some(retiring(now))
            .filter(|next| has_old_ca && verify(&next.bundle).is_ok())
            .unwrap_or(stable);
    };
    if !added.is_empty() {
        return Deployed { bundle: deployed.bundle.with_ca(&all), phase: Phase::Trusting { since: now } };
    }
    let is_grace_over = deployed.phase.grace_end(role, grace).is_none_or(|end| now >= end);
    match deployed.phase {
        Phase::Trusting { .. } if !is_delivered => deployed.clone(),
        Phase::Trusting { .. } if !is_grace_over && !is_expiring(&current, now) => deployed.clone(),
        _ if !has_old_ca => stable,
        // The guard fails if the rotation was reverted, which restarts the phase.
        Phase::Retiring { since } if verify(&deployed.bundle.with_ca(&desired.ca)).is_ok() => {
            if is_delivered && is_grace_over { stable } else { retiring(since) }
        }
        _ => retiring(now),
    }
}

/// Returns the distinct certificates in `pem`, without any other text.
fn certificates(pem: &str) -> Vec<String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let bodies = pem.split(BEGIN).skip(1).filter_map(|block| Some(block.split_once(END)?.0));
    let mut seen = std::collections::HashSet::new();
    bodies.filter(|body| seen.insert(*body)).map(|body| format!("{BEGIN}{body}{END}\n")).collect()
}
