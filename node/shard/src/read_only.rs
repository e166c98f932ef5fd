//! Executes read-only commands without changing the data. An expired key is treated as missing but is not removed.

use predis_resp::{CommandId, CommandSpec, Flag, Reply};

use crate::store::Store;
use crate::types::field_expiry::has_due;
use crate::{Context, Effects, Journal, Request, Shard, execute};

/// Executes `request`, or returns `None` if the command may write or one of its keys has expired hash fields.
fn execute_read_only(store: &mut Store<'_>, request: &Request<'_>) -> Option<Reply> {
    let is_read_only =
        request.command.flags.contains(Flag::Readonly) && !request.keys().any(|key| has_due(store, key));
    is_read_only.then(|| execute::reply(store, request))
}

impl Shard {
    /// Executes a read-only command on a replica's data. Returns `None` if the command may write, or if it reads a hash
    /// with expired fields, which must be removed first.
    pub fn read<A: AsRef<[u8]>>(
        &mut self,
        cx: &Context<'_>,
        command: &'static CommandSpec,
        args: &[A],
    ) -> Option<Reply> {
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        let request = self.request(command, &args);
        // Only the primary advances the partition's time, so this read leaves the time unchanged.
        self.with_store_at(cx, self.time.after(cx.now_ms), (&mut Effects::new(), true), |store| {
            execute_read_only(store, &request)
        })
    }

    /// Like [`Shard::read`], but for a primary's data. Hits are not reported to the eviction policy, unless the command
    /// is TOUCH.
    pub fn read_without_touching(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        effects: &mut dyn Journal,
    ) -> Option<Reply> {
        self.with_store(cx, effects, |store| {
            (store.frozen, store.touches) = (true, request.command.id == CommandId::Touch);
            execute_read_only(store, request)
        })
    }
}
