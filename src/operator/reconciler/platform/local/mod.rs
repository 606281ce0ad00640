//! The local platform: members are child processes on loopback, the state is in a directory, and the spec is in a
//! manifest file. It reconciles as on Kubernetes, and needs only this program and the server beside it.
//!
//! ```text
//! DIR/cluster.json           the cluster's identity, and the spec that was last accepted
//! DIR/status.json            the status, as `kubectl get -o json` would show it
//! DIR/members/NAME/mark.json the volume's annotations
//! DIR/members/NAME/ephemeral an empty file, if the directory is deleted with its member
//! DIR/members/NAME/data      the member's data directory
//! DIR/members/NAME/log       the member's output
//! DIR/secrets/NAME/KEY       certificates and credentials
//! DIR/discovery              the data and log of the discovery service, if the bootstrap uses one
//! DIR/jobs/NAME              the log, result and scratch space of a restore or migration
//! ```

mod document;
mod folder;
mod import;
mod process;
mod records;
mod run;
mod screen;
mod shell;
pub(crate) mod secrets;

use std::collections::BTreeMap;
use std::path::PathBuf;

use jiff::Timestamp;
use kvorum_api::{ImportFailure, KvorumClusterStatus, RetentionPolicy};
use kvorum_planner::arguments::{Place, arguments, environment};
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::import::{JobKind, JobRequest, Jobs};
use kvorum_planner::names::{Addressing, MemberName, REPLACE, RESTART, discovery_name};
use kvorum_planner::observed::{Confirmed, Identity, Member, Observed, Registry, VolumeAnnotations};
use kvorum_planner::step::{OwnedResources, StartOptions, Step};
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::folder::Folder;
use self::process::{Processes, StartedWith};
use self::secrets::SecretDirectory;
use super::{Event, Platform, PlatformError, Report, Secret, SecretData};
use crate::objects::import::{forwarding_access, server_variable};

pub(crate) use folder::FIRST_BASE_PORT;
pub(crate) use run::run_from_port;
pub use run::{Error, Options, run};

/// One cluster on this machine.
struct Local {
    folder: Folder,
    server: PathBuf,
    /// The path of `kvorumctl`, which runs the discovery service and the import jobs.
    ctl: PathBuf,
    processes: Processes,
    /// The events that have not been printed yet, oldest first.
    events: Mutex<Vec<Event>>,
    /// Notified when a status or an event is published.
    published: Notify,
    status: Mutex<KvorumClusterStatus>,
}

impl Local {
    fn restart_value(&self) -> Option<String> {
        self.folder.cluster().asks.get(RESTART).filter(|value| !value.is_empty()).cloned()
    }

    fn addressing(&self) -> Addressing {
        Addressing::Loopback { base_port: self.folder.cluster().base_port }
    }

    fn secrets_dir(&self) -> PathBuf {
        self.folder.members().with_file_name("secrets")
    }

    fn start(&self, effective: &EffectiveSpec, start_options: &StartOptions) -> Result<(), PlatformError> {
        let member = &start_options.member;
        self.folder
            .make_volume(
                member,
                start_options.annotations_to_write(),
                effective.spec.storage.medium.is_some(),
            )
            .map_err(|error| failed("create the data directory of", member, error))?;
        let place = Place {
            data: self.folder.data(&member.to_string()).display().to_string(),
            secrets: self.secrets_dir().display().to_string(),
            listen_on: None,
            metrics_url: None,
            quota_bytes: effective.default_quota(None),
        };
        let arguments = arguments(&self.addressing(), &place, &effective.spec, start_options);
        let env = environment(&effective.spec);
        let has_default_compaction = env.iter().any(kvorum_planner::arguments::is_default_compaction);
        let env = env.into_iter().filter_map(|env| Some((env.name, env.value?)));
        let mut command = tokio::process::Command::new(&self.server);
        // Inherited `ETCD_` variables are meant for another server. A member rejects a variable that conflicts with a
        // flag.
        let inherited = std::env::vars_os().map(|(name, _)| name);
        for name in inherited.filter(|name| name.as_encoded_bytes().starts_with(b"ETCD_")) {
            command.env_remove(name);
        }
        command.args(arguments).envs(env);
        if start_options.settings.has_credentials() {
            let secret =
                self.secrets_dir().join(kvorum_planner::auth::credentials_secret_name(&effective.name));
            command.env(
                kvorum_planner::auth::CREDENTIALS_VARIABLE,
                secret.join(kvorum_planner::auth::HASHES_KEY),
            );
        }
        let source = import::arguments(&forwarding_access(&effective.spec.bootstrap), &self.secrets_dir());
        command.envs(source.iter().filter_map(|argument| server_variable(argument)));
        let started_with = StartedWith {
            settings: start_options.settings.clone(),
            holds: start_options.hold,
            has_default_compaction,
            restart: self.restart_value(),
        };
        let started = self.processes.start(&self.folder, &member.to_string(), command, started_with);
        started.map_err(|error| failed("start", member, error))
    }

