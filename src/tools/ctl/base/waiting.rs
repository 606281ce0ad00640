//! Shows a line such as `Still working (4s)` while a command has nothing else to show.
//!
//! A thread draws it on standard error, if that is a terminal, so blocking work cannot hold it up. All other output and
//! every prompt must hold a [`Pause`], which erases the line first. A progress bar replaces it.

use std::io::{IsTerminal, Write, stderr};
use std::sync::Once;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, WeakProgressBar};
use parking_lot::Mutex;
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;

const SILENCE_MAX: Duration = Duration::from_secs(2);
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);
const ERASE_LINE: &str = "\r\x1b[2K";

static LINE: Mutex<Line> = Mutex::new(Line::new());

/// The text that a silent command shows.
#[derive(Clone, Copy)]
pub enum Notice {
    Never,
    /// For a stream, in which later pauses are normal.
    UntilOutput(&'static str),
    Always(&'static str),
}

struct Line {
    notice: Notice,
    /// `None` if the cursor is behind other text, which a notice would erase.
    silent_since: Option<Instant>,
    pauses: usize,
    bars: Vec<WeakProgressBar>,
    is_drawn: bool,
}

impl Line {
    const fn new() -> Self {
        Self { notice: Notice::Never, silent_since: None, pauses: 0, bars: Vec::new(), is_drawn: false }
    }

    fn text(&self, now: Instant) -> Option<String> {
        let (Notice::UntilOutput(text) | Notice::Always(text)) = self.notice else { return None };
        let silence = now.duration_since(self.silent_since?);
        let is_free = self.pauses == 0 && self.bars.iter().all(|bar| bar.upgrade().is_none());
        (is_free && silence >= SILENCE_MAX).then(|| format!("{text} ({}s)", silence.as_secs()))
    }

    fn draw(&mut self, text: &str) {
        if self.is_drawn || !text.is_empty() {
            let _ = stderr().write_all(format!("{ERASE_LINE}{text}").as_bytes());
        }
        self.is_drawn = !text.is_empty();
    }
}

/// Ends the notice when it is dropped.
#[must_use]
pub struct NoticeGuard(());

impl Drop for NoticeGuard {
    fn drop(&mut self) {
        replace(Notice::Never);
    }
}

/// Replaces any earlier notice of this process.
pub fn show(notice: Notice) -> NoticeGuard {
    static THREAD: Once = Once::new();
    replace(notice);
    if stderr().is_terminal() && std::env::var("TERM").is_ok_and(|name| name != "dumb") {
        // The command also works without the thread.
        THREAD.call_once(|| drop(std::thread::Builder::new().spawn(keep_drawing)));
    }
    NoticeGuard(())
}

fn replace(notice: Notice) {
    let mut line = LINE.lock();
    line.draw("");
    line.notice = notice;
    line.silent_since = Some(Instant::now());
}

fn keep_drawing() {
    loop {
        std::thread::park_timeout(REDRAW_INTERVAL);
        let mut line = LINE.lock();
        // A background job would overwrite the shell's prompt.
        if !tcgetpgrp(stderr()).is_ok_and(|group| group == getpgrp()) {
            line.is_drawn = false;
        } else if let Some(text) = line.text(Instant::now()) {
            line.draw(&text);
        }
    }
}

/// Keeps the notice off the terminal until it is dropped.
#[must_use]
pub struct Pause {
    ends_line: bool,
}

impl Drop for Pause {
    fn drop(&mut self) {
        let mut line = LINE.lock();
        line.pauses -= 1;
        line.silent_since = self.ends_line.then(Instant::now);
    }
}

/// Leaves the terminal to a prompt or a child process.
pub fn pause() -> Pause {
    let mut line = LINE.lock();
    line.draw("");
    line.pauses += 1;
    Pause { ends_line: true }
}

/// Call this before writing `output`.
pub fn pause_for(output: &[u8]) -> Option<Pause> {
    let ends_line = *output.last()? == b'\n';
    let mut paused = pause();
    paused.ends_line = ends_line;
    let mut line = LINE.lock();
    if matches!(line.notice, Notice::UntilOutput(_)) {
        line.notice = Notice::Never;
    }
    Some(paused)
}

/// Hides the notice for as long as `bar` exists.
pub(crate) fn yield_to(bar: &ProgressBar) {
    let mut line = LINE.lock();
    line.draw("");
    line.bars.push(bar.downgrade());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_needs_silence_and_a_free_line() {
        let start = Instant::now();
        let later = start + SILENCE_MAX;
        let line = || Line { notice: Notice::Always("Busy"), silent_since: Some(start), ..Line::new() };
        assert_eq!(line().text(start), None);
        assert_eq!(Line { pauses: 1, ..line() }.text(later), None);
        assert_eq!(Line { silent_since: None, ..line() }.text(later), None);

        let bar = ProgressBar::hidden();
        let shared = Line { bars: vec![bar.downgrade()], ..line() };
        assert_eq!(shared.text(later), None);
        drop(bar);
        assert_eq!(shared.text(later).as_deref(), Some("Busy (2s)"));
    }
}
