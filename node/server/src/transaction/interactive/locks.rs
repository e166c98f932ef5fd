//! The locks of an interactive transaction.
//!
//! The keys that are known at the start are locked in the global order. A key that turns up later is out of that order, so waiting
//! for it could deadlock. A transaction therefore waits only for younger ones. Otherwise it is undone, and runs again with its old
//! age and with that key among its first locks. So the oldest one always finishes.

use super::Interactive;
use crate::{
    error::Error,
    transaction::{link::Claim, locking::Failure},
};
use predis_engine::{LockRequest, LockTarget, Locking, OwnedCommand};
use predis_resp::Reply;
use predis_types::{NodeId, PartitionId, limits::MAX_ARGS};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// How long one request waits for a late lock. Most holders finish sooner, so that even a younger transaction is rarely undone.
const LATE_LOCK_STEP: Duration = Duration::from_millis(10);

/// How long an attempt waits for late locks in all, before it is undone. Its own locks delay others meanwhile, and its script's
/// time limit runs.
const LATE_LOCK_WAIT: Duration = Duration::from_secs(1);

/// After this many restarts a transaction that cannot be undone locks all keys, because those that it needs keep changing.
const MAX_RESTARTS: u64 = 10;

/// An attempt begins with whole slots if it wants more keys than this, which one request could not name.
const MAX_WANTED_KEYS: usize = MAX_ARGS / 4;

/// The locks of one attempt.
#[derive(Default)]
pub(super) struct AttemptLocks {
    held: LockRequest,
    /// The node on which each partition was locked. It stays the same even if the topology changes.
    pub(super) placement: BTreeMap<PartitionId, NodeId>,
    /// The time of the requests for late locks that have failed.
    waited: Duration,
}

fn merge(into: &mut LockRequest, added: &LockRequest) {
    for (partition, targets) in added {
        targets.iter().for_each(|target| into.entry(*partition).or_default().insert(target.clone()));
    }
}

impl<'a> Interactive<'a> {
    /// Returns true if the transaction's writes can be undone.
    pub(super) fn can_undo(&self) -> bool {
        self.coordinator.client.locking.can_undo()
    }

    /// Returns those of the targets that are not locked yet, by partition.
    pub(super) fn missing(&self, targets: impl IntoIterator<Item = LockTarget>) -> LockRequest {
        self.missing_in(None, targets)
    }

    /// Like [`Interactive::missing`]. If a partition is given, a target without a slot applies only to that one.
    fn missing_in(
        &self,
        only: Option<PartitionId>,
        targets: impl IntoIterator<Item = LockTarget>,
    ) -> LockRequest {
        let mut missing = LockRequest::new();
        for target in targets {
            let target =
                if self.coordinator.client.locking == Locking::Legacy { target.widened() } else { target };
            let mut add = |partition| {
                if !self.locks.held.get(&partition).is_some_and(|held| held.covers(&target)) {
                    missing.entry(partition).or_default().insert(target.clone());
                }
            };
            match target.slot().map(|slot| self.partitions().partition_of(slot)).or(only) {
                Some(partition) => add(partition),
                None => self.partitions().iter().for_each(add),
            }
        }
        missing
    }

    /// Begins an attempt with the locks that earlier ones have needed.
    pub(super) async fn lock_wanted(&mut self) -> Result<(), Failure> {
        self.locks = AttemptLocks::default();
        let targets = || self.wanted.values().flat_map(|targets| targets.iter());
        if !self.can_undo() && self.coordinator.usage.restarts >= MAX_RESTARTS {
            self.wanted = self.missing([LockTarget::ALL]);
        } else if targets().count() > MAX_WANTED_KEYS {
            self.wanted = self.missing(targets().map(LockTarget::widened));
        }
        self.locks.held = self.wanted.clone();
        let claims = self.place(self.wanted.clone())?;
        self.coordinator.lock(claims).await
    }

    /// Locks the keys of commands, unless they are locked already.
    pub(super) async fn lock_keys(&mut self, commands: &[OwnedCommand]) -> Result<(), Failure> {
        let missing = self.missing(commands.iter().flat_map(OwnedCommand::lock_targets));
        self.lock_late(missing).await
    }

    /// Takes locks out of the global order.
    pub(super) async fn lock_late(&mut self, request: LockRequest) -> Result<(), Failure> {
        if request.is_empty() {
            return Ok(());
        }
        merge(&mut self.wanted, &request);
        let began = Instant::now();
        let result = self.lock_until(&request, began + self.late_lock_timeout()).await;
        let coordinator = &mut self.coordinator;
        coordinator.usage.lock_wait += began.elapsed();
        match &result {
            Ok(()) => merge(&mut self.locks.held, &request),
            Err(failure) => {
                coordinator.usage.restarts += u64::from(failure.is_conflict() && coordinator.may_restart)
            }
        }
        result
    }

