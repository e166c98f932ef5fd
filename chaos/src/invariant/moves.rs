//! Moves and blocking pops across slots lose no element: each one is popped by a client, or is in some list at the end.
//!
//! Where no node fails, it is found exactly once. Elsewhere a move may duplicate it, and it may be lost only together with a
//! partition that had no in-sync replica left.

use super::definition::Invariant;
use crate::{
    layout::Transfers,
    oracle::{Entry, Observed},
    world::{Host, World},
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Moves {
    is_active: bool,
    may_duplicate: bool,
    has_lost_partition: bool,
    added: BTreeSet<u64>,
    /// How often each number was found.
    found: BTreeMap<u64, usize>,
    pops_in_doubt: usize,
}

impl Invariant for Moves {
    fn name(&self) -> &'static str {
        "moves"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.is_active = world.layout().has_interactive_transactions;
        self.may_duplicate = world.layout().transfers == Transfers::WithFailures;
        if self.is_active && self.may_duplicate {
            let mut states = world.hosts().values().filter_map(Host::metadata);
            self.has_lost_partition |=
                states.any(|state| state.partitions().iter().any(|partition| partition.lost > 0));
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match entry.what {
            Observed::ElementAdded { number } => drop(self.added.insert(number)),
            Observed::ElementFound { number } => *self.found.entry(number).or_default() += 1,
            Observed::PopInDoubt => self.pops_in_doubt += 1,
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), String> {
        if self.is_active && self.added.is_empty() {
            return Err("no element was added".to_owned());
        }
        let lost: Vec<&u64> = self.added.iter().filter(|number| !self.found.contains_key(number)).collect();
        if lost.len() > self.pops_in_doubt && !self.has_lost_partition {
            return Err(format!("{} elements were lost, such as {}", lost.len(), lost[0]));
        }
        match self.found.iter().find(|(_, count)| **count > 1 && !self.may_duplicate) {
            Some((number, count)) => Err(format!("element {number} was found {count} times")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Judges a run in which 1 and 2 were added.
    fn judge(mut invariant: Moves, found: &[u64]) -> Result<(), String> {
        let added = [1, 2].map(|number| Observed::ElementAdded { number });
        for what in
            added.into_iter().chain(found.iter().map(|number| Observed::ElementFound { number: *number }))
        {
            invariant.observe(&Entry { at: Duration::ZERO, who: 1026, what })?;
        }
        invariant.end()
    }

    #[test]
    fn a_failure_excuses_a_duplicate_and_only_a_lost_partition_excuses_a_loss() {
        let with_failures = || Moves { may_duplicate: true, ..Moves::default() };
        assert_eq!(judge(Moves::default(), &[2, 1]), Ok(()));
        assert!(judge(Moves::default(), &[1, 2, 2]).is_err());
        assert_eq!(judge(with_failures(), &[1, 2, 2]), Ok(()));
        assert!(judge(with_failures(), &[1]).is_err());
        assert_eq!(judge(Moves { has_lost_partition: true, ..with_failures() }, &[1]), Ok(()));
    }
}
