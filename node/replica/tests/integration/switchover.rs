//! Checks that a switchover never lets two nodes serve, in every interleaving of proposals, replies, retries and metadata
//! updates.
//!
//! ```text
//! source --proposal (lost, late, twice)--> Raft log: compare-and-set on the epoch --reply (lost, late)--> source
//!                                           '--applied independently--> source, target
//! ```
//! Leases are always valid in this model, so the switchover protocol alone must ensure mutual exclusion.

use crate::explore::{Step, World, explore};
use predis_replica::{
    Decision, Hold, Local, Ownership, Phase, Promotion, PromotionOutcome, Switchover, SwitchoverConfig,
    SwitchoverStep, decide, may_reply,
};
use predis_types::{Epoch, Incarnation, NodeId, PartitionId, Replica};
use std::collections::BTreeSet;

const SOURCE: Replica = Replica { node: NodeId(1), incarnation: Incarnation(1) };
const TARGET: Replica = Replica { node: NodeId(2), incarnation: Incarnation(1) };
const CONFIG: SwitchoverConfig = SwitchoverConfig { hold_us: 2, retry_us: 1 };
const MAX_STATES: usize = 1_000_000;

fn owner(log: &[Replica], applied: usize) -> Ownership {
    let primary = if applied == 0 { SOURCE } else { log[applied - 1] };
    Ownership { primary: Some(primary), epoch: Epoch(1 + applied as u64) }
}

/// An inconclusive outcome that the model deliberately mistakes for a definite rejection.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Mistake {
    Nothing,
    Timeout,
    EpochMismatch,
    RejectedDuplicate,
}

#[derive(Clone, Hash)]
struct Node {
    identity: Replica,
    applied: usize,
    shard: Option<Epoch>,
}

impl Node {
    fn local(&self, hold: Hold) -> Local {
        Local { identity: self.identity, lease_valid: true, hold, shard: self.shard }
    }

    fn apply(&mut self, log: &[Replica]) {
        self.applied += 1;
        self.shard = served_in(self.identity, &owner(log, self.applied));
    }
}

#[derive(Clone, Hash)]
struct Model {
    now: u64,
    /// The committed promotions. Each one increments the epoch.
    log: Vec<Replica>,
    source: Node,
    target: Node,
    switchover: Switchover,
    proposals: BTreeSet<(u32, Promotion)>,
    replies: BTreeSet<(u32, PromotionOutcome)>,
    /// The attempts for which the source is still awaiting a reply.
    expected: BTreeSet<u32>,
    duplicates: u8,
    /// Whether promotions of the target are currently rejected, as they are for a node that is leaving.
    is_target_rejected: bool,
    rejection_toggles: u8,
    /// Whether a proposal has reached the log twice.
    repeated: bool,
    mistake: Mistake,
    released: u8,
}

impl Model {
    fn new(mistake: Mistake) -> Model {
        let switchover = Switchover::start(PartitionId(0), Epoch(1), SOURCE.node, TARGET.node, 0, CONFIG);
        Model {
            now: 0,
            log: Vec::new(),
            source: Node { identity: SOURCE, applied: 0, shard: Some(Epoch(1)) },
            target: Node { identity: TARGET, applied: 0, shard: None },
            switchover,
            proposals: BTreeSet::new(),
            replies: BTreeSet::new(),
            expected: BTreeSet::new(),
            duplicates: 1,
            is_target_rejected: false,
            rejection_toggles: 2,
            repeated: false,
            mistake,
            released: 0,
        }
    }

    fn run(&mut self, effects: Vec<SwitchoverStep>) {
        for effect in effects {
            match effect {
                SwitchoverStep::Propose { attempt, promotion } => {
                    self.proposals.insert((attempt, promotion));
                    self.expected.insert(attempt);
                }
                SwitchoverStep::ReleaseHeld => self.released += 1,
            }
        }
    }

    fn commit(&mut self, promotion: Promotion) -> PromotionOutcome {
        let rejection =
            |certain| if certain { PromotionOutcome::Rejected } else { PromotionOutcome::Unknown };
        if promotion.expected != owner(&self.log, self.log.len()).epoch {
            return rejection(self.mistake == Mistake::EpochMismatch);
        }
        if self.is_target_rejected && promotion.primary == TARGET.node {
            return rejection(!self.repeated || self.mistake == Mistake::RejectedDuplicate);
        }
        self.log.push(if promotion.primary == TARGET.node { TARGET } else { SOURCE });
        PromotionOutcome::Committed
    }

