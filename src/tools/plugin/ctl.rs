//! `ctl`: runs kvorumctl in this process, with forwarded ports and the cluster's credentials.

use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::os::fd::AsRawFd;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kvorum_api::{KvorumCluster, KvorumClusterStatus, MemberHealth, MemberRole, MemberStatus};
use kvorum_client::{Identity, Tls};
use kvorum_ctl::Remote;
use kvorum_planner::names::CLIENT_PORT;

use crate::cli::Target;
use crate::forward::Forward;
use crate::session::{Session, see_status, status_of};
use crate::{members, output};

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Connect to this member instead of the leader
    #[arg(short, long)]
    member: Option<String>,
    /// The etcdctl command and its flags
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<u8> {
    ensure!(session.format.is_none(), "--output does not apply to ctl; put `-w json` after `--`");
    let cluster = session.cluster(args.target.cluster.as_deref()).await?;
    let status = status_of(&cluster);
    let member = match &args.member {
        Some(name) => members::find(&status, name)?,
        None => default_member(&cluster, &status)?,
    };
    execute(session, &cluster, &[member], args.command, None).await
}

/// Runs a kvorumctl command with `endpoints` as its endpoints, and returns its exit code.
pub(crate) async fn execute(
    session: &Session,
    cluster: &KvorumCluster,
    endpoints: &[&MemberStatus],
    command: Vec<OsString>,
    remote: Option<Remote>,
) -> Result<u8> {
    let (status, access) = (status_of(cluster), Access::load(session, cluster).await?);
    let mut flags = access.flags(endpoints);
    // Root rather than the operator's credential, which would bypass managed membership.
    if let Some(auth) = status.auth.as_ref().filter(|auth| auth.enabled)
        && !["user", "cert", "auth-jwt-token", "credential-file"].iter().any(|flag| is_set(&command, flag))
    {
        let source = &auth.root_password_secret_ref;
        let password = secret_text(&session.get(&source.name).await?, &source.key)?;
        flags.push(("user", format!("root:{password}")));
    }
    let has_source_users = status
        .migration
        .as_ref()
        .and_then(|migration| migration.switch.as_ref())
        .is_some_and(|switch| switch.mode != kvorum_api::SwitchMode::Finished);
    let may_need_user = has_source_users && !is_set(&command, "user");
    flags.retain(|(flag, _)| !has_flag(&command, flag));
    // `--cluster` connects to every member under its advertised name.
    let mut forwards = Vec::new();
    for member in &status.members {
        let forward = Forward::open(session, &member.name, CLIENT_PORT).await?;
        flags
            .push(("connect-to", format!("{}:{CLIENT_PORT}={}", access.host(&member.name), forward.address)));
        forwards.push(forward);
    }
    let flags = flags.into_iter().map(|(flag, value)| OsString::from(format!("--{flag}={value}")));
    let argv = ["kvorumctl".into()].into_iter().chain(flags).chain(command);
    let typed = session.line.passing_through();
    let code = tokio::task::spawn_blocking(|| kvorum_ctl::run_for(typed, argv, remote)).await?;
    forwards.iter().filter_map(|forward| forward.failure.get()).for_each(output::note);
    if code != 0 && may_need_user {
        output::note(
            "The source's users apply until the migration is finished. If access was denied, pass --user or set ETCDCTL_USER.",
        );
    }
    Ok(code)
}

pub(crate) fn default_member<'a>(
    cluster: &KvorumCluster,
    status: &'a KvorumClusterStatus,
) -> Result<&'a MemberStatus> {
    let name = cluster.name_any();
    ensure!(!cluster.spec.hibernate, "{name} is hibernated; set spec.hibernate to false first");
    let rank = |member: &&MemberStatus| {
        (
            member.health == MemberHealth::Healthy,
            member.leader,
            member.role == MemberRole::Voter,
            member.node.is_some(),
        )
    };
    let best = status.members.iter().max_by_key(rank);
    best.with_context(|| format!("{name} has no members yet; {}", see_status(cluster)))
}

