//! The state that an archiver's loops share with each other and with its status endpoint.

use std::collections::BTreeMap;
use std::mem::take;

use jiff::Timestamp;
use kvorum_core::transfer::{ArchiveStatus, BackupInfo, Gap, TransferError, UnrelatedHistories, Window};
use tokio::sync::watch;

use crate::error::Result;
use crate::format::layout::SegmentName;
use crate::format::segment::merge_gaps;

pub enum ArchiveEvent<'a> {
    Started { chain: &'a str, revision: i64 },
    ChainEnded { chain: &'a str, cause: &'a str },
    BaseSaved(&'a BackupInfo),
    Warning(&'a str),
    GapRecorded(&'a Gap),
    UnrelatedFound(&'a UnrelatedHistories),
    Failing(&'a TransferError),
    Recovered,
}

/// The loops fail independently. The status shows the first error in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    Upload,
    Capture,
    Base,
}

#[derive(Default)]
struct State {
    chain: String,
    uploaded: Option<SegmentName>,
    window: Option<Window>,
    /// Uploads extend the window.
    is_open: bool,
    gaps: Vec<Gap>,
    history: String,
    unrelated: Option<UnrelatedHistories>,
    errors: BTreeMap<Activity, TransferError>,
}

impl State {
    fn window(&self) -> Option<Window> {
        match self.uploaded.filter(|_| self.is_open) {
            Some(end) if end.time > self.window?.end_time => {
                Some(Window { end_revision: end.last, end_time: end.time, ..self.window? })
            }
            _ => self.window,
        }
    }
}

#[derive(Clone)]
pub struct Monitor {
    state: watch::Sender<State>,
    log: fn(ArchiveEvent<'_>),
}

impl Monitor {
    pub fn new(log: fn(ArchiveEvent<'_>)) -> Self {
        Self { state: watch::Sender::default(), log }
    }

    pub fn status(&self) -> ArchiveStatus {
        let state = self.state.borrow();
        ArchiveStatus {
            window: state.window(),
            chain: state.chain.clone(),
            error: state.errors.values().next().cloned(),
            gaps: state.gaps[state.gaps.len().saturating_sub(ArchiveStatus::GAPS_MAX)..].to_vec(),
            history: state.history.clone(),
            unrelated: state.unrelated.clone(),
        }
    }

    pub(super) fn log(&self, event: ArchiveEvent<'_>) {
        (self.log)(event);
    }

    pub(super) fn start_chain(&self, chain: &str, revision: i64) {
        self.state.send_modify(|state| {
            let (window, gaps) = (state.window(), take(&mut state.gaps));
            // A chain that is continued after a lost connection still has its history.
            let (history, unrelated) = if state.chain == chain {
                (take(&mut state.history), state.unrelated.take())
            } else {
                (String::new(), None)
            };
            *state = State { chain: chain.to_owned(), window, gaps, history, unrelated, ..State::default() };
        });
        self.log(ArchiveEvent::Started { chain, revision });
    }

    /// Reports the newest window of the store. Uploads extend it if it `is_open`.
    pub(super) fn set_window(&self, window: Option<(Window, Vec<Gap>)>, is_open: bool) {
        let (window, gaps) = window.unzip();
        self.state.send_modify(|state| {
            (state.window, state.gaps, state.is_open) = (window, gaps.unwrap_or_default(), is_open);
        });
    }

    pub(super) fn set_history(&self, history: &str, unrelated: UnrelatedHistories) {
        self.state.send_modify(|state| {
            if unrelated.count > state.unrelated.as_ref().map_or(0, |known| known.count) {
                self.log(ArchiveEvent::UnrelatedFound(&unrelated));
            }
            let known = state.unrelated.as_ref().and_then(|known| known.open_role.as_ref());
            if let Some(role) = unrelated.open_role.as_ref().filter(|role| Some(*role) != known) {
                self.log(ArchiveEvent::Warning(&role.describe("")));
            }
            (state.history, state.unrelated) = (history.to_owned(), Some(unrelated));
        });
    }

    pub(super) fn set_uploaded(&self, segment: SegmentName, gaps: &[Gap]) {
        gaps.iter().for_each(|gap| self.log(ArchiveEvent::GapRecorded(gap)));
        self.state.send_modify(|state| {
            state.uploaded = Some(segment);
            if state.is_open && !gaps.is_empty() {
                state.gaps = merge_gaps(state.gaps.iter().chain(gaps).copied());
            }
        });
    }

    pub(super) async fn wait_for_upload(&self, revision: i64, time: Timestamp) {
        let is_reached =
            |state: &State| state.uploaded.is_some_and(|end| end.last >= revision && end.time >= time);
        // This cannot fail while `self` holds the sender.
        let _ = self.state.subscribe().wait_for(is_reached).await;
    }

    pub(super) fn is_upload_awaited(&self) -> bool {
        self.state.receiver_count() > 0
    }

    /// Sets or clears an activity's error, and returns its output.
    pub(super) fn record<T>(&self, activity: Activity, result: Result<T>) -> Option<T> {
        self.set_error(activity, result.as_ref().err().cloned());
        result.ok()
    }

    /// Logs only changes, so that an outage does not flood the log.
    pub(super) fn set_error(&self, activity: Activity, error: Option<TransferError>) {
        self.state.send_modify(|state| {
            let previous = state.errors.remove(&activity).map(|error| error.reason);
            match &error {
                Some(error) if previous != Some(error.reason) => self.log(ArchiveEvent::Failing(error)),
                None if previous.is_some() && state.errors.is_empty() => self.log(ArchiveEvent::Recovered),
                _ => {}
            }
            state.errors.extend(error.map(|error| (activity, error)));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_is_known_until_another_chain_starts() {
        let monitor = Monitor::new(|_| {});
        monitor.start_chain("first", 1);
        monitor.set_history("b182", UnrelatedHistories::default());
        monitor.start_chain("first", 7);
        assert_eq!(monitor.status().history, "b182");
        monitor.start_chain("second", 9);
        assert_eq!(monitor.status().history, "");
    }
}
