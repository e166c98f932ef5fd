//! What may surround the RDB data in a file.
//!
//! A diskless transfer is `$EOF:<mark>\r\n`, the RDB data, and the 40-byte mark again. Tools that save one keep the end mark,
//! and sometimes the header too. Redis ignores whatever follows the checksum, and so does an import, unless it is the
//! commands of an append-only file: those are its newest writes.

use anyhow::{Result, bail};
use std::io::{BufRead, Read};

/// The length of the mark that ends a snapshot of unknown size.
pub(crate) const MARK_BYTES: usize = 40;

const HEADER_PREFIX: &[u8] = b"$EOF:";

/// Skips the header of a diskless transfer, if the file begins with one. Returns the number of skipped bytes.
pub(crate) fn skip_header(file: &mut impl BufRead) -> Result<u64> {
    let Some(rest) = file.fill_buf()?.strip_prefix(HEADER_PREFIX) else { return Ok(0) };
    if !rest.get(MARK_BYTES..).is_some_and(|rest| rest.starts_with(b"\r\n")) {
        bail!("the file begins with $EOF: but has no mark of {MARK_BYTES} bytes after it");
    }
    let header_bytes = HEADER_PREFIX.len() + MARK_BYTES + 2;
    file.consume(header_bytes);
    Ok(header_bytes as u64)
}

/// Examines the `size_bytes` that follow the checksum, which ends at byte `at`. Returns a note if they are unexplained.
pub(crate) fn check_trailer(trailer: impl Read, at: u64, size_bytes: u64) -> Result<Option<String>> {
    let mut head = Vec::new();
    trailer.take(MARK_BYTES as u64).read_to_end(&mut head)?;
    // With `aof-timestamp-enabled`, an annotation precedes the first command.
    if matches!(head[..], [b'*', b'1'..=b'9', ..]) || head.starts_with(b"#TS:") {
        bail!(
            "commands follow the RDB data at byte {at}, so this is an append-only file and its newest writes would be \
             lost: load it with Redis, run SAVE, and import that file"
        );
    }
    let is_mark = size_bytes == MARK_BYTES as u64 && head.iter().all(u8::is_ascii_hexdigit);
    Ok((size_bytes > 0 && !is_mark)
        .then(|| format!("{size_bytes} bytes after the end of the RDB data were ignored")))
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
        let check = |trailer: &str| check_trailer(trailer.as_bytes(), 20, trailer.len() as u64);
        assert_eq!(check("").unwrap(), None);
        assert_eq!(check(MARK).unwrap(), None);
        assert_eq!(check("\0\0\0").unwrap().unwrap(), "3 bytes after the end of the RDB data were ignored");
        for commands in ["*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n", "#TS:1700000000\r\n"] {
            assert!(check(commands).unwrap_err().to_string().contains("append-only file"));
        }
    }
}
