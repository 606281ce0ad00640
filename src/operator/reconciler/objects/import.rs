//! The Pods of a restore or migration.

use k8s_openapi::api::core::v1::{EnvVar, EnvVarSource, Pod, SecretKeySelector};
use kube::ResourceExt;
use kvorum_api::{Bootstrap, HelperPodSettings};
use kvorum_core::transfer::{ACCEPT_VARIABLE, FLOOR_TIME_VARIABLE};
use kvorum_planner::import::{JobKind, JobRequest, accept};
use kvorum_planner::names::{MemberName, with_scheme};
use kvorum_planner::observed::{Identity, Observed};

use super::access::{Access, Credential, cluster_access, variable};
use super::helper::{Helper, Scratch};
use super::{Image, owner};

/// The annotation that holds [`JobRequest::key`].
pub(crate) const JOB_KEY: &str = "kvorum.dev/import-key";

const SOURCE_CA: &str = "/etc/kvorum/source-ca";
const SOURCE_CERTIFICATE: &str = "/etc/kvorum/source-tls";
const SOURCE_USER: &str = "/etc/kvorum/source-user";

/// Builds a Pod that runs once. The operator retries a transfer itself, and never retries a promotion.
pub(crate) fn import_pod(
    observed: &Observed,
    request: &JobRequest,
    source: Access,
    settings: &HelperPodSettings,
    image: &Image,
) -> Pod {
    let Identity { name, namespace, uid } = &observed.cluster;
    let mut pod = Helper {
        name: request.kind.name(name),
        namespace,
        cluster: name,
        cluster_spec: &observed.spec,
        component: request.kind.component(),
        owner: owner(name, uid),
        settings,
        image,
        args: request.args.clone(),
        access: if request.kind.is_read_only() { source } else { target_access(observed).and(source) },
        restart_policy: "Never",
        scratch: Scratch::EmptyDir,
        serves_status: request.kind == JobKind::Follow,
    }
    .pod();
    pod.annotations_mut().insert(JOB_KEY.to_owned(), request.key.clone());
    pod
}

/// Returns the variables that give a job the risks that it may take, and the time of the revision floor.
pub(crate) fn restore_variables(observed: &Observed, bootstrap: &Bootstrap) -> impl Iterator<Item = EnvVar> {
    let variables = [
        (ACCEPT_VARIABLE, accept::accepted(observed, bootstrap)),
        (FLOOR_TIME_VARIABLE, observed.memory().floor_time().map(|time| time.to_string())),
    ];
    variables.into_iter().filter_map(|(name, value)| Some(variable(name, value?)))
}

/// Returns the access to the cluster that receives the data.
pub(crate) fn target_access(observed: &Observed) -> Access {
    let Identity { name, namespace, .. } = &observed.cluster;
    let mut access =
        cluster_access(name, namespace, &observed.spec, &observed.last_status, Credential::Operator);
    let https = access.args.iter().any(|argument| argument.starts_with("--endpoints=https:"));
    let members = observed.job_members().into_iter().filter_map(|member| MemberName::parse(name, member));
    let urls: Vec<_> =
        members.map(|member| with_scheme(&observed.addressing.client_url(&member), https)).collect();
    if !urls.is_empty() {
        access.args.retain(|argument| !argument.starts_with("--endpoints="));
        access.args.push(format!("--endpoints={}", urls.join(",")));
    }
    access
}

/// Returns what a member needs to forward requests to the source, with flags as `kvorumctl` names them.
///
/// The Secrets are optional and are read only as files, so that deleting them after the migration stops no member.
pub(crate) fn forwarding_access(bootstrap: &Bootstrap) -> Access {
    let Some(migrate) = bootstrap.migrate.as_ref().filter(|migrate| migrate.forward) else {
        return Access::default();
    };
    let mut access = Access { env: Vec::new(), ..migration_access(bootstrap) };
    access.args.push(format!("--source-endpoints={}", migrate.endpoints.join(",")));
    let server_name = migrate.tls.as_ref().and_then(|tls| tls.server_name.as_ref());
    access.args.extend(server_name.map(|name| format!("--source-server-name={name}")));
    if let Some(secret) = &migrate.credentials_secret {
        access = access.and(Access::secret("source-user", secret, SOURCE_USER));
        access.args.push(format!("--source-user-file={SOURCE_USER}/username"));
        access.args.push(format!("--source-password-file={SOURCE_USER}/password"));
    }
    for volume in &mut access.volumes {
        volume.name.insert_str(0, "kvorum-");
        volume.secret.get_or_insert_default().optional = Some(true);
    }
    access.mounts.iter_mut().for_each(|mount| mount.name.insert_str(0, "kvorum-"));
    access
}

/// Converts a flag of [`forwarding_access`] to the server's variable. Kvorum 0.2 would exit on an unknown flag.
pub(crate) fn server_variable(argument: &str) -> Option<(String, &str)> {
    let (flag, value) = argument.strip_prefix("--")?.split_once('=')?;
    Some((format!("KVORUM_{}", flag.to_uppercase().replace('-', "_")), value))
}

pub(super) fn mount_source(pod: &mut Pod, bootstrap: &Bootstrap) {
    let access = forwarding_access(bootstrap);
    if access.args.is_empty() {
        return;
    }
    let Some(spec) = &mut pod.spec else { return };
    spec.volumes.get_or_insert_default().extend(access.volumes);
    let member = &mut spec.containers[0];
    member.volume_mounts.get_or_insert_default().extend(access.mounts);
    // Kubernetes would expand `$(NAME)` in a value.
    let variables = access.args.iter().filter_map(|argument| server_variable(argument));
    let variables = variables.map(|(name, value)| EnvVar {
        name,
        value: Some(value.replace('$', "$$")),
        value_from: None,
    });
    member.env.get_or_insert_default().extend(variables);
}

/// Returns the certificates and credentials for the source of a migration.
pub(crate) fn migration_access(bootstrap: &Bootstrap) -> Access {
    let mut access = Access::default();
    let Some(migrate) = &bootstrap.migrate else { return access };
    let tls = migrate.tls.clone().unwrap_or_default();
    if let Some(secret) = &tls.ca_secret {
        access = access.and(Access::secret_key("source-ca", secret, "ca.crt", SOURCE_CA));
        access.args.push(format!("--source-cacert={SOURCE_CA}/ca.crt"));
    }
    if let Some(secret) = &tls.cert_secret {
        access = access.and(Access::secret("source-tls", secret, SOURCE_CERTIFICATE));
        access.args.push(format!("--source-cert={SOURCE_CERTIFICATE}/tls.crt"));
        access.args.push(format!("--source-key={SOURCE_CERTIFICATE}/tls.key"));
    }
    if let Some(secret) = &migrate.credentials_secret {
        access.env.push(secret_variable("KVORUM_SOURCE_USER", secret, "username"));
        access.env.push(secret_variable("KVORUM_SOURCE_PASSWORD", secret, "password"));
    }
    access
}

fn secret_variable(name: &str, secret: &str, key: &str) -> EnvVar {
    let selector = SecretKeySelector { name: secret.to_owned(), key: key.to_owned(), optional: None };
    let source = EnvVarSource { secret_key_ref: Some(selector), ..EnvVarSource::default() };
    EnvVar { name: name.to_owned(), value: None, value_from: Some(source) }
}
