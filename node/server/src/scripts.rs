//! What EVAL and FCALL name. Scripts are a cache: a node that lacks one asks the others. Libraries are agreed on.

use crate::Server;
use crate::cluster_bus::note;
use bytes::Bytes;
use predis_engine::{OwnedCommand, Program};
use predis_meta::ClusterState;
use predis_proto::replica::Topic;
use predis_resp::{CommandId, parse_integer};
use predis_script::{Library, Machine, Script, sha1};
use predis_types::{TenantId, lock};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The longest script: it is compiled without a pause.
const SCRIPT_BYTES: usize = 1 << 20;

/// So many bytes of the scripts that a tenant used last are kept at least, and twice as many at most.
const KEPT_BYTES: usize = 16 << 20;

/// A tenant's libraries, read, and their agreed version.
type Read = (u64, Arc<[Arc<Library>]>);

#[derive(Default)]
struct Known {
    young: BTreeMap<String, Arc<Script>>,
    young_bytes: usize,
    old: BTreeMap<String, Arc<Script>>,
}

/// Of all tenants.
#[derive(Default)]
pub(crate) struct Scripts {
    known: Mutex<BTreeMap<TenantId, Known>>,
    libraries: Mutex<BTreeMap<TenantId, Read>>,
}

impl Known {
    fn keep(&mut self, script: Arc<Script>) {
        if self.young_bytes > KEPT_BYTES {
            (self.old, self.young_bytes) = (std::mem::take(&mut self.young), 0);
        }
        self.young.entry(script.sha.clone()).or_insert_with(|| {
            self.young_bytes += script.text.len() + 256;
            script
        });
    }
}

impl Scripts {
    pub(crate) fn get(&self, tenant: TenantId, sha: &[u8]) -> Option<Arc<Script>> {
        let (sha, mut all) =
            (<[u8; 40]>::try_from(sha).ok()?.map(|digit| digit.to_ascii_lowercase()), lock(&self.known));
        let (sha, known) = (std::str::from_utf8(&sha).ok()?, all.get_mut(&tenant)?);
        known
            .young
            .get(sha)
            .cloned()
            .or_else(|| known.old.remove(sha).inspect(|script| known.keep(script.clone())))
    }

    pub(crate) fn keep(&self, tenant: TenantId, script: Arc<Script>) {
        lock(&self.known).entry(tenant).or_default().keep(script);
    }

    pub(crate) fn flush(&self, tenant: TenantId) {
        lock(&self.known).remove(&tenant);
    }

    pub(crate) fn count(&self, tenant: TenantId) -> usize {
        lock(&self.known).get(&tenant).map_or(0, |known| known.young.len() + known.old.len())
    }
}

impl Server {
    /// Whether a script keeps all of a connection's keys.
    pub(crate) fn is_busy_for(&self, session: &super::session::Session) -> bool {
        session.home().is_some_and(|home| self.context.engine.executor.is_busy(home))
    }

    pub(crate) fn with_machine<T>(
        &self,
        tenant: TenantId,
        work: impl FnOnce(&mut Machine) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut machine = self.context.engine.executor.machine(tenant)?;
        let done = work(&mut machine);
        self.context.engine.executor.keep(tenant, machine);
        done
    }

    /// The script of a text, kept from now on if it compiles.
    pub(crate) fn load_script(&self, tenant: TenantId, text: &[u8]) -> Result<Arc<Script>, String> {
        if text.len() > SCRIPT_BYTES {
            return Err(format!("ERR a script may have {SCRIPT_BYTES} bytes at most, got {}", text.len()));
        }
        if let Some(known) = self.scripts.get(tenant, sha1(text).as_bytes()) {
            return Ok(known);
        }
        let script = Arc::new(Script::new(text)?);
        self.with_machine(tenant, |machine| machine.compile(script.clone()))?;
        self.scripts.keep(tenant, script.clone());
        Ok(script)
    }

    /// The script of a name, if any node has it.
    pub(crate) async fn find_script(&self, tenant: TenantId, sha: &Bytes) -> Option<Arc<Script>> {
        if let Some(known) = self.scripts.get(tenant, sha) {
            return Some(known);
        }
        let answers = self
            .context
            .channels
            .relay
            .ask(&note(tenant, Topic::FindScript, &[sha.slice(..sha.len().min(41))]))
            .await;
        self.load_script(tenant, answers.iter().find_map(|answer| answer.texts.first())?).ok()
    }

    /// A tenant's libraries in a state.
    pub(crate) fn libraries(&self, tenant: TenantId, state: &ClusterState) -> Read {
        let Some(agreed) = state.libraries(tenant) else { return Read::default() };
        let before = lock(&self.scripts.libraries).get(&tenant).cloned().unwrap_or_default();
        if before.0 == agreed.version {
            return before;
        }
        let read = |text: &String| {
            let known = before.1.iter().find(|library| library.script.text == *text).cloned();
            known.or_else(|| {
                self.with_machine(tenant, |machine| machine.library(text.as_bytes())).ok().map(Arc::new)
            })
        };
        let now: Read = (agreed.version, agreed.texts.values().filter_map(read).collect());
        lock(&self.scripts.libraries).insert(tenant, now.clone());
        now
    }

    /// What a request runs, or its error line.
    pub(crate) async fn program(
        &self,
        tenant: TenantId,
        OwnedCommand { spec, args }: &OwnedCommand,
    ) -> Result<Program, String> {
        let of_script = |script: Arc<Script>| Program { flags: script.flags, script, function: None };
        let program = match spec.id {
            CommandId::Eval | CommandId::EvalRo => of_script(self.load_script(tenant, &args[1])?),
            CommandId::Evalsha | CommandId::EvalshaRo => of_script(
                self.find_script(tenant, &args[1])
                    .await
                    .ok_or("NOSCRIPT No matching script. Please use EVAL.")?,
            ),
            _ => {
                let found = self.libraries(tenant, &self.context.meta.published().state).1.iter().find_map(
                    |library| {
                        let at = library
                            .functions
                            .iter()
                            .position(|function| args[1].eq_ignore_ascii_case(function.name.as_bytes()))?;
                        Some(Program {
                            script: library.script.clone(),
                            function: Some(at),
                            flags: Some(library.functions[at].flags),
                        })
                    },
                );
                found.ok_or("ERR Function not found")?
            }
        };
        Err(match parse_integer(&args[2]) {
            None if program.function.is_some() => "ERR Bad number of keys provided",
            None => "ERR value is not an integer or out of range",
            Some(..0) => "ERR Number of keys can't be negative",
            Some(keys) if keys as usize > args.len() - 3 => {
                "ERR Number of keys can't be greater than number of args"
            }
            _ if !spec.may_write() && program.flags.is_some_and(|flags| flags.writes()) => {
                "ERR Can not execute a script with write flag using *_ro command."
            }
            _ => return Ok(program),
        }
        .into())
    }
}
