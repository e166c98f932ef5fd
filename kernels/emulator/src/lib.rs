//! A CUDA driver for tests, which runs the sources of the kernels on the CPU. Knows nothing of its hosts.
//!
//! `CUDA_EMULATOR` chooses its seed and faults: see `cpp/faults.h`.

/// Where the driver and NVML are, for the `LD_LIBRARY_PATH` of another process.
pub const FOLDER: &str = env!("OUT_DIR");

/// Makes it this process's driver, unless `PREDIS_TEST_GPU` asks for the machine's own.
#[expect(unsafe_code, reason = "loads a library")]
pub fn install() {
    if std::env::var_os("PREDIS_TEST_GPU").is_none() {
        // SAFETY: the library is ours, and its initialisers touch only its own state.
        let driver = unsafe { libloading::Library::new(format!("{FOLDER}/libcuda.so.1")) };
        // Whoever opens a library of this name later gets the one that is loaded.
        std::mem::forget(driver.expect("the build script has made it"));
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_kernels_agree_with_a_model_and_planted_bugs_are_caught() {
        let checked = std::process::Command::new("./check.sh").arg(super::FOLDER).status();
        assert!(checked.unwrap().success());
    }
}
