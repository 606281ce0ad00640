//! The dialing side of the handshake. A connection is returned only after the peer has confirmed its cluster, member ID,
//! epoch and restore, and has a compatible release and feature level.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;

use bytes::BytesMut;
use futures::StreamExt;
use futures::future::{Either, ready, select};
use futures::stream::FuturesUnordered;
use kvorum_core::feature::MemberLevels;
use kvorum_core::host_url::HostUrl;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_core::verdict::Cause;
use kvorum_state::apply::State;
use kvorum_telemetry::metrics::{Metrics, PeerMetrics};
use kvorum_tls::Connector;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::address::{self, Location, Process};
use super::frame::{FrameReader, FrameWriter, superseded};
use super::leaderships::Leaderships;
use super::message::{Claims, Greeting, Hello, Link, PREFACE, Welcome, find_too_old};
use super::peer::Peer;
use super::placement::{Event, Placement};
use super::resolver::Names;
use crate::host::{Host, PeerStream};
use crate::node::exit::ExitSignals;
use crate::node::incarnations::Incarnations;
use crate::node::levels::LevelStore;
use crate::node::lineage::Lineage;
use crate::node::verdict::VerdictCell;
use crate::timing::Timing;

/// An established connection.
pub(crate) struct Connection {
    pub reader: FrameReader,
    pub writer: FrameWriter,
    pub peer_levels: MemberLevels,
    pub process_id: u64,
    /// It was dialed at a URL in the member list.
    pub is_registered: bool,
}

/// What this member presents in a handshake.
#[derive(Clone)]
pub(crate) struct Identity {
    pub me: MemberId,
    pub cluster: ClusterId,
    pub epoch: Epoch,
    pub lineage: Lineage,
    pub levels: LevelStore,
    pub peer_urls: Vec<String>,
    /// As [`Process::id`].
    pub process_id: u64,
    /// `--kvorum-strict-peer-urls`
    pub is_strict: bool,
}

pub(crate) struct Dialer {
    pub identity: Identity,
    pub timing: Timing,
    pub state: State,
    pub names: Names,
    pub tls: Connector,
    pub exit: Arc<ExitSignals>,
    pub verdict: VerdictCell,
    pub metrics: Metrics,
    pub host: Host,
    /// Cancelled once this process has looked for its twin. No link opens before that, in either direction.
    pub own_address_checked: CancellationToken,
    pub placement: watch::Sender<Placement>,
    pub incarnations: Incarnations,
    pub leaderships: Leaderships,
}

/// The response to a probe.
pub(super) struct Probed {
    pub url: HostUrl,
    pub process_id: u64,
    /// The dialer is at its registered address, by the newer of the two member lists.
    pub lists_dialer: bool,
}

/// A connection whose handshake has got a response.
type Greeted = (Greeting, FrameReader, FrameWriter);

impl Dialer {
    pub(crate) fn observe(&self, event: Event) {
        self.change_placement(|placement| placement.after(event));
    }

    pub(crate) fn change_placement(&self, change: impl FnOnce(Placement) -> Placement) {
        self.placement.send_modify(|placement| {
            *placement = change(*placement);
            self.verdict.set(Cause::NotAdmitted, placement.wait.is_some());
        });
    }

    /// Waits until this process may open or accept a link. A copy waits forever.
    pub(super) async fn until_cleared(&self) {
        self.own_address_checked.cancelled().await;
        // This cannot fail, because `self` holds the sender.
        let _ = self.placement.subscribe().wait_for(|placement| placement.wait.is_none()).await;
        if self.exit.copied.initialized() {
            std::future::pending().await
        }
    }

    /// Returns whether a process that presents this incarnation counts as `member`.
    pub(super) fn is_current(&self, member: MemberId, process: Option<u64>, number: u64) -> bool {
        self.incarnations.record_presented(member, number);
        let own = if member == self.identity.me { self.incarnations.own().number } else { 0 };
        number >= own.max(self.incarnations.required(&self.state, member, process))
    }

    /// Makes a link end when its peer or this process no longer counts.
    pub(super) fn while_current(
        &self,
        reader: FrameReader,
        member: MemberId,
        process: u64,
        number: u64,
    ) -> FrameReader {
        let incarnations = self.incarnations.clone();
        let state = self.state.clone();
        let placement = self.placement.subscribe();
        reader.only_while(move || {
            placement.borrow().wait.is_none()
                && number >= incarnations.required(&state, member, Some(process))
        })
    }

    pub(super) fn registered_urls(&self, peer: &Peer) -> Vec<String> {
        self.state.members().get(peer.id).unwrap_or(&peer.added_as).peer_urls.clone()
    }

