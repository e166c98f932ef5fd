//! Runs the steps of `steps.rs` in a child process under callgrind, and reads their counts.

use crate::{
    STEPS,
    callgrind::{self, Folder},
    figures::Figures,
    options::Options,
    steps::{self, OPERATIONS},
};
use anyhow::{Context, ensure};

/// The functions after which callgrind dumps its counts and resets them.
const COUNTED: &str = "predis_instructions::counted::*";

/// Returns the instructions per operation of each selected step.
pub(crate) fn steps(options: &Options) -> anyhow::Result<Figures> {
    let mut figures = Figures::new();
    for name in steps::names().filter(|name| options.selects(name, name)) {
        let folder = Folder::create()?;
        let status = folder
            .command()
            .arg(format!("--dump-after={COUNTED}"))
            .arg(std::env::current_exe()?)
            .args([STEPS, name])
            .status()
            .context("cannot start valgrind")?;
        ensure!(status.success(), "the step {name} ended with {status}");
        // The first dump has the preparation, which ends with `counted::begin`.
        let dump = folder.dump(2);
        ensure!(
            dump.exists() && !folder.dump(3).exists(),
            "callgrind did not see exactly one counted function in the step {name}"
        );
        figures.insert(name.to_owned(), callgrind::total(&callgrind::read(&dump)?)? / OPERATIONS as f64);
        options.keep_profile(name, &dump)?;
    }
    Ok(figures)
}
