//! Chooses the clients that `maxmemory-clients` disconnects.
//!
//! Clients are ranked by all that they hold, as in Redis. In the total, a message or a large value that several of them hold
//! counts once, and it is only freed together with the last of them.

use crate::clients::pushes::SharedMemory;
use crate::clients::session::{ClientMemory, Session, SharedString};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A client that may be evicted.
struct Candidate<'s> {
    session: &'s Session,
    memory: ClientMemory,
    strings: Vec<SharedString>,
}

impl Candidate<'_> {
    /// Returns the bytes that no other client shares.
    fn own_bytes(&self) -> u64 {
        // The connection keeps running, so the two figures may be from different moments.
        self.memory.buffer_bytes.saturating_sub(self.strings.iter().map(|string| string.size_bytes).sum())
    }
}

/// The memory that a set of clients holds together.
#[derive(Default)]
struct Total {
    /// The clients' own bytes, plus each string of `holders` once.
    buffer_bytes: u64,
    /// The clients' queued messages, counted for each client.
    message_bytes: u64,
    /// How often the clients refer to each string.
    holders: BTreeMap<SharedString, usize>,
}

impl Total {
    fn add(&mut self, client: &Candidate<'_>) {
        self.buffer_bytes += client.own_bytes();
        self.message_bytes += client.memory.message_bytes;
        for string in &client.strings {
            let holders = self.holders.entry(*string).or_default();
            *holders += 1;
            self.buffer_bytes += if *holders == 1 { string.size_bytes } else { 0 };
        }
    }

    /// Removes a client that was added.
    fn remove(&mut self, client: &Candidate<'_>) {
        self.buffer_bytes -= client.own_bytes();
        self.message_bytes -= client.memory.message_bytes;
        for string in &client.strings {
            let holders = self.holders.entry(*string).or_default();
            *holders -= 1;
            self.buffer_bytes -= if *holders == 0 { string.size_bytes } else { 0 };
        }
    }

    fn bytes(&self, messages: &SharedMemory) -> u64 {
        // `messages` also counts those that only exempt clients wait for.
        self.buffer_bytes + self.message_bytes.min(messages.used_bytes())
    }
}

/// Kills the largest of `clients` until the others hold at most `limit_bytes`. Calls `on_eviction` with each and its size.
pub(super) fn evict_until_within<'s>(
    clients: impl Iterator<Item = &'s Session>,
    messages: &SharedMemory,
    limit_bytes: u64,
    on_eviction: impl Fn(&Session, u64),
) {
    let mut candidates: Vec<Candidate<'_>> = clients
        .filter(|session| !session.is_killed())
        .map(|session| Candidate { session, memory: session.memory(), strings: Vec::new() })
        .filter(|client| client.memory.total_bytes() > 0)
        .collect();
    // Usually the clients fit even if each counts its strings, and then those need not be compared.
    if total_of(&candidates).bytes(messages) <= limit_bytes {
        return;
    }
    for client in &mut candidates {
        client.strings = client.session.buffered.shared_strings();
    }
    let mut total = total_of(&candidates);
    candidates.sort_by_key(|client| Reverse(client.memory.total_bytes()));
    for client in &candidates {
        if total.bytes(messages) <= limit_bytes {
            break;
        }
        on_eviction(client.session, client.memory.total_bytes());
        client.session.kill();
        // The messages are freed here, not by the connection's task, so that the next check sees what this eviction gained.
        client.session.discard_pushes();
        total.remove(client);
    }
}

fn total_of(clients: &[Candidate<'_>]) -> Total {
    let mut total = Total::default();
    clients.iter().for_each(|client| total.add(client));
    total
}
