//! Where an unbatched command or a transaction runs: which partition holds its keys, and whether this node executes it or the
//! proxy forwards it.

use crate::{
    clients::session::ListenerKind, connection::Connection, error::Error, pipeline::dispatch::over_quota,
};
use predis_engine::{OwnedCommand, Rejection};
use predis_resp::parse_integer;
use predis_types::{PartitionCount, PartitionId, Slot};

/// Parses a partition number, which must be below the cluster's partition count.
pub(crate) fn parse_partition_id(partitions: PartitionCount, arg: &[u8]) -> Result<PartitionId, Error> {
    let number = parse_integer(arg).and_then(|number| u16::try_from(number).ok());
    let count = partitions.get();
    number.filter(|number| *number < count).map(PartitionId).ok_or(Error::InvalidPartition(count))
}

/// A hash slot, and the partition that holds the connection's keys of that slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) slot: Slot,
    pub(crate) partition: PartitionId,
}

impl Location {
    /// Returns the location of a slot's keys. A colocated tenant has all slots in one partition.
    pub(crate) fn of_slot(connection: &Connection, slot: Slot) -> Location {
        let partitions = connection.server.context.engine.partitions.count();
        let partition =
            connection.session.colocated_partition().unwrap_or_else(|| partitions.partition_of(slot));
        Location { slot, partition }
    }

    /// Returns the location of a partition's first slot.
    pub(crate) fn of_partition(partitions: PartitionCount, partition: PartitionId) -> Location {
        let slot = Slot::new(partitions.slots_of(partition).start).expect("a partition has slots");
        Location { slot, partition }
    }

    /// Chooses a location for a script or a transaction without keys: the partition of a colocated tenant, or else one of this
    /// node's own.
    pub(crate) fn for_keyless(connection: &Connection) -> Location {
        let context = &connection.server.context;
        let topology = context.topology.load();
        let is_local = |id: &PartitionId| topology.primary(*id) == Some(context.node());
        let partition = connection
            .session
            .colocated_partition()
            .or_else(|| topology.partitions.iter().find(is_local))
            .unwrap_or_default();
        Location::of_partition(topology.partitions, partition)
    }

    /// Returns the MOVED or CLUSTERDOWN error for this location, or `None` if this node is its primary.
    pub(crate) fn redirect(self, connection: &Connection) -> Option<Error> {
        let context = &connection.server.context;
        let primary = context.topology.load().primary(self.partition);
        match primary {
            Some(primary) if primary == context.node() => None,
            Some(primary) => Some(self.error(connection, Rejection::Moved(primary))),
            None => Some(self.error(connection, Rejection::ClusterDown)),
        }
    }

    /// Returns the error that the client gets when the engine rejects a command at this location.
    pub(crate) fn error(self, connection: &Connection, rejection: Rejection) -> Error {
        Error::from_rejection(
            rejection,
            self.slot,
            self.partition,
            &connection.server.context.topology.load(),
        )
    }

    /// Returns true if the commands should go to this node's engine first, and false if they are forwarded at once.
    ///
    /// # Errors
    /// The tenant's rate limit is exceeded. The proxy charges commands here, because forwarded ones are charged by the node that
    /// executes them.
    pub(crate) fn try_locally(
        self,
        connection: &Connection,
        commands: &[OwnedCommand],
    ) -> Result<bool, Error> {
        if connection.session.listener == ListenerKind::Cluster {
            return Ok(true);
        }
        if self.redirect(connection).is_some() {
            return Ok(false);
        }
        let identity = connection.session.identity();
        let error = commands
            .iter()
            .find_map(|command| over_quota(command.spec, identity.as_deref(), connection.started_us));
        error.map_or(Ok(true), Err)
    }
}

/// Returns true if a command that the local engine rejected should be forwarded to another node.
pub(crate) fn should_forward(connection: &Connection, rejection: Rejection) -> bool {
    connection.session.listener == ListenerKind::Proxy && !rejection.is_final() && !rejection.was_executed()
}
