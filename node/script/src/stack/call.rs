//! `redis.call`, `redis.pcall` and `redis.acl_check_cmd`.
//!
//! ```text
//! machine's stack   script -> call_command: check the arguments -> suspend . . . . . . . . . . . return, or raise
//! driver's stack                                                   read the arguments, push the reply
//! ```
//! While the C function is suspended, the driver works on its frame of Lua's stack. So the arguments are never copied, and a
//! reply goes from the keyspace straight into a Lua value.

use super::{protect, push, string_at};
use crate::{MAX_ALLOCATION_BYTES, port::Port};
use mlua::ffi::{self, lua_State};
use predis_resp::{Aggregate, Protocol, Reply};
use smallvec::SmallVec;
use std::{ffi::c_int, rc::Rc};

const NO_ARGUMENTS: Reply = Reply::Error(std::borrow::Cow::Borrowed(
    "ERR Please specify at least one argument for this redis lib call",
));
const WRONG_TYPE: Reply = Reply::Error(std::borrow::Cow::Borrowed(
    "ERR Lua redis lib command arguments must be strings or integers",
));

/// The function of the `redis` table that a script has called.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// `call`, which raises an error reply.
    Raising,
    /// `pcall`, which returns an error reply.
    Protected,
    /// `acl_check_cmd`, which raises an error reply, and always gets its reply in RESP3.
    Permission,
}

/// What the driver has left on top of Lua's stack.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    /// Nothing.
    Missing,
    /// A reply that is not an error.
    Value,
    /// The table for an error reply.
    ErrorReply,
    /// The error that Lua raised while the reply was pushed, usually for lack of memory.
    Failure,
}

/// The frame of a suspended call on Lua's stack. It holds the arguments, all of them strings, and then the reply.
pub(crate) struct CallFrame {
    /// The Lua thread that made the call, which may be a coroutine.
    state: *mut lua_State,
    arg_count: c_int,
    protocol: Protocol,
    pub(crate) kind: CallKind,
    pub(crate) answer: Answer,
}

/// A command that a script has called.
pub struct Call<'m> {
    /// The command's name and its arguments, borrowed from Lua's strings.
    pub args: SmallVec<&'m [u8], 8>,
    /// Where the reply goes.
    pub reply: ReplySlot<'m>,
}

/// Takes the reply to a [`Call`], and converts it to a Lua value. A later reply replaces an earlier one. If Lua has no memory
/// for the value, the call raises that error when the script is resumed.
pub struct ReplySlot<'m> {
    frame: &'m mut CallFrame,
    /// The number of elements that have been appended to the reply, and the number that it has space for.
    appended: c_int,
    capacity: c_int,
}

impl CallFrame {
    /// Returns the call. The machine owns the frame only while the call is suspended, which makes this safe.
    pub(crate) fn call(&mut self) -> Call<'_> {
        let state = self.state;
        // SAFETY: `call_command` has made all arguments strings, and a `ReplySlot` only changes the slots above them.
        let args = (1..self.arg_count + 1).map(|index| unsafe { string_at(state, index) }).collect();
        Call { args, reply: ReplySlot { frame: self, appended: 0, capacity: 0 } }
    }
}

// SAFETY, for all methods: Lua gives a C function 20 free slots above its arguments, of which these use at most three.
impl ReplySlot<'_> {
    /// Returns the protocol that the script has chosen with `redis.setresp`. Replies must have its shape.
    pub fn protocol(&self) -> Protocol {
        self.frame.protocol
    }

    /// Removes an earlier reply, and returns the state.
    fn clear(&mut self) -> *mut lua_State {
        if self.frame.answer != Answer::Missing {
            // SAFETY: the arguments stay.
            unsafe { ffi::lua_settop(self.frame.state, self.frame.arg_count) };
        }
        self.capacity = 0;
        self.frame.state
    }

    fn record(&mut self, is_pushed: bool, answer: Answer) {
        self.frame.answer = if is_pushed { answer } else { Answer::Failure };
    }

    /// Replies with a value.
    pub fn set(&mut self, reply: &Reply) {
        let state = self.clear();
        let protocol = self.protocol();
        // SAFETY: whatever allocates is protected.
        let is_pushed = unsafe {
            if push::is_immediate(reply) {
                push::reply(state, reply, protocol);
                true
            } else {
                protect(state, || push::reply(state, reply, protocol))
            }
        };
        self.record(is_pushed, if reply.is_error() { Answer::ErrorReply } else { Answer::Value });
    }

    /// Replies with a bulk string.
    pub fn set_string(&mut self, string: &[u8]) {
        let state = self.clear();
        // SAFETY: the closure owns nothing.
        let is_pushed = unsafe { protect(state, || push::string(state, string)) };
        self.record(is_pushed, Answer::Value);
    }

    /// Replies with an array, a set or a map of bulk strings. A map's keys and values alternate.
    pub fn set_strings(&mut self, kind: Aggregate, strings: &[&[u8]]) {
        let state = self.clear();
        let protocol = self.protocol();
        // SAFETY: the closure owns nothing.
        let is_pushed = unsafe { protect(state, || push::strings(state, kind, strings, protocol)) };
        self.record(is_pushed, Answer::Value);
    }

    /// Replies with an array, whose `len` elements follow through [`ReplySlot::append`].
    pub fn begin_array(&mut self, len: usize) {
        let state = self.clear();
        let len = len.try_into().unwrap_or(c_int::MAX);
        // SAFETY: the closure owns nothing.
        let is_pushed = unsafe { protect(state, || ffi::lua_createtable(state, len, 0)) };
        self.record(is_pushed, Answer::Value);
        self.appended = 0;
        self.capacity = if is_pushed { len } else { 0 };
    }

    /// Appends a bulk string, or nil, to the array. Elements beyond its length are ignored.
    pub fn append(&mut self, string: Option<&[u8]>) {
        if self.appended >= self.capacity {
            return;
        }
        self.appended += 1;
        let state = self.frame.state;
        // SAFETY: the array is on top and has space for the element, so only the string is allocated.
        unsafe {
            match string {
                None => push::reply(state, &Reply::Null, self.protocol()),
                Some(string) if protect(state, || push::string(state, string)) => {}
                Some(_) => {
                    self.capacity = 0;
                    return self.record(false, Answer::Failure);
                }
            }
            ffi::lua_rawseti_(state, -2, self.appended);
        }
    }
}

