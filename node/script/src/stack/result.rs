//! Converts what a script has returned to a reply, by Redis's rules.
//!
//! This builds owned values, so it only uses functions of Lua that never raise an error. That is why the names of special fields
//! are created beforehand, and the stack slots are reserved by [`super::Runner`].

use super::string_at;
use crate::{MEMORY_BYTES, port::Port};
use bytes::Bytes;
use mlua::{
    Error, Lua, RegistryKey, Result,
    ffi::{self, lua_State},
};
use predis_resp::{Protocol, Reply};
use predis_types::limits::MAX_REPLY_DEPTH;
use std::{borrow::Cow, ffi::c_int};

/// The stack slots that the conversion needs. Each level of a map takes its table, a key and a value.
pub(super) const SLOTS: c_int = 4 * MAX_REPLY_DEPTH as c_int;

/// Readers of replies limit the length of a line, so a longer one is cut to this many characters.
const MAX_LINE_CHARS: usize = 8_192;

/// The names of the fields that give a table a special meaning, as Lua strings.
pub(super) struct FieldNames {
    err: RegistryKey,
    ok: RegistryKey,
    double: RegistryKey,
    big_number: RegistryKey,
    verbatim_string: RegistryKey,
    format: RegistryKey,
    string: RegistryKey,
    map: RegistryKey,
    set: RegistryKey,
}

impl FieldNames {
    pub(super) fn new(lua: &Lua) -> Result<FieldNames> {
        let name = |name: &str| lua.create_registry_value(name);
        Ok(FieldNames {
            err: name("err")?,
            ok: name("ok")?,
            double: name("double")?,
            big_number: name("big_number")?,
            verbatim_string: name("verbatim_string")?,
            format: name("format")?,
            string: name("string")?,
            map: name("map")?,
            set: name("set")?,
        })
    }
}

/// Returns the reply for the value on top of the stack. After an error, further values may be left on the stack.
///
/// # Safety
/// The stack must have [`SLOTS`] free slots, and `names` must belong to its state.
pub(super) unsafe fn to_reply(state: *mut lua_State, port: &Port, names: &FieldNames) -> Result<Reply> {
    Conversion { state, port, names, free_bytes: MEMORY_BYTES }.value(0)
}

/// One conversion. Its methods convert the value on top of the stack, and leave the stack as it was unless they fail.
struct Conversion<'a> {
    state: *mut lua_State,
    port: &'a Port,
    names: &'a FieldNames,
    /// A small table may contain another many times, so the size of the reply is limited separately from Lua's memory.
    free_bytes: usize,
}

