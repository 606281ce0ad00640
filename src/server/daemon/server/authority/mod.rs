//! Removes an `:authority` that is not a valid URI authority from HTTP/2 requests, before h2 reads them.
//!
//! etcd ignores the value, so released clients send values such as `#initially=[a:2379]` or a socket path. h2 resets
//! those streams, and has no option to accept them. It does accept a request without the field. No other value is
//! substituted, so the filter cannot make a request name a host in `--host-whitelist`.
//!
//! This file finds the header blocks among the frames (RFC 9113), and [`hpack`] edits them. Input is inspected in the
//! caller's buffer. It is copied only if a block changes, or if a read ends within a frame header or a block.

mod hpack;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;

use bytes::{Buf, Bytes, BytesMut};

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
/// The protocol's default, which the server announces.
pub(super) const PAYLOAD_BYTES_MAX: usize = 16 << 10;
const PRIORITY_BYTES: usize = 5;
/// h2 counts a shorter DATA frame against its limit on floods.
const SMALL_FRAME_BYTES: usize = 256;

const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// Filters the bytes that one client sends. HTTP/1 passes unchanged.
pub(super) struct AuthorityFilter {
    scanner: Scanner,
    /// An incomplete frame header or header block.
    held: BytesMut,
    output: VecDeque<Bytes>,
}

impl AuthorityFilter {
    /// `header_bytes_max` is h2's limit on the size of a header list.
    pub(super) fn new(header_bytes_max: u32) -> AuthorityFilter {
        // h2 accepts this many frames between the first and the last of a block, and then closes the connection.
        let continuations_max = (header_bytes_max as usize / PAYLOAD_BYTES_MAX * 5 / 4).max(5);
        let scanner = Scanner {
            state: State::Preface { matched: 0 },
            table: hpack::Table::default(),
            block_frames_max: continuations_max + 2,
            frames: 0,
            small_frames: 0,
        };
        AuthorityFilter { scanner, held: BytesMut::new(), output: VecDeque::new() }
    }

    /// Returns how many bytes at the start of `input` go to h2 as they are. The rest follows through
    /// [`Self::take_output`], which must be drained before the next call. An error ends the connection.
    pub(super) fn push(&mut self, input: &[u8]) -> io::Result<usize> {
        debug_assert!(self.output.is_empty());
        let mut passed = 0;
        if self.held.is_empty() {
            let scan = self.scanner.scan(input)?;
            passed = scan.passed;
            if passed == input.len() {
                return Ok(passed);
            }
            self.held.extend_from_slice(&input[passed..]);
            self.replace(scan.replacement);
        } else {
            self.held.extend_from_slice(input);
        }
        loop {
            let scan = self.scanner.scan(&self.held)?;
            if scan.passed > 0 {
                self.output.push_back(self.held.split_to(scan.passed).freeze());
            }
            if !self.replace(scan.replacement) {
                break;
            }
        }
        if !self.output.is_empty() {
            // The rest must not keep the buffer of a large block alive.
            self.held = BytesMut::from(&self.held[..]);
        }
        Ok(passed)
    }

    /// Returns how many frames have begun since the last call. A header block counts as one.
    pub(super) fn take_frames(&mut self) -> usize {
        std::mem::take(&mut self.scanner.frames)
    }

    /// Returns how many small DATA frames have passed since the last call. The last frame of a request does not count,
    /// because the estimate for each call includes it.
    pub(super) fn take_small_frames(&mut self) -> usize {
        std::mem::take(&mut self.scanner.small_frames)
    }

    /// Returns up to `bytes_max` of the bytes that are waiting for h2.
    pub(super) fn take_output(&mut self, bytes_max: usize) -> Option<Bytes> {
        let first = self.output.front_mut()?;
        if first.len() > bytes_max {
            return Some(first.split_to(bytes_max));
        }
        let first = self.output.pop_front();
        if self.output.is_empty() {
            self.output = VecDeque::new();
        }
        first
    }

