//! Clients that hear of all keys with some prefixes (BCAST). Those of the proxy endpoint hear of other nodes' keys too.
//!
//! ```text
//!   their node --every second: these prefixes--> all others --keys that changed--> their node --> the clients
//! ```
//! Notes may be lost. Whenever the others' answers leave that open, the clients are told that all they keep is old.

use super::{Client, Tracking};
use crate::cluster_bus::note;
use crate::{ListenerKind, Server};
use bytes::Bytes;
use predis_proto::replica::{Note, NoteAnswer, Topic};
use predis_shard::Effects;
use predis_types::{Database, TenantId, lock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};
use std::time::Duration;

/// How often prefixes are asked for, and for how long that holds: longer than calls to a silent member take.
const RENEWAL: Duration = Duration::from_secs(1);
const WANTED_US: u64 = 15_000_000;

/// Other nodes go by so much of a prefix.
const PREFIX_BYTES: usize = 256;

/// What this node knows of the others.
#[derive(Default)]
pub(crate) struct Abroad {
    /// The prefixes that they want, each until when, and whether there are any.
    wanted: Mutex<BTreeMap<TenantId, BTreeMap<Bytes, u64>>>,
    is_wanted: AtomicBool,
    /// What they answered last.
    answers: Mutex<BTreeMap<TenantId, Vec<NoteAnswer>>>,
}

/// The keys that changed; none where all did.
pub(super) fn keys_of(effects: &Effects) -> Vec<Bytes> {
    effects.as_slice().iter().map(|effect| effect.key().cloned()).collect::<Option<_>>().unwrap_or_default()
}

fn begins(key: &[u8], prefix: &[u8]) -> bool {
    Database::split(key).1.starts_with(prefix)
}

impl Abroad {
    pub(crate) fn is_wanted(&self) -> bool {
        self.is_wanted.load(Relaxed)
    }

    pub(crate) fn want(&self, tenant: TenantId, prefixes: &[Bytes], now_us: u64) {
        let mut wanted = lock(&self.wanted);
        wanted
            .entry(tenant)
            .or_default()
            .extend(prefixes.iter().map(|prefix| (Bytes::copy_from_slice(prefix), now_us + WANTED_US)));
        self.is_wanted.store(true, Relaxed);
    }

    /// Forgets the prefixes that nobody has asked for again.
    pub(crate) fn expire(&self, now_us: u64) {
        let mut wanted = lock(&self.wanted);
        wanted.values_mut().for_each(|prefixes| prefixes.retain(|_, until_us| *until_us > now_us));
        wanted.retain(|_, prefixes| !prefixes.is_empty());
        self.is_wanted.store(!wanted.is_empty(), Relaxed);
    }

    /// What the others are told of a step.
    pub(crate) fn changed(&self, tenant: TenantId, effects: &Effects) -> Option<Note> {
        let wanted = self.is_wanted().then(|| lock(&self.wanted))?;
        let (prefixes, mut keys) = (wanted.get(&tenant)?, keys_of(effects));
        let is_flush = keys.is_empty();
        keys.retain(|key| prefixes.keys().any(|prefix| begins(key, prefix)));
        (is_flush || !keys.is_empty()).then(|| note(tenant, Topic::Invalidate, &keys))
    }

    /// What they are told when a partition is here no more.
    pub(crate) fn gone(&self) -> Vec<Note> {
        lock(&self.wanted).keys().map(|tenant| note(*tenant, Topic::Invalidate, &[])).collect()
    }
}

impl Tracking {
    /// Tells some of a tenant's clients of these keys, in one message for each prefix; without keys, of all.
    pub(super) fn broadcast(&self, tenant: TenantId, keys: &[Bytes], hears: impl Fn(u64, &Client) -> bool) {
        for (id, client) in
            self.clients.load().iter().filter(|(id, client)| client.tenant == tenant && hears(**id, client))
        {
            let Some(prefixes) = &client.mode.broadcast else { continue };
            if keys.is_empty() {
                client.tell(*id, None);
            }
            for prefix in prefixes {
                let some: Vec<Bytes> = keys.iter().filter(|key| begins(key, prefix)).cloned().collect();
                if !some.is_empty() {
                    client.tell(*id, Some(some));
                }
            }
        }
    }

    /// The same for keys of another node.
    pub(crate) fn changed_abroad(&self, tenant: TenantId, keys: &[Bytes]) {
        self.broadcast(tenant, keys, |_, client| client.session.listener == ListenerKind::Proxy);
    }

    /// The prefixes of the proxy endpoint's clients.
    fn proxied_prefixes(&self) -> BTreeMap<TenantId, BTreeSet<Bytes>> {
        let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for client in
            self.clients.load().values().filter(|client| client.session.listener == ListenerKind::Proxy)
        {
            for prefix in client.mode.broadcast.iter().flatten() {
                all.entry(client.tenant).or_default().insert(prefix.slice(..prefix.len().min(PREFIX_BYTES)));
            }
        }
        all
    }
}

impl Server {
    /// Has the other nodes tell of the keys that a tenant's clients want to hear of.
    pub(crate) async fn ask_for_broadcasts(&self, tenant: TenantId) {
        let (context, tracking) = (&self.context, &self.context.tracking);
        let prefixes: Vec<Bytes> =
            tracking.proxied_prefixes().remove(&tenant).into_iter().flatten().collect();
        let answers = context.channels.relay.ask(&note(tenant, Topic::TrackPrefixes, &prefixes)).await;
        let before = lock(&tracking.abroad.answers).insert(tenant, answers.clone());
        if !self.are_of_all_others(&answers) || before.is_some_and(|before| before != answers) {
            tracking.changed_abroad(tenant, &[]);
        }
    }

    /// Asks again and again.
    pub(crate) async fn renew_broadcasts(self: Arc<Self>) {
        loop {
            tokio::time::sleep(RENEWAL).await;
            let wanted = self.context.tracking.proxied_prefixes();
            lock(&self.context.tracking.abroad.answers).retain(|tenant, _| wanted.contains_key(tenant));
            futures_util::future::join_all(wanted.into_keys().map(|tenant| self.ask_for_broadcasts(tenant)))
                .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_shard::Effect;

    #[test]
    fn other_nodes_are_notified_about_their_prefixes_until_those_expire() {
        let (abroad, tenant, mut effects) = (Abroad::default(), TenantId(1), Effects::new());
        ["a:1", "b:1"].into_iter().for_each(|key| effects.push(Effect::Expire { key: key.into(), at: None }));
        abroad.want(tenant, &["a:".into()], 0);
        assert_eq!(abroad.changed(tenant, &effects).unwrap().args, ["a:1"]);
        assert_eq!(abroad.changed(TenantId(2), &effects), None);
        effects.push(Effect::Flush);
        assert!(abroad.changed(tenant, &effects).unwrap().args.is_empty());
        abroad.expire(60_000_000);
        assert_eq!(abroad.changed(tenant, &effects), None);
    }
}
