//! `cjson`. Strings are any bytes, an empty table is an object, and numbers have 14 digits.

use super::{MAX_DEPTH, Module, ensure, ensure_room, indexes};
use crate::port::Port;
use mlua::{Error, Lua, LuaString, Result, Table, Value};
use std::{cell::Cell, rc::Rc};

/// What stands behind a backslash, and for what.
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

/// Adds a function by which scripts read and change a setting: a number up to [`MAX_DEPTH`], or a truth.
fn setting(module: &Module<'_>, name: &str, first: usize) -> Result<Rc<Cell<usize>>> {
    let setting = Rc::new(Cell::new(first));
    let shared = setting.clone();
    module.add(name, move |_, _, value: Value| {
        shared.set(
            value.as_usize().or(value.as_boolean().map(usize::from)).unwrap_or(shared.get()).min(MAX_DEPTH),
        );
        Ok(shared.get())
    })?;
    Ok(setting)
}

pub(super) fn fill(module: &Module<'_>) -> Result<()> {
    module.table.set("null", Value::NULL)?;
    setting(module, "encode_keep_buffer", 0)?;
    let (depth, invalid) =
        (setting(module, "encode_max_depth", MAX_DEPTH)?, setting(module, "encode_invalid_numbers", 0)?);
    let sparse = setting(module, "encode_sparse_array", 0)?;
    module.add("encode", move |lua, port, value: Value| {
        let mut writer = Writer {
            lua,
            port,
            out: Vec::new(),
            takes_any_number: invalid.get() > 0,
            takes_sparse: sparse.get() > 0,
        };
        writer.value(&value, depth.get()).and_then(|()| lua.create_string(writer.out))
    })?;
    let depth = setting(module, "decode_max_depth", MAX_DEPTH)?;
    module.add("decode", move |lua, port, text: LuaString| {
        let text = text.as_bytes();
        let mut reader = Reader { lua, port, rest: &text, size_bytes: text.len() };
        let value = reader.value(depth.get())?;
        if reader.rest.trim_ascii().is_empty() { Ok(value) } else { Err(reader.expected("the end")) }
    })
}

struct Writer<'a> {
    lua: &'a Lua,
    port: &'a Port,
    out: Vec<u8>,
    takes_any_number: bool,
    takes_sparse: bool,
}

fn unfit(value: &Value, why: &str) -> Error {
    Error::runtime(format!("Cannot serialise {}: {why}", value.type_name()))
}

impl Writer<'_> {
    fn value(&mut self, value: &Value, levels: usize) -> Result<()> {
        self.port.record_work(1).and_then(|()| ensure_room(self.out.len()))?;
        match value {
            Value::Nil | Value::LightUserData(_) => self.out.extend(b"null"),
            Value::Boolean(truth) => self.out.extend(truth.to_string().bytes()),
            Value::Number(number) if !number.is_finite() && !self.takes_any_number => {
                return Err(unfit(value, "must not be NaN or Inf"));
            }
            Value::Integer(_) | Value::Number(_) => {
                self.out.extend_from_slice(&self.lua.convert::<LuaString>(value)?.as_bytes())
            }
            Value::String(string) => self.string(string)?,
            Value::Table(table) => self.table(
                table,
                levels.checked_sub(1).ok_or_else(|| Error::runtime("Cannot serialise, excessive nesting"))?,
            )?,
            _ => return Err(unfit(value, "type not supported")),
        }
        Ok(())
    }

    fn string(&mut self, string: &LuaString) -> Result<()> {
        self.out.push(b'"');
        for piece in string.as_bytes().chunks(64) {
            self.port.record_work(1).and_then(|()| ensure_room(self.out.len()))?;
            for byte in piece {
                match ESCAPES.iter().find(|(_, meant)| meant == byte) {
                    Some((letter, _)) => self.out.extend([b'\\', *letter]),
                    None if byte.is_ascii_control() => self.out.extend(format!("\\u{byte:04x}").bytes()),
                    None => self.out.push(*byte),
                }
            }
        }
        self.out.push(b'"');
        Ok(())
    }

    fn table(&mut self, table: &Table, levels: usize) -> Result<()> {
        if let (count, Some(len @ 1..)) = indexes(self.port, table)? {
            if len <= (2 * count).max(10) {
                for index in 1..=len {
                    self.out.push(if index == 1 { b'[' } else { b',' });
                    self.value(&table.raw_get(index)?, levels)?;
                }
                self.out.push(b']');
                return Ok(());
            }
            ensure(self.takes_sparse, "Cannot serialise table: excessively sparse array")?;
        }
        self.out.push(b'{');
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            self.out.extend((index > 0).then_some(b','));
            self.string(
                &self.lua.convert(&key).map_err(|_| unfit(&key, "table key must be a number or string"))?,
            )?;
            self.out.push(b':');
            self.value(&value, levels)?;
        }
        self.out.push(b'}');
        Ok(())
    }
}

