//! The machine under a member's [lifecycle], with a real data directory. Its client writes one new key at a time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use kvorum_bootstrap::lifecycle::{self, Ended, Error, Holds, Phase, Process, Started};
use kvorum_bootstrap::{
    self as bootstrap, BootstrapFlags, Bootstrapper, Host, Identity, ServerHooks, Unidentified,
};
use kvorum_client::MemberState;
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::{Change, Refusal};
use kvorum_core::types::{LeaseId, MemberId, Revision};
use kvorum_raft::{self as raft, Condition, Handle, PREFACE, Start};
use kvorum_state::apply::{Command, Outcome, State};
use kvorum_state::mvcc::{KeyRange, PutOp, RangeOp};
use kvorum_state::watch::Hub;
use kvorum_storage::Layout;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::task::spawn_local;
use tokio::time::sleep;
use turmoil::net::TcpListener;

use super::client::{self, Service};
use super::ledger::{self, Incarnation};
use super::volume::Tree;
use crate::member::{self, Files, SimulatedHost};
use crate::network::{PORT, Stream};
use crate::trace::{fail, log};
use crate::world::{Exit, Id, machine, millis, random};

/// What a case has set up on a machine, and what the machine's process shows.
pub(super) struct Node {
    pub flags: BootstrapFlags,
    pub layout: Layout,
    pub incarnation: Incarnation,
    /// The latest `/kvorum/state`. `None` while no process runs.
    pub state: Option<MemberState>,
    /// Set by a case. Cleared once the member has written a key and read back all acknowledged ones.
    pub must_verify: bool,
    /// Set by a case. Cleared once this member has made the change.
    pub change: Option<Change>,
    /// The same for a new peer URL.
    pub update: Option<(MemberId, String)>,
    /// Its disk holds writes that the case has destroyed on the others.
    pub may_diverge: bool,
    /// The error with which a process last exited.
    pub last_error: Option<String>,
    /// Set by the fault table, which adds a [`client`].
    pub service: Option<Service>,
}

thread_local! {
    pub(super) static NODES: RefCell<BTreeMap<Id, Node>> = RefCell::default();
}

pub(super) fn node<T>(id: Id, action: impl FnOnce(&mut Node) -> T) -> T {
    NODES.with_borrow_mut(|nodes| action(nodes.get_mut(&id).expect("the node exists")))
}

pub(super) fn host(id: Id, volume: Tree) -> Host {
    Host::simulated(Arc::new(SimulatedHost(id)), Arc::new(volume))
}

/// Runs until the simulator kills the process.
pub(super) async fn run(id: Id) -> turmoil::Result {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?;
    if let Err(error) = serve(id, listener).await {
        node(id, |node| node.last_error = Some(error.to_string()));
        machine(id, |machine| machine.exit = Some(Exit::Failed(error.to_string())));
    }
    std::future::pending().await
}

async fn serve(id: Id, listener: TcpListener) -> Result<Ended, Error> {
    client::disconnect(id);
    let flags = node(id, |node| node.flags.clone());
    let layout = node(id, |node| node.layout.clone());
    let options = lifecycle::Options {
        client_urls: vec![format!("http://{}:2379", flags.name)],
        holds: Holds { when_refused: true, when_removed: true },
        ..member::lifecycle_options(id, flags.name.clone(), flags.initial_peer_urls())
    };
    let volume = Tree(machine(id, |machine| machine.disk.mount()));
    let host = host(id, volume.clone());
    let data = host.open_directory(&layout.root, layout.wal_dir.as_deref())?;
    let bootstrapper = Rc::new(Bootstrapper::on(host, flags, data.layout())?);
    let raft = Rc::default();
    spawn_local(accept(id, listener, bootstrapper.peer_routes(), Rc::clone(&raft)));
    spawn_local(publish_state(id, Rc::clone(&bootstrapper)));
    lifecycle::run(&NodeProcess { id, files: Files::new(id, Arc::new(volume)), bootstrapper, raft }, &options)
        .await
}