    /// Replaces the block at the start of `held`. Returns whether there was a replacement.
    fn replace(&mut self, replacement: Option<Replacement>) -> bool {
        let Some(Replacement { original_bytes, frames }) = replacement else { return false };
        self.held.advance(original_bytes);
        self.output.push_back(frames.into());
        true
    }
}

struct Scanner {
    state: State,
    table: hpack::Table,
    block_frames_max: usize,
    frames: usize,
    small_frames: usize,
}

#[derive(Clone, Copy)]
enum State {
    Preface {
        matched: usize,
    },
    /// The next frame header follows after `skip` bytes.
    Frames {
        skip: usize,
    },
    /// At the start of a header block, whose first `frames` are complete and take `bytes`.
    Block {
        frames: usize,
        bytes: usize,
    },
    /// The client speaks HTTP/1, or has made an error that h2 reports.
    Transparent,
}

struct Scan {
    passed: usize,
    /// For the block after the passed bytes. Without a replacement, the remaining input is incomplete.
    replacement: Option<Replacement>,
}

struct Replacement {
    original_bytes: usize,
    frames: Vec<u8>,
}

enum Block {
    Incomplete,
    Unchanged { bytes: usize },
    Changed(Replacement),
}

impl Scanner {
    /// Advances to the end of the first block that changes, or as far as the input is complete.
    fn scan(&mut self, input: &[u8]) -> io::Result<Scan> {
        let mut passed = 0;
        while let rest @ [first, ..] = &input[passed..] {
            match self.state {
                State::Transparent => passed = input.len(),
                State::Preface { matched } => {
                    passed += 1;
                    self.state = match &PREFACE[matched..] {
                        [last] if last == first => State::Frames { skip: 0 },
                        [next, ..] if next == first => State::Preface { matched: matched + 1 },
                        _ => State::Transparent,
                    };
                }
                State::Frames { skip: 0 } => {
                    let Some(header) = FrameHeader::parse(rest) else { break };
                    self.frames += 1;
                    if header.kind == HEADERS {
                        self.state = State::Block { frames: 0, bytes: 0 };
                    } else {
                        self.small_frames += usize::from(header.is_small_data());
                        passed += self.skip(header.frame_bytes(), rest);
                    }
                }
                State::Frames { skip } => passed += self.skip(skip, rest),
                State::Block { frames, bytes } => {
                    let is_renumbering = self.table.is_renumbering();
                    match self.scan_block(rest, frames, bytes) {
                        Some(Block::Incomplete) => break,
                        Some(Block::Unchanged { bytes }) => passed += bytes,
                        Some(Block::Changed(replacement)) => {
                            return Ok(Scan { passed, replacement: Some(replacement) });
                        }
                        // Without the filter, h2 could resolve an index to the wrong field.
                        None if is_renumbering => {
                            return Err(io::Error::new(
                                io::ErrorKind::InvalidData,
                                "malformed or oversized HTTP/2 header block",
                            ));
                        }
                        None => self.state = State::Transparent,
                    }
                }
            }
        }
        Ok(Scan { passed, replacement: None })
    }

    /// Skips `bytes`, and returns how many of them are in `input`.
    fn skip(&mut self, bytes: usize, input: &[u8]) -> usize {
        self.state = State::Frames { skip: bytes.saturating_sub(input.len()) };
        bytes.min(input.len())
    }

    /// Continues with the block at the start of `input`. Returns `None` if it is malformed or too large.
    fn scan_block(&mut self, input: &[u8], mut frames: usize, mut bytes: usize) -> Option<Block> {
        let first = FrameHeader::parse(input)?;
        while let Some(header) = FrameHeader::parse(&input[bytes..]) {
            let is_in_block = frames == 0 || (header.kind == CONTINUATION && header.stream == first.stream);
            let is_last = header.flags & END_HEADERS != 0;
            if !is_in_block
                || header.length > PAYLOAD_BYTES_MAX
                || (!is_last && frames + 1 == self.block_frames_max)
            {
                return None;
            }
            if input.len() < bytes + header.frame_bytes() {
                break;
            }
            frames += 1;
            bytes += header.frame_bytes();
            if is_last {
                self.state = State::Frames { skip: 0 };
                return self.edit_block(first, &input[..bytes]);
            }
        }
        self.state = State::Block { frames, bytes };
        Some(Block::Incomplete)
    }

