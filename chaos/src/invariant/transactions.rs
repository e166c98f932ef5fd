//! Transactions are atomic: keys that are written together are read as equal. WATCH aborts on a conflict: no two
//! clients get the same number from a counter, unless a loss was declared.

use super::{definition::Invariant, losses::Losses};
use crate::{
    oracle::{Entry, Observed},
    world::World,
};
use std::{collections::BTreeMap, time::Duration};

#[derive(Default)]
pub struct Transactions {
    losses: Losses,
    /// Numbers that were acknowledged, by key, and when each was begun.
    counted: BTreeMap<(String, u64), Duration>,
}

impl Invariant for Transactions {
    fn name(&self) -> &'static str {
        "transactions"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.losses.poll(world);
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::PairRead { name, values: [one, other] } if one != other => {
                Err(format!("{name}a = {one:?} and {name}b = {other:?}, they are written together"))
            }
            Observed::Counted { started, key, number } => {
                let before = self.counted.insert((key.clone(), *number), *started);
                match before.filter(|before| !self.losses.explain(key, *before, entry.at)) {
                    Some(before) => Err(format!("{key} became {number} twice, at first from {before:?} on")),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn see(invariant: &mut Transactions, at_ms: u64, what: Observed) -> Result<(), String> {
        invariant.observe(&Entry { at: Duration::from_millis(at_ms), who: 1011, what })
    }

    #[test]
    fn half_a_transaction_and_a_number_that_comes_twice_are_noticed() {
        let mut invariant = Transactions { losses: Losses::at(&[50]), ..Transactions::default() };
        let pair = |one: Option<&str>, other: Option<&str>| Observed::PairRead {
            name: "p".to_owned(),
            values: [one, other].map(|value| value.map(str::to_owned)),
        };
        assert_eq!(see(&mut invariant, 1, pair(Some("1"), Some("1"))), Ok(()));
        assert_eq!(see(&mut invariant, 1, pair(None, None)), Ok(()));
        assert!(see(&mut invariant, 1, pair(Some("2"), Some("1"))).is_err());
        let counted = |started_ms| Observed::Counted {
            started: Duration::from_millis(started_ms),
            key: "n".to_owned(),
            number: 1,
        };
        assert_eq!(see(&mut invariant, 20, counted(10)), Ok(()));
        assert_eq!(see(&mut invariant, 70, counted(60)), Ok(()), "the partition began anew in between");
        assert!(see(&mut invariant, 90, counted(80)).is_err());
    }
}
