//! Corrects what the operator has reported with what the plugin's probes have found.

use kvorum_api::{MemberHealth, MemberRole, Phase};

use super::probe::{Operator, Probe};
use super::summary::{Member, Summary};

impl Summary {
    pub(super) fn apply_probes(&mut self, operator: Operator, replicas: i32) {
        if let Operator::Stopped { lease } = &operator {
            let namespace = lease.split('/').next().unwrap_or_default();
            let warning = format!(
                "The operator is not running: its Lease {lease} has expired. Nothing is repaired or backed up, and \
                 what it last reported may be out of date."
            );
            self.warnings.insert(0, warning);
            self.action = Some(format!("Start the operator; see `kubectl get pods -n {namespace}`."));
            (self.operation, self.runbook) =
                (None, Some("docs/fix/operator-stuck.md#the-operator-is-down".to_owned()));
        }
        self.operator = operator;
        let voters: Vec<_> =
            self.members.iter().filter(|member| member.status.role == MemberRole::Voter).collect();
        let count = |probe| voters.iter().filter(|member| member.probe == probe).count();
        let (serving, unreachable) = (count(Probe::Serving), count(Probe::Unreachable));
        // A member that has a leader proves a quorum.
        self.unverified = serving == 0
            && unreachable > 0
            && count(Probe::NoLeader) <= voters.len() / 2
            && unreachable + count(Probe::NoLeader) > voters.len() / 2;
        let failed: Vec<_> = voters
            .iter()
            .filter(|member| member.has_failed_since())
            .map(|member| member.status.name.as_str())
            .collect();
        let has_recovered = self.phase == Some(Phase::Unavailable)
            && self.operator != Operator::Running
            && serving > voters.len() / 2;
        if self.unverified || (failed.is_empty() && !has_recovered) {
            return;
        }
        self.ready_members = Some(format!("{serving}/{replicas}"));
        self.leader.take_if(|_| serving == 0);
        self.phase = match self.phase {
            _ if serving == 0 => Some(Phase::Unavailable),
            Some(Phase::Running | Phase::Unavailable) if serving == voters.len() => Some(Phase::Running),
            Some(Phase::Running | Phase::Unavailable) => Some(Phase::Degraded),
            phase => phase,
        };
        if !failed.is_empty() {
            self.warnings
                .push(format!("{} stopped serving after the operator's last report.", failed.join(", ")));
        }
    }
}

impl Member {
    fn has_failed_since(&self) -> bool {
        self.status.health == MemberHealth::Healthy
            && matches!(self.probe, Probe::Down | Probe::NoLeader | Probe::Impaired)
    }
}

#[cfg(test)]
mod tests {
    use Probe::{Down, NoLeader, Serving, Unreachable};

    use super::*;
    use crate::status::summary::Sample;

    fn show(probes: [Probe; 3], operator: Operator) -> String {
        let mut summary = Summary::new(
            &crate::fixture::cluster(),
            &probes.map(|probe| Sample { probe, ..Sample::default() }),
        );
        summary.apply_probes(operator, 3);
        crate::status::render(&summary, jiff::Timestamp::UNIX_EPOCH, 200)
    }

    #[test]
    fn the_probes_decide_the_headline() {
        for (probes, headline) in [
            ([Serving; 3], "Running, 3/3 members ready"),
            ([Serving, Serving, Down], "Degraded, 2/3 members ready"),
            ([Serving, Serving, Unreachable], "Running, 3/3 members ready, 1 not reached from here"),
            ([NoLeader, Down, Down], "Unavailable, 0/3 members ready, no leader"),
            ([Unreachable, Down, Down], "Unavailable, 0/3 members ready, no leader, 1 not reached from here"),
            ([Unreachable; 3], "Unknown, cannot reach the members from here (last reported: Running)"),
        ] {
            let screen = show(probes, Operator::Running);
            assert_eq!(screen.lines().next().unwrap(), format!("prod/db: {headline}"));
            assert_eq!(
                screen.matches("in sync").count(),
                probes.iter().filter(|probe| **probe == Serving).count()
            );
        }
    }

    #[test]
    fn a_stopped_operator_needs_action_even_if_all_members_serve() {
        let screen = show([Serving; 3], Operator::Stopped { lease: "system/kvorum".into() });
        assert!(
            screen.contains("Start the operator; see\n             kubectl get pods -n system\n"),
            "{screen}"
        );
    }
}
