//! The leader's end of the forward link. A proposal is appended only if this member leads in the term that the
//! follower named. Otherwise it is reported as refused, so that the follower can send it again.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use kvorum_core::types::MemberId;
use tokio::sync::mpsc;

use super::admission::Admission;
use super::appender::Appender;
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::message::{Propose, Refused};
use crate::transport::peers::Peers;
use crate::types::Proposal;

pub(crate) struct ForwardReceiver {
    pub appender: Arc<Appender>,
    pub admission: Arc<Admission>,
    pub peers: Arc<Peers>,
}

impl ForwardReceiver {
    /// Serves a forward link until it breaks.
    pub(crate) async fn serve(
        &self,
        from: MemberId,
        mut reader: FrameReader,
        mut writer: FrameWriter,
    ) -> io::Result<()> {
        let (refuse, mut refusals) = mpsc::unbounded_channel();
        let mut refused = Vec::new();
        let mut has_warned = false;
        let mut out = BytesMut::new();
        loop {
            tokio::select! {
                frame = reader.next() => {
                    let frame = frame?;
                    if frame.is_ping() {
                        Refused { term: 0, sequences: Vec::new() }.put(&mut out);
                        writer.send(&mut out).await?;
                        continue;
                    }
                    let Propose { term, proposals } = Propose::get(frame)?;
                    self.peers.expedite_commit(from);
                    self.appender.wait_for_lease().await;
                    for (sequence, proposal) in proposals {
                        let refuse = refuse.clone();
                        let on_refused = move || {
                            // The connection may have closed.
                            let _ = refuse.send((term, sequence));
                        };
                        match self.admission.check_forwarded(&proposal) {
                            Ok(()) => self.appender.append(term, Proposal(proposal), on_refused).await?,
                            Err(error) => {
                                // The follower retries until its request times out.
                                if !std::mem::replace(&mut has_warned, true) {
                                    tracing::warn!(peer = %from, %error, "refused a forwarded proposal");
                                }
                                on_refused();
                            }
                        }
                    }
                }
                _ = refusals.recv_many(&mut refused, usize::MAX) => {
                    for same_term in refused.chunk_by(|one, next| one.0 == next.0) {
                        let sequences = same_term.iter().map(|(_, sequence)| *sequence).collect();
                        Refused { term: same_term[0].0, sequences }.put(&mut out);
                    }
                    refused.clear();
                    writer.send(&mut out).await?;
                }
            }
        }
    }
}
