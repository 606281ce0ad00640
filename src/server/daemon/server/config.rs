//! The server's configuration, typed and checked: flags, environment and file in, [`Config`] out.
//!
//! The checks and their texts are etcd's (`embed/config.go`), so that scripts and people who know etcd read
//! what they know. What only matters at the first start (who is in `--initial-cluster`) is checked by
//! [`BootstrapFlags`], because after it those flags are ignored.

mod bootstrap;
mod compaction;
mod legacy;
mod logging;
mod notes;
mod spans;
pub(super) mod tls;
mod urls;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bootstrap::{first_start, name_servers};
use compaction::{min_retention, retention};
use kvorum_bootstrap::BootstrapFlags;
use kvorum_client::Names;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::host_url::HostUrl;
use kvorum_core::text::{self, Text};
use kvorum_core::types::{ETCD_VERSION, KVORUM_VERSION};
use kvorum_core::yaml;
use kvorum_flags::{Asked, Note, Settings};
use kvorum_telemetry::logs;
use logging::{audit_log, log_options};
use notes::{Advice, DEPRECATIONS, discarded_verification, log_advice, log_note};
use spans::tracing_options;
use tls::TlsConfig;
use urls::{advertise, listen};

use super::memory_limit;
use super::mode::Mode;
use super::source::SourceConfig;
use crate::rpc::{AuthOptions, TracingOptions};

/// An election timeout above this is refused, in milliseconds.
const ELECTION_MS_MAX: u64 = 50_000;

/// The part of a request's time that is not waiting for elections.
const REQUEST_TIMEOUT_BASE: Duration = Duration::from_secs(5);

/// Above this many bytes per request a warning is logged.
const REQUEST_BYTES_RECOMMENDED: u64 = 10 * 1024 * 1024;

/// How long a member with address hints reuses a DNS result.
const PEER_LOOKUP_LIFETIME: Duration = Duration::from_secs(2);

/// Everything that the server was told, checked.
#[derive(Clone, Debug)]
pub struct Config {
    pub name: String,
    pub data_dir: PathBuf,
    /// None: below the data directory.
    pub wal_dir: Option<PathBuf>,

    /// Where to listen. `client_http` non-empty: HTTP is served there and not on `client`.
    pub listen: Listen,
    /// How the others know this member; used at the first start for peers, published for clients.
    pub advertise_peer: Vec<HostUrl>,
    pub advertise_client: Vec<HostUrl>,
    pub first_start: BootstrapFlags,
    pub mode: Option<Mode>,
    /// Empty: whom the system's configuration names.
    pub name_servers: Vec<SocketAddr>,

    pub heartbeat: Duration,
    pub election: Duration,
    pub pre_vote: bool,
    pub strict_reconfig_check: bool,
    pub max_learners: usize,
    /// The highest level that this member lets the leader raise the cluster to.
    pub max_feature_level: FeatureLevel,
    /// Only whoever manages the membership may change it.
    pub managed_membership: bool,
    pub strict_peer_urls: bool,
    pub scrub_bytes_per_second: u64,
    pub transfer_bytes_per_second: u64,
    pub seed_dir: Option<PathBuf>,
    /// `--kvorum-standby`
    pub standby: bool,
    /// `--kvorum-source-endpoints` and its credentials.
    pub migration_source: Option<SourceConfig>,
    /// Applied entries between two checkpoints.
    pub snapshot_count: u64,
    /// Log entries kept behind a checkpoint.
    pub snapshot_catchup_entries: u64,
    /// Whether the log may go without syncing; acknowledged writes are then lost in a crash of the machine.
    pub unsafe_no_fsync: bool,
    /// Checkpoint files to keep; None keeps all.
    pub max_snapshots: Option<usize>,

    pub max_txn_ops: usize,
    pub max_request_bytes: usize,
    pub max_concurrent_streams: u32,
    /// As the user gave it: 0 means 2 GiB, negative no limit. See [`Config::quota_bytes`].
    pub quota_backend_bytes: i64,
    /// `--kvorum-memory-limit-bytes`, or else the detected limit. `None` means no limit.
    pub memory_bytes: Option<u64>,
    /// The memory from which buffers and caches are sized: `memory_bytes`, or a cgroup's lower `memory.high`.
    pub buffer_memory_bytes: Option<u64>,
    /// The limit is that of the cgroup or the machine at the start.
    pub detects_memory: bool,
    /// `--kvorum-api-threads`; 0 selects a number from the CPU count.
    pub api_threads: usize,
    /// None: history is never compacted by itself.
    pub auto_compaction: Option<AutoCompaction>,
    /// The history that stays if a limit is near.
    pub min_retention: Option<AutoCompaction>,
    pub watch_progress_notify_interval: Duration,
    pub keepalive: Keepalive,
    pub socket: SocketOptions,
    pub(super) tls: TlsConfig,
    pub(super) auth: AuthOptions,
    /// Whether the JSON gateway is served.
    pub gateway: bool,

