//! Decompresses a trace and converts UTF-16 to UTF-8. Both are detected from the first bytes, not from the file name.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;
use predis_model::access_log;

use super::monitor;
use super::utf16::Utf16;

/// How much is read before it is decided what the rest is.
const BEGINNING_BYTES: usize = 64 * 1024;
/// How much is read at a time.
const READ_BYTES: usize = 64 * 1024;
/// What zstd begins with, and gzip.
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
const GZIP: &[u8] = &[0x1f, 0x8b];
/// What else traces are sent in: at which byte it says what, and what to do about it.
const OTHERS: &[(usize, &[u8], &str)] = &[
    (0, b"PK\x03\x04", "the file is a ZIP archive or a spreadsheet: extract it, or save its table as CSV"),
    (0, b"BZh", "bzip2 compression is not supported: decompress the file first"),
    (0, b"\xfd7zXZ\0", "xz compression is not supported: decompress the file first"),
    (
        0,
        access_log::MAGIC,
        "the file is an encrypted access log, which only `predis replay` and `predis train` read",
    ),
    (257, b"ustar", "the file is a tar archive: extract it first"),
];

/// Bytes of which the beginning is known.
pub(super) struct Input {
    /// The first ones.
    pub(super) beginning: Vec<u8>,
    /// All of them, the first ones as well.
    pub(super) bytes: Box<dyn BufRead + Send>,
}

impl Input {
    /// Reads the beginning.
    pub(super) fn new(mut bytes: impl Read + Send + 'static) -> io::Result<Input> {
        let mut beginning = Vec::new();
        if let Err(error) = bytes.by_ref().take(BEGINNING_BYTES as u64).read_to_end(&mut beginning) {
            // Only MONITOR's output has no natural end, so only that may be torn.
            if error.kind() != io::ErrorKind::UnexpectedEof || !monitor::is_likely(&beginning) {
                return Err(error);
            }
        }
        let all = Cursor::new(beginning.clone()).chain(bytes);
        Ok(Input { beginning, bytes: Box::new(BufReader::with_capacity(READ_BYTES, all)) })
    }

    /// Whether there is nothing after the beginning.
    pub(super) fn is_whole(&self) -> bool {
        self.beginning.len() < BEGINNING_BYTES
    }

    /// Returns the byte that ends a line: a line feed, unless the beginning has only carriage returns.
    pub(super) fn line_end(&self) -> u8 {
        let has_line_feeds = self.beginning.contains(&b'\n') || !self.beginning.contains(&b'\r');
        if has_line_feeds { b'\n' } else { b'\r' }
    }

    /// What was compressed, or the same if nothing was.
    pub(super) fn decompressed(self) -> io::Result<Input> {
        let input = if self.beginning.starts_with(ZSTD) {
            Input::new(zstd::stream::read::Decoder::with_buffer(self.bytes)?)?
        } else if self.beginning.starts_with(GZIP) {
            Input::new(MultiGzDecoder::new(self.bytes))?
        } else {
            self
        };
        let says =
            |at: usize, what: &[u8]| input.beginning.get(at..).is_some_and(|rest| rest.starts_with(what));
        match OTHERS.iter().find(|(at, what, _)| says(*at, what)) {
            Some((_, _, cure)) => Err(io::Error::new(io::ErrorKind::InvalidData, *cure)),
            None => Ok(input),
        }
    }

    /// Text as UTF-8 without the mark that tells how it is encoded. What has no mark stays as it is.
    pub(super) fn decoded(mut self) -> io::Result<Input> {
        if self.beginning.starts_with(b"\xef\xbb\xbf") {
            self.bytes.read_exact(&mut [0; 3])?;
            return Input::new(self.bytes);
        }
        let is_big_endian = self.beginning.starts_with(b"\xfe\xff");
        if !is_big_endian && !self.beginning.starts_with(b"\xff\xfe") {
            return Ok(self);
        }
        self.bytes.read_exact(&mut [0; 2])?;
        Input::new(Utf16::new(self.bytes, is_big_endian))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn by_gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    fn by_zstd(bytes: &[u8]) -> Vec<u8> {
        zstd::encode_all(bytes, 3).unwrap()
    }

    /// The beginning and the whole of what comes out.
    fn read(bytes: &[u8]) -> io::Result<(Vec<u8>, Vec<u8>)> {
        let mut input = Input::new(Cursor::new(bytes.to_vec()))?.decompressed()?.decoded()?;
        let mut all = Vec::new();
        input.bytes.read_to_end(&mut all)?;
        Ok((input.beginning, all))
    }

    #[test]
    fn compressed_bytes_are_read_as_if_they_were_not() {
        let text = b"0,a,1\n".repeat(BEGINNING_BYTES);
        let halves = text.split_at(text.len() / 2 + 1);
        for packed in [
            text.clone(),
            by_gzip(&text),
            by_zstd(&text),
            [by_gzip(halves.0), by_gzip(halves.1)].concat(),
            [by_zstd(halves.0), by_zstd(halves.1)].concat(),
        ] {
            let (beginning, all) = read(&packed).unwrap();
            assert!(beginning == text[..BEGINNING_BYTES] && all == text);
        }
    }

    #[test]
    fn a_damaged_file_is_an_error_and_not_a_short_one() {
        let text = b"time,key,size\n0,a,1\n";
        for packed in [by_gzip(text), by_zstd(text)] {
            for end in 5..packed.len() {
                assert!(read(&packed[..end]).is_err(), "{end} of {packed:?}");
            }
        }
        let mut packed = by_gzip(text);
        let in_checksum = packed.len() - 6;
        packed[in_checksum] ^= 1;
        assert!(read(&packed).is_err());
    }

    #[test]
    fn what_cannot_be_unpacked_says_what_to_do() {
        let error = read(b"PK\x03\x04...").unwrap_err().to_string();
        assert!(error.contains("save its table as CSV"), "{error}");
        let tar = [&[b't'; 257][..], b"ustar\x0000time,key,size\n0,a,1\n"].concat();
        for packed in [tar.clone(), by_gzip(&tar), by_zstd(&tar)] {
            assert_eq!(read(&packed).unwrap_err().to_string(), "the file is a tar archive: extract it first");
        }
    }

    #[test]
    fn marks_of_the_encoding_are_no_text() {
        let text = "time,key,size\n0,\u{1f980} \u{e9},1\n";
        let units = || std::iter::once(0xfeff).chain(text.encode_utf16());
        let little: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
        for encoded in [text.as_bytes().to_vec(), format!("\u{feff}{text}").into_bytes(), little, big] {
            let (beginning, all) = read(&encoded).unwrap();
            assert_eq!(
                (beginning, String::from_utf8(all).unwrap()),
                (text.as_bytes().to_vec(), text.to_owned())
            );
        }
    }
}
