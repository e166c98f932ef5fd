//! Frames, the checksummed units in which records are written.
//!
//! ```text
//! | "PLG1" | payload length, 8 | synced length, 8 | payload CRC-32, 4 | header CRC-32, 4 | records |      little-endian
//! ```
//! The *synced length* says how much of the segment was durable when the frame was written. That distinguishes damage from a
//! torn write, even on a disk that reorders unsynced writes.

use crate::Record;
use bytes::{Buf, BufMut, Bytes};
use predis_types::PartitionId;
use std::mem;

pub(crate) const MAGIC: &[u8; 4] = b"PLG1";
pub(crate) const HEADER_BYTES: usize = 28;

/// The size of a header without its own checksum.
const CHECKED_BYTES: usize = HEADER_BYTES - 4;

/// A frame takes no further record once it has this size, which bounds what damage to one frame destroys.
const FULL_BYTES: usize = 256 << 10;

/// Values of at least this size are written from their own memory instead of being copied.
const SHARED_BYTES: usize = 256 << 10;

/// Where a frame is. The header's checksum covers it, so neither a stale frame nor a value that imitates one is valid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Location {
    /// A random number that is chosen when the log is created.
    pub(crate) salt: u32,
    pub(crate) segment: u64,
    pub(crate) offset: u64,
}

impl Location {
    fn checksum(self, fields: &[u8]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(fields);
        hasher.update(&self.segment.to_le_bytes());
        hasher.update(&self.offset.to_le_bytes());
        hasher.finalize() ^ self.salt
    }
}

/// Returns the salt with which the first frame of a segment is valid. This is how a lost manifest is rebuilt.
pub(crate) fn salt_of(segment: u64, start: &[u8]) -> Option<u32> {
    let (fields, mut checksum) = start.get(..HEADER_BYTES)?.split_at(CHECKED_BYTES);
    let unsalted = Location { salt: 0, segment, offset: 0 }.checksum(fields);
    fields.starts_with(MAGIC).then(|| checksum.get_u32_le() ^ unsalted)
}

/// The header of a frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) payload_bytes: u64,
    pub(crate) synced_bytes: u64,
    pub(crate) payload_checksum: u32,
}

impl Header {
    pub(crate) fn encode(self, location: Location) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        bytes.put_slice(MAGIC);
        bytes.put_u64_le(self.payload_bytes);
        bytes.put_u64_le(self.synced_bytes);
        bytes.put_u32_le(self.payload_checksum);
        bytes.put_u32_le(location.checksum(&bytes));
        bytes
    }

    /// Decodes the header at the start of `bytes`, if there is a valid one.
    pub(crate) fn decode(bytes: &[u8], location: Location) -> Option<Header> {
        let mut rest = bytes.get(..HEADER_BYTES)?.strip_prefix(MAGIC)?;
        let header = Header {
            payload_bytes: rest.get_u64_le(),
            synced_bytes: rest.get_u64_le(),
            payload_checksum: rest.get_u32_le(),
        };
        (rest.get_u32_le() == location.checksum(&bytes[..CHECKED_BYTES])).then_some(header)
    }
}

/// The encoded records of one frame.
#[derive(Default)]
struct Payload {
    /// The bytes up to the end of the last shared value.
    pieces: Vec<Bytes>,
    /// The bytes after those.
    rest: Vec<u8>,
    size_bytes: usize,
}

/// Encoded records, divided into frames whose location is not known yet.
#[derive(Default)]
pub struct Payloads(Vec<Payload>);

impl Payloads {
    /// Returns one frame without records.
    pub(crate) fn empty_frame() -> Payloads {
        Payloads(vec![Payload::default()])
    }

    /// Adds a record.
    pub fn push(&mut self, partition: PartitionId, record: Record) {
        let mut payload = self.0.pop_if(|last| last.size_bytes < FULL_BYTES).unwrap_or_default();
        let start = payload.rest.len();
        let change_bytes = record.change_bytes();
        let changes = record.encode(partition, &mut payload.rest);
        payload.size_bytes += payload.rest.len() - start + change_bytes;
        payload.rest.reserve(change_bytes.min(FULL_BYTES));
        match changes {
            None => {}
            Some(changes) if change_bytes < SHARED_BYTES => changes.encode_into(&mut payload.rest),
            Some(changes) => {
                for piece in changes.into_pieces() {
                    if piece.len() < SHARED_BYTES {
                        payload.rest.extend_from_slice(&piece);
                    } else {
                        payload.pieces.extend([mem::take(&mut payload.rest).into(), piece]);
                    }
                }
            }
        }
        self.0.push(payload);
    }

    /// Returns the size of the frames, in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.0.iter().map(|payload| (HEADER_BYTES + payload.size_bytes) as u64).sum()
    }

    /// Returns the frames as they are written at `location`. The payloads stay valid, so that a failed write can be repeated.
    pub(crate) fn frames(&mut self, mut location: Location, synced_bytes: u64) -> Vec<Bytes> {
        let mut frames = Vec::new();
        for payload in &mut self.0 {
            if !payload.rest.is_empty() {
                payload.pieces.push(mem::take(&mut payload.rest).into());
            }
            let mut hasher = crc32fast::Hasher::new();
            payload.pieces.iter().for_each(|piece| hasher.update(piece));
            let payload_bytes = payload.size_bytes as u64;
            let header = Header { payload_bytes, synced_bytes, payload_checksum: hasher.finalize() };
            frames.push(header.encode(location).into());
            frames.extend_from_slice(&payload.pieces);
            location.offset += HEADER_BYTES as u64 + payload_bytes;
        }
        frames
    }
}
