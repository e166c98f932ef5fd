//! PFADD, PFCOUNT, PFMERGE, PFDEBUG, PFSELFTEST. A HyperLogLog is a string as Redis lays it out, so that one made there counts on here.
//!
//! ```text
//!   HYLL | is sparse | 3 unused | the last estimate, 8 bytes; top bit: it is old | 16384 registers
//!   dense: 6 bits each        sparse: runs, 00nnnnnn and 01nnnnnn nnnnnnnn of zeros, 1vvvvvnn of a value; all less one
//! ```
//! The estimate is Ertl's (New cardinality estimation algorithms for HyperLogLog sketches, 2017).

use predis_policy::WriteKind;
use predis_resp::Reply;

use super::{ensure, word};
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::store::Store;

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
const HEAD: [u8; 16] = *b"HYLL\0\0\0\0\0\0\0\0\0\0\0\x80";
const DENSE_BYTES: usize = HEAD.len() + REGISTERS * 6 / 8;

/// The registers that are not 0, ascending: index and value.
type Registers = Vec<(usize, u8)>;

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

fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = hash(element);
    (hash as usize % REGISTERS, (hash >> INDEX_BITS | 1 << (64 - INDEX_BITS)).trailing_zeros() as u8 + 1)
}

/// A key's HyperLogLog; empty where there is none.
fn lookup<'s>(store: &'s mut Store<'_>, key: Key<'_>) -> Result<&'s [u8], CommandError> {
    let Some(at) = store.lookup(key) else { return Ok(&[]) };
    let string = store.entry(at).string()?;
    let is_sound = string.starts_with(b"HYLL\x01") && string.len() >= HEAD.len()
        || is_dense(string) && string.len() == DENSE_BYTES;
    ensure(is_sound, "WRONGTYPE Key is not a valid HyperLogLog string value.").map(|()| string)
}

fn is_dense(string: &[u8]) -> bool {
    string.starts_with(b"HYLL\0")
}

/// Four dense registers share three bytes: where these begin, what they hold, and where the register is in that.
fn group(string: &[u8], index: usize) -> (usize, u32, usize) {
    let at = HEAD.len() + index / 4 * 3;
    (at, u32::from_le_bytes([string[at], string[at + 1], string[at + 2], 0]), index % 4 * 6)
}

/// Where to write what, so that a dense register has a value at least.
fn raised(string: &[u8], (index, value): (usize, u8)) -> Option<(usize, [u8; 3])> {
    let (at, bits, shift) = group(string, index);
    let [bytes @ .., _] = (bits & !(63 << shift) | u32::from(value) << shift).to_le_bytes();
    (bits >> shift & 63 < value.into()).then_some((at, bytes))
}

fn decode(string: &[u8]) -> Result<Registers, CommandError> {
    if is_dense(string) {
        let value = |(_, bits, shift): (usize, u32, usize)| (bits >> shift & 63) as u8;
        return Ok((0..REGISTERS)
            .map(|index| (index, value(group(string, index))))
            .filter(|(_, value)| *value > 0)
            .collect());
    }
    let (mut bytes, mut registers, mut index) =
        (string.iter().skip(HEAD.len()).map(|byte| usize::from(*byte)), Vec::new(), 0);
    while index <= REGISTERS
        && let Some(byte) = bytes.next()
    {
        index += 1 + match byte >> 6 {
            0 => byte,
            1 => (byte & 63) << 8 | bytes.next().unwrap_or(REGISTERS),
            _ => {
                registers
                    .extend((index..=index + (byte & 3)).map(|index| (index, (byte >> 2 & 31) as u8 + 1)));
                byte & 3
            }
        };
    }
    ensure(index == REGISTERS || string.is_empty(), "INVALIDOBJ Corrupted HLL object detected")
        .map(|()| registers)
}

/// Sparse, if that takes so many bytes at most.
fn encode(registers: &Registers, sparse_bytes: usize) -> Vec<u8> {
    let (mut string, mut next) = (HEAD.to_vec(), 0);
    let zeros = |count: usize, string: &mut Vec<u8>| match count {
        0 => {}
        1..=64 => string.push(count as u8 - 1),
        _ => string.extend((0x4000 | (count as u16 - 1)).to_be_bytes()),
    };
    for run in registers.chunk_by(|one, other| (one.0 + 1, one.1) == *other).flat_map(|run| run.chunks(4)) {
        zeros(run[0].0 - next, &mut string);
        string.push(0x80 | (run[0].1 - 1) << 2 | (run.len() as u8 - 1));
        next = run[0].0 + run.len();
    }
    zeros(REGISTERS - next, &mut string);
    if string.len() <= sparse_bytes && registers.iter().all(|(_, value)| *value <= 32) {
        string[4] = 1;
        return string;
    }
    string.truncate(HEAD.len());
    string.resize(DENSE_BYTES, 0);
    for register in registers {
        if let Some((at, bytes)) = raised(&string, *register) {
            string[at..at + 3].copy_from_slice(&bytes);
        }
    }
    string
}

