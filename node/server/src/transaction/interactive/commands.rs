//! Executes a command on any keys in an interactive transaction, as calls that each concern one slot.
//!
//! | commands | method |
//! |---|---|
//! | MGET, MSET, MSETNX, DEL and the like | one piece for each slot |
//! | pops from the first key that has elements, XREAD | `commands/queues.rs` |
//! | RENAME, COPY, LMOVE, SMOVE | `commands/moves.rs` |
//! | KEYS, SCAN and the other commands on all keys | `commands/keyspace.rs` |
//! | all others, such as SINTER and ZUNIONSTORE | `commands/gather.rs` runs them on copies of their keys |

mod gather;
mod keyspace;
mod moves;
mod queues;

pub(super) use queues::reads_of_each_stream;

use super::Interactive;
use crate::{
    error::Error,
    transaction::{locking::Failure, parts::pieces_of},
};
use bytes::Bytes;
use futures_util::FutureExt;
use predis_client::split::{merge, split};
use predis_engine::{KeyspaceCommand, OwnedCommand, WatchVersion};
use predis_resp::{CommandId, Flag, Reply};
use predis_shard::{Shard, ensure_patterns_in_slot};
use predis_types::key_slot;

/// Returns true for a command on keys that one partition can execute as it is.
pub(super) fn is_in_one_slot(command: &OwnedCommand) -> bool {
    let mut slots = command.keys().map(key_slot);
    Shard::executes(command.spec.id)
        && slots.next().is_some_and(|first| slots.all(|slot| slot == first))
        && ensure_patterns_in_slot(command.spec.id, &command.borrowed_args()).is_ok()
}

/// Returns true for a command that can be executed as one piece for each slot, once its condition has been checked.
fn has_pieces(command: &OwnedCommand) -> bool {
    command.spec.is_splittable(&command.args)
        || matches!(command.spec.id, CommandId::Msetnx | CommandId::Msetex | CommandId::JsonMset)
}

/// Turns an error reply into a failure, which ends the command with that reply.
fn ensure_success(reply: Reply) -> Result<Reply, Failure> {
    if let Reply::Error(line) = reply { Err(Failure::Rejected(line.into_owned())) } else { Ok(reply) }
}

