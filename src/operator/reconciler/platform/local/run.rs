//! The loop of the local platform: a pass, then wait for the document, a process, the clock or a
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

/// How often the document is looked at.
const DOCUMENT_EVERY: Duration = Duration::from_millis(250);

/// Asking three processes on this machine costs nothing, and people watch.
const CHECK_AGAIN_MAX: Duration = Duration::from_secs(2);

/// Members that have not gone this long after the whole cluster was told to stop are killed. What
/// they acknowledged is safe.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// After a pass that could not look or publish.
const AFTER_ERROR: Duration = Duration::from_secs(1);

/// What to run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The KvorumCluster document.
    pub document: PathBuf,
    /// Where state and data go.
    pub folder: PathBuf,
    /// The program of the members; kvorumctl is beside it.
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

/// Runs the cluster of the document until SIGINT, SIGTERM or SIGHUP, then stops its members. Their
/// data stay; a later run goes on with them.
///
/// # Errors
/// When it cannot be begun; a running cluster is never given up.
pub async fn run(options: Options) -> Result<(), Error> {
    run_from_port(options, super::FIRST_BASE_PORT).await
}

/// Like [`run`], but a new cluster takes the first free ports at or above `first_port`.
pub(crate) async fn run_from_port(options: Options, first_port: u16) -> Result<(), Error> {
    let mut signals = Signals::new().map_err(io_error("listen for signals"))?;
    let mut screen = Screen::new();
    let (mut document, local) = open(&options, first_port)?;
    let members = local.folder.volumes().map_err(io_error("read the member directories"))?;
    let (processes, folder) = (local.processes.clone(), &local.folder);
    let names = members.into_keys().map(|member| member.to_string());
    let names = names.chain([discovery_name(&folder.cluster().name)]);
    let names = names.chain(JobKind::all().map(|kind| kind.name(&folder.cluster().name)));
    processes.find(folder, names).map_err(io_error("find processes"))?;
    let held = local.folder.cluster();
    if held.spec.bootstrap.srv.as_ref().is_some_and(|srv| srv.own.is_some()) {
        let records = Records::open(local.folder.members(), &held.name, local.addressing());
        tokio::spawn(records.await.map_err(io_error("serve the SRV records"))?.serve());
    }
    let reconciler = Reconciler::new(local, LeaderLease::Unbounded);
    tell_problem(&mut screen, &document);
    let mut teller = Teller::default();
    loop {
        // A pass waits for members; whoever ends the program does not wait for them.
        let wait = tokio::select! {
            biased;
            () = signals.next() => break,
            wait = reconcile(&reconciler, &document, &mut screen, &mut teller) => wait,
        };
        if wait_for_news(&processes, &document, &mut signals, wait).await {
            break;
        }
        if document.changed() {
            reread(&reconciler.platform, &mut document, &mut screen);
        }
    }
    stop(&processes, &reconciler.platform, &mut signals, &mut screen).await;
    Ok(())
}

/// Returns when no member's process is left.
async fn stop(processes: &Processes, local: &Local, signals: &mut Signals, screen: &mut Screen) {
    screen.clear();
    let note = "stopping the members; press Ctrl-C again to kill them".to_owned();
    screen.say(&Event { warning: false, reason: "Stopping".to_owned(), note });
    let leader = local.status.lock().leader.clone();
    let killed = tokio::select! {
        () = processes.stop_all(leader.as_deref()) => false,
        () = signals.next() => true,
        () = tokio::time::sleep(STOP_WITHIN) => true,
    };
    if killed {
        processes.kill_all().await;
    }
    if let Err(error) = shell::update(local) {
        screen.say(&warning("Failed", format!("cannot remove leader.pid: {error}")));
    }
    let how = if killed { "were killed" } else { "have stopped" };
    let note = format!("all members {how}; their data is kept, run the same command to resume");
    screen.say(&Event { warning: false, reason: "Stopped".to_owned(), note });
}

/// What was said already, so that it is said once.
#[derive(Default)]
struct Teller {
    began: bool,
    has_suggested: bool,
    failure: Option<String>,
}

impl Teller {
    /// At the start where the cluster stands, if nothing else is said.
    fn at_start(&mut self, report: &Report) -> Option<Event> {
        let first = !std::mem::replace(&mut self.began, true) && report.event.is_none();
        let held = report.status.conditions.iter().find(|held| held.kind == ConditionType::Ready)?;
        first.then(|| Event {
            warning: held.status != ConditionStatus::True,
            reason: format!("{:?}", held.reason),
            note: held.message.clone(),
        })
    }

    /// A failure, unless it is the one of the pass before.
    fn failed(&mut self, failure: Option<String>) -> Option<Event> {
        let news = failure.clone().filter(|text| self.failure.as_ref() != Some(text));
        self.failure = failure;
        news.map(|note| warning("Failed", note))
    }
}

