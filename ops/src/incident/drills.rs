//! Takes the traffic of drills out of the cluster's totals.
//!
//! A drill can have more keys and reads than the applications of a small cache. If they became part of the usual values, its
//! end would look like a loss, and a later incident would wait for a hit ratio that the applications never had.

use crate::{
    measure::set_ratio,
    series::{Metric, Signals},
};

/// Returns the signals with the keys, the commands and the hit ratio of the applications alone. A drill's tenant keeps its series.
pub(super) fn without_drills(all: &Signals) -> Signals {
    let value = |metric: Metric| all.get(&metric.id());
    let or_zero = |metric: Metric| value(metric).unwrap_or(0.0);
    let minus = |metric: Metric, of_drills: f64| value(metric).map(|total| (total - of_drills).max(0.0));
    let drill_hits = or_zero(Metric::DrillHits);
    let drill_misses = or_zero(Metric::DrillMisses);

    let mut signals = all.clone();
    signals.set(Metric::Keys.id(), minus(Metric::Keys, or_zero(Metric::DrillKeys)));
    // A drill writes each key that it has missed.
    signals.set(Metric::Calls.id(), minus(Metric::Calls, drill_hits + 2.0 * drill_misses));
    if drill_hits + drill_misses > 0.0 {
        let hits = minus(Metric::Hits, drill_hits).unwrap_or(0.0);
        let misses = minus(Metric::Misses, drill_misses).unwrap_or(0.0);
        signals.remove(&Metric::HitRatio.id());
        set_ratio(&mut signals, Metric::HitRatio.id(), hits, hits + misses);
    }
    signals
}
