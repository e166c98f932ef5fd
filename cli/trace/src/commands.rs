//! Turns the commands that a cache has received into the requests that its application would make of any cache.
//!
//! ```text
//!   GET k (miss) ... SET k    -->  Read of k, with the size of the SET and the time between them as its cost
//!   GET k (miss), no write    -->  Lookup of k
//!   SET k without a miss      -->  Write of k
//! ```
//! A miss is known only at its write, so it holds back the requests after it. That keeps them in order.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, Flag};

use super::{Operation, Request};

/// A write that comes later than this after a miss is not taken for its result. A node has the same limit.
const MAX_WAIT_US: u64 = 30_000_000;

/// The maximum number of requests that are held back.
const MAX_HELD_REQUESTS: usize = 1 << 18;

/// With fewer misses, nothing can be said about a log.
const MIN_MISSES: u64 = 100;

/// A log looks like a sample if fewer than one in this many misses is followed by its write.
const MISSES_PER_WRITE: u64 = 4;

/// What a command does to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// It has found a value of this size.
    Hit(u64),
    /// It has found no value.
    Miss,
    /// It reads the key, with an unknown result.
    Read,
    /// It stores a value of this size.
    Replace(u64),
    /// It adds this many bytes to a value, or overwrites them.
    Update(u64),
    Delete,
}

impl Action {
    /// Returns what a command does, in order. `size_bytes` is that of the value for a hit, and otherwise that of the arguments.
    pub(super) fn of(
        spec: &CommandSpec,
        is_hit: Option<bool>,
        size_bytes: u64,
    ) -> impl Iterator<Item = Action> + use<> {
        use CommandId::*;
        let action = match (spec.id, is_hit) {
            (_, Some(true)) => Some(Action::Hit(size_bytes)),
            (_, Some(false)) => Some(Action::Miss),
            (Set | Setex | Psetex | Setnx | Getset, _) => Some(Action::Replace(size_bytes)),
            (Del | Unlink, _) => Some(Action::Delete),
            // An application asks whether a key exists without meaning to compute it.
            (Exists | Type | Touch | Ttl | Pttl | Expiretime | Pexpiretime, _) => None,
            _ if spec.flags.contains(Flag::Denyoom) => Some(Action::Update(size_bytes)),
            _ => (spec.flags.contains(Flag::Readonly) && !spec.runs_script()).then_some(Action::Read),
        };
        action.into_iter().chain((spec.id == Getdel).then_some(Action::Delete))
    }
}

/// What has been seen of a key.
#[derive(Clone, Copy, Debug, Default)]
struct KeyState {
    /// The size of its last value.
    size_bytes: Option<u64>,
    cost_us: Option<u64>,
    is_deleted: bool,
    /// The number of the request that may wait for its value.
    waiting: Option<u64>,
}

/// A request that has not been taken yet.
#[derive(Debug)]
struct Held {
    request: Request,
    /// The time of the read, while it waits for the key's write.
    waits_since_us: Option<u64>,
}

#[derive(Debug, Default)]
struct Mean {
    sum: u128,
    count: u64,
}

impl Mean {
    fn add(&mut self, value: u64) {
        self.sum += u128::from(value);
        self.count += 1;
    }

    fn get(&self) -> Option<u64> {
        self.sum.checked_div(self.count.into()).map(|mean| mean as u64)
    }
}

/// Matches misses with their writes.
#[derive(Debug, Default)]
pub(super) struct Commands {
    keys: HashMap<Bytes, KeyState>,
    held: VecDeque<Held>,
    /// The number of the first request that is held.
    first_number: u64,
    /// The latest time so far. The commands of several nodes are not quite in order.
    now_us: u64,
    /// A key whose write is not in the log gets the mean size and the mean cost.
    sizes_bytes: Mean,
    costs_us: Mean,
    misses: u64,
}

