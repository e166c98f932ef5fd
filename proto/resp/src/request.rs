//! The request decoder, which turns a byte stream into commands. The stream may arrive in pieces of any size.
//!
//! ```text
//!   consumed | *2 $3 GET $3 ke|              the buffer while a command is incomplete
//!            ^ 0     ^ ranges ^ position     nothing is consumed until the command is complete
//! ```
//! A complete command is split off the buffer in one piece, and its arguments are slices of that piece. The decoder
//! keeps its position between calls, so it does not parse input again. It reserves no memory for data that has been
//! announced but has not arrived. Like Redis, it does not validate the two bytes that follow a length or a bulk string.
//!
//! The decoder does not depend on the command table.

mod long;
mod plain;

use crate::{Limits, ProtocolError, inline, parse_integer};
use bytes::{Buf, Bytes, BytesMut};
pub use long::LONG_BYTES;
use plain::read_plain;

/// The capacity to which `ranges` shrinks after each command, so that one huge command does not pin memory.
const RETAINED_RANGES: usize = 1024;

/// The result of [`RequestDecoder::read`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// The next command is incomplete.
    Partial,
    /// A complete command of this many bytes. If no arguments were added, the command is empty and should be skipped.
    Whole(usize),
    /// An inline command, or a request with a large argument. The caller must read it with [`RequestDecoder::decode`].
    Owned,
}

/// What [`RequestDecoder::scan`] found at the start of the buffer.
enum Scanned {
    Partial,
    /// An empty command of this many bytes.
    Empty(usize),
    /// A complete multibulk command that ends at `position`.
    Command,
    /// The start of an inline command.
    Inline,
}

/// Decodes one connection's requests, multibulk and inline.
#[derive(Debug)]
pub struct RequestDecoder {
    limits: Limits,
    /// The buffer offset at which parsing of the current command continues.
    position: usize,
    /// The buffer offset at which the search for a line end continues.
    scanned: usize,
    /// The number of arguments of the current command that have yet to arrive, or 0 between commands.
    remaining_args: usize,
    /// The announced length of the argument that is currently arriving.
    bulk_len: Option<usize>,
    /// The start and end offsets of each complete argument.
    ranges: Vec<(usize, usize)>,
    /// The arguments that were moved out of the buffer because the request has a large argument.
    detached_args: Vec<Bytes>,
    /// The number of request bytes that are no longer in the buffer. They count towards the request size limit.
    detached_bytes: usize,
    /// The first protocol error, which every later call returns again.
    failed: Option<ProtocolError>,
}

impl RequestDecoder {
    /// Creates a decoder for a new connection.
    pub fn new(limits: Limits) -> Self {
        RequestDecoder {
            limits,
            position: 0,
            scanned: 0,
            remaining_args: 0,
            bulk_len: None,
            ranges: Vec::new(),
            detached_args: Vec::new(),
            detached_bytes: 0,
            failed: None,
        }
    }

