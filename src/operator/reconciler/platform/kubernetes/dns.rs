//! Detects the cluster domain from the DNS search path of the operator's Pod.

use std::sync::LazyLock;

/// The DNS domain of the Kubernetes cluster that the operator runs in.
pub(crate) static CLUSTER_DOMAIN: LazyLock<String> = LazyLock::new(|| {
    cluster_domain(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default()).to_owned()
});

fn cluster_domain(resolv_conf: &str) -> &str {
    let search =
        resolv_conf.lines().filter_map(|line| line.strip_prefix("search")).flat_map(str::split_whitespace);
    let mut domains = search.filter_map(|domain| domain.split_once(".svc."));
    domains.next().map_or("cluster.local", |(_, domain)| domain.trim_end_matches('.'))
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
