//! Runs the jobs of a restore or migration as child processes. Like members, they outlive a killed operator.
//!
//! A job exists for as long as its `job.json` does. Its log stays afterwards.

use std::net::TcpListener;
use std::path::Path;
use std::{fs, io};

use jiff::Timestamp;
use kvorum_api::ConditionReason::{ImportFailed, SourceInvalid};
use kvorum_api::{Bootstrap, ImportFailure};
use kvorum_core::text;
use kvorum_planner::helper::{Failure, HelperReason, result_state};
use kvorum_planner::import::{Job, JobKind, JobRequest, JobState, Jobs, failure, job_kinds};
use kvorum_planner::in_place::job_source;
use kvorum_planner::observed::{Observed, PodState};
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use super::process::StartedWith;
use super::{Local, folder};
use crate::objects::access::Access;
use crate::objects::import::{migration_access, restore_variables, target_access};
use crate::objects::store::{identity_access, restore_access};

const RECORD_FILE: &str = "job.json";
const RESULT_FILE: &str = "result.json";

/// Inherited variables with these prefixes are meant for another cluster, and would conflict with the flags.
const CLIENT_VARIABLES: [&str; 3] = ["ETCDCTL_", "KVORUMCTL_", "KVORUM_SOURCE_"];

#[derive(Serialize, Deserialize)]
struct JobRecord {
    key: String,
    created: Timestamp,
    address: Option<String>,
}

impl Local {
    pub(super) fn read_jobs(&self, observed: &Observed) -> io::Result<Jobs> {
        let mut jobs = Jobs::new();
        for kind in job_kinds(observed) {
            jobs.extend(self.read_job(&kind.name(&observed.cluster.name))?.map(|job| (kind, job)));
        }
        Ok(jobs)
    }

    fn read_job(&self, name: &str) -> io::Result<Option<Job>> {
        let home = self.folder.home(name);
        let Some(record) = folder::read::<JobRecord>(&home.join(RECORD_FILE))? else { return Ok(None) };
        let (state, finished) = match self.processes.state(name) {
            Some(PodState::Running) => (JobState::Running, None),
            Some(PodState::Stopping) => (JobState::Stopping, None),
            _ => read_result(name, &home),
        };
        let since = finished.unwrap_or(record.created);
        Ok(Some(Job { key: record.key, state, since, address: record.address }))
    }

    pub(super) fn start_job(&self, request: &JobRequest, observed: &Observed) -> Result<(), ImportFailure> {
        let name = request.kind.name(&observed.cluster.name);
        let (bootstrap, field) = job_source(observed, request);
        let target = if request.kind.is_read_only() { Access::default() } else { member_access(observed) };
        let mut access = target.and(source_access(&bootstrap, request.kind, field)?);
        access.env.extend(bootstrap.transfer_pod.iter().flat_map(|pod| pod.env.clone()));
        access.env.extend(restore_variables(observed, &bootstrap));
        self.spawn_job(&name, request, &access)
            .map_err(|error| failure(ImportFailed, format!("cannot start {name}: {error}")))
    }

    fn spawn_job(&self, name: &str, request: &JobRequest, access: &Access) -> io::Result<()> {
        let home = self.folder.home(name);
        let scratch = self.folder.data(name);
        let mut command = Command::new(&self.ctl);
        for (variable, _) in std::env::vars_os() {
            if CLIENT_VARIABLES.iter().any(|prefix| variable.to_string_lossy().starts_with(prefix)) {
                command.env_remove(variable);
            }
        }
        let secrets = self.secrets_dir();
        command.args(&request.args).args(arguments(access, &secrets)).envs(environment(access, &secrets)?);
        command.arg(format!("--result-file={}", home.join(RESULT_FILE).display()));
        command.arg(format!("--scratch-dir={}", scratch.display()));
        let address = (request.kind == JobKind::Follow).then(free_address).transpose()?;
        command.args(address.iter().map(|address| format!("--status-listen={address}")));

        fs::create_dir_all(scratch)?;
        ignore_missing(fs::remove_file(home.join(RESULT_FILE)))?;
        let record = JobRecord { key: request.key.clone(), created: Timestamp::now(), address };
        folder::write(&home.join(RECORD_FILE), &record)?;
        self.processes.start(&self.folder, name, command, StartedWith::default()).inspect_err(|_| {
            // Otherwise the job would be reported as a crash, without this error.
            let _ = fs::remove_file(home.join(RECORD_FILE));
        })
    }

