//! Standard output, where results go, and standard error, where the rest does. A reader that has gone away, as in
//! `predis ... | head`, is no failure.

use crate::failure::Failure;
use anyhow::Context;
use std::{
    fmt::Display,
    io::{ErrorKind, Write, stderr, stdout},
};

/// Writes text and a line break.
pub fn print(text: impl Display) -> Result<(), Failure> {
    let mut out = stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(error).context("cannot write to standard output").map_err(Failure::failed)
        }
        _ => Ok(()),
    }
}

/// Writes text and a line break to standard error. Where that is closed, as a terminal may be, nobody is told, and the work
/// goes on.
pub fn say(text: impl Display) {
    let _ = writeln!(stderr().lock(), "{text}");
}
