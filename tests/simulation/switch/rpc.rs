//! Serves both clusters over gRPC to the followers and commands, which use the real client.

use std::convert::Infallible;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kvorum_client::{Client, Timeouts};
use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::{LeaseId, MemberId, Revision};
use kvorum_proto::etcdserverpb::alarm_request::AlarmAction;
use kvorum_proto::kvorumpb::switch_request::Action;
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use kvorum_state::apply::{Command, Outcome, codec};
use kvorum_state::auth::AuthCommand;
use kvorum_state::lease::LeaseCommand;
use kvorum_state::standby::{Import, Phase, Request, Step};
use prost::Message;
use rand::Rng;
use tokio::time::sleep;
use tonic::Status;

use crate::cluster::{fold, to_status};
use crate::world::{Actor, Shared, Side, Way, World, exchange, travel};

pub(crate) const TXN_OPS_MAX: usize = 128;
pub(crate) const MESSAGE_BYTES_MAX: usize = 4096;
/// The calls that change a cluster, and so do harm if they arrive late.
const CHANGES: [&str; 8] =
    ["Txn", "Alarm", "LeaseGrant", "LeaseRevoke", "Compact", "Replay", "Switch", "Promote"];

/// One end of a connection, and who has opened it.
#[derive(Clone, Copy)]
pub(crate) struct Peer {
    pub(crate) actor: Actor,
    pub(crate) process: u64,
    pub(crate) side: Side,
    pub(crate) member: usize,
}

type Responses = BoxStream<'static, Result<Vec<u8>, Status>>;

pub(crate) fn connect(world: &Shared, actor: Actor, process: u64, side: Side) -> Client {
    let world = world.clone();
    let client = Client::connect(["m:0", "m:1", "m:2"], Timeouts::default()).unwrap();
    client.patient(true).with_keepalive(Duration::ZERO, Duration::ZERO).with_transport(move |address| {
        let (world, peer) =
            (world.clone(), Peer { actor, process, side, member: address[2..].parse().unwrap() });
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        let service = hyper::service::service_fn(move |request| serve(world.clone(), peer, request));
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(theirs), service));
        Ok(Box::new(ours))
    })
}

async fn serve(
    world: Shared,
    peer: Peer,
    request: http::Request<Incoming>,
) -> Result<http::Response<tonic::body::Body>, Infallible> {
    let (head, mut body) = request.into_parts();
    let mut bytes = BytesMut::new();
    while bytes.len() < 5 || bytes.len() < 5 + u32::from_be_bytes(bytes[1..5].try_into().unwrap()) as usize {
        let Some(Ok(frame)) = body.frame().await else { return Ok(Status::cancelled("").into_http()) };
        bytes.extend(frame.into_data().unwrap_or_default());
    }
    let (method, message) =
        (head.uri.path().rsplit('.').next().unwrap().to_owned(), bytes.freeze().slice(5..));
    let responses = match respond(world, peer, method, message).await {
        Ok(responses) => responses,
        Err(status) => return Ok(status.into_http()),
    };
    let frames = responses.chain(stream::iter([Err(Status::ok(""))])).map(move |item| {
        // The client's half of a stream stays open.
        let _ = &body;
        Ok::<_, Infallible>(item.map_or_else(trailers, |message| {
            let mut frame = vec![0];
            frame.put_u32(message.len() as u32);
            Frame::data(Bytes::from([frame, message].concat()))
        }))
    });
    let response = http::Response::builder().header("content-type", "application/grpc");
    Ok(response.body(tonic::body::Body::new(StreamBody::new(frames))).unwrap())
}

fn trailers(status: Status) -> Frame<Bytes> {
    let mut headers = http::HeaderMap::new();
    status.add_header(&mut headers).unwrap();
    Frame::trailers(headers)
}

async fn respond(world: Shared, peer: Peer, method: String, message: Bytes) -> Result<Responses, Status> {
    if method == "Watch/Watch" {
        return Ok(watch(world, peer, pb::WatchRequest::decode(message).unwrap()));
    }
    let lateness = {
        let mut world = world.lock();
        let chance =
            if CHANGES.contains(&method.split_once('/').unwrap().1) { world.late_chance } else { 0.0 };
        if world.rng.random_bool(chance) { world.millis(200..14_000) } else { Duration::ZERO }
    };
    let work = move |world: &mut World| {
        let serves = world.cluster(peer.side).serves(peer.member) || method == "Health/Check";
        let result = serves.then(|| call(world, peer, &method, message));
        if lateness > Duration::ZERO {
            world.log(format!(
                "{:?}'s {method} arrives {lateness:?} late: {:?}",
                peer.actor,
                result.as_ref().map(Result::is_ok)
            ));
        }
        world.note_situation();
        result
    };
    let Some(result) = exchange(&world, peer.actor, peer.side, lateness, work).await else {
        sleep(Duration::from_secs(2)).await;
        return Err(Status::unavailable("etcdserver: request timed out"));
    };
    Ok(stream::iter([Ok(result?)]).boxed())
}

