//! Operations that go to a device together.
//!
//! ```text
//!   move -> put -> expire -> remove -> get -> fill -> look-up        one launch each, in this order
//! ```
//! A removed record can be read to the end of its batch, so its slot is free only for the next one.

use crate::device::{Error, Layout, RingId};
use crate::record::{Address, Record, WIDE_BYTES, append_padded, value_offset};
use bytes::Bytes;
use std::{collections::BTreeMap, fmt, ops::Range};
use zerocopy::{Immutable, IntoBytes};

/// In place of a length: the key was not found.
pub const MISSING: i32 = -1;

/// What the parts of a batch take in staging to be aligned, at most.
const PADDING_BYTES: usize = 16 * WIDE_BYTES;

#[derive(Clone, Copy, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct Put {
    pub(crate) offset: u32,
    pub(crate) address: Address,
}

#[derive(Clone, Copy, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct Span {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) bytes: u32,
    pub(crate) padded_bytes: u32,
}

/// Keys as kernels read them: all equally far apart.
#[derive(Clone, Debug)]
pub struct Keys {
    pub(crate) lengths: Bytes,
    pub(crate) padded: Bytes,
    pub(crate) stride: usize,
}

impl Keys {
    /// Of lengths, 16 bits each, little endian, and the keys, filled up with zeros to one multiple of 8.
    ///
    /// # Errors
    /// The rule that they break.
    pub fn new(lengths: Bytes, padded: Bytes) -> Result<Keys, String> {
        if lengths.is_empty() || !lengths.len().is_multiple_of(2) {
            return Err(format!(
                "the lengths must be two bytes for each of at least one key, got {}",
                lengths.len()
            ));
        }
        let (count, bytes) = (lengths.len() / 2, padded.len());
        if !bytes.is_multiple_of(8 * count) {
            return Err(format!(
                "each of {count} keys must take the same multiple of 8 bytes, got {bytes} in all"
            ));
        }
        let keys = Keys { lengths, padded, stride: bytes / count };
        match (0..count).map(|index| keys.length(index)).max() {
            Some(longest) if longest > keys.stride => Err(format!(
                "a key must fit the {} bytes that each takes, got a length of {longest}",
                keys.stride
            )),
            _ => Ok(keys),
        }
    }

    /// Of keys that are each shorter than 64 KiB.
    pub fn of(keys: &[impl AsRef<[u8]>]) -> Keys {
        let stride = keys.iter().map(|key| key.as_ref().len()).max().unwrap_or(0).next_multiple_of(8);
        let mut padded = vec![0; stride * keys.len()];
        for (index, key) in keys.iter().map(AsRef::as_ref).enumerate() {
            padded[index * stride..][..key.len()].copy_from_slice(key);
        }
        let lengths = keys.iter().flat_map(|key| (key.as_ref().len() as u16).to_le_bytes()).collect();
        Keys { lengths, padded: padded.into(), stride }
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.lengths.len() / 2
    }

    fn length(&self, index: usize) -> usize {
        u16::from_le_bytes([self.lengths[2 * index], self.lengths[2 * index + 1]]).into()
    }

    /// One of them, to be kept.
    pub fn shared(&self, index: usize) -> Bytes {
        self.padded.slice_ref(self.get(index))
    }

    /// One of them.
    pub fn get(&self, index: usize) -> &[u8] {
        &self.padded[index * self.stride..][..self.length(index)]
    }
}

/// Keys to look for in the device's own table.
#[derive(Clone, Debug)]
pub struct Query {
    /// The keys.
    pub keys: Keys,
    /// Whose.
    pub tenant: u32,
    /// By partition, the [space](Record::space) whose records count; 0: none do.
    pub spaces: Vec<u32>,
    /// Records that expired before this are not found.
    pub now_ms: u64,
}