fn merged(mut registers: Registers, more: impl IntoIterator<Item = (usize, u8)>) -> Registers {
    registers.extend(more);
    registers.sort_by_key(|(index, value)| (*index, !*value));
    registers.dedup_by_key(|(index, _)| *index);
    registers
}

/// Ertl's correction for full registers is left out: it counts beyond 2^60 elements.
fn estimate(registers: &Registers) -> i64 {
    if registers.is_empty() {
        return 0;
    }
    let all = REGISTERS as f64;
    let empty = 1.0 - registers.len() as f64 / all;
    let sigma = empty + (1..30).map(|step| empty.powi(1 << step) * f64::from(1 << (step - 1))).sum::<f64>();
    let sum: f64 = registers.iter().map(|(_, value)| 1.0 / (1_u64 << value) as f64).sum();
    (all * all / (2.0 * std::f64::consts::LN_2) / (sum + all * sigma)).round() as i64
}

fn replace(store: &mut Store<'_>, key: Key<'_>, registers: &Registers) {
    let sparse_bytes = store.tuning.hll_sparse_max_bytes.load(std::sync::atomic::Ordering::Relaxed);
    set(store, key, &encode(registers, sparse_bytes as usize));
}

fn set(store: &mut Store<'_>, key: Key<'_>, string: &[u8]) {
    let expire_at_ms = store.lookup(key).and_then(|at| store.entry(at).expire_at_ms());
    store.declare(WriteKind::Count);
    store.set(key, string, expire_at_ms);
}

fn union(store: &mut Store<'_>, request: &Request<'_>) -> Result<Registers, CommandError> {
    request.keys().try_fold(Vec::new(), |union, key| {
        store.effects.record_work(REGISTERS / 16);
        Ok(merged(union, decode(lookup(store, store.key(key))?)?))
    })
}

/// `PFADD key [element ...]`
pub(crate) fn pfadd(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (key, new) = (request.key(), request.args[2..].iter().copied().map(register_of));
    let string = lookup(store, key)?;
    let mut changes = string.is_empty();
    if is_dense(string) {
        for register in new {
            if let Some((at, bytes)) = raised(lookup(store, key)?, register) {
                store.write(key, at as u64, &bytes);
                changes = true;
            }
        }
        if changes {
            store.write(key, 15, &HEAD[15..]);
        }
    } else {
        let before = decode(string)?;
        let after = merged(before.clone(), new);
        changes |= after != before;
        if changes {
            replace(store, key, &after);
        }
    }
    Ok(i64::from(changes).into())
}

/// `PFCOUNT key [key ...]`. A primary keeps the estimate of one key in its string.
pub(crate) fn pfcount(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    for key in request.keys() {
        store.read(store.key(key));
    }
    let string = lookup(store, request.key())?;
    let kept = string.get(8..).and_then(<[u8]>::first_chunk).map(|bytes| i64::from_le_bytes(*bytes));
    let kept = kept.filter(|_| request.args.len() == 2);
    if let Some(count @ 0..) = kept {
        return Ok(count.into());
    }
    let count = estimate(&union(store, request)?);
    if kept.is_some() && !store.frozen {
        store.write(request.key(), 8, &count.to_le_bytes());
    }
    Ok(count.into())
}

/// `PFMERGE destination [key ...]`
pub(crate) fn pfmerge(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let union = union(store, request)?;
    replace(store, request.key(), &union);
    Ok(Reply::ok())
}

/// `PFDEBUG ENCODING|TODENSE|GETREG key`
pub(crate) fn pfdebug(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let string = lookup(store, request.key())?;
    ensure(!string.is_empty(), "ERR The specified key does not exist")?;
    let (was_dense, registers) = (is_dense(string), decode(string)?);
    match &*word(request.args[1]) {
        b"ENCODING" => Ok(Reply::simple(if was_dense { "dense" } else { "sparse" })),
        b"TODENSE" => {
            set(store, request.key(), &encode(&registers, 0));
            Ok(i64::from(!was_dense).into())
        }
        b"GETREG" => {
            let mut all = vec![Reply::Integer(0); REGISTERS];
            registers.into_iter().for_each(|(index, value)| all[index] = Reply::Integer(value.into()));
            Ok(Reply::Array(all))
        }
        _ => Err(CommandError::Other("ERR Unknown PFDEBUG subcommand: must be ENCODING, TODENSE or GETREG")),
    }
}

/// `PFSELFTEST`: both encodings keep the registers, and estimates are within six standard errors.
pub(crate) fn pfselftest(store: &mut Store<'_>, _: &Request<'_>) -> Result<Reply, CommandError> {
    for count in [1_u64, 100, 30_000] {
        let registers = merged(Vec::new(), (0..count).map(|element| register_of(&element.to_le_bytes())));
        for sparse_bytes in [0, usize::MAX] {
            ensure(decode(&encode(&registers, sparse_bytes))? == registers, "TESTFAILED Register error")?;
        }
        ensure(estimate(&registers).abs_diff(count as i64) <= count / 20, "TESTFAILED Too big error")?;
        store.effects.record_work(count as usize);
    }
    Ok(Reply::ok())
}
