//! The result of a replay, as a table or as JSON. The names and order of the JSON fields are stable.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use predis_model::baselines::{Equivalent, Hits, MEMORY_MULTIPLES, SAME_SIZE};
use serde::Serialize;

use super::args::SizeUnit;
use crate::cache::{Shadowed, Tally};

/// The whole result.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Report {
    /// The trace as it was named.
    pub trace: String,
    /// How many requests it has.
    pub requests: u64,
    /// How much fitted, in the unit of `by`.
    pub cache_size: u64,
    /// One entry a policy, in the order asked for.
    pub policies: Vec<PolicyReport>,
    /// What the cache size counts.
    pub by: SizeUnit,
    /// How many partitions shared the cache.
    pub partitions: u16,
    /// All that the trace asks for, in the unit of `by`, where it was read before.
    pub footprint: Option<u64>,
    /// The sampling rate, if the trace is an access log that states one. All sizes and counts are those of the sample.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_one_in: Option<u32>,
}

/// What one policy achieved.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct PolicyReport {
    policy: &'static str,
    hit_ratio: f64,
    byte_hit_ratio: f64,
    miss_ratio: f64,
    requests: u64,
    hits: u64,
    evictions: u64,
    refused: u64,
    seconds: f64,
    requests_per_second: f64,
    /// The time that the misses have cost, if the trace has a cost column.
    #[serde(skip_serializing_if = "Option::is_none")]
    origin_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shadows: Option<ShadowReport>,
}

/// What the shadow caches beside a policy said.
#[derive(Clone, Debug, Serialize)]
struct ShadowReport {
    share_of_keys: f64,
    entries: usize,
    hit_ratios: BTreeMap<&'static str, f64>,
    /// After how many requests.
    drifts: Vec<u64>,
    takeovers: Vec<u64>,
    baselines: BaselineReport,
}

/// The estimates that the console's savings are based on.
#[derive(Clone, Debug, Serialize)]
struct BaselineReport {
    /// The hit ratio of LRU with the same cache size.
    lru_hit_ratio: f64,
    redis_lfu_hit_ratio: f64,
    /// The multiple of the cache size that LRU would need for the same hit ratio.
    lru_size_ratio: f64,
    /// How the true multiple relates to `lru_size_ratio`: `about`, `more than` or `less than`.
    lru_size_bound: &'static str,
    /// The hit ratio of LRU by the multiple of the cache size.
    lru_curve: BTreeMap<&'static str, f64>,
}

impl BaselineReport {
    /// `ratio` returns the hit ratio of a cache that has a number of hits more than the replayed one.
    fn new(hits: &Hits, ratio: impl Fn(f64) -> f64) -> Self {
        let equivalent = hits.lru_equivalent();
        let lru = hits.lru.map(|lru| ratio(lru - hits.actual));
        BaselineReport {
            lru_hit_ratio: lru[SAME_SIZE],
            redis_lfu_hit_ratio: ratio(hits.redis_lfu - hits.actual),
            lru_size_ratio: equivalent.factor(),
            lru_size_bound: match equivalent {
                Equivalent::LessThan(_) => "less than",
                Equivalent::About(_) => "about",
                Equivalent::MoreThan(_) => "more than",
            },
            lru_curve: MEMORY_MULTIPLES.iter().map(|multiple| multiple.label).zip(lru).collect(),
        }
    }
}

impl PolicyReport {
    /// From what became of the requests and the time that took.
    pub(crate) fn new(policy: &'static str, tally: &Tally, took: Duration) -> Self {
        let seconds = took.as_secs_f64();
        PolicyReport {
            policy,
            hit_ratio: tally.hit_ratio(),
            byte_hit_ratio: tally.byte_hit_ratio(),
            miss_ratio: 1.0 - tally.hit_ratio(),
            requests: tally.requests,
            hits: tally.hits,
            evictions: tally.evictions,
            refused: tally.refused,
            seconds,
            requests_per_second: if seconds > 0.0 { tally.requests as f64 / seconds } else { 0.0 },
            origin_seconds: tally.origin_s(),
            shadows: None,
        }
    }

