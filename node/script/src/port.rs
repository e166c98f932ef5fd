//! What goes into a machine and what comes out, and the door between its stack and its driver's.

use crate::libraries::{JsonSettings, SharedJsonSettings};
use crate::source::{Function, Script};
use bytes::Bytes;
use corosensei::Yielder;
use predis_resp::{Protocol, Reply};
use std::{cell::Cell, ptr::NonNull, rc::Rc, sync::Arc};

/// After so many steps of a library's own work a machine pauses.
const STEPS: usize = 1024;

/// What a machine is to do.
#[derive(Debug)]
pub enum Job {
    /// Answer a script's name, if it compiles.
    Compile(Arc<Script>),
    /// Have a library register its functions.
    Register(Arc<Script>),
    /// Run a script, or a function of a library.
    Run {
        /// The script, or the library.
        script: Arc<Script>,
        /// The function's place among those of its library.
        function: Option<usize>,
        /// Its keys, then its other arguments.
        args: Vec<Bytes>,
        /// How many are keys.
        keys: usize,
        /// Of `math.random`.
        seed: u64,
        /// The settings of `cjson`. If the job changes them, they are written back when it ends.
        json_settings: SharedJsonSettings,
    },
}

/// What a machine is told.
#[derive(Debug)]
pub enum Input {
    /// When it is new or done.
    Start(Job),
    /// After a call or a question.
    Reply(Reply),
    /// After a pause.
    GoOn,
    /// At any step: it ends with this error line, and calls nothing more.
    Kill(&'static str),
}

/// Why a machine has returned.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// It wants a command carried out, and the reply in the shape of this protocol.
    Call(Vec<Bytes>, Protocol),
    /// It asks whether its user may call a command.
    MayCall(Vec<Bytes>),
    /// It asks for the time of a monotonic clock, in seconds, as a [`Reply::Double`].
    Clock,
    /// It has computed for a while.
    Pause,
    /// Its job is done.
    Done(Reply),
    /// Its library has registered these.
    Registered(Vec<Function>),
}

/// The way out for code on a machine's stack, and what holds for the job at hand.
pub(crate) struct Port {
    yielder: NonNull<Yielder<Input, Step>>,
    steps: Cell<usize>,
    pub(crate) killed: Cell<Option<&'static str>>,
    pub(crate) protocol: Cell<Protocol>,
    pub(crate) random: Cell<u64>,
    /// The settings of the global `cjson` table.
    pub(crate) json_settings: Rc<Cell<JsonSettings>>,
}

#[allow(unsafe_code)]
impl Port {
    /// # Safety
    /// It must be used on the yielder's own stack only.
    pub(crate) unsafe fn new(yielder: &Yielder<Input, Step>) -> Port {
        Port {
            yielder: yielder.into(),
            steps: Cell::new(0),
            killed: Cell::new(None),
            protocol: Cell::new(Protocol::Resp2),
            random: Cell::new(0),
            json_settings: Rc::default(),
        }
    }

    /// Returns to the driver; its reply. Fails from when the job is killed.
    pub(crate) fn ask(&self, step: Step) -> mlua::Result<Reply> {
        // SAFETY: the yielder lives as long as its stack, on which this runs.
        match self.killed.get().map_or_else(|| unsafe { self.yielder.as_ref() }.suspend(step), Input::Kill) {
            Input::Kill(line) => {
                self.killed.set(Some(line));
                Err(mlua::Error::runtime(line))
            }
            Input::Reply(reply) => Ok(reply),
            Input::Start(_) | Input::GoOn => Ok(Reply::Null),
        }
    }

    /// Counts work that is no Lua instruction, and pauses now and then.
    #[inline]
    pub(crate) fn record_work(&self, steps: usize) -> mlua::Result<()> {
        let steps = self.steps.get() + steps;
        self.steps.set(steps % STEPS);
        if steps < STEPS { Ok(()) } else { self.ask(Step::Pause).map(drop) }
    }
}