/// Returns the members, with [`default_member`] first.
pub(crate) fn all_members<'a>(
    cluster: &KvorumCluster,
    status: &'a KvorumClusterStatus,
) -> Result<Vec<&'a MemberStatus>> {
    let first = default_member(cluster, status)?;
    let others = status.members.iter().filter(|member| member.name != first.name);
    Ok(std::iter::once(first).chain(others).collect())
}

fn has_flag(command: &[OsString], flag: &str) -> bool {
    let mut words = command.iter().map(|word| word.to_string_lossy()).take_while(|word| word != "--");
    words.any(|word| word.strip_prefix("--").and_then(|rest| rest.split('=').next()) == Some(flag))
}

fn is_set(command: &[OsString], flag: &str) -> bool {
    let variable = format!("ETCDCTL_{}", flag.to_uppercase().replace('-', "_"));
    has_flag(command, flag) || std::env::var_os(variable).is_some()
}

pub(crate) fn secret_text(secret: &Secret, key: &str) -> Result<String> {
    let name = secret.name_any();
    let value = secret.data.as_ref().and_then(|data| data.get(key));
    let value = value.with_context(|| format!("Secret {name} has no key {key}"))?;
    String::from_utf8(value.0.clone())
        .ok()
        .with_context(|| format!("key {key} of Secret {name} is not UTF-8"))
}

/// The DNS names and client certificate of a cluster.
pub(crate) struct Access {
    domain: String,
    /// The CA, certificate and key. The files are unlinked, so they vanish even if the plugin is killed.
    tls_files: Option<[File; 3]>,
}

impl Access {
    pub(crate) async fn load(session: &Session, cluster: &KvorumCluster) -> Result<Self> {
        let name = cluster.name_any();
        let mut access =
            Self { domain: format!("{name}-members.{}.svc", session.namespace()), tls_files: None };
        if status_of(cluster).endpoints.first().is_some_and(|url| url.starts_with("https://")) {
            let secret = session.get(&kvorum_planner::tls::client_secret_name(&name)).await?;
            let file = |key: &str| -> Result<File> {
                let mut file = tempfile::tempfile()?;
                file.write_all(secret_text(&secret, key)?.as_bytes())?;
                Ok(file)
            };
            access.tls_files = Some([file("ca.crt")?, file("tls.crt")?, file("tls.key")?]);
        }
        Ok(access)
    }

    pub(crate) fn host(&self, member: &str) -> String {
        format!("{member}.{}", self.domain)
    }

    pub(crate) fn tls(&self) -> Tls {
        let Some([ca, certificate, key]) = self.paths() else { return Tls::default() };
        let identity = Identity { certificate: certificate.into(), key: key.into() };
        Tls { ca: Some(ca.into()), identity: Some(identity), by_default: true, ..Tls::default() }
    }

    fn flags(&self, members: &[&MemberStatus]) -> Vec<(&'static str, String)> {
        let scheme = if self.tls_files.is_some() { "https" } else { "http" };
        let url = |member: &&MemberStatus| format!("{scheme}://{}:{CLIENT_PORT}", self.host(&member.name));
        let endpoint = ("endpoints", members.iter().map(url).collect::<Vec<_>>().join(","));
        ["cacert", "cert", "key"]
            .into_iter()
            .zip(self.paths().into_iter().flatten())
            .chain([endpoint])
            .collect()
    }

    fn paths(&self) -> Option<[String; 3]> {
        Some(self.tls_files.as_ref()?.each_ref().map(|file| format!("/dev/fd/{}", file.as_raw_fd())))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn flags_are_recognized_only_before_the_separator() {
        let cases = [
            ("get a --user=b", true),
            ("--user b get a", true),
            ("user list", false),
            ("put -- a --user", false),
        ];
        for (line, expected) in cases {
            let words: Vec<_> = line.split(' ').map(Into::into).collect();
            assert_eq!(super::has_flag(&words, "user"), expected, "{line}");
        }
    }
}
