//! Fields of protocol buffers, written and read by hand where every write comes by.
//!
//! Knows no message.

/// What a field has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Field<'a> {
    /// Nothing: it is not there.
    #[default]
    Absent,
    /// A number.
    Number(u64),
    /// Bytes, a text or a message.
    Bytes(&'a [u8]),
}

impl<'a> Field<'a> {
    /// A number, which is left out when it is 0.
    pub fn number(number: u64) -> Field<'a> {
        if number == 0 { Field::Absent } else { Field::Number(number) }
    }

    /// Bytes, which are left out when there are none.
    pub fn bytes(bytes: &'a [u8]) -> Field<'a> {
        if bytes.is_empty() { Field::Absent } else { Field::Bytes(bytes) }
    }

    /// Its bytes, none where it is not there; `None`: it is a number.
    pub fn as_bytes(self) -> Option<&'a [u8]> {
        match self {
            Field::Absent => Some(&[]),
            Field::Bytes(bytes) => Some(bytes),
            Field::Number(_) => None,
        }
    }

    /// Its number, 0 where it is not there; `None`: it has bytes.
    pub fn as_number(self) -> Option<u64> {
        match self {
            Field::Absent => Some(0),
            Field::Number(number) => Some(number),
            Field::Bytes(_) => None,
        }
    }

    /// How long it is, written.
    pub fn len(self) -> usize {
        match self {
            Field::Absent => 0,
            Field::Number(number) => 1 + number_len(number),
            Field::Bytes(bytes) => message_len(bytes.len()),
        }
    }

    /// Writes it as the field of this tag, which is below 16.
    #[inline]
    pub fn put(self, tag: u8, out: &mut Vec<u8>) {
        match self {
            Field::Absent => {}
            Field::Number(number) => {
                out.push(tag << 3);
                put_number(number, out);
            }
            Field::Bytes(bytes) => {
                begin(tag, bytes.len(), out);
                out.extend_from_slice(bytes);
            }
        }
    }

    /// The next field of a message, with its tag; `None`: it is damaged.
    #[inline]
    pub fn read(left: &mut &'a [u8]) -> Option<(u64, Field<'a>)> {
        let key = read_number(left)?;
        let field = match key & 7 {
            0 => Field::Number(read_number(left)?),
            2 => {
                let len = usize::try_from(read_number(left)?).ok()?;
                Field::Bytes(left.split_off(..len)?)
            }
            1 => Field::Number(u64::from_le_bytes(left.split_off(..8)?.try_into().ok()?)),
            5 => Field::Number(u32::from_le_bytes(left.split_off(..4)?.try_into().ok()?).into()),
            _ => return None,
        };
        Some((key >> 3, field))
    }
}

/// Begins a field of this tag, which is below 16, with so many bytes.
#[inline]
pub fn begin(tag: u8, len: usize, out: &mut Vec<u8>) {
    out.push(tag << 3 | 2);
    put_number(len as u64, out);
}

/// The length of a field with so many bytes, written.
pub fn message_len(len: usize) -> usize {
    1 + number_len(len as u64) + len
}

fn number_len(number: u64) -> usize {
    (70 - (number | 1).leading_zeros() as usize) / 7
}

/// Appends a number as a varint.
#[inline]
pub fn put_number(number: u64, out: &mut Vec<u8>) {
    if number < 0x80 {
        return out.push(number as u8);
    }
    let last = number_len(number) - 1;
    out.extend((0..last + 1).map(|at| (number >> (7 * at)) as u8 | u8::from(at < last) << 7));
}

/// Takes a varint off the start of `left`. Returns `None` if it is incomplete or too long.
#[inline]
pub fn read_number(left: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *left.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_put_is_read_and_as_long_as_said() {
        let long = vec![7; 300];
        let mut fields = vec![Field::Bytes(b""), Field::Bytes(b"ab"), Field::Bytes(&long)];
        fields.extend((0..64).flat_map(|bit| [Field::Number(1 << bit), Field::Number((1 << bit) - 1)]));
        fields.push(Field::Number(u64::MAX));
        for field in fields {
            let mut out = Vec::new();
            field.put(9, &mut out);
            assert_eq!(out.len(), field.len());
            assert_eq!(Field::read(&mut &out[..]), Some((9, field)));
            assert_eq!(Field::read(&mut &out[..out.len() - 1]), None, "it is cut off");
        }
        assert_eq!([Field::number(0), Field::bytes(b"")], [Field::Absent; 2]);
        assert_eq!(Field::read(&mut &[0xff; 11][..]), None, "a number without an end");
        assert_eq!(Field::read(&mut &[2 << 3 | 5, 1, 2, 3, 4][..]), Some((2, Field::Number(0x0403_0201))));
    }
}
