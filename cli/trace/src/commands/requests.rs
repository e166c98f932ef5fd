//! Converts matched accesses into requests, with each key's size, TTL and miss cost.
//!
//! A miss becomes a request at its write, because only that has the size and the cost. If the trace names the clients, a node's own
//! cost meter times the misses, so that batches, nested rebuilds and index keys count as they do on a node.

use predis_policy::{CostMeter, MissCost, Write, WriteKind};

use super::actions::Expiry;
use super::keys::{KeyState, Keys, Presence};
use super::matching::{Matched, Role};
use super::{Action, Outcome};
use crate::{Operation, Request, saturating_u32};

/// A lock holds only its owner's token. A larger value that is stored with SET NX is data.
const MAX_LOCK_BYTES: u32 = 64;

/// Follows the keys of a trace.
#[derive(Debug, Default)]
pub(super) struct Converter {
    keys: Keys,
    meter: CostMeter,
    /// The keys that the current command has missed.
    missed: Vec<u64>,
    began_us: Option<u64>,
}

/// What an access amounts to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Meaning {
    /// A cache needs to know nothing of it.
    Nothing,
    /// It is the write that completes a read.
    Rebuild,
    Plain(Operation),
}

impl KeyState {
    fn set_expiry(&mut self, expiry: Expiry, now_ms: u32) {
        match expiry {
            Expiry::Keep => {}
            Expiry::Never => (self.ttl_ms, self.expire_at_ms) = (0, 0),
            Expiry::After(ttl_ms) => {
                self.ttl_ms = saturating_u32(ttl_ms).max(1);
                self.expire_at_ms = now_ms.checked_add(self.ttl_ms).unwrap_or(0);
            }
        }
    }

    fn is_present(&self) -> bool {
        matches!(self.presence, Presence::Present | Presence::Locked)
    }
}

impl Converter {
    /// Returns the request that an access amounts to, if any.
    pub(super) fn convert(&mut self, matched: Matched) -> Option<Request> {
        let Matched { access, hash, .. } = &matched;
        let now_ms = saturating_u32((access.at_us - *self.began_us.get_or_insert(access.at_us)) / 1_000);
        let mut state = self.keys.get(*hash, &access.key);
        if state.is_present() && (1..=now_ms).contains(&state.expire_at_ms) {
            state.presence = Presence::Absent;
        }
        let was_unseen = state.presence == Presence::Unseen;
        let meaning = match access.action {
            Action::Read(outcome) => self.read(&matched, outcome, &mut state),
            Action::Write { kind: WriteKind::IfAbsent, .. } if state.is_present() => Meaning::Nothing,
            Action::Write { kind, size_bytes, expiry } => {
                let meaning = self.write(&matched, kind, size_bytes, &mut state);
                state.set_expiry(expiry, now_ms);
                meaning
            }
            Action::Expire(expiry) => {
                state.set_expiry(expiry, now_ms);
                Meaning::Plain(Operation::Expire)
            }
            Action::Delete => {
                state.presence = Presence::Absent;
                Meaning::Plain(Operation::Delete)
            }
        };
        self.keys.set(*hash, state);
        if state.is_own && matches!(access.action, Action::Write { .. } | Action::Expire(_)) {
            self.keys.set_example(&access.key, state);
        }
        if !access.has_more && !self.missed.is_empty() {
            self.meter.note_batch(self.missed.iter().copied(), access.at_us);
            self.missed.clear();
        }

        let operation = match meaning {
            Meaning::Nothing => return None,
            Meaning::Rebuild => Operation::Read,
            Meaning::Plain(operation) => operation,
        };
        let ttl_ms = Some(u64::from(state.ttl_ms)).filter(|ttl_ms| *ttl_ms > 0);
        // A key that was stored before the trace began has used up an unknown part of its TTL.
        let is_older = was_unseen && meaning == Meaning::Plain(Operation::Read);
        Some(Request {
            time_ms: access.at_us / 1_000,
            size_bytes: state.size_bytes.into(),
            cost_us: (state.cost.is_known() && operation == Operation::Read).then(|| state.cost.own_micros()),
            miss_cost: state.cost,
            ttl_ms: ttl_ms.map(|ttl_ms| if is_older { 1 + hash % ttl_ms } else { ttl_ms }),
            operation,
            was_rebuilt: meaning == Meaning::Rebuild,
            key: matched.access.key,
        })
    }

