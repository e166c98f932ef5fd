//! The code that works on Lua's stack directly, through the C interface. Every script passes through it, and `mlua`'s safe
//! interface would allocate and copy at each step.
//!
//! Lua raises an error with `longjmp`, which skips Rust's destructors, and any function that allocates may raise one. So these
//! modules keep two rules:
//!
//! - A function that may raise is called only from frames that own nothing: the body of [`protect`], or a C function.
//! - Those frames do nothing that can panic. Commands run on the driver's stack, where no frame of Lua is above them.
#![allow(unsafe_code, reason = "calls Lua's C interface")]

mod call;
mod push;
mod result;
mod runner;

pub(crate) use call::{Answer, CallFrame, CallKind, create_call_function};
pub use call::{Call, ReplySlot};
pub(crate) use runner::{ArgumentSlot, Ending, Runner};

use mlua::ffi::{self, lua_State};
use std::ffi::{c_int, c_void};

/// Its address is the key of [`run_body`] in Lua's registry. Creating a function allocates, so it is done once.
static RUN_BODY_KEY: u8 = 0;

fn run_body_key() -> *mut c_void {
    (&raw const RUN_BODY_KEY).cast_mut().cast()
}

/// Prepares a Lua state for [`protect`].
fn register_protect(lua: &mlua::Lua) -> mlua::Result<()> {
    // SAFETY: `exec_raw` catches errors, and guarantees the stack slots. The closure owns nothing.
    unsafe {
        lua.exec_raw((), |state| {
            ffi::lua_pushlightuserdata(state, run_body_key());
            ffi::lua_pushcfunction(state, run_body);
            ffi::lua_rawset(state, ffi::LUA_REGISTRYINDEX);
        })
    }
}

/// Calls the closure that [`protect`] passes, and returns all that it has pushed.
unsafe extern "C-unwind" fn run_body(state: *mut lua_State) -> c_int {
    // SAFETY: scripts cannot reach the registry, so the caller is `protect`, and the argument points into its frame.
    unsafe {
        (*ffi::lua_touserdata(state, 1).cast::<&dyn Fn()>())();
        ffi::lua_gettop(state) - 1
    }
}

/// Runs `body`, which pushes values and may raise an error. Returns true with these values on the stack, or false with the
/// error there. The `Copy` bound ensures that the closure has captured nothing with a destructor.
///
/// # Safety
/// The state must have two free slots, and have been given to [`register_protect`]. `body` must not panic, nor own anything
/// while it calls Lua.
unsafe fn protect(state: *mut lua_State, body: impl Fn() + Copy) -> bool {
    let mut body: &dyn Fn() = &body;
    // SAFETY: only `lua_pcall` allocates, and it catches the error.
    unsafe {
        ffi::lua_pushlightuserdata(state, run_body_key());
        ffi::lua_rawget_(state, ffi::LUA_REGISTRYINDEX);
        ffi::lua_pushlightuserdata(state, (&raw mut body).cast());
        ffi::lua_pcall(state, 1, ffi::LUA_MULTRET, 0) == ffi::LUA_OK
    }
}

/// Returns the bytes of the string at `index`, without copying them.
///
/// # Safety
/// The value must be a string, and stay on the stack for `'s`. Lua's collector never moves a string.
unsafe fn string_at<'s>(state: *mut lua_State, index: c_int) -> &'s [u8] {
    let mut len = 0;
    // SAFETY: a string needs no conversion, so nothing is allocated and the pointer is not null.
    unsafe { std::slice::from_raw_parts(ffi::lua_tolstring(state, index, &raw mut len).cast(), len) }
}