    fn source_decides(&self) -> Decision {
        let owner = owner(&self.log, self.source.applied);
        decide(&self.source.local(self.switchover.hold(owner.epoch, self.now)), &owner)
    }

    fn source_steps(&self, step: &mut impl FnMut(Step, &dyn Fn(&mut Model))) {
        if self.now < 3 {
            step(("time", self.now + 1), &|m| {
                m.now += 1;
                let effects = m.switchover.poll(m.now);
                m.run(effects);
            });
        }
        if self.switchover.phase() == Phase::Stopped {
            for ready in [false, true] {
                step(("drained, ready", u64::from(ready)), &|m| {
                    let effects = m.switchover.drained(m.now, ready);
                    m.run(effects);
                });
            }
        }
        for &attempt in &self.expected {
            step(("no reply to proposal", u64::from(attempt)), &|m| {
                m.expected.remove(&attempt);
                let mistake = m.mistake == Mistake::Timeout;
                let outcome = if mistake { PromotionOutcome::Rejected } else { PromotionOutcome::Unknown };
                let effects = m.switchover.report_outcome(attempt, outcome, m.now);
                m.run(effects);
            });
        }
        for &(attempt, outcome) in &self.replies {
            step(("reply to proposal", u64::from(attempt)), &|m| {
                m.replies.remove(&(attempt, outcome));
                m.expected.remove(&attempt);
                let effects = m.switchover.report_outcome(attempt, outcome, m.now);
                m.run(effects);
            });
        }
        if self.source.applied < self.log.len() {
            step(("source applies", 0), &|m| {
                m.source.apply(&m.log);
                let effects = m.switchover.observe_epoch(owner(&m.log, m.source.applied).epoch);
                m.run(effects);
            });
        }
    }
}

impl World for Model {
    fn steps(&self) -> Vec<(Step, Self)> {
        let mut steps = Vec::new();
        let mut step = |name: Step, change: &dyn Fn(&mut Model)| {
            let mut next = self.clone();
            change(&mut next);
            steps.push((name, next));
        };
        self.source_steps(&mut step);
        if self.target.applied < self.log.len() {
            step(("target applies", 0), &|m| m.target.apply(&m.log));
        }
        if self.rejection_toggles > 0 {
            step(("target is refused", u64::from(!self.is_target_rejected)), &|m| {
                m.rejection_toggles -= 1;
                m.is_target_rejected ^= true;
            });
        }
        for &(attempt, promotion) in &self.proposals {
            for again in [false, true] {
                if again && self.duplicates == 0 {
                    continue;
                }
                step(("proposal arrives", u64::from(attempt)), &|m| {
                    m.duplicates -= u8::from(again);
                    m.repeated |= again;
                    if !again {
                        m.proposals.remove(&(attempt, promotion));
                    }
                    let outcome = m.commit(promotion);
                    m.replies.insert((attempt, outcome));
                });
            }
        }
        steps
    }

    fn violation(&self) -> Option<String> {
        let target = decide(&self.target.local(Hold::Open), &owner(&self.log, self.target.applied));
        let source = self.source_decides();
        let serves = |decision| matches!(decision, Decision::Serve { .. });
        if serves(source) && serves(target) {
            return Some("both serve".into());
        }
        if source == Decision::Moved(TARGET.node) && self.log.is_empty() {
            return Some("MOVED before the commit".into());
        }
        if source == Decision::Wait && self.now >= CONFIG.hold_us {
            return Some("a request is held for too long".into());
        }
        (self.released > 1).then(|| "held requests are let go twice".into())
    }
}

#[test]
fn no_interleaving_lets_both_serve() {
    let explored = explore(Model::new(Mistake::Nothing), MAX_STATES);
    println!("{} states", explored.states);
    assert_eq!(explored.counterexample, None);
    assert!(explored.states > 1000);
}

