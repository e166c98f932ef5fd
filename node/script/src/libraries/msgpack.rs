//! `cmsgpack`: MessagePack without extensions.

use super::{MAX_RESULTS, Module, ensure, ensure_room, indexes};
use crate::port::Port;
use mlua::{Error, Lua, LuaString, MultiValue, Result, Value};

/// Tables that nest deeper are written as nil, so that one which holds itself has an end.
const WRITTEN_DEPTH: usize = 16;

/// Input that nests deeper is rejected.
const MAX_DEPTH: usize = 1_000;

pub(super) fn fill(module: &Module<'_>) -> Result<()> {
    module.table.set("_NAME", "cmsgpack")?;
    module.table.set("_VERSION", "lua-cmsgpack 0.4.0")?;
    module.add("pack", |lua, port, values: MultiValue| {
        ensure(!values.is_empty(), "MessagePack pack needs input.")?;
        let mut out = Vec::new();
        values.iter().try_for_each(|value| write(port, value, 0, &mut out))?;
        lua.create_string(out)
    })?;
    module
        .add("unpack", |lua, port, packed| unpack(lua, port, (packed, 0, None)).map(|(_, values)| values))?;
    module.add("unpack_one", |lua, port, (packed, offset)| unpack(lua, port, (packed, 1, offset)))?;
    module.add("unpack_limit", unpack)
}

/// Writes the first of consecutive markers whose width, from `least` bytes on, has room for so many bits; then the number.
fn sized(mut marker: u8, least: usize, (number, bits): (i64, u32), out: &mut Vec<u8>) {
    let width = (bits.div_ceil(8) as usize).next_power_of_two().max(least);
    marker += (width / least).ilog2() as u8;
    out.push(marker);
    out.extend(&number.to_be_bytes()[8 - width..]);
}

/// Writes a length: within a marker if it is below `short`, else behind one.
fn head((fixed, short): (u8, usize), (marker, least): (u8, usize), len: usize, out: &mut Vec<u8>) {
    if len < short {
        out.push(fixed + len as u8)
    } else {
        sized(marker, least, (len as i64, len.ilog2() + 1), out)
    }
}

fn write(port: &Port, value: &Value, depth: usize, out: &mut Vec<u8>) -> Result<()> {
    port.record_work(1).and_then(|()| ensure_room(out.len()))?;
    match *value {
        Value::Boolean(truth) => out.push(0xc2 + u8::from(truth)),
        Value::Integer(number @ -32..128) => out.push(number as u8),
        Value::Integer(number @ 0..) => sized(0xcc, 1, (number, 64 - number.leading_zeros()), out),
        Value::Integer(number) => sized(0xd0, 1, (number, 65 - number.leading_ones()), out),
        Value::Number(number) if f64::from(number as f32) == number => {
            sized(0xca, 4, ((number as f32).to_bits().into(), 32), out)
        }
        Value::Number(number) => sized(0xca, 4, (number.to_bits() as i64, 64), out),
        Value::String(ref string) => {
            head((0xa0, 32), (0xd9, 1), string.as_bytes().len(), out);
            out.extend_from_slice(&string.as_bytes());
        }
        Value::Table(ref table) if depth < WRITTEN_DEPTH => match indexes(port, table)? {
            (count, highest) if highest == Some(count) => {
                head((0x90, 16), (0xdc, 2), count, out);
                table.sequence_values().try_for_each(|item| write(port, &item?, depth + 1, out))?;
            }
            (count, _) => {
                head((0x80, 16), (0xde, 2), count, out);
                for pair in table.pairs() {
                    <[Value; 2]>::from(pair?)
                        .iter()
                        .try_for_each(|part| write(port, part, depth + 1, out))?;
                }
            }
        },
        _ => out.push(0xc0),
    }
    Ok(())
}

/// Up to `limit` values from an offset on, all for 0; and where the next begins, or -1.
fn unpack(
    lua: &Lua,
    port: &Port,
    (packed, limit, offset): (LuaString, usize, Option<usize>),
) -> Result<(i64, MultiValue)> {
    let (packed, mut values) = (packed.as_bytes(), MultiValue::new());
    let mut rest = packed
        .get(offset.unwrap_or(0)..)
        .ok_or_else(|| Error::runtime("Start offset greater than input length."))?;
    while !rest.is_empty() && (limit == 0 || values.len() < limit) {
        ensure(
            values.len() < MAX_RESULTS,
            "too many return values at once; use unpack_one or unpack_limit instead.",
        )?;
        values.push_back(read(lua, port, &mut rest, 0)?);
    }
    Ok((if rest.is_empty() { -1 } else { (packed.len() - rest.len()) as i64 }, values))
}

fn take<'a>(rest: &mut &'a [u8], len: u64) -> Result<&'a [u8]> {
    rest.split_off(..len as usize).ok_or_else(|| Error::runtime("Missing bytes in input."))
}

fn read(lua: &Lua, port: &Port, rest: &mut &[u8], depth: usize) -> Result<Value> {
    port.record_work(1)
        .and_then(|()| ensure(depth <= MAX_DEPTH, "Too many nested data structures in input."))?;
    let marker = take(rest, 1)?[0];
    let width = match marker {
        0xc4..=0xc6 | 0xca..=0xd3 => 1 << (marker & 3),
        0xd9..=0xdb => 1 << (marker - 0xd9),
        0xdc..=0xdf => 2 << (marker & 1),
        _ => 0,
    };
    let number = match marker {
        0x80..=0x9f => u64::from(marker & 15),
        0xa0..=0xbf => u64::from(marker & 31),
        _ => take(rest, width)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)),
    };
    Ok(match marker {
        ..0x80 | 0xe0.. => Value::Integer((marker as i8).into()),
        0xc0 => Value::Nil,
        0xc2 | 0xc3 => Value::Boolean(marker == 0xc3),
        0xca => Value::Number(f32::from_bits(number as u32).into()),
        0xcb => Value::Number(f64::from_bits(number)),
        0xcc..=0xcf => Value::Number(number as f64),
        0xd0..=0xd3 => Value::Integer((number << (64 - 8 * width)) as i64 >> (64 - 8 * width)),
        0xa0..=0xbf | 0xc4..=0xc6 | 0xd9..=0xdb => Value::String(lua.create_string(take(rest, number)?)?),
        0x80..=0x9f | 0xdc..=0xdf => {
            let table = lua.create_table()?;
            for index in 1..=number as i64 {
                let key = if matches!(marker, ..0x90 | 0xde..) {
                    read(lua, port, rest, depth + 1)?
                } else {
                    Value::Integer(index)
                };
                table.raw_set(key, read(lua, port, rest, depth + 1)?)?;
            }
            Value::Table(table)
        }
        _ => return Err(Error::runtime("Bad data format in input.")),
    })
}
