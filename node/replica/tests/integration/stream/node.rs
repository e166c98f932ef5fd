//! One node as it has the partition: its copy and what it does with it. What decides is the real code.
//!
//! ```text
//! Agreed --apply: replica_transition--> Copy { Lead | Follow, data }      Message --hear--> Ack
//! ```
//! `history` is what the copy should be: every change that made it, in order. It is carried beside the data, by
//! pages too, and decides nothing.

use super::agreed::Agreed;
use predis_replica::{
    Ack, Cursor, Follow, Freshness, Lead, Members, Ownership, PageHead, Part, ReplicaSummary,
    ReplicaTransition, Role, StreamConfig, may_replicate, replica_transition,
};
use predis_types::{Epoch, Replica, TenantId};
use std::collections::BTreeMap;

/// What is made wrong on purpose, besides planted bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mutation {
    None,
    /// A copy goes on though the partition began anew in between.
    LostIgnored,
    /// A copy goes on only if its node has heard that it was in sync.
    OnlyIfHeard,
    /// Every replica's copy goes on when one's does.
    AllRecovered,
    /// A copy goes on behind the others though it may show what is not committed.
    DirtyGoesOn,
    /// A replica takes what comes late from an earlier session.
    LateTaken,
    /// A primary takes an answer of an earlier session for one of this.
    LateAnswered,
    /// A replica takes in what a primary says that has applied more than it.
    AheadTaken,
    /// A primary is not told that the outcome of what it proposed is unknown.
    OutcomeNotTold,
    /// A primary steps aside though somebody was told of what only it has.
    ToldIgnored,
    /// A primary that has asked to step aside goes on until that is agreed on.
    AsideGoesOn,
    /// It stops, but goes on to answer for what it had done before.
    AsideAnswers,
}

/// A change of one key; the partition's `lost` at that time tells generations apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    pub lost: u64,
    /// Whether somebody was told of it at once.
    pub told: bool,
    pub key: u64,
    /// `None`: it is removed.
    pub value: Option<u64>,
}

/// Keys and values.
pub type Data = BTreeMap<u64, u64>;

pub fn apply_to(data: &mut Data, change: Change) {
    match change.value {
        Some(value) => data.insert(change.key, value),
        None => data.remove(&change.key),
    };
}

/// A page of a copy.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Page {
    pub entries: Vec<(u64, u64)>,
    pub next: Option<u64>,
    history: Vec<Change>,
}

