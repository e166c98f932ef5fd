//! Lengths, strings and times as the format has them, and how much one object may still take. Knows no type of value.

use crate::{error::Error, format::Dialect, lzf, packed::Item};
use std::io::Read;

/// The most bytes that the strings of one object expand to.
pub const MAX_BYTES: usize = predis_types::limits::MAX_BULK_BYTES;

/// The most elements of one object. A name with its value or score is one.
pub const MAX_ELEMENTS: usize = 1 << 22;

/// How many bytes are allocated on the word of a length alone.
const TRUSTED_BYTES: usize = 64 << 10;

/// The greatest length that is encoded in one byte.
const MAX_SHORT_LENGTH: usize = 0x3f;

const TOO_MANY_BYTES: Error = Error::TooLarge { unit: "bytes", limit: MAX_BYTES };
const TOO_MANY_ELEMENTS: Error = Error::TooLarge { unit: "elements", limit: MAX_ELEMENTS };

/// Bytes of a known dialect.
pub(crate) struct Input<R> {
    pub(crate) source: R,
    pub(crate) dialect: Dialect,
    /// What the object had that an `Object` has no place for.
    pub(crate) left_out: Option<&'static str>,
    bytes_left: usize,
    elements_left: usize,
}

impl<R: Read> Input<R> {
    pub(crate) fn new(source: R, dialect: Dialect) -> Self {
        Input { source, dialect, left_out: None, bytes_left: MAX_BYTES, elements_left: MAX_ELEMENTS }
    }

    /// Another object begins.
    pub(crate) fn renew(&mut self) {
        (self.bytes_left, self.elements_left) = (MAX_BYTES, MAX_ELEMENTS);
    }

    /// Another part of an object that is read in pieces begins. Only its bytes are limited.
    pub(crate) fn renew_for_part(&mut self) {
        (self.bytes_left, self.elements_left) = (MAX_BYTES, usize::MAX);
    }

    /// Returns the size of the strings that were kept since the limits were last renewed.
    pub(crate) fn kept_bytes(&self) -> usize {
        MAX_BYTES - self.bytes_left
    }

    pub(crate) fn is_valkey(&self) -> bool {
        self.dialect == Dialect::Valkey
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut bytes = [0; N];
        self.source.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Error> {
        self.array().map(u8::from_le_bytes)
    }

    /// Milliseconds; a negative number is no time.
    pub(crate) fn time(&mut self) -> Result<Option<u64>, Error> {
        Ok(u64::try_from(i64::from_le_bytes(self.array()?)).ok())
    }

    /// A number of one to nine bytes.
    pub(crate) fn number(&mut self) -> Result<u64, Error> {
        let first = self.byte()?;
        self.number_from(first)
    }

    fn number_from(&mut self, first: u8) -> Result<u64, Error> {
        Ok(match first {
            0x00..=0x3f => first.into(),
            0x40..=0x7f => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(Error::invalid("byte", first, "must be a valid length encoding")),
        })
    }

    pub(crate) fn skip_numbers(&mut self, count: u64) -> Result<(), Error> {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    /// So many bytes; memory grows as they arrive.
    pub(crate) fn bytes(&mut self, length: usize) -> Result<Vec<u8>, Error> {
        let mut bytes = vec![0; length.min(TRUSTED_BYTES)];
        self.source.read_exact(&mut bytes)?;
        while bytes.len() < length {
            let had = bytes.len();
            let more = (length - had).min(had);
            bytes.reserve_exact(more);
            bytes.resize(had + more, 0);
            self.source.read_exact(&mut bytes[had..])?;
        }
        Ok(bytes)
    }

    fn fitting(&self, length: u64) -> Result<usize, Error> {
        if length <= self.bytes_left as u64 { Ok(length as usize) } else { Err(TOO_MANY_BYTES) }
    }

    /// A string that is not kept.
    pub(crate) fn blob(&mut self) -> Result<Vec<u8>, Error> {
        let first = self.byte()?;
        self.blob_from(first)
    }

    fn blob_from(&mut self, first: u8) -> Result<Vec<u8>, Error> {
        let integer: i32 = match first {
            0xc0 => i8::from_le_bytes(self.array()?).into(),
            0xc1 => i16::from_le_bytes(self.array()?).into(),
            0xc2 => i32::from_le_bytes(self.array()?),
            0xc3 => {
                let (packed, plain) = (self.number()?, self.number()?);
                let (packed, plain) = (self.fitting(packed)?, self.fitting(plain)?);
                return lzf::expand(&self.bytes(packed)?, plain);
            }
            _ => {
                let length = self.number_from(first)?;
                let length = self.fitting(length)?;
                return self.bytes(length);
            }
        };
        Ok(integer.to_string().into_bytes())
    }

    /// A string that becomes part of the object.
    #[inline(always)]
    pub(crate) fn string(&mut self) -> Result<Vec<u8>, Error> {
        let first = self.byte()?;
        // Most elements of a collection are so short that their first byte is their length.
        let mut buffer = [0; MAX_SHORT_LENGTH];
        if let Some(short) = buffer.get_mut(..first.into()) {
            self.charge_bytes(short.len())?;
            self.source.read_exact(short)?;
            return Ok(short.to_vec());
        }
        let string = self.blob_from(first)?;
        self.charge_bytes(string.len())?;
        Ok(string)
    }

    /// An item that becomes part of the object.
    #[inline]
    pub(crate) fn keep(&mut self, item: Item<'_>) -> Result<Vec<u8>, Error> {
        let text = item.text();
        self.charge_bytes(text.len())?;
        Ok(text.into_owned())
    }

    fn charge_bytes(&mut self, count: usize) -> Result<(), Error> {
        let Some(left) = self.bytes_left.checked_sub(count) else { return Err(TOO_MANY_BYTES) };
        self.bytes_left = left;
        Ok(())
    }

    /// Counts elements before they are made.
    pub(crate) fn charge(&mut self, count: u64) -> Result<(), Error> {
        let left = usize::try_from(count).ok().and_then(|count| self.elements_left.checked_sub(count));
        let Some(left) = left else { return Err(TOO_MANY_ELEMENTS) };
        self.elements_left = left;
        Ok(())
    }

    /// A count, and so many elements.
    pub(crate) fn many<T>(
        &mut self,
        mut one: impl FnMut(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let count = self.number()?;
        self.charge(count)?;
        let mut elements = Vec::with_capacity((count as usize).min(TRUSTED_BYTES / size_of::<T>().max(1)));
        for _ in 0..count {
            elements.push(one(self)?);
        }
        Ok(elements)
    }
}
