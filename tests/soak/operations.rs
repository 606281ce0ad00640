//! What an administrator does, and the manifest that results.

use kvorum_testkit::local::LocalCluster;
use serde_json::json;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    Scale,
    Replace,
    Roll,
    Upgrade,
    RotateCa,
    ChangeUsers,
    ChangeQuota,
    Backup,
    Drill,
    Undo,
}

impl Operation {
    pub(crate) const WITHOUT_RESTARTS: [Operation; 6] =
        [Self::RotateCa, Self::ChangeUsers, Self::ChangeQuota, Self::Backup, Self::Drill, Self::Undo];
    pub(crate) const WITH_RESTARTS: [Operation; 3] = [Self::Scale, Self::Replace, Self::Roll];
}

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Manifest {
    pub extra_voters: usize,
    pub rolls: u32,
    pub ca_generation: u32,
    pub guest: u32,
    pub extra_quota_mib: u32,
    /// The member that was last chosen for a replacement.
    pub replaced: Option<String>,
}

impl Manifest {
    pub(crate) fn replicas(&self) -> usize {
        3 + self.extra_voters
    }

    pub(crate) fn write(&self, local: &LocalCluster) {
        let role = |name| json!({"name": name, "permissions": [{"access": "ReadWrite", "prefix": format!("{name}/")}]});
        let tenant = |name| json!({"name": name, "quota": format!("{}Mi", 64 + self.extra_quota_mib)});
        let spec = json!({
            "replicas": self.replicas(),
            "snapshotCount": 1000 + self.rolls,
            "autoCompaction": {"mode": "Periodic", "retention": "1m"},
            "corruptionCheck": {"intervalSeconds": 60},
            "replacement": {"maxPerHour": 16},
            "tls": {"caGeneration": self.ca_generation, "rotationGraceSeconds": 2},
            "auth": {
                "roles": [role("load"), role("app"), role("noisy"), role("json")],
                "users": [
                    {"name": "load", "roles": ["load"]},
                    {"name": "noisy", "roles": ["noisy"]},
                    {"name": "json", "roles": ["json"]},
                    {"name": "app", "roles": ["app"], "authentication": "Certificate"},
                    {"name": format!("guest{}", self.guest), "roles": ["app"]},
                ],
            },
            "tenants": {"roles": [tenant("load"), tenant("app"), {"name": "noisy", "quota": "128Ki"}]},
        });
        match &self.replaced {
            Some(member) => local.write_with_annotation(&spec.to_string(), "replace", member),
            None => local.write(&spec.to_string()),
        }
    }
}
