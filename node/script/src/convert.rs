//! Replies as Lua values and back, by Redis's rules; and Lua's errors as lines.

use crate::{MEMORY_BYTES, port::Port};
use bytes::Bytes;
use mlua::{Error, IntoLua, Lua, LuaString, Result, Table, Value};
use predis_resp::{Protocol, Reply, double_text};
use predis_types::limits::MAX_REPLY_DEPTH;

/// The error line of a command, on its way through a script.
#[derive(Debug)]
pub(crate) struct Refusal(pub(crate) String);

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refusal {}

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
        Value::Error(error) if cause_of(error).downcast_ref::<Refusal>().is_some() => message_of(error),
        Value::Error(error) => format!("ERR {}", message_of(error)),
        Value::Table(table) => text(table, "err").unwrap_or_else(|| "ERR unknown error".into()),
        Value::String(words) => format!("ERR {}", words.display()),
        other => format!("ERR {}", other.to_string().unwrap_or_default()),
    }
}

fn text(table: &Table, name: &str) -> Option<String> {
    table.raw_get::<Value>(name).ok()?.as_string().map(LuaString::to_string_lossy)
}

fn single(lua: &Lua, name: &str, value: impl IntoLua) -> Result<Value> {
    lua.create_table_from([(name, value)]).map(Value::Table)
}

/// A reply as a script sees it that speaks this protocol.
pub(crate) struct Seen<'a>(pub(crate) &'a Reply, pub(crate) Protocol);

impl IntoLua for Seen<'_> {
    fn into_lua(self, lua: &Lua) -> Result<Value> {
        let seen = |reply| Seen(reply, self.1);
        match (self.0, self.1 == Protocol::Resp3) {
            (Reply::Simple(status), _) => single(lua, "ok", &**status),
            (Reply::Error(line), _) => single(lua, "err", &**line),
            (Reply::Integer(number), _) => Ok(Value::Number(*number as f64)),
            (Reply::Bulk(text), _) | (Reply::Verbatim { text, .. }, false) => {
                lua.create_string(text).map(Value::String)
            }
            (Reply::Null | Reply::NullArray, false) => Ok(Value::Boolean(false)),
            (Reply::Null | Reply::NullArray, true) => Ok(Value::Nil),
            (Reply::Set(members), true) => {
                single(lua, "set", lua.create_table_from(members.iter().map(|member| (seen(member), true)))?)
            }
            (Reply::Array(items) | Reply::Set(items) | Reply::Push(items), _) => {
                lua.create_sequence_from(items.iter().map(seen)).map(Value::Table)
            }
            (Reply::Map(pairs), true) => single(
                lua,
                "map",
                lua.create_table_from(pairs.iter().map(|(key, value)| (seen(key), seen(value))))?,
            ),
            (Reply::Map(pairs), false) => lua
                .create_sequence_from(pairs.iter().flat_map(|(key, value)| [key, value]).map(seen))
                .map(Value::Table),
            (Reply::Double(number), true) => single(lua, "double", *number),
            (Reply::Double(number), false) => double_text(*number).into_lua(lua),
            (Reply::Boolean(truth), true) => Ok(Value::Boolean(*truth)),
            (Reply::Boolean(truth), false) => Ok(Value::Integer((*truth).into())),
            (Reply::BigNumber(digits), true) => single(lua, "big_number", &**digits),
            (Reply::BigNumber(digits), false) => (&**digits).into_lua(lua),
            (Reply::Verbatim { format, text }, true) => {
                let parts = [("format", lua.create_string(format)?), ("string", lua.create_string(text)?)];
                single(lua, "verbatim_string", lua.create_table_from(parts)?)
            }
        }
    }
}

/// The reply of what a script has returned.
pub(crate) fn to_reply(port: &Port, value: &Value) -> Result<Reply> {
    Replying { port, room_bytes: MEMORY_BYTES }.value(value, 0)
}

/// A small table may hold another many times, so what is made of it is counted.
struct Replying<'a> {
    port: &'a Port,
    room_bytes: usize,
}

impl Replying<'_> {
    fn spend(&mut self, bytes: usize) -> Result<()> {
        self.room_bytes = self
            .room_bytes
            .checked_sub(bytes)
            .ok_or_else(|| Error::runtime("the reply of a script must not exceed 256 MiB"))?;
        self.port.record_work(1 + bytes / 256)
    }

    fn bytes(&mut self, string: &LuaString) -> Result<Bytes> {
        self.spend(string.as_bytes().len()).map(|()| Bytes::copy_from_slice(&string.as_bytes()))
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<Reply> {
        self.spend(size_of::<Reply>())?;
        Ok(match value {
            Value::String(string) => Reply::Bulk(self.bytes(string)?),
            Value::Integer(number) => Reply::Integer(*number),
            Value::Number(number) => Reply::Integer(*number as i64),
            Value::Boolean(truth) if self.port.protocol.get() == Protocol::Resp3 => Reply::Boolean(*truth),
            Value::Boolean(true) => Reply::Integer(1),
            // A transaction adds a level, and a proxy must be able to read it.
            Value::Table(_) if depth + 4 > MAX_REPLY_DEPTH => Reply::error("ERR reached lua stack limit"),
            Value::Table(table) => self.table(table, depth + 1)?,
            _ => Reply::Null,
        })
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<Reply> {
        for name in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
            return Ok(match (name, table.raw_get(name)?) {
                ("err" | "ok" | "big_number", Value::String(line)) => {
                    // Readers of replies bound their lines.
                    let line: String =
                        String::from_utf8_lossy(&self.bytes(&line)?).chars().take(8_192).collect();
                    let line = line.replace(['\r', '\n'], " ").into();
                    match name {
                        "err" => Reply::Error(line),
                        "ok" => Reply::Simple(line),
                        _ => Reply::BigNumber(line),
                    }
                }
                ("double", Value::Number(_) | Value::Integer(_)) => Reply::Double(table.raw_get(name)?),
                ("verbatim_string", Value::Table(parts)) => {
                    let (Some(format), Value::String(string)) =
                        (text(&parts, "format"), parts.raw_get("string")?)
                    else {
                        continue;
                    };
                    Reply::Verbatim {
                        format: std::array::from_fn(|at| *format.as_bytes().get(at).unwrap_or(&b' ')),
                        text: self.bytes(&string)?,
                    }
                }
                ("map", Value::Table(map)) => {
                    let pairs = map.pairs().map(|pair| {
                        pair.and_then(|(key, value)| {
                            Ok((self.value(&key, depth)?, self.value(&value, depth)?))
                        })
                    });
                    Reply::Map(pairs.collect::<Result<_>>()?)
                }
                ("set", Value::Table(set)) => Reply::Set(
                    set.pairs::<Value, Value>()
                        .map(|pair| self.value(&pair?.0, depth))
                        .collect::<Result<_>>()?,
                ),
                _ => continue,
            });
        }
        table.sequence_values().map(|item| self.value(&item?, depth)).collect::<Result<_>>().map(Reply::Array)
    }
}