    /// Returns the peer's name for the log, or its URLs if it has not published a name yet.
    pub(crate) fn name_of(&self, peer: &Peer) -> String {
        let members = self.state.members();
        let member = members.get(peer.id).unwrap_or(&peer.added_as);
        if member.has_started() { member.name.clone() } else { member.peer_urls.join(",") }
    }

    /// Returns the first response from a process that runs as `member` at one of `urls`.
    pub(super) async fn probe(&self, member: MemberId, urls: &[String]) -> Option<Probed> {
        let probe = |url: HostUrl| async move {
            let (greeting, ..) = self.greet_url(&url, self.hello(member, Link::Forward, true)).await.ok()?;
            let Greeting { welcome, process_id, incarnation, .. } = greeting;
            let lists_dialer = welcome == Welcome::Accepted;
            let is_member = matches!(welcome, Welcome::Accepted | Welcome::Unregistered)
                && self.is_current(member, None, incarnation);
            is_member.then_some(Probed { url, process_id, lists_dialer })
        };
        let probes: FuturesUnordered<_> =
            urls.iter().flat_map(|url| HostUrl::parse(url)).map(probe).collect();
        probes.filter_map(ready).next().await
    }

    /// Dials a member that is not in the set of peers.
    pub(crate) async fn dial_unlisted(
        &self,
        to: MemberId,
        link: Link,
        url: &HostUrl,
    ) -> io::Result<Connection> {
        let hello = || self.hello(to, link, false);
        let by_dns = Box::pin(async { self.admit(self.greet_url(url, hello()).await?).await });
        let at_address =
            |ip| Box::pin(async move { self.admit(self.greet_at(url, ip, hello()).await?).await });
        self.names.hints.reach(url.host(), by_dns, at_address, |_| true).await
    }

    async fn greet_at(&self, url: &HostUrl, ip: IpAddr, hello: Hello) -> io::Result<Greeted> {
        let attempt = async {
            let address = [SocketAddr::new(ip, url.port())];
            let (stream, _) = self.host.connect(url, &address, &self.tls, &self.timing).await?;
            greet(stream, hello, None).await
        };
        timeout(self.timing.dial_timeout(), attempt).await?
    }

    async fn greet_url(&self, url: &HostUrl, hello: Hello) -> io::Result<Greeted> {
        let addresses = match url.scheme().is_unix() {
            true => None,
            false => Some(self.names.addresses(url, self.timing.dns_timeout()).await?),
        };
        let attempt = async {
            let stream = match addresses {
                Some(addresses) => self.host.connect(url, &addresses, &self.tls, &self.timing).await?.0,
                None => self.host.connect_unix(url, &self.tls).await?,
            };
            greet(stream, hello, None).await
        };
        timeout(self.timing.dial_timeout(), attempt).await?
    }

    pub(crate) async fn dial(&self, peer: &Peer, link: Link) -> io::Result<Connection> {
        if link != Link::Move {
            self.until_cleared().await;
        }
        let started = Instant::now();
        let result = self.dial_urls(peer, link).await;
        if matches!(link, Link::Append | Link::Snapshot) {
            peer.on_replication_dial(started, result.is_err(), self.timing.link_timeout());
        }
        result
    }

    /// Dials `peer` at its URLs in the member list, then at those that it advertised in its last handshake.
    async fn dial_urls(&self, peer: &Peer, link: Link) -> io::Result<Connection> {
        let registered = self.registered_urls(peer);
        let mut error =
            io::Error::new(io::ErrorKind::NotFound, format!("member {} has no valid peer URL", peer.id));
        let mut urls = dialable_urls(&registered, &peer.advertised_urls());
        // The URL that worked last goes first.
        urls.sort_by_key(|url| peer.last_address(url.as_str()).is_none());
        for url in &urls {
            let dialed = match address::needs_dns(url) {
                true => Box::pin(self.dial_name_or_location(peer, link, url)).await,
                false => self.dial_url(peer, link, url).await,
            };
            match dialed {
                Ok(connection) => {
                    let is_registered = address::shares_address(&registered, &[url.to_string()]);
                    return Ok(Connection { is_registered, ..connection });
                }
                Err(failed) => {
                    let kind = match failed.kind() {
                        // Like a version mismatch, a TLS rejection is logged even if the outage already was.
                        io::ErrorKind::InvalidData if url.scheme().is_tls() => io::ErrorKind::Unsupported,
                        kind => kind,
                    };
                    error =
                        io::Error::new(kind, format!("{url}: {}", kvorum_tls::explain(&failed.to_string())));
                }
            }
        }
        Err(error)
    }

