//! Checks that GET and SET take no more instructions than `figures.txt` records.
//!
//! ```sh
//! .ci/instructions                          # the shard and the request parser
//! .ci/instructions target/release/predis    # also a whole server process
//! PREDIS_BLESS=1 .ci/instructions           # records new figures after an intended change
//! ```
//! Instruction counts hardly depend on the machine's load, so one run shows a regression. The exit status is 1 if a count is more
//! than 5 % above its figure. Without valgrind nothing is counted, and the status is 0. Another compiler or C library may move all
//! counts; record them again then, in a commit of its own.

mod count;
mod counted;
mod figures;
mod server;
mod steps;

use std::process::ExitCode;

/// What a step may take above its figure.
const TOLERANCE: f64 = 0.05;

/// Has the steps carried out and nothing else, under valgrind.
const STEPS: &str = "--steps";

fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some(STEPS) {
        steps::run();
        return ExitCode::SUCCESS;
    }
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<bool> {
    let Some(version) = count::valgrind() else {
        println!("skipped: there is no valgrind");
        return Ok(true);
    };
    println!("{version}");
    let mut counted = count::steps()?;
    if let Some(predis) = std::env::args_os().nth(1) {
        counted.extend(server::count(predis.as_ref())?);
    }
    let mut figures = figures::read()?;
    if std::env::var_os("PREDIS_BLESS").is_some() {
        figures.extend(counted);
        return figures::write(&figures).map(|()| true);
    }
    let mut good = true;
    println!("| step | instructions | figure | difference |\n|---|---:|---:|---:|");
    for (step, instructions) in &counted {
        let Some(figure) = figures.get(step) else {
            println!("| {step} | {instructions:.0} | none | |");
            good = false;
            continue;
        };
        let more = instructions / figure - 1.0;
        println!("| {step} | {instructions:.0} | {figure:.0} | {:+.1} % |", more * 100.0);
        good &= more <= TOLERANCE;
    }
    if !good {
        println!("more than the figures allow; if that is meant: PREDIS_BLESS=1 .ci/instructions");
    }
    Ok(good)
}
