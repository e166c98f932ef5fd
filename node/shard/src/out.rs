//! Where replies are written: bytes, and between them long strings that are not copied.
//!
//! ```text
//!   bytes   $3\r\nabc\r\n$1000000\r\n | \r\n+OK\r\n
//!   long                              '- the string itself, shared with the shard
//! ```
//! Knows nothing of where they go out.

use bytes::{Bytes, BytesMut};
use predis_resp::{LONG_BYTES, Protocol, Reply, encode_bulk, encode_bulk_head};

use crate::cost::INLINE_BYTES;
use crate::entry::Entry;
use crate::tier::Resident;

/// With so many bytes of replies before it whatever can be referred to is: what a client asks for many times is there once.
const MUCH_BYTES: usize = 1024 * 1024;

/// A string that belongs between the bytes of replies.
#[derive(Clone, Debug)]
pub struct Long {
    /// Before which of the bytes.
    pub at: usize,
    /// The string.
    pub bytes: Bytes,
}

/// Where a string belongs that is still to be fetched from the device.
#[derive(Clone, Copy, Debug)]
pub enum Gap {
    /// Over the bytes from this one on.
    Bytes(usize),
    /// In the long string with this index.
    Long(usize),
}

/// Takes replies.
pub struct Out<'o> {
    /// In which form.
    pub protocol: Protocol,
    /// Replies are added at the end.
    pub bytes: &'o mut BytesMut,
    /// What belongs between them, in order.
    pub long: &'o mut Vec<Long>,
    /// What is missing in them: to be asked of the device before the shard changes again.
    pub gaps: &'o mut Vec<(Gap, Resident)>,
}

impl Out<'_> {
    /// Adds the string of an entry, or that there is none.
    #[inline(always)]
    pub(crate) fn put(&mut self, entry: Option<Entry<'_>>) {
        let Some(entry) = entry else { return Reply::Null.encode(self.protocol, self.bytes) };
        match entry.inline() {
            Some(value) => encode_bulk(value, self.bytes),
            None => self.put_apart(entry),
        }
    }

    #[inline(never)]
    fn put_apart(&mut self, entry: Entry<'_>) {
        if let Some(resident) = entry.away() {
            return self.leave_gap(resident);
        }
        let value = entry.value();
        if self.is_copied(value.len()) {
            encode_bulk(value, self.bytes);
        } else {
            self.put_long(entry.to_bytes());
        }
    }

    #[inline]
    fn is_copied(&self, bytes: usize) -> bool {
        bytes <= INLINE_BYTES || bytes < LONG_BYTES && self.bytes.len() < MUCH_BYTES
    }

    fn leave_gap(&mut self, resident: Resident) {
        encode_bulk_head(resident.value_bytes, self.bytes);
        let at = self.bytes.len();
        if self.is_copied(resident.value_bytes) {
            self.gaps.push((Gap::Bytes(at), resident));
            self.bytes.resize(at + resident.value_bytes, 0);
        } else {
            self.gaps.push((Gap::Long(self.long.len()), resident));
            self.long.push(Long { at, bytes: Bytes::new() });
        }
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Adds a reply.
    pub fn say(&mut self, reply: &Reply) {
        match reply {
            Reply::Bulk(bytes) if bytes.len() >= LONG_BYTES => self.put_long(bytes.clone()),
            reply => reply.encode(self.protocol, self.bytes),
        }
    }

    #[cold]
    fn put_long(&mut self, bytes: Bytes) {
        encode_bulk_head(bytes.len(), self.bytes);
        self.long.push(Long { at: self.bytes.len(), bytes });
        self.bytes.extend_from_slice(b"\r\n");
    }
}
