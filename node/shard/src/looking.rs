//! Reads that leave the data as it is: a key whose time has come is not found, and remains.

use predis_resp::{CommandId, CommandSpec, Flag, Reply};

use crate::store::Store;
use crate::types::field_expiry::has_due;
use crate::{Context, Effects, Journal, Request, Shard, execute};

fn reply(store: &mut Store<'_>, request: &Request<'_>) -> Option<Reply> {
    let reads =
        request.command.flags.contains(Flag::Readonly) && !request.keys().any(|key| has_due(store, key));
    reads.then(|| execute::reply(store, request))
}

impl Shard {
    /// Runs a command on a replica's data. `None` for one that may write, and for one on a hash with fields whose time has come:
    /// these have to be removed first.
    pub fn read<A: AsRef<[u8]>>(
        &mut self,
        cx: &Context<'_>,
        command: &'static CommandSpec,
        args: &[A],
    ) -> Option<Reply> {
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        let request = self.request(command, &args);
        // The partition's time is its primary's: it stays, too.
        self.at(cx, self.time.after(cx.now_ms), (&mut Effects::new(), true), |store| reply(store, &request))
    }

    /// The same on a primary's data, and no use of the keys unless it is TOUCH.
    pub fn look(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        effects: &mut dyn Journal,
    ) -> Option<Reply> {
        self.with(cx, effects, |store| {
            (store.frozen, store.touches) = (true, request.command.id == CommandId::Touch);
            reply(store, request)
        })
    }
}
