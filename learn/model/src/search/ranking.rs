//! What a search has compared, as users see it in the trainer's log, in `predis ctl` and in a model's source.

use predis_policy::Settings;
use serde::Serialize;

use crate::document::short;

/// What a row of a ranking stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// What the nodes do without a new model.
    Control,
    /// A table counted from all sampled keys since the workload changed.
    FreshCounts,
    /// The nodes' own statistics, merged.
    CurrentCounts,
    /// The model that a new cache starts from.
    BuiltIn,
    /// A model that the tenant has had before.
    Earlier,
    /// LRU, as a frozen table.
    Lru,
    /// LFU, as a frozen table.
    Lfu,
    /// S3-FIFO. It cannot be submitted, but a node falls back to it by itself if it is better.
    S3fifo,
}

impl Kind {
    /// Names a candidate of this kind, with the settings that differ from the defaults.
    pub(super) fn describe(self, earlier_id: Option<&str>, settings: Settings) -> String {
        let table = match self {
            Kind::Control => "control".to_owned(),
            Kind::FreshCounts => "fresh counts".to_owned(),
            Kind::CurrentCounts => "current counts".to_owned(),
            Kind::BuiltIn => "built-in model".to_owned(),
            Kind::Earlier => format!("earlier model {}", short(earlier_id.unwrap_or_default())),
            Kind::Lru => "lru".to_owned(),
            Kind::Lfu => "lfu".to_owned(),
            Kind::S3fifo => "s3fifo".to_owned(),
        };
        let Settings { weight, fade_percent, is_frozen } = settings;
        let changes = [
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
    /// Whether this is the candidate to submit.
    pub is_winner: bool,
}

/// The scores of one search.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Ranking {
    /// The number of nodes whose samples were replayed.
    pub nodes: usize,
    /// The number of reads on which every row was scored.
    pub reads: u64,
    /// The rows, highest hit ratio first.
    pub rows: Vec<Row>,
}

impl Ranking {
    /// Returns the row of the candidate to submit.
    pub fn winner(&self) -> &Row {
        self.rows.iter().find(|row| row.is_winner).expect("a search marks one row as the winner")
    }

    /// Says which candidate won and how it compared with the control.
    pub fn summary(&self) -> String {
        let Row { name, gain, .. } = self.winner();
        format!("{name}, {:+.2} points in a replay of {} reads", 100.0 * gain, self.reads)
    }
}
