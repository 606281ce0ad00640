//! Validation of extra containers, volumes, labels, Services, the NetworkPolicy and the space quota.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::document;

#[test]
fn errors_name_the_field_and_the_value() {
    let cases: BTreeMap<String, Value> =
        serde_yaml::from_str(include_str!("invalid_platform_specs.yaml")).unwrap();
    for (expected, spec) in cases {
        let manifest = json!({
            "apiVersion": "kvorum.dev/v1alpha1", "kind": "KvorumCluster", "metadata": { "name": "db" }, "spec": spec,
        });
        let errors = document(&manifest.to_string(), None).expect_err(&expected).0;
        assert!(matches!(&errors[..], [error] if error.contains(&expected)), "{expected}: {errors:?}");
    }
}
