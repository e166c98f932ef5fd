//! Divides a transaction across slots into one part for each partition, and assembles the parts' replies.

use super::{Unit, Watch};
use crate::pipeline::routing::Location;
use bytes::Bytes;
use predis_client::split::{merge, split};
use predis_engine::OwnedCommand;
use predis_resp::{CommandId, Reply};
use predis_types::{PartitionId, Slot, key_slot};
use std::collections::BTreeMap;

/// A transaction's commands and watched keys, grouped by partition.
pub(super) struct Parts<'a> {
    /// One unit for each partition, with its commands in the order in which they were queued.
    pub(super) units: BTreeMap<PartitionId, Unit>,
    /// Where the reply to each of the transaction's commands comes from.
    sources: Vec<Source<'a>>,
}

/// The parts that execute one command.
enum Source<'a> {
    /// One part executes the command as it is.
    One(PartitionId),
    /// The command is split by slot, and `partitions` has the partition of each piece.
    Split { command: &'a OwnedCommand, partitions: Vec<PartitionId> },
    /// Every part executes the command. This is SELECT, which applies to all later commands.
    All,
}

/// Splits a command into one for each slot.
pub(super) fn pieces_of(command: &OwnedCommand) -> Vec<(Slot, OwnedCommand)> {
    let args = command.borrowed_args();
    let pieces = split(command.spec, &args);
    let owned = |args: Vec<&[u8]>| args.into_iter().map(Bytes::copy_from_slice).collect();
    pieces
        .iter()
        .map(|piece| (piece.slot, OwnedCommand { spec: command.spec, args: owned(piece.args()) }))
        .collect()
}

impl<'a> Parts<'a> {
    /// Divides a transaction that names at least one key. `locate` returns the location of a slot.
    pub(super) fn divide(
        commands: &'a [OwnedCommand],
        watched: BTreeMap<Bytes, Watch>,
        locate: impl Fn(Slot) -> Location,
    ) -> Parts<'a> {
        // All units exist before any command is added, because a SELECT must reach those that only later commands use.
        let mut units = BTreeMap::new();
        let slots = commands.iter().flat_map(OwnedCommand::keys).map(key_slot);
        for location in slots.map(&locate).chain(watched.values().map(|watch| watch.location)) {
            units.entry(location.partition).or_insert_with(|| Unit::empty(location));
        }
        for (key, watch) in watched {
            units.entry(watch.location.partition).and_modify(|unit| unit.watched.push((key, watch.version)));
        }
        let mut parts = Parts { units, sources: Vec::new() };
        for command in commands {
            let source = parts.add(command, &locate);
            parts.sources.push(source);
        }
        parts
    }

    fn add(&mut self, command: &'a OwnedCommand, locate: impl Fn(Slot) -> Location) -> Source<'a> {
        if command.spec.id == CommandId::Select {
            self.units.values_mut().for_each(|unit| unit.commands.push(command.clone()));
            return Source::All;
        }
        let mut slots = command.keys().map(key_slot);
        let first = slots.next();
        if slots.all(|slot| Some(slot) == first) {
            // A command without keys, such as a script that declares none, can run in any part.
            let partition = first.map(|slot| locate(slot).partition).or(self.units.keys().next().copied());
            let partition = partition.unwrap_or_default();
            self.push(partition, command.clone());
            return Source::One(partition);
        }
        let mut partitions = Vec::new();
        for (slot, piece) in pieces_of(command) {
            let partition = locate(slot).partition;
            partitions.push(partition);
            self.push(partition, piece);
        }
        Source::Split { command, partitions }
    }

    fn push(&mut self, partition: PartitionId, command: OwnedCommand) {
        self.units.entry(partition).and_modify(|unit| unit.commands.push(command));
    }

    /// Returns one reply for each of the transaction's commands, given each part's replies. Returns `None` if those do not
    /// match the parts' commands.
    pub(super) fn assemble(&self, replies: BTreeMap<PartitionId, Vec<Reply>>) -> Option<Vec<Reply>> {
        let mut replies: BTreeMap<_, _> =
            replies.into_iter().map(|(partition, replies)| (partition, replies.into_iter())).collect();
        let mut next = |partition: &PartitionId| replies.get_mut(partition)?.next();
        let reply_to = |source: &Source<'_>| match source {
            Source::One(partition) => next(partition),
            Source::Split { command, partitions } => {
                let args = command.borrowed_args();
                let replies = partitions.iter().map(&mut next).collect::<Option<_>>()?;
                merge(command.spec, &split(command.spec, &args), replies)
            }
            Source::All => self.units.keys().map(&mut next).collect::<Option<Vec<_>>>()?.pop(),
        };
        self.sources.iter().map(reply_to).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_resp::lookup;
    use predis_types::PartitionCount;

    fn command(line: &str) -> OwnedCommand {
        let args: Vec<Bytes> = line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        OwnedCommand { spec: lookup(&args).unwrap(), args }
    }

    fn lines(unit: &Unit) -> Vec<String> {
        unit.commands.iter().map(|command| String::from_utf8(command.args.join(&b' ')).unwrap()).collect()
    }

    #[test]
    fn commands_go_to_their_partitions_and_replies_return_in_order() {
        // Of 16 partitions, `bar` is in 4 and `foo` is in 11.
        let commands = ["SELECT 1", "INCR foo", "MGET foo bar", "EVAL return 0", "DEL bar foo"].map(command);
        let partitions = PartitionCount::new(16).unwrap();
        let locate = |slot| Location { slot, partition: partitions.partition_of(slot) };
        let parts = Parts::divide(&commands, BTreeMap::new(), locate);
        let (low, high) = (PartitionId(4), PartitionId(11));
        assert_eq!(lines(&parts.units[&low]), ["SELECT 1", "MGET bar", "EVAL return 0", "DEL bar"]);
        assert_eq!(lines(&parts.units[&high]), ["SELECT 1", "INCR foo", "MGET foo", "DEL foo"]);

        let values =
            |texts: &[&'static str]| Reply::Array(texts.iter().map(|text| Reply::text(text)).collect());
        let mut replies = BTreeMap::from([
            (low, vec![Reply::ok(), values(&["b"]), Reply::Null, Reply::Integer(1)]),
            (high, vec![Reply::ok(), Reply::Integer(7), values(&["7"]), Reply::Integer(1)]),
        ]);
        let expected = [Reply::ok(), Reply::Integer(7), values(&["7", "b"]), Reply::Null, Reply::Integer(2)];
        assert_eq!(parts.assemble(replies.clone()).unwrap(), expected);
        replies.get_mut(&high).unwrap().pop();
        assert_eq!(parts.assemble(replies), None, "a reply is missing");
    }
}
