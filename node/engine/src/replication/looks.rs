//! When which partitions' in-sync sets have to be looked at again. Nobody looks where nothing is due.
//!
//! Written under partitions' locks. Does not know why a set may have to change.

use predis_types::{Clock, PartitionId, lock};
use std::{collections::BTreeSet, sync::Mutex, time::Duration};
use tokio::sync::Notify;

/// Partitions, each with a time in microseconds of the node's clock.
#[derive(Default)]
pub(super) struct Looks {
    looks: Mutex<BTreeSet<(u64, PartitionId)>>,
    sooner: Notify,
}

impl Looks {
    /// Has a partition looked at then.
    pub(super) fn note(&self, at_us: u64, partition: PartitionId) {
        let mut looks = lock(&self.looks);
        let next = looks.first().copied();
        looks.insert((at_us, partition));
        if looks.first().copied() != next {
            self.sooner.notify_one();
        }
    }

    /// Waits until partitions have to be looked at; which, in order.
    pub(super) async fn due(&self, clock: &dyn Clock) -> Vec<PartitionId> {
        loop {
            let now_us = clock.mono_us();
            let (due, next) = {
                let mut looks = lock(&self.looks);
                let later = looks.split_off(&(now_us.saturating_add(1), PartitionId(0)));
                let due: BTreeSet<PartitionId> = std::mem::replace(&mut *looks, later)
                    .into_iter()
                    .map(|(_, partition)| partition)
                    .collect();
                (due, looks.first().map(|(at_us, _)| *at_us))
            };
            if !due.is_empty() {
                return due.into_iter().collect();
            }
            match next {
                None => self.sooner.notified().await,
                Some(at_us) => {
                    let wait = Duration::from_micros(at_us.saturating_sub(now_us));
                    let _ = tokio::time::timeout(wait, self.sooner.notified()).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::ManualClock;
    use std::sync::Arc;

    #[tokio::test(start_paused = true)]
    async fn each_partition_in_its_time_and_all_that_are_due_at_once() {
        let (looks, clock) = (Arc::new(Looks::default()), Arc::new(ManualClock::new(0)));
        for (at_us, partition) in [(0, 7), (0, 3), (0, 7), (5_000, 1)] {
            looks.note(at_us, PartitionId(partition));
        }
        assert_eq!(looks.due(&*clock).await, [3, 7].map(PartitionId));
        let waiting = tokio::spawn({
            let (looks, clock) = (looks.clone(), clock.clone());
            async move { (looks.due(&*clock).await, looks.due(&*clock).await) }
        });
        tokio::task::yield_now().await;
        clock.advance_ms(1);
        looks.note(1_000, PartitionId(9));
        tokio::time::sleep(Duration::from_millis(1)).await;
        clock.advance_ms(4);
        assert_eq!(waiting.await.unwrap(), (vec![PartitionId(9)], vec![PartitionId(1)]));
    }
}
