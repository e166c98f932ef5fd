//! What both kinds of counts need from valgrind's tool callgrind: its command line, and its dumps.

use anyhow::{Context, ensure};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The command for `vgdb` that makes callgrind start to count.
pub(crate) const INSTRUMENT: [&str; 2] = ["instrumentation", "on"];

/// Returns valgrind's version, or `None` if it is not installed.
pub(crate) fn version() -> Option<String> {
    let output = Command::new("valgrind").arg("--version").output().ok()?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// A folder for the files of one callgrind run. Dropping it removes them.
pub(crate) struct Folder(PathBuf);

impl Folder {
    /// Creates an empty folder beside this program. Its name has the process id, so that several counts can run at once.
    pub(crate) fn create() -> anyhow::Result<Folder> {
        let path = std::env::current_exe()?.with_extension(format!("counts-{}", std::process::id()));
        if path.exists() {
            fs::remove_dir_all(&path)?;
        }
        fs::create_dir(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Folder(path))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Returns a command that runs callgrind and dumps into this folder. The caller adds the program, which runs several times
    /// faster until it gets [`INSTRUMENT`].
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new("valgrind");
        command.args(["--tool=callgrind", "--quiet", "--instr-atstart=no"]).stdin(Stdio::null());
        command.arg(format!("--callgrind-out-file={}", self.0.join("counts").display()));
        command
    }

    /// Returns the path of a dump. Dumps are numbered from 1.
    pub(crate) fn dump(&self, number: usize) -> PathBuf {
        self.0.join(format!("counts.{number}"))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // Leftover files are harmless.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Returns the text of a dump.
pub(crate) fn read(dump: &Path) -> anyhow::Result<String> {
    fs::read_to_string(dump).with_context(|| format!("cannot read {}", dump.display()))
}

/// Returns the number of instructions in a dump.
pub(crate) fn total(dump: &str) -> anyhow::Result<f64> {
    let total = dump.lines().find_map(|line| line.strip_prefix("totals: ")?.trim().parse().ok());
    total.context("callgrind's dump has no total")
}

/// Makes the callgrind that runs this process start to count.
pub(crate) fn instrument_self() -> anyhow::Result<()> {
    let mut vgdb = Command::new("vgdb")
        .args([&format!("--pid={}", std::process::id()), "--max-invoke-ms=0"])
        .args(INSTRUMENT)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot run vgdb")?;
    // Valgrind looks for commands only while the program executes, so this thread must not block.
    let status = loop {
        if let Some(status) = vgdb.try_wait()? {
            break status;
        }
    };
    ensure!(status.success(), "vgdb ended with {status}");
    Ok(())
}