/// What a primary tells a replica, on its way.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    pub from: Replica,
    pub to: Replica,
    /// How much of the agreed log the sender had applied.
    pub applied: usize,
    pub part: Part<Vec<Change>>,
    pub page: Option<Page>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Stream {
    Lead(Lead<Vec<Change>>),
    Follow(Follow<Vec<Change>>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Copy {
    pub stream: Stream,
    /// Whether it shows only what is committed, as a replica.
    pub fresh: Freshness,
    pub data: Data,
    pub history: Vec<Change>,
    pub lost: u64,
    /// From which key on a copy in the making has nothing yet.
    cursor: u64,
    /// Stopped, with everything at everybody in sync, to be given away.
    pub drained: bool,
    /// Stopped, to be given up, with whatever only it has.
    pub aside: bool,
}

impl Copy {
    fn new(stream: Stream, lost: u64) -> Copy {
        let fresh = Freshness::default();
        let (data, history) = (Data::new(), Vec::new());
        Copy { stream, fresh, data, history, lost, cursor: 0, drained: false, aside: false }
    }

    pub fn epoch(&self) -> Epoch {
        match &self.stream {
            Stream::Lead(lead) => lead.epoch(),
            Stream::Follow(follow) => follow.epoch(),
        }
    }

    pub fn is_whole(&self) -> bool {
        matches!(&self.stream, Stream::Lead(_)) || self.following().is_some_and(Follow::is_whole)
    }

    pub fn lead(&self) -> Option<&Lead<Vec<Change>>> {
        if let Stream::Lead(lead) = &self.stream { Some(lead) } else { None }
    }

    pub fn lead_mut(&mut self) -> Option<&mut Lead<Vec<Change>>> {
        if let Stream::Lead(lead) = &mut self.stream { Some(lead) } else { None }
    }

    pub fn following(&self) -> Option<&Follow<Vec<Change>>> {
        if let Stream::Follow(follow) = &self.stream { Some(follow) } else { None }
    }

    /// What its data would be if it became primary now: what made it, and what is in its log.
    pub fn everything(&self, me: Replica) -> Vec<Change> {
        let mut all = self.history.clone();
        if let Some(follow) = self.following() {
            let (_, behind, _) = follow.clone().promote(me, Epoch(u64::MAX), Members::default(), 0);
            all.extend(behind);
        }
        all
    }

    /// What it takes for committed.
    pub fn settled(&self) -> &[Change] {
        match &self.stream {
            Stream::Lead(lead) => &self.history[..lead.committed().0 as usize],
            Stream::Follow(_) => &self.history,
        }
    }

    fn take(&mut self, change: Change) {
        apply_to(&mut self.data, change);
        self.history.push(change);
    }

    fn held(&self) -> ReplicaSummary {
        let role = match self.stream {
            Stream::Lead(_) => Role::Primary { drained: self.drained },
            Stream::Follow(_) => Role::Replica,
        };
        let clean = self.following().is_some_and(|follow| self.fresh.is_clean(follow));
        ReplicaSummary { epoch: self.epoch(), lost: self.lost, whole: self.is_whole(), clean, role }
    }

    /// A page from a key on, of no more than `limit` keys.
    fn page(&self, from: u64, limit: usize) -> Page {
        let mut keys = self.data.range(from..);
        let entries = keys.by_ref().take(limit).map(|(&key, &value)| (key, value)).collect();
        Page { entries, next: keys.next().map(|(&key, _)| key), history: self.history.clone() }
    }
}

/// A process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    pub life: Replica,
    /// How much of the agreed log it has applied.
    pub applied: usize,
    /// Who leads, by that.
    pub owner: Ownership,
    pub copy: Option<Copy>,
    /// Whether it may acknowledge anything.
    pub lease: bool,
}

impl Node {
    /// A process that has nothing yet.
    pub fn new(life: Replica, applied: usize) -> Node {
        Node { life, applied, owner: Ownership::default(), copy: None, lease: true }
    }

    /// What a replica's whole copy has, if it has one, and of which generation.
    pub fn received(&self) -> Option<(Vec<Change>, u64)> {
        let copy = self.copy.as_ref().filter(|copy| copy.following().is_some() && copy.is_whole())?;
        Some((copy.everything(self.life), copy.lost))
    }

    pub fn lead(&self) -> Option<&Lead<Vec<Change>>> {
        self.copy.as_ref()?.lead()
    }

    pub fn lead_mut(&mut self) -> Option<&mut Lead<Vec<Change>>> {
        self.copy.as_mut()?.lead_mut()
    }

    /// Applies an agreed state; `heard` tells whether it was in sync by the one that it applied before.
    pub fn apply(&mut self, state: &Agreed, heard: bool, mutation: Mutation, config: StreamConfig) {
        let (members, me) = (state.members(), self.life);
        let held = self
            .copy
            .as_ref()
            .map(Copy::held)
            .map(|held| mutated(held, heard || state.owner.primary.is_none(), mutation, &members));
        let (epoch, lost) = (state.owner.epoch, members.lost);
        self.owner = state.owner;
        match (replica_transition(me, held.as_ref(), &state.owner, &members), self.copy.take()) {
            (ReplicaTransition::None | ReplicaTransition::Discard, _) => {}
            (ReplicaTransition::Primary { empty: true }, _) => {
                let lead = Lead::new(me, epoch, members, 0, config);
                self.copy = Some(Copy::new(Stream::Lead(lead), lost));
            }
            (ReplicaTransition::Replica { empty: true }, _) => {
                self.copy = Some(Copy::new(Stream::Follow(Follow::new(epoch, config)), lost));
            }
            (ReplicaTransition::Keep, Some(mut copy)) => {
                if let Stream::Lead(lead) = &mut copy.stream {
                    lead.observed(members, 0);
                }
                self.copy = Some(copy);
            }
            (ReplicaTransition::Primary { empty: false }, Some(copy)) => {
                let (lead, behind) = match copy.stream {
                    Stream::Lead(lead) => (lead.again(epoch, members, 0), Vec::new()),
                    Stream::Follow(follow) => {
                        let (lead, behind, _) = follow.promote(me, epoch, members, 0);
                        (lead, behind)
                    }
                };
                let mut copy =
                    Copy { stream: Stream::Lead(lead), lost, drained: false, aside: false, ..copy };
                behind.into_iter().for_each(|change| copy.take(change));
                self.copy = Some(copy);
            }
            (ReplicaTransition::Replica { empty: false }, Some(copy)) => {
                let follow = match copy.stream {
                    Stream::Lead(lead) => lead.retire(epoch),
                    Stream::Follow(follow) => follow.again(epoch),
                };
                let fresh = copy.fresh.again(follow.applied());
                self.copy = Some(Copy {
                    stream: Stream::Follow(follow),
                    fresh,
                    lost,
                    drained: false,
                    aside: false,
                    ..copy
                });
            }
            (
                ReplicaTransition::Keep
                | ReplicaTransition::Primary { .. }
                | ReplicaTransition::Replica { .. },
                None,
            ) => {
                unreachable!("what is not there cannot go on")
            }
        }
    }

    /// Changes a key, as the primary.
    pub fn append(&mut self, key: u64, value: Option<u64>, told: bool, mutation: Mutation) {
        if let Some(copy) = &mut self.copy {
            let change = Change { lost: copy.lost, told, key, value };
            copy.take(change);
            if let Some(lead) = copy.lead_mut() {
                lead.append(0, |row| row.push(change));
                if told && mutation != Mutation::ToldIgnored {
                    lead.told();
                }
            }
        }
    }

    /// What to tell a replica, in entries and keys of a page.
    pub fn message(&mut self, to: Replica, (room, page_keys): (usize, usize)) -> Option<Message> {
        let (from, applied) = (self.life, self.applied);
        let copy = self.copy.as_mut()?;
        let part = copy.lead_mut()?.part(to, room)?;
        let page = part.page.map(|head| copy.page(head.from.position, page_keys));
        if let (Some(head), Some(page)) = (part.page, &page) {
            copy.lead_mut()?.page_ends(to, head, page.next.map(cursor));
        }
        Some(Message { from, to, applied, part, page })
    }

    /// Whether it would take a message in at all, now.
    pub fn hears(&self, message: &Message, mutation: Mutation) -> bool {
        let follows = self.copy.as_ref().is_some_and(|copy| copy.following().is_some());
        self.life == message.to
            && (self.applied >= message.applied || mutation == Mutation::AheadTaken)
            && may_replicate(&self.owner, message.from, message.part.epoch)
            && follows
    }

    /// Takes a message in; `None`: it is not for it. Tells also whether it began empty.
    pub fn hear(&mut self, message: &Message, mutation: Mutation) -> Option<(Ack, bool)> {
        let copy = self.copy.as_mut()?;
        let Stream::Follow(follow) = &mut copy.stream else { return None };
        let session = if mutation == Mutation::LateTaken { 0 } else { message.part.session };
        let received = follow.receive(&Part { session, ..message.part.clone() });
        let whole = follow.is_whole();
        if received.begin_empty {
            (copy.data, copy.history, copy.cursor) = (Data::new(), Vec::new(), 0);
        }
        for change in received.apply {
            if whole {
                copy.take(change);
            } else if change.key < copy.cursor {
                apply_to(&mut copy.data, change);
            }
        }
        if let (true, Some(head), Some(page)) = (received.page, message.part.page, &message.page) {
            copy.turn(head, page);
        }
        let Stream::Follow(follow) = &copy.stream else { return None };
        copy.fresh.heard(&message.part, follow, None);
        let ack = follow.ack();
        let session = if mutation == Mutation::LateTaken { message.part.session } else { ack.session };
        Some((Ack { session, ..ack }, received.begin_empty))
    }
}

impl Copy {
    /// Takes a page up.
    fn turn(&mut self, head: PageHead, page: &Page) {
        self.data.extend(page.entries.iter().copied());
        if let Stream::Follow(follow) = &mut self.stream {
            follow.took(head, page.next.is_none());
            self.cursor = page.next.unwrap_or(0);
            if follow.is_whole() {
                self.history.clone_from(&page.history);
            }
        }
    }
}

fn cursor(position: u64) -> Cursor {
    Cursor { tenant: TenantId(0), position }
}

fn mutated(held: ReplicaSummary, heard: bool, mutation: Mutation, members: &Members) -> ReplicaSummary {
    match mutation {
        Mutation::AllRecovered if members.recovered => ReplicaSummary { lost: members.lost, ..held },
        Mutation::LostIgnored => ReplicaSummary { lost: members.lost, ..held },
        Mutation::OnlyIfHeard => ReplicaSummary { whole: held.whole && heard, clean: false, ..held },
        Mutation::DirtyGoesOn => ReplicaSummary { clean: held.whole, ..held },
        _ => held,
    }
}
