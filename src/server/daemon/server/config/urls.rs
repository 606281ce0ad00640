//! Validates the URLs that the member listens on and advertises.

use std::net::UdpSocket;

use kvorum_core::host_url::HostUrl;
use kvorum_flags::Settings;

use super::Listen;
use super::notes::Advice;
use crate::server::socket::is_same_address;

pub(super) fn listen(settings: &Settings) -> Result<Listen, String> {
    let bind = |name: &str| -> Result<Vec<HostUrl>, String> {
        let urls = settings.urls(name);
        for url in &urls {
            if url.scheme().is_unix() && url.host().is_empty() {
                return Err(format!("--{name} {url} has no socket path; use {url}/path/to/socket"));
            }
            if !url.scheme().is_unix() && url.ip().is_none() && url.host() != "localhost" {
                return Err(format!("expected IP in URL for binding ({url})"));
            }
        }
        Ok(urls)
    };
    let listen = Listen {
        peer: bind("listen-peer-urls")?,
        client: bind("listen-client-urls")?,
        client_http: bind("listen-client-http-urls")?,
        metrics: bind("listen-metrics-urls")?,
    };
    match listen.client_http.iter().find(|url| listen.client.iter().any(|other| is_same_address(url, other)))
    {
        Some(url) => Err(format!(
            "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {url}"
        )),
        None => Ok(listen),
    }
}

/// URLs for peers and for clients, and what to say about them.
type Advertised = (Vec<HostUrl>, Vec<HostUrl>, Vec<Advice>);

/// The advertised URLs; where they are the defaults and the server listens everywhere, the machine's own
/// address takes the place of localhost, as in etcd.
pub(super) fn advertise(settings: &Settings, listen: &Listen) -> Result<Advertised, String> {
    let mut peer = settings.urls("initial-advertise-peer-urls");
    let mut client = settings.urls("advertise-client-urls");
    check_hosts(&peer).map_err(|(urls, cause)| {
        format!(r#"--initial-advertise-peer-urls {urls:?} must be "host:port" ({cause})"#)
    })?;
    check_hosts(&client).map_err(|(urls, cause)| {
        format!(
            r#"--advertise-client-urls {urls:?} must be in the format "host:port", "unix:/path/to/socket" or "unixs:/path/to/socket" ({cause})"#
        )
    })?;
    let listens_explicitly = settings.is_set("listen-client-urls") && !settings.from_file();
    if listens_explicitly && !settings.is_set("advertise-client-urls") {
        return Err(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly".to_owned()
        );
    }
    let mut advice = Vec::new();
    for (urls, bound, default) in [
        (&mut peer, &listen.peer, "http://localhost:2380"),
        (&mut client, &listen.client, "http://localhost:2379"),
    ] {
        let everywhere = bound.first().filter(|url| url.host() == "0.0.0.0");
        let [only] = urls.as_mut_slice() else { continue };
        if let Some(bound) = everywhere.filter(|_| only.as_str() == default) {
            match default_host() {
                Ok(host) => {
                    *only = bound.with_host(&host);
                    advice.push(Advice::DefaultHost(host));
                }
                Err(error) => advice.push(Advice::NoDefaultHost(error.to_string())),
            }
        }
    }
    Ok((peer, client, advice))
}

fn check_hosts(urls: &[HostUrl]) -> Result<(), (String, String)> {
    match urls.iter().find(|url| url.host().is_empty()) {
        Some(url) => {
            let all: Vec<&str> = urls.iter().map(HostUrl::as_str).collect();
            Err((all.join(","), format!("unexpected empty host ({url})")))
        }
        None => Ok(()),
    }
}

/// The address from which this machine would speak to the world; nothing is sent.
fn default_host() -> std::io::Result<String> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.connect("192.0.2.1:9")?;
    Ok(socket.local_addr()?.ip().to_string())
}
