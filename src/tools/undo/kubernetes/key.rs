//! The keys of kube-apiserver: `PREFIX/RESOURCE/[NAMESPACE/]NAME`. No name contains a slash.
//!
//! A resource has two segments if it is a custom one, such as `example.com/widgets`, and in `services/specs` and
//! `services/endpoints`. So `example.com/widgets/shop` belongs to no namespace, but `secrets/widgets/shop` does.

/// The parts of an object's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectKey<'a> {
    pub resource: &'a str,
    pub namespace: Option<&'a str>,
    pub name: &'a str,
}

impl<'a> ObjectKey<'a> {
    /// `prefix` is the API server's, with a final slash.
    pub fn parse(prefix: &[u8], key: &'a [u8]) -> Option<Self> {
        let path = str::from_utf8(key.strip_prefix(prefix)?).ok()?;
        let (first, rest) = path.split_once('/')?;
        let rest = if first.contains('.') || first == "services" { rest.split_once('/')?.1 } else { rest };
        let resource = &path[..path.len() - rest.len() - 1];
        match rest.split_once('/') {
            Some((_, name)) if name.contains('/') => None,
            Some((namespace, name)) => Some(Self { resource, namespace: Some(namespace), name }),
            None => Some(Self { resource, namespace: None, name: rest }),
        }
    }

    /// Returns whether the object is the namespace, or is in it.
    pub(crate) fn belongs_to(&self, namespace: &str) -> bool {
        self.namespace == Some(namespace) || (self.is_namespace() && self.name == namespace)
    }

    /// Such an object describes processes that are gone, and its controller creates a new one. A Job would run again.
    pub(crate) fn is_transient(&self) -> bool {
        ["pods", "leases", "events", "services/endpoints", "endpointslices", "jobs"].contains(&self.resource)
    }

    /// The API server deletes such an object with its Service, and creates it again for a Service that returns.
    pub(crate) fn is_address(&self) -> bool {
        self.resource == "ipaddresses"
    }

    pub(crate) fn is_namespace(&self) -> bool {
        self.resource == "namespaces" && self.namespace.is_none()
    }
}

pub(crate) fn namespace_key(prefix: &[u8], namespace: &str) -> Vec<u8> {
    [prefix, b"namespaces/", namespace.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_position_in_a_key_makes_a_name_the_namespace() {
        let belongs = |key: &str, name| {
            ObjectKey::parse(b"/r/", key.as_bytes()).is_some_and(|key| key.belongs_to(name))
        };
        for key in [
            "/r/namespaces/specs",
            "/r/secrets/specs/a",
            "/r/services/specs/specs/a",
            "/r/a.io/widgets/specs/a",
        ] {
            assert!(belongs(key, "specs"), "{key}");
        }
        let others = [
            "/r/services/specs/shop/a",
            "/r/a.io/specs/a",
            "/r/a.io/widgets/specs",
            "/r/secrets/namespaces/specs",
        ];
        for key in others.into_iter().chain([
            "/r/clusterroles/specs",
            "/other/secrets/specs/a",
            "/r/compact_rev_key",
        ]) {
            assert!(!belongs(key, "specs"), "{key}");
        }
    }
}
