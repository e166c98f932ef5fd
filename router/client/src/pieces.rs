//! Commands whose keys are in several slots: splits them by slot, sends all pieces at once, and merges the replies.
//!
//! This is not atomic. Other clients may see some pieces applied and others not, and a failure may leave them so.

use crate::{call::Call, core::Core, error::CallError, plan::place_of, view::View};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_resp::{CommandId, CommandSpec, IntegerText, Reply};
use predis_types::{Slot, key_slot};
use std::{collections::BTreeMap, time::Duration};

/// The part of a command that concerns one slot.
pub struct Piece<'a> {
    /// The slot of the piece's keys.
    pub slot: Slot,
    spec: &'static CommandSpec,
    /// The arguments of the whole command.
    whole: &'a [&'a [u8]],
    /// The index of each of the piece's keys in `whole`.
    key_indexes: Vec<usize>,
    /// The position of each of the piece's keys among the keys of the whole command.
    keys: Vec<usize>,
    key_count: IntegerText,
}

impl Piece<'_> {
    /// Returns the piece as a command: the name, the piece's keys with their values, and the options.
    pub fn args(&self) -> Vec<&[u8]> {
        self.spec.part(self.whole, &self.key_indexes, self.key_count.as_bytes())
    }

    /// Like [`Piece::args`], but shares the arguments with `whole`, which must be the command that was split.
    pub fn args_from(&self, whole: &[Bytes]) -> Vec<Bytes> {
        self.spec.part(whole, &self.key_indexes, Bytes::copy_from_slice(self.key_count.as_bytes()))
    }
}

/// Executes a command in pieces.
pub(crate) async fn call(
    core: &Core,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    view: &View,
    limit: Duration,
    needs_primary: bool,
) -> Result<Reply, CallError> {
    let pieces = split(spec, args);
    let calls = pieces.iter().map(|piece| async move {
        let args = piece.args();
        core.call(place_of(piece.slot, view), &Call { needs_primary, ..Call::new(spec, &args) }, limit).await
    });
    let replies = CallError::all(join_all(calls).await)?;
    merge(spec, &pieces, replies).ok_or(CallError::Unexpected(spec.name))
}

/// Splits a [splittable](CommandSpec::is_splittable) command into one piece for each slot, in ascending order of slots.
pub fn split<'a>(spec: &'static CommandSpec, args: &'a [&'a [u8]]) -> Vec<Piece<'a>> {
    let mut by_slot: BTreeMap<Slot, (Vec<usize>, Vec<usize>)> = BTreeMap::new();
    for (position, index) in spec.keys_of(args).enumerate() {
        let (keys, key_indexes) = by_slot.entry(key_slot(args[index])).or_default();
        keys.push(position);
        key_indexes.push(index);
    }
    let pieces = by_slot.into_iter().map(|(slot, (keys, key_indexes))| {
        let key_count = IntegerText::new(keys.len() as i64);
        Piece { slot, spec, whole: args, key_indexes, keys, key_count }
    });
    pieces.collect()
}

/// Merges the replies to a command's pieces into the command's reply, which is the first error if there is one. Returns `None`
/// if a reply is malformed.
pub fn merge(spec: &CommandSpec, pieces: &[Piece<'_>], replies: Vec<Reply>) -> Option<Reply> {
    if let Some(error) = replies.iter().find(|reply| reply.is_error()) {
        return Some(error.clone());
    }
    match spec.id {
        CommandId::Mset | CommandId::JsonMset => Some(Reply::ok()),
        // Without NX and XX, every piece sets its keys.
        CommandId::Msetex => Some(Reply::Integer(1)),
        CommandId::Mget | CommandId::JsonMget => gather(pieces, replies),
        _ => sum(&replies).map(Reply::Integer),
    }
}

/// The values in the order of the command's keys.
fn gather(pieces: &[Piece<'_>], replies: Vec<Reply>) -> Option<Reply> {
    let count = pieces.iter().map(|piece| piece.keys.len()).sum();
    let mut values = vec![Reply::Null; count];
    for (piece, reply) in pieces.iter().zip(replies) {
        let Reply::Array(items) = reply else { return None };
        if items.len() != piece.keys.len() {
            return None;
        }
        for (key, item) in piece.keys.iter().zip(items) {
            values[*key] = item;
        }
    }
    Some(Reply::Array(values))
}

/// The sum of integers; `None` when one is none.
pub(crate) fn sum(replies: &[Reply]) -> Option<i64> {
    replies.iter().try_fold(0i64, |sum, reply| match reply {
        Reply::Integer(number) => sum.checked_add(*number),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_resp::lookup;

    fn cut_line(line: &str) -> Vec<(String, Vec<usize>)> {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let text = |piece: Piece<'_>| {
            let words: Vec<_> = piece.args().into_iter().map(String::from_utf8_lossy).collect();
            (words.join(" "), piece.keys)
        };
        split(lookup(&args).unwrap(), &args).into_iter().map(text).collect()
    }

    #[test]
    fn pieces_have_the_keys_of_one_slot_and_what_belongs_to_them() {
        // bar is in slot 5061, foo in slot 12182.
        assert_eq!(
            cut_line("mget foo bar {foo}2 foo"),
            [("mget bar".into(), vec![1]), ("mget foo {foo}2 foo".into(), vec![0, 2, 3])]
        );
        assert_eq!(
            cut_line("MSET foo 1 bar 2 foo 3"),
            [("MSET bar 2".into(), vec![1]), ("MSET foo 1 foo 3".into(), vec![0, 2])]
        );
        assert_eq!(
            cut_line("MSETEX 3 foo 1 bar 2 foo 3 EX 9"),
            [("MSETEX 1 bar 2 EX 9".into(), vec![1]), ("MSETEX 2 foo 1 foo 3 EX 9".into(), vec![0, 2])]
        );
    }

    #[test]
    fn values_come_back_in_the_order_of_the_keys() {
        let args: Vec<&[u8]> = vec![b"mget", b"foo", b"bar", b"{foo}2"];
        let pieces = split(lookup(&args).unwrap(), &args);
        let reply = |numbers: &[i64]| Reply::Array(numbers.iter().copied().map(Reply::Integer).collect());
        assert_eq!(gather(&pieces, vec![reply(&[2]), reply(&[1, 3])]), Some(reply(&[1, 2, 3])));
        assert_eq!(gather(&pieces, vec![reply(&[2]), reply(&[1])]), None, "one value is missing");
        assert_eq!(gather(&pieces, vec![Reply::Null, reply(&[1, 3])]), None);
    }
}
