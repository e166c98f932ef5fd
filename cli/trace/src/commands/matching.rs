//! Finds the read that a write answers. A miss shows only at its write, so the accesses after it are held back until then.
//!
//! Where the trace has no replies, a read is taken for a miss if its key is written soon afterwards. A key that is updated without
//! a miss would then get the time since its last hit as its cost, so such a match must be close in time, or in the writer's own
//! commands.

use std::cmp::Ordering;
use std::collections::{HashMap, VecDeque};

use predis_policy::{ClientId, CostMeter, WriteKind};

use super::{Access, Action, Outcome};
use crate::key_hash;

/// The limits on what is held back.
const MAX_HELD_ACCESSES: usize = 1 << 18;
const MAX_HELD_KEY_BYTES: usize = 16 << 20;

/// A read with an unknown outcome is matched with any client's write within this time.
const CLOSE_US: u64 = 2_000_000;

/// Later than that, only its own client's write matches it, after at most this many other accesses of that client.
const CLOSE_ACCESSES: u32 = 32;

/// A client that has missed a key may take a lock and read the key again within this time, even if its CPU is busy.
const RECHECK_US: u64 = 200_000;

/// Its connection serves at most this many accesses meanwhile. After more, the first read was a hit, and the key has been evicted.
const RECHECK_ACCESSES: u32 = 256;

/// The number of a key's last reads among which the writer's own is looked for.
const CANDIDATES: usize = 16;

/// The number of cells for connections. Two in one cell only make a match less likely.
const CLIENT_CELLS: usize = 4096;

/// The part that an access plays in a key's rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    None,
    /// The read that begins the rebuild.
    Miss,
    /// A read right before it, or the writer's read after SET NX. Together they stand for one read, because a cache that had the
    /// key would have got only one.
    Repeated,
    /// Another client's read during the rebuild.
    Wait,
    /// The write that ends the rebuild, this many microseconds after the miss.
    Fill(u32),
    /// One of the writes right after that, with which its client adds the rest of a collection.
    Addition,
}

/// An access whose role is known.
#[derive(Debug)]
pub(super) struct Matched {
    pub(super) access: Access,
    pub(super) hash: u64,
    pub(super) role: Role,
    /// Whether the client's next access is a read.
    pub(super) is_followed_by_read: bool,
}

#[derive(Debug)]
struct Held {
    matched: Matched,
    /// The number of the key's previous read since its last write or hit.
    previous_read: Option<u64>,
    /// The client's number of accesses so far.
    client_accesses: u32,
}

/// The recent activity of a connection.
#[derive(Clone, Copy, Debug, Default)]
struct Activity {
    accesses: u32,
    last_number: Option<u64>,
    /// Its last access, if that has written the result of a rebuild.
    fill: Option<Fill>,
}

#[derive(Clone, Copy, Debug)]
struct Fill {
    hash: u64,
    kind: WriteKind,
    at_us: u64,
}

/// Assigns each access its role.
#[derive(Debug, Default)]
pub(super) struct Matcher {
    held: VecDeque<Held>,
    held_key_bytes: usize,
    /// The number of the first access that is held.
    first_number: u64,
    /// The number of each key's last read that is held, and that may have missed.
    last_reads: HashMap<u64, u64>,
    /// It is allocated when the first client is seen.
    clients: Vec<Activity>,
    /// The latest time so far. The commands of several nodes are not quite in order.
    pub(super) now_us: u64,
}

impl Matcher {
    /// Adds the next access.
    pub(super) fn add(&mut self, mut access: Access) {
        self.now_us = self.now_us.max(access.at_us);
        access.at_us = self.now_us;
        let number = self.first_number + self.held.len() as u64;
        let hash = key_hash(&access.key);
        let client_accesses = access.client.map_or(0, |client| self.note_activity(client, &access, number));
        let sequel = self.sequel_of_fill(&access, hash);
        let previous_read = match access.action {
            _ if sequel.is_some() => None,
            Action::Read(Outcome::Miss | Outcome::Unknown) => self.last_reads.insert(hash, number),
            Action::Expire(_) => None,
            _ => self.last_reads.remove(&hash),
        };
        let role = match (access.action, previous_read) {
            // A counter does not come from the origin.
            (Action::Write { kind, .. }, Some(last_read)) if kind != WriteKind::Count => {
                self.match_write(access.client, client_accesses, last_read).unwrap_or(Role::None)
            }
            _ => sequel.unwrap_or(Role::None),
        };
        if let (Role::Fill(_) | Role::Addition, Action::Write { kind, .. }) = (role, access.action)
            && let Some(client) = access.client
        {
            self.activity_of(client).fill = Some(Fill { hash, kind, at_us: access.at_us });
        }
        self.held_key_bytes += access.key.len();
        let matched = Matched { access, hash, role, is_followed_by_read: false };
        self.held.push_back(Held { matched, previous_read, client_accesses });
    }

