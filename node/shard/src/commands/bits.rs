//! SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP. Bit 0 is the highest of the first byte.

use std::ops::{BitAnd, BitOr, BitXor, Range};

use bytes::Bytes;
use predis_resp::{Reply, parse_integer};

use super::{ensure, integer, length, lookup_string, read_string, word};
use crate::collection::work;
use crate::error::CommandError;
use crate::machine::{count_leading, count_ones, vectorized};
use crate::request::Request;
use crate::store::Store;

/// The number of a bit, given in steps of so many.
pub(super) fn offset(text: &[u8], step: u32) -> Result<usize, CommandError> {
    let bit = parse_integer(text).and_then(|number| u32::try_from(number).ok()?.checked_mul(step));
    bit.map(|bit| bit as usize).ok_or(CommandError::Other("ERR bit offset is not an integer or out of range"))
}

/// `SETBIT key offset 0|1`
pub(crate) fn setbit(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let at = offset(request.args[2], 1)?;
    ensure(matches!(request.args[3], b"0" | b"1"), "ERR bit is not an integer or out of range")?;
    let found = lookup_string(store, request.key())?.get(at / 8).copied();
    let (old, mask) = (found.unwrap_or(0), 0x80 >> (at % 8));
    let new = if request.args[3] == b"1" { old | mask } else { old & !mask };
    if found != Some(new) {
        store.write(request.key(), at as u64 / 8, &[new]);
    }
    Ok(i64::from(old & mask != 0).into())
}

/// `GETBIT key offset`
pub(crate) fn getbit(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let at = offset(request.args[2], 1)?;
    Ok(read_string(store, request.key())?
        .get(at / 8)
        .map_or(0, |byte| i64::from(byte >> (7 - at % 8) & 1))
        .into())
}

/// `[start [end [BYTE|BIT]]]`: both ends, and the bits of their unit.
fn ends(args: &[&[u8]]) -> Result<(i64, i64, usize), CommandError> {
    ensure(args.len() <= 3, "ERR syntax error")?;
    let end = |at: usize, unsaid| args.get(at).map_or(Ok(unsaid), |text| integer(text));
    match (end(0, 0)?, end(1, -1)?, args.get(2).map(|unit| word(unit)).as_deref()) {
        (start, end, None | Some(b"BYTE")) => Ok((start, end, 8)),
        (start, end, Some(b"BIT")) => Ok((start, end, 1)),
        _ => Err(CommandError::Syntax),
    }
}

/// The part of a string between two bits.
struct Span<'a> {
    bits: Range<usize>,
    /// The first and the last byte, inverted by the caller's mask, with the bits outside the span cleared. A byte that the span
    /// does not have is 0.
    first: u8,
    last: u8,
    /// The bytes between those two, as they are.
    middle: &'a [u8],
}

fn span(string: &[u8], (start, end, unit): (i64, i64, usize), flip: u8) -> Span<'_> {
    let span = super::range::span(start, end, string.len() * 8 / unit);
    let bits = span.start * unit..span.end * unit;
    let (head, tail) = (0xff_u8 >> (bits.start % 8), 0xff_u8 << (bits.end.wrapping_neg() % 8));
    let (first, middle, last) = match &string[bits.start / 8..bits.end.div_ceil(8)] {
        [first, middle @ .., last] => ((first ^ flip) & head, middle, (last ^ flip) & tail),
        few => (few.first().map_or(0, |only| (only ^ flip) & head & tail), &[][..], 0),
    };
    Span { bits, first, last, middle }
}

/// `BITCOUNT key [start end [BYTE|BIT]]`
pub(crate) fn bitcount(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    ensure(request.args.len() != 3, "ERR syntax error")?;
    let ends = ends(&request.args[2..])?;
    let Span { bits, first, last, middle } = span(read_string(store, request.key())?, ends, 0);
    let count = count_ones(middle) + u64::from(first.count_ones() + last.count_ones());
    store.effects.record_work(work(bits.len() / 8));
    Ok((count as i64).into())
}