    /// Replaces the limits, for example after the peer has authenticated. The new limits apply from the next length
    /// that is parsed.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Parses the command at the start of `buf` without copying it, and appends its name and arguments to `args`. If
    /// the command is incomplete, the caller must append further input to the same bytes and call this method again.
    ///
    /// # Errors
    /// Returns an error if the input violates the protocol. Every later call returns the same error.
    #[inline]
    pub fn read<'b>(&mut self, buf: &'b [u8], args: &mut Vec<&'b [u8]>) -> Result<Read, ProtocolError> {
        if self.is_between_commands()
            && let Some(size_bytes) = read_plain(buf, &self.limits, args)
        {
            return Ok(Read::Whole(size_bytes));
        }
        self.read_slow(buf, args)
    }

    /// Handles everything that the fast path does not: incomplete, inline and unusual requests, and errors.
    fn read_slow<'b>(&mut self, buf: &'b [u8], args: &mut Vec<&'b [u8]>) -> Result<Read, ProtocolError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        if self.has_detached_args() {
            return Ok(Read::Owned);
        }
        let read = self.scan(buf).map(|scanned| match scanned {
            Scanned::Partial => Read::Partial,
            Scanned::Empty(size_bytes) => Read::Whole(size_bytes),
            Scanned::Inline => Read::Owned,
            Scanned::Command => {
                args.extend(self.ranges.iter().map(|&(start, end)| &buf[start..end]));
                Read::Whole(self.begin_next())
            }
        });
        self.failed = read.err();
        read
    }

    /// Returns true if the decoder has not started to parse the next command and has not failed.
    #[inline]
    pub fn is_between_commands(&self) -> bool {
        self.scanned == 0 && self.remaining_args == 0 && self.failed.is_none() && !self.has_detached_args()
    }

    /// Removes the next command from `buf` and returns its name and arguments, which are never an empty list. Returns
    /// `None` if the command is incomplete; the caller must then append further input to `buf`, leave the existing
    /// bytes unchanged, and call this method again.
    ///
    /// The arguments share the allocation of `buf`, so a caller that keeps one for long should copy it. Arguments of at
    /// least [`LONG_BYTES`] have their own allocation.
    ///
    /// # Errors
    /// Returns an error if the input violates the protocol. Every later call returns the same error.
    pub fn decode(&mut self, buf: &mut BytesMut) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let result = self.next_command(buf);
        if let Err(error) = &result {
            self.failed = Some(*error);
        }
        result
    }

    fn next_command(&mut self, buf: &mut BytesMut) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        loop {
            match self.scan(buf)? {
                Scanned::Partial => return Ok(None),
                Scanned::Empty(size_bytes) => buf.advance(size_bytes),
                Scanned::Command => return Ok(Some(self.take_command(buf))),
                Scanned::Inline => match self.read_inline(buf)? {
                    None => return Ok(None),
                    // An empty line is skipped.
                    Some(args) if args.is_empty() => {}
                    Some(args) => return Ok(Some(args)),
                },
            }
        }
    }

    /// Parses as much of the next command as has arrived, without consuming input.
    fn scan(&mut self, buf: &[u8]) -> Result<Scanned, ProtocolError> {
        if self.remaining_args == 0 && !self.has_detached_args() {
            match buf.first() {
                None => return Ok(Scanned::Partial),
                Some(b'*') => match self.read_count(buf)? {
                    Some(0) => {}
                    Some(empty) => return Ok(Scanned::Empty(empty)),
                    None => return Ok(Scanned::Partial),
                },
                Some(_) => return Ok(Scanned::Inline),
            }
        }
        Ok(if self.read_bulks(buf)? { Scanned::Command } else { Scanned::Partial })
    }

    /// Parses a `*N` line. Returns `None` if the line is incomplete, the number of bytes to skip if the command is
    /// empty, and 0 otherwise.
    fn read_count(&mut self, buf: &[u8]) -> Result<Option<usize>, ProtocolError> {
        let Some(end) = self.find_line_end(buf, ProtocolError::TooBigMultibulkCount)? else {
            return Ok(None);
        };
        let count = parse_integer(&buf[1..end]).ok_or(ProtocolError::InvalidMultibulkLength)?;
        if count <= 0 {
            self.scanned = 0;
            return Ok(Some(end + 2));
        }
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        self.check_args(count)?;
        self.remaining_args = count;
        self.position = end + 2;
        self.scanned = self.position;
        Ok(Some(0))
    }

    /// Parses arguments. Returns true if the command is complete, and false if the buffer ends first.
    fn read_bulks(&mut self, buf: &[u8]) -> Result<bool, ProtocolError> {
        while self.remaining_args > 0 {
            let len = match self.bulk_len {
                Some(len) => len,
                None => match self.read_bulk_len(buf)? {
                    Some(len) => *self.bulk_len.insert(len),
                    None => return Ok(false),
                },
            };
            let end = self.position + len;
            if buf.len() < end + 2 {
                return Ok(false);
            }
            self.ranges.push((self.position, end));
            self.position = end + 2;
            self.scanned = self.position;
            self.bulk_len = None;
            self.remaining_args -= 1;
        }
        Ok(true)
    }

    /// Parses a `$N` line and checks the length against the limits. Returns `None` if the line is incomplete.
    fn read_bulk_len(&mut self, buf: &[u8]) -> Result<Option<usize>, ProtocolError> {
        let Some(end) = self.find_line_end(buf, ProtocolError::TooBigBulkCount)? else { return Ok(None) };
        if buf[self.position] != b'$' {
            return Err(ProtocolError::ExpectedBulk(buf[self.position]));
        }
        let len = parse_integer(&buf[self.position + 1..end])
            .and_then(|len| usize::try_from(len).ok())
            .ok_or(ProtocolError::InvalidBulkLength)?;
        if len > self.limits.max_bulk_bytes {
            return Err(if self.limits.authenticated || len > predis_types::limits::MAX_BULK_BYTES {
                ProtocolError::InvalidBulkLength
            } else {
                ProtocolError::UnauthenticatedBulkLength
            });
        }
        // The 4 accounts for the CRLF after the length and the CRLF after the bulk string.
        if len.saturating_add(self.detached_bytes + end + 4) > self.limits.max_request_bytes {
            return Err(ProtocolError::TooBigRequest);
        }
        self.position = end + 2;
        self.scanned = self.position;
        Ok(Some(len))
    }

    /// Returns the offset of the CR that ends the line at `position`, once the byte after the CR has arrived too. Fails
    /// with `too_big` if the line exceeds the limit.
    fn find_line_end(&mut self, buf: &[u8], too_big: ProtocolError) -> Result<Option<usize>, ProtocolError> {
        // A line may hold `max_inline_bytes` before its CR, regardless of how the input was split into pieces.
        let longest = self.position.saturating_add(self.limits.max_inline_bytes);
        let bound = buf.len().min(longest.saturating_add(1));
        match find_byte(b'\r', buf.get(self.scanned..bound).unwrap_or_default()) {
            Some(offset) => {
                let end = self.scanned + offset;
                Ok((buf.len() >= end + 2).then_some(end))
            }
            None if bound > longest => Err(too_big),
            None => {
                self.scanned = self.scanned.max(bound);
                Ok(None)
            }
        }
    }

    /// Parses an inline command. Returns `None` if the line is incomplete, and an empty list if the line is blank.
    fn read_inline(&mut self, buf: &mut BytesMut) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        let bound = buf.len().min(self.limits.max_inline_bytes.saturating_add(1));
        let Some(offset) = memchr::memchr(b'\n', buf.get(self.scanned..bound).unwrap_or_default()) else {
            self.scanned = self.scanned.max(bound);
            return if bound > self.limits.max_inline_bytes {
                Err(ProtocolError::TooBigInline)
            } else {
                Ok(None)
            };
        };
        let mut line = buf.split_to(self.scanned + offset + 1).freeze();
        self.scanned = 0;
        line.truncate(line.len() - 1);
        if line.last() == Some(&b'\r') {
            line.truncate(line.len() - 1);
        }
        let args = inline::split(&line)?;
        self.check_args(args.len())?;
        Ok(Some(args))
    }

    fn check_args(&self, count: usize) -> Result<(), ProtocolError> {
        if count <= self.limits.max_args {
            Ok(())
        } else if self.limits.authenticated || count > predis_types::limits::MAX_ARGS {
            Err(ProtocolError::InvalidMultibulkLength)
        } else {
            Err(ProtocolError::UnauthenticatedMultibulkLength)
        }
    }

    /// Removes the complete command from `buf` and returns its arguments.
    fn take_command(&mut self, buf: &mut BytesMut) -> Vec<Bytes> {
        if self.has_detached_args() {
            return self.take_detached_command(buf);
        }
        let frame = buf.split_to(self.position).freeze();
        let args =
            self.ranges.iter().map(|&(start, end)| long::extract_argument(&frame, start..end)).collect();
        self.begin_next();
        args
    }

    /// Resets the parse offsets for the next command. Returns the number of bytes that were parsed.
    fn begin_next(&mut self) -> usize {
        self.ranges.clear();
        self.ranges.shrink_to(RETAINED_RANGES);
        self.scanned = 0;
        std::mem::take(&mut self.position)
    }
}

