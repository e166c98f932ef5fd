//! Plain models of the policies that count uses. Know nothing of the crate.

use std::collections::BTreeMap;

use super::Model;

/// LFU: uses, then the time of the last one.
#[derive(Default)]
pub(super) struct Counts {
    list: Vec<Counted>,
    time: u64,
}

struct Counted {
    key: u64,
    cost: u64,
    uses: u64,
    last: u64,
}

impl Model for Counts {
    fn entries(&self) -> Vec<(u64, u64)> {
        self.list.iter().map(|entry| (entry.key, entry.cost)).collect()
    }
    fn insert(&mut self, key: u64, cost: u64, _: u64) {
        self.time += 1;
        self.list.push(Counted { key, cost, uses: 1, last: self.time });
    }
    fn hit(&mut self, key: u64) {
        self.time += 1;
        for entry in self.list.iter_mut().filter(|entry| entry.key == key) {
            (entry.uses, entry.last) = (entry.uses + 1, self.time);
        }
    }
    fn resize(&mut self, key: u64, cost: u64) {
        self.list.iter_mut().filter(|entry| entry.key == key).for_each(|entry| entry.cost = cost);
    }
    fn remove(&mut self, key: u64) {
        self.list.retain(|entry| entry.key != key);
    }
    fn evict(&mut self, _: u64) -> Option<u64> {
        let least = self.list.iter().min_by_key(|entry| (entry.uses, entry.last))?.key;
        self.remove(least);
        Some(least)
    }
    fn clear(&mut self) {
        self.list.clear();
    }
}

/// Where W-TinyLFU has an entry.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    Window,
    Probation,
    Protected,
}

/// W-TinyLFU: all entries in the order in which they go, and how often those that left were used.
#[derive(Default)]
pub(super) struct Admission {
    list: Vec<(Part, Counted)>,
    left: BTreeMap<u64, u64>,
    /// Uses since all counts were halved.
    seen: u64,
    /// Those that count only with the next entry that comes or goes.
    unseen: u64,
}

impl Admission {
    fn used(&self, part: Part) -> u64 {
        self.list.iter().filter(|(its, _)| *its == part).map(|(_, entry)| entry.cost).sum()
    }
    fn next(&self, part: Part) -> Option<usize> {
        self.list.iter().position(|(its, _)| *its == part)
    }
    /// To the end of another part.
    fn moves(&mut self, at: usize, part: Part) {
        let (_, entry) = self.list.remove(at);
        self.list.push((part, entry));
    }
    fn halve_in_time(&mut self) {
        self.seen += std::mem::take(&mut self.unseen);
        if self.seen >= 10 * (self.list.len() as u64).max(1) {
            self.seen = 0;
            self.list.iter_mut().for_each(|(_, entry)| entry.uses /= 2);
            self.left.values_mut().for_each(|uses| *uses /= 2);
        }
    }
    fn goes(&mut self, at: usize) -> Option<u64> {
        let (_, gone) = self.list.remove(at);
        let left = self.left.entry(gone.key).or_default();
        *left = gone.uses.max(*left);
        Some(gone.key)
    }
}

impl Model for Admission {
    fn entries(&self) -> Vec<(u64, u64)> {
        self.list.iter().map(|(_, entry)| (entry.key, entry.cost)).collect()
    }
    fn insert(&mut self, key: u64, cost: u64, budget: u64) {
        self.unseen += 1;
        self.halve_in_time();
        let total: u64 = self.list.iter().map(|(_, entry)| entry.cost).sum();
        let early = self.used(Part::Window) > budget / 100 && total + cost <= budget;
        let uses = 15.min(self.left.get(&key).unwrap_or(&0) + 1);
        let part = if early { Part::Probation } else { Part::Window };
        self.list.push((part, Counted { key, cost, uses, last: 0 }));
    }
    fn hit(&mut self, key: u64) {
        self.unseen += 1;
        if let Some(at) = self.list.iter().position(|(_, entry)| entry.key == key) {
            let entry = &mut self.list[at].1;
            entry.uses = 15.min(entry.uses + 1);
            self.moves(at, if self.list[at].0 == Part::Window { Part::Window } else { Part::Protected });
        }
    }
    fn resize(&mut self, key: u64, cost: u64) {
        let found = self.list.iter_mut().filter(|(_, entry)| entry.key == key);
        found.for_each(|(_, entry)| entry.cost = cost);
    }
    fn remove(&mut self, key: u64) {
        self.list.retain(|(_, entry)| entry.key != key);
    }
    fn evict(&mut self, budget: u64) -> Option<u64> {
        if self.list.is_empty() {
            return None;
        }
        self.halve_in_time();
        while self.used(Part::Protected) > (budget - budget / 100) / 5 * 4 {
            self.moves(self.next(Part::Protected)?, Part::Probation);
        }
        if self.next(Part::Probation).is_none()
            && let Some(at) = self.next(Part::Protected)
        {
            self.moves(at, Part::Probation);
        }
        let Some(old) = self.next(Part::Probation) else { return self.goes(0) };
        if self.used(Part::Window) <= budget / 100 {
            return self.goes(old);
        }
        let new = self.next(Part::Window)?;
        if self.list[new].1.uses <= self.list[old].1.uses {
            return self.goes(new);
        }
        let gone = self.list[old].1.key;
        self.moves(new, Part::Probation);
        self.goes(self.list.iter().position(|(_, entry)| entry.key == gone)?)
    }
    fn clear(&mut self) {
        self.list.clear();
        self.left.clear();
        self.unseen = 0;
    }
}
