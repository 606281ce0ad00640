//! Reads PEM blocks under any label. As in etcd, the contents of a key or a CA decide what it is.

use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;

/// Returns the label and the contents of each well-formed block.
pub(crate) fn blocks(text: &str) -> impl Iterator<Item = (&str, Vec<u8>)> {
    text.split("-----BEGIN ").skip(1).filter_map(|block| {
        let (label, rest) = block.split_once("-----")?;
        let (body, _) = rest.split_once("-----END ")?;
        // rustls decodes keys in constant time, but only under a label that it knows and without headers.
        let base64: String = body.lines().filter(|line| !line.contains(':')).collect();
        let relabeled = format!("-----BEGIN PRIVATE KEY-----\n{base64}\n-----END PRIVATE KEY-----\n");
        let der = PrivatePkcs8KeyDer::from_pem_slice(relabeled.as_bytes()).ok()?;
        Some((label, der.secret_pkcs8_der().to_vec()))
    })
}