#[test]
fn mistaking_an_unknown_outcome_for_a_rejection_is_detected() {
    for mistake in [Mistake::Timeout, Mistake::EpochMismatch, Mistake::RejectedDuplicate] {
        let trace = explore(Model::new(mistake), MAX_STATES).counterexample.unwrap();
        assert_eq!(trace.last().unwrap(), "both serve", "{trace:?}");
    }
}

fn start() -> Switchover {
    Switchover::start(PartitionId(3), Epoch(7), NodeId(1), NodeId(2), 100, SwitchoverConfig::default())
}

fn promotion(attempt: u32, primary: u64) -> Vec<SwitchoverStep> {
    let promotion = Promotion {
        partition: PartitionId(3),
        expected: Epoch(7),
        primary: NodeId(primary),
        steps_down: false,
    };
    vec![SwitchoverStep::Propose { attempt, promotion }]
}

#[test]
fn a_successful_switchover_redirects_to_the_target() {
    let mut h = start();
    assert_eq!(h.hold(Epoch(7), 100), Hold::Wait);
    assert_eq!(h.drained(200, true), promotion(1, 2));
    assert_eq!(h.hold(Epoch(7), 50_099), Hold::Wait);
    assert_eq!(h.report_outcome(1, PromotionOutcome::Committed, 300), [SwitchoverStep::ReleaseHeld]);
    assert_eq!(h.hold(Epoch(7), 300), Hold::Moved(NodeId(2)));
    assert!(!h.is_finished());
    assert_eq!(h.observe_epoch(Epoch(8)), []);
    assert!(h.is_finished() && h.hold(Epoch(8), 400) == Hold::Open);
}

#[test]
fn the_source_resumes_if_the_target_is_not_ready_or_draining_times_out() {
    let mut h = start();
    assert_eq!(h.drained(200, false), [SwitchoverStep::ReleaseHeld]);
    assert_eq!((h.phase(), h.hold(Epoch(7), 200)), (Phase::Resumed, Hold::Open));
    let mut h = start();
    assert_eq!(h.next_poll(), Some(50_100));
    assert_eq!(h.poll(50_100), [SwitchoverStep::ReleaseHeld]);
    assert_eq!((h.phase(), h.drained(50_200, true)), (Phase::Resumed, vec![]));
}

#[test]
fn a_definite_rejection_resumes_the_source() {
    let mut h = start();
    h.drained(200, true);
    assert_eq!(h.report_outcome(1, PromotionOutcome::Rejected, 300), [SwitchoverStep::ReleaseHeld]);
    assert_eq!((h.phase(), h.is_finished()), (Phase::Resumed, true));
}

#[test]
fn an_unknown_outcome_is_retried_and_then_fenced_off() {
    let mut h = start();
    h.drained(200, true);
    assert_eq!(h.report_outcome(1, PromotionOutcome::Unknown, 1000), []);
    assert_eq!(h.poll(50_100), [SwitchoverStep::ReleaseHeld]);
    assert_eq!(h.hold(Epoch(7), 50_100), Hold::TryAgain);
    assert_eq!(h.observe_epoch(Epoch(7)), [], "the same epoch settles nothing");
    assert_eq!(h.poll(201_000), promotion(2, 2));
    assert_eq!(
        h.report_outcome(2, PromotionOutcome::Rejected, 202_000),
        [],
        "the first proposal may still arrive"
    );
    assert_eq!(h.poll(402_000), promotion(3, 1));
    assert_eq!(h.report_outcome(3, PromotionOutcome::Committed, 403_000), []);
    assert_eq!(h.hold(Epoch(7), 403_000), Hold::TryAgain, "until the new epoch is applied here");
    h.observe_epoch(Epoch(8));
    assert_eq!((h.phase(), h.hold(Epoch(8), 404_000)), (Phase::Observed, Hold::Open));
}

#[test]
fn replies_are_suppressed_after_the_promotion_is_committed() {
    let local = Node { identity: SOURCE, applied: 0, shard: Some(Epoch(1)) };
    let reply = |hold| may_reply(&local.local(hold), &owner(&[], 0), Epoch(1));
    assert!(reply(Hold::Open) && reply(Hold::Wait) && !reply(Hold::Moved(TARGET.node)));
}

/// Returns the partition's epoch if `identity` is its primary.
fn served_in(identity: Replica, owner: &Ownership) -> Option<Epoch> {
    (owner.primary == Some(identity)).then_some(owner.epoch)
}
