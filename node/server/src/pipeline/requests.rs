//! The decoded requests of one pipeline. Their arguments are slices of the connection's input buffer.

use bytes::Bytes;
use predis_resp::{ProtocolError, Read, RequestDecoder};
use smallvec::SmallVec;
use std::ops::Range;

/// Room for more arguments would come from the heap for medium sizes, which takes a lock.
const MAX_RESERVED_ARGS: usize = 192;

/// Consecutive requests of one connection.
pub(crate) struct Requests<'b> {
    /// The arguments of all requests, one request after the other.
    args: Vec<&'b [u8]>,
    /// The index in `args` at which each request begins, followed by the end of the last. A single request needs no allocation.
    bounds: SmallVec<usize, 2>,
    /// The same arguments as owned values, if this is a single request that was decoded into its own memory. Otherwise empty.
    pub(super) owned: &'b [Bytes],
}

/// The result of [`Requests::decode`].
pub(crate) struct Decoded<'b> {
    pub(crate) requests: Requests<'b>,
    /// The number of input bytes that the requests took.
    pub(crate) consumed: usize,
    /// What the decoder found after the requests.
    pub(crate) next: Result<Read, ProtocolError>,
}

impl<'b> Requests<'b> {
    /// Decodes up to `max_requests` complete requests from the start of `input`.
    pub(crate) fn decode(decoder: &mut RequestDecoder, input: &'b [u8], max_requests: usize) -> Decoded<'b> {
        // A typical argument takes about eight bytes on the wire, and a typical request has up to four.
        let expected_args = input.len().div_ceil(8).min(MAX_RESERVED_ARGS);
        let mut args = Vec::with_capacity(expected_args);
        let mut bounds = SmallVec::with_capacity(if expected_args > 32 { expected_args / 4 } else { 0 });
        bounds.push(0);
        let mut rest = input;
        let mut last_bound = 0;
        let mut remaining = max_requests;
        let next = loop {
            if remaining == 0 || rest.is_empty() && decoder.is_between_commands() {
                break Ok(Read::Partial);
            }
            match decoder.read(rest, &mut args) {
                Ok(Read::Whole(size_bytes)) => rest = &rest[size_bytes..],
                other => break other,
            }
            // An empty request adds no arguments, and is skipped as in Redis.
            if args.len() > last_bound {
                last_bound = args.len();
                remaining -= 1;
                bounds.push(last_bound);
            }
        };
        Decoded { requests: Requests { args, bounds, owned: &[] }, consumed: input.len() - rest.len(), next }
    }

    /// Wraps a single request whose arguments have memory of their own.
    pub(crate) fn one(owned: &'b [Bytes]) -> Requests<'b> {
        Requests {
            args: owned.iter().map(|arg| &arg[..]).collect(),
            bounds: SmallVec::from(&[0, owned.len()]),
            owned,
        }
    }

    /// Returns the number of requests.
    pub(crate) fn len(&self) -> usize {
        self.bounds.len() - 1
    }

    /// Returns the arguments of one request.
    pub(crate) fn get(&self, index: usize) -> &[&'b [u8]] {
        &self.args[self.bounds[index]..self.bounds[index + 1]]
    }

    /// Returns the offset at which a request ends in `input`, from which it was decoded.
    pub(crate) fn end_offset(&self, index: usize, input: &[u8]) -> usize {
        let last_arg = self.args[self.bounds[index + 1] - 1];
        last_arg.as_ptr_range().end.addr() - input.as_ptr().addr() + "\r\n".len()
    }

    /// Iterates over the arguments of each request in a range.
    #[inline]
    pub(super) fn range(&self, indexes: Range<usize>) -> impl Iterator<Item = &[&'b [u8]]> {
        self.bounds[indexes.start..=indexes.end].windows(2).map(|bounds| &self.args[bounds[0]..bounds[1]])
    }

    /// Returns the arguments of one request as owned values, copying them if they are borrowed.
    pub(crate) fn to_owned(&self, index: usize) -> Vec<Bytes> {
        if self.owned.is_empty() {
            self.get(index).iter().copied().map(Bytes::copy_from_slice).collect()
        } else {
            self.owned.to_vec()
        }
    }
}
