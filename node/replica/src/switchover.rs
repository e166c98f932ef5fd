//! Switchover: transfers a partition from its primary (the source) to a replica (the target), so that they never both serve it.
//!
//! ```text
//! start -> Stopped --drained, ready--> Proposed --committed--> Committed (replies MOVED)
//!            |  not ready, or timed out  |  \-----rejected---> Resumed (serves again)
//!            '-------> Resumed           '--------unknown----> Unknown (stopped until a later epoch is applied)
//! ```
//! A promotion is a compare-and-set on the epoch, so at most one of several proposals takes effect. A proposal with an unknown
//! outcome may still take effect at any time, until the applied metadata shows a later epoch. The caller sends the proposals,
//! and [`decide`](crate::decide) checks the lease.

use predis_types::{Epoch, NodeId, PartitionId};

/// The timeouts of a switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SwitchoverConfig {
    /// The maximum time for which client requests are held, in microseconds.
    pub hold_us: u64,
    /// The delay before a proposal with an unknown outcome is retried, in microseconds.
    pub retry_us: u64,
}

impl Default for SwitchoverConfig {
    /// Holds requests for 50 ms, and retries after 200 ms.
    fn default() -> Self {
        SwitchoverConfig { hold_us: 50_000, retry_us: 200_000 }
    }
}

/// A proposal to change a partition's primary and increment its epoch. It is rejected unless the epoch is still `expected`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Promotion {
    /// The partition to switch over.
    pub partition: PartitionId,
    /// The epoch that the partition must still have.
    pub expected: Epoch,
    /// The new primary. The old primary may name itself, so that the new epoch invalidates its earlier proposals.
    pub primary: NodeId,
    /// Whether the old primary also gives up its data, which may include writes that the new primary lacks.
    pub steps_down: bool,
}

/// The outcome of proposing a [`Promotion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PromotionOutcome {
    /// The promotion was committed and took effect.
    Committed,
    /// The promotion will never take effect: it reached the Raft log at most once, and was rejected while the epoch was still
    /// the expected one. An epoch mismatch is `Unknown` instead, because a duplicate of this proposal may have caused it.
    Rejected,
    /// There was no reply, or the reply was inconclusive.
    Unknown,
}

/// The state of a switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// The old primary starts no new commands, and waits for running ones to finish and be replicated.
    Stopped,
    /// The promotion has been proposed.
    Proposed,
    /// The outcome of a proposal is unknown, so the partition stays stopped.
    Unknown,
    /// The promotion was committed, so the chosen replica is now the primary.
    Committed,
    /// The switchover was abandoned without effect, and the old primary serves again.
    Resumed,
    /// The applied metadata has a later epoch, which determines the primary. The switchover has ended.
    Observed,
}

/// An action that the caller must take for a switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SwitchoverStep {
    /// Propose the promotion, and pass the outcome and the attempt number to [`Switchover::report_outcome`].
    Propose {
        /// The attempt number, starting at 1.
        attempt: u32,
        /// The promotion to propose.
        promotion: Promotion,
    },
    /// Wake the held requests, so that they are routed again.
    ReleaseHeld,
}

/// How a switchover affects a request for its partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hold {
    /// Handle the request as if there were no switchover.
    #[default]
    Open,
    /// Hold the request until [`SwitchoverStep::ReleaseHeld`].
    Wait,
    /// Reply with TRYAGAIN.
    TryAgain,
    /// Reply with a MOVED redirection to the given node.
    Moved(NodeId),
}

/// The state machine of one partition's switchover, which runs on the old primary.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Switchover {
    partition: PartitionId,
    epoch: Epoch,
    source: NodeId,
    target: NodeId,
    config: SwitchoverConfig,
    phase: Phase,
    hold_until: u64,
    released: bool,
    attempts: u32,
    /// Whether a proposal had an unknown outcome, and so may still take effect.
    has_unresolved_proposal: bool,
    /// The first attempt in which the old primary promotes itself, so that a new epoch invalidates proposals still in flight. It
    /// is set when a retry of the target's promotion is rejected.
    fence_from: Option<u32>,
    retry_at: Option<u64>,
    /// Whether the old primary steps down without waiting for its replicas to catch up.
    steps_down: bool,
}

impl Switchover {
    /// Starts a switchover of the partition that `source` serves in `epoch`. The caller must start no more commands on it, and
    /// call [`Switchover::drained`] once the running ones have finished.
    pub fn start(
        partition: PartitionId,
        epoch: Epoch,
        source: NodeId,
        target: NodeId,
        now: u64,
        config: SwitchoverConfig,
    ) -> Self {
        Switchover {
            partition,
            epoch,
            source,
            target,
            config,
            phase: Phase::Stopped,
            hold_until: now.saturating_add(config.hold_us),
            released: false,
            attempts: 0,
            has_unresolved_proposal: false,
            fence_from: None,
            retry_at: None,
            steps_down: false,
        }
    }

    /// Stops the partition and proposes the promotion without waiting for replicas to catch up. The old primary (`source`) gives
    /// up its data, so the caller must ensure that no client has seen a write that only this node has.
    pub fn step_down(
        partition: PartitionId,
        epoch: Epoch,
        source: NodeId,
        target: NodeId,
        now: u64,
        config: SwitchoverConfig,
    ) -> (Self, Vec<SwitchoverStep>) {
        let mut switchover = Switchover::start(partition, epoch, source, target, now, config);
        switchover.phase = Phase::Proposed;
        switchover.steps_down = true;
        let promotion = switchover.propose();
        (switchover, vec![promotion])
    }

