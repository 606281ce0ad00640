//! Disk faults. A failed sync stops the member, which acknowledges nothing that it may have lost. A disk without space
//! for a checkpoint does not stop it, and a slow disk does not hold back other members.

use std::ops::Range;
use std::path::Path;

use kvorum_storage::fs::{Disk, File, Fs, Space};

use super::*;

/// The real disk, with injected faults. While `broken` is set, every sync fails.
#[derive(Clone, Default)]
struct Breaking {
    disk: Disk,
    broken: Arc<AtomicBool>,
    /// It reports no free space.
    full: Arc<AtomicBool>,
    /// It reports free space, but creating a checkpoint fails.
    overflows: Arc<AtomicBool>,
    slow: Arc<AtomicBool>,
    volume_bytes: Option<u64>,
}

struct BreakingFile {
    file: Arc<dyn File>,
    disk: Breaking,
}

impl Breaking {
    fn wrap(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(BreakingFile { file, disk: self.clone() })
    }
}

impl Fs for Breaking {
    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        self.disk.create_folder(folder)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        self.disk.list(folder)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        if self.overflows.load(Ordering::SeqCst) && path.parent().is_some_and(|home| home.ends_with("snap")) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(self.wrap(self.disk.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(self.disk.open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        self.disk.sync_folder(folder)
    }

    fn space(&self, _folder: &Path) -> io::Result<Space> {
        let free = if self.full.load(Ordering::SeqCst) { 0 } else { u64::MAX };
        Ok(Space { total: self.volume_bytes.unwrap_or(u64::MAX), free, lacks_inodes: false })
    }
}

impl File for BreakingFile {
    #[expect(clippy::disallowed_methods, reason = "so slow is the disk")]
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        if self.disk.slow.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_micros(20) * u32::try_from(data.len()).unwrap());
        }
        self.file.write_at(data, offset)
    }

    fn write_zeros(&self, range: Range<u64>) -> io::Result<()> {
        self.file.write_zeros(range)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn size_bytes(&self) -> io::Result<u64> {
        self.file.size_bytes()
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.disk.broken.load(Ordering::SeqCst) {
            return Err(io::Error::other("the disk is gone"));
        }
        self.file.sync_data()
    }
}

async fn alone_on(disk: &Breaking) -> TestCluster {
    let mut cluster = TestCluster { members: HashMap::new(), snapshot_count: 20, timing: TIMING };
    let mut member = TestMember::new(1).await;
    member.start_on(Arc::new(disk.clone()), cluster.snapshot_count, TIMING);
    let list = vec![member.as_member(false)];
    cluster.members.insert(1, member);
    cluster.handle(1).found(list).await.unwrap();
    cluster.leader().await;
    cluster
}

/// The previous checkpoint and the log still hold everything.
#[tokio::test]
async fn a_member_goes_on_without_room_for_a_checkpoint() {
    let disk = Breaking::default();
    for is_full in [&disk.full, &disk.overflows] {
        is_full.store(true, Ordering::SeqCst);
        let cluster = alone_on(&disk).await;
        let written =
            || Checkpoints::read_only(&cluster.members[&1].disk.path().join("snap")).latest().unwrap();
        for n in 0..100 {
            cluster.put(1, &format!("key-{n}")).await.unwrap();
        }
        assert_eq!(written(), None);
        is_full.store(false, Ordering::SeqCst);
        let comes = async {
            while written().is_none() {
                cluster.put(1, "more").await.unwrap();
            }
        };
        timeout(PATIENCE, comes).await.expect("there is room again");
    }
}

