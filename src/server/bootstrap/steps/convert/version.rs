//! Recognizes the files of etcd before 3.5.
//!
//! Those releases record the applied index only with a write to the keys. After any other entry, such as the one of each
//! start, the database seems to lack a write, and no clean shutdown changes that.

/// Returns what to do if `version` is too old. A new cluster of any release briefly has the cluster version 3.0.
pub(super) fn upgrade_advice(version: &str) -> Option<String> {
    let minor: u32 = version.strip_prefix("3.")?.split('.').next()?.parse().ok()?;
    (1..5).contains(&minor).then(|| {
        format!(
            "This is etcd 3.{minor}, whose files do not show reliably that they have every write. Upgrade all members \
             to etcd 3.5, and convert once `/version` shows the cluster at 3.5. Or save a snapshot from the running \
             etcd, and restore it with `kvorumctl snapshot restore`"
        )
    })
}
