//! The conversion's requests between members: each member's status, and the chosen database in chunks.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{self, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use futures::future::join_all;
use http::{HeaderMap, Request, StatusCode};
use kvorum_core::feature::PeerTooOld;
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_storage::fs::{Disk, Fs};
use kvorum_storage::read_json;
use kvorum_telemetry::http_guard::plain;
use serde::{Deserialize, Serialize};

use super::agreement::{self, PeerStatuses, Record, Status};
use super::open::EtcdMember;
use super::safety::{Content, Report};
use super::{Conversion, Converting, Failure};
use crate::directory::identity::Stage;
use crate::flags::BootstrapFlags;
use crate::peers::client::find_too_old;
use crate::status::local_member::LocalMember;

const STATUS_PATH: &str = "/kvorum/convert/status";
const DATABASE_PATH: &str = "/kvorum/convert/database";
const TICKET_HEADER: &str = "kvorum-conversion-ticket";
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// The HTTP client accepts 8 MiB.
const CHUNK_BYTES: u64 = 4 << 20;

#[derive(Serialize, Deserialize)]
struct StatusResponse {
    cluster: ClusterId,
    member: MemberId,
    status: Status,
    /// Empty from a converted member.
    #[serde(rename = "ticketDigest")]
    ticket_digest: String,
}

pub(crate) fn routes(conversion: Arc<Conversion>) -> Router {
    Router::new()
        .route(STATUS_PATH, get(serve_status))
        .route(&format!("{DATABASE_PATH}/{{fingerprint}}/{{offset}}"), get(serve_chunk))
        .with_state(conversion)
}

async fn serve_status(State(conversion): State<Arc<Conversion>>) -> Response {
    let (local, converting) = (&conversion.local, conversion.converting.read().clone());
    if let Some(Converting { etcd, status }) = converting {
        let ticket_digest = conversion.tickets.own_digest();
        return Json(StatusResponse { cluster: etcd.cluster, member: etcd.me, status, ticket_digest })
            .into_response();
    }
    let Some(document) = local.directory.document().filter(|document| {
        !matches!(document.stage, Stage::Bootstrapping { .. } | Stage::Discovering { .. })
    }) else {
        return plain(StatusCode::CONFLICT, "its data directory is empty\n");
    };
    let path = local.directory.layout.conversion();
    match tokio::task::spawn_blocking(move || read_json::<Record>(&path)).await {
        Ok(Ok(Some(record))) if !record.disks.is_empty() => {
            let (status, ticket_digest) = (Status::Converted(record), String::new());
            Json(StatusResponse { cluster: document.cluster, member: document.me, status, ticket_digest })
                .into_response()
        }
        Ok(Ok(Some(_))) => plain(
            StatusCode::CONFLICT,
            "it converted alone because etcd never ran there. Run kvorumctl convert undo on it, start etcd on all \
             members, and convert again\n",
        ),
        _ => plain(StatusCode::CONFLICT, "its data directory holds no files of this etcd cluster\n"),
    }
}

