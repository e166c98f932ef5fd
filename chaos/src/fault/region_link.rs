//! The link between two regions fails or returns, while their other links stay as they are.

use crate::world::World;

/// What the link from one region to another carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// Both directions work.
    Healed,
    /// Neither direction works.
    Cut,
    /// Only the opposite direction works.
    CutOneWay,
}

impl World {
    /// Replaces the state of the link between two regions.
    pub(crate) fn set_region_link(&mut self, from: &str, to: &str, state: LinkState) {
        self.record_fault(format!("region-link {from} {to} {state:?}"));
        for (source, target) in self.links_between(from, to) {
            self.heal_link(source, target);
            match state {
                LinkState::Healed => {}
                LinkState::Cut => self.partition(source, target),
                LinkState::CutOneWay => self.partition_oneway(source, target),
            }
        }
    }
}