struct NodeProcess {
    id: Id,
    files: Files,
    bootstrapper: Rc<Bootstrapper>,
    /// Receives the peers' connections.
    raft: Rc<RefCell<Option<Handle>>>,
}

impl Process for NodeProcess {
    type Server = Started;

    fn enter(&self, phase: &Phase) {
        log(format_args!("{phase:?}"));
        match phase {
            Phase::Marking(bootstrap::Refusal::Diverged(reason))
                if !node(self.id, |node| node.may_diverge) =>
            {
                fail("one-cluster", reason)
            }
            Phase::Withdrawing(bootstrap::Refusal::Copied(_)) => {
                ledger::observe_copy_mark(self.id, &self.bootstrapper.report().position.epoch);
            }
            _ => {}
        }
    }

    /// The cases only cut the power.
    async fn stop_requested(&self) {
        std::future::pending().await
    }

    async fn identify(&self) -> Result<Result<Identity, Unidentified>, Error> {
        Ok(self.bootstrapper.identify().await)
    }

    async fn open(&self, identity: &Identity) -> Result<(Start, Hub), Error> {
        let id = self.id;
        ledger::check_raft_may_start(id, identity, node(id, |node| node.incarnation));
        let layout = node(id, |node| node.layout.clone());
        let start = self.files.open(identity, &layout.wal(), &layout.snap())?;
        let hub = Hub::new(start.applier.state().store().clone());
        let watchers = hub.clone();
        let epoch = identity.epoch.clone();
        let may_diverge = node(id, |node| node.may_diverge);
        let start = Start {
            lineage: self.bootstrapper.lineage(),
            feature_levels: self.bootstrapper.feature_levels(),
            managed_membership: node(id, |node| node.flags.managed),
            on_applied: Box::new(move |revision, events| {
                if !may_diverge {
                    ledger::check_applied(&epoch, events);
                }
                watchers.notify(revision, events);
            }),
            ..start
        };
        Ok((start, hub))
    }

    async fn go_live(&self, started: &Started) -> Result<Started, Error> {
        self.bootstrapper
            .running(ServerHooks::new(started.raft.clone(), started.state.clone(), |status| status));
        self.raft.replace(Some(started.raft.clone()));
        spawn_local(Server::new(self.id, started).follow_orders(node(self.id, |node| node.incarnation)));
        Ok(started.clone())
    }

    async fn serve(&self, started: &Started) -> Infallible {
        let table_client = client::run(member::Server::new(self.id, started));
        tokio::join!(Server::new(self.id, started).run_client(), table_client).0
    }

    async fn mark(&self, refusal: &bootstrap::Refusal) -> Result<(), Error> {
        Ok(self.bootstrapper.mark(refusal).await?)
    }

    fn refuse_clients(&self, _: &Started) {
        client::disconnect(self.id);
    }

    fn go_back(&self) {
        self.bootstrapper.stopped();
        self.raft.take();
    }

    async fn report(&self, refusal: Option<&bootstrap::Refusal>) {
        match refusal {
            Some(refusal) => self.bootstrapper.report_refusal(refusal).await,
            None => self.bootstrapper.resume_start(),
        }
    }
}

/// Passes Raft's connections to Raft, once it runs, and serves HTTP on the others.
async fn accept(id: Id, listener: TcpListener, routes: Router, raft: Rc<RefCell<Option<Handle>>>) {
    while let Ok((tcp, from)) = listener.accept().await {
        let mut stream = BufReader::new(Stream::accept(id, tcp, from));
        let (service, raft) = (TowerToHyperService::new(routes.clone()), Rc::clone(&raft));
        spawn_local(async move {
            if !stream.fill_buf().await.is_ok_and(|head| head.starts_with(PREFACE)) {
                let mut server = hyper::server::conn::http1::Builder::new();
                _ = server.auto_date_header(false).serve_connection(TokioIo::new(stream), service).await;
            } else if let Some(raft) = raft.borrow().as_ref() {
                raft.serve_simulated_peer(Box::new(stream), from);
            }
        });
    }
}