// SAFETY, for all methods: each value's type is checked before it is read, and the depth is limited to what `SLOTS` allows.
impl Conversion<'_> {
    fn charge(&mut self, bytes: usize) -> Result<()> {
        self.free_bytes = self
            .free_bytes
            .checked_sub(bytes)
            .ok_or_else(|| Error::runtime("the reply of a script must not exceed 256 MiB"))?;
        self.port.record_work(1 + bytes / 256)
    }

    fn pop(&mut self) {
        // SAFETY: each call follows a push.
        unsafe { ffi::lua_pop(self.state, 1) }
    }

    fn value(&mut self, depth: usize) -> Result<Reply> {
        self.charge(size_of::<Reply>())?;
        let state = self.state;
        // SAFETY: see above.
        Ok(unsafe {
            match ffi::lua_type(state, -1) {
                ffi::LUA_TSTRING => Reply::Bulk(self.string()?),
                ffi::LUA_TNUMBER => Reply::Integer(ffi::lua_tonumber(state, -1) as i64),
                ffi::LUA_TBOOLEAN => match (ffi::lua_toboolean(state, -1) != 0, self.port.protocol.get()) {
                    (truth, Protocol::Resp3) => Reply::Boolean(truth),
                    (true, Protocol::Resp2) => Reply::Integer(1),
                    (false, Protocol::Resp2) => Reply::Null,
                },
                // A transaction adds a level, and a proxy must be able to read the reply.
                ffi::LUA_TTABLE if depth + 4 > MAX_REPLY_DEPTH => Reply::error("ERR reached lua stack limit"),
                ffi::LUA_TTABLE => self.table(depth + 1)?,
                _ => Reply::Null,
            }
        })
    }

    /// Copies a string.
    fn string(&mut self) -> Result<Bytes> {
        // SAFETY: the callers have checked the type, and the string stays on the stack during a pause.
        let string = unsafe { string_at(self.state, -1) };
        self.charge(string.len())?;
        Ok(Bytes::copy_from_slice(string))
    }

    /// Converts a string to one line of text.
    fn line(&mut self) -> Result<Cow<'static, str>> {
        let string = self.string()?;
        let text = String::from_utf8_lossy(&string);
        let on_one_line = |char| if matches!(char, '\r' | '\n') { ' ' } else { char };
        Ok(text.chars().take(MAX_LINE_CHARS).map(on_one_line).collect())
    }

    /// Converts a field of a table with `convert`, if the field has the type `kind`.
    fn field<T>(
        &mut self,
        name: &RegistryKey,
        kind: c_int,
        convert: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        // SAFETY: the callers have checked that the value is a table.
        let found = unsafe {
            ffi::lua_rawgeti_(self.state, ffi::LUA_REGISTRYINDEX, name.id());
            ffi::lua_rawget(self.state, -2)
        };
        let converted = if found == kind { Some(convert(self)?) } else { None };
        self.pop();
        Ok(converted)
    }

    fn table(&mut self, depth: usize) -> Result<Reply> {
        let names = self.names;
        if let Some(line) = self.field(&names.err, ffi::LUA_TSTRING, Self::line)? {
            return Ok(Reply::Error(line));
        }
        if let Some(line) = self.field(&names.ok, ffi::LUA_TSTRING, Self::line)? {
            return Ok(Reply::Simple(line));
        }
        // SAFETY: `field` has checked the type.
        let number = |this: &mut Self| Ok(unsafe { ffi::lua_tonumber(this.state, -1) });
        if let Some(number) = self.field(&names.double, ffi::LUA_TNUMBER, number)? {
            return Ok(Reply::Double(number));
        }
        if let Some(digits) = self.field(&names.big_number, ffi::LUA_TSTRING, Self::line)? {
            return Ok(Reply::BigNumber(digits));
        }
        if let Some(Some(reply)) = self.field(&names.verbatim_string, ffi::LUA_TTABLE, Self::verbatim)? {
            return Ok(reply);
        }
        if let Some(pairs) = self.field(&names.map, ffi::LUA_TTABLE, |this| this.map(depth))? {
            return Ok(Reply::Map(pairs));
        }
        if let Some(members) = self.field(&names.set, ffi::LUA_TTABLE, |this| this.set(depth))? {
            return Ok(Reply::Set(members));
        }
        self.array(depth).map(Reply::Array)
    }

    /// Converts a table with the strings `format` and `string`. Returns `None` if either is missing.
    fn verbatim(&mut self) -> Result<Option<Reply>> {
        let names = self.names;
        let Some(format) = self.field(&names.format, ffi::LUA_TSTRING, Self::string)? else {
            return Ok(None);
        };
        let format = String::from_utf8_lossy(&format);
        let format = std::array::from_fn(|at| *format.as_bytes().get(at).unwrap_or(&b' '));
        let text = self.field(&names.string, ffi::LUA_TSTRING, Self::string)?;
        Ok(text.map(|text| Reply::Verbatim { format, text }))
    }

    /// Converts the elements of a table up to the first nil.
    fn array(&mut self, depth: usize) -> Result<Vec<Reply>> {
        let mut elements = Vec::new();
        // SAFETY: the value is a table.
        while unsafe { ffi::lua_rawgeti(self.state, -1, elements.len() as ffi::lua_Integer + 1) }
            != ffi::LUA_TNIL
        {
            elements.push(self.value(depth)?);
            self.pop();
        }
        self.pop();
        Ok(elements)
    }

    fn map(&mut self, depth: usize) -> Result<Vec<(Reply, Reply)>> {
        self.entries(|this| {
            let value = this.value(depth)?;
            this.pop();
            Ok((this.value(depth)?, value))
        })
    }

    fn set(&mut self, depth: usize) -> Result<Vec<Reply>> {
        self.entries(|this| {
            this.pop();
            this.value(depth)
        })
    }

    /// Converts each entry of a table. `convert` finds the key and the value on the stack, and pops the value.
    fn entries<T>(&mut self, convert: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut entries = Vec::new();
        // SAFETY: `lua_next` raises an error only for a key that is not in the table, and no Lua code runs that could remove one.
        unsafe {
            ffi::lua_pushnil(self.state);
            while ffi::lua_next(self.state, -2) != 0 {
                entries.push(convert(self)?);
            }
        }
        Ok(entries)
    }
}
