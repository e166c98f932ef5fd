//! Executes the parts of a transaction across slots under [its locks](HeldLocks). Each part is an operation of its own.
//!
//! ```text
//! a transaction that is divided in advance    prepare -> commit
//! an interactive transaction                  acquire -> call -> call -> ... -> release
//! ```

use super::{
    Executor, HeldLocks, KeyspaceCommand, LockError, Rejection, Transaction, TransactionReplies,
    transaction::Steps,
};
use crate::partitions::{Caller, LockScope};
use futures_util::future::join_all;
use predis_resp::CommandId;
use predis_types::Epoch;
use std::time::Duration;

/// How long a SCAN waits until none of the keys that it may return is locked.
const SCAN_WAIT: Duration = Duration::from_millis(100);

/// What a call does with its commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallMode {
    /// It only checks the watched keys and the memory budget.
    Check,
    /// It checks, and then executes the commands.
    Run,
    /// It executes them whatever the budget, because the transaction has written already and must not fail halfway.
    Force,
    /// It executes them as [`CallMode::Force`] does. The caller then waits until the in-sync replicas have the writes.
    Replicate,
}

/// Why a call has no replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallError {
    /// A watched key has changed.
    WatchChanged,
    /// A command names a key that is not locked, and could not be locked at once. No command was executed.
    NotLocked,
    /// No command was executed.
    Rejected(Rejection),
    /// Some commands may have been executed.
    Interrupted,
}

