//! Finds the script or function that an EVAL, EVALSHA or FCALL command names.
//!
//! Scripts are held in a [cache] on each node, and [distribution] gets them to the other nodes. Function libraries are part
//! of the cluster metadata; each node caches them in parsed form. Errors are complete RESP error lines.

mod cache;
mod distribution;
pub(crate) mod host;
pub(crate) mod libraries;
mod node_commands;

pub(crate) use host::{ClientHost, ScriptIdentity};

use crate::Server;
use crate::clients::session::Session;
use cache::ScriptCache;
use predis_engine::{FIRST_SCRIPT_KEY, OwnedCommand};
use predis_meta::ClusterState;
use predis_resp::{CommandId, CommandSpec, parse_integer};
use predis_script::{Library, Machine, Program, Script, SharedJsonSettings, sha1};
use predis_types::{TenantId, lock};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The maximum length of a script. It is limited because compilation does not yield to other tasks.
const MAX_SCRIPT_BYTES: usize = 1 << 20;

/// The length of a SHA-1 digest in hexadecimal.
const SHA_DIGITS: usize = 40;

/// The version of a tenant's libraries in the cluster metadata, and the parsed libraries.
type VersionedLibraries = (u64, Arc<[Arc<Library>]>);

/// What one tenant's scripts and functions leave behind on this node.
#[derive(Default)]
struct TenantScripts {
    cache: ScriptCache,
    /// The number of times that SCRIPT FLUSH has emptied the cache.
    flush_count: u64,
    /// The `cjson` settings of scripts. As in Redis, they last until SCRIPT FLUSH.
    script_json_settings: SharedJsonSettings,
    /// The `cjson` settings of functions, which Redis runs in a Lua state of their own.
    function_json_settings: SharedJsonSettings,
}

/// The cached scripts and parsed libraries of all tenants.
#[derive(Default)]
pub(crate) struct Scripts {
    tenants: Mutex<BTreeMap<TenantId, TenantScripts>>,
    libraries: Mutex<BTreeMap<TenantId, VersionedLibraries>>,
}

impl TenantScripts {
    fn program_of(&self, script: Arc<Script>) -> Program {
        Program {
            flags: script.flags,
            script,
            function: None,
            json_settings: self.script_json_settings.clone(),
        }
    }
}

/// Returns a hexadecimal SHA-1 digest in lower case, or `None` if the argument has the wrong length.
fn lower_case_digest(sha: &[u8]) -> Option<[u8; SHA_DIGITS]> {
    let mut digits = <[u8; SHA_DIGITS]>::try_from(sha).ok()?;
    digits.make_ascii_lowercase();
    Some(digits)
}

/// Checks the number of keys of a command of the EVAL or FCALL family, and that a read-only command does not name a program
/// whose flags allow writes. The errors are Redis's.
fn check_call<A: AsRef<[u8]>>(spec: &CommandSpec, args: &[A], program: &Program) -> Result<(), &'static str> {
    match parse_integer(args[2].as_ref()) {
        None if program.function.is_some() => Err("ERR Bad number of keys provided"),
        None => Err("ERR value is not an integer or out of range"),
        Some(..0) => Err("ERR Number of keys can't be negative"),
        Some(key_count) if key_count as usize > args.len() - FIRST_SCRIPT_KEY => {
            Err("ERR Number of keys can't be greater than number of args")
        }
        _ if !spec.may_write() && program.flags.is_some_and(|flags| flags.writes()) => {
            Err("ERR Can not execute a script with write flag using *_ro command.")
        }
        _ => Ok(()),
    }
}

impl Scripts {
    fn with_tenant<T>(&self, tenant: TenantId, work: impl FnOnce(&mut TenantScripts) -> T) -> T {
        work(lock(&self.tenants).entry(tenant).or_default())
    }

    fn with_cache<T>(&self, tenant: TenantId, work: impl FnOnce(&mut ScriptCache) -> T) -> T {
        self.with_tenant(tenant, |scripts| work(&mut scripts.cache))
    }