/// Returns the offset of the first occurrence of `byte`. Length lines are short, so a simple loop finds their end
/// faster than a vectorized search. The vectorized search handles only abnormally long lines, which may be an attack.
fn find_byte(byte: u8, haystack: &[u8]) -> Option<usize> {
    const SCALAR_BYTES: usize = 16;
    let prefix_len = haystack.len().min(SCALAR_BYTES);
    haystack[..prefix_len]
        .iter()
        .position(|b| *b == byte)
        .or_else(|| memchr::memchr(byte, &haystack[prefix_len..]).map(|offset| prefix_len + offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_sizes_reserve_nothing() {
        let mut decoder = RequestDecoder::new(Limits::default());
        let mut buf = BytesMut::from(&b"*1048576\r\n$1\r\na\r\n$536870912\r\nabc"[..]);
        let capacity = buf.capacity();
        assert_eq!(decoder.decode(&mut buf), Ok(None));
        assert_eq!(buf.capacity(), capacity);
        assert!(decoder.ranges.capacity() <= 4, "{}", decoder.ranges.capacity());
    }

    #[test]
    fn a_half_arrived_bulk_is_not_read_again() {
        let mut decoder = RequestDecoder::new(Limits::default());
        let mut buf = BytesMut::from(&b"*2\r\n$3\r\nGET\r\n$100000\r\n"[..]);
        assert_eq!(decoder.decode(&mut buf), Ok(None));
        let position = decoder.position;
        assert_eq!(position, buf.len());
        // The line ends inside the bulk string would mislead a decoder that parsed it again.
        for _ in 0..9 {
            buf.extend_from_slice(&b"\r\n$1\r\n*1\r\n".repeat(100));
            assert_eq!(decoder.decode(&mut buf), Ok(None));
            assert_eq!((decoder.position, decoder.ranges.len()), (position, 1));
        }
    }

    #[test]
    fn a_half_arrived_line_is_searched_once() {
        let mut decoder = RequestDecoder::new(Limits::default());
        let mut buf = BytesMut::new();
        for _ in 0..1000 {
            buf.extend_from_slice(b"word ");
            assert_eq!(decoder.decode(&mut buf), Ok(None));
            assert_eq!(decoder.scanned, buf.len());
        }
    }

    #[test]
    fn a_huge_command_leaves_no_huge_scratch() {
        let mut decoder = RequestDecoder::new(Limits::default());
        let mut buf = BytesMut::from(&b"*100000\r\n"[..]);
        buf.extend_from_slice(&b"$0\r\n\r\n".repeat(100_000));
        assert_eq!(decoder.decode(&mut buf).unwrap().unwrap().len(), 100_000);
        assert!(decoder.ranges.capacity() <= RETAINED_RANGES);
    }
}
