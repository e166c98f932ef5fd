//! What the comparison means for the business: return, speedup, revenue, training time and GPU utilization.
//!
//! The user's assumptions describe the present, with Predis, so they stay true whichever baseline is selected. What the
//! baseline would have done follows from them and from the measured origin time.

use super::{
    comparison::{Comparison, Period},
    figure::{Figure, Input},
    prices::{Field, Prices},
};
use serde::Serialize;

/// The latency for which the user states the change of revenue.
const REVENUE_STEP_MS: f64 = 100.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum OutcomeUnit {
    Percent,
    /// A factor, which is 1 if there is no difference.
    Times,
    Money,
    /// A difference of two percentages.
    PercentagePoints,
}

/// One result. A higher value is better for Predis.
#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    pub(super) name: &'static str,
    pub(super) label: String,
    pub(super) unit: OutcomeUnit,
    /// The lower end of the range.
    pub(super) value: Figure,
    pub(super) upper_end: Figure,
    pub(super) formula: &'static str,
    pub(super) missing: Vec<Input>,
    /// Why there is no value although no input is missing.
    pub(super) undefined: Option<&'static str>,
}

/// How an outcome is computed and described.
struct Definition {
    name: &'static str,
    label: &'static str,
    unit: OutcomeUnit,
    formula: &'static str,
    /// What makes the formula divide by zero.
    undefined: &'static str,
    compute: fn(&Scenario<'_>) -> Figure,
}

const NO_READ_TIME: &str = "Reads take no time";

const DEFINITIONS: [Definition; 5] = [
    Definition {
        name: "roi",
        label: "ROI",
        unit: OutcomeUnit::Percent,
        formula: "net savings ÷ Predis's cache cost; without revenue and the migration cost",
        undefined: "Predis costs nothing at these prices",
        compute: |scenario| scenario.roi() * 100.0,
    },
    Definition {
        name: "speedup",
        label: "Read speedup",
        unit: OutcomeUnit::Times,
        formula: "baseline's mean read latency ÷ Predis's",
        undefined: NO_READ_TIME,
        compute: |scenario| scenario.speedup(),
    },
    Definition {
        name: "revenue_impact",
        label: "Revenue impact",
        unit: OutcomeUnit::Money,
        formula: "revenue × change per 100 ms × reads per request × latency saved per read ÷ 100 ms; at most the revenue",
        undefined: NO_READ_TIME,
        compute: |scenario| scenario.revenue_impact(),
    },
    Definition {
        name: "training_time_reduction",
        label: "Training time reduction",
        unit: OutcomeUnit::Percent,
        formula: "1 − 1 ÷ (1 − waiting share + waiting share × read speedup)",
        undefined: NO_READ_TIME,
        compute: |scenario| scenario.training_time_reduction() * 100.0,
    },
    Definition {
        name: "gpu_utilization_gain",
        label: "GPU utilization gain",
        unit: OutcomeUnit::PercentagePoints,
        formula: "GPU utilization × training time reduction",
        undefined: NO_READ_TIME,
        compute: |scenario| scenario.gpu_utilization_gain() * 100.0,
    },
];

/// Returns all outcomes, given the comparisons at the lower and the upper end of the savings.
pub(super) fn outcomes(ends: [&Comparison; 2], prices: &Prices, period: Period) -> Vec<Outcome> {
    let scenarios = ends.map(|comparison| Scenario { comparison, prices, period });
    let outcome = |definition: &Definition| {
        let [value, upper_end] = scenarios.each_ref().map(definition.compute);
        let missing: Vec<Input> = value.missing().collect();
        Outcome {
            name: definition.name,
            label: match definition.unit {
                OutcomeUnit::Money => format!("{} per {}", definition.label, period.name()),
                _ => definition.label.to_owned(),
            },
            unit: definition.unit,
            undefined: (value.value().is_none() && missing.is_empty()).then_some(definition.undefined),
            formula: definition.formula,
            value,
            upper_end,
            missing,
        }
    };
    DEFINITIONS.iter().map(outcome).collect()
}

/// One end of the range, with the user's assumptions. Shares are fractions of 1.
struct Scenario<'a> {
    comparison: &'a Comparison,
    prices: &'a Prices,
    period: Period,
}