    /// Returns the tenant's cached script with this hexadecimal SHA-1 digest, which may be in upper or lower case.
    fn get(&self, tenant: TenantId, sha: &[u8]) -> Option<Arc<Script>> {
        let digits = lower_case_digest(sha)?;
        self.with_cache(tenant, |cache| cache.get(std::str::from_utf8(&digits).ok()?))
    }

    /// Like [`Scripts::get`], but returns the script ready to run.
    fn cached_script(&self, tenant: TenantId, sha: &[u8]) -> Option<Program> {
        let digits = lower_case_digest(sha)?;
        let sha = std::str::from_utf8(&digits).ok()?;
        self.with_tenant(tenant, |scripts| scripts.cache.get(sha).map(|script| scripts.program_of(script)))
    }

    /// Returns the function with this name, ignoring case, among a tenant's libraries.
    fn find_function(&self, tenant: TenantId, libraries: &[Arc<Library>], name: &[u8]) -> Option<Program> {
        libraries.iter().find_map(|library| {
            let functions = &library.functions;
            let index =
                functions.iter().position(|function| name.eq_ignore_ascii_case(function.name.as_bytes()))?;
            Some(Program {
                script: library.script.clone(),
                function: Some(index),
                flags: Some(functions[index].flags),
                json_settings: self.with_tenant(tenant, |scripts| scripts.function_json_settings.clone()),
            })
        })
    }

    /// Empties the tenant's script cache on this node, and resets the `cjson` settings of its scripts.
    pub(crate) fn flush(&self, tenant: TenantId) {
        let flushed = self.with_tenant(tenant, |scripts| {
            scripts.flush_count += 1;
            scripts.script_json_settings = SharedJsonSettings::default();
            std::mem::take(&mut scripts.cache)
        });
        // The scripts are freed after the lock has been released, because all tenants share it.
        drop(flushed);
    }

    fn flush_count(&self, tenant: TenantId) -> u64 {
        self.with_tenant(tenant, |scripts| scripts.flush_count)
    }

    /// Returns the number of scripts in the tenant's cache.
    pub(crate) fn count(&self, tenant: TenantId) -> usize {
        self.with_cache(tenant, |cache| cache.len())
    }
}

impl Server {
    /// Returns true if the client's tenant is colocated and a long-running script holds the partition with all its keys.
    pub(crate) fn is_busy_for(&self, session: &Session) -> bool {
        session.colocated_partition().is_some_and(|partition| self.context.engine.executor.is_busy(partition))
    }

    /// Runs `work` on one of the tenant's Lua VMs, and then returns the VM to the pool.
    pub(crate) fn with_vm<T>(
        &self,
        tenant: TenantId,
        work: impl FnOnce(&mut Machine) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut vm = self.context.engine.executor.acquire_vm(tenant)?;
        let result = work(&mut vm);
        self.context.engine.executor.release_vm(tenant, vm);
        result
    }

    /// Returns the script with this source. If it is not cached, compiles it and caches it as an evictable script.
    ///
    /// # Errors
    /// Fails if the script is too large or does not compile.
    pub(crate) fn load_script(&self, tenant: TenantId, source: &[u8]) -> Result<Arc<Script>, String> {
        if source.len() > MAX_SCRIPT_BYTES {
            return Err(format!(
                "ERR the script has {} bytes, which exceeds the limit of {MAX_SCRIPT_BYTES} bytes",
                source.len()
            ));
        }
        if let Some(cached) = self.scripts.get(tenant, sha1(source).as_bytes()) {
            return Ok(cached);
        }
        let script = Arc::new(Script::new(source)?);
        self.with_vm(tenant, |vm| vm.compile(script.clone()))?;
        self.scripts.with_cache(tenant, |cache| cache.insert_evictable(script.clone()));
        Ok(script)
    }