    /// Returns whether that process responds at that address, with a certificate for `url` if it uses TLS. Unlike
    /// other probes, this one does not tell the process that its registered address reaches it.
    pub(crate) async fn is_at(&self, member: MemberId, url: &HostUrl, location: Location) -> bool {
        let greeted = self.greet_at(url, location.ip, self.hello(member, Link::Move, true)).await;
        greeted.is_ok_and(|(greeting, ..)| {
            greeting.welcome == Welcome::Accepted && greeting.process_id == location.process
        })
    }

    /// Dials both the name and the location of the peer's incarnation, because either may be outdated.
    async fn dial_name_or_location(&self, peer: &Peer, link: Link, url: &HostUrl) -> io::Result<Connection> {
        let current = || self.state.incarnation(peer.id).and_then(Location::of);
        let known = current();
        let by_name = pin!(self.dial_name(peer, link, url));
        let by_location = pin!(async {
            let location = known.filter(|_| !peer.control.is_up())?;
            self.is_at(peer.id, url, location).await.then_some(())?;
            self.connect(peer, link, url, vec![SocketAddr::new(location.ip, url.port())]).await.ok()
        });
        let both = pin!(async {
            match select(by_name, by_location).await {
                Either::Left((Ok(connection), _)) | Either::Right((Some(connection), _)) => Ok(connection),
                Either::Left((Err(error), by_location)) => by_location.await.ok_or(error),
                Either::Right((None, by_name)) => by_name.await,
            }
        });
        // The address of a deleted Pod drops packets, so a dial to it would last until its timeout.
        let moved = pin!(async {
            while current() == known {
                sleep(self.timing.heartbeat / 2).await;
            }
            Err(io::Error::new(io::ErrorKind::Interrupted, "the peer has a new address"))
        });
        select(both, moved).await.factor_first().0
    }

    /// Dials the addresses that the hints and DNS have for the name, unless the control link knows the right one.
    async fn dial_name(&self, peer: &Peer, link: Link, url: &HostUrl) -> io::Result<Connection> {
        let by_dns = Box::pin(self.dial_url(peer, link, url));
        if peer.control.is_up() && peer.last_address(url.as_str()).is_some() {
            return by_dns.await;
        }
        let at_address = |ip| Box::pin(self.connect(peer, link, url, vec![SocketAddr::new(ip, url.port())]));
        // The handshake has identified the peer of every connection.
        self.names.hints.reach(url.host(), by_dns, at_address, |_| true).await
    }

    /// Reuses the address of a live control connection, so that failover does not depend on DNS. Otherwise resolves
    /// the URL, and tries the last known address if DNS is slow or down. A stale address is safe because the
    /// handshake checks the member ID.
    async fn dial_url(&self, peer: &Peer, link: Link, url: &HostUrl) -> io::Result<Connection> {
        if url.scheme().is_unix() {
            let attempt =
                async { self.handshake(peer, link, self.host.connect_unix(url, &self.tls).await?).await };
            return timeout(self.timing.dial_timeout(), attempt).await?;
        }
        let connect = |addresses| self.connect(peer, link, url, addresses);
        let lookup = pin!(self.names.addresses(url, self.timing.dns_timeout()));
        let Some(last) = peer.last_address(url.as_str()) else { return connect(lookup.await?).await };
        if peer.control.is_up() {
            return connect(vec![last]).await;
        }
        let fallback = pin!(async {
            loop {
                sleep(self.timing.dns_fallback_delay()).await;
                if let Ok(connection) = connect(vec![last]).await {
                    return connection;
                }
            }
        });
        match select(lookup, fallback).await {
            Either::Left((Err(error), _)) if error.kind() != io::ErrorKind::NotFound => {
                connect(vec![last]).await
            }
            Either::Left((addresses, _)) => connect(addresses?).await,
            Either::Right((connection, _)) => Ok(connection),
        }
    }

    async fn connect(
        &self,
        peer: &Peer,
        link: Link,
        url: &HostUrl,
        addresses: Vec<SocketAddr>,
    ) -> io::Result<Connection> {
        let attempt = async {
            let (stream, address) = self.host.connect(url, &addresses, &self.tls, &self.timing).await?;
            let connection = self.handshake(peer, link, stream).await?;
            peer.set_last_address(url.as_str(), address);
            Ok(connection)
        };
        timeout(self.timing.dial_timeout(), attempt).await?
    }