    /// Stops a running job, or removes a finished one.
    pub(super) fn remove_job(&self, name: &str) -> io::Result<()> {
        self.processes.stop(name);
        if self.processes.state(name).is_some() {
            return Ok(());
        }
        ignore_missing(fs::remove_dir_all(self.folder.data(name)))?;
        ignore_missing(fs::remove_file(self.folder.home(name).join(RECORD_FILE)))
    }
}

/// Returns the state of a job whose process has exited, and the time of its result.
fn read_result(name: &str, home: &Path) -> (JobState, Option<Timestamp>) {
    let path = home.join(RESULT_FILE);
    let state = fs::read_to_string(&path).ok().and_then(|text| result_state(&text)).unwrap_or_else(|| {
        let message = format!("{name} exited without a result; see {}", home.join("log").display());
        JobState::Failed(Failure { reason: HelperReason::PodFailed, message })
    });
    let modified = fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
    (state, modified.and_then(|time| time.try_into().ok()))
}

/// Addresses the voters directly, because there is no client Service.
fn member_access(observed: &Observed) -> Access {
    let voters = observed.running().filter(|(_, member)| !member.learner);
    let urls: Vec<_> = voters.filter_map(|(name, _)| observed.member(name).client_url()).collect();
    let mut access = target_access(observed);
    access.args.retain(|argument| !argument.starts_with("--endpoints="));
    access.args.push(format!("--endpoints={}", urls.join(",")));
    access
}

fn source_access(bootstrap: &Bootstrap, kind: JobKind, field: &str) -> Result<Access, ImportFailure> {
    let Some(restore) = &bootstrap.restore else { return Ok(migration_access(bootstrap)) };
    match (&restore.directory, &restore.store) {
        (Some(path), _) => {
            let store = Access { args: vec![format!("--store=file://{path}")], ..Access::default() };
            Ok(store.and(identity_access(restore.identity_secret.as_deref())))
        }
        (_, Some(store)) if store.url.is_some() => Ok(restore_access(store, restore, kind)),
        (None, None) if restore.backup.is_none() && restore.schedule.is_none() => Ok(Access::default()),
        _ => Err(failure(
            SourceInvalid,
            format!(
                "{field} names a backup, schedule or PVC, which needs Kubernetes; use directory or store.url"
            ),
        )),
    }
}

/// Returns the flags, with each path in a mounted Secret replaced by the local one.
pub(super) fn arguments(access: &Access, secrets: &Path) -> Vec<String> {
    let localize = |argument: &str| {
        let (flag, path) = argument.split_once('=')?;
        let (directory, key) = path.rsplit_once('/')?;
        let mount = access.mounts.iter().find(|mount| mount.mount_path == directory)?;
        let volume = access.volumes.iter().find(|volume| volume.name == mount.name)?;
        let secret = volume.secret.as_ref()?.secret_name.as_ref()?;
        Some(format!("{flag}={}", secrets.join(secret).join(key).display()))
    };
    access.args.iter().map(|argument| localize(argument).unwrap_or_else(|| argument.clone())).collect()
}

/// Resolves the variables as a kubelet would, but drops the newline that editors add to a file.
fn environment(access: &Access, secrets: &Path) -> io::Result<Vec<(String, String)>> {
    let explain = |path: &Path, error: io::Error| io::Error::other(format!("{}: {error}", path.display()));
    let read = |path: &Path| text::read_password(path).map_err(|error| explain(path, error));
    let mut variables = Vec::new();
    for secret in access.env_from.iter().filter_map(|source| source.secret_ref.as_ref()) {
        let directory = secrets.join(&secret.name);
        for entry in fs::read_dir(&directory).map_err(|error| explain(&directory, error))? {
            let key = entry?.file_name().to_string_lossy().into_owned();
            if !key.starts_with('.') {
                variables.push((key.clone(), read(&directory.join(key))?));
            }
        }
    }
    for variable in &access.env {
        let value = match variable.value_from.as_ref().and_then(|source| source.secret_key_ref.as_ref()) {
            Some(secret) => Some(read(&secrets.join(&secret.name).join(&secret.key))?),
            None => variable.value.clone(),
        };
        variables.extend(value.map(|value| (variable.name.clone(), value)));
    }
    Ok(variables)
}

/// If another program takes the port first, the job fails and its retry gets a new one.
fn free_address() -> io::Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
