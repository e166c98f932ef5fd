//! Encodes and decodes single protobuf fields. The write path uses these functions instead of generated code.

use bytes::Bytes;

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
    pub fn read(input: &mut impl Input<'a>) -> Option<(u64, Field<'a>)> {
        let (tag, payload) = Payload::read(input)?;
        Some((tag, payload.into_field()?))
    }
}

/// Encoded bytes that are consumed from the start.
pub trait Input<'a>: Copy {
    fn is_empty(&self) -> bool;

    /// Takes a varint. Returns `None` if it is incomplete or too long.
    fn take_number(&mut self) -> Option<u64>;

    /// Takes `len` bytes. Returns `None` if there are fewer.
    fn take_bytes(&mut self, len: usize) -> Option<Self>;

    /// Returns the remaining bytes, or `None` if they are not in one buffer.
    fn contiguous(self) -> Option<&'a [u8]>;
}

impl<'a> Input<'a> for &'a [u8] {
    #[inline]
    fn is_empty(&self) -> bool {
        <[u8]>::is_empty(self)
    }

    #[inline]
    fn take_number(&mut self) -> Option<u64> {
        read_number(self)
    }

    #[inline]
    fn take_bytes(&mut self, len: usize) -> Option<Self> {
        self.split_off(..len)
    }

    #[inline]
    fn contiguous(self) -> Option<&'a [u8]> {
        Some(self)
    }
}

/// An input in consecutive buffers. Only a nested message may span several of them.
#[derive(Clone, Copy)]
pub struct Pieces<'a> {
    /// The rest of the first buffer. It is empty only if there are no later ones.
    current: &'a [u8],
    later: &'a [Bytes],
    /// The length of the input, which may end before the buffers do.
    len: usize,
}

impl<'a> Pieces<'a> {
    pub fn new(buffers: &'a [Bytes]) -> Pieces<'a> {
        let mut pieces = Pieces { current: &[], later: buffers, len: buffers.iter().map(Bytes::len).sum() };
        pieces.advance(0);
        pieces
    }

    /// Returns the remaining bytes of each buffer.
    pub fn slices(mut self) -> impl Iterator<Item = &'a [u8]> {
        std::iter::from_fn(move || {
            let slice = self.front();
            self.advance(slice.len());
            (!slice.is_empty()).then_some(slice)
        })
    }

    fn front(&self) -> &'a [u8] {
        &self.current[..self.len.min(self.current.len())]
    }

    fn advance(&mut self, mut count: usize) {
        self.len -= count;
        while count >= self.current.len()
            && let Some(next) = self.later.split_off_first()
        {
            count -= self.current.len();
            self.current = next;
        }
        self.current = &self.current[count..];
    }
}

impl<'a> Input<'a> for Pieces<'a> {
    fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn take_number(&mut self) -> Option<u64> {
        let mut rest = self.front();
        let number = read_number(&mut rest)?;
        self.advance(self.front().len() - rest.len());
        Some(number)
    }

    fn take_bytes(&mut self, len: usize) -> Option<Self> {
        let taken = (len <= self.len).then_some(Pieces { len, ..*self })?;
        self.advance(len);
        Some(taken)
    }

    fn contiguous(self) -> Option<&'a [u8]> {
        self.current.get(..self.len)
    }
}

/// The value of a field that has been read. Unlike a [`Field`], it may be a nested message that spans buffers.
#[derive(Clone, Copy)]
pub enum Payload<I> {
    Number(u64),
    Delimited(I),
}

impl<'a, I: Input<'a>> Payload<I> {
    /// Like [`Field::read`].
    #[inline]
    pub fn read(input: &mut I) -> Option<(u64, Payload<I>)> {
        let key = input.take_number()?;
        let payload = match key & 7 {
            0 => Payload::Number(input.take_number()?),
            2 => {
                let len = usize::try_from(input.take_number()?).ok()?;
                Payload::Delimited(input.take_bytes(len)?)
            }
            1 => Payload::Number(u64::from_le_bytes(input.take_bytes(8)?.contiguous()?.try_into().ok()?)),
            5 => Payload::Number(
                u32::from_le_bytes(input.take_bytes(4)?.contiguous()?.try_into().ok()?).into(),
            ),
            _ => return None,
        };
        Some((key >> 3, payload))
    }

    /// Returns the nested message, or `None` for an integer field.
    #[inline]
    pub fn into_message(self) -> Option<I> {
        match self {
            Payload::Number(_) => None,
            Payload::Delimited(message) => Some(message),
        }
    }

    /// Returns `None` if the value spans buffers.
    #[inline]
    pub fn into_field(self) -> Option<Field<'a>> {
        match self {
            Payload::Number(number) => Some(Field::Number(number)),
            Payload::Delimited(bytes) => bytes.contiguous().map(Field::Bytes),
        }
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
    fn only_a_nested_message_may_span_buffers() {
        let buffers = [&[1 << 3 | 2, 7, 2 << 3 | 2, 3][..], b"", b"abc", &[3 << 3, 9, 4 << 3, 1]]
            .map(Bytes::copy_from_slice);
        let mut input = Pieces::new(&buffers);
        assert_eq!(Field::read(&mut input.clone()), None);
        let mut nested = Payload::read(&mut input).unwrap().1.into_message().unwrap();
        assert_eq!(nested.slices().collect::<Vec<_>>(), [&[2 << 3 | 2, 3][..], b"abc", &[3 << 3, 9]]);
        assert_eq!(Field::read(&mut nested), Some((2, Field::Bytes(b"abc"))));
        assert_eq!(Field::read(&mut nested), Some((3, Field::Number(9))));
        assert_eq!(Field::read(&mut nested), None, "the message ends before its last buffer does");
        assert_eq!(Field::read(&mut input), Some((4, Field::Number(1))));
        assert!(input.is_empty() && Payload::read(&mut Pieces::new(&buffers[..3])).is_none());
    }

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
