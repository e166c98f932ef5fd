//! A queue under `quorum` neither loses nor doubles an element, unless its partition was declared lost.

use super::{definition::Invariant, losses::Losses};
use crate::{
    oracle::{Entry, Observed},
    workload::QUEUE,
    world::World,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

#[derive(Default)]
pub struct Queue {
    losses: Losses,
    /// By number and whether it was taken: when that was begun, and when acknowledged.
    acknowledged: BTreeMap<(i64, bool), (Duration, Duration)>,
}

impl Invariant for Queue {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.losses.poll(world);
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        let stands = |started: Duration| !self.losses.explain(QUEUE, started, entry.at);
        match &entry.what {
            &Observed::Queued { started, number, is_taken } => {
                match self.acknowledged.insert((number, is_taken), (started, entry.at)) {
                    Some((before, _)) if stands(before) => {
                        Err(format!("{number} was taken twice, at first from {before:?} on"))
                    }
                    _ => Ok(()),
                }
            }
            Observed::QueueRead { started, waiting, taken } => {
                let mut all = BTreeSet::new();
                if let Some(number) = waiting.iter().chain(taken).find(|number| !all.insert(**number)) {
                    return Err(format!("{number} is there twice"));
                }
                let mut owed = self
                    .acknowledged
                    .iter()
                    .filter(|(_, (begun, done))| done < started && stands(*begun))
                    .map(|(what, _)| *what);
                let lost = owed.find(|(number, is_taken)| {
                    !all.contains(number) || *is_taken && waiting.contains(number)
                });
                lost.map_or(Ok(()), |(number, _)| {
                    Err(format!("{number} is not where it was acknowledged to be"))
                })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_lost_or_doubled_is_found() {
        let (mut queue, ms) =
            (Queue { losses: Losses::at(&[50]), ..Queue::default() }, Duration::from_millis);
        let mut holds = |at, what| queue.observe(&Entry { at: ms(at), who: 0, what }).is_ok();
        let took = || Observed::Queued { started: ms(5), number: 7, is_taken: true };
        let read = |waiting: &[i64], taken: &[i64]| Observed::QueueRead {
            started: ms(20),
            waiting: waiting.into(),
            taken: taken.into(),
        };
        assert!(holds(9, took()) && holds(30, read(&[8], &[7])) && holds(60, read(&[], &[])));
        assert!(
            !holds(30, read(&[], &[]))
                && !holds(30, read(&[7], &[]))
                && !holds(30, read(&[8], &[7, 8]))
                && !holds(9, took())
        );
    }
}
