//! The user's prices, latencies and assumptions. None has a default, because it would be invented.

use super::amount;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// A number that the user enters. The names are stored, and are part of the JSON API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Field {
    OriginMillion,
    NodeHour,
    GigabyteMonth,
    RedisMonth,
    Setup,
    OriginMs,
    NetworkMs,
    OriginHour,
    RevenueMonth,
    #[serde(rename = "revenue_percent_per_100_ms")]
    RevenuePercentPer100Ms,
    ReadsPerRequest,
    TrainingWaitPercent,
    GpuPercent,
}

/// What a field's number is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FieldUnit {
    Money,
    Milliseconds,
    /// From 0 to 100.
    Percent,
    Count,
}

impl Field {
    pub(super) const ALL: [Field; 13] = [
        Field::OriginMillion,
        Field::NodeHour,
        Field::GigabyteMonth,
        Field::RedisMonth,
        Field::Setup,
        Field::OriginMs,
        Field::NetworkMs,
        Field::OriginHour,
        Field::RevenueMonth,
        Field::RevenuePercentPer100Ms,
        Field::ReadsPerRequest,
        Field::TrainingWaitPercent,
        Field::GpuPercent,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Field::OriginMillion => "origin_million",
            Field::NodeHour => "node_hour",
            Field::GigabyteMonth => "gigabyte_month",
            Field::RedisMonth => "redis_month",
            Field::Setup => "setup",
            Field::OriginMs => "origin_ms",
            Field::NetworkMs => "network_ms",
            Field::OriginHour => "origin_hour",
            Field::RevenueMonth => "revenue_month",
            Field::RevenuePercentPer100Ms => "revenue_percent_per_100_ms",
            Field::ReadsPerRequest => "reads_per_request",
            Field::TrainingWaitPercent => "training_wait_percent",
            Field::GpuPercent => "gpu_percent",
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Field::OriginMillion => "Cost per million origin reads",
            Field::NodeHour => "Cost per node-hour",
            Field::GigabyteMonth => "Additional memory cost per GB-month",
            Field::RedisMonth => "Cost of your Redis per month",
            Field::Setup => "One-time migration cost",
            Field::OriginMs => "Origin read latency, ms",
            Field::NetworkMs => "Round-trip time to the cache, ms",
            Field::OriginHour => "Cost per hour of origin time",
            Field::RevenueMonth => "Revenue per month",
            Field::RevenuePercentPer100Ms => "Revenue change per 100 ms, %",
            Field::ReadsPerRequest => "Reads per request",
            Field::TrainingWaitPercent => "Waiting share of training, %",
            Field::GpuPercent => "GPU utilization of training, %",
        }
    }

    pub(super) fn hint(self) -> &'static str {
        match self {
            Field::OriginMillion => "The origin is the database behind the cache.",
            Field::NodeHour => "For one Predis node.",
            Field::GigabyteMonth => "Enter 0 if the node's price includes its memory.",
            Field::RedisMonth => "For a Redis with as much memory, including replicas.",
            Field::Setup => "What the savings must pay back.",
            Field::OriginMs => "The mean time of one read. Used only if origin time is not measured.",
            Field::NetworkMs => "From the application.",
            Field::OriginHour => {
                "Such as the price of a database core. It adds to the cost per read, or replaces it."
            }
            Field::RevenueMonth => "Of the application that uses the cache.",
            Field::RevenuePercentPer100Ms => {
                "The share of revenue that is lost if every request takes 100 ms longer."
            }
            Field::ReadsPerRequest => "The cache reads that a user waits for, one after another.",
            Field::TrainingWaitPercent => {
                "The share of your training jobs' time in which they wait for reads, including misses."
            }
            Field::GpuPercent => "The mean over your training jobs.",
        }
    }

    pub(super) fn unit(self) -> FieldUnit {
        match self {
            Field::OriginMillion
            | Field::NodeHour
            | Field::GigabyteMonth
            | Field::RedisMonth
            | Field::Setup
            | Field::OriginHour
            | Field::RevenueMonth => FieldUnit::Money,
            Field::OriginMs | Field::NetworkMs => FieldUnit::Milliseconds,
            Field::RevenuePercentPer100Ms | Field::TrainingWaitPercent | Field::GpuPercent => {
                FieldUnit::Percent
            }
            Field::ReadsPerRequest => FieldUnit::Count,
        }
    }

    /// Returns true if the field describes the user's business, and so affects no cost.
    pub(super) fn is_assumption(self) -> bool {
        matches!(
            self,
            Field::RevenueMonth
                | Field::RevenuePercentPer100Ms
                | Field::ReadsPerRequest
                | Field::TrainingWaitPercent
                | Field::GpuPercent
        )
    }
}

