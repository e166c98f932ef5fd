//! `predis estimate`: what Predis would gain over a Redis, from a recording of that server's traffic.
//!
//! ```text
//!   a server --> watch.rs --+--> requests --> sample.rs --> simulation.rs: two caches at each size --> report.rs
//!   saved MONITOR output ---'
//! ```
//! The traffic is read once. Only a sample of it is kept, in memory, with hashes for keys and without values.

mod args;
mod report;
mod sample;
mod server;
mod simulation;
#[cfg(test)]
mod tests;
mod watch;

use anyhow::anyhow;
use indicatif::ProgressBar;
use predis_cli_common::failure::Failure;
use predis_cli_common::stop::Signals;
use predis_cli_common::{output, runtime};
use predis_policy::PolicyKind;

use crate::{plot, progress_bar};
pub use args::EstimateArgs;
use report::Report;
use sample::Sample;
use server::{Server, simulated_policy};
use simulation::Simulation;

/// The sizes that are simulated, in quarters of the server's memory.
const SIZES_IN_QUARTERS: [u64; 5] = [1, 2, 4, 8, 16];

/// Runs `predis estimate`.
///
/// # Errors
/// Fails if the server cannot be watched, the recording cannot be read, or an output cannot be written.
pub fn estimate(args: &EstimateArgs) -> Result<(), Failure> {
    args.check_plot()?;
    let report = match args.address()? {
        Some(address) => {
            let runtime = runtime::local_runtime()?;
            let report = runtime.block_on(from_server(args, &address));
            runtime.shutdown_background();
            report?
        }
        None => {
            if let Some(one_in) = args.trace.keys_one_in()?.filter(|one_in| *one_in > 1) {
                return Err(Failure::usage(anyhow!(
                    "an estimate needs all keys, but the access logs have one in {one_in}: use `predis replay`, or collect with --rate 100%"
                )));
            }
            let mut sample = Sample::default();
            let bar = progress_bar(args.json, crate::BYTES_TEMPLATE).with_message("reading");
            args.trace.for_each_batch(&bar, |batch| sample.add(batch))?;
            compare(args, args.trace.name(), &sample, None)
        }
    };
    if args.json {
        output::print(serde_json::to_string(&report).map_err(Failure::failed)?)?;
    } else {
        output::print(&report)?;
    }
    let Some(path) = &args.plot else { return Ok(()) };
    let panels = report.panels();
    if panels.is_empty() {
        output::say("warning: no chart is drawn, because fewer than two sizes have an estimate");
        return Ok(());
    }
    Ok(plot::over_memory(path, &panels)?)
}

/// Watches a server, and then runs the simulation. A first signal ends the recording, and a second one the command.
async fn from_server(args: &EstimateArgs, address: &str) -> Result<Report, Failure> {
    let mut signals = Signals::install().map_err(Failure::failed)?;
    let (sample, server) = watch::record(args, address, &mut signals).await?;
    let (args, source) = (args.clone(), address.to_owned());
    let comparing = tokio::task::spawn_blocking(move || compare(&args, source, &sample, Some(server)));
    tokio::select! {
        report = comparing => report.map_err(Failure::failed),
        signal = signals.next() => Err(Failure::failed(anyhow!("stopped by {signal}"))),
    }
}

/// Simulates the server's policy and Predis at each size.
fn compare(args: &EstimateArgs, source: String, sample: &Sample, server: Option<Server>) -> Report {
    let reported_policy = server.as_ref().map(|server| simulated_policy(&server.maxmemory_policy));
    let policy = args.policy.or(reported_policy).unwrap_or(PolicyKind::Lru);
    let memory_bytes = args.memory.or(server.as_ref().map(Server::memory_bytes));
    let simulation =
        Simulation::new(sample, policy, server.as_ref().map_or(0, |server| server.overhead_bytes));
    let mut sizes = args.sizes.clone();
    if sizes.is_empty() {
        // Without a size to start from, the largest is about what the recording can fill.
        let middle_bytes = memory_bytes.unwrap_or((simulation.footprint_bytes / 16).next_power_of_two());
        sizes.extend(SIZES_IN_QUARTERS.map(|quarters| (middle_bytes.saturating_mul(quarters) / 4).max(1)));
    }
    sizes.extend(memory_bytes);
    sizes.sort_unstable();
    sizes.dedup();

    let bar: ProgressBar = progress_bar(args.json, "simulating {bar:40} {pos} of {len} sizes, {eta} left");
    bar.set_length(sizes.len() as u64);
    let rows =
        bar.wrap_iter(sizes.into_iter()).map(|size_bytes| simulation.compare(size_bytes, memory_bytes));
    let rows = rows.collect();
    bar.finish_and_clear();
    Report::new(source, &simulation, memory_bytes, rows, server)
}
