//! Opens `--kvorum-seed-dir`. Its identity is only compared with the member's own, and its WAL is never read.

use std::path::Path;

use kvorum_state::engine::Seed;
use kvorum_storage::{Checkpoints, Layout};

use crate::directory::identity::{Identity, IdentityFile};
use crate::host::Host;

/// Returns `None` with a warning if the directory is of no use. That never stops a member, because the flag may outlive
/// the directory.
pub fn open_seed(directory: &Path, own: &Identity) -> Option<Seed> {
    let (host, layout) = (Host::default(), Layout::new(directory, None));
    let reason = match host.read_json::<IdentityFile>(&layout.identity()) {
        Err(error) => format!("cannot read member/identity.json: {error}"),
        Ok(None) => {
            "it has no member/identity.json; name a whole data directory, or remove the flag".to_owned()
        }
        Ok(Some(seed)) if seed.cluster != own.cluster => {
            format!("it belongs to cluster {}, not {}", seed.cluster, own.cluster)
        }
        Ok(Some(seed)) if seed.epoch != own.epoch => {
            format!("it belongs to epoch {}, not {}", seed.epoch, own.epoch)
        }
        Ok(Some(seed)) if seed.withdrawn.is_some() && !seed.is_copy => {
            "its data differed from the other members'".to_owned()
        }
        Ok(Some(_)) => return Some(Seed(Checkpoints::existing_on(host.volume.read_only(), &layout.snap()))),
    };
    tracing::warn!(path = %directory.display(), reason, "ignoring --kvorum-seed-dir");
    None
}
