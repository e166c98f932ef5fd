//! `cjson`, with the functions, settings and error messages that Redis's version of Lua CJSON 2.1.0 has.

mod decode;
mod encode;
mod number;
mod settings;

pub(crate) use settings::JsonSettings;
pub use settings::SharedJsonSettings;

use super::Module;
use crate::port::Port;
use mlua::{Error, IntoLuaMulti, Lua, MultiValue, Result, Table, Value};
use std::{cell::Cell, rc::Rc};

/// Tables never nest deeper than this, whatever the settings say, because each level takes slots on Lua's bounded stack.
const MAX_DEPTH: usize = 2_000;

/// The letters that may follow a backslash, each with the byte that it stands for.
const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (b'b', 8),
    (b'f', 12),
    (b'n', b'\n'),
    (b'r', b'\r'),
    (b't', b'\t'),
];

/// The key in Lua's registry of the metatable that `decode_array_with_array_mt` gives to arrays.
const ARRAY_METATABLE: &str = "cjson_array_metatable";

/// How much work creating an instance counts as.
const INSTANCE_WORK: usize = 64;

/// Creates the metatable of decoded arrays. All arrays share it, so the sandbox makes it read-only.
pub(super) fn create_array_metatable(lua: &Lua) -> Result<Table> {
    let metatable = lua.create_table()?;
    lua.set_named_registry_value(ARRAY_METATABLE, &metatable)?;
    Ok(metatable)
}

/// Fills the global `cjson` table.
pub(super) fn fill(module: &Module<'_>) -> Result<()> {
    Instance { module, settings: module.port.json_settings.clone() }.fill()
}

/// The global `cjson` table or a result of `cjson.new`, while it is being filled. Each has its own settings.
struct Instance<'a> {
    module: &'a Module<'a>,
    settings: Rc<Cell<JsonSettings>>,
}

impl Instance<'_> {
    fn fill(&self) -> Result<()> {
        let table = &self.module.table;
        table.set("_NAME", "cjson")?;
        table.set("_VERSION", "2.1.0")?;
        table.set("null", Value::NULL)?;

        self.add("encode", |arguments, port, settings| {
            arguments.lua.create_string(encode::encode(arguments.lua, port, settings, arguments.only()?)?)
        })?;
        self.add("decode", |arguments, port, settings| {
            let text = arguments.lua.coerce_string(arguments.only()?.clone())?;
            let text = text.ok_or_else(|| arguments.type_error(1, "string"))?;
            decode::decode(arguments.lua, port, settings, &text.as_bytes())
        })?;
        for (name, access) in settings::ACCESSORS {
            self.add(name, move |arguments, _, settings| access(settings, arguments))?;
        }

        let port = self.module.port.clone();
        self.module.add("new", move |lua, _, ()| {
            port.record_work(INSTANCE_WORK)?;
            let module = Module { lua, port: &port, table: lua.create_table()? };
            Instance { module: &module, settings: Rc::default() }.fill()?;
            Ok(module.table)
        })
    }

    /// Adds a function that has access to the instance's settings.
    fn add<R: IntoLuaMulti>(
        &self,
        name: &'static str,
        function: impl Fn(&Arguments<'_>, &Port, &mut JsonSettings) -> Result<R> + 'static,
    ) -> Result<()> {
        let stored = self.settings.clone();
        self.module.add(name, move |lua, port, values: MultiValue| {
            let mut settings = stored.get();
            let result = function(&Arguments { lua, function: name, values }, port, &mut settings);
            stored.set(settings);
            result.map_err(|error| with_position(lua, error))
        })
    }
}

/// The arguments of a call, for functions that report bad ones in the words of Lua's C API. Positions count from 1.
struct Arguments<'a> {
    lua: &'a Lua,
    function: &'static str,
    values: MultiValue,
}

impl Arguments<'_> {
    /// Returns the argument at `position`, unless it is missing or nil.
    fn get(&self, position: usize) -> Option<&Value> {
        self.values.get(position - 1).filter(|value| !value.is_nil())
    }

    /// Returns the argument of a function that takes exactly one.
    fn only(&self) -> Result<&Value> {
        self.values
            .front()
            .filter(|_| self.values.len() == 1)
            .ok_or_else(|| self.error(1, "expected 1 argument"))
    }

    fn ensure_at_most(&self, count: usize) -> Result<()> {
        if self.values.len() > count {
            Err(self.error(count + 1, "found too many arguments"))
        } else {
            Ok(())
        }
    }

    fn error(&self, position: usize, reason: &str) -> Error {
        Error::runtime(format!("bad argument #{position} to '{}' ({reason})", self.function))
    }

    fn type_error(&self, position: usize, expected: &str) -> Error {
        self.error(
            position,
            &format!("{expected} expected, got {}", self.get(position).map_or("nil", type_name)),
        )
    }
}

/// Returns what Lua's `type` returns for a value.
fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        _ => value.type_name(),
    }
}

/// Prefixes an error with the position of the call in the script, as Lua does for errors in C functions.
fn with_position(lua: &Lua, error: Error) -> Error {
    let position = lua.inspect_stack(1, |caller| {
        Some(format!("{}:{}", caller.source().short_src?, caller.current_line()?))
    });
    match (error, position.flatten()) {
        (Error::RuntimeError(message), Some(position)) => Error::runtime(format!("{position}: {message}")),
        (error, _) => error,
    }
}
