//! The string that holds a HyperLogLog. It has Redis's layout, so that one can be moved between the two.
//!
//! ```text
//!   HYLL | is sparse | 3 unused | the cached estimate, 8 bytes; top bit: it is stale | 16384 registers
//!   dense: 6 bits each        sparse: runs, 00nnnnnn and 01nnnnnn nnnnnnnn of zeros, 1vvvvvnn of a value; all less one
//! ```

use std::borrow::Cow;
use std::ops::Range;

use crate::error::CommandError;
use crate::machine::{count_leading, vectorized};

pub(super) const INDEX_BITS: u32 = 14;
pub(super) const REGISTERS: usize = 1 << INDEX_BITS;

/// The header of a dense string whose cached estimate is stale.
pub(super) const HEADER: [u8; 16] = *b"HYLL\0\0\0\0\0\0\0\0\0\0\0\x80";

/// The offset of the cached estimate.
pub(super) const ESTIMATE_OFFSET: usize = 8;

/// A sparse string in which all registers are 0.
pub(super) const EMPTY: &[u8] = b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x7f\xff";

const DENSE_BYTES: usize = HEADER.len() + REGISTERS * 6 / 8;
const MAX_SPARSE_VALUE: u8 = 32;
const MAX_VALUE_RUN: usize = 4;
const CORRUPT: CommandError = CommandError::Other("INVALIDOBJ Corrupted HLL object detected");

/// The value of every register.
pub(super) type Registers = [u8; REGISTERS];

/// One register and a value for it.
#[derive(Clone, Copy)]
pub(super) struct Register {
    pub(super) index: usize,
    pub(super) value: u8,
}

pub(super) fn is_dense(string: &[u8]) -> bool {
    string.starts_with(b"HYLL\0")
}

/// Returns true if a string has the header of a HyperLogLog, and the length that this implies.
pub(super) fn has_valid_header(string: &[u8]) -> bool {
    string.starts_with(b"HYLL\x01") && string.len() >= HEADER.len()
        || is_dense(string) && string.len() == DENSE_BYTES
}

/// Returns the offset and the new bytes that raise a register of a dense string, or `None` if it is high enough.
pub(super) fn dense_patch(string: &[u8], register: Register) -> Option<(usize, [u8; 3])> {
    // Four registers share three bytes.
    let offset = HEADER.len() + register.index / 4 * 3;
    let shift = register.index % 4 * 6;
    let group = u32::from_le_bytes([string[offset], string[offset + 1], string[offset + 2], 0]);
    let [bytes @ .., _] = (group & !(63 << shift) | u32::from(register.value) << shift).to_le_bytes();
    (group >> shift & 63 < register.value.into()).then_some((offset, bytes))
}

/// Consecutive registers with the same value.
#[derive(Clone, Copy)]
struct Run {
    value: u8,
    len: usize,
}

impl Run {
    fn encode(self, out: &mut Vec<u8>) {
        match (self.value, self.len) {
            (_, 0) => {}
            (0, len @ ..=64) => out.push(len as u8 - 1),
            (0, len) => out.extend((0x4000 | (len as u16 - 1)).to_be_bytes()),
            (value, len) => out.extend(
                (0..len)
                    .step_by(MAX_VALUE_RUN)
                    .map(|done| 0x80 | (value - 1) << 2 | ((len - done).min(MAX_VALUE_RUN) as u8 - 1)),
            ),
        }
    }
}

/// Reads the runs of a sparse string.
#[derive(Clone, Copy)]
struct RunReader<'a> {
    string: &'a [u8],
    /// The offset of the next run.
    offset: usize,
    /// The first register of the next run.
    index: usize,
}

