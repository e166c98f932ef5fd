//! Who should be in sync, partition by partition: looked at when what was heard, or a time that came, may change it.
//!
//! ```text
//! an answer, a failure, a state -> plan_look -> Looks -> due -> changes -> (proposed by others) -> not_changed
//! ```
//! Does not know how anything is agreed on.

use super::tell::Replication;
use crate::partitions::{Partition, PrimaryState};
use predis_replica::{HandOver, SetChange};
use predis_types::{NodeId, PartitionId, Replica};
use std::collections::BTreeSet;

/// How soon it is looked again where nothing can be done now: a node without a lease may not speak for its partitions.
const LATER_US: u64 = 50_000;

/// What is due about an in-sync set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Due {
    /// A change, to be proposed.
    Change(SetChange),
    /// Too many do not answer. If they are alive, the partition is better off with one of them: find out, and ask again.
    Silence,
    /// The partition is to be given to this node: see [`Replicas::step_aside`](crate::Copies::step_aside).
    StepAside(NodeId),
}

impl Replication {
    /// Has it looked at in time who should be in sync; after whatever concerns that.
    pub(super) fn plan_look(&self, id: PartitionId, leading: &mut PrimaryState, now_us: u64) {
        if let Some(at_us) = leading.lead.next_change(now_us) {
            self.look_at(id, leading, at_us);
        }
    }

    fn look_at(&self, id: PartitionId, leading: &mut PrimaryState, at_us: u64) {
        if leading.look_us.is_none_or(|planned_us| at_us < planned_us) {
            leading.look_us = Some(at_us);
            self.looks.note(at_us, id);
        }
    }

    /// Waits until changes of in-sync sets may be due; of which partitions, in order.
    pub async fn changes_due(&self) -> Vec<PartitionId> {
        self.looks.due(self.partitions.clock.as_ref()).await
    }

    /// What is due about these partitions' in-sync sets, as far as this node is their primary. Those that are `alive`
    /// were heard of lately by others; `None`: that is not known yet.
    pub fn changes(&self, of: &[PartitionId], alive: Option<&BTreeSet<Replica>>) -> Vec<(PartitionId, Due)> {
        let (may_speak, now_us) = (self.partitions.lease.is_valid(), self.partitions.clock.mono_us());
        let least = self.min_in_sync();
        let due = |partition: &Partition| {
            let mut guarded = partition.lock();
            let owner = guarded.owner;
            let moving = guarded.switchover.is_some();
            let steps_aside = guarded.switchover.as_ref().is_some_and(HandOver::leaves);
            let leading = guarded.leading_in(owner.epoch)?;
            leading.look_us = None;
            for queue in leading.queues.iter().filter(|queue| queue.is_excused(now_us)) {
                leading.lead.excuse(queue.to, now_us);
            }
            if !may_speak || steps_aside {
                self.look_at(partition.id, leading, now_us + LATER_US);
                return None;
            }
            let lives = |heir: &Replica| alive.is_none_or(|alive| alive.contains(heir));
            let heirs = leading.heirs().filter(lives).collect();
            let due = match leading.lead.heir(now_us, least, &heirs).filter(|_| !moving) {
                Some(_) if alive.is_none() => Some(Due::Silence),
                Some(heir) => Some(Due::StepAside(heir.node)),
                None => leading.lead.change(now_us).map(Due::Change),
            };
            match due {
                Some(Due::Silence | Due::StepAside(_)) => {
                    self.look_at(partition.id, leading, now_us + LATER_US);
                }
                _ => self.plan_look(partition.id, leading, now_us),
            }
            Some((partition.id, due?))
        };
        of.iter().filter_map(|id| self.partitions.get(*id)).filter_map(due).collect()
    }

    /// A change that was due came to nothing for sure (`certain`), or may have.
    pub fn not_changed(&self, id: PartitionId, change: &SetChange, certain: bool) {
        let Some(partition) = self.partitions.get(id) else { return };
        if let Some(leading) = partition.lock().leading_in(change.epoch) {
            let now_us = self.partitions.clock.mono_us();
            leading.lead.not_changed(change.epoch, change.version, certain, now_us);
            self.plan_look(id, leading, now_us);
        }
    }
}
