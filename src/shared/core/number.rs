//! Parses integers and booleans as Go's `strconv` does.

/// Why an integer could not be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberError {
    Syntax,
    Range,
}

impl NumberError {
    /// Returns the error text of Go's `flag` package.
    pub fn as_flag_error(self) -> &'static str {
        match self {
            NumberError::Syntax => "parse error",
            NumberError::Range => "value out of range",
        }
    }

    /// Returns the error text of Go's `strconv` package.
    pub fn as_strconv_error(self) -> &'static str {
        match self {
            NumberError::Syntax => "invalid syntax",
            NumberError::Range => "value out of range",
        }
    }
}

/// Parses an unsigned integer whose prefix selects the base.
pub fn uint(text: &str) -> Result<u64, NumberError> {
    parse_uint(text, 0)
}

/// Parses a signed integer whose prefix selects the base.
pub fn int(text: &str) -> Result<i64, NumberError> {
    parse_int(text, 0)
}

/// Parses an unsigned integer. Base 0 accepts the prefixes `0x`, `0o`, `0b` and `0`, and `_` before a digit.
pub fn parse_uint(text: &str, base: u32) -> Result<u64, NumberError> {
    if base != 0 {
        return parse_digits(text, base);
    }
    if text.starts_with('_') || text.ends_with('_') || text.contains("__") {
        return Err(NumberError::Syntax);
    }
    let (base, digits) = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &text[2..]),
        [b'0', b'o' | b'O', ..] => (8, &text[2..]),
        [b'0', b'b' | b'B', ..] => (2, &text[2..]),
        [b'0', _, ..] => (8, &text[1..]),
        _ => (10, text),
    };
    parse_digits(&digits.replace('_', ""), base)
}

/// Like [`parse_uint`], with an optional sign.
pub fn parse_int(text: &str, base: u32) -> Result<i64, NumberError> {
    let (negative, digits) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    let magnitude = i128::from(parse_uint(digits, base)?);
    i64::try_from(if negative { -magnitude } else { magnitude }).map_err(|_| NumberError::Range)
}

/// Go's spellings of true and false.
pub fn bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "TRUE" | "true" | "True" => Some(true),
        "0" | "f" | "F" | "FALSE" | "false" | "False" => Some(false),
        _ => None,
    }
}

fn parse_digits(digits: &str, base: u32) -> Result<u64, NumberError> {
    if digits.is_empty() || !digits.chars().all(|c| c.is_digit(base)) {
        return Err(NumberError::Syntax);
    }
    u64::from_str_radix(digits, base).map_err(|_| NumberError::Range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_match_strconv() {
        for (text, base, expected) in [
            ("012", 10, Ok(12)),
            ("012", 0, Ok(10)),
            ("-0X1f", 0, Ok(-31)),
            ("0x_1f", 0, Ok(31)),
            ("1_000", 0, Ok(1000)),
            ("fF", 16, Ok(255)),
            ("-9223372036854775808", 10, Ok(i64::MIN)),
            ("9223372036854775808", 10, Err(NumberError::Range)),
            ("", 10, Err(NumberError::Syntax)),
            ("++1", 10, Err(NumberError::Syntax)),
            ("1_0", 10, Err(NumberError::Syntax)),
            ("1__0", 0, Err(NumberError::Syntax)),
            ("0x", 0, Err(NumberError::Syntax)),
        ] {
            assert_eq!(parse_int(text, base), expected, "{text} in base {base}");
        }
    }
}