    pub logs: logs::Options,
    /// `--kvorum-audit-log`
    pub(super) audit_log: Option<logs::Output>,
    /// `None` if distributed tracing is off.
    pub(super) distributed_tracing: Option<TracingOptions>,
    /// Whether `--metrics=extensive` was given.
    pub extensive_metrics: bool,
    /// A unary call that takes longer is logged.
    pub warning_unary_request: Duration,
    pub warning_apply: Duration,
    /// The other origins whose pages may use the gateway, or `*`.
    pub cors: Vec<String>,
    /// Host names of HTTP requests; None: any.
    pub host_whitelist: Option<Vec<String>>,
    pub corruption: CorruptionChecks,
    /// Name, stage and state of every feature gate, for the metric.
    pub feature_gates: Vec<(&'static str, &'static str, bool)>,

    /// Stay up in state Removed instead of exiting.
    pub hold_when_removed: bool,
    /// Stay up in state Refused instead of exiting.
    pub hold_when_refused: bool,
    /// What to log at the start; see [`Config::log_notes`].
    notes: Vec<Note>,
    advice: Vec<Advice>,
}

#[derive(Clone, Debug)]
pub struct Listen {
    pub peer: Vec<HostUrl>,
    pub client: Vec<HostUrl>,
    pub client_http: Vec<HostUrl>,
    pub metrics: Vec<HostUrl>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// Keep this much time of history.
    Periodic(Duration),
    /// Keep this many revisions.
    Revision(i64),
}

/// When the members' data are compared; None: never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CorruptionChecks {
    /// Before this member serves.
    pub initial: bool,
    /// By the leader, who then raises the alarm CORRUPT.
    pub alarm: Option<Duration>,
    /// The same, after history was compacted.
    pub after_compactions: Option<Duration>,
    /// By the leader; whoever differs then steps out.
    pub guard: Option<Duration>,
}

/// How connections of clients are watched.
#[derive(Clone, Copy, Debug)]
pub struct Keepalive {
    /// None: the server never pings.
    pub interval: Option<Duration>,
    pub timeout: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct SocketOptions {
    pub reuse_port: bool,
    pub reuse_address: bool,
}

/// Why no server starts.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NotStarted {
    /// Help or version was asked for: goes to standard output, exit code 0.
    #[error("{0}")]
    Asked(String),
    /// The command line is not understood: goes to standard error with the usage text, exit code 2.
    #[error("{0}")]
    Usage(String),
    /// A setting is wrong: logged, exit code 1.
    #[error("{0}")]
    Invalid(String),
    /// A variable stands beside its flag: logged, exit code 1.
    #[error("{text}: {variable}")]
    Shadowed { text: String, variable: String },
}

impl NotStarted {
    pub fn exit_code(&self) -> u8 {
        match self {
            NotStarted::Asked(_) => 0,
            NotStarted::Usage(_) => 2,
            NotStarted::Invalid(_) | NotStarted::Shadowed { .. } => 1,
        }
    }

    /// Logs what has to be logged; returns what has to be printed (to standard output for exit code 0, else to
    /// standard error).
    pub fn report(&self) -> String {
        match self {
            NotStarted::Asked(text) => text.clone(),
            NotStarted::Usage(problem) => format!("{problem}\n{}\n", kvorum_flags::usage_for(program_name())),
            NotStarted::Invalid(problem) => {
                tracing::warn!(error = problem, "failed to verify flags");
                String::new()
            }
            NotStarted::Shadowed { variable, .. } => {
                tracing::error!(
                    environment_variable = variable,
                    "conflicting environment variable is shadowed by corresponding command-line flag \
                     (either unset environment variable or disable flag))"
                );
                String::new()
            }
        }
    }
}

/// Returns the name for the help, which is `etcd` if the server runs through a link of that name.
fn program_name() -> &'static str {
    let path = std::env::args_os().next().unwrap_or_default();
    if std::path::Path::new(&path).ends_with("etcd") { "etcd" } else { "kvorum" }
}

