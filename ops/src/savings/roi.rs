//! The reply of `GET /api/roi` and the form of `POST /roi`. Programs depend on their names, so they must not change.
//!
//! Both of the reply's columns are compared with no cache, and both have the costs of this cluster.

use super::{
    amount,
    comparison::{Comparison, DAY_S, Period, Side},
    figure::Figure,
    prices::{Baseline, Field, Prices},
    usage::{Means, Usage},
};
use serde::Serialize;
use std::collections::BTreeMap;

/// The fields that these routes know, in the order of the reply.
pub(super) const FIELDS: [Field; 6] = [
    Field::OriginMillion,
    Field::OriginMs,
    Field::NetworkMs,
    Field::NodeHour,
    Field::GigabyteMonth,
    Field::Setup,
];

#[derive(Serialize)]
pub(super) struct Roi {
    measured_s: Option<f64>,
    figures: Vec<RoiFigure>,
    assumptions: Vec<Assumption>,
    is_example: bool,
}

#[derive(Serialize)]
struct RoiFigure {
    name: &'static str,
    label: &'static str,
    predis: Option<f64>,
    lru: Option<f64>,
}

#[derive(Serialize)]
struct Assumption {
    name: Field,
    words: &'static str,
    value: Option<f64>,
}

impl Roi {
    /// The column `lru` is an exact LRU with the same budget, which would have missed `hits_beyond_lru` more.
    pub(super) fn new(
        means: &Means,
        hits_beyond_lru: Option<f64>,
        gpu_utilization: Option<f64>,
        prices: &Prices,
    ) -> Roi {
        let price = |field| Figure::price(prices, field);
        // The speedup is defined by the entered latency.
        let usage = Usage { origin: None, hits_beyond_baseline: hits_beyond_lru, ..means.usage.estimate };
        let Comparison { predis, baseline: lru, .. } = Comparison::new(&usage, prices, Baseline::Lru);
        let figure = |name, label, value: &dyn Fn(&Side) -> Option<f64>| RoiFigure {
            name,
            label,
            predis: value(&predis),
            lru: value(&lru),
        };
        let cost = || predis.cache_cost_per_day.clone();
        let saved = |side: &Side| side.hits.clone() * DAY_S / 1e6 * price(Field::OriginMillion);
        let net = |side: &Side| saved(side) - cost();
        let per = |period: Period, per_day: Figure| (per_day * period.days()).value();
        let figures = vec![
            figure("Load taken off the origin, %", "Origin offload, %", &|side| {
                (side.hit_ratio.clone() * 100.0).value()
            }),
            figure("Reads that the origin is spared, a second", "Origin reads avoided per second", &|side| {
                side.hits.value()
            }),
            figure("Speed-up of a read", "Read speedup", &|side| {
                (price(Field::OriginMs) / side.latency_ms.clone()).value()
            }),
            figure("Savings a day", "Savings per day", &|side| per(Period::Day, saved(side))),
            figure("Savings a month", "Savings per month", &|side| per(Period::Month, saved(side))),
            figure("Savings a year", "Savings per year", &|side| per(Period::Year, saved(side))),
            figure("Cost a month", "Cost per month", &|_| per(Period::Month, cost())),
            figure("Return net of cost, a month", "Net savings per month", &|side| {
                per(Period::Month, net(side))
            }),
            figure("Return net of cost, %", "Return on cost, %", &|side| {
                (net(side) * 100.0 / cost()).value()
            }),
            figure("Payback, days", "Payback, days", &|side| {
                Some(prices.get(Field::Setup)? / net(side).value().filter(|net| *net > 0.0)?)
            }),
            figure("GPU use, %", "GPU utilization, %", &|_| gpu_utilization.map(|share| 100.0 * share)),
        ];
        let assumptions =
            FIELDS.map(|name| Assumption { name, words: name.label(), value: prices.get(name) });
        Roi {
            measured_s: means.measured_s,
            figures,
            assumptions: assumptions.into(),
            is_example: prices.is_example,
        }
    }
}

/// Reads a URL-encoded form. Programs send it, so it takes only plain numbers.
pub(super) fn parse_form(body: &[u8]) -> Result<BTreeMap<Field, f64>, String> {
    let form: BTreeMap<_, _> = form_urlencoded::parse(body).collect();
    let mut values = BTreeMap::new();
    for field in FIELDS {
        let name = field.name();
        let Some(text) = form.get(name).filter(|text| !text.trim().is_empty()) else { continue };
        let value = text.trim().parse().ok().filter(|value| (0.0..amount::LIMIT).contains(value));
        let value =
            value.ok_or_else(|| format!("{name} must be a non-negative number below 1e15, got {text:?}"))?;
        values.insert(field, value);
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::savings::bounds::Bounds;
    use crate::savings::comparison::tests::{USAGE, assert_close, prices};

    const MEANS: Means = Means {
        usage: Bounds { low: USAGE, estimate: USAGE, high: USAGE },
        measured_s: Some(60.0),
        baseline_measured_s: Some(60.0),
        origin_measured_s: None,
    };

    #[test]
    fn the_figures_keep_their_names_and_meanings() {
        // Per day, 9,000 hits a second save 194.40, 8,500 save 183.60, and the cluster costs 37.
        let expected = [
            ("Load taken off the origin, %", 90.0, 85.0),
            ("Reads that the origin is spared, a second", 9_000.0, 8_500.0),
            ("Speed-up of a read", 10.0 / 1.5, 5.0),
            ("Savings a day", 194.4, 183.6),
            ("Savings a month", 5_909.76, 5_581.44),
            ("Savings a year", 70_956.0, 67_014.0),
            ("Cost a month", 1_124.8, 1_124.8),
            ("Return net of cost, a month", 4_784.96, 4_456.64),
            ("Return net of cost, %", 15_740.0 / 37.0, 14_660.0 / 37.0),
            ("Payback, days", 1_900.0 / 157.4, 1_900.0 / 146.6),
            ("GPU use, %", 25.0, 25.0),
        ];
        let figures = Roi::new(&MEANS, USAGE.hits_beyond_baseline, Some(0.25), &prices()).figures;
        assert_eq!(figures.len(), expected.len());
        for (figure, (name, predis, lru)) in figures.iter().zip(expected) {
            assert_eq!(figure.name, name);
            assert_close(figure.predis, predis);
            assert_close(figure.lru, lru);
        }
    }

    #[test]
    fn without_prices_only_the_measurements_have_values() {
        let roi = serde_json::json!(Roi::new(&MEANS, USAGE.hits_beyond_baseline, None, &Prices::default()));
        let has_value =
            roi["figures"].as_array().unwrap().iter().filter(|figure| !figure["predis"].is_null());
        assert_eq!(has_value.count(), 2);
        let expected =
            serde_json::json!({"name": "origin_ms", "words": "Origin read latency, ms", "value": null});
        assert_eq!(roi["assumptions"][1], expected);
    }

    #[test]
    fn the_form_takes_only_plain_numbers() {
        assert_eq!(parse_form(b"setup=+1.5&node_hour=&other=x"), Ok([(Field::Setup, 1.5)].into()));
        for text in ["-1", "NaN", "1,5", "1e15", "<b>"] {
            let message = parse_form(format!("setup={text}").as_bytes()).unwrap_err();
            assert!(message.starts_with("setup must be a non-negative number"), "{message}");
        }
    }
}
