//! Peers that are far away.

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::*;

/// A port that leads to this one; what comes back from there takes so long.
async fn far_from(port: u16, lag: Duration) -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let near = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let (here, _) = listener.accept().await.unwrap();
            let there = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
            tokio::spawn(carry(here, there, lag));
        }
    });
    near
}

async fn carry(here: TcpStream, there: TcpStream, lag: Duration) {
    let ((mut asks, mut hears), (mut answers, mut listens)) = (here.into_split(), there.into_split());
    let (on_the_way, mut arrives) = mpsc::unbounded_channel();
    let away = async {
        let _ = copy(&mut asks, &mut listens).await;
    };
    let back = async {
        let mut bytes = vec![0; 1 << 16];
        while let Ok(read @ 1..) = answers.read(&mut bytes).await {
            let _ = on_the_way.send((Instant::now() + lag, bytes[..read].to_vec()));
        }
    };
    let end = async {
        while let Some((at, bytes)) = arrives.recv().await {
            sleep_until(at).await;
            let _ = hears.write_all(&bytes).await;
        }
    };
    tokio::join!(away, back, end);
}

/// Where heartbeats and elections fit the way least, it has to be told how long that is.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_way_that_is_longer_than_the_pause_between_pings_is_measured() {
    let timing = Timing { heartbeat: Duration::from_millis(20), election: Duration::from_millis(200) };
    let lag = timing.ping_interval() * 3 / 2;
    let mut cluster = TestCluster { members: HashMap::new(), snapshot_count: 10_000, timing };
    for id in [1, 2] {
        cluster.members.insert(id, TestMember::new(id).await);
    }
    let far = cluster.members.get_mut(&2).unwrap();
    far.port = far_from(far.port, lag).await;
    cluster.start_all().await;
    let measured = async {
        loop {
            let peers = cluster.handle(1).peers();
            if let Some(round_trip) = peers.first().and_then(|peer| peer.usual_round_trip) {
                return round_trip;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let round_trip = timeout(PATIENCE, measured).await.expect("it is measured");
    assert!(round_trip >= lag, "{round_trip:?}");
}

/// Its lease hangs on answers to heartbeats, and each of these takes longer than there is between two.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_far_from_all_others_takes_writes_after_a_pause() {
    // Votes have time enough.
    let timing = Timing { heartbeat: Duration::from_millis(50), election: Duration::from_secs(1) };
    let mut cluster = TestCluster { members: HashMap::new(), snapshot_count: 10_000, timing };
    for id in [1, 2] {
        let mut member = TestMember::new(id).await;
        member.port = far_from(member.port, timing.heartbeat * 2).await;
        cluster.members.insert(id, member);
    }
    cluster.start_all().await;
    cluster.put(1, "before").await.unwrap();
    tokio::time::sleep(timing.election * 2).await;
    cluster.put(1, "after").await.unwrap();
}
