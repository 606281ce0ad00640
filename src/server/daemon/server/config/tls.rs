//! Validates the TLS flags. It reads no files.

use std::net::IpAddr;
use std::path::PathBuf;

use kvorum_core::host_url::HostUrl;
use kvorum_flags::Settings;
use kvorum_tls::{AllowedNames, KeyPairFiles, Protocols};

use super::notes::Advice;
use super::{Listen, is_gate_enabled};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsConfig {
    /// Also applies to the metrics listeners.
    pub(crate) client: TransportSecurity,
    pub(crate) peer: TransportSecurity,
    pub(crate) protocols: Protocols,
    /// The certificate for dialing peers, if it differs from the peer port's.
    pub(crate) peer_client_identity: Option<KeyPairFiles>,
    /// The name that peers' certificates must have instead of their host.
    pub(crate) peer_server_name: Option<String>,
    pub(crate) peer_source_ip: Option<IpAddr>,
    pub(crate) verify_peer_san: bool,
}

/// The settings that the client and peer ports each have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TransportSecurity {
    pub(crate) certificate: Option<Certificate>,
    pub(crate) client_cert_auth: bool,
    pub(crate) ca: Option<PathBuf>,
    pub(crate) crl: Option<PathBuf>,
    pub(crate) allowed: AllowedNames,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Certificate {
    Files(KeyPairFiles),
    SelfSigned { years: u64 },
}

/// The naming of a port's flags: `--{prefix}cert-file`, but `--{name}-crl-file`.
#[derive(Clone, Copy)]
struct Port {
    name: &'static str,
    prefix: &'static str,
}

const CLIENT: Port = Port { name: "client", prefix: "" };
const PEER: Port = Port { name: "peer", prefix: "peer-" };

impl TlsConfig {
    pub(super) fn parse(
        settings: &Settings,
        listen: &Listen,
        advertise_peer: &[HostUrl],
        advice: &mut Vec<Advice>,
    ) -> Result<TlsConfig, String> {
        let (min, max) = (settings.text("tls-min-version"), settings.text("tls-max-version"));
        let protocols = Protocols::parse(&min, &max, &settings.list("cipher-suites"))
            .map_err(|error| error.to_string())?;
        if !protocols.skipped_suites().is_empty() {
            advice.push(Advice::SkippedCipherSuites(protocols.skipped_suites().join(",")));
        }
        let client =
            TransportSecurity::parse(settings, CLIENT, settings.client_allowed_cn().to_vec(), advice)?;
        let peer = TransportSecurity::parse(settings, PEER, settings.list("peer-cert-allowed-cn"), advice)?;
        let mut warn = |text| advice.push(Advice::Warning(text));
        client.check(CLIENT, &[listen.client.as_slice(), &listen.client_http].concat(), &mut warn)?;
        peer.check(PEER, &listen.peer, &mut warn)?;
        if client.certificate.is_none()
            && let Some(url) = listen.metrics.iter().find(|url| url.scheme().is_tls())
        {
            return Err(format!(
                "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url {url}"
            ));
        }
        // SRV records are not authenticated, and a public CA would certify whichever host they name.
        let srv_domain = Some(settings.text("discovery-srv")).filter(|domain| !domain.is_empty());
        Ok(TlsConfig {
            peer_client_identity: key_pair(settings, "peer-client-")?,
            peer_server_name: srv_domain.filter(|_| peer.ca.is_none()),
            peer_source_ip: source_ip(settings, advertise_peer, &mut warn),
            verify_peer_san: !settings.bool("peer-skip-client-san-verification"),
            client,
            peer,
            protocols,
        })
    }
}

impl TransportSecurity {
    /// As in etcd, a CA file alone makes client certificates mandatory.
    pub(crate) fn verifies_clients(&self) -> bool {
        self.client_cert_auth || self.ca.is_some()
    }

    fn parse(
        settings: &Settings,
        port: Port,
        common_names: Vec<String>,
        advice: &mut Vec<Advice>,
    ) -> Result<Self, String> {
        let Port { name, prefix } = port;
        let hosts = settings.list(&format!("{name}-cert-allowed-hostname"));
        let security = TransportSecurity {
            certificate: key_pair(settings, prefix)?.map(Certificate::Files),
            client_cert_auth: settings.bool(&format!("{prefix}client-cert-auth")),
            ca: path(settings, &format!("{prefix}trusted-ca-file")),
            crl: path(settings, &format!("{name}-crl-file")),
            allowed: allowed_names(common_names, hosts)?,
        };
        advice
            .extend(security.find_misplaced_verification(settings, port).map(Advice::DiscardedVerification));
        if !settings.bool(&format!("{prefix}auto-tls")) {
            return Ok(security);
        }
        if security.certificate.is_some() {
            advice.push(Advice::Warning(format!("ignoring {name} auto TLS since certs given")));
            return Ok(security);
        }
        let years = match settings.uint("self-signed-cert-validity") {
            0 if settings.from_file() => 1,
            0 => return Err("--self-signed-cert-validity must be at least 1 year (set to 0)".to_owned()),
            years => years,
        };
        // etcd discards the other settings too.
        if security.verifies_clients() || security.restricts_clients() {
            advice.push(Advice::DiscardedVerification(format!(
                "--{prefix}auto-tls disables the verification of {name} certificates; to verify them, set \
                 --{prefix}cert-file and --{prefix}key-file"
            )));
        }
        let certificate = Some(Certificate::SelfSigned { years });
        Ok(Self { certificate, client_cert_auth: false, ca: None, crl: None, allowed: AllowedNames::Any })
    }