impl Interactive<'_> {
    /// Checks the watched keys of a transaction, and that there is memory for its commands.
    pub(super) async fn check_transaction(
        &mut self,
        commands: &[OwnedCommand],
        watched: &[(Bytes, WatchVersion)],
    ) -> Result<(), Failure> {
        let mut writes = Vec::new();
        for command in commands.iter().filter(|command| command.spec.flags.contains(Flag::Denyoom)) {
            if is_in_one_slot(command) {
                writes.push(command.clone());
            } else if has_pieces(command) {
                writes.extend(pieces_of(command).into_iter().map(|(_, piece)| piece));
            }
        }
        self.check(writes, watched).await?;
        let needs_memory = commands.iter().any(|command| command.spec.flags.contains(Flag::Denyoom));
        if needs_memory && self.is_memory_full() { Err(Error::OutOfMemory.into()) } else { Ok(()) }
    }

    /// Executes commands that each have their keys in one slot, in one round trip.
    pub(super) async fn lock_and_call(&mut self, commands: &[OwnedCommand]) -> Result<Vec<Reply>, Failure> {
        self.lock_keys(commands).await?;
        self.call(commands.to_vec(), self.options()).await
    }

    /// Executes SELECT, a command on keys or a command on all keys, and returns its RESP3 reply, which may be an error.
    pub(super) async fn execute(&mut self, command: &OwnedCommand) -> Result<Reply, Failure> {
        let result = if is_in_one_slot(command) {
            self.call_and_lock(self.partition_of_command(command), command).boxed().await
        } else {
            if !(command.spec.id == CommandId::Scan && self.can_undo()) {
                self.lock_keys(std::slice::from_ref(command)).await?;
            }
            self.execute_locked(command).boxed().await
        };
        match result {
            Err(Failure::Rejected(line)) => Ok(Reply::error(line)),
            result => result,
        }
    }

    async fn execute_locked(&mut self, command: &OwnedCommand) -> Result<Reply, Failure> {
        use CommandId::*;
        if let Err(line) = command.spec.timeout_of(&command.args) {
            return Ok(Reply::error(line));
        }
        match command.spec.id {
            Select => {
                self.caller.database = self
                    .server()
                    .context
                    .engine
                    .executor
                    .database(&command.args[1])
                    .map_err(Error::Message)?;
                Ok(Reply::ok())
            }
            id if KeyspaceCommand::is_on_all_keys(id) => self.execute_on_all_keys(command).await,
            // The command names no key, so its arguments are wrong.
            _ if command.keys().next().is_none() => Ok(self.execute_without_keys(command)),
            JsonMset => self.set_documents(command).await,
            _ if has_pieces(command) => self.execute_in_pieces(command).await,
            Rename | Renamenx | Copy => self.copy_key(command).await,
            Lmove | Blmove | Rpoplpush | Brpoplpush => self.move_element(command).await,
            Smove => self.move_member(command).await,
            Blpop | Brpop | Bzpopmin | Bzpopmax | Lmpop | Zmpop | Blmpop | Bzmpop => {
                self.pop_first(command).await
            }
            Xread | Xreadgroup => self.read_streams(command).await,
            _ => self.execute_on_copies(command).await,
        }
    }

    /// Reads or pops from a key that a blocking command waits for. The reply is nil if its type is [ignored](Self::ignores_wrong_types).
    async fn call_on_queue(&mut self, command: OwnedCommand) -> Result<Reply, Failure> {
        Ok(match self.call_one(command, self.options()).await? {
            Reply::Error(line) if self.ignores_wrong_types && line.starts_with("WRONGTYPE") => Reply::Null,
            reply => reply,
        })
    }

    /// Returns the reply that a command gets if no key exists.
    fn execute_without_keys(&self, command: &OwnedCommand) -> Reply {
        let executor = &self.server().context.engine.executor;
        executor
            .execute_in_scratch(self.caller.tenant, std::slice::from_ref(command))
            .pop()
            .unwrap_or(Reply::Null)
    }

    /// Returns the memory that each key takes, or `None` for one that does not exist. That counts neither as a hit nor as a miss.
    pub(super) async fn sizes(&mut self, keys: &[Bytes]) -> Result<Vec<Option<u64>>, Failure> {
        let probes = keys.iter().map(|key| OwnedCommand::new("MEMORY USAGE", [key.clone()])).collect();
        let replies = self.call(probes, self.options()).await?;
        let size = |reply| if let Reply::Integer(bytes) = reply { Some(bytes.unsigned_abs()) } else { None };
        Ok(replies.into_iter().map(size).collect())
    }

    /// Executes JSON.MSET. Any of its triples may fail, and none must be written then.
    async fn set_documents(&mut self, command: &OwnedCommand) -> Result<Reply, Failure> {
        self.try_on_copies(command).await?;
        self.call_pieces(command).await
    }

    async fn call_pieces(&mut self, command: &OwnedCommand) -> Result<Reply, Failure> {
        let pieces = pieces_of(command).into_iter().map(|(_, piece)| piece).collect();
        let replies = self.call(pieces, self.options()).await?;
        merge(command.spec, &split(command.spec, &command.borrowed_args()), replies).ok_or(Failure::Ambiguous)
    }

    async fn execute_in_pieces(&mut self, command: &OwnedCommand) -> Result<Reply, Failure> {
        let OwnedCommand { spec, args } = command;
        let is_conditional = !spec.is_splittable(args);
        if is_conditional {
            let must_exist =
                spec.options_after_pairs(args).iter().any(|option| option.eq_ignore_ascii_case(b"XX"));
            let keys: Vec<Bytes> = command.owned_keys().collect();
            if self.sizes(&keys).await?.iter().any(|size| size.is_some() != must_exist) {
                return ensure_success(self.execute_without_keys(command)).map(|_| Reply::Integer(0));
            }
        }
        let reply = self.call_pieces(command).await?;
        Ok(if is_conditional && !reply.is_error() { Reply::Integer(1) } else { reply })
    }
}
