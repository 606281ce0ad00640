//! Opening a connection to a peer: its URLs in turn, the preface, who we are and whom we mean.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use bytes::BytesMut;
use futures::future::{Either, select};
use kvorum_core::feature::MemberLevels;
use kvorum_core::flags::HostUrl;
use tokio::time::{sleep, timeout};

use crate::host::PeerStream;
use crate::shared::Shared;
use crate::transport::PREFACE;
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::message::{Hello, Link, Welcome};
use crate::transport::peer::Peer;

/// An established connection.
pub(crate) struct Connection {
    pub reader: FrameReader,
    pub writer: FrameWriter,
    pub peer_levels: MemberLevels,
}

/// Dials `peer` at its URLs in the member list, then at those that it advertised when it last dialed us.
pub(crate) async fn dial(shared: &Arc<Shared>, peer: &Peer, link: Link) -> io::Result<Connection> {
    let members = shared.state.members();
    let urls = members.get(peer.id).map_or(&peer.added_as.peer_urls, |member| &member.peer_urls);
    let mut error =
        io::Error::new(io::ErrorKind::NotFound, format!("member {} has no valid peer URL", peer.id));
    let mut urls = dialable_urls(urls, &peer.advertised_urls());
    // The URL that worked last goes first.
    urls.sort_by_key(|url| peer.met_at(url.as_str()).is_none());
    for url in &urls {
        match dial_url(shared, peer, link, url).await {
            Ok(connection) => return Ok(connection),
            Err(failed) => {
                let kind = match failed.kind() {
                    // Like a version mismatch, a TLS rejection is logged even if the outage already was.
                    io::ErrorKind::InvalidData if url.scheme().is_tls() => io::ErrorKind::Unsupported,
                    kind => kind,
                };
                error = io::Error::new(kind, format!("{url}: {}", kvorum_tls::explain(&failed.to_string())));
            }
        }
    }
    Err(error)
}

/// Appends the advertised URLs to those in the member list. An advertised URL can neither downgrade a TLS-only member
/// to plain text nor redirect a remote member to a local socket.
fn dialable_urls(listed: &[String], advertised: &[String]) -> Vec<HostUrl> {
    let listed: Vec<_> = listed.iter().flat_map(|url| HostUrl::parse(url)).collect();
    let allows_plain = listed.iter().any(|url| !url.scheme().is_tls());
    let allows_unix = listed.iter().any(|url| url.scheme().is_unix());
    let others = advertised.iter().flat_map(|url| HostUrl::parse(url)).filter(|url| {
        !listed.contains(url)
            && (allows_plain || url.scheme().is_tls())
            && (allows_unix || !url.scheme().is_unix())
    });
    listed.iter().cloned().chain(others).collect()
}

/// Reuses the address of a live control connection, so that failover does not depend on DNS. Otherwise resolves
/// the URL, and tries the last known address if DNS is slow or down. A stale address is safe because the
/// handshake checks the member ID.
async fn dial_url(shared: &Arc<Shared>, peer: &Peer, link: Link, url: &HostUrl) -> io::Result<Connection> {
    if url.scheme().is_unix() {
        let attempt =
            async { greet(shared, peer, link, shared.host.connect_unix(url, &shared.tls).await?).await };
        return timeout(shared.timing.dial_timeout(), attempt).await?;
    }
    let connect = |addresses| connect(shared, peer, link, url, addresses);
    let lookup = pin!(shared.names.addresses(url, shared.timing.dns_timeout()));
    let Some(last) = peer.met_at(url.as_str()) else { return connect(lookup.await?).await };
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
    url: &HostUrl,
    addresses: Vec<SocketAddr>,
) -> io::Result<Connection> {
    let attempt = async {
        let (stream, address) = shared.host.connect(url, &addresses, &shared.tls, &shared.timing).await?;
        let connection = greet(shared, peer, link, stream).await?;
        peer.met(url.as_str(), address);
        Ok(connection)
    };
    timeout(shared.timing.dial_timeout(), attempt).await?
}

async fn greet(shared: &Arc<Shared>, peer: &Peer, link: Link, stream: PeerStream) -> io::Result<Connection> {
    let (reader, writer) = tokio::io::split(stream);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertised_urls_cannot_downgrade_or_redirect_to_a_local_socket() {
        let advertised = ["http://a:1", "https://a:1", "unix://a:1", "invalid"].map(String::from);
        for (listed, expected) in [
            ("http://a:1", "[http://a:1, https://a:1]"),
            ("https://b:1", "[https://b:1, https://a:1]"),
            ("unix://b:1", "[unix://b:1, http://a:1, https://a:1, unix://a:1]"),
        ] {
            assert_eq!(format!("{:?}", dialable_urls(&[listed.to_owned()], &advertised)), expected);
        }
    }
}
