//! What was acknowledged under `quorum` is there: a key that was written once may be absent only if it was evicted, or its
//! partition was declared lost. What is absent stays so, unless an operator resumes from an out-of-date replica.

use super::{definition::Invariant, losses::Losses};
use crate::{
    oracle::{Entry, Observed},
    world::World,
};
use predis_types::probe::Event;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

#[derive(Default)]
pub struct Durable {
    losses: Losses,
    // When a key's write began, and its value.
    written: BTreeMap<String, (Duration, String)>,
    evicted: BTreeSet<String>,
    // Those that were found absent, and when.
    gone: BTreeMap<String, Duration>,
}

impl Invariant for Durable {
    fn name(&self) -> &'static str {
        "durable"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.losses.poll(world);
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::LineWritten { started, key, value } => {
                self.written.insert(key.clone(), (*started, value.clone()));
                Ok(())
            }
            Observed::LineRead { key, value } => {
                let Some((started, written)) = self.written.get(key) else { return Ok(()) };
                let is_gone = self
                    .gone
                    .get(key)
                    .is_some_and(|since| !self.losses.resumed_from_replica(key, *since, entry.at));
                match value {
                    Some(_) if is_gone => Err(format!("{key} came back, it was gone")),
                    Some(value) if value == written => Ok(()),
                    Some(value) => Err(format!("{key} = {value}, it was written once, as {written}")),
                    None if self.evicted.contains(key) || self.losses.explain(key, *started, entry.at) => {
                        self.gone.insert(key.clone(), entry.at);
                        Ok(())
                    }
                    None => Err(format!("{key} is gone, it was acknowledged and no loss was declared")),
                }
            }
            Observed::Probe(Event::Evicted { key }) => {
                self.evicted.insert(String::from_utf8_lossy(key).into_owned());
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(losses_ms: &[u64], found: Option<&str>) -> Result<(), String> {
        let mut invariant = Durable { losses: Losses::at(losses_ms), ..Durable::default() };
        let (started, key) = (Duration::from_millis(10), "k".to_owned());
        let written = Observed::LineWritten { started, key: key.clone(), value: "a".to_owned() };
        let read = Observed::LineRead { key, value: found.map(str::to_owned) };
        let mut at = 20;
        [written, read].into_iter().try_for_each(|what| {
            at += 30;
            invariant.observe(&Entry { at: Duration::from_millis(at), who: 1006, what })
        })
    }

    #[test]
    fn an_acknowledged_key_is_there_unless_it_was_declared_lost_since() {
        assert_eq!(judge(&[], Some("a")), Ok(()));
        assert!(judge(&[], None).unwrap_err().contains("no loss was declared"));
        assert_eq!(judge(&[50], None), Ok(()));
        assert!(judge(&[5], None).is_err(), "it was lost before it was written");
        assert!(judge(&[90], None).is_err(), "it was lost after it was read");
        assert!(judge(&[50], Some("b")).unwrap_err().contains("k = b"));
    }

    #[test]
    fn what_was_evicted_may_be_gone_and_stays_so() {
        let (key, started) = ("k".to_owned(), Duration::ZERO);
        let read =
            |value: Option<&str>| Observed::LineRead { key: "k".to_owned(), value: value.map(str::to_owned) };
        let mut invariant = Durable { losses: Losses::at(&[]), ..Durable::default() };
        let mut see = |what| invariant.observe(&Entry { at: started, who: 1, what });
        see(Observed::LineWritten { started, key, value: "a".to_owned() }).unwrap();
        assert!(see(read(None)).is_err());
        see(Observed::Probe(Event::Evicted { key: b"k".to_vec() })).unwrap();
        assert_eq!(see(read(Some("a"))), Ok(()), "the eviction may not have been committed");
        assert_eq!(see(read(None)), Ok(()));
        assert!(see(read(Some("a"))).unwrap_err().contains("came back"));
    }
}
