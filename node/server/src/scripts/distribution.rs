//! Gets the scripts of SCRIPT LOAD to every node, so that EVALSHA keeps working after a failover.
//!
//! ```text
//! SCRIPT LOAD       --LoadScript-------------> all other nodes
//! a node starts     --ListScripts, FindScript--> copies what the others have loaded
//! an unknown digest --FindScript-------------> the last resort, for a node that has missed a message
//! ```

use super::{
    SHA_DIGITS,
    cache::{MAX_LOADED_BYTES, ScriptCache},
};
use crate::{
    Server,
    cluster::cluster_bus::{Scope, bus_message},
};
use bytes::Bytes;
use predis_proto::replica::{NoteAnswer, Topic};
use predis_script::Script;
use predis_types::{TenantId, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// A node accepts scripts that other nodes have loaded up to this size. It exceeds the limit of SCRIPT LOAD, because several
/// nodes may each accept their last scripts at the same time.
const MAX_COPIED_BYTES: usize = 2 * MAX_LOADED_BYTES;

/// How long a starting node waits before it asks again, if another node did not reply.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The number of scripts that a starting node asks for at once.
const FETCH_BATCH: usize = 16;

impl Server {
    /// Executes SCRIPT LOAD: compiles a script, and keeps it on all nodes until SCRIPT FLUSH.
    ///
    /// # Errors
    /// Fails if the script is too large or does not compile, or if the tenant has loaded too many scripts.
    pub(crate) async fn load_on_all_nodes(
        &self,
        tenant: TenantId,
        source: &[u8],
    ) -> Result<Arc<Script>, String> {
        let script = self.load_script(tenant, source)?;
        let inserted =
            self.scripts.with_cache(tenant, |cache| cache.insert_loaded(script.clone(), MAX_LOADED_BYTES));
        let is_new = inserted.map_err(|_| {
            format!(
                "ERR the loaded scripts would exceed the limit of {} MiB: remove them with SCRIPT FLUSH, and run \
                 generated scripts with EVAL",
                MAX_LOADED_BYTES >> 20
            )
        })?;
        let message = bus_message(tenant, Topic::LoadScript, std::slice::from_ref(&script.text));
        let bus = &self.context.channels.bus;
        // The client relies on a new script once it has the reply, even if this node dies right afterwards. Some clients load
        // the same script before every call, and they should not wait for other nodes each time.
        if is_new {
            bus.broadcast_and_wait(&message, Scope::Serving).await;
        } else {
            bus.broadcast(&message);
        }
        Ok(script)
    }

    /// Keeps a script that another node has loaded, and therefore compiled.
    pub(crate) fn copy_loaded_script(&self, tenant: TenantId, source: &[u8]) {
        if let Ok(script) = Script::new(source).map(Arc::new) {
            // If the script does not fit, the node that loaded it still has it, and supplies it on demand.
            let _ = self.scripts.with_cache(tenant, |cache| cache.insert_loaded(script, MAX_COPIED_BYTES));
        }
    }

    /// Returns the source of each tenant's loaded scripts, for [`Server::restore_loaded_scripts`].
    pub fn loaded_scripts(&self) -> BTreeMap<TenantId, Vec<Bytes>> {
        let sources = |cache: &ScriptCache| cache.loaded().map(|script| script.text.clone()).collect();
        lock(&self.scripts.tenants)
            .iter()
            .map(|(tenant, scripts)| (*tenant, sources(&scripts.cache)))
            .collect()
    }

    /// Takes over the scripts of the node's previous incarnation, because there may be no other node to copy them from.
    pub fn restore_loaded_scripts(&self, scripts: BTreeMap<TenantId, Vec<Bytes>>) {
        for (tenant, sources) in scripts {
            sources.iter().for_each(|source| self.copy_loaded_script(tenant, source));
        }
    }

    /// Returns this node's reply to [`Topic::FindScript`].
    pub(crate) fn describe_script(&self, tenant: TenantId, sha: &[u8]) -> NoteAnswer {
        let Some(script) = self.scripts.get(tenant, sha) else { return NoteAnswer::default() };
        let is_loaded = self.scripts.with_cache(tenant, |cache| cache.is_loaded(&script.sha));
        NoteAnswer { counts: vec![is_loaded.into()], texts: vec![script.text.clone()] }
    }

    /// Returns the digests of the tenant's loaded scripts on this node.
    pub(crate) fn loaded_digests(&self, tenant: TenantId) -> Vec<Bytes> {
        self.scripts
            .with_cache(tenant, |cache| cache.loaded().map(|script| script.sha.clone().into()).collect())
    }

    /// Returns the script with this SHA-1 digest. If it is not cached here, asks the nodes for which SCRIPT LOAD waits,
    /// and caches it.
    pub(crate) async fn find_script(&self, tenant: TenantId, sha: &Bytes) -> Option<Arc<Script>> {
        match self.scripts.get(tenant, sha) {
            Some(cached) => Some(cached),
            // An overlong argument is truncated to a length at which it still matches no script.
            None => {
                self.fetch_script(tenant, sha.slice(..sha.len().min(SHA_DIGITS + 1)), Scope::Serving).await
            }
        }
    }

    /// Asks the nodes in `scope` for a script and caches it. It is evictable here only if it is evictable on all of them.
    async fn fetch_script(&self, tenant: TenantId, sha: Bytes, scope: Scope) -> Option<Arc<Script>> {
        let flushes = self.scripts.flush_count(tenant);
        let replies =
            self.context.channels.bus.query(&bus_message(tenant, Topic::FindScript, &[sha]), scope).await;
        let source = replies.iter().find_map(|reply| reply.texts.first())?;
        // A reply that crossed a SCRIPT FLUSH must not bring the script back.
        if self.scripts.flush_count(tenant) != flushes {
            return None;
        }
        if replies.iter().any(|reply| reply.counts == [1]) {
            self.copy_loaded_script(tenant, source);
        }
        self.load_script(tenant, source).ok()
    }

    /// Copies the scripts that were loaded before this node started. Returns once every other node that is up has been asked,
    /// and there has been at least one.
    pub(crate) async fn copy_loaded_scripts(self: Arc<Self>) {
        let mut peers = self.context.channels.bus.watch_peers();
        loop {
            let Ok(peer_count) = peers.wait_for(|peers| !peers.is_empty()).await.map(|peers| peers.len())
            else {
                return;
            };
            let tenants: Vec<TenantId> =
                self.context.meta.published().state.tenants().keys().copied().collect();
            let copies = tenants.into_iter().map(|tenant| self.copy_tenant_scripts(tenant, peer_count));
            if futures_util::future::join_all(copies).await.into_iter().all(|is_complete| is_complete) {
                return;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Copies a tenant's loaded scripts from the other nodes. Returns true if all of them replied, and every script arrived.
    async fn copy_tenant_scripts(&self, tenant: TenantId, peer_count: usize) -> bool {
        let replies = self
            .context
            .channels
            .bus
            .query(&bus_message(tenant, Topic::ListScripts, &[]), Scope::Cluster)
            .await;
        let mut is_complete = replies.len() >= peer_count;
        let known: BTreeSet<Bytes> = self.loaded_digests(tenant).into_iter().collect();
        let listed: BTreeSet<Bytes> = replies.into_iter().flat_map(|reply| reply.texts).collect();
        let missing: Vec<Bytes> = listed.difference(&known).cloned().collect();
        for batch in missing.chunks(FETCH_BATCH) {
            let fetches: Vec<_> =
                batch.iter().map(|sha| self.fetch_script(tenant, sha.clone(), Scope::Cluster)).collect();
            is_complete &= futures_util::future::join_all(fetches).await.iter().all(Option::is_some);
        }
        is_complete
    }
}
