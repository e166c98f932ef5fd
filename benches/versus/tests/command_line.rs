//! Runs `versus` without real servers, and checks that it says what is missing before it measures anything.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

/// Runs `versus` with only `folder` on the PATH, and returns its exit status and standard error.
fn versus(folder: &Path, args: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_versus"))
        .args(args)
        .env_clear()
        .env("PATH", folder)
        .env("PREDIS", folder.join("predis"))
        .output()
        .expect("versus runs");
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Writes a program that only prints a version.
fn install(folder: &Path, name: &str, version: &str) {
    let path = folder.join(name);
    fs::write(&path, format!("#!/bin/sh\necho '{version}'\n")).expect("a writable folder");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("a file of our own");
}

// This is one test because a script cannot be executed while another thread's child still has it open for writing.
#[test]
fn what_is_missing_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let fails_with = |args: &[&str], status: i32, texts: &[&str]| {
        let (code, stderr) = versus(folder.path(), args);
        assert_eq!(code, Some(status), "{args:?}: {stderr}");
        assert!(texts.iter().all(|text| stderr.contains(text)), "{args:?}: {stderr}");
    };
    fails_with(&["--rows", "nothing"], 2, &["--rows nothing: must be one of get-1, set-1"]);
    fails_with(&[], 1, &["PREDIS: there is no file"]);

    install(folder.path(), "predis", "predis 0.2.0");
    fails_with(
        &["--only", "cpu"],
        1,
        &["neither Redis nor Valkey", "redis-benchmark is neither on the PATH"],
    );
    fails_with(&["--only", "hits"], 1, &["pass --trace FILE"]);
    fails_with(&["--trace", "missing.csv"], 1, &["missing.csv"]);

    // Valkey's link named `redis-server` must not be reported as Redis.
    install(folder.path(), "redis-server", "Valkey server v=9.1.0 sha=00000000:0");
    fails_with(&["--servers", "redis,predis"], 1, &["its redis-server is neither on the PATH"]);
}
