//! The result of `predis estimate`: its conclusion, and its text, JSON and chart.

use std::fmt;
use std::time::Duration;

use indicatif::{HumanBytes, HumanCount, HumanDuration};
use serde::Serialize;

use super::server::Server;
use super::simulation::{Row, Score, Simulation};
use crate::curve::Curve;
use crate::plot::Panel;

/// Smaller gains are within the error of the estimate: a share of the origin time, and a difference of hit ratios.
const MIN_ORIGIN_GAIN: f64 = 0.02;
const MIN_HIT_GAIN: f64 = 0.01;

/// The conclusion, for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Gain,
    NothingToGain,
    TooShort,
}

/// All that `predis estimate` has found.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    source: String,
    pub(super) verdict: Verdict,
    /// The conclusion, for people.
    pub(super) summary: String,
    /// The policy that stands for the server's.
    policy: &'static str,
    /// The server's size, if that is known.
    memory_bytes: Option<u64>,
    duration_s: f64,
    reads: u64,
    /// The part of the recording to which the scores apply.
    scored_s: f64,
    scored_reads: u64,
    footprint_bytes: u64,
    sampled_share: f64,
    /// Whether Predis keeps the keys whose misses cost most, instead of those with the most hits.
    pub(super) weighs_costs: bool,
    pub(super) sizes: Vec<Row>,
    server: Option<Server>,
}

impl Row {
    fn scores(&self) -> Option<(Score, Score)> {
        self.server.zip(self.predis)
    }

    /// Returns the share of the server's origin time that Predis saves.
    pub(super) fn origin_gain(&self) -> Option<f64> {
        let (server, predis) = self.scores()?;
        Some(1.0 - predis.origin_s? / server.origin_s.filter(|origin_s| *origin_s > 0.0)?)
    }

    /// Returns Predis's gain, as a multiple of the smallest one that counts.
    fn relative_gain(&self) -> Option<f64> {
        let (server, predis) = self.scores()?;
        let by_hits = (predis.hit_ratio - server.hit_ratio) / MIN_HIT_GAIN;
        Some(self.origin_gain().map_or(by_hits, |gain| gain / MIN_ORIGIN_GAIN))
    }
}

impl Report {
    pub(super) fn new(
        source: String,
        simulation: &Simulation<'_>,
        memory_bytes: Option<u64>,
        sizes: Vec<Row>,
        server: Option<Server>,
    ) -> Report {
        let sample = simulation.sample;
        let mut report = Report {
            source,
            verdict: Verdict::TooShort,
            summary: String::new(),
            policy: simulation.policy.redis_name(),
            memory_bytes,
            duration_s: f64::from(sample.duration_ms) / 1e3,
            reads: sample.reads,
            scored_s: simulation.scored_s(),
            scored_reads: simulation.scored_reads(),
            footprint_bytes: simulation.footprint_bytes,
            sampled_share: sample.share(),
            weighs_costs: sample.do_costs_differ(),
            sizes,
            server,
        };
        (report.verdict, report.summary) = if simulation.lacks_reads() {
            let reads = HumanCount(report.reads);
            (
                Verdict::TooShort,
                format!("The recording is too short: its {reads} reads are too few for an estimate."),
            )
        } else {
            report.conclude()
        };
        report
    }

    /// Judges the server's own size, or if that is unknown, the one at which Predis gains most.
    fn conclude(&self) -> (Verdict, String) {
        let gain = |row: &Row| row.relative_gain().unwrap_or(f64::NEG_INFINITY);
        let own = self.sizes.iter().find(|row| Some(row.memory_bytes) == self.memory_bytes);
        let best = self.sizes.iter().rev().max_by(|one, other| gain(one).total_cmp(&gain(other)));
        let row = own.or(best).expect("there is at least one size");
        let size = HumanBytes(row.memory_bytes);
        let is_own_size = |server: &&Server| server.memory_bytes() == row.memory_bytes;
        let has_no_evictions = match self.server.as_ref().filter(is_own_size) {
            Some(server) => server.evicted_keys == 0 && !server.is_filling,
            None => !row.evicts && row.server.is_some(),
        };
        if has_no_evictions {
            let summary = format!(
                "There is nothing to gain at {size}: no key was evicted during the recording, so no policy has more hits."
            );
            return (Verdict::NothingToGain, summary);
        }
        let Some((server, predis)) = row.scores() else {
            let summary = format!(
                "The recording is too short for {size}: its keys take {}, and its first half must fill the cache. \
                 Record for {} or longer.",
                HumanBytes(self.footprint_bytes),
                HumanDuration(self.needed_duration(row.memory_bytes))
            );
            return (Verdict::TooShort, summary);
        };
        if gain(row) < 1.0 {
            let summary =
                format!("There is nothing to gain at {size}: {} does about as well or better.", self.policy);
            return (Verdict::NothingToGain, summary);
        }
        let ratios = format!(
            "a hit ratio of {:.1}% instead of {:.1}%",
            100.0 * predis.hit_ratio,
            100.0 * server.hit_ratio
        );
        let summary = match row.origin_gain() {
            Some(gain) => format!(
                "At {size}, Predis would save {:.0}% of the origin time, with {ratios}.",
                100.0 * gain
            ),
            None => format!("At {size}, Predis would have {ratios}."),
        };
        (Verdict::Gain, summary)
    }

    /// Returns how long a recording takes to fill a cache twice, if new keys go on appearing as fast as in this one.
    fn needed_duration(&self, memory_bytes: u64) -> Duration {
        let factor = (2.0 * memory_bytes as f64 / self.footprint_bytes.max(1) as f64).max(2.0);
        Duration::try_from_secs_f64(self.duration_s.max(1.0) * factor).unwrap_or(Duration::MAX)
    }

