//! The result of the demo, as JSON or as a text summary. The names and order of the JSON fields are stable.
//!
//! Timing-dependent values are in `measured`. In a headless run, everything else is the same for the same seed.

use crate::{
    cluster::{Lost, NODES, Snapshot},
    learning::Learned,
    recovery::Recovered,
    score::{Dip, Hits, POLICIES, SHADOWS, Score},
    workload::Survey,
};
use predis_load::latencies::Latencies;
use predis_policy::PolicyKind;
use serde::Serialize;
use std::fmt;

/// The whole result.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) mode: &'static str,
    pub(crate) seed: u64,
    pub(crate) workload: WorkloadReport,
    pub(crate) cluster: ClusterReport,
    pub(crate) requests: u64,
    pub(crate) hits: u64,
    pub(crate) hit_ratio: f64,
    pub(crate) shadows: Vec<ShadowReport>,
    pub(crate) kill: Option<KillReport>,
    /// What the cluster has learned, and what was made of it.
    pub(crate) learning: Vec<Learned>,
    pub(crate) windows: Vec<WindowReport>,
    pub(crate) measured: Measured,
}

/// What was asked.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct WorkloadReport {
    pub(crate) source: String,
    pub(crate) requests: u64,
    pub(crate) footprint_bytes: u64,
}

/// Who was asked.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ClusterReport {
    pub(crate) nodes: usize,
    pub(crate) policy: &'static str,
    pub(crate) memory_bytes_per_node: u64,
    pub(crate) partitions: Vec<usize>,
}

/// What a plain policy scored.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ShadowReport {
    pub(crate) policy: &'static str,
    pub(crate) memory_bytes: u64,
    pub(crate) hits: u64,
    pub(crate) hit_ratio: f64,
}

/// What the death of a node did.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct KillReport {
    pub(crate) node: String,
    pub(crate) after_requests: u64,
    pub(crate) partitions_lost: usize,
    pub(crate) keys_lost: u64,
    pub(crate) partitions: Vec<usize>,
    pub(crate) hit_ratio: Dip,
}

/// A stretch of the run.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct WindowReport {
    requests: u64,
    hit_ratio: f64,
    shadows: [f64; POLICIES],
}

/// What depends on the machine and the moment.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Measured {
    pub(crate) boot_seconds: f64,
    pub(crate) seconds: f64,
    pub(crate) requests_per_second: f64,
    pub(crate) latency_us: LatencyReport,
    /// From the death of the node until every slot was served again.
    pub(crate) recovery_seconds: Option<f64>,
    /// How many requests nobody served: each counts as a miss.
    pub(crate) unserved: u64,
    /// How often something was sent in vain and sent again.
    pub(crate) retries: u64,
    /// Whether a node that was not killed was taken to be dead, as when the machine stood still: nothing of this run
    /// compares with another one then.
    pub(crate) disturbed: bool,
}

/// GETs, in microseconds.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct LatencyReport {
    p50: f64,
    p99: f64,
    max: f64,
}

impl LatencyReport {
    pub(crate) fn of(latencies: &Latencies) -> LatencyReport {
        LatencyReport {
            p50: latencies.percentile_us(50.0),
            p99: latencies.percentile_us(99.0),
            max: latencies.longest_us(),
        }
    }
}

impl WindowReport {
    fn of(window: &Hits) -> WindowReport {
        let shadows = SHADOWS.map(|kind| window.shadow_ratio(kind));
        WindowReport { requests: window.requests, hit_ratio: window.ratio(), shadows }
    }
}

/// What a run was told.
pub(crate) struct Run<'a> {
    pub(crate) mode: &'static str,
    pub(crate) seed: u64,
    pub(crate) source: String,
    pub(crate) survey: Survey,
    pub(crate) policy: PolicyKind,
    pub(crate) memory_bytes: u64,
    pub(crate) placed: &'a Snapshot,
}

/// The death of a node.
#[derive(Clone, Debug)]
pub(crate) struct Killed {
    pub(crate) node: String,
    pub(crate) after_requests: u64,
    pub(crate) lost: Lost,
    /// `None`: not every slot was served again.
    pub(crate) recovered: Option<Recovered>,
}

impl Killed {
    /// From the death until every slot was served again.
    pub(crate) fn recovery_seconds(&self) -> Option<f64> {
        self.recovered.as_ref().map(|recovered| recovered.after.as_secs_f64())
    }
}

/// What came of a run.
pub(crate) struct Outcome {
    pub(crate) score: Score,
    pub(crate) killed: Option<Killed>,
    /// What was learned; told only where nobody has seen it.
    pub(crate) learned: Vec<Learned>,
    pub(crate) measured: Measured,
}

