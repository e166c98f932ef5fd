//! Keys of a tenant under `quorum` are linearizable, each by itself; a declared loss makes its partition's keys absent
//! at one moment. What the checker cannot decide counts as a failure.
//!
//! A partition that resumed from an asynchronous replica or from its append-only log may have lost the end of a key's
//! history, so that history is checked only up to then. Clients soon switch to new keys, which are checked in full.

use super::{definition::Invariant, losses::Losses};
use crate::{
    checker::{Operation, Time, Verdict, check},
    oracle::{Entry, Observed},
    world::World,
};
use std::{collections::BTreeMap, time::Duration};

#[derive(Default)]
pub struct Linearizable {
    losses: Losses,
    histories: BTreeMap<String, Vec<Operation>>,
}

fn time(duration: Duration) -> Time {
    duration.as_micros() as Time
}

/// Truncates a history at `by`. Operations that were in flight get an unknown outcome.
fn end(history: &mut Vec<Operation>, by: Time) {
    history.retain(|operation| operation.call < by);
    for operation in history.iter_mut().filter(|operation| operation.ret.is_some_and(|ret| ret >= by)) {
        *operation = Operation::open(operation.call, operation.input.clone());
    }
}

impl Invariant for Linearizable {
    fn name(&self) -> &'static str {
        "linearizable"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.losses.poll(world);
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        if let Observed::Operation { key, operation } = &entry.what {
            self.histories.entry(key.clone()).or_default().push(operation.clone());
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), String> {
        for (key, history) in &mut self.histories {
            let losses = self.losses.of(key);
            // A restart from the log does not concern a key that is first used after it.
            let first_call = history.iter().map(|operation| operation.call).min().unwrap_or_default();
            let earlier =
                losses.iter().take_while(|loss| loss.is_from_log && time(loss.by) < first_call).count();
            let losses = &losses[earlier..];
            let recovered = losses.iter().position(|loss| loss.recovered_in.is_some() || loss.is_from_log);
            if let Some(at) = recovered {
                end(history, time(losses[at].after));
            }
            let losses = losses[..recovered.unwrap_or(losses.len())].iter();
            history.extend(losses.map(|loss| Operation::vanished(time(loss.after), time(loss.by))));
            match check(history) {
                Verdict::Linearizable => {}
                Verdict::Violation(explanation) => {
                    return Err(format!("{key}: {}", explanation.describe(history)));
                }
                Verdict::Undecided => return Err(format!("{key}: undecided, {} operations", history.len())),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::{Input, Output};

    fn judge(losses_ms: &[u64], operations: impl IntoIterator<Item = Operation>) -> Result<(), String> {
        let mut invariant = Linearizable { losses: Losses::at(losses_ms), ..Linearizable::default() };
        for operation in operations {
            let what = Observed::Operation { key: "k".to_owned(), operation };
            invariant.observe(&Entry { at: Duration::ZERO, who: 1003, what }).unwrap();
        }
        invariant.end()
    }

    #[test]
    fn a_history_is_judged_up_to_a_recovery() {
        let set = Operation::ended(1_000, 2_000, Input::Set("a".into()), Output::Done);
        let read = |at, value: Option<&'static str>| {
            Operation::ended(at, at + 100, Input::Get, Output::Value(value.map(Into::into)))
        };
        let judged = |read| {
            let mut invariant =
                Linearizable { losses: Losses::recovered(8, Some("b")), ..Linearizable::default() };
            invariant.histories.insert("k".to_owned(), vec![set.clone(), read]);
            invariant.end()
        };
        assert_eq!(judged(read(9_000, None)), Ok(()));
        assert!(judged(read(5_000, None)).is_err());
        assert_eq!(judged(read(5_000, Some("a"))), Ok(()));
    }

    #[test]
    fn a_key_is_absent_again_only_if_that_was_declared() {
        let written = || Operation::ended(1_000, 2_000, Input::Set("a".into()), Output::Done);
        let read = |at| Operation::ended(at, at + 100, Input::Get, Output::Value(None));
        assert_eq!(judge(&[5], [written(), read(6_000)]), Ok(()));
        assert!(
            judge(&[], [written(), read(6_000)]).unwrap_err().contains("nothing explains [6000..6100] GET")
        );
        assert!(judge(&[8], [written(), read(6_000)]).unwrap_err().starts_with("k: "));
    }
}
