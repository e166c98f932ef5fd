//! The calls that an interactive transaction executes under its locks.

use super::Interactive;
use crate::{
    error::Error,
    pipeline::routing::Location,
    transaction::{Unit, locking::Failure, participant::CallOptions},
};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_engine::{CallMode, OwnedCommand, WatchVersion};
use predis_resp::{Flag, Reply};
use predis_types::{PartitionCount, PartitionId, key_slot};
use std::collections::BTreeMap;

impl Interactive<'_> {
    pub(super) fn partitions(&self) -> PartitionCount {
        self.server().context.engine.partitions.count()
    }

    pub(super) fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.partitions().partition_of(key_slot(key))
    }

    /// Returns the partition of a command whose keys are in one slot.
    pub(super) fn partition_of_command(&self, command: &OwnedCommand) -> PartitionId {
        self.partition_of(command.keys().next().unwrap_or_default())
    }

    /// Returns true if the tenant's memory is full on any node that holds locks.
    pub(super) fn is_memory_full(&self) -> bool {
        self.coordinator.links.iter().any(|link| link.is_full)
    }

    /// Returns true if a write may have been executed. Later writes are not rejected for lack of memory.
    pub(super) fn has_written(&self) -> bool {
        self.coordinator.links.iter().any(|link| link.has_written)
    }

    /// Returns the options of an ordinary call.
    pub(super) fn options(&self) -> CallOptions {
        CallOptions { database: self.caller.database, mode: CallMode::Force, on_behalf_of: None }
    }

    /// Checks the watched keys, and that there is memory for the commands, each of which has its keys in one slot.
    pub(super) async fn check(
        &mut self,
        commands: Vec<OwnedCommand>,
        watched: &[(Bytes, WatchVersion)],
    ) -> Result<(), Failure> {
        let (mut units, _) = self.divide(self.with_partitions(commands));
        for (key, version) in watched {
            self.unit_of(&mut units, self.partition_of(key)).watched.push((key.clone(), *version));
        }
        let by_node = self.group_by_node(units)?;
        self.send(&by_node, CallOptions { mode: CallMode::Check, ..self.options() }).await.map(drop)
    }

    /// Executes commands, each of which has locked keys in one slot, and returns their replies. Those of one partition run
    /// in order, and different partitions concurrently.
    pub(super) async fn call(
        &mut self,
        commands: Vec<OwnedCommand>,
        options: CallOptions,
    ) -> Result<Vec<Reply>, Failure> {
        self.call_on(self.with_partitions(commands), options).await
    }

    /// Like [`Interactive::call`], for one command.
    pub(super) async fn call_one(
        &mut self,
        command: OwnedCommand,
        options: CallOptions,
    ) -> Result<Reply, Failure> {
        self.call_one_on(self.partition_of_command(&command), command, options).await
    }

    /// Like [`Interactive::call_one`], on a given partition.
    pub(super) async fn call_one_on(
        &mut self,
        partition: PartitionId,
        command: OwnedCommand,
        options: CallOptions,
    ) -> Result<Reply, Failure> {
        self.call_on(vec![(partition, command)], options).await?.pop().ok_or(Failure::Ambiguous)
    }

    /// Like [`Interactive::call`], for commands that are each given with their partition.
    pub(super) async fn call_on(
        &mut self,
        commands: Vec<(PartitionId, OwnedCommand)>,
        mut options: CallOptions,
    ) -> Result<Vec<Reply>, Failure> {
        let needs_memory = commands.iter().any(|(_, command)| command.spec.flags.contains(Flag::Denyoom));
        if let Some((_, keys)) = &mut self.tracked_reads {
            let reads = commands.iter().filter(|(_, command)| command.spec.flags.contains(Flag::Readonly));
            keys.extend(reads.flat_map(|(_, command)| command.keys()).map(Bytes::copy_from_slice));
        }
        let is_flush =
            commands.iter().any(|(_, command)| command.spec.may_write() && !command.spec.has_keys());
        let (units, order) = self.divide(commands);
        let written: Vec<PartitionId> =
            units.iter().filter(|(_, unit)| unit.may_write()).map(|(id, _)| *id).collect();
        let by_node = self.group_by_node(units)?;
        if needs_memory && self.first_write_needs_memory && !self.has_written() {
            // Later writes are not checked, so the first one is checked against all nodes.
            if self.is_memory_full() {
                return Err(Error::OutOfMemory.into());
            }
            if by_node.len() == 1 && options.mode != CallMode::Replicate {
                options.mode = CallMode::Run;
            } else {
                self.send(&by_node, CallOptions { mode: CallMode::Check, ..options }).await?;
            }
        }
        self.coordinator.confirm_old_locks().await?;
        written.iter().for_each(|partition| {
            self.server().record_forwarded_write(self.coordinator.client.session, *partition)
        });
        let result = self.send(&by_node, options).await;
        let was_rejected = result.as_ref().is_err_and(Failure::is_rejection);
        let had_no_effect = was_rejected && (by_node.len() == 1 || written.is_empty());
        if !had_no_effect {
            let can_undo = self.can_undo() && !is_flush && (result.is_ok() || was_rejected);
            for (index, units) in &by_node {
                let link = &mut self.coordinator.links[*index];
                link.has_written |= units.iter().any(Unit::may_write);
                self.coordinator.may_restart &= can_undo || !link.has_written;
            }
        }
        let mut by_partition = match result {
            Ok(replies) => replies,
            Err(failure) if had_no_effect => return Err(failure),
            Err(_) if !self.coordinator.may_restart => return Err(Failure::Ambiguous),
            // The other nodes may have written.
            Err(Failure::Rejected(line)) => return Err(Failure::Aborted(line)),
            Err(failure) => return Err(failure),
        };
        let replies = order.iter().map(|partition| by_partition.get_mut(partition)?.next());
        replies.collect::<Option<_>>().ok_or(Failure::Ambiguous)
    }

    fn with_partitions(&self, commands: Vec<OwnedCommand>) -> Vec<(PartitionId, OwnedCommand)> {
        commands.into_iter().map(|command| (self.partition_of_command(&command), command)).collect()
    }

    fn unit_of<'u>(
        &self,
        units: &'u mut BTreeMap<PartitionId, Unit>,
        partition: PartitionId,
    ) -> &'u mut Unit {
        units
            .entry(partition)
            .or_insert_with(|| Unit::empty(Location::of_partition(self.partitions(), partition)))
    }

    /// Returns one unit for each partition, and the partition of each command.
    fn divide(
        &self,
        commands: Vec<(PartitionId, OwnedCommand)>,
    ) -> (BTreeMap<PartitionId, Unit>, Vec<PartitionId>) {
        let order = commands.iter().map(|(partition, _)| *partition).collect();
        let mut units = BTreeMap::new();
        for (partition, command) in commands {
            self.unit_of(&mut units, partition).commands.push(command);
        }
        (units, order)
    }

    /// Groups units by the index of their node's link.
    fn group_by_node(
        &self,
        units: BTreeMap<PartitionId, Unit>,
    ) -> Result<BTreeMap<usize, Vec<Unit>>, Failure> {
        let mut groups: BTreeMap<usize, Vec<Unit>> = BTreeMap::new();
        for (partition, unit) in units {
            let index = self
                .coordinator
                .links
                .iter()
                .position(|link| Some(&link.node) == self.locks.placement.get(&partition));
            groups.entry(index.ok_or(Failure::Ambiguous)?).or_default().push(unit);
        }
        Ok(groups)
    }

    /// Sends each node its units at once, and returns the replies of each partition. The failure is a rejection only if no node
    /// has failed in another way.
    async fn send(
        &self,
        by_node: &BTreeMap<usize, Vec<Unit>>,
        options: CallOptions,
    ) -> Result<BTreeMap<PartitionId, std::vec::IntoIter<Reply>>, Failure> {
        let mut calls = Vec::with_capacity(by_node.len());
        for (index, units) in by_node {
            calls.push(self.coordinator.links[*index].call(self.caller, units, options));
        }
        let results = self.coordinator.while_renewing(join_all(calls)).await;
        let mut by_partition = BTreeMap::new();
        let mut rejection = None;
        for (units, result) in by_node.values().zip(results) {
            let mut replies = match result {
                Err(failure) if failure.is_rejection() => {
                    rejection.get_or_insert(failure);
                    continue;
                }
                result => result?.into_iter(),
            };
            for unit in units {
                let own: Vec<Reply> = replies.by_ref().take(unit.commands.len()).collect();
                by_partition.insert(unit.location.partition, own.into_iter());
            }
        }
        rejection.map_or(Ok(by_partition), Err)
    }
}