/// `BITPOS key 0|1 [start [end [BYTE|BIT]]]`
pub(crate) fn bitpos(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let bit = integer(request.args[2])?;
    ensure(matches!(bit, 0 | 1), "ERR The bit argument must be 1 or 0.")?;
    let ends = ends(&request.args[3..])?;
    let Some(at) = store.read(request.key()) else { return Ok(Reply::Integer(-bit)) };
    let flip = if bit == 0 { 0xff } else { 0 };
    let Span { bits, first, last, middle } = span(store.keyspace.entry(at).string()?, ends, flip);
    store.effects.record_work(work(bits.len() / 8));
    let (offset, byte) = if first == 0 {
        let skipped = count_leading(middle, flip);
        (1 + skipped, middle.get(skipped).map_or(last, |byte| byte ^ flip))
    } else {
        (0, first)
    };
    let found = (byte != 0).then(|| (bits.start / 8 + offset) * 8 + byte.leading_zeros() as usize);
    // Without an end, zeros follow the string.
    let behind = (bit == 0 && request.args.len() < 5 && !bits.is_empty()).then_some(bits.end);
    Ok(found.or(behind).map_or(-1, length).into())
}

/// Combines `other` into `result`. The shorter of the two counts as padded with zeros.
fn combine(result: &mut Vec<u8>, other: &[u8], operation: impl Fn(u8, u8) -> u8) {
    result.resize(result.len().max(other.len()), 0);
    let (shared, rest) = result.split_at_mut(other.len());
    vectorized(
        #[inline(always)]
        || {
            for (byte, other) in shared.iter_mut().zip(other) {
                *byte = operation(*byte, *other);
            }
            for byte in rest {
                *byte = operation(*byte, 0);
            }
        },
    );
}

/// Combines the strings of one or more keys.
fn reduce(
    store: &mut Store<'_>,
    keys: &[&[u8]],
    operation: impl Fn(u8, u8) -> u8,
) -> Result<Vec<u8>, CommandError> {
    let mut result = read_string(store, store.key(keys[0]))?.to_vec();
    for key in &keys[1..] {
        combine(&mut result, read_string(store, store.key(key))?, &operation);
    }
    Ok(result)
}

/// Combines the string of the first key with the union of the others.
fn first_with_others(
    store: &mut Store<'_>,
    keys: &[&[u8]],
    operation: impl Fn(u8, u8) -> u8,
) -> Result<Vec<u8>, CommandError> {
    let mut result = reduce(store, &keys[1..], u8::bitor)?;
    combine(&mut result, read_string(store, store.key(keys[0]))?, |others, first| operation(first, others));
    Ok(result)
}

/// Returns the bits that are set in exactly one of the strings.
fn exactly_one(store: &mut Store<'_>, keys: &[&[u8]]) -> Result<Vec<u8>, CommandError> {
    let mut once = Vec::new();
    let mut seen = Vec::new();
    for key in keys {
        let string = read_string(store, store.key(key))?;
        once.resize(once.len().max(string.len()), 0);
        seen.resize(once.len(), 0);
        vectorized(
            #[inline(always)]
            || {
                for ((once, seen), byte) in once.iter_mut().zip(&mut seen).zip(string) {
                    *once = *once & !byte | byte & !*seen;
                    *seen |= byte;
                }
            },
        );
    }
    Ok(once)
}

/// `BITOP AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE destination key [key ...]`
pub(crate) fn bitop(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let keys = &request.args[3..];
    let result = match &*word(request.args[1]) {
        b"AND" => reduce(store, keys, u8::bitand)?,
        b"OR" => reduce(store, keys, u8::bitor)?,
        b"XOR" => reduce(store, keys, u8::bitxor)?,
        b"ONE" => exactly_one(store, keys)?,
        b"NOT" => {
            ensure(keys.len() == 1, "ERR BITOP NOT must be called with a single source key.")?;
            read_string(store, store.key(keys[0]))?.iter().map(|byte| !byte).collect()
        }
        name @ (b"DIFF" | b"DIFF1" | b"ANDOR") if keys.len() == 1 => {
            return Err(CommandError::Worded(format!(
                "ERR BITOP {} must be called with at least two source keys.",
                name.escape_ascii()
            )));
        }
        b"DIFF" => first_with_others(store, keys, |first, others| first & !others)?,
        b"DIFF1" => first_with_others(store, keys, |first, others| !first & others)?,
        b"ANDOR" => first_with_others(store, keys, u8::bitand)?,
        _ => return Err(CommandError::Syntax),
    };
    let len = result.len();
    store.effects.record_work(work(len * request.args.len()));
    if len > 0 {
        store.set(request.key(), &Bytes::from(result.into_boxed_slice()), None);
    } else if store.lookup(request.key()).is_some() {
        store.delete(request.key());
    }
    Ok(length(len).into())
}