    fn activity_of(&mut self, client: ClientId) -> &mut Activity {
        self.clients.resize(CLIENT_CELLS, Activity::default());
        &mut self.clients[client.get() as usize % CLIENT_CELLS]
    }

    /// Returns the role of an access that belongs to the rebuild whose result its client has just written.
    fn sequel_of_fill(&mut self, access: &Access, hash: u64) -> Option<Role> {
        let fill = self.activity_of(access.client?).fill.take();
        let fill = fill.filter(|fill| fill.hash == hash && access.at_us - fill.at_us <= RECHECK_US)?;
        match (fill.kind, access.action) {
            // Another client may have been faster, so Django's `get_or_set` reads what has been stored.
            (WriteKind::IfAbsent, Action::Read(_)) => Some(Role::Repeated),
            (WriteKind::Update, Action::Write { kind: WriteKind::Update, .. }) => Some(Role::Addition),
            _ => None,
        }
    }

    /// Records a client's access, and returns how many it has made.
    fn note_activity(&mut self, client: ClientId, access: &Access, number: u64) -> u32 {
        let activity = self.activity_of(client);
        activity.accesses = activity.accesses.wrapping_add(1);
        let (accesses, last_number) = (activity.accesses, activity.last_number.replace(number));
        if let Some(index) = last_number.and_then(|number| self.index_of(number)) {
            let last = &mut self.held[index].matched;
            last.is_followed_by_read =
                matches!(access.action, Action::Read(_)) && last.access.client == access.client;
        }
        accesses
    }

    fn index_of(&self, number: u64) -> Option<usize> {
        number.checked_sub(self.first_number).map(|index| index as usize)
    }

    /// Gives the reads before a write their roles. Returns the write's, or `None` if it answers no read.
    fn match_write(
        &mut self,
        writer: Option<ClientId>,
        writer_accesses: u32,
        last_read: u64,
    ) -> Option<Role> {
        let earlier = |index: &usize| self.index_of(self.held[*index].previous_read?);
        let newest_first: Vec<usize> =
            std::iter::successors(self.index_of(last_read), earlier).take(CANDIDATES).collect();
        let read = |position: usize| &self.held[newest_first[position]].matched.access;
        let wait_us = |position: usize| self.now_us - read(position).at_us;
        let is_own = |position: usize| writer.is_some() && read(position).client == writer;

        // A pool may move a request to another connection, so the last read stands in for the writer's own.
        let own =
            (0..newest_first.len()).find(|position| is_own(*position) && wait_us(*position) <= CLOSE_US);
        let chosen = own.or((!newest_first.is_empty()).then_some(0))?;
        let is_certain = read(chosen).action == Action::Read(Outcome::Miss);
        let accesses_at = |position: usize| self.held[newest_first[position]].client_accesses;
        let accesses_between = writer_accesses.wrapping_sub(accesses_at(chosen));
        let is_close = wait_us(chosen) <= CLOSE_US || is_own(chosen) && accesses_between <= CLOSE_ACCESSES;
        if wait_us(chosen) > CostMeter::MAX_WAIT_US || !is_certain && !is_close {
            return None;
        }
        let is_repeated = !is_certain
            && chosen + 1 < newest_first.len()
            && wait_us(chosen + 1) - wait_us(chosen) <= RECHECK_US
            && (read(chosen + 1).client != read(chosen).client
                || accesses_at(chosen).wrapping_sub(accesses_at(chosen + 1)) <= RECHECK_ACCESSES);
        let fill = Role::Fill(wait_us(chosen) as u32);

        for (position, index) in newest_first.iter().enumerate().take(chosen + 1 + usize::from(is_repeated)) {
            self.held[*index].matched.role = match position.cmp(&chosen) {
                Ordering::Less => Role::Wait,
                Ordering::Equal => Role::Miss,
                Ordering::Greater => Role::Repeated,
            };
        }
        Some(fill)
    }

    /// Returns the next access, unless a write may still change its role. At the end of the trace, none can.
    pub(super) fn take(&mut self, is_at_end: bool) -> Option<Matched> {
        let is_full = self.held.len() >= MAX_HELD_ACCESSES || self.held_key_bytes >= MAX_HELD_KEY_BYTES;
        let Matched { access, hash, .. } = &self.held.front()?.matched;
        let may_have_missed = matches!(access.action, Action::Read(Outcome::Miss | Outcome::Unknown));
        if may_have_missed && self.now_us - access.at_us <= CostMeter::MAX_WAIT_US && !is_full && !is_at_end {
            return None;
        }
        if self.last_reads.get(hash) == Some(&self.first_number) {
            self.last_reads.remove(hash);
        }
        self.held_key_bytes -= access.key.len();
        self.first_number += 1;
        self.held.pop_front().map(|held| held.matched)
    }
}