impl RunReader<'_> {
    fn new(string: &[u8]) -> RunReader<'_> {
        RunReader { string, offset: HEADER.len(), index: 0 }
    }

    /// Fails at the end of the string, and for a run beyond the last register.
    #[inline(always)]
    fn read(&mut self) -> Result<Run, CommandError> {
        let (run, size_bytes) = match self.string[self.offset..] {
            [byte @ 0x80..=0xff, ..] => {
                (Run { value: (byte >> 2 & 31) + 1, len: usize::from(byte & 3) + 1 }, 1)
            }
            [byte @ 0..=0x3f, ..] => (Run { value: 0, len: usize::from(byte) + 1 }, 1),
            [high, low, ..] => {
                (Run { value: 0, len: usize::from(u16::from_be_bytes([high & 63, low])) + 1 }, 2)
            }
            _ => return Err(CORRUPT),
        };
        self.offset += size_bytes;
        self.index += run.len;
        if self.index <= REGISTERS { Ok(run) } else { Err(CORRUPT) }
    }
}

/// Runs that replace some bytes of a sparse string.
struct SparsePatch {
    replaced: Range<usize>,
    runs: Vec<Run>,
}

/// Returns the patch that raises a register of a sparse string, or `None` if it is high enough. The patch reaches to the nearest
/// zeros on either side, so that equal neighbours are joined.
fn sparse_patch(string: &[u8], register: Register) -> Result<Option<SparsePatch>, CommandError> {
    let mut reader = RunReader::new(string);
    let mut start = reader;
    loop {
        let before = reader;
        let run = reader.read()?;
        if run.value == 0 && before.index < register.index {
            start = before;
        }
        if reader.index > register.index {
            if run.value >= register.value {
                return Ok(None);
            }
            break;
        }
    }
    let mut runs: Vec<Run> = Vec::new();
    let mut add = |value, len| match runs.last_mut() {
        _ if len == 0 => {}
        Some(last) if last.value == value => last.len += len,
        _ => runs.push(Run { value, len }),
    };
    reader = start;
    while reader.index < REGISTERS {
        let first = reader.index;
        let run = reader.read()?;
        if (first..reader.index).contains(&register.index) {
            add(run.value, register.index - first);
            add(register.value, 1);
            add(run.value, reader.index - register.index - 1);
        } else {
            add(run.value, run.len);
        }
        if run.value == 0 && reader.index > register.index + 1 {
            break;
        }
    }
    Ok(Some(SparsePatch { replaced: start.offset..reader.offset, runs }))
}

/// Raises a register of a string in either encoding, and returns true if that has changed it. A sparse string becomes dense if it
/// would exceed `max_sparse_bytes`.
pub(super) fn raise(
    string: &mut Cow<'_, [u8]>,
    register: Register,
    max_sparse_bytes: usize,
) -> Result<bool, CommandError> {
    if is_dense(string) {
        let Some((offset, bytes)) = dense_patch(string, register) else { return Ok(false) };
        string.to_mut()[offset..offset + bytes.len()].copy_from_slice(&bytes);
    } else {
        let Some(SparsePatch { replaced, runs }) = sparse_patch(string, register)? else { return Ok(false) };
        let mut bytes = Vec::new();
        if register.value <= MAX_SPARSE_VALUE {
            runs.iter().for_each(|run| run.encode(&mut bytes));
        }
        if bytes.is_empty() || string.len() - replaced.len() + bytes.len() > max_sparse_bytes {
            let mut registers = [0; REGISTERS];
            merge(&mut registers, string)?;
            registers[register.index] = register.value;
            *string = encode_dense(&registers).into();
        } else {
            string.to_mut().splice(replaced, bytes);
        }
    }
    string.to_mut()[ESTIMATE_OFFSET..HEADER.len()].copy_from_slice(&HEADER[ESTIMATE_OFFSET..]);
    Ok(true)
}

/// Raises each register to its value in a string. An empty string stands for a missing key.
pub(super) fn merge(registers: &mut Registers, string: &[u8]) -> Result<(), CommandError> {
    if is_dense(string) {
        merge_dense(registers, &string[HEADER.len()..]);
    } else if !string.is_empty() {
        let mut reader = RunReader::new(string);
        while reader.index < REGISTERS || reader.offset < string.len() {
            let run = reader.read()?;
            if run.value > 0 {
                for register in &mut registers[reader.index - run.len..reader.index] {
                    *register = run.value.max(*register);
                }
            }
        }
    }
    Ok(())
}