fn watch(world: Shared, peer: Peer, request: pb::WatchRequest) -> Responses {
    let Some(pb::watch_request::RequestUnion::CreateRequest(create)) = request.request_union else {
        unreachable!()
    };
    let boot = world.lock().cluster(peer.side).boot;
    let header = world.lock().cluster(peer.side).header(peer.member);
    let created = pb::WatchResponse { header, created: true, ..Default::default() };
    let responses = stream::unfold(Some(create.start_revision), move |next| {
        let world = world.clone();
        async move {
            let next = next?;
            loop {
                let response = poll_watch(&mut world.lock(), peer, boot, next);
                let Some((response, next)) = response else {
                    sleep(Duration::from_millis(10)).await;
                    continue;
                };
                travel(&world, peer.actor, peer.side, Way::Response).await;
                return Some((response.map(|response| response.encode_to_vec()), next));
            }
        }
    });
    stream::iter([Ok(created.encode_to_vec())]).chain(responses).boxed()
}

type Polled = (Result<pb::WatchResponse, Status>, Option<i64>);

/// Returns the next response, and the revision to continue at.
fn poll_watch(world: &mut World, peer: Peer, boot: u64, next: i64) -> Option<Polled> {
    let cluster = world.cluster(peer.side);
    let response = pb::WatchResponse { header: cluster.header(peer.member), ..Default::default() };
    if !cluster.serves(peer.member) || cluster.boot != boot {
        return Some((Err(Status::unavailable("etcdserver: no leader")), None));
    }
    if next < cluster.compacted() {
        return Some((
            Ok(pb::WatchResponse { canceled: true, compact_revision: cluster.compacted(), ..response }),
            None,
        ));
    }
    let events: Vec<_> = cluster.history.range(next..).flat_map(|(_, events)| events.clone()).collect();
    (!events.is_empty()).then(|| (Ok(pb::WatchResponse { events, ..response }), Some(cluster.revision() + 1)))
}

fn decode<Q: Message + Default>(message: Bytes) -> Q {
    Q::decode(message).unwrap()
}

macro_rules! reply {
    ($world:ident, $peer:ident, $response:ident { $($fields:tt)* }) => {
        pb::$response { header: $world.cluster($peer.side).header($peer.member), $($fields)* }.encode_to_vec()
    };
}

fn call(world: &mut World, peer: Peer, method: &str, message: Bytes) -> Result<Vec<u8>, Status> {
    if message.len() > MESSAGE_BYTES_MAX && method == "KV/Range" {
        return Err(Status::resource_exhausted(format!(
            "grpc: received message larger than max ({} vs. {MESSAGE_BYTES_MAX})",
            message.len()
        )));
    }
    let cluster = world.cluster(peer.side);
    Ok(match method {
        "KV/Range" => {
            let response = cluster.range(decode(message))?;
            reply!(world, peer, RangeResponse { ..response })
        }
        "KV/Txn" => {
            let succeeded = write_txn(world, peer, decode(message))?;
            reply!(world, peer, TxnResponse { succeeded, responses: Vec::new() })
        }
        "KV/DeleteRange" => {
            cluster.apply(Command::DeleteRange(codec::delete_from_proto(decode(message))))?;
            reply!(world, peer, DeleteRangeResponse { ..Default::default() })
        }
        "KV/Compact" => {
            let revision = Revision(decode::<pb::CompactionRequest>(message).revision);
            cluster.apply(Command::Compact { revision, physical: false })?;
            reply!(world, peer, CompactionResponse {})
        }
        "Maintenance/Status" => {
            reply!(
                world,
                peer,
                StatusResponse { version: "3.7.0".into(), db_size_quota: 1 << 30, ..Default::default() }
            )
        }
        "Maintenance/HashKV" => {
            let revision = Revision(decode::<pb::HashKvRequest>(message).revision);
            let (hash, _) =
                cluster.state.store().hash_kv(revision).map_err(|error| to_status(error.into()))?;
            reply!(
                world,
                peer,
                HashKvResponse {
                    hash: hash.hash,
                    compact_revision: hash.compact_revision.0,
                    hash_revision: revision.0
                }
            )
        }
        "Maintenance/Snapshot" => {
            pb::SnapshotResponse { blob: cluster.snapshot(), ..Default::default() }.encode_to_vec()
        }
        "Maintenance/MoveLeader" => {
            cluster.elect();
            Vec::new()
        }
        "Maintenance/Alarm" => {
            let request: pb::AlarmRequest = decode(message);
            let (member, kind) = (MemberId(request.member_id), AlarmKind::Corrupt);
            match request.action() {
                AlarmAction::Get => {}
                AlarmAction::Activate => drop(cluster.apply(Command::RaiseAlarm(Alarm { member, kind }))?),
                AlarmAction::Deactivate => {
                    drop(cluster.apply(Command::ClearAlarm { member, kind: Some(kind) })?)
                }
            }
            let describe = |member_id| pb::AlarmMember { member_id, alarm: pb::AlarmType::Corrupt.into() };
            let alarms = cluster.fences().into_iter().map(describe).collect();
            reply!(world, peer, AlarmResponse { alarms })
        }
        "Cluster/MemberList" => {
            let members =
                (1..=3).map(|id| pb::Member { id, name: format!("m{id}"), ..Default::default() }).collect();
            reply!(world, peer, MemberListResponse { members })
        }
        "Auth/AuthStatus" => {
            let auth_revision = cluster.state.auth().revision();
            reply!(world, peer, AuthStatusResponse { enabled: false, auth_revision })
        }
        "Auth/RoleList" => {
            let roles = cluster.state.auth().role_names();
            reply!(world, peer, AuthRoleListResponse { roles })
        }
        "Auth/RoleAdd" => {
            let name = decode::<pb::AuthRoleAddRequest>(message).name;
            cluster.apply(Command::Auth(Box::new(AuthCommand::AddRole(name))))?;
            reply!(world, peer, AuthRoleAddResponse {})
        }
        _ if method.starts_with("Lease/") => call_lease(world, peer, method, message)?,
        _ if method.starts_with("Standby/") && peer.side == Side::Target => {
            call_standby(world, peer, method, message)?
        }
        _ => return Err(Status::unimplemented(method)),
    })
}

