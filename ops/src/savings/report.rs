//! The reply of `/api/savings`, and the same figures as CSV.

use super::{
    comparison::{Bound, Comparison, LruMemory, Payback, Period, Row, Unit},
    figure::{Figure, Input},
    origin::{OriginTime, Pattern},
    outcomes::{Outcome, OutcomeUnit, outcomes},
    prices::{Baseline, Field, FieldUnit, Prices},
    usage::{LruCurve, Means},
};
use crate::{
    series::TimeRange,
    web::csv::{self, Cell},
};
use serde::Serialize;

/// A field of the form, with its saved value.
#[derive(Serialize)]
struct FieldView {
    name: Field,
    label: &'static str,
    hint: &'static str,
    unit: FieldUnit,
    is_assumption: bool,
    value: Option<f64>,
}

#[derive(Serialize)]
struct NetSavings {
    /// The lower end of the range.
    value: Figure,
    upper_end: Figure,
    missing: Vec<Input>,
}

/// How the figures outside the table are computed.
#[derive(Serialize)]
struct Formulas {
    net_savings: &'static str,
    payback: &'static str,
    lru_memory: &'static str,
}

const FORMULAS: Formulas = Formulas {
    net_savings: "baseline's total cost − Predis's total cost, at the lower end of the range",
    payback: "migration cost ÷ net savings per day",
    lru_memory: "the size at which simulated LRU has as many hits as Predis, comparing whole processes",
};

/// Where the inputs of the figures come from, by their labels.
#[derive(Serialize)]
struct Sources {
    measured: Vec<&'static str>,
    simulated: Vec<&'static str>,
    entered: Vec<&'static str>,
}

impl Sources {
    fn new(prices: &Prices, baseline: Baseline, is_origin_time_measured: bool) -> Sources {
        let mut measured = vec!["reads", "hits", "nodes", "memory", "command time"];
        let mut simulated = vec!["the hits of Redis"];
        let mut entered = Vec::new();
        if prices.values.keys().any(|field| field.unit() == FieldUnit::Money && !field.is_assumption()) {
            entered.push("prices");
        }
        entered.extend(prices.get(Field::NetworkMs).map(|_| "round-trip time"));
        if is_origin_time_measured {
            measured.push("origin time");
            simulated.push("the origin time of Redis");
        } else {
            entered.extend(prices.get(Field::OriginMs).map(|_| "origin latency"));
        }
        if baseline == Baseline::NoCache {
            simulated.clear();
        }
        Sources { measured, simulated, entered }
    }
}

/// What the store has on a time range.
pub(super) struct Measurements {
    pub(super) means: Means,
    pub(super) curve: Option<LruCurve>,
    pub(super) patterns: Vec<Pattern>,
    /// The time from the first measurement to the last.
    pub(super) period: Option<TimeRange>,
}

#[derive(Serialize)]
pub(super) struct Report {
    baseline: Baseline,
    baseline_label: &'static str,
    period: Period,
    currency: Option<String>,
    is_example: bool,
    /// The time for which the range has measurements.
    measured_s: Option<f64>,
    /// The time for which it has measurements of the baseline.
    baseline_measured_s: Option<f64>,
    /// The time from the first measurement to the last, whose rates are extrapolated.
    measured_period: Option<TimeRange>,
    sources: Sources,
    origin_time: Option<OriginTime>,
    /// The comparison at the lower end of the savings.
    rows: Vec<Row>,
    /// Per period.
    net_savings: NetSavings,
    payback: Payback,
    lru_memory: LruMemory,
    outcomes: Vec<Outcome>,
    formulas: Formulas,
    prices: Vec<FieldView>,
}

impl Report {
    pub(super) fn new(
        Measurements { means, curve, patterns, period: measured_period }: Measurements,
        prices: &Prices,
        baseline: Baseline,
        period: Period,
    ) -> Report {
        let [comparison, upper_end] =
            means.usage.range().map(|usage| Comparison::new(&usage, prices, baseline));
        let net_savings = comparison.net_savings_per_day() * period.days();
        let field = |name: Field| FieldView {
            name,
            label: name.label(),
            hint: name.hint(),
            unit: name.unit(),
            is_assumption: name.is_assumption(),
            value: prices.get(name),
        };
        Report {
            baseline,
            baseline_label: baseline.label(),
            period,
            currency: prices.currency.clone(),
            is_example: prices.is_example,
            measured_s: means.measured_s,
            baseline_measured_s: means.baseline_measured_s,
            measured_period,
            sources: Sources::new(prices, baseline, comparison.is_origin_time_measured),
            origin_time: OriginTime::new(&means, patterns),
            rows: comparison.rows(period),
            net_savings: NetSavings {
                missing: net_savings.missing().collect(),
                value: net_savings,
                upper_end: upper_end.net_savings_per_day() * period.days(),
            },
            payback: comparison.payback(),
            lru_memory: LruMemory::new(&means.usage.estimate, curve.as_ref()),
            outcomes: outcomes([&comparison, &upper_end], prices, period),
            formulas: FORMULAS,
            prices: Field::ALL.map(field).into(),
        }
    }

