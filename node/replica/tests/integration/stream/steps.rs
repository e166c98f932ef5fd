//! The transitions of the replication model.

use super::node::Mutation;
use super::world::{ACK_TIMEOUT, Action, Flight, Proposal, Proposed, Setting, World};
use crate::explore::{self, Step};

impl World {
    /// Returns the actions that are enabled in this state.
    pub fn actions(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        for node in 0..self.nodes.len() {
            self.node_actions(node, &mut actions);
            self.cluster_actions(node, &mut actions);
        }
        for (&(from, to), flight) in &self.flights {
            match flight {
                Flight::Sent(message) => {
                    if self.nodes[to].accepts(message, self.setting.mutation) {
                        actions.push(Action::Deliver(from, to, false));
                        if self.budget.late > 0 {
                            actions.push(Action::Deliver(from, to, true));
                        }
                    }
                }
                Flight::Replied(_) => actions.push(Action::Reply(from, to)),
            }
            if self.budget.failures > 0 {
                actions.push(Action::TimeOut(from, to, false));
                if self.budget.late > 0 {
                    actions.push(Action::TimeOut(from, to, true));
                }
            }
        }
        let accepts = |at: &usize| {
            let message = &self.late[*at];
            self.nodes[self.node_of(message.to)].accepts(message, self.setting.mutation)
        };
        actions.extend((0..self.late.len()).filter(accepts).map(Action::Late));
        actions.extend((0..self.late_replies.len()).map(Action::LateReply));
        for (at, proposal) in self.proposals.iter().enumerate() {
            actions.push(Action::Arrive(at));
            if self.budget.unknown > 0 && proposal.awaited {
                actions.push(Action::NoReply(at));
            }
        }
        actions
    }

    fn node_actions(&self, node: usize, actions: &mut Vec<Action>) {
        let Self { nodes, budget, setting, .. } = self;
        actions.extend((nodes[node].applied + 1..self.metadata.len()).map(|upto| Action::Apply(node, upto)));
        let Some(replica) = &nodes[node].replica else { return };
        let Some(primary) = replica.primary() else { return };
        if !replica.drained && !replica.stepping_down {
            if budget.step_downs > 0 && nodes[node].lease && self.step_down_target(node).is_some() {
                actions.push(Action::StepDown(node));
            }
            if budget.appends > 0 {
                actions.extend((0..setting.keys).map(|key| Action::Append(node, key)));
            }
            if budget.removals > 0 {
                actions.extend(replica.data.keys().map(|&key| Action::Remove(node, key)));
            }
        }
        for identity in primary.replicas() {
            let to = self.node_of(identity);
            if !self.flights.contains_key(&(node, to)) {
                actions.extend(
                    (0..setting.message_sizes.len()).map(|size_index| Action::Send(node, to, size_index)),
                );
            }
            if budget.switchovers > 0
                && !replica.drained
                && !replica.stepping_down
                && primary.may_switch_over_to(identity)
            {
                actions.push(Action::SwitchOver(node, to));
            }
        }
        if budget.switchovers > 0 {
            actions.push(Action::SwitchOver(node, node));
        }
        if nodes[node].lease {
            actions.push(Action::Propose(node, true));
            if budget.ack_timeouts > 0 {
                actions.push(Action::Propose(node, false));
            }
        }
    }

    fn cluster_actions(&self, node: usize, actions: &mut Vec<Action>) {
        let state = self.state();
        let budget = self.budget;
        let is_primary = state.is_primary(node) || self.nodes[node].primary().is_some();
        if budget.downs > 0 && state.is_up(node) {
            // A node is declared dead only after its lease has expired. Only a primary uses its lease, so others skip that
            // step.
            actions.push(if is_primary && self.nodes[node].lease {
                Action::LeaseExpires(node)
            } else {
                Action::Down(node)
            });
        }
        if budget.boots > 0 {
            actions.push(Action::Boot(node));
        }
        if budget.reassignments > 0 && state.toggle_assignment(node).is_some() {
            actions.push(Action::ToggleAssignment(node));
        }
        if state.elect(node).is_some() {
            actions.push(Action::Elect(node));
        }
        if budget.recoveries > 0 && state.recover(node).is_some() {
            actions.push(Action::Recover(node));
        }
    }

