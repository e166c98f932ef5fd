//! Encodes and decodes frames. Pure.

use crate::Buffers;
use bytes::{Buf, BufMut, Bytes, BytesMut, buf::Limit};
use predis_raft::Generation;
use predis_types::limits::MAX_MESSAGE_BYTES;
use prost::Message;
use tonic::{Code, Status};

/// The size of the length and the kind that precede a payload.
pub const HEADER_BYTES: usize = 5;

/// The smallest receive buffer.
const MIN_BUFFER_BYTES: usize = 8 << 10;

/// A larger frame gets its own allocation, so that the connection does not keep a buffer of that size.
const MAX_BUFFER_BYTES: usize = 8 << 20;

/// What a frame's payload is. The numbers are part of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The reply to the oldest request that has had none.
    Reply = 1,
    /// Ends the link: a gRPC status code (1 byte), the receiver's generation or 0 (8 bytes), and a message in UTF-8.
    Error = 2,
    /// A `ReplicateRequest`.
    Replicate = 3,
    /// A `ReplicateRequest` whose reply may be held back until another request needs one.
    DeferredReplicate = 4,
    /// A `RelayRequest`.
    Relay = 5,
}

impl Kind {
    pub(crate) const ALL: [Kind; 5] =
        [Kind::Reply, Kind::Error, Kind::Replicate, Kind::DeferredReplicate, Kind::Relay];
}

/// A received frame.
#[derive(Debug, PartialEq, Eq)]
pub struct Frame {
    /// What the payload is.
    pub kind: Kind,
    /// The connection reuses its buffer only after the payload and all slices of it have been dropped.
    pub payload: Bytes,
}

impl Frame {
    /// Decodes the payload as a protobuf message.
    ///
    /// # Errors
    /// Fails if the payload is malformed.
    pub fn decode<M: Message + Default>(self) -> Result<M, Status> {
        M::decode(self.payload)
            .map_err(|error| Status::invalid_argument(format!("malformed {:?} frame: {error}", self.kind)))
    }

    /// Returns the error for a frame whose kind is not allowed at this point.
    pub fn unexpected(&self) -> Status {
        Status::invalid_argument(format!("unexpected {:?} frame", self.kind))
    }

    /// Returns the frame if it is a reply, and otherwise the error that it reports or is.
    pub(crate) fn into_reply(mut self) -> Result<Frame, Status> {
        match self.kind {
            Kind::Reply => Ok(self),
            Kind::Error => {
                let (Ok(code), Ok(generation)) = (self.payload.try_get_u8(), self.payload.try_get_u64())
                else {
                    return Err(Status::invalid_argument("malformed Error frame"));
                };
                let message = String::from_utf8_lossy(&self.payload);
                Err(Status::with_metadata(
                    Code::from_i32(code.into()),
                    message,
                    Generation(generation).to_headers(),
                ))
            }
            _ => Err(self.unexpected()),
        }
    }
}

/// Returns the payload of a [`Kind::Error`] frame.
pub(crate) fn encode_error(status: &Status) -> Buffers {
    let mut payload = Buffers::default();
    payload.tail().put_u8(status.code() as u8);
    payload.tail().put_u64(Generation::from_headers(status.metadata()).0);
    payload.tail().put_slice(status.message().as_bytes());
    payload
}

/// Appends a frame to `output`.
pub(crate) fn encode(kind: Kind, payload: Buffers, output: &mut Buffers) {
    // The receiver rejects a payload long before its length overflows.
    output.tail().put_u32(u32::try_from(payload.remaining()).unwrap_or(u32::MAX));
    output.tail().put_u8(kind as u8);
    output.extend(payload.into_pieces());
}

/// A frame that is read into an allocation of its own.
struct SeparateFrame {
    kind: Kind,
    size_bytes: usize,
    received: Vec<u8>,
}