    fn late_lock_timeout(&self) -> Duration {
        if !self.coordinator.may_restart {
            // With the jitter, only one fails of two that wait for each other.
            LATE_LOCK_WAIT + LATE_LOCK_WAIT * (self.server().context.random() % 1024) as u32 / 1024
        } else if self.can_undo() {
            LATE_LOCK_WAIT.saturating_sub(self.locks.waited)
        } else {
            Duration::ZERO
        }
    }

    async fn lock_until(&mut self, request: &LockRequest, deadline: Instant) -> Result<(), Failure> {
        let placement = self.locks.placement.clone();
        loop {
            self.coordinator.confirm_old_locks().await?;
            let sent_at = Instant::now();
            let max_wait = deadline.saturating_duration_since(sent_at).min(LATE_LOCK_STEP);
            let Err(failure) = self.try_lock(request, max_wait).await else { return Ok(()) };
            // A partition in which nothing was locked may have moved.
            self.locks.placement.clone_from(&placement);
            match failure {
                Failure::HeldByOlder if self.coordinator.may_restart => return Err(failure),
                Failure::Aborted(_) => return Err(failure),
                // A partition that is moving rejects requests at once, so they would spin without the pause.
                _ if Instant::now() < deadline => tokio::time::sleep_until(sent_at + LATE_LOCK_STEP).await,
                // The node is busy with a script, or the tenant is over its rate limit.
                Failure::Rejected(_) => return Err(Failure::Contended),
                failure => return Err(failure),
            }
            self.locks.waited += sent_at.elapsed();
        }
    }

    /// Locks on one node after another, and waits for up to `max_wait` on each.
    async fn try_lock(&mut self, request: &LockRequest, max_wait: Duration) -> Result<(), Failure> {
        for (node, claim) in self.place(request.clone())? {
            self.coordinator.lock_on(node, claim, max_wait).await?;
        }
        Ok(())
    }

    /// Executes a command on one partition. The locks that it lacks travel with the call, and cost no round trip if they are free.
    pub(super) async fn call_and_lock(
        &mut self,
        partition: PartitionId,
        command: &OwnedCommand,
    ) -> Result<Reply, Failure> {
        let is_scan = command.keys().next().is_none();
        let missing = self.missing_in(Some(partition), command.lock_targets());
        let was_placed = self.locks.placement.contains_key(&partition);
        if self.can_undo() && !missing.is_empty() {
            // A node learns the transaction's age from a request for locks, and SCAN is to keep none.
            if is_scan && self.open_node_of(partition).is_none() {
                self.lock_late([(partition, Default::default())].into()).await?;
            }
            if let Some(node) = self.open_node_of(partition) {
                self.locks.placement.insert(partition, node);
                match self.call_one_on(partition, command.clone(), self.options()).await {
                    Ok(reply) if !is_scan => {
                        merge(&mut self.wanted, &missing);
                        merge(&mut self.locks.held, &missing);
                        return Ok(reply);
                    }
                    Err(Failure::NotLocked) => {
                        self.locks.placement.retain(|id, _| was_placed || *id != partition)
                    }
                    result => return result,
                }
            }
        }
        self.lock_late(missing).await?;
        self.call_one_on(partition, command.clone(), self.options()).await
    }

    fn node_of(&self, partition: PartitionId) -> Option<NodeId> {
        let placed = self.locks.placement.get(&partition).copied();
        placed.or_else(|| self.server().context.topology.load().primary(partition))
    }

    /// Returns a partition's node, if that knows the transaction already.
    fn open_node_of(&self, partition: PartitionId) -> Option<NodeId> {
        let links = &self.coordinator.links;
        self.node_of(partition).filter(|node| links.iter().any(|link| link.node == *node && link.is_open()))
    }

    /// Returns the claim for each node that has some of the partitions, in ascending order of node.
    fn place(&mut self, request: LockRequest) -> Result<Vec<(NodeId, Claim<'a>)>, Failure> {
        let mut groups: BTreeMap<NodeId, LockRequest> = BTreeMap::new();
        for (partition, targets) in request {
            let node = self.node_of(partition).ok_or(Error::NotServed)?;
            self.locks.placement.insert(partition, node);
            groups.entry(node).or_default().insert(partition, targets);
        }
        Ok(groups.into_iter().map(|(node, group)| (node, Claim::Targets(group))).collect())
    }
}
