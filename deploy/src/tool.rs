//! Runs other programs in a deployment's folder, never through a shell. Secrets reach them in files or on standard input.

use crate::{error::Error, folder::Folder};
use std::{
    ffi::OsStr,
    io::Write,
    process::{Command, Output, Stdio},
};

/// The prefixes of environment variables that would override a deployment's own files.
const OVERRIDING_VARIABLES: [&str; 4] = ["PREDIS_", "COMPOSE_", "GRAFANA_PASSWORD", "DD_API_KEY"];

/// The number of lines of a failed program's standard error that go into the error message.
const ERROR_LINES: usize = 3;

/// A program that is ready to run.
pub(crate) struct Tool(Command);

impl Tool {
    /// Splits `line` into arguments at whitespace. That is safe because no value in a spec contains any.
    pub(crate) fn new(folder: &Folder, program: impl AsRef<OsStr>, line: &str) -> Tool {
        let mut command = Command::new(program);
        command.args(line.split_whitespace()).current_dir(folder.path(""));
        for (name, _) in std::env::vars_os() {
            if OVERRIDING_VARIABLES
                .iter()
                .any(|prefix| name.as_encoded_bytes().starts_with(prefix.as_bytes()))
            {
                command.env_remove(name);
            }
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Tool(command)
    }

    /// Sets an environment variable.
    pub(crate) fn env(mut self, name: &str, value: &str) -> Tool {
        self.0.env(name, value);
        self
    }

    /// Passes the program's standard error through to the user.
    pub(crate) fn show_progress(mut self) -> Tool {
        self.0.stderr(Stdio::inherit());
        self
    }

    /// Runs the program, and returns its standard output.
    pub(crate) fn run(self) -> Result<String, Error> {
        self.run_with_input("")
    }

    /// Like [`Tool::run`]. The input is written before any output is read, so it must be short.
    pub(crate) fn run_with_input(self, input: &str) -> Result<String, Error> {
        Ok(String::from_utf8_lossy(&self.output(input)?.stdout).into_owned())
    }

    /// Runs the program, and returns its standard output followed by its standard error.
    pub(crate) fn run_with_stderr(self) -> Result<String, Error> {
        let Output { stdout, stderr, .. } = self.output("")?;
        Ok(String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned())
    }

    /// Runs the program, and fails unless it succeeds.
    fn output(mut self, input: &str) -> Result<Output, Error> {
        let program = self.0.get_program().to_string_lossy().into_owned();
        let output = self.0.spawn().and_then(|mut child| {
            // A program that exits without reading its input reports the reason itself.
            let _ = child.stdin.take().map(|mut stdin| stdin.write_all(input.as_bytes()));
            child.wait_with_output()
        });
        let output = output.map_err(|error| {
            Error::Failed(format!(
                "cannot run {program} ({error}): check that it is installed and on the PATH"
            ))
        })?;
        if output.status.success() {
            return Ok(output);
        }
        let name = program.rsplit('/').next().unwrap_or_default();
        Err(Error::Failed(format!("{name}: {}", failure_reason(&output))))
    }
}

/// Returns the last lines of standard error, or the exit status if there are none.
fn failure_reason(output: &Output) -> String {
    let stderr = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<&str> = stderr
        .lines()
        .map(|line| line.trim().trim_start_matches("error: "))
        .filter(|line| !line.is_empty())
        .collect();
    if lines.is_empty() {
        output.status.to_string()
    } else {
        lines[lines.len().saturating_sub(ERROR_LINES)..].join("; ")
    }
}
