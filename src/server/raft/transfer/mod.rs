//! Runs the engine's transfers between members. Snapshots, repairs of a whole state and the builds of an import use them,
//! from feature level 3.
//!
//! The disk is read and written on the blocking pool. The Raft thread moves one small part at a time, on a connection of
//! its own and at a bounded rate, so no heartbeat waits for a transfer.

pub(crate) mod build;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_state::engine::{
    Done, Offer, Part, Progress, Received, Receiver, Seed, Sender, TransferReport, is_disk_full,
};
use tokio::time::{Instant, sleep_until};

use crate::resources::engine::AsyncEngine;
use crate::transport::dial::Dialer;
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::part_link::PartLink;
use crate::transport::peers::Peers;

const PART_BYTES_MAX: u64 = 512 << 10;
/// At a low rate, the parts are small enough for this many in a second. A pause saves up for only one.
const PARTS_PER_SECOND_MIN: u32 = 50;

#[derive(Clone, Default)]
pub struct TransferOptions {
    /// For each transfer that this member sends. 0 means no limit.
    pub bytes_per_second: u64,
    pub seed: Option<Seed>,
}

pub(crate) struct Transfers {
    pub options: TransferOptions,
    pub engine: AsyncEngine,
    pub dialer: Arc<Dialer>,
    pub peers: Arc<Peers>,
}

impl Transfers {
    pub(crate) fn link(&self, reader: FrameReader, writer: FrameWriter) -> PartLink {
        PartLink::new(&self.dialer.host, self.dialer.timing, reader, writer)
    }

    /// Serves a receiver until it has reported its success, and returns its vote.
    pub(crate) async fn send(&self, mut link: PartLink, mut sender: Sender) -> io::Result<Bytes> {
        let rate = Some(self.options.bytes_per_second).filter(|rate| *rate > 0).unwrap_or(u64::MAX);
        let part_bytes = (rate / u64::from(PARTS_PER_SECOND_MIN)).min(PART_BYTES_MAX) as usize;
        let (mut due, credit) = (Instant::now(), Duration::from_secs(1) / PARTS_PER_SECOND_MIN);
        loop {
            let request = if sender.is_idle() { Some(link.receive().await) } else { link.try_receive() };
            let request = match request.transpose()? {
                Some(Part::Done(done)) => return result_of(done),
                request => request,
            };
            let next = move || {
                request.into_iter().try_for_each(|request| sender.accept(request))?;
                io::Result::Ok((sender.next_part(part_bytes)?, sender))
            };
            let part;
            (part, sender) = link.host.spawn_blocking(next).await??;
            let now = Instant::now();
            if due > now + credit {
                sleep_until(due - credit).await;
            }
            due = due.max(now) + Duration::from_secs_f64(part.encoded_len() as f64 / rate as f64);
            if let Err(error) = link.send(part).await {
                return match link.try_receive().transpose()? {
                    Some(Part::Done(done)) => result_of(done),
                    _ => Err(error),
                };
            }
        }
    }

    /// Stores what is offered. A build gives `None`. The caller then calls [`report`].
    pub(crate) async fn receive(
        &self,
        link: &mut PartLink,
        offer: Offer,
    ) -> io::Result<Option<Box<Received>>> {
        let seed = self.options.seed.clone();
        receive_with(link, self.engine.run(move |engine| engine.accept_offer(offer, seed.as_ref())).await?)
            .await
    }
}

/// Like [`Transfers::receive`], with any receiver.
pub(crate) async fn receive_with(
    link: &mut PartLink,
    mut receiver: Receiver,
) -> io::Result<Option<Box<Received>>> {
    let mut part = None;
    let error = loop {
        let step = move || match part {
            None => (receiver.start(), receiver),
            Some(part) => (receiver.accept(part), receiver),
        };
        let progress;
        (progress, receiver) = link.host.spawn_blocking(step).await?;
        let sent = match progress {
            Ok(Progress::Continue) => Ok(()),
            Ok(Progress::Reply(reply)) => link.send(*reply).await,
            Ok(Progress::Complete(received)) => {
                log_report(&receiver.report);
                return Ok(received);
            }
            Err(error) => Err(error),
        };
        match async {
            sent?;
            link.receive().await
        }
        .await
        {
            Ok(next) => part = Some(next),
            Err(error) => break error,
        }
    };
    let abort = move || {
        if let Err(error) = receiver.abort(&error) {
            tracing::warn!(%error, "cannot keep the received part of a transfer");
        }
        error
    };
    Err(link.host.spawn_blocking(abort).await?)
}

fn log_report(TransferReport { reused_bytes, seed_bytes, received_bytes, seed_error }: &TransferReport) {
    if let Some(error) = seed_error {
        tracing::warn!(error, "could not use all files in --kvorum-seed-dir; fetched the rest");
    }
    tracing::info!(received_bytes, reused_bytes, seed_bytes, "received data files");
}

/// Tells the sender how the transfer has ended.
pub(crate) async fn report<T>(link: PartLink, result: &io::Result<T>, vote: Bytes) {
    let done = match result {
        Ok(_) => Done { vote, ..Done::default() },
        Err(error) => {
            Done { vote, error: format!("the receiver failed: {error}"), is_disk_full: is_disk_full(error) }
        }
    };
    // A sender that has gone tries again.
    let _ = link.send(Part::Done(done)).await;
}

fn result_of(Done { vote, error, is_disk_full }: Done) -> io::Result<Bytes> {
    let kind = if is_disk_full { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
    if error.is_empty() { Ok(vote) } else { Err(io::Error::new(kind, error)) }
}
