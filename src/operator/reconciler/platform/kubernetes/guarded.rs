//! Reads a list or a watch event even if one of its objects is invalid.
//!
//! kube's `DeserializeGuard` does the same with a second deserializer, for which every field of every kind is compiled
//! again. [`Guarded`] reuses the one for JSON text, which the client already needs.

use std::borrow::Cow;

use kube::Resource;
use kube::core::ObjectMeta;
use kube::core::error_boundary::InvalidObject;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// An object, or its metadata and the reason why it cannot be read.
#[derive(Clone, Debug)]
pub(crate) struct Guarded<K>(pub(crate) Result<K, InvalidObject>);

impl<'de, K: DeserializeOwned> Deserialize<'de> for Guarded<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        match serde_json::from_str(&value.to_string()) {
            Ok(object) => Ok(Self(Ok(object))),
            Err(error) => Ok(Self(Err(describe_invalid(&value, &error).map_err(D::Error::custom)?))),
        }
    }
}

fn describe_invalid(value: &Value, error: &serde_json::Error) -> serde_json::Result<InvalidObject> {
    let metadata: Option<ObjectMeta> = serde_json::from_str(&value["metadata"].to_string())?;
    // The position refers to a text that the user never sees, and moves with each write of the status.
    let position = format!(" at line {} column {}", error.line(), error.column());
    let error = error.to_string().trim_end_matches(&position).to_owned();
    Ok(InvalidObject { error, metadata: metadata.unwrap_or_default() })
}

impl<K: Resource> Resource for Guarded<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn group(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::group(dynamic)
    }

    fn version(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::version(dynamic)
    }

    fn kind(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::kind(dynamic)
    }

    fn plural(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::plural(dynamic)
    }

    fn meta(&self) -> &ObjectMeta {
        match &self.0 {
            Ok(object) => object.meta(),
            Err(invalid) => &invalid.metadata,
        }
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        match &mut self.0 {
            Ok(object) => object.meta_mut(),
            Err(invalid) => &mut invalid.metadata,
        }
    }
}

#[cfg(test)]
mod tests {
    use kube::ResourceExt;
    use kvorum_api::KvorumCluster;

    use super::*;

    #[test]
    fn an_invalid_object_keeps_its_name_and_spares_the_rest_of_the_list() {
        let text = r#"[{"metadata": {"name": "bad"}, "spec": {"replicas": "three"}}, {"metadata": {"name": "good"}, "spec": {}}]"#;
        let [bad, good]: [Guarded<KvorumCluster>; 2] = serde_json::from_str(text).unwrap();
        assert_eq!([bad.name_any(), good.0.unwrap().name_any()], ["bad", "good"]);
        assert_eq!(bad.0.unwrap_err().error, r#"invalid type: string "three", expected i32"#);
    }
}
