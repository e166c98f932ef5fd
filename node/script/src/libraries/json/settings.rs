//! The settings of `cjson`, and the functions by which scripts read and change them.

use super::Arguments;
use mlua::{IntoLuaMulti, MultiValue, Result, Value};
use predis_types::lock;
use std::{
    ops::RangeInclusive,
    sync::{Arc, Mutex},
};

/// The largest value of a numeric setting.
const MAX_SETTING: usize = i32::MAX as usize;

/// The default and the maximum number of significant digits of an encoded number.
const MAX_PRECISION: usize = 14;

/// What `cjson.encode` does with NaN and the infinities, which JSON does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InvalidNumbers {
    Reject,
    /// Writes `nan`, `inf` or `-inf`.
    Allow,
    AsNull,
}

/// The settings of one `cjson` table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JsonSettings {
    /// Whether an excessively sparse array is encoded as an object. Otherwise it is an error.
    pub(super) converts_sparse_arrays: bool,
    /// An array is excessively sparse if its highest index exceeds its number of elements times this. 0 means never.
    pub(super) sparse_ratio: usize,
    /// An array whose highest index is at most this is never excessively sparse.
    pub(super) sparse_safe_len: usize,
    pub(super) encode_max_depth: usize,
    pub(super) encode_invalid_numbers: InvalidNumbers,
    /// The number of significant digits of an encoded number.
    pub(super) number_precision: usize,
    /// This only tunes the memory allocation of Redis's implementation, so it is stored but has no effect.
    keeps_buffer: bool,
    pub(super) decode_max_depth: usize,
    /// Whether NaN, infinities, hexadecimal numbers, leading zeros and a leading `+` are decoded.
    pub(super) decodes_invalid_numbers: bool,
    /// Whether decoded arrays get a metatable, so that an empty one is encoded as `[]` again.
    pub(super) marks_arrays: bool,
}

impl Default for JsonSettings {
    fn default() -> JsonSettings {
        JsonSettings {
            converts_sparse_arrays: false,
            sparse_ratio: 2,
            sparse_safe_len: 10,
            encode_max_depth: 1_000,
            encode_invalid_numbers: InvalidNumbers::Reject,
            number_precision: MAX_PRECISION,
            keeps_buffer: true,
            decode_max_depth: 1_000,
            decodes_invalid_numbers: true,
            marks_arrays: false,
        }
    }
}

/// The settings of the global `cjson` table. As in Redis, a change outlasts the script that makes it: every later job that is
/// given a clone of this value sees it, on whichever machine it runs.
#[derive(Clone, Debug, Default)]
pub struct SharedJsonSettings(Arc<Mutex<JsonSettings>>);

impl SharedJsonSettings {
    pub(crate) fn get(&self) -> JsonSettings {
        *lock(&self.0)
    }

    pub(crate) fn set(&self, settings: JsonSettings) {
        *lock(&self.0) = settings;
    }
}

/// Changes the settings for which a call has arguments, and returns the values that they have afterwards.
type Accessor = fn(&mut JsonSettings, &Arguments<'_>) -> Result<MultiValue>;

/// The functions that access settings, by name.
pub(super) const ACCESSORS: [(&str, Accessor); 8] = [
    ("encode_sparse_array", sparse_array),
    ("encode_invalid_numbers", invalid_numbers),
    ("encode_max_depth", |settings, call| integer(call, &mut settings.encode_max_depth, 1..=MAX_SETTING)),
    ("decode_max_depth", |settings, call| integer(call, &mut settings.decode_max_depth, 1..=MAX_SETTING)),
    ("encode_number_precision", |settings, call| {
        integer(call, &mut settings.number_precision, 1..=MAX_PRECISION)
    }),
    ("encode_keep_buffer", |settings, call| switch(call, &mut settings.keeps_buffer)),
    ("decode_invalid_numbers", |settings, call| switch(call, &mut settings.decodes_invalid_numbers)),
    ("decode_array_with_array_mt", |settings, call| switch(call, &mut settings.marks_arrays)),
];

const SWITCH_OPTIONS: [(&str, bool); 2] = [("off", false), ("on", true)];

fn integer(call: &Arguments<'_>, setting: &mut usize, range: RangeInclusive<usize>) -> Result<MultiValue> {
    call.ensure_at_most(1)?;
    set_integer(call, 1, setting, range)?;
    (*setting).into_lua_multi(call.lua)
}

fn switch(call: &Arguments<'_>, setting: &mut bool) -> Result<MultiValue> {
    call.ensure_at_most(1)?;
    set_option(call, setting, &SWITCH_OPTIONS)?;
    (*setting).into_lua_multi(call.lua)
}

/// `cjson.encode_sparse_array([convert[, ratio[, safe]]])`
fn sparse_array(settings: &mut JsonSettings, call: &Arguments<'_>) -> Result<MultiValue> {
    call.ensure_at_most(3)?;
    set_option(call, &mut settings.converts_sparse_arrays, &SWITCH_OPTIONS)?;
    set_integer(call, 2, &mut settings.sparse_ratio, 0..=MAX_SETTING)?;
    set_integer(call, 3, &mut settings.sparse_safe_len, 0..=MAX_SETTING)?;
    (settings.converts_sparse_arrays, settings.sparse_ratio, settings.sparse_safe_len)
        .into_lua_multi(call.lua)
}

/// `cjson.encode_invalid_numbers([true | false | 'null'])`
fn invalid_numbers(settings: &mut JsonSettings, call: &Arguments<'_>) -> Result<MultiValue> {
    use InvalidNumbers::{Allow, AsNull, Reject};
    call.ensure_at_most(1)?;
    set_option(
        call,
        &mut settings.encode_invalid_numbers,
        &[("off", Reject), ("on", Allow), ("null", AsNull)],
    )?;
    match settings.encode_invalid_numbers {
        AsNull => "null".into_lua_multi(call.lua),
        mode => (mode == Allow).into_lua_multi(call.lua),
    }
}

/// Stores the argument at `position`, if there is one, in a numeric setting. A fraction is truncated.
fn set_integer(
    call: &Arguments<'_>,
    position: usize,
    setting: &mut usize,
    range: RangeInclusive<usize>,
) -> Result<()> {
    let Some(value) = call.get(position) else { return Ok(()) };
    let number = call.lua.coerce_number(value.clone())?.ok_or_else(|| call.type_error(position, "number"))?;
    // Redis blames the first argument for a value that is out of range, whichever it is.
    *setting =
        usize::try_from(number as i64).ok().filter(|number| range.contains(number)).ok_or_else(|| {
            call.error(1, &format!("expected integer between {} and {}", range.start(), range.end()))
        })?;
    Ok(())
}

/// Stores the option that the first argument names, if there is one. A boolean stands for `on` or `off`.
fn set_option<T: Copy>(call: &Arguments<'_>, setting: &mut T, options: &[(&str, T)]) -> Result<()> {
    let name = match call.get(1) {
        None => return Ok(()),
        Some(Value::Boolean(is_on)) => if *is_on { "on" } else { "off" }.to_owned(),
        Some(value) => call
            .lua
            .coerce_string(value.clone())?
            .ok_or_else(|| call.type_error(1, "string"))?
            .to_string_lossy(),
    };
    let option = options.iter().find(|(known, _)| *known == name);
    *setting = option.ok_or_else(|| call.error(1, &format!("invalid option '{name}'")))?.1;
    Ok(())
}