    fn discovery(&self) -> String {
        discovery_name(&self.folder.cluster().name)
    }

    fn registry(&self) -> Registry {
        let service = self.processes.discovery_service(&self.folder.cluster().name, &self.addressing());
        Registry { service, token: None }
    }

    fn serve_discovery(
        &self,
        effective: &EffectiveSpec,
        token: &str,
        size: usize,
    ) -> Result<(), PlatformError> {
        let name = self.discovery();
        let url = self.addressing().discovery_url(&self.folder.cluster().name);
        let mut command = tokio::process::Command::new(&self.ctl);
        command.args(["discovery", "serve"]);
        command.arg(format!("--listen={}", url.strip_prefix("http://").unwrap_or(&url)));
        command.arg(format!("--data-dir={}", self.folder.data(&name).display()));
        command.arg(format!("--token={token}={size}"));
        let created = self.folder.make_discovery();
        let settings = effective.settings.of_discovery(token, size);
        let started_with = StartedWith { settings, ..StartedWith::default() };
        let started = created.and_then(|()| self.processes.start(&self.folder, &name, command, started_with));
        started.map_err(|error| PlatformError::new("start the discovery service", error))
    }

    /// Its data is deleted when the next discovery service starts.
    fn end_discovery(&self) {
        self.processes.stop(&self.discovery());
    }

    fn annotate(
        &self,
        volume_annotations: &BTreeMap<MemberName, VolumeAnnotations>,
    ) -> Result<(), PlatformError> {
        for (member, annotations) in volume_annotations {
            self.folder
                .write_annotations(member, annotations)
                .map_err(|error| failed("write the volume metadata of", member, error))?;
        }
        Ok(())
    }

    fn release(&self, member: &MemberName, policy: RetentionPolicy) -> Result<(), PlatformError> {
        let released = match policy {
            RetentionPolicy::Delete => self.folder.delete_volume(member),
            RetentionPolicy::Retain => self.folder.retire_volume(member),
        };
        released.map_err(|error| failed("release the data directory of", member, error))
    }

    fn publish_report(&self, report: &Report) -> Result<(), PlatformError> {
        // The other warnings also change the Ready condition, which is already shown.
        let mut warnings = report.warnings(&self.status.lock());
        let shown = ["AuthWithoutTLS", "RestoreRefused", "RestoreWarning", "LargestPrefixes", "LossAccepted"];
        warnings.retain(|warning| shown.contains(&warning.reason.as_str()));
        if *self.status.lock() != report.status {
            let written = self.folder.write_status(&report.status);
            written.map_err(|error| PlatformError::new("write the status", error))?;
            *self.status.lock() = report.status.clone();
        }
        self.events.lock().extend(warnings.into_iter().chain(report.event.clone()));
        self.published.notify_one();
        Ok(())
    }
}

fn failed(doing: &str, member: &MemberName, error: std::io::Error) -> PlatformError {
    PlatformError::new(format!("{doing} {member}"), error)
}

impl Platform for Local {
    /// The annotations of the volumes.
    type Found = Vec<(MemberName, VolumeAnnotations)>;

    async fn observe(&self) -> Result<(Observed, Self::Found), PlatformError> {
        let cluster = self.folder.cluster();
        // Read the processes first, so that each observed process has its volume.
        let processes = self.processes.members(&cluster.name, &self.addressing());
        let volumes = self
            .folder
            .volumes()
            .map_err(|error| PlatformError::new("read the member directories", error))?;
        let volume_annotations = volumes
            .iter()
            .filter_map(|(name, volume)| Some((name.clone(), volume.annotations.clone()?)))
            .collect();
        let name = cluster.name;
        let observed = Observed {
            cluster: Identity { name: name.clone(), namespace: "local".to_owned(), uid: cluster.uid },
            generation: cluster.generation,
            spec: cluster.spec,
            last_status: self.status.lock().clone(),
            now: Timestamp::now(),
            addressing: self.addressing(),
            members: Member::join(processes, volumes),
            replace_annotation: cluster.asks.get(REPLACE).cloned(),
            restart: self.restart_value(),
            registry: self.registry(),
            confirmed: Confirmed::read(&cluster.asks),
            ..Observed::empty()
        };
        Ok((observed, volume_annotations))
    }