/// Only a follower sends transactions that write.
fn write_txn(world: &mut World, peer: Peer, request: pb::TxnRequest) -> Result<bool, Status> {
    if request.success.is_empty() {
        let fits = request.failure.len() <= TXN_OPS_MAX;
        return if fits {
            Ok(true)
        } else {
            Err(Status::invalid_argument("etcdserver: too many operations in txn request"))
        };
    }
    let result = world.source.apply(Command::Txn(codec::txn_from_proto(request.clone()).unwrap()));
    let is_split = result.is_err() && world.source.is_written_by_peers(request);
    world.check(!is_split, "members", |_| format!("only one member refuses a write of {:?}", peer.actor));
    if result.as_ref().is_err_and(|status| status.message().contains("compacted")) {
        world.events.insert("late write refused");
    }
    let succeeded = matches!(result?, Outcome::Txn(result) if result.succeeded);
    let revision = world.source.revision();
    let is_copy = world.import().phase == Phase::Promoted
        && world.source.history.get(&revision) == world.target.history.get(&revision);
    // A member's forwarded write may have arrived late, and taken the revision before this one.
    let has_diverged = world.source.history.get(&(revision - 1)) != world.target.history.get(&(revision - 1));
    world.check(!succeeded || is_copy || has_diverged || world.is_emergency, "undone", |world| {
        format!("{:?} has written {:?} to the source", peer.actor, world.source.history[&revision])
    });
    Ok(succeeded)
}

fn call_lease(world: &mut World, peer: Peer, method: &str, message: Bytes) -> Result<Vec<u8>, Status> {
    let cluster = world.cluster(peer.side);
    Ok(match method {
        "Lease/LeaseGrant" => {
            let pb::LeaseGrantRequest { id, ttl } = decode(message);
            cluster.apply(Command::Lease(LeaseCommand::Grant { id: LeaseId(id), ttl }))?;
            reply!(world, peer, LeaseGrantResponse { id, ttl, error: String::new() })
        }
        "Lease/LeaseRevoke" => {
            let (id, revision) = (decode::<pb::LeaseRevokeRequest>(message).id, cluster.revision());
            cluster.apply(Command::Lease(LeaseCommand::Revoke(LeaseId(id))))?;
            let is_harmless = cluster.revision() == revision || world.is_emergency;
            world.check(is_harmless, "undone", |_| {
                format!("{:?} has deleted the keys of lease {id}", peer.actor)
            });
            reply!(world, peer, LeaseRevokeResponse {})
        }
        "Lease/LeaseKeepAlive" => {
            let id = decode::<pb::LeaseKeepAliveRequest>(message).id;
            let ttl = cluster.renew(id)?;
            reply!(world, peer, LeaseKeepAliveResponse { id, ttl })
        }
        "Lease/LeaseTimeToLive" => {
            let id = decode::<pb::LeaseTimeToLiveRequest>(message).id;
            let (granted_ttl, ttl) = cluster.time_to_live(id).unwrap_or((0, -1));
            let keys =
                cluster.state.leases().get(LeaseId(id)).map(|lease| lease.keys().iter().cloned().collect());
            reply!(
                world,
                peer,
                LeaseTimeToLiveResponse { id, ttl, granted_ttl, keys: keys.unwrap_or_default() }
            )
        }
        _ => {
            let leases = cluster.lease_ids().into_iter().map(|id| pb::LeaseStatus { id }).collect();
            reply!(world, peer, LeaseLeasesResponse { leases })
        }
    })
}

