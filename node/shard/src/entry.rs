//! [`Entry`] is a command's view of a stored key, with its value and expiry time.
//!
//! An entry borrows the record and reads it in place. Finding entries is the job of the index.

use bytes::Bytes;
use predis_policy::{MissCost, Rank};
use predis_types::planted::{self, Bug};

use crate::collection::{Fields, Leaf, Table};
use crate::error::CommandError;
use crate::record::{Form, Record};
use crate::tier::Resident;
use crate::types::Kind;
use crate::value::Value;

/// An out-of-line value: one that is too large to be stored, and moved, with its record.
pub(crate) enum Apart {
    /// A string, and the size of its allocation.
    String { bytes: Bytes, capacity_bytes: usize },
    /// A large collection.
    Table(Box<Table>),
}

/// A borrowed view of one key and its value.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    record: Record<'a>,
    apart: Option<&'a Apart>,
}

/// Returns true if the expiry time has passed. As in Redis, a key still exists during the millisecond of its expiry
/// time.
pub(crate) fn has_expired(expire_at_ms: u64, now_ms: u64) -> bool {
    let late_ms = if planted::active(Bug::ExpiryLate) { 2_000 } else { 0 };
    now_ms > expire_at_ms.saturating_add(late_ms)
}

impl<'a> Entry<'a> {
    pub(crate) fn new(record: Record<'a>, apart: Option<&'a Apart>) -> Entry<'a> {
        Entry { record, apart }
    }

    /// Returns the [physical](crate::database_map) key.
    pub(crate) fn key(&self) -> &'a [u8] {
        self.record.key()
    }

    /// Returns the string value, or a WRONGTYPE error if the value is a collection.
    #[inline]
    pub(crate) fn string(&self) -> Result<&'a [u8], CommandError> {
        if self.form().is_string() { Ok(self.value()) } else { Err(CommandError::WrongType) }
    }

    /// Returns the length of the string without fetching it from the device, or a WRONGTYPE error if the value is a
    /// collection.
    #[inline]
    pub(crate) fn string_len(&self) -> Result<usize, CommandError> {
        if !self.form().is_string() {
            return Err(CommandError::WrongType);
        }
        Ok(self.unfetched().map_or_else(|| self.value().len(), |resident| resident.value_bytes))
    }

    /// Returns the value if it is stored inline, in the record.
    #[inline]
    pub(crate) fn inline(&self) -> Option<&'a [u8]> {
        (!self.record.is_apart()).then(|| self.record.payload())
    }

    /// Returns the string's location if the string is stored on the device.
    #[inline]
    pub(crate) fn resident(&self) -> Option<Resident> {
        self.record.resident()
    }

    /// Like [`Entry::resident`], but returns `None` once the current operation has fetched the string. The string's
    /// bytes may be read only when this method returns `None`.
    #[inline]
    pub(crate) fn unfetched(&self) -> Option<Resident> {
        self.record.resident().filter(|_| self.apart.is_none())
    }

    /// Returns the fields of a collection of type `kind`, or a WRONGTYPE error for any other value.
    pub(crate) fn fields(&self, kind: Kind) -> Result<Fields<'a>, CommandError> {
        if self.form() == Form::of(kind) { Ok(self.fields_unchecked()) } else { Err(CommandError::WrongType) }
    }

    /// Returns the fields of a value that the caller knows to be a collection.
    pub(crate) fn fields_unchecked(&self) -> Fields<'a> {
        self.table().map_or_else(|| Fields::Leaf(Leaf(self.record.payload())), Fields::Table)
    }

    /// Returns the table if the value is a large collection.
    #[inline]
    pub(crate) fn table(&self) -> Option<&'a Table> {
        if let Some(Apart::Table(table)) = self.apart { Some(table) } else { None }
    }

    /// Returns the bytes of an out-of-line string.
    #[inline]
    fn out_of_line_string(&self) -> Option<&'a Bytes> {
        debug_assert!(
            self.unfetched().is_none(),
            "a string must be fetched from the device before it is read"
        );
        if let Some(Apart::String { bytes, .. }) = self.apart { Some(bytes) } else { None }
    }

    /// Returns the bytes of a value that the caller knows to be a string.
    #[inline]
    pub(crate) fn value(&self) -> &'a [u8] {
        self.out_of_line_string().map_or_else(|| self.record.payload(), |bytes| &bytes[..])
    }

    /// Returns the string as owned bytes. An out-of-line string is shared, and an inline string is copied.
    pub(crate) fn to_bytes(self) -> Bytes {
        self.out_of_line_string().map_or_else(|| Bytes::copy_from_slice(self.record.payload()), Bytes::clone)
    }

    /// Returns an owned value of any type. A collection is copied in full.
    pub(crate) fn to_value(self) -> Value {
        match self.form().kind() {
            None => Value::String(self.to_bytes()),
            Some(kind) => Value::Collection(kind, self.fields_unchecked().pack().into()),
        }
    }

    /// Returns a range of the string as owned bytes.
    pub(crate) fn substring(self, span: std::ops::Range<usize>) -> Bytes {
        match self.out_of_line_string() {
            Some(bytes) => bytes.slice(span),
            None => Bytes::copy_from_slice(&self.record.payload()[span]),
        }
    }

    /// Returns the type name that TYPE reports.
    pub(crate) fn type_name(&self) -> &'static str {
        self.form().kind().map_or("string", Kind::name)
    }

    /// Returns the type of the value.
    #[inline]
    pub(crate) fn form(&self) -> Form {
        self.record.form()
    }

    /// Returns the expiry time, in milliseconds since the Unix epoch.
    #[inline]
    pub(crate) fn expire_at_ms(&self) -> Option<u64> {
        self.record.expire_at_ms()
    }

    /// Returns true if the key has expired at `now_ms`.
    #[inline]
    pub(crate) fn is_expired(&self, now_ms: u64) -> bool {
        self.expire_at_ms().is_some_and(|at| has_expired(at, now_ms))
    }

    /// Returns the rank that the eviction policy assigned to the entry.
    pub(crate) fn rank(&self) -> Rank {
        self.record.rank()
    }

    /// Returns the measured or stated cost of missing the key.
    #[inline]
    pub(crate) fn miss_cost(&self) -> MissCost {
        self.record.miss_cost()
    }

    /// Returns the size of the record in bytes.
    pub(crate) fn record_bytes(&self) -> usize {
        self.record.size_bytes()
    }

    /// Returns the bytes of memory that the value occupies, excluding a collection's table. A string on the device
    /// counts its full length, so that a key has the same cost on every node.
    pub(crate) fn value_memory_bytes(&self) -> usize {
        match self.apart {
            Some(Apart::String { capacity_bytes, .. }) => *capacity_bytes,
            _ => self.resident().map_or(self.record.payload().len(), |resident| resident.value_bytes),
        }
    }

    /// Returns true if the record has a field for an expiry time.
    pub(crate) fn has_expiry_room(&self) -> bool {
        self.record.has_expiry_room()
    }
}
