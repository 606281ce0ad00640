//! Ends a live `top` when the user presses `q`.

use std::io::{IsTerminal, stdin, stdout};

use rustix::process::getpgrp;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp, tcsetattr,
};
use tokio::io::AsyncReadExt;

use crate::base::fail::Failure;
use crate::base::interrupt::Interrupt;

/// A terminal that delivers single keys without echo. Dropping it restores the previous settings.
pub(super) struct Keyboard {
    saved: Termios,
    /// A signal must not end the process before the settings are restored.
    interrupt: Interrupt,
}

impl Keyboard {
    /// Returns `None` unless the process runs in the foreground of a terminal. A background job would be stopped.
    pub(super) fn open() -> Result<Option<Keyboard>, Failure> {
        let is_foreground =
            stdout().is_terminal() && tcgetpgrp(stdin()).is_ok_and(|group| group == getpgrp());
        let Some(saved) = tcgetattr(stdin()).ok().filter(|_| is_foreground) else { return Ok(None) };
        let (interrupt, mut settings) = (Interrupt::catch()?, saved.clone());
        settings.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        settings.special_codes[SpecialCodeIndex::VMIN] = 1;
        settings.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(stdin(), OptionalActions::Now, &settings).map_err(std::io::Error::from)?;
        Ok(Some(Keyboard { saved, interrupt }))
    }

    /// Waits for `q`, a signal or the end of the terminal.
    pub(super) async fn wait_for_quit(&mut self) {
        let mut keys = tokio::io::stdin();
        let pressed = async { while keys.read_u8().await.is_ok_and(|key| !matches!(key, b'q' | b'Q')) {} };
        tokio::select! {
            () = pressed => {}
            () = self.interrupt.wait() => {}
        }
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.saved);
    }
}
