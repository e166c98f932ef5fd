//! Commands that move or copy data from one key to another.
//!
//! ```text
//! read the source -> write the destination -> wait for its in-sync replicas -> remove from the source
//! ```
//! A failure in between leaves the data in both keys, and never in neither.

use super::{
    ensure_success,
    gather::{ensure_small, restore},
};
use crate::{
    commands::is_keyword,
    error::Error,
    transaction::{interactive::Interactive, locking::Failure, participant::CallOptions},
};
use bytes::Bytes;
use predis_engine::{CallMode, OwnedCommand};
use predis_resp::{CommandId, Reply};
use predis_types::{
    Database,
    planted::{self, Bug},
};

/// An end of a list.
#[derive(Clone, Copy)]
enum End {
    Left,
    Right,
}

impl End {
    fn parse(arg: &Bytes) -> Result<End, Error> {
        if is_keyword(arg, "LEFT") {
            Ok(End::Left)
        } else if is_keyword(arg, "RIGHT") {
            Ok(End::Right)
        } else {
            Err(Error::Syntax)
        }
    }
}

impl Interactive<'_> {
    /// Executes RENAME, RENAMENX or COPY.
    pub(super) async fn copy_key(&mut self, original: &OwnedCommand) -> Result<Reply, Failure> {
        let id = original.spec.id;
        let [source, destination] = [1, 2].map(|index| original.args[index].clone());
        let (database, replaces) = match id {
            CommandId::Copy => self.copy_options(&original.args[3..])?,
            _ => (self.caller.database, id == CommandId::Rename),
        };
        let missing =
            || if id == CommandId::Copy { Reply::Integer(0) } else { Error::Message("no such key").into() };
        let Some(size_bytes) = self.sizes(std::slice::from_ref(&source)).await?[0] else {
            return Ok(missing());
        };
        let options = CallOptions { on_behalf_of: Some(id), ..self.options() };
        let at_destination = CallOptions { database, ..options };
        if !replaces
            && self.call_one(OwnedCommand::new("MEMORY USAGE", [destination.clone()]), at_destination).await?
                != Reply::Null
        {
            return Ok(Reply::Integer(0));
        }
        ensure_small(original, size_bytes)?;

        let reads = ["PEXPIRETIME", "DUMP"].map(|name| OwnedCommand::new(name, [source.clone()]));
        let [expire_at, payload] = <[Reply; 2]>::try_from(self.call(reads.into(), options).await?)
            .map_err(|_| Failure::Ambiguous)?;
        let Reply::Bulk(payload) = ensure_success(payload)? else { return Ok(missing()) };
        let write = restore(destination, payload, &expire_at);
        if id == CommandId::Copy {
            ensure_success(self.call_one(write, at_destination).await?)?;
        } else {
            self.write_then_remove(write, OwnedCommand::new("DEL", [source]), options).await?;
        }
        Ok(if id == CommandId::Rename { Reply::ok() } else { Reply::Integer(1) })
    }

    /// Parses the options of COPY. Returns the destination's database, and whether an existing key is replaced.
    fn copy_options(&self, mut options: &[Bytes]) -> Result<(Database, bool), Error> {
        let mut database = self.caller.database;
        let mut replaces = false;
        while let Some(option) = options.split_off_first() {
            if is_keyword(option, "REPLACE") {
                replaces = true;
            } else {
                let number =
                    options.split_off_first().filter(|_| is_keyword(option, "DB")).ok_or(Error::Syntax)?;
                database = self.server().context.engine.executor.database(number).map_err(Error::Message)?;
            }
        }
        Ok((database, replaces))
    }

    /// Executes LMOVE, RPOPLPUSH or their blocking variants, without waiting for an element.
    pub(super) async fn move_element(&mut self, original: &OwnedCommand) -> Result<Reply, Failure> {
        let args = &original.args;
        let (from, to) = match original.spec.id {
            CommandId::Lmove | CommandId::Blmove => (End::parse(&args[3])?, End::parse(&args[4])?),
            _ => (End::Right, End::Left),
        };
        let (index, pop) = match from {
            End::Left => ("0", "LPOP"),
            End::Right => ("-1", "RPOP"),
        };
        let push = match to {
            End::Left => "LPUSH",
            End::Right => "RPUSH",
        };
        if self.sizes(&args[1..2]).await?[0].is_none() {
            return Ok(Reply::Null);
        }
        let peeked = self.call_on_queue(OwnedCommand::new("LINDEX", [args[1].clone(), index.into()])).await?;
        let Reply::Bulk(element) = &peeked else { return Ok(peeked) };
        let push = OwnedCommand::new(push, [args[2].clone(), element.clone()]);
        self.write_then_remove(push, OwnedCommand::new(pop, [args[1].clone()]), self.options()).await?;
        Ok(peeked)
    }

    /// Executes SMOVE.
    pub(super) async fn move_member(&mut self, original: &OwnedCommand) -> Result<Reply, Failure> {
        let keys = &original.args[1..3];
        let on_key = |name, key: &Bytes| OwnedCommand::new(name, [key.clone(), original.args[3].clone()]);
        let sizes = self.sizes(keys).await?;
        if sizes[0].is_none() {
            return Ok(Reply::Integer(0));
        }
        // The destination is read too, because its type matters even if the member is missing.
        let existing = keys.iter().zip(sizes).filter(|(_, size)| size.is_some());
        let reads = existing.map(|(key, _)| on_key("SISMEMBER", key)).collect();
        let replies = self.call(reads, self.options()).await?;
        let replies: Vec<Reply> = replies.into_iter().map(ensure_success).collect::<Result<_, _>>()?;
        if replies.first() != Some(&Reply::Integer(1)) {
            return Ok(Reply::Integer(0));
        }
        self.write_then_remove(on_key("SADD", &keys[1]), on_key("SREM", &keys[0]), self.options()).await?;
        Ok(Reply::Integer(1))
    }

    /// Executes `write`, and `remove` once the in-sync replicas have that write.
    async fn write_then_remove(
        &mut self,
        write: OwnedCommand,
        remove: OwnedCommand,
        options: CallOptions,
    ) -> Result<(), Failure> {
        let mode =
            if planted::active(Bug::MoveBeforeReplication) { CallMode::Force } else { CallMode::Replicate };
        ensure_success(self.call_one(write, CallOptions { mode, ..options }).await?)?;
        match self.call_one(remove, options).await {
            // The data is in both keys now, so a plain error would wrongly report that nothing has happened.
            Err(_) | Ok(Reply::Error(_)) => Err(Failure::Ambiguous),
            Ok(_) => Ok(()),
        }
    }
}
