//! Starts and stops forwarding, and imports the users and roles under which the target serves clients.

use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{Client, Error};
use kvorum_core::reason::ReasonCode;
use kvorum_core::transfer::migration::{MigrationPhase, MigrationStatus};
use kvorum_core::transfer::switch::SwitchMode as Mode;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_proto::etcdserverpb::AuthStatusResponse;
use kvorum_proto::kvorumpb::switch_request::Action;
use kvorum_proto::kvorumpb::{Auth, InspectRequest, InspectResponse, Phase, StandbyStatus, StatusRequest};
use kvorum_snapshot::AuthImage;

use crate::promote::to_error;
use crate::state::{SwitchState, refused};
use crate::{Migration, Stop, describe, position, source, source_changed};
use kvorum_transfer::load::{Import, LoadError, is_auth_enabled};

const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// The end of the error of a member that was given no source.
const NO_SOURCE: &str = "--kvorum-source-endpoints is not set";
pub(crate) const NEEDS_CREDENTIALS: &str = "the source has auth enabled, so the target will require credentials too; \
    give this command and the follower --user or --cert of a user with the root role at the source";
pub(crate) const KEEPS_OWN_USERS: &str = "the target has auth enabled and the source has not, so the target keeps its own \
    users and refuses clients without credentials; enable auth at the source, or open the target with `kvorumctl auth \
    disable`";

impl Migration {
    /// Makes the target pass client requests to the source. With `requires_auth`, the source must have auth enabled.
    pub async fn forward(&self, requires_auth: bool) -> Result<MigrationStatus, TransferError> {
        let standby = self.target.call(&StatusRequest {}).await.map_err(LoadError::from)?;
        let Some(position) = position(&standby).filter(|_| standby.phase() == Phase::Following) else {
            let phase = describe(&standby).phase;
            return Err(refused(format!(
                "cannot forward in phase {phase:?}; the target must be following a source"
            )));
        };
        let (member, head) = source::current_member(&self.source).await?;
        position.check_precedes(head).map_err(source_changed)?;
        let auth = source::auth_status(&member).await?;
        if requires_auth && !auth.enabled {
            return Err(refused(
                "the source has auth disabled, so it would admit every client; enable auth there first",
            ));
        }
        let survey = self.survey(&member, &standby, true).await?;
        if let Some(problem) = survey.old_version() {
            return Err(FailureReason::UnsupportedVersion.error(problem));
        }
        if let Some(error) = survey.forwarding_error.clone() {
            return Err(error);
        }
        if survey.would_open_target() {
            return Err(refused(format!("cannot forward: {KEEPS_OWN_USERS}")));
        }
        self.enforce(survey.findings(), survey.refused_for_forwarding())?;

        let import = Import::resume(&self.target, &standby);
        self.adjust_seal(&import, &standby, survey.protection).await?;
        if !is_auth_imported(&standby, &auth) {
            self.send_auth(&import, source::read_auth(&member, &self.scratch_dir).await?)
                .await
                .map_err(to_error)?;
        }
        let standby = set_forwarding(&import, true).await?;
        // Each member that responds has applied the change.
        inspect_members(&self.target, no_lists()).await;
        Ok(describe(&standby))
    }

    /// Copies the source's users and roles to the target, unless that would disable the target's authentication.
    pub(crate) async fn send_auth(&self, import: &Import, auth: AuthImage) -> Result<(), Stop> {
        let AuthImage { enabled, revision, users, roles } = auth;
        if enabled && !self.has_credentials {
            return Err(FailureReason::ClusterAccessDenied.error(NEEDS_CREDENTIALS).into());
        }
        if would_open(&self.target, enabled).await? {
            return Ok(());
        }
        Ok(import.update(Action::SyncAuth(Auth { enabled, revision, users, roles })).await?)
    }
}

/// Returns whether the rules of a source would disable the target's authentication.
pub(crate) async fn would_open(target: &Client, source_has_auth: bool) -> Result<bool, TransferError> {
    Ok(!source_has_auth && is_auth_enabled(target).await?)
}

