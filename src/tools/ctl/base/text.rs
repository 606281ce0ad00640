//! Texts as Go programs write and read them: quoted strings, numbers, durations, sizes.
//!
//! Scripts compare what etcdctl prints byte for byte, and its texts are those of Go's standard library.

use std::fmt::Write;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use kvorum_core::duration::GoDuration;
use kvorum_core::number;

const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";
const ESCAPE_BYTES_MAX: usize = 4;
/// The most bytes that [`escape_run`] reads at once.
const RUN_BYTES: usize = 256;

/// The text of each byte that is not part of a longer character, padded, and the length of that text.
static ESCAPES: [([u8; ESCAPE_BYTES_MAX], u8); 256] = {
    let mut escapes = [([0; ESCAPE_BYTES_MAX], 0); 256];
    let mut index = 0;
    while index < escapes.len() {
        escapes[index] = match index as u8 {
            byte @ (b'"' | b'\\') => ([b'\\', byte, 0, 0], 2),
            7..=13 => ([b'\\', b"abtnvfr"[index - 7], 0, 0], 2),
            byte @ b' '..=b'~' => ([byte, 0, 0, 0], 1),
            _ => ([b'\\', b'x', HEX_DIGITS[index >> 4], HEX_DIGITS[index & 15]], 4),
        };
        index += 1;
    }
    escapes
};

pub(crate) fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A byte string in double quotes, as Go's `%q`: valid printable UTF-8 as it is, the rest escaped.
pub(crate) fn quote(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() + 2);
    push_quoted(&mut out, bytes);
    out
}

/// Appends what [`quote`] returns.
pub(crate) fn push_quoted(out: &mut String, mut bytes: &[u8]) {
    out.push('"');
    let mut buffer = [0; RUN_BYTES * ESCAPE_BYTES_MAX];
    while !bytes.is_empty() {
        let (read, escaped) = escape_run(bytes, &mut buffer);
        out.push_str(escaped);
        bytes = &bytes[read..];
        bytes = &bytes[push_first(out, bytes)..];
    }
    out.push('"');
}

/// Escapes the first bytes by table, up to one that may begin a longer character. It always leaves the last byte.
/// Returns the number of bytes read, and their text.
///
/// The loop does not branch on the kind of a byte, because in binary data the processor cannot predict that.
fn escape_run<'a>(bytes: &[u8], buffer: &'a mut [u8; RUN_BYTES * ESCAPE_BYTES_MAX]) -> (usize, &'a str) {
    let end = RUN_BYTES.min(bytes.len().saturating_sub(1));
    let mut read = 0;
    let mut written = 0;
    while read < end {
        let byte = bytes[read];
        // A longer character begins with the bits 11xxxxxx 10xxxxxx.
        if ((u16::from(byte) << 8) | u16::from(bytes[read + 1])) & 0xc0c0 == 0xc080 {
            break;
        }
        let (text, length) = ESCAPES[usize::from(byte)];
        buffer[written] = text[0];
        buffer[written + 1] = text[1];
        buffer[written + 2] = text[2];
        buffer[written + 3] = text[3];
        written += usize::from(length);
        read += 1;
    }
    (read, str::from_utf8(&buffer[..written]).expect("the escapes are ASCII"))
}

/// Appends the first character, or else the first byte. Returns its length.
fn push_first(out: &mut String, bytes: &[u8]) -> usize {
    // Only the first character is decoded.
    let length = (bytes[0].leading_ones() as usize).clamp(1, bytes.len());
    match str::from_utf8(&bytes[..length]).ok().and_then(|text| text.chars().next()) {
        Some(char) => {
            quote_char(out, char);
            length
        }
        None => {
            push_hex_escape(out, bytes[0]);
            1
        }
    }
}

fn push_hex_escape(out: &mut String, byte: u8) {
    let digit = |nibble: u8| char::from(HEX_DIGITS[usize::from(nibble)]);
    out.extend(['\\', 'x', digit(byte >> 4), digit(byte & 15)]);
}

