//! Cuts the power of loop-mounted file systems under members that write, compact and defragment. Needs root.
//!
//! A cut shuts the file system down without flushing its data or its journal, so only what was synced remains.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join_all;
use kvorum::client::Client;
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::call::range;
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::context::{TestContext, kvorum_test, seed_or};
use kvorum_testkit::member::Member;
use kvorum_testkit::process::Process;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rustix::fs::{major, minor};
use tokio::process::Command;
use tokio::time::sleep;

use crate::space::{plan, put_request, range_request};
use crate::testbed::launch;

const LIMIT: Duration = Duration::from_secs(300);
const CUTS: usize = 10;
const IMAGE_BYTES: u64 = 1 << 30;
const WRITERS: usize = 4;
const KEYS: usize = 200;
const VALUE_BYTES: [usize; 3] = [50, 3000, 100_000];

#[test]
fn one_member_on_ext4() {
    assert_eq!(count_lost_keys("ext4", 1, &[]), 0);
}

#[test]
fn one_member_on_xfs() {
    assert_eq!(count_lost_keys("xfs", 1, &[]), 0);
}

#[test]
fn three_members_on_ext4() {
    assert_eq!(count_lost_keys("ext4", 3, &[]), 0);
}

#[test]
fn three_members_on_xfs() {
    assert_eq!(count_lost_keys("xfs", 3, &[]), 0);
}

/// The control, which shows that a cut discards data.
#[test]
fn a_member_without_fsync_loses_writes() {
    for file_system in ["ext4", "xfs"] {
        assert!(count_lost_keys(file_system, 1, &["--unsafe-no-fsync"]) > 0, "{file_system}");
    }
}

/// Cuts the power of all members at once, until a cut loses an acknowledged write or [`CUTS`] have not.
fn count_lost_keys(file_system: &str, members: usize, flags: &[&str]) -> usize {
    let mut lost = 0;
    kvorum_test(LIMIT, async |ctx| {
        let mut random = StdRng::seed_from_u64(ctx.use_seed(seed_or(1)));
        let mut cluster = Cluster::prepare(ctx, plan(members, &[&["--snapshot-count=200"], flags].concat()));
        for member in &cluster.members {
            let image = image_of(ctx, member);
            File::create(&image).unwrap().set_len(IMAGE_BYTES).unwrap();
            run(Command::new(format!("mkfs.{file_system}")).arg("-q").arg(image)).await;
        }
        let writes = Writes::default();
        let mut volumes = boot(ctx, &mut cluster).await;
        cluster.start().await;
        for _ in 0..CUTS {
            writes.run_until_cut(&cluster.client(), random.random_range(50..400), &volumes).await;
            cluster.members.iter_mut().for_each(Member::kill);
            join_all(volumes.into_iter().map(Volume::unmount)).await;
            volumes = boot(ctx, &mut cluster).await;
            for member in &mut cluster.members {
                lost += writes.count_lost(member).await;
            }
            if lost > 0 {
                return;
            }
        }
        ctx.note(&format!("{CUTS} cuts lost none of {} acknowledged writes", writes.count.get()));
    });
    lost
}

async fn boot(ctx: &TestContext, cluster: &mut Cluster) -> Vec<Volume> {
    let mut volumes = Vec::new();
    for member in &mut cluster.members {
        let volume = Volume::mount(ctx, image_of(ctx, member)).await;
        member.flags.retain(|flag| !flag.starts_with("--data-dir="));
        member.flags.push(format!("--data-dir={}/data", volume.root().display()));
        member.start();
        volumes.push(volume);
    }
    volumes
}

fn image_of(ctx: &TestContext, member: &Member) -> PathBuf {
    ctx.dir().canonicalize().unwrap().join(format!("{}.img", member.name))
}

async fn run(command: &mut Command) {
    let output = command.output().await.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {output:?}");
}

/// A loop mount in a private namespace, which ends with its process.
struct Volume {
    image: PathBuf,
    device: u64,
    namespace: Process,
}

impl Volume {
    async fn mount(ctx: &TestContext, image: PathBuf) -> Volume {
        let script = r#"mkdir -p volume && mount -o loop "$0" volume && cd volume && exec sleep 3600"#;
        let arguments = ["--mount", "sh", "-c", script, image.to_str().unwrap()].map(String::from).into();
        let namespace = Process::start(&launch(ctx, "unshare".into(), arguments));
        let device = until("the image to be mounted", WAIT_TIMEOUT, async || {
            let root = namespace.proc_dir().join("cwd").metadata();
            let device = root.expect("mounting needs root and a loop device").dev();
            holds(is_backed_by(device, &image), &image).map(|()| device)
        })
        .await;
        Volume { image, device, namespace }
    }

