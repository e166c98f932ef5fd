//! What goes into a machine and what comes out, and the door between its stack and its driver's.

use crate::libraries::{JsonSettings, SharedJsonSettings};
use crate::source::{Flags, Function, Script};
use crate::stack::{Answer, ArgumentSlot, CallFrame};
use corosensei::Yielder;
use predis_resp::{Protocol, Reply};
use std::{cell::Cell, ptr::NonNull, rc::Rc, sync::Arc};

/// After so many steps of a library's own work a machine pauses.
const STEPS: usize = 1024;

/// The script or function that an EVAL or FCALL command runs.
#[derive(Clone, Debug)]
pub struct Program {
    /// The script, or the library that contains the function.
    pub script: Arc<Script>,
    /// The index of the function in the library, or `None` for a script.
    pub function: Option<usize>,
    /// The flags that the script or function declares, or `None` for a script without a `#!` line.
    pub flags: Option<Flags>,
    /// The settings of `cjson`. If the program changes them, they are written back when it ends.
    pub json_settings: SharedJsonSettings,
}

/// What a machine is to do.
pub(crate) enum Job {
    /// Compile a script.
    Compile(Arc<Script>),
    /// Have a library register its functions.
    Register(Arc<Script>),
    /// Run a program, with this seed for `math.random`.
    Run { program: Program, seed: u64 },
}

/// How a machine is resumed in the middle of a job.
#[derive(Clone, Copy, Debug)]
pub enum Input {
    /// After a pause, or after a call whose reply has been set.
    GoOn,
    /// After [`Step::Clock`].
    Time {
        /// The time of a monotonic clock.
        seconds: f64,
    },
    /// At any step: the job ends with this error line, and calls nothing more.
    Kill(&'static str),
}

/// Why a machine has returned.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// It wants the command executed that [`crate::Machine::call`] returns.
    Call,
    /// It asks whether its user may call the command that [`crate::Machine::call`] returns.
    MayCall,
    /// It asks for the time.
    Clock,
    /// It has computed for a while.
    Pause,
    /// Its job is done.
    Done(Reply),
    /// Its library has registered these.
    Registered(Vec<Function>),
}

/// What the driver's stack passes to the machine's.
pub(crate) enum Resumption {
    Start(Job),
    Input(Input),
    /// The driver has pushed the job's arguments, or the reply to a call.
    Pushed(Answer),
}

/// What the machine's stack passes to the driver's.
pub(crate) enum Suspension {
    Step(Step),
    /// The job needs its keys and arguments.
    Arguments(ArgumentSlot),
    Call(CallFrame),
}

/// The way out for code on a machine's stack, and what holds for the job at hand.
pub(crate) struct Port {
    yielder: NonNull<Yielder<Resumption, Suspension>>,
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
    pub(crate) unsafe fn new(yielder: &Yielder<Resumption, Suspension>) -> Port {
        Port {
            yielder: yielder.into(),
            steps: Cell::new(0),
            killed: Cell::new(None),
            protocol: Cell::new(Protocol::Resp2),
            random: Cell::new(0),
            json_settings: Rc::default(),
        }
    }

    /// Returns to the driver, unless the job has been killed. Returns `None` if it has been, before or meanwhile.
    #[inline]
    fn suspend(&self, suspension: Suspension) -> Option<Resumption> {
        if self.killed.get().is_some() {
            return None;
        }
        // SAFETY: the yielder lives as long as its stack, on which this runs.
        match unsafe { self.yielder.as_ref() }.suspend(suspension) {
            Resumption::Input(Input::Kill(line)) => {
                self.killed.set(Some(line));
                None
            }
            resumption => Some(resumption),
        }
    }

    /// Returns a step to the driver, and then its input. Fails once the job has been killed.
    pub(crate) fn ask(&self, step: Step) -> mlua::Result<Input> {
        match self.suspend(Suspension::Step(step)) {
            Some(Resumption::Input(input)) => Ok(input),
            Some(_) => Ok(Input::GoOn),
            None => Err(mlua::Error::runtime(self.killed.get().unwrap_or_default())),
        }
    }

    /// Has the driver execute a call. Returns `None` once the job has been killed.
    #[inline]
    pub(crate) fn call(&self, frame: CallFrame) -> Option<Answer> {
        self.wait_for_push(Suspension::Call(frame))
    }

    /// Has the driver push the job's keys and arguments. Returns `None` once the job has been killed.
    pub(crate) fn receive_arguments(&self, slot: ArgumentSlot) -> Option<Answer> {
        self.wait_for_push(Suspension::Arguments(slot))
    }

    #[inline]
    fn wait_for_push(&self, suspension: Suspension) -> Option<Answer> {
        match self.suspend(suspension)? {
            Resumption::Pushed(answer) => Some(answer),
            _ => Some(Answer::Missing),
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
