//! Reads the settings of both clusters.

use std::time::Duration;

use kvorum_client::{Client, ErrorKind};
use kvorum_core::transfer::TransferError;
use kvorum_core::transfer::check::Verdict;
use kvorum_proto::kvorumpb::{MemberFacts, StandbyStatus};
use kvorum_transfer::load::{has_guards, is_auth_enabled};
use tokio::time::{Instant, sleep};

use super::left_behind::{self, Compactor};
use super::limits::{self, Limits};
use super::members::SourceMembers;
use super::metrics;
use crate::access::Protection;
use crate::forward::{check_members, inspect_members, no_lists};
use crate::source::failure;
use crate::state::{SwitchState, refused};
use crate::{Migration, direct};

pub(super) const NO_SETTINGS: &str =
    "the target does not report its settings; --endpoints must name the members of the Kvorum standby";
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// Members serve before DNS has their addresses, and Kubernetes caches a missing or old record for 30 s.
const DNS_TIMEOUT: Duration = Duration::from_secs(35);

pub(crate) struct Survey {
    /// The clients will be forwarded, and there will be a way back.
    pub(super) forwards: bool,
    pub(super) source: SourceMembers,
    pub(super) compactor: Compactor,
    pub(super) v2_data: Verdict,
    pub(crate) protection: Protection,
    pub(super) uses_tls: bool,
    pub(super) alarms: Vec<String>,
    pub(super) used_bytes: u64,
    /// `None` if it cannot be read, and 0 if there is no quota.
    pub(super) quota_bytes: Option<u64>,
    pub(super) limits: Limits,
    pub(super) target: Target,
    pub(super) target_has_auth: bool,
    pub(super) has_guards: bool,
    pub(super) has_credentials: bool,
    pub(crate) forwarding_error: Option<TransferError>,
}

#[derive(Default)]
pub(crate) struct Target {
    /// The endpoints that have responded, with their facts.
    pub(super) members: Vec<(String, MemberFacts)>,
    pub(super) has_all_voters: bool,
}

impl Target {
    /// Asks again while a missing voter may only be missing from a DNS cache.
    async fn inspect_after_dns(target: &Client) -> Result<Target, TransferError> {
        let deadline = Instant::now() + DNS_TIMEOUT;
        loop {
            let found = Self::inspect(target).await?;
            let is_silent =
                |endpoint: &&str| found.members.iter().all(|(responded, _)| responded != endpoint);
            let has_silent_pod =
                target.endpoints().filter(is_silent).any(|endpoint| endpoint.contains(".svc"));
            if found.has_all_voters || !has_silent_pod || Instant::now() >= deadline {
                return Ok(found);
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    pub(crate) async fn inspect(target: &Client) -> Result<Target, TransferError> {
        let target = target.clone().patient(false).with_call_timeout(MEMBER_TIMEOUT);
        let responses = inspect_members(&target, no_lists()).await;
        let responded: Vec<_> = responses.iter().flatten().cloned().collect();
        let mut members = Vec::new();
        for (endpoint, response) in target.endpoints().zip(responses) {
            let facts = match response {
                Ok(response) => response.facts,
                Err(error) if error.kind() == ErrorKind::Unimplemented => None,
                Err(_) => continue,
            };
            members.push((
                endpoint.to_owned(),
                facts.ok_or_else(|| refused(format!("{endpoint}: {NO_SETTINGS}")))?,
            ));
        }
        Ok(Target { members, has_all_voters: direct::generations(&responded).is_some() })
    }

    /// Returns the lowest and the highest value among the members.
    pub(super) fn range_of(&self, value: fn(&MemberFacts) -> u64) -> Option<(u64, u64)> {
        let values = || self.members.iter().map(|(_, facts)| value(facts));
        values().min().zip(values().max())
    }
}

impl Migration {
    /// `member` is a healthy member of the source.
    pub(crate) async fn survey(
        &self,
        member: &Client,
        standby: &StandbyStatus,
        forwards: bool,
    ) -> Result<Survey, TransferError> {
        let status = member.status().await.map_err(failure)?;
        crate::source::check_version(&status.version)?;
        let protection = Protection::of(member).await?;
        let target = Target::inspect_after_dns(&self.target).await?;
        let endpoints = self.source.clone().patient(false).with_call_timeout(MEMBER_TIMEOUT);
        let source = SourceMembers::read(&endpoints, member).await;
        let compactor = match left_behind::find_compactor(member).await? {
            // The way back compacts the source too.
            Compactor::Other if standby.switch().is_some_and(|switch| switch.returned) => Compactor::NotSeen,
            compactor => compactor,
        };
        let quota_bytes = match status.db_size_quota {
            0 => metrics::read(member).await.and_then(|page| page.quota_bytes()),
            bytes => Some(bytes.try_into().unwrap_or(0)),
        };
        let expected = Limits {
            txn_ops: target.range_of(|facts| facts.max_txn_ops).map(|(lowest, _)| lowest),
            message_bytes: target.range_of(|facts| facts.max_message_bytes).map(|(lowest, _)| lowest),
        };
        let alarms = member.alarms().await.map_err(failure)?.alarms;
        let foreign = alarms.iter().filter(|alarm| !standby.is_released(alarm.member_id));
        Ok(Survey {
            forwards,
            v2_data: left_behind::find_v2_data(&endpoints, &source).await,
            source,
            compactor,
            protection,
            uses_tls: self.source.uses_tls(),
            alarms: foreign
                .map(|alarm| format!("{} for member {:x}", alarm.alarm().as_str_name(), alarm.member_id))
                .collect(),
            used_bytes: status.db_size_in_use.try_into().unwrap_or(0),
            quota_bytes,
            limits: limits::probe(member, expected).await?,
            target,
            target_has_auth: is_auth_enabled(&self.target).await?,
            has_guards: has_guards(standby),
            has_credentials: self.has_credentials,
            forwarding_error: if forwards { check_members(&self.target).await.err() } else { None },
        })
    }
}
