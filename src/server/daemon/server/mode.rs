//! Reads `--kvorum-hold` and `--kvorum-recover` from `--kvorum-mode-dir`, for a Pod whose flags cannot change.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kvorum_core::recovery::{HOLD_FILE, RECOVER_FILE};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What the directory asked for when the server started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mode {
    directory: PathBuf,
    pub(super) hold: bool,
    /// Empty if there is none, or the member is held.
    pub(super) token: String,
}

impl Mode {
    /// Both files change at once. `hold` is read first, so that a member is never released without its token.
    pub(super) fn read(directory: &Path) -> Result<Self, String> {
        let read = |name| {
            let text =
                kvorum_core::text::read(&directory.join(name), 1 << 20).map(kvorum_core::text::Text::lossy);
            text.map_err(|error| format!("--kvorum-mode-dir={}: read {name}: {error}", directory.display()))
        };
        let hold = read(HOLD_FILE)?.trim() == "true";
        let token = if hold { String::new() } else { read(RECOVER_FILE)?.trim().to_owned() };
        Ok(Self { directory: directory.to_owned(), hold, token })
    }

    /// A token applies only once, so its removal needs no restart.
    fn needs_restart_for(&self, next: &Self) -> bool {
        next.hold != self.hold || !(next.token.is_empty() || next.token == self.token)
    }

    /// Completes once the directory asks for another mode.
    pub(crate) async fn changed(&self) {
        while !Self::read(&self.directory).is_ok_and(|next| self.needs_restart_for(&next)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_hold_or_a_new_token_restarts_the_server() {
        let directory = tempfile::tempdir().unwrap();
        assert!(Mode::read(directory.path()).unwrap_err().contains("read hold"));
        let mode = |(hold, token): (&str, &str)| {
            std::fs::write(directory.path().join(HOLD_FILE), hold).unwrap();
            std::fs::write(directory.path().join(RECOVER_FILE), token).unwrap();
            Mode::read(directory.path()).unwrap()
        };
        let restarts = |from, to| mode(from).needs_restart_for(&mode(to));
        assert!(restarts(("", ""), ("true\n", "")) && restarts(("true", "a"), ("", "a")));
        assert!(restarts(("", "a"), ("", "b")));
        assert!(!restarts(("", "a"), ("", "")) && !restarts(("true", ""), ("true", "a")));
    }
}
