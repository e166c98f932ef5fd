//! The functions that scripts get from Rust. Redis's libraries are C modules that no crate has; these bound what they make, and
//! pause.

mod bit;
mod json;
mod msgpack;
mod pattern;
mod redis;
mod structs;

pub(crate) use json::JsonSettings;
pub use json::SharedJsonSettings;

use crate::errors::message_of;
use crate::port::{Input, Port, Step};
use crate::{MAX_ALLOCATION_BYTES, REDIS_VERSION};
use mlua::{Error, FromLuaMulti, IntoLua, IntoLuaMulti, Lua, LuaString, Result, Table, Value};
use std::rc::Rc;

/// How many values a function may return: Lua's stack takes no more.
const MAX_RESULTS: usize = 7_000;

/// A table that is being filled with functions.
struct Module<'a> {
    lua: &'a Lua,
    port: &'a Rc<Port>,
    table: Table,
}

impl Module<'_> {
    fn add<A: FromLuaMulti, R: IntoLuaMulti>(
        &self,
        name: &str,
        function: impl Fn(&Lua, &Port, A) -> Result<R> + 'static,
    ) -> Result<()> {
        let port = self.port.clone();
        self.table.set(name, self.lua.create_function(move |lua, args| function(lua, &port, args))?)
    }

    fn nest(&self, name: &str, fill: fn(&Module<'_>) -> Result<()>) -> Result<()> {
        let inner = Module { table: self.lua.create_table()?, ..*self };
        fill(&inner).and_then(|()| self.table.set(name, inner.table))
    }
}

fn ensure(holds: bool, rule: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::runtime(rule)) }
}

/// Refuses so many bytes before they are allocated.
fn ensure_room(bytes: usize) -> Result<()> {
    ensure(bytes <= MAX_ALLOCATION_BYTES, "not enough memory")
}

/// How many keys a table has, and the highest, if all are positive integers.
fn indexes(port: &Port, table: &Table) -> Result<(usize, Option<usize>)> {
    table.pairs::<Value, Value>().try_fold((0, Some(0)), |(count, highest), pair| {
        port.record_work(1)?;
        let index = pair?.0.as_usize().filter(|index| *index > 0);
        Ok((count + 1, highest.zip(index).map(|(highest, index)| index.max(highest))))
    })
}

fn random(_: &Lua, port: &Port, bounds: (Option<f64>, Option<f64>)) -> Result<f64> {
    port.random.set(port.random.get().wrapping_add(1));
    let share = (predis_types::mix64(port.random.get()) >> 11) as f64 / (1_u64 << 53) as f64;
    let (least, most) = match bounds {
        (Some(least), Some(most)) => (least.trunc(), most.trunc()),
        (Some(most), None) => (1.0, most.trunc()),
        (None, _) => return Ok(share),
    };
    ensure(least <= most, "bad argument to 'random' (interval is empty)")
        .map(|()| (share * (most - least + 1.0)).floor() + least)
}

/// What `sandbox.lua` is given.
pub(crate) fn all(lua: &Lua, port: &Rc<Port>) -> Result<Table> {
    let native = Module { lua, port, table: lua.create_table_from([("version", REDIS_VERSION)])? };
    native.nest("redis", redis::fill)?;
    native.nest("bit", bit::fill)?;
    native.nest("cjson", json::fill)?;
    native.table.set("json_array_metatable", json::create_array_metatable(lua)?)?;
    native.nest("cmsgpack", msgpack::fill)?;
    native.nest("struct", structs::fill)?;
    native.add("search", pattern::search)?;
    native.add("expand", pattern::expand)?;
    native.add("random", random)?;
    native.add("randomseed", |_, port, seed: f64| {
        port.random.set(seed.to_bits());
        Ok(())
    })?;
    native.add("clock", |_, port, ()| match port.ask(Step::Clock)? {
        Input::Time { seconds } => Ok(seconds),
        _ => Err(Error::runtime("there is no clock")),
    })?;
    native.add("pause", |_, port, ()| port.ask(Step::Pause).map(drop))?;
    native.add("ensure_alive", |_, port, ()| ensure(port.killed.get().is_none(), "killed"))?;
    native.add("message", |lua, _, thrown| {
        if let Value::Error(error) = thrown { message_of(&error).into_lua(lua) } else { Ok(thrown) }
    })?;
    native.add("rep", |lua, port, (text, count): (LuaString, f64)| {
        let size_bytes = text.as_bytes().len().saturating_mul(count as usize);
        ensure_room(size_bytes).and_then(|()| port.record_work(size_bytes / 256))?;
        lua.create_string(text.as_bytes().repeat(size_bytes.min(count as usize)))
    })?;
    Ok(native.table)
}
