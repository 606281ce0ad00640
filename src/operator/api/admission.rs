//! Validation rules that apply only to new or changed values.
//!
//! Kvorum 0.1 accepted these values, so a stored resource may contain them. It must remain editable, and the
//! operator must keep reconciling it. Kubernetes calls this validation ratcheting.

mod platform;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool, ValidationRule,
};

/// The smallest `spec.storage.size`.
pub const STORAGE_SIZE_MIN: &str = "64Mi";

/// Flags that determine a member's identity, addresses, data location or recovery mode.
pub const RESERVED_FLAGS: &[&str] = &[
    "name",
    "data-dir",
    "wal-dir",
    "config-file",
    "listen-client-urls",
    "listen-client-http-urls",
    "listen-peer-urls",
    "listen-metrics-urls",
    "advertise-client-urls",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "kvorum-hold",
    "kvorum-mode-dir",
    "kvorum-recover",
    "kvorum-service-credentials-file",
];

/// The explanation for a rejected reserved flag or variable.
pub const RESERVED_HINT: &str = "the operator manages this setting; remove it";

/// What to do instead of scaling to zero.
#[doc(hidden)]
pub const ZERO_REPLICAS_HINT: &str = "to stop all members and keep their data, set spec.hibernate to true";

/// Flags that enable TLS. The server accepts them with `http` URLs, but they then protect nothing.
const TLS_FLAGS: &[&str] = &[
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "client-cert-auth",
    "auto-tls",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
    "peer-client-cert-auth",
    "peer-auto-tls",
];

const TLS_HINT: &str = "remove it and set spec.tls instead";

/// Flags that the operator derives from a spec field. `extraArgs` can override them, but a variable cannot:
/// the server exits if both a flag and its variable are set.
const FIELD_FLAGS: &[(&str, &str)] = &[
    ("heartbeat-interval", "spec.timing.heartbeatIntervalMs"),
    ("election-timeout", "spec.timing.electionTimeoutMs"),
    ("snapshot-count", "spec.snapshotCount"),
    ("auto-compaction-mode", "spec.autoCompaction.mode"),
    ("auto-compaction-retention", "spec.autoCompaction.retention"),
    ("kvorum-corruption-check-time", "spec.corruptionCheck.intervalSeconds"),
    ("kvorum-managed-membership", "spec.membership"),
];

/// A non-negative Kubernetes quantity.
const QUANTITY_PATTERN: &str = r"^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$";

/// Returns each variable that `spec.pod.env` must not set, with its error message.
pub fn reserved_variables() -> impl Iterator<Item = (String, String)> {
    let reserved = RESERVED_FLAGS.iter().map(|flag| (*flag, RESERVED_HINT.to_owned()));
    let fields =
        FIELD_FLAGS.iter().map(|(flag, field)| (*flag, format!("remove it and set {field} instead")));
    let tls = TLS_FLAGS.iter().map(|flag| (*flag, TLS_HINT.to_owned()));
    reserved.chain(fields).chain(tls).map(|(flag, hint)| {
        let prefix = if flag.starts_with("kvorum-") { "" } else { "ETCD_" };
        let name = format!("{prefix}{}", flag.to_uppercase().replace('-', "_"));
        let message = format!("spec.pod.env sets {name}: {hint}");
        (name, message)
    })
}

/// Adds the rules to the schema of the whole resource.
pub(crate) fn add_rules(root: &mut JSONSchemaProps) {
    let rules = [
        (&[][..], vec![shrink_rule()]),
        (&[], auth_rules()),
        (&[], source_rules()),
        (&["spec", "replicas"], vec![zero_replicas_rule()]),
        (&["spec", "storage"], vec![growth_rule(), direction_rule()]),
        (&["spec", "storage", "size"], vec![minimum_size_rule()]),
        (&["spec", "pod", "extraArgs"], flag_rules(RESERVED_FLAGS, RESERVED_HINT)),
        (&["spec", "pod", "extraArgs"], flag_rules(TLS_FLAGS, TLS_HINT)),
        (&["spec", "pod", "env"], variable_rules()),
    ];
    for (path, rules) in rules {
        field(root, path).x_kubernetes_validations.get_or_insert_default().extend(rules);
    }
    platform::add_rules(root);
    for kind in ["limits", "requests"] {
        let values = &mut field(root, &["spec", "pod", "resources", kind]).additional_properties;
        if let Some(JSONSchemaPropsOrBool::Schema(quantity)) = values {
            quantity.pattern = Some(QUANTITY_PATTERN.to_owned());
        }
    }
}