    /// Returns the version of a tenant's libraries in `state`, and the parsed libraries. Any that fail to parse are omitted.
    pub(crate) fn libraries(&self, tenant: TenantId, state: &ClusterState) -> VersionedLibraries {
        let Some(stored) = state.libraries(tenant) else { return VersionedLibraries::default() };
        let (cached_version, cached) =
            lock(&self.scripts.libraries).get(&tenant).cloned().unwrap_or_default();
        if cached_version == stored.version {
            return (cached_version, cached);
        }
        // Only libraries whose source has changed are parsed again.
        let parse = |source: &String| {
            let unchanged = cached.iter().find(|library| library.script.text == *source).cloned();
            unchanged.or_else(|| self.with_vm(tenant, |vm| vm.library(source.as_bytes())).ok().map(Arc::new))
        };
        let current: VersionedLibraries = (stored.version, stored.texts.values().filter_map(parse).collect());
        lock(&self.scripts.libraries).insert(tenant, current.clone());
        current
    }

    /// Caches the scripts of EVAL commands that the proxy forwards. After EVAL, a client expects EVALSHA to work for as long as
    /// its connection lasts, even if the executing node dies. Any error in a script is reported by the node that runs it.
    pub(crate) fn cache_forwarded_scripts(&self, tenant: TenantId, commands: &[OwnedCommand]) {
        commands.iter().for_each(|command| self.cache_forwarded_script(tenant, command.spec, &command.args));
    }

    /// Like [`Server::cache_forwarded_scripts`], for one command.
    pub(crate) fn cache_forwarded_script(
        &self,
        tenant: TenantId,
        spec: &CommandSpec,
        args: &[impl AsRef<[u8]>],
    ) {
        if matches!(spec.id, CommandId::Eval | CommandId::EvalRo) {
            let _ = self.load_script(tenant, args[1].as_ref());
        }
    }

    /// Returns the program that a command of the EVAL or FCALL family runs, if that takes neither compiling nor waiting.
    /// Otherwise, and for any error, [`Server::find_program`] decides.
    pub(crate) fn cached_program(
        &self,
        tenant: TenantId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Option<Program> {
        let name = args[1];
        let program = match spec.id {
            CommandId::Evalsha | CommandId::EvalshaRo => self.scripts.cached_script(tenant, name)?,
            CommandId::Eval | CommandId::EvalRo if name.len() > MAX_SCRIPT_BYTES => return None,
            CommandId::Eval | CommandId::EvalRo => {
                self.scripts.cached_script(tenant, sha1(name).as_bytes())?
            }
            _ => {
                let version = self.context.meta.published().state.libraries(tenant)?.version;
                let (cached_version, libraries) = lock(&self.scripts.libraries).get(&tenant)?.clone();
                if cached_version != version {
                    return None;
                }
                self.scripts.find_function(tenant, &libraries, name)?
            }
        };
        check_call(spec, args, &program).is_ok().then_some(program)
    }

    /// Returns the program that a command of the EVAL or FCALL family runs. A script is compiled, or fetched from another node,
    /// if it has to be.
    ///
    /// # Errors
    /// Fails if the program is unknown or invalid, if `numkeys` is invalid, or if a read-only command names a program
    /// whose flags allow writes.
    pub(crate) async fn find_program(
        &self,
        tenant: TenantId,
        command: &OwnedCommand,
    ) -> Result<Program, String> {
        let OwnedCommand { spec, args } = command;
        let program_of = |script| self.scripts.with_tenant(tenant, |scripts| scripts.program_of(script));
        let program = match spec.id {
            CommandId::Eval | CommandId::EvalRo => program_of(self.load_script(tenant, &args[1])?),
            CommandId::Evalsha | CommandId::EvalshaRo => {
                let script = self.find_script(tenant, &args[1]).await;
                program_of(script.ok_or("NOSCRIPT No matching script. Please use EVAL.")?)
            }
            _ => {
                let (_, libraries) = self.libraries(tenant, &self.context.meta.published().state);
                self.scripts.find_function(tenant, &libraries, &args[1]).ok_or("ERR Function not found")?
            }
        };
        check_call(spec, args, &program)?;
        Ok(program)
    }
}
