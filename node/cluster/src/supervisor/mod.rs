//! The Raft leader's tasks: they collect the inputs for [`predis_leader`], and execute and log its decisions.
//!
//! ```text
//! lease renewals -> LeaseManager -> expired leases -> NodeDown commands
//! cluster metadata, survey -> plan -> Place commands, and switchover requests that are sent with the leases
//! cluster metadata -> members -> Raft membership changes
//! tests of links -> succession -> leadership transfers towards the home region
//! ```
//! The supervisor runs on every member, but acts only on the leader. Its commands contain the results of its decisions, so the
//! members that apply them compute nothing.

mod address_probe;
mod lease_manager;
mod members;
mod read_index;
mod rollout;
mod succession;
mod survey;
#[cfg(test)]
pub(crate) mod tests;
mod vacancies;

pub use lease_manager::{LeaseManager, RenewalReport, RenewalResult};
pub use members::are_voters_changing;
pub use rollout::drive_rollouts;
pub use survey::query_positions;

use crate::Profile;
use predis_engine::cadence::next_tick;
use predis_io::{Pending, Worker};
use predis_leader::{
    Settings,
    damping::{Damping, quarantined_nodes},
    members::{is_departing, is_dispensable},
    placement::{self, PlacementProgress, Plan, Planner},
    regions,
    succession::{Successor, is_failing_over},
};
use predis_meta::{
    Action, ClusterState, DEPOSE_VERSION, Member, MetaCommand, PlacementChange, limits::CHANGES_PER_COMMAND,
};
use predis_raft::{Leadership, MetaRaft, Published};
use predis_settings::LOST_AFTER;
use predis_types::{Clock, Incarnation, NodeId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// How long a leader withholds its heartbeats to step down, on a local network. It must exceed the time for
/// which voters reject other candidates, plus an election.
const STEP_DOWN_TIMEOUT: Duration = Duration::from_secs(4);

/// How often the leader queries the replicas of a partition that has no primary.
const SURVEY_INTERVAL: Duration = Duration::from_millis(200);

/// How long one tick waits for a placement plan to be computed before it returns to failure detection.
const PLAN_WAIT: Duration = Duration::from_millis(100);

/// How long replicas may take to report their positions before a failover, on a local network.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(250);

/// The actor that the audit log shows for the supervisor's commands.
const ACTOR: &str = "supervisor";

/// The task that detects failures, places partitions and changes Raft's membership while this member is the leader.
pub struct Supervisor {
    meta: MetaRaft,
    leases: Arc<LeaseManager>,
    clock: Arc<dyn Clock>,
    profile: Profile,
    members: members::RaftMembership,
    succession: succession::Succession,
    // The Raft term to which all proposals are restricted.
    term: u64,
    planner: Planner,
    vacancies: vacancies::Vacancies,
    // The Raft index at which placement last needed no changes, and the time in microseconds at which to plan again anyway.
    settled: Option<(u64, u64)>,
    worker: Arc<dyn Worker>,
    pending_plan: Option<PendingPlan>,
}

/// A placement plan that is still being computed in the background.
type PendingPlan = oneshot::Receiver<Planned>;

/// A placement plan for the metadata at Raft index `index`, and the planner's state for the next plan.
struct Planned {
    index: u64,
    plan: Plan,
    planner: Planner,
}

impl Supervisor {
    /// Creates a supervisor, which shares the lease manager with the gRPC service.
    pub fn new(
        meta: MetaRaft,
        leases: Arc<LeaseManager>,
        clock: Arc<dyn Clock>,
        worker: Arc<dyn Worker>,
        profile: Profile,
    ) -> Supervisor {
        let members = members::RaftMembership::new(profile.replace_voter, profile.propose / 4);
        Supervisor {
            meta,
            leases,
            clock,
            profile,
            members,
            succession: succession::Succession::default(),
            term: 0,
            planner: Planner::default(),
            vacancies: vacancies::Vacancies::default(),
            settled: None,
            worker,
            pending_plan: None,
        }
    }

    /// Runs until the node stops. Every change of leadership resets the supervisor and its lease records, so that a new leader
    /// first waits for its predecessors' leases to expire (rule R5 of the proof in `node/replica/src/lease/mod.rs`).
    pub fn run(mut self) -> Pending<'static, ()> {
        Box::pin(async move {
            let mut leadership = Leadership::default();
            loop {
                let current = self.meta.leadership();
                if current != leadership {
                    leadership = current;
                    self.leases.set_term(leadership.is_me.then_some(leadership.term));
                    if leadership.leader.is_some_and(|leader| leader != self.meta.node()) {
                        self.leases.record_other_leader();
                    }
                    self.term = leadership.term;
                    self.members.reset();
                    self.succession.reset();
                    self.planner = Planner::default();
                    self.vacancies = vacancies::Vacancies::default();
                    self.settled = None;
                    self.pending_plan = None;
                }
                if leadership.is_me {
                    let leases = self.leases.clone();
                    let spans_regions = self.meta.published().state.spans_regions();
                    tokio::select! {
                        biased;
                        () = self.tick() => {}
                        () = leases.keep_confirming(), if spans_regions => {}
                    }
                    let index = self.meta.published().index;
                    if self.settled == Some((index, u64::MAX)) {
                        self.leases.next_check(self.profile.supervise, index).await;
                    } else {
                        next_tick(&*self.clock, self.profile.supervise).await;
                    }
                } else {
                    // Nothing to do until leadership changes.
                    self.meta.leadership_changed(leadership).await;
                }
            }
        })
    }

    async fn tick(&mut self) {
        let dead = self.leases.declare_dead().await;
        if !self.depose(&dead).await {
            return;
        }
        for (node, incarnation) in dead {
            if !self.commit_node_down(node, incarnation).await {
                return;
            }
        }
        if self.leases.take_step_down() {
            self.step_down().await;
            return;
        }
        if self.update_raft_group(&self.meta.published()).await {
            return;
        }
        self.remove_departed().await;
        // Placement waits until failure detection is active, because the leader does not know before then which nodes are
        // alive.
        let published = self.meta.published();
        let now_us = self.clock.mono_us();
        let is_settled = |(index, until_us)| index == published.index && now_us < until_us;
        if (self.leases.is_detecting() || self.has_restarted_alone()) && !self.settled.is_some_and(is_settled)
        {
            self.place(&published).await;
        }
    }

    /// Takes one step towards the wanted voters and leader. Returns true if this member has tried to transfer its leadership.
    async fn update_raft_group(&mut self, published: &Published) -> bool {
        let alive = self.leases.alive().iter().map(|replica| replica.node).collect();
        let round_trip = self.profile.round_trip;
        if self.succession.is_in_the_way(&self.meta, self.profile.raft.election_min) {
            tracing::warn!("this Raft leader reaches the home region but no majority: stepping down");
            self.meta.yield_leadership(step_down_timeout(round_trip)).await;
            return true;
        }
        let successor = match self.succession.poll(&self.meta, &alive) {
            Some(Successor::Bridge(node)) => {
                return self.succession.transfer(&self.meta, node, round_trip).await;
            }
            Some(Successor::Home(node)) => Some(node),
            None => None,
        };
        let (voters, _) = self.meta.members();
        // The home region is being served, so the transfer can wait until placement has nothing to commit.
        if let Some(node) = successor.filter(|node| voters.contains(node) && voters.len() <= 3)
            && !self.meta.is_joint()
            && self.settled.is_some_and(|(index, _)| index == published.index)
            && !is_failing_over(&self.meta.published().state, &alive)
            && self.succession.transfer(&self.meta, node, round_trip).await
        {
            return true;
        }
        self.members.reconcile(&self.meta, published, &alive, successor, self.clock.mono_us()).await;
        false
    }

    /// Steps down, so that a reachable member can be elected. No ReadIndex round succeeds meanwhile, so no lease is granted.
    async fn step_down(&self) {
        tracing::warn!("members receive this Raft leader's heartbeats but cannot reach it: stepping down");
        self.meta.yield_leadership(step_down_timeout(self.profile.round_trip)).await;
    }

    /// Takes the primary roles from nodes that died together, before `NodeDown` shrinks any in-sync set. Each node's append-only
    /// log then counts as complete, so a partition can resume from any of them. Returns false if a proposal fails.
    async fn depose(&self, dead: &[(NodeId, Incarnation)]) -> bool {
        let state = self.meta.published().state;
        if dead.len() < 2
            || state.metadata_version() < DEPOSE_VERSION
            || !predis_persistence::append_log::is_enabled(&state)
        {
            return true;
        }
        for &(node, incarnation) in dead {
            if let Err(error) = self.propose(Action::Depose { node, incarnation }).await {
                tracing::warn!(%node, %error, "cannot commit that a node is down");
                return false;
            }
        }
        true
    }

    /// Returns true if the cluster's only member has restarted and holds its lease. No other node can have a lease that would
    /// have to run out first. A new cluster still waits, because further nodes are likely to join it.
    fn has_restarted_alone(&self) -> bool {
        self.meta.published().state.nodes().len() == 1
            && self.leases.alive().iter().any(|replica| replica.incarnation > Incarnation(1))
    }

    /// Commits `NodeDown`. Returns false if that fails, in which case further proposals would fail too.
    async fn commit_node_down(&mut self, node: NodeId, incarnation: Incarnation) -> bool {
        tracing::warn!(%node, %incarnation, "lease expired: declaring the node dead");
        let proposed = self.propose(Action::NodeDown { node, incarnation }).await;
        if let Err(error) = &proposed {
            tracing::warn!(%node, %error, "cannot commit that a node is down");
        }
        proposed.is_ok()
    }

    /// Removes the members that are leaving or were scaled away, once they have neither assigned replicas nor a vote. It also
    /// removes the labels of former members.
    async fn remove_departed(&self) {
        let state = self.meta.published().state;
        if let Some(action) = predis_rollout::Labels::clean_up(&state)
            && let Err(error) = self.propose(action).await
        {
            tracing::info!(%error, "cannot remove the labels of a former member, will retry");
        }
        let (voters, known) = self.meta.members();
        let leader = self.meta.leadership().leader;
        let now_us = self.clock.mono_us();
        let is_scaled_away = |member: &Member| {
            self.profile
                .forget_stopped
                .is_some_and(|time| self.members.has_been_down(member.id, time, now_us))
                && is_dispensable(&state, member)
        };
        for member in
            state.nodes().values().filter(|member| is_departing(&state, member) || is_scaled_away(member))
        {
            // A running node must be a Raft learner, or it would never learn of its removal.
            let can_be_notified = known.contains(&member.id) || !member.is_up();
            if !can_be_notified
                || voters.contains(&member.id)
                || self.meta.is_joint()
                || leader == Some(member.id)
            {
                continue;
            }
            tracing::info!(node = %member.id, name = member.name, "the node has left");
            if let Err(error) = self.propose(Action::RemoveNode { node: member.id }).await {
                tracing::info!(
                    node = %member.id,
                    %error,
                    "cannot remove the node from the cluster, will retry"
                );
            }
        }
    }

    /// Starts computing a placement plan unless one is pending, and executes it once it is ready. A slow plan is left for a later
    /// tick, so that it does not block failure detection.
    async fn place(&mut self, published: &Published) {
        let mut pending_plan = match self.pending_plan.take() {
            Some(pending_plan) => pending_plan,
            None => self.begin_plan(published).await,
        };
        match tokio::time::timeout(PLAN_WAIT, &mut pending_plan).await {
            Ok(Ok(planned)) => self.execute(planned).await,
            Ok(Err(_)) => {}
            Err(_) => self.pending_plan = Some(pending_plan),
        }
    }

    async fn begin_plan(&mut self, published: &Published) -> PendingPlan {
        let now_us = self.clock.mono_us();
        let timeout = SURVEY_TIMEOUT + 4 * self.profile.round_trip;
        self.planner.survey =
            survey::survey(&self.meta, published, &mut self.vacancies, now_us, timeout).await;
        self.leases.set_waits(self.vacancies.report(&self.planner.survey.resumptions));
        self.planner.alive = Some(self.leases.alive());
        self.update_quarantines(published);
        self.planner.settings = leader_settings(&published.state);
        let mut planner = std::mem::take(&mut self.planner);
        let state = published.state.clone();
        let index = published.index;
        let (done, planned) = oneshot::channel();
        self.worker.run(Box::new(move || {
            let plan = placement::plan(&state, &mut planner);
            // The receiver is gone if the leadership has changed.
            let _ = done.send(Planned { index, plan, planner });
        }));
        planned
    }

    async fn execute(&mut self, Planned { index, plan: Plan { changes, moves }, planner }: Planned) {
        self.planner = planner;
        // Switchovers wait until no placement change is pending. The two would conflict on a partition's epoch and version, and
        // the outcome would depend on which was committed first.
        let is_assigned = changes.is_empty();
        self.leases.set_moves(if is_assigned { moves } else { BTreeMap::new() });
        if is_assigned {
            let now_us = self.clock.mono_us();
            let now_ms = self.clock.wall_ms();
            let pause = if self.has_restarted_alone() { Duration::ZERO } else { SURVEY_INTERVAL };
            let next_survey_us = self.planner.survey.needs_retry.then(|| now_us + pause.as_micros() as u64);
            // Plan again when the first quarantine ends, so that its node gets partitions.
            let first_end_ms = self.planner.quarantined.values().min();
            let quarantine_end_us =
                first_end_ms.map(|until_ms| now_us + 1000 * until_ms.saturating_sub(now_ms));
            let until_us = next_survey_us.into_iter().chain(quarantine_end_us).min().unwrap_or(u64::MAX);
            self.settled = Some((index, until_us));
            return;
        }
        let mut lost = 0;
        for chunk in changes.chunks(CHANGES_PER_COMMAND) {
            // Skip partitions that have changed since the plan, because one stale change would get the whole command rejected.
            let state = self.meta.published().state;
            let is_current = |change: &&PlacementChange| {
                let partition = state.partitions().get(usize::from(change.partition.0));
                partition.is_some_and(|now| (now.epoch, now.version) == (change.epoch, change.version))
            };
            let changes = chunk.iter().filter(is_current).cloned().collect();
            match self.propose(Action::Place { changes }).await {
                Ok(count) => lost += count,
                Err(error) => {
                    tracing::info!(%error, "cannot commit the placement, will recompute it");
                    break;
                }
            }
        }
        if lost > 0 {
            tracing::warn!(lost, "partitions were lost, and restart empty or from an out-of-date replica");
        }
    }

    /// Updates the quarantined nodes, and logs each new quarantine.
    fn update_quarantines(&mut self, published: &Published) {
        let now_ms = self.clock.wall_ms();
        let quarantined = quarantined_nodes(&published.state, &self.profile.damping, now_ms);
        for (node, until_ms) in &quarantined {
            if self.planner.quarantined.get(node) != Some(until_ms) {
                let seconds = until_ms.saturating_sub(now_ms) / 1000;
                tracing::warn!(
                    %node,
                    seconds,
                    "the node keeps failing: it is quarantined and gets no partitions for a while"
                );
            }
        }
        self.planner.quarantined = quarantined;
    }

    /// Proposes `action` once, and returns the number of partitions that it records as lost. It takes effect only in this
    /// leader's term (rule R6 of the lease proof), because another leader may have renewed a lease that this one saw expire.
    async fn propose(&self, action: Action) -> Result<usize, predis_raft::ProposeError> {
        debug_assert_eq!(self.leases.term(), Some(self.term), "a proposal must use its grantor's term");
        let published = self.meta.published();
        // An operator's recovery is recognized by its timestamp, which makes restarted partitions keep their data. Avoid those
        // timestamps, so that a command that restarts a partition empty is not mistaken for a recovery.
        let at_ms = (self.clock.wall_ms()..).find(|at_ms| !regions::is_recovery(&published.state, *at_ms));
        let command = MetaCommand { at_ms: at_ms.unwrap_or_default(), actor: ACTOR.to_owned(), action };
        let committed = self.meta.propose_in_term(&command, self.term, self.profile.propose).await?;
        Ok(match committed.outcome {
            predis_meta::Outcome::Placed { lost } => lost.len(),
            _ => 0,
        })
    }
}

/// Returns how long a leader withholds its heartbeats to step down. Like the election timeout, it grows with the round trip.
fn step_down_timeout(round_trip: Duration) -> Duration {
    STEP_DOWN_TIMEOUT + 16 * round_trip
}

/// Reads the cluster settings on which the leader's decisions depend.
fn leader_settings(state: &ClusterState) -> Settings {
    let log = predis_persistence::append_log::settings(state);
    Settings {
        may_save: predis_persistence::saving::ensure_allowed(state).is_ok(),
        is_log_enabled: log.is_enabled,
        syncs_before_commit: log.syncs_before_commit(),
        lost_after: LOST_AFTER.duration(state),
    }
}

/// Measures the progress towards the target placement.
pub fn placement_progress(state: &ClusterState, quarantined: BTreeMap<NodeId, u64>) -> PlacementProgress {
    placement::progress(state, leader_settings(state), quarantined)
}

/// Returns true if every partition is on its target nodes, with all its replicas in sync.
pub fn is_settled(state: &ClusterState, damping: &Damping, now_ms: u64) -> bool {
    placement_progress(state, quarantined_nodes(state, damping, now_ms)).in_place == state.partitions().len()
}