/// The response after the last chunk is empty. The fingerprint keeps the chunks of two databases apart.
async fn serve_chunk(
    State(conversion): State<Arc<Conversion>>,
    extract::Path((fingerprint, offset)): extract::Path<(u64, u64)>,
    headers: HeaderMap,
) -> Response {
    if !headers.get(TICKET_HEADER).is_some_and(|ticket| conversion.tickets.admits(ticket.as_bytes())) {
        let message = "it has not verified the caller at a member's peer URL; if this persists, run the same Kvorum \
                       release on all members\n";
        return plain(StatusCode::FORBIDDEN, message);
    }
    let converting = conversion.converting.read().clone();
    let etcd = match converting {
        Some(Converting { etcd, status: Status::Pending { report, .. } })
            if report.database.fingerprint == fingerprint =>
        {
            etcd
        }
        _ => return plain(StatusCode::CONFLICT, "it no longer offers this database\n"),
    };
    let length = etcd.applied.size_bytes.saturating_sub(offset).min(CHUNK_BYTES) as usize;
    match tokio::task::spawn_blocking(move || etcd.files.read_database(offset, length)).await {
        Ok(Ok(bytes)) => bytes.into_response(),
        Ok(Err(error)) => plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}

/// Asks the members in this member's own database, and those in the latest list of the `earlier` round.
pub(super) async fn survey(
    conversion: &Conversion,
    flags: &BootstrapFlags,
    etcd: &EtcdMember,
    own: &Report,
    earlier: &PeerStatuses,
) -> PeerStatuses {
    let mut contacts = agreement::members(own, earlier).to_vec();
    let is_new = |member: &&Member| contacts.iter().all(|contact| contact.id != member.id);
    let former: Vec<Member> = own.database.members.iter().filter(is_new).cloned().collect();
    contacts.extend(former);
    // A member that was still catching up may know none of the present members. Its flags have no IDs.
    if !own.database.lists(own.member) {
        let listed = flags.members().unwrap_or_default();
        contacts.extend(
            listed.urls().map(|url| Member { peer_urls: vec![url.to_string()], ..Member::default() }),
        );
    }
    contacts.retain(|contact| contact.id != own.member);
    let responses =
        join_all(contacts.iter().map(|contact| ask_status(&conversion.local, etcd.cluster, contact))).await;
    let mut statuses = PeerStatuses::new();
    for (contact, response) in contacts.iter().zip(responses) {
        match response {
            Ok(response) if response.member == own.member => None,
            Ok(response) => {
                conversion.tickets.record(&own.database.members, contact, &response.ticket_digest);
                statuses.insert(response.member, Ok(response.status))
            }
            Err(error) => statuses.insert(contact.id, Err(error)),
        };
    }
    statuses
}

async fn ask_status(
    local: &LocalMember,
    cluster: ClusterId,
    peer: &Member,
) -> Result<StatusResponse, String> {
    let body = request(local, peer, STATUS_PATH, None, STATUS_TIMEOUT).await?;
    let urls: Vec<HostUrl> = peer.peer_urls.iter().flat_map(|url| HostUrl::parse(url)).collect();
    if let Some(old) = find_too_old(local, &urls).await {
        return Err(format!("{old}; {}", PeerTooOld::ADVICE));
    }
    let response: StatusResponse =
        serde_json::from_slice(&body).map_err(|error| format!("sent an invalid status: {error}"))?;
    if response.cluster != cluster {
        Err(format!("its data directory belongs to cluster {}, not {cluster}", response.cluster))
    } else if peer.id != MemberId::default() && response.member != peer.id {
        Err(format!("its data directory belongs to member {}, not {}", response.member, peer.id))
    } else {
        Ok(response)
    }
}

/// Copies the source's database to `path`. The inner error is the peer's or the network's.
pub(super) async fn download(
    conversion: &Conversion,
    source: &Member,
    content: &Content,
    path: &Path,
) -> Result<Result<(), String>, Failure> {
    let (file, mut offset) = (Disk::default().create(path)?, 0);
    loop {
        let chunk_path = format!("{DATABASE_PATH}/{}/{offset}", content.fingerprint);
        let chunk = match request(
            &conversion.local,
            source,
            &chunk_path,
            Some(&conversion.tickets.own),
            CHUNK_TIMEOUT,
        )
        .await
        {
            Ok(chunk) if !chunk.is_empty() => chunk,
            end => return Ok(end.map(drop)),
        };
        let (file, length) = (file.clone(), chunk.len() as u64);
        tokio::task::spawn_blocking(move || file.write_at(&chunk, offset)).await??;
        offset += length;
    }
}

/// Tries each of the peer's URLs until one responds.
async fn request(
    local: &LocalMember,
    peer: &Member,
    path: &str,
    ticket: Option<&str>,
    timeout: Duration,
) -> Result<Bytes, String> {
    let mut failure = "no peer URL".to_owned();
    for url in peer.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok()) {
        let request =
            ticket.iter().fold(Request::get(path), |request, ticket| request.header(TICKET_HEADER, *ticket));
        let request = request.body(Bytes::new()).map_err(|error| error.to_string())?;
        match local.host.http.send(&url, request, timeout).await {
            Ok(response) if response.status == 200 => return Ok(response.body),
            Ok(response) if response.status == 404 => return Err("still runs etcd".to_owned()),
            Ok(response) => {
                return Err(String::from_utf8_lossy(&response.body).trim().chars().take(200).collect());
            }
            Err(error) => failure = format!("no response: {error}"),
        }
    }
    Err(failure)
}
