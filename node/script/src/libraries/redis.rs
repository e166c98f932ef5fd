//! `redis.call` and what else of that table is not written in Lua.

use super::{Module, ensure, ensure_room};
use crate::convert::{Refusal, Seen};
use crate::port::{Port, Step};
use bytes::Bytes;
use mlua::{Error, IntoLua, Lua, LuaString, MultiValue, Result, Value};
use predis_resp::{IntegerText, Protocol, Reply, double_text};

pub(super) fn fill(module: &Module<'_>) -> Result<()> {
    module.add("call", |lua, port, args| or_throw(lua, ask(port, args, Step::Call)?, port.protocol.get()))?;
    module.add("pcall", |lua, port, args| {
        Seen(&ask(port, args, Step::Call)?, port.protocol.get()).into_lua(lua)
    })?;
    module.add("acl_check_cmd", |lua, port, args| {
        or_throw(lua, ask(port, args, |args, _| Step::MayCall(args))?, Protocol::Resp3)
    })?;
    module.add("sha1hex", |_, port, text: Option<LuaString>| {
        let text = text.ok_or_else(|| Error::runtime("wrong number of arguments"))?;
        port.record_work(text.as_bytes().len() / 16).map(|()| crate::sha1(&text.as_bytes()))
    })?;
    module.add("setresp", |_, port, version: i64| {
        ensure(matches!(version, 2 | 3), "RESP version must be 2 or 3.")?;
        port.protocol.set(if version == 3 { Protocol::Resp3 } else { Protocol::Resp2 });
        Ok(())
    })
}

fn ask(port: &Port, values: MultiValue, step: fn(Vec<Bytes>, Protocol) -> Step) -> Result<Reply> {
    if values.is_empty() {
        return Ok(Reply::error("ERR Please specify at least one argument for this redis lib call"));
    }
    let (mut args, mut size_bytes) = (Vec::with_capacity(values.len()), 0);
    for value in values {
        let arg = match value {
            Value::String(string) => Bytes::copy_from_slice(&string.as_bytes()),
            Value::Integer(number) => Bytes::copy_from_slice(IntegerText::new(number).as_bytes()),
            Value::Number(number) => double_text(number).into(),
            _ => return Ok(Reply::error("ERR Lua redis lib command arguments must be strings or integers")),
        };
        size_bytes += arg.len();
        ensure_room(size_bytes)?;
        args.push(arg);
    }
    port.ask(step(args, port.protocol.get()))
}

fn or_throw(lua: &Lua, reply: Reply, protocol: Protocol) -> Result<Value> {
    match reply {
        Reply::Error(line) => Err(Error::external(Refusal(line.into_owned()))),
        reply => Seen(&reply, protocol).into_lua(lua),
    }
}