impl From<kvorum_flags::Error> for NotStarted {
    fn from(error: kvorum_flags::Error) -> Self {
        match &error {
            kvorum_flags::Error::Usage(problem) => NotStarted::Usage(problem.clone()),
            kvorum_flags::Error::Invalid(problem) => NotStarted::Invalid(problem.clone()),
            kvorum_flags::Error::Shadowed { variable } => {
                NotStarted::Shadowed { text: error.to_string(), variable: variable.clone() }
            }
        }
    }
}

impl Config {
    /// Returns a resolver for dialing peers. A peer that is down is dialed ten times a second. With address hints, DNS is
    /// only the fallback, and need not be asked each time.
    pub(super) fn peer_resolver(&self) -> Names {
        let names = Names::asking(self.name_servers.iter().copied());
        if self.first_start.peer_hints.is_enabled() { names.with_cache(PEER_LOOKUP_LIFETIME) } else { names }
    }

    /// Reads a command line (without the program's name), an environment, and the file that they may name.
    pub fn load(
        argv: impl IntoIterator<Item = OsString>,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Config, NotStarted> {
        let (argv, environment) = (Vec::from_iter(argv), Vec::from_iter(environment));
        match kvorum_flags::read(argv.clone(), environment.clone())? {
            Asked::Start(settings) => Config::from_settings(&settings),
            Asked::StartFromFile(path) => {
                let unreadable = |error| NotStarted::Invalid(format!("open {path}: {error}"));
                let text = text::read(path.as_ref(), yaml::FILE_BYTES_MAX)
                    .and_then(Text::strict)
                    .map_err(unreadable)?;
                let mut settings = kvorum_flags::from_file(&text)?;
                kvorum_flags::read_beside_file(&mut settings, &argv, &environment)?;
                let mut config = Config::from_settings(&settings)?;
                config.advice.insert(0, Advice::FromFile(path));
                Ok(config)
            }
            Asked::Help if program_name() == "kvorum" && argv.iter().any(|word| word == "-h") => {
                Err(NotStarted::Asked(kvorum_flags::short_help()))
            }
            Asked::Help => Err(NotStarted::Asked(kvorum_flags::help_for(program_name()))),
            Asked::Version => Err(NotStarted::Asked(version())),
        }
    }

    /// Checks settings and gives them their types.
    pub fn from_settings(settings: &Settings) -> Result<Config, NotStarted> {
        build(settings).map_err(NotStarted::Invalid)
    }

    /// Longest time that a request may take: etcd's rule.
    pub fn request_timeout(&self) -> Duration {
        REQUEST_TIMEOUT_BASE + 2 * self.election
    }

    /// The size of the key space at which writes should be refused; None: no limit.
    pub fn quota_bytes(&self) -> Option<u64> {
        match self.quota_backend_bytes {
            0 => Some(kvorum_core::space::DEFAULT_QUOTA_BYTES),
            bytes => u64::try_from(bytes).ok(),
        }
    }

    /// Logs once what the settings have to say; to be called when logging is set up.
    pub fn log_notes(&self) {
        self.notes.iter().for_each(log_note);
        self.advice.iter().for_each(log_advice);
    }
}

/// The four lines that etcd prints, which tools read, and ours below them.
///
/// The second has the release's full name. Installers restart a member unless they find the tarball's version here.
pub fn version() -> String {
    format!(
        "etcd Version: {ETCD_VERSION}\nGit SHA: {ETCD_VERSION}-kvorum.{KVORUM_VERSION}\n\
         Go Version: none (Rust)\nGo OS/Arch: {}/{}\nKvorum Version: {KVORUM_VERSION}\n",
        std::env::consts::OS,
        match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        },
    )
}

