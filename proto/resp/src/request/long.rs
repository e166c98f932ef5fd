//! Decoding of arguments that are too large for the connection's input buffer.
//!
//! ```text
//!   *3 $3 SET $3 key $100000000 v...     begin_large_argument() leaves only v... in the buffer
//!                                        the caller reads the rest into a separate allocation
//!                                        finish_large_argument() takes it, and decode() continues
//! ```
//! The code that reads the connection collects the argument piece by piece as it arrives.

use super::RequestDecoder;
use bytes::{Buf, Bytes, BytesMut};
use std::ops::Range;

/// The size from which an argument counts as large and gets its own allocation.
pub const LONG_BYTES: usize = 256 * 1024;

/// Returns the argument at `span` of a request. A large argument is copied into its own allocation, and any other
/// argument shares `frame`.
pub(super) fn extract_argument(frame: &Bytes, span: Range<usize>) -> Bytes {
    if span.len() >= LONG_BYTES { Bytes::copy_from_slice(&frame[span]) } else { frame.slice(span) }
}

impl RequestDecoder {
    /// Returns true if a large argument is currently arriving.
    pub fn is_reading_large_argument(&self) -> bool {
        self.bulk_len.is_some_and(|len| len >= LONG_BYTES)
    }

    /// If a large argument is arriving, returns its length in bytes and removes everything before the argument from
    /// `buf`. The caller must then read the argument and its CRLF, and call [`RequestDecoder::finish_large_argument`]
    /// before decoding anything else.
    pub fn begin_large_argument(&mut self, buf: &mut BytesMut) -> Option<usize> {
        let len = self.bulk_len.filter(|_| self.is_reading_large_argument())?;
        self.detach_args(buf);
        buf.advance(self.position);
        self.begin_next();
        Some(len)
    }

    /// Adds the complete large argument, without its CRLF, to the current request.
    pub fn finish_large_argument(&mut self, arg: Bytes) {
        self.detached_bytes += arg.len();
        self.detached_args.push(arg);
        self.remaining_args = self.remaining_args.saturating_sub(1);
        self.bulk_len = None;
    }

    /// Returns true if arguments of the current request were moved out of the buffer because of a large argument. Only
    /// [`RequestDecoder::decode`] can read such a request.
    pub(super) fn has_detached_args(&self) -> bool {
        !self.detached_args.is_empty()
    }

    /// Copies the complete arguments out of `buf`, each into its own allocation.
    fn detach_args(&mut self, buf: &[u8]) {
        self.detached_bytes += self.position;
        self.detached_args
            .extend(self.ranges.iter().map(|&(start, end)| Bytes::copy_from_slice(&buf[start..end])));
    }

    /// Removes the rest of a complete request with large arguments from `buf`, and returns all arguments.
    pub(super) fn take_detached_command(&mut self, buf: &mut BytesMut) -> Vec<Bytes> {
        self.detach_args(buf);
        buf.advance(self.position);
        self.begin_next();
        self.detached_bytes = 0;
        std::mem::take(&mut self.detached_args)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Limits, Read, encode_command};

    /// Decodes all requests of a stream that arrives in pieces of `piece` bytes, collecting large arguments as a server
    /// does.
    fn read_all(stream: &[u8], piece: usize) -> Vec<Vec<Bytes>> {
        let mut decoder = RequestDecoder::new(Limits::default());
        let (mut buf, mut read) = (BytesMut::new(), Vec::new());
        let mut pieces = stream.chunks(piece);
        loop {
            let mut args = Vec::new();
            match decoder.read(&buf, &mut args).unwrap() {
                Read::Whole(size_bytes) => {
                    read.push(args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect());
                    buf.advance(size_bytes);
                    continue;
                }
                Read::Owned => {
                    if let Some(args) = decoder.decode(&mut buf).unwrap() {
                        read.push(args);
                        continue;
                    }
                }
                Read::Partial => {}
            }
            if let Some(len) = decoder.begin_large_argument(&mut buf) {
                while buf.len() < len + 2 {
                    buf.extend_from_slice(pieces.next().expect("the argument is whole"));
                }
                let arg = buf.split_to(len + 2).freeze().slice(..len);
                decoder.finish_large_argument(arg);
                continue;
            }
            match pieces.next() {
                Some(piece) => buf.extend_from_slice(piece),
                None => return read,
            }
        }
    }

    #[test]
    fn long_arguments_are_gathered_among_others() {
        let (long, longer) = (vec![b'\r'; LONG_BYTES], vec![b'$'; LONG_BYTES + 7]);
        let requests: [&[&[u8]]; 5] = [
            &[b"GET", b"a"],
            &[b"SET", b"a", &long, b"EX", b"10"],
            &[b"MSET", b"a", &long, b"b", b"short", b"c", &longer],
            &[b"SET", b"b", &vec![7; LONG_BYTES - 1]],
            &[b"PING"],
        ];
        let mut stream = BytesMut::new();
        requests.iter().for_each(|args| encode_command(args, &mut stream));
        for piece in [1000, 4096, 300_000, stream.len()] {
            let read = read_all(&stream, piece);
            assert!(read.iter().map(|args| args.iter().map(|arg| &arg[..]).collect::<Vec<_>>()).eq(requests));
        }
    }

    #[test]
    fn a_request_is_bounded_with_what_was_taken_out_of_it() {
        let mut decoder =
            RequestDecoder::new(Limits { max_request_bytes: 3 * LONG_BYTES, ..Limits::default() });
        let long = vec![b'x'; LONG_BYTES];
        let mut buf = BytesMut::from(&b"*9\r\n$4\r\nMSET\r\n"[..]);
        for _ in 0..2 {
            buf.extend_from_slice(format!("$1\r\nk\r\n${LONG_BYTES}\r\n").as_bytes());
            assert_eq!(decoder.decode(&mut buf), Ok(None));
            assert_eq!(decoder.begin_large_argument(&mut buf), Some(LONG_BYTES));
            decoder.finish_large_argument(Bytes::copy_from_slice(&long));
        }
        buf.extend_from_slice(format!("$1\r\nk\r\n${LONG_BYTES}\r\n").as_bytes());
        assert_eq!(decoder.decode(&mut buf), Err(crate::ProtocolError::TooBigRequest));
    }
}
