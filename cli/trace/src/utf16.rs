//! A reader that converts UTF-16 to UTF-8. The caller detects the byte order and strips the byte order mark.

use std::io::{self, Read};

/// How much is read at a time: an even number.
const CHUNK_BYTES: u64 = 16 * 1024;

/// A text in UTF-16, read as UTF-8. What is neither is an error.
pub(super) struct Utf16<R> {
    input: R,
    is_big_endian: bool,
    bytes: Vec<u8>,
    /// What is not yet decoded: between chunks at most the first half of a pair.
    units: Vec<u16>,
    text: Vec<u8>,
    /// How much of the text was read.
    at: usize,
}

impl<R: Read> Utf16<R> {
    /// The text after its mark.
    pub(super) fn new(input: R, is_big_endian: bool) -> Self {
        Utf16 { input, is_big_endian, bytes: Vec::new(), units: Vec::new(), text: Vec::new(), at: 0 }
    }

    /// Decodes the next chunk; `false` at the end.
    fn decode(&mut self) -> io::Result<bool> {
        let invalid = |what: &'static str| io::Error::new(io::ErrorKind::InvalidData, what);
        self.bytes.clear();
        self.input.by_ref().take(CHUNK_BYTES).read_to_end(&mut self.bytes)?;
        if self.bytes.is_empty() && self.units.is_empty() {
            return Ok(false);
        }
        let (pairs, rest) = self.bytes.as_chunks::<2>();
        if !rest.is_empty() {
            return Err(invalid("the file is truncated in the middle of a UTF-16 character"));
        }
        let unit: fn([u8; 2]) -> u16 =
            if self.is_big_endian { u16::from_be_bytes } else { u16::from_le_bytes };
        self.units.extend(pairs.iter().map(|pair| unit(*pair)));
        // The second half of a pair may be in the next chunk.
        let is_split = !self.bytes.is_empty() && matches!(self.units.last(), Some(0xd800..=0xdbff));
        let half = if is_split { self.units.pop() } else { None };
        self.text.clear();
        self.at = 0;
        for character in char::decode_utf16(self.units.drain(..)) {
            let character = character
                .map_err(|_| invalid("the file has a UTF-16 byte order mark but is not valid UTF-16"))?;
            self.text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        self.units.extend(half);
        Ok(true)
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.at == self.text.len() {
            if !self.decode()? {
                return Ok(0);
            }
        }
        let count = into.len().min(self.text.len() - self.at);
        into[..count].copy_from_slice(&self.text[self.at..self.at + count]);
        self.at += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(bytes: &[u8], is_big_endian: bool) -> io::Result<String> {
        let mut text = String::new();
        Utf16::new(bytes, is_big_endian).read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn pairs_may_be_split_between_chunks() {
        let text = format!("a{}", "\u{1f980}".repeat(CHUNK_BYTES as usize));
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(read(&bytes, false).unwrap() == text);
    }

    #[test]
    fn halves_are_refused() {
        for (bytes, words) in [(&b"a\0b"[..], "middle"), (b"\x00\xd8", "is not"), (b"\x00\xd8a\0", "is not")]
        {
            assert!(read(bytes, false).unwrap_err().to_string().contains(words), "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(text in ".{0,50}") {
            let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            prop_assert_eq!(read(&bytes, true).unwrap(), text);
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..100), big in any::<bool>()) {
            let _ = read(&bytes, big);
        }
    }
}
