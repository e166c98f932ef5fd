//! Parses the command line of `redis-server`: `[FILE] [--name value ...] [-]`.

use crate::directive::{Directive, Error, Origin};
use crate::reader::split_line;
use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt,
    path::PathBuf,
};

/// The sources of a configuration, in the order in which they are read.
#[derive(Clone, Default)]
pub struct Arguments {
    /// The configuration file.
    pub file: Option<PathBuf>,
    /// Whether directives are also read from standard input.
    pub reads_stdin: bool,
    /// The flags, which override both.
    pub flags: Vec<Directive>,
}

impl Arguments {
    /// Parses the arguments that follow the program's name. `switches` names the flags that take no value.
    ///
    /// As in Redis, a flag takes every argument up to the next flag, and its first value may itself begin with `--`. Unlike
    /// Redis, this also accepts `--name=value`.
    ///
    /// # Errors
    /// Fails if an argument belongs to no flag.
    pub fn parse(args: &[OsString], switches: &[&str]) -> Result<Arguments, Error> {
        let mut parsed = Arguments::default();
        let mut args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        if args.first().is_some_and(|first| !first.starts_with(b"-")) {
            parsed.file = Some(OsStr::from_bytes(args.remove(0)).into());
        }
        let last = args.len().saturating_sub(1);
        for (position, arg) in args.into_iter().enumerate() {
            let awaits_value = parsed.flags.last().is_some_and(|flag| {
                flag.args.is_empty() && flag.name != "save" && !switches.contains(&flag.name.as_str())
            });
            if arg == b"-" && (position == 0 || position == last) {
                parsed.reads_stdin = true;
            } else if let Some(flag) = arg.strip_prefix(b"--").filter(|_| !awaits_value) {
                parsed.flags.push(parse_flag(flag)?);
            } else if let Some(flag) = parsed.flags.last_mut() {
                flag.args.push(arg.to_vec());
            } else {
                let message =
                    "expected a flag such as --port 6379; the configuration file must be the first argument";
                return Err(Error { origin: Origin::CommandLine, message: message.to_owned() });
            }
        }
        // Compose files and shells often drop the empty string of `--save ""`, and Redis accepts that.
        for flag in parsed.flags.iter_mut().filter(|flag| flag.name == "save" && flag.args.is_empty()) {
            flag.args.push(Vec::new());
        }
        Ok(parsed)
    }
}

/// Parses what follows the dashes: `name`, `name=value`, or `name value ...` in one argument.
fn parse_flag(text: &[u8]) -> Result<Directive, Error> {
    let name_bytes = text.iter().take_while(|byte| **byte != b'=' && !byte.is_ascii_whitespace()).count();
    let (name, rest) = text.split_at(name_bytes);
    let args = match rest.strip_prefix(b"=") {
        Some(value) => vec![value.to_vec()],
        None => split_line(rest, &Origin::CommandLine)?,
    };
    Ok(Directive::new(name, args, Origin::CommandLine))
}
