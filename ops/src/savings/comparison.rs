//! Computes what Predis and a baseline cost, and the difference. Each formula is beside its description.

use super::{
    figure::{Figure, Input},
    prices::{Baseline, Field, Prices},
    usage::{LruCurve, Usage},
};
use predis_model::baselines::{Equivalent, MEMORY_MULTIPLES, REDIS_OVERHEAD_BYTES, lru_equivalent};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const HOUR_S: f64 = 3_600.0;
pub(super) const DAY_S: f64 = 86_400.0;
const MONTH_DAYS: f64 = 30.4;

/// The time that costs are stated for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Period {
    Day,
    #[default]
    Month,
    Year,
}

impl Period {
    pub(super) fn days(self) -> f64 {
        match self {
            Period::Day => 1.0,
            Period::Month => MONTH_DAYS,
            Period::Year => 365.0,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Period::Day => "day",
            Period::Month => "month",
            Period::Year => "year",
        }
    }
}

/// The figures of Predis, or those of the baseline.
#[derive(Clone)]
pub(super) struct Side {
    pub(super) hits: Figure,
    pub(super) hit_ratio: Figure,
    origin_reads: Figure,
    pub(super) latency_ms: Figure,
    origin_cost_per_day: Figure,
    pub(super) cache_cost_per_day: Figure,
}

impl Side {
    fn total_cost_per_day(&self) -> Figure {
        self.origin_cost_per_day.clone() + self.cache_cost_per_day.clone()
    }
}

/// Predis beside a baseline.
pub(super) struct Comparison {
    pub(super) predis: Side,
    pub(super) baseline: Side,
    kind: Baseline,
    setup: Figure,
    /// Whether the latencies rest on measured origin time, and not on the entered latency.
    pub(super) is_origin_time_measured: bool,
    has_price_per_hour: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Unit {
    Ratio,
    PerSecond,
    Milliseconds,
    Money,
}

/// One line of the table.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) label: String,
    pub(super) unit: Unit,
    pub(super) predis: Figure,
    pub(super) baseline: Figure,
    /// Predis minus the baseline.
    pub(super) difference: Figure,
    pub(super) formula: String,
    pub(super) missing: Vec<Input>,
}

/// When the net savings will have covered the migration cost.
#[derive(Debug, PartialEq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum Payback {
    After {
        days: f64,
    },
    /// There are no net savings.
    Never,
    Unknown {
        missing: BTreeSet<Input>,
    },
}

/// Returns what `reads` per second cost, which keep the origin busy for `seconds` per second. Either price is enough.
fn origin_cost_per_day(prices: &Prices, reads: Figure, seconds: Figure) -> Figure {
    let reads_per_day = reads * DAY_S / 1e6;
    match prices.get(Field::OriginHour) {
        None => reads_per_day * Figure::price(prices, Field::OriginMillion),
        Some(per_hour) => {
            reads_per_day * prices.get(Field::OriginMillion).unwrap_or(0.0)
                + seconds * DAY_S / HOUR_S * per_hour
        }
    }
}

/// Returns what all members cost. One that is down reports no memory, so it counts with the mean of the others.
fn cluster_cost_per_day(usage: &Usage, prices: &Prices) -> Figure {
    let members = usage.nodes.map(|up| up + usage.nodes_down);
    let scale = usage.nodes.filter(|up| *up > 0.0).zip(members).map_or(1.0, |(up, members)| members / up);
    let process_bytes = usage.memory_bytes.map(|bytes| scale * (bytes + usage.overhead_bytes.unwrap_or(0.0)));
    Figure::of(Input::Nodes, members) * 24.0 * Figure::price(prices, Field::NodeHour)
        + Figure::of(Input::Memory, process_bytes) / 1e9 * Figure::price(prices, Field::GigabyteMonth)
            / MONTH_DAYS
}

