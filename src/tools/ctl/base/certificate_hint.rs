//! Names the Secret that has the certificates of a cluster that the operator manages.
//!
//! The endpoint may be a forwarded port, so the cluster's name comes from the server's certificate. With every source of
//! certificates, that is valid for `*.NAME-members.NAMESPACE.svc`.

use kvorum_client::{Client, Protocol, Tls};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::base::globals::Globals;

/// Returns where to get the certificates for `endpoint`, if the operator manages its server on Kubernetes.
pub(crate) async fn for_endpoint(globals: &Globals, endpoint: &str) -> Option<String> {
    let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
    let plain =
        Client::connect_by(globals.names.clone(), [format!("http://{address}")], globals.timeouts).ok()?;
    let (stream, ..) = plain.dial_http2().await.ok()?;
    // Nothing is sent on this connection. With TLS 1.3, the handshake completes without a client certificate.
    let unverified = Tls { skip_verify: true, ..Tls::default() };
    let stream = unverified.connect("localhost", Protocol::Http1, stream).await.ok()?;
    let (_, certificate) =
        X509Certificate::from_der(stream.get_ref().1.peer_certificates()?.first()?).ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    names.value.general_names.iter().find_map(|name| match name {
        GeneralName::DNSName(name) => for_name(name),
        _ => None,
    })
}

/// The name is unverified and ends up in a command, so it must consist of DNS labels.
fn for_name(dns_name: &str) -> Option<String> {
    let (cluster, namespace) = dns_name.strip_prefix("*.")?.strip_suffix(".svc")?.split_once("-members.")?;
    let is_label = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    (is_label(cluster) && is_label(namespace)).then(|| {
        format!(
            "the Secret {cluster}-client-tls in namespace {namespace} has the files for --cacert, --cert and --key; \
             or run `kubectl kvorum -n {namespace} ctl {cluster} -- COMMAND`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::for_name;

    #[test]
    fn only_the_members_wildcard_names_a_secret() {
        let hint = for_name("*.three-members-members.prod.svc").unwrap();
        assert!(hint.starts_with("the Secret three-members-client-tls in namespace prod "), "{hint}");
        for name in
            ["db-client.prod.svc", "*.etcd.prod.svc", "*.db-members.a.b.svc", "*.$(x)-members.prod.svc"]
        {
            assert_eq!(for_name(name), None, "{name}");
        }
    }
}
