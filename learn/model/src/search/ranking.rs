//! What a search has compared, as users see it in the trainer's log, in `predis ctl` and in a model's source.

use predis_policy::Settings;
use serde::Serialize;

use crate::comparison::Objective;
use crate::document::short;

/// What a row of a ranking stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// What the nodes do without a new model.
    Control,
    /// A table counted from all sampled keys since the workload changed.
    FreshCounts,
    /// Four fifths of the fresh counts, and one fifth of a table counted from the access logs.
    WithHistory,
    /// The nodes' own statistics, merged.
    CurrentCounts,
    /// The model that a new cache starts from. It was not trained on the tenant's traffic, so it is never submitted.
    BuiltIn,
    /// A model that the tenant has had before.
    Earlier,
    /// LRU. A policy cannot be submitted, but a node falls back to it by itself if it is better.
    Lru,
    /// LFU.
    Lfu,
    /// S3-FIFO.
    S3fifo,
}

impl Kind {
    /// Names a candidate of this kind, with the settings that differ from the defaults.
    pub(super) fn describe(self, earlier_id: Option<&str>, settings: Settings) -> String {
        let table = match self {
            Kind::Control => "control".to_owned(),
            Kind::FreshCounts => "fresh counts".to_owned(),
            Kind::WithHistory => "fresh counts with history".to_owned(),
            Kind::CurrentCounts => "current counts".to_owned(),
            Kind::BuiltIn => "built-in model".to_owned(),
            Kind::Earlier => format!("earlier model {}", short(earlier_id.unwrap_or_default())),
            Kind::Lru => "lru".to_owned(),
            Kind::Lfu => "lfu".to_owned(),
            Kind::S3fifo => "s3fifo".to_owned(),
        };
        let Settings { weight, fade_percent, is_frozen, cost_exponent_percent } = settings;
        let changes = [
            (cost_exponent_percent > 0)
                .then(|| format!("cost exponent {}", f64::from(cost_exponent_percent) / 100.0)),
            (weight != Settings::DEFAULT.weight).then(|| format!("weight {weight}")),
            (fade_percent != Settings::DEFAULT.fade_percent).then(|| format!("fade {fade_percent}%")),
            is_frozen.then(|| "frozen".to_owned()),
        ];
        let changes: Vec<String> = changes.into_iter().flatten().collect();
        if changes.is_empty() { table } else { format!("{table} ({})", changes.join(", ")) }
    }
}

/// The score of a candidate, of the control or of a conventional policy.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Row {
    /// The name that is shown to users.
    pub name: String,
    /// What it is.
    pub kind: Kind,
    /// The fraction of the scored reads that hit.
    pub hit_ratio: f64,
    /// Its hit ratio minus that of the control.
    pub gain: f64,
    /// The mean origin time of a read in milliseconds, if the search compared that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin_ms: Option<f64>,
    /// Whether this is the best trained candidate.
    pub is_winner: bool,
}

/// The scores of one search.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Ranking {
    /// The number of nodes whose samples were replayed.
    pub nodes: usize,
    /// The number of reads on which every row was scored.
    pub reads: u64,
    /// The rows, best first.
    pub rows: Vec<Row>,
    /// What the rows were compared by.
    pub objective: Objective,
    /// Whether the winner leads the control by the minimum gain.
    pub is_better: bool,
}

impl Ranking {
    /// Returns the row of the best trained candidate.
    pub fn winner(&self) -> &Row {
        self.rows.iter().find(|row| row.is_winner).expect("a search marks one row as the winner")
    }

    /// Returns a row's origin time relative to that of the control, such as -0.2 for a fifth less.
    pub fn origin_time_change(&self, row: &Row) -> Option<f64> {
        let control_ms = self.rows.iter().find(|row| row.kind == Kind::Control)?.origin_ms?;
        Some(if control_ms > 0.0 { row.origin_ms? / control_ms - 1.0 } else { 0.0 })
    }

    /// Says how a row compares with the control.
    pub fn difference(&self, row: &Row) -> String {
        match self.origin_time_change(row) {
            Some(change) => format!("{:+.1}% origin time", 100.0 * change),
            None => format!("{:+.2} points", 100.0 * row.gain),
        }
    }

    /// Says which candidate won and how it compared with the control.
    pub fn summary(&self) -> String {
        let winner = self.winner();
        format!("{}, {} in a replay of {} reads", winner.name, self.difference(winner), self.reads)
    }
}
