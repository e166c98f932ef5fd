//! No transaction sees half of a transaction across slots: the balances that an audit reads add up to zero.
//!
//! Where nodes fail, a book is excused if a transfer's outcome was in doubt, or if a failover may have lost one side of a
//! transfer. Elsewhere nothing is excused.

use super::definition::Invariant;
use crate::{
    layout::Transfers,
    oracle::{Entry, Observed},
    workload::BOOK_PERIOD,
    world::World,
};
use std::{collections::BTreeSet, time::Duration};

/// The fewest audits that a run must judge. Fewer would mean that transactions are stuck, or that too much is excused.
const MIN_AUDITS: usize = 10;

#[derive(Default)]
pub struct Isolation {
    transfers: Transfers,
    audits: Vec<Audit>,
    books_in_doubt: BTreeSet<u64>,
    /// The times at which some partition had no primary on a running node.
    outages: BTreeSet<Duration>,
}

struct Audit {
    book: u64,
    at: Duration,
    balances: Vec<i64>,
}

impl Isolation {
    fn is_excused(&self, audit: &Audit) -> bool {
        let opened = BOOK_PERIOD * audit.book as u32;
        self.transfers == Transfers::WithFailures
            && (self.books_in_doubt.contains(&audit.book)
                || self.outages.range(opened..=audit.at).next().is_some())
    }
}

impl Invariant for Isolation {
    fn name(&self) -> &'static str {
        "isolation"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.transfers = world.layout().transfers;
        if self.transfers == Transfers::WithFailures {
            let is_healthy = world.hosts().values().all(|host| {
                let state = host.metadata();
                state.is_some_and(|state| {
                    state.partitions().iter().all(|partition| partition.primary.is_some())
                })
            });
            if !is_healthy {
                self.outages.insert(world.elapsed());
            }
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::TransferInDoubt { book } => drop(self.books_in_doubt.insert(*book)),
            Observed::Audited { book, balances } => {
                self.audits.push(Audit { book: *book, at: entry.at, balances: balances.clone() });
            }
            _ => {}
        }
        Ok(())
    }

    // A transfer can turn out to be in doubt after the audit that saw it, so audits are judged at the end.
    fn end(&mut self) -> Result<(), String> {
        let judged: Vec<&Audit> = self.audits.iter().filter(|audit| !self.is_excused(audit)).collect();
        if let Some(Audit { book, at, balances }) =
            judged.iter().find(|audit| audit.balances.iter().sum::<i64>() != 0)
        {
            return Err(format!(
                "at {at:?} the balances of book {book} were {balances:?}, which do not add up to 0"
            ));
        }
        if self.transfers != Transfers::None && judged.len() < MIN_AUDITS {
            return Err(format!("only {} of {} audits could be judged", judged.len(), self.audits.len()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges balanced audits of book 0, one unbalanced audit of book 1, and a transfer in doubt.
    fn judge(transfers: Transfers, book_in_doubt: u64) -> Result<(), String> {
        let mut invariant = Isolation { transfers, ..Isolation::default() };
        let balanced = std::iter::repeat_n(Observed::Audited { book: 0, balances: vec![5, -5] }, MIN_AUDITS);
        let others = [
            Observed::Audited { book: 1, balances: vec![5, 0] },
            Observed::TransferInDoubt { book: book_in_doubt },
        ];
        for what in balanced.chain(others) {
            invariant.observe(&Entry { at: BOOK_PERIOD, who: 1015, what })?;
        }
        invariant.end()
    }

    #[test]
    fn half_a_transfer_is_excused_only_by_a_failure_in_its_own_book() {
        assert_eq!(judge(Transfers::WithFailures, 1), Ok(()));
        assert!(judge(Transfers::WithFailures, 2).is_err());
        assert!(judge(Transfers::WithoutFailures, 1).is_err());
    }
}
