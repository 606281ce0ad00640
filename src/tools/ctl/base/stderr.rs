//! Writes notes, warnings and log lines.

use std::io::Write;

use crate::base::waiting;

/// Writes to standard error, ignoring failures.
pub(crate) fn say(text: &str) {
    let _pause = waiting::pause_for(text.as_bytes());
    let _ = std::io::stderr().lock().write_all(text.as_bytes());
}

/// Writes to standard error, so that the warnings also show with `-w json`.
pub(crate) fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| say(&format!("Warning: {warning}\n")));
}

/// Formats a JSON log line like those of etcd's tools.
pub(crate) fn log_line(level: &str, message: &str, fields: &[(&str, &str)]) -> String {
    let ts = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S%.6fZ").to_string();
    let fields = [("level", level), ("ts", &ts), ("msg", message)].into_iter().chain(fields.iter().copied());
    let fields: Vec<_> =
        fields.map(|(name, value)| format!("\"{name}\":{}", serde_json::Value::from(value))).collect();
    format!("{{{}}}\n", fields.join(","))
}
