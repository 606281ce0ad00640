//! The filter that reads a client's HTTP/2 frames before h2. An input is the size of each read, and then the frames.

// The module is private, and its crate would add the whole server to this build.
#[path = "../../../src/server/daemon/server/authority/mod.rs"]
mod authority;

use authority::{AuthorityFilter, PREFACE};

pub fn seeds() -> Vec<Vec<u8>> {
    let frame = |kind: u8, flags: u8, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, 1], payload].concat()
    };
    let authorities: [&[u8]; 5] =
        [b"\x41\x03a:1", b"\x41\x00", b"\x81", b"\x41\x81\x63", b"\x40\x0a:authority\x02/a"];
    let connection = |authority: &[u8]| {
        let block = [b"\x3f\xe1\x1f\x83\x86\x44\x04/Put", authority, b"\x40\x02te\x08trailers"].concat();
        [
            vec![3],
            frame(4, 0, &[]),
            // HEADERS with padding and priority, CONTINUATION, DATA, and HEADERS that refer to the table.
            frame(1, 0x28, &[b"\x02\0\0\0\0\x10", &block[..12], b"\0\0"].concat()),
            frame(9, 4, &block[12..]),
            frame(0, 1, b"body"),
            frame(1, 4, b"\x83\x86\xc0\xbf\xbe\x7f\x00\x01b"),
        ]
        .concat()
    };
    authorities.map(connection).into()
}

pub fn run(input: &[u8]) -> bool {
    let Some((&read_bytes, frames)) = input.split_first() else { return false };
    let sent = [PREFACE, frames].concat();
    let output = filter(&sent, sent.len());
    assert_eq!(
        filter(&sent, usize::from(read_bytes) + 1),
        output,
        "the size of the reads changed the output"
    );
    let Some(output) = output else { return false };
    assert!(output.len() <= sent.len(), "the output is longer than the input");
    assert_eq!(filter(&output, output.len()).as_ref(), Some(&output), "a second pass changed the output");
    true
}

fn filter(input: &[u8], read_bytes: usize) -> Option<Vec<u8>> {
    let mut filter = AuthorityFilter::new(64 << 10);
    let mut output = Vec::new();
    for read in input.chunks(read_bytes) {
        output.extend_from_slice(&read[..filter.push(read).ok()?]);
        while let Some(bytes) = filter.take_output(read_bytes) {
            assert!((1..=read_bytes).contains(&bytes.len()), "h2 cannot read {} bytes", bytes.len());
            output.extend_from_slice(&bytes);
        }
    }
    let frames = filter.take_frames();
    assert!(frames <= input.len() / 9, "more frames were counted than sent");
    assert!(filter.take_small_frames() <= frames, "a small frame was not counted as a frame");
    Some(output)
}
