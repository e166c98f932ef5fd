//! The promises of `predis-client` beyond single commands.

use super::{definition::Invariant, losses::Losses};
use crate::{
    oracle::{Entry, Observed},
    workload::NEAR_CACHE_TRUST,
    world::World,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A reader that is blocked in `XREAD $` gets the entry that is added while it waits, or an error.
#[derive(Default)]
pub struct StreamSkipsNothing {
    losses: Losses,
}

impl Invariant for StreamSkipsNothing {
    fn name(&self) -> &'static str {
        "stream-skips-nothing"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.losses.poll(world);
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::StreamRead { started, key, was_added_in_time: true, got_entry: false }
                if !self.losses.explain(key, *started, entry.at) =>
            {
                Err(format!("the reader of {key} since {started:?} got nil, although an entry was added"))
            }
            _ => Ok(()),
        }
    }
}

/// A read through the near cache sees every write that was acknowledged at least the cache's bound before it began.
#[derive(Default)]
pub struct NearCacheBounded {
    losses: Losses,
    /// The counter's values, by the time of their acknowledgement.
    written: BTreeMap<Duration, i64>,
}

impl Invariant for NearCacheBounded {
    fn name(&self) -> &'static str {
        "near-cache-bounded"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.losses.poll(world);
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::NearWritten { number } => {
                self.written.insert(entry.at, *number);
            }
            Observed::NearRead { started, key, number } => {
                let owed = self.written.range(..started.saturating_sub(NEAR_CACHE_TRUST)).next_back();
                if let Some((at, owed)) = owed.filter(|(_, owed)| number < owed)
                    && !self.losses.explain(key, Duration::ZERO, entry.at)
                {
                    return Err(format!(
                        "a read at {started:?} returned {number}, but {key} was {owed} at {at:?}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// A subscriber receives each published message at most once, and reports a gap after each one that it misses.
#[derive(Default)]
pub struct GapsReported {
    /// The acknowledged messages, with the times at which their calls began.
    published: BTreeMap<i64, Duration>,
    received: BTreeSet<i64>,
    last_gap_at: Option<Duration>,
}

impl Invariant for GapsReported {
    fn name(&self) -> &'static str {
        "gaps-reported"
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match entry.what {
            Observed::MessagePublished { started, number } => {
                self.published.insert(number, started);
            }
            Observed::MessageReceived { number } if !self.received.insert(number) => {
                return Err(format!("message {number} was received twice"));
            }
            Observed::GapReported => self.last_gap_at = Some(entry.at),
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), String> {
        let mut missed = self.published.iter().filter(|(number, _)| !self.received.contains(number));
        match missed.find(|(_, started)| self.last_gap_at < Some(**started)) {
            Some((number, started)) => {
                Err(format!("message {number} of {started:?} was missed, and no gap followed"))
            }
            None => Ok(()),
        }
    }
}