/// Says so if the follower no longer copies the users and roles of `source`.
pub(crate) async fn describe_kept_users(source: &Client, target: &Client) -> Option<String> {
    let source_has_auth = source::auth_status(source).await.ok()?.enabled;
    would_open(target, source_has_auth).await.ok()?.then(|| KEEPS_OWN_USERS.to_owned())
}

/// Makes the target refuse clients again.
pub async fn stop_forwarding(target: &Client) -> Result<MigrationStatus, TransferError> {
    let standby = target.call(&StatusRequest {}).await.map_err(LoadError::from)?;
    Ok(describe(&set_forwarding(&Import::resume(target, &standby), false).await?))
}

async fn set_forwarding(import: &Import, is_enabled: bool) -> Result<StandbyStatus, TransferError> {
    let (from, to) = if is_enabled { (Mode::Idle, Mode::Forwarding) } else { (Mode::Forwarding, Mode::Idle) };
    let mut standby = import.state().await?;
    if standby.mode() == from {
        standby = import.change_mode(standby.epoch(), Action::Forward(is_enabled)).await?;
    }
    match standby.mode() {
        _ if standby.phase() == Phase::Promoted => Err(refused("the target is already promoted")),
        mode if mode == to => Ok(standby),
        mode => Err(refused(format!(
            "a promotion is in progress, in mode {mode:?}; repeat this when it has ended"
        ))),
    }
}

pub(crate) fn is_auth_imported(standby: &StandbyStatus, source: &AuthStatusResponse) -> bool {
    let imported =
        standby.switch().filter(|switch| !switch.auth_changed).and_then(|switch| switch.source_auth);
    imported.is_some_and(|auth| (auth.enabled, auth.revision) == (source.enabled, source.auth_revision))
}

pub(crate) fn no_lists() -> InspectRequest {
    InspectRequest { after_revision: i64::MAX, ..Default::default() }
}

pub(crate) async fn inspect_members(
    target: &Client,
    request: InspectRequest,
) -> Vec<Result<InspectResponse, Error>> {
    let members: Vec<_> = target.clone().patient(false).each().collect();
    join_all(members.iter().map(|member| member.call(&request))).await
}

/// Checks that each member that responds can reach the source. A member that cannot refuses clients, which is safe.
pub(crate) async fn check_members(target: &Client) -> Result<(), TransferError> {
    let request = InspectRequest { check_source: true, ..no_lists() };
    let results = inspect_members(&target.clone().with_call_timeout(CHECK_TIMEOUT), request).await;
    let has_passed = results.iter().any(Result::is_ok);
    for (endpoint, result) in target.endpoints().zip(results) {
        match result {
            Err(error) if error.reason() == Some(ReasonCode::ForwardingUnavailable) => {
                return Err(refused(format!("{endpoint}: {error}")));
            }
            Err(error) if !has_passed => return Err(LoadError::from(error).into()),
            _ => {}
        }
    }
    Ok(())
}

/// Returns why a member cannot use the source, for example because it cannot read its `--kvorum-source-config-file`.
pub async fn find_forwarding_problem(target: &Client, status: &MigrationStatus) -> Option<String> {
    let mode = status.switch.as_ref().map_or(Mode::Idle, |switch| switch.mode);
    let may_forward = status.phase != MigrationPhase::Promoted || mode.is_mirroring();
    if !may_forward || mode.blocks_writes() {
        return None;
    }
    let results = inspect_members(target, InspectRequest { check_source: true, ..no_lists() }).await;
    let (has_passed, mut unknown) = (results.iter().any(Result::is_ok), None);
    for (endpoint, result) in target.endpoints().zip(results) {
        let Err(error) = result else { continue };
        let text = format!("{endpoint}: {error}");
        if error.reason() != Some(ReasonCode::ForwardingUnavailable) {
            unknown = Some(format!("cannot check whether the members reach the source: {text}"));
        } else if mode.is_forwarding() || !text.contains(NO_SOURCE) {
            return Some(text);
        }
    }
    unknown.filter(|_| mode.is_forwarding() && !has_passed)
}
