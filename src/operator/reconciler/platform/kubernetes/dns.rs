//! Detects the cluster domain from the DNS search path of the operator's Pod.

use std::sync::LazyLock;

/// The DNS domain of the Kubernetes cluster that the operator runs in.
pub(crate) static CLUSTER_DOMAIN: LazyLock<String> =
    LazyLock::new(|| cluster_domain(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default()));

fn cluster_domain(text: &str) -> String {
    let (file, _skipped) = resolv_conf::Config::parse_with_errors(text.as_bytes());
    let found = file.get_last_search_or_domain().find_map(|domain| domain.split_once(".svc."));
    found.map_or("cluster.local", |(_, domain)| domain.trim_end_matches('.')).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_comes_from_the_search_path() {
        assert_eq!(
            cluster_domain("options ndots:5\nsearch ops.svc.k8s.example svc.k8s.example\n"),
            "k8s.example"
        );
        assert_eq!(cluster_domain("search example.com\n"), "cluster.local");
    }
}
