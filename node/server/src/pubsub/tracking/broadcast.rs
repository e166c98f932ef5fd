//! The BCAST mode of CLIENT TRACKING, in which a client is notified of all keys with certain prefixes.
//!
//! Proxy clients read keys from every node, so their node asks the other nodes for invalidations over the cluster bus:
//!
//! ```text
//! the client's node --every second: prefixes--> all other nodes --changed keys--> the client's node --> the client
//! ```
//! Cluster bus messages can be lost. Whenever the other nodes' replies do not rule out a loss, the clients' whole caches
//! are invalidated.

use super::{Tracking, TrackingClient};
use crate::cluster::cluster_bus::{Scope, bus_message};
use crate::{ListenerKind, Server};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_proto::replica::{Note, NoteAnswer, Topic};
use predis_shard::Effects;
use predis_types::{Database, NodeId, TenantId, lock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};
use std::time::Duration;

/// How often a node registers its prefixes with the other nodes.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a registration lasts, in addition to a stall. Calls to an unresponsive member delay the next renewal.
const REGISTRATION_TTL_US: u64 = 15_000_000;

/// Prefixes are truncated to this length before they are sent to other nodes.
const MAX_REMOTE_PREFIX_BYTES: usize = 256;

/// The BCAST state that involves other nodes.
#[derive(Default)]
pub(crate) struct RemoteTracking {
    /// The prefixes that other nodes have registered here, each with its expiry time on the monotonic clock.
    prefixes: Mutex<BTreeMap<TenantId, BTreeMap<Bytes, u64>>>,
    /// Whether any prefix is registered. This can be read without taking the lock.
    has_prefixes: AtomicBool,
    /// The other nodes' replies to this node's last registration for each tenant.
    last_replies: Mutex<BTreeMap<TenantId, Vec<NoteAnswer>>>,
}

/// Returns the keys that `effects` changed, or an empty list if they may have changed any key.
pub(super) fn changed_keys(effects: &Effects) -> Vec<Bytes> {
    predis_shard::changed_keys(effects.as_slice()).unwrap_or_default()
}

/// Returns true if a stored key starts with `prefix`, in whichever database it is.
fn has_prefix(stored_key: &[u8], prefix: &[u8]) -> bool {
    let (_, key) = Database::split(stored_key);
    key.starts_with(prefix)
}

impl RemoteTracking {
    /// Returns true if another node has registered a prefix.
    pub(crate) fn has_prefixes(&self) -> bool {
        self.has_prefixes.load(Relaxed)
    }

    /// Registers or renews prefixes on behalf of another node.
    pub(crate) fn register(
        &self,
        tenant: TenantId,
        prefixes: &[Bytes],
        stall_timeout: Duration,
        now_us: u64,
    ) {
        let expires_us = now_us + stall_timeout.as_micros() as u64 + REGISTRATION_TTL_US;
        let mut registered = lock(&self.prefixes);
        registered
            .entry(tenant)
            .or_default()
            .extend(prefixes.iter().map(|prefix| (Bytes::copy_from_slice(prefix), expires_us)));
        self.has_prefixes.store(true, Relaxed);
    }

    /// Removes the prefixes that were not renewed in time.
    pub(crate) fn expire(&self, now_us: u64) {
        let mut registered = lock(&self.prefixes);
        for prefixes in registered.values_mut() {
            prefixes.retain(|_, expires_us| *expires_us > now_us);
        }
        registered.retain(|_, prefixes| !prefixes.is_empty());
        self.has_prefixes.store(!registered.is_empty(), Relaxed);
    }

    /// Returns the invalidation to send to other nodes for one operation's effects, or `None` if no registered prefix is
    /// affected.
    pub(crate) fn invalidation_for(&self, tenant: TenantId, effects: &Effects) -> Option<Note> {
        let registered = self.has_prefixes().then(|| lock(&self.prefixes))?;
        let prefixes = registered.get(&tenant)?;
        let mut keys = changed_keys(effects);
        let is_flush = keys.is_empty();
        keys.retain(|key| prefixes.keys().any(|prefix| has_prefix(key, prefix)));
        (is_flush || !keys.is_empty()).then(|| bus_message(tenant, Topic::Invalidate, &keys))
    }

    /// Returns an invalidation of all keys for each tenant with registered prefixes. They are sent when a shard is dropped.
    pub(crate) fn full_invalidations(&self) -> Vec<Note> {
        lock(&self.prefixes).keys().map(|tenant| bus_message(*tenant, Topic::Invalidate, &[])).collect()
    }
}

