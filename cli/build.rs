//! Finds the commit that is being built, for `--version` and INFO.
//!
//! Only the binary's crate knows it, so a new commit recompiles nothing else.

use std::{env, path::Path, process::Command};

/// Names the commit of a source tree that is not a Git checkout, such as the build context of an image.
const VARIABLE: &str = "SOURCE_COMMIT";

/// The length of an abbreviated commit, as in Redis's INFO.
const DIGITS: usize = 8;

/// The files in Git's directory of which one changes whenever HEAD moves.
const REFERENCES: [&str; 3] = ["HEAD", "refs/heads", "reftable"];

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let mut commit = given_commit().or_else(checked_out_commit).unwrap_or_default();
    commit.truncate(DIGITS);
    let suffix = if commit.is_empty() { String::new() } else { format!(" ({commit})") };
    println!("cargo::rustc-env=BUILD_COMMIT={commit}");
    println!("cargo::rustc-env=BUILD_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
}

fn given_commit() -> Option<String> {
    let commit = env::var(VARIABLE).ok().filter(|commit| !commit.is_empty())?;
    if !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        println!("cargo::warning=ignoring {VARIABLE}={commit:?}: it is not a commit hash");
        return None;
    }
    Some(commit)
}

fn checked_out_commit() -> Option<String> {
    // A copy of the sources inside another project's repository must not report that project's commit.
    if !Path::new("../.git").exists() {
        return None;
    }
    for name in REFERENCES {
        // A missing path would make Cargo run this script in every build.
        if let Some(path) = rev_parse(&["--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    rev_parse(&["--verify", "HEAD"])
}

fn rev_parse(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
