//! Runs `xtask dist` with stand-ins for cargo, rustc and llvm-profdata, and checks how it chooses between LTO alone and PGO.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

fn install(folder: &Path, name: &str, script: &str) {
    let path = folder.join(name);
    fs::write(&path, format!("#!/bin/sh\n{script}\n")).expect("a writable folder");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("a file of our own");
}

#[test]
fn an_llvm_profdata_of_another_version_is_not_used() {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("dist-tools");
    fs::create_dir_all(&folder).unwrap();
    install(&folder, "rustc", "echo 'LLVM version: 22.1.2'");
    install(&folder, "llvm-profdata", "echo 'Debian LLVM version 14.0.6'");
    install(&folder, "cargo", r#"echo "cargo [$RUSTFLAGS] $*" >&2; echo '{"executable": "/built/predis"}'"#);
    let mut command = Command::new(env!("CARGO_BIN_EXE_xtask"));
    command.arg("dist").env_clear().env("PATH", &folder).env("RUSTFLAGS", "-Copt-level=1");
    command.env("CARGO_MANIFEST_DIR", env!("CARGO_MANIFEST_DIR"));

    let output = command.output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    assert_eq!(output.stdout, b"/built/predis\n");
    assert!(stderr.contains("there is no llvm-profdata of LLVM 22"), "{stderr}");
    assert!(stderr.contains("cargo [] build --profile dist --locked -p predis"), "{stderr}");
    assert!(!stderr.contains("-Cprofile"), "{stderr}");

    // A tool that the user has named is not silently passed over.
    let output = command.env("LLVM_PROFDATA", folder.join("llvm-profdata")).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("is from LLVM 14, but rustc uses 22"), "{stderr}");
}
