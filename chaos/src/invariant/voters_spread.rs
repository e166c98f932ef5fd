//! Once a cluster in several regions has settled, its Raft leader is at home and it needs no single remote region.

use super::definition::Invariant;
use crate::world::{Host, World};

/// Checks where the voters and the leader are at the end of a run.
pub struct VotersSpread;

impl Invariant for VotersSpread {
    fn name(&self) -> &'static str {
        "voters-spread"
    }

    fn settled(&self, world: &World) -> Result<(), String> {
        let Some(home) = world.latest_metadata().and_then(|latest| world.home(&latest.state)) else {
            return Ok(());
        };
        // A region that is gone for good can neither lead nor get new voters.
        if world.hosts().values().any(Host::is_given_up) {
            return Ok(());
        }
        let leader_region = world.region(world.leader().ok_or("there is no leader")?);
        if leader_region != home {
            return Err(format!("the leader is in {leader_region}, and the home is {home}"));
        }
        let voters: Vec<&str> = world.voters().into_iter().map(|node| world.region(node)).collect();
        if is_spread(&voters, home, world.regions().len()) {
            return Ok(());
        }
        Err(format!("the voters are in {voters:?}, and the home is {home}"))
    }
}

/// With three regions or more, a majority must survive the loss of any one. With fewer, the home must have the majority.
/// `voters` has the region of each voter.
fn is_spread(voters: &[&str], home: &str, region_count: usize) -> bool {
    let count_in = |region: &str| voters.iter().filter(|voter| **voter == region).count();
    if region_count < 3 {
        return 2 * count_in(home) > voters.len();
    }
    voters.iter().all(|region| 2 * count_in(region) < voters.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_home_of_two_regions_has_a_majority() {
        assert!(is_spread(&["eu"], "eu", 2));
        assert!(is_spread(&["eu", "eu", "us"], "eu", 2));
        assert!(!is_spread(&["eu", "us", "us"], "eu", 2));
        assert!(is_spread(&["eu", "eu", "us", "us", "ap"], "eu", 3));
        assert!(!is_spread(&["eu", "eu", "eu", "us", "ap"], "eu", 3));
    }
}