    /// Returns the comparison, the results and the inputs as one table.
    pub(super) fn to_csv(&self) -> String {
        let header = ["Figure", "Unit", "Predis", self.baseline_label, "Difference", "Formula", "Note"];
        let money = self.currency.as_deref().unwrap_or("money");
        let mut rows: Vec<Vec<Cell>> = vec![header.map(Cell::from).into()];
        for row in &self.rows {
            let unit = match row.unit {
                Unit::Ratio => "ratio",
                Unit::PerSecond => "per second",
                Unit::Milliseconds => "ms",
                Unit::Money => money,
            };
            let mut cells = vec![row.label.as_str().into(), unit.into()];
            cells.extend([&row.predis, &row.baseline, &row.difference].map(|figure| figure.value().into()));
            cells.extend([row.formula.as_str().into(), Cell::Text(missing_note(&row.missing))]);
            rows.push(cells);
        }
        let mut add = |label: &str, unit: &str, value: Option<f64>, formula: &str, note: &str| {
            rows.push(vec![
                label.into(),
                unit.into(),
                value.into(),
                Cell::Empty,
                Cell::Empty,
                formula.into(),
                note.into(),
            ]);
        };

        let label = format!("Net savings per {}", self.period.name());
        add(
            &label,
            money,
            self.net_savings.value.value(),
            FORMULAS.net_savings,
            &missing_note(&self.net_savings.missing),
        );
        add(&format!("{label}, upper end"), money, self.net_savings.upper_end.value(), "", "");
        let (days, note) = match &self.payback {
            Payback::After { days } => (Some(*days), String::new()),
            Payback::Never => (None, "Never pays back".to_owned()),
            Payback::Unknown { missing } => (None, missing_note(missing)),
        };
        add("Payback", "days", days, FORMULAS.payback, &note);
        let (bytes, note) = match &self.lru_memory {
            LruMemory::Measured { bound, bytes, multiple, .. } => {
                let bound = match bound {
                    Bound::About => "About",
                    Bound::MoreThan => "More than",
                    Bound::LessThan => "Less than",
                };
                (Some(bytes.round()), format!("{bound} {multiple:.2} times the memory of Predis"))
            }
            LruMemory::NotFull => (None, "No difference, because the cache is not full".to_owned()),
            LruMemory::Unknown { missing } => (None, missing_note([missing])),
        };
        add("Memory that LRU would need", "bytes", bytes, FORMULAS.lru_memory, &note);
        for Outcome { label, unit, value, upper_end, formula, missing, undefined, .. } in &self.outcomes {
            let unit = match unit {
                OutcomeUnit::Percent => "percent",
                OutcomeUnit::Times => "times",
                OutcomeUnit::Money => money,
                OutcomeUnit::PercentagePoints => "percentage points",
            };
            add(label, unit, value.value(), formula, undefined.unwrap_or(&missing_note(missing)));
            add(&format!("{label}, upper end"), unit, upper_end.value(), "", "");
        }
        add("Measured time", "seconds", self.measured_s, "", "");
        add("Measured time of the baseline", "seconds", self.baseline_measured_s, "", "");
        for field in &self.prices {
            let note = match field.value {
                None => "Not entered",
                Some(_) if self.is_example => "Example price: enter your own",
                Some(_) => "Entered",
            };
            let unit = match field.unit {
                FieldUnit::Money => money,
                FieldUnit::Milliseconds => "ms",
                FieldUnit::Percent => "percent",
                FieldUnit::Count => "count",
            };
            add(field.label, unit, field.value, "", note);
        }
        if let Some(TimeRange { from, to }) = self.measured_period {
            add("First measurement", "Unix time", Some(from.round()), "", "");
            add("Last measurement", "Unix time", Some(to.round()), "", "");
        }
        rows.extend(self.origin_time.iter().flat_map(origin_rows));
        csv::document(rows)
    }
}

