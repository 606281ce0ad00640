//! The state of the local member, which the startup task and the HTTP handlers share.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use kvorum_client::{MemberState, Observation, ServerState, StandbyPhase, Waiting};
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use kvorum_core::verdict::{Cause, Verdict};
use kvorum_storage::Layout;
use parking_lot::RwLock;
use tokio::sync::Notify;

use crate::decide::handshake;
use crate::decide::handshake::{Handshake, HandshakeResponse};
use crate::directory::identity::Stage;
use crate::directory::store::MemberDirectory;
use crate::error::DiskError;
use crate::flags::BootstrapFlags;
use crate::host::Host;
use crate::status::report;
use crate::status::report::MemberStatus;

/// Callbacks into the running server, which this crate cannot depend on.
pub struct ServerHooks {
    pub standing: Box<dyn Fn() -> MemberStatus + Send + Sync>,
    pub members: Box<dyn Fn() -> Vec<Member> + Send + Sync>,
    /// Knows what the peers report. Without it, they are asked over HTTP.
    pub raft: Option<kvorum_raft::Handle>,
}

pub(crate) struct LocalMember {
    pub(crate) host: Host,
    pub(crate) directory: MemberDirectory,
    /// `--kvorum-hold`: handshakes are not accepted.
    is_held: bool,
    /// `--kvorum-managed-membership`.
    pub(crate) is_managed: bool,
    /// `--kvorum-wait-until-added`.
    pub(crate) waits_until_added: bool,
    /// Why a flag has no effect. It is reported while there is no leader.
    pub(crate) ignored_flag: OnceLock<&'static str>,
    report: RwLock<MemberState>,
    running: RwLock<Option<ServerHooks>>,
    /// Whether this data directory has a bootstrap grant.
    granted: AtomicBool,
    /// Wakes the bootstrap loop after a new peer or a grant.
    pub(crate) met: Notify,
}

impl LocalMember {
    pub(crate) fn open(
        host: Host,
        layout: &Layout,
        flags: &BootstrapFlags,
    ) -> Result<LocalMember, DiskError> {
        Ok(LocalMember {
            directory: MemberDirectory::open(&host, layout)?.with_flags(flags),
            host,
            is_held: flags.hold,
            is_managed: flags.managed,
            waits_until_added: flags.wait_until_added,
            report: RwLock::new(MemberState::starting("the member is starting")),
            ignored_flag: OnceLock::new(),
            running: RwLock::default(),
            granted: AtomicBool::new(false),
            met: Notify::new(),
        })
    }

    /// Responds to a handshake. Any new record is durable when this returns.
    pub(crate) fn respond(&self, hello: &Handshake) -> Result<HandshakeResponse, DiskError> {
        let safe = {
            let report = self.report.read();
            (report.state == ServerState::Safe).then(|| report.reason.clone())
        };
        if let Some(reason) = safe {
            return Ok(HandshakeResponse::NotReady { because: format!("in state safe: {reason}") });
        }
        if self.is_held {
            return Ok(HandshakeResponse::NotReady {
                because: "in inspect-only mode (--kvorum-hold)".to_owned(),
            });
        }
        let live = self.members();
        let (answer, met) = self.directory.update(|document| {
            let (answer, noted) = match document {
                Some(document) => handshake::respond(document, live.as_deref(), hello),
                None => (
                    HandshakeResponse::NotReady { because: "has not started bootstrapping".to_owned() },
                    None,
                ),
            };
            ((answer, noted.is_some()), noted)
        })?;
        if met {
            self.met.notify_one();
        }
        Ok(answer)
    }

    /// Returns whether the member is a waiting standby. Until it runs, that is whether it has the role.
    pub(crate) fn awaits_import(&self) -> bool {
        match self.standing() {
            Some(running) => running.standby.is_some_and(|standby| standby.phase == StandbyPhase::Waiting),
            None => self.directory.has_standby_role(),
        }
    }

