//! v2 discovery behind HTTP redirects.

use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::{LIMIT, single};
use crate::discovery::{Service, says};

/// Starts a server that redirects each request to the same path under `base`, and returns its URL.
async fn redirect_to(base: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut line) = (BufReader::new(stream), String::new());
            stream.read_line(&mut line).await.unwrap();
            let path = line.split(' ').nth(1).unwrap_or_default();
            let response =
                format!("HTTP/1.1 302 Found\r\nLocation: {base}{path}\r\nContent-Length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
            // Closing with unread data would reset the connection.
            let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
        }
    });
    url
}

fn discover(ctx: &TestContext, url: &str) -> Member {
    let mut member = single(ctx, &[&format!("--discovery={url}")]);
    member.flags.retain(|flag| !flag.starts_with("--initial-cluster"));
    member.start();
    member
}

#[test]
fn discovery_follows_redirects() {
    kvorum_test(LIMIT, async |ctx| {
        let mut service = Service::place(ctx);
        service.start().await;
        let path = service.new_token(1).await.trim().replace(&service.url(), "");
        let mut member = discover(ctx, &(redirect_to(service.url()).await + &path));
        member.ready().await;
        let (_, registered) = service.call("GET", &path, "").await.unwrap();
        assert!(registered.contains(&member.peer_url), "{registered}");
    });
}

#[test]
fn a_redirect_loop_is_reported() {
    kvorum_test(LIMIT, async |ctx| {
        let member = discover(ctx, &(redirect_to(String::new()).await + "/token"));
        says(&member, "starting", "too many redirects").await;
    });
}
