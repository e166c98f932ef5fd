//! Builds the driver as a shared library: hosts load it as they load a real one.

use std::process::Command;

fn main() {
    for input in ["build.sh", "compile.sh", "cpp", "../cuda"] {
        println!("cargo:rerun-if-changed={input}");
    }
    let built = Command::new("./build.sh").args(std::env::var_os("OUT_DIR")).status();
    assert!(built.is_ok_and(|status| status.success()), "the emulator needs a C++ compiler: on Debian, g++");
}