fn call_standby(world: &mut World, peer: Peer, method: &str, message: Bytes) -> Result<Vec<u8>, Status> {
    let request = match &method["Standby/".len()..] {
        "Status" => return Ok(describe(world, peer).encode_to_vec()),
        "Inspect" => return Ok(world.inspect(peer.member, &decode(message)).encode_to_vec()),
        "Scan" => {
            let request: kvorumpb::ScanRequest = decode(message);
            Import::for_session(world.target.state.import(), request.session)
                .and_then(|import| import.require_phase(Phase::Following))
                .map_err(|refusal| to_status(refusal.into()))?;
            let kvs = world.target.keys_after(&request.after, request.revision)?;
            return Ok(kvorumpb::ScanResponse { header: None, kvs, more: false }.encode_to_vec());
        }
        "Begin" => Request::Begin(decode(message)),
        "Prepare" => Request::Prepare(decode(message)),
        "Build" => {
            let request: kvorumpb::BuildRequest = decode(message);
            let pushed = world.target.builder(request.build).and_then(|builder| builder.push(&request));
            pushed.map_err(|refusal| to_status(refusal.into()))?;
            return Ok(describe(world, peer).encode_to_vec());
        }
        "Adopt" => {
            let request: kvorumpb::AdoptRequest = decode(message);
            if world.import().has_adopted(request.build) {
                return Ok(describe(world, peer).encode_to_vec());
            }
            Request::Adopt(world.target.finish_build(request).map_err(|refusal| to_status(refusal.into()))?)
        }
        "Replay" => Request::Replay(decode(message)),
        "Compact" => Request::Compact(decode(message)),
        "Promote" => Request::Promote(decode(message)),
        "Switch" => Request::Switch(decode(message)),
        _ => return Err(Status::unimplemented(method)),
    };
    let before = describe(world, peer);
    let follower = |status: &kvorumpb::StandbyStatus| Some(status.switch.as_ref()?.claim?.follower);
    let is_claim =
        matches!(&request, Request::Switch(switch) if matches!(switch.action, Some(Action::Claim(_))));
    world.target.apply(Command::Standby(Box::new(Step(request))))?;
    let after = describe(world, peer);
    if is_claim && follower(&before).is_some() && follower(&before) != follower(&after) {
        world.events.insert("takeover");
        world.log(format!("{:?} takes over", peer.actor));
    }
    if before.phase != after.phase && after.phase() == kvorumpb::Phase::Promoted {
        world.promoters.insert(peer.process);
    }
    if method == "Standby/Replay" && !world.undone.is_empty() {
        let keys = world.target.keys_after(b"", 0)?;
        let is_one = world
            .undone
            .iter()
            .chain([&world.source.history])
            .any(|history| fold(history, after.revision) == keys);
        world.check(is_one, "history", |_| {
            format!("revision {} of the standby is in no history of the source", after.revision)
        });
    }
    Ok(after.encode_to_vec())
}

fn describe(world: &World, peer: Peer) -> kvorumpb::StandbyStatus {
    let (target, import) = (&world.target, world.import());
    let phase = match import.phase {
        _ if import.session == 0 => kvorumpb::Phase::Waiting,
        Phase::Loading => kvorumpb::Phase::Loading,
        Phase::Following => kvorumpb::Phase::Following,
        Phase::Promoted => kvorumpb::Phase::Promoted,
    };
    kvorumpb::StandbyStatus {
        header: target.header(peer.member),
        phase: phase.into(),
        session: import.session,
        source: import.source,
        revision: import.revision.0,
        compact_revision: target.compacted().max(0),
        loaded_records: import.loaded_records,
        switch: import.switch.map(|switch| switch.describe(&target.state.auth())),
        build: import.build.map(|build| kvorumpb::BuildStatus { id: build.id, beat: build.beat, records: 0 }),
        adopted_build: import.adopted.map_or(0, |adopted| adopted.build),
        feature_level: Some(target.state.feature_level().0),
        ..Default::default()
    }
}