async fn reconcile(
    reconciler: &Reconciler<Local>,
    document: &Document,
    screen: &mut Screen,
    teller: &mut Teller,
) -> Duration {
    let local = &reconciler.platform;
    let mut passing = std::pin::pin!(reconciler.reconcile());
    // A step may take long, and is told before it is performed.
    let passed = loop {
        tokio::select! {
            biased;
            passed = &mut passing => break passed,
            () = local.published.notified() => show(local, document, screen),
        }
    };
    show(local, document, screen);
    match passed {
        Ok(reconcile) => {
            let failure = reconcile.failure.as_ref().map(|failure| chain(failure));
            let unwritten =
                shell::update(local).err().map(|error| format!("cannot write env.sh or leader.pid: {error}"));
            let is_running = reconcile.report.status.phase == Some(kvorum_api::Phase::Running);
            let suggestion = (is_running
                && screen.terminal
                && !std::mem::replace(&mut teller.has_suggested, true))
            .then(|| Event {
                warning: false,
                reason: "Try next".to_owned(),
                note: shell::suggestion(local, document.path()),
            });
            let news = [teller.at_start(&reconcile.report), teller.failed(failure.or(unwritten)), suggestion];
            news.iter().flatten().for_each(|event| screen.say(event));
            reconcile.check_again_after.min(CHECK_AGAIN_MAX)
        }
        Err(error) => {
            teller.failed(Some(chain(&error))).iter().for_each(|event| screen.say(event));
            AFTER_ERROR
        }
    }
}

fn show(local: &Local, document: &Document, screen: &mut Screen) {
    let news = std::mem::take(&mut *local.news.lock());
    news.iter().for_each(|event| screen.say(event));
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

/// Whether it is time to stop.
async fn wait_for_news(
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
        tokio::time::sleep(DOCUMENT_EVERY).await;
    }
}

/// The cluster of the folder goes on with the spec that it last accepted, whatever is wrong with
/// the document now; a new one needs a good document.
fn open(options: &Options, first_port: u16) -> Result<(Document, Local), Error> {
    let folder = std::path::absolute(&options.folder).map_err(io_error("resolve the directory"))?;
    let at = folder.display().to_string();
    let mut document = Document::new(&options.document);
    let held = Folder::read(&folder).map_err(io_error(format!("read {at}")))?;
    let status = Folder::read_status(&folder).map_err(io_error(format!("read {at}")))?;
    let read = document.read(held.as_ref().map(|held| (held.name.as_str(), &held.spec)), &status);
    let (cluster, ports) = match (held, read) {
        (Some(held), Ok(cluster)) if !differs(&cluster, &held) => (held, None),
        (Some(held), Ok(cluster)) => {
            let asks = asks(&cluster);
            (Cluster { spec: cluster.spec, asks, generation: held.generation + 1, ..held }, None)
        }
        (Some(held), Err(_)) => (held, None),
        (None, Ok(cluster)) => {
            let (base_port, claim) = free_base_port(first_port).map_err(io_error("find free ports"))?;
            (found(cluster, base_port), Some(claim))
        }
        (None, Err(invalid)) => {
            let path = options.document.display().to_string();
            return Err(Error::Document { path, invalid });
        }
    };
    let folder = open_folder(&folder, cluster, ports)?;
    let status = folder.status().map_err(io_error(format!("read the status in {at}")))?;
    let local = Local {
        folder,
        server: options.server.clone(),
        ctl: options.server.with_file_name("kvorumctl"),
        processes: Processes::default(),
        news: Default::default(),
        published: Default::default(),
        status: parking_lot::Mutex::new(status),
    };
    Ok((document, local))
}

fn open_folder(path: &Path, cluster: Cluster, ports: Option<File>) -> Result<Folder, Error> {
    let at = path.display().to_string();
    Folder::open(path, cluster, ports).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Error::InUse { path: at },
        io::ErrorKind::AddrInUse => Error::PortsInUse { ports: error.to_string() },
        _ => Error::Io { doing: format!("open {at}"), source: error },
    })
}

fn found(cluster: KvorumCluster, base_port: u16) -> Cluster {
    let asks = asks(&cluster);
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
    let held = local.folder.cluster();
    let status = local.status.lock().clone();
    if let Ok(cluster) = document.read(Some((&held.name, &held.spec)), &status)
        && differs(&cluster, &held)
        && let Err(error) = local.folder.accept(cluster.spec.clone(), asks(&cluster))
    {
        screen.say(&warning("Failed", format!("cannot save the spec: {error}")));
    }
    tell_problem(screen, document);
}

fn differs(document: &KvorumCluster, held: &Cluster) -> bool {
    document.spec != held.spec || asks(document) != held.asks
}

/// What the document asks for by annotations of ours.
fn asks(document: &KvorumCluster) -> BTreeMap<String, String> {
    let ours = |annotation: &str| annotation.split_once('/').is_some_and(|(prefix, _)| prefix == GROUP);
    let all = document.metadata.annotations.iter().flatten();
    all.filter(|(annotation, _)| ours(annotation))
        .map(|(at, value)| (at.clone(), value.trim().to_owned()))
        .collect()
}

fn tell_problem(screen: &mut Screen, document: &Document) {
    if let Some(problem) = &document.problem {
        let note = format!("ignoring changes to {}: {problem}", document.path().display());
        screen.say(&warning("Refused", note));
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