async fn publish_state(id: Id, bootstrapper: Rc<Bootstrapper>) {
    struct ClearOnKill(Id);
    impl Drop for ClearOnKill {
        fn drop(&mut self) {
            node(self.0, |node| node.state = None);
        }
    }
    let _guard = ClearOnKill(id);
    loop {
        let state = bootstrapper.report();
        node(id, |node| node.state = Some(state));
        sleep(millis(30)).await;
    }
}

struct Server {
    id: Id,
    identity: Identity,
    raft: Handle,
    state: State,
}

impl Server {
    fn new(id: Id, started: &Started) -> Self {
        let Started { identity, raft, state, .. } = started.clone();
        Self { id, identity, raft, state }
    }

    async fn run_client(self) -> Infallible {
        loop {
            let must_verify = node(self.id, |node| node.must_verify);
            if self.write().await && must_verify && self.read_back().await {
                node(self.id, |node| node.must_verify = false);
            }
            sleep(millis(random(1..500))).await;
        }
    }

    async fn write(&self) -> bool {
        let key = Bytes::from(format!("m{}/{:x}", self.id, random(0..1 << 48)));
        let put = Command::Put(PutOp {
            key: key.clone(),
            value: key.clone(),
            lease: LeaseId(0),
            prev_kv: false,
            ignore_value: false,
            ignore_lease: false,
        });
        let Ok(Outcome::Put(result)) = self.raft.propose(put).await.map(|proposed| proposed.outcome) else {
            return false;
        };
        ledger::acknowledge(&self.identity.epoch, key, result.revision);
        true
    }

    async fn read_back(&self) -> bool {
        let required = ledger::required(&self.identity.epoch);
        if self.raft.read_index().await.is_err() {
            return false;
        }
        let range = RangeOp {
            range: KeyRange::From(Bytes::from_static(b"\0")),
            limit: 0,
            revision: Revision(0),
            sort: None,
            keys_only: false,
            count_only: false,
            min_mod_revision: Revision(0),
            max_mod_revision: Revision(0),
            min_create_revision: Revision(0),
            max_create_revision: Revision(0),
            serializable: false,
        };
        let Ok(found) = self.state.store().range(&range) else { return false };
        ledger::check_read(self.id, &required, &found.kvs);
        true
    }

    /// Makes the membership changes that the case asks for.
    async fn follow_orders(self, disk: Incarnation) {
        loop {
            if self.raft.status().leader.is_some() {
                ledger::observe_voter(&self.identity, disk);
            }
            if let Some((member, url)) = node(self.id, |node| node.update.clone())
                && self.raft.propose(Command::UpdateMember { member, peer_urls: vec![url] }).await.is_ok()
            {
                node(self.id, |node| node.update = None);
            }
            if let Some(change) = node(self.id, |node| node.change.clone()) {
                let condition =
                    Condition { expected: None, strict: false, max_learners: 1, by_manager: true };
                let result = self.raft.change(change.clone(), condition).await.map(drop);
                log(format_args!("{change:?}: {result:?}"));
                // These two refusals show that an earlier attempt has succeeded.
                if let Ok(()) | Err(raft::Error::Refused(Refusal::IdExists | Refusal::NotFound)) = result {
                    node(self.id, |node| node.change = None);
                }
            }
            sleep(millis(30)).await;
        }
    }
}

impl bootstrap::Simulator for SimulatedHost {
    fn random(&self) -> u64 {
        raft::Simulator::random(self)
    }

    fn blocking_delay(&self) -> BoxFuture<'static, ()> {
        raft::Simulator::blocking_delay(self)
    }

    fn send(
        &self,
        url: &HostUrl,
        request: Request<Bytes>,
    ) -> BoxFuture<'static, io::Result<Response<Bytes>>> {
        let address = SocketAddr::new(url.host().parse().expect("peer URLs have IP addresses"), PORT);
        let connecting = raft::Simulator::connect(self, address);
        Box::pin(async move { exchange(connecting.await?, request).await.map_err(io::Error::other) })
    }
}

async fn exchange(stream: raft::PeerStream, request: Request<Bytes>) -> hyper::Result<Response<Bytes>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request.map(Full::new)).await?.into_parts();
    Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
}