/// Creates one of the functions by which scripts call commands. The port must outlive the Lua state.
pub(crate) fn create_call_function(
    lua: &mlua::Lua,
    port: &Rc<Port>,
    kind: CallKind,
) -> mlua::Result<mlua::Function> {
    let function: ffi::lua_CFunction = match kind {
        CallKind::Raising => call,
        CallKind::Protected => pcall,
        CallKind::Permission => acl_check_cmd,
    };
    // The state owns a reference to the port, so the pointer is valid for as long as the function can be called.
    lua.set_app_data(port.clone());
    let port = Rc::as_ptr(port);
    // SAFETY: `exec_raw` catches errors, and guarantees the stack slot. The closure owns nothing.
    unsafe {
        lua.exec_raw((), |state| {
            ffi::lua_pushlightuserdata(state, port.cast_mut().cast());
            ffi::lua_pushcclosure(state, function, 1);
        })
    }
}

unsafe extern "C-unwind" fn call(state: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure that `create_call_function` made.
    unsafe { call_command(state, CallKind::Raising) }
}

unsafe extern "C-unwind" fn pcall(state: *mut lua_State) -> c_int {
    // SAFETY: as for `call`.
    unsafe { call_command(state, CallKind::Protected) }
}

unsafe extern "C-unwind" fn acl_check_cmd(state: *mut lua_State) -> c_int {
    // SAFETY: as for `call`.
    unsafe { call_command(state, CallKind::Permission) }
}

/// The body of the C functions. It owns nothing, so Lua may raise an error at any point.
unsafe fn call_command(state: *mut lua_State, kind: CallKind) -> c_int {
    // SAFETY: the upvalue is the port, and at most two slots above the arguments are used.
    unsafe {
        let port = &*ffi::lua_touserdata(state, ffi::lua_upvalueindex(1)).cast::<Port>();
        let protocol = if kind == CallKind::Permission { Protocol::Resp3 } else { port.protocol.get() };
        let arg_count = ffi::lua_gettop(state);
        let answer = match convert_arguments(state, arg_count) {
            Ok(()) => port.call(CallFrame { state, arg_count, protocol, kind, answer: Answer::Missing }),
            Err(error) => {
                push::reply(state, error, protocol);
                Some(Answer::ErrorReply)
            }
        };
        match answer {
            Some(Answer::Missing) => 0,
            Some(Answer::Value) => 1,
            Some(Answer::ErrorReply) if kind == CallKind::Protected => 1,
            Some(Answer::ErrorReply | Answer::Failure) => ffi::lua_error(state),
            None => raise(state, port.killed.get().unwrap_or_default()),
        }
    }
}

/// Replaces the numbers among the arguments by strings. Returns the error reply if the arguments cannot be a command.
unsafe fn convert_arguments(state: *mut lua_State, arg_count: c_int) -> Result<(), &'static Reply> {
    if arg_count == 0 {
        return Err(&NO_ARGUMENTS);
    }
    let mut size_bytes = 0;
    for index in 1..arg_count + 1 {
        // SAFETY: the index is that of an argument.
        unsafe {
            match ffi::lua_type(state, index) {
                ffi::LUA_TSTRING => {}
                ffi::LUA_TNUMBER => {
                    push::number_as_string(state, ffi::lua_tonumber(state, index));
                    ffi::lua_replace(state, index);
                }
                _ => return Err(&WRONG_TYPE),
            }
            // One string may be passed many times, so the memory limit does not bound the size of a command.
            size_bytes += ffi::lua_objlen(state, index);
            if size_bytes > MAX_ALLOCATION_BYTES {
                raise(state, "not enough memory");
            }
        }
    }
    Ok(())
}

unsafe fn raise(state: *mut lua_State, message: &str) -> ! {
    // SAFETY: the callers are C functions that own nothing.
    unsafe {
        push::string(state, message.as_bytes());
        ffi::lua_error(state)
    }
}
