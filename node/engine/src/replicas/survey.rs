//! How far the copies here are: asked when a partition needs another primary.

use super::update::Replicas;
use crate::partitions::{Following, PrimaryState, Stream};
use predis_types::{Epoch, PartitionId, Sequence};

/// How far a whole copy is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The last entry that it has.
    pub last: Sequence,
    /// Of which epoch that is.
    pub last_epoch: Epoch,
    /// The last entry that its primary is known to have had.
    pub known: Sequence,
}

impl Replicas {
    /// How far the copy of a partition is that is here; `None`: there is none that is whole.
    pub fn survey(&self, id: PartitionId) -> Option<Extent> {
        let guarded = self.partitions.get(id)?.lock();
        Some(match &guarded.replica.as_ref()?.stream {
            Stream::Follow(Following { follow, .. }) if follow.is_whole() => {
                Extent { last: follow.last(), last_epoch: follow.last_epoch(), known: follow.known() }
            }
            Stream::Follow(_) => return None,
            Stream::Lead(PrimaryState { lead, .. }) => {
                Extent { last: lead.last(), last_epoch: lead.last_epoch(), known: lead.last() }
            }
        })
    }
}
