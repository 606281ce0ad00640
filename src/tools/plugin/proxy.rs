//! Chooses the proxy for the API server from the environment, by kubectl's rules.

use std::net::IpAddr;
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result};
use http::Uri;
use ipnet::IpNet;

/// `variable` reads the environment.
pub(crate) fn from_environment(
    server: &Uri,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>> {
    let read = |name: &str| {
        [name, &name.to_lowercase()].into_iter().filter_map(&variable).find(|value| !value.is_empty())
    };
    let (name, default_port) =
        if server.scheme_str() == Some("http") { ("HTTP_PROXY", 80) } else { ("HTTPS_PROXY", 443) };
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']).to_lowercase();
    let port = server.port_u16().unwrap_or(default_port);
    let is_direct = host == "localhost"
        || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
        || read("NO_PROXY")
            .unwrap_or_default()
            .to_lowercase()
            .split(',')
            .any(|entry| exempts(entry.trim(), &host, port));
    let Some(proxy) = read(name).filter(|_| !is_direct) else { return Ok(None) };
    let url = if proxy.contains("://") { proxy } else { format!("http://{proxy}") };
    // The message omits the value, which may hold a password.
    url.parse().map(Some).with_context(|| format!("{name} is not a URL; use http://HOST:PORT"))
}

/// Escapes each `@` in the user and password, as in `me@corp:secret@proxy`. kubectl ends them at the last one, and kube at the first.
pub(crate) fn escape_credentials(proxy: Uri) -> Result<Uri> {
    let Some((credentials, address)) = split_credentials(&proxy) else { return Ok(proxy) };
    let scheme = proxy.scheme_str().unwrap_or("http");
    Ok(format!("{scheme}://{}@{address}", credentials.replace('@', "%40")).parse::<Uri>()?)
}

/// Returns a warning if kube would drop the credentials. That is no error, because the proxy may not need them.
pub(crate) fn check_credentials(proxy: &Uri) -> Option<String> {
    let (_, address) = split_credentials(proxy)?;
    proxy.scheme_str()?.starts_with("socks").then(|| {
        format!(
            "warning: the plugin cannot send a user and password to the SOCKS proxy {address}. If the proxy requires them, \
             set HTTPS_PROXY or the kubeconfig's proxy-url to an HTTP proxy"
        )
    })
}

fn split_credentials(proxy: &Uri) -> Option<(&str, &str)> {
    proxy.authority()?.as_str().rsplit_once('@')
}

/// `example.com` covers that host and its subdomains. `.example.com` and `*.example.com` cover only the subdomains.
fn exempts(entry: &str, host: &str, port: u16) -> bool {
    let name = match entry.rsplit_once(':').filter(|(name, _)| name.ends_with(']') || !name.contains(':')) {
        Some((name, only)) if only.parse() == Ok(port) => name.trim_matches(['[', ']']),
        Some(_) => return false,
        None => entry,
    };
    match host.parse::<IpAddr>() {
        _ if entry == "*" => true,
        Ok(address) => {
            name.parse() == Ok(address) || name.parse().is_ok_and(|range: IpNet| range.contains(&address))
        }
        Err(_) => {
            let domain = name.strip_prefix("*.").or(name.strip_prefix('.')).unwrap_or(name);
            name == host || (!domain.is_empty() && host.ends_with(&format!(".{domain}")))
        }
    }
}

/// Restarts this program without the entries of `NO_PROXY` that kubectl ignores, such as a trailing comma. kube rejects
/// them, and reads the variable itself. Returns only if that is impossible.
pub(crate) fn restart_with_valid_exemptions() -> anyhow::Error {
    let list = ["NO_PROXY", "no_proxy"]
        .into_iter()
        .flat_map(std::env::var)
        .find(|list| !list.is_empty())
        .unwrap_or_default();
    let is_valid = |entry: &&str| {
        entry.parse::<IpNet>().is_ok()
            || entry.parse::<IpAddr>().is_ok()
            || entry.parse().is_ok_and(|url: Uri| url.host().is_some())
    };
    let entries = list.split(',').map(str::trim);
    let valid = if entries.clone().any(|entry| entry == "*") {
        "*".to_owned()
    } else {
        Vec::from_iter(entries.filter(is_valid)).join(",")
    };
    let mut arguments = std::env::args_os();
    match (std::env::current_exe(), arguments.next()) {
        (Ok(program), Some(name)) if valid != list => Command::new(program)
            .arg0(name)
            .args(arguments)
            .envs([("NO_PROXY", &valid), ("no_proxy", &valid)])
            .exec()
            .into(),
        _ => anyhow::anyhow!("NO_PROXY is {list:?}; use hosts, addresses and ranges, separated by commas"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_end_at_the_last_at_sign() {
        let escape = |url: &'static str| escape_credentials(Uri::from_static(url)).unwrap().to_string();
        assert_eq!(escape("http://me@corp:p@s%3A@proxy:1"), "http://me%40corp:p%40s%3A@proxy:1/");
        assert_eq!(escape("http://proxy:1"), "http://proxy:1/");
    }

    #[test]
    fn socks_credentials_get_a_warning_without_the_password() {
        let check = |url: &'static str| check_credentials(&Uri::from_static(url));
        let warning = check("socks5://me:secret@proxy:1").unwrap();
        assert!(warning.contains("proxy:1") && !warning.contains("secret"), "{warning}");
        assert_eq!(["socks5://proxy:1", "http://me:secret@proxy:1"].map(check), [None, None]);
    }

    #[test]
    fn no_proxy_matches_domains_ranges_and_ports() {
        for (server, exempting, others) in [
            (
                "api.corp.test",
                "*,CORP.test,.corp.test,*.corp.test,api.corp.test:443",
                ",orp.test,.api.corp.test,corp.test:1",
            ),
            ("[fd00::1]:6443", "fd00:0::1,fd00::/8,[fd00::1]:6443", "fd00::2,[fd00::1]:1,10.0.0.0/8"),
        ] {
            let is_direct = |entry: &str| {
                let variable = |name: &str| {
                    Some(if name == "NO_PROXY" { entry } else { "proxy:1" }.to_owned())
                        .filter(|_| name != "no_proxy")
                };
                from_environment(&format!("https://{server}").parse().unwrap(), variable).unwrap().is_none()
            };
            assert!(exempting.split(',').all(is_direct) && !others.split(',').any(is_direct), "{server}");
        }
        assert_eq!(
            from_environment(&Uri::from_static("https://127.0.0.2"), |_| Some("proxy:1".into())).unwrap(),
            None
        );
    }
}
