//! An entry as commands see it: a key with its value and when it expires.
//!
//! Read where it lies. Knows nothing of where entries are found.

use bytes::Bytes;
use predis_policy::Rank;
use predis_types::planted::{self, Bug};

use crate::collection::{Fields, Leaf, Table};
use crate::error::CommandError;
use crate::record::{Form, Record};
use crate::tier::Resident;
use crate::types::Kind;
use crate::value::Value;

/// A value that is too long to be moved around.
pub(crate) enum Apart {
    /// A string, and the size of its allocation.
    String {
        bytes: Bytes,
        capacity_bytes: usize,
    },
    Table(Box<Table>),
}

/// One entry.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    record: Record<'a>,
    apart: Option<&'a Apart>,
}

/// Whether a key that expires then is gone at this time. At its very millisecond it still lives, as in Redis.
pub(crate) fn is_over(expire_at_ms: u64, now_ms: u64) -> bool {
    let late_ms = if planted::active(Bug::ExpiryLate) { 2_000 } else { 0 };
    now_ms > expire_at_ms.saturating_add(late_ms)
}

impl<'a> Entry<'a> {
    pub(crate) fn new(record: Record<'a>, apart: Option<&'a Apart>) -> Entry<'a> {
        Entry { record, apart }
    }

    pub(crate) fn key(&self) -> &'a [u8] {
        self.record.key()
    }

    /// The string, for commands on strings.
    #[inline]
    pub(crate) fn string(&self) -> Result<&'a [u8], CommandError> {
        if self.form().is_string() { Ok(self.value()) } else { Err(CommandError::WrongType) }
    }

    /// The length of the string, wherever it lies.
    #[inline]
    pub(crate) fn string_len(&self) -> Result<usize, CommandError> {
        if !self.form().is_string() {
            return Err(CommandError::WrongType);
        }
        Ok(self.away().map_or_else(|| self.value().len(), |resident| resident.value_bytes))
    }

    /// Its value, if that lies in its record.
    #[inline]
    pub(crate) fn inline(&self) -> Option<&'a [u8]> {
        (!self.record.is_apart()).then(|| self.record.payload())
    }

    /// Where its string lies, if that is on the device.
    #[inline]
    pub(crate) fn resident(&self) -> Option<Resident> {
        self.record.resident()
    }

    /// The same, unless it was brought for this step: then alone its bytes can be read.
    #[inline]
    pub(crate) fn away(&self) -> Option<Resident> {
        self.record.resident().filter(|_| self.apart.is_none())
    }

    /// The fields, for commands on this type.
    pub(crate) fn fields(&self, kind: Kind) -> Result<Fields<'a>, CommandError> {
        if self.form() == Form::of(kind) { Ok(self.any_fields()) } else { Err(CommandError::WrongType) }
    }

    fn any_fields(&self) -> Fields<'a> {
        self.table().map_or_else(|| Fields::Leaf(Leaf(self.record.payload())), Fields::Table)
    }

    /// The table of a large collection.
    #[inline]
    pub(crate) fn table(&self) -> Option<&'a Table> {
        if let Some(Apart::Table(table)) = self.apart { Some(table) } else { None }
    }

    /// The bytes of a long string.
    #[inline]
    fn long(&self) -> Option<&'a Bytes> {
        debug_assert!(self.away().is_none(), "a string is brought before it is read");
        if let Some(Apart::String { bytes, .. }) = self.apart { Some(bytes) } else { None }
    }

    /// The bytes of a value that is known to be a string.
    #[inline]
    pub(crate) fn value(&self) -> &'a [u8] {
        self.long().map_or_else(|| self.record.payload(), |bytes| &bytes[..])
    }

    /// The string, to be kept: a long one shares its bytes.
    pub(crate) fn to_bytes(self) -> Bytes {
        self.long().map_or_else(|| Bytes::copy_from_slice(self.record.payload()), Bytes::clone)
    }

    /// The value of any type, to be kept. A collection is copied whole.
    pub(crate) fn to_value(self) -> Value {
        match self.form().kind() {
            None => Value::String(self.to_bytes()),
            Some(kind) => Value::Collection(kind, self.any_fields().pack().into()),
        }
    }

    /// Some of the string.
    pub(crate) fn part(self, span: std::ops::Range<usize>) -> Bytes {
        match self.long() {
            Some(bytes) => bytes.slice(span),
            None => Bytes::copy_from_slice(&self.record.payload()[span]),
        }
    }

    /// The name TYPE gives its value.
    pub(crate) fn type_name(&self) -> &'static str {
        self.form().kind().map_or("string", Kind::name)
    }

    /// What its value is.
    #[inline]
    pub(crate) fn form(&self) -> Form {
        self.record.form()
    }

    /// When the key expires, in milliseconds since the Unix epoch.
    pub(crate) fn expire_at_ms(&self) -> Option<u64> {
        self.record.expire_at_ms()
    }

    /// Whether the key is gone at this time.
    pub(crate) fn is_expired(&self, now_ms: u64) -> bool {
        self.expire_at_ms().is_some_and(|at| is_over(at, now_ms))
    }

    /// Where its policy has it.
    pub(crate) fn rank(&self) -> Rank {
        self.record.rank()
    }

    /// The size of its record.
    pub(crate) fn record_bytes(&self) -> usize {
        self.record.size_bytes()
    }

    /// The memory that the value's bytes hold, without a table. The same on the device, so that a key costs alike on all nodes.
    pub(crate) fn value_memory_bytes(&self) -> usize {
        match self.apart {
            Some(Apart::String { capacity_bytes, .. }) => *capacity_bytes,
            _ => self.resident().map_or(self.record.payload().len(), |resident| resident.value_bytes),
        }
    }

    /// Whether its record has room for an expiry.
    pub(crate) fn has_expiry_room(&self) -> bool {
        self.record.has_expiry_room()
    }
}