    /// Accepts a bootstrap grant for the data directory with ID `disk`, even if bootstrap has just completed.
    ///
    /// # Errors
    /// Fails if the ID differs or the member is not an initial member.
    pub(crate) fn grant(&self, disk: &str) -> Result<(), String> {
        let document = self.directory.document();
        let founder = document.as_ref().filter(|document| {
            matches!(document.stage, Stage::Bootstrapping { .. } | Stage::Member { founders: Some(_) })
        });
        let here = founder.ok_or("this member is not bootstrapping a cluster")?.nonce.to_string();
        if here != disk {
            return Err(format!(
                "the bootstrap grant is for data directory {disk}, but this member's is {here}"
            ));
        }
        self.granted.store(true, Ordering::Release);
        self.met.notify_one();
        Ok(())
    }

    /// Drops the grant, because the data directory gets a new ID.
    pub(crate) fn revoke_grant(&self) {
        self.granted.store(false, Ordering::Release);
    }

    pub(crate) fn is_granted(&self) -> bool {
        self.granted.load(Ordering::Acquire)
    }

    /// Reports why the member waits.
    pub(crate) fn set_report(&self, state: ServerState, reason: &str, waiting_for: Vec<Waiting>) {
        self.publish(MemberState { state, waiting_for, ..MemberState::starting(reason) });
    }

    /// Reports why the member is in state `refused` or `safe`.
    pub(crate) fn set_failed(
        &self,
        state: ServerState,
        code: ReasonCode,
        reason: &str,
        waiting_for: Vec<Waiting>,
    ) {
        self.publish(MemberState {
            state,
            reason_code: Some(code),
            waiting_for,
            ..MemberState::starting(reason)
        });
    }

    /// Reports that the member cannot start until its volume has free space. Its state stays `starting`.
    pub(crate) fn set_volume_full(&self, error: &str) {
        let reason = format!("its volume is full, and it waits for free space to start: {error}");
        let verdict = Verdict::from(Cause::Starting).with(Cause::VolumeFull, true);
        self.publish(MemberState { verdict: Some(verdict), ..MemberState::starting(&reason) });
    }

    /// Reverses [`Self::set_volume_full`], and leaves any other report as it is.
    pub(crate) fn clear_volume_full(&self) {
        let verdict = self.report.read().verdict;
        if verdict.is_some_and(|verdict| verdict.has(Cause::VolumeFull)) {
            self.set_report(ServerState::Starting, "the member is starting", Vec::new());
        }
    }

    fn publish(&self, report: MemberState) {
        let position = self.directory.last_position();
        *self.report.write() = MemberState { position, ..report };
    }

    pub(crate) fn set_running(&self, running: ServerHooks) {
        *self.running.write() = Some(running);
    }

    pub(crate) fn set_stopped(&self) {
        *self.running.write() = None;
    }

    pub(crate) fn raft(&self) -> Option<kvorum_raft::Handle> {
        self.running.read().as_ref()?.raft.clone()
    }

    pub(crate) fn members(&self) -> Option<Vec<Member>> {
        self.running.read().as_ref().map(|running| (running.members)())
    }

    pub(crate) fn standing(&self) -> Option<MemberStatus> {
        let standing = self.running.read().as_ref().map(|running| (running.standing)())?;
        let ignored_flag = self.ignored_flag.get().filter(|_| !standing.has_leader());
        let blocked = standing.blocked.or(ignored_flag.map(|note| format!("no leader, and {note}")));
        Some(MemberStatus { blocked, position: self.directory.with_identity(standing.position), ..standing })
    }

    /// Returns the member's state without querying its peers.
    pub(crate) fn own_report(&self) -> MemberState {
        let report = match (self.standing(), self.members()) {
            (Some(standing), Some(members)) => report::running(&standing, &members, &BTreeMap::new()),
            _ => {
                let last = self.report.read().clone();
                // The identity may have changed since the reason was set.
                let position = self.directory.with_identity(last.position.clone());
                let needs_release =
                    self.directory.needed_release().map(|release| release.to_string()).unwrap_or_default();
                let report = MemberState { position, needs_release, ..last };
                let verdict =
                    Observation { state: Some(&report), has_leader: Some(false), ..Observation::default() }
                        .classify();
                MemberState { verdict: Some(verdict), ..report }
            }
        };
        self.with_levels(report)
    }

    pub(crate) fn with_levels(&self, report: MemberState) -> MemberState {
        MemberState { member_levels: self.directory.levels(), ..report }
    }
}
