//! What may surround the RDB data in a file.
//!
//! A diskless transfer is `$EOF:<mark>\r\n`, the RDB data, and the 40-byte mark again. Tools that save one keep the end mark,
//! and sometimes the header too. Redis ignores whatever follows the checksum, and so does Predis, unless it is the
//! commands of an append-only file: those are its newest writes.

use crate::{aof::has_commands, error::Error};
use std::io::{BufRead, Read};

/// The length of the mark that ends a snapshot of unknown size.
pub const MARK_BYTES: usize = 40;

const HEADER_PREFIX: &[u8] = b"$EOF:";

/// What follows the checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trailer {
    /// Nothing, or the mark of a diskless transfer.
    Nothing,
    /// Commands, so the file is an append-only file.
    Commands,
    /// Other bytes.
    Unexplained,
}

/// Skips the header of a diskless transfer, if the file begins with one. Returns the number of skipped bytes.
///
/// # Errors
/// Fails if the header is incomplete, or if the file cannot be read.
pub fn skip_header(file: &mut impl BufRead) -> Result<u64, Error> {
    let Some(rest) = file.fill_buf()?.strip_prefix(HEADER_PREFIX) else { return Ok(0) };
    if !rest.get(MARK_BYTES..).is_some_and(|rest| rest.starts_with(b"\r\n")) {
        return Err(Error::invalid("the file's start", "$EOF:", "must be followed by a mark of 40 bytes"));
    }
    let header_bytes = HEADER_PREFIX.len() + MARK_BYTES + 2;
    file.consume(header_bytes);
    Ok(header_bytes as u64)
}

/// Examines the bytes that follow the checksum.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn read_trailer(rest: impl Read) -> Result<Trailer, Error> {
    let mut head = Vec::new();
    rest.take(MARK_BYTES as u64 + 1).read_to_end(&mut head)?;
    let is_mark = head.len() == MARK_BYTES && head.iter().all(u8::is_ascii_hexdigit);
    Ok(match &head[..] {
        _ if head.is_empty() || is_mark => Trailer::Nothing,
        head if has_commands(head) => Trailer::Commands,
        _ => Trailer::Unexplained,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARK: &str = "0123456789abcdef0123456789abcdef01234567";

    #[test]
    fn the_header_of_a_diskless_transfer_is_skipped() {
        let transfer = format!("$EOF:{MARK}\r\nREDIS0009");
        for (file, skipped) in [(transfer.as_str(), 47), ("REDIS0009", 0)] {
            let mut rest = file.as_bytes();
            assert_eq!(skip_header(&mut rest).unwrap(), skipped);
            assert_eq!(rest, b"REDIS0009");
        }
        assert!(skip_header(&mut &b"$EOF:short\r\nREDIS0009"[..]).is_err());
    }

    #[test]
    fn trailing_bytes_are_ignored_unless_they_are_commands() {
        for (rest, trailer) in [
            ("", Trailer::Nothing),
            (MARK, Trailer::Nothing),
            ("\0\0\0", Trailer::Unexplained),
            ("*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n", Trailer::Commands),
            ("#TS:1700000000\r\n", Trailer::Commands),
        ] {
            assert_eq!(read_trailer(rest.as_bytes()), Ok(trailer), "{rest:?}");
        }
    }
}
