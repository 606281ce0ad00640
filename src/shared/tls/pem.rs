//! Reads PEM blocks under any label. As in etcd, the contents of a key or a CA decide what it is.

use kvorum_core::text;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;

const BEGIN: &str = "-----BEGIN ";

/// The tag of an object identifier. Every certificate and revocation list in DER form has this byte, and no text does.
const DER_TAG: char = '\u{6}';

/// Returns the text of a PEM file, in which each block starts a line. An error continues a sentence whose subject is the file.
///
/// # Errors
/// If a part is DER or in another encoding than the start of the file, as after `>>` in Windows PowerShell. The parser
/// would take that part for a comment, and silently ignore a CA or a revocation list.
pub fn decode_pem(bytes: &[u8]) -> Result<String, &'static str> {
    let text = text::decode(bytes).lossy();
    // Without its zeros, ASCII is the same in UTF-8 and in UTF-16.
    let ascii = String::from_iter(bytes.iter().filter(|byte| **byte != 0).map(|byte| char::from(*byte)));
    if ascii.matches(BEGIN).count() > text.matches(BEGIN).count() {
        return Err(
            "has UTF-16 without a byte order mark, or mixes UTF-16 with UTF-8; save each of its parts as UTF-8",
        );
    }
    if text.contains(BEGIN) && text.contains(DER_TAG) {
        return Err(
            "mixes PEM with DER; convert the DER part with `openssl x509 -inform DER` or `openssl crl -inform DER`",
        );
    }
    Ok(align_boundaries(&text))
}

/// Moves each BEGIN and END to the start of a line, where the parser looks for it. A block is indented if it was copied
/// from YAML, and `cat` joins two boundaries if a file lacks its last line break.
fn align_boundaries(text: &str) -> String {
    let separated = text.replace(text::BYTE_ORDER_MARK, "").replace("----------BEGIN ", "-----\n-----BEGIN ");
    let lines = separated.split_inclusive('\n');
    lines.map(|line| if line.trim_start().starts_with("-----") { line.trim_start() } else { line }).collect()
}

/// Returns the label and the contents of each well-formed block.
pub(crate) fn blocks(text: &str) -> impl Iterator<Item = (&str, Vec<u8>)> {
    text.split(BEGIN).skip(1).filter_map(|block| {
        let (label, rest) = block.split_once("-----")?;
        let (body, _) = rest.split_once("-----END ")?;
        // rustls decodes keys in constant time, but only under a label that it knows and without headers.
        let base64: String = body.lines().filter(|line| !line.contains(':')).collect();
        let relabeled = format!("-----BEGIN PRIVATE KEY-----\n{base64}\n-----END PRIVATE KEY-----\n");
        let der = PrivatePkcs8KeyDer::from_pem_slice(relabeled.as_bytes()).ok()?;
        Some((label, der.secret_pkcs8_der().to_vec()))
    })
}
