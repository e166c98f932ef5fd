//! What a node has to know of a command that waits. A shard never waits: it answers nil where there is nothing to take.

use std::time::Duration;

use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec};
use predis_types::TenantId;

use crate::types::{Kind, pin_ids, retry_after_ms};
use crate::{Context, Journal, Request, Shard};

impl Shard {
    /// The arguments with which a request that found nothing is made again.
    pub fn pinned(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        effects: &mut dyn Journal,
    ) -> Vec<Bytes> {
        let mut args: Vec<Bytes> = request.args.iter().copied().map(Bytes::copy_from_slice).collect();
        if request.command.id == CommandId::Xread {
            self.with_store(cx, effects, |store| pin_ids(store, request, &mut args));
        }
        args
    }

    /// Returns how soon a request that found nothing may find something although no key changes, if it ever may.
    pub fn retry_after(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        effects: &mut dyn Journal,
    ) -> Option<Duration> {
        if request.command.id != CommandId::Xreadgroup {
            return None;
        }
        self.with_store(cx, effects, |store| retry_after_ms(store, request)).map(Duration::from_millis)
    }

    /// Whether a key that has changed is worth making a command again: it has the command's type, or may have lost its group.
    pub fn wakes(&self, tenant: TenantId, key: &[u8], command: &CommandSpec) -> bool {
        command.id == CommandId::Xreadgroup
            || self.entry(tenant, key).is_some_and(|entry| entry.form().kind() == Kind::of(command.group))
    }
}