struct Reader<'a> {
    lua: &'a Lua,
    port: &'a Port,
    rest: &'a [u8],
    size_bytes: usize,
}

impl Reader<'_> {
    fn expected(&self, what: &str) -> Error {
        let found = if self.rest.is_empty() { "T_END" } else { "invalid token" };
        Error::runtime(format!(
            "Expected {what} but found {found} at character {}",
            self.size_bytes - self.rest.len() + 1
        ))
    }

    fn takes(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.strip_prefix(token.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    fn need(&mut self, token: &str, what: &str) -> Result<()> {
        if self.takes(token) { Ok(()) } else { Err(self.expected(what)) }
    }

    fn value(&mut self, levels: usize) -> Result<Value> {
        self.port.record_work(1)?;
        match ["\"", "{", "[", "true", "false", "null"].into_iter().find(|token| self.takes(token)) {
            Some("\"") => self.string(),
            Some("{" | "[") if levels == 0 => Err(Error::runtime("Found too many nested data structures")),
            Some("{") => self.table("}", levels - 1),
            Some("[") => self.table("]", levels - 1),
            Some("null") => Ok(Value::NULL),
            Some(truth) => Ok(Value::Boolean(truth == "true")),
            None => {
                let len = self
                    .rest
                    .iter()
                    .take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte))
                    .count();
                let number =
                    String::from_utf8_lossy(&self.rest[..len]).parse().map_err(|_| self.expected("value"))?;
                self.rest = &self.rest[len..];
                Ok(Value::Number(number))
            }
        }
    }

    fn table(&mut self, end: &str, levels: usize) -> Result<Value> {
        let (table, mut count) = (self.lua.create_table()?, 0);
        while !self.takes(end) {
            if count > 0 {
                self.need(",", if end == "]" { "comma or array end" } else { "comma or object end" })?;
            }
            count += 1;
            let mut key = Value::Integer(count);
            if end == "}" {
                key = self.need("\"", "object key string").and_then(|()| self.string())?;
                self.need(":", "colon")?;
            }
            table.raw_set(key, self.value(levels)?)?;
        }
        Ok(Value::Table(table))
    }

    /// What follows an opening quote.
    fn string(&mut self) -> Result<Value> {
        let bytes = self.unescaped().ok_or_else(|| self.expected("the end of a string"))?;
        self.port
            .record_work(bytes.len() / 64)
            .and_then(|()| self.lua.create_string(bytes))
            .map(Value::String)
    }

    fn unescaped(&mut self) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            bytes.extend_from_slice(self.rest.split_off(..memchr::memchr2(b'"', b'\\', self.rest)?)?);
            if self.rest.starts_with(b"\\u") {
                let unit = || {
                    u16::from_str_radix(
                        std::str::from_utf8(self.rest.split_off(..6)?.strip_prefix(b"\\u")?).ok()?,
                        16,
                    )
                    .ok()
                };
                bytes.extend(
                    char::decode_utf16(std::iter::from_fn(unit))
                        .next()?
                        .ok()?
                        .encode_utf8(&mut [0; 4])
                        .bytes(),
                );
            } else if self.rest.split_off_first() == Some(&b'"') {
                return Some(bytes);
            } else {
                let letter = self.rest.split_off_first()?;
                bytes.push(ESCAPES.iter().find(|(known, _)| known == letter)?.1);
            }
        }
    }
}
