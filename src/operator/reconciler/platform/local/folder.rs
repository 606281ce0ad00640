//! The state directory of a local cluster. Its JSON files are replaced atomically.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpListener;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use kvorum_api::{KvorumClusterSpec, KvorumClusterStatus};
use kvorum_planner::import::JobKind;
use kvorum_planner::names::{MemberName, discovery_name};
use kvorum_planner::observed::{Volume, VolumeAnnotations};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The first base port to try, which is etcd's default client port. Further clusters on this machine get higher ports.
pub(crate) const FIRST_BASE_PORT: u16 = 2379;

/// The number of ports that must be free when a base port is chosen.
const FREE_PORTS_MIN: u16 = 40;

/// The distance between two base ports. Member names are never reused, so their ports are not either.
const BLOCK_PORTS: u16 = 200;

/// Marks the directory of a member that was started with `spec.storage.medium`.
const EPHEMERAL_FILE: &str = "ephemeral";

/// The contents of `cluster.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cluster {
    pub(super) name: String,
    /// Distinguishes this cluster from a later one in the same directory.
    pub(super) uid: String,
    /// Each member has two ports, counted from this one.
    pub(super) base_port: u16,
    /// Increases with every accepted change of the spec or the annotations.
    pub(super) generation: i64,
    /// The manifest's `kvorum.dev/` annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) asks: BTreeMap<String, String>,
    /// The spec that was last accepted.
    pub(super) spec: KvorumClusterSpec,
}

/// The directory of one cluster, locked against other operators.
pub(super) struct Folder {
    path: PathBuf,
    cluster: Mutex<Cluster>,
    /// The locks on the directory and on the cluster's ports. Dropping them releases both.
    _locks: [File; 2],
}

impl Folder {
    /// Returns the cluster that is stored in the directory, if there is one.
    pub(super) fn read(path: &Path) -> io::Result<Option<Cluster>> {
        read(&path.join("cluster.json"))
    }

    /// Locks the directory and the ports, and stores `cluster` in the directory.
    ///
    /// # Errors
    /// Fails with `WouldBlock` if another operator has locked the directory, and with `AddrInUse` if one has locked the
    /// ports.
    pub(super) fn open(path: &Path, cluster: Cluster, ports: Option<File>) -> io::Result<Self> {
        fs::create_dir_all(path.join("members"))?;
        // A later run finds the processes by the path in their arguments, even if it is given another path to this
        // directory.
        let path = path.canonicalize()?;
        let lock = File::create(path.join("lock"))?;
        lock.try_lock()?;
        let taken = || io::Error::new(io::ErrorKind::AddrInUse, format!("ports from {}", cluster.base_port));
        let ports =
            ports.map_or_else(|| claim(cluster.base_port), |lock| Ok(Some(lock)))?.ok_or_else(taken)?;
        write(&path.join("cluster.json"), &cluster)?;
        ports.set_len(0)?;
        (&ports).write_all(path.as_os_str().as_encoded_bytes())?;
        Ok(Self { path, cluster: Mutex::new(cluster), _locks: [lock, ports] })
    }