impl Comparison {
    pub(super) fn new(usage: &Usage, prices: &Prices, kind: Baseline) -> Comparison {
        let price = |field| Figure::price(prices, field);
        let hits = Figure::of(Input::Reads, usage.hits);
        let reads = hits.clone() + Figure::of(Input::Reads, usage.misses);
        let origin = usage.representative_origin();
        let has_price_per_hour = prices.get(Field::OriginHour).is_some();
        let side =
            |hits: Figure, measured_s: Option<Figure>, lookup_ms: Figure, cache_cost_per_day: Figure| {
                let busy_reads = Figure::of(Input::Reads, reads.value().filter(|reads| *reads > 0.0));
                let origin_reads = reads.clone() - hits.clone();
                let origin_s =
                    measured_s.unwrap_or_else(|| origin_reads.clone() * price(Field::OriginMs) / 1e3);
                Side {
                    latency_ms: lookup_ms + origin_s.clone() * 1e3 / busy_reads.clone(),
                    origin_cost_per_day: origin_cost_per_day(prices, origin_reads.clone(), origin_s),
                    hit_ratio: hits.clone() / busy_reads,
                    hits,
                    origin_reads,
                    cache_cost_per_day,
                }
            };
        let lookup_ms = price(Field::NetworkMs) + Figure::of(Input::Latency, usage.latency_us) / 1e3;
        let baseline_s = origin.map(|origin| Figure::of(Input::BaselineHits, origin.baseline_spent_s()));
        let baseline = if kind == Baseline::NoCache {
            side(0.0.into(), baseline_s, 0.0.into(), 0.0.into())
        } else {
            let estimate = hits.clone() - Figure::of(Input::BaselineHits, usage.hits_beyond_baseline);
            // The estimate comes from a sample, so it can exceed what is possible.
            let hits = estimate.combine(reads.clone(), |hits, reads| hits.min(reads).max(0.0));
            side(hits, baseline_s, lookup_ms.clone(), price(Field::RedisMonth) / MONTH_DAYS)
        };
        let spent_s = origin.map(|origin| origin.spent_s.into());
        Comparison {
            predis: side(hits, spent_s, lookup_ms, cluster_cost_per_day(usage, prices)),
            baseline,
            kind,
            setup: price(Field::Setup),
            is_origin_time_measured: origin.is_some(),
            has_price_per_hour,
        }
    }

    /// Returns by how much the origin costs less per day than with the baseline.
    pub(super) fn origin_savings_per_day(&self) -> Figure {
        self.baseline.origin_cost_per_day.clone() - self.predis.origin_cost_per_day.clone()
    }

    /// Returns by how much the origin and the cache together cost less per day than with the baseline.
    pub(super) fn net_savings_per_day(&self) -> Figure {
        self.baseline.total_cost_per_day() - self.predis.total_cost_per_day()
    }

    pub(super) fn payback(&self) -> Payback {
        let net = self.net_savings_per_day();
        if net.value().is_some_and(|net| net <= 0.0) {
            return Payback::Never;
        }
        let days = self.setup.clone() / net;
        match days.value() {
            Some(days) => Payback::After { days },
            None => Payback::Unknown { missing: days.missing().collect() },
        }
    }

    pub(super) fn rows(&self, period: Period) -> Vec<Row> {
        let row = |name, label: &str, unit, formula: String, figure: &dyn Fn(&Side) -> Figure| {
            let is_cost = unit == Unit::Money;
            let [predis, baseline] = [&self.predis, &self.baseline]
                .map(|side| figure(side) * if is_cost { period.days() } else { 1.0 });
            let difference = predis.clone() - baseline.clone();
            let label = if is_cost { format!("{label} per {}", period.name()) } else { label.to_owned() };
            Row {
                name,
                label,
                unit,
                missing: difference.missing().collect(),
                predis,
                baseline,
                difference,
                formula,
            }
        };
        let for_redis = |text| if self.kind == Baseline::NoCache { "" } else { text };
        let days = if period == Period::Day { "1 day".to_owned() } else { format!("{} days", period.days()) };
        let origin_time = if self.is_origin_time_measured {
            "measured origin time ÷ reads"
        } else {
            "(1 − hit ratio) × origin latency"
        };
        let per_hour = if self.has_price_per_hour { " + hours of origin time × cost per hour" } else { "" };
        vec![
            row(
                "hit_ratio",
                "Hit ratio",
                Unit::Ratio,
                format!(
                    "hits ÷ reads{}",
                    for_redis("; Redis is simulated with the same traffic and resident memory")
                ),
                &|side| side.hit_ratio.clone(),
            ),
            row("origin_reads", "Origin reads", Unit::PerSecond, "reads − hits".to_owned(), &|side| {
                side.origin_reads.clone()
            }),
            row(
                "read_latency",
                "Mean read latency",
                Unit::Milliseconds,
                format!("round trip + command time + {origin_time}"),
                &|side| side.latency_ms.clone(),
            ),
            row(
                "origin_cost",
                "Origin cost",
                Unit::Money,
                format!("origin reads in {days} × cost per million ÷ 1,000,000{per_hour}"),
                &|side| side.origin_cost_per_day.clone(),
            ),
            row(
                "cache_cost",
                "Cache cost",
                Unit::Money,
                format!(
                    "node-hours in {days} × cost per node-hour + GB-months of the processes × memory cost{}",
                    for_redis("; for Redis, the cost that you entered")
                ),
                &|side| side.cache_cost_per_day.clone(),
            ),
            row("total_cost", "Total cost", Unit::Money, "origin cost + cache cost".to_owned(), &|side| {
                side.total_cost_per_day()
            }),
        ]
    }
}

