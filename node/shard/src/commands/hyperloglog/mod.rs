//! PFADD, PFCOUNT, PFMERGE, PFDEBUG and PFSELFTEST.
//!
//! The estimate is Ertl's (New cardinality estimation algorithms for HyperLogLog sketches, 2017).

mod encoding;

use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;

use predis_policy::WriteKind;
use predis_resp::Reply;

use super::{ensure, word};
use crate::error::CommandError;
use crate::machine::vectorized;
use crate::request::{Key, Request};
use crate::store::Store;
use encoding::{ESTIMATE_OFFSET, HEADER, INDEX_BITS, REGISTERS, Register, Registers, is_dense};

/// The [work](crate::Journal::record_work) of reading all registers.
const MERGE_WORK: usize = 64;

/// MurmurHash64A, with the seed that the format has.
fn hash(bytes: &[u8]) -> u64 {
    let mix = |word: u64| word.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let fold = |word: u64| word ^ word >> 47;
    let (words, rest) = bytes.as_chunks();
    let seed = 0xadc8_3b19 ^ mix(bytes.len() as u64);
    let mut hash =
        words.iter().fold(seed, |hash, word| mix(hash ^ mix(fold(mix(u64::from_le_bytes(*word))))));
    if !rest.is_empty() {
        hash = mix(hash ^ rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)));
    }
    fold(mix(fold(hash)))
}

fn register_of(element: &[u8]) -> Register {
    let hash = hash(element);
    let value = (hash >> INDEX_BITS | 1 << (64 - INDEX_BITS)).trailing_zeros() as u8 + 1;
    Register { index: hash as usize % REGISTERS, value }
}

/// Returns a key's HyperLogLog, or an empty string if the key does not exist.
fn lookup<'s>(store: &'s mut Store<'_>, key: Key<'_>) -> Result<&'s [u8], CommandError> {
    let Some(at) = store.lookup(key) else { return Ok(&[]) };
    let string = store.entry(at).string()?;
    ensure(encoding::has_valid_header(string), "WRONGTYPE Key is not a valid HyperLogLog string value.")?;
    Ok(string)
}

/// Returns the number of registers that are 0, and the sum of 2^-value over the others.
fn harmonic_sum(registers: &Registers) -> (usize, f64) {
    // The lanes fix the order of the additions, so every processor gives the same sum.
    const LANES: usize = 16;
    vectorized(
        #[inline(always)]
        || {
            let mut sums = [0.0; LANES];
            for values in registers.as_chunks::<LANES>().0 {
                for lane in 0..LANES {
                    sums[lane] += f64::from_bits((1023 - u64::from(values[lane])) << 52);
                }
            }
            let mut zeros = 0_u16;
            for value in registers {
                zeros += u16::from(*value == 0);
            }
            (zeros.into(), sums.iter().sum::<f64>() - f64::from(zeros))
        },
    )
}

/// Ertl's correction for full registers is left out, because it matters only beyond 2^60 elements.
fn estimate(registers: &Registers) -> i64 {
    let (zeros, sum) = harmonic_sum(registers);
    if zeros == REGISTERS {
        return 0;
    }
    let all = REGISTERS as f64;
    let empty = zeros as f64 / all;
    let sigma = empty + (1..30).map(|step| empty.powi(1 << step) * f64::from(1 << (step - 1))).sum::<f64>();
    (all * all / (2.0 * std::f64::consts::LN_2) / (sum + all * sigma)).round() as i64
}

fn max_sparse_bytes(store: &Store<'_>) -> usize {
    store.tuning.hll_sparse_max_bytes.load(Relaxed) as usize
}

fn set(store: &mut Store<'_>, key: Key<'_>, string: &[u8]) {
    let expire_at_ms = store.lookup(key).and_then(|at| store.entry(at).expire_at_ms());
    store.declare(WriteKind::Count);
    store.set(key, string, expire_at_ms);
}

/// Returns the registers of the union of a request's keys.
fn union(store: &mut Store<'_>, request: &Request<'_>) -> Result<Box<Registers>, CommandError> {
    let mut registers = Box::new([0; REGISTERS]);
    for key in request.keys() {
        store.effects.record_work(MERGE_WORK);
        encoding::merge(&mut registers, lookup(store, store.key(key))?)?;
    }
    Ok(registers)
}

