//! etcd's discovery protocol: members register under a shared token and wait until the list is full.
//!
//! `registrations` decides the next step, `v2` and `v3` talk to the service, and this module runs the retry loop.

mod registrations;
mod registry;
mod v2;
mod v3;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use kvorum_client::ServerState;
use tokio::time::{Instant, sleep};

pub use crate::flags::ServiceV3;
pub use crate::flags::service_url::{ServiceUrl, parse_proxy};
use registrations::{Next, OwnEntry, Refusal};
use registry::{Registry, RegistryError};
pub(crate) use v2::RegistryV2;
pub(crate) use v3::RegistryV3;

use crate::directory::identity::{DirectoryId, IdentityFile, Stage};
use crate::directory::ids;
use crate::error::StartError;
use crate::flags::BootstrapFlags;
use crate::flags::initial_cluster::InitialCluster;
use crate::members::initial_members::InitialMembers;
use crate::status::local_member::LocalMember;
use crate::status::progress::ProgressLog;

/// Pauses between two attempts to reach the service, or two looks at what is registered there: doubled from the first to the
/// longest.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(16);

/// No two reads of the service come closer than this, however fast its waits end.
const READ_PAUSE: Duration = Duration::from_millis(100);

impl OwnEntry {
    fn of(flags: &BootstrapFlags, token: &str) -> OwnEntry {
        let entry = (flags.name.clone(), flags.advertise_peer.clone());
        OwnEntry {
            id: ids::member_id(&flags.advertise_peer, token),
            value: InitialCluster::from_members([entry]).to_string(),
        }
    }
}

/// Registers and waits until the roster is complete.
pub(crate) async fn join(
    local: &Arc<LocalMember>,
    flags: &BootstrapFlags,
    token: &str,
    registry: &impl Registry,
) -> Result<InitialMembers, StartError> {
    let own = OwnEntry::of(flags, token);
    let joining = Joining { local, flags, token, registry, own };
    let place = registry.place();
    match joining.run().await? {
        Ok(cluster) => {
            tracing::info!(discovery_url = place, cluster = %cluster, "discovery joined cluster successfully");
            Ok(InitialMembers { name: flags.name.clone(), cluster, token: token.to_owned() })
        }
        Err(refusal) => {
            let text = format!("failed to join discovery cluster ({refusal}): {place}: {}", refusal.advice());
            Err(StartError::Refused(refusal.code(), text))
        }
    }
}

/// For a member that has read the whole roster: registers it again where the service has lost that, for others may have yet
/// to read of it. What goes wrong there is no concern of this member any more.
pub(crate) async fn stay_registered(
    flags: &BootstrapFlags,
    initial: &InitialMembers,
    registry: &impl Registry,
) -> Infallible {
    let (own, plan) = (OwnEntry::of(flags, &initial.token), initial.plan());
    let mut pause = PAUSE_MIN;
    loop {
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
        let Ok(listing) = registry.read().await else { continue };
        if registrations::has_lost(&listing, &own, &plan) && registry.register(&own).await.is_ok() {
            tracing::info!(member_id = %own.id, "registered again because the discovery service lost this member's entry");
        }
    }
}

/// Attempts in a row that failed.
struct Attempts {
    since: Option<Instant>,
    pause: Duration,
}

impl Attempts {
    fn new() -> Attempts {
        Attempts { since: None, pause: PAUSE_MIN }
    }
}

struct Joining<'a, R> {
    local: &'a Arc<LocalMember>,
    flags: &'a BootstrapFlags,
    token: &'a str,
    registry: &'a R,
    own: OwnEntry,
}

impl<R: Registry> Joining<'_, R> {
    /// The outer error is this member's disk.
    async fn run(&self) -> Result<Result<InitialCluster, Refusal>, StartError> {
        let mut waits = ProgressLog::new("waiting for members to register with the discovery service");
        let mut attempts = Attempts::new();
        loop {
            let listing = match self.registry.read().await {
                Ok(listing) => listing,
                Err(error) => match self.back_off(&mut attempts, error).await {
                    Ok(()) => continue,
                    Err(refusal) => return Ok(Err(refusal)),
                },
            };
            if let Some(wanted) = self.flags.size.filter(|wanted| *wanted != listing.size) {
                return Ok(Err(Refusal::OtherSize { size: listing.size, wanted }));
            }
            match registrations::next(&listing, &self.own, self.has_registered()) {
                Err(refusal) => return Ok(Err(refusal)),
                Ok(Next::Complete(cluster)) => return Ok(Ok(cluster)),
                Ok(Next::Register) => {
                    self.note_registration()?;
                    match self.registry.register(&self.own).await {
                        Ok(()) => {
                            let (id, member) = (self.own.id, &self.own.value);
                            tracing::info!(member_id = %id, member, "registered at the discovery service");
                            sleep(READ_PAUSE).await;
                        }
                        Err(error) => {
                            if let Err(refusal) = self.back_off(&mut attempts, error).await {
                                return Ok(Err(refusal));
                            }
                        }
                    }
                }
                Ok(Next::Wait { found }) => {
                    attempts = Attempts::new();
                    let (place, size) = (self.registry.place(), listing.size);
                    let reason = format!(
                        "waiting at discovery service {place}: {found} of {size} members are registered"
                    );
                    waits.report(self.local, ServerState::Starting, &reason, Vec::new());
                    self.registry.wait(&listing).await;
                    sleep(READ_PAUSE).await;
                }
            }
        }
    }

    /// Pauses before another attempt, unless the trouble is final or has lasted as long as the flags allow.
    async fn back_off(&self, attempts: &mut Attempts, error: RegistryError) -> Result<(), Refusal> {
        let why = match error {
            RegistryError::Final(refusal) => return Err(refusal),
            RegistryError::Unreachable(why) => why,
        };
        let since = *attempts.since.get_or_insert_with(Instant::now);
        let backoff = attempts.pause;
        if since.elapsed() + backoff > self.flags.patience {
            return Err(Refusal::Unreachable { within: self.flags.patience, why });
        }
        let url = self.registry.place();
        let reason = format!("discovery service {url} is unreachable: {why}");
        self.local.set_report(ServerState::Starting, &reason, Vec::new());
        tracing::warn!(url, reason = why, ?backoff, "retry connecting to discovery service");
        sleep(backoff).await;
        attempts.pause = (backoff * 2).min(PAUSE_MAX);
        Ok(())
    }

    /// Whether this very disk has set out to register under this token: then what stands there is its own.
    fn has_registered(&self) -> bool {
        self.local.directory.document().is_some_and(|document| {
            document.me == self.own.id
                && matches!(&document.stage, Stage::Discovering { token } if token == self.token)
        })
    }

    /// Comes before the registration, so that a disk without this note cannot be the one that is registered.
    fn note_registration(&self) -> Result<(), StartError> {
        if !self.has_registered() {
            let (token, name) = (self.token.to_owned(), self.flags.name.clone());
            let document =
                IdentityFile::discovering(token, self.own.id, name, DirectoryId(self.local.host.random()));
            self.local.directory.replace(document)?;
        }
        Ok(())
    }
}
