//! Certificate policies (RFC 5280, section 6.1).
//!
//! Like etcd, Kvorum accepts any policy. A path therefore fails only if a certificate sets `requireExplicitPolicy`, and
//! no policy runs through all of it. That depends only on the deepest level of the RFC's policy tree, so this module
//! keeps one set: the policies that the next certificate may assert. Its work is linear in the size of the path.

use std::collections::HashSet;

use x509_parser::asn1_rs::{Any, Tag};
use x509_parser::oid_registry::{
    OID_X509_EXT_INHIBIT_ANY_POLICY, OID_X509_EXT_POLICY_CONSTRAINTS, OID_X509_EXT_POLICY_MAPPINGS,
};
use x509_parser::prelude::{ParsedExtension, X509Certificate};

use crate::der;
use crate::support::Problem;

/// An object identifier in its encoded form.
type Policy<'a> = &'a [u8];

const ANY_POLICY: Policy<'static> = b"\x55\x1d\x20\x00";

/// The number of certificates that may follow before each restriction takes effect.
#[derive(Clone, Copy)]
struct Limits {
    explicit_policy: usize,
    mapping: usize,
    any_policy: usize,
}

/// The policy extensions of one certificate.
struct Rules<'a> {
    asserted: HashSet<Policy<'a>>,
    /// Pairs of the issuer's policy and the subject's.
    mappings: Vec<(Policy<'a>, Policy<'a>)>,
    limits: Limits,
}

/// Checks a path from the leaf up to the root, which it does not include.
pub(crate) fn check(path: &[&X509Certificate<'_>]) -> Result<(), Problem> {
    let (mut expected, mut limits, mut requirer) = (HashSet::from([ANY_POLICY]), Limits::NONE, path[0]);
    let mut all_have_policies = true;
    for (index, certificate) in path.iter().enumerate().rev() {
        let rules = Rules::of(certificate)?;
        // A CA's new key does not count as a further level.
        let is_rollover = index > 0 && certificate.subject().as_raw() == certificate.issuer().as_raw();
        all_have_policies &= !rules.asserted.is_empty();
        expected = rules.select(expected, limits.any_policy > 0 || is_rollover);
        if index > 0 && all_have_policies {
            let problem = "maps anyPolicy, which is not allowed; reissue it";
            expected =
                rules.map(expected, limits.mapping > 0).ok_or_else(|| Problem::new(certificate, problem))?;
        }
        let left = limits.after(usize::from(!is_rollover));
        if rules.limits.explicit_policy < left.explicit_policy {
            requirer = certificate;
        }
        limits = left.min(rules.limits);
    }
    let problem = "requires an explicit policy; list the same one in every certificate of the chain";
    if limits.explicit_policy == 0 && expected.is_empty() {
        Err(Problem::new(requirer, problem))
    } else {
        Ok(())
    }
}

/// Checks that the certificate's policy constraints and mappings can be read.
pub(crate) fn check_syntax(certificate: &X509Certificate<'_>) -> Result<(), Problem> {
    Rules::of(certificate).map(drop)
}

impl Limits {
    const NONE: Limits = Limits { explicit_policy: usize::MAX, mapping: usize::MAX, any_policy: usize::MAX };

    fn after(self, certificates: usize) -> Limits {
        Limits {
            explicit_policy: self.explicit_policy.saturating_sub(certificates),
            mapping: self.mapping.saturating_sub(certificates),
            any_policy: self.any_policy.saturating_sub(certificates),
        }
    }

    fn min(self, other: Limits) -> Limits {
        Limits {
            explicit_policy: self.explicit_policy.min(other.explicit_policy),
            mapping: self.mapping.min(other.mapping),
            any_policy: self.any_policy.min(other.any_policy),
        }
    }
}

impl<'a> Rules<'a> {
    fn of(certificate: &'a X509Certificate<'a>) -> Result<Rules<'a>, Problem> {
        let problem = "has malformed policy constraints or mappings; reissue it";
        Rules::parse(certificate).ok_or_else(|| Problem::new(certificate, problem))
    }

    fn parse(certificate: &'a X509Certificate<'a>) -> Option<Rules<'a>> {
        let fields = |oid| der::extension(certificate, &oid).map_or(Some(Vec::new()), der::sequence);
        let mut limits = Limits::NONE;
        for field in fields(OID_X509_EXT_POLICY_CONSTRAINTS)? {
            match field.tag() {
                Tag(0) => limits.explicit_policy = limits.explicit_policy.min(count(&field)?),
                Tag(1) => limits.mapping = limits.mapping.min(count(&field)?),
                _ => return None,
            }
        }
        if let Some(value) = der::extension(certificate, &OID_X509_EXT_INHIBIT_ANY_POLICY) {
            limits.any_policy =
                count(der::values(value)?.first().filter(|field| field.tag() == Tag::Integer)?)?;
        }
        let pair = |mapping: Any<'a>| match der::values(mapping.data)?.as_slice() {
            [from, to] if (from.tag(), to.tag()) == (Tag::Oid, Tag::Oid) => Some((from.data, to.data)),
            _ => None,
        };
        let mappings = fields(OID_X509_EXT_POLICY_MAPPINGS)?.into_iter().map(pair).collect::<Option<_>>()?;
        let lists =
            certificate.iter_extensions().filter_map(|extension| match extension.parsed_extension() {
                ParsedExtension::CertificatePolicies(list) => Some(list),
                _ => None,
            });
        Some(Rules {
            asserted: lists.flatten().map(|policy| policy.policy_id.as_bytes()).collect(),
            mappings,
            limits,
        })
    }

    /// Returns the policies that are valid for this certificate (RFC 5280, 6.1.3 d).
    fn select(&self, expected: HashSet<Policy<'a>>, allows_any: bool) -> HashSet<Policy<'a>> {
        let is_open = expected.contains(ANY_POLICY);
        let named = self.asserted.iter().copied().filter(|policy| *policy != ANY_POLICY);
        let mut valid: HashSet<_> = named.filter(|policy| is_open || expected.contains(policy)).collect();
        if allows_any && self.asserted.contains(ANY_POLICY) {
            valid.extend(expected);
        }
        valid
    }

    /// Replaces each mapped policy, or drops it if mapping is inhibited (6.1.4 b). Returns `None` for an invalid mapping.
    fn map(&self, mut valid: HashSet<Policy<'a>>, allows_mapping: bool) -> Option<HashSet<Policy<'a>>> {
        let applied = self.mappings.iter().filter(|_| allows_mapping);
        if applied.clone().any(|(from, to)| *from == ANY_POLICY || *to == ANY_POLICY) {
            return None;
        }
        let mapped: Vec<_> = applied.filter(|(from, _)| valid.contains(from)).map(|(_, to)| *to).collect();
        for (from, _) in &self.mappings {
            valid.remove(from);
        }
        valid.extend(mapped);
        Some(valid)
    }
}

/// Reads an INTEGER that is not negative.
fn count(field: &Any<'_>) -> Option<usize> {
    let append = |count: usize, byte: &u8| count.saturating_mul(256).saturating_add(usize::from(*byte));
    (*field.data.first()? < 0x80).then(|| field.data.iter().fold(0, append))
}
