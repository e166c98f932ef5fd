//! `cargo xtask dist`: builds the `predis` that is shipped, with link-time and profile-guided optimisation (PGO).
//!
//! PGO takes two builds. The first is instrumented, and records which branches it takes while `training.rs` sends it commands.
//! The second is optimised for those counts. Both use the profile `dist` and differ only in their rustc flags, because Cargo's
//! other settings go into the symbol names by which the counts are matched.

mod nodes;
mod training;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, ensure};

use crate::metadata::ask_rustc;
use crate::tree;

/// The variables that would replace the flags of `.cargo/config.toml`, and with them those of PGO.
const FLAG_VARIABLES: [&str; 3] = ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS", "CARGO_BUILD_RUSTFLAGS"];

/// Builds the binary, and prints its path.
pub(crate) fn run(flags: &[String]) -> anyhow::Result<bool> {
    let root = tree::root()?;
    for variable in FLAG_VARIABLES.into_iter().filter(|variable| env::var_os(variable).is_some()) {
        eprintln!("dist: ignoring {variable}, because it would replace the flags of .cargo/config.toml");
    }
    let profdata = if flags.iter().any(|flag| flag == "--no-pgo") { None } else { find_profdata(&root)? };
    let binary = match profdata {
        Some(profdata) => build_with_pgo(&root, &profdata)?,
        None => {
            eprintln!("dist: building with LTO alone");
            build(&root, None, None)?
        }
    };
    println!("{}", binary.display());
    Ok(true)
}

fn build_with_pgo(root: &Path, profdata: &Path) -> anyhow::Result<PathBuf> {
    // A target folder of its own keeps the instrumented binary from ever being in the place of the shipped one.
    let folder = target_folder(root)?.join("pgo");
    eprintln!("dist: [1/3] building an instrumented binary");
    // Build scripts and macros are instrumented too. Their counts go to this folder, and are not used.
    let generate = format!("-Cprofile-generate={}", folder.join("unused").display());
    let instrumented = build(root, Some(&folder), Some(&generate))?;

    eprintln!("dist: [2/3] training it");
    let training_folder = folder.join("training");
    if training_folder.exists() {
        fs::remove_dir_all(&training_folder)?;
    }
    let counts = training::run(&instrumented, &training_folder)?;
    let profile = training_folder.join("predis.profdata");
    let merged = Command::new(profdata).arg("merge").arg("-o").arg(&profile).args(counts).status();
    let merged = merged.with_context(|| format!("cannot run {}", profdata.display()))?;
    ensure!(merged.success(), "llvm-profdata ended with {merged}");

    eprintln!("dist: [3/3] building with the profile");
    build(root, None, Some(&format!("-Cprofile-use={}", profile.display())))
}

/// Builds `predis` with the profile `dist` and one more flag for rustc, and returns the binary's path.
fn build(root: &Path, target_folder: Option<&Path>, rustc_flag: Option<&str>) -> anyhow::Result<PathBuf> {
    let mut command = cargo(root);
    command.args(["build", "--profile", "dist", "--locked", "-p", "predis"]);
    command.args(["--message-format", "json-render-diagnostics"]);
    if let Some(folder) = target_folder {
        command.arg("--target-dir").arg(folder);
    }
    if let Some(flag) = rustc_flag {
        // Cargo appends this array to the one in `.cargo/config.toml`.
        command.args(["--config", &format!("build.rustflags=[{}]", toml::Value::from(flag))]);
    }
    let messages = output(&mut command)?;
    let mut executables = messages.lines().filter_map(|line| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        message.get("executable")?.as_str().map(PathBuf::from)
    });
    executables.next_back().context("cargo did not report a binary")
}

fn target_folder(root: &Path) -> anyhow::Result<PathBuf> {
    let metadata = output(cargo(root).args(["metadata", "--format-version", "1", "--no-deps"]))?;
    let metadata: serde_json::Value = serde_json::from_str(&metadata)?;
    metadata["target_directory"].as_str().map(PathBuf::from).context("cargo reported no target directory")
}

fn cargo(root: &Path) -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root).stderr(Stdio::inherit());
    for variable in FLAG_VARIABLES {
        command.env_remove(variable);
    }
    command
}

/// Runs a command, and returns its standard output. Fails if the command does.
fn output(command: &mut Command) -> anyhow::Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("cannot run {program}"))?;
    ensure!(output.status.success(), "{program} ended with {}", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns an `llvm-profdata` of the same major version as rustc's LLVM, because the format of the counts changes between
/// versions. If there is none, says how to get one and returns `None`. Fails if `LLVM_PROFDATA` names an unsuitable one.
fn find_profdata(root: &Path) -> anyhow::Result<Option<PathBuf>> {
    let wanted = llvm_major(&ask_rustc(root, "-vV")?).context("rustc does not report its LLVM version")?;
    let version_of = |path: &Path| llvm_major(&output(Command::new(path).args(["merge", "--version"])).ok()?);

    if let Some(path) = env::var_os("LLVM_PROFDATA").map(PathBuf::from) {
        let found = version_of(&path)
            .with_context(|| format!("LLVM_PROFDATA: {} does not run as llvm-profdata", path.display()))?;
        ensure!(
            found == wanted,
            "LLVM_PROFDATA: {} is from LLVM {found}, but rustc uses {wanted}",
            path.display()
        );
        return Ok(Some(path));
    }
    let rustup_tool =
        Path::new(&ask_rustc(root, "--print=target-libdir")?).with_file_name("bin/llvm-profdata");
    let candidates = [rustup_tool, format!("llvm-profdata-{wanted}").into(), "llvm-profdata".into()];
    let found = candidates.into_iter().find(|path| version_of(path) == Some(wanted));
    if found.is_none() {
        eprintln!(
            "dist: skipping profile-guided optimisation, because there is no llvm-profdata of LLVM {wanted}; \
             run `rustup component add llvm-tools`, or name one with LLVM_PROFDATA"
        );
    }
    Ok(found)
}

/// Reads LLVM's major version from the output of `rustc -vV` or `llvm-profdata --version`.
fn llvm_major(output: &str) -> Option<u32> {
    let (_, version) = output.split_once("LLVM version")?;
    version.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::llvm_major;

    #[test]
    fn both_tools_report_their_llvm_version() {
        assert_eq!(llvm_major("release: 1.95.0\nLLVM version: 22.1.2\n"), Some(22));
        assert_eq!(
            llvm_major("LLVM (http://llvm.org/):\n  LLVM version 22.1.2-rust-1.95.0-stable\n"),
            Some(22)
        );
        assert_eq!(llvm_major("Debian LLVM version 14.0.6\n"), Some(14));
        assert_eq!(llvm_major("llvm-profdata: Unknown command!"), None);
    }
}
