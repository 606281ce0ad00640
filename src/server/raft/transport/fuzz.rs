//! The entry point for fuzzing the peer protocol, whose types are private to this crate.

use std::io;

use bytes::BytesMut;
use futures::FutureExt;

use crate::codec;
use crate::transport::frame::{Frame, FrameReader};
use crate::transport::message::{Greeting, Hello, Propose, Refused, Reply, Request, SnapshotPart};
use crate::transport::part_link::{get_part, put_part};
use crate::transport::repair_message::{RecordsReply, RepairRequest};

/// Decodes each frame in `stream` as every kind of message. Returns the valid messages, encoded again.
pub fn reencode_frames(stream: &[u8]) -> Vec<u8> {
    let (mut frames, mut out) = (FrameReader::new(stream), BytesMut::new());
    while let Some(Ok(frame)) = frames.next().now_or_never() {
        // Requests and replies share their kinds, so the ID chooses between them.
        let _ = reencode_link_message(&frame, &mut out).or_else(|_| match frame.id % 2 {
            0 => Request::get(frame.clone()).map(|request| {
                if !matches!(request, Request::Unknown(_)) {
                    request.put(frame.id, &mut out);
                }
            }),
            _ => Reply::get(frame.clone()).map(|reply| reply.put(frame.id, &mut out)),
        });
    }
    out.into()
}

fn reencode_link_message(frame: &Frame, out: &mut BytesMut) -> io::Result<()> {
    if let Ok(hello) = Hello::get(frame.clone()) {
        hello.put(out);
    } else if let Ok(greeting) = Greeting::get(frame.clone()) {
        greeting.put(out);
    } else if let Ok(request) = RepairRequest::get(frame.clone()) {
        request.put(out);
    } else if let Ok(reply) = RecordsReply::get(frame.clone()) {
        reply.put(out);
    } else if let Ok(part) = get_part(frame) {
        put_part(&part, out);
    } else if let Ok(refused) = Refused::get(frame.clone()) {
        refused.put(out);
    } else if let Ok(Propose { term, proposals }) = Propose::get(frame.clone()) {
        proposals.iter().try_for_each(|(_, proposal)| codec::forwarded_envelope(proposal).map(drop))?;
        Propose::put(term, proposals.iter().map(|(sequence, proposal)| (*sequence, proposal)), out);
    } else {
        let part = SnapshotPart::get(frame.clone())?;
        if let SnapshotPart::Head { meta, .. } = &part {
            codec::get_checkpoint_meta(meta.clone())?;
        }
        part.put(out);
    }
    Ok(())
}