    fn read(&mut self, matched: &Matched, outcome: Outcome, state: &mut KeyState) -> Meaning {
        let Matched { access, hash, role, is_followed_by_read } = matched;
        let is_hit = match outcome {
            Outcome::Hit(size_bytes) => {
                state.size_bytes = saturating_u32(size_bytes);
                true
            }
            Outcome::Miss => false,
            Outcome::Unknown if state.presence == Presence::Absent => false,
            // An index key is also written again when only its result was missed. The read of the result shows that it was found.
            Outcome::Unknown if state.cost.is_index() && *is_followed_by_read => true,
            Outcome::Unknown => *role == Role::None,
        };
        if is_hit {
            self.meter.note_hit(*hash, state.cost, access.client, access.at_us);
            match state.presence {
                // A client reads its lock to release it, and takes it only after a miss.
                Presence::Locked if outcome == Outcome::Unknown && state.size_bytes <= MAX_LOCK_BYTES => {
                    return Meaning::Nothing;
                }
                Presence::Absent => (state.presence, state.expire_at_ms) = (Presence::Present, 0),
                Presence::Unseen => state.presence = Presence::Present,
                Presence::Present | Presence::Locked | Presence::Awaited => {}
            }
            return Meaning::Plain(Operation::Read);
        }
        if matches!(role, Role::Miss | Role::Wait) {
            self.meter.note_miss(*hash, access.client, access.at_us);
            self.missed.push(*hash);
        }
        match role {
            Role::Miss => {
                state.presence = Presence::Awaited;
                Meaning::Nothing
            }
            Role::Repeated => Meaning::Nothing,
            _ => Meaning::Plain(Operation::Lookup),
        }
    }

    fn write(
        &mut self,
        matched: &Matched,
        kind: WriteKind,
        size_bytes: u64,
        state: &mut KeyState,
    ) -> Meaning {
        let Matched { access, hash, role, .. } = matched;
        let is_awaited = state.presence == Presence::Awaited;
        let write = Write {
            hash: *hash,
            key: &access.key,
            size_bytes: size_bytes as usize,
            kind,
            client: access.client,
            now_us: access.at_us,
        };
        // A result is written without a read of its own when its index key was missed, whether or not the cache still has it.
        let is_creation = !state.is_present() || state.cost.is_behind_index() && kind == WriteKind::Replace;
        state.cost = match (access.client, role) {
            (Some(_), _) if is_creation => self.meter.note_creation(&write),
            (Some(_), _) => self.meter.note_change(&write, state.cost),
            // The meter tells keys apart by their names and their clients, which an access log lacks.
            (None, Role::Fill(wait_us)) if is_awaited => MissCost::from_micros((*wait_us).into()),
            (None, _) if state.is_own => state.cost,
            (None, _) => MissCost::UNKNOWN,
        };
        let size_bytes = saturating_u32(size_bytes);
        if is_creation {
            state.cost = self.keys.note_creation(&access.key, state.cost);
            state.set_expiry(Expiry::Never, 0);
        }
        state.size_bytes = match kind {
            _ if *role == Role::Addition => state.size_bytes.saturating_add(size_bytes),
            // Any other update may overwrite as much as it adds.
            WriteKind::Update | WriteKind::Count if !is_creation => state.size_bytes.max(size_bytes),
            _ => size_bytes,
        };
        state.is_own = true;
        state.presence =
            if kind == WriteKind::IfAbsent && !is_awaited { Presence::Locked } else { Presence::Present };
        if is_awaited || is_creation && state.cost.is_behind_index() {
            Meaning::Rebuild
        } else {
            Meaning::Plain(Operation::Write)
        }
    }
}