/// openraft keeps the entries that are in flight to a follower, and a slow follower always has some.
#[tokio::test]
async fn a_disk_that_is_slower_than_clients_write_does_not_keep_the_log_of_the_leader() {
    let mut cluster = TestCluster { members: HashMap::new(), snapshot_count: 20, timing: TIMING };
    let disks: HashMap<_, _> = [1, 2, 3].map(|id| (id, Breaking::default())).into();
    for (id, disk) in &disks {
        let mut member = TestMember::new(*id).await;
        member.start_on(Arc::new(disk.clone()), cluster.snapshot_count, TIMING);
        cluster.members.insert(*id, member);
    }
    let list: Vec<_> = cluster.members.values().map(|member| member.as_member(false)).collect();
    for id in disks.keys() {
        cluster.handle(*id).found(list.clone()).await.unwrap();
    }
    let leader = cluster.leader().await;
    let slow = disks.iter().find(|(id, _)| **id != leader).unwrap().1;
    slow.slow.store(true, Ordering::SeqCst);
    let write = async |writer: u64| {
        for n in 0.. {
            cluster.put(leader, &format!("{writer}-{}", n % 10)).await.unwrap();
        }
    };
    let dropped = async {
        let metrics = cluster.handle(leader).parts.raft.metrics();
        let begun = metrics.borrow_watched().last_log_index;
        while metrics.borrow_watched().purged.map(|last| last.index) <= begun {
            tokio::time::sleep(TIMING.heartbeat).await;
        }
    };
    tokio::select! {
        _ = futures::future::join_all((0..50).map(write)) => {}
        dropped = timeout(PATIENCE, dropped) => dropped.expect("the log is dropped"),
    }
}

/// Otherwise the receiver would lack the entries that follow, and would need another snapshot.
#[tokio::test]
async fn no_checkpoint_is_made_while_one_is_on_its_way() {
    let cluster = alone_on(&Breaking::default()).await;
    let written = || Checkpoints::read_only(&cluster.members[&1].disk.path().join("snap")).latest().unwrap();
    let sending = cluster.handle(1).parts.admission.wal_pressure.begin_snapshot_transfer();
    for n in 0..100 {
        cluster.put(1, &format!("key-{n}")).await.unwrap();
    }
    assert_eq!(written(), None);
    drop(sending);
    let comes = async {
        while written().is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    timeout(PATIENCE, comes).await.expect("it was due");
}

#[tokio::test]
async fn a_failed_sync_is_a_fault_and_acknowledges_nothing() {
    let disk = Breaking::default();
    let cluster = alone_on(&disk).await;
    cluster.put(1, "before").await.unwrap();
    disk.broken.store(true, Ordering::SeqCst);
    let handle = cluster.handle(1).clone();
    tokio::select! {
        answer = handle.propose(put("after")) => panic!("{answer:?}"),
        fault = timeout(PATIENCE, handle.fault()) => assert!(fault.unwrap().0.contains("the disk is gone")),
    }
    handle.shutdown(Duration::ZERO).await;
}

#[tokio::test]
async fn the_wal_stays_within_half_of_a_small_volume() {
    const VOLUME: u64 = 32 << 20;
    let disk = Breaking { volume_bytes: Some(VOLUME), ..Breaking::default() };
    let member = TestMember::new(1).await;
    let options = member.options(Arc::new(disk.clone()), 100_000, TIMING);
    let handle = crate::start(Start { catchup_entries: 5000, ..options }).unwrap();
    handle.found(vec![member.as_member(false)]).await.unwrap();
    let write = async || {
        // The unknown lease makes it take space in the WAL only, so checkpoints stay small.
        let Command::Put(op) = put("key") else { unreachable!() };
        let op = PutOp { value: vec![0; 100_000].into(), lease: LeaseId(1), ..op };
        let is_logged = matches!(handle.propose(Command::Put(op)).await, Err(Error::Rejected(_)));
        let files = std::fs::read_dir(member.disk.path().join("wal")).unwrap();
        let bytes: u64 = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum();
        assert!(bytes <= VOLUME / 2, "{bytes}");
        is_logged
    };
    for _ in 0..500 {
        assert!(write().await);
    }

    // Without space for a checkpoint, the member refuses puts until there is space again.
    disk.full.store(true, Ordering::SeqCst);
    while write().await {}
    assert_eq!(handle.propose(put("key")).await, Err(Error::TooManyRequests));
    handle.propose(Command::Compact { revision: Revision(1), physical: false }).await.unwrap();
    disk.full.store(false, Ordering::SeqCst);
    let resumes = async {
        while !write().await {
            tokio::time::sleep(TIMING.heartbeat).await;
        }
    };
    timeout(PATIENCE, resumes).await.unwrap();
    handle.shutdown(Duration::ZERO).await;
}