impl Tracking {
    /// Invalidates `keys` for the tenant's BCAST clients that `is_recipient` accepts, with one message for each matching
    /// prefix. An empty `keys` invalidates everything.
    pub(super) fn broadcast(
        &self,
        tenant: TenantId,
        keys: &[Bytes],
        is_recipient: impl Fn(u64, &TrackingClient) -> bool,
    ) {
        for (id, client, prefixes) in self.clients().broadcasting() {
            if client.tenant != tenant || !is_recipient(id, client) {
                continue;
            }
            if keys.is_empty() {
                client.invalidate(id, None);
            }
            for prefix in prefixes {
                let mut matching: Vec<Bytes> =
                    keys.iter().filter(|key| has_prefix(key, prefix)).cloned().collect();
                // A message names keys without their database, so both keys of a MOVE look the same.
                matching.dedup_by(|one, other| Database::split(one).1 == Database::split(other).1);
                if !matching.is_empty() {
                    client.invalidate(id, Some(matching));
                }
            }
        }
    }

    /// Invalidates keys that changed on another node, for proxy clients only. An empty `keys` invalidates everything.
    pub(crate) fn on_remote_change(&self, tenant: TenantId, keys: &[Bytes]) {
        self.broadcast(tenant, keys, |_, client| client.session.listener == ListenerKind::Proxy);
    }

    /// Returns the BCAST prefixes of this node's proxy clients, truncated for sending to other nodes.
    fn proxy_client_prefixes(&self) -> BTreeMap<TenantId, BTreeSet<Bytes>> {
        let mut by_tenant: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        let clients = self.clients();
        for (_, client, prefixes) in clients.broadcasting() {
            for prefix in prefixes.iter().filter(|_| client.session.listener == ListenerKind::Proxy) {
                let truncated = prefix.slice(..prefix.len().min(MAX_REMOTE_PREFIX_BYTES));
                by_tenant.entry(client.tenant).or_default().insert(truncated);
            }
        }
        by_tenant
    }
}

/// Reduces a reply to [`Topic::TrackPrefixes`] to one count of dropped messages. A node that has dropped messages for other regions
/// also sends the count for its own, so that a broken link does not empty the caches of that region's clients.
fn keep_relevant_drops(reply: &mut NoteAnswer, is_in_other_region: impl Fn(NodeId) -> bool) {
    if let [node, incarnation, total, in_region] = reply.counts[..] {
        let dropped = if is_in_other_region(NodeId(node)) { total } else { in_region };
        reply.counts = vec![node, incarnation, dropped];
    }
}

impl Server {
    /// Registers the BCAST prefixes of a tenant's proxy clients with all other nodes.
    pub(crate) async fn register_broadcast_prefixes(&self, tenant: TenantId) {
        let tracking = &self.context.tracking;
        let prefixes: Vec<Bytes> =
            tracking.proxy_client_prefixes().remove(&tenant).into_iter().flatten().collect();
        let bus = &self.context.channels.bus;
        // Only primaries send invalidations, so the replies of asynchronous replicas do not matter.
        let message = bus_message(tenant, Topic::TrackPrefixes, &prefixes);
        let mut replies = bus.broadcast_and_wait(&message, Scope::Serving).await;
        for reply in &mut replies {
            keep_relevant_drops(reply, |node| bus.is_beyond(Scope::Region, node));
        }
        // Each reply holds the node's id, its incarnation and its count of dropped messages. If a reply is missing or
        // differs from the previous one, an invalidation may have been lost.
        let previous = lock(&tracking.remote.last_replies).insert(tenant, replies.clone());
        if !self.all_peers_replied(&replies, Scope::Serving)
            || previous.is_some_and(|previous| previous != replies)
        {
            tracking.on_remote_change(tenant, &[]);
        }
    }

    /// Periodically renews the registrations of all tenants. Never returns.
    pub(crate) async fn renew_broadcast_prefixes(self: Arc<Self>) {
        let tracking = &self.context.tracking;
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            let prefixes = tracking.proxy_client_prefixes();
            lock(&tracking.remote.last_replies).retain(|tenant, _| prefixes.contains_key(tenant));
            join_all(prefixes.into_keys().map(|tenant| self.register_broadcast_prefixes(tenant))).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_shard::Effect;

    #[test]
    fn messages_lost_between_regions_do_not_count_within_one() {
        for (is_in_other_region, dropped) in [(false, 3), (true, 50)] {
            let mut reply = NoteAnswer { counts: vec![2, 1, 50, 3], ..NoteAnswer::default() };
            keep_relevant_drops(&mut reply, |_| is_in_other_region);
            assert_eq!(reply.counts, [2, 1, dropped]);
        }
    }

    #[test]
    fn other_nodes_are_notified_about_their_prefixes_until_those_expire() {
        let remote = RemoteTracking::default();
        let tenant = TenantId(1);
        let mut effects = Effects::new();
        for key in ["a:1", "b:1"] {
            effects.push(Effect::Expire { key: key.into(), at: None });
        }
        remote.register(tenant, &["a:".into()], Duration::ZERO, 0);
        assert_eq!(remote.invalidation_for(tenant, &effects).unwrap().args, ["a:1"]);
        assert_eq!(remote.invalidation_for(TenantId(2), &effects), None);
        effects.push(Effect::Flush);
        assert!(remote.invalidation_for(tenant, &effects).unwrap().args.is_empty());
        remote.expire(60_000_000);
        assert_eq!(remote.invalidation_for(tenant, &effects), None);
    }
}
