//! Password prompts and progress bars.
//!
//! Progress bars go to standard error, appear only on a terminal, and are cleared when dropped.

use std::io::IsTerminal;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use kvorum_core::text::{self, BYTE_ORDER_MARK};

use crate::base::fail::Failure;
use crate::base::stdout::print;
use crate::base::waiting;

/// Asks for a password without echo. If standard input is not a terminal, reads one line from it.
pub(crate) fn ask_password(prompt: &str) -> Result<String, Failure> {
    let _pause = waiting::pause();
    if !std::io::stdin().is_terminal() {
        print(format!("{prompt}\n"))?;
        return read_password();
    }
    let password = rpassword::prompt_password(prompt)
        .map_err(|error| Failure::failed(format!("failed to ask password: {error}")))?;
    Ok(password.trim().to_owned())
}

/// Reads a line without the white space around it. A new password and a login must read the same file alike.
pub(crate) fn read_password() -> Result<String, Failure> {
    Ok(read_line()?.trim().to_owned())
}

/// Reads a line without its line break. A UTF-8 byte order mark stays, because it may be part of a stored password.
pub(crate) fn read_line() -> Result<String, Failure> {
    let _pause = waiting::pause();
    text::read_line(std::io::stdin().lock())
        .map_err(|error| Failure::failed(format!("read /dev/stdin: {error}")))
}

/// Returns whether the reply to a question confirms it.
pub(crate) fn is_yes(reply: &str) -> bool {
    matches!(reply.trim_start_matches(BYTE_ORDER_MARK).trim().to_ascii_lowercase().as_str(), "y" | "yes")
}

/// What a progress bar counts.
#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Bytes,
    Keys,
    /// Units of work that mean nothing to the user.
    Steps,
}

pub(crate) fn progress_bar(message: &'static str, unit: Unit) -> ProgressBar {
    let amount = match unit {
        Unit::Bytes => "{decimal_bytes}/{decimal_total_bytes}, {decimal_bytes_per_sec}",
        Unit::Keys => "{human_pos}/{human_len} keys",
        Unit::Steps => "{percent:>3}%",
    };
    let style = ProgressStyle::with_template(&format!("{{msg}} [{{bar:20}}] {amount}, {{eta}} left"));
    let style = style.expect("the template is valid").progress_chars("=> ");
    let bar = ProgressBar::no_length().with_style(style).with_message(message);
    if !bar.is_hidden() {
        waiting::yield_to(&bar);
        bar.enable_steady_tick(Duration::from_millis(200));
    }
    bar
}

/// Returns a callback that moves `bar` to `done` of `total`.
pub(crate) fn progress_callback(bar: ProgressBar) -> impl Fn(u64, u64) + Send + Sync {
    move |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_y_and_yes_confirm() {
        assert_eq!(
            ["y\n", "\u{feff}Yes\r\n", "", "n", "yes?"].map(is_yes),
            [true, true, false, false, false]
        );
    }
}