/// What Predis is compared with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Baseline {
    /// Every read goes to the origin.
    #[serde(rename = "none")]
    NoCache,
    /// Redis with `allkeys-lru` and the same memory. It is the default because it credits Predis only with what a
    /// conventional cache would not have saved.
    #[default]
    Lru,
    /// Redis with `allkeys-lfu` and the same memory.
    Lfu,
}

impl Baseline {
    pub(super) fn label(self) -> &'static str {
        match self {
            Baseline::NoCache => "No cache",
            Baseline::Lru => "Redis with LRU",
            Baseline::Lfu => "Redis with LFU",
        }
    }
}

/// Everything that the form saves.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredPrices", into = "StoredPrices")]
pub(super) struct Prices {
    pub(super) values: BTreeMap<Field, f64>,
    /// An ISO 4217 code. It only labels amounts; nothing is converted.
    pub(super) currency: Option<String>,
    /// The baseline for requests that name none, such as the Overview's.
    pub(super) baseline: Baseline,
    /// Whether these are the demo's prices rather than the user's.
    pub(super) is_example: bool,
}

/// [`Prices`] in the store.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredPrices {
    values: BTreeMap<Field, f64>,
    /// An earlier release discards the whole record if `values` has a name that it does not know, but it ignores this field.
    assumptions: BTreeMap<Field, f64>,
    currency: Option<String>,
    baseline: Baseline,
}

impl From<Prices> for StoredPrices {
    fn from(prices: Prices) -> StoredPrices {
        let (assumptions, values) = prices.values.into_iter().partition(|(field, _)| field.is_assumption());
        StoredPrices { values, assumptions, currency: prices.currency, baseline: prices.baseline }
    }
}

impl From<StoredPrices> for Prices {
    fn from(StoredPrices { mut values, assumptions, currency, baseline }: StoredPrices) -> Prices {
        values.extend(assumptions);
        Prices { values, currency, baseline, is_example: false }
    }
}

/// The form as it was typed. An empty or absent field has no value.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Form {
    values: BTreeMap<Field, String>,
    #[serde(default)]
    currency: String,
    #[serde(default)]
    baseline: Baseline,
}

/// Why a field of the form was rejected.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Problem {
    pub(super) field: &'static str,
    pub(super) message: String,
}

impl Form {
    /// Returns the prices, or a problem for every field that cannot be read.
    pub(super) fn parse(&self) -> Result<Prices, Vec<Problem>> {
        let mut prices = Prices { baseline: self.baseline, ..Prices::default() };
        let mut problems = Vec::new();
        let code = self.currency.trim().to_ascii_uppercase();
        if amount::is_currency_code(&code) {
            prices.currency = Some(code);
        } else if !code.is_empty() {
            let message = format!("Currency: {:?} is not a three-letter code such as USD.", self.currency);
            problems.push(Problem { field: "currency", message });
        }
        for (&field, text) in self.values.iter().filter(|(_, text)| !text.trim().is_empty()) {
            let value = match field.unit() {
                FieldUnit::Money => amount::money(text, &mut prices.currency),
                FieldUnit::Milliseconds => amount::milliseconds(text),
                FieldUnit::Percent => amount::percent(text),
                FieldUnit::Count => amount::count(text),
            };
            match value {
                Ok(value) => drop(prices.values.insert(field, value)),
                Err(error) => problems.push(Problem {
                    field: field.name(),
                    message: format!("{}: {:?} {error}.", field.label(), text.trim()),
                }),
            }
        }
        problems.extend(prices.contradiction());
        if problems.is_empty() { Ok(prices) } else { Err(problems) }
    }
}

impl Prices {
    /// Reads the prices in a JSON state file. Returns `None` if it has none.
    pub(super) fn from_state_file(state: &Value) -> Option<Prices> {
        let value_of = |field: Field| {
            let value = state["assumptions"][field.name()].as_f64()?;
            (0.0..amount::LIMIT).contains(&value).then_some((field, value))
        };
        let values: BTreeMap<Field, f64> = Field::ALL.into_iter().filter_map(value_of).collect();
        // These prices were entered for a comparison with no cache, and include none for Redis.
        (!values.is_empty()).then(|| Prices { values, baseline: Baseline::NoCache, ..Prices::default() })
    }

    /// Returns the prices that the demo shows. Its Redis costs about as much as three nodes.
    pub(super) fn examples() -> Prices {
        let values = [
            (Field::OriginMillion, 0.25),
            (Field::NodeHour, 0.1),
            (Field::GigabyteMonth, 0.0),
            (Field::RedisMonth, 220.0),
            (Field::Setup, 2000.0),
            (Field::OriginMs, 8.0),
            (Field::NetworkMs, 0.3),
        ];
        Prices {
            values: values.into(),
            currency: Some("USD".to_owned()),
            baseline: Baseline::Lru,
            is_example: true,
        }
    }

