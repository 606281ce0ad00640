//! Decodes the objects of tests through the API crate. Otherwise each deserializer would be optimized in this one.

use kvorum_api::{Bootstrap, KvorumCluster, KvorumClusterSpec, KvorumClusterStatus};
use serde_json::{Value, json};

pub(crate) fn spec(spec: Value) -> KvorumClusterSpec {
    KvorumCluster::from_json(json!({ "metadata": {}, "spec": spec })).unwrap().spec
}

pub(crate) fn bootstrap(bootstrap: Value) -> Bootstrap {
    spec(json!({ "bootstrap": bootstrap })).bootstrap
}

pub(crate) fn status(status: Value) -> KvorumClusterStatus {
    KvorumCluster::from_json(json!({ "metadata": {}, "spec": {}, "status": status })).unwrap().status.unwrap()
}
