//! Removes invalid `:authority` fields from HPACK blocks (RFC 7541), and decodes no other field.
//!
//! A client may add the field to its dynamic table. h2 never sees that entry, so later blocks are renumbered:
//!
//! ```text
//! client's table           h2's table           the client's index becomes
//! 62  te: trailers         62  te: trailers     62
//! 63  :authority: /a.sock                       nothing
//! 64  :path: /Put          63  :path: /Put      63
//! ```
//!
//! An index counts from the newest entry, and h2's table is never fuller than the client's. h2 therefore has every
//! other entry that the client has, and the filter needs to track neither sizes nor evictions.

use std::borrow::Cow;

use httlib_huffman::DecoderSpeed;
use http::HeaderValue;
use http::uri::Authority;

/// The static entry with the name `:authority` and an empty value.
const STATIC_AUTHORITY: usize = 1;
const FIRST_DYNAMIC: usize = 62;
const NAME: Literal<'_> = Literal { is_huffman: false, bytes: b":authority" };
/// A string has only one Huffman encoding.
const HUFFMAN_NAME: Literal<'_> = Literal { is_huffman: true, bytes: b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f" };
/// Enough for a DNS name and a port.
const CACHED_BYTES_MAX: usize = 260;

/// One bit for each entry of the client's dynamic table, with the newest in bit 0. The table has the protocol's
/// default limit of 4,096 bytes, and an entry counts at least 32.
type Entries = u128;

#[derive(Default)]
pub(super) struct Table {
    /// The entries with the name `:authority`.
    authorities: Entries,
    /// Those among them that h2 has not seen.
    removed: Entries,
    /// The latest value that was kept, because some clients spell it out in each request.
    kept: Vec<u8>,
    is_kept_huffman: bool,
}

pub(super) enum Edit {
    Unchanged,
    /// Never longer than the original.
    Changed(Vec<u8>),
}

/// A string as it is encoded.
#[derive(Clone, Copy, PartialEq)]
struct Literal<'a> {
    is_huffman: bool,
    bytes: &'a [u8],
}

impl Table {
    /// Returns whether the client's indexes may differ from h2's.
    pub(super) fn is_renumbering(&self) -> bool {
        self.removed != 0
    }

    /// Processes the connection's next block. Returns `None` if it is malformed.
    pub(super) fn edit(&mut self, block: &[u8]) -> Option<Edit> {
        let mut edited = Vec::new();
        let mut copied = 0;
        let mut rest = block;
        while let [first, after @ ..] = rest {
            // Most fields are an index of one byte.
            if (0x82..0xff).contains(first) && !self.is_renumbering() {
                rest = after;
                continue;
            }
            let start = block.len() - rest.len();
            let mask = match first {
                0x80.. => 0x7f,
                0x40.. => 0x3f,
                0x20.. => 0x1f,
                _ => 0x0f,
            };
            let index = read_integer(&mut rest, mask)?;
            let index_end = block.len() - rest.len();
            let renumbered = self.renumber(index);
            let is_removed = match first {
                0x80.. => renumbered == STATIC_AUTHORITY,
                0x40.. => self.read_field(&mut rest, index, true)?,
                // The integer is a new size for the table.
                0x20.. => continue,
                _ => self.read_field(&mut rest, index, false)?,
            };
            if is_removed {
                edited.extend_from_slice(&block[copied..start]);
                copied = block.len() - rest.len();
            } else if renumbered != index {
                edited.extend_from_slice(&block[copied..start]);
                write_integer(&mut edited, first & !mask, mask, renumbered);
                copied = index_end;
            }
        }
        if copied == 0 {
            return Some(Edit::Unchanged);
        }
        edited.extend_from_slice(&block[copied..]);
        Some(Edit::Changed(edited))
    }

    /// Returns h2's index for the client's. A removed entry becomes the static one with its name.
    fn renumber(&self, index: usize) -> usize {
        if !self.is_renumbering() {
            return index;
        }
        match entry(index) {
            0 => index,
            entry if self.removed & entry != 0 => STATIC_AUTHORITY,
            entry => index - (self.removed & (entry - 1)).count_ones() as usize,
        }
    }

    /// Reads the strings of a literal field, and returns whether to remove the field.
    fn read_field(&mut self, input: &mut &[u8], name_index: usize, is_inserted: bool) -> Option<bool> {
        let is_authority = match name_index {
            0 => [NAME, HUFFMAN_NAME].contains(&read_literal(input)?),
            STATIC_AUTHORITY => true,
            _ => self.authorities & entry(name_index) != 0,
        };
        let value = read_literal(input)?;
        let is_removed = is_authority && self.should_remove(value)?;
        if is_inserted {
            self.authorities = self.authorities << 1 | Entries::from(is_authority);
            self.removed = self.removed << 1 | Entries::from(is_removed);
        }
        Some(is_removed)
    }

    fn should_remove(&mut self, value: Literal<'_>) -> Option<bool> {
        if !self.kept.is_empty() && value == (Literal { is_huffman: self.is_kept_huffman, bytes: &self.kept })
        {
            return Some(false);
        }
        let text = value.decode()?;
        // etcd also rejects a value with a control character, so that is left to h2.
        let is_removed = Authority::try_from(&*text).is_err() && HeaderValue::from_bytes(&text).is_ok();
        if !is_removed && value.bytes.len() <= CACHED_BYTES_MAX {
            value.bytes.clone_into(&mut self.kept);
            self.is_kept_huffman = value.is_huffman;
        }
        Some(is_removed)
    }
}

impl<'a> Literal<'a> {
    fn decode(self) -> Option<Cow<'a, [u8]>> {
        if !self.is_huffman {
            return Some(self.bytes.into());
        }
        let mut text = Vec::new();
        httlib_huffman::decode(self.bytes, &mut text, DecoderSpeed::FourBits).ok()?;
        Some(text.into())
    }
}

/// Returns the bit of a dynamic entry, or 0 for any other index.
fn entry(index: usize) -> Entries {
    let age = index.checked_sub(FIRST_DYNAMIC).filter(|age| *age < Entries::BITS as usize);
    age.map_or(0, |age| 1 << age)
}

fn read_literal<'a>(input: &mut &'a [u8]) -> Option<Literal<'a>> {
    let is_huffman = input.first()? & 0x80 != 0;
    let length = read_integer(input, 0x7f)?;
    Some(Literal { is_huffman, bytes: input.split_off(..length)? })
}

/// Reads an integer that starts in the `mask` bits of the first byte. Like h2, it accepts up to five bytes.
fn read_integer(input: &mut &[u8], mask: u8) -> Option<usize> {
    let mut value = usize::from(input.split_off_first()? & mask);
    if value < mask.into() {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = input.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

pub(super) fn write_integer(output: &mut Vec<u8>, pattern: u8, mask: u8, value: usize) {
    output.push(pattern | value.min(mask.into()) as u8);
    let Some(mut rest) = value.checked_sub(mask.into()) else { return };
    while rest >= 0x80 {
        output.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    output.push(rest as u8);
}
