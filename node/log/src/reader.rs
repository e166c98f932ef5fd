//! Reads the frames of one segment, and finds the next frame after a bad one.

use crate::{
    frame::{HEADER_BYTES, Header, Location, MAGIC},
    manifest::segment_name,
};
use bytes::{Buf, Bytes};
use predis_io::Directory;
use std::io;

/// How much is read from the disk at a time, unless a frame is larger.
const READ_BYTES: u64 = 1 << 20;

/// What a segment has at some offset.
pub(crate) enum Frame {
    /// A valid frame with this payload.
    Valid(Bytes),
    /// Bytes that are not a frame, for this reason.
    Invalid(&'static str),
    /// Nothing more.
    End,
}

/// A position in a segment, and the bytes that have been read from there on.
pub(crate) struct SegmentReader<'a> {
    directory: &'a dyn Directory,
    location: Location,
    size_bytes: u64,
    buffer: Bytes,
    /// The least that is read at a time.
    read_bytes: u64,
}

impl<'a> SegmentReader<'a> {
    /// Creates a reader from `location` up to `size_bytes`. The file may turn out to be shorter.
    pub(crate) fn new(
        directory: &'a dyn Directory,
        location: Location,
        size_bytes: u64,
    ) -> SegmentReader<'a> {
        SegmentReader { directory, location, size_bytes, buffer: Bytes::new(), read_bytes: READ_BYTES }
    }

    pub(crate) fn offset(&self) -> u64 {
        self.location.offset
    }

    pub(crate) fn advance(&mut self, len: u64) {
        self.buffer.advance(self.buffer.len().min(len as usize));
        self.location.offset += len;
    }

    /// Makes the buffer hold at least `len` bytes. Returns false if the segment ends first.
    async fn fill(&mut self, len: u64) -> io::Result<bool> {
        let remaining = self.size_bytes.saturating_sub(self.offset());
        if (self.buffer.len() as u64) < len && len <= remaining {
            let name = segment_name(self.location.segment);
            let read = self.directory.read(&name, self.offset(), len.max(self.read_bytes).min(remaining));
            self.buffer = match read.await {
                // The frames before a bad sector are still readable one by one.
                Err(error) if error.kind() == io::ErrorKind::InvalidData && len < self.read_bytes => {
                    self.read_bytes = 0;
                    self.directory.read(&name, self.offset(), len).await?
                }
                read => read?,
            };
        }
        Ok(self.buffer.len() as u64 >= len)
    }

    /// Reads the next frame. The offset advances only past a valid one.
    pub(crate) async fn next_frame(&mut self) -> io::Result<Frame> {
        const TRUNCATED: Frame = Frame::Invalid("the file ends too early");
        if self.offset() >= self.size_bytes {
            return Ok(Frame::End);
        }
        if !self.fill(HEADER_BYTES as u64).await? {
            return Ok(TRUNCATED);
        }
        let Some(header) = Header::decode(&self.buffer, self.location) else {
            return Ok(Frame::Invalid("the frame's header is invalid"));
        };
        let frame_bytes = header.payload_bytes.saturating_add(HEADER_BYTES as u64);
        if !self.fill(frame_bytes).await? {
            return Ok(TRUNCATED);
        }
        let payload = self.buffer.slice(HEADER_BYTES..frame_bytes as usize);
        if crc32fast::hash(&payload) != header.payload_checksum {
            return Ok(Frame::Invalid("the frame's checksum does not match"));
        }
        self.advance(frame_bytes);
        Ok(Frame::Valid(payload))
    }

    /// Advances to the next valid header after the current offset, if there is one.
    pub(crate) async fn find_header(&mut self) -> io::Result<Option<Header>> {
        self.advance(1);
        while self.fill(HEADER_BYTES as u64).await? {
            if let Some(header) = Header::decode(&self.buffer, self.location) {
                return Ok(Some(header));
            }
            // The magic number may begin in the last bytes of the buffer.
            let found = memchr::memmem::find(&self.buffer[1..], MAGIC);
            self.advance(found.map_or(self.buffer.len() - MAGIC.len(), |index| index + 1) as u64);
        }
        Ok(None)
    }

    /// Returns true if a later frame says that the bytes at the current offset were synced, so that they cannot be torn.
    pub(crate) async fn was_synced(mut self) -> io::Result<bool> {
        let offset = self.offset();
        while let Some(header) = self.find_header().await? {
            if header.synced_bytes > offset {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