/// `PFADD key [element ...]`
pub(crate) fn pfadd(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let key = request.key();
    let registers = request.args[2..].iter().copied().map(register_of);
    let max_sparse_bytes = max_sparse_bytes(store);
    let string = lookup(store, key)?;
    let mut has_changed = string.is_empty();
    if is_dense(string) {
        // Replicas get only the bytes that change.
        for register in registers {
            if let Some((offset, bytes)) = encoding::dense_patch(lookup(store, key)?, register) {
                store.write(key, offset as u64, &bytes);
                has_changed = true;
            }
        }
        if has_changed {
            store.write(key, 15, &HEADER[15..]);
        }
    } else {
        let mut string = Cow::Borrowed(if has_changed { encoding::EMPTY } else { string });
        for register in registers {
            has_changed |= encoding::raise(&mut string, register, max_sparse_bytes)?;
        }
        if has_changed {
            let string = string.into_owned();
            set(store, key, &string);
        }
    }
    Ok(i64::from(has_changed).into())
}

/// `PFCOUNT key [key ...]`. A primary caches the estimate of one key in its string.
pub(crate) fn pfcount(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    for key in request.keys() {
        store.read(store.key(key));
    }
    let string = lookup(store, request.key())?;
    let cached = string.get(ESTIMATE_OFFSET..).and_then(<[u8]>::first_chunk);
    let cached = cached.map(|bytes| i64::from_le_bytes(*bytes)).filter(|_| request.args.len() == 2);
    if let Some(count @ 0..) = cached {
        return Ok(count.into());
    }
    let count = estimate(&*union(store, request)?);
    if cached.is_some() && !store.frozen {
        store.write(request.key(), ESTIMATE_OFFSET as u64, &count.to_le_bytes());
    }
    Ok(count.into())
}

/// `PFMERGE destination [key ...]`
pub(crate) fn pfmerge(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let registers = union(store, request)?;
    // As in Redis, the result is dense if any of the keys is.
    let has_dense = request.keys().any(|key| lookup(store, store.key(key)).is_ok_and(is_dense));
    let string = encoding::encode(&registers, if has_dense { 0 } else { max_sparse_bytes(store) });
    set(store, request.key(), &string);
    Ok(Reply::ok())
}

/// `PFDEBUG ENCODING|TODENSE|GETREG key`
pub(crate) fn pfdebug(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let string = lookup(store, request.key())?;
    ensure(!string.is_empty(), "ERR The specified key does not exist")?;
    let was_dense = is_dense(string);
    match &*word(request.args[1]) {
        b"ENCODING" => Ok(Reply::simple(if was_dense { "dense" } else { "sparse" })),
        b"TODENSE" => {
            let string = encoding::encode(&*union(store, request)?, 0);
            set(store, request.key(), &string);
            Ok(i64::from(!was_dense).into())
        }
        b"GETREG" => {
            Ok(Reply::Array(union(store, request)?.iter().map(|value| i64::from(*value).into()).collect()))
        }
        _ => Err(CommandError::Other("ERR Unknown PFDEBUG subcommand: must be ENCODING, TODENSE or GETREG")),
    }
}

/// `PFSELFTEST`: both encodings keep the registers, and estimates are within six standard errors.
pub(crate) fn pfselftest(store: &mut Store<'_>, _: &Request<'_>) -> Result<Reply, CommandError> {
    for count in [1_u64, 100, 30_000] {
        let mut registers = [0; REGISTERS];
        for Register { index, value } in (0..count).map(|element| register_of(&element.to_le_bytes())) {
            registers[index] = value.max(registers[index]);
        }
        for max_sparse_bytes in [0, usize::MAX] {
            let mut decoded = [0; REGISTERS];
            encoding::merge(&mut decoded, &encoding::encode(&registers, max_sparse_bytes))?;
            ensure(decoded == registers, "TESTFAILED Register error")?;
        }
        ensure(estimate(&registers).abs_diff(count as i64) <= count / 20, "TESTFAILED Too big error")?;
        store.effects.record_work(count as usize);
    }
    Ok(Reply::ok())
}