/// Rows of one size in a ring. A value is cut to its row, or filled up with zeros.
#[derive(Clone, Copy, Debug)]
pub struct Rows {
    /// Which ring.
    pub ring: RingId,
    /// Where the first row begins.
    pub offset: u64,
    /// The size of each.
    pub row_bytes: u32,
}

impl Rows {
    /// Where a row begins.
    pub fn start(&self, row: usize) -> u64 {
        self.offset.saturating_add(row as u64 * u64::from(self.row_bytes))
    }
}

pub(crate) struct Lookup {
    pub(crate) query: Query,
    pub(crate) rows: Option<Rows>,
    /// Where the lengths begin in the output.
    pub(crate) output: usize,
}

/// The lengths that a look-up has put out.
pub fn lengths(output: &[u8]) -> impl Iterator<Item = i32> + '_ {
    output.as_chunks().0.iter().map(|length| i32::from_le_bytes(*length))
}

/// Operations that go to a device together. Those that read return where in the output their result will be.
#[derive(Default)]
pub struct Batch {
    pub(crate) moves: Vec<[Address; 2]>,
    pub(crate) moved_bytes: usize,
    pub(crate) puts: Vec<Put>,
    /// What puts and fills copy from.
    pub(crate) staged: Vec<u8>,
    pub(crate) expiries: BTreeMap<Address, u64>,
    pub(crate) removes: Vec<Address>,
    pub(crate) gets: Vec<Span>,
    pub(crate) fills: Vec<Span>,
    pub(crate) lookup: Option<Lookup>,
    output_bytes: usize,
    /// How far it reaches into the arena, and into its one ring.
    arena_end: u64,
    pub(crate) ring_end: Option<(RingId, u64)>,
}

impl Batch {
    /// Copies a record to another slot. No address is named by two moves.
    pub fn relocate(&mut self, from: Address, to: Address, record_bytes: usize) {
        self.reach(from.max(to), record_bytes);
        self.moves.push([from, to]);
        self.moved_bytes += record_bytes;
    }

    /// Stores a record in a slot that was free before this batch.
    pub fn put(&mut self, address: Address, record: &Record<'_>) {
        self.reach(address, Record::size_bytes(record.key.len(), record.value.len()));
        self.puts.push(Put { offset: self.staged.len() as u32, address });
        record.append_to(&mut self.staged);
    }

    /// Sets when a record expires.
    pub fn expire(&mut self, address: Address, at_ms: u64) {
        self.reach(address, Record::size_bytes(0, 0));
        self.expiries.insert(address, at_ms);
    }

    /// Takes a record off the table.
    pub fn remove(&mut self, address: Address) {
        self.reach(address, Record::size_bytes(0, 0));
        self.removes.push(address);
    }

    /// Reads the value of a record whose key and value have these lengths.
    pub fn get(&mut self, address: Address, key_bytes: usize, value_bytes: usize) -> Range<usize> {
        self.reach(address, Record::size_bytes(key_bytes, value_bytes));
        self.read(address.offset() + value_offset(key_bytes) as u64, value_bytes)
    }

    /// Reads how many records found no room in the table: 32 bits, little endian, where no record can lie.
    pub fn count_unlisted(&mut self) -> Range<usize> {
        self.read(0, size_of::<u32>())
    }

    /// Writes a row with a value from the host.
    pub fn fill(&mut self, rows: Rows, row: usize, value: &[u8]) {
        self.reach_ring(rows, row + 1);
        let bytes = value.len().min(rows.row_bytes as usize);
        let from = self.staged.len() as u64;
        self.fills.push(Span {
            from,
            to: rows.start(row),
            bytes: bytes as u32,
            padded_bytes: rows.row_bytes,
        });
        append_padded(&mut self.staged, &value[..bytes]);
    }

    /// Finds the [`lengths`] of keys' values, and writes the values to rows if there are any. Once a batch.
    pub fn look_up(&mut self, query: Query, rows: Option<Rows>) -> Range<usize> {
        assert!(self.lookup.is_none(), "a batch has one look-up");
        rows.into_iter().for_each(|rows| self.reach_ring(rows, query.keys.count()));
        let output = self.output(query.keys.count() * size_of::<i32>());
        self.lookup = Some(Lookup { query, rows, output: output.start });
        output
    }

