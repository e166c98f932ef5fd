//! One Lua state in its sandbox (`sandbox.lua`), with the scripts and libraries that it has compiled.

use crate::convert::{self, line_of, message_of};
use crate::port::{Job, Port, Step};
use crate::source::{self, Flags, Script};
use crate::{MEMORY_BYTES, libraries};
use bytes::Bytes;
use mlua::{
    BString, Error, Function, HookTriggers, Lua, LuaOptions, StdLib, Table, Value, VmState, chunk::ChunkMode,
};
use predis_resp::{Protocol, Reply};
use std::{collections::BTreeMap, rc::Rc};

/// After so many instructions a machine pauses.
const INSTRUCTIONS: u32 = 500;

/// A state that holds more between two jobs is made anew.
const KEPT_BYTES: usize = 16 << 20;
const KEPT_SCRIPTS: usize = 1_000;

type Registered = Vec<(source::Function, Function)>;

pub(crate) struct Interpreter {
    port: Rc<Port>,
    /// What `sandbox.lua` returns.
    environment: Table,
    run: Function,
    register: Function,
    /// By the name of their text.
    scripts: BTreeMap<String, Function>,
    libraries: BTreeMap<String, Registered>,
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
        let (environment, run, register) =
            lua.load(include_str!("sandbox.lua")).set_name("=sandbox").call(native)?;
        let paused = port.clone();
        lua.set_global_hook(HookTriggers::new().every_nth_instruction(INSTRUCTIONS), move |_, _| {
            paused.ask(Step::Pause).map(|_| VmState::Continue)
        })?;
        lua.set_memory_limit(MEMORY_BYTES)?;
        Ok(Interpreter {
            port,
            environment,
            run,
            register,
            scripts: BTreeMap::new(),
            libraries: BTreeMap::new(),
            lua,
        })
    }

    /// One that was killed may have been in the middle of the sandbox's own code.
    pub(crate) fn is_worth_keeping(&self) -> bool {
        self.port.killed.get().is_none()
            && self.lua.used_memory() < KEPT_BYTES
            && self.scripts.len() + self.libraries.len() < KEPT_SCRIPTS
    }

    pub(crate) fn carry_out(&mut self, job: Job) -> Step {
        let step = match job {
            Job::Compile(script) => self.script(&script).map(|_| Step::Done(Reply::bulk(script.sha.clone()))),
            Job::Register(script) => self
                .library(&script)
                .map(|all| Step::Registered(all.iter().map(|(facts, _)| facts.clone()).collect())),
            Job::Run { script, function, args, keys, seed, json_settings } => {
                self.port.random.set(seed);
                self.port.protocol.set(Protocol::Resp2);
                // The job works on a copy, so that scripts on other partitions cannot change its settings midway.
                let inherited = json_settings.get();
                self.port.json_settings.set(inherited);
                let result = self.run(&script, function, args.split_at(keys.min(args.len())));
                if self.port.json_settings.get() != inherited {
                    json_settings.set(self.port.json_settings.get());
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

    fn script(&mut self, script: &Script) -> Result<Function, String> {
        if let Some(known) = self.scripts.get(&script.sha) {
            return Ok(known.clone());
        }
        let compiled =
            compile(&self.lua, source::shebang(&script.text).1, "@user_script", self.environment.clone());
        let compiled =
            compiled.map_err(|words| format!("ERR Error compiling script (new function): {words}"))?;
        Ok(self.scripts.entry(script.sha.clone()).or_insert(compiled).clone())
    }

    fn library(&mut self, script: &Script) -> Result<&Registered, String> {
        if !self.libraries.contains_key(&script.sha) {
            let compiled = compile(
                &self.lua,
                source::shebang(&script.text).1,
                "@user_function",
                self.environment.clone(),
            );
            let registered =
                self.registered(compiled.map_err(|words| format!("ERR Error compiling function: {words}"))?);
            let registered = registered
                .map_err(|error| format!("ERR Error registering functions: ERR {}", message_of(&error)))?;
            registered.first().ok_or("ERR No functions registered")?;
            self.libraries.insert(script.sha.clone(), registered);
        }
        Ok(&self.libraries[&script.sha])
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
            if all.insert(facts.name.to_lowercase(), (facts, one.raw_get("callback")?)).is_some() {
                return Err(Error::runtime("Function already exists in the library"));
            }
        }
        Ok(all.into_values().collect())
    }

    fn run(
        &mut self,
        script: &Script,
        function: Option<usize>,
        (keys, args): (&[Bytes], &[Bytes]),
    ) -> Result<Reply, String> {
        let compiled = match function {
            Some(at) => self.library(script)?.get(at).ok_or("ERR Function not found")?.1.clone(),
            None => self.script(script)?,
        };
        let strings = |all: &[Bytes]| {
            self.lua.create_sequence_from(all.iter().map(|bytes| mlua::LuaString::wrap(&bytes[..])))
        };
        let ran = || {
            self.run.call::<(bool, Value, Option<usize>)>((
                compiled,
                strings(keys)?,
                strings(args)?,
                function.is_some(),
            ))
        };
        match ran().unwrap_or_else(|error| (false, Value::Error(error.into()), None)) {
            (true, value, _) => {
                convert::to_reply(&self.port, &value).map_err(|error| format!("ERR {}", message_of(&error)))
            }
            (false, error, None) => Err(line_of(&error)),
            (false, error, Some(number)) => Err(match function {
                Some(at) => format!(
                    "{} script: {}, on @user_function:{number}.",
                    line_of(&error),
                    self.library(script)?[at].0.name
                ),
                None => format!("{} script: {}, on @user_script:{number}.", line_of(&error), script.sha),
            }),
        }
    }
}
