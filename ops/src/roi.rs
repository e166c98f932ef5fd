//! What the cache is worth: measured rates times its user's prices. A figure whose input is missing is missing.

use crate::history::History;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Name and words. None has a default: they would be invented.
pub(crate) const ASSUMPTIONS: [(&str, &str); 6] = [
    ("origin_million", "Cost per million origin reads"),
    ("origin_ms", "Origin read latency, ms"),
    ("network_ms", "Round-trip time to the cache, ms"),
    ("node_hour", "Cost per node-hour"),
    ("gigabyte_month", "Additional memory cost per GB-month"),
    ("setup", "One-time migration cost"),
];

/// Returns the text that the page shows for a figure. Clients of `/api/roi` look figures up by `name`, so names are stable.
fn label(name: &str) -> &str {
    match name {
        "Load taken off the origin, %" => "Origin offload, %",
        "Reads that the origin is spared, a second" => "Origin reads avoided per second",
        "Speed-up of a read" => "Read speedup",
        "Savings a day" => "Savings per day",
        "Savings a month" => "Savings per month",
        "Savings a year" => "Savings per year",
        "Cost a month" => "Cost per month",
        "Return net of cost, a month" => "Net savings per month",
        "Return net of cost, %" => "Return on cost, %",
        "GPU use, %" => "GPU utilization, %",
        name => name,
    }
}

pub(crate) fn figures(history: &History, given: &BTreeMap<String, f64>, now: f64) -> Value {
    let (mean, given) = (
        |series: &str| history.mean(series, now).map(|(mean, _)| mean),
        |name: &str| given.get(name).copied(),
    );
    let reads =
        mean("hits").zip(mean("misses")).map(|(hits, misses)| hits + misses).filter(|reads| *reads > 0.0);
    let cost = || {
        Some(
            mean("nodes_up")? * 24.0 * given("node_hour")?
                + mean("memory_bytes")? / 1e9 * given("gigabyte_month")? / 30.4,
        )
    };
    let column = |hits: Option<f64>| {
        let ratio = || Some(hits? / reads?);
        let saved = |days: f64| Some(hits? * 86_400.0 * days / 1e6 * given("origin_million")?);
        let net = || Some(saved(1.0)? - cost()?);
        let speed_up = || {
            Some(
                given("origin_ms")?
                    / (given("network_ms")?
                        + mean("latency_us")? / 1e3
                        + (1.0 - ratio()?) * given("origin_ms")?),
            )
        };
        [
            ("Load taken off the origin, %", ratio().map(|ratio| 100.0 * ratio)),
            ("Reads that the origin is spared, a second", hits),
            ("Speed-up of a read", speed_up()),
            ("Savings a day", saved(1.0)),
            ("Savings a month", saved(30.4)),
            ("Savings a year", saved(365.0)),
            ("Cost a month", cost().map(|day| 30.4 * day)),
            ("Return net of cost, a month", net().map(|day| 30.4 * day)),
            ("Return net of cost, %", net().zip(cost()).map(|(net, cost)| 100.0 * net / cost)),
            (
                "Payback, days",
                given("setup").zip(net().filter(|net| *net > 0.0)).map(|(setup, net)| setup / net),
            ),
            ("GPU use, %", mean("gpu_utilization").map(|share| 100.0 * share)),
        ]
    };
    let under_lru = mean("hits").zip(mean("hits_beyond_lru")).map(|(hits, beyond)| hits - beyond);
    let rows = column(mean("hits")).into_iter().zip(column(under_lru)).map(
        |((name, own), (_, lru))| json!({"name": name, "label": label(name), "predis": own, "lru": lru}),
    );
    let assumptions =
        ASSUMPTIONS.map(|(name, words)| json!({"name": name, "words": words, "value": given(name)}));
    json!({"measured_s": history.mean("hits", now).map(|(_, seconds)| seconds), "figures": Vec::from_iter(rows), "assumptions": assumptions})
}
