//! `struct`: values as C lays them out, by a format.

use super::{MAX_RESULTS, Module, ensure, ensure_room};
use crate::port::Port;
use mlua::{Error, Lua, LuaString, MultiValue, Result, Value};

pub(super) fn fill(module: &Module<'_>) -> Result<()> {
    module.add("pack", pack)?;
    module.add("unpack", unpack)?;
    module.add("size", |_, _, format| {
        items(&format)?.iter().try_fold(0, |at: usize, item| {
            ensure(item.size > 0, "options 'c0' - 's' have undefined sizes")
                .map(|()| at.next_multiple_of(item.alignment) + item.size)
        })
    })
}

struct Item {
    letter: u8,
    /// 0: that of its string.
    size: usize,
    alignment: usize,
    is_big_endian: bool,
}

fn items(format: &LuaString) -> Result<Vec<Item>> {
    let format = format.as_bytes();
    ensure(format.len() < MAX_RESULTS, "the format is too long")?;
    let (mut rest, mut items, mut is_big_endian, mut most) = (&format[..], Vec::new(), false, 1);
    while let Some(&letter) = rest.split_off_first() {
        let mut number = |unsaid: usize| {
            let digits = rest
                .split_off(..rest.iter().take_while(|byte| byte.is_ascii_digit()).count())
                .unwrap_or_default();
            let said = String::from_utf8_lossy(digits)
                .parse::<i32>()
                .map_err(|_| Error::runtime("integral size overflow"));
            if digits.is_empty() { Ok(unsaid) } else { said.map(|said| said as usize) }
        };
        let size = match letter {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'f' => 4,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'i' | b'I' => Some(number(4)?)
                .filter(|size| (1..=16).contains(size))
                .ok_or_else(|| Error::runtime("integral size must be 1 to 16"))?,
            b'c' => number(1)?,
            b's' => 0,
            _ => {
                match letter {
                    b'<' | b'>' | b'=' => is_big_endian = letter == b'>',
                    b'!' => most = number(8)?,
                    _ => {
                        ensure(letter == b' ', &format!("invalid format option '{}'", letter.escape_ascii()))?
                    }
                }
                continue;
            }
        };
        items.push(Item {
            letter,
            size,
            alignment: if letter == b'c' { 1 } else { size.min(most).max(1) },
            is_big_endian,
        });
    }
    Ok(items)
}

fn pack(lua: &Lua, _: &Port, (format, mut values): (LuaString, MultiValue)) -> Result<LuaString> {
    let mut out = Vec::new();
    for Item { letter, size, alignment, is_big_endian } in items(&format)? {
        ensure_room(out.len())?;
        out.resize(out.len().next_multiple_of(alignment), 0);
        let value = if letter == b'x' { Value::Integer(0) } else { values.pop_front().unwrap_or(Value::Nil) };
        if matches!(letter, b'c' | b's') {
            let string = lua.unpack::<LuaString>(value)?.as_bytes().to_vec();
            ensure(string.len() >= size, "string too short")?;
            out.extend(if size == 0 { &string[..] } else { &string[..size] });
            out.extend((letter == b's').then_some(0));
            continue;
        }
        let bits: i128 = match (letter, lua.unpack::<f64>(value)?) {
            (b'f', number) => (number as f32).to_bits().into(),
            (b'd', number) => number.to_bits().into(),
            (_, number) => number as i128,
        };
        if is_big_endian {
            out.extend(&bits.to_be_bytes()[16 - size..])
        } else {
            out.extend(&bits.to_le_bytes()[..size])
        }
    }
    lua.create_string(out)
}

fn unpack(
    lua: &Lua,
    _: &Port,
    (format, data, from): (LuaString, LuaString, Option<u32>),
) -> Result<MultiValue> {
    let (data, mut values) = (data.as_bytes(), MultiValue::new());
    let mut at = (from.unwrap_or(1) as usize)
        .checked_sub(1)
        .ok_or_else(|| Error::runtime("offset must be 1 or greater"))?;
    for Item { letter, size, alignment, is_big_endian } in items(&format)? {
        at = at.next_multiple_of(alignment);
        let rest = data.get(at..).unwrap_or_default();
        let size = match (letter, size) {
            (b's', _) => {
                memchr::memchr(0, rest).ok_or_else(|| Error::runtime("unfinished string in data"))?
            }
            (_, 0) => lua
                .convert(values.pop_back())
                .map_err(|_| Error::runtime("format 'c0' needs a previous size"))?,
            _ => size,
        };
        let bytes = rest.get(..size).ok_or_else(|| Error::runtime("data string too short"))?;
        at += size + usize::from(letter == b's');
        let join = |bits: u128, byte: &u8| bits << 8 | u128::from(*byte);
        let bits = || if is_big_endian { bytes.iter().fold(0, join) } else { bytes.iter().rfold(0, join) };
        values.push_back(match letter {
            b'x' => continue,
            b'c' | b's' => Value::String(lua.create_string(bytes)?),
            b'f' => Value::Number(f32::from_bits(bits() as u32).into()),
            b'd' => Value::Number(f64::from_bits(bits() as u64)),
            b'a'.. => Value::Number(((bits() << (128 - 8 * size)) as i128 >> (128 - 8 * size)) as f64),
            _ => Value::Number(bits() as f64),
        });
    }
    values.push_back(Value::Integer(at as i64 + 1));
    Ok(values)
}
