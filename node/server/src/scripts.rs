//! Finds the script or function that an EVAL, EVALSHA or FCALL command names.
//!
//! Scripts are held in a [cache] on each node, and [distribution] gets them to the other nodes. Function libraries are part
//! of the cluster metadata; each node caches them in parsed form. Errors are complete RESP error lines.

mod cache;
mod distribution;
mod node_commands;

use crate::Server;
use crate::session::Session;
use cache::ScriptCache;
use predis_engine::{OwnedCommand, Program};
use predis_meta::ClusterState;
use predis_resp::{CommandId, parse_integer};
use predis_script::{Flags, Library, Machine, Script, SharedJsonSettings, sha1};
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

/// The code that a command of the EVAL or FCALL family names.
pub(crate) struct Code {
    /// The script, or the library that contains the function.
    script: Arc<Script>,
    /// The index of the function in the library, or `None` for a script.
    function: Option<usize>,
    /// The declared flags, or `None` for a script without a `#!` line.
    pub(crate) flags: Option<Flags>,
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
        let digits = <[u8; SHA_DIGITS]>::try_from(sha).ok()?.map(|digit| digit.to_ascii_lowercase());
        let sha = std::str::from_utf8(&digits).ok()?;
        self.with_cache(tenant, |cache| cache.get(sha))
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

    /// Returns the tenant's library function with this name, ignoring case.
    fn find_function(&self, tenant: TenantId, name: &[u8]) -> Option<Code> {
        let (_, libraries) = self.libraries(tenant, &self.context.meta.published().state);
        libraries.iter().find_map(|library| {
            let functions = &library.functions;
            let index =
                functions.iter().position(|function| name.eq_ignore_ascii_case(function.name.as_bytes()))?;
            Some(Code {
                script: library.script.clone(),
                function: Some(index),
                flags: Some(functions[index].flags),
            })
        })
    }

    /// Caches the scripts of EVAL commands that the proxy forwards. After EVAL, a client expects EVALSHA to work for as long as
    /// its connection lasts, even if the executing node dies. Any error in a script is reported by the node that runs it.
    pub(crate) fn cache_forwarded_scripts(&self, tenant: TenantId, commands: &[OwnedCommand]) {
        for command in commands {
            if matches!(command.spec.id, CommandId::Eval | CommandId::EvalRo) {
                let _ = self.load_script(tenant, &command.args[1]);
            }
        }
    }

    /// Returns the script or function that a client's command of the EVAL or FCALL family runs.
    ///
    /// # Errors
    /// As [`Server::find_code`].
    pub(crate) async fn program_for(
        self: &Arc<Self>,
        session: &Arc<Session>,
        command: &OwnedCommand,
    ) -> Result<Program, String> {
        let tenant = session.tenant();
        let Code { script, function, flags } = self.find_code(tenant, command).await?;
        let json_settings = self.scripts.with_tenant(tenant, |scripts| match function {
            Some(_) => scripts.function_json_settings.clone(),
            None => scripts.script_json_settings.clone(),
        });
        let server = self.clone();
        let session = session.clone();
        Ok(Program {
            script,
            function,
            flags,
            json_settings,
            execute_on_node: Arc::new(move |call| {
                Box::pin(node_commands::execute(server.clone(), session.clone(), call))
            }),
        })
    }

    /// Finds the code that a command of the EVAL or FCALL family names, and checks the command's number of keys.
    ///
    /// # Errors
    /// Fails if the program is unknown or invalid, if `numkeys` is invalid, or if a read-only command names a program
    /// whose flags allow writes.
    pub(crate) async fn find_code(&self, tenant: TenantId, command: &OwnedCommand) -> Result<Code, String> {
        let OwnedCommand { spec, args } = command;
        let from_script = |script: Arc<Script>| Code { flags: script.flags, script, function: None };
        let code = match spec.id {
            CommandId::Eval | CommandId::EvalRo => from_script(self.load_script(tenant, &args[1])?),
            CommandId::Evalsha | CommandId::EvalshaRo => {
                let script = self.find_script(tenant, &args[1]).await;
                from_script(script.ok_or("NOSCRIPT No matching script. Please use EVAL.")?)
            }
            _ => self.find_function(tenant, &args[1]).ok_or("ERR Function not found")?,
        };
        // These are Redis's error texts.
        let error = match parse_integer(&args[2]) {
            None if code.function.is_some() => "ERR Bad number of keys provided",
            None => "ERR value is not an integer or out of range",
            Some(..0) => "ERR Number of keys can't be negative",
            Some(key_count) if key_count as usize > args.len() - 3 => {
                "ERR Number of keys can't be greater than number of args"
            }
            _ if !spec.may_write() && code.flags.is_some_and(|flags| flags.writes()) => {
                "ERR Can not execute a script with write flag using *_ro command."
            }
            _ => return Ok(code),
        };
        Err(error.into())
    }
}
