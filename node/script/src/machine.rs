//! An interpreter on a stack of its own, which is left and entered again at any point of a script.

use crate::interpreter::Interpreter;
use crate::port::{Input, Job, Port, Step};
use crate::source::{Library, Script, library_name};
use corosensei::{Coroutine, Yielder, stack::DefaultStack};
use predis_resp::Reply;
use std::{rc::Rc, sync::Arc};

/// Several times what Lua's 200 levels of calls and our 2000 of tables take unoptimised. Only what is used takes memory.
const STACK_BYTES: usize = 32 << 20;

/// How often a library may pause while it registers its functions: a million instructions.
const LOAD_PAUSES: usize = 2_000;

/// Runs jobs one after the other, and keeps what it has compiled.
pub struct Machine(Coroutine<Input, Step, ()>);

// SAFETY: what is not `Send` on its stack is one Lua state and counted references that only this state holds. They are made
// there, never leave, as `Step` is `Send`, and have nothing thread-local.
#[allow(unsafe_code)]
unsafe impl Send for Machine {}

impl Machine {
    /// One that waits for a job.
    ///
    /// # Errors
    /// An error line, if there is no memory for its stack.
    pub fn new() -> Result<Machine, String> {
        let stack = DefaultStack::new(STACK_BYTES)
            .map_err(|error| format!("OOM cannot allocate a stack for the script: {error}"))?;
        Ok(Machine(Coroutine::with_stack(stack, serve)))
    }

    /// Goes on to its next step.
    pub fn resume(&mut self, input: Input) -> Step {
        let step = if self.0.done() { None } else { self.0.resume(input).as_yield() };
        step.unwrap_or_else(|| Step::Done(Reply::error("ERR the script interpreter has stopped")))
    }

    /// Compiles a script.
    ///
    /// # Errors
    /// Redis's line.
    pub fn compile(&mut self, script: Arc<Script>) -> Result<(), String> {
        let mut input = Input::Start(Job::Compile(script));
        loop {
            input = match self.resume(input) {
                Step::Done(Reply::Error(line)) => return Err(line.into_owned()),
                Step::Done(_) => return Ok(()),
                _ => Input::GoOn,
            };
        }
    }

    /// Reads a library by running it.
    ///
    /// # Errors
    /// Redis's line.
    pub fn library(&mut self, text: &[u8]) -> Result<Library, String> {
        let (name, script) = (library_name(text)?, Arc::new(Script::plain(text)));
        let (mut input, mut pauses) = (Input::Start(Job::Register(script.clone())), 0..LOAD_PAUSES);
        loop {
            input = match self.resume(input) {
                Step::Registered(functions) => return Ok(Library { name, script, functions }),
                Step::Done(Reply::Error(line)) => return Err(line.into_owned()),
                _ => pauses.next().map_or(Input::Kill("ERR FUNCTION LOAD timeout"), |_| Input::GoOn),
            };
        }
    }
}

impl Drop for Machine {
    /// Lets it run to its end: Lua's frames cannot be unwound.
    fn drop(&mut self) {
        while self.0.started() && !self.0.done() {
            self.0.resume(Input::Kill("ERR"));
        }
    }
}

fn serve(yielder: &Yielder<Input, Step>, mut input: Input) {
    // SAFETY: the interpreter alone has the port, and is dropped before this returns.
    #[allow(unsafe_code)]
    let port = Rc::new(unsafe { Port::new(yielder) });
    let mut kept: Option<Interpreter> = None;
    while let Input::Start(job) = input {
        port.killed.set(None);
        let step = match kept.take().map_or_else(|| Interpreter::new(port.clone()), Ok) {
            Ok(mut interpreter) => {
                let step = interpreter.carry_out(job);
                kept = Some(interpreter).filter(Interpreter::is_worth_keeping);
                step
            }
            Err(error) => Step::Done(Reply::error(format!("ERR {error}"))),
        };
        input = yielder.suspend(step);
    }
}
