//! What the leader does for the cluster: judges leases, places partitions, chooses voters.
//!
//! ```text
//! renewals --> Desk (Grantor) --overdue--> NodeDown --+
//!                                                     v
//! agreed state --> plan (pure) --> Place commands, and moves handed out with the leases
//!              --> voters (pure) -> Raft membership
//! ```
//! Runs on every member and acts only while it leads. All that it decides is committed as data.

mod clocks;
mod damping;
mod desk;
mod members;
mod plan;
mod resume;
mod rounds;
mod steer;
mod survey;
#[cfg(test)]
mod tests;
mod unheard;
mod vacancies;
mod vacancy;

pub use clocks::Sent;
pub use damping::{Damping, has_ended, left_out};
pub use desk::{Desk, Move, RenewAnswer, Said};
pub use members::stopped;
pub use plan::{Intentions, Plan, Settling, is_settled, plan, settling};
pub use resume::{Candidate, Replies, rank_of};
pub use steer::steer;
pub use survey::{Answered, Has, ask_all, most};
pub use vacancy::{LOST_AFTER, Resumption, resumption};

use crate::config::Profile;
use crate::io::{Io, Worker};
use crate::regions;
use predis_meta::{Action, DEPOSE_VERSION, MetaCommand, PlacementChange, limits::CHANGES_PER_COMMAND};
use predis_raft::{Leadership, MetaRaft, Published};
use predis_types::{Clock, Incarnation, NodeId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// How long a leader is silent that lets another one lead, besides round trips: longer than voters stand by it and then
/// take to elect.
const SILENCE: Duration = Duration::from_secs(4);

/// When those who did not say what they have are asked again.
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// How long a plan is waited for before it is looked again who is alive.
const PLAN: Duration = Duration::from_millis(100);

/// How long survivors of a primary may take to say what they have.
const SURVEY: Duration = Duration::from_millis(250);

/// In whose name the supervisor proposes.
const ACTOR: &str = "supervisor";

/// The supervisor of one member.
pub struct Supervisor {
    meta: MetaRaft,
    desk: Arc<Desk>,
    clock: Arc<dyn Clock>,
    profile: Profile,
    members: members::Members,
    // The term in which it decides.
    term: u64,
    intentions: Intentions,
    vacancies: vacancies::Vacancies,
    // The index of the state that was last planned from, and found in order, and until when that holds.
    settled: Option<(u64, u64)>,
    // How many partitions were last said to wait for somebody to decide.
    spared: usize,
    worker: Arc<dyn Worker>,
    planning: Option<Planning>,
}

/// A plan that is being worked out.
type Planning = oneshot::Receiver<Planned>;

/// A plan from a state, and what is remembered for the next one.
struct Planned {
    index: u64,
    plan: Plan,
    intentions: Intentions,
}

impl Supervisor {
    /// A supervisor that shares the desk with the gRPC service.
    pub fn new(meta: MetaRaft, desk: Arc<Desk>, io: &Io, profile: Profile) -> Supervisor {
        let members = members::Members::new(profile.replace_voter, profile.propose / 4);
        Supervisor {
            meta,
            desk,
            clock: io.clock.clone(),
            profile,
            members,
            term: 0,
            intentions: Intentions::default(),
            vacancies: vacancies::Vacancies::default(),
            settled: None,
            spared: 0,
            worker: io.worker.clone(),
            planning: None,
        }
    }

    /// Supervises for as long as the member runs.
    pub async fn run(mut self) {
        let mut leadership = Leadership::default();
        loop {
            let now = self.meta.leadership();
            if now != leadership {
                leadership = now;
                self.desk.lead(leadership.is_me.then_some(leadership.term));
                if leadership.leader.is_some_and(|leader| leader != self.meta.node()) {
                    self.desk.follow();
                }
                self.term = leadership.term;
                self.members.forget();
                self.intentions = Intentions::default();
                self.vacancies = vacancies::Vacancies::default();
                self.settled = None;
                self.spared = 0;
                self.planning = None;
            }
            if leadership.is_me {
                self.tend().await;
                predis_server::cadence::next_tick(&*self.clock, self.profile.supervise).await;
            } else {
                // Nothing to do until leadership changes.
                self.meta.leadership_changed(leadership).await;
            }
        }
    }

    async fn tend(&mut self) {
        let published = self.meta.published();
        let overdue = self.desk.judge().await;
        if !self.depose(&overdue).await {
            return;
        }
        for (node, incarnation) in overdue {
            if !self.give_up_on(node, incarnation).await {
                return;
            }
        }
        if self.desk.is_unheard() {
            self.give_way().await;
            return;
        }
        self.members.tend(&self.meta, &published, self.clock.mono_us()).await;
        self.dismiss().await;
        // Before the waiting time is over it is not known who is alive.
        let (published, now_us) = (self.meta.published(), self.clock.mono_us());
        let is_settled = |(index, until_us)| index == published.index && now_us < until_us;
        if (self.desk.may_judge() || self.has_restarted_alone()) && !self.settled.is_some_and(is_settled) {
            self.place(&published).await;
        }
    }

    /// Lets another member lead, whom the others can reach. If none does, this one leads on as if just elected.
    async fn give_way(&self) {
        tracing::warn!("members receive this Raft leader's heartbeats but cannot reach it: stepping down");
        self.desk.lead(None);
        if !self.meta.let_others_lead(silence(self.profile.round_trip)).await {
            self.desk.lead(Some(self.term));
        }
    }

    /// Takes the primary roles from nodes that have died together, before any of them leaves an in-sync set as a replica. All
    /// of them then become last holders, so any one's log can resume a partition. Returns false if a proposal fails.
    async fn depose(&self, overdue: &[(NodeId, Incarnation)]) -> bool {
        let state = self.meta.published().state;
        if overdue.len() < 2
            || state.level() < DEPOSE_VERSION
            || !predis_server::append_log::is_enabled(&state)
        {
            return true;
        }
        for &(node, incarnation) in overdue {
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
            && self.desk.alive().iter().any(|replica| replica.incarnation > Incarnation(1))
    }

    /// Commits that a node is dead; false when that did not work, and nothing else will.
    async fn give_up_on(&mut self, node: NodeId, incarnation: Incarnation) -> bool {
        tracing::warn!(%node, %incarnation, "lease expired: declaring the node dead");
        let proposed = self.propose(Action::NodeDown { node, incarnation }).await;
        if let Err(error) = &proposed {
            tracing::warn!(%node, %error, "cannot commit that a node is down");
        }
        proposed.is_ok()
    }

    /// Ends the membership of those that are leaving, once they hold neither a seat nor a vote.
    async fn dismiss(&self) {
        let state = self.meta.published().state;
        if let Some(action) = predis_rollout::Labels::clean_up(&state)
            && let Err(error) = self.propose(action).await
        {
            tracing::info!(%error, "cannot remove the labels of a former member, will retry");
        }
        let (voters, known) = self.meta.members();
        let leader = self.meta.leadership().leader;
        let departing = state.nodes().values().filter(|member| members::is_departing(&state, member));
        for member in departing {
            // One that is up must be able to hear of it.
            let hears = known.contains(&member.id) || !member.is_up();
            if !hears || voters.contains(&member.id) || self.meta.is_joint() || leader == Some(member.id) {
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

    /// Has it worked out who should hold what, and carries that out once it is known. Where that takes long, leases are judged
    /// meanwhile.
    async fn place(&mut self, published: &Published) {
        let mut planning = match self.planning.take() {
            Some(planning) => planning,
            None => self.begin_plan(published).await,
        };
        match tokio::time::timeout(PLAN, &mut planning).await {
            Ok(Ok(planned)) => self.carry_out(planned).await,
            Ok(Err(_)) => {}
            Err(_) => self.planning = Some(planning),
        }
    }

    async fn begin_plan(&mut self, published: &Published) -> Planning {
        let (now_us, limit) = (self.clock.mono_us(), SURVEY + 4 * self.profile.round_trip);
        self.intentions.found =
            survey::survey(&self.meta, published, &mut self.vacancies, now_us, limit).await;
        self.desk.set_waits(self.vacancies.report(&self.intentions.found.saved));
        self.intentions.alive = Some(self.desk.alive());
        self.warn_of_spared();
        self.leave_out(published);
        let (mut intentions, state, index) =
            (std::mem::take(&mut self.intentions), published.state.clone(), published.index);
        let (done, planned) = oneshot::channel();
        self.worker.run(Box::new(move || {
            let plan = plan(&state, &mut intentions);
            // Nobody waits for it any more once this member does not lead.
            let _ = done.send(Planned { index, plan, intentions });
        }));
        planned
    }

    async fn carry_out(&mut self, Planned { index, plan: Plan { changes, moves }, intentions }: Planned) {
        self.intentions = intentions;
        // Nobody gives away what is about to be seated elsewhere: the two would refuse each other, and where the
        // partition ends would depend on which came first.
        let seated = changes.is_empty();
        self.desk.hand_out(if seated { moves } else { BTreeMap::new() });
        if seated {
            let (now_us, now_ms) = (self.clock.mono_us(), self.clock.wall_ms());
            let pause = if self.has_restarted_alone() { Duration::ZERO } else { ASK_AGAIN };
            let ask_again_us = self.intentions.found.unanswered.then(|| now_us + pause.as_micros() as u64);
            // Whose time to be left out is over is to be given something.
            let left_out = self.intentions.left_out.values().min();
            let over_us = left_out.map(|until_ms| now_us + 1000 * until_ms.saturating_sub(now_ms));
            let until_us = ask_again_us.into_iter().chain(over_us).min().unwrap_or(u64::MAX);
            self.settled = Some((index, until_us));
            return;
        }
        let mut lost = 0;
        for chunk in changes.chunks(CHANGES_PER_COMMAND) {
            // What has changed since would have all of them refused.
            let state = self.meta.published().state;
            let holds = |change: &&PlacementChange| {
                let partition = state.partitions().get(usize::from(change.partition.0));
                partition.is_some_and(|now| (now.epoch, now.version) == (change.epoch, change.version))
            };
            let changes = chunk.iter().filter(holds).cloned().collect();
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

    /// Finds out who is given nothing for now, and says so when that is news.
    fn leave_out(&mut self, published: &Published) {
        let now_ms = self.clock.wall_ms();
        let left_out = left_out(&published.state, &self.profile.damping, now_ms);
        for (node, until_ms) in &left_out {
            if self.intentions.left_out.get(node) != Some(until_ms) {
                let seconds = until_ms.saturating_sub(now_ms) / 1000;
                tracing::warn!(
                    %node,
                    seconds,
                    "the node keeps failing: it is quarantined and gets no partitions for a while"
                );
            }
        }
        self.intentions.left_out = left_out;
    }

    /// Says that partitions wait for somebody to decide, whenever it is found out that others do.
    fn warn_of_spared(&mut self) {
        let spared = self.intentions.found.spared.len();
        if std::mem::replace(&mut self.spared, spared) != spared && spared > 0 {
            tracing::warn!(
                partitions = spared,
                "partitions have only asynchronous replicas left: run predis ctl cluster recover to resume \
                 from them"
            );
        }
    }

    /// Proposes once, in the term in which it was decided: another leader may have granted what this one took to
    /// be over. How many partitions were lost by it.
    async fn propose(&self, action: Action) -> Result<usize, predis_raft::ProposeError> {
        let now = self.meta.published();
        // A partition that begins empty must not pass for one that was recovered.
        let at_ms = (self.clock.wall_ms()..).find(|at_ms| !regions::is_recovery(&now.state, *at_ms));
        let command = MetaCommand { at_ms: at_ms.unwrap_or_default(), actor: ACTOR.to_owned(), action };
        let agreed = self.meta.propose_in_term(&command, self.term, self.profile.propose).await?;
        Ok(match agreed.outcome {
            predis_meta::Outcome::Placed { lost } => lost.len(),
            _ => 0,
        })
    }
}

/// How long a leader is silent in a cluster that was founded for this round trip: in proportion to its elections.
fn silence(round_trip: Duration) -> Duration {
    SILENCE + 16 * round_trip
}
