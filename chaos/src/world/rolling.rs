//! A rolling restart as an orchestrator does it: stop a node, start it again, wait until it is ready, go on to the next.

use super::state::{Step, World};
use predis_node::Node;

impl World {
    /// Restarts these nodes in turn, each once the previous one is ready. Replaces the nodes that were still to come.
    pub fn restart_in_turn(&mut self, nodes: impl IntoIterator<Item = u64>) {
        self.rolling.remaining = nodes.into_iter().collect();
    }

    /// Takes the next step, if the last one is done.
    pub(super) fn step_rolling_restart(&mut self) {
        match self.rolling.step {
            Some(Step::Stopping(node))
                if !self.hosts[&node].is_stopping() || !self.hosts[&node].is_running() =>
            {
                self.restart(node);
                self.rolling.step = Some(Step::Starting(node));
            }
            Some(Step::Starting(node)) if self.hosts[&node].with(Node::ready) == Some(Ok(())) => {
                self.rolling.step = None
            }
            Some(_) => {}
            None => {
                let Some(node) = self.rolling.remaining.pop_front() else { return };
                self.stop(node);
                self.rolling.step = Some(Step::Stopping(node));
            }
        }
    }
}
