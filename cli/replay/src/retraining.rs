//! `predis replay --trainer`: replays a trace on two simulated clusters, of which one has a trainer.

mod trainer;

use std::fmt;

use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_policy::PolicyKind;
use predis_trace::Request;
use predis_types::key_slot;
use serde::Serialize;

use crate::args::{ReplayArgs, SizeUnit};
use crate::cache::Cache;
use crate::for_each_batch;
use trainer::{Retraining, Trainer};

/// The number of nodes, which share the cache size equally.
const NODES: usize = 3;

/// Nodes under the `learned` policy, each with its shadow caches and its guard.
struct Cluster(Vec<Cache>);

impl Cluster {
    fn new(by: SizeUnit, cache_size: u64, partitions: predis_types::PartitionCount) -> Cluster {
        let node = |_| {
            let mut cache =
                Cache::new(PolicyKind::Learned, by.cost(), cache_size.div_ceil(NODES as u64), partitions);
            cache.add_shadows();
            cache
        };
        Cluster((0..NODES).map(node).collect())
    }

    fn request(&mut self, request: &Request) {
        self.0[usize::from(key_slot(&request.key).number()) % NODES].request(request);
    }

    fn hits(&self) -> u64 {
        self.0.iter().map(|node| node.tally().hits).sum()
    }

    /// Returns the time that the misses have cost, in seconds, or `None` if the trace has no costs.
    fn origin_s(&self) -> Option<f64> {
        self.0.iter().filter_map(|node| node.tally().origin_s()).reduce(|sum, seconds| sum + seconds)
    }
}

/// The result. The names of its JSON fields are stable.
#[derive(Serialize)]
struct Report {
    trace: String,
    requests: u64,
    cache_size: u64,
    by: SizeUnit,
    nodes: usize,
    hit_ratio_without_trainer: f64,
    hit_ratio_with_trainer: f64,
    retrainings: Vec<Retraining>,
    #[serde(skip_serializing_if = "Option::is_none")]
    origin_seconds_without_trainer: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    origin_seconds_with_trainer: Option<f64>,
}

/// Replays the trace and prints the report.
pub(crate) fn run(args: &ReplayArgs, cache_size: u64) -> Result<(), Failure> {
    let [mut plain, mut retrained] = [(); 2].map(|()| Cluster::new(args.by, cache_size, args.partitions));
    let mut trainer = Trainer::default();
    let requests = for_each_batch(args, "replaying", |batch| {
        batch.iter().for_each(|request| plain.request(request));
        for request in batch {
            retrained.request(request);
            trainer.after_request(&mut retrained.0);
        }
    })?;
    let report = Report {
        trace: args.trace.name(),
        requests,
        cache_size,
        by: args.by,
        nodes: NODES,
        hit_ratio_without_trainer: plain.hits() as f64 / requests as f64,
        hit_ratio_with_trainer: retrained.hits() as f64 / requests as f64,
        retrainings: trainer.retrainings,
        origin_seconds_without_trainer: plain.origin_s(),
        origin_seconds_with_trainer: retrained.origin_s(),
    };
    if args.json {
        return output::print(serde_json::to_string(&report).map_err(Failure::failed)?);
    }
    output::print(report)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { trace, requests, cache_size, nodes, .. } = self;
        writeln!(
            f,
            "{trace}: {requests} requests, a cache of {cache_size} {} on {nodes} nodes\n",
            self.by.name()
        )?;
        if self.retrainings.is_empty() {
            writeln!(f, "The trainer had no reason to build a model.")?;
        } else {
            writeln!(
                f,
                "{:>10}  {:>11}  {:>9}  {:<10}  candidate",
                "request", "replay gain", "test lift", "result"
            )?;
        }
        let points = |difference: f64| format!("{:+.2} pp", 100.0 * difference);
        for Retraining { after_requests, candidate, replay_gain, lift, result, .. } in &self.retrainings {
            let lift = lift.map_or("-".to_owned(), points);
            let replay_gain = points(*replay_gain);
            writeln!(
                f,
                "{after_requests:>10}  {replay_gain:>11}  {lift:>9}  {:<10}  {candidate}",
                result.name()
            )?;
        }
        let without = self.hit_ratio_without_trainer;
        let with = self.hit_ratio_with_trainer;
        write!(
            f,
            "\nhit ratio {without:.4} without the trainer, {with:.4} with it: {}",
            points(with - without)
        )?;
        if let Some((without, with)) =
            self.origin_seconds_without_trainer.zip(self.origin_seconds_with_trainer)
        {
            let change = if without > 0.0 { with / without - 1.0 } else { 0.0 };
            write!(
                f,
                "\norigin time {without:.1} s without the trainer, {with:.1} s with it: {:+.1}%",
                100.0 * change
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use predis_types::{PartitionCount, Rng, SplitMix64};

    use super::trainer::TestResult;
    use super::*;

    #[test]
    fn steady_traffic_is_left_alone_and_a_drift_leads_to_a_search() {
        let mut cluster = Cluster::new(SizeUnit::Objects, 1_500, PartitionCount::new(1).unwrap());
        let mut trainer = Trainer::default();
        let mut send = |keys: &mut dyn Iterator<Item = u64>| {
            for key in keys {
                cluster.request(&Request::read(0, key.to_string().into(), 1));
                trainer.after_request(&mut cluster.0);
            }
            trainer.retrainings.clone()
        };
        let mut rng = SplitMix64::new(1);
        assert!(
            send(&mut (0..90_000).map(|_| (0..3).fold(20_000, |bound, _| 1 + rng.below(bound)))).is_empty()
        );

        let retrainings = send(&mut (0..150_000).map(|read| 100_000 + read / 2 + read % 2 * 1_500));
        let first = &retrainings[0];
        assert!((110_000..170_000).contains(&first.after_requests), "{first:?}");
        assert_eq!(first.lift.is_some(), first.result != TestResult::NotBetter, "{first:?}");
        assert!(first.result != TestResult::Promoted || first.lift > Some(0.0), "{first:?}");
    }

    #[test]
    fn costs_that_differ_lead_to_a_promotion_that_saves_time() {
        let [mut plain, mut retrained] =
            [(); 2].map(|()| Cluster::new(SizeUnit::Objects, 1_500, PartitionCount::new(1).unwrap()));
        let mut trainer = Trainer::default();
        let mut rng = SplitMix64::new(1);
        for _ in 0..250_000 {
            let key = (0..3).fold(20_000, |bound, _| 1 + rng.below(bound));
            let cost_us = Some(if key % 20 == 0 { 2_000_000 } else { 5_000 });
            let request = Request::read(0, key.to_string().into(), 1).with_cost(cost_us);
            plain.request(&request);
            retrained.request(&request);
            trainer.after_request(&mut retrained.0);
        }
        assert_eq!(trainer.retrainings[0].result, TestResult::Promoted, "{:?}", trainer.retrainings);
        assert!(
            retrained.origin_s() < plain.origin_s().map(|seconds| 0.85 * seconds)
                && retrained.hits() < plain.hits()
        );
    }
}
