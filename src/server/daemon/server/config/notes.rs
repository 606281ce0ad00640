//! Logs notes and warnings about the configuration at startup.

use std::path::PathBuf;

use kvorum_flags::Note;

use super::REQUEST_BYTES_RECOMMENDED;

/// etcd's warnings about flags that its next release removes.
pub(super) const DEPRECATIONS: [(&str, &str); 2] = [
    ("max-snapshots", "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."),
    (
        "v2-deprecation",
        "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, \
         ignoring user input.",
    ),
];

/// A setting that is allowed but is logged.
#[derive(Clone, Debug)]
pub(super) enum Advice {
    DefaultDataDir(PathBuf),
    DefaultName(String),
    LargeRequests(u64),
    DefaultHost(String),
    NoDefaultHost(String),
    FromFile(String),
    UnknownMetrics(String),
    SkippedCipherSuites(String),
    Warning(String),
    /// A requested verification of certificates does not take place. A new cluster is refused with this.
    DiscardedVerification(String),
}

/// Returns the warnings about discarded verifications as one text, if there are any.
pub(super) fn discarded_verification(advice: &[Advice]) -> Option<String> {
    let texts = advice.iter().filter_map(|advice| match advice {
        Advice::DiscardedVerification(text) => Some(text.clone()),
        _ => None,
    });
    texts.reduce(|first, next| format!("{first}; {next}"))
}

pub(super) fn log_note(note: &Note) {
    match note {
        Note::WithoutEffect { flag, value, would } => {
            tracing::warn!(flag, value, would, "flag is accepted without effect");
        }
        Note::OlderSpelling { flag, instead } => {
            tracing::warn!(flag, instead, "flag is deprecated; use the newer spelling");
        }
        Note::Ignored { flag } => {
            tracing::warn!(flag_name = flag, "flag is no longer supported - ignoring");
        }
        Note::VariableUsed { variable, value } => {
            tracing::info!(
                variable_name = variable,
                variable_value = value,
                "recognized and used environment variable"
            );
        }
        Note::VariableUnknown { variable } => {
            tracing::warn!(environment_variable = variable, "unrecognized environment variable");
        }
        Note::VariableSpecial { variable, value } => {
            tracing::warn!(key = variable, value, "cannot set special environment variable");
        }
        Note::Skipped { setting, reason } => tracing::warn!(setting, reason, "ignoring setting"),
        Note::KeyUnknown { key } => {
            tracing::warn!(key, "unrecognized key in the configuration file");
        }
    }
}

pub(super) fn log_advice(advice: &Advice) {
    match advice {
        Advice::DefaultDataDir(dir) => {
            tracing::warn!(data_dir = %dir.display(), "'data-dir' was empty; using default");
        }
        Advice::DefaultName(name) => {
            tracing::warn!(
                name,
                "it isn't recommended to use default name, please set a value for --name; members of one \
                 cluster need different names"
            );
        }
        Advice::LargeRequests(bytes) => {
            tracing::warn!(
                max_request_bytes = bytes,
                recommended_request_bytes = REQUEST_BYTES_RECOMMENDED,
                "exceeded recommended request limit"
            );
        }
        Advice::DefaultHost(host) => tracing::info!(host, "detected default host for advertise"),
        Advice::NoDefaultHost(error) => tracing::info!(error, "failed to detect default host"),
        Advice::UnknownMetrics(metrics) => {
            tracing::warn!(metrics, "--metrics is neither basic nor extensive; using basic")
        }
        Advice::SkippedCipherSuites(cipher_suites) => {
            tracing::warn!(cipher_suites, "skipping unsupported cipher suites");
        }
        Advice::Warning(text) | Advice::DiscardedVerification(text) => tracing::warn!("{text}"),
        Advice::FromFile(path) => {
            tracing::info!(
                path,
                "loaded server configuration, other configuration command line flags and environment variables \
                 will be ignored if provided"
            );
        }
    }
}