impl Executor {
    /// Locks the keys of parts that are in ascending order of partition, and checks their watched keys and the memory budget.
    /// Returns false if a watched key has changed.
    ///
    /// # Errors
    /// See [`LockError`].
    pub async fn prepare(
        &self,
        caller: Caller,
        held: &HeldLocks,
        parts: &[Transaction<'_>],
        max_wait: Duration,
    ) -> Result<bool, LockError> {
        let deadline_us = self.deadline_us(max_wait);
        for part in parts {
            let epoch = self.lock_scope(held, part.partition, &part.scope(false), deadline_us).await?;
            match self.check_part(caller, part, epoch).await {
                Ok(true) => {}
                Err(Rejection::Wait | Rejection::WouldBlock) => return Err(Rejection::TryAgain.into()),
                result => return Ok(result?),
            }
        }
        held.renew();
        Ok(true)
    }

    /// Executes the parts that were passed to [`Executor::prepare`], releases their locks, and returns each one's replies.
    ///
    /// # Errors
    /// [`Rejection::TryAgain`] if the locks have been broken; no part has run then. After any other rejection, some parts may
    /// have run.
    pub async fn commit(
        &self,
        caller: Caller,
        held: HeldLocks,
        parts: &[Transaction<'_>],
    ) -> Result<Vec<TransactionReplies>, Rejection> {
        if !held.pin() {
            return Err(Rejection::TryAgain);
        }
        let held = &held;
        // The parts run concurrently, so one that waits for a long command does not keep the others' keys locked.
        let commits = parts.iter().map(|part| async move {
            let epoch = held.epoch_of(part.partition, &LockScope::nothing()).ok_or(Rejection::Interrupted)?;
            let replies = self.execute_part(caller, held, part, epoch, None).await;
            self.release_partition(held, part.partition).await;
            replies.map_err(|_| Rejection::Interrupted)
        });
        join_all(commits).await.into_iter().collect()
    }

    /// Executes parts that have no scripts, and returns each one's replies. Their keyspace notifications are named after
    /// `on_behalf_of`, if it is given. A transaction that can be undone gets the locks that it lacks, if they are free.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call(
        &self,
        caller: Caller,
        held: &HeldLocks,
        parts: &[Transaction<'_>],
        mode: CallMode,
        on_behalf_of: Option<CommandId>,
    ) -> Result<Vec<TransactionReplies>, CallError> {
        if !held.pin() {
            return Err(CallError::Rejected(Rejection::ClusterDown));
        }
        let result = match parts {
            [part]
                if matches!(mode, CallMode::Force | CallMode::Replicate) && is_unlocked_scan(held, part) =>
            {
                self.scan(caller, held, part).await
            }
            _ => self.call_pinned(caller, held, parts, mode, on_behalf_of).await,
        };
        held.renew();
        result
    }

    async fn call_pinned(
        &self,
        caller: Caller,
        held: &HeldLocks,
        parts: &[Transaction<'_>],
        mode: CallMode,
        on_behalf_of: Option<CommandId>,
    ) -> Result<Vec<TransactionReplies>, CallError> {
        let mut epochs = Vec::with_capacity(parts.len());
        for part in parts {
            let scope = part.scope(false);
            let epoch = match held.epoch_of(part.partition, &scope) {
                None if held.can_undo() => self.lock_scope(held, part.partition, &scope, 0).await.ok(),
                epoch => epoch,
            };
            epochs.push(epoch.ok_or(CallError::NotLocked)?);
        }
        for (part, epoch) in
            parts.iter().zip(&epochs).filter(|_| matches!(mode, CallMode::Check | CallMode::Run))
        {
            loop {
                match self.check_part(caller, part, *epoch).await {
                    Ok(true) => break,
                    Ok(false) => return Err(CallError::WatchChanged),
                    Err(Rejection::Wait) => self.wait_for_release(part.partition).await,
                    Err(rejection) => return Err(CallError::Rejected(rejection)),
                }
            }
        }
        if mode == CallMode::Check {
            return Ok(Vec::new());
        }
        let calls = parts.iter().zip(epochs).map(|(part, epoch)| async move {
            self.execute_part(caller, held, part, epoch, on_behalf_of).await.map_err(|rejection| {
                if parts.len() == 1 { call_error(rejection) } else { CallError::Interrupted }
            })
        });
        join_all(calls).await.into_iter().collect()
    }

    /// Executes a SCAN under a lock that ends with it. SCAN promises no snapshot, but must not see writes that may be undone.
    async fn scan(
        &self,
        caller: Caller,
        held: &HeldLocks,
        part: &Transaction<'_>,
    ) -> Result<Vec<TransactionReplies>, CallError> {
        let scope = part.scope(false);
        let locked = self.lock_scope(held, part.partition, &scope, self.deadline_us(SCAN_WAIT)).await;
        let epoch = locked.map_err(|_| CallError::NotLocked)?;
        let replies = self.execute_part(caller, held, part, epoch, None).await;
        held.unlock_scope(part.partition, &scope);
        Ok(vec![replies.map_err(call_error)?])
    }

    /// Checks a part's watched keys and the memory budget. Returns false if a watched key has changed.
    async fn check_part(
        &self,
        caller: Caller,
        part: &Transaction<'_>,
        epoch: Epoch,
    ) -> Result<bool, Rejection> {
        match self.execute_steps(caller, part, Steps::Check(epoch)).await {
            // The check changes nothing, so a reply that was suppressed leaves no doubt.
            Err(rejection) if rejection.was_executed() => Err(Rejection::ClusterDown),
            result => result.map(|replies| replies.is_some()),
        }
    }

    async fn execute_part(
        &self,
        caller: Caller,
        held: &HeldLocks,
        part: &Transaction<'_>,
        epoch: Epoch,
        on_behalf_of: Option<CommandId>,
    ) -> Result<TransactionReplies, Rejection> {
        if part.commands.iter().any(|command| command.call.spec.may_write()) {
            held.record_write(part.partition);
        }
        // A command on all keys sees the partition as a colocated tenant's does.
        let is_on_all_keys =
            part.commands.iter().any(|command| KeyspaceCommand::is_on_all_keys(command.call.spec.id))
                && part.keys().next().is_none();
        let caller = Caller { is_colocated: caller.is_colocated || is_on_all_keys, ..caller };
        // Of those commands, only a flush changes anything, and that is never undone.
        let undo_in = Some(held).filter(|held| held.can_undo() && !is_on_all_keys);
        let steps = Steps::Call { epoch, on_behalf_of, undo_in };
        self.execute_steps(caller, part, steps).await?.ok_or(Rejection::Interrupted)
    }
}

fn call_error(rejection: Rejection) -> CallError {
    if rejection.was_executed() { CallError::Interrupted } else { CallError::Rejected(rejection) }
}

fn is_unlocked_scan(held: &HeldLocks, part: &Transaction<'_>) -> bool {
    matches!(part.commands, [only] if only.call.spec.id == CommandId::Scan)
        && part.watched.is_empty()
        && held.can_undo()
        && held.epoch_of(part.partition, &part.scope(false)).is_none()
}
