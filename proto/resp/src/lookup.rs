//! Finds the command that a request names, and produces Redis's error messages if there is none.
//!
//! Permissions are checked elsewhere.

use crate::table::{command_named, subcommand_named};
use crate::{CommandSpec, Reply};

/// The maximum number of bytes of a client's input that an error message quotes.
const QUOTED_BYTES: usize = 128;

/// The error for a request that names no known command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The command does not exist.
    #[error("ERR unknown command '{name}', with args beginning with: {args}")]
    UnknownCommand {
        /// The command name, truncated.
        name: String,
        /// The first arguments, truncated. Each is quoted and followed by a space.
        args: String,
    },
    /// The command exists, but the subcommand does not.
    #[error("ERR unknown subcommand '{subcommand}'. Try {container} HELP.")]
    UnknownSubcommand {
        /// The subcommand name, truncated.
        subcommand: String,
        /// The name of the container command, in uppercase.
        container: String,
    },
}

/// The error for a command with too many or too few arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR wrong number of arguments for '{name}' command")]
pub struct WrongArity {
    /// The command's full name.
    pub name: &'static str,
}

impl From<LookupError> for Reply {
    fn from(error: LookupError) -> Reply {
        Reply::error(error.to_string())
    }
}

impl From<WrongArity> for Reply {
    fn from(error: WrongArity) -> Reply {
        Reply::error(error.to_string())
    }
}

/// Returns the command that `args` names. For a container command such as CLIENT, the second argument selects the
/// subcommand. Without a second argument the container itself is returned, and its arity check then fails.
///
/// # Errors
/// Returns a [`LookupError`] with Redis's message if the command or subcommand is unknown, or if `args` is empty.
#[inline]
pub fn lookup<A: AsRef<[u8]>>(args: &[A]) -> Result<&'static CommandSpec, LookupError> {
    let name = args.first().map_or(&b""[..], AsRef::as_ref);
    let Some(spec) = command_named(name) else { return Err(LookupError::unknown_command(args)) };
    match args.get(1) {
        Some(sub) if !spec.subcommands.is_empty() => {
            subcommand_named(spec, sub.as_ref()).ok_or_else(|| LookupError::UnknownSubcommand {
                subcommand: quotable(sub.as_ref(), QUOTED_BYTES),
                container: quotable(name, QUOTED_BYTES).to_uppercase(),
            })
        }
        _ => Ok(spec),
    }
}

/// Returns the command or subcommand with this full name, such as `get` or `client|id`, ignoring case. COMMAND INFO and
/// COMMAND DOCS take names in this form.
pub fn find(name: &[u8]) -> Option<&'static CommandSpec> {
    match name.iter().position(|byte| *byte == b'|') {
        None => command_named(name),
        Some(bar) => subcommand_named(command_named(&name[..bar])?, &name[bar + 1..]),
    }
}

impl LookupError {
    /// Returns the error for a request whose first argument names no command.
    #[cold]
    pub fn unknown_command<A: AsRef<[u8]>>(args: &[A]) -> LookupError {
        let name = args.first().map_or(&b""[..], AsRef::as_ref);
        let mut quoted = String::new();
        for arg in args.iter().skip(1) {
            if quoted.len() >= QUOTED_BYTES {
                break;
            }
            let text = quotable(arg.as_ref(), QUOTED_BYTES - quoted.len());
            quoted.extend(["'", &text, "' "]);
        }
        LookupError::UnknownCommand { name: quotable(name, QUOTED_BYTES), args: quoted }
    }
}

/// Returns the first `limit` bytes as text, with line breaks replaced by spaces.
fn quotable(bytes: &[u8], limit: usize) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(limit)]).replace(['\r', '\n'], " ")
}