fn merge_dense(registers: &mut Registers, packed: &[u8]) {
    let groups = registers.as_chunks_mut::<4>().0;
    let packed = &packed.as_chunks::<3>().0[..groups.len()];
    vectorized(
        #[inline(always)]
        || {
            for (group, &[low, middle, high]) in groups.iter_mut().zip(packed) {
                group[0] = group[0].max(low & 63);
                group[1] = group[1].max((low >> 6 | middle << 2) & 63);
                group[2] = group[2].max((middle >> 4 | high << 4) & 63);
                group[3] = group[3].max(high >> 2);
            }
        },
    );
}

/// Encodes registers as a sparse string if that takes at most `max_sparse_bytes`, and otherwise as a dense one.
pub(super) fn encode(registers: &Registers, max_sparse_bytes: usize) -> Vec<u8> {
    let mut string = EMPTY[..HEADER.len()].to_vec();
    let mut rest = &registers[..];
    while let [value, ..] = *rest {
        let len = count_leading(rest, value);
        if value > MAX_SPARSE_VALUE {
            return encode_dense(registers);
        }
        Run { value, len }.encode(&mut string);
        if string.len() > max_sparse_bytes {
            return encode_dense(registers);
        }
        rest = &rest[len..];
    }
    string
}

fn encode_dense(registers: &Registers) -> Vec<u8> {
    let mut string = HEADER.to_vec();
    string.resize(DENSE_BYTES, 0);
    let packed = string[HEADER.len()..].as_chunks_mut::<3>().0;
    vectorized(
        #[inline(always)]
        || {
            for (bytes, &[first, second, third, fourth]) in
                packed.iter_mut().zip(registers.as_chunks::<4>().0)
            {
                *bytes = [first | second << 6, second >> 2 | third << 4, third >> 4 | fourth << 2];
            }
        },
    );
    string
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    fn decode(string: &[u8]) -> Result<Registers, CommandError> {
        let mut registers = [0; REGISTERS];
        merge(&mut registers, string).map(|()| registers)
    }

    #[test]
    fn raising_registers_one_by_one_gives_the_encoding_of_all() {
        for seed in 0..40 {
            let mut rng = SplitMix64::new(seed);
            let max_sparse_bytes = [0, 200, 3_000, usize::MAX][seed as usize % 4];
            // Few indexes at either end make runs that touch each other and the ends.
            let spread = [12, 300, REGISTERS as u64][seed as usize % 3];
            let max_value = [2, 5, 32, 32, 51][seed as usize % 5];
            let mut model = [0; REGISTERS];
            let mut string = Cow::Borrowed(EMPTY);
            for step in 0..400 {
                let index = (REGISTERS - 6 + rng.below(spread) as usize) % REGISTERS;
                let value = 1 + rng.below(max_value) as u8;
                let has_changed = raise(&mut string, Register { index, value }, max_sparse_bytes).unwrap();
                assert_eq!(has_changed, value > model[index], "seed {seed}, step {step}");
                model[index] = value.max(model[index]);
                let limit = if is_dense(&string) { 0 } else { max_sparse_bytes };
                assert!(*string == encode(&model, limit), "seed {seed}, step {step}");
            }
            assert!(decode(&string).unwrap() == model, "seed {seed}");
        }
    }

    #[test]
    fn runs_that_do_not_cover_exactly_all_registers_are_an_error() {
        for runs in [&b""[..], b"\x7f", b"\x7f\xfe", b"\x7f\xff\x00", b"\x7f\xfe\x81", b"\x7f\xff\x7f\xff"] {
            let string = [&EMPTY[..HEADER.len()], runs].concat();
            assert_eq!(decode(&string).err(), Some(CORRUPT), "{runs:?}");
        }
        let truncated = [&EMPTY[..HEADER.len()], b"\x05"].concat();
        let register = Register { index: 100, value: 1 };
        assert_eq!(raise(&mut Cow::Owned(truncated), register, usize::MAX), Err(CORRUPT));
    }
}
