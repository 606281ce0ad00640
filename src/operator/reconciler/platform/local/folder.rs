//! The folder that a local cluster lives in. Documents are written whole or not at all.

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

/// The first port that is tried: where clients look for a member when nobody tells them. The next
/// clusters on this machine come after it.
pub(crate) const FIRST_BASE_PORT: u16 = 2379;

/// Ports that a cluster may come to use soon; looked at when a base is chosen.
const PORTS: u16 = 40;

/// From one cluster's first port to the next one's: names are not used again, and so neither are ports.
const BLOCK: u16 = 200;

/// What a local cluster is.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cluster {
    pub(super) name: String,
    /// Tells this cluster from a later one in the same folder.
    pub(super) uid: String,
    /// Members have two ports each from here on.
    pub(super) base_port: u16,
    /// Grows with every accepted change of the spec.
    pub(super) generation: i64,
    /// What the document asks for by annotations of ours.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) asks: BTreeMap<String, String>,
    /// The spec that was last accepted.
    pub(super) spec: KvorumClusterSpec,
}

/// A folder with one cluster in it, held against other operators.
pub(super) struct Folder {
    path: PathBuf,
    cluster: Mutex<Cluster>,
    /// Locked for as long as this lives: the folder, and the ports of the cluster.
    _locks: [File; 2],
}

impl Folder {
    /// The cluster of the folder, if there is one already.
    pub(super) fn read(path: &Path) -> io::Result<Option<Cluster>> {
        read(&path.join("cluster.json"))
    }

    /// Opens the folder for `cluster`, which is written down in it.
    ///
    /// # Errors
    /// `WouldBlock` when another operator holds it; `AddrInUse` when another holds its ports.
    pub(super) fn open(path: &Path, cluster: Cluster, ports: Option<File>) -> io::Result<Self> {
        fs::create_dir_all(path.join("members"))?;
        // Processes are found again by the path that they were given, whichever way to the folder is called next.
        let path = path.canonicalize()?;
        let lock = File::create(path.join("lock"))?;
        lock.try_lock()?;
        let taken = || io::Error::new(io::ErrorKind::AddrInUse, format!("ports from {}", cluster.base_port));
        let ports =
            ports.map_or_else(|| claim(cluster.base_port), |held| Ok(Some(held)))?.ok_or_else(taken)?;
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

    /// From now on `spec` is the one to follow, and `asks` what annotations ask for.
    pub(super) fn accept(&self, spec: KvorumClusterSpec, asks: BTreeMap<String, String>) -> io::Result<()> {
        let mut cluster = self.cluster.lock();
        let changed = Cluster { generation: cluster.generation + 1, spec, asks, ..cluster.clone() };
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

    /// Where the folders of all members are.
    pub(super) fn members(&self) -> PathBuf {
        self.path.join("members")
    }

    /// The folder of one member.
    pub(super) fn member(&self, member: &MemberName) -> PathBuf {
        self.path.join("members").join(member.to_string())
    }

    /// Where what belongs to a process lies.
    pub(super) fn home(&self, name: &str) -> PathBuf {
        let cluster = self.cluster.lock().name.clone();
        if name == discovery_name(&cluster) {
            return self.path.join("discovery");
        }
        let is_job = JobKind::all().any(|kind| kind.name(&cluster) == name);
        self.path.join(if is_job { "jobs" } else { "members" }).join(name)
    }

    /// What the process itself writes.
    pub(super) fn data(&self, name: &str) -> PathBuf {
        self.home(name).join("data")
    }

    /// A fresh place for the discovery service, whose tokens are used once.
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

    /// Every member's folder that was finished; one without a mark holds nothing yet.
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
                let volume = volume(&entry.path().join("data"));
                volumes.insert(member, Volume { persistent_volume: volume, ..Volume::usable(annotations) });
            }
        }
        Ok(volumes)
    }

    pub(super) fn make_volume(
        &self,
        member: &MemberName,
        annotations: Option<&VolumeAnnotations>,
    ) -> io::Result<()> {
        fs::create_dir_all(self.member(member))?;
        annotations.map_or(Ok(()), |annotations| self.write_annotations(member, annotations))
    }

    pub(super) fn write_annotations(
        &self,
        member: &MemberName,
        annotations: &VolumeAnnotations,
    ) -> io::Result<()> {
        let path = self.member(member).join("mark.json");
        match read::<VolumeAnnotations>(&path)? {
            Some(held) if held == *annotations => Ok(()),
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

    /// Out of sight first, so that no half of it is ever taken for a disk.
    pub(super) fn delete_volume(&self, member: &MemberName) -> io::Result<()> {
        let going = self.path.join("members").join(format!(".deleted-{member}"));
        if going.exists() {
            fs::remove_dir_all(&going)?;
        }
        match fs::rename(self.member(member), &going) {
            Ok(()) => fs::remove_dir_all(&going),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// The first block of ports that no cluster of ours claims and nobody listens on, with the claim. Those of
/// clusters that are stopped are taken last: they may be started again.
pub(super) fn free_base_port(first: u16) -> io::Result<(u16, File)> {
    let bases = || (0..100).map(|block| first + block * BLOCK);
    let (of_stopped, others): (Vec<u16>, Vec<u16>) = bases().partition(|base| is_of_stopped(*base));
    for base in others.into_iter().chain(of_stopped) {
        let free = || (base..base + PORTS).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok());
        if let Some(claim) = claim(base)?
            && free()
        {
            return Ok((base, claim));
        }
    }
    Err(io::Error::other(format!("no free port range at or above {first}")))
}

/// Whether the cluster that last claimed the ports from `base` on is still there. The claim holds its folder.
fn is_of_stopped(base: u16) -> bool {
    let folder = fs::read(claims().join(base.to_string())).unwrap_or_default();
    let cluster: Option<Cluster> = Folder::read(Path::new(OsStr::from_bytes(&folder))).ok().flatten();
    cluster.is_some_and(|cluster| cluster.base_port == base)
}

/// One folder for each user: nobody may write into another's.
fn claims() -> PathBuf {
    let user = rustix::process::geteuid().as_raw();
    std::env::temp_dir().join(format!("kvorum-local-ports-{user}"))
}

/// A claim of the ports from `base` on, held while the file is; `None` when another process has it.
fn claim(base: u16) -> io::Result<Option<File>> {
    fs::create_dir_all(claims())?;
    let file = File::options().create(true).append(true).open(claims().join(base.to_string()))?;
    Ok(file.try_lock().is_ok().then_some(file))
}

/// A folder that is put in the place of another has another number.
fn volume(data: &Path) -> Option<String> {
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
    let fresh = path.with_extension("new");
    let mut file = File::create(&fresh)?;
    file.write_all(&bytes)?;
    file.sync_data()?;
    fs::rename(&fresh, path)
}