fn build(settings: &Settings) -> Result<Config, String> {
    let logs = log_options(settings)?;
    let listen = listen(settings)?;
    let (advertise_peer, advertise_client, mut advice) = advertise(settings, &listen)?;
    let (heartbeat, election) = timing(settings)?;
    let name = settings.text("name");
    let data_dir = match settings.text("data-dir") {
        dir if dir.is_empty() => {
            let dir = PathBuf::from(format!("{name}.etcd"));
            advice.push(Advice::DefaultDataDir(dir.clone()));
            dir
        }
        dir => PathBuf::from(dir),
    };
    advice.extend(general_advice(settings));
    let tls = TlsConfig::parse(settings, &listen, &advertise_peer, &mut advice)?;
    let auth = auth_options(settings, &tls)?;
    advice.extend(auth.warnings().iter().cloned().map(Advice::Warning));
    check_features(settings)?;
    let nonzero_or_default = |name| match settings.uint(name) {
        0 => Settings::default().uint(name),
        count => count,
    };
    let keep = |value: u64| usize::try_from(value).unwrap_or(usize::MAX);
    let memory = memory_limit::resolve(settings.int("kvorum-memory-limit-bytes"))?;
    let mode = bootstrap::mode(settings)?;
    Ok(Config {
        first_start: first_start(
            settings,
            &name,
            &advertise_peer,
            mode.as_ref(),
            discarded_verification(&advice),
        )?,
        mode,
        name_servers: name_servers(settings)?,
        name,
        data_dir,
        wal_dir: Some(settings.text("wal-dir")).filter(|dir| !dir.is_empty()).map(PathBuf::from),
        listen,
        advertise_peer,
        advertise_client,
        heartbeat,
        election,
        pre_vote: settings.bool("pre-vote"),
        strict_reconfig_check: settings.bool("strict-reconfig-check"),
        max_learners: keep(settings.uint("max-learners")),
        max_feature_level: max_feature_level(settings)?,
        snapshot_count: nonzero_or_default("snapshot-count"),
        snapshot_catchup_entries: nonzero_or_default("snapshot-catchup-entries"),
        max_snapshots: Some(keep(settings.uint("max-snapshots"))).filter(|count| *count > 0),
        unsafe_no_fsync: settings.bool("unsafe-no-fsync"),
        max_txn_ops: keep(settings.uint("max-txn-ops")),
        max_request_bytes: keep(settings.uint("max-request-bytes")),
        max_concurrent_streams: u32::try_from(settings.uint("max-concurrent-streams")).unwrap_or(u32::MAX),
        quota_backend_bytes: settings.int("quota-backend-bytes"),
        detects_memory: settings.int("kvorum-memory-limit-bytes") == 0,
        memory_bytes: memory.bytes,
        buffer_memory_bytes: memory.buffer_bytes,
        api_threads: api_threads(settings)?,
        auto_compaction: retention(settings, "auto-compaction-retention")?,
        min_retention: min_retention(settings)?,
        watch_progress_notify_interval: settings
            .duration("watch-progress-notify-interval")
            .positive()
            .unwrap_or(Duration::from_secs(600)),
        keepalive: Keepalive {
            interval: settings
                .duration("grpc-keepalive-interval")
                .positive()
                .filter(|_| settings.duration("grpc-keepalive-timeout").positive().is_some()),
            timeout: settings
                .duration("grpc-keepalive-timeout")
                .positive()
                .unwrap_or(Duration::from_secs(20)),
        },
        socket: SocketOptions {
            reuse_port: settings.bool("socket-reuse-port"),
            reuse_address: settings.bool("socket-reuse-address"),
        },
        tls,
        auth,
        gateway: settings.bool("enable-grpc-gateway"),
        logs,
        audit_log: audit_log(settings)?,
        distributed_tracing: tracing_options(settings, &mut advice)?,
        extensive_metrics: settings.text("metrics") == "extensive",
        warning_unary_request: settings
            .duration("warning-unary-request-duration")
            .positive()
            .unwrap_or(Duration::from_millis(300)),
        warning_apply: settings
            .duration("warning-apply-duration")
            .positive()
            .unwrap_or(Duration::from_millis(100)),
        cors: settings.list("cors"),
        host_whitelist: unless_any(settings.list("host-whitelist")),
        feature_gates: settings
            .all_gates()
            .into_iter()
            .map(|(gate, on)| (gate.name, gate.stage, on))
            .collect(),
        corruption: corruption_checks(settings),
        hold_when_removed: settings.bool("kvorum-hold-when-removed"),
        managed_membership: settings.bool("kvorum-managed-membership"),
        strict_peer_urls: settings.bool("kvorum-strict-peer-urls"),
        scrub_bytes_per_second: settings.uint("kvorum-scrub-bytes-per-second"),
        transfer_bytes_per_second: settings.uint("kvorum-transfer-bytes-per-second"),
        seed_dir: Some(settings.text("kvorum-seed-dir")).filter(|dir| !dir.is_empty()).map(PathBuf::from),
        standby: settings.bool("kvorum-standby"),
        migration_source: SourceConfig::read(settings)?,
        hold_when_refused: settings.bool("kvorum-hold-when-refused"),
        notes: settings.notes().to_vec(),
        advice,
    })
}