/// Splits the received bytes into frames.
#[derive(Default)]
pub(crate) struct Decoder {
    buffer: BytesMut,
    /// The size of the buffer's allocation, including what earlier frames have split off.
    allocated_bytes: usize,
    separate: Option<SeparateFrame>,
}

impl Decoder {
    /// Returns the next frame, or `None` if more bytes must be written to [`Decoder::space`] first.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Frame>, Status> {
        if self.separate.is_none() {
            let Some((kind, size_bytes)) = self.header()? else {
                self.reserve(HEADER_BYTES);
                return Ok(None);
            };
            if HEADER_BYTES + size_bytes <= MAX_BUFFER_BYTES {
                return Ok(self.split_frame(kind, size_bytes));
            }
            self.separate = Some(self.begin_separate_frame(kind, size_bytes)?);
        }
        let complete = self.separate.take_if(|frame| frame.received.len() == frame.size_bytes);
        Ok(complete.map(|frame| Frame { kind: frame.kind, payload: frame.received.into() }))
    }

    /// Returns where up to `max_bytes` of the input go. It is not empty after [`Decoder::next_frame`] has returned `None`.
    pub(crate) fn space(&mut self, max_bytes: usize) -> Limit<&mut dyn BufMut> {
        let (free_bytes, buffer): (usize, &mut dyn BufMut) = match &mut self.separate {
            Some(frame) => (frame.size_bytes - frame.received.len(), &mut frame.received),
            None => (self.buffer.capacity() - self.buffer.len(), &mut self.buffer),
        };
        debug_assert!(free_bytes > 0, "an empty read would look like the end of the input");
        buffer.limit(free_bytes.min(max_bytes))
    }

    /// Returns the kind and the payload size of the next frame, if its header has arrived.
    fn header(&self) -> Result<Option<(Kind, usize)>, Status> {
        let Some(mut header) = self.buffer.get(..HEADER_BYTES) else { return Ok(None) };
        let size_bytes = header.get_u32() as usize;
        let number = header.get_u8();
        let kind = Kind::ALL.into_iter().find(|kind| *kind as u8 == number);
        let kind = kind.ok_or_else(|| Status::invalid_argument(format!("unknown frame kind {number}")))?;
        if size_bytes > MAX_MESSAGE_BYTES {
            return Err(Status::invalid_argument(format!(
                "a frame of {size_bytes} bytes exceeds the limit of {MAX_MESSAGE_BYTES}"
            )));
        }
        Ok(Some((kind, size_bytes)))
    }

    fn split_frame(&mut self, kind: Kind, size_bytes: usize) -> Option<Frame> {
        if self.buffer.len() < HEADER_BYTES + size_bytes {
            self.reserve(HEADER_BYTES + size_bytes);
            return None;
        }
        self.buffer.advance(HEADER_BYTES);
        Some(Frame { kind, payload: self.buffer.split_to(size_bytes).freeze() })
    }

    fn begin_separate_frame(&mut self, kind: Kind, size_bytes: usize) -> Result<SeparateFrame, Status> {
        let mut received: Vec<u8> = Vec::new();
        received
            .try_reserve_exact(size_bytes)
            .map_err(|error| Status::resource_exhausted(error.to_string()))?;
        self.buffer.advance(HEADER_BYTES);
        received.extend_from_slice(&self.buffer.split_to(size_bytes.min(self.buffer.len())));
        Ok(SeparateFrame { kind, size_bytes, received })
    }

    /// Makes the buffer able to hold `total_bytes`. It returns to the start of its allocation whenever it can, because those pages
    /// are resident and probably in the processor's cache.
    fn reserve(&mut self, total_bytes: usize) {
        let _ = self.buffer.try_reclaim(self.allocated_bytes - self.buffer.len());
        if self.buffer.capacity() < total_bytes {
            self.allocated_bytes = total_bytes.next_power_of_two().max(MIN_BUFFER_BYTES);
            let mut larger = BytesMut::with_capacity(self.allocated_bytes);
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
    }
}