/// Returns the schema at `path`. The segment `*` selects the items of a list or the values of a map.
fn field<'a>(root: &'a mut JSONSchemaProps, path: &[&str]) -> &'a mut JSONSchemaProps {
    path.iter().fold(root, |schema, name| {
        match (*name, &mut schema.items, &mut schema.additional_properties) {
            ("*", Some(JSONSchemaPropsOrArray::Schema(inner)), _)
            | ("*", _, Some(JSONSchemaPropsOrBool::Schema(inner))) => &mut **inner,
            _ => schema
                .properties
                .as_mut()
                .and_then(|fields| fields.get_mut(*name))
                .expect("the spec has this field"),
        }
    })
}

fn rule(rule: impl Into<String>, message_expression: impl Into<String>) -> ValidationRule {
    ValidationRule {
        rule: rule.into(),
        message_expression: Some(message_expression.into()),
        ..ValidationRule::default()
    }
}

/// A size that was never provisioned can be reverted. A smaller one might not fit the existing data.
fn shrink_rule() -> ValidationRule {
    let rule = rule(
        "!has(oldSelf.status) || !has(oldSelf.status.provisionedSize) \
         || self.spec.storage.size == oldSelf.spec.storage.size \
         || has(self.spec.storage.allowShrink) && self.spec.storage.allowShrink \
         || quantity(self.spec.storage.size).compareTo(quantity(oldSelf.status.provisionedSize)) >= 0",
        "'spec.storage.size is %s: volumes cannot shrink; use %s or more, or set spec.storage.allowShrink to \
         replace them'.format([self.spec.storage.size, oldSelf.status.provisionedSize])",
    );
    ValidationRule { field_path: Some(".spec.storage.size".to_owned()), ..rule }
}

/// The schema's minimum refuses zero too, but cannot say what to do.
fn zero_replicas_rule() -> ValidationRule {
    rule("self != 0", format!("'spec.replicas is 0: {ZERO_REPLICAS_HINT}'"))
}

fn direction_rule() -> ValidationRule {
    rule(
        "!has(self.autoGrow) || !has(self.allowShrink) || !self.allowShrink",
        "'spec.storage.allowShrink is true: remove it, or remove spec.storage.autoGrow until the volumes have shrunk'",
    )
}

fn growth_rule() -> ValidationRule {
    rule(
        "!has(self.autoGrow) || quantity(self.autoGrow.maxSize).compareTo(quantity(self.size)) >= 0",
        "'spec.storage.autoGrow.maxSize is %s: must be at least spec.storage.size, which is %s'\
         .format([self.autoGrow.maxSize, self.size])",
    )
}

/// A source can be removed once it is not read any more. It can be added again then, so that a rollback succeeds.
///
/// A restore can also be added and removed while it has `ifAvailable`, or while the operator asks what data to start with.
fn source_rules() -> Vec<ValidationRule> {
    let is_optional = "has(R.spec.bootstrap.restore.ifAvailable) && R.spec.bootstrap.restore.ifAvailable";
    let is_asked = "has(STATUS.storeCheck) || has(STATUS.lastFailure) && STATUS.lastFailure.reason == 'RestorePointDiffers'";
    // The cluster has started without the source, which had `ifAvailable` then.
    let is_ignored = "has(oldSelf.status) && has(oldSelf.status.clusterId) && !has(STATUS)";
    let restore = SourceRule {
        field: "restore",
        status: "restore",
        is_changeable: format!("STATUS.phase == 'Completed' || {is_asked}"),
        may_add: is_optional.replace("R.", "self."),
        may_remove: format!("{} || {is_ignored}", is_optional.replace("R.", "oldSelf.")),
        added: "cannot be added to an existing cluster without ifAvailable",
        removed: "the restore has not completed",
    };
    let migrate = SourceRule {
        field: "migrate",
        status: "migration",
        is_changeable: "STATUS.phase == 'Completed' && (!has(STATUS.switch) || STATUS.switch.mode in ['Idle', 'Finished'])".to_owned(),
        may_add: "false".to_owned(),
        may_remove: "false".to_owned(),
        added: "cannot be added to an existing cluster",
        removed: "the migration is not promoted and finished",
    };
    [restore, migrate].iter().flat_map(SourceRule::rules).collect()
}

/// When a source in `spec.bootstrap` may come and go. In the expressions, `STATUS` stands for its stored status.
struct SourceRule {
    field: &'static str,
    status: &'static str,
    /// Allows both, if the status exists.
    is_changeable: String,
    may_add: String,
    may_remove: String,
    added: &'static str,
    removed: &'static str,
}

