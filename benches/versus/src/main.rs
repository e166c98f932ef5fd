//! `versus` compares Predis with Redis, Valkey and memcached. Each server runs on one core, and the load on another.
//!
//! ```sh
//! cargo build --release
//! cargo run --release -p predis-versus -- --help
//! ```
//! This file runs the selected tables in order. Each is measured in a file of its own.

mod arguments;
mod budget;
mod client;
mod cores;
mod cpu;
mod crowd;
mod deployments;
mod everyday;
mod hits;
mod latency;
mod load;
mod memory;
mod overhead;
mod pauses;
mod placement;
mod programs;
mod rebalance;
mod redis_benchmark;
mod report;
mod requests;
mod servers;
mod setups;
mod stop;
mod sweep;
mod threads;
mod trace;
mod workloads;

use anyhow::{Context, bail, ensure};
use arguments::{Arguments, Table};
use deployments::Layout;
use redis_benchmark::RedisBenchmark;
use servers::{Kind, Setup};
use std::{process::ExitCode, time::Instant};
use trace::Trace;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words.iter().any(|word| word == "--help" || word == "-h") {
        println!("{}", arguments::help());
        return ExitCode::SUCCESS;
    }
    let arguments = match Arguments::parse(words.into_iter()) {
        Ok(arguments) => arguments,
        Err(message) => {
            eprintln!("error: {message}\n\nFor the options, run with --help.");
            return ExitCode::from(2);
        }
    };
    match stop::run_until_signal(move || run(&arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let started = Instant::now();
    // Whatever can be checked is checked first, so that a mistake does not cost minutes.
    let mut traces = Vec::new();
    if arguments.tables.contains(&Table::Hits) {
        for path in &arguments.traces {
            traces.push(Trace::read(path, arguments.value_sizes, arguments.part)?);
        }
    }
    let setup = Setup::new(arguments)?;
    let benchmark = RedisBenchmark::find(&setup.programs);
    let mut tables = Vec::new();
    for &table in &arguments.tables {
        let obstacle = match (table, &benchmark) {
            (Table::Cpu | Table::Setups, Err(error)) => Some(error.to_string()),
            (Table::Setups | Table::Everyday, _) if setups::programs(&setup).is_none() => {
                Some("it needs Predis, and Valkey or Redis".to_owned())
            }
            (Table::Hits, _) if traces.is_empty() => Some("it needs a trace; pass --trace FILE".to_owned()),
            (Table::Hits | Table::Rebalance, _) if setup.program(Kind::Predis).is_none() => {
                Some("it needs Predis".to_owned())
            }
            _ => None,
        };
        match obstacle {
            None => tables.push(table),
            Some(reason) if arguments.is_explicit => bail!("cannot measure `{}`: {reason}", table.name()),
            Some(reason) => eprintln!("warning: skipping the table `{}`: {reason}", table.name()),
        }
    }
    ensure!(!tables.is_empty(), "there is nothing to measure");
    let mut measured = Vec::new();
    if let Some(path) = &arguments.json {
        report::write(path, &measured)?;
    }

    println!("{}", setup.describe());
    let benchmark = || benchmark.as_ref().ok().context("redis-benchmark is missing");
    for table in tables {
        eprintln!("{} ({} s so far):", table.name(), started.elapsed().as_secs());
        let result = match table {
            Table::Cpu => cpu::per_command(&setup, arguments, benchmark()?)?,
            Table::Setups => setups::measure(&setup, arguments, benchmark()?)?,
            Table::Everyday => everyday::measure(&setup, arguments)?,
            Table::Overhead => overhead::measure(&setup, arguments)?,
            Table::Hits => hits::at_equal_memory(&setup, arguments, &traces)?,
            Table::Commands => sweep::commands::measure(&setup, arguments, Layout::Standalone)?,
            Table::Replicated => sweep::commands::measure(&setup, arguments, Layout::Replicas)?,
            Table::Shapes => sweep::shapes::measure(&setup, arguments)?,
            Table::Latency => latency::at_fixed_rate(&setup, arguments)?,
            Table::Memory => memory::per_key(&setup, arguments)?,
            Table::Connections => memory::per_connection(&setup, arguments)?,
            Table::Threads => threads::two_beside_one(&setup, arguments)?,
            Table::Crowd => crowd::beyond_the_limit(&setup, arguments)?,
            Table::Budget => budget::written_full(&setup, arguments)?,
            Table::Pauses => pauses::in_one_shard(arguments),
            Table::Rebalance => rebalance::during_a_join(&setup, arguments)?,
            Table::Placement => placement::balance_and_moves(),
        };
        println!("{result}");
        measured.push((table.name(), result));
        // The file is rewritten after each table, so that an interrupted run keeps its results.
        if let Some(path) = &arguments.json {
            report::write(path, &measured)?;
        }
    }
    eprintln!("finished in {} s", started.elapsed().as_secs());
    Ok(())
}
