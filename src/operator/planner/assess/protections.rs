//! Decides which protections a cluster has, from its spec and from what is recorded about its data.
//!
//! An omitted section is never a request to turn it off. The status and the volumes record which of `auth`, `tls` and
//! `networkPolicy` protect the data, and this module compares the spec with that record:
//!
//! | The section is | It is recorded | Result |
//! |---|---|---|
//! | set | either | It applies |
//! | listed in `spec.disable` | either | It is turned off, also if a later spec no longer lists it. It stays recorded until then |
//! | omitted | yes | It stays as it is until the spec sets or disables it. See [`Assessment::is_held_by_omission`] |
//! | omitted | no | The cluster does not have it. For `tls`, the default of the cluster's creation applies |
//!
//! A new cluster gets mutual TLS. With `auth` from the subchart, its clients may use plaintext.
//!
//! A record can be outdated or erased, so it never weakens what the running members show. A spec can be outdated too:
//! `spec.disable` of a restored export counts only once the resource has adopted its volumes.

use std::borrow::Cow;
use std::collections::BTreeSet;

use kvorum_api::{DefaultTls, InPlacePhase, KvorumClusterSpec, Protection, TlsSpec};

use super::Assessment;
use super::recorded::{Recorded, is_established};
use crate::observed::{Observed, ProtectionRecord};

/// The protections of a cluster.
#[derive(Clone, Debug)]
pub struct Protections<'a> {
    /// The sections that protect the data: those of the spec, and earlier ones that are not off yet.
    pub in_force: BTreeSet<Protection>,
    /// The sections in force that the spec neither sets nor disables.
    pub omitted: BTreeSet<Protection>,
    /// The sections that are off on request, or are being turned off.
    pub disabled: BTreeSet<Protection>,
    /// The TLS that the cluster has because no `tls` section is in force.
    pub default_tls: Option<DefaultTls>,
    tls_section: Option<&'a TlsSpec>,
}

impl<'a> Protections<'a> {
    /// Returns the TLS that the members are to have: `spec.tls`, or else the default.
    pub fn tls(&self) -> Option<Cow<'a, TlsSpec>> {
        match self.tls_section {
            Some(section) => Some(Cow::Borrowed(section)),
            None if self.disabled.contains(&Protection::Tls) => None,
            None => default_section(self.default_tls?).map(Cow::Owned),
        }
    }

    pub fn has_tls(&self) -> bool {
        self.tls().is_some()
    }
}

