//! Runs one compiled script or function: passes its keys and arguments, calls it, and converts its result.

use super::{
    Answer, protect, push, register_protect,
    result::{self, FieldNames},
    string_at,
};
use crate::port::Port;
use mlua::{
    Error, Function, Lua, RegistryKey, Result,
    ffi::{self, lua_State},
};
use predis_resp::Reply;
use std::ffi::c_int;

/// The slots for the call itself: `run` and its four arguments, and what `protect` needs.
const CALL_SLOTS: c_int = 8;

/// How a script has ended.
pub(crate) enum Ending {
    /// It has returned this.
    Returned(Reply),
    /// It has raised an error, which the sandbox has saved.
    Raised,
}

/// The place on Lua's stack for the keys and arguments of a job. The driver fills it, because it has only borrowed them.
pub(crate) struct ArgumentSlot(*mut lua_State);

impl ArgumentSlot {
    /// Pushes the keys and the other arguments as two arrays.
    pub(crate) fn fill(self, keys: &[&[u8]], args: &[&[u8]]) -> Answer {
        let state = self.0;
        // SAFETY: the runner is suspended in `receive_arguments`, and has reserved the slots. The closure owns nothing.
        let is_pushed = unsafe {
            protect(state, || {
                push::array(state, keys.len(), |index| push::string(state, keys[index]));
                push::array(state, args.len(), |index| push::string(state, args[index]));
            })
        };
        if is_pushed { Answer::Value } else { Answer::Failure }
    }
}

/// Calls scripts on the main thread of one Lua state.
pub(crate) struct Runner {
    state: *mut lua_State,
    /// The height of the stack between jobs.
    base: c_int,
    /// The function `run` of the sandbox.
    run: RegistryKey,
    names: FieldNames,
    /// Keeps `state` alive.
    lua: Lua,
}

/// The keys and arguments of a job, on Lua's stack. They are removed when this is dropped, with all that is above them.
pub(crate) struct Arguments<'r>(&'r Runner);

impl Runner {
    /// Creates the runner of a state that has no memory limit yet.
    pub(crate) fn new(lua: &Lua, run: Function) -> Result<Runner> {
        register_protect(lua)?;
        let state = lua.current_thread().state();
        // SAFETY: without a memory limit, no allocation fails. The slots stay reserved, because the outermost frame never ends.
        let base = unsafe {
            if ffi::lua_checkstack(state, CALL_SLOTS + result::SLOTS) == 0 {
                return Err(Error::StackError);
            }
            ffi::lua_gettop(state)
        };
        let run = lua.create_registry_value(run)?;
        Ok(Runner { state, base, run, names: FieldNames::new(lua)?, lua: lua.clone() })
    }

    /// Has the driver push the job's keys and arguments. This must be the first time that the job suspends.
    pub(crate) fn receive_arguments(&self, port: &Port) -> Result<Arguments<'_>> {
        let arguments = Arguments(self);
        match port.receive_arguments(ArgumentSlot(self.state)) {
            Some(Answer::Value) => Ok(arguments),
            Some(Answer::Failure) => Err(self.error_on_top()),
            _ => Err(Error::runtime("the script got no arguments")),
        }
    }

    /// Returns the error that a protected call has left on the stack.
    fn error_on_top(&self) -> Error {
        // SAFETY: the type is checked first.
        let message =
            unsafe { (ffi::lua_type(self.state, -1) == ffi::LUA_TSTRING).then(|| string_at(self.state, -1)) };
        Error::runtime(String::from_utf8_lossy(message.unwrap_or(b"unknown error")))
    }
}

impl Arguments<'_> {
    /// Calls a compiled script or a function with these arguments.
    pub(crate) fn call(self, port: &Port, compiled: &RegistryKey, is_function: bool) -> Result<Ending> {
        let runner = self.0;
        let Runner { state, base, .. } = *runner;
        debug_assert!(runner.lua.owns_registry_value(compiled));
        // SAFETY: the slots are reserved, and only `lua_pcall` can raise an error, which it catches.
        unsafe {
            ffi::lua_rawgeti_(state, ffi::LUA_REGISTRYINDEX, runner.run.id());
            ffi::lua_rawgeti_(state, ffi::LUA_REGISTRYINDEX, compiled.id());
            ffi::lua_pushvalue(state, base + 1);
            ffi::lua_pushvalue(state, base + 2);
            ffi::lua_pushboolean(state, is_function.into());
            if ffi::lua_pcall(state, 4, 2, 0) != ffi::LUA_OK {
                return Err(runner.error_on_top());
            }
            if ffi::lua_toboolean(state, -2) == 0 {
                return Ok(Ending::Raised);
            }
            result::to_reply(state, port, &runner.names).map(Ending::Returned)
        }
    }
}

impl Drop for Arguments<'_> {
    fn drop(&mut self) {
        // SAFETY: the stack only shrinks.
        unsafe { ffi::lua_settop(self.0.state, self.0.base) }
    }
}
