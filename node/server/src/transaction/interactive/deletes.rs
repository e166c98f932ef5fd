//! Speeds up a script that lists keys by a pattern, and then deletes them one by one, as cache libraries do.
//!
//! At the first such call, the next listed keys are locked and looked up together. The replies to their deletions are then known, so
//! the deletions can be sent together too. Any other call sends them first, so the script cannot tell the difference.

use super::Interactive;
use crate::{
    commands::is_keyword,
    transaction::{locking::Failure, participant::CallOptions},
};
use bytes::Bytes;
use predis_engine::{LockTarget, OwnedCommand};
use predis_resp::{CommandId, Reply};
use predis_types::Database;
use std::collections::VecDeque;

/// How many keys are locked before the script has used them.
const BATCH_KEYS: usize = 256;

/// The keys that a script has just listed, and its deletions of them that have not been sent yet.
pub(super) struct Deletes {
    database: Database,
    /// The listed keys that the script has not deleted yet. No key occurs twice.
    listed: VecDeque<Bytes>,
    /// Whether the first of those exist. These keys are locked.
    exists: VecDeque<bool>,
    unsent: Vec<OwnedCommand>,
}

impl Deletes {
    /// Returns the state after a call, if that has listed keys by a pattern.
    fn after(command: &OwnedCommand, reply: &Reply, database: Database) -> Option<Deletes> {
        let list = match (command.spec.id, reply) {
            (CommandId::Keys, list) => list,
            (CommandId::Scan, Reply::Array(page))
                if command.args.iter().any(|arg| is_keyword(arg, "MATCH")) =>
            {
                page.last()?
            }
            _ => return None,
        };
        let Reply::Array(keys) = list else { return None };
        let listed =
            keys.iter().filter_map(|key| if let Reply::Bulk(key) = key { Some(key.clone()) } else { None });
        Some(Deletes { database, listed: listed.collect(), exists: VecDeque::new(), unsent: Vec::new() })
    }

    fn expects(&self, command: &OwnedCommand, database: Database) -> bool {
        matches!(command.spec.id, CommandId::Del | CommandId::Unlink)
            && matches!(&command.args[..], [_, key] if self.listed.front() == Some(key))
            && database == self.database
    }
}

impl Interactive<'_> {
    /// Executes a script's call on keys. Call [`Interactive::send_deletes`] when the script has ended.
    pub(super) async fn execute_call(
        &mut self,
        deletes: &mut Option<Deletes>,
        command: &OwnedCommand,
    ) -> Result<Reply, Failure> {
        match deletes {
            Some(deletes) if deletes.expects(command, self.caller.database) => {
                return self.delete_listed(deletes, command).await;
            }
            Some(deletes) => self.send_deletes(deletes).await?,
            None => {}
        }
        let reply = self.execute(command).await?;
        *deletes = Deletes::after(command, &reply, self.caller.database).filter(|_| self.can_undo());
        Ok(reply)
    }

    async fn delete_listed(
        &mut self,
        deletes: &mut Deletes,
        command: &OwnedCommand,
    ) -> Result<Reply, Failure> {
        if deletes.exists.is_empty() {
            self.send_deletes(deletes).await?;
            let keys: Vec<Bytes> = deletes.listed.iter().take(BATCH_KEYS).cloned().collect();
            let missing = self.missing(keys.iter().map(|key| LockTarget::key(key)));
            self.lock_late(missing).await?;
            deletes.exists = self.sizes(&keys).await?.iter().map(Option::is_some).collect();
        }
        deletes.listed.pop_front();
        deletes.unsent.push(command.clone());
        Ok(Reply::Integer(deletes.exists.pop_front().unwrap_or_default().into()))
    }

    /// Sends the deletions that the script has had its replies to. If a node rejects them, the whole attempt fails.
    pub(super) async fn send_deletes(&mut self, deletes: &mut Deletes) -> Result<(), Failure> {
        let options = CallOptions { database: deletes.database, ..self.options() };
        self.call(std::mem::take(&mut deletes.unsent), options).await.map(drop)
    }
}
