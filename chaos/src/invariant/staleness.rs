//! A replica read is no staler than its node reports, or than `max-staleness-ms` allows. It includes all earlier
//! `quorum` writes, with a margin for clock drift.

use super::{definition::Invariant, losses::Losses};
use crate::{
    oracle::{Entry, Observed},
    world::World,
};
use std::{collections::BTreeMap, time::Duration};

/// The setting that bounds a replica's staleness.
const MAX_STALENESS: &str = "max-staleness-ms";

/// Staleness is reported in whole milliseconds, and may be read a tick apart from the key.
const ROUNDING: Duration = Duration::from_millis(2);

/// Clock drift may distort the staleness by one part in this number.
const DRIFT: u32 = 100;

/// A setting takes effect shortly after the node's metadata has it.
const APPLIED_WITHIN: Duration = Duration::from_millis(10);

/// An acknowledged write.
struct Written {
    version: u64,
    started: Duration,
    acknowledged: Duration,
}

#[derive(Default)]
pub struct Staleness {
    losses: Losses,
    written: BTreeMap<String, Vec<Written>>,
    // The bounds that each node has known, and since when, ascending.
    bounds: BTreeMap<u64, Vec<(Duration, Option<Duration>)>>,
}

impl Staleness {
    /// The staleness allowed for a read: the reported value, capped by the setting that was in effect.
    fn bound(&self, node: u64, reported: Option<Duration>, started: Duration) -> Duration {
        let reported = reported.unwrap_or_default();
        let known = self.bounds.get(&node).map_or(&[][..], Vec::as_slice);
        let applied = known.partition_point(|(since, _)| *since + APPLIED_WITHIN <= started);
        let since_then = applied.checked_sub(1).map_or(&[][..], |last| &known[last..]);
        let bounds: Option<Vec<Duration>> = since_then.iter().map(|(_, bound)| *bound).collect();
        bounds.and_then(|bounds| bounds.into_iter().max()).map_or(reported, |bound| reported.min(bound))
    }
}

impl Invariant for Staleness {
    fn name(&self) -> &'static str {
        "staleness"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.losses.poll(world);
        for host in world.hosts().values() {
            let state = host.metadata();
            let bound = state.and_then(|state| state.config().get(MAX_STALENESS)?.parse().ok());
            let (known, bound) =
                (self.bounds.entry(host.node()).or_default(), bound.map(Duration::from_millis));
            if known.last().is_none_or(|(_, last)| *last != bound) {
                known.push((world.elapsed(), bound));
            }
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::CopiedWritten { started, key, version } => {
                let written = Written { version: *version, started: *started, acknowledged: entry.at };
                self.written.entry(key.clone()).or_default().push(written);
                Ok(())
            }
            Observed::CopyRead { started, node, key, version, stale } => {
                let bound = self.bound(*node, *stale, *started);
                let Some(as_of) = started.checked_sub(bound + bound / DRIFT + ROUNDING) else {
                    return Ok(());
                };
                let written = self.written.get(key).map_or(&[][..], Vec::as_slice);
                let missing = written.iter().rev().find(|written| written.acknowledged < as_of);
                match missing.filter(|written| Some(written.version) > *version) {
                    Some(written) if !self.losses.explain(key, written.started, entry.at) => Err(format!(
                        "node {node} shows {key} = {version:?} at {started:?} and lacks {bound:?} at most; {} was \
                         acknowledged at {:?}",
                        written.version, written.acknowledged
                    )),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Versions 1 and 2 were acknowledged at 1 s and 2 s; a read at 3 s by a node that may be as old as `allowed`.
    fn check(losses_ms: &[u64], version: Option<u64>, stale: Option<u64>, allowed: Option<u64>) -> bool {
        judge_since(1_000, losses_ms, version, stale, allowed)
    }

    /// The same, the node having known since `known_at` what is allowed.
    fn judge_since(
        known_at: u64,
        losses_ms: &[u64],
        version: Option<u64>,
        stale: Option<u64>,
        allowed: Option<u64>,
    ) -> bool {
        let mut invariant = Staleness { losses: Losses::at(losses_ms), ..Staleness::default() };
        invariant.bounds.insert(1, vec![(ms(0), None), (ms(known_at), allowed.map(ms))]);
        let key = || "k".to_owned();
        for version in 1..=2 {
            let (started, at) = (ms(version * 1_000 - 10), ms(version * 1_000));
            let what = Observed::CopiedWritten { started, key: key(), version };
            invariant.observe(&Entry { at, who: 1008, what }).unwrap();
        }
        let what =
            Observed::CopyRead { started: ms(3_000), node: 1, key: key(), version, stale: stale.map(ms) };
        invariant.observe(&Entry { at: ms(3_010), who: 1008, what }).is_ok()
    }

    #[test]
    fn a_copy_is_as_old_as_it_says_or_younger() {
        assert!(check(&[], Some(2), Some(0), None) && check(&[], Some(2), None, None));
        assert!(check(&[], Some(1), Some(1_000), None), "the second was acknowledged after that");
        assert!(!check(&[], Some(1), Some(900), None));
        assert!(!check(&[], Some(1), None, None), "who has no copy is the primary");
        assert!(check(&[], None, Some(2_000), None) && !check(&[], None, Some(1_900), None));
        assert!(check(&[2_500], None, Some(0), None), "its partition was lost");
    }

    #[test]
    fn a_copy_is_no_older_than_is_allowed() {
        assert!(check(&[], Some(1), Some(1_500), Some(1_000)));
        assert!(!check(&[], Some(1), Some(1_500), Some(500)));
        assert!(judge_since(2_995, &[], Some(1), Some(1_500), Some(500)), "it heard of that a moment ago");
    }
}
