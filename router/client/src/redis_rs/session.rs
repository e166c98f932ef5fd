//! Emulates the connection state of WATCH and MULTI, which programs written for redis-rs expect, on top of [`Transaction`].

use super::shape;
use crate::{
    client::Client,
    error::CallError,
    transaction::{Transaction, queueing_error},
};
use predis_resp::{CommandId, Protocol, Reply, lookup};
use predis_types::lock;
use std::{
    fmt,
    sync::{Arc, Mutex},
};

/// The transaction state of one connection.
///
/// A clone shares the state only if it is made after WATCH or MULTI, and only until that transaction ends. redis-rs's
/// `transaction_async` relies on this: it watches on one connection, and executes on a clone.
#[derive(Clone, Default)]
pub(super) struct Session(Option<Arc<Mutex<State>>>);

#[derive(Default)]
struct State {
    watch: Option<Transaction>,
    queue: Option<Queue>,
}

/// The commands since MULTI.
#[derive(Default)]
struct Queue {
    commands: Vec<Vec<Vec<u8>>>,
    is_aborted: bool,
}

impl Session {
    /// Returns true if a command needs [`Session::execute`], because it changes the state or depends on it.
    pub(super) fn handles(&self, args: &[&[u8]]) -> bool {
        let is_control = |name: &&[u8]| {
            [&b"WATCH"[..], b"UNWATCH", b"MULTI", b"EXEC", b"DISCARD"]
                .iter()
                .any(|control| control.eq_ignore_ascii_case(name))
        };
        self.is_active() || args.first().is_some_and(is_control)
    }

    /// Executes any command as a Redis connection with this state would.
    pub(super) async fn execute(
        &mut self,
        client: &Client,
        args: &[&[u8]],
        protocol: Protocol,
    ) -> Result<Reply, CallError> {
        let id = lookup(args).ok().filter(|spec| spec.check_arity(args.len()).is_ok()).map(|spec| spec.id);
        let is_queueing = self.0.as_ref().is_some_and(|state| lock(state).queue.is_some());
        Ok(match (id, is_queueing) {
            (Some(CommandId::Multi), true) => Reply::error("ERR MULTI calls can not be nested"),
            (Some(CommandId::Watch), true) => Reply::error("ERR WATCH inside MULTI is not allowed"),
            (Some(CommandId::Exec), false) => Reply::error("ERR EXEC without MULTI"),
            (Some(CommandId::Discard), false) => Reply::error("ERR DISCARD without MULTI"),
            (Some(CommandId::Multi), false) => {
                lock(self.activate()).queue = Some(Queue::default());
                Reply::ok()
            }
            (Some(CommandId::Watch), false) => {
                // A clone is changed, so that a failure or a cancellation keeps the earlier keys watched.
                let earlier = self.0.as_ref().and_then(|state| lock(state).watch.clone());
                let mut watch = earlier.unwrap_or_else(|| client.transaction());
                watch.watch(&args[1..]).await?;
                lock(self.activate()).watch = Some(watch);
                Reply::ok()
            }
            (Some(CommandId::Discard), true) | (Some(CommandId::Unwatch), false) => {
                self.take();
                Reply::ok()
            }
            (Some(CommandId::Exec), true) => {
                let queue = lock(self.activate()).queue.take().unwrap_or_default();
                if queue.is_aborted {
                    self.take();
                    return Ok(Reply::error("EXECABORT Transaction discarded because of previous errors."));
                }
                let commands: Vec<Vec<&[u8]>> =
                    queue.commands.iter().map(|args| args.iter().map(Vec::as_slice).collect()).collect();
                self.exec(client, &commands, protocol).await?
            }
            (_, true) => self.enqueue(client, args),
            (_, false) => shape(args, client.on_primary().execute(args).await?, protocol),
        })
    }

    /// Executes commands atomically unless a watched key has changed, and returns the reply of EXEC.
    pub(super) async fn exec(
        &mut self,
        client: &Client,
        commands: &[Vec<&[u8]>],
        protocol: Protocol,
    ) -> Result<Reply, CallError> {
        let transaction = self.take().watch.unwrap_or_else(|| client.transaction());
        let Some(replies) = transaction.exec_args(commands).await? else { return Ok(Reply::NullArray) };
        Ok(Reply::Array(
            commands.iter().zip(replies).map(|(args, reply)| shape(args, reply, protocol)).collect(),
        ))
    }

    fn enqueue(&mut self, client: &Client, args: &[&[u8]]) -> Reply {
        let mut state = lock(self.activate());
        let queue = state.queue.get_or_insert_default();
        if let Some(line) = queueing_error(args, &client.view()) {
            queue.is_aborted = true;
            return Reply::error(line);
        }
        queue.commands.push(args.iter().map(|arg| arg.to_vec()).collect());
        Reply::simple("QUEUED")
    }

    fn is_active(&self) -> bool {
        self.0
            .as_ref()
            .map(|state| lock(state))
            .is_some_and(|state| state.watch.is_some() || state.queue.is_some())
    }

    /// Returns the state of the current transaction, or a new one that no clone shares yet.
    fn activate(&mut self) -> &Mutex<State> {
        if !self.is_active() {
            self.0 = None;
        }
        self.0.get_or_insert_default()
    }

    /// Ends the transaction, also for the clones that share it, and returns its state.
    fn take(&mut self) -> State {
        self.0.take().map(|state| std::mem::take(&mut *lock(&state))).unwrap_or_default()
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("is_active", &self.is_active()).finish()
    }
}