    /// Describes a verification that a file asks for only at its top level.
    fn find_misplaced_verification(
        &self,
        settings: &Settings,
        Port { name, prefix }: Port,
    ) -> Option<String> {
        let restricts_names = self.allowed != AllowedNames::Any;
        let keys = [
            (format!("{prefix}client-cert-auth"), "client-cert-auth", self.verifies_clients()),
            (format!("{prefix}trusted-ca-file"), "trusted-ca-file", self.ca.is_some()),
            (format!("{name}-cert-allowed-cn"), "allowed-cn", restricts_names),
            (format!("{name}-cert-allowed-hostname"), "allowed-hostname", restricts_names),
        ];
        let (flag, key, _) =
            keys.into_iter().find(|(flag, _, is_in_effect)| !is_in_effect && settings.is_misplaced(flag))?;
        Some(format!(
            "{flag} has no effect at the top level of the configuration file; move it into \
             {name}-transport-security as {key}"
        ))
    }

    fn restricts_clients(&self) -> bool {
        self.crl.is_some() || self.allowed != AllowedNames::Any
    }

    /// Requires a certificate for TLS URLs, and warns about settings that protect less than they appear to.
    fn check(
        &self,
        Port { name, prefix }: Port,
        urls: &[HostUrl],
        warn: &mut impl FnMut(String),
    ) -> Result<(), String> {
        for url in urls {
            if url.scheme().is_tls() && self.certificate.is_none() {
                return Err(format!(
                    "TLS key/cert (--{prefix}cert-file, --{prefix}key-file) must be provided for {name} url \
                     {url} with HTTPS scheme"
                ));
            }
            if !url.scheme().is_tls() && (self.certificate.is_some() || self.verifies_clients()) {
                warn(format!(
                    "{name} URL {url} is plain text; ignoring key and cert files and client cert auth"
                ));
            }
        }
        if self.client_cert_auth && self.ca.is_none() {
            warn(format!(
                "--{prefix}client-cert-auth accepts certificates from all of the system's CAs; set \
                 --{prefix}trusted-ca-file"
            ));
        }
        if self.restricts_clients() && !self.verifies_clients() {
            warn(format!(
                "the {name} port requests no certificates, so it enforces neither a CRL nor allowed names; set \
                 --{prefix}trusted-ca-file"
            ));
        }
        Ok(())
    }
}

fn path(settings: &Settings, flag: &str) -> Option<PathBuf> {
    Some(settings.text(flag)).filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn key_pair(settings: &Settings, prefix: &str) -> Result<Option<KeyPairFiles>, String> {
    let (certificate_flag, key_flag) = (format!("{prefix}cert-file"), format!("{prefix}key-file"));
    match (path(settings, &certificate_flag), path(settings, &key_flag)) {
        (Some(certificate), Some(key)) => Ok(Some(KeyPairFiles { certificate, key })),
        (Some(file), None) => Err(format!("--{certificate_flag}={} requires --{key_flag}", file.display())),
        (None, Some(file)) => Err(format!("--{key_flag}={} requires --{certificate_flag}", file.display())),
        (None, None) => Ok(None),
    }
}

fn allowed_names(common_names: Vec<String>, hosts: Vec<String>) -> Result<AllowedNames, String> {
    match (common_names.is_empty(), hosts.is_empty()) {
        (true, true) => Ok(AllowedNames::Any),
        (false, true) => Ok(AllowedNames::CommonNames(common_names)),
        (true, false) => Ok(AllowedNames::Hosts(hosts)),
        (false, false) => Err(format!(
            "AllowedCNs and AllowedHostnames are mutually exclusive (cns={common_names:?}, hostnames={hosts:?})"
        )),
    }
}

fn source_ip(
    settings: &Settings,
    advertise_peer: &[HostUrl],
    warn: &mut impl FnMut(String),
) -> Option<IpAddr> {
    if !is_gate_enabled(settings, "SetMemberLocalAddr") {
        return None;
    }
    let ip =
        advertise_peer.iter().filter_map(HostUrl::ip).find(|ip| !ip.is_loopback() && !ip.is_unspecified());
    if ip.is_none() {
        warn("unable to set a member local address due to lack of suitable local addresses".to_owned());
    }
    ip
}
