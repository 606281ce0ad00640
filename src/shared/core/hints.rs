//! Address hints: a file that gives a member the IP addresses of its peers before DNS has them.
//!
//! ```text
//! owner 6f1c0a52-7d0e-4b7a-9c55-0d2f3c1e8a11
//! 10.1.0.7 db-1.db-members.prod.svc db-1.db-members.prod.svc.cluster.local
//! ```
//!
//! The operator writes the file, and the server reads it for each dial. Three rules make a wrong file harmless:
//!
//! - The file counts only for its *owner*, which is a Pod's UID. A copied Pod keeps the file, but gets another UID.
//! - A hint replaces only the lookup. TLS still verifies the host name, and the response must identify the peer.
//! - DNS is tried as well, so a stale hint cannot hide a correct record.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::text::{self, Text};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// How often a pending dial reads the file again.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a hinted address may take before DNS is tried too. A correct hint usually causes no DNS query.
const HEAD_START: Duration = Duration::from_millis(100);

/// One line of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hint {
    pub address: IpAddr,
    /// In lower case, without a trailing dot.
    pub hosts: Vec<String>,
}

/// Returns the contents of the file for `owner`.
pub fn render(owner: &str, hints: impl IntoIterator<Item = Hint>) -> String {
    let lines = hints.into_iter().map(|hint| format!("{} {}\n", hint.address, hint.hosts.join(" ")));
    std::iter::once(format!("owner {owner}\n")).chain(lines).collect()
}

/// An empty file has no hints yet. Lines that are not understood are skipped, so that a later release can add some.
fn parse(text: &str, owner: &str) -> Result<Vec<Hint>, String> {
    let mut lines = text.lines();
    if lines.next().is_some_and(|first| !first.split_whitespace().eq(["owner", owner])) {
        return Err(format!("its first line is not \"owner {owner}\""));
    }
    let parse_line = |line: &str| {
        let mut words = line.split_whitespace();
        Some(Hint { address: words.next()?.parse().ok()?, hosts: words.map(normalize).collect() })
    };
    Ok(lines.filter_map(parse_line).collect())
}

fn normalize(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

/// A member's hints. The default has no file, and leaves everything to DNS. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct PeerHints(Option<Arc<HintsFile>>);

#[derive(Debug)]
struct HintsFile {
    path: PathBuf,
    owner: String,
}

/// How far the attempts at the hinted address have come.
enum Progress {
    FirstAttempt,
    NoHint,
    Failed(io::Error),
}

impl PeerHints {
    pub fn new(path: PathBuf, owner: String) -> Self {
        Self(Some(Arc::new(HintsFile { path, owner })))
    }

    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the current hints.
    ///
    /// # Errors
    /// Fails if the file is unreadable or has another owner.
    pub fn read(&self) -> io::Result<Vec<Hint>> {
        let Some(HintsFile { path, owner }) = self.0.as_deref() else { return Ok(Vec::new()) };
        let text = text::read(path, FILE_BYTES_MAX).and_then(Text::strict).map_err(|error| error.to_string());
        text.and_then(|text| parse(&text, owner))
            .map_err(|problem| io::Error::other(format!("{} is ignored: {problem}", path.display())))
    }

    fn address_of(&self, host: &str) -> io::Result<Option<IpAddr>> {
        let host = normalize(host);
        Ok(self.read()?.iter().find(|hint| hint.hosts.contains(&host)).map(|hint| hint.address))
    }

    /// Returns whether the hint for `host` is `address`.
    pub fn leads_to(&self, host: &str, address: IpAddr) -> bool {
        self.address_of(host).is_ok_and(|hinted| hinted == Some(address))
    }

    /// Contacts `host` both at its hinted address and through DNS, and returns the first response that `is_peer`
    /// accepts. If there is none, it returns the result of `by_dns`. Both attempts need their own timeouts.
    ///
    /// A hint that arrives or changes meanwhile is used at once, so neither a slow name server nor the address of a
    /// deleted Pod delays it.
    pub async fn reach<T, F: Future<Output = io::Result<T>>>(
        &self,
        host: &str,
        by_dns: impl Future<Output = io::Result<T>>,
        at_address: impl Fn(IpAddr) -> F,
        is_peer: impl Fn(&T) -> bool,
    ) -> io::Result<T> {
        if !self.is_enabled() {
            return by_dns.await;
        }
        let (report, mut progress) = watch::channel(Progress::FirstAttempt);
        let hinted = async {
            loop {
                report.send_replace(match self.try_hint(host, &at_address, &is_peer).await {
                    Ok(Some(response)) => return response,
                    Ok(None) => Progress::NoHint,
                    Err(error) => Progress::Failed(error),
                });
                sleep(POLL_INTERVAL).await;
            }
        };
        let resolved = async {
            let has_failed = timeout(HEAD_START, progress.changed()).await.is_ok();
            let result = by_dns.await;
            if !has_failed && !result.as_ref().is_ok_and(&is_peer) {
                // This cannot fail, because `report` outlives it.
                let _ = progress.changed().await;
            }
            result.map_err(|error| add_cause(error, &progress.borrow()))
        };
        tokio::select! {
            biased;
            response = hinted => Ok(response),
            result = resolved => result,
        }
    }

    /// Returns `None` if `host` has no hint. Starts over if the hint changes.
    async fn try_hint<T, F: Future<Output = io::Result<T>>>(
        &self,
        host: &str,
        at_address: &impl Fn(IpAddr) -> F,
        is_peer: &impl Fn(&T) -> bool,
    ) -> io::Result<Option<T>> {
        while let Some(address) = self.address_of(host)? {
            let changed = async {
                while self.leads_to(host, address) {
                    sleep(POLL_INTERVAL).await;
                }
            };
            let response = tokio::select! {
                biased;
                response = at_address(address) => response?,
                () = changed => continue,
            };
            return match is_peer(&response) {
                true => Ok(Some(response)),
                false => Err(io::Error::other(format!("{address} did not identify itself as this peer"))),
            };
        }
        Ok(None)
    }
}

/// Adds the hint's failure to that of DNS. The kind of a refusal, such as one by TLS, says more than a missing record.
fn add_cause(by_dns: io::Error, progress: &Progress) -> io::Error {
    match progress {
        Progress::Failed(hinted) if hinted.to_string() != by_dns.to_string() => {
            let kind = if by_dns.kind() == io::ErrorKind::NotFound { hinted.kind() } else { by_dns.kind() };
            io::Error::new(kind, format!("{by_dns} (address hint: {hinted})"))
        }
        _ => by_dns,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(address: &str, host: &str) -> Hint {
        Hint { address: address.parse().unwrap(), hosts: vec![host.to_owned()] }
    }

    #[test]
    fn hints_count_only_for_their_owner() {
        let hints = vec![hint("10.0.0.1", "a.db"), hint("fd00::2", "b.db")];
        let text = render("uid-1", hints.clone());
        assert_eq!(text, "owner uid-1\n10.0.0.1 a.db\nfd00::2 b.db\n");
        assert_eq!(parse(&text, "uid-1"), Ok(hints));
        for other in ["uid-2", "uid", "uid-10", ""] {
            assert!(parse(&text, other).is_err(), "{other}");
        }
        assert!(parse("10.0.0.1 a.db\n", "uid-1").is_err());
    }

    #[test]
    fn unknown_lines_are_skipped() {
        assert_eq!(parse("", "u"), Ok(Vec::new()));
        let text = "owner u\n\nzone a\n10.0.0 b.db\n10.0.0.1 A.db.";
        assert_eq!(parse(text, "u"), Ok(vec![hint("10.0.0.1", "a.db")]));
    }
}
