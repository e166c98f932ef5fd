//! `versus`: Predis beside Redis, Valkey and memcached, under one load on one core each.
//!
//! ```sh
//! cargo build --release -p predis
//! cargo bench -p predis-benches --bench versus -- --help
//! ```
//! Owns the order of the tables. A table is measured in a file of its own.

mod arguments;
mod budget;
mod cores;
mod cpu;
mod crowd;
mod latency;
mod load;
mod memory;
mod report;
mod requests;
mod servers;
mod stop;

use arguments::{Arguments, Table};
use predis_benches::program;
use std::process::ExitCode;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words.iter().any(|word| word == "--help") {
        println!("{}", arguments::HELP);
        return ExitCode::SUCCESS;
    }
    program::run(Arguments::parse(words.into_iter()), async |arguments| {
        // One thread does all the work: it is bound to a core, and nothing else runs on it.
        let work = tokio::task::spawn_blocking(move || run(&arguments));
        stop::when_asked(work).await?
    })
}

fn run(arguments: &Arguments) -> anyhow::Result<bool> {
    let setup = servers::Setup::new(&arguments.servers)?;
    let mut tables = Vec::new();
    for table in &arguments.tables {
        eprintln!("{}:", table.name());
        let made = match table {
            Table::Cpu => cpu::against_peers(&setup, arguments)?,
            Table::Latency => latency::at_fixed_rate(&setup, arguments)?,
            Table::Memory => memory::per_key(&setup, arguments)?,
            Table::Connections => memory::per_connection(&setup, arguments)?,
            Table::Threads => cpu::two_threads(&setup, arguments)?,
            Table::Crowd => crowd::beyond_the_limit(&setup, arguments)?,
            Table::Budget => budget::written_full(&setup, arguments)?,
        };
        println!("{made}");
        tables.push(made);
    }
    if let Some(path) = &arguments.json {
        report::write(path, &tables)?;
    }
    Ok(true)
}
