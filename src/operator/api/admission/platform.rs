//! Rules for extra containers, volumes, labels, Services, the NetworkPolicy and the space quota.
//!
//! They catch common mistakes when the resource is applied. The operator's dry run of the Pod catches the rest.
//! Embedded Kubernetes types get the length limits that the API server needs to estimate a rule's cost.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, ValidationRule,
};

use super::{QUANTITY_PATTERN, field, rule};

const LABEL_NAME: &str = "[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?";
const DNS_LABEL: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";

pub(super) fn add_rules(root: &mut JSONSchemaProps) {
    for parent in ["spec.pod", "spec.storage", "spec.service", "spec.headlessService"] {
        add_metadata_rules(root, parent);
    }
    add_container_rules(root);
    add_volume_rules(root);
    add_network_rules(root);
    add_alias_rules(root);
    add_quota_rules(root);
    // Client-side `kubectl apply` copies the CRD into an annotation of at most 256 KiB.
    for path in ["spec.pod", "spec.bootstrap.transferPod", "spec.networkPolicy"] {
        let embedded_types = at(root, path).properties.iter_mut().flat_map(|fields| fields.values_mut());
        embedded_types.for_each(remove_nested_descriptions);
    }
}

fn add_metadata_rules(root: &mut JSONSchemaProps, parent: &str) {
    for (kind, flags) in [("labels", ""), ("annotations", "(?i)")] {
        let path = format!("{parent}.{kind}");
        let invalid = format!("!item.matches('{flags}^({DNS_LABEL}([.]{DNS_LABEL})*/)?{LABEL_NAME}$')");
        let message = format!("{path} has the invalid key %s: use a name such as team or example.com/team");
        add(root, &path, reject_items("self", &invalid, "", &message));
        // Kvorum 0.1 accepted this prefix on Pods.
        if parent != "spec.pod" {
            let message = format!("{path} sets %s: the prefix kvorum.dev/ is reserved; use another key");
            add(root, &path, reject_items("self", "item.startsWith('kvorum.dev/')", "", &message));
        }
    }
    at(root, &format!("{parent}.labels.*")).pattern = Some(format!("^({LABEL_NAME})?$"));
}

fn add_container_rules(root: &mut JSONSchemaProps) {
    for list in ["initContainers", "sidecars"] {
        let path = format!("spec.pod.{list}");
        add_name_rules(root, &path, "^member$");
        let message = format!("{path}: container %s has no image; set one");
        add(root, &path, reject_items("self", "!has(item.image) || item.image == ''", ".name", &message));
        at(root, &format!("{path}.*.volumeMounts")).max_items = Some(16);
        at(root, &format!("{path}.*.volumeMounts.*.name")).max_length = Some(63);
        for kind in ["limits", "requests"] {
            at(root, &format!("{path}.*.resources.{kind}.*")).pattern = Some(QUANTITY_PATTERN.to_owned());
        }
        let unknown = is_unknown_volume("mount");
        let mounts_unknown = format!("has(item.volumeMounts) && item.volumeMounts.exists(mount, {unknown})");
        let check = rule(
            format!("!has(self.{list}) || !self.{list}.exists(item, {mounts_unknown})"),
            format!(
                "'{path} mounts the unknown volume %s: add it to spec.pod.volumes'.format([self.{list}\
                 .map(item, {mounts_unknown}, item.volumeMounts.filter(mount, {unknown})[0].name)[0]])"
            ),
        );
        add(root, "spec.pod", check);
    }
    let taken = "has(self.initContainers) && self.initContainers.exists(other, other.name == item.name)";
    let message = "spec.pod.sidecars and spec.pod.initContainers both use the name %s: rename one";
    add(root, "spec.pod", reject_items("self.sidecars", taken, ".name", message));
    let stops = "has(item.restartPolicy) && item.restartPolicy != 'Always'";
    let message = "spec.pod.sidecars: container %s must always restart; remove its restartPolicy";
    add(root, "spec.pod.sidecars", reject_items("self", stops, ".name", message));
}

fn add_volume_rules(root: &mut JSONSchemaProps) {
    add_name_rules(root, "spec.pod.volumes", "^(data$|kvorum-)");
    at(root, "spec.pod.volumeMounts.*.name").max_length = Some(63);
    at(root, "spec.pod.volumeMounts.*.mountPath").max_length = Some(1024);
    let message = "spec.pod.volumeMounts mounts the unknown volume %s: add it to spec.pod.volumes";
    add(root, "spec.pod", reject_items("self.volumeMounts", &is_unknown_volume("item"), ".name", message));
    // A mount over the data directory would make every member look as if it had lost its data.
    let reserved = "item.mountPath.matches('^/*(var/+lib|etc)/+kvorum(/|$)|(^|/)[.][.]?(/|$)')";
    let message = "spec.pod.volumeMounts has the mountPath %s: use a plain path outside /var/lib/kvorum and /etc/kvorum";
    add(root, "spec.pod.volumeMounts", reject_items("self", reserved, ".mountPath", message));
}

fn is_unknown_volume(mount: &str) -> String {
    format!(
        "{mount}.name != 'data' \
         && !(has(self.volumes) && self.volumes.exists(volume, volume.name == {mount}.name))"
    )
}

fn add_name_rules(root: &mut JSONSchemaProps, path: &str, reserved: &str) {
    at(root, &format!("{path}.*.name")).max_length = Some(63);
    for (filter, problem) in [
        (format!("!item.name.matches('^{DNS_LABEL}$')"), "use lowercase letters, digits and dashes"),
        (format!("item.name.matches('{reserved}')"), "the operator uses this name; choose another"),
        ("self.filter(other, other.name == item.name).size() > 1".to_owned(), "names must be unique"),
    ] {
        add(
            root,
            path,
            reject_items("self", &filter, ".name", &format!("{path} has the name %s: {problem}")),
        );
    }
}

