//! Turns TLS on or off in a running cluster.
//!
//! ```text
//! Off  <-- rolling update -->  Permissive  <-- rolling update -->  Strict
//!                          peer URLs change here
//! ```
//!
//! A permissive member serves both schemes on each port, so all members can reach each other after every step.
//! The mode is recorded on the PVCs. It therefore survives operator restarts, hibernation and adoption.

use kvorum_api::TlsSpec;
use kvorum_core::feature::FeatureLevel;
use serde::{Deserialize, Serialize};

use super::member_secret_name;
use crate::feature::cluster_level;
use crate::names::MemberName;
use crate::observed::{Listed, Observed};
use crate::plan::{Roster, Seat};

/// The level that a running cluster needs. It rules out Kvorum 0.1, which has no TLS.
pub(crate) const FEATURE_LEVEL: FeatureLevel = FeatureLevel(1);

/// The schemes that a member serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TlsMode {
    #[default]
    Off,
    /// Both `http` and `https`.
    Permissive,
    Strict,
}

impl TlsMode {
    pub fn is_off(&self) -> bool {
        *self == TlsMode::Off
    }

    /// Returns `url` with a scheme that every member can use while the cluster is in this mode.
    pub(crate) fn url(self, url: &str) -> String {
        with_scheme(url, self == TlsMode::Strict)
    }
}

/// The TLS settings that only a restart can change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TlsSettings {
    pub mode: TlsMode,
    pub require_client_certificate: bool,
    pub allow_plaintext_clients: bool,
}

impl TlsSettings {
    /// Returns the settings that members have once `spec` is fully applied.
    pub(crate) fn of(spec: Option<&TlsSpec>) -> Self {
        spec.map_or_else(Self::default, |spec| Self {
            mode: TlsMode::Strict,
            require_client_certificate: spec.require_client_certificate,
            allow_plaintext_clients: spec.allow_plaintext_clients,
        })
    }

    pub(crate) fn listen_peer_urls(&self, url: &str) -> String {
        match self.mode {
            TlsMode::Permissive => both_schemes(url),
            mode => mode.url(url),
        }
    }

    pub(crate) fn listen_client_urls(&self, url: &str) -> String {
        if self.allow_plaintext_clients { both_schemes(url) } else { self.listen_peer_urls(url) }
    }

    /// Returns the certificate flags of `member`, which is reachable at `host` and finds Secrets in `secrets`.
    pub(crate) fn flags(
        &self,
        member: &MemberName,
        host: &str,
        secrets: &str,
    ) -> Vec<(&'static str, Option<String>)> {
        if self.mode.is_off() {
            return Vec::new();
        }
        let file = |key: &str| Some(format!("{secrets}/{}/{key}", member_secret_name(member.cluster())));
        let enabled = || Some("true".to_owned());
        vec![
            ("cert-file", file("server.crt")),
            ("key-file", file("server.key")),
            ("trusted-ca-file", file("client-ca.crt").filter(|_| self.require_client_certificate)),
            ("client-cert-auth", enabled().filter(|_| self.require_client_certificate)),
            ("peer-cert-file", file("peer.crt")),
            ("peer-key-file", file("peer.key")),
            ("peer-trusted-ca-file", file("peer-ca.crt")),
            ("peer-client-cert-auth", enabled()),
            // Keeps out clients and other clusters even if they share the CA. All members have the same
            // wildcard certificate, so it is valid for this member's own name.
            ("peer-cert-allowed-hostname", Some(host.to_owned())),
            // Matching a wildcard to a source address needs PTR records, which lag behind new Pods.
            ("peer-skip-client-san-verification", enabled()),
        ]
    }
}

pub(crate) fn with_scheme(url: &str, https: bool) -> String {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    format!("{}://{address}", if https { "https" } else { "http" })
}

fn both_schemes(url: &str) -> String {
    format!("{},{}", with_scheme(url, true), with_scheme(url, false))
}

pub(crate) fn is_https(member: &Listed) -> bool {
    member.peer_urls.iter().all(|url| url.starts_with("https://"))
}

/// Returns whether the cluster needs certificates. It still does while TLS is being turned off.
pub fn is_in_use(observed: &Observed) -> bool {
    let mut marks = observed.disks.values().filter_map(|disk| disk.mark.as_ref());
    observed.spec.tls.is_some()
        || marks.any(|mark| !mark.tls.is_off() && observed.is_in_use(mark))
        || observed.processes.values().any(|process| !process.settings.tls().mode.is_off())
}

/// Returns the settings that members start with now.
pub(crate) fn staged(observed: &Observed) -> TlsSettings {
    let mode = if is_in_use(observed) { next_mode(observed) } else { TlsMode::Off };
    if mode.is_off() {
        return TlsSettings::default();
    }
    // While TLS is being turned off, clients keep the identity in their certificates.
    let running =
        || observed.processes.values().map(|process| process.settings.tls()).find(|tls| !tls.mode.is_off());
    let settings = match &observed.spec.tls {
        Some(spec) => TlsSettings::of(Some(spec)),
        None => running().unwrap_or_default(),
    };
    let allow_plaintext_clients = settings.allow_plaintext_clients || mode == TlsMode::Permissive;
    TlsSettings { mode, allow_plaintext_clients, ..settings }
}

fn next_mode(observed: &Observed) -> TlsMode {
    let goal = TlsSettings::of(observed.spec.tls.as_ref()).mode;
    let roster = Roster::of(observed);
    let current = recorded_mode(observed, roster.as_ref()).unwrap_or(goal);
    // Initial members derive their IDs from their peer URLs, so the scheme is fixed during bootstrap.
    if current == goal || observed.cluster_id().is_none() {
        return current;
    }
    let can_enable = !observed.tls.is_unusable && cluster_level(observed) >= Some(FEATURE_LEVEL);
    match (current, roster) {
        (TlsMode::Strict, _) => TlsMode::Permissive,
        (TlsMode::Off, Some(roster)) if can_enable && roster.foreign.is_empty() => TlsMode::Permissive,
        (TlsMode::Permissive, Some(roster)) if have_urls_moved(&roster, goal) => goal,
        _ => current,
    }
}

/// Takes the highest mode, so that a PVC with missing annotations cannot open a plaintext port.
fn recorded_mode(observed: &Observed, roster: Option<&Roster<'_>>) -> Option<TlsMode> {
    let is_member = |name| roster.is_none_or(|roster| roster.seat(name).is_some());
    let disks =
        observed.disks.iter().filter(|(name, disk)| is_member(name) && !disk.is_leaving() && !disk.is_lost());
    let marks = disks.filter_map(|(_, disk)| disk.mark.as_ref()).filter(|mark| observed.is_in_use(mark));
    let running = || observed.processes.values().map(|process| process.settings.tls().mode).max();
    marks.map(|mark| mark.tls).max().or_else(running)
}

/// Returns whether all members dial each other with the scheme of `goal`.
fn have_urls_moved(roster: &Roster<'_>, goal: TlsMode) -> bool {
    let lists = roster.seats.iter().filter_map(|seat| seat.told?.list.as_ref());
    let have_moved = lists.flat_map(|list| &list.members).all(|member| is_https(member) != goal.is_off());
    // An unhealthy member may have missed an update, unless the change was reverted before any URL moved.
    let is_reverted = roster
        .seats
        .iter()
        .filter_map(|seat| seat.process)
        .any(|process| process.settings.tls().mode == goal);
    have_moved && (is_reverted || roster.seats.iter().all(Seat::healthy))
}
