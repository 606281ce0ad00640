//! Queries name servers one at a time, in the order of resolv.conf.
//!
//! The first server that knows decides, also if it says that a name does not exist. The next is asked only after a
//! failure. A faster public server therefore never overrules a company's own.
//!
//! A server that seems to be down keeps its place, but is skipped unless it responds quickly. It may be a forwarder that
//! has lost its upstream, and still knows the site's own names. A later server can then supply records, but cannot rule a
//! name out: a search that skipped a server and found nothing is repeated, and waits for every server.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{Either, select};
use hickory_proto::op::{Edns, Message, MessageType, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::files::DnsConfig;
use super::outages;

/// How long to wait for AAAA records after the A query has decided. Some networks drop AAAA queries.
const AAAA_WAIT: Duration = Duration::from_millis(200);

/// A lost datagram costs this much, instead of the whole timeout.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);

/// A server that is down gets the timeout divided by this, which is 100 ms by default.
const QUICK_RESPONSE_DIVISOR: u32 = 50;

/// A datagram of this size is not fragmented on an IPv6 path.
const UDP_BYTES_MAX: u16 = 1232;

#[derive(Clone, Copy)]
pub(super) enum Wanted {
    Addresses,
    Records(RecordType),
}

/// The records of one type, or `None` if the name does not exist.
type Lookup = io::Result<Option<Vec<RData>>>;

/// Returns the records of the first name in the search order that has any. If none has, the result for `host` itself
/// decides between an empty list and an error.
pub(super) async fn search(config: &DnsConfig, host: &str, wanted: Wanted) -> io::Result<Vec<RData>> {
    let quick = Search { config, may_skip: true, has_skipped: AtomicBool::new(false) };
    let outcome = quick.run(host, wanted).await;
    let has_records = outcome.as_ref().is_ok_and(|records| !records.is_empty());
    if has_records || !quick.has_skipped.load(Ordering::Relaxed) {
        return outcome;
    }
    Search { may_skip: false, ..quick }.run(host, wanted).await
}

/// One pass through the search domains.
struct Search<'a> {
    config: &'a DnsConfig,
    /// Whether a server that is down is skipped unless it responds quickly.
    may_skip: bool,
    has_skipped: AtomicBool,
}

impl Search<'_> {
    async fn run(&self, host: &str, wanted: Wanted) -> io::Result<Vec<RData>> {
        let mut outcome = Ok(Vec::new());
        for candidate in self.config.candidates(host) {
            let Ok(name) = Name::from_labels(candidate.split('.').map(str::as_bytes)) else { continue };
            let lookup = match wanted {
                Wanted::Addresses => self.ask_both_families(&name).await,
                Wanted::Records(kind) => self.ask_in_order(&name, kind).await,
            };
            match lookup {
                Ok(Some(records)) if !records.is_empty() => return Ok(records),
                Err(error) if candidate == host.trim_end_matches('.') => outcome = Err(error),
                _ => {}
            }
        }
        outcome
    }

    async fn ask_both_families(&self, name: &Name) -> Lookup {
        let v4 = pin!(self.ask_in_order(name, RecordType::A));
        let v6 = pin!(self.ask_in_order(name, RecordType::AAAA));
        let has_records = |lookup: &Lookup| matches!(lookup, Ok(Some(records)) if !records.is_empty());
        // Some servers wrongly return NXDOMAIN for AAAA (RFC 4074), so only the A query can rule out a name.
        let (first, second) = match select(v4, v6).await {
            Either::Left((v4, v6)) if matches!(v4, Ok(None)) || has_records(&v4) => {
                (v4, timeout(AAAA_WAIT, v6).await.unwrap_or(Ok(None)))
            }
            Either::Left((first, other)) | Either::Right((first, other)) => (first, other.await),
        };
        if !has_records(&first) && !has_records(&second) {
            return first.and(second);
        }
        Ok(Some(first.into_iter().chain(second).flatten().flatten().collect()))
    }

    async fn ask_in_order(&self, name: &Name, kind: RecordType) -> Lookup {
        let (mut request, mut edns) = (Message::query(), Edns::new());
        request.metadata.recursion_desired = true;
        edns.set_max_payload(UDP_BYTES_MAX);
        request.add_query(Query::query(name.clone(), kind)).set_edns(edns);
        let mut servers = self.config.servers.clone();
        if self.config.rotates {
            // The ID is random.
            servers.rotate_left(usize::from(request.metadata.id) % self.config.servers.len());
        }
        let mut lookup = Ok(None);
        for server in servers.repeat(self.config.attempts as usize) {
            match self.ask(server, &request).await.and_then(|response| records(response, kind)) {
                Ok(records) => return Ok(records),
                Err(error) => lookup = Err(io::Error::other(format!("name server {server}: {error}"))),
            }
        }
        lookup
    }

    /// Probes a server that is slow to respond. The probe ends before the query times out, so the next query has its result.
    async fn ask(&self, server: SocketAddr, request: &Message) -> io::Result<Message> {
        let config = self.config;
        let slow_after = match outages::is_down(server) {
            true => config.timeout / QUICK_RESPONSE_DIVISOR,
            false => RESEND_INTERVAL.min(config.timeout / 10),
        };
        let mut response = pin!(exchange(config, server, request));
        if let Ok(response) = timeout(slow_after, &mut response).await {
            return response;
        }
        probe(config, server, request.clone());
        if self.may_skip && outages::is_down(server) {
            self.has_skipped.store(true, Ordering::Relaxed);
            return Err(ErrorKind::TimedOut.into());
        }
        response.await
    }
}