    /// How many operations it has, one for each key of a look-up.
    pub fn operations(&self) -> usize {
        let changes = self.moves.len() + self.puts.len() + self.expiries.len() + self.removes.len();
        changes
            + self.gets.len()
            + self.fills.len()
            + self.lookup.as_ref().map_or(0, |one| one.query.keys.count())
    }

    /// Whether a move may be added: it would overtake anything else.
    pub fn has_only_moves(&self) -> bool {
        self.moves.len() == self.operations()
    }

    /// The slots that are free after it.
    pub fn freed(&self) -> impl Iterator<Item = Address> + '_ {
        self.removes.iter().copied().chain(self.moves.iter().map(|[from, _]| *from))
    }

    /// How much is uploaded for it, at most.
    pub fn input_bytes(&self) -> usize {
        let query = self.lookup.as_ref().map_or(0, |Lookup { query, .. }| {
            query.keys.padded.len() + query.keys.lengths.len() + query.spaces.as_bytes().len()
        });
        let lists = [
            self.moves.as_bytes(),
            self.puts.as_bytes(),
            self.removes.as_bytes(),
            self.gets.as_bytes(),
            self.fills.as_bytes(),
            &self.staged,
        ];
        PADDING_BYTES
            + query
            + self.expiries.len() * size_of::<[u64; 2]>()
            + lists.map(<[u8]>::len).iter().sum::<usize>()
    }

    /// How much is downloaded.
    pub fn output_bytes(&self) -> usize {
        self.output_bytes
    }

    /// Refuses what would make a kernel leave its memory.
    pub(crate) fn check(
        &self,
        layout: &Layout,
        ring_bytes: impl Fn(RingId) -> Option<u64>,
    ) -> Result<(), Error> {
        let beyond = if self.input_bytes().max(self.output_bytes) > layout.staging_bytes {
            "staging"
        } else if self.arena_end > layout.arena_bytes {
            "the arena"
        } else if self.ring_end.is_some_and(|(ring, end)| ring_bytes(ring).is_none_or(|bytes| end > bytes)) {
            "its ring"
        } else {
            return Ok(());
        };
        Err(Error::new(self.size(), format_args!("it reaches beyond {beyond}")))
    }

    pub(crate) fn size(&self) -> Size {
        Size {
            operations: self.operations(),
            input_bytes: self.input_bytes(),
            output_bytes: self.output_bytes,
        }
    }

    fn read(&mut self, from: u64, bytes: usize) -> Range<usize> {
        let output = self.output(bytes);
        let bytes = bytes.next_multiple_of(WIDE_BYTES) as u32;
        self.gets.push(Span { from, to: output.start as u64, bytes, padded_bytes: bytes });
        output
    }

    fn output(&mut self, bytes: usize) -> Range<usize> {
        let start = self.output_bytes;
        self.output_bytes += bytes.next_multiple_of(WIDE_BYTES);
        start..start + bytes
    }

    fn reach(&mut self, address: Address, bytes: usize) {
        self.arena_end = self.arena_end.max(address.offset() + bytes as u64);
    }

    fn reach_ring(&mut self, rows: Rows, count: usize) {
        let (ring, end) = self.ring_end.get_or_insert((rows.ring, 0));
        assert_eq!(*ring, rows.ring, "a batch writes to one ring");
        *end = rows.start(count).max(*end);
    }
}

/// A batch as errors name it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    operations: usize,
    input_bytes: usize,
    pub(crate) output_bytes: usize,
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Size { operations, input_bytes, output_bytes } = self;
        write!(
            f,
            "a batch of {operations} operations with {input_bytes} input bytes and {output_bytes} output \
             bytes"
        )
    }
}
