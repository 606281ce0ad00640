use bytes::Bytes;
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;

use super::endpoint::{Address, parse_address};
use super::*;

fn tcp(host: &str, port: u16) -> Result<Address, String> {
    Ok(Address::Tcp { host: host.into(), port, tls: false })
}

#[test]
fn endpoints_are_read_as_users_write_them() {
    let unix = |path: &str| Ok(Address::Unix { path: path.into(), tls: false });
    for (text, want) in [
        ("127.0.0.1:2379", tcp("127.0.0.1", 2379)),
        ("http://member-0.members:2379", tcp("member-0.members", 2379)),
        ("http://10.0.0.1:2379/", tcp("10.0.0.1", 2379)),
        ("[::1]:2379", tcp("::1", 2379)),
        (":2379", tcp("localhost", 2379)),
        ("unix:///run/kvorum.sock", unix("/run/kvorum.sock")),
        ("unix:localhost:1234", unix("localhost:1234")),
    ] {
        assert_eq!(parse_address(text, false), want, "{text}");
    }
}

#[tokio::test]
async fn an_address_with_a_zone_is_neither_looked_up_nor_sent_with_it() {
    for text in ["https://[fe80::1%25br-lan]:2379", "[fe80::1%br-lan]:2379"] {
        let address = parse_address(text, true).unwrap();
        assert_eq!((address.host(), address.origin().as_str()), ("fe80::1", "https://[fe80::1]:2379"));
    }
    let found = Names::default().addresses("fe80::1%25br-lan").await.unwrap();
    assert_eq!(found, ["fe80::1".parse::<std::net::IpAddr>().unwrap()]);
}

#[test]
fn tls_is_spoken_where_the_scheme_or_else_the_client_says_so() {
    for (text, by_default, wanted) in [
        ("https://10.0.0.1:2379", false, true),
        ("unixs://localhost:2379", false, true),
        ("10.0.0.1:2379", true, true),
        ("10.0.0.1:2379", false, false),
        ("http://10.0.0.1:2379", true, false),
    ] {
        let address = parse_address(text, by_default).expect(text);
        assert_eq!(address.is_tls(), wanted, "{text} {by_default}");
    }
}

#[test]
fn an_endpoint_that_cannot_be_used_says_what_would_be_right() {
    for (text, part) in [
        ("ftp://10.0.0.1:2379", "http, https, unix or unixs"),
        ("10.0.0.1", "HOST:PORT"),
        ("10.0.0.1:http", "0 to 65535"),
    ] {
        let error = parse_address(text, false).unwrap_err();
        assert!(error.contains(part), "{text}: {error}");
    }
}

/// A port on loopback on which nobody listens.
fn closed_port() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().to_string()
}

#[tokio::test]
async fn a_write_that_cannot_be_sent_says_so_and_names_the_endpoint() {
    let endpoint = closed_port();
    let client = Client::connect([&endpoint], Timeouts::default()).unwrap();
    let error = client.put(&Default::default()).await.unwrap_err();
    assert!(error.is_unsent(), "{error:?}");
    assert!(matches!(&error, Error::Unreachable { endpoint: at, .. } if *at == endpoint), "{error:?}");
}

#[tokio::test]
async fn a_patient_client_tries_until_its_deadline_and_tells_the_last_error() {
    let timeouts = Timeouts { call: Duration::from_millis(120), ..Timeouts::default() };
    let client = Client::connect([closed_port()], timeouts).unwrap().patient(true);
    let error = client.put(&Default::default()).await.unwrap_err();
    let Error::Deadline { last: Some(_), is_sent, .. } = &error else { panic!("{error:?}") };
    // Time may run out in the middle of an attempt, of which nobody knows.
    assert!(error.is_unsent() || *is_sent, "{error:?}");
}

#[tokio::test]
async fn too_large_a_request_is_never_sent() {
    let client = Client::connect([closed_port()], Timeouts::default()).unwrap();
    let request =
        kvorum_proto::etcdserverpb::PutRequest { value: vec![0; 3 << 20].into(), ..Default::default() };
    let error = client.put(&request).await.unwrap_err();
    assert!(matches!(error, Error::TooLarge { limit: REQUEST_BYTES_MAX, .. }), "{error:?}");
}