    fn root(&self) -> PathBuf {
        self.namespace.proc_dir().join("cwd")
    }

    /// The check and the shutdown use one descriptor, so that no other file system can be hit.
    async fn cut_power(&self) {
        let root = File::open(self.root()).unwrap();
        assert!(is_backed_by(root.metadata().unwrap().dev(), &self.image), "not the test's own loop mount");
        let descriptor = format!("/proc/{}/fd/{}", std::process::id(), root.as_raw_fd());
        run(Command::new("xfs_io").args(["-x", "-c", "shutdown", &descriptor])).await;
    }

    async fn unmount(self) {
        let Volume { image, device, namespace } = self;
        drop(namespace);
        until("the loop device to be released", WAIT_TIMEOUT, async || {
            holds(!is_backed_by(device, &image), device)
        })
        .await;
    }
}

fn is_backed_by(device: u64, image: &Path) -> bool {
    let path = format!("/sys/dev/block/{}:{}/loop/backing_file", major(device), minor(device));
    fs::read_to_string(path).is_ok_and(|backing| Path::new(backing.trim_end()) == image)
}

#[derive(Default)]
struct Writes {
    next_number: Cell<usize>,
    count: Cell<usize>,
    /// The revision and the number of each key's last acknowledged write.
    acknowledged: RefCell<BTreeMap<usize, (i64, usize)>>,
}

impl Writes {
    async fn run_until_cut(&self, client: &Client, count: usize, volumes: &[Volume]) {
        let goal = self.count.get() + count;
        let cut = async {
            until("writes", WAIT_TIMEOUT, async || holds(self.count.get() >= goal, self.count.get())).await;
            join_all(volumes.iter().map(Volume::cut_power)).await;
            // A write that is acknowledged after the cut must survive too.
            sleep(Duration::from_millis(100)).await;
        };
        tokio::select! {
            _ = join_all((0..WRITERS).map(|_| self.write(client))) => {}
            () = cut => {}
        }
    }

    async fn write(&self, client: &Client) {
        loop {
            let number = self.next_number.replace(self.next_number.get() + 1);
            let Ok(response) = client.put(&request(number)).await else {
                sleep(Duration::from_millis(10)).await;
                continue;
            };
            let revision = response.header.unwrap().revision;
            self.record(revision, number);
            // The cut can interrupt these.
            if number.is_multiple_of(300) {
                let _ = client.compact(&pb::CompactionRequest { revision, physical: false }).await;
            }
            if number.is_multiple_of(900) {
                let _ = client.defragment().await;
            }
        }
    }

    fn record(&self, revision: i64, number: usize) {
        self.count.set(self.count.get() + 1);
        let mut acknowledged = self.acknowledged.borrow_mut();
        let last = acknowledged.entry(number % KEYS).or_default();
        *last = (*last).max((revision, number));
    }

    /// A member that refuses its data directory has lost all keys.
    async fn count_lost(&self, member: &mut Member) -> usize {
        let serves = until("the member to serve or to give up", WAIT_TIMEOUT, async || {
            if !member.is_running() {
                return Ok(false);
            }
            if member.state().await?.state == kvorum_client::ServerState::Safe {
                return Ok(false);
            }
            let health = member.client().health().await.map_err(|error| error.to_string())?;
            holds(health.healthy, health).map(|()| true)
        })
        .await;
        let stored =
            if serves { range(member.client(), &range_request(0, KEYS)).await.kvs } else { Vec::new() };
        let is_kept = |&(revision, number): &(i64, usize)| {
            let written = request(number);
            let Some(found) = stored.iter().find(|pair| pair.key == written.key) else { return false };
            if found.mod_revision == revision {
                return found.value == written.value;
            }
            // A write without a response may have replaced it.
            let mut sent = (number % KEYS..self.next_number.get()).step_by(KEYS);
            found.mod_revision > revision && sent.any(|other| request(other).value == found.value)
        };
        self.acknowledged.borrow().values().filter(|write| !is_kept(write)).count()
    }
}

fn request(number: usize) -> pb::PutRequest {
    let key = put_request(number % KEYS, 0).key;
    pb::PutRequest { key, ..put_request(number, VALUE_BYTES[number % VALUE_BYTES.len()]) }
}
