//! `cargo xtask kernels`: the PTX that is checked in is what the kernels' sources compile to.

use anyhow::{Context, ensure};
use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

const PTX: &str = "kernels/cuda/kernels.ptx";

/// Writes the PTX anew, or with `--check` says whether it is current.
pub(crate) fn run(flags: &[String]) -> anyhow::Result<bool> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut compile = Command::new("python3");
    compile.args(["kernels/compile.py", "target/cuda"]).current_dir(&root).stderr(Stdio::inherit());
    let compiled = compile.output().context("python3 with pip is needed, which fetches the compiler")?;
    ensure!(compiled.status.success(), "the kernels do not compile");
    if fs::read(root.join(PTX)).is_ok_and(|there| there == compiled.stdout) {
        return Ok(true);
    }
    ensure!(flags.is_empty(), "{PTX} is out of date: run `cargo xtask kernels`");
    fs::write(root.join(PTX), compiled.stdout).context(PTX)?;
    Ok(true)
}