    async fn handshake(&self, peer: &Peer, link: Link, stream: PeerStream) -> io::Result<Connection> {
        let greeted = greet(stream, self.hello(peer.id, link, false), Some(&peer.metrics)).await;
        if let Some(old) = greeted.as_ref().err().and_then(find_too_old) {
            peer.on_too_old(&self.name_of(peer), old);
        }
        let (greeting, reader, writer) = greeted?;
        if greeting.welcome == Welcome::Accepted
            && !self.is_current(peer.id, Some(greeting.process_id), greeting.incarnation)
        {
            return Err(superseded());
        }
        let reader = match link {
            Link::Move => reader,
            _ => self.while_current(reader, peer.id, greeting.process_id, greeting.incarnation),
        };
        self.admit((greeting, reader, writer)).await
    }

    fn hello(&self, to: MemberId, link: Link, is_probe: bool) -> Hello {
        let Identity { me, cluster, epoch, lineage, levels, peer_urls, process_id, is_strict } =
            self.identity.clone();
        let list_index = self.state.members().changed_at().0;
        let process = Process { id: process_id, list_index, is_away: self.is_away(), is_strict, is_probe };
        let (levels, directories) = (levels.get(), lineage.get());
        let claims = Claims {
            incarnation: self.incarnations.own().number,
            basis: self.placement.borrow().basis,
            leaderships: if is_probe { Vec::new() } else { self.leaderships.present(link, process_id) },
        };
        Hello {
            cluster: cluster.0,
            from: me,
            to,
            link,
            epoch,
            levels,
            peer_urls,
            directories,
            process,
            claims,
        }
    }

    async fn admit(&self, (greeting, reader, writer): Greeted) -> io::Result<Connection> {
        let refused = |why: &str| Err(io::Error::new(io::ErrorKind::ConnectionRefused, why.to_owned()));
        let Greeting { welcome, levels: peer_levels, directories, process_id, .. } = greeting;
        match welcome {
            Welcome::Accepted => match self.identity.lineage.admit(&self.host, directories).await? {
                true => Ok(Connection { reader, writer, peer_levels, process_id, is_registered: false }),
                false => Err(other_restore()),
            },
            Welcome::OtherRestore => Err(other_restore()),
            Welcome::Incompatible => Err(incompatible(self.identity.levels.get(), peer_levels)),
            Welcome::OtherCluster => refused("cluster ID mismatch"),
            Welcome::OtherMember => refused("member ID mismatch"),
            Welcome::OtherEpoch => {
                self.metrics.own.other_epoch.inc();
                let own = &self.identity.epoch;
                refused(&format!(
                    "the peer is not in epoch {own}: a quorum-loss recovery excluded the peer or this member"
                ))
            }
            Welcome::Removed => {
                self.exit.set_removed();
                refused("this member has been removed from the cluster")
            }
            Welcome::Unregistered => Err(self.unregistered()),
            Welcome::NeedsIncarnation => {
                self.observe(Event::Refused);
                refused("the peer does not count this data directory at this address yet")
            }
            Welcome::Diverged => Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "the peer and this member have committed different entries at one index",
            )),
            Welcome::Copy => {
                self.exit.set_copied("a peer has found the member running at its registered address");
                refused("this member is a copy")
            }
        }
    }

    /// Returns whether this process advertises none of its registered URLs.
    pub(crate) fn is_away(&self) -> bool {
        address::is_away(&self.state.members(), self.identity.me, &self.identity.peer_urls)
    }

    /// Like a version mismatch, this is logged even if the outage already was.
    fn unregistered(&self) -> io::Error {
        let Identity { me, peer_urls, .. } = &self.identity;
        let urls = peer_urls.join(",");
        let text = format!(
            "the member list does not have this member at {urls}. If it has moved, run \
             `member update {me} --peer-urls={urls}` on the cluster"
        );
        io::Error::new(io::ErrorKind::Unsupported, text)
    }
}

async fn greet(stream: PeerStream, hello: Hello, metrics: Option<&PeerMetrics>) -> io::Result<Greeted> {
    let (reader, writer) = tokio::io::split(stream);
    let (mut reader, mut writer) = (FrameReader::new(reader), FrameWriter::new(writer));
    if let Some(metrics) = metrics {
        reader = reader.counted_by(metrics.received_bytes.clone());
        writer = writer.counted_by(metrics.sent_bytes.clone());
    }
    let mut out = BytesMut::from(PREFACE);
    hello.put(&mut out);
    writer.send(&mut out).await?;
    Ok((Greeting::get(reader.next().await?)?, reader, writer))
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

/// Like a version mismatch, this is logged even if the outage already was.
fn other_restore() -> io::Error {
    let text = "the peer and this member come from different restores of the same snapshot. Replace the member \
                that is left from the earlier one";
    io::Error::new(io::ErrorKind::Unsupported, text)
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
