//! Runs of the simulator. They take optimised code: `cargo test --profile sim -p predis-chaos --test simulated`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod determinism;
mod kept_seeds;
mod membership;
mod planted;

use predis_chaos::world::World;
use std::time::Duration;

/// Steps the world until `done` returns true.
fn run_until(world: &mut World, limit: Duration, what: &str, mut done: impl FnMut(&World) -> bool) {
    let limit = world.elapsed() + limit;
    while !done(world) {
        assert!(world.elapsed() < limit, "not within the limit: {what}");
        world.step().expect("nodes go on");
    }
}