fn records(response: Message, kind: RecordType) -> Lookup {
    let header = response.metadata;
    let is_empty = response.answers.is_empty() && response.additionals.is_empty() && response.edns.is_none();
    match header.response_code {
        ResponseCode::NXDomain => Ok(None),
        ResponseCode::NoError if is_empty && !header.authoritative && !header.recursion_available => {
            Err(io::Error::other("it neither has the zone nor resolves other names"))
        }
        ResponseCode::NoError => {
            let all = response.answers.into_iter().map(|record| record.data);
            Ok(Some(all.filter(|data| data.record_type() == kind).collect()))
        }
        code => Err(io::Error::other(code.to_string())),
    }
}

/// Asks for the root's name servers without recursion, and repeats the slow query because some servers ignore that
/// question. Any response will do, even a refusal.
fn probe(config: &DnsConfig, server: SocketAddr, slow_query: Message) {
    if config.servers.len() < 2 {
        return;
    }
    let mut root_query = Message::query();
    root_query.add_query(Query::query(Name::root(), RecordType::NS));
    let config = config.clone();
    outages::probe(server, config.timeout * 8 / 10, async move {
        select(pin!(exchange(&config, server, &root_query)), pin!(exchange(&config, server, &slow_query)))
            .await;
    });
}

async fn exchange(config: &DnsConfig, server: SocketAddr, request: &Message) -> io::Result<Message> {
    if !config.uses_tcp {
        let response = timeout(config.timeout, exchange_udp(server, request)).await??;
        outages::record_response(server);
        if !response.metadata.truncation {
            return Ok(response);
        }
    }
    timeout(config.timeout, exchange_tcp(server, request))
        .await?
        .inspect(|_| outages::record_response(server))
}

/// Each query has its own random port. The socket is connected, so a server that is not running fails at once.
async fn exchange_udp(server: SocketAddr, request: &Message) -> io::Result<Message> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    // Some servers exceed the size that they were offered.
    let (query, mut buffer) = (request.to_vec().map_err(io::Error::other)?, vec![0; 4096]);
    loop {
        socket.send(&query).await?;
        while let Ok(length) = timeout(RESEND_INTERVAL, socket.recv(&mut buffer)).await {
            if let Some(response) = parse_response(request, &mut buffer[..length?]) {
                return Ok(response);
            }
        }
    }
}

async fn exchange_tcp(server: SocketAddr, request: &Message) -> io::Result<Message> {
    let (query, mut stream) =
        (request.to_vec().map_err(io::Error::other)?, TcpStream::connect(server).await?);
    stream.write_all(&[&(query.len() as u16).to_be_bytes(), query.as_slice()].concat()).await?;
    let mut buffer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut buffer).await?;
    parse_response(request, &mut buffer).ok_or(ErrorKind::InvalidData.into())
}

/// Returns `None` unless the packet responds to `request`.
fn parse_response(request: &Message, packet: &mut [u8]) -> Option<Message> {
    let response = Message::from_vec(packet).ok().or_else(|| {
        // A truncated packet may end inside a record, so the header's three record counts are cleared.
        packet.get_mut(6..12)?.fill(0);
        Message::from_vec(packet).ok().filter(|response| response.metadata.truncation)
    })?;
    let header = &response.metadata;
    (header.message_type == MessageType::Response
        && header.id == request.metadata.id
        && response.queries == request.queries)
        .then_some(response)
}
