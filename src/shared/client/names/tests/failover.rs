//! Name servers that are down or slow.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::Record;
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use super::super::*;

const LIMIT: Duration = Duration::from_secs(60);

/// Starts a server that resolves every name to `10.0.0.HOST` and `::1`, and drops a query unless `responds_to` its type.
async fn start(host: u8, responds_to: impl Fn(RecordType) -> bool + Send + 'static) -> SocketAddr {
    start_with(host, Duration::ZERO, move |query| {
        responds_to(query.query_type()).then_some(ResponseCode::NoError)
    })
    .await
}

/// Starts a server that responds after `delay`, with the code that `respond` returns. `None` drops the query.
async fn start_with(
    host: u8,
    delay: Duration,
    respond: impl Fn(&Query) -> Option<ResponseCode> + Send + 'static,
) -> SocketAddr {
    let socket = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut packet = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut packet).await {
            let request = Message::from_vec(&packet[..length]).unwrap();
            let query = &request.queries[0];
            let Some(code) = respond(query) else { continue };
            let mut response = Message::response(request.metadata.id, request.metadata.op_code);
            response.metadata.response_code = code;
            response.add_query(query.clone());
            for address in [IpAddr::from([10, 0, 0, host]), Ipv6Addr::LOCALHOST.into()] {
                response.add_answer(Record::from_rdata(query.name().clone(), 30, RData::from(address)));
            }
            let socket = socket.clone();
            tokio::spawn(async move {
                sleep(delay).await;
                socket.send_to(&response.to_vec().unwrap(), client).await.unwrap();
            });
        }
    });
    address
}

/// Starts server 1 as a forwarder without its upstream, which responds only for `db.corp.test`. It counts as down.
async fn start_forwarder(delay: Duration) -> SocketAddr {
    let is_known = |query: &Query| query.name().to_ascii() == "db.corp.test.";
    let server = start_with(1, delay, move |query| is_known(query).then_some(ResponseCode::NoError)).await;
    outages::probe(server, Duration::ZERO, std::future::pending::<()>());
    wait_until_down(server, true).await;
    server
}

async fn wait_until_down(server: SocketAddr, is_down: bool) {
    let polls = async {
        while outages::is_down(server) != is_down {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(LIMIT, polls).await.unwrap_or_else(|_| panic!("is_down never became {is_down}"));
}

/// Returns the number of the server that has decided the lookup.
async fn deciding_server(servers: [SocketAddr; 2], resolv_conf: &str, host: &str) -> io::Result<u8> {
    let config = DnsConfig { servers: servers.to_vec(), ..DnsConfig::parse(resolv_conf, "") };
    match resolve(&Hosts::default(), &config, host).await?.last() {
        Some(IpAddr::V4(address)) => Ok(address.octets()[3]),
        other => panic!("{host} resolved to {other:?}"),
    }
}

/// Repeats a lookup, with a deadline below the timeout of one server, until the server `host` decides it.
async fn wait_for_server(servers: [SocketAddr; 2], host: u8) {
    let attempts = async {
        loop {
            let found = timeout(Duration::from_secs(2), Names::asking(servers).addresses("db.test.")).await;
            if matches!(found, Ok(Ok(addresses)) if addresses.contains(&[10, 0, 0, host].into())) {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LIMIT, attempts).await.expect("the server is asked first");
}

#[tokio::test]
async fn a_silent_server_is_skipped_until_it_returns() {
    static IS_UP: AtomicBool = AtomicBool::new(false);
    let servers = [start(1, |_| IS_UP.load(Ordering::Relaxed)).await, start(2, |_| true).await];
    wait_for_server(servers, 2).await;
    IS_UP.store(true, Ordering::Relaxed);
    wait_for_server(servers, 1).await;
}

#[tokio::test]
async fn a_server_that_drops_some_queries_stays_first() {
    let names = Names::asking([start(1, |kind| kind != RecordType::SRV).await, start(2, |_| true).await]);
    assert_eq!(names.targets("db.test.").await.unwrap(), []);
    assert_eq!(names.addresses("db.test.").await.unwrap().last(), Some(&[10, 0, 0, 1].into()));
}

#[tokio::test]
async fn a_late_a_record_is_kept() {
    let queries = AtomicUsize::new(0);
    let server =
        start(1, move |kind| kind != RecordType::A || queries.fetch_add(1, Ordering::Relaxed) > 0).await;
    assert_eq!(Names::asking([server]).addresses("db.test.").await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_forwarder_without_its_upstream_still_decides_its_own_names() {
    for code in [ResponseCode::NXDomain, ResponseCode::NoError] {
        let public = start_with(2, Duration::ZERO, move |_| Some(code)).await;
        let servers = [start_forwarder(Duration::ZERO).await, public];
        assert_eq!(
            deciding_server(servers, "options timeout:100", "db.corp.test.").await.unwrap(),
            1,
            "{code}"
        );
        assert!(!outages::is_down(servers[0]), "a response did not end the outage");
    }
}

#[tokio::test]
async fn a_later_server_cannot_rule_out_a_name_that_a_skipped_one_knows() {
    let public = start_with(2, Duration::ZERO, |_| Some(ResponseCode::NXDomain)).await;
    let servers = [start_forwarder(Duration::from_secs(1)).await, public];
    assert_eq!(deciding_server(servers, "", "db.corp.test.").await.unwrap(), 1);
}

#[tokio::test]
async fn a_slow_response_ends_an_outage_although_a_later_server_has_decided() {
    let servers = [start_forwarder(Duration::from_secs(1)).await, start(2, |_| true).await];
    deciding_server(servers, "options timeout:20", "db.corp.test.").await.unwrap();
    wait_until_down(servers[0], false).await;
    assert_eq!(deciding_server(servers, "options timeout:20", "db.corp.test.").await.unwrap(), 1);
}

#[tokio::test]
async fn search_domains_do_not_wait_for_a_server_that_is_down() {
    let respond = |query: &Query| match query.name().to_ascii().as_str() {
        "db.b.test." => Some(ResponseCode::NoError),
        _ => Some(ResponseCode::NXDomain),
    };
    let servers = [start_forwarder(Duration::ZERO).await, start_with(2, Duration::ZERO, respond).await];
    // One whole timeout would exceed the limit.
    let lookup = deciding_server(servers, "search a.test b.test\noptions timeout:61", "db");
    assert_eq!(timeout(LIMIT, lookup).await.expect("the first server is skipped").unwrap(), 2);
}

#[tokio::test]
async fn a_name_is_missing_once_the_skipped_server_has_timed_out() {
    let public = start_with(2, Duration::ZERO, |_| Some(ResponseCode::NXDomain)).await;
    let servers = [start_forwarder(Duration::ZERO).await, public];
    let error = deciding_server(servers, "options timeout:2", "other.test.").await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::NotFound, "{error}");
}
