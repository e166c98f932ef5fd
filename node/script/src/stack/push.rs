//! Pushes replies onto Lua's stack, by Redis's conversion rules.
//!
//! All functions here allocate, and may therefore raise an error. They own nothing, and are safe to call under the conditions
//! of [`super::protect`], with one free slot on the stack.

use mlua::ffi::{self, lua_State};
use predis_resp::{Aggregate, IntegerText, Protocol, Reply, double_text};
use std::ffi::{CStr, c_int};

/// The slots that one level of a reply needs: a wrapping table, the table itself, a key and a value.
const SLOTS_PER_LEVEL: c_int = 4;

/// A double has 17 significant digits, and its text has at most seven more zeros, or a point and an exponent.
const MAX_DOUBLE_BYTES: usize = 32;

pub(super) unsafe fn string(state: *mut lua_State, bytes: &[u8]) {
    // SAFETY: Lua copies the bytes.
    unsafe { ffi::lua_pushlstring_(state, bytes.as_ptr().cast(), bytes.len()) }
}

/// Pushes a number as the text that a client would send or receive.
pub(super) unsafe fn number_as_string(state: *mut lua_State, number: f64) {
    let integer = number as i64;
    // The cast turns 2^63 into the largest integer, which would convert back to the same double.
    let is_integer = integer != i64::MAX && (integer as f64).to_bits() == number.to_bits();
    // SAFETY: neither text has a destructor.
    unsafe {
        if is_integer {
            string(state, IntegerText::new(integer).as_bytes());
        } else {
            double_as_string(state, number);
        }
    }
}

unsafe fn double_as_string(state: *mut lua_State, number: f64) {
    // The text is copied so that its allocation is freed before Lua is called.
    let mut text = [0; MAX_DOUBLE_BYTES];
    let len = text.iter_mut().zip(double_text(number).bytes()).map(|(to, byte)| *to = byte).count();
    // SAFETY: the array has no destructor.
    unsafe { string(state, &text[..len]) }
}

/// Pushes a table with one field, whose value `value` pushes.
unsafe fn wrapped(state: *mut lua_State, name: &CStr, value: impl Fn() + Copy) {
    // SAFETY: the slots are reserved first, and the new table has no metatable.
    unsafe {
        ffi::luaL_checkstack(state, SLOTS_PER_LEVEL, std::ptr::null());
        ffi::lua_createtable(state, 0, 1);
        value();
        ffi::lua_setfield(state, -2, name.as_ptr());
    }
}

/// Pushes an array of `len` elements. `element` pushes the one at an index, which counts from 0.
pub(super) unsafe fn array(state: *mut lua_State, len: usize, element: impl Fn(usize) + Copy) {
    // SAFETY: the slots are reserved first. A table that is too long for `c_int` exceeds the memory limit at once.
    unsafe {
        ffi::luaL_checkstack(state, SLOTS_PER_LEVEL, std::ptr::null());
        ffi::lua_createtable(state, len.try_into().unwrap_or(c_int::MAX), 0);
        for index in 0..len {
            element(index);
            ffi::lua_rawseti_(state, -2, index as c_int + 1);
        }
    }
}

/// Pushes an aggregate of `len` elements. The elements of a map are its keys and values in turn.
unsafe fn aggregate(
    state: *mut lua_State,
    kind: Aggregate,
    len: usize,
    protocol: Protocol,
    element: impl Fn(usize) + Copy,
) {
    // SAFETY: `wrapped` reserves the slots for the inner table, a key and a value.
    unsafe {
        let fields = |count: usize, field: &dyn Fn(usize)| {
            ffi::lua_createtable(state, 0, count.try_into().unwrap_or(c_int::MAX));
            for index in 0..count {
                field(index);
                ffi::lua_rawset(state, -3);
            }
        };
        match (kind, protocol) {
            (Aggregate::Set, Protocol::Resp3) => wrapped(state, c"set", || {
                fields(len, &|index| {
                    element(index);
                    ffi::lua_pushboolean(state, 1);
                })
            }),
            (Aggregate::Map, Protocol::Resp3) => wrapped(state, c"map", || {
                fields(len / 2, &|index| {
                    element(2 * index);
                    element(2 * index + 1);
                })
            }),
            _ => array(state, len, element),
        }
    }
}

/// Pushes an array, a set or a map of strings.
pub(super) unsafe fn strings(state: *mut lua_State, kind: Aggregate, all: &[&[u8]], protocol: Protocol) {
    // SAFETY: the indexes are below the length.
    unsafe { aggregate(state, kind, all.len(), protocol, |index| string(state, all[index])) }
}

/// Returns true if [`reply`] allocates nothing for this reply, and so cannot raise an error.
pub(super) fn is_immediate(reply: &Reply) -> bool {
    matches!(reply, Reply::Integer(_) | Reply::Null | Reply::NullArray | Reply::Boolean(_))
}

/// Pushes a reply as a script sees it that uses this protocol.
pub(super) unsafe fn reply(state: *mut lua_State, value: &Reply, protocol: Protocol) {
    let is_resp3 = protocol == Protocol::Resp3;
    // SAFETY: each arm pushes one value, and the indexes are below the lengths.
    unsafe {
        let list = |kind, items: &[Reply]| {
            aggregate(state, kind, items.len(), protocol, |index| reply(state, &items[index], protocol));
        };
        match value {
            Reply::Simple(status) => wrapped(state, c"ok", || string(state, status.as_bytes())),
            Reply::Error(line) => wrapped(state, c"err", || string(state, line.as_bytes())),
            Reply::Integer(number) => ffi::lua_pushnumber(state, *number as f64),
            Reply::Bulk(text) => string(state, text),
            Reply::Null | Reply::NullArray if is_resp3 => ffi::lua_pushnil(state),
            Reply::Null | Reply::NullArray => ffi::lua_pushboolean(state, 0),
            Reply::Array(items) | Reply::Push(items) => list(Aggregate::Array, items),
            Reply::Set(members) => list(Aggregate::Set, members),
            Reply::Map(pairs) => aggregate(state, Aggregate::Map, 2 * pairs.len(), protocol, |index| {
                let (key, value) = &pairs[index / 2];
                reply(state, if index % 2 == 0 { key } else { value }, protocol);
            }),
            Reply::Double(number) if is_resp3 => {
                wrapped(state, c"double", || ffi::lua_pushnumber(state, *number))
            }
            Reply::Double(number) => double_as_string(state, *number),
            Reply::Boolean(truth) if is_resp3 => ffi::lua_pushboolean(state, (*truth).into()),
            Reply::Boolean(truth) => ffi::lua_pushnumber(state, (*truth).into()),
            Reply::BigNumber(digits) if is_resp3 => {
                wrapped(state, c"big_number", || string(state, digits.as_bytes()))
            }
            Reply::BigNumber(digits) => string(state, digits.as_bytes()),
            Reply::Verbatim { format, text } if is_resp3 => wrapped(state, c"verbatim_string", || {
                ffi::lua_createtable(state, 0, 2);
                string(state, format);
                ffi::lua_setfield(state, -2, c"format".as_ptr());
                string(state, text);
                ffi::lua_setfield(state, -2, c"string".as_ptr());
            }),
            Reply::Verbatim { text, .. } => string(state, text),
        }
    }
}
