//! The main loop of the local platform. It reconciles, and then waits for a manifest edit, a process exit, a timer or a
//! signal.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvorum_api::{ConditionStatus, ConditionType, GROUP, KvorumCluster};
use kvorum_planner::import::JobKind;
use kvorum_planner::names::discovery_name;
use kvorum_planner::validate::Invalid;
use rand::Rng;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::document::Document;
use super::folder::{Cluster, Folder, free_base_port};
use super::process::Processes;
use super::records::Records;
use super::screen::{Screen, View};
use super::{Event, Local, Report, shell};
use crate::leader_lease::LeaderLease;
use crate::platform::chain;
use crate::reconcile::Reconciler;

const MANIFEST_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The longest delay between reconciles. Local members are cheap to query, and the user is watching the table.
const CHECK_AGAIN_MAX: Duration = Duration::from_secs(2);

/// Members that still run this long after the shutdown began are killed. No acknowledged write is lost by that.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay after a reconcile that failed to observe or to publish.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The paths that a local cluster needs.
#[derive(Clone, Debug)]
pub struct Options {
    /// The KvorumCluster manifest.
    pub document: PathBuf,
    /// The directory for the state and the data.
    pub folder: PathBuf,
    /// The server binary. `kvorumctl` must be in the same directory.
    pub server: PathBuf,
}

/// Why a local cluster could not be run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{path}: {invalid}")]
    Document { path: String, invalid: Invalid },
    #[error("{path} is in use by another kvorum-operator: stop it, or use another --dir")]
    InUse { path: String },
    #[error("this cluster's {ports} are in use by another cluster: stop that cluster first")]
    PortsInUse { ports: String },
    #[error("cannot {doing}")]
    Io {
        doing: String,
        #[source]
        source: io::Error,
    },
}

fn io_error(doing: impl Into<String>) -> impl FnOnce(io::Error) -> Error {
    let doing = doing.into();
    move |source| Error::Io { doing, source }
}

/// Runs the manifest's cluster until SIGINT, SIGTERM or SIGHUP, and then stops its members. Their data is kept for the
/// next run.
///
/// # Errors
/// Fails only at startup. Later errors are printed, and the cluster keeps running.
pub async fn run(options: Options) -> Result<(), Error> {
    run_from_port(options, super::FIRST_BASE_PORT).await
}

/// Like [`run`], but a new cluster takes the first free ports at or above `first_port`.
pub(crate) async fn run_from_port(options: Options, first_port: u16) -> Result<(), Error> {
    let mut signals = Signals::new().map_err(io_error("listen for signals"))?;
    let mut screen = Screen::new();
    let (mut document, local) = open(&options, first_port)?;
    let members = local.folder.volumes().map_err(io_error("read the member directories"))?;
    let processes = local.processes.clone();
    let folder = &local.folder;
    let names = members.into_keys().map(|member| member.to_string());
    let names = names.chain([discovery_name(&folder.cluster().name)]);
    let names = names.chain(JobKind::all().map(|kind| kind.name(&folder.cluster().name)));
    processes.adopt(folder, names).map_err(io_error("find processes"))?;
    let stored = local.folder.cluster();
    if stored.spec.bootstrap.srv.as_ref().is_some_and(|srv| srv.own.is_some()) {
        let records = Records::open(local.folder.members(), &stored.name, local.addressing());
        tokio::spawn(records.await.map_err(io_error("serve the SRV records"))?.serve());
    }
    let reconciler = Reconciler::new(local, LeaderLease::Unbounded);
    print_problem(&mut screen, &document);
    let mut printed = Printed::default();
    loop {
        // A reconcile can wait for members, so a signal interrupts it.
        let wait = tokio::select! {
            biased;
            () = signals.next() => break,
            wait = reconcile(&reconciler, &document, &mut screen, &mut printed) => wait,
        };
        if wait_for_change(&processes, &document, &mut signals, wait).await {
            break;
        }
        if document.changed() {
            reread(&reconciler.platform, &mut document, &mut screen);
        }
    }
    stop(&processes, &reconciler.platform, &mut signals, &mut screen).await;
    Ok(())
}