    fn edit_block(&mut self, first: FrameHeader, frames: &[u8]) -> Option<Block> {
        let (mut payload, mut continuations) = frames[FRAME_HEADER_BYTES..].split_at(first.length);
        if first.flags & PADDED != 0 {
            let (&padding, rest) = payload.split_first()?;
            payload = &rest[..rest.len().checked_sub(padding.into())?];
        }
        let priority_bytes = if first.flags & PRIORITY != 0 { PRIORITY_BYTES } else { 0 };
        let (priority, fragment) = payload.split_at_checked(priority_bytes)?;
        let edit = if continuations.is_empty() {
            self.table.edit(fragment)?
        } else {
            let mut block = Vec::with_capacity(frames.len());
            block.extend_from_slice(fragment);
            while let Some(header) = FrameHeader::parse(continuations) {
                block.extend_from_slice(&continuations[FRAME_HEADER_BYTES..header.frame_bytes()]);
                continuations = &continuations[header.frame_bytes()..];
            }
            self.table.edit(&block)?
        };
        Some(match edit {
            hpack::Edit::Unchanged => Block::Unchanged { bytes: frames.len() },
            hpack::Edit::Changed(mut payload) => {
                payload.splice(..0, priority.iter().copied());
                Block::Changed(Replacement {
                    original_bytes: frames.len(),
                    frames: encode_block(first, &payload),
                })
            }
        })
    }
}

/// Splits `payload` into a HEADERS frame like `first`, but without padding, and CONTINUATION frames.
fn encode_block(first: FrameHeader, mut payload: &[u8]) -> Vec<u8> {
    let mut frames =
        Vec::with_capacity(payload.len() + (payload.len() / PAYLOAD_BYTES_MAX + 1) * FRAME_HEADER_BYTES);
    let mut header = FrameHeader { flags: first.flags & !(PADDED | END_HEADERS), ..first };
    loop {
        let (piece, rest) = payload.split_at(payload.len().min(PAYLOAD_BYTES_MAX));
        let flags = if rest.is_empty() { header.flags | END_HEADERS } else { header.flags };
        FrameHeader { length: piece.len(), flags, ..header }.encode(&mut frames);
        frames.extend_from_slice(piece);
        if rest.is_empty() {
            return frames;
        }
        header = FrameHeader { kind: CONTINUATION, flags: 0, ..header };
        payload = rest;
    }
}

#[derive(Clone, Copy)]
pub(super) struct FrameHeader {
    length: usize,
    pub(super) kind: u8,
    flags: u8,
    stream: u32,
}

impl FrameHeader {
    /// Returns `None` if `input` is shorter than a header.
    pub(super) fn parse(input: &[u8]) -> Option<FrameHeader> {
        let &[high, middle, low, kind, flags, stream @ ..] = input.first_chunk::<FRAME_HEADER_BYTES>()?;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        // The highest bit is reserved, and receivers ignore it.
        Some(FrameHeader { length, kind, flags, stream: u32::from_be_bytes(stream) & (u32::MAX >> 1) })
    }

    pub(super) fn frame_bytes(self) -> usize {
        FRAME_HEADER_BYTES + self.length
    }

    fn is_small_data(self) -> bool {
        self.kind == DATA && self.flags & END_STREAM == 0 && (1..SMALL_FRAME_BYTES).contains(&self.length)
    }

    fn encode(self, output: &mut Vec<u8>) {
        output.extend_from_slice(&(self.length as u32).to_be_bytes()[1..]);
        output.extend([self.kind, self.flags]);
        output.extend(self.stream.to_be_bytes());
    }
}
