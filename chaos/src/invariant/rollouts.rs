//! There is one rollout at a time, and each comes to an end: done, or back with a reason.

use super::definition::Invariant;
use crate::world::World;
use predis_meta::ClusterState;
use predis_rollout::{Phase, Rollout, members_of};
use std::sync::Arc;

fn last(world: &World) -> Option<(Rollout, Arc<ClusterState>)> {
    let state = world.hosts().get(&world.leader()?)?.metadata()?;
    Some((Rollout::of(&state)?, state))
}

pub struct Rollouts;

impl Invariant for Rollouts {
    fn name(&self) -> &'static str {
        "rollouts"
    }

    fn settled(&self, world: &World) -> Result<(), String> {
        let Some((last, state)) = last(world) else { return Ok(()) };
        for ((_, before), (_, next)) in last.history.iter().zip(last.history.iter().skip(1)) {
            if next.contains("starts") != (before.contains("is done") || before.contains("is rolled back")) {
                return Err(format!("{before:?} is followed by {next:?}"));
            }
        }
        match (last.phase, last.moved(&state)) {
            (Phase::Done, moved) if moved == state.partitions().len() => Ok(()),
            // The other group takes over by itself if the serving one is lost after the rollout.
            (Phase::Returned, _) if members_of(&state, &last.terms.from).is_empty() => Ok(()),
            (Phase::Done, 0) if members_of(&state, &last.terms.to).is_empty() => Ok(()),
            (Phase::Returned, 0) if !last.reason.is_empty() => Ok(()),
            (phase, moved) => {
                Err(format!("rollout {} is {phase}, and {moved} partitions are moved", last.number))
            }
        }
    }
}