impl Report {
    pub(crate) fn new(run: &Run<'_>, outcome: Outcome) -> Report {
        let Outcome { score, killed, learned, measured } = outcome;
        let (total, windows) = (score.total(), score.windows());
        let shadow = |(at, kind): (usize, PolicyKind)| ShadowReport {
            policy: kind.name(),
            memory_bytes: run.memory_bytes * NODES as u64,
            hits: total.shadows[at],
            hit_ratio: total.shadow_ratio(kind),
        };
        let kill = |killed: &Killed| KillReport {
            node: killed.node.clone(),
            after_requests: killed.after_requests,
            partitions_lost: killed.lost.partitions,
            keys_lost: killed.lost.keys,
            partitions: killed.recovered.as_ref().map_or_else(Vec::new, |at| at.snapshot.placement()),
            hit_ratio: Dip::of(&windows, killed.after_requests),
        };
        Report {
            mode: run.mode,
            seed: run.seed,
            workload: WorkloadReport {
                source: run.source.clone(),
                requests: run.survey.requests,
                footprint_bytes: run.survey.footprint_bytes,
            },
            cluster: ClusterReport {
                nodes: NODES,
                policy: run.policy.name(),
                memory_bytes_per_node: run.memory_bytes,
                partitions: run.placed.placement(),
            },
            requests: total.requests,
            hits: total.cluster,
            hit_ratio: total.ratio(),
            shadows: SHADOWS.into_iter().enumerate().map(shadow).collect(),
            kill: killed.as_ref().map(kill),
            learning: learned,
            windows: windows.iter().map(WindowReport::of).collect(),
            measured,
        }
    }

    /// The hit ratios of the cluster and of the shadows in the windows that ended by then.
    fn before(&self, requests: u64) -> (f64, [f64; POLICIES]) {
        let (mut seen, mut cluster, mut shadows) = (0, 0.0, [0.0; POLICIES]);
        for window in &self.windows {
            if seen + window.requests > requests {
                break;
            }
            seen += window.requests;
            let weight = window.requests as f64;
            cluster += window.hit_ratio * weight;
            shadows.iter_mut().zip(window.shadows).for_each(|(sum, ratio)| *sum += ratio * weight);
        }
        let of_all = |sum: f64| sum / (seen as f64).max(1.0);
        (of_all(cluster), shadows.map(of_all))
    }

    fn write_kill(&self, f: &mut fmt::Formatter<'_>, kill: &KillReport) -> fmt::Result {
        writeln!(
            f,
            "\n{} was killed after {} requests. It held {} partitions and {} keys.",
            kill.node, kill.after_requests, kill.partitions_lost, kill.keys_lost
        )?;
        match self.measured.recovery_seconds {
            Some(seconds) => {
                writeln!(
                    f,
                    "Every slot was served again after {seconds:.2} s. The lost partitions restarted empty."
                )?;
            }
            None => writeln!(f, "Some slots were still unavailable at the end of the run.")?,
        }
        let dip = &kill.hit_ratio;
        writeln!(
            f,
            "The hit ratio was {:.3} before the kill, {:.3} at its lowest since, and {:.3} at the end,\n\
             with a third of the memory gone.",
            dip.before(),
            dip.lowest(),
            dip.end()
        )?;
        if self.measured.unserved > 0 {
            writeln!(f, "{} requests failed and count as misses.", self.measured.unserved)?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Measured { seconds, requests_per_second, latency_us, .. } = &self.measured;
        writeln!(
            f,
            "{} requests in {seconds:.1} s ({requests_per_second:.0}/s), GET p50 {:.0} us, p99 {:.0} us",
            self.requests, latency_us.p50, latency_us.p99
        )?;
        let share = (self.cluster.memory_bytes_per_node * NODES as u64) as f64
            / self.workload.footprint_bytes.max(1) as f64;
        writeln!(
            f,
            "{} nodes with {} KiB each: {:.0} % of the working set\n",
            self.cluster.nodes,
            self.cluster.memory_bytes_per_node / 1024,
            100.0 * share,
        )?;
        let before = self.kill.as_ref().map(|kill| self.before(kill.after_requests));
        let head = if before.is_some() { "overall      before the kill" } else { "overall" };
        writeln!(f, "{:<20}{head}", "hit ratio")?;
        let row = |f: &mut fmt::Formatter<'_>, name: &str, all: f64, before: Option<f64>| {
            write!(f, "  {name:<18}{all:.4}")?;
            before.map_or(Ok(()), |before| write!(f, "       {before:.4}"))?;
            writeln!(f)
        };
        let name = format!("cluster, {}", self.cluster.policy);
        row(f, &name, self.hit_ratio, before.map(|(cluster, _)| cluster))?;
        for (at, shadow) in self.shadows.iter().enumerate() {
            let name = format!("{} baseline", shadow.policy);
            row(f, &name, shadow.hit_ratio, before.map(|(_, shadows)| shadows[at]))?;
        }
        writeln!(f, "  baseline: one cache with the memory of all nodes, the same requests and no failure")?;
        if !self.learning.is_empty() {
            writeln!(f, "\nTrainer decisions, by request count:")?;
        }
        for Learned { after_requests, words, .. } in &self.learning {
            writeln!(f, "  {after_requests:>8}  {words}")?;
        }
        if let Some(kill) = &self.kill {
            self.write_kill(f, kill)?;
        }
        if self.measured.disturbed {
            writeln!(f, "\nThe machine stalled for so long that a live node was declared dead.")?;
        }
        write!(
            f,
            "\nNext:\n  \
             predis up                                     start a local cluster\n  \
             predis bench --addr 127.0.0.1:7001 --cluster  benchmark that cluster\n  \
             predis replay TRACE --cache-size 10%          compare policies on your trace"
        )
    }
}
