//! The guided switch of both `kvorumctl` and the plugin: from an empty target to a switched cluster with a way back.
//!
//! It stores nothing. Each round reads the target's mode and runs the next step, so it continues after an interruption.
//!
//! | The check reports | The guide |
//! |---|---|
//! | A wrong setting | Stops, and names the override |
//! | A client that has not moved | Waits |
//! | An unreachable member, on Kubernetes | Repeats the check until DNS can have caught up |
//! | Only unknown results | Repeats the check, and then stops and names the override |
//! | Nothing | Goes on |

use std::time::Duration;

use tokio::time::Instant;

use super::check::{Finding, Hazard, Report};
use super::next_step::NextStep;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const UNKNOWN_ATTEMPTS: u32 = 3;
/// Lets an election end before an unknown check is repeated.
const UNKNOWN_DELAY: Duration = Duration::from_secs(2);

pub const MOVE_BACKUPS: &str = "Point backup jobs and any archiver at the new cluster now. A snapshot of a locked \
    source still succeeds, but has old data.";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Settings,
    SettingsAndClients,
}

/// Runs the steps, either directly or through the operator.
pub trait Steps {
    type Error;

    /// Whether a check is possible before the target has a copy of the source.
    const CHECKS_BEFORE_COPY: bool;

    /// How long a member may be unreachable before the guide stops.
    const UNREACHABLE_WAIT: Duration = Duration::ZERO;

    /// Shows progress. The same text may come many times in a row.
    fn say(&mut self, text: &str);

    fn accepted(&self) -> Vec<Hazard>;

    /// Reads the target's state, which the other methods of this round may use.
    fn observe(&mut self) -> impl Future<Output = Result<NextStep, Self::Error>>;

    fn check(&mut self, scope: Scope) -> impl Future<Output = Result<Report, Self::Error>>;

    fn start_follower(&mut self) {}

    fn describe_copy(&self) -> String;

    fn target_endpoints(&self) -> String;

    fn forward(&mut self) -> impl Future<Output = Result<(), Self::Error>>;

    /// Asks the user, and switches. Returns the cause if the switch's own check has refused it.
    fn switch(&mut self) -> impl Future<Output = Result<Option<String>, Self::Error>>;

    /// Asks the user, and opens the way back.
    fn mirror(&mut self) -> impl Future<Output = Result<(), Self::Error>>;

    /// Returns what the way back waits for, or `None` once the source is current.
    fn describe_lag(&mut self) -> impl Future<Output = Result<Option<String>, Self::Error>>;

    /// Returns the error that ends the command at findings. `names` are their overrides, separated by commas.
    fn refuse(&self, problem: &str, names: &str) -> Self::Error;

    fn report_lost_way_back(&self) -> Self::Error;

    /// Returns the error unless another round may succeed.
    fn recover(&mut self, error: Self::Error) -> Result<(), Self::Error> {
        Err(error)
    }
}

/// Returns once the target is the primary and the source is current.
pub async fn run<S: Steps>(steps: &mut S) -> Result<(), S::Error> {
    let mut guide = Guide::default();
    loop {
        match Box::pin(guide.run_round(steps)).await {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(error) => steps.recover(error)?,
        }
        tokio::time::sleep(if guide.unknown_rounds > 0 { UNKNOWN_DELAY } else { POLL_INTERVAL }).await;
    }
}

#[derive(Default)]
struct Guide {
    has_checked_settings: bool,
    /// The checks in a row whose only findings were unknown.
    unknown_rounds: u32,
    unreachable_since: Option<Instant>,
    /// The hazards that no check can see, as far as they were shown.
    listed: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Proceed,
    WaitForClients,
    Repeat,
    Stop(Vec<Finding>),
}

impl Guide {
    /// Returns whether the switch is complete.
    async fn run_round<S: Steps>(&mut self, steps: &mut S) -> Result<bool, S::Error> {
        use NextStep::*;
        let next = steps.observe().await?;
        let can_check = match next {
            Follow | WaitForCopy => S::CHECKS_BEFORE_COPY,
            Forward | Standby | Returned | MoveClients | MoveClientsBack => true,
            Wait | Mirror | ReturnOrFinish | LockSource | Discard | Done => false,
        };
        if can_check && !self.has_checked_settings {
            steps.say("Checking both clusters.");
            self.has_checked_settings = self.passes(steps, Scope::Settings).await?;
            return Ok(false);
        }
        steps.start_follower();
        match next {
            Follow | WaitForCopy => steps.say(&steps.describe_copy()),
            Forward | Standby | Returned => {
                steps.forward().await?;
                let endpoints = steps.target_endpoints();
                steps.say(&format!("The target forwards to the source. Move the clients to {endpoints}."));
            }
            MoveClients | MoveClientsBack => {
                if self.passes(steps, Scope::SettingsAndClients).await? {
                    steps.say(&describe_pass(&steps.accepted()));
                    let refusal = steps.switch().await?;
                    steps.say(refusal.as_deref().unwrap_or("Switched."));
                }
            }
            Wait => steps.say("Waiting for a step that is in progress."),
            Mirror => {
                steps.say(&format!("The target is the primary, and the source is locked.\n{MOVE_BACKUPS}"));
                steps.mirror().await?;
            }
            ReturnOrFinish => match steps.describe_lag().await? {
                Some(lag) => steps.say(&lag),
                None => return Ok(true),
            },
            LockSource | Discard | Done => return Err(steps.report_lost_way_back()),
        }
        Ok(false)
    }