pub(crate) fn quote_char(out: &mut String, char: char) {
    match char {
        '"' | '\\' => out.extend(['\\', char]),
        '\x07' => out.push_str("\\a"),
        '\x08' => out.push_str("\\b"),
        '\x0c' => out.push_str("\\f"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\x0b' => out.push_str("\\v"),
        char if is_printable(char) => out.push(char),
        '\0'..='\x7f' => push_hex_escape(out, char as u8),
        char => {
            let code = u32::from(char);
            let _ = match code {
                ..0x10000 => write!(out, "\\u{code:04x}"),
                _ => write!(out, "\\U{code:08x}"),
            };
        }
    }
}

/// Letters, marks, numbers, punctuation, symbols and the ASCII space.
pub(crate) fn is_printable(char: char) -> bool {
    const UNKNOWN: u8 = 0;
    const PRINTABLE: u8 = 1;
    const UNPRINTABLE: u8 = 2;
    /// The answers so far for the Basic Multilingual Plane, because the standard library searches its tables linearly.
    static KNOWN: [AtomicU8; 0x10000] = [const { AtomicU8::new(UNKNOWN) }; 0x10000];

    if char.is_ascii() {
        return matches!(char, ' '..='~');
    }
    let Some(known) = KNOWN.get(char as usize) else { return look_up_printable(char) };
    if known.load(Relaxed) == UNKNOWN {
        known.store(if look_up_printable(char) { PRINTABLE } else { UNPRINTABLE }, Relaxed);
    }
    known.load(Relaxed) == PRINTABLE
}

/// Like [`is_printable`], for a character that is not ASCII.
fn look_up_printable(char: char) -> bool {
    // The standard library escapes marks only at the start of a string, so one letter goes before.
    let mut buffer = [b'x'; 5];
    let length = 1 + char.encode_utf8(&mut buffer[1..]).len();
    str::from_utf8(&buffer[..length]).is_ok_and(|text| text.escape_debug().nth(1) == Some(char))
}

/// The bytes that a Go string literal (with its quotes) stands for.
pub(crate) fn unquote(literal: &[u8]) -> Option<Vec<u8>> {
    match literal {
        [b'`', raw @ .., b'`'] if !raw.contains(&b'`') => {
            Some(raw.iter().copied().filter(|byte| *byte != b'\r').collect())
        }
        [b'"', body @ .., b'"'] => unquote_body(body),
        _ => None,
    }
}

fn unquote_body(mut body: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(body.len());
    while let Some((&first, rest)) = body.split_first() {
        body = rest;
        match first {
            b'"' | b'\n' => return None,
            b'\\' => unescape(&mut body, &mut out)?,
            byte => out.push(byte),
        }
    }
    Some(out)
}

fn unescape(body: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let (&kind, rest) = body.split_first()?;
    *body = rest;
    let simple = match kind {
        b'a' => 0x07,
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'v' => 0x0b,
        b'\\' | b'"' => kind,
        b'x' => u8::try_from(digits(body, 2, 16)?).ok()?,
        b'0'..=b'7' => {
            let rest = digits(body, 2, 8)?;
            u8::try_from(u32::from(kind - b'0') * 64 + rest).ok()?
        }
        b'u' | b'U' => {
            let code = digits(body, if kind == b'u' { 4 } else { 8 }, 16)?;
            let mut buffer = [0; 4];
            out.extend_from_slice(char::from_u32(code)?.encode_utf8(&mut buffer).as_bytes());
            return Some(());
        }
        _ => return None,
    };
    out.push(simple);
    Some(())
}

fn digits(body: &mut &[u8], count: usize, radix: u32) -> Option<u32> {
    let (text, rest) = body.split_at_checked(count)?;
    *body = rest;
    text.iter().try_fold(0_u32, |sum, byte| {
        let digit = char::from(*byte).to_digit(radix)?;
        sum.checked_mul(radix)?.checked_add(digit)
    })
}

/// Parses a signed number. Base 0 accepts Go's prefixes and underscores.
pub(crate) fn parse_int(text: &str, base: u32) -> Result<i64, String> {
    number::parse_int(text, base).map_err(|error| strconv_error("ParseInt", text, error.as_strconv_error()))
}

pub(crate) fn parse_uint(text: &str, base: u32) -> Result<u64, String> {
    number::parse_uint(text, base).map_err(|error| strconv_error("ParseUint", text, error.as_strconv_error()))
}

pub(crate) fn parse_bool(text: &str) -> Result<bool, String> {
    number::bool(text).ok_or_else(|| strconv_error("ParseBool", text, "invalid syntax"))
}

fn strconv_error(function: &str, text: &str, reason: &str) -> String {
    format!("strconv.{function}: parsing {}: {reason}", quote(text.as_bytes()))
}

pub(crate) fn duration(duration: std::time::Duration) -> String {
    GoDuration::from(duration).to_string()
}

/// Formats a lease ID like Go's `%016x`, which keeps the sign.
pub(crate) fn lease_id(id: i64) -> String {
    if id < 0 { format!("-{:015x}", id.unsigned_abs()) } else { format!("{id:016x}") }
}

/// Bytes with decimal units and at most two digits: `20 kB`, `2.1 GB`.
///
/// The rounding is that of Go's humanize, because the output must equal etcdctl's.
pub(crate) fn bytes(size: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if size < 10 {
        return format!("{size} B");
    }
    let exponent = (size.ilog10() / 3) as usize;
    let value = (size as f64 / 1000_f64.powi(exponent as i32) * 10.0 + 0.5).floor() / 10.0;
    let unit = UNITS[exponent];
    if value < 10.0 { format!("{value:.1} {unit}") } else { format!("{value:.0} {unit}") }
}

/// Each byte as `\xNN`.
pub(crate) fn hex_escaped(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(bytes.len() * 4), |mut out, byte| {
        push_hex_escape(&mut out, *byte);
        out
    })
}

