//! Encodes and decodes single protobuf fields. The write path uses these functions instead of generated code.

/// The value of a protobuf field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Field<'a> {
    /// The field is omitted from the message.
    #[default]
    Absent,
    /// A varint or a fixed-width integer.
    Number(u64),
    /// A length-delimited value: bytes, a string or a nested message.
    Bytes(&'a [u8]),
}

impl<'a> Field<'a> {
    /// Creates an integer field, which is omitted if it is 0.
    pub fn number(number: u64) -> Field<'a> {
        if number == 0 { Field::Absent } else { Field::Number(number) }
    }

    /// Creates a length-delimited field, which is omitted if it is empty.
    pub fn bytes(bytes: &'a [u8]) -> Field<'a> {
        if bytes.is_empty() { Field::Absent } else { Field::Bytes(bytes) }
    }

    /// Returns the bytes, which are empty for an absent field. Returns `None` for an integer field.
    pub fn as_bytes(self) -> Option<&'a [u8]> {
        match self {
            Field::Absent => Some(&[]),
            Field::Bytes(bytes) => Some(bytes),
            Field::Number(_) => None,
        }
    }

    /// Returns the integer, which is 0 for an absent field. Returns `None` for a length-delimited field.
    pub fn as_number(self) -> Option<u64> {
        match self {
            Field::Absent => Some(0),
            Field::Number(number) => Some(number),
            Field::Bytes(_) => None,
        }
    }

    /// Returns the encoded length, including the tag.
    pub fn len(self) -> usize {
        match self {
            Field::Absent => 0,
            Field::Number(number) => 1 + number_len(number),
            Field::Bytes(bytes) => message_len(bytes.len()),
        }
    }

    /// Appends the field to `out`. `tag` must be below 16, so that it is encoded in one byte.
    #[inline(always)]
    pub fn put(self, tag: u8, out: &mut Vec<u8>) {
        match self {
            Field::Absent => {}
            Field::Number(number) => {
                out.push(tag << 3);
                put_number(number, out);
            }
            Field::Bytes(bytes) => {
                put_header(tag, bytes.len(), out);
                out.extend_from_slice(bytes);
            }
        }
    }

    /// Takes the next field off the start of `input`, and returns it with its tag. Returns `None` if it is malformed.
    #[inline]
    pub fn read(input: &mut &'a [u8]) -> Option<(u64, Field<'a>)> {
        let key = read_number(input)?;
        let field = match key & 7 {
            0 => Field::Number(read_number(input)?),
            2 => {
                let len = usize::try_from(read_number(input)?).ok()?;
                Field::Bytes(input.split_off(..len)?)
            }
            1 => Field::Number(u64::from_le_bytes(input.split_off(..8)?.try_into().ok()?)),
            5 => Field::Number(u32::from_le_bytes(input.split_off(..4)?.try_into().ok()?).into()),
            _ => return None,
        };
        Some((key >> 3, field))
    }
}

/// Appends the header of a length-delimited field with a payload of `len` bytes. `tag` must be below 16.
#[inline]
pub fn put_header(tag: u8, len: usize, out: &mut Vec<u8>) {
    out.push(tag << 3 | 2);
    put_number(len as u64, out);
}

/// Returns the encoded length of a length-delimited field with a payload of `len` bytes.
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
    put_long_number(number, out);
}

#[inline(never)]
fn put_long_number(number: u64, out: &mut Vec<u8>) {
    let last = number_len(number) - 1;
    out.extend((0..last + 1).map(|at| (number >> (7 * at)) as u8 | u8::from(at < last) << 7));
}

/// Takes a varint off the start of `input`. Returns `None` if it is incomplete or too long.
#[inline]
pub fn read_number(input: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first()?;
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
    fn fields_round_trip_and_report_their_length() {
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
