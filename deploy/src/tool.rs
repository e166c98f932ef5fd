//! Other programs, run in a deployment's folder and never by a shell. Secrets reach them by files or standard input.

use crate::{error::Error, folder::Folder};
use std::{
    ffi::OsStr,
    io::Write,
    process::{Command, Stdio},
};

/// Variables that would win over a deployment's own files.
const SHADOWING: [&str; 4] = ["PREDIS_", "COMPOSE_", "GRAFANA_PASSWORD", "DD_API_KEY"];

/// A program that is about to run.
pub(crate) struct Tool(Command);

impl Tool {
    /// With the words of a line as arguments: no text of a spec has a space.
    pub(crate) fn new(folder: &Folder, program: impl AsRef<OsStr>, line: &str) -> Tool {
        let mut command = Command::new(program);
        command.args(line.split_whitespace()).current_dir(folder.path(""));
        for (name, _) in std::env::vars_os() {
            if SHADOWING.iter().any(|prefix| name.as_encoded_bytes().starts_with(prefix.as_bytes())) {
                command.env_remove(name);
            }
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Tool(command)
    }

    /// Lets its progress be seen.
    pub(crate) fn aloud(mut self) -> Tool {
        self.0.stderr(Stdio::inherit());
        self
    }

    /// What it printed.
    pub(crate) fn run(self) -> Result<String, Error> {
        self.fed("")
    }

    /// The same, with something short to read.
    pub(crate) fn fed(mut self, input: &str) -> Result<String, Error> {
        let program = self.0.get_program().to_string_lossy().into_owned();
        let output = self.0.spawn().and_then(|mut child| {
            // One that ends without reading says why itself.
            let _ = child.stdin.take().map(|mut stdin| stdin.write_all(input.as_bytes()));
            child.wait_with_output()
        });
        let output = output.map_err(|error| {
            Error::Failed(format!(
                "cannot run {program} ({error}): check that it is installed and on the PATH"
            ))
        })?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let said = String::from_utf8_lossy(&output.stderr);
        let lines: Vec<&str> = said
            .lines()
            .map(|line| line.trim().trim_start_matches("error: "))
            .filter(|line| !line.is_empty())
            .collect();
        let last = if lines.is_empty() {
            output.status.to_string()
        } else {
            lines[lines.len().saturating_sub(3)..].join("; ")
        };
        Err(Error::Failed(format!("{}: {last}", program.rsplit('/').next().unwrap_or_default())))
    }
}