/// Stops all processes, and waits for them to exit.
async fn stop(processes: &Processes, local: &Local, signals: &mut Signals, screen: &mut Screen) {
    screen.clear();
    let note = "stopping the members; press Ctrl-C again to kill them".to_owned();
    screen.print_event(&Event { warning: false, reason: "Stopping".to_owned(), note });
    let leader = local.status.lock().leader.clone();
    let killed = tokio::select! {
        () = processes.stop_all(leader.as_deref()) => false,
        () = signals.next() => true,
        () = tokio::time::sleep(STOP_TIMEOUT) => true,
    };
    if killed {
        processes.kill_all().await;
    }
    if let Err(error) = shell::update(local) {
        screen.print_event(&warning("Failed", format!("cannot remove leader.pid: {error}")));
    }
    let how = if killed { "were killed" } else { "have stopped" };
    let note = format!("all members {how}; their data is kept, run the same command to resume");
    screen.print_event(&Event { warning: false, reason: "Stopped".to_owned(), note });
}

/// Remembers what has been printed, so that each message appears once.
#[derive(Default)]
struct Printed {
    has_started: bool,
    has_suggested: bool,
    failure: Option<String>,
}

impl Printed {
    /// After the first reconcile, returns the Ready condition as an event, unless the report has its own event.
    fn at_start(&mut self, report: &Report) -> Option<Event> {
        let is_first = !std::mem::replace(&mut self.has_started, true) && report.event.is_none();
        let ready =
            report.status.conditions.iter().find(|condition| condition.kind == ConditionType::Ready)?;
        is_first.then(|| Event {
            warning: ready.status != ConditionStatus::True,
            reason: format!("{:?}", ready.reason),
            note: ready.message.clone(),
        })
    }

    /// Returns a warning, unless the previous reconcile failed in the same way.
    fn failed(&mut self, failure: Option<String>) -> Option<Event> {
        let new_failure = failure.clone().filter(|text| self.failure.as_ref() != Some(text));
        self.failure = failure;
        new_failure.map(|note| warning("Failed", note))
    }
}

async fn reconcile(
    reconciler: &Reconciler<Local>,
    document: &Document,
    screen: &mut Screen,
    printed: &mut Printed,
) -> Duration {
    let local = &reconciler.platform;
    let mut running = std::pin::pin!(reconciler.reconcile());
    // A step can take long, so it is shown as soon as it is published.
    let outcome = loop {
        tokio::select! {
            biased;
            outcome = &mut running => break outcome,
            () = local.published.notified() => show(local, document, screen),
        }
    };
    show(local, document, screen);
    match outcome {
        Ok(reconcile) => {
            let failure = reconcile.failure.as_ref().map(|failure| chain(failure));
            let write_error =
                shell::update(local).err().map(|error| format!("cannot write env.sh or leader.pid: {error}"));
            let is_running = reconcile.report.status.phase == Some(kvorum_api::Phase::Running);
            let suggestion =
                (is_running && !std::mem::replace(&mut printed.has_suggested, true)).then(|| Event {
                    warning: false,
                    reason: "Try next".to_owned(),
                    note: shell::suggestion(local, document.path()),
                });
            let events =
                [printed.at_start(&reconcile.report), printed.failed(failure.or(write_error)), suggestion];
            events.iter().flatten().for_each(|event| screen.print_event(event));
            reconcile.check_again_after.min(CHECK_AGAIN_MAX)
        }
        Err(error) => {
            printed.failed(Some(chain(&error))).iter().for_each(|event| screen.print_event(event));
            RETRY_DELAY
        }
    }
}

fn show(local: &Local, document: &Document, screen: &mut Screen) {
    let events = std::mem::take(&mut *local.events.lock());
    events.iter().for_each(|event| screen.print_event(event));
    screen.show(&View {
        name: &local.folder.cluster().name,
        status: &local.status.lock(),
        addressing: &local.addressing(),
        problem: document.problem.as_deref(),
    });
}

fn warning(reason: &str, note: String) -> Event {
    Event { warning: true, reason: reason.to_owned(), note }
}

/// Waits until the next reconcile is due. Returns true if a signal asks the operator to stop.
async fn wait_for_change(
    processes: &Processes,
    document: &Document,
    signals: &mut Signals,
    wait: Duration,
) -> bool {
    tokio::select! {
        biased;
        () = signals.next() => true,
        () = processes.changed.notified() => false,
        () = edited(document) => false,
        () = tokio::time::sleep(wait) => false,
    }
}

async fn edited(document: &Document) {
    while !document.changed() {
        tokio::time::sleep(MANIFEST_POLL_INTERVAL).await;
    }
}