    /// The same with what its shadows say.
    pub(crate) fn with(self, shadows: Option<&Shadowed>) -> Self {
        let ratio =
            |more_hits: f64| (self.hit_ratio + more_hits / self.requests.max(1) as f64).clamp(0.0, 1.0);
        let shadows = shadows.map(|Shadowed { shadows, drifts, takeovers }| ShadowReport {
            share_of_keys: shadows.share(),
            entries: shadows.entries(),
            hit_ratios: shadows
                .scores()
                .iter()
                .map(|score| (score.kind.name(), ratio(score.more_hits)))
                .collect(),
            drifts: drifts.clone(),
            takeovers: takeovers.clone(),
            baselines: BaselineReport::new(&shadows.baselines().hits, ratio),
        });
        PolicyReport { shadows, ..self }
    }
}

impl fmt::Display for Report {
    /// A heading, then a table with one line a policy.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { trace, requests, cache_size, by, partitions, .. } = self;
        write!(f, "{trace}: {requests} requests, cache of {cache_size} {}", by.name())?;
        if let Some(footprint) = self.footprint {
            write!(f, " (footprint {footprint})")?;
        }
        let plural = if *partitions == 1 { "" } else { "s" };
        writeln!(f, ", {partitions} partition{plural}")?;
        let has_costs = self.policies.iter().any(|row| row.origin_seconds.is_some());
        writeln!(
            f,
            "{:<8}{:>11}{:>12}{:>16}{:>12}{:>12}{:>10}{:>12}{}",
            "policy",
            "hit ratio",
            "miss ratio",
            "byte hit ratio",
            "requests",
            "evictions",
            "seconds",
            "requests/s",
            if has_costs { "  origin seconds" } else { "" }
        )?;
        for row in &self.policies {
            writeln!(
                f,
                "{:<8}{:>11.4}{:>12.4}{:>16.4}{:>12}{:>12}{:>10.2}{:>12.0}{}",
                row.policy,
                row.hit_ratio,
                row.miss_ratio,
                row.byte_hit_ratio,
                row.requests,
                row.evictions,
                row.seconds,
                row.requests_per_second,
                row.origin_seconds.map(|seconds| format!("{seconds:>16.1}")).unwrap_or_default(),
            )?;
            if let Some(ShadowReport { entries, hit_ratios, drifts, takeovers, baselines, .. }) = &row.shadows
            {
                let (drifts, takeovers) = (drifts.len(), takeovers.len());
                let ratios: Vec<String> =
                    hit_ratios.iter().map(|(name, ratio)| format!("{name} {ratio:.4}")).collect();
                writeln!(
                    f,
                    "  shadow caches ({entries} entries): {}; drifts detected: {drifts}, policy \
                     switches: {takeovers}",
                    ratios.join(", ")
                )?;
                writeln!(
                    f,
                    "  baselines: Redis's LFU {:.4}; LRU needs {} {:.2} times the cache size for this hit ratio",
                    baselines.redis_lfu_hit_ratio, baselines.lru_size_bound, baselines.lru_size_ratio
                )?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report() -> Report {
        let tally = Tally {
            requests: 8,
            hits: 2,
            bytes: 170,
            hit_bytes: 17,
            evictions: 3,
            refused: 1,
            ..Tally::default()
        };
        Report {
            trace: "t.csv".to_owned(),
            requests: 8,
            cache_size: 3,
            policies: vec![PolicyReport::new("lru", &tally, Duration::from_secs(2))],
            by: SizeUnit::Objects,
            partitions: 1,
            footprint: Some(4),
            keys_one_in: None,
        }
    }

    #[test]
    fn the_json_has_its_fields_in_their_order() {
        let expected = concat!(
            r#"{"trace":"t.csv","requests":8,"cache_size":3,"policies":["#,
            r#"{"policy":"lru","hit_ratio":0.25,"byte_hit_ratio":0.1,"miss_ratio":0.75,"requests":8,"hits":2,"#,
            r#""evictions":3,"refused":1,"seconds":2.0,"requests_per_second":4.0}"#,
            r#"],"by":"objects","partitions":1,"footprint":4}"#,
        );
        assert_eq!(serde_json::to_string(&report()).unwrap(), expected);
    }

    #[test]
    fn the_table_has_a_line_a_policy() {
        let expected = "\
t.csv: 8 requests, cache of 3 objects (footprint 4), 1 partition
policy    hit ratio  miss ratio  byte hit ratio    requests   evictions   seconds  requests/s
lru          0.2500      0.7500          0.1000           8           3      2.00           4
";
        assert_eq!(report().to_string(), expected);
    }
}
