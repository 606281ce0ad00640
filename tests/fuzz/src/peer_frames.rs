//! The peer protocol. Whatever decodes must still decode after it is encoded again.

use kvorum_raft::reencode_frames;

/// The frame ID with which `reencode_frames` decodes a request or a reply.
const REQUEST: u64 = 0;
const REPLY: u64 = 1;

pub fn run(input: &[u8]) -> bool {
    let encoded = reencode_frames(input);
    assert_eq!(count_frames(&reencode_frames(&encoded)), count_frames(&encoded));
    !encoded.is_empty()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let one = &1_u64.to_le_bytes();
    let (vote, position) = (&[one, one, &[1][..]].concat(), &[&[1][..], one, one].concat());
    let membership = br#"{"voters":[[1]],"members":[{"id":1,"name":"a","peer_urls":["http://a:1"],"client_urls":[],"is_learner":false}]}"#;
    let proposal = &sized(&[&[1], &crate::log_commands::seeds()[0]]);
    let epoch = kvorum_core::recovery::Epoch::default().to_string();

    let hello = frame(
        1,
        REQUEST,
        &[one, one, one, &[2], &sized(&[epoch.as_bytes()]), &[0; 12], &sized(&[b"http://a:1"])],
    );
    let entries = [&2_u32.to_le_bytes()[..], one, proposal, one, &sized(&[&[2], membership])].concat();
    let append = frame(10, REQUEST, &[vote, position, position, &entries]);
    let propose = frame(20, REQUEST, &[&1_u32.to_le_bytes(), one, proposal]);
    let snapshot = frame(30, REQUEST, &[vote, one, one, position, membership]);
    let mut seeds = vec![hello, append, propose, snapshot];
    // The other messages accept an empty body or zeros.
    for kind in 0..=u8::MAX {
        let frames = [REQUEST, REPLY].map(|id| [frame(kind, id, &[]), frame(kind, id, &[&[0; 48]])]);
        seeds.extend(frames.into_iter().flatten().filter(|frame| run(frame)));
    }
    seeds
}

fn frame(kind: u8, id: u64, body: &[&[u8]]) -> Vec<u8> {
    sized(&[&[kind], &id.to_le_bytes(), &body.concat()])
}

/// Joins the parts and prefixes their length.
fn sized(parts: &[&[u8]]) -> Vec<u8> {
    let bytes = parts.concat();
    [&(bytes.len() as u32).to_le_bytes()[..], &bytes].concat()
}

fn count_frames(stream: &[u8]) -> usize {
    std::iter::successors(Some(0), |start| Some(start + 4 + crate::length_at(stream, *start)?))
        .skip(1)
        .count()
}