    /// Executes an action. Returns false if it changed nothing.
    pub fn take(&mut self, action: Action) -> bool {
        let changed = match action {
            Action::Append(..)
            | Action::Remove(..)
            | Action::Propose(..)
            | Action::SwitchOver(..)
            | Action::StepDown(_) => self.execute_on_primary(action),
            Action::Send(..)
            | Action::Deliver(..)
            | Action::Reply(..)
            | Action::TimeOut(..)
            | Action::Late(_)
            | Action::LateReply(_) => self.execute_on_network(action),
            _ => self.execute_on_cluster(action),
        };
        self.acknowledge();
        self.prune();
        changed
    }

    fn execute_on_primary(&mut self, action: Action) -> bool {
        match action {
            Action::Append(node, key) => {
                self.budget.appends -= 1;
                self.values += 1;
                let Setting { first_async_key, mutation, .. } = self.setting;
                self.nodes[node].append(key, Some(self.values), key >= first_async_key, mutation);
            }
            Action::Remove(node, key) => {
                self.budget.removals -= 1;
                let Setting { first_async_key, mutation, .. } = self.setting;
                self.nodes[node].append(key, None, key >= first_async_key, mutation);
            }
            Action::Propose(node, before_timeout) => {
                self.budget.ack_timeouts -= u8::from(!before_timeout);
                return self.propose(node, if before_timeout { 0 } else { ACK_TIMEOUT });
            }
            Action::SwitchOver(by, to) => {
                self.budget.switchovers -= 1;
                let identity = self.nodes[by].identity;
                // A primary promotes itself to fence off earlier proposals, and need not stop serving for that.
                let target = if to == by { Some(identity) } else { self.peer_identity(by, to) };
                let Some((replica, to)) = self.nodes[by].replica.as_mut().zip(target) else { return false };
                replica.drained |= to != identity;
                let epoch = replica.epoch();
                let version = replica.primary().map_or(0, |primary| primary.members().version);
                let what = Proposed::Switchover { epoch, version, to, stepping_down: false };
                self.proposals.push(Proposal { by, identity, awaited: true, what });
            }
            Action::StepDown(by) => {
                self.budget.step_downs -= 1;
                let identity = self.nodes[by].identity;
                let successor = self.step_down_target(by);
                let Some((replica, to)) = self.nodes[by].replica.as_mut().zip(successor) else {
                    return false;
                };
                replica.stepping_down = self.setting.mutation != Mutation::WritesDuringStepDown;
                let epoch = replica.epoch();
                let version = replica.primary().map_or(0, |primary| primary.members().version);
                let what = Proposed::Switchover { epoch, version, to, stepping_down: true };
                self.proposals.push(Proposal { by, identity, awaited: true, what });
            }
            _ => unreachable!("not the primary's"),
        }
        true
    }

    fn execute_on_network(&mut self, action: Action) -> bool {
        match action {
            Action::Send(from, to, size_index) => {
                let Some(identity) = self.peer_identity(from, to) else { return false };
                let before = self.nodes[from].clone();
                let (max_entries, page_keys) = self.setting.message_sizes[size_index];
                match self.nodes[from].message(identity, max_entries, page_keys) {
                    Some(message) => {
                        self.flights.insert((from, to), Flight::Sent(message));
                    }
                    None => return self.nodes[from] != before,
                }
            }
            Action::Deliver(from, to, again) => {
                let Some(Flight::Sent(message)) = self.flights.remove(&(from, to)) else { return false };
                let Some(reply) = self.deliver(&message) else { return false };
                if again {
                    self.budget.late -= 1;
                    self.late.push(message);
                }
                self.flights.insert((from, to), Flight::Replied(reply));
            }
            Action::Reply(from, to) => {
                if let Some(Flight::Replied(reply)) = self.flights.remove(&(from, to)) {
                    self.handle_reply(from, reply);
                }
            }
            Action::TimeOut(from, to, late) => {
                self.budget.failures -= 1;
                self.budget.late -= u8::from(late);
                match self.flights.remove(&(from, to)) {
                    Some(Flight::Sent(message)) if late => self.late.push(message),
                    Some(Flight::Replied(reply)) if late => self.late_replies.push((from, reply)),
                    _ => {}
                }
                self.failed(from, to);
            }
            Action::Late(at) => {
                let message = self.late.remove(at);
                self.deliver(&message);
            }
            Action::LateReply(at) => {
                let (by, reply) = self.late_replies.remove(at);
                self.handle_reply(by, reply);
            }
            _ => unreachable!("not on the way"),
        }
        true
    }