    fn drifted(&self, found: &Self::Found, _: &EffectiveSpec, wanted: &OwnedResources) -> Vec<String> {
        let is_current = |name: &MemberName, annotations: &VolumeAnnotations| {
            found.iter().any(|(member, stored)| member == name && stored == annotations)
        };
        let drifted =
            wanted.volume_annotations.iter().filter(|(name, annotations)| !is_current(name, annotations));
        drifted.map(|(name, _)| format!("the volume metadata of {name}")).collect()
    }

    async fn perform(
        &self,
        step: &Step,
        effective: &EffectiveSpec,
        observed: &Observed,
        _: &Self::Found,
    ) -> Result<(), PlatformError> {
        match step {
            Step::Apply { owned_resources, .. } => self.annotate(&owned_resources.volume_annotations),
            Step::Annotate { volume_annotations } => self.annotate(volume_annotations),
            Step::Form { initial_members, .. } => {
                initial_members.iter().try_for_each(|start_options| self.start(effective, start_options))
            }
            Step::Start(start_options) => self.start(effective, start_options),
            Step::ServeDiscovery { token, size } => self.serve_discovery(effective, token, *size),
            Step::EndDiscovery => {
                self.end_discovery();
                Ok(())
            }
            Step::Grant { grants } => {
                let written = grants.iter().map(|grant| {
                    (&grant.member, self.folder.write_annotations(&grant.member, &grant.annotations))
                });
                written.into_iter().try_for_each(|(member, written)| {
                    written.map_err(|error| failed("write the volume metadata of", member, error))
                })
            }
            Step::Stop { member, .. } => {
                self.processes.stop(&member.to_string());
                Ok(())
            }
            // The directory outlasts the process, so a later step starts that again.
            Step::Restart { member, annotations, .. } => {
                self.annotate(&BTreeMap::from([(member.clone(), (**annotations).clone())]))?;
                self.processes.stop(&member.to_string());
                Ok(())
            }
            Step::ReleaseVolume { member, policy } => self.release(member, *policy),
            Step::Hibernate { members, .. } => {
                members.iter().for_each(|member| self.processes.stop(&member.to_string()));
                Ok(())
            }
            Step::Dismantle { policy } => {
                for (member, _) in observed.pods() {
                    self.processes.stop(&member.to_string());
                }
                match !observed.has_pods() && *policy == RetentionPolicy::Delete {
                    true => observed.volumes().try_for_each(|(member, _)| self.release(member, *policy)),
                    false => Ok(()),
                }
            }
            // These change the membership, not the platform.
            Step::Nothing
            | Step::AddLearner { .. }
            | Step::Promote { .. }
            | Step::MoveLeader { .. }
            | Step::UpdatePeerUrl { .. }
            | Step::Remove { .. } => Ok(()),
        }
    }

    async fn import_jobs(&self, observed: &Observed) -> Result<Jobs, PlatformError> {
        self.read_jobs(observed).map_err(|error| PlatformError::new("read the import jobs", error))
    }

    async fn start_import_job(
        &self,
        request: &JobRequest,
        observed: &Observed,
        _: &Self::Found,
    ) -> Result<(), ImportFailure> {
        self.start_job(request, observed)
    }

    async fn remove_import_job(&self, kind: JobKind, observed: &Observed) -> Result<(), PlatformError> {
        let name = kind.name(&observed.cluster.name);
        self.remove_job(&name).map_err(|error| PlatformError::new(format!("remove {name}"), error))
    }

    async fn read_secret(&self, name: &str) -> Result<Option<Secret>, PlatformError> {
        SecretDirectory(self.secrets_dir()).read(name)
    }

    async fn write_secret(
        &self,
        _: &Identity,
        name: &str,
        data: SecretData,
        previous: Option<&Secret>,
    ) -> Result<(), PlatformError> {
        SecretDirectory(self.secrets_dir()).write(name, &data, previous)
    }

    async fn delete_secret(&self, name: &str, secret: &Secret) -> Result<(), PlatformError> {
        SecretDirectory(self.secrets_dir()).delete(name, secret)
    }

    async fn publish(&self, report: &Report, _: &Observed, _: &Self::Found) -> Result<(), PlatformError> {
        self.publish_report(report)
    }

    async fn publish_unobserved(
        &self,
        build_report: impl FnOnce(&KvorumClusterStatus, Timestamp) -> Report + Send,
    ) -> Result<(), PlatformError> {
        let report = build_report(&self.status.lock(), Timestamp::now());
        self.publish_report(&report)
    }
}
