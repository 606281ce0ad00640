//! Splits a gRPC response body into messages. Unlike tonic's decoder, it reports a message's length before it
//! buffers the message, and keeps no buffer afterwards.

use axum::body::Body;
use bytes::{Buf, Bytes};
use http_body_util::BodyExt;
use tonic::{Code, Status};

use crate::rpc::wire::framing::PREFIX_BYTES;

pub(super) struct Receiver {
    body: Body,
    unread: Bytes,
}

impl Receiver {
    pub(super) fn new(body: Body) -> Self {
        Receiver { body, unread: Bytes::new() }
    }

    /// Returns the length of the next message, or `None` if the call has succeeded.
    pub(super) async fn next_length(&mut self) -> Result<Option<usize>, Status> {
        if !self.fill().await? {
            return Ok(None);
        }
        Ok(Some(self.read(PREFIX_BYTES).await?.slice(1..).get_u32() as usize))
    }

    pub(super) async fn read(&mut self, length: usize) -> Result<Bytes, Status> {
        if length <= self.unread.len() {
            return Ok(self.unread.split_to(length));
        }
        let mut data = Vec::with_capacity(length);
        while data.len() < length {
            if !self.fill().await? {
                return Err(Status::internal("the gRPC response is truncated"));
            }
            data.extend_from_slice(&self.unread.split_to(self.unread.len().min(length - data.len())));
            // No socket applies backpressure to an in-process call.
            tokio::task::yield_now().await;
        }
        Ok(data.into())
    }

    /// Waits for data. Returns false if the call has succeeded instead.
    async fn fill(&mut self) -> Result<bool, Status> {
        while self.unread.is_empty() {
            let Some(frame) = self.body.frame().await else { return Ok(false) };
            let frame = frame.map_err(|error| Status::from_error(error.into_inner()))?;
            if let Some(status) = frame.trailers_ref().and_then(Status::from_header_map) {
                return if status.code() == Code::Ok { Ok(false) } else { Err(status) };
            }
            self.unread = frame.into_data().unwrap_or_default();
        }
        Ok(true)
    }
}
