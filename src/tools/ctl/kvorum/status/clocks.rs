//! Finds members whose wall clocks differ, from the members' measurements of each other.

use std::time::Duration;

use jiff::SignedDuration;

use super::survey::Probe;

/// The members and etcd log a warning above the same difference.
const DRIFT_MAX: Duration = Duration::from_secs(1);

/// Describes the largest difference that the network's delay cannot explain. `name_of` takes a member's ID.
pub(super) fn find_drift(members: &[(&str, &Probe)], name_of: impl Fn(&str) -> String) -> Option<String> {
    let mut pairs = Vec::new();
    for (name, probe) in members {
        for link in probe.state.iter().flat_map(|state| &state.links).filter(|link| link.up) {
            let Some(measured) = link.measured else { continue };
            let drift = Duration::from_micros(measured.clock_ahead_micros.unsigned_abs());
            if drift.saturating_sub(Duration::from_micros(measured.clock_error_micros)) > DRIFT_MAX {
                let mut names = [name_of(&link.member), (*name).to_owned()];
                if measured.clock_ahead_micros < 0 {
                    names.reverse();
                }
                pairs.push((drift.as_secs_f64().round() as i64, names));
            }
        }
    }
    let (seconds, [ahead, behind]) = pairs.into_iter().max()?;
    let drift = SignedDuration::from_secs(seconds);
    Some(format!(
        "The clock of {ahead} is {drift:#} ahead of {behind}. Certificates and JWTs may expire early."
    ))
}
