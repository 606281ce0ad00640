//! Fuzz targets for Kvorum's parsers. Run them with `make fuzz`.
//!
//! Each module has `seeds`, which generates valid inputs, and `run`, which returns whether the parser accepted an
//! input and panics if it finds a bug. `run` repairs checksums first, because no mutation would get past them.

pub mod bbolt;
pub mod checkpoint;
pub mod config_file;
pub mod etcd_wal;
pub mod flags;
pub mod http2_frames;
pub mod log_commands;
pub mod packed;
pub mod peer_frames;
pub mod wal;

use std::io;
use std::path::Path;
use std::sync::Arc;

use kvorum_storage::fs::Fs;
use kvorum_storage::fs_forgetful::Forgetful;
pub use kvorum_tls::fuzz as certificates;

/// Defines the libFuzzer entry point that passes each input to these modules.
#[macro_export]
macro_rules! target {
    ($($module:ident),+) => {
        libfuzzer_sys::fuzz_target!(
            init: {
                $($crate::write_seeds(stringify!($module), $crate::$module::seeds, $crate::$module::run);)+
            },
            |input: &[u8]| {
                $($crate::$module::run(input);)+
            }
        );
    };
}

/// Writes the seeds to the directory in `KVORUM_FUZZ_SEEDS`, if that is set.
///
/// # Panics
/// If the parser rejects a seed. Its format has then changed, and the target would only test error paths.
pub fn write_seeds(name: &str, seeds: fn() -> Vec<Vec<u8>>, run: fn(&[u8]) -> bool) {
    let Some(directory) = std::env::var_os("KVORUM_FUZZ_SEEDS") else { return };
    for (number, seed) in seeds().iter().enumerate() {
        let path = Path::new(&directory).join(format!("{name}-{number}"));
        std::fs::write(&path, seed).expect("the corpus directory is writable");
        assert!(run(seed), "the parser rejects {}; update the target", path.display());
    }
}

const DIRECTORY: &str = "/data";

/// Returns an in-memory file system on which [`DIRECTORY`] is empty.
/// It is reused because its files refer back to it, so dropping it would free nothing.
fn empty_fs() -> io::Result<Arc<Forgetful>> {
    thread_local!(static FS: Arc<Forgetful> = Arc::default());
    let (fs, directory) = (FS.with(Arc::clone), Path::new(DIRECTORY));
    fs.list(directory)?.iter().try_for_each(|name| fs.remove(&directory.join(name)))?;
    fs.sync_folder(directory)?;
    Ok(fs)
}

/// Reads a little-endian 32-bit length.
fn length_at(bytes: &[u8], offset: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(offset..)?.first_chunk()?) as usize)
}

/// Overwrites part of `bytes`. Returns `None` if it is too short.
fn patch(bytes: &mut [u8], offset: usize, value: &[u8]) -> Option<()> {
    bytes.get_mut(offset..offset + value.len()).map(|field| field.copy_from_slice(value))
}
