//! Items of listpacks, read and written: a head, the content, and the size of both for those who read backwards.

use crate::{
    error::{Error, ensure},
    format::integer_of,
    packed::{Cursor, END, Item},
};

/// Reads one item.
#[inline]
pub(crate) fn item<'a>(rest: &mut Cursor<'a>) -> Result<Item<'a>, Error> {
    let had = rest.0.len();
    let head = rest.byte()?;
    let item = match head {
        0x00..=0x7f => Item::Integer(head.into()),
        0x80..=0xbf => Item::Text(rest.take(usize::from(head & 0x3f))?),
        0xc0..=0xdf => Item::Integer(((i16::from_be_bytes([head, rest.byte()?]) << 3) >> 3).into()),
        0xe0..=0xf0 => {
            let length = if head == 0xf0 {
                rest.length(4)?
            } else {
                (usize::from(head & 0x0f) << 8) | rest.length(1)?
            };
            Item::Text(rest.take(length)?)
        }
        0xf1 => rest.integer(2)?,
        0xf2 => rest.integer(3)?,
        0xf3 => rest.integer(4)?,
        0xf4 => rest.integer(8)?,
        _ => return Err(Error::invalid("byte", head, "must be a valid listpack entry encoding")),
    };
    let size = had - rest.0.len();
    if size < 128 && rest.0.first() == Some(&(size as u8)) {
        rest.0 = &rest.0[1..];
        return Ok(item);
    }
    for byte in trailer(size) {
        // Redis 8.8 and Valkey 9 leave a leading zero out.
        if byte != 0 || rest.0.first() == Some(&0) {
            ensure(rest.byte()? == byte, "size", size, "must match the entry's trailing length")?;
        }
    }
    Ok(item)
}

/// A size in digits of seven bits. One that just fills two digits or more gets a leading zero, as in Redis 7.4.
fn trailer(size: usize) -> impl Iterator<Item = u8> {
    let highest = if size < 128 { 0 } else { (size + 1).ilog2() / 7 };
    (0..=highest)
        .rev()
        .map(move |digit| ((size >> (7 * digit)) as u8 & 0x7f) | (u8::from(digit < highest) << 7))
}

/// A listpack in the making.
#[derive(Default)]
pub(crate) struct Listpack {
    body: Vec<u8>,
    /// How many items it has.
    pub(crate) count: usize,
}

impl Listpack {
    pub(crate) fn integer(&mut self, integer: i64) {
        let bytes = integer.to_le_bytes();
        let fits = |bits: u32| matches!(integer >> (bits - 1), 0 | -1);
        match integer {
            0..=127 => self.put(&bytes[..1], &[]),
            _ if fits(13) => self.put(&[0xc0 | (bytes[1] & 0x1f)], &bytes[..1]),
            _ if fits(16) => self.put(&[0xf1], &bytes[..2]),
            _ if fits(24) => self.put(&[0xf2], &bytes[..3]),
            _ if fits(32) => self.put(&[0xf3], &bytes[..4]),
            _ => self.put(&[0xf4], &bytes),
        }
    }

    pub(crate) fn text(&mut self, text: &[u8]) {
        let [a, b, c, d] = (text.len() as u32).to_le_bytes();
        match (integer_of(text), text.len()) {
            (Some(integer), _) => self.integer(integer),
            (None, 0..64) => self.put(&[0x80 | a], text),
            (None, 64..4096) => self.put(&[0xe0 | b, a], text),
            (None, _) => self.put(&[0xf0, a, b, c, d], text),
        }
    }

    fn put(&mut self, head: &[u8], content: &[u8]) {
        self.body.extend_from_slice(head);
        self.body.extend_from_slice(content);
        self.body.extend(trailer(head.len() + content.len()));
        self.count += 1;
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        let size = (self.body.len() as u32 + 7).to_le_bytes();
        let count = u16::try_from(self.count).unwrap_or(u16::MAX).to_le_bytes();
        [&size[..], &count[..], &self.body[..], &[END][..]].concat()
    }
}
