//! The types of values besides strings, a file each: what the fields of a collection mean, and the commands on them.
//!
//! A type reads by [`crate::collection::Fields`] and writes by `Store::edit`. It does not know how fields are stored, counted,
//! replicated or backed up.

mod hash;
mod replies;
mod set;

use predis_resp::{CommandId, CommandSpec, Flag, Group};

use crate::execute::Handler;

/// All types. A type's number is its place here, from 1 on; backups have it, so new ones come last.
const TYPES: &[Type] = &[hash::TYPE, set::TYPE];

// A record has four bits for the number.
const _: () = assert!(TYPES.len() < 16);

/// One type.
struct Type {
    /// What TYPE calls it.
    name: &'static str,
    /// The chapter of its commands.
    group: Group,
    /// The version of the metadata from which on members know it.
    level: u32,
    /// The function of each of its commands.
    handler: fn(CommandId) -> Option<Handler>,
}

/// The type of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind(u8);

impl Kind {
    /// The type with this number, if this version knows one.
    pub fn numbered(number: u64) -> Option<Kind> {
        (1..=TYPES.len() as u64).contains(&number).then_some(Kind(number as u8))
    }

    /// The type whose commands are this chapter.
    const fn of(group: Group) -> Option<Kind> {
        let mut number = TYPES.len();
        while number > 0 && TYPES[number - 1].group as u8 != group as u8 {
            number -= 1;
        }
        if number > 0 { Some(Kind(number as u8)) } else { None }
    }

    /// The type that a command writes, if it writes a collection.
    #[inline]
    pub fn written_by(command: &CommandSpec) -> Option<Kind> {
        Kind::of(command.group).filter(|_| command.flags.contains(Flag::Write))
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

    fn row(self) -> &'static Type {
        &TYPES[usize::from(self.0) - 1]
    }
}

/// The function of a command of any type.
pub(crate) fn handler(id: CommandId) -> Option<Handler> {
    TYPES.iter().find_map(|row| (row.handler)(id))
}
