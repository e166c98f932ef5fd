//! SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP. Bit 0 is the highest of the first byte.

use std::ops::Range;

use bytes::Bytes;
use predis_resp::{Reply, parse_integer};

use super::{ensure, integer, length, lookup_string, read_string, word};
use crate::collection::work;
use crate::error::CommandError;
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

/// The bits between these ends, and the bytes that they are in, inverted by `flip`, with all other bits cleared.
fn cut(
    string: &[u8],
    (start, end, unit): (i64, i64, usize),
    flip: u8,
) -> (Range<usize>, impl Iterator<Item = u8>) {
    let span = super::range::span(start, end, string.len() * 8 / unit);
    let bits = span.start * unit..span.end * unit;
    let (head, tail) = (0xff_u8 >> (bits.start % 8), 0xff_u8 << (bits.end.wrapping_neg() % 8));
    let (first, middle, last) = match &string[bits.start / 8..bits.end.div_ceil(8)] {
        [first, middle @ .., last] => (Some((first ^ flip) & head), middle, Some((last ^ flip) & tail)),
        few => (few.first().map(|only| (only ^ flip) & head & tail), &[][..], None),
    };
    (bits, first.into_iter().chain(middle.iter().map(move |byte| byte ^ flip)).chain(last))
}

/// `BITCOUNT key [start end [BYTE|BIT]]`
pub(crate) fn bitcount(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    ensure(request.args.len() != 3, "ERR syntax error")?;
    let ends = ends(&request.args[2..])?;
    let (bits, bytes) = cut(read_string(store, request.key())?, ends, 0);
    let count: i64 = bytes.map(|byte| i64::from(byte.count_ones())).sum();
    store.effects.record_work(work(bits.len()));
    Ok(count.into())
}

/// `BITPOS key 0|1 [start [end [BYTE|BIT]]]`
pub(crate) fn bitpos(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let bit = integer(request.args[2])?;
    ensure(matches!(bit, 0 | 1), "ERR The bit argument must be 1 or 0.")?;
    let ends = ends(&request.args[3..])?;
    let Some(at) = store.read(request.key()) else { return Ok(Reply::Integer(-bit)) };
    let (bits, bytes) = cut(store.keyspace.entry(at).string()?, ends, if bit == 0 { 0xff } else { 0 });
    store.effects.record_work(work(bits.len()));
    let found = bytes
        .zip(bits.start / 8..)
        .find(|(byte, _)| *byte != 0)
        .map(|(byte, at)| at * 8 + byte.leading_zeros() as usize);
    // Without an end, zeros follow the string.
    let behind = (bit == 0 && request.args.len() < 5 && !bits.is_empty()).then_some(bits.end);
    Ok(found.or(behind).map_or(-1, length).into())
}

/// `BITOP AND|OR|XOR|NOT destination key [key ...]`
pub(crate) fn bitop(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let operation = &*word(request.args[1]);
    ensure(matches!(operation, b"AND" | b"OR" | b"XOR" | b"NOT"), "ERR syntax error")?;
    ensure(
        operation != b"NOT" || request.args.len() == 4,
        "ERR BITOP NOT must be called with a single source key.",
    )?;
    let mut result = read_string(store, store.key(request.args[3]))?.to_vec();
    for key in &request.args[4..] {
        let string = read_string(store, store.key(key))?;
        result.resize(result.len().max(string.len()), 0);
        let (shared, rest) = result.split_at_mut(string.len());
        let pairs = shared.iter_mut().zip(string);
        match operation {
            b"OR" => pairs.for_each(|(byte, other)| *byte |= other),
            b"XOR" => pairs.for_each(|(byte, other)| *byte ^= other),
            _ => {
                pairs.for_each(|(byte, other)| *byte &= other);
                rest.fill(0);
            }
        }
    }
    if operation == b"NOT" {
        result.iter_mut().for_each(|byte| *byte = !*byte);
    }
    let len = result.len();
    store.effects.record_work(work(len * request.args.len()));
    if len > 0 {
        store.set(request.key(), &Bytes::from(result.into_boxed_slice()), None);
    } else if store.lookup(request.key()).is_some() {
        store.delete(request.key());
    }
    Ok(length(len).into())
}
