//! Strings that hold many small items: ziplists, zipmaps, intsets and listpacks. Does not know what the items mean.

use crate::{
    error::{Error, ensure, shown},
    format::integer_of,
    listpack,
};
use std::borrow::Cow;

/// The last byte of all but intsets.
pub(crate) const END: u8 = 0xff;

/// Bytes not yet read.
#[derive(Clone)]
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

impl<'a> Cursor<'a> {
    #[inline]
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], Error> {
        let Some((taken, rest)) = self.0.split_at_checked(count) else { return Err(Error::Truncated) };
        self.0 = rest;
        Ok(taken)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Error> {
        Ok(self.take(1)?[0])
    }

    /// A length of up to four bytes, the lowest first.
    pub(crate) fn length(&mut self, width: usize) -> Result<usize, Error> {
        Ok(self.take(width)?.iter().rev().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
    }

    /// A signed integer of one to eight bytes, the lowest first.
    pub(crate) fn integer(&mut self, width: usize) -> Result<Item<'a>, Error> {
        let mut bytes = [0; 8];
        bytes[8 - width..].copy_from_slice(self.take(width)?);
        Ok(Item::Integer(i64::from_le_bytes(bytes) >> (64 - 8 * width)))
    }

    /// A length of ziplists and zipmaps: one byte, or 254 and four more.
    fn short_or_long(&mut self) -> Result<usize, Error> {
        match self.byte()? {
            END => Err(Error::Truncated),
            254 => self.length(4),
            short => Ok(short.into()),
        }
    }
}

/// One item.
#[derive(Clone, Copy)]
pub(crate) enum Item<'a> {
    Integer(i64),
    Text(&'a [u8]),
}

impl<'a> Item<'a> {
    #[inline]
    pub(crate) fn text(self) -> Cow<'a, [u8]> {
        match self {
            Item::Integer(integer) => Cow::Owned(integer.to_string().into_bytes()),
            Item::Text(text) => Cow::Borrowed(text),
        }
    }

    pub(crate) fn score(self) -> Result<f64, Error> {
        match self {
            Item::Integer(integer) => Ok(integer as f64),
            Item::Text(text) => {
                let score = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
                score.ok_or_else(|| Error::invalid("score", shown(text), "must be a number"))
            }
        }
    }
}

/// How items are packed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Packing {
    Ziplist,
    Zipmap,
    Intset,
    Listpack,
}

/// The items of a string, one after the other.
#[derive(Clone)]
pub(crate) struct Items<'a> {
    packing: Packing,
    rest: Cursor<'a>,
    /// How many the head announces; it has no room for high counts.
    announced: Option<usize>,
    /// How many were read.
    pub(crate) taken: usize,
    /// The bytes of the item before; in an intset, of each.
    width: usize,
}

impl<'a> Items<'a> {
    pub(crate) fn open(packing: Packing, blob: &'a [u8]) -> Result<Items<'a>, Error> {
        let (mut rest, mut width) = (Cursor(blob), 0);
        let announced = match packing {
            Packing::Intset => {
                width = rest.length(4)?;
                ensure(matches!(width, 2 | 4 | 8), "width of integers", width, "must be 2, 4 or 8")?;
                Some(rest.length(4)?)
            }
            Packing::Zipmap => Some(rest.length(1)?).filter(|pairs| *pairs < 254).map(|pairs| pairs * 2),
            Packing::Ziplist | Packing::Listpack => {
                let size = rest.length(4)?;
                ensure(
                    size == blob.len(),
                    "size of packed items",
                    size,
                    "must match the length of the enclosing string",
                )?;
                if packing == Packing::Ziplist {
                    let tail = rest.length(4)?;
                    ensure(tail < size, "offset of the last item", tail, "must be within its ziplist")?;
                }
                Some(rest.length(2)?).filter(|count| *count < usize::from(u16::MAX))
            }
        };
        if packing != Packing::Intset {
            rest.0 = rest.0.strip_suffix(&[END]).ok_or(Error::Truncated)?;
        }
        Ok(Items { packing, rest, announced, taken: 0, width })
    }

    /// Returns how many items the header announces, up to a number that is safe to allocate for.
    pub(crate) fn size_hint(&self) -> usize {
        const MAX_ITEMS: usize = 1024;
        self.announced.unwrap_or(0).min(MAX_ITEMS)
    }

    /// Whether another one follows. After the last, their count is checked.
    #[inline]
    pub(crate) fn has_more(&self) -> Result<bool, Error> {
        let more = !self.rest.0.is_empty();
        let agrees = more || self.announced.is_none_or(|count| count == self.taken);
        ensure(agrees, "count of packed items", self.taken, "must match the count in the header")?;
        Ok(more)
    }

    #[inline]
    pub(crate) fn item(&mut self) -> Result<Item<'a>, Error> {
        self.taken += 1;
        match self.packing {
            Packing::Listpack => listpack::item(&mut self.rest),
            Packing::Intset => self.rest.integer(self.width),
            Packing::Ziplist => self.of_ziplist(),
            Packing::Zipmap => {
                let length = self.rest.short_or_long()?;
                // Values have unused bytes behind them.
                let unused = if self.taken.is_multiple_of(2) { self.rest.length(1)? } else { 0 };
                let text = self.rest.take(length)?;
                self.rest.take(unused)?;
                Ok(Item::Text(text))
            }
        }
    }

    pub(crate) fn integer(&mut self) -> Result<i64, Error> {
        match self.item()? {
            Item::Integer(integer) => Ok(integer),
            Item::Text(text) => {
                integer_of(text).ok_or_else(|| Error::invalid("item", shown(text), "must be an integer"))
            }
        }
    }

    pub(crate) fn unsigned(&mut self) -> Result<u64, Error> {
        let integer = self.integer()?;
        u64::try_from(integer).map_err(|_| Error::invalid("item", integer, "must not be negative"))
    }

    fn of_ziplist(&mut self) -> Result<Item<'a>, Error> {
        let rest = &mut self.rest;
        let had = rest.0.len();
        let before = rest.short_or_long()?;
        ensure(before == self.width, "size", before, "must match the size of the previous entry")?;
        let item = match rest.byte()? {
            head @ 0x00..=0xbf => {
                let length = match head >> 6 {
                    0 => usize::from(head),
                    1 => (usize::from(head & 0x3f) << 8) | rest.length(1)?,
                    _ => (rest.length(4)? as u32).swap_bytes() as usize,
                };
                Item::Text(rest.take(length)?)
            }
            0xfe => rest.integer(1)?,
            0xc0 => rest.integer(2)?,
            0xf0 => rest.integer(3)?,
            0xd0 => rest.integer(4)?,
            0xe0 => rest.integer(8)?,
            head @ 0xf1..=0xfd => Item::Integer(i64::from(head - 0xf1)),
            head => return Err(Error::invalid("byte", head, "must be a valid ziplist entry encoding")),
        };
        self.width = had - rest.0.len();
        Ok(item)
    }
}
