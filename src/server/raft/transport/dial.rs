//! Opening a connection to a peer: its URLs in turn, the preface, who we are and whom we mean.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use bytes::BytesMut;
use futures::future::{Either, select};
use kvorum_core::dial;
use kvorum_core::feature::MemberLevels;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::time::{sleep, timeout};

use super::PREFACE;
use super::frame::{FrameReader, FrameWriter};
use super::message::{Hello, Link, Welcome};
use crate::Timing;
use crate::peers::Peer;
use crate::shared::Shared;

/// An established connection.
pub(super) struct Connection {
    pub reader: FrameReader<OwnedReadHalf>,
    pub writer: FrameWriter,
    pub peer_levels: MemberLevels,
}

/// Dials `peer` at its URLs in the member list, then at those that it advertised when it last dialed us.
pub(super) async fn dial(shared: &Arc<Shared>, peer: &Peer, link: Link) -> io::Result<Connection> {
    let members = shared.state.members();
    let urls = members.get(peer.id).map_or(&peer.added_as.peer_urls, |member| &member.peer_urls);
    let mut error = io::Error::new(io::ErrorKind::NotFound, format!("member {} has no peer URL", peer.id));
    let advertised = peer.advertised_urls();
    let mut urls: Vec<&String> =
        urls.iter().chain(advertised.iter().filter(|url| !urls.contains(url))).collect();
    // The URL that worked last goes first.
    urls.sort_by_key(|url| peer.met_at(url).is_none());
    for url in urls {
        match dial_url(shared, peer, link, url).await {
            Ok(connection) => return Ok(connection),
            Err(failed) => error = io::Error::new(failed.kind(), format!("{url}: {failed}")),
        }
    }
    Err(error)
}

/// Reuses the address of a live control connection, so that failover does not depend on DNS. Otherwise resolves
/// the URL, and tries the last known address if DNS is slow or down. A stale address is safe because the
/// handshake checks the member ID.
async fn dial_url(shared: &Arc<Shared>, peer: &Peer, link: Link, url: &str) -> io::Result<Connection> {
    let connect = |addresses| connect(shared, peer, link, url, addresses);
    let lookup = pin!(shared.names.addresses(url, shared.timing.dns_timeout()));
    let Some(last) = peer.met_at(url) else { return connect(lookup.await?).await };
    if peer.control.is_up() {
        return connect(vec![last]).await;
    }
    let fallback = pin!(async {
        loop {
            sleep(shared.timing.dns_fallback_delay()).await;
            if let Ok(connection) = connect(vec![last]).await {
                return connection;
            }
        }
    });
    match select(lookup, fallback).await {
        Either::Left((Err(error), _)) if error.kind() != io::ErrorKind::NotFound => connect(vec![last]).await,
        Either::Left((addresses, _)) => connect(addresses?).await,
        Either::Right((connection, _)) => Ok(connection),
    }
}

async fn connect(
    shared: &Arc<Shared>,
    peer: &Peer,
    link: Link,
    url: &str,
    addresses: Vec<SocketAddr>,
) -> io::Result<Connection> {
    let attempt = async {
        let stream = dial::connect(&addresses).await?;
        let address = stream.peer_addr()?;
        let connection = greet(shared, peer, link, stream).await?;
        peer.met(url, address);
        Ok(connection)
    };
    timeout(shared.timing.dial_timeout(), attempt).await?
}

async fn greet(shared: &Arc<Shared>, peer: &Peer, link: Link, stream: TcpStream) -> io::Result<Connection> {
    tune(&stream, &shared.timing)?;
    let (reader, writer) = stream.into_split();
    let mut reader = FrameReader::new(reader).counted_by(peer.metrics.received_bytes.clone());
    let mut writer = FrameWriter::new(writer, peer.metrics.sent_bytes.clone());
    let mut greeting = BytesMut::from(PREFACE);
    let (epoch, levels) = (shared.epoch.clone(), shared.levels.get());
    let peer_urls = shared.peer_urls.clone();
    Hello { cluster: shared.cluster.0, from: shared.me, to: peer.id, link, epoch, levels, peer_urls }
        .put(&mut greeting);
    writer.send(&mut greeting).await?;
    let refused = |why: &str| Err(io::Error::new(io::ErrorKind::ConnectionRefused, why.to_owned()));
    let (welcome, peer_levels) = Welcome::get(reader.next().await?)?;
    match welcome {
        // Kvorum 0.1 accepts every level, so the dialer checks too.
        Welcome::Accepted if levels.is_compatible_with(peer_levels) => {
            Ok(Connection { reader, writer, peer_levels })
        }
        Welcome::Accepted | Welcome::Incompatible => Err(incompatible(levels, peer_levels)),
        Welcome::OtherCluster => refused("cluster ID mismatch"),
        Welcome::NotMe => refused("member ID mismatch"),
        Welcome::OtherEpoch => {
            shared.met_other_epoch();
            let own = &shared.epoch;
            refused(&format!(
                "the peer is not in epoch {own}: a quorum-loss recovery excluded the peer or this member"
            ))
        }
        Welcome::Removed => {
            shared.removed();
            refused("this member has been removed from the cluster")
        }
    }
}

fn incompatible(own: MemberLevels, peer: MemberLevels) -> io::Error {
    let (older, supported, needed) = match own.stored > peer.supported {
        true => ("the peer", peer.supported, own.stored),
        false => ("this member", own.supported, peer.stored),
    };
    let text = format!(
        "the cluster needs feature level {needed}, but {older} supports only level {supported}; upgrade {older}"
    );
    io::Error::new(io::ErrorKind::Unsupported, text)
}

/// A dead link must be noticed in about an election timeout, and small messages must not wait.
pub(super) fn tune(stream: &TcpStream, timing: &Timing) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    socket.set_tcp_user_timeout(Some(timing.link_timeout()))?;
    let keepalive = TcpKeepalive::new().with_time(timing.link_timeout()).with_interval(timing.link_timeout());
    socket.set_tcp_keepalive(&keepalive)
}