/// Returns one word for bash and zsh.
pub(crate) fn shell_word(bytes: &[u8]) -> String {
    if !bytes.is_empty()
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || b"/_.:,@+-".contains(byte))
    {
        return String::from_utf8_lossy(bytes).into_owned();
    }
    // A backtick would end the command in a message.
    format!("$'{}'", bytes.escape_ascii()).replace('`', r"\x60")
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    fn quote_each_character(bytes: &[u8]) -> String {
        let mut out = String::from('"');
        for chunk in bytes.utf8_chunks() {
            for char in chunk.valid().chars() {
                assert!(char.is_ascii() || is_printable(char) == look_up_printable(char), "{char:?}");
                quote_char(&mut out, char);
            }
            out += &hex_escaped(chunk.invalid());
        }
        out + "\""
    }

    #[test]
    fn quoting_by_table_equals_quoting_each_character() {
        for seed in 0..500 {
            let mut random = SmallRng::seed_from_u64(seed);
            let mut bytes: Vec<u8> = Vec::new();
            for _ in 0..random.random_range(0..12_usize) {
                let length = random.random_range(0..2 * RUN_BYTES);
                match random.random_range(0..4_u8) {
                    0 => bytes.extend((0..length).map(|_| random.random::<u8>())),
                    1 => bytes.extend((0..length).map(|_| random.random_range(0..0x80_u8))),
                    2 => bytes.resize(bytes.len() + length, random.random::<u8>()),
                    // A character of any length, which may be cut short.
                    _ => {
                        let bits = random.random_range(8..22_u32);
                        let char = char::from_u32(random.random_range(0..1_u32 << bits)).unwrap_or('é');
                        let kept = random.random_range(1..8_usize).min(char.len_utf8());
                        bytes.extend_from_slice(&char.to_string().as_bytes()[..kept]);
                    }
                }
            }
            assert_eq!(quote(&bytes), quote_each_character(&bytes), "seed {seed}");
        }
    }

    #[test]
    fn quoting_follows_go() {
        for (bytes, want) in [
            (&b"plain"[..], r#""plain""#),
            (b"a\"b\\", r#""a\"b\\""#),
            (b"\x00\x1b\x7f\n\t", r#""\x00\x1b\x7f\n\t""#),
            (b"a\xff", r#""a\xff""#),
            ("é\u{2028}\u{a0}😀\u{301}'".as_bytes(), "\"é\\u2028\\u00a0😀\u{301}'\""),
            ("\u{e000}\u{10ffff}".as_bytes(), r#""\ue000\U0010ffff""#),
        ] {
            assert_eq!(quote(bytes), want);
        }
    }

    #[test]
    fn every_byte_is_quoted_as_in_go_wherever_it_stands() {
        for byte in 0..=u8::MAX {
            let want = match byte {
                b'"' | b'\\' => format!("\\{}", char::from(byte)),
                7..=13 => format!("\\{}", char::from(b"abtnvfr"[usize::from(byte - 7)])),
                b' '..=b'~' => char::from(byte).to_string(),
                _ => format!("\\x{byte:02x}"),
            };
            let text = [&[byte, byte], &b"ab"[..], &[byte], "é".as_bytes(), b"c", &[byte]].concat();
            assert_eq!(quote(&text), format!("\"{want}{want}ab{want}éc{want}\""));
        }
    }

    #[test]
    fn unquoting_follows_go() {
        for (literal, want) in [
            (r#""plain""#, Some(&b"plain"[..])),
            (r#""\x41\101\u0041\n""#, Some(b"AAA\n")),
            (r#""a\"b""#, Some(b"a\"b")),
            (r"`a\n`", Some(b"a\\n")),
            (r#""\q""#, None),
            (r#""\'""#, None),
            (r#""\400""#, None),
            (r#""open"#, None),
        ] {
            assert_eq!(unquote(literal.as_bytes()).as_deref(), want, "{literal}");
        }
    }

    #[test]
    fn numbers_follow_go() {
        for (text, base, want) in [
            ("12", 10, Ok(12)),
            ("-0x1f", 0, Ok(-31)),
            ("1_000", 0, Ok(1000)),
            ("ff", 16, Ok(255)),
            ("-9223372036854775808", 10, Ok(i64::MIN)),
            ("9223372036854775808", 10, Err("value out of range")),
            ("", 10, Err("invalid syntax")),
            ("1__0", 0, Err("invalid syntax")),
        ] {
            let want = want.map_err(|why| format!("strconv.ParseInt: parsing \"{text}\": {why}"));
            assert_eq!(parse_int(text, base), want);
        }
    }

    #[test]
    fn sizes_have_decimal_units() {
        for (size, want) in [
            (0, "0 B"),
            (9, "9 B"),
            (10, "10 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (20480, "20 kB"),
            (2_147_483_648, "2.1 GB"),
        ] {
            assert_eq!(bytes(size), want);
        }
    }
}