/// Returns the lines of the CSV on the measured origin time.
fn origin_rows(origin: &OriginTime) -> Vec<Vec<Cell>> {
    let row = |label: &str, predis: f64, baseline: Option<f64>, formula: &str| -> Vec<Cell> {
        let numbers = [Some(predis), baseline, baseline.map(|baseline| predis - baseline)].map(Cell::from);
        [label.into(), "seconds".into()]
            .into_iter()
            .chain(numbers)
            .chain([formula.into(), "Measured".into()])
            .collect()
    };
    let mut rows = vec![row(
        "Origin time spent",
        origin.spent_s,
        origin.baseline_spent_s,
        "time from each miss to its write",
    )];
    for (end, baseline_s) in
        ["lower", "upper"].into_iter().zip(origin.baseline_spent_range_s.into_iter().flatten())
    {
        rows.push(row(
            &format!("Origin time spent, with the {end} end of the baseline"),
            origin.spent_s,
            Some(baseline_s),
            "",
        ));
    }
    rows.push(row("Uncertain origin time", origin.uncertain_share * origin.spent_s, None, ""));
    rows.push(row("Origin time saved", origin.saved_s, None, "miss costs of the keys that were hit"));
    rows.extend(origin.patterns.iter().map(|Pattern { tenant, pattern, spent_s, .. }| {
        row(&format!("Origin time of {pattern} in tenant {tenant}"), *spent_s, None, "")
    }));
    rows.push(row("Origin time of other keys", origin.other_spent_s, None, ""));
    rows
}

fn missing_note<'a>(missing: impl IntoIterator<Item = &'a Input>) -> String {
    let labels: Vec<&str> = missing.into_iter().map(|input| input.label()).collect();
    if labels.is_empty() { String::new() } else { format!("Missing: {}", labels.join(" / ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::savings::{
        bounds::Bounds,
        comparison::tests::{USAGE, assert_close, prices, with_origin},
    };
    use serde_json::json;

    fn report() -> Report {
        let mut prices = Prices { currency: Some("EUR".to_owned()), is_example: true, ..prices() };
        prices.values.remove(&Field::Setup);
        let low = with_origin(USAGE, 1_000.0);
        let means = Means {
            usage: Bounds {
                low,
                estimate: low.with_lead(Some(750.0), Some(6.0)),
                high: low.with_lead(Some(1_000.0), Some(7.0)),
            },
            measured_s: Some(60.0),
            baseline_measured_s: Some(30.0),
            origin_measured_s: Some(60.0),
        };
        let measurements = Measurements { means, curve: None, patterns: Vec::new(), period: None };
        Report::new(measurements, &prices, Baseline::Lfu, Period::Day)
    }

    #[test]
    fn the_csv_has_the_figures_and_names_what_is_missing() {
        let csv = report().to_csv();
        for line in [
            "\u{feff}\"Figure\",\"Unit\",\"Predis\",\"Redis with LFU\",\"Difference\",\"Formula\",\"Note\"",
            r#""Origin reads","per second",1000,1500,-500,"reads − hits","""#,
            r#""Payback","days",,,,"migration cost ÷ net savings per day","Missing: One-time migration cost""#,
            r#""Origin time spent","seconds",240,600,-360,"time from each miss to its write","Measured""#,
            r#""Origin time spent, with the lower end of the baseline","seconds",240,540,-300,"","Measured""#,
            r#""GPU utilization gain","percentage points",,,,"GPU utilization × training time reduction","Missing: Waiting share of training, % / GPU utilization of training, %""#,
            r#""Reads per request","count",,,,"","Not entered""#,
            r#""Origin time of other keys","seconds",240,,,"","Measured""#,
            r#""Cost per node-hour","EUR",0.5,,,"","Example price: enter your own""#,
        ] {
            assert!(csv.split("\r\n").any(|found| found == line), "{line} is not in\n{csv}");
        }
    }

    #[test]
    fn the_lower_end_of_the_range_is_priced() {
        let json = json!(report());
        assert_eq!(json["origin_time"]["baseline_spent_range_s"], json!([540.0, 660.0]));
        assert_close(json["net_savings"]["value"].as_f64(), 3.8);
        assert_close(json["net_savings"]["upper_end"].as_f64(), 14.6);
        assert_close(json["rows"][5]["difference"].as_f64(), -3.8);
        assert_close(json["outcomes"][0]["value"].as_f64(), 380.0 / 37.0);
        assert_close(json["outcomes"][0]["upper_end"].as_f64(), 1_460.0 / 37.0);
    }

    #[test]
    fn the_json_links_a_missing_price_to_its_field() {
        let json = json!(report());
        let price = json!({"label": "One-time migration cost", "field": "setup"});
        assert_eq!(json["payback"], json!({"state": "unknown", "missing": [price]}));
        assert_eq!(json["lru_memory"]["missing"]["field"], json!(null));
    }

    #[test]
    fn an_entered_latency_is_no_source_while_origin_time_is_measured() {
        let json = json!(report());
        assert_eq!(json["sources"]["entered"], json!(["prices", "round-trip time"]));
        assert_eq!(json["sources"]["measured"][5], "origin time");
        assert_eq!(json["origin_time"]["miss_ms"], 4.0);
    }
}
