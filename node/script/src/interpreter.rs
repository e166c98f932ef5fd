//! One Lua state in its sandbox (`sandbox.lua`), with the scripts and libraries that it has compiled.

use crate::errors::{line_of, message_of};
use crate::port::{Job, Port, Program, Step};
use crate::source::{self, Flags, Script};
use crate::stack::{Ending, Runner};
use crate::{MEMORY_BYTES, libraries};
use mlua::{
    BString, Error, Function, HookTriggers, Lua, LuaOptions, RegistryKey, StdLib, Table, Value, VmState,
    chunk::ChunkMode,
};
use predis_resp::{Protocol, Reply};
use std::{collections::BTreeMap, rc::Rc};

/// After so many instructions a machine pauses.
const INSTRUCTIONS: u32 = 500;

/// A state that holds more between two jobs is made anew.
const KEPT_BYTES: usize = 16 << 20;
const KEPT_SCRIPTS: usize = 1_000;

/// The functions of a library, each with its compiled code.
type Registered = Vec<(source::Function, RegistryKey)>;

pub(crate) struct Interpreter {
    port: Rc<Port>,
    runner: Runner,
    /// The function of `sandbox.lua` that returns what the last script raised, and its line number.
    take_failure: Function,
    compiled: Compiled,
}

/// The scripts and libraries that a Lua state has compiled, by the digest of their text.
struct Compiled {
    /// The globals of scripts, and the function that loads a library, from `sandbox.lua`.
    environment: Table,
    register: Function,
    scripts: BTreeMap<String, Rc<RegistryKey>>,
    libraries: BTreeMap<String, Rc<Registered>>,
    lua: Lua,
}

/// Compiles text, never byte code: that is not verified.
fn compile(lua: &Lua, text: &[u8], name: &str, environment: Table) -> Result<Function, String> {
    let chunk = lua.load(text).set_name(name).set_mode(ChunkMode::Text).set_environment(environment);
    chunk.into_function().map_err(|error| message_of(&error))
}

/// The number of the line that the user's code is at.
fn line_number(lua: &Lua) -> Option<usize> {
    let at = |level| {
        lua.inspect_stack(level, |frame| {
            frame
                .current_line()
                .filter(|_| frame.source().source.is_some_and(|name| name.starts_with("@user_")))
        })
    };
    (0..16).map_while(at).flatten().next()
}

impl Interpreter {
    pub(crate) fn new(port: Rc<Port>) -> mlua::Result<Interpreter> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::default())?;
        let native = libraries::all(&lua, &port)?;
        native.set("line_number", lua.create_function(|lua, ()| Ok(line_number(lua)))?)?;
        let load = |lua: &Lua, (text, environment): (BString, Table)| {
            Ok(compile(lua, &text, "=(loadstring)", environment)
                .map_or_else(|words| (None, Some(words)), |loaded| (Some(loaded), None)))
        };
        native.set("load", lua.create_function(load)?)?;
        let (environment, run, take_failure, register) =
            lua.load(include_str!("sandbox.lua")).set_name("=sandbox").call(native)?;
        let runner = Runner::new(&lua, run)?;
        let paused = port.clone();
        lua.set_global_hook(HookTriggers::new().every_nth_instruction(INSTRUCTIONS), move |_, _| {
            paused.ask(Step::Pause).map(|_| VmState::Continue)
        })?;
        lua.set_memory_limit(MEMORY_BYTES)?;
        let compiled =
            Compiled { environment, register, scripts: BTreeMap::new(), libraries: BTreeMap::new(), lua };
        Ok(Interpreter { port, runner, take_failure, compiled })
    }

    /// One that was killed may have been in the middle of the sandbox's own code.
    pub(crate) fn is_worth_keeping(&self) -> bool {
        let Compiled { scripts, libraries, lua, .. } = &self.compiled;
        self.port.killed.get().is_none()
            && lua.used_memory() < KEPT_BYTES
            && scripts.len() + libraries.len() < KEPT_SCRIPTS
    }

    pub(crate) fn carry_out(&mut self, job: Job) -> Step {
        let step = match job {
            Job::Compile(script) => self.compiled.script(&script).map(|_| Step::Done(Reply::ok())),
            Job::Register(script) => self
                .compiled
                .library(&script)
                .map(|all| Step::Registered(all.iter().map(|(facts, _)| facts.clone()).collect())),
            Job::Run { program, seed } => {
                self.port.random.set(seed);
                self.port.protocol.set(Protocol::Resp2);
                // The job works on a copy, so that scripts on other partitions cannot change its settings midway.
                let inherited = program.json_settings.get();
                self.port.json_settings.set(inherited);
                let result = self.run(&program);
                if self.port.json_settings.get() != inherited {
                    program.json_settings.set(self.port.json_settings.get());
                }
                result.map(Step::Done)
            }
        };
        self.port
            .killed
            .get()
            .map_or(step, |line| Err(line.to_owned()))
            .unwrap_or_else(|line| Step::Done(Reply::error(line)))
    }

    fn run(&mut self, program: &Program) -> Result<Reply, String> {
        let Program { script, function, .. } = program;
        let to_line = |error: Error| format!("ERR {}", message_of(&error));
        // The arguments come first, because loading a library may pause.
        let arguments = self.runner.receive_arguments(&self.port).map_err(to_line)?;
        let library = function.map(|_| self.compiled.library(script)).transpose()?;
        let function = library.as_ref().zip(*function).map(|(library, index)| library.get(index));
        let function = function.map(|found| found.ok_or("ERR Function not found")).transpose()?;
        let ending = match function {
            Some((_, compiled)) => arguments.call(&self.port, compiled, true),
            None => arguments.call(&self.port, &*self.compiled.script(script)?, false),
        };
        if let Ending::Returned(reply) = ending.map_err(to_line)? {
            return Ok(reply);
        }

        let (raised, line_number): (Value, Option<usize>) = self.take_failure.call(()).map_err(to_line)?;
        let line = line_of(&raised);
        Err(match (line_number, function) {
            (None, _) => line,
            (Some(number), Some((function, _))) => {
                format!("{line} script: {}, on @user_function:{number}.", function.name)
            }
            (Some(number), None) => format!("{line} script: {}, on @user_script:{number}.", script.sha),
        })
    }
}

