//! Writes results to standard output and messages to standard error. A closed pipe, as in `predis ... | head`, is not
//! an error.

use crate::failure::Failure;
use anyhow::Context;
use std::{
    fmt::Display,
    io::{ErrorKind, Write, stderr, stdout},
};

/// Writes a line to standard output.
pub fn print(text: impl Display) -> Result<(), Failure> {
    let mut out = stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(error).context("cannot write to standard output").map_err(Failure::failed)
        }
        _ => Ok(()),
    }
}

/// Writes a line to standard error. Errors are ignored, so the command continues after its terminal has closed.
pub fn say(text: impl Display) {
    let _ = writeln!(stderr().lock(), "{text}");
}