/// Opens or creates the cluster. If the manifest is invalid, an existing cluster keeps its last accepted spec, and a new
/// one is not created.
fn open(options: &Options, first_port: u16) -> Result<(Document, Local), Error> {
    let folder = std::path::absolute(&options.folder).map_err(io_error("resolve the directory"))?;
    let shown_path = folder.display().to_string();
    let mut document = Document::new(&options.document);
    let stored = Folder::read(&folder).map_err(io_error(format!("read {shown_path}")))?;
    let status = Folder::read_status(&folder).map_err(io_error(format!("read {shown_path}")))?;
    let read = document.read(stored.as_ref().map(|stored| (stored.name.as_str(), &stored.spec)), &status);
    let (cluster, ports) = match (stored, read) {
        (Some(stored), Ok(cluster)) if !differs(&cluster, &stored) => (stored, None),
        (Some(stored), Ok(cluster)) => {
            let asks = own_annotations(&cluster);
            (Cluster { spec: cluster.spec, asks, generation: stored.generation + 1, ..stored }, None)
        }
        (Some(stored), Err(_)) => (stored, None),
        (None, Ok(cluster)) => {
            let (base_port, claim) = free_base_port(first_port).map_err(io_error("find free ports"))?;
            (new_cluster(cluster, base_port), Some(claim))
        }
        (None, Err(invalid)) => {
            let path = options.document.display().to_string();
            return Err(Error::Document { path, invalid });
        }
    };
    let folder = open_folder(&folder, cluster, ports)?;
    let status = folder.status().map_err(io_error(format!("read the status in {shown_path}")))?;
    let local = Local {
        folder,
        server: options.server.clone(),
        ctl: options.server.with_file_name("kvorumctl"),
        processes: Processes::default(),
        events: Default::default(),
        published: Default::default(),
        status: parking_lot::Mutex::new(status),
    };
    Ok((document, local))
}

fn open_folder(path: &Path, cluster: Cluster, ports: Option<File>) -> Result<Folder, Error> {
    let shown_path = path.display().to_string();
    Folder::open(path, cluster, ports).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Error::InUse { path: shown_path },
        io::ErrorKind::AddrInUse => Error::PortsInUse { ports: error.to_string() },
        _ => Error::Io { doing: format!("open {shown_path}"), source: error },
    })
}

fn new_cluster(cluster: KvorumCluster, base_port: u16) -> Cluster {
    let asks = own_annotations(&cluster);
    Cluster {
        name: cluster.metadata.name.unwrap_or_default(),
        uid: format!("{:032x}", rand::rng().random::<u128>()),
        base_port,
        generation: 1,
        asks,
        spec: cluster.spec,
    }
}

fn reread(local: &Local, document: &mut Document, screen: &mut Screen) {
    let stored = local.folder.cluster();
    let status = local.status.lock().clone();
    if let Ok(cluster) = document.read(Some((&stored.name, &stored.spec)), &status)
        && differs(&cluster, &stored)
        && let Err(error) = local.folder.accept(cluster.spec.clone(), own_annotations(&cluster))
    {
        screen.print_event(&warning("Failed", format!("cannot save the spec: {error}")));
    }
    print_problem(screen, document);
}

fn differs(document: &KvorumCluster, stored: &Cluster) -> bool {
    document.spec != stored.spec || own_annotations(document) != stored.asks
}

/// Returns the manifest's `kvorum.dev/` annotations.
fn own_annotations(document: &KvorumCluster) -> BTreeMap<String, String> {
    let is_own = |annotation: &str| annotation.split_once('/').is_some_and(|(prefix, _)| prefix == GROUP);
    let all = document.metadata.annotations.iter().flatten();
    all.filter(|(annotation, _)| is_own(annotation))
        .map(|(key, value)| (key.clone(), value.trim().to_owned()))
        .collect()
}

fn print_problem(screen: &mut Screen, document: &Document) {
    if let Some(problem) = &document.problem {
        let note = format!("ignoring changes to {}: {problem}", document.path().display());
        screen.print_event(&warning("Refused", note));
    }
}

struct Signals([Signal; 3]);

impl Signals {
    fn new() -> io::Result<Self> {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let [interrupt, terminate, hangup] = kinds.map(signal);
        Ok(Self([interrupt?, terminate?, hangup?]))
    }

    async fn next(&mut self) {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    }
}
