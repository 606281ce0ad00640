//! Certificate policies (RFC 5280, section 6.1).
//!
//! Like etcd, Kvorum accepts any policy. Policies, their mappings and `inhibitAnyPolicy` therefore matter only if a
//! certificate sets `requireExplicitPolicy`. Such a path is accepted if one policy runs through all of it, and is
//! rejected if it maps policies. That is stricter than the RFC's policy tree, and never more lenient.

use std::collections::HashSet;

use x509_parser::asn1_rs::{Any, Oid, Tag, oid};
use x509_parser::oid_registry::{
    OID_X509_EXT_INHIBIT_ANY_POLICY, OID_X509_EXT_POLICY_CONSTRAINTS, OID_X509_EXT_POLICY_MAPPINGS,
};
use x509_parser::prelude::{ParsedExtension, X509Certificate};

use crate::der;
use crate::support::Problem;

const ANY_POLICY: Oid<'static> = oid!(2.5.29.32.0);

/// Checks a path from the leaf up to the root, which it does not include.
pub(crate) fn check(path: &[&X509Certificate<'_>]) -> Result<(), Problem> {
    let mut certificates = path.iter().enumerate();
    let Some((_, requirer)) = certificates.find(|(below, certificate)| requires_policy(certificate, *below))
    else {
        return Ok(());
    };
    let has = |oid| path.iter().flat_map(|each| each.iter_extensions()).any(|found| found.oid == oid);
    if has(OID_X509_EXT_POLICY_MAPPINGS) {
        let problem = "requires an explicit policy, which Kvorum cannot check in a chain with policyMappings; use \
                       a chain without them";
        return Err(Problem::new(requirer, problem));
    }
    let allows_any = !has(OID_X509_EXT_INHIBIT_ANY_POLICY);
    let lists: Vec<_> = path.iter().map(|certificate| policies(certificate)).collect();
    let mut restricting = lists.iter().filter(|list| !(allows_any && list.contains(&&ANY_POLICY)));
    let is_satisfied = restricting.next().is_none_or(|first| {
        let others: Vec<_> = restricting.collect();
        first.iter().any(|policy| **policy != ANY_POLICY && others.iter().all(|list| list.contains(policy)))
    });
    let problem = "requires an explicit policy; list the same one in every certificate of the chain";
    is_satisfied.then_some(()).ok_or_else(|| Problem::new(requirer, problem))
}

/// Returns whether `requireExplicitPolicy` takes effect with `below` certificates under this one. A malformed
/// extension counts as a requirement.
fn requires_policy(certificate: &X509Certificate<'_>, below: usize) -> bool {
    let requires = |field: &Any<'_>| match (field.tag(), field.data) {
        (Tag(0), [skipped @ 0..0x80]) => usize::from(*skipped) <= below,
        // inhibitPolicyMapping.
        (Tag(1), _) => false,
        _ => true,
    };
    (certificate.iter_extensions())
        .filter(|extension| extension.oid == OID_X509_EXT_POLICY_CONSTRAINTS)
        .any(|extension| der::sequence(extension.value).is_none_or(|fields| fields.iter().any(requires)))
}

fn policies<'a>(certificate: &'a X509Certificate<'a>) -> HashSet<&'a Oid<'a>> {
    let lists = certificate.iter_extensions().filter_map(|extension| match extension.parsed_extension() {
        ParsedExtension::CertificatePolicies(list) => Some(list),
        _ => None,
    });
    lists.flatten().map(|policy| &policy.policy_id).collect()
}