impl SourceRule {
    fn rules(&self) -> [ValidationRule; 2] {
        let Self { field, status, is_changeable, may_add, may_remove, added, removed } = self;
        let [has, had] =
            ["self", "oldSelf"].map(|resource| format!("has({resource}.spec.bootstrap.{field})"));
        let is_changeable = format!(
            "has(oldSelf.status) && has(STATUS) && ({is_changeable} \
             || has(STATUS.lastFailure) && STATUS.lastFailure.reason == 'ExistingDataKept')"
        );
        let added = format!("{added}; create a new cluster with it, or use spec.recovery.restore");
        let removed =
            format!("cannot be removed while {removed}; to take other data, use spec.recovery.restore");
        [
            (format!("{had} || !{has} || {may_add}"), added),
            (format!("{has} || !{had} || {may_remove}"), removed),
        ]
        .map(|(is_allowed, problem)| ValidationRule {
            rule: format!("{is_allowed} || {is_changeable}")
                .replace("STATUS", &format!("oldSelf.status.{status}")),
            message: Some(format!("spec.bootstrap.{field} {problem}")),
            reason: Some("FieldValueForbidden".to_owned()),
            field_path: Some(".spec.bootstrap".to_owned()),
            ..ValidationRule::default()
        })
    }
}

/// Rejects two settings that would let anonymous clients in, unless the stored resource already has them.
fn auth_rules() -> Vec<ValidationRule> {
    let level = "has(R.spec.auth) && has(R.spec.featureLevel) && R.spec.featureLevel == 0";
    let shared_name = "has(R.spec.auth) && has(R.spec.auth.users) && has(R.spec.tls) && !has(R.spec.tls.secrets) \
        && (self.metadata.name + '-client') in R.spec.auth.users.map(user, user.name)";
    let rules = [
        (level, "'spec.featureLevel is 0: spec.auth needs level 1; remove the field'"),
        (
            shared_name,
            "'spec.auth.users lists %s-client, the common name of the shared client certificate: every \
             application could act as this user; use another name'.format([self.metadata.name])",
        ),
    ];
    let rules = rules.into_iter().flat_map(|(is_wrong, message)| {
        let [new, old] = ["self.", "oldSelf."].map(|resource| is_wrong.replace("R.", resource));
        let on_create = rule(format!("oldSelf.hasValue() || !({new})"), message);
        [
            ValidationRule { optional_old_self: Some(true), ..on_create },
            rule(format!("!({new}) || {old}"), message),
        ]
    });
    rules.collect()
}

/// Rejects a new schedule whose `maxAge` could be meant as months. An admission policy of the operator's chart rejects
/// such an update, because a forced sync would answer this rule by deleting the schedule.
pub(crate) fn retention_rule() -> ValidationRule {
    let rule = rule(
        "oldSelf.hasValue() || !has(self.spec.retention) || !has(self.spec.retention.maxAge) \
         || !self.spec.retention.maxAge.matches('^([1-9]|1[0-9]|2[0-4])m$')",
        "'spec.retention.maxAge is %s, which means minutes: use days for months, such as 186d for 6 months, or at \
         least 25m'.format([self.spec.retention.maxAge])",
    );
    ValidationRule { optional_old_self: Some(true), ..rule }
}

fn minimum_size_rule() -> ValidationRule {
    let rule = rule(
        format!(
            "quantity(self).compareTo(quantity('{STORAGE_SIZE_MIN}')) >= 0 \
             || (oldSelf.hasValue() && self == oldSelf.value())"
        ),
        format!("'spec.storage.size is ' + self + ': must be at least {STORAGE_SIZE_MIN}, such as 8Gi'"),
    );
    ValidationRule { optional_old_self: Some(true), ..rule }
}

/// A new list and a changed list have separate rules, so that the cost estimate knows the old list's length.
fn flag_rules(flags: &[&str], hint: &str) -> Vec<ValidationRule> {
    let reserved = format!("arg.matches('^--?({})(=|$)')", flags.join("|"));
    let added = format!("{reserved} && !(arg in oldSelf)");
    let message = |filter: &str| {
        format!("'spec.pod.extraArgs contains %s: {hint}'.format([self.filter(arg, {filter})[0]])")
    };
    let on_create = rule(format!("oldSelf.hasValue() || !self.exists(arg, {reserved})"), message(&reserved));
    let on_update = rule(format!("!self.exists(arg, {added})"), message(&added));
    vec![ValidationRule { optional_old_self: Some(true), ..on_create }, on_update]
}

/// The API server skips these rules while the list is unchanged.
fn variable_rules() -> Vec<ValidationRule> {
    let rules = reserved_variables().map(|(name, message)| ValidationRule {
        rule: format!("!self.exists(variable, variable.name == '{name}')"),
        message: Some(message),
        ..ValidationRule::default()
    });
    rules.collect()
}
