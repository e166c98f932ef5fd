//! The measurements of all clients together: the origin time, its patterns, and what is usual.

use predis_types::Database;

use super::patterns::{KeyShape, Pattern, Patterns};
use super::pending::{MAX_WAIT_US, Pending, Stage};
use super::stall::StallDetector;
use super::timeline::{Rebuild, Timeline};
use super::{ClientId, MissCost, ROUND_TRIP_US, Rate};

/// The number of recent rebuilds that can be found by their identifiers.
const RECENT_REBUILDS: usize = 32;

/// The number of recent costs that the typical cost averages.
const AVERAGED_COSTS: u64 = 64;

/// If the typical cost is at least this, a rebuild that took only a round trip did not come from the origin.
const MIN_REAL_TYPICAL_US: u64 = 4 * ROUND_TRIP_US;

/// How long a key has waited for its value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    pub(super) time_us: u64,
    /// Whether the time is a guess, so that it must not change what counts as usual.
    pub(super) is_guess: bool,
}

impl Wait {
    /// Returns how long `writer` has taken to rebuild a key that has been missed.
    ///
    /// Repeated misses come from clients that compute the key or wait for it, or from one that polls it. If neither a lock nor
    /// the writer's own miss tells them apart, the time since the first miss counts only as far as similar keys make it plausible.
    pub(super) fn of(pending: &Pending, writer: Option<ClientId>, pattern: &Pattern, now_us: u64) -> Wait {
        let longest_us = pending.first_at.elapsed_us(now_us);
        let shortest_us = pending.last_at.elapsed_us(now_us);
        // A second miss is often the writer's own check, as in GETSET or after taking a lock.
        let is_first_miss_certain = pending.stage != Stage::Missed
            || pending.misses <= 2
            || writer.is_some() && writer == pending.client && pending.client_misses <= 2;
        // A key that is missed all the time and never written stays pending, however long ago its first miss was.
        if is_first_miss_certain && longest_us <= MAX_WAIT_US || longest_us <= 2 * shortest_us {
            return Wait { time_us: longest_us, is_guess: false };
        }
        let plausible_us = pattern.highest_usual_us().saturating_mul(pending.sharers.into());
        Wait { time_us: plausible_us.clamp(shortest_us, longest_us), is_guess: true }
    }
}

#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) misses: u64,
    pub(super) spent_us: u64,
    pub(super) patterns: Patterns,
    typical_us: u64,
    stall: StallDetector,
    /// How often a key is written on another connection than the one that missed it.
    pub(super) hand_offs: Rate,
    /// The rebuilds of all clients. They do not cross if one thread uses a pool of connections.
    pub(super) timeline: Timeline,
    /// Recent rebuilds by the identifiers in their keys. It is allocated with the first.
    recent: Vec<Option<Rebuild>>,
}

impl Totals {
    /// Returns the pattern and the identifier of a stored key.
    pub(super) fn shape_of(&mut self, key: &[u8]) -> KeyShape {
        self.patterns.shape_of(Database::split(key).1)
    }

    /// Counts a rebuild that took `cost_us`, of which `spent_us` have not been counted yet. Returns its cost, corrected for a
    /// stall of the origin.
    pub(super) fn add(&mut self, shape: KeyShape, wait: Wait, spent_us: u64, now_us: u64) -> MissCost {
        self.misses += 1;
        self.spent_us += spent_us;
        let averaged = self.misses.min(AVERAGED_COSTS);
        self.typical_us = (self.typical_us * (averaged - 1) + wait.time_us) / averaged;
        if wait.is_guess {
            return MissCost::from_micros(wait.time_us);
        }
        let pattern = self.patterns.get(shape);
        let octaves = (wait.time_us.max(1) as f32).log2();
        if let Some(usual_octaves) = pattern.usual_octaves() {
            self.stall.add(octaves - usual_octaves, now_us);
        }
        match self.stall.slowdown_octaves(now_us) {
            Some(slowdown_octaves) => MissCost::from_micros((octaves - slowdown_octaves).exp2() as u64),
            None => {
                pattern.learn(octaves);
                MissCost::from_micros(wait.time_us)
            }
        }
    }

    /// Returns true if a key that was written `wait_us` after its miss has probably come from the origin.
    ///
    /// A counter is also missed and then written, but at once. Where all keys are written at once, as in a benchmark, that says
    /// nothing.
    pub(super) fn is_from_origin(&mut self, shape: KeyShape, wait_us: u64) -> bool {
        (wait_us >= ROUND_TRIP_US || self.typical_us < MIN_REAL_TYPICAL_US)
            && !self.patterns.get(shape).holds_state()
    }

    /// Makes a rebuild findable by its identifier.
    pub(super) fn remember(&mut self, rebuild: Rebuild) {
        if let Some(identifier) = rebuild.identifier {
            self.recent.resize(RECENT_REBUILDS, None);
            self.recent[identifier as usize % RECENT_REBUILDS] = Some(rebuild);
        }
    }

    /// Returns the last rebuild of a key with the same identifier, on any connection.
    pub(super) fn related(&mut self, shape: KeyShape) -> Option<&mut Rebuild> {
        let rebuild = self.recent.get_mut(shape.identifier? as usize % RECENT_REBUILDS)?.as_mut()?;
        (rebuild.identifier == shape.identifier && rebuild.pattern != shape.pattern).then_some(rebuild)
    }
}