impl<'a> Assessment<'a> {
    pub fn protections(&self) -> Protections<'a> {
        let observed = self.observed;
        let spec = &observed.spec;
        let mut recorded = Recorded::of(self);
        let mut disabled: BTreeSet<_> =
            spec.disable.iter().copied().chain(unfinished_requests(observed)).collect();
        if self.awaits_tls_section() {
            disabled.remove(&Protection::Tls);
            recorded.sections.insert(Protection::Tls);
        }
        if self.may_have_outdated_spec() {
            disabled.retain(|section| !recorded.sections.contains(section));
        }
        let is_omitted = |section: &Protection| !is_set(spec, *section) && !disabled.contains(section);
        let omitted: BTreeSet<_> = recorded.sections.iter().copied().filter(is_omitted).collect();
        let is_in_force = |section: &Protection| {
            is_set(spec, *section)
                || omitted.contains(section)
                || (recorded.sections.contains(section) && self.is_still_on(*section))
        };
        let in_force: BTreeSet<_> = Protection::ALL.into_iter().filter(is_in_force).collect();
        let is_tls_disabled = disabled.contains(&Protection::Tls);
        let default_tls =
            (!in_force.contains(&Protection::Tls)).then(|| self.default_tls(&recorded, is_tls_disabled));
        Protections { in_force, omitted, disabled, default_tls, tls_section: spec.tls.as_ref() }
    }

    /// Returns whether the operator must change nothing, because of `spec.paused` or an omitted section.
    pub fn is_paused(&self) -> bool {
        self.observed.spec.paused || self.is_held_by_omission()
    }

    pub fn omits(&self, section: Protection) -> bool {
        !is_set(&self.observed.spec, section) && self.protections().omitted.contains(&section)
    }

    pub(crate) fn omits_more_than_policies(&self) -> bool {
        self.omits(Protection::Auth) || self.omits(Protection::Tls)
    }

    /// Returns whether an omitted section stops all work, and not only its own sync.
    ///
    /// - `tls` is omitted. No member can start without its settings.
    /// - Any section is omitted before the resource has adopted its volumes. There is nothing yet to leave as it is.
    ///   After a confirmed empty start, the NetworkPolicies of the lost cluster still exist.
    /// - `auth` is omitted during a restore. The backup brings other users, and only `auth` says which may stay.
    pub(crate) fn is_held_by_omission(&self) -> bool {
        let observed = self.observed;
        let omitted = self.protections().omitted;
        let is_restoring = || match observed.current_restore() {
            Some(current) => matches!(current.phase, InPlacePhase::Stopping | InPlacePhase::Restoring),
            None => observed.recorded_restore().is_pending,
        };
        let keeps_policies = || {
            observed.confirmed.empty.is_some()
                && observed.memory().protections.iter().any(|name| name == Protection::NetworkPolicy.name())
                && !self.omits_more_than_policies()
        };
        omitted.contains(&Protection::Tls)
            || (!omitted.is_empty() && !is_established(observed) && !keeps_policies())
            || (omitted.contains(&Protection::Auth) && is_restoring())
    }

    /// Returns what the volumes must record about the cluster's protections.
    pub fn protections_to_record(&self) -> ProtectionRecord {
        let Protections { in_force, default_tls, .. } = self.protections();
        ProtectionRecord {
            sections: in_force,
            default_tls: default_tls.filter(|default| *default != DefaultTls::Plaintext),
            was_reverted: self.awaits_tls_section(),
        }
    }

    /// Returns whether a Pod or a volume in use has TLS, whatever the spec says.
    pub(crate) fn has_tls_members(&self) -> bool {
        let observed = self.observed;
        observed.annotations().any(|(name, annotations)| !annotations.tls.is_off() && self.is_in_use(name))
            || observed.pods().any(|(_, pod)| !pod.settings.tls().mode.is_off())
    }

    /// Returns whether the data has overruled an export from before TLS, and the spec has not followed yet.
    pub(crate) fn awaits_tls_section(&self) -> bool {
        let mut volumes = self.observed.annotations();
        self.observed.spec.tls.is_none()
            && volumes.any(|(name, annotations)| annotations.protections.was_reverted && self.is_in_use(name))
    }

    /// Returns whether the spec can be older than the protections that its volumes record.
    pub(crate) fn may_have_outdated_spec(&self) -> bool {
        self.observed.is_from_export && !is_established(self.observed)
    }

    /// Returns whether a protection that the spec disables may still be in effect.
    fn is_still_on(&self, section: Protection) -> bool {
        match section {
            // `sections_to_publish` drops it once the members report that it is off.
            Protection::Auth => self.observed.cluster_id().is_some(),
            Protection::Tls => self.has_tls_members(),
            Protection::NetworkPolicy => false,
        }
    }

    fn default_tls(&self, recorded: &Recorded, is_disabled: bool) -> DefaultTls {
        let observed = self.observed;
        // The cluster that replaces empty volumes stays as they were, although they are quarantined.
        let replaces_open_volumes = observed.memory().default_tls == Some(DefaultTls::Plaintext)
            && observed
                .store_check()
                .is_some_and(|check| check.discarded_cluster_id.is_some() && check.has_backup == Some(true));
        match recorded.default_tls {
            _ if is_disabled && !self.has_tls_members() => DefaultTls::Plaintext,
            Some(default) => default,
            None if is_disabled || observed.spec.bootstrap.plaintext || replaces_open_volumes => {
                DefaultTls::Plaintext
            }
            None if observed.spec.auth.is_some() && observed.is_from_subchart => DefaultTls::Peers,
            None => DefaultTls::Mutual,
        }
    }
}

/// Returns the sections that an earlier spec has disabled, and that are not off yet. A manifest that is applied after
/// a `kubectl patch` can replace `spec.disable`, and pausing then could leave a member stopped.
fn unfinished_requests(observed: &Observed) -> impl Iterator<Item = Protection> {
    let memory = observed.memory();
    let requested = memory
        .disabled_protections
        .iter()
        .filter(move |disabled| memory.protections.contains(&disabled.name));
    let sections = requested.filter_map(|disabled| Protection::named(&disabled.name));
    sections.filter(|section| !is_set(&observed.spec, *section))
}

pub(crate) fn is_set(spec: &KvorumClusterSpec, section: Protection) -> bool {
    match section {
        Protection::Auth => spec.auth.is_some(),
        Protection::Tls => spec.tls.is_some(),
        Protection::NetworkPolicy => spec.network_policy.is_some(),
    }
}

/// Returns the `tls` section that a default stands for.
pub fn default_section(default: DefaultTls) -> Option<TlsSpec> {
    match default {
        DefaultTls::Plaintext => None,
        DefaultTls::Peers => Some(TlsSpec {
            allow_plaintext_clients: true,
            require_client_certificate: false,
            ..TlsSpec::default()
        }),
        DefaultTls::Mutual => Some(TlsSpec::default()),
    }
}
