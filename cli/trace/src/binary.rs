//! Reads the `oracleGeneral` format of libCacheSim (<https://github.com/1a1a11a/libCacheSim>): a sequence of
//! little-endian 24-byte records, with no header and no separators.
//!
//! ```text
//!   u32 time in seconds | u64 object | u32 size in bytes | i64 number of the next request for the object, or -1
//! ```

use std::fmt::Write;
use std::io::{self, BufRead, Read};

use bytes::BytesMut;

use super::{BATCH, KEYS_BYTES, Request};

/// How long a request is.
const REQUEST_BYTES: usize = 24;
/// No trace has more requests.
const MAX_REQUESTS: i64 = 1 << 40;
/// No trace takes as long to get anywhere.
const MAX_PAUSE_S: u32 = 400 * 86_400;

/// Requests as they are read.
pub(super) struct PackedRequests {
    bytes: Box<dyn BufRead + Send>,
    keys: BytesMut,
    /// Whether there were requests without a size.
    pub(super) has_sizeless: bool,
}

/// Whether a file that begins like this has such requests: what they say of the future is nothing or is in it. Eight
/// letters are too large a number for that.
pub(super) fn is_likely(beginning: &[u8]) -> bool {
    let (requests, _) = beginning.as_chunks::<REQUEST_BYTES>();
    let Some(first) = requests.first() else { return false };
    let began_s = u32::from_le_bytes(part(first, 0));
    (0i64..).zip(requests).all(|(number, request)| {
        let next = i64::from_le_bytes(part(request, 16));
        // Tools that leave requests out write -2: it is not known.
        let is_future = matches!(next, -2 | -1 | i64::MAX) || (number + 1..MAX_REQUESTS).contains(&next);
        let time_s = u32::from_le_bytes(part(request, 0));
        is_future
            && time_s.abs_diff(began_s) < MAX_PAUSE_S
            && u32::from_le_bytes(part(request, 12)) != u32::MAX
    })
}

/// The bytes of a number in a request.
fn part<const LENGTH: usize>(request: &[u8; REQUEST_BYTES], at: usize) -> [u8; LENGTH] {
    std::array::from_fn(|offset| request[at + offset])
}

impl PackedRequests {
    /// The requests in these bytes.
    pub(super) fn new(bytes: Box<dyn BufRead + Send>) -> Self {
        PackedRequests { bytes, keys: BytesMut::with_capacity(KEYS_BYTES), has_sizeless: false }
    }

    /// Adds requests until the batch is full or the trace is over. Those without a size are left out, as libCacheSim
    /// does: they found nothing.
    pub(super) fn fill(&mut self, batch: &mut Vec<Request>) -> io::Result<()> {
        while batch.len() < BATCH && !self.bytes.fill_buf()?.is_empty() {
            let mut request = [0; REQUEST_BYTES];
            self.bytes.read_exact(&mut request).map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => {
                    io::Error::new(error.kind(), "the file is truncated in the middle of a record")
                }
                _ => error,
            })?;
            let size_bytes = u64::from(u32::from_le_bytes(part(&request, 12)));
            if size_bytes == 0 {
                self.has_sizeless = true;
                continue;
            }
            // The key is as it would be in a text, so that the same requests have the same keys.
            write!(self.keys, "{}", u64::from_le_bytes(part(&request, 4))).map_err(io::Error::other)?;
            let time_ms = 1000 * u64::from(u32::from_le_bytes(part(&request, 0)));
            batch.push(Request::read(time_ms, self.keys.split().freeze(), size_bytes));
        }
        Ok(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::Cursor;

    use proptest::prelude::*;

    use super::*;

    /// A request as it is packed.
    pub(crate) fn packed(time_s: u32, object: u64, size_bytes: u32, next: i64) -> Vec<u8> {
        let (time, object, size) = (time_s.to_le_bytes(), object.to_le_bytes(), size_bytes.to_le_bytes());
        [&time[..], &object, &size, &next.to_le_bytes()].concat()
    }

    fn read(bytes: &[u8]) -> io::Result<Vec<(u64, String, u64)>> {
        let mut requests = PackedRequests::new(Box::new(Cursor::new(bytes.to_vec())));
        let mut batch = Vec::new();
        requests.fill(&mut batch)?;
        let row = |request: Request| {
            (request.time_ms, String::from_utf8(request.key.to_vec()).unwrap(), request.size_bytes)
        };
        Ok(batch.into_iter().map(row).collect())
    }

    #[test]
    fn requests_are_unpacked() {
        let bytes = [packed(5, 7, 512, 3), packed(5, 8, 0, -1), packed(6, u64::MAX, 1, -1)].concat();
        assert!(is_likely(&bytes));
        let expected = [(5000, "7".to_owned(), 512), (6000, u64::MAX.to_string(), 1)];
        assert_eq!(read(&bytes).unwrap(), expected);
        let cut = read(&bytes[..bytes.len() - 1]).unwrap_err();
        assert_eq!(cut.to_string(), "the file is truncated in the middle of a record");
    }

    #[test]
    fn what_is_something_else_is_not_taken_for_requests() {
        let good = packed(5, 7, 512, 2);
        for bad in [
            packed(5, 7, 512, 1),
            packed(5, 7, 512, 1 << 40),
            packed(5, 7, u32::MAX, 9),
            packed(u32::MAX, 7, 1, 9),
        ] {
            assert!(!is_likely(&[good.clone(), bad].concat()));
        }
        let text = b"time,key,size\n0,a,1\n1,b,20\n2,c,30\n";
        for other in [&b""[..], &good[..23], text, &[0; 48], &[0xff; 48], &[0u8, 1].repeat(100)] {
            assert!(!is_likely(other), "{other:?}");
        }
    }

    proptest! {
        #[test]
        fn text_is_not_taken_for_requests(text in "\\PC{24,100}") {
            prop_assert!(!is_likely(text.as_bytes()));
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
            prop_assert_eq!(read(&bytes).is_ok(), bytes.len() % REQUEST_BYTES == 0);
        }
    }
}
