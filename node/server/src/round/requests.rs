//! Whole commands, as they lie in the buffer that they were read into.

use super::Few;
use bytes::Bytes;
use predis_resp::{ProtocolError, Read, RequestDecoder};
use std::ops::Range;

/// Some requests of one connection, in order.
pub(crate) struct Requests<'b> {
    args: Vec<&'b [u8]>,
    /// Where the arguments of each begin, and where those of the last end.
    bounds: Few<usize>,
    /// The arguments, if they have memory of their own: of one request alone.
    pub(super) owned: &'b [Bytes],
}

impl<'b> Requests<'b> {
    /// Reads the whole ones that the input begins with, `most` at most; also how many bytes they have, and what came behind.
    pub(crate) fn read(
        decoder: &mut RequestDecoder,
        input: &'b [u8],
        most: usize,
    ) -> (Requests<'b>, usize, Result<Read, ProtocolError>) {
        // Room for what so many bytes of requests mostly have.
        let room = input.len().min(4096).div_ceil(8);
        let (mut args, mut bounds) =
            (Vec::with_capacity(room), Few::with_capacity(if room > 32 { room / 4 } else { 0 }));
        let (mut rest, mut known, mut left) = (input, 0, most);
        bounds.push(0);
        let behind = loop {
            if left == 0 || rest.is_empty() && decoder.is_between() {
                break Ok(Read::Partial);
            }
            match decoder.read(rest, &mut args) {
                Ok(Read::Whole(size_bytes)) => rest = &rest[size_bytes..],
                other => break other,
            }
            if args.len() > known {
                (known, left) = (args.len(), left - 1);
                bounds.push(known);
            }
        };
        (Requests { args, bounds, owned: &[] }, input.len() - rest.len(), behind)
    }

    /// One request.
    pub(crate) fn one(owned: &'b [Bytes]) -> Requests<'b> {
        Requests {
            args: owned.iter().map(|arg| &arg[..]).collect(),
            bounds: Few::from_slice(&[0, owned.len()]),
            owned,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.bounds.len() - 1
    }

    /// The arguments of one.
    pub(crate) fn get(&self, index: usize) -> &[&'b [u8]] {
        &self.args[self.bounds[index]..self.bounds[index + 1]]
    }

    /// The arguments of some.
    #[inline]
    pub(super) fn some(&self, indexes: Range<usize>) -> impl Iterator<Item = &[&'b [u8]]> {
        self.bounds[indexes.start..=indexes.end].windows(2).map(|bounds| &self.args[bounds[0]..bounds[1]])
    }

    /// The arguments of one, with memory of their own.
    pub(crate) fn to_owned(&self, index: usize) -> Vec<Bytes> {
        if self.owned.is_empty() {
            self.get(index).iter().copied().map(Bytes::copy_from_slice).collect()
        } else {
            self.owned.to_vec()
        }
    }
}
