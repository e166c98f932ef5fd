//! `cjson.encode`. Strings may hold any bytes, and an empty table is an object unless its metatable marks it as an array.

use super::{ARRAY_METATABLE, ESCAPES, JsonSettings, MAX_DEPTH, number, settings::InvalidNumbers, type_name};
use crate::{
    libraries::{ensure_room, indexes},
    port::Port,
};
use mlua::{Error, Lua, Result, Table, Value};

/// Returns a value as JSON text.
pub(super) fn encode(lua: &Lua, port: &Port, settings: &JsonSettings, value: &Value) -> Result<Vec<u8>> {
    let mut encoder = Encoder { lua, port, settings, out: Vec::new() };
    encoder.value(value, 0)?;
    Ok(encoder.out)
}

struct Encoder<'a> {
    lua: &'a Lua,
    port: &'a Port,
    settings: &'a JsonSettings,
    out: Vec<u8>,
}

fn cannot_serialise(type_name: &str, reason: &str) -> Error {
    Error::runtime(format!("Cannot serialise {type_name}: {reason}"))
}

impl Encoder<'_> {
    /// Lets the script pause, and fails if the text has become too large.
    fn record_step(&self) -> Result<()> {
        self.port.record_work(1)?;
        ensure_room(self.out.len())
    }

    /// Appends a value that is nested in `depth` tables.
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        self.record_step()?;
        match value {
            Value::Nil | Value::LightUserData(_) => self.out.extend(b"null"),
            Value::Boolean(true) => self.out.extend(b"true"),
            Value::Boolean(false) => self.out.extend(b"false"),
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::String(string) => self.string(&string.as_bytes())?,
            Value::Table(table) => self.table(table, depth + 1)?,
            _ => return Err(cannot_serialise(type_name(value), "type not supported")),
        }
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result<()> {
        match self.settings.encode_invalid_numbers {
            InvalidNumbers::Reject if !number.is_finite() => {
                return Err(cannot_serialise("number", "must not be NaN or Inf"));
            }
            InvalidNumbers::AsNull if !number.is_finite() => self.out.extend(b"null"),
            _ => number::format(number, self.settings.number_precision, &mut self.out),
        }
        Ok(())
    }

    fn string(&mut self, string: &[u8]) -> Result<()> {
        self.out.push(b'"');
        for piece in string.chunks(64) {
            self.record_step()?;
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

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        if depth > self.settings.encode_max_depth.min(MAX_DEPTH) {
            return Err(Error::runtime(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        match self.array_len(table)? {
            Some(len) => self.array(table, len, depth),
            None => self.object(table, depth),
        }
    }

    /// Returns the number of elements if a table is encoded as an array, and `None` if it is encoded as an object.
    fn array_len(&self, table: &Table) -> Result<Option<usize>> {
        if self.is_marked_as_array(table)? {
            return Ok(Some(table.raw_len()));
        }
        let (count, Some(highest @ 1..)) = indexes(self.port, table)? else { return Ok(None) };
        let JsonSettings { converts_sparse_arrays, sparse_ratio, sparse_safe_len, .. } = *self.settings;
        if sparse_ratio == 0 || highest <= count.saturating_mul(sparse_ratio).max(sparse_safe_len) {
            Ok(Some(highest))
        } else if converts_sparse_arrays {
            Ok(None)
        } else {
            Err(cannot_serialise("table", "excessively sparse array"))
        }
    }

    /// Returns true if a table has the metatable of decoded arrays, or one of the script's own with the same mark.
    fn is_marked_as_array(&self, table: &Table) -> Result<bool> {
        let Some(metatable) = table.metatable() else { return Ok(false) };
        Ok(metatable.raw_get::<bool>("__is_cjson_array")?
            || metatable == self.lua.named_registry_value::<Table>(ARRAY_METATABLE)?)
    }

    fn array(&mut self, table: &Table, len: usize, depth: usize) -> Result<()> {
        self.out.push(b'[');
        for index in 1..=len {
            self.out.extend((index > 1).then_some(b','));
            self.value(&table.raw_get(index)?, depth)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<()> {
        self.out.push(b'{');
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            self.out.extend((index > 0).then_some(b','));
            self.key(key)?;
            self.out.push(b':');
            self.value(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn key(&mut self, key: Value) -> Result<()> {
        match key {
            Value::String(string) => self.string(&string.as_bytes()),
            Value::Integer(_) | Value::Number(_) => {
                self.out.push(b'"');
                self.value(&key, 0)?;
                self.out.push(b'"');
                Ok(())
            }
            _ => Err(cannot_serialise(type_name(&key), "table key must be a number or string")),
        }
    }
}
