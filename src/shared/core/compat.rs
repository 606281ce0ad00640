//! Released names that Kvorum no longer uses.

use crate::flags::{help_for, usage_for};
pub use crate::recovery::{
    DivergingTail as Diverging, Evidence as Known, LossRisk as Doubt, PlanError as Refusal,
    RecordedMembership as Recorded,
};

/// The reason that Kvorum 0.1 gives for refusing a TLS setting.
#[deprecated(since = "0.2.0", note = "TLS is supported")]
pub const TLS_LATER: &str = "TLS is not supported yet; use http:// URLs without TLS flags";

/// Returns the reason why URLs with this scheme are not supported, or None if they are.
#[deprecated(since = "0.2.0", note = "every scheme that `HostUrl` accepts is supported")]
pub fn why_not_served(scheme: &str) -> Option<&'static str> {
    match scheme {
        "http" | "https" | "unix" | "unixs" => None,
        _ => Some("URL scheme must be http, https, unix, or unixs"),
    }
}

#[deprecated(since = "0.6.0", note = "use `usage_for`")]
pub fn usage() -> String {
    usage_for("etcd")
}

#[deprecated(since = "0.6.0", note = "use `help_for`")]
pub fn help() -> String {
    help_for("etcd")
}
