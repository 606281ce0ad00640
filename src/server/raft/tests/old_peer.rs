//! The handshake refuses Kvorum 0.1 to 0.4 in both directions, and no member that is only held at their levels.

use bytes::{BufMut, BytesMut};
use kvorum_core::feature::FeatureLevel;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::transport::frame::{FrameReader, put_frame};
use crate::transport::message::{Greeting, Link, Welcome};

const HELLO: u8 = 1;
const WELCOME: u8 = 2;

/// Writes the levels as Kvorum 0.`minor` does on a new data directory. Kvorum 0.1 writes none.
fn put_levels(body: &mut BytesMut, minor: u32) {
    if minor > 1 {
        [0, minor - 1, minor - 1].into_iter().for_each(|level| body.put_u32_le(level));
    }
}

/// Responds to the next handshake as Kvorum 0.`minor` does. Returns what the dialer sends after its hello.
async fn respond_as(minor: u32, welcome: Welcome, listener: &TcpListener) -> Option<u8> {
    let (mut stream, _) = timeout(PATIENCE, listener.accept()).await.unwrap().unwrap();
    stream.read_exact(&mut [0; PREFACE.len()]).await.ok()?;
    let (reader, mut writer) = stream.split();
    let mut reader = FrameReader::new(reader);
    reader.next().await.ok()?;
    let mut greeting = BytesMut::new();
    put_frame(&mut greeting, WELCOME, 0, |body| {
        body.put_u8(welcome as u8);
        put_levels(body, minor);
        if minor > 3 {
            // No directories, and the process ID.
            body.put_u32_le(0);
            body.put_u64_le(9);
        }
    });
    writer.write_all(&greeting).await.ok()?;
    Some(timeout(PATIENCE, reader.next()).await.unwrap().ok()?.kind)
}

/// Starts member 1 of a cluster of two, in which the test plays member 2.
async fn start_beside_stand_in() -> (TestMember, TestMember) {
    let mut member = TestMember::new(1).await;
    let stand_in = TestMember::new(2).await;
    member.feature_levels.allowed = FeatureLevel::LATEST;
    member.start(10_000, TIMING);
    let list = vec![member.as_member(false), stand_in.as_member(false)];
    member.running.as_ref().unwrap().handle.found(list).await.unwrap();
    (member, stand_in)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_reports_an_old_peer_and_ignores_its_response() {
    let (member, stand_in) = start_beside_stand_in().await;
    let handle = &member.running.as_ref().unwrap().handle;
    let reported = || Some(handle.peers().first()?.too_old?.release.to_string());
    for _ in 0..5 {
        assert_eq!(respond_as(4, Welcome::OtherCluster, &stand_in.listener).await, None);
        assert_eq!(reported(), None, "a member of another cluster is no peer");
    }
    for (minor, welcome) in
        [(1, Welcome::Accepted), (2, Welcome::Accepted), (3, Welcome::Removed), (4, Welcome::Accepted)]
    {
        let until_reported = async {
            while reported() != Some(format!("0.{minor}")) {
                assert_eq!(
                    respond_as(minor, welcome, &stand_in.listener).await,
                    None,
                    "0.{minor} got a request"
                );
            }
        };
        timeout(PATIENCE, until_reported).await.unwrap();
    }
    assert!(futures::FutureExt::now_or_never(handle.removed()).is_none());
    assert_eq!(handle.parts.negotiation.levels.get().stored, FeatureLevel::BASE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_refuses_the_connection_of_an_old_peer() {
    let (member, _stand_in) = start_beside_stand_in().await;
    for minor in 1..=4 {
        let mut hello = BytesMut::from(PREFACE);
        put_frame(&mut hello, HELLO, 0, |body| {
            // The cluster, the dialer and the addressee.
            [7, 2, 1].into_iter().for_each(|id| body.put_u64_le(id));
            body.put_u8(Link::Control as u8);
            codec::put_bytes(body, Epoch::default().to_string().as_bytes());
            put_levels(body, minor);
        });
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, member.port)).await.unwrap();
        stream.write_all(&hello).await.unwrap();
        let response = timeout(PATIENCE, FrameReader::new(stream).next()).await.unwrap().unwrap();
        assert_eq!(Greeting::get(response).unwrap().welcome, Welcome::Incompatible, "0.{minor}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_is_held_at_a_low_level_is_accepted() {
    for held in (0..4).map(FeatureLevel) {
        let mut cluster = TestCluster { members: HashMap::new(), snapshot_count: 10_000, timing: TIMING };
        for (id, allowed) in [(1, FeatureLevel::LATEST), (2, held)] {
            let mut member = TestMember::new(id).await;
            member.feature_levels.allowed = allowed;
            cluster.members.insert(id, member);
        }
        cluster.start_all().await;
        for id in [1, 2] {
            cluster.linked(id).await;
            cluster.wait(id, |_| cluster.state(id).feature_level() == held).await;
            cluster.put(id, "key").await.unwrap();
            assert_eq!(cluster.handle(id).peers()[0].too_old, None);
        }
    }
}
