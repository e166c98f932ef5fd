//! The measurements of all clients together: the origin time, its patterns, and what is usual.

use predis_types::Database;

use super::clients::Rebuild;
use super::context::Share;
use super::lookups::Overlaps;
use super::patterns::{KeyShape, Pattern, Patterns};
use super::pending::{MAX_WAIT_US, Pending, Stage};
use super::stall::StallDetector;
use super::{ClientId, MissCost, ROUND_TRIP_US, Rate};
use crate::moving_mean::MovingMean;

/// The number of recent rebuilds that can be found by their identifiers.
const RECENT_REBUILDS: usize = 32;

/// If the typical cost is at least this, a rebuild that took only a round trip did not come from the origin.
const MIN_REAL_TYPICAL_US: u64 = 4 * ROUND_TRIP_US;

/// How long a key has waited for its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Wait {
    pub(super) time_us: u64,
    /// Whether the time is a guess, so that it must not change what counts as usual.
    pub(super) is_guess: bool,
}

impl Wait {
    pub(super) fn exactly(time_us: u64) -> Wait {
        Wait { time_us, is_guess: false }
    }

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
            return Wait::exactly(longest_us);
        }
        Wait { time_us: pattern.highest_usual_us().clamp(shortest_us, longest_us), is_guess: true }
    }
}

#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) misses: u64,
    pub(super) spent_us: u64,
    pub(super) uncertain_us: u64,
    pub(super) patterns: Patterns,
    typical_us: MovingMean,
    stall: StallDetector,
    /// How often a key is written on another connection than the one that missed it.
    pub(super) hand_offs: Rate,
    pub(super) overlaps: Overlaps,
    /// Recent rebuilds by the identifiers in their keys. It is allocated with the first.
    recent: Vec<Option<Rebuild>>,
}

impl Totals {
    /// Returns the pattern and the identifier of a stored key.
    pub(super) fn shape_of(&mut self, key: &[u8]) -> KeyShape {
        self.patterns.shape_of(Database::split(key).1)
    }

    /// Counts the rebuild of the key with this hash, and returns the key's cost.
    pub(super) fn add(&mut self, hash: u64, shape: KeyShape, share: Share, now_us: u64) -> MissCost {
        self.misses += 1;
        self.spent_us += share.spent_us;
        self.uncertain_us += share.uncertain_us;
        self.typical_us.add(share.wait.time_us as f32);
        let pattern = self.patterns.get(shape);
        if share.is_index {
            pattern.keep(share.time_us);
        } else {
            pattern.count(hash, share.spent_us, share.time_us);
        }
        // A batch is one query, whose time says more about the next query than a key's share does.
        let octaves =
            (if share.is_divided { share.wait.time_us } else { share.time_us }.max(1) as f32).log2();
        let excess_octaves = pattern.usual_octaves().map(|usual_octaves| octaves - usual_octaves);
        if !share.wait.is_guess {
            if let Some(excess_octaves) = excess_octaves.filter(|_| !share.is_divided) {
                self.stall.add(excess_octaves, now_us);
            }
            if excess_octaves.is_none() || self.stall.slowdown_octaves(now_us).is_none() {
                pattern.learn(octaves);
            }
        }
        let has_index = pattern.has_index;
        let cost = share.attribute(self.cost_of(share, excess_octaves.unwrap_or(0.0), now_us));
        if share.is_index { cost.of_index() } else { cost.behind_index(has_index) }
    }

    /// Returns the cost of a key's share. During a stall of the origin, it is lowered by at most `max_octaves`.
    pub(super) fn cost_of(&self, share: Share, max_octaves: f32, now_us: u64) -> MissCost {
        match self.stall.slowdown_octaves(now_us).filter(|_| !share.wait.is_guess && max_octaves > 0.0) {
            Some(octaves) => {
                MissCost::from_micros((share.time_us as f32 / octaves.min(max_octaves).exp2()) as u64)
            }
            None => MissCost::from_micros(share.time_us),
        }
    }

    /// Returns true if a key that was written `wait_us` after its miss has probably come from the origin.
    ///
    /// A counter is also missed and then written, but at once. Where all keys are written at once, as in a benchmark, that says
    /// nothing.
    pub(super) fn is_from_origin(&mut self, shape: KeyShape, wait_us: u64) -> bool {
        (wait_us >= ROUND_TRIP_US || (self.typical_us.get() as u64) < MIN_REAL_TYPICAL_US)
            && !self.patterns.get(shape).holds_state()
    }

    /// Returns true if the clients take their connections from a pool for each command.
    pub(super) fn has_pool(&self) -> bool {
        self.hand_offs.exceeds(8)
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
