//! [`ReplyWriter`] encodes replies into a buffer. Large strings are referenced instead of copied.
//!
//! ```text
//!   bytes   $3\r\nabc\r\n$1000000\r\n | \r\n+OK\r\n
//!   long                              '- the string itself, shared with the shard
//! ```
//! Sending the buffer to a client is the caller's job.

use bytes::{Bytes, BytesMut};
use predis_resp::{LONG_BYTES, Protocol, Reply, encode_bulk, encode_bulk_head};

use crate::cost::INLINE_BYTES;
use crate::entry::Entry;
use crate::tier::Resident;

/// Once the buffer holds this many bytes, every out-of-line string is referenced instead of copied. A value that a
/// client requests many times is then held in memory only once.
const COPY_LIMIT_BYTES: usize = 1024 * 1024;

/// A string that is sent between the bytes of the reply buffer, without being copied into the buffer.
#[derive(Clone, Debug)]
pub struct LargeString {
    /// The offset in the reply buffer at which the string is inserted.
    pub at: usize,
    /// The contents of the string.
    pub bytes: Bytes,
}

/// A placeholder in the replies for a string that has yet to be fetched from the device.
#[derive(Clone, Copy, Debug)]
pub enum Gap {
    /// The string overwrites the reply buffer, starting at this offset.
    Bytes(usize),
    /// The string becomes the contents of the [`LargeString`] with this index.
    Long(usize),
}

/// Appends encoded replies to a client's reply buffer.
pub struct ReplyWriter<'o> {
    /// The RESP version in which replies are encoded.
    pub protocol: Protocol,
    /// The reply buffer. Replies are appended to it.
    pub bytes: &'o mut BytesMut,
    /// The large strings to insert into `bytes`, in order of their offsets.
    pub long: &'o mut Vec<LargeString>,
    /// The placeholders and the locations of their strings. The reads must be submitted to the device before the shard
    /// changes again.
    pub gaps: &'o mut Vec<(Gap, Resident)>,
}

impl ReplyWriter<'_> {
    /// Writes an entry's string as a bulk reply, or nil for `None`.
    #[inline(always)]
    pub(crate) fn write_entry(&mut self, entry: Option<Entry<'_>>) {
        let Some(entry) = entry else { return Reply::Null.encode(self.protocol, self.bytes) };
        match entry.inline() {
            Some(value) => encode_bulk(value, self.bytes),
            None => self.write_out_of_line(entry),
        }
    }

    /// Writes a string that is stored out of line or on the device.
    #[inline(never)]
    fn write_out_of_line(&mut self, entry: Entry<'_>) {
        if let Some(resident) = entry.unfetched() {
            return self.write_placeholder(resident);
        }
        let value = entry.value();
        if self.should_copy(value.len()) {
            encode_bulk(value, self.bytes);
        } else {
            self.write_large_string(entry.to_bytes());
        }
    }

    /// Returns true if a string of `len` bytes should be copied into the buffer instead of referenced.
    #[inline]
    fn should_copy(&self, len: usize) -> bool {
        len <= INLINE_BYTES || len < LONG_BYTES && self.bytes.len() < COPY_LIMIT_BYTES
    }

    /// Writes a bulk reply whose contents will be fetched from the device later.
    fn write_placeholder(&mut self, resident: Resident) {
        encode_bulk_head(resident.value_bytes, self.bytes);
        let at = self.bytes.len();
        if self.should_copy(resident.value_bytes) {
            self.gaps.push((Gap::Bytes(at), resident));
            self.bytes.resize(at + resident.value_bytes, 0);
        } else {
            self.gaps.push((Gap::Long(self.long.len()), resident));
            self.long.push(LargeString { at, bytes: Bytes::new() });
        }
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Writes a reply. If the reply is a large bulk string, the string is referenced instead of copied.
    pub fn write_reply(&mut self, reply: &Reply) {
        match reply {
            Reply::Bulk(bytes) if bytes.len() >= LONG_BYTES => self.write_large_string(bytes.clone()),
            reply => reply.encode(self.protocol, self.bytes),
        }
    }

    /// Writes a bulk reply that references `bytes`.
    #[cold]
    fn write_large_string(&mut self, bytes: Bytes) {
        encode_bulk_head(bytes.len(), self.bytes);
        self.long.push(LargeString { at: self.bytes.len(), bytes });
        self.bytes.extend_from_slice(b"\r\n");
    }
}