impl Scenario<'_> {
    fn entered(&self, field: Field) -> Figure {
        Figure::price(self.prices, field)
    }

    fn entered_share(&self, field: Field) -> Figure {
        self.entered(field) / 100.0
    }

    /// Returns the mean read latencies of Predis and of the baseline. An entered origin latency does not count here, because
    /// a result would then rest on assumptions alone.
    fn latencies_ms(&self) -> [Figure; 2] {
        let Comparison { predis, baseline, is_origin_time_measured, .. } = self.comparison;
        [predis, baseline].map(|side| {
            if *is_origin_time_measured {
                side.latency_ms.clone()
            } else {
                Figure::of(Input::OriginTime, None) + self.entered(Field::NetworkMs)
            }
        })
    }

    fn roi(&self) -> Figure {
        self.comparison.net_savings_per_day() / self.comparison.predis.cache_cost_per_day.clone()
    }

    fn speedup(&self) -> Figure {
        let [predis_ms, baseline_ms] = self.latencies_ms();
        baseline_ms / predis_ms
    }

    fn revenue_impact(&self) -> Figure {
        let [predis_ms, baseline_ms] = self.latencies_ms();
        let saved_ms = (baseline_ms - predis_ms) * self.entered(Field::ReadsPerRequest);
        let share = saved_ms / REVENUE_STEP_MS * self.entered_share(Field::RevenuePercentPer100Ms);
        let revenue = self.entered(Field::RevenueMonth) / Period::Month.days() * self.period.days();
        // The baseline cannot earn less than nothing. A loss has the same limit, because the linear rule means nothing beyond it.
        revenue.combine(share, |revenue, share| revenue * share.clamp(-1.0, 1.0))
    }

    /// Returns the share of the baseline's training time that Predis saves. By Amdahl's law, only the waiting gets shorter.
    fn training_time_reduction(&self) -> Figure {
        self.entered_share(Field::TrainingWaitPercent).combine(self.speedup(), |waiting, speedup| {
            let baseline_time = 1.0 - waiting + waiting * speedup;
            // An infinite speedup must not look like a reduction by 100%.
            if baseline_time.is_finite() { 1.0 - 1.0 / baseline_time } else { f64::NAN }
        })
    }

    /// The GPUs do the same work in either case, so their utilization is inversely proportional to the training time. The
    /// baseline's stays within 100%, because the form rejects a utilization that leaves no room for the waiting.
    fn gpu_utilization_gain(&self) -> Figure {
        self.entered_share(Field::GpuPercent) * self.training_time_reduction()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::savings::{
        comparison::tests::{USAGE, assert_close, prices, with_origin},
        prices::Baseline,
        usage::{OriginUsage, Usage},
    };
    use proptest::prelude::*;

    /// The prices of the other tests, with all assumptions.
    fn assumptions() -> Prices {
        let mut prices = prices();
        prices.values.extend([
            (Field::RevenueMonth, 304_000.0),
            (Field::RevenuePercentPer100Ms, 1.0),
            (Field::ReadsPerRequest, 20.0),
            (Field::TrainingWaitPercent, 18.0),
            (Field::GpuPercent, 66.0),
        ]);
        prices
    }

    fn compute(usage: &Usage, prices: &Prices, baseline: Baseline) -> Vec<Outcome> {
        let comparison = Comparison::new(usage, prices, baseline);
        outcomes([&comparison; 2], prices, Period::Day)
    }

    #[track_caller]
    fn assert_values(outcomes: &[Outcome], expected: [f64; 5]) {
        for (outcome, expected) in outcomes.iter().zip(expected) {
            assert_close(outcome.value.value(), expected);
        }
    }

    fn measured() -> Usage {
        with_origin(USAGE, 1_000.0)
    }

    #[test]
    fn the_outcomes_follow_from_the_measured_origin_time() {
        // A read takes 0.9 ms instead of 1.4, so a request takes 10 ms less, and training with Redis 1.1 times as long.
        let against_redis = compute(&measured(), &assumptions(), Baseline::Lru);
        assert_values(&against_redis, [380.0 / 37.0, 14.0 / 9.0, 10.0, 100.0 / 11.0, 6.0]);
        assert_eq!(against_redis[2].label, "Revenue impact per day");

        // Without a cache, a read takes 10 ms, and training 2.82 times as long.
        let usage = measured().with_lead(USAGE.hits, Some(96.0));
        let reduction = 1.82 / 2.82;
        let expected = [15_740.0 / 37.0, 100.0 / 9.0, 182.0, 100.0 * reduction, 66.0 * reduction];
        assert_values(&compute(&usage, &assumptions(), Baseline::NoCache), expected);
    }

    #[test]
    fn a_better_baseline_makes_them_negative() {
        // Redis would take 0.6 ms a read, and training 0.94 times as long.
        let usage = measured().with_lead(Some(-500.0), Some(-3.0));
        let expected = [-1_780.0 / 37.0, 2.0 / 3.0, -6.0, -600.0 / 94.0, -396.0 / 94.0];
        assert_values(&compute(&usage, &assumptions(), Baseline::Lru), expected);
    }

    #[test]
    fn each_outcome_needs_exactly_its_inputs() {
        let dependents = |field| -> Vec<&str> {
            let mut prices = assumptions();
            prices.values.remove(&field);
            let mut outcomes = compute(&measured(), &prices, Baseline::Lru);
            outcomes.retain(|outcome| outcome.value.value().is_none());
            assert!(outcomes.iter().all(|it| it.missing == [Input::Price(field)] && it.undefined.is_none()));
            outcomes.iter().map(|outcome| outcome.name).collect()
        };
        assert_eq!(dependents(Field::NodeHour), ["roi"]);
        for field in [Field::RevenueMonth, Field::RevenuePercentPer100Ms, Field::ReadsPerRequest] {
            assert_eq!(dependents(field), ["revenue_impact"]);
        }
        assert_eq!(
            dependents(Field::TrainingWaitPercent),
            ["training_time_reduction", "gpu_utilization_gain"]
        );
        assert_eq!(dependents(Field::GpuPercent), ["gpu_utilization_gain"]);
        assert_eq!(dependents(Field::NetworkMs).len(), 4);
        assert!(dependents(Field::OriginMs).is_empty() && dependents(Field::Setup).is_empty());
    }

    #[test]
    fn an_entered_origin_latency_does_not_replace_the_measurement() {
        for usage in [USAGE, with_origin(USAGE, 400.0)] {
            for outcome in &compute(&usage, &assumptions(), Baseline::Lru)[1..] {
                assert_eq!((outcome.value.value(), &outcome.missing[..]), (None, &[Input::OriginTime][..]));
            }
        }
    }

    #[test]
    fn a_divisor_of_zero_is_explained() {
        let mut prices = assumptions();
        prices
            .values
            .extend([Field::NodeHour, Field::GigabyteMonth, Field::NetworkMs].map(|field| (field, 0.0)));
        let origin = Some(OriginUsage::new(9_000.0, [0.0, 0.0, 96.0, 0.0, 9_000.0]));
        let usage = Usage { misses: Some(0.0), latency_us: Some(0.0), origin, ..USAGE };
        let outcomes = compute(&usage.with_lead(Some(500.0), Some(5.0)), &prices, Baseline::Lru);
        let reasons: Vec<_> = outcomes.iter().map(|outcome| outcome.undefined).collect();
        let no_time = Some(NO_READ_TIME);
        assert_eq!(reasons, [Some("Predis costs nothing at these prices"), no_time, None, no_time, no_time]);
    }

    proptest! {
        #[test]
        fn no_outcome_exceeds_what_is_possible(
            lead_s in -1e3..1e3f64,
            waiting in 0.0..=100.0f64,
            busy in 0.0..=1.0f64,
            reads_per_request in 0.0..1e6f64,
        ) {
            let gpu = busy * (100.0 - waiting);
            let mut prices = assumptions();
            prices.values.extend([
                (Field::TrainingWaitPercent, waiting),
                (Field::GpuPercent, gpu),
                (Field::ReadsPerRequest, reads_per_request),
            ]);
            let outcomes = compute(&measured().with_lead(Some(0.0), Some(lead_s)), &prices, Baseline::Lru);
            let [speedup, revenue, reduction, gain] = [1, 2, 3, 4].map(|index| outcomes[index].value.value().unwrap());
            // The baseline spends between no origin time and that of all reads.
            prop_assert!((0.5 / 0.9 - 1e-9..=10.5 / 0.9 + 1e-9).contains(&speedup));
            prop_assert!(revenue.abs() <= 10_000.0 + 1e-6);
            let baseline_time = 100.0 / (1.0 - reduction / 100.0);
            prop_assert!(reduction < 100.0 && baseline_time >= 100.0 - waiting - 1e-9);
            prop_assert!((0.0..=100.0 + 1e-9).contains(&(gpu - gain)));
        }
    }
}