    fn execute_on_cluster(&mut self, action: Action) -> bool {
        match action {
            Action::Apply(node, upto) => self.apply(node, upto),
            Action::Arrive(at) => self.arrive(at),
            Action::NoReply(at) => {
                self.budget.unknown -= 1;
                self.proposals[at].awaited = false;
                let Proposal { by, what, .. } = self.proposals[at].clone();
                if let Proposed::Sets(change) = what {
                    self.set_change_failed(by, &change, false);
                }
            }
            Action::LeaseExpires(node) => self.nodes[node].lease = false,
            Action::Down(node) => {
                self.budget.downs -= 1;
                self.nodes[node].lease = false;
                self.commit(Some(self.state().down(node)));
            }
            Action::Boot(node) => {
                self.budget.boots -= 1;
                self.boot(node);
            }
            Action::Elect(node) => {
                self.commit(self.state().elect(node));
            }
            Action::ToggleAssignment(node) => {
                self.budget.reassignments -= 1;
                self.commit(self.state().toggle_assignment(node));
            }
            Action::Recover(node) => {
                self.budget.recoveries -= 1;
                self.commit(self.state().recover(node));
            }
            _ => unreachable!("not the cluster's"),
        }
        true
    }
}

impl explore::World for World {
    fn steps(&self) -> Vec<(Step, Self)> {
        let taken = self.actions().into_iter().filter_map(|action| {
            let mut next = self.clone();
            next.take(action).then(|| (named(action), next))
        });
        taken.collect()
    }

    fn violation(&self) -> Option<String> {
        self.violated_invariant()
            .or_else(|| self.setting.settles.then(|| self.clone().settle().err()).flatten())
    }
}

/// Returns an action's name for traces, with its arguments as decimal digits: 12 means node 1 and node 2.
pub fn named(action: Action) -> Step {
    let two = |one: usize, other: usize| (one * 10 + other) as u64;
    match action {
        Action::Apply(node, upto) => ("applies", two(node, upto)),
        Action::Append(node, key) => ("appends key", two(node, key as usize)),
        Action::Remove(node, key) => ("removes key", two(node, key as usize)),
        Action::Send(from, to, 0) => ("sends", two(from, to)),
        Action::Send(from, to, _) => ("sends with another size limit", two(from, to)),
        Action::Deliver(from, to, false) => ("delivered", two(from, to)),
        Action::Deliver(from, to, true) => ("delivered, once of twice", two(from, to)),
        Action::Reply(from, to) => ("answer", two(from, to)),
        Action::TimeOut(from, to, false) => ("lost", two(from, to)),
        Action::TimeOut(from, to, true) => ("given up, but late", two(from, to)),
        Action::Late(at) => ("late message", at as u64),
        Action::LateReply(at) => ("late answer", at as u64),
        Action::Propose(node, true) => ("proposes what is due", node as u64),
        Action::Propose(node, false) => ("times out its replicas", node as u64),
        Action::Arrive(at) => ("proposal arrives", at as u64),
        Action::NoReply(at) => ("no answer to proposal", at as u64),
        Action::SwitchOver(from, to) => ("switches over", two(from, to)),
        Action::StepDown(node) => ("steps down", node as u64),
        Action::LeaseExpires(node) => ("lease is over", node as u64),
        Action::Down(node) => ("is declared dead", node as u64),
        Action::Boot(node) => ("boots", node as u64),
        Action::Elect(node) => ("is elected", node as u64),
        Action::ToggleAssignment(node) => ("assignment toggled", node as u64),
        Action::Recover(node) => ("recovers from the replica of", node as u64),
    }
}
