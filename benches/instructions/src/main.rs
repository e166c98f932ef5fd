//! Checks that common commands take no more instructions than `figures.txt` records.
//!
//! ```sh
//! .ci/instructions                          # the shard and the request parser
//! .ci/instructions target/release/predis    # also whole server processes
//! .ci/instructions --only zadd              # one command
//! PREDIS_BLESS=1 .ci/instructions           # records new figures after an intended change
//! ```
//! Instruction counts hardly depend on the machine's load, so one run shows a regression. The exit status is 1 if a count is more
//! than 5 % above its figure. Without valgrind nothing is counted, and the status is 0. Another compiler or C library may move all
//! counts; record them again then, in a commit of its own.

mod callgrind;
mod count;
mod counted;
mod figures;
mod options;
mod process;
mod server;
mod steps;
mod tasks;
mod workloads;

use anyhow::ensure;
use options::{Options, USAGE};
use std::process::ExitCode;

/// What a step may take above its figure.
const TOLERANCE: f64 = 0.05;

/// Marks the figures for the binary of `cargo xtask dist`. Where it has none, that of a release build applies.
const DIST_PREFIX: &str = "dist_";

/// The argument with which this program runs itself under valgrind. The name of one step follows it.
const STEPS: &str = "--steps";

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let [flag, name] = &words[..]
        && flag == STEPS
    {
        steps::run(name);
        return ExitCode::SUCCESS;
    }
    if words.iter().any(|word| word == "--help") {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let options = match Options::parse(words.into_iter()) {
        Ok(options) => options,
        Err(error) => {
            eprintln!("{error}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    match run(&options) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Fails if a name after `--only` selects nothing.
fn check_selection(options: &Options) -> anyhow::Result<()> {
    let mut known: Vec<String> = steps::names().map(str::to_owned).collect();
    if options.predis.is_some() {
        known.extend(server::names());
        known.sort();
        known.dedup();
    }
    for name in &options.only {
        let hint = if options.predis.is_none() { "; server figures need the path of predis" } else { "" };
        ensure!(known.contains(name), "--only {name}: must be one of {}{hint}", known.join(", "));
    }
    Ok(())
}

fn run(options: &Options) -> anyhow::Result<bool> {
    check_selection(options)?;
    if let Some(predis) = &options.predis {
        ensure!(predis.is_file(), "there is no file {}", predis.display());
    }
    let Some(version) = callgrind::version() else {
        println!("skipped: there is no valgrind");
        return Ok(true);
    };
    println!("{version}");
    let mut counted = count::steps(options)?;
    if let Some(predis) = &options.predis {
        let is_dist = predis.parent().is_some_and(|directory| directory.ends_with("dist"));
        let prefix = if is_dist { DIST_PREFIX } else { "" };
        counted.extend(
            server::count(predis, options)?
                .into_iter()
                .map(|(name, count)| (format!("{prefix}{name}"), count)),
        );
    }
    let mut figures = figures::read()?;
    if std::env::var_os("PREDIS_BLESS").is_some() {
        figures.extend(counted);
        return figures::write(&figures).map(|()| true);
    }
    let mut good = true;
    println!("| step | instructions | figure | difference |\n|---|---:|---:|---:|");
    for (step, instructions) in &counted {
        let Some(figure) = figures.get(step).or_else(|| figures.get(step.strip_prefix(DIST_PREFIX)?)) else {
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