#[tokio::test]
async fn endpoints_that_failed_come_last() {
    let client = Client::connect(["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"], Timeouts::default()).unwrap();
    client.endpoints[1].note_failed();
    let seen: Vec<&str> = (0..6).map(|_| client.next_endpoint().text()).collect();
    assert!(!seen.contains(&"127.0.0.1:2"), "{seen:?}");
    assert!(seen.contains(&"127.0.0.1:1") && seen.contains(&"127.0.0.1:3"), "{seen:?}");
}

/// Speaks HTTP/2 and answers that it knows no such call, or nothing at all.
async fn server(answers: bool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let answer = move |_: ::http::Request<Incoming>| async move {
        if !answers {
            std::future::pending::<()>().await;
        }
        let answer = ::http::Response::builder().header("content-type", "application/grpc");
        answer.header("grpc-status", "12").body(Empty::<Bytes>::new())
    };
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let server = http2::Builder::new(TokioExecutor::new());
            tokio::spawn(server.serve_connection(TokioIo::new(stream), service_fn(answer)));
        }
    });
    address
}

/// The first endpoint refuses the connection, the second takes the write and says nothing.
#[tokio::test]
async fn a_write_that_somebody_may_have_seen_is_not_called_unsent() {
    let timeouts = Timeouts { call: Duration::from_millis(300), ..Timeouts::default() };
    let endpoints = [closed_port(), server(false).await];
    let client = Client::connect(&endpoints, timeouts).unwrap().patient(true);
    for _ in 0..4 {
        client.endpoints[1].note_answered();
        let error = client.put(&Default::default()).await.unwrap_err();
        assert!(!error.is_unsent(), "{error:?}");
    }
}

/// As a server does whose process hangs: the system takes connections for it.
#[tokio::test]
async fn an_endpoint_that_takes_connections_and_says_nothing_is_passed_over() {
    let hanging = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hanging = (hanging.local_addr().unwrap().to_string(), hanging);
    let timeouts = Timeouts { dial: Duration::from_millis(300), call: Duration::from_secs(60) };
    let endpoints = [hanging.0.clone(), server(true).await];
    let client = Client::connect(&endpoints, timeouts).unwrap().patient(true);
    for _ in 0..3 {
        let error = client.put(&Default::default()).await.unwrap_err();
        assert!(matches!(&error, Error::Answered { endpoint, .. } if *endpoint == endpoints[1]), "{error:?}");
    }
    let client = Client::connect([&hanging.0, &hanging.0], timeouts).unwrap();
    let error = client.put(&Default::default()).await.unwrap_err();
    assert!(error.is_unsent() && error.to_string().contains("no response within 300ms"), "{error}");
}

#[test]
fn a_socket_is_verified_by_its_file_name() {
    for text in ["unixs://localhost:2379", "unixs:localhost", "unixs:///run/a:b/localhost:0"] {
        assert_eq!(parse_address(text, false).unwrap().host(), "localhost", "{text}");
    }
}

#[tokio::test]
async fn a_given_token_is_sent_but_not_printed() {
    let client = Client::connect([server(true).await], Timeouts::default()).unwrap();
    assert!(client.clone().with_token("secret\n").is_err());
    let client = client.with_token("secret").unwrap();
    client.authenticate().await.unwrap();
    assert_eq!(client.dial_http2().await.unwrap().2["token"], "secret");
    assert!(!format!("{client:?}").contains("secret"));
}

#[test]
fn a_patient_client_dials_about_twenty_times_in_five_seconds() {
    let delay = crate::exchange::redial_delay;
    let attempts = std::iter::successors(Some(Duration::ZERO), |elapsed| Some(*elapsed + delay(*elapsed)));
    assert_eq!(attempts.take_while(|elapsed| elapsed.as_secs() < 5).count(), 18);
    assert_eq!(delay(Duration::ZERO), Duration::from_millis(25));
}

/// A member that is stopping accepts a connection and closes it unread.
#[tokio::test]
async fn a_write_passes_over_a_known_endpoint_that_closes_its_next_connection() {
    let stopping = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = [stopping.local_addr().unwrap().to_string(), server(true).await];
    let timeouts = Timeouts { dial: Duration::from_secs(20), call: Duration::from_secs(60) };
    let client = Client::connect(&endpoints, timeouts).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = stopping.accept().await {
            stream.readable().await.unwrap();
        }
    });
    client.endpoints[0].note_answered();
    drop(client.endpoints[0].last_words.of(Box::new(tokio::io::empty())));
    for _ in 0..2 {
        let error = client.put(&Default::default()).await.unwrap_err();
        assert!(matches!(&error, Error::Answered { code: Code::Unimplemented, .. }), "{error:?}");
    }
}
