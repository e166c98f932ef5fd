//! The types of values besides strings, a module each: what the fields of a collection mean, and the commands on them.
//!
//! A type reads by [`crate::collection::Fields`] and writes by `Store::edit`. It does not know how fields are stored, counted,
//! replicated or backed up.

pub(crate) mod dump;
pub(crate) mod field_expiry;
pub(crate) mod geo;
pub(crate) mod hash;
pub(crate) mod hash_combined;
pub(crate) mod json;
pub(crate) mod list;
mod ordinal;
mod replies;
pub(crate) mod set;
pub(crate) mod sort;
pub(crate) mod sorted_set;
pub(crate) mod stream;

use predis_resp::{CommandId, CommandSpec, Flag, Group};

use crate::collection::Order;
use crate::request::Request;

pub use sort::{ensure_patterns_in_slot, pattern_keys};
pub(crate) use stream::{pin_ids, retry_after_ms, visited_entries};

/// All types. A type's number is its place here, from 1 on; backups have it, so new ones come last.
const TYPES: &[Type] =
    &[hash::TYPE, set::TYPE, list::TYPE, sorted_set::TYPE, stream::TYPE, field_expiry::TYPE, json::TYPE];

// A record has four bits for its form, and strings take two of the values.
const _: () = assert!(TYPES.len() <= 14);

/// One type.
struct Type {
    /// What TYPE calls it.
    name: &'static str,
    /// What OBJECT ENCODING calls a small one, and a large one.
    encodings: [&'static str; 2],
    order: Order,
    /// The chapter of its commands.
    group: Group,
    /// The version of the metadata from which on members know it.
    level: u32,
}

/// The type of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind(u8);

impl Kind {
    pub(crate) const HASH: Kind = Kind(1);
    pub(crate) const SET: Kind = Kind(2);
    pub(crate) const LIST: Kind = Kind(3);
    pub(crate) const SORTED_SET: Kind = Kind(4);
    pub(crate) const STREAM: Kind = Kind(5);
    pub(crate) const EXPIRING_HASH: Kind = Kind(6);
    pub(crate) const JSON: Kind = Kind(7);

    /// The first version of the cluster metadata in which members support all types but JSON, and numbered databases.
    pub const METADATA_VERSION: u32 = 6;

    /// The first version in which they support every type. New types are added at the end.
    const ALL_TYPES_VERSION: u32 = TYPES[TYPES.len() - 1].level;

    /// The type with this number, if this version knows one.
    pub fn numbered(number: u64) -> Option<Kind> {
        (1..=TYPES.len() as u64).contains(&number).then_some(Kind(number as u8))
    }

    /// The type whose commands are this chapter.
    pub(crate) fn of(group: Group) -> Option<Kind> {
        let group = if group == Group::Geo { Group::SortedSet } else { group };
        TYPES.iter().position(|row| row.group == group).map(|at| Kind(at as u8 + 1))
    }

    /// The type that a command writes, if it writes a collection.
    #[inline]
    pub(crate) fn written_by(command: &CommandSpec) -> Option<Kind> {
        Kind::of(command.group).filter(|_| command.flags.contains(Flag::Write))
    }

    /// Returns true if [`Kind::ensure_writable`] accepts a command at this metadata version, whatever its arguments are.
    #[inline]
    pub fn is_always_writable(command: &CommandSpec, version: u32) -> bool {
        version >= Kind::ALL_TYPES_VERSION
            || version >= Kind::METADATA_VERSION
                && Kind::written_by(command).is_none_or(|kind| version >= kind.row().level)
    }

    /// Refuses a command in a cluster whose oldest member reads this version of the metadata, if that may not know what it writes.
    ///
    /// # Errors
    /// What to do about it.
    pub fn ensure_writable(&Request { command, args, .. }: &Request<'_>, level: u32) -> Result<(), String> {
        use CommandId::*;
        if level < Kind::METADATA_VERSION
            && (matches!(command.id, Restore | Sort | Move | Hexpire | Hpexpire | Hexpireat | Hpexpireat)
                || matches!(command.id, Hgetex | Hsetex)
                || command.id == Copy
                    && args
                        .windows(2)
                        .skip(3)
                        .any(|pair| pair[0].eq_ignore_ascii_case(b"DB") && pair[1] != b"0"))
        {
            return Err(format!("'{}' cannot be used until all nodes are upgraded", command.name));
        }
        Kind::written_by(command).map_or(Ok(()), |kind| kind.ensure_known(level))
    }

    /// Its number in changes and backups.
    pub fn number(self) -> u64 {
        self.0.into()
    }

    /// What TYPE calls it.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// Refuses it in a cluster whose oldest member reads this version of the metadata, if that does not know it.
    ///
    /// # Errors
    /// What to do about it.
    pub fn ensure_known(self, level: u32) -> Result<(), String> {
        let rule = || {
            format!(
                "a {} cannot be written until all nodes are upgraded: one does not know the type",
                self.name()
            )
        };
        if level >= self.row().level { Ok(()) } else { Err(rule()) }
    }

    pub(crate) fn order(self) -> Order {
        self.row().order
    }

    pub(crate) fn encoding(self, is_large: bool) -> &'static str {
        self.row().encodings[usize::from(is_large)]
    }

    fn row(self) -> &'static Type {
        &TYPES[usize::from(self.0) - 1]
    }
}
