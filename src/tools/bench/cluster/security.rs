//! Certificates and users for the benchmark's secure clusters.

use std::path::Path;
use std::{fs, io};

use kvorum_client::{Client, Error, Identity, Tls, User};
use kvorum_proto::{authpb, etcdserverpb as pb};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

/// The name in the certificate, which the servers take for the user of a client without a token.
pub(crate) const COMMON_NAME: &str = "member";

/// The files that [`write_certificates`] creates, by server flag.
const FILES: [(&str, &str); 3] =
    [("trusted-ca-file", "ca.pem"), ("cert-file", "cert.pem"), ("key-file", "key.pem")];

/// Creates a CA and one ECDSA certificate for all members and clients. Returns the client's settings.
pub(crate) fn write_certificates(directory: &Path) -> io::Result<Tls> {
    let paths = FILES.map(|(_, name)| directory.join(name));
    for (path, pem) in paths.iter().zip(generate().map_err(io::Error::other)?) {
        fs::write(path, pem)?;
    }
    let [ca, certificate, key] = paths;
    Ok(Tls { ca: Some(ca), identity: Some(Identity { certificate, key }), ..Tls::default() })
}

fn generate() -> Result<[String; 3], rcgen::Error> {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
    let mut leaf = CertificateParams::new(["127.0.0.1".to_owned()])?;
    leaf.distinguished_name.push(DnType::CommonName, COMMON_NAME);
    let key = KeyPair::generate()?;
    Ok([authority.pem(), leaf.signed_by(&key, &authority)?.pem(), key.serialize_pem()])
}

/// Returns the flags for mutual TLS on the client and peer ports.
pub(super) fn server_flags(directory: &Path) -> Vec<String> {
    let mut flags = Vec::new();
    for prefix in ["", "peer-"] {
        flags.push(format!("--{prefix}client-cert-auth"));
        flags
            .extend(FILES.map(|(flag, name)| format!("--{prefix}{flag}={}", directory.join(name).display())));
    }
    flags
}

/// Enables authentication. Returns a user other than root, so that the servers check its key range.
pub(crate) async fn enable_auth(client: &Client) -> Result<User, Error> {
    let user = User { name: "bench".to_owned(), password: format!("{:x}", rand::random::<u128>()) };
    for name in ["root", &user.name] {
        let password = user.password.clone();
        client.call(&pb::AuthUserAddRequest { name: name.into(), password, ..Default::default() }).await?;
        client.call(&pb::AuthRoleAddRequest { name: name.into() }).await?;
        client.call(&pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() }).await?;
    }
    let perm_type = authpb::permission::Type::Readwrite.into();
    let perm = Some(authpb::Permission { perm_type, key: "\0".into(), range_end: "z".into() });
    client.call(&pb::AuthRoleGrantPermissionRequest { name: user.name.clone(), perm }).await?;
    client.call(&pb::AuthEnableRequest {}).await?;
    Ok(user)
}

/// Returns the credentials of root, who has the password of the `user` from [`enable_auth`].
pub(crate) fn as_root(user: &User) -> User {
    User { name: "root".to_owned(), password: user.password.clone() }
}
