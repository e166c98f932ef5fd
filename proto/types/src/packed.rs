//! The fields of a collection as bytes: how a small one lies in memory, and how any travels to replicas and into backups.
//!
//! ```text
//!   | length of the name | name | length of the value + 1 | value | ...        lengths as varints; 0: the field is removed
//! ```
//! Every type but strings is such a map of names to values. Does not know what they mean.

/// A field's name, and its value unless it is removed.
pub type Field<'a> = (&'a [u8], Option<&'a [u8]>);

#[inline]
fn put_length(mut length: usize, out: &mut Vec<u8>) {
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
}

#[inline]
fn take_length(bytes: &mut &[u8]) -> Option<usize> {
    let mut length = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = *bytes.split_off_first()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(length);
        }
    }
    None
}

/// The most bytes that the two lengths of a field take.
const MAX_LENGTHS_BYTES: usize = 10;

/// Adds a field at the end.
pub fn put((name, value): Field<'_>, out: &mut Vec<u8>) {
    out.reserve(name.len() + value.map_or(0, <[u8]>::len) + MAX_LENGTHS_BYTES);
    put_length(name.len(), out);
    out.extend_from_slice(name);
    put_length(value.map_or(0, |value| value.len() + 1), out);
    out.extend_from_slice(value.unwrap_or_default());
}

/// These fields, in their order.
pub fn pack<'a>(fields: impl IntoIterator<Item = Field<'a>>) -> Vec<u8> {
    let mut out = Vec::new();
    fields.into_iter().for_each(|field| put(field, &mut out));
    out
}

/// Like [`pack`], but allocates only once, at the cost of a second pass over the fields.
pub fn pack_reserved<'a>(fields: impl Iterator<Item = Field<'a>> + Clone) -> Vec<u8> {
    let size = |(name, value): Field<'_>| name.len() + value.map_or(0, <[u8]>::len) + MAX_LENGTHS_BYTES;
    let mut out = Vec::with_capacity(fields.clone().map(size).sum());
    fields.for_each(|field| put(field, &mut out));
    out
}

/// Reads fields up to the end, or to where they are damaged; it holds what is left.
#[derive(Clone, Debug)]
pub struct Unpack<'a>(pub &'a [u8]);

impl<'a> Iterator for Unpack<'a> {
    type Item = Field<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Field<'a>> {
        // Most lengths take one byte.
        if let (length @ ..0x80, rest) = self.0.split_first()?
            && let Some((name, [length @ 1..0x80, rest @ ..])) = rest.split_at_checked(usize::from(*length))
            && let Some((value, rest)) = rest.split_at_checked(usize::from(length - 1))
        {
            self.0 = rest;
            return Some((name, Some(value)));
        }
        self.next_of_any_length()
    }
}

impl<'a> Unpack<'a> {
    fn next_of_any_length(&mut self) -> Option<Field<'a>> {
        let mut rest = self.0;
        let length = take_length(&mut rest)?;
        let name = rest.split_off(..length)?;
        let value = match take_length(&mut rest)?.checked_sub(1) {
            Some(length) => Some(rest.split_off(..length)?),
            None => None,
        };
        self.0 = rest;
        Some((name, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_come_back_and_damage_is_left_over() {
        let fields: [Field<'_>; 3] = [(b"a", Some(b"")), (b"", None), (&[1; 128], Some(&[2; 20_000]))];
        let bytes = pack(fields);
        assert_eq!(bytes[..7], [1, b'a', 1, 0, 0, 0x80, 1], "backups have these bytes");
        assert!(Unpack(&bytes).eq(fields));
        let mut cut = Unpack(&bytes[..bytes.len() - 1]);
        assert_eq!((cut.by_ref().count(), cut.0.len()), (2, bytes.len() - 6));
        assert_eq!(Unpack(&[0xff; 20]).count(), 0);
    }
}
