//! Shows a tenant's cost meter the commands that the proxy forwards. Only the proxy knows which of them belong to one client.

use super::Memory;
use crate::partitions::Caller;
use predis_policy::{ClientId, Forwarding, Pool, Write};
use predis_resp::{CommandId, CommandSpec, Flag, Reply};
use predis_shard::{KeyHasher, write_kind};
use predis_types::{Database, TenantId};
use std::sync::Arc;

/// The commands that one client has sent at one time, and that are forwarded.
///
/// Its methods take a function that returns true if this node is the primary of a key.
pub struct ForwardedCommands {
    pool: Arc<Pool>,
    hasher: KeyHasher,
    database: Database,
    client: ClientId,
    now_us: u64,
    /// What the primaries have to know before the writes arrive.
    announcement: Vec<u8>,
}

impl Memory {
    /// Returns `None` if many clients share the caller's connection.
    pub fn forwarded_commands(&self, caller: Caller, now_us: u64) -> Option<ForwardedCommands> {
        Some(ForwardedCommands {
            client: caller.client?,
            pool: self.tenants.load().pool(caller.tenant)?.clone(),
            hasher: self.partitions.hasher,
            database: caller.database,
            now_us,
            announcement: Vec::new(),
        })
    }

    /// Applies another node's [`ForwardedCommands::take_announcement`]. Returns false if it is malformed.
    pub fn announce_rebuilds(&self, tenant: TenantId, announcement: &[u8]) -> bool {
        let now_us = self.partitions.clock.mono_us();
        self.tenants.load().pool(tenant).is_none_or(|pool| pool.meter().announce(announcement, now_us))
    }
}

/// Returns true if a read's reply may mean that its key does not exist.
fn is_empty(reply: &Reply) -> bool {
    match reply {
        Reply::Null | Reply::NullArray => true,
        Reply::Array(elements) | Reply::Set(elements) => {
            elements.iter().all(|element| *element == Reply::Null)
        }
        Reply::Map(pairs) => pairs.is_empty(),
        _ => false,
    }
}

impl ForwardedCommands {
    fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash(&self.database.stored(key))
    }

    fn note_batch<A: AsRef<[u8]>>(&self, spec: &CommandSpec, args: &[A]) {
        let hashes: Vec<u64> = spec.keys_of(args).map(|at| self.hash(args[at].as_ref())).collect();
        self.pool.meter().note_batch(hashes.iter().copied(), self.now_us);
    }

    /// Records a command before it is sent.
    #[inline]
    pub fn note_request<A: AsRef<[u8]>>(
        &mut self,
        spec: &CommandSpec,
        args: &[A],
        is_local: impl Fn(&[u8]) -> bool,
    ) {
        // Only a command that needs memory can create a key. A script may write any of those that it declares.
        let is_script = spec.runs_script() && !spec.flags.contains(Flag::Readonly);
        if !spec.flags.contains(Flag::Denyoom) && !is_script {
            return;
        }
        let has_pairs = !spec.has_one_key() && spec.is_splittable(args);
        if has_pairs {
            self.note_batch(spec, args);
        }
        let &mut ForwardedCommands { client, now_us, .. } = self;
        let kind = write_kind(spec, args);
        // A command that combines several keys writes the first.
        for at in spec.keys_of(args).take(if has_pairs || is_script { usize::MAX } else { 1 }) {
            let key = args[at].as_ref();
            let values = args[at + 1..].iter().take(if has_pairs { 1 } else { usize::MAX });
            let size_bytes = values.map(|value| value.as_ref().len()).sum();
            let write = Write { hash: self.hash(key), key, size_bytes, kind, client: Some(client), now_us };
            let forwarding = Forwarding { meter: self.pool.meter(), client, now_us };
            forwarding.note_write(&write, is_local(key), &mut self.announcement);
        }
    }

    /// Returns what must reach the primaries before the commands that have been recorded, if anything.
    pub fn take_announcement(&mut self) -> Option<Vec<u8>> {
        (!self.announcement.is_empty()).then(|| std::mem::take(&mut self.announcement))
    }

    /// Records a command's reply. `None` stands for one that has only values.
    #[inline]
    pub fn note_reply<A: AsRef<[u8]>>(
        &self,
        spec: &CommandSpec,
        args: &[A],
        reply: Option<&Reply>,
        is_local: impl Fn(&[u8]) -> bool,
    ) {
        let is_read =
            spec.flags.contains(Flag::Readonly) && !spec.runs_script() || spec.id == CommandId::Getex;
        // EXISTS and TTL begin no rebuild.
        if !is_read || reply.is_some_and(|reply| reply.is_error() || matches!(reply, Reply::Integer(_))) {
            return;
        }
        let forwarding = Forwarding { meter: self.pool.meter(), client: self.client, now_us: self.now_us };
        let note = |key: &A, value: Option<&Reply>| {
            if value.is_some_and(is_empty) {
                forwarding.note_miss(self.hash(key.as_ref()), is_local(key.as_ref()));
            } else {
                forwarding.note_hit(self.hash(key.as_ref()));
            }
        };
        match (spec.id, reply) {
            (CommandId::Mget | CommandId::JsonMget, Some(Reply::Array(values))) => {
                args[1..].iter().zip(values).for_each(|(key, value)| note(key, Some(value)));
                if values.contains(&Reply::Null) {
                    self.note_batch(spec, args);
                }
            }
            _ if spec.has_one_key() => note(&args[1], reply),
            _ => {}
        }
    }
}
