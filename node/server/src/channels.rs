//! Who listens to which channels at this node. Each tenant has its own.
//!
//! A message goes to every node, that of a sharded channel too: so a subscription holds wherever its slot moves. Confirmations
//! are queued as messages are, under the same lock, so none comes before its subscription or after its end.

use crate::cluster_bus::Relay;
use crate::error::Error;
use crate::notifications::Classes;
use crate::session::{ListenerKind, Session};
use arc_swap::ArcSwap;
use bytes::Bytes;
use predis_proto::replica::{Note, Topic};
use predis_resp::Reply;
use predis_shard::glob_matches;
use predis_types::{TenantId, lock};
use std::collections::BTreeMap;
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// What the names that one connection listens to may take.
const MOST_BYTES: usize = 64 << 20;

/// What a subscription takes besides its name, about.
const ENTRY_BYTES: usize = 256;

/// What is listened to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Channel,
    Pattern,
    Sharded,
}

impl Source {
    pub(crate) const ALL: [Source; 3] = [Source::Channel, Source::Pattern, Source::Sharded];

    pub(crate) fn of(note: &Note) -> Source {
        if note.is_sharded { Source::Sharded } else { Source::Channel }
    }

    /// A push whose first word has this source's letter before it.
    fn push(self, word: &str, rest: impl IntoIterator<Item = Reply>) -> Reply {
        Reply::Push(
            [Reply::bulk([["", "p", "s"][self as usize], word].concat())].into_iter().chain(rest).collect(),
        )
    }
}

/// What one connection listens to.
#[derive(Default)]
pub(crate) struct Subscriptions {
    /// By [`Source`], each with the tenant in whose name.
    pub(crate) names: [BTreeMap<Bytes, TenantId>; 3],
    size_bytes: usize,
}

/// By name and connection.
type Listeners = BTreeMap<Bytes, BTreeMap<u64, Arc<Session>>>;

/// The channels of one life of a node.
#[derive(Default)]
pub struct Channels {
    listeners: Mutex<BTreeMap<(TenantId, Source), Listeners>>,
    /// Which keyspace notifications each tenant wants that wants any, and whether one does.
    pub(crate) notified: ArcSwap<BTreeMap<TenantId, Classes>>,
    pub(crate) is_any_notified: AtomicBool,
    /// To the other nodes.
    pub relay: Relay,
}

fn confirmation(own: &Subscriptions, source: Source, word: &str, name: Option<Bytes>) -> Reply {
    let [channels, patterns, sharded] = own.names.each_ref().map(BTreeMap::len);
    let count = if source == Source::Sharded { sharded } else { channels + patterns };
    source.push(word, [name.map_or(Reply::Null, Reply::Bulk), Reply::Integer(count as i64)])
}

impl Channels {
    pub(crate) fn subscribe(
        &self,
        session: &Arc<Session>,
        source: Source,
        names: &[Bytes],
    ) -> Result<(), Error> {
        let (mut all, mut own, tenant) =
            (lock(&self.listeners), lock(&session.subscriptions), session.tenant());
        if own.size_bytes + names.iter().map(|name| name.len() + ENTRY_BYTES).sum::<usize>() > MOST_BYTES {
            return Err(Error::Plain("the subscriptions of a connection may take 64 MiB at most"));
        }
        session.is_subscriber.store(true, Relaxed);
        for name in names {
            if own.names[source as usize].insert(name.clone(), tenant).is_none() {
                own.size_bytes += name.len() + ENTRY_BYTES;
                all.entry((tenant, source))
                    .or_default()
                    .entry(name.clone())
                    .or_default()
                    .insert(session.id, session.clone());
            }
            session.send(&confirmation(&own, source, "subscribe", Some(name.clone())));
        }
        Ok(())
    }

    /// Without names, of all.
    pub(crate) fn unsubscribe(
        &self,
        session: &Session,
        source: Source,
        names: &[Bytes],
        mut confirm: impl FnMut(Reply),
    ) {
        let (mut all, mut own) = (lock(&self.listeners), lock(&session.subscriptions));
        let names: Vec<Bytes> = if names.is_empty() {
            own.names[source as usize].keys().cloned().collect()
        } else {
            names.to_vec()
        };
        if names.is_empty() {
            confirm(confirmation(&own, source, "unsubscribe", None));
        }
        for name in names {
            if let Some(listeners) =
                own.names[source as usize].remove(&name).and_then(|tenant| all.get_mut(&(tenant, source)))
            {
                own.size_bytes -= name.len() + ENTRY_BYTES;
                if listeners
                    .get_mut(&name)
                    .is_some_and(|sessions| sessions.remove(&session.id).is_some() && sessions.is_empty())
                {
                    listeners.remove(&name);
                }
            }
            confirm(confirmation(&own, source, "unsubscribe", Some(name)));
        }
        session.is_subscriber.store(own.size_bytes > 0, Relaxed);
    }

    /// Has a connection listen to nothing.
    pub(crate) fn leave(&self, session: &Session) {
        if session.is_subscriber.load(Relaxed) {
            Source::ALL.into_iter().for_each(|source| self.unsubscribe(session, source, &[], drop));
        }
    }

    /// Gives a message to those who listen here; how many got it.
    pub(crate) fn deliver(&self, note: &Note) -> u64 {
        let [channel, _] = &note.args[..] else { return 0 };
        let (all, tenant, source) = (lock(&self.listeners), TenantId(note.tenant), Source::of(note));
        let exact = all
            .get(&(tenant, source))
            .and_then(|listeners| listeners.get(channel))
            .map(|sessions| (source, None, sessions));
        let patterns = all.get(&(tenant, Source::Pattern)).filter(|_| !note.is_sharded).into_iter().flatten();
        let matching = patterns
            .filter(|(pattern, _)| glob_matches(pattern, channel))
            .map(|(pattern, sessions)| (Source::Pattern, Some(pattern), sessions));
        let mut count = 0;
        for (source, pattern, sessions) in exact.into_iter().chain(matching) {
            let message =
                source.push("message", pattern.into_iter().chain(&note.args).cloned().map(Reply::Bulk));
            for session in sessions
                .values()
                .filter(|session| note.topic() != Topic::Notify || session.listener == ListenerKind::Proxy)
            {
                session.send(&message);
                count += 1;
            }
        }
        count
    }

    /// The names that are listened to here.
    pub(crate) fn names(&self, tenant: TenantId, source: Source) -> Vec<Bytes> {
        lock(&self.listeners).get(&(tenant, source)).into_iter().flat_map(BTreeMap::keys).cloned().collect()
    }

    /// How many listen to one.
    pub(crate) fn count(&self, tenant: TenantId, source: Source, name: &[u8]) -> u64 {
        lock(&self.listeners)
            .get(&(tenant, source))
            .and_then(|listeners| listeners.get(name))
            .map_or(0, BTreeMap::len) as u64
    }
}
