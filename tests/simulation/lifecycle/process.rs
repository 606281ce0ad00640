//! One member's process, in the order of `daemon/server/run.rs`: open the directory, serve the peer port, establish
//! the identity, start Raft. It has one client, which writes a new key at a time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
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
use kvorum_bootstrap::{
    self as bootstrap, BootstrapFlags, Bootstrapper, Host, Identity, MemberStatus, ServerHooks,
};
use kvorum_client::{MemberState, RepairState};
use kvorum_core::flags::HostUrl;
use kvorum_core::membership::{Change, Refusal};
use kvorum_core::types::{LeaseId, Revision};
use kvorum_raft::{self as raft, CheckpointFetch, Condition, Handle, PREFACE, Start, StartError};
use kvorum_state::apply::{Command, Outcome, State};
use kvorum_state::mvcc::{KeyRange, PutOp, RangeOp};
use kvorum_state::watch::Hub;
use kvorum_storage::Layout;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::sync::SetOnce;
use tokio::task::spawn_local;
use tokio::time::sleep;
use turmoil::net::TcpListener;

use super::client::{self, Service};
use super::ledger::{self, Incarnation};
use super::volume::Tree;
use crate::member::{self, SimulatedHost};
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

async fn serve(id: Id, listener: TcpListener) -> Result<(), Box<dyn Error>> {
    let (flags, layout, disk) = node(id, |node| (node.flags.clone(), node.layout.clone(), node.incarnation));
    let volume = Tree(machine(id, |machine| machine.disk.mount()));
    let host = host(id, volume.clone());
    let data = host.open_directory(&layout.root, layout.wal_dir.as_deref())?;
    let bootstrapper = Rc::new(Bootstrapper::on(host, flags.clone(), data.layout())?);
    let started = Rc::new(SetOnce::new());
    spawn_local(accept(id, listener, bootstrapper.peer_routes(), Rc::clone(&started)));
    spawn_local(publish_state(id, Rc::clone(&bootstrapper)));
    let identity = match bootstrapper.identity().await {
        Err(bootstrap::Error::Refused(reason)) => {
            bootstrapper.stay_refused(&reason).await;
            return Ok(());
        }
        identity => identity?,
    };
    ledger::check_raft_may_start(id, &identity, disk);
    log(format_args!("Raft starts as member {} of epoch {}", identity.me, identity.epoch));
    let (epoch, options) =
        (identity.epoch.clone(), member::options(id, Arc::new(volume), &layout.wal(), &layout.snap())?);
    let state = options.applier.state();
    let hub = Hub::new(state.store().clone());
    let (watchers, may_diverge) = (hub.clone(), node(id, |node| node.may_diverge));
    let options = Start {
        me: identity.me,
        cluster: identity.cluster,
        epoch: epoch.clone(),
        lineage: bootstrapper.lineage(),
        feature_levels: bootstrapper.feature_levels(),
        managed_membership: flags.managed,
        on_applied: Box::new(move |revision, events| {
            if !may_diverge {
                ledger::check_applied(&epoch, events);
            }
            watchers.notify(revision, events);
        }),
        ..options
    };
    let urls = flags.members().iter().flat_map(|members| members.urls().map(ToString::to_string)).collect();
    let fetch = CheckpointFetch::simulated(&options, urls, Arc::new(SimulatedHost(id)));
    let raft = match (raft::start_simulated(options, Arc::new(SimulatedHost(id))).await, fetch) {
        (Err(StartError::Checkpoint(error)), Some(fetch)) if error.kind() == io::ErrorKind::InvalidData => {
            log(format_args!("fetching a checkpoint: {:?}", fetch.run().await));
            return Err(error.into());
        }
        (result, _) => result?,
    };
    if let Some(founders) = identity.founders.clone() {
        raft.found(founders).await?;
    }
    let server = Server { id, identity, raft: raft.clone(), state };
    bootstrapper.running(server.hooks());
    _ = started.set(raft.clone());
    tokio::select! {
        fault = raft.fault() => Err(fault.into()),
        reason = raft.diverged() => {
            if !node(id, |node| node.may_diverge) {
                fail("one-cluster", reason);
            }
            raft.shutdown(millis(0)).await;
            bootstrapper.mark_as_diverged(&reason).await?;
            bootstrapper.stopped();
            bootstrapper.stay_copied(&reason).await;
            Ok(())
        }
        () = client::run(member::Server { id, raft: raft.clone(), state: server.state.clone(), hub }) => Ok(()),
        () = raft.removed() => Ok(()),
        () = server.run_client(flags.name) => Ok(()),
        () = server.follow_orders(disk) => Ok(()),
        reason = raft.copied() => {
            bootstrapper.mark_as_copy(&reason).await?;
            ledger::observe_copy_mark(id, &server.identity.epoch);
            raft.shutdown(millis(0)).await;
            bootstrapper.stopped();
            bootstrapper.stay_copied(&reason).await;
            Ok(())
        }
    }
}

/// Passes Raft's connections to Raft, once it runs, and serves HTTP on the others.
async fn accept(id: Id, listener: TcpListener, routes: Router, raft: Rc<SetOnce<Handle>>) {
    while let Ok((tcp, from)) = listener.accept().await {
        let mut stream = BufReader::new(Stream::accept(id, tcp, from));
        let (service, raft) = (TowerToHyperService::new(routes.clone()), Rc::clone(&raft));
        spawn_local(async move {
            if !stream.fill_buf().await.is_ok_and(|head| head.starts_with(PREFACE)) {
                let mut server = hyper::server::conn::http1::Builder::new();
                _ = server.auto_date_header(false).serve_connection(TokioIo::new(stream), service).await;
            } else if let Some(raft) = raft.get() {
                raft.serve_simulated_peer(Box::new(stream));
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
    fn hooks(&self) -> ServerHooks {
        let (raft, state) = (self.raft.clone(), self.state.clone());
        ServerHooks {
            standing: Box::new(move || MemberStatus {
                position: raft.position(),
                blocked: raft.move_advice(),
                repair: Some(RepairState { damage: raft.repair_status().damage, ..RepairState::default() }),
                ..MemberStatus::default()
            }),
            members: Box::new(move || state.members().to_vec()),
        }
    }

    async fn run_client(&self, name: String) {
        let (member, client_urls) = (self.identity.me, vec![format!("http://{name}:2379")]);
        let publish = || Command::Publish { member, name: name.clone(), client_urls: client_urls.clone() };
        while self.raft.propose(publish()).await.is_err() {
            sleep(millis(100)).await;
        }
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
    async fn follow_orders(&self, disk: Incarnation) {
        loop {
            if self.raft.status().leader.is_some() {
                ledger::observe_voter(&self.identity, disk);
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
