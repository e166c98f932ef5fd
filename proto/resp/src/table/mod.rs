//! The command table: the entries of all command families, and the index that finds an entry by name.
//!
//! The index is an open-addressing hash table of entry numbers, built at compile time. A lookup hashes the name once
//! and usually compares it once or twice, ignoring case. The table only describes commands; it does not execute them.

mod acl;
mod bits;
mod client;
mod cluster;
mod command;
mod config;
mod connection;
mod expire;
mod field_expiry;
mod geo;
mod hash;
mod insight;
mod json;
mod key;
mod list;
mod memory;
mod object;
mod partition;
mod pubsub;
mod script;
mod search;
mod sentinel;
mod server;
mod set;
mod sorted_set;
mod stream;
mod string;
mod transaction;

use crate::CommandSpec;

/// The entries of each command family, in the order in which COMMAND lists them.
static FAMILIES: &[&[CommandSpec]] = &[
    connection::COMMANDS,
    acl::COMMANDS,
    client::COMMANDS,
    server::COMMANDS,
    command::COMMANDS,
    config::COMMANDS,
    memory::COMMANDS,
    insight::COMMANDS,
    string::COMMANDS,
    hash::COMMANDS,
    set::COMMANDS,
    list::COMMANDS,
    sorted_set::COMMANDS,
    stream::COMMANDS,
    field_expiry::COMMANDS,
    bits::COMMANDS,
    geo::COMMANDS,
    script::COMMANDS,
    pubsub::COMMANDS,
    key::COMMANDS,
    expire::COMMANDS,
    object::COMMANDS,
    cluster::COMMANDS,
    sentinel::COMMANDS,
    transaction::COMMANDS,
    partition::COMMANDS,
    json::COMMANDS,
    search::COMMANDS,
];

/// The number of top-level commands.
const COUNT: usize = count();

/// All top-level commands.
static TABLE: [&CommandSpec; COUNT] = flatten();

/// The size of the index: a power of two that leaves at least three quarters of the slots empty.
const INDEX_SLOTS: usize = (4 * COUNT).next_power_of_two();

/// Marks an unused slot of the index.
const EMPTY: u16 = u16::MAX;

/// The hash index. Each used slot holds a position in [`TABLE`].
static INDEX: [u16; INDEX_SLOTS] = index();

/// Returns all top-level commands. Subcommands are listed in the entry of their container command.
pub fn commands() -> impl ExactSizeIterator<Item = &'static CommandSpec> + Clone {
    TABLE.iter().copied()
}

/// Returns the number of top-level commands, which is the reply to COMMAND COUNT.
pub const fn command_count() -> usize {
    COUNT
}

/// Returns the top-level command called `name`, ignoring case.
#[inline(always)]
pub fn command_named(name: &[u8]) -> Option<&'static CommandSpec> {
    let mut slot = slot_of(name);
    while INDEX[slot] != EMPTY {
        let spec = TABLE[INDEX[slot] as usize];
        if name_matches(spec.name.as_bytes(), name) {
            return Some(spec);
        }
        slot = (slot + 1) % INDEX_SLOTS;
    }
    None
}

/// Returns true if `given` equals the lowercase name `lower`, ignoring case. A name of 3 to 8 bytes is compared as one
/// `u64`, made of its first and last bytes.
#[inline(always)]
fn name_matches(lower: &[u8], given: &[u8]) -> bool {
    let ends = |name: &[u8]| match *name {
        [a, b, c] => Some(u64::from_le_bytes([a, b, c, 0, 0, 0, 0, 0])),
        [a, b, c, d, ..] if name.len() <= 8 => {
            name.last_chunk().map(|&[e, f, g, h]| u64::from_le_bytes([a, b, c, d, e, f, g, h]))
        }
        _ => None,
    };
    lower.len() == given.len()
        && match (ends(lower), ends(given)) {
            // Among the characters of command names, only letters have both bit 0x20 and bit 0x40 set. The mask
            // therefore sets the lowercase bit of `given` exactly where `lower` has a letter.
            (Some(lower), Some(given)) => {
                given | (lower & lower >> 1 & u64::from_le_bytes([0x20; 8])) == lower
            }
            _ => lower.eq_ignore_ascii_case(given),
        }
}

/// Returns the subcommand of `container` called `name`, ignoring case.
pub(crate) fn subcommand_named(container: &CommandSpec, name: &[u8]) -> Option<&'static CommandSpec> {
    container.subcommands.iter().find(|spec| spec.short_name().as_bytes().eq_ignore_ascii_case(name))
}

/// Returns the first index slot to probe for `name`. The hash covers the length and the first and last two letters,
/// ignoring case, and mixes them by Knuth's multiplicative method. That is enough because the set of indexed names is
/// fixed, so a client cannot create collisions.
const fn slot_of(name: &[u8]) -> usize {
    if name.is_empty() {
        return 0;
    }
    let last = name.len() - 1;
    let second = if last > 0 { name[1] } else { 0 };
    let letters = [name[0], second, name[last.saturating_sub(1)], name[last]];
    let hash = (u32::from_le_bytes(letters) | 0x2020_2020) ^ name.len() as u32;
    (hash.wrapping_mul(0x9e37_79b1) >> 20) as usize % INDEX_SLOTS
}

const fn count() -> usize {
    let mut total = 0;
    let mut family = 0;
    while family < FAMILIES.len() {
        total += FAMILIES[family].len();
        family += 1;
    }
    total
}

/// Concatenates the families into one array.
const fn flatten() -> [&'static CommandSpec; COUNT] {
    let mut table = [&FAMILIES[0][0]; COUNT];
    let mut family = 0;
    let mut row = 0;
    let mut at = 0;
    while at < COUNT {
        if row == FAMILIES[family].len() {
            family += 1;
            row = 0;
        } else {
            table[at] = &FAMILIES[family][row];
            row += 1;
            at += 1;
        }
    }
    table
}

/// Builds the index with linear probing.
const fn index() -> [u16; INDEX_SLOTS] {
    assert!(COUNT < EMPTY as usize, "a row's number must fit the index");
    let mut index = [EMPTY; INDEX_SLOTS];
    let mut row = 0;
    while row < COUNT {
        let mut slot = slot_of(TABLE[row].name.as_bytes());
        while index[slot] != EMPTY {
            slot = (slot + 1) % INDEX_SLOTS;
        }
        index[slot] = row as u16;
        row += 1;
    }
    index
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_in_any_case_and_no_other_byte_matches() {
        for lower in commands().map(|spec| spec.name.as_bytes()) {
            for (at, byte) in (0..lower.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
                let mut given = lower.to_ascii_uppercase();
                given[at] = byte;
                assert_eq!(name_matches(lower, &given), lower.eq_ignore_ascii_case(&given), "{given:?}");
            }
        }
    }

    #[test]
    fn lookups_need_few_probes() {
        let probes = |spec: &CommandSpec| {
            let home = slot_of(spec.name.as_bytes());
            (0..).take_while(|step| TABLE[INDEX[(home + step) % INDEX_SLOTS] as usize].id != spec.id).count()
                + 1
        };
        let most = commands().map(probes).max();
        let total: usize = commands().map(probes).sum();
        assert!(most <= Some(5) && total <= COUNT * 3 / 2, "at most {most:?}, {total} for {COUNT} names");
        for name in ["get", "set"] {
            assert_eq!(command_named(name.as_bytes()).map(probes), Some(1), "{name}");
        }
    }
}