    /// Returns true if the switchover was started by [`Switchover::step_down`].
    pub fn is_stepping_down(&self) -> bool {
        self.steps_down
    }

    /// Returns the current phase.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns true if the partition is stopped and every in-sync replica has all its writes.
    pub fn is_drained(&self) -> bool {
        !self.steps_down && matches!(self.phase, Phase::Proposed | Phase::Unknown | Phase::Committed)
    }

    /// Returns true if the switchover can be dropped once the steps that it returned have been executed.
    pub fn is_finished(&self) -> bool {
        matches!(self.phase, Phase::Resumed | Phase::Observed)
    }

    /// Reports that no command is running, and that every in-sync replica has all writes. Proposes the promotion if the target
    /// is in sync (`ready`) and requests have been delayed for less than `hold_us`. Otherwise the old primary serves again.
    pub fn drained(&mut self, now: u64, ready: bool) -> Vec<SwitchoverStep> {
        if self.phase != Phase::Stopped {
            return Vec::new();
        }
        if !ready || now >= self.hold_until {
            return self.resolve(Phase::Resumed);
        }
        self.phase = Phase::Proposed;
        vec![self.propose()]
    }

    /// Handles the outcome of proposal number `attempt`. The rejection of an attempt other than the latest is ignored.
    pub fn report_outcome(
        &mut self,
        attempt: u32,
        outcome: PromotionOutcome,
        now: u64,
    ) -> Vec<SwitchoverStep> {
        if !matches!(self.phase, Phase::Proposed | Phase::Unknown) || attempt == 0 || attempt > self.attempts
        {
            return Vec::new();
        }
        let latest = attempt == self.attempts;
        match outcome {
            // The old primary promoted itself to invalidate its earlier proposals. It serves again once it applies the new epoch.
            PromotionOutcome::Committed if self.is_fence(attempt) => self.stay_stopped(None),
            PromotionOutcome::Committed => self.resolve(Phase::Committed),
            PromotionOutcome::Rejected if !self.has_unresolved_proposal && latest => {
                self.resolve(Phase::Resumed)
            }
            PromotionOutcome::Rejected if latest => {
                self.fence_from.get_or_insert(attempt + 1);
                self.stay_stopped(Some(now.saturating_add(self.config.retry_us)))
            }
            PromotionOutcome::Rejected => Vec::new(),
            PromotionOutcome::Unknown => {
                self.has_unresolved_proposal = true;
                self.stay_stopped(Some(now.saturating_add(self.config.retry_us)))
            }
        }
    }

    /// Reports the partition's epoch in the applied metadata. Only a later epoch ends the switchover, because until then a
    /// proposal may still be in flight.
    pub fn observe_epoch(&mut self, epoch: Epoch) -> Vec<SwitchoverStep> {
        if epoch <= self.epoch || self.is_finished() {
            return Vec::new();
        }
        self.resolve(Phase::Observed)
    }

    /// Handles timeouts: releases requests that were held for too long, and retries a proposal whose outcome is unknown.
    pub fn poll(&mut self, now: u64) -> Vec<SwitchoverStep> {
        let mut steps = Vec::new();
        if now >= self.hold_until {
            if self.phase == Phase::Stopped {
                return self.resolve(Phase::Resumed);
            }
            steps.extend(self.release());
        }
        if self.phase == Phase::Unknown && self.retry_at.is_some_and(|at| now >= at) {
            steps.push(self.propose());
        }
        steps
    }

    /// Returns the time of the next timeout, if any.
    pub fn next_poll(&self) -> Option<u64> {
        let hold = (!self.released).then_some(self.hold_until);
        hold.into_iter().chain(self.retry_at).min()
    }

    /// Returns how to handle a request while the applied metadata has `epoch`. A switchover affects only the epoch in which it
    /// began.
    pub fn hold(&self, epoch: Epoch, now: u64) -> Hold {
        if epoch != self.epoch {
            return Hold::Open;
        }
        match self.phase {
            Phase::Resumed | Phase::Observed => Hold::Open,
            Phase::Committed => Hold::Moved(self.target),
            Phase::Stopped | Phase::Proposed | Phase::Unknown if now < self.hold_until => Hold::Wait,
            Phase::Stopped | Phase::Proposed | Phase::Unknown => Hold::TryAgain,
        }
    }

    fn propose(&mut self) -> SwitchoverStep {
        self.attempts += 1;
        self.retry_at = None;
        let fence = self.is_fence(self.attempts);
        let primary = if fence { self.source } else { self.target };
        let promotion = Promotion {
            partition: self.partition,
            expected: self.epoch,
            primary,
            steps_down: self.steps_down && !fence,
        };
        SwitchoverStep::Propose { attempt: self.attempts, promotion }
    }

    fn is_fence(&self, attempt: u32) -> bool {
        self.fence_from.is_some_and(|from| attempt >= from)
    }

    fn stay_stopped(&mut self, retry_at: Option<u64>) -> Vec<SwitchoverStep> {
        self.phase = Phase::Unknown;
        self.retry_at = retry_at;
        Vec::new()
    }

    fn resolve(&mut self, phase: Phase) -> Vec<SwitchoverStep> {
        assert!(
            phase != Phase::Resumed || !self.has_unresolved_proposal,
            "the source must not resume while a promotion may still take effect"
        );
        self.phase = phase;
        self.retry_at = None;
        self.release()
    }

    fn release(&mut self) -> Vec<SwitchoverStep> {
        if std::mem::replace(&mut self.released, true) {
            Vec::new()
        } else {
            vec![SwitchoverStep::ReleaseHeld]
        }
    }
}