    fn origin_ms_per_read(&self, score: Score) -> Option<f64> {
        score.origin_s.map(|origin_s| 1e3 * origin_s / self.scored_reads as f64)
    }

    /// Returns the charts of the figures that at least two sizes have.
    pub(super) fn panels(&self) -> Vec<Panel> {
        let panel = |label, figure: &dyn Fn(Score) -> Option<f64>| {
            let curve = |name, score: fn(&Row) -> Option<Score>| {
                let point = |row: &Row| Some((row.memory_bytes as f64, figure(score(row)?)?));
                Curve { name, points: self.sizes.iter().filter_map(point).collect() }
            };
            Panel {
                label,
                curves: vec![curve(self.policy, |row| row.server), curve("Predis", |row| row.predis)],
            }
        };
        let hits = panel("hit ratio", &|score| Some(score.hit_ratio));
        let origin = panel("origin time (ms a read)", &|score| self.origin_ms_per_read(score));
        [hits, origin].into_iter().filter(|panel| panel.curves[0].points.len() >= 2).collect()
    }

    fn write_server(&self, f: &mut fmt::Formatter<'_>, server: &Server) -> fmt::Result {
        let Server { version, maxmemory_policy, monitor, .. } = server;
        let limit = match server.maxmemory_bytes {
            0 => format!("no maxmemory, {} in use", HumanBytes(server.used_memory_bytes)),
            limit_bytes => format!("maxmemory {}", HumanBytes(limit_bytes)),
        };
        writeln!(f, "server:   {version}, {limit}, {maxmemory_policy}")?;
        let hit_ratio = server.hit_ratio.map(|ratio| format!(", and counted {:.1}% hits", 100.0 * ratio));
        writeln!(
            f,
            "          it evicted {} keys{}",
            HumanCount(server.evicted_keys),
            hit_ratio.unwrap_or_default()
        )?;
        if server.is_cluster || server.is_replica {
            let role = if server.is_replica { "a replica" } else { "one node of a cluster" };
            writeln!(f, "          it is {role}, and the estimate covers only its own traffic")?;
        }
        let (commands, rate) = (HumanCount(monitor.commands), HumanBytes(monitor.bytes_per_s as u64));
        write!(f, "MONITOR:  {commands} commands at {rate}/s")?;
        if let Some((before, during)) = monitor.cpu_percent_before.zip(monitor.cpu_percent_during) {
            write!(f, "; the server used {during:.1}% of a core, and {before:.1}% before")?;
        }
        writeln!(f)?;
        server.ended_early.iter().try_for_each(|reason| writeln!(f, "          ended early: {reason}"))
    }

    fn write_table(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.policy.len().max(9);
        let half = width + 9;
        writeln!(
            f,
            "{:14}{:>half$}  {:>whole$}",
            "",
            "hit ratio",
            "origin time (ms a read)",
            whole = half + 9
        )?;
        let policy = self.policy;
        writeln!(
            f,
            "{:>12}  {policy:>width$}{:>9}  {policy:>width$}{:>9}{:>9}",
            "memory", "Predis", "Predis", "change"
        )?;
        for row in &self.sizes {
            let mark = if Some(row.memory_bytes) == self.memory_bytes { '*' } else { ' ' };
            write!(f, "{mark}{:>11}  ", HumanBytes(row.memory_bytes).to_string())?;
            let Some((server, predis)) = row.scores() else {
                writeln!(f, "the recording is too short")?;
                continue;
            };
            let scores = [server, predis];
            let [server_hits, predis_hits] = scores.map(|score| format!("{:.1}%", 100.0 * score.hit_ratio));
            let [server_ms, predis_ms] = scores
                .map(|score| self.origin_ms_per_read(score).map_or("-".to_owned(), |ms| format!("{ms:.3}")));
            let change =
                row.origin_gain().map_or("-".to_owned(), |gain| format!("{:+.1}%", 0.0 - 100.0 * gain));
            writeln!(
                f,
                "{server_hits:>width$}{predis_hits:>9}  {server_ms:>width$}{predis_ms:>9}{change:>9}"
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "source:   {}", self.source)?;
        if let Some(server) = &self.server {
            self.write_server(f, server)?;
        }
        let (reads, footprint) = (HumanCount(self.reads), HumanBytes(self.footprint_bytes));
        write!(f, "traffic:  {reads} reads in {:.0} s, of keys that take {footprint}", self.duration_s)?;
        if self.sampled_share < 1.0 {
            write!(f, "; {:.1}% of the keys were simulated", 100.0 * self.sampled_share)?;
        }
        writeln!(f, "\n")?;
        if self.sizes.iter().any(|row| row.predis.is_some()) {
            self.write_table(f)?;
            writeln!(f)?;
        }
        f.write_str(&self.summary)?;
        if self.verdict == Verdict::Gain && self.weighs_costs {
            write!(
                f,
                "\nSome misses cost more than others, so Predis keeps the keys that save the most time."
            )?;
        }
        if self.verdict == Verdict::Gain {
            write!(
                f,
                "\nThis compares equal maxmemory. The Predis process needs up to a sixth more than that, plus 80 MiB."
            )?;
        }
        let policy = self.server.as_ref().map_or(self.policy, |server| &server.maxmemory_policy);
        if self.verdict == Verdict::Gain && !policy.starts_with("allkeys") {
            write!(f, "\nUnlike {policy}, `learned` may evict keys that have no TTL.")?;
        }
        if self.memory_bytes.is_none() {
            write!(f, "\nFor your server's own size, give its maxmemory with --memory.")?;
        }
        Ok(())
    }
}