    async fn passes<S: Steps>(&mut self, steps: &mut S, scope: Scope) -> Result<bool, S::Error> {
        let Report { mut findings, unseen } = steps.check(scope).await?;
        findings.retain(|finding| scope == Scope::SettingsAndClients || !finding.hazard.concerns_clients());
        for text in unseen {
            if !self.listed.contains(&text) {
                steps.say(&format!("Not checked: {text}"));
                self.listed.push(text);
            }
        }
        let list =
            |findings: &[Finding]| String::from_iter(findings.iter().map(|finding| format!("\n  {finding}")));
        if self.waits_for_members(&findings, Instant::now(), S::UNREACHABLE_WAIT) {
            steps.say(
                "Repeating the check, because a member is unreachable. DNS may still have its old address.",
            );
            return Ok(false);
        }
        let heading = match self.decide(&findings) {
            Decision::Proceed => return Ok(true),
            Decision::WaitForClients => {
                format!("Waiting for clients to move to {}", steps.target_endpoints())
            }
            Decision::Repeat => "Repeating the check, because a result is unknown".to_owned(),
            Decision::Stop(causes) => {
                steps.say(&format!("The check has not passed:{}", list(&causes)));
                let names = Vec::from_iter(causes.iter().map(|finding| finding.hazard.to_string()));
                let problem =
                    "the source is still the primary; fix the findings above and repeat this command";
                return Err(steps.refuse(problem, &names.join(",")));
            }
        };
        steps.say(&format!("{heading}:{}", list(&findings)));
        Ok(false)
    }

    fn waits_for_members(&mut self, findings: &[Finding], now: Instant, limit: Duration) -> bool {
        let is_unreachable = findings.iter().any(|finding| finding.hazard == Hazard::Unreachable);
        self.unreachable_since = is_unreachable.then_some(self.unreachable_since.unwrap_or(now));
        self.unreachable_since.is_some_and(|since| now - since < limit)
    }

    fn decide(&mut self, findings: &[Finding]) -> Decision {
        let is_unknown = !findings.is_empty() && findings.iter().all(|finding| finding.is_unknown);
        self.unknown_rounds = if is_unknown { self.unknown_rounds + 1 } else { 0 };
        let settings = || findings.iter().filter(|finding| !finding.hazard.concerns_clients());
        match self.unknown_rounds {
            0 if findings.is_empty() => Decision::Proceed,
            0 if settings().any(|finding| !finding.is_unknown) => {
                Decision::Stop(settings().cloned().collect())
            }
            0 => Decision::WaitForClients,
            1..UNKNOWN_ATTEMPTS => Decision::Repeat,
            _ => Decision::Stop(findings.to_vec()),
        }
    }
}

/// An accepted finding is not reported, so the check then proves less.
fn describe_pass(accepted: &[Hazard]) -> String {
    let names =
        Vec::from_iter(accepted.iter().filter(|hazard| hazard.concerns_clients()).map(Hazard::to_string));
    match names.is_empty() {
        true => "No client has used the source directly during the check.".to_owned(),
        false => format!(
            "Clients may still use the source directly, because you have accepted {}.",
            names.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::check::Verdict;
    use super::Decision::*;
    use super::*;

    #[test]
    fn an_unknown_result_is_repeated_and_never_passes() {
        for hazard in Hazard::ALL {
            let unknown = Vec::from_iter(Verdict::Unknown("x".into()).into_finding(hazard));
            let with_client = [unknown.clone(), vec![Hazard::DirectWrites.finding("y")]].concat();
            let mut guide = Guide::default();
            let rounds = [&unknown, &vec![], &unknown, &with_client, &unknown, &unknown, &unknown];
            assert_eq!(
                rounds.map(|findings| guide.decide(findings)),
                [Repeat, Proceed, Repeat, WaitForClients, Repeat, Repeat, Stop(unknown.clone())]
            );
        }
    }

    #[test]
    fn the_wait_for_an_unreachable_member_ends_and_starts_again() {
        let (mut guide, start, down) = (Guide::default(), Instant::now(), [Hazard::Unreachable.finding("x")]);
        let waits =
            [(&down[..], 0), (&down, 44), (&down, 45), (&[], 46), (&down, 47)].map(|(findings, seconds)| {
                guide.waits_for_members(
                    findings,
                    start + Duration::from_secs(seconds),
                    Duration::from_secs(45),
                )
            });
        assert_eq!(waits, [true, true, false, false, true]);
    }

    #[test]
    fn a_wrong_setting_stops_at_once_and_suggests_no_override_for_clients() {
        let findings = [Hazard::Quota, Hazard::DirectWrites].map(|hazard| hazard.finding("x"));
        assert_eq!(Guide::default().decide(&findings), Stop(findings[..1].to_vec()));
    }
}
