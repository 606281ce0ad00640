//! Finds the data that the `etcd` image of Kvorum 0.3 wrote ([`legacy`]).
//!
//! If the data or its volume is only under `/`, the process continues there, so every relative path keeps its meaning.

use std::env;
use std::ffi::OsString;

use kvorum_bootstrap::legacy::{self, CURRENT, PREVIOUS, Storage};

use super::notes::Advice;
use super::{Config, NotStarted};

impl Config {
    /// Like [`Config::load`], but may change the working directory of the process. Call it before any thread starts.
    pub fn load_at_startup(
        argv: &[OsString],
        environment: &[(OsString, OsString)],
    ) -> Result<Config, NotStarted> {
        let load = || Config::load(argv.iter().cloned(), environment.iter().cloned());
        let mut current = load();
        if !legacy::is_in_image() {
            return current;
        }
        let inspect = |base, config: &Result<Config, NotStarted>| match config {
            Ok(config) => legacy::inspect(base, &config.data_dir, config.wal_dir.as_deref()),
            Err(_) => Storage::Nothing,
        };
        // The configuration file may have a relative path too, and exist in only one of the directories.
        change_directory(PREVIOUS)?;
        let previous = load().or_else(|_| current.clone());
        let (in_current, in_previous) = (inspect(CURRENT, &current), inspect(PREVIOUS, &previous));
        if let Ok(mut config) = previous
            && in_previous > in_current
        {
            config.advice.push(Advice::Warning(format!(
                "resolving relative paths from {PREVIOUS} as the image of Kvorum 0.3 did, because this member's \
                 data or volume is only there; make --data-dir, --wal-dir and other paths absolute"
            )));
            return Ok(config);
        }
        change_directory(CURRENT)?;
        if let Ok(config) = &mut current
            && in_previous != Storage::Nothing
        {
            let what = if in_previous == Storage::Data { "data" } else { "a volume" };
            config.advice.push(Advice::Warning(format!(
                "the relative data directory has {what} under both {CURRENT} and {PREVIOUS}, where the image of \
                 Kvorum 0.3 started; using {CURRENT}. Make --data-dir and --wal-dir absolute to choose"
            )));
        }
        current
    }
}

fn change_directory(directory: &str) -> Result<(), NotStarted> {
    env::set_current_dir(directory)
        .map_err(|error| NotStarted::Invalid(format!("change the working directory to {directory}: {error}")))
}