impl Commands {
    /// Adds the next command.
    pub(super) fn add(&mut self, at_us: u64, key: &[u8], action: Action) {
        self.now_us = self.now_us.max(at_us);
        let (key, mut state) = match self.keys.get_key_value(key) {
            Some((key, state)) => (key.clone(), *state),
            None => (Bytes::copy_from_slice(key), KeyState::default()),
        };
        let stored_bytes = state.size_bytes.filter(|_| !state.is_deleted);
        let may_have_missed = action == Action::Miss || action == Action::Read && stored_bytes.is_none();
        let operation = match action {
            Action::Hit(size_bytes) => {
                state = KeyState { size_bytes: Some(size_bytes), is_deleted: false, ..state };
                Some(Operation::Read)
            }
            Action::Miss => Some(Operation::Lookup),
            Action::Read => Some(if state.is_deleted { Operation::Lookup } else { Operation::Read }),
            Action::Replace(size_bytes) => self.write(&mut state, at_us, size_bytes),
            // An update may overwrite as much as it adds, so the sizes are not summed.
            Action::Update(size_bytes) => {
                self.write(&mut state, at_us, size_bytes.max(stored_bytes.unwrap_or(0)))
            }
            Action::Delete => {
                state.is_deleted = true;
                Some(Operation::Delete)
            }
        };
        if may_have_missed {
            // Of several misses, only the last gets the write. The earlier ones would miss in any cache of that size.
            self.end_wait(&mut state);
            state.waiting = Some(self.first_number + self.held.len() as u64);
        }
        self.misses += u64::from(action == Action::Miss);
        if let Some(operation) = operation {
            let request = Request {
                time_ms: self.now_us / 1_000,
                key: key.clone(),
                size_bytes: state.size_bytes.or(self.sizes_bytes.get()).unwrap_or(0),
                cost_us: state.cost_us.or(self.costs_us.get()).filter(|_| operation == Operation::Read),
                operation,
            };
            self.held.push_back(Held { request, waits_since_us: may_have_missed.then_some(at_us) });
        }
        self.keys.insert(key, state);
    }

    /// Ends the wait for a key's value. Returns the request that has waited, and the time of its read.
    fn end_wait(&mut self, state: &mut KeyState) -> Option<(&mut Request, u64)> {
        let held = self.held.get_mut(state.waiting.take()?.checked_sub(self.first_number)? as usize)?;
        Some((&mut held.request, held.waits_since_us.take()?))
    }

    /// Records a key's new size. Returns the write's operation, unless it completes a read.
    fn write(&mut self, state: &mut KeyState, at_us: u64, size_bytes: u64) -> Option<Operation> {
        self.sizes_bytes.add(size_bytes);
        *state = KeyState { size_bytes: Some(size_bytes), is_deleted: false, ..*state };
        let read = self.end_wait(state).map(|(read, read_at_us)| (read, at_us.saturating_sub(read_at_us)));
        let Some((read, cost_us)) = read.filter(|(_, cost_us)| *cost_us <= MAX_WAIT_US) else {
            return Some(Operation::Write);
        };
        state.cost_us = Some(cost_us);
        read.operation = Operation::Read;
        read.size_bytes = size_bytes;
        read.cost_us = state.cost_us;
        self.costs_us.add(cost_us);
        None
    }

    /// Returns the next request, unless that still waits for a write. At the end of the log, none does.
    pub(super) fn take(&mut self, is_at_end: bool) -> Option<Request> {
        let may_be_written = |since_us: u64| self.now_us - since_us <= MAX_WAIT_US;
        if self.held.front()?.waits_since_us.is_some_and(may_be_written)
            && !is_at_end
            && self.held.len() < MAX_HELD_REQUESTS
        {
            return None;
        }
        self.first_number += 1;
        self.held.pop_front().map(|held| held.request)
    }

    /// Returns true if so few misses are followed by their writes that the log probably lacks most commands.
    pub(super) fn looks_sampled(&self) -> bool {
        self.misses >= MIN_MISSES && self.costs_us.count < self.misses / MISSES_PER_WRITE
    }
}