fn add_network_rules(root: &mut JSONSchemaProps) {
    let external = ("self.type != 'ClusterIP'", "NodePort or LoadBalancer");
    let balanced = ("self.type == 'LoadBalancer'", "LoadBalancer");
    for (name, (test, types)) in [
        ("nodePort", external),
        ("externalTrafficPolicy", external),
        ("loadBalancerClass", balanced),
        ("loadBalancerSourceRanges", balanced),
    ] {
        let message = format!(
            "'spec.service.{name} is set, but the type is %s: remove it or use {types}'.format([self.type])"
        );
        add(root, "spec.service", rule(format!("!has(self.{name}) || {test}"), message));
    }
    let cidr_message = |path: &str| format!("{path} has the range %s: use a CIDR range such as 10.0.0.0/8");
    let path = "spec.service.loadBalancerSourceRanges";
    add(root, path, reject_items("self", "!isCIDR(item)", "", &cidr_message(path)));
    for path in ["spec.networkPolicy.clients", "spec.networkPolicy.metrics"] {
        let one_kind =
            "self.all(item, has(item.ipBlock) != (has(item.podSelector) || has(item.namespaceSelector)))";
        let message = format!(
            "'each entry of {path} needs either selectors (podSelector, namespaceSelector) or an ipBlock'"
        );
        add(root, path, rule(one_kind, message));
        at(root, &format!("{path}.*.ipBlock.cidr")).max_length = Some(64);
        let invalid = "has(item.ipBlock) && !isCIDR(item.ipBlock.cidr)";
        add(root, path, reject_items("self", invalid, ".ipBlock.cidr", &cidr_message(path)));
    }
}

fn add_alias_rules(root: &mut JSONSchemaProps) {
    let path = "spec.service.aliases";
    for (filter, problem) in [
        (
            "!item.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
            "use lowercase letters, digits and dashes, starting with a letter",
        ),
        ("self.filter(other, other.name == item.name).size() > 1", "names must be unique"),
    ] {
        add(root, path, reject_items("self", filter, ".name", &format!("{path} has the name %s: {problem}")));
    }
    let invalid = format!("has(item.memberPrefix) && !item.memberPrefix.matches('^{DNS_LABEL}$')");
    let message = format!("{path} has the memberPrefix %s: use lowercase letters, digits and dashes");
    add(root, path, reject_items("self", &invalid, ".memberPrefix", &message));
    let maps_port = "has(item.memberPrefix) && has(item.port) && item.port != 2379";
    let message = format!("{path}: %s has a memberPrefix, so its port must be 2379; remove the port");
    add(root, path, reject_items("self", maps_port, ".name", &message));
    // Appending to metadata.name, whose length is unbounded, would make the rule too costly.
    let is_own = ["-client", "-members", "-discovery"].map(|suffix| {
        format!("item.name.endsWith('{suffix}') && item.name.substring(0, item.name.size() - {}) == self.metadata.name", suffix.len())
    });
    let message =
        format!("{path} has the name %s: the cluster already has this Service; choose another name");
    let mut check = reject_items("self.spec.service.aliases", &is_own.join(" || "), ".name", &message);
    check.rule.insert_str(0, "!has(self.spec.service) || ");
    root.x_kubernetes_validations.get_or_insert_default().push(check);
}

fn add_quota_rules(root: &mut JSONSchemaProps) {
    let minimum = rule(
        "isQuantity(self) && quantity(self).compareTo(quantity('1Mi')) >= 0",
        "'spec.storage.quota is ' + self + ': must be a quantity of at least 1Mi, such as 2Gi'",
    );
    add(root, "spec.storage.quota", minimum);
    let maximum = rule(
        "!has(self.quota) || !isQuantity(self.quota) \
         || quantity(self.quota).add(quantity(self.quota)).compareTo(quantity(self.size)) <= 0",
        "'spec.storage.quota is %s: must be at most half of spec.storage.size (%s), because a volume also holds a \
         snapshot'.format([self.quota, self.size])",
    );
    add(root, "spec.storage", maximum);
}

/// Rejects `list` if an `item` matches `filter`. In `message`, `%s` is the first such item followed by `selector`.
fn reject_items(list: &str, filter: &str, selector: &str, message: &str) -> ValidationRule {
    let unset = if list == "self" { String::new() } else { format!("!has({list}) || ") };
    rule(
        format!("{unset}!{list}.exists(item, {filter})"),
        format!("'{message}'.format([{list}.filter(item, {filter})[0]{selector}])"),
    )
}

fn add(root: &mut JSONSchemaProps, path: &str, rule: ValidationRule) {
    at(root, path).x_kubernetes_validations.get_or_insert_default().push(rule);
}

fn at<'a>(root: &'a mut JSONSchemaProps, path: &str) -> &'a mut JSONSchemaProps {
    field(root, &path.split('.').collect::<Vec<_>>())
}

fn remove_nested_descriptions(schema: &mut JSONSchemaProps) {
    let item = match &mut schema.items {
        Some(JSONSchemaPropsOrArray::Schema(item)) => Some(&mut **item),
        _ => None,
    };
    for child in schema.properties.iter_mut().flat_map(|fields| fields.values_mut()).chain(item) {
        child.description = None;
        remove_nested_descriptions(child);
    }
}
