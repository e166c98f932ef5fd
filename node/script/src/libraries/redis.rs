//! `redis.call` and what else of that table is not written in Lua.

use super::{Module, ensure};
use crate::stack::{CallKind, create_call_function};
use mlua::{Error, LuaString, Result};
use predis_resp::Protocol;

pub(super) fn fill(module: &Module<'_>) -> Result<()> {
    for (name, kind) in
        [("call", CallKind::Raising), ("pcall", CallKind::Protected), ("acl_check_cmd", CallKind::Permission)]
    {
        module.table.set(name, create_call_function(module.lua, module.port, kind)?)?;
    }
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
