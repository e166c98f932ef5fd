//! A node exits after a failed sync, because it cannot know which part of its log is on disk. It also exits if its
//! device fails.

use super::definition::Invariant;
use crate::world::World;
use std::{collections::BTreeMap, time::Duration};

/// How long a node may take to stop, while it runs.
const LIMIT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct FailStop {
    // For each node, since when it has been running without a stall after such a failure.
    knows: BTreeMap<u64, Duration>,
}

impl FailStop {
    fn check(&mut self, now: Duration, node: u64, knows: bool, is_stalled: bool) -> Result<(), String> {
        if !knows {
            self.knows.remove(&node);
            return Ok(());
        }
        let since = self.knows.entry(node).or_insert(now);
        if is_stalled {
            *since = now;
        }
        if now - *since > LIMIT {
            return Err(format!(
                "node {node} was told at {since:?} that a sync or its device failed, and goes on"
            ));
        }
        Ok(())
    }
}

impl Invariant for FailStop {
    fn name(&self) -> &'static str {
        "fail-stop"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let now = world.elapsed();
        world.hosts().values().try_for_each(|host| {
            let knows = host.is_running() && (host.disk_faults().syncs > 0 || host.has_broken_device());
            // The data plane runs the shutdown. While it is blocked, the node can neither exit nor serve.
            self.check(now, host.node(), knows, host.is_paused() || host.is_blocked())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_knows_has_a_moment_to_stop_and_time_standing_still_does_not_count() {
        let mut invariant = FailStop::default();
        let mut check = |at, knows, still| invariant.check(Duration::from_millis(at), 1, knows, still);
        assert_eq!(check(0, true, false), Ok(()));
        assert_eq!(check(2_000, true, true), Ok(()));
        assert_eq!(check(3_900, true, false), Ok(()));
        assert!(check(4_100, true, false).is_err());
        assert_eq!(check(4_200, false, false), Ok(()), "it has stopped");
        assert_eq!(check(9_000, true, false), Ok(()));
    }
}
