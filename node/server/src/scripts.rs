//! Finds the script or function that an EVAL, EVALSHA or FCALL command names.
//!
//! Scripts are held in a cache on each node, and a node that lacks one asks the other nodes. Function libraries are part
//! of the cluster metadata; each node caches them in parsed form. Errors are complete RESP error lines.

use crate::Server;
use crate::cluster_bus::bus_message;
use crate::session::Session;
use bytes::Bytes;
use predis_engine::{OwnedCommand, Program};
use predis_meta::ClusterState;
use predis_proto::replica::Topic;
use predis_resp::{CommandId, parse_integer};
use predis_script::{Library, Machine, Script, sha1};
use predis_types::{TenantId, lock};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The maximum length of a script. It is limited because compilation does not yield to other tasks.
const MAX_SCRIPT_BYTES: usize = 1 << 20;

/// The size of one generation of a tenant's script cache. The cache keeps between one and two times this many bytes of
/// the most recently used scripts.
const GENERATION_BYTES: usize = 16 << 20;

/// The memory that a cached script is assumed to use in addition to its source.
const SCRIPT_OVERHEAD_BYTES: usize = 256;

/// The length of a SHA-1 digest in hexadecimal.
const SHA_DIGITS: usize = 40;

/// The version of a tenant's libraries in the cluster metadata, and the parsed libraries.
type VersionedLibraries = (u64, Arc<[Arc<Library>]>);

/// One tenant's scripts by SHA-1 digest. Two generations approximate LRU eviction: a hit in the old generation moves the
/// script to the young one, and a full young generation replaces the old one.
#[derive(Default)]
struct ScriptCache {
    young: BTreeMap<String, Arc<Script>>,
    young_bytes: usize,
    old: BTreeMap<String, Arc<Script>>,
}

impl ScriptCache {
    fn get(&mut self, sha: &str) -> Option<Arc<Script>> {
        if let Some(script) = self.young.get(sha) {
            return Some(script.clone());
        }
        let script = self.old.remove(sha)?;
        self.insert(script.clone());
        Some(script)
    }

    fn insert(&mut self, script: Arc<Script>) {
        if self.young_bytes > GENERATION_BYTES {
            self.old = std::mem::take(&mut self.young);
            self.young_bytes = 0;
        }
        self.young.entry(script.sha.clone()).or_insert_with(|| {
            self.young_bytes += script.text.len() + SCRIPT_OVERHEAD_BYTES;
            script
        });
    }
}

/// The cached scripts and parsed libraries of all tenants.
#[derive(Default)]
pub(crate) struct Scripts {
    caches: Mutex<BTreeMap<TenantId, ScriptCache>>,
    libraries: Mutex<BTreeMap<TenantId, VersionedLibraries>>,
}

impl Scripts {
    /// Returns the tenant's cached script with this hexadecimal SHA-1 digest, which may be in upper or lower case.
    pub(crate) fn get(&self, tenant: TenantId, sha: &[u8]) -> Option<Arc<Script>> {
        let digits = <[u8; SHA_DIGITS]>::try_from(sha).ok()?.map(|digit| digit.to_ascii_lowercase());
        let sha = std::str::from_utf8(&digits).ok()?;
        lock(&self.caches).get_mut(&tenant)?.get(sha)
    }

    /// Adds a script to the tenant's cache.
    pub(crate) fn insert(&self, tenant: TenantId, script: Arc<Script>) {
        lock(&self.caches).entry(tenant).or_default().insert(script);
    }

    /// Empties the tenant's script cache on this node.
    pub(crate) fn flush(&self, tenant: TenantId) {
        lock(&self.caches).remove(&tenant);
    }

    /// Returns the number of scripts in the tenant's cache.
    pub(crate) fn count(&self, tenant: TenantId) -> usize {
        lock(&self.caches).get(&tenant).map_or(0, |cache| cache.young.len() + cache.old.len())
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

    /// Returns the script with this source. If it is not cached, compiles it and adds it to the cache.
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
        self.scripts.insert(tenant, script.clone());
        Ok(script)
    }

    /// Returns the script with this SHA-1 digest. If it is not cached here, asks the other nodes and caches it.
    pub(crate) async fn find_script(&self, tenant: TenantId, sha: &Bytes) -> Option<Arc<Script>> {
        if let Some(cached) = self.scripts.get(tenant, sha) {
            return Some(cached);
        }
        // An overlong argument is truncated to a length at which it still matches no script.
        let sha = sha.slice(..sha.len().min(SHA_DIGITS + 1));
        let replies = self.context.channels.bus.query(&bus_message(tenant, Topic::FindScript, &[sha])).await;
        let source = replies.iter().find_map(|reply| reply.texts.first())?;
        self.load_script(tenant, source).ok()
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
    fn find_function(&self, tenant: TenantId, name: &[u8]) -> Option<Program> {
        let (_, libraries) = self.libraries(tenant, &self.context.meta.published().state);
        libraries.iter().find_map(|library| {
            let functions = &library.functions;
            let index =
                functions.iter().position(|function| name.eq_ignore_ascii_case(function.name.as_bytes()))?;
            Some(Program {
                script: library.script.clone(),
                function: Some(index),
                flags: Some(functions[index].flags),
            })
        })
    }

    /// Returns the script or function that a command of the EVAL or FCALL family runs.
    ///
    /// # Errors
    /// Fails if the program is unknown or invalid, if `numkeys` is invalid, or if a read-only command names a program
    /// whose flags allow writes.
    pub(crate) async fn resolve_program(
        &self,
        tenant: TenantId,
        command: &OwnedCommand,
    ) -> Result<Program, String> {
        let OwnedCommand { spec, args } = command;
        let from_script = |script: Arc<Script>| Program { flags: script.flags, script, function: None };
        let program = match spec.id {
            CommandId::Eval | CommandId::EvalRo => from_script(self.load_script(tenant, &args[1])?),
            CommandId::Evalsha | CommandId::EvalshaRo => {
                let script = self.find_script(tenant, &args[1]).await;
                from_script(script.ok_or("NOSCRIPT No matching script. Please use EVAL.")?)
            }
            _ => self.find_function(tenant, &args[1]).ok_or("ERR Function not found")?,
        };
        // These are Redis's error texts.
        let error = match parse_integer(&args[2]) {
            None if program.function.is_some() => "ERR Bad number of keys provided",
            None => "ERR value is not an integer or out of range",
            Some(..0) => "ERR Number of keys can't be negative",
            Some(key_count) if key_count as usize > args.len() - 3 => {
                "ERR Number of keys can't be greater than number of args"
            }
            _ if !spec.may_write() && program.flags.is_some_and(|flags| flags.writes()) => {
                "ERR Can not execute a script with write flag using *_ro command."
            }
            _ => return Ok(program),
        };
        Err(error.into())
    }
}
