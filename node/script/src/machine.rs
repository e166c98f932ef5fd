//! An interpreter on a stack of its own, which is left and entered again at any point of a script.

use crate::interpreter::Interpreter;
use crate::port::{Input, Job, Port, Program, Resumption, Step, Suspension};
use crate::source::{Library, Script, library_name};
use crate::stack::{Call, CallFrame, CallKind};
use corosensei::{Coroutine, Yielder, stack::DefaultStack};
use predis_resp::Reply;
use std::{rc::Rc, sync::Arc};

/// Several times what Lua's 200 levels of calls and our 2000 of tables take unoptimised. Only what is used takes memory.
const STACK_BYTES: usize = 32 << 20;

/// How often a library may pause while it registers its functions: a million instructions.
const LOAD_PAUSES: usize = 2_000;

/// Runs jobs one after the other, and keeps what it has compiled.
pub struct Machine {
    coroutine: Coroutine<Resumption, Suspension, ()>,
    /// The call in which the script is suspended.
    call: Option<CallFrame>,
}

// SAFETY: what is not `Send` is one Lua state, pointers into it, and counted references that only this state holds. They are
// made on the machine's stack, leave the machine only while it is borrowed, and have nothing thread-local.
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
        Ok(Machine { coroutine: Coroutine::with_stack(stack, serve), call: None })
    }

    /// Starts a program with its keys and other arguments, and runs it to its first step. `seed` is for `math.random`. The
    /// machine must have finished its previous job.
    pub fn start(&mut self, program: Program, keys: &[&[u8]], args: &[&[u8]], seed: u64) -> Step {
        let mut suspension = self.switch(Resumption::Start(Job::Run { program, seed }));
        loop {
            suspension = match suspension {
                Some(Suspension::Arguments(slot)) => {
                    let suspension = self.switch(Resumption::Pushed(slot.fill(keys, args)));
                    return self.step_of(suspension);
                }
                // A new interpreter may pause while it sets its sandbox up.
                Some(Suspension::Step(Step::Pause)) => self.switch(Resumption::Input(Input::GoOn)),
                suspension => return self.step_of(suspension),
            };
        }
    }

    /// Returns the command that the script has called, if its last step was [`Step::Call`] or [`Step::MayCall`]. Set the reply
    /// before you resume the machine.
    #[inline]
    pub fn call(&mut self) -> Option<Call<'_>> {
        self.call.as_mut().map(CallFrame::call)
    }

    /// Runs the job to its next step.
    pub fn resume(&mut self, input: Input) -> Step {
        let resumption = match (&self.call, input) {
            (Some(call), Input::GoOn) => Resumption::Pushed(call.answer),
            _ => Resumption::Input(input),
        };
        let suspension = self.switch(resumption);
        self.step_of(suspension)
    }

    /// Starts a job that takes no arguments.
    fn start_job(&mut self, job: Job) -> Step {
        let suspension = self.switch(Resumption::Start(job));
        self.step_of(suspension)
    }

    /// Switches to the machine's stack. Returns `None` if the machine has stopped.
    #[inline]
    fn switch(&mut self, resumption: Resumption) -> Option<Suspension> {
        // The call's frame ends as soon as the script continues.
        self.call = None;
        if self.coroutine.done() { None } else { self.coroutine.resume(resumption).as_yield() }
    }

    #[inline]
    fn step_of(&mut self, suspension: Option<Suspension>) -> Step {
        match suspension {
            Some(Suspension::Step(step)) => step,
            Some(Suspension::Call(call)) => {
                let step = if call.kind == CallKind::Permission { Step::MayCall } else { Step::Call };
                self.call = Some(call);
                step
            }
            Some(Suspension::Arguments(_)) | None => {
                Step::Done(Reply::error("ERR the script interpreter has stopped"))
            }
        }
    }

    /// Compiles a script.
    ///
    /// # Errors
    /// Redis's line.
    pub fn compile(&mut self, script: Arc<Script>) -> Result<(), String> {
        let mut step = self.start_job(Job::Compile(script));
        loop {
            step = match step {
                Step::Done(Reply::Error(line)) => return Err(line.into_owned()),
                Step::Done(_) => return Ok(()),
                _ => self.resume(Input::GoOn),
            };
        }
    }

    /// Reads a library by running it.
    ///
    /// # Errors
    /// Redis's line.
    pub fn library(&mut self, text: &[u8]) -> Result<Library, String> {
        let (name, script) = (library_name(text)?, Arc::new(Script::plain(text)));
        let mut step = self.start_job(Job::Register(script.clone()));
        let mut pauses = 0..LOAD_PAUSES;
        loop {
            step = match step {
                Step::Registered(functions) => return Ok(Library { name, script, functions }),
                Step::Done(Reply::Error(line)) => return Err(line.into_owned()),
                _ => self
                    .resume(pauses.next().map_or(Input::Kill("ERR FUNCTION LOAD timeout"), |_| Input::GoOn)),
            };
        }
    }
}

impl Drop for Machine {
    /// Lets it run to its end: Lua's frames cannot be unwound.
    fn drop(&mut self) {
        while self.coroutine.started() && !self.coroutine.done() {
            self.switch(Resumption::Input(Input::Kill("ERR")));
        }
    }
}

fn serve(yielder: &Yielder<Resumption, Suspension>, mut resumption: Resumption) {
    // SAFETY: the interpreter alone has the port, and is dropped before this returns.
    #[allow(unsafe_code)]
    let port = Rc::new(unsafe { Port::new(yielder) });
    let mut kept: Option<Interpreter> = None;
    while let Resumption::Start(job) = resumption {
        port.killed.set(None);
        let interpreter = match &mut kept {
            Some(interpreter) => Ok(interpreter),
            None => Interpreter::new(port.clone()).map(|interpreter| kept.insert(interpreter)),
        };
        let step = match interpreter {
            Ok(interpreter) => interpreter.carry_out(job),
            Err(error) => Step::Done(Reply::error(format!("ERR {error}"))),
        };
        kept.take_if(|interpreter| !interpreter.is_worth_keeping());
        resumption = yielder.suspend(Suspension::Step(step));
    }
}
