//! Reads the CBOR (RFC 8949) in which Redis 8.8 saves a document, with the typed arrays of RFC 8746.

use crate::number::{Number, Precision};
use crate::{Error, MAX_BYTES, MAX_DEPTH, parse, string};

const INVALID: Error = Error::Other("invalid CBOR");

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;

/// Redis's own tag for an array of bfloat16.
const BFLOAT16_ARRAY: u64 = 0x10000;

/// Returns the canonical text of a document in CBOR.
///
/// # Errors
/// The data is damaged, has no equivalent in JSON, or exceeds the limits on size and depth.
pub fn from_cbor(cbor: &[u8]) -> Result<Vec<u8>, Error> {
    let mut decoder = Decoder { rest: cbor, out: Vec::new() };
    decoder.item(0)?;
    // The parser rejects invalid UTF-8, and names that are not strings.
    if decoder.rest.is_empty() { Ok(parse(&decoder.out)?.into_owned()) } else { Err(INVALID) }
}

/// The beginning of a data item.
struct Head {
    major_type: u8,
    argument: u64,
    argument_bytes: u64,
}

#[derive(Clone, Copy)]
enum Element {
    Unsigned,
    Signed,
    Float(Precision),
}

struct Decoder<'a> {
    rest: &'a [u8],
    out: Vec<u8>,
}

impl<'a> Decoder<'a> {
    fn take(&mut self, len: u64) -> Result<&'a [u8], Error> {
        self.rest.split_off(..usize::try_from(len).map_err(|_| INVALID)?).ok_or(INVALID)
    }

    fn head(&mut self) -> Result<Head, Error> {
        let first = self.take(1)?[0];
        let major_type = first >> 5;
        match first & 0x1f {
            small @ ..24 => Ok(Head { major_type, argument: small.into(), argument_bytes: 0 }),
            size @ 24..28 => {
                let argument_bytes = 1 << (size - 24);
                Ok(Head {
                    major_type,
                    argument: big_endian(self.take(argument_bytes)?.iter()),
                    argument_bytes,
                })
            }
            _ => Err(INVALID),
        }
    }

    fn write(&mut self, text: impl AsRef<[u8]>) -> Result<(), Error> {
        self.out.extend_from_slice(text.as_ref());
        if self.out.len() > MAX_BYTES { Err(Error::TooLarge) } else { Ok(()) }
    }

    fn item(&mut self, depth: usize) -> Result<(), Error> {
        let Head { major_type, argument, argument_bytes } = self.head()?;
        let float = |precision: Precision| Number::Float(precision.decode(argument)).to_text();
        match (major_type, argument_bytes, argument) {
            (UNSIGNED, ..) => self.write(argument.to_string()),
            (NEGATIVE, ..) => self.write((-1 - i128::from(argument)).to_string()),
            (TEXT, _, len) if len > MAX_BYTES as u64 => Err(Error::TooLarge),
            (TEXT, _, len) => self.take(len).and_then(|contents| self.write(string::quote(contents))),
            (ARRAY | MAP, ..) if depth == MAX_DEPTH => Err(Error::TooDeep),
            (ARRAY, _, len) => self.container(*b"[]", len, |decoder| decoder.item(depth + 1)),
            (MAP, _, len) => self.container(*b"{}", len, |decoder| {
                decoder.item(depth + 1)?;
                decoder.write(":")?;
                decoder.item(depth + 1)
            }),
            (TAG, _, tag) => self.typed_array(tag),
            (SIMPLE, 0, 20) => self.write("false"),
            (SIMPLE, 0, 21) => self.write("true"),
            (SIMPLE, 0, 22) => self.write("null"),
            (SIMPLE, 2, _) => self.write(float(Precision::Half)),
            (SIMPLE, 4, _) => self.write(float(Precision::Single)),
            (SIMPLE, 8, _) => self.write(float(Precision::Double)),
            _ => Err(INVALID),
        }
    }

    fn container(
        &mut self,
        [opener, closer]: [u8; 2],
        len: u64,
        child: impl Fn(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.write([opener])?;
        for index in 0..len {
            if index > 0 {
                self.write(",")?;
            }
            child(self)?;
        }
        self.write([closer])
    }

    /// Reads an array of little-endian numbers. Floats get the digits with which Redis would have returned them.
    fn typed_array(&mut self, tag: u64) -> Result<(), Error> {
        let (element, width): (Element, u64) = match tag {
            64 | 69..=71 => (Element::Unsigned, 1 << (tag % 4)),
            72 | 77..=79 => (Element::Signed, 1 << (tag % 4)),
            84 => (Element::Float(Precision::Half), 2),
            85 => (Element::Float(Precision::Single), 4),
            86 => (Element::Float(Precision::Double), 8),
            BFLOAT16_ARRAY => (Element::Float(Precision::Bfloat16), 2),
            _ => return Err(INVALID),
        };
        let head = self.head()?;
        if head.major_type != BYTES || !head.argument.is_multiple_of(width) {
            return Err(INVALID);
        }
        let unused_bits = 64 - 8 * width;
        self.container(*b"[]", head.argument / width, |decoder| {
            let bits = big_endian(decoder.take(width)?.iter().rev());
            match element {
                Element::Unsigned => decoder.write(bits.to_string()),
                Element::Signed => decoder.write(((bits << unused_bits) as i64 >> unused_bits).to_string()),
                Element::Float(precision) => {
                    decoder.write(precision.shorten(precision.decode(bits)).ok_or(INVALID)?.to_text())
                }
            }
        })
    }
}

fn big_endian<'a>(bytes: impl Iterator<Item = &'a u8>) -> u64 {
    bytes.fold(0, |number, byte| number << 8 | u64::from(*byte))
}
