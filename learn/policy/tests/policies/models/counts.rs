//! Reference models of the policies that count accesses.

use std::collections::BTreeMap;

use super::Model;

/// LFU orders by the number of accesses, and then by the time of the last one.
#[derive(Default)]
pub(super) struct LfuModel {
    list: Vec<Counted>,
    time: u64,
}

struct Counted {
    key: u64,
    cost: u64,
    uses: u64,
    last: u64,
}

impl Model for LfuModel {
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

/// The segment of W-TinyLFU that holds an entry.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    Window,
    Probation,
    Protected,
}

/// W-TinyLFU: all entries in eviction order, and the access counts of evicted keys.
#[derive(Default)]
pub(super) struct WtinylfuModel {
    list: Vec<(Part, Counted)>,
    left: BTreeMap<u64, u64>,
    /// The accesses since the counts were last halved.
    seen: u64,
    /// The accesses that count only at the next insertion or eviction.
    unseen: u64,
}

impl WtinylfuModel {
    fn used(&self, part: Part) -> u64 {
        self.list.iter().filter(|(its, _)| *its == part).map(|(_, entry)| entry.cost).sum()
    }
    fn next(&self, part: Part) -> Option<usize> {
        self.list.iter().position(|(its, _)| *its == part)
    }
    /// Moves an entry to the end of another segment.
    fn move_to(&mut self, at: usize, part: Part) {
        let (_, entry) = self.list.remove(at);
        self.list.push((part, entry));
    }
    fn halve_if_due(&mut self) {
        self.seen += std::mem::take(&mut self.unseen);
        if self.seen >= 10 * (self.list.len() as u64).max(1) {
            self.seen = 0;
            self.list.iter_mut().for_each(|(_, entry)| entry.uses /= 2);
            self.left.values_mut().for_each(|uses| *uses /= 2);
        }
    }
    fn evict_at(&mut self, at: usize) -> Option<u64> {
        let (_, gone) = self.list.remove(at);
        let left = self.left.entry(gone.key).or_default();
        *left = gone.uses.max(*left);
        Some(gone.key)
    }
}

impl Model for WtinylfuModel {
    fn entries(&self) -> Vec<(u64, u64)> {
        self.list.iter().map(|(_, entry)| (entry.key, entry.cost)).collect()
    }
    fn insert(&mut self, key: u64, cost: u64, budget: u64) {
        self.unseen += 1;
        self.halve_if_due();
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
            self.move_to(at, if self.list[at].0 == Part::Window { Part::Window } else { Part::Protected });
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
        self.halve_if_due();
        while self.used(Part::Protected) > (budget - budget / 100) / 5 * 4 {
            self.move_to(self.next(Part::Protected)?, Part::Probation);
        }
        if self.next(Part::Probation).is_none()
            && let Some(at) = self.next(Part::Protected)
        {
            self.move_to(at, Part::Probation);
        }
        let Some(old) = self.next(Part::Probation) else { return self.evict_at(0) };
        if self.used(Part::Window) <= budget / 100 {
            return self.evict_at(old);
        }
        let new = self.next(Part::Window)?;
        if self.list[new].1.uses <= self.list[old].1.uses {
            return self.evict_at(new);
        }
        let gone = self.list[old].1.key;
        self.move_to(new, Part::Probation);
        self.evict_at(self.list.iter().position(|(_, entry)| entry.key == gone)?)
    }
    fn clear(&mut self) {
        self.list.clear();
        self.left.clear();
        self.unseen = 0;
    }
}
