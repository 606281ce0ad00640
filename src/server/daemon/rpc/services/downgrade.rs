//! Evaluates Maintenance.Downgrade. Kvorum implements one etcd version, so a downgrade is never in progress.

use kvorum_core::types::CLUSTER_VERSION;
use kvorum_proto::etcdserverpb::DowngradeRequest;
use kvorum_proto::etcdserverpb::downgrade_request::DowngradeAction;
use tonic::Status;

use crate::rpc::wire::refusals::RefusalCause;

/// Returns the cluster version for a cancellation. Every other action fails, with etcd's error if etcd has one.
pub(super) fn evaluate(request: &DowngradeRequest) -> Result<String, Status> {
    let (major, minor) = parse_version(CLUSTER_VERSION).expect("the cluster version is valid");
    let action = DowngradeAction::try_from(request.action)
        .map_err(|_| Status::unknown("etcdserver: unknown method"))?;
    if action == DowngradeAction::Cancel {
        return Ok(format!("{major}.{minor}"));
    }
    Err(match parse_version(&request.version) {
        None => Status::invalid_argument("etcdserver: wrong downgrade target version format"),
        Some(target) if target != (major, minor - 1) => {
            Status::invalid_argument("etcdserver: invalid downgrade target version")
        }
        Some(_) => RefusalCause::NoDowngrade.status(format!(
            "cannot downgrade to {}: Kvorum implements only etcd {major}.{minor}; restore a snapshot into etcd \
             {major}.{minor} and downgrade that cluster",
            request.version
        )),
    })
}

/// Returns the major and minor numbers of a version such as `3.6`, `3.6.1` or `3.6.0-rc.1`.
fn parse_version(text: &str) -> Option<(u64, u64)> {
    let release = text.split(['-', '+']).next()?;
    let numbers: Vec<u64> = release.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    match numbers[..] {
        [major, minor] if release == text => Some((major, minor)),
        [major, minor, _] => Some((major, minor)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cancellation_succeeds() {
        let evaluate =
            |action, version: &str| evaluate(&DowngradeRequest { action, version: version.into() });
        assert_eq!(evaluate(2, "").unwrap(), "3.7");
        for (action, version, text) in [
            (0, "3", "wrong downgrade target version format"),
            (1, "v3.6", "wrong downgrade target version format"),
            (0, "3.0", "invalid downgrade target version"),
            (1, "3.7.0-rc.1", "invalid downgrade target version"),
            (0, "3.6", "cannot downgrade to 3.6:"),
            (1, "3.6.2", "cannot downgrade to 3.6.2:"),
            (3, "3.6", "unknown method"),
        ] {
            assert!(evaluate(action, version).unwrap_err().message().contains(text), "{version}");
        }
    }
}