    pub(super) fn get(&self, field: Field) -> Option<f64> {
        self.values.get(&field).copied()
    }

    /// Returns a problem if the assumptions cannot all be true.
    fn contradiction(&self) -> Option<Problem> {
        let gpu = self.get(Field::GpuPercent)?;
        let waiting = self.get(Field::TrainingWaitPercent)?;
        (gpu + waiting > 100.0).then(|| Problem {
            field: Field::GpuPercent.name(),
            message: format!(
                "{}: {gpu}% and a waiting share of {waiting}% add up to more than 100%, but a GPU is idle while it waits.",
                Field::GpuPercent.label()
            ),
        })
    }

    /// Describes how these prices differ from `previous`, for the audit log.
    pub(super) fn changes_since(&self, previous: &Prices) -> String {
        let mut changes = Vec::new();
        let mut compare = |name: &str, text_of: &dyn Fn(&Prices) -> Option<String>| {
            let [before, after] =
                [previous, self].map(|prices| text_of(prices).unwrap_or_else(|| "none".to_owned()));
            if before != after {
                changes.push(format!("{name}: {before} to {after}"));
            }
        };
        for field in Field::ALL {
            compare(field.name(), &|prices| prices.get(field).map(|value| value.to_string()));
        }
        compare("currency", &|prices| prices.currency.clone());
        compare("baseline", &|prices| Some(prices.baseline.label().to_owned()));
        if changes.is_empty() { "no change".to_owned() } else { changes.join(", ") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn parse(form: Value) -> Result<Prices, Vec<Problem>> {
        serde_json::from_value::<Form>(form).unwrap().parse()
    }

    #[test]
    fn a_form_keeps_the_fields_that_were_filled_in() {
        let values = json!({"setup": "$1,000.50", "origin_ms": "1,5", "node_hour": " "});
        let expected = Prices {
            values: [(Field::Setup, 1000.5), (Field::OriginMs, 1.5)].into(),
            currency: Some("USD".to_owned()),
            baseline: Baseline::NoCache,
            is_example: false,
        };
        assert_eq!(parse(json!({"values": values, "baseline": "none"})), Ok(expected));
    }

    #[test]
    fn every_bad_field_is_named_with_its_cause() {
        let values = json!({"setup": "-1", "origin_ms": "8", "node_hour": "cheap"});
        let problems = parse(json!({"values": values, "currency": "euro"})).unwrap_err();
        let found: Vec<_> =
            problems.iter().map(|problem| (problem.field, problem.message.as_str())).collect();
        let expected = [
            ("currency", r#"Currency: "euro" is not a three-letter code such as USD."#),
            ("node_hour", r#"Cost per node-hour: "cheap" is not a number; write it like 1234.50."#),
            ("setup", r#"One-time migration cost: "-1" is negative."#),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn assumptions_are_read_in_their_units() {
        let values = json!({
            "revenue_month": "1.200.000 €", "revenue_percent_per_100_ms": "0,5 %", "reads_per_request": "2.5",
            "training_wait_percent": "33.3%", "gpu_percent": "66.7",
        });
        let prices = parse(json!({"values": values})).unwrap();
        assert_eq!(Vec::from_iter(prices.values.into_values()), [1_200_000.0, 0.5, 2.5, 33.3, 66.7]);
    }

    #[test]
    fn impossible_assumptions_are_explained() {
        for (values, explanation) in [
            (json!({"gpu_percent": "101"}), r#""101" is more than 100%."#),
            (json!({"training_wait_percent": "3 h"}), r#"has the unit "h", but must be a percentage."#),
            (json!({"revenue_percent_per_100_ms": "-1%"}), "is negative."),
            (json!({"reads_per_request": "5%"}), "but must be a plain number."),
            (json!({"gpu_percent": "80", "training_wait_percent": "35"}), "a GPU is idle while it waits."),
        ] {
            let problems = parse(json!({"values": values})).unwrap_err();
            assert!(problems.len() == 1 && problems[0].message.ends_with(explanation), "{problems:?}");
        }
    }

    #[test]
    fn the_stored_prices_keep_the_form_of_earlier_releases() {
        let earlier = json!({"values": {"setup": 5.0}, "currency": "EUR", "baseline": "lfu"});
        let mut prices = Prices::deserialize(&earlier).unwrap();
        assert_eq!((prices.get(Field::Setup), prices.baseline), (Some(5.0), Baseline::Lfu));
        prices.values.insert(Field::GpuPercent, 60.0);
        let stored = json!(prices);
        assert_eq!(stored["values"], earlier["values"]);
        assert_eq!(Prices::deserialize(&stored).unwrap(), prices);
    }

    #[test]
    fn a_field_has_the_same_name_in_json() {
        for field in Field::ALL {
            assert_eq!(json!(field), field.name());
        }
    }
}
