//! The tables `commands` and `replicated`: the CPU time of every case at every size.

use super::{
    Row,
    cases::{self, Case, Values},
    data::{Fixtures, SIZES, Size},
    rank, start,
};
use crate::{
    arguments::Arguments,
    client::Client,
    deployments::{Deployment, Layout},
    report::{Table, median},
    servers::Setup,
    stop,
};
use anyhow::Context;
use predis_types::{Rng, SplitMix64};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// For how long one round repeats a case.
const ROUND: Duration = Duration::from_millis(30);

/// The pipelines grow to this depth, unless the round ends first.
const MAX_DEPTH: usize = 64;

/// The kernel adds a thread's CPU time to its total only when the thread stops running.
const SETTLE: Duration = Duration::from_millis(1);

fn row_name(case: &Case, size: Size, layout: Layout) -> String {
    let suffix = if layout == Layout::Replicas { "-replicated" } else { "" };
    format!("{}-{}{suffix}", case.name(), size.name)
}

/// Returns the cases that a layout measures. Reads cost the same with replicas.
fn cases_for(layout: Layout) -> Vec<Case> {
    cases::all().into_iter().filter(|case| layout != Layout::Replicas || case.writes()).collect()
}

/// Returns the names that `--rows` takes. Cases that begin with the same command share theirs.
pub(crate) fn row_names(layout: Layout) -> Vec<String> {
    let cases = cases_for(layout);
    let names: BTreeSet<String> =
        cases.iter().flat_map(|case| SIZES.map(|size| row_name(case, size, layout))).collect();
    names.into_iter().collect()
}

/// Measures the selected cases on one server each, or with [`Layout::Replicas`] on a primary and its replicas.
pub(crate) fn measure(setup: &Setup, arguments: &Arguments, layout: Layout) -> anyhow::Result<Table> {
    let deployments = setup.resp_programs().map(|program| start(setup, program, layout));
    let deployments = deployments.collect::<anyhow::Result<Vec<_>>>()?;
    let mut rows = Vec::new();
    for size in SIZES {
        let mut cases = cases_for(layout);
        cases.retain(|case| arguments.selects(&row_name(case, size, layout)));
        if cases.is_empty() {
            continue;
        }
        let size = Size { len: size.len.min(SIZES[2].len / arguments.part), ..size };
        let drivers = deployments.iter().map(|deployment| Driver::new(deployment, layout, size));
        let mut drivers = drivers.collect::<anyhow::Result<Vec<_>>>()?;
        eprint!("  {} ", size.name);
        for case in &cases {
            let row = compare(&mut drivers, case, size, arguments.rounds);
            rows.push(row.with_context(|| format!("`{}` on {} data", case.line, size.name))?);
            eprint!(".");
        }
        eprintln!();
    }
    let (summary, rows) = rank(rows, [1.5, 5.0]);
    let about = format!(
        "CPU time of {} for one case, in microseconds, in pipelines of up to {MAX_DEPTH}. Each figure is the median of {} rounds. \
         The ratio is Predis's time divided by the faster peer's. {summary}",
        if layout == Layout::Replicas { "a primary and its two replicas" } else { "a standalone server" },
        arguments.rounds,
    );
    Ok(Table { about, columns: vec!["case", "size", "redis", "valkey", "predis", "ratio"], rows })
}

fn compare(drivers: &mut [Driver<'_>], case: &Case, size: Size, rounds: usize) -> anyhow::Result<Row> {
    let mut able = Vec::new();
    for driver in drivers {
        if driver.supports(case)? {
            able.push((driver, Vec::new()));
        }
    }
    for _ in 0..rounds {
        for (driver, samples) in &mut able {
            samples.push(driver.run(case).with_context(|| driver.deployment.kind().name())?);
        }
    }
    let figures =
        able.into_iter().map(|(driver, samples)| (driver.deployment.kind(), median(samples.into_iter())));
    Ok(Row { labels: vec![case.line.into(), size.name.into()], figures: figures.collect() })
}

/// Sends the cases to one deployment.
struct Driver<'a> {
    deployment: &'a Deployment,
    has_replicas: bool,
    client: Client,
    fixtures: Fixtures,
    len: usize,
    rng: SplitMix64,
    next: u64,
}

impl<'a> Driver<'a> {
    fn new(deployment: &'a Deployment, layout: Layout, size: Size) -> anyhow::Result<Driver<'a>> {
        let mut client = Client::connect(deployment.port)?;
        let fixtures = Fixtures::write(&mut client, size).with_context(|| deployment.kind().name())?;
        let has_replicas = layout == Layout::Replicas;
        Ok(Driver {
            deployment,
            has_replicas,
            client,
            fixtures,
            len: size.len,
            rng: SplitMix64::new(1),
            next: 0,
        })
    }

    fn supports(&mut self, case: &Case) -> anyhow::Result<bool> {
        for spec in case.specs() {
            if !self.client.has_command(spec.name.split('|').next().unwrap_or_default())? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the CPU time so far, once the deployment has finished its work.
    fn cpu_us(&mut self) -> anyhow::Result<f64> {
        if self.has_replicas {
            self.client.call(&["WAIT", "2", "0"])?;
        }
        stop::pause(SETTLE)?;
        self.deployment.cpu_us()
    }

    /// Runs one round, and returns the CPU time for each execution of the case.
    fn run(&mut self, case: &Case) -> anyhow::Result<f64> {
        let before_us = self.cpu_us()?;
        let started = Instant::now();
        let first = self.next;
        let mut depth = 1;
        while started.elapsed() < ROUND {
            for _ in 0..depth {
                self.next += 1;
                let Fixtures { value, dump, sha, .. } = &self.fixtures;
                let number = self.rng.below(self.len as u64) as usize;
                let values = Values { number, next: self.next, value, dump, sha };
                case.expand(&values).for_each(|args| self.client.queue(&args));
            }
            self.client.flush()?;
            depth = MAX_DEPTH.min(2 * depth);
        }
        let cpu_us = (self.cpu_us()? - before_us) / (self.next - first) as f64;
        self.fixtures.reset(&mut self.client)?;
        Ok(cpu_us)
    }
}