/// How the true value relates to a stated one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Bound {
    About,
    MoreThan,
    LessThan,
}

/// The hit ratio that LRU would have had with some amount of memory.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct CurvePoint {
    bytes: f64,
    hit_ratio: f64,
}

/// The memory that LRU would need for the hit ratio that Predis had.
#[derive(Debug, PartialEq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum LruMemory {
    Measured {
        bound: Bound,
        bytes: f64,
        /// The memory that Predis's processes used.
        predis_bytes: f64,
        /// `bytes` divided by `predis_bytes`.
        multiple: f64,
        /// The same ratio for the memory of keys alone.
        key_multiple: f64,
        curve: Vec<CurvePoint>,
    },
    /// No tenant was full, so every policy would have kept the same keys.
    NotFull,
    Unknown {
        missing: Input,
    },
}

impl LruMemory {
    pub(super) fn new(usage: &Usage, curve: Option<&LruCurve>) -> LruMemory {
        let Some(curve) = curve else { return LruMemory::Unknown { missing: Input::BaselineHits } };
        if curve.scaled_bytes == 0.0 {
            return LruMemory::NotFull;
        }
        let Some((hits, misses)) = usage.hits.zip(usage.misses).filter(|(hits, misses)| hits + misses > 0.0)
        else {
            return LruMemory::Unknown { missing: Input::Reads };
        };
        let Some(mean_bytes) = usage.memory_bytes else {
            return LruMemory::Unknown { missing: Input::Memory };
        };
        // The mean is lower if the cache was still filling for a part of the time.
        let key_bytes = mean_bytes.max(curve.scaled_bytes);
        let overhead_bytes = usage.overhead_bytes.unwrap_or(0.0);
        let predis_bytes = key_bytes + overhead_bytes;
        let lru_overhead_bytes = overhead_bytes.min(usage.nodes.unwrap_or(0.0) * REDIS_OVERHEAD_BYTES as f64);
        let reads = hits + misses;
        // Tenants that are not full would gain nothing from more memory, so only that of the others is scaled.
        let bytes_at = |factor: f64| lru_overhead_bytes + key_bytes + (factor - 1.0) * curve.scaled_bytes;
        let equivalent = lru_equivalent(&curve.lead, reads);
        let bytes = bytes_at(equivalent.factor());
        let points = MEMORY_MULTIPLES.iter().zip(curve.lead).map(|(multiple, lead)| CurvePoint {
            bytes: bytes_at(multiple.factor),
            hit_ratio: ((hits - lead) / reads).clamp(0.0, 1.0),
        });
        let bound = match equivalent {
            Equivalent::About(_) => Bound::About,
            Equivalent::MoreThan(_) => Bound::MoreThan,
            Equivalent::LessThan(_) => Bound::LessThan,
        };
        LruMemory::Measured {
            bound,
            bytes,
            predis_bytes,
            multiple: bytes / predis_bytes,
            key_multiple: (bytes - lru_overhead_bytes) / key_bytes,
            curve: points.collect(),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::savings::usage::OriginUsage;

    /// 10,000 reads per second, of which Predis hits 9,000 and Redis 8,500, on three nodes with 20 GB.
    pub(in crate::savings) const USAGE: Usage = Usage {
        hits: Some(9_000.0),
        misses: Some(1_000.0),
        hits_beyond_baseline: Some(500.0),
        nodes: Some(3.0),
        nodes_down: 0.0,
        memory_bytes: Some(20e9),
        overhead_bytes: None,
        latency_us: Some(100.0),
        origin: None,
    };

    /// Adds misses that take 4 ms on average. Those of Redis would take 5 s more per second.
    pub(in crate::savings) fn with_origin(usage: Usage, measured_misses: f64) -> Usage {
        let origin = Some(OriginUsage::new(9_000.0, [4.0, 0.0, 96.0, measured_misses, 9_000.0]));
        Usage { origin, ..usage }.with_lead(usage.hits_beyond_baseline, Some(5.0))
    }

    pub(in crate::savings) fn prices() -> Prices {
        let values = [
            (Field::OriginMillion, 0.25),
            (Field::NodeHour, 0.5),
            (Field::GigabyteMonth, 1.52),
            (Field::RedisMonth, 912.0),
            (Field::Setup, 1_900.0),
            (Field::OriginMs, 10.0),
            (Field::NetworkMs, 0.4),
        ];
        Prices { values: values.into(), ..Prices::default() }
    }

    #[track_caller]
    pub(in crate::savings) fn assert_close(found: Option<f64>, expected: f64) {
        assert!(found.is_some_and(|found| (found - expected).abs() < 1e-6), "{found:?} is not {expected}");
    }

    #[track_caller]
    fn assert_rows(rows: &[Row], expected: [[f64; 3]; 6]) {
        assert_eq!(rows.len(), expected.len());
        for (row, expected) in rows.iter().zip(expected) {
            for (figure, expected) in [&row.predis, &row.baseline, &row.difference].into_iter().zip(expected)
            {
                assert_close(figure.value(), expected);
            }
        }
    }

    fn payback_days(comparison: &Comparison) -> Option<f64> {
        if let Payback::After { days } = comparison.payback() { Some(days) } else { None }
    }

    #[test]
    fn against_redis_only_the_difference_pays_back() {
        // Per day, 1,000 reads a second are 86.4 million and cost 21.60. The nodes cost 36, their memory 1, and Redis 30.
        let comparison = Comparison::new(&USAGE, &prices(), Baseline::Lru);
        let expected = [
            [0.9, 0.85, 0.05],
            [1_000.0, 1_500.0, -500.0],
            [1.5, 2.0, -0.5],
            [21.6, 32.4, -10.8],
            [37.0, 30.0, 7.0],
            [58.6, 62.4, -3.8],
        ];
        assert_rows(&comparison.rows(Period::Day), expected);
        assert_close(payback_days(&comparison), 500.0);
        assert_close(comparison.rows(Period::Month)[4].baseline.value(), 912.0);
    }

    #[test]
    fn without_a_cache_every_read_goes_to_the_origin() {
        let comparison = Comparison::new(&USAGE, &prices(), Baseline::NoCache);
        let expected = [
            [0.9, 0.0, 0.9],
            [1_000.0, 10_000.0, -9_000.0],
            [1.5, 10.0, -8.5],
            [7_884.0, 78_840.0, -70_956.0],
            [13_505.0, 0.0, 13_505.0],
            [21_389.0, 78_840.0, -57_451.0],
        ];
        assert_rows(&comparison.rows(Period::Year), expected);
        assert_close(payback_days(&comparison), 1_900.0 / 157.4);
    }

    #[test]
    fn measured_origin_time_replaces_the_entered_latency_if_it_covers_most_misses() {
        for (measured_misses, expected) in [(1_000.0, [0.9, 1.4]), (400.0, [1.5, 2.0])] {
            let usage = with_origin(USAGE, measured_misses);
            let comparison = Comparison::new(&usage, &prices(), Baseline::Lru);
            assert_close(comparison.predis.latency_ms.value(), expected[0]);
            assert_close(comparison.baseline.latency_ms.value(), expected[1]);
        }
    }

    #[test]
    fn fewer_hits_can_save_money_at_a_price_per_hour() {
        let usage = with_origin(Usage { hits_beyond_baseline: Some(-500.0), ..USAGE }, 1_000.0);
        let mut prices = prices();
        let savings =
            |prices: &Prices| Comparison::new(&usage, prices, Baseline::Lru).origin_savings_per_day().value();
        assert_close(savings(&prices), -10.8);
        // Five seconds a second are 120 hours a day.
        prices.values.insert(Field::OriginHour, 0.5);
        assert_close(savings(&prices), 60.0 - 10.8);
        prices.values.remove(&Field::OriginMillion);
        assert_close(savings(&prices), 60.0);
    }

    #[test]
    fn a_node_that_is_down_costs_as_much_as_before() {
        let usage =
            Usage { nodes: Some(2.0), nodes_down: 1.0, memory_bytes: Some(20e9 * 2.0 / 3.0), ..USAGE };
        assert_close(
            Comparison::new(&usage, &prices(), Baseline::Lru).predis.cache_cost_per_day.value(),
            37.0,
        );
    }

    #[test]
    fn a_loss_never_pays_back_whatever_the_migration_cost() {
        let mut prices = prices();
        prices.values.remove(&Field::Setup);
        let usage = Usage { hits_beyond_baseline: Some(-2_000.0), ..USAGE };
        let comparison = Comparison::new(&usage, &prices, Baseline::Lfu);
        assert_close(comparison.baseline.hit_ratio.value(), 1.0);
        assert_close(comparison.net_savings_per_day().value(), -28.6);
        assert_eq!(comparison.payback(), Payback::Never);
    }

    #[test]
    fn a_figure_names_exactly_the_inputs_that_it_lacks() {
        let mut prices = prices();
        prices.values.retain(|field, _| ![Field::RedisMonth, Field::NetworkMs].contains(field));
        let usage = Usage { hits_beyond_baseline: None, ..USAGE };
        let missing = |baseline| -> Vec<Vec<Input>> {
            Comparison::new(&usage, &prices, baseline)
                .rows(Period::Day)
                .into_iter()
                .map(|row| row.missing)
                .collect()
        };
        let (redis, network, hits) =
            (Input::Price(Field::RedisMonth), Input::Price(Field::NetworkMs), Input::BaselineHits);
        assert_eq!(missing(Baseline::NoCache).concat(), [network]);
        assert_eq!(
            missing(Baseline::Lru),
            [&[hits][..], &[hits], &[network, hits], &[hits], &[redis], &[redis, hits]]
        );
        let comparison = Comparison::new(&usage, &prices, Baseline::Lru);
        assert_eq!(comparison.payback(), Payback::Unknown { missing: [redis, hits].into() });
        assert_close(comparison.predis.total_cost_per_day().value(), 58.6);
    }

    #[test]
    fn an_idle_cluster_has_costs_but_no_hit_ratio() {
        let usage = Usage { hits: Some(0.0), misses: Some(0.0), ..USAGE };
        let comparison = Comparison::new(&usage, &prices(), Baseline::NoCache);
        assert_eq!(comparison.rows(Period::Day)[0].missing, [Input::Reads]);
        assert_close(comparison.net_savings_per_day().value(), -37.0);
    }

    #[test]
    fn memory_beyond_the_keys_counts_against_predis() {
        let usage = Usage { overhead_bytes: Some(20e9), ..USAGE };
        assert_close(
            Comparison::new(&usage, &prices(), Baseline::Lru).predis.cache_cost_per_day.value(),
            38.0,
        );
        let lead = MEMORY_MULTIPLES.map(|multiple| 1_000.0 * (2.0 - multiple.factor));
        let LruMemory::Measured { multiple, key_multiple, .. } =
            LruMemory::new(&usage, Some(&LruCurve { lead, scaled_bytes: 20e9 }))
        else {
            panic!("the memory was not measured");
        };
        assert_close(Some(multiple), 1.0 + 3.0 * REDIS_OVERHEAD_BYTES as f64 / 40e9);
        assert_close(Some(key_multiple), 2.0);
    }

    #[test]
    fn only_the_memory_of_full_tenants_is_scaled() {
        let measure = |crossing: f64, scaled_bytes| {
            let lead = MEMORY_MULTIPLES.map(|multiple| 1_000.0 * (crossing - multiple.factor));
            match LruMemory::new(&USAGE, Some(&LruCurve { lead, scaled_bytes })) {
                LruMemory::Measured { bound, bytes, multiple, .. } => Ok((bound, bytes.round(), multiple)),
                other => Err(other),
            }
        };
        assert_eq!(measure(2.0, 20e9), Ok((Bound::About, 40e9, 2.0)));
        assert_eq!(measure(2.0, 30e9), Ok((Bound::About, 60e9, 2.0)));
        assert_eq!(measure(2.0, 5e9), Ok((Bound::About, 25e9, 1.25)));
        assert_eq!(measure(9.0, 10e9), Ok((Bound::MoreThan, 90e9, 4.5)));
        assert_eq!(measure(1.0, 0.0), Err(LruMemory::NotFull));
        assert_eq!(LruMemory::new(&USAGE, None), LruMemory::Unknown { missing: Input::BaselineHits });
    }
}
