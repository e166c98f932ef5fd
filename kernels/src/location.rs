//! Positions in device memory: in the arena, or in a ring that is shared with a consumer.

use crate::device::RingId;
use std::ops::Range;

/// A position in device memory, as an offset in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// In the arena.
    Arena(u64),
    /// In a ring.
    Ring(RingId, u64),
}

impl Location {
    /// Returns the location that is `bytes` further on.
    #[must_use]
    pub fn plus(self, bytes: usize) -> Location {
        match self {
            Location::Arena(offset) => Location::Arena(offset + bytes as u64),
            Location::Ring(ring, offset) => Location::Ring(ring, offset + bytes as u64),
        }
    }
}

/// Consecutive bytes of a ring.
#[derive(Clone, Copy, Debug)]
pub struct RingSlice {
    /// The ring.
    pub ring: RingId,
    /// The position of the first byte.
    pub offset: u64,
    /// The number of bytes.
    pub bytes: usize,
}

impl RingSlice {
    /// Returns the location of the first byte.
    pub fn start(self) -> Location {
        Location::Ring(self.ring, self.offset)
    }
}

/// Consecutive rows of one size in a ring. A value is truncated or padded with zeros to fit its row.
#[derive(Clone, Copy, Debug)]
pub struct Rows {
    /// The ring.
    pub ring: RingId,
    /// The position of the first row.
    pub offset: u64,
    /// The size of each row.
    pub row_bytes: u32,
}

impl Rows {
    /// Returns the position at which a row begins.
    #[inline]
    pub fn start(&self, row: usize) -> u64 {
        self.offset.saturating_add((row as u64).saturating_mul(self.row_bytes.into()))
    }

    /// Returns the bytes of the ring that `rows` occupy.
    #[inline]
    pub fn slice(&self, rows: Range<usize>) -> RingSlice {
        RingSlice {
            ring: self.ring,
            offset: self.start(rows.start),
            bytes: rows.len() * self.row_bytes as usize,
        }
    }

    /// Returns the bytes of the ring that one row occupies.
    #[inline]
    pub fn row(&self, row: usize) -> RingSlice {
        self.slice(row..row + 1)
    }

    pub(crate) fn range(&self, row: usize) -> Range<usize> {
        self.start(row) as usize..self.start(row + 1) as usize
    }
}