    pub(super) fn cluster(&self) -> Cluster {
        self.cluster.lock().clone()
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Stores a new spec and new annotations as the next generation.
    pub(super) fn accept(
        &self,
        spec: KvorumClusterSpec,
        annotations: BTreeMap<String, String>,
    ) -> io::Result<()> {
        let mut cluster = self.cluster.lock();
        let changed =
            Cluster { generation: cluster.generation + 1, spec, asks: annotations, ..cluster.clone() };
        write(&self.path.join("cluster.json"), &changed)?;
        *cluster = changed;
        Ok(())
    }

    pub(super) fn status(&self) -> io::Result<KvorumClusterStatus> {
        Self::read_status(&self.path)
    }

    pub(super) fn read_status(path: &Path) -> io::Result<KvorumClusterStatus> {
        Ok(read(&path.join("status.json"))?.unwrap_or_default())
    }

    pub(super) fn write_status(&self, status: &KvorumClusterStatus) -> io::Result<()> {
        write(&self.path.join("status.json"), status)
    }

    /// Returns the parent of the members' directories.
    pub(super) fn members(&self) -> PathBuf {
        self.path.join("members")
    }

    pub(super) fn member(&self, member: &MemberName) -> PathBuf {
        self.path.join("members").join(member.to_string())
    }

    /// Returns the directory of a member, a job or the discovery service.
    pub(super) fn home(&self, name: &str) -> PathBuf {
        let cluster = self.cluster.lock().name.clone();
        if name == discovery_name(&cluster) {
            return self.path.join("discovery");
        }
        let is_job = JobKind::all().any(|kind| kind.name(&cluster) == name);
        self.path.join(if is_job { "jobs" } else { "members" }).join(name)
    }

    /// Returns the directory in which the process stores its data.
    pub(super) fn data(&self, name: &str) -> PathBuf {
        self.home(name).join("data")
    }

    /// Creates an empty directory for the discovery service, because a token can be used only once.
    pub(super) fn make_discovery(&self) -> io::Result<()> {
        self.delete_discovery()?;
        fs::create_dir_all(self.path.join("discovery"))
    }

    pub(super) fn delete_discovery(&self) -> io::Result<()> {
        match fs::remove_dir_all(self.path.join("discovery")) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the members' volumes. A directory that has neither `mark.json` nor `data` is skipped.
    pub(super) fn volumes(&self) -> io::Result<BTreeMap<MemberName, Volume>> {
        let name = self.cluster.lock().name.clone();
        let mut volumes = BTreeMap::new();
        for entry in fs::read_dir(self.path.join("members"))? {
            let entry = entry?;
            let Some(member) = entry.file_name().to_str().and_then(|text| MemberName::parse(&name, text))
            else {
                continue;
            };
            let annotations: Option<VolumeAnnotations> = read(&entry.path().join("mark.json"))?;
            if annotations.is_some() || entry.path().join("data").exists() {
                let persistent_volume = inode_id(&entry.path().join("data"));
                let is_ephemeral = entry.path().join(EPHEMERAL_FILE).exists();
                volumes.insert(
                    member,
                    Volume { is_ephemeral, persistent_volume, ..Volume::usable(annotations) },
                );
            }
        }
        Ok(volumes)
    }

    pub(super) fn make_volume(
        &self,
        member: &MemberName,
        annotations: Option<&VolumeAnnotations>,
        is_ephemeral: bool,
    ) -> io::Result<()> {
        fs::create_dir_all(self.member(member))?;
        let marker = self.member(member).join(EPHEMERAL_FILE);
        match (is_ephemeral, marker.exists()) {
            (true, false) => fs::write(marker, "")?,
            (false, true) => fs::remove_file(marker)?,
            _ => {}
        }
        annotations.map_or(Ok(()), |annotations| self.write_annotations(member, annotations))
    }

    pub(super) fn write_annotations(
        &self,
        member: &MemberName,
        annotations: &VolumeAnnotations,
    ) -> io::Result<()> {
        let path = self.member(member).join("mark.json");
        match read::<VolumeAnnotations>(&path)? {
            Some(stored) if stored == *annotations => Ok(()),
            _ => write(&path, annotations),
        }
    }

    pub(super) fn retire_volume(&self, member: &MemberName) -> io::Result<()> {
        let path = self.member(member).join("mark.json");
        match read::<VolumeAnnotations>(&path)? {
            Some(annotations) => write(&path, &annotations.retired(jiff::Timestamp::now())),
            None => Ok(()),
        }
    }

    /// Renames the directory first, so that a partly deleted one is never taken for a volume.
    pub(super) fn delete_volume(&self, member: &MemberName) -> io::Result<()> {
        let renamed = self.path.join("members").join(format!(".deleted-{member}"));
        if renamed.exists() {
            fs::remove_dir_all(&renamed)?;
        }
        match fs::rename(self.member(member), &renamed) {
            Ok(()) => fs::remove_dir_all(&renamed),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Claims the first block of ports that is neither claimed nor in use. Returns its base port and the lock. The blocks of
/// stopped clusters come last, because those clusters may be started again.
pub(super) fn free_base_port(first: u16) -> io::Result<(u16, File)> {
    let bases = || (0..100).map(|block| first + block * BLOCK_PORTS);
    let (owned, others): (Vec<u16>, Vec<u16>) = bases().partition(|base| has_owner(*base));
    for base in others.into_iter().chain(owned) {
        let free =
            || (base..base + FREE_PORTS_MIN).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok());
        if let Some(claim) = claim(base)?
            && free()
        {
            return Ok((base, claim));
        }
    }
    Err(io::Error::other(format!("no free port range at or above {first}")))
}

/// Returns whether the cluster that last claimed this block still exists. The claim file contains its directory's path.
fn has_owner(base: u16) -> bool {
    let folder = fs::read(claims().join(base.to_string())).unwrap_or_default();
    let cluster: Option<Cluster> = Folder::read(Path::new(OsStr::from_bytes(&folder))).ok().flatten();
    cluster.is_some_and(|cluster| cluster.base_port == base)
}

/// Returns the directory of the claim files. Each user has one, because users cannot write to each other's.
fn claims() -> PathBuf {
    let user = rustix::process::geteuid().as_raw();
    std::env::temp_dir().join(format!("kvorum-local-ports-{user}"))
}

/// Locks the block of ports at `base` until the file is dropped. Returns `None` if another process has the lock.
fn claim(base: u16) -> io::Result<Option<File>> {
    fs::create_dir_all(claims())?;
    let file = File::options().create(true).append(true).open(claims().join(base.to_string()))?;
    Ok(file.try_lock().is_ok().then_some(file))
}

/// Returns the device and inode numbers, which change if the directory is replaced.
fn inode_id(data: &Path) -> Option<String> {
    let metadata = fs::metadata(data).ok()?;
    Some(format!("{:x}.{:x}", metadata.dev(), metadata.ino()))
}

pub(super) fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let invalid = |error: &dyn std::error::Error| {
        io::Error::new(io::ErrorKind::InvalidData, format!("{}: {error}", path.display()))
    };
    // Parsing text shares its code with the Kubernetes client. `from_slice` would compile every type again.
    match fs::read_to_string(path) {
        Ok(text) => serde_json::from_str(&text).map(Some).map_err(|error| invalid(&error)),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(invalid(&error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

pub(super) fn write<T: Serialize>(path: &Path, value: &T) -> io::Result<()> {
    let mut bytes = serde_json::to_vec_pretty(value)?;
    bytes.push(b'\n');
    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(&bytes)?;
    file.sync_data()?;
    fs::rename(&temporary, path)
}
