//! Writes keys, values and JSON so that no byte of them can control a terminal, and without holding a whole result.

use std::collections::BTreeMap;
use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kvorum_undo::{Counts, Coverage, Kind, Received, Revisions, Source};
use serde_json::{Map, Value, json};

use crate::base::fail::Failure;
use crate::base::stdout::print;
use crate::base::text::{is_printable, lease_id, quote, quote_char};

const BUFFER_BYTES: usize = 64 << 10;

/// Buffers standard output.
#[derive(Default)]
pub(super) struct Output(String);

impl Output {
    pub(super) fn line(&mut self, text: impl AsRef<str>) -> Result<(), Failure> {
        self.0.extend([text.as_ref(), "\n"]);
        self.flush_if_full()
    }

    fn flush_if_full(&mut self) -> Result<(), Failure> {
        if self.0.len() < BUFFER_BYTES { Ok(()) } else { self.flush() }
    }

    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        print(std::mem::take(&mut self.0))
    }

    /// Prints `object`, which has at least one field, with one more field that holds `items`.
    pub(super) fn json(
        mut self,
        object: &Value,
        field: &str,
        items: impl Iterator<Item = Result<Value, Failure>>,
    ) -> Result<(), Failure> {
        self.push_json(object);
        self.0.pop();
        self.0 += &format!(",\"{field}\":[");
        for (index, item) in items.enumerate() {
            self.0.extend((index > 0).then_some(','));
            self.push_json(&item?);
            self.flush_if_full()?;
        }
        self.line("]}")?;
        self.flush()
    }

    /// JSON allows C1 controls and bidirectional overrides in strings, and terminals obey them.
    fn push_json(&mut self, value: &Value) {
        for char in value.to_string().chars() {
            if is_printable(char) {
                self.0.push(char);
                continue;
            }
            for unit in char.encode_utf16(&mut [0; 2]) {
                let _ = write!(self.0, "\\u{unit:04x}");
            }
        }
    }

    pub(super) fn summary(
        &mut self,
        groups: &BTreeMap<&[u8], Counts>,
        heads: [&str; 3],
    ) -> Result<(), Failure> {
        if groups.is_empty() {
            return Ok(());
        }
        self.line(format!("{:>8} {:>8} {:>8}  PREFIX", heads[0], heads[1], heads[2]))?;
        for (prefix, Counts { created, changed, deleted }) in groups {
            self.line(format!("{created:>8} {changed:>8} {deleted:>8}  {}", key(prefix)))?;
        }
        self.line("")
    }
}

/// Returns a key as it is, or in Go's quotes if it is empty or has any special character.
pub(super) fn key(bytes: &[u8]) -> String {
    let is_plain = |text: &&str| {
        !text.is_empty() && text.chars().all(|char| is_printable(char) && !matches!(char, ' ' | '"' | '\\'))
    };
    str::from_utf8(bytes).ok().filter(is_plain).map_or_else(|| quote(bytes), str::to_owned)
}

/// Returns `None` for a binary value.
pub(super) fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}

pub(super) fn needs_escapes(text: &str) -> bool {
    !text.chars().all(|char| is_printable(char) || matches!(char, '\n' | '\t'))
}

/// Keeps the lines and tabs, and escapes backslashes and all other control characters.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for char in text.chars() {
        match char {
            '\n' | '\t' | '"' => escaped.push(char),
            char => quote_char(&mut escaped, char),
        }
    }
    escaped
}

pub(super) fn value(bytes: &[u8]) -> String {
    match as_text(bytes) {
        Some(text) if needs_escapes(text) => escape(text),
        Some(text) => text.to_owned(),
        None => quote(bytes),
    }
}

/// Adds the field `NAME` for UTF-8, and otherwise `NAMEBase64`.
pub(super) fn with_bytes(mut object: Value, name: &str, bytes: &[u8]) -> Value {
    match str::from_utf8(bytes) {
        Ok(text) => object[name] = text.into(),
        Err(_) => object[format!("{name}Base64")] = STANDARD.encode(bytes).into(),
    }
    object
}

/// Adds the field `lease` unless it is 0. It is text because many JSON readers cannot hold 64 bits.
pub(super) fn with_lease(mut object: Value, lease: i64) -> Value {
    if lease != 0 {
        object["lease"] = lease_id(lease).into();
    }
    object
}

/// Adds the fields `time` and `notBefore` as far as they are known.
pub(super) fn with_time(mut object: Value, received: Option<&Received>) -> Value {
    if let (Some(object), Value::Object(fields)) = (object.as_object_mut(), json!(received)) {
        Map::extend(object, fields);
    }
    object
}

pub(super) fn summary_json(groups: &BTreeMap<&[u8], Counts>) -> Value {
    groups.iter().map(|(prefix, counts)| with_bytes(json!(counts), "prefix", prefix)).collect()
}

pub(super) fn total(groups: &BTreeMap<&[u8], Counts>) -> Counts {
    groups.values().fold(Counts::default(), |sum, counts| Counts {
        created: sum.created + counts.created,
        changed: sum.changed + counts.changed,
        deleted: sum.deleted + counts.deleted,
    })
}

pub(super) fn kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Created => "created",
        Kind::Changed => "changed",
        Kind::Deleted => "deleted",
    }
}

pub(super) fn keys(count: impl TryInto<u64>) -> String {
    match count.try_into().unwrap_or(u64::MAX) {
        1 => "1 key".to_owned(),
        count => format!("{count} keys"),
    }
}

pub(super) fn instant(time: jiff::Timestamp) -> String {
    format!("{time:.3} ({})", crate::base::screen::relative(time, jiff::Timestamp::now()))
}

/// A leading `<` marks an upper bound.
pub(super) fn time(received: &Received) -> String {
    format!("{}{:.6}", if received.not_before.is_some() { "<" } else { "" }, received.time)
}

/// Returns a line for the revisions that were searched, and one for each gap.
pub(super) fn coverage(coverage: &Coverage, consequence: &str) -> String {
    let parts = coverage.searched.iter().map(|part| {
        let place = match part.source {
            Source::Cluster => "the cluster",
            Source::Archive => "the archive",
            Source::Backup => "backups",
        };
        format!("{} in {place}", Revisions { first: part.first, last: part.last })
    });
    let mut text = match Vec::from_iter(parts) {
        parts if parts.is_empty() => "Searched no revisions.".to_owned(),
        parts => format!("Searched {}.", parts.join(", ")),
    };
    text.extend(
        coverage.gaps().iter().map(|gap| format!("\nGap: {gap} could not be searched. {consequence}")),
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::text::shell_word;

    #[test]
    fn control_characters_stay_inert() {
        let hostile = "a\x1b[2J\r\x7f\u{9b}\u{202e}\u{e0041}\\";
        let mut json = Output::default();
        json.push_json(&hostile.into());
        assert_eq!(serde_json::from_str::<String>(&json.0).unwrap(), hostile);
        let bytes = hostile.as_bytes();
        for text in [key(bytes), value(bytes), value(b"\0\x1b\xff"), shell_word(bytes), json.0] {
            assert!(text.bytes().all(|byte| matches!(byte, b' '..=b'~')), "{text:?}");
        }
        assert_eq!([key("/a/é".as_bytes()), key(b"a b"), key(b"a\nb")], ["/a/é", "\"a b\"", "\"a\\nb\""]);
        assert_eq!(value(b"{\"a\\\\\":\n\t1}"), "{\"a\\\\\":\n\t1}");
        assert_eq!(shell_word(b"it's $x"), "$'it\\'s $x'");
    }
}
