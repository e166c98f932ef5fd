//! What `cargo metadata` says about packages and their dependencies.
//!
//! Owns the call and the few fields read from it. Knows no rule.

use std::path::Path;
use std::process::Command;

use anyhow::Context;
use serde::Deserialize;

/// The part of `cargo metadata`'s answer that the checks read.
#[derive(Debug, Deserialize)]
pub(crate) struct Metadata {
    /// The workspace's own packages, and with dependencies asked for, those too.
    pub(crate) packages: Vec<Package>,
}

/// One package.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Package {
    /// Name as in the manifest.
    pub(crate) name: String,
    /// Version as in the manifest.
    #[serde(default)]
    pub(crate) version: String,
    /// SPDX expression, when the manifest has one.
    #[serde(default)]
    pub(crate) license: Option<String>,
    /// Where it comes from; `None` for a path within the workspace.
    #[serde(default)]
    pub(crate) source: Option<String>,
    /// Absolute path of its Cargo.toml.
    #[serde(default)]
    pub(crate) manifest_path: String,
    /// Declared dependencies of every kind: normal, dev and build.
    #[serde(default)]
    pub(crate) dependencies: Vec<Dependency>,
}

/// One declared dependency.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Dependency {
    /// The package's real name, whatever it is renamed to.
    pub(crate) name: String,
    /// `None` for a normal dependency, else `dev` or `build`.
    #[serde(default)]
    pub(crate) kind: Option<String>,
}

/// The workspace's own packages only; needs no network and no lock file.
pub(crate) fn workspace(root: &Path) -> anyhow::Result<Metadata> {
    call(root, &["--no-deps", "--offline"])
}

/// Every package of the lock file, for every platform. Fetches those not yet on the machine unless `offline`.
pub(crate) fn everything(root: &Path, offline: bool) -> anyhow::Result<Metadata> {
    call(root, if offline { &["--locked", "--offline"] } else { &["--locked"] })
}

fn call(root: &Path, flags: &[&str]) -> anyhow::Result<Metadata> {
    let output = cargo(root, &[&["metadata", "--format-version", "1"], flags].concat())?;
    serde_json::from_slice(&output).context("reading the output of cargo metadata")
}

/// Runs cargo in the workspace, and returns its standard output.
pub(crate) fn cargo(root: &Path, args: &[&str]) -> anyhow::Result<Vec<u8>> {
    run_toolchain("cargo", root, args)
}

/// Returns what rustc prints for a query such as `--print=host-tuple`.
pub(crate) fn ask_rustc(root: &Path, query: &str) -> anyhow::Result<String> {
    Ok(String::from_utf8_lossy(&run_toolchain("rustc", root, &[query])?).trim().to_owned())
}

/// Runs a program of the toolchain. A variable with its name in upper case overrides its path.
fn run_toolchain(name: &str, root: &Path, args: &[&str]) -> anyhow::Result<Vec<u8>> {
    let program = std::env::var_os(name.to_uppercase()).unwrap_or_else(|| name.into());
    let output = Command::new(program)
        .current_dir(root)
        .args(args)
        .output()
        .with_context(|| format!("running {name}"))?;
    anyhow::ensure!(
        output.status.success(),
        "{name} {} failed:\n{}",
        args.join(" "),
        String::from_utf8_lossy(&output.stderr).trim_end()
    );
    Ok(output.stdout)
}