impl Compiled {
    fn script(&mut self, script: &Script) -> Result<Rc<RegistryKey>, String> {
        if let Some(known) = self.scripts.get(&script.sha) {
            return Ok(known.clone());
        }
        let compiled =
            compile(&self.lua, source::shebang(&script.text).1, "@user_script", self.environment.clone());
        let compiled = compiled
            .and_then(|function| self.lua.create_registry_value(function).map_err(|error| message_of(&error)))
            .map_err(|words| format!("ERR Error compiling script (new function): {words}"))?;
        Ok(self.scripts.entry(script.sha.clone()).or_insert(Rc::new(compiled)).clone())
    }

    fn library(&mut self, script: &Script) -> Result<Rc<Registered>, String> {
        if let Some(known) = self.libraries.get(&script.sha) {
            return Ok(known.clone());
        }
        let compiled =
            compile(&self.lua, source::shebang(&script.text).1, "@user_function", self.environment.clone());
        let registered = self
            .registered(compiled.map_err(|words| format!("ERR Error compiling function: {words}"))?)
            .map_err(|error| format!("ERR Error registering functions: ERR {}", message_of(&error)))?;
        registered.first().ok_or("ERR No functions registered")?;
        Ok(self.libraries.entry(script.sha.clone()).or_insert(Rc::new(registered)).clone())
    }

    /// By name, so that every machine has them in one order.
    fn registered(&self, library: Function) -> mlua::Result<Registered> {
        let (given, failure): (Vec<Table>, Option<String>) = self.register.call(library)?;
        failure.map_or(Ok(()), |words| Err(Error::runtime(words)))?;
        let mut all = BTreeMap::new();
        for one in given {
            let name: String = one.raw_get("function_name")?;
            source::ensure_name(&name).map_err(Error::runtime)?;
            let names = one.raw_get::<Option<Vec<String>>>("flags").ok();
            let flags = names.and_then(|names| {
                names.iter().flatten().try_fold(Flags::default(), |flags, name| flags.with(name))
            });
            let facts = source::Function {
                name,
                description: one.raw_get("description")?,
                flags: flags.ok_or_else(|| Error::runtime("unknown flag given"))?,
            };
            let callback = self.lua.create_registry_value(one.raw_get::<Function>("callback")?)?;
            if all.insert(facts.name.to_lowercase(), (facts, callback)).is_some() {
                return Err(Error::runtime("Function already exists in the library"));
            }
        }
        Ok(all.into_values().collect())
    }
}