fn general_advice(settings: &Settings) -> Vec<Advice> {
    let deprecated = DEPRECATIONS.iter().filter(|(flag, _)| settings.is_set(flag));
    let mut advice: Vec<_> = deprecated.map(|(_, text)| Advice::Warning((*text).to_owned())).collect();
    if settings.text("name") == "default" {
        advice.push(Advice::DefaultName(settings.text("name")));
    }
    if settings.uint("max-request-bytes") > REQUEST_BYTES_RECOMMENDED {
        advice.push(Advice::LargeRequests(settings.uint("max-request-bytes")));
    }
    if !matches!(settings.text("metrics").as_str(), "basic" | "extensive") {
        advice.push(Advice::UnknownMetrics(settings.text("metrics")));
    }
    advice
}

fn auth_options(settings: &Settings, tls: &TlsConfig) -> Result<AuthOptions, String> {
    let token_ttl = Duration::from_secs(settings.uint("auth-token-ttl"));
    let bcrypt_cost = u32::try_from(settings.uint("bcrypt-cost")).unwrap_or(u32::MAX);
    AuthOptions::parse(&settings.text("auth-token"), token_ttl, bcrypt_cost, tls.client.client_cert_auth)?
        .with_service_credentials(&settings.text("kvorum-service-credentials-file"))
}

fn is_gate_enabled(settings: &Settings, name: &str) -> bool {
    settings.all_gates().iter().any(|(gate, on)| gate.name == name && *on)
}

fn api_threads(settings: &Settings) -> Result<usize, String> {
    match settings.uint("kvorum-api-threads") {
        threads @ ..=256 => Ok(threads as usize),
        threads => Err(format!("--kvorum-api-threads={threads} is too high; use 0 to 256")),
    }
}

/// Clamps a level that this release does not know, so that flags written for a later release survive a rollback.
fn max_feature_level(settings: &Settings) -> Result<FeatureLevel, String> {
    match settings.text("kvorum-max-feature-level").as_str() {
        "" => Ok(FeatureLevel::LATEST),
        text => text.parse().map(|level| FeatureLevel(level).min(FeatureLevel::LATEST)).map_err(|_| {
            format!(
                "invalid --kvorum-max-feature-level {text:?}: use an integer from 0 to {}, or omit the flag",
                FeatureLevel::LATEST
            )
        }),
    }
}

fn corruption_checks(settings: &Settings) -> CorruptionChecks {
    let on = |name| is_gate_enabled(settings, name);
    let every = |name: &str| settings.duration(name).positive();
    CorruptionChecks {
        initial: on("InitialCorruptCheck"),
        alarm: every("corrupt-check-time"),
        after_compactions: every("compact-hash-check-time").filter(|_| on("CompactHashCheck")),
        guard: every("kvorum-corruption-check-time"),
    }
}

fn unless_any(words: Vec<String>) -> Option<Vec<String>> {
    let any = words.is_empty() || words.iter().any(|word| word == "*" || word.is_empty());
    (!any).then_some(words)
}

fn timing(settings: &Settings) -> Result<(Duration, Duration), String> {
    let heartbeat = settings.uint("heartbeat-interval");
    let election = settings.uint("election-timeout");
    // Milliseconds in a file too: etcd's help text says otherwise, its code does not.
    if heartbeat == 0 {
        return Err(format!("--heartbeat-interval must be >0 (set to {heartbeat}ms)"));
    }
    if election == 0 {
        return Err(format!("--election-timeout must be >0 (set to {election}ms)"));
    }
    if heartbeat.saturating_mul(5) > election {
        return Err(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
        ));
    }
    if election > ELECTION_MS_MAX {
        return Err(format!(
            "--election-timeout[{election}ms] is too long, and should be set less than {ELECTION_MS_MAX}ms"
        ));
    }
    Ok((Duration::from_millis(heartbeat), Duration::from_millis(election)))
}

/// What etcd checks of features that have no effect here.
fn check_features(settings: &Settings) -> Result<(), String> {
    let hash_check = settings.duration("compact-hash-check-time");
    if hash_check.positive().is_none() {
        return Err(format!("--compact-hash-check-time must be >0 (set to {hash_check})"));
    }
    let on = |name| is_gate_enabled(settings, name);
    if on("LeaseCheckpointPersist") && !on("LeaseCheckpoint") {
        let text =
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint";
        return Err(text.to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests;
