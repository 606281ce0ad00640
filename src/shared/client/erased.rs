//! Unary messages without their types, so that the retry loop and tonic's client are compiled once for all RPCs.
//!
//! A message is still encoded directly into the connection's buffer and decoded directly from it.

use std::any::Any;
use std::sync::Arc;

use prost::{DecodeError, EncodeError, Message};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

pub(super) type AnyRequest = Arc<dyn Encode>;

/// The part of [`Message`] that sends a request, usable as a trait object.
pub(super) trait Encode: Send + Sync {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), EncodeError>;
}

impl<Q: Message> Encode for Q {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), EncodeError> {
        self.encode(buffer)
    }
}

pub(super) struct AnyResponse(Box<dyn Any + Send + Sync>);

impl AnyResponse {
    /// Returns the message. `A` must be the type that was given to [`ErasedCodec::of`].
    pub(super) fn into_message<A: 'static>(self) -> A {
        *self.0.downcast().expect("the codec decodes the response type of its call")
    }
}

#[derive(Clone, Copy)]
pub(super) struct ErasedCodec(fn(&mut DecodeBuf<'_>) -> Result<AnyResponse, DecodeError>);

impl ErasedCodec {
    /// Returns a codec for responses of type `A`.
    pub(super) fn of<A: Message + Default + 'static>() -> Self {
        Self(|buffer| Ok(AnyResponse(Box::new(A::decode(buffer)?))))
    }
}

impl Codec for ErasedCodec {
    type Encode = AnyRequest;
    type Decode = AnyResponse;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for ErasedCodec {
    type Item = AnyRequest;
    type Error = Status;

    fn encode(&mut self, request: AnyRequest, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        request.encode_into(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for ErasedCodec {
    type Item = AnyResponse;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<AnyResponse>, Status> {
        self.0(buffer).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
