//! Lua's errors as the lines of error replies.

use mlua::{Error, LuaString, Table, Value};

fn cause_of(error: &Error) -> &Error {
    if let Error::CallbackError { cause, .. } = error { cause_of(cause) } else { error }
}

/// The words of an error, without a traceback.
pub(crate) fn message_of(error: &Error) -> String {
    match cause_of(error) {
        Error::RuntimeError(message) | Error::SyntaxError { message, .. } | Error::MemoryError(message) => {
            message.clone()
        }
        other => other.to_string(),
    }
}

/// The error line of what a script has thrown.
pub(crate) fn line_of(thrown: &Value) -> String {
    match thrown {
        Value::Error(error) => format!("ERR {}", message_of(error)),
        Value::Table(table) => text(table, "err").unwrap_or_else(|| "ERR unknown error".into()),
        Value::String(words) => format!("ERR {}", words.display()),
        other => format!("ERR {}", other.to_string().unwrap_or_default()),
    }
}

fn text(table: &Table, name: &str) -> Option<String> {
    table.raw_get::<Value>(name).ok()?.as_string().map(LuaString::to_string_lossy)
}
