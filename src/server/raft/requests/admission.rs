//! The checks that a command passes before it is proposed. A command that fails them never enters the log.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_state::apply::{Command, Envelope, State};
use kvorum_state::mvcc::KeyRange;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use crate::codec::{self, invalid_data};
use crate::error::Error;
use crate::log::{Raft, RaftExt};
use crate::membership::feature_level::LevelNegotiation;
use crate::node::verdict::VerdictCell;
use crate::pending::applied::AppliedIndex;
use crate::resources::flow_control::FlowControl;
use crate::resources::limiter::Limiter;
use crate::resources::wal_pressure::WalPressure;
use crate::types::Proposal;

/// As in etcd, proposals are refused while more than this many committed entries are not applied.
const BACKLOG_MAX: u64 = 5000;

pub(crate) struct Admission {
    pub raft: Raft,
    pub state: State,
    pub applied: Arc<AppliedIndex>,
    pub negotiation: Arc<LevelNegotiation>,
    pub flow_control: FlowControl,
    pub limiter: Arc<Limiter>,
    pub wal_pressure: Arc<WalPressure>,
    pub verdict: VerdictCell,
}

impl Admission {
    /// Fails if this member has stalled. A request would only time out.
    pub(crate) fn require_progress(&self) -> Result<(), Error> {
        Error::check_progress(self.verdict.get())
    }

    /// Fails if a value in `ranges` is damaged and not repaired soon. Once committed, the entry would have to wait for that
    /// value, and all later entries with it.
    async fn require_readable(&self, ranges: Arc<[KeyRange]>) -> Result<(), Error> {
        let FlowControl { timing, reads, host, .. } = &self.flow_control;
        let mut deadline = None;
        loop {
            let (store, ranges) = (self.state.store().clone(), Arc::clone(&ranges));
            let found =
                host.spawn_blocking(move || ranges.iter().find_map(|range| store.find_unreadable(range)));
            let Some(key) = found.await.map_err(|_| Error::Stopped)? else { return Ok(()) };
            if Instant::now() >= *deadline.get_or_insert(Instant::now() + 2 * timing.election) {
                return Err(Error::DamagedValue {
                    key: String::from_utf8_lossy(&key[..key.len().min(256)]).into(),
                });
            }
            sleep(timing.heartbeat).await;
            // The key may have a new value that this member has not applied.
            reads.wait().await?;
        }
    }

    /// Checks the feature level and this member's resources. The permit must be held until the proposal completes.
    pub(crate) async fn admit(&self, command: &Command) -> Result<Option<OwnedSemaphorePermit>, Error> {
        self.require_progress()?;
        if command.feature_level() > self.state.feature_level() {
            // A new or restarted cluster may be about to reach the level.
            Box::pin(self.negotiation.wait_until_settled()).await;
            self.negotiation.require(command)?;
        }
        let deciding = command.deciding_keys();
        if !deciding.iter().all(|range| self.state.store().is_readable_now(range)) {
            Box::pin(self.require_readable(deciding.into())).await?;
        }
        let permit = self.flow_control.admit(command).await?;
        if command.may_put() {
            self.limiter.admit_put().await?;
        }
        self.wal_pressure.admit(command)?;
        if self.raft.committed_index() > self.applied.index() + BACKLOG_MAX {
            return Err(Error::TooManyRequests);
        }
        Ok(permit)
    }

    /// Checks that every member can apply a forwarded proposal. A committed entry that they cannot apply would stop
    /// all of them, and again at each restart.
    pub(super) fn check_forwarded(&self, proposal: &Bytes) -> io::Result<()> {
        let (Envelope { command, .. }, unpacked) = codec::forwarded_envelope(proposal)?;
        if codec::is_packed(proposal) && self.state.feature_level() < codec::PACKED_LEVEL {
            return Err(invalid_data(format!(
                "a packed proposal needs feature level {}",
                codec::PACKED_LEVEL
            )));
        }
        if command.puts_empty_key() {
            return Err(invalid_data("the proposal puts an empty key".into()));
        }
        self.negotiation
            .require(&command)
            .and_then(|()| self.wal_pressure.admit(&command))
            .and_then(|()| self.flow_control.check_wal_backlog(proposal.len()))
            .map_err(io::Error::other)?;
        self.limiter.proposals.unpacked.keep(&Proposal(proposal.clone()), unpacked);
        Ok(())
    }
}
