//! Which arguments of a request are keys.

use crate::{CommandId, CommandSpec, KeyFlag, parse_integer};
use std::ops::Range;

/// Where keys are that have no fixed place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Movable {
    /// Behind this argument, which says how many there are.
    Counted(usize),
    /// In key-value pairs that follow the argument at this index, which is the number of pairs.
    CountedPairs(usize),
    /// In the first half of what follows STREAMS.
    Streams,
    /// Behind the last STORE or STOREDIST; options begin at this argument.
    Stored(usize),
    /// After the option KEYS of MIGRATE, in place of its fixed key.
    Migrated,
}

impl Movable {
    /// Arguments that are wrong have no keys: whoever carries the command out says why.
    #[inline(never)]
    pub(crate) fn find<A: AsRef<[u8]>>(self, args: &[A]) -> Option<Range<usize>> {
        let is = |at: usize, word: &str| args[at].as_ref().eq_ignore_ascii_case(word.as_bytes());
        match self {
            Movable::Counted(at) => {
                let count = usize::try_from(parse_integer(args.get(at)?.as_ref())?).ok()?;
                (count < args.len() - at).then(|| at + 1..at + 1 + count)
            }
            Movable::CountedPairs(at) => {
                let count = usize::try_from(parse_integer(args.get(at)?.as_ref())?).ok()?;
                (count <= (args.len() - at - 1) / 2).then(|| at + 1..at + 1 + 2 * count)
            }
            Movable::Streams => {
                let mut at = 1;
                // A group, a consumer or an option's value may be spelled like a keyword.
                while at < args.len() && !is(at, "STREAMS") {
                    let has_value = is(at, "COUNT") || is(at, "BLOCK") || is(at, "CLAIM");
                    at += 1 + usize::from(has_value) + 2 * usize::from(is(at, "GROUP"));
                }
                (at < args.len()).then(|| at + 1..at + 1 + (args.len() - at - 1) / 2)
            }
            Movable::Stored(mut at) => {
                let mut found = None;
                while at + 1 < args.len() {
                    let stores = is(at, "STORE") || is(at, "STOREDIST");
                    found = if stores { Some(at + 1..at + 2) } else { found };
                    at += if stores || is(at, "BY") || is(at, "GET") { 2 } else { 1 };
                }
                found
            }
            Movable::Migrated => {
                let mut at = 6;
                while at < args.len() && !is(at, "KEYS") {
                    at += 1 + usize::from(is(at, "AUTH")) + 2 * usize::from(is(at, "AUTH2"));
                }
                (at < args.len()).then(|| at + 1..args.len())
            }
        }
    }
}

/// The indexes of a request's keys.
#[derive(Clone, Debug)]
pub struct KeyIndexes {
    fixed: Range<usize>,
    step: usize,
    movable: Range<usize>,
}

impl Iterator for KeyIndexes {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        if self.fixed.is_empty() {
            return self.movable.next();
        }
        self.fixed.start += self.step;
        Some(self.fixed.start - self.step)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let count = self.fixed.len().div_ceil(self.step.max(1)) + self.movable.len();
        (count, Some(count))
    }
}

impl ExactSizeIterator for KeyIndexes {}

impl CommandSpec {
    /// Whether some of its arguments may be keys.
    pub fn has_keys(&self) -> bool {
        self.keys.first > 0 || self.movable.is_some()
    }

    /// Whether its one key is the argument behind its name, whatever the others are.
    #[inline]
    pub fn has_one_key(&self) -> bool {
        self.keys.first == 1 && self.keys.last == 1 && self.movable.is_none()
    }

    /// Returns what this call does with the key at `index`, which decides the ACL permissions that it needs.
    pub fn flags_of_key<A: AsRef<[u8]>>(&self, args: &[A], index: usize) -> &'static [KeyFlag] {
        use KeyFlag::*;
        let has = |from: usize, words: &[&str]| {
            let is_one =
                |arg: &A| words.iter().any(|word| arg.as_ref().eq_ignore_ascii_case(word.as_bytes()));
            args.iter().skip(from).any(is_one)
        };
        match self.movable.filter(|_| index != self.keys.first && self.id != CommandId::Migrate) {
            None if self.id == CommandId::Set => {
                if has(3, &["GET"]) {
                    &[Rw, Access, Update]
                } else if has(3, &["IFEQ", "IFNE", "IFDEQ", "IFDNE"]) {
                    &[Rw, Update]
                } else {
                    &[Ow, Update]
                }
            }
            None if self.id == CommandId::Delex => {
                if args.len() > 2 {
                    &[Rw, Delete]
                } else {
                    &[Rm, Delete]
                }
            }
            None if self.id == CommandId::Bitfield && only_reads_fields(args) => &[Ro, Access],
            None => self
                .key_ranges
                .iter()
                .flatten()
                .rfind(|range| range.first <= index)
                .map_or(&[], |range| range.flags),
            Some(Movable::Stored(_) | Movable::CountedPairs(_)) => &[Ow, Update],
            // A fixed key before them is where the result goes.
            Some(Movable::Counted(_)) if self.may_write() && self.keys.first == 0 => {
                if self.runs_script() {
                    &[Rw, Access, Update]
                } else {
                    &[Rw, Access, Delete]
                }
            }
            Some(_) => &[Ro, Access],
        }
    }

    /// The indexes of the keys among `args`, ascending, all of them within `args`.
    #[inline]
    pub fn keys_of<A: AsRef<[u8]>>(&self, args: &[A]) -> KeyIndexes {
        let end = match usize::try_from(self.keys.last) {
            Ok(0) => 0,
            Ok(last) => (last + 1).min(args.len()),
            Err(_) => (args.len() + 1).saturating_sub(self.keys.last.unsigned_abs()),
        };
        let fixed = KeyIndexes { fixed: self.keys.first..end, step: self.keys.step, movable: 0..0 };
        let Some(movable) = self.movable else { return fixed };
        let found = movable.find(args).unwrap_or_default();
        match movable {
            // A command with pairs has no other keys, so the pairs can take the range that has a step.
            Movable::CountedPairs(_) => KeyIndexes { fixed: found, step: 2, ..fixed },
            Movable::Migrated if !found.is_empty() => KeyIndexes { fixed: found, ..fixed },
            _ => KeyIndexes { movable: found, ..fixed },
        }
    }
}

/// Returns true if a BITFIELD consists of well-formed GET and OVERFLOW operations.
fn only_reads_fields<A: AsRef<[u8]>>(args: &[A]) -> bool {
    let mut rest = args.get(2..).unwrap_or_default();
    loop {
        rest = match rest {
            [] => return true,
            [word, _, _, rest @ ..] if word.as_ref().eq_ignore_ascii_case(b"GET") => rest,
            [word, _, rest @ ..] if word.as_ref().eq_ignore_ascii_case(b"OVERFLOW") => rest,
            _ => return false,
        };
    }
}
