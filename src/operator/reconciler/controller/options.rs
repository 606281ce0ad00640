//! Flags and environment variables of `kvorum-operator run`.

use std::net::SocketAddr;

use clap::Args;

use crate::objects::Image;

/// Settings of the operator in a Pod.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Comma-separated namespaces to watch; all if empty
    #[arg(long, env = "KVORUM_WATCH_NAMESPACES", value_delimiter = ',', default_value = "")]
    watch_namespaces: Vec<String>,

    /// Manage only clusters whose annotation kvorum.dev/operator-name has this value; if empty, those without it
    #[arg(long, env = "KVORUM_OPERATOR_NAME", default_value = "")]
    pub(super) operator_name: String,

    /// Default image for new clusters that do not set spec.image
    #[arg(long, env = "KVORUM_SERVER_IMAGE", default_value = concat!("kvorum:", env!("CARGO_PKG_VERSION")))]
    server_image: String,

    /// Image pull policy of all member Pods
    #[arg(long, env = "KVORUM_IMAGE_PULL_POLICY", default_value = "IfNotPresent",
          value_parser = ["Always", "IfNotPresent", "Never"])]
    image_pull_policy: String,

    /// Listen address for /metrics, /livez and /readyz
    #[arg(long, env = "KVORUM_LISTEN_ADDRESS", default_value = "0.0.0.0:8080")]
    pub listen_address: SocketAddr,

    /// Enable leader election, so that only one replica is active
    #[arg(long, env = "KVORUM_LEADER_ELECT", default_value_t = true, action = clap::ArgAction::Set)]
    pub leader_elect: bool,

    /// Name of the leader election Lease
    #[arg(long, env = "KVORUM_LEASE_NAME", default_value = "kvorum-operator")]
    pub lease_name: String,

    /// The operator's own namespace: it holds the Lease, and NetworkPolicies admit the operator from it
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub lease_namespace: String,

    /// Leader election identity, normally the Pod name; kvorum-operator-PID if unset
    #[arg(long, env = "POD_NAME", default_value_t = format!("kvorum-operator-{}", std::process::id()))]
    #[arg(hide_default_value = true)]
    pub identity: String,

    /// Maximum number of concurrent reconciles, not counting those that wait for an unresponsive member
    #[arg(long, env = "KVORUM_CONCURRENCY", default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub concurrency: u16,

    /// Log level
    #[arg(long, env = "KVORUM_LOG_LEVEL", default_value = "info", value_parser = ["debug", "info", "warn", "error"])]
    pub log_level: String,

    /// Log format
    #[arg(long, env = "KVORUM_LOG_FORMAT", default_value = "json", value_parser = ["json", "console"])]
    pub log_format: String,
}

impl Options {
    /// The namespaces to watch; none means all.
    pub fn namespaces(&self) -> Vec<&str> {
        self.watch_namespaces.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).collect()
    }

    pub fn image(&self) -> Image {
        Image { name: self.server_image.clone(), pull_policy: self.image_pull_policy.clone() }
    }
}
