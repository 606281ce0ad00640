//! Name servers that are down or slow.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use hickory_proto::op::Message;
use hickory_proto::rr::Record;
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use super::super::*;

const LIMIT: Duration = Duration::from_secs(60);

/// Starts a server that resolves every name to `10.0.0.HOST` and `::1`, and drops a query unless `responds_to` its type.
async fn start(host: u8, responds_to: impl Fn(RecordType) -> bool + Send + 'static) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut packet = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut packet).await {
            let request = Message::from_vec(&packet[..length]).unwrap();
            let query = &request.queries[0];
            let mut response = Message::response(request.metadata.id, request.metadata.op_code);
            response.add_query(query.clone());
            for address in [IpAddr::from([10, 0, 0, host]), Ipv6Addr::LOCALHOST.into()] {
                response.add_answer(Record::from_rdata(query.name().clone(), 30, RData::from(address)));
            }
            if responds_to(query.query_type()) {
                socket.send_to(&response.to_vec().unwrap(), client).await.unwrap();
            }
        }
    });
    address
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
async fn a_silent_server_is_asked_last_until_it_returns() {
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
