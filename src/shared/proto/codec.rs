//! The codec of the generated clients and servers.
//!
//! tonic's default codec allocates two 8 KiB buffers per call and grows them by doubling. A decoded key keeps its
//! whole buffer alive. This codec starts small and reserves the size of each message at once.

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

const INITIAL_BUFFER_BYTES: usize = 512;
/// A stream's messages that are ready together are sent in batches of about this size.
const BATCH_BYTES: usize = 32 * 1024;

pub(crate) struct SmallBufferCodec<E, D>(PhantomData<(E, D)>);

impl<E, D> Default for SmallBufferCodec<E, D> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<E: Message + 'static, D: Message + Default + 'static> Codec for SmallBufferCodec<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = Self;
    type Decoder = ProstDecoder<D>;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(self.buffer_settings())
    }
}

impl<E: Message, D> Encoder for SmallBufferCodec<E, D> {
    type Item = E;
    type Error = Status;

    fn encode(&mut self, message: E, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        message.encode_raw(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(INITIAL_BUFFER_BYTES, BATCH_BYTES)
    }
}
