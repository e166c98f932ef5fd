//! Replicas serve only committed writes: a later read from the primary finds them too, unless a loss was declared.

use super::{definition::Invariant, losses::Losses};
use crate::{
    oracle::{Entry, Observed},
    world::World,
};
use std::{collections::BTreeMap, time::Duration};

#[derive(Default)]
pub struct CommittedCopies {
    losses: Losses,
    // When each version's write began.
    tried: BTreeMap<(String, u64), Duration>,
    // For each key, the replica reads that returned a new highest version: the time, the version and the node.
    shown: BTreeMap<String, Vec<(Duration, u64, u64)>>,
}

impl Invariant for CommittedCopies {
    fn name(&self) -> &'static str {
        "committed-copies"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.losses.poll(world);
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::CopiedTried { key, version } => {
                self.tried.entry((key.clone(), *version)).or_insert(entry.at);
                Ok(())
            }
            Observed::CopyRead { node, key, version: Some(version), .. } => {
                if !self.tried.contains_key(&(key.clone(), *version)) {
                    return Err(format!("node {node} shows {key} = {version}, which was never written"));
                }
                let shown = self.shown.entry(key.clone()).or_default();
                if shown.last().is_none_or(|(_, latest, _)| version > latest) {
                    shown.push((entry.at, *version, *node));
                }
                Ok(())
            }
            Observed::LatestRead { started, key, version } => {
                let shown = self.shown.get(key).map_or(&[][..], Vec::as_slice);
                let Some((at, latest, node)) = shown.iter().rev().find(|(at, ..)| at < started) else {
                    return Ok(());
                };
                let tried = self.tried.get(&(key.clone(), *latest)).copied().unwrap_or_default();
                if Some(*latest) <= *version || self.losses.explain(key, tried, entry.at) {
                    return Ok(());
                }
                Err(format!("{key} is {version:?} at {started:?}, node {node} had shown {latest} at {at:?}"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A copy showed a version at 30 ms that was written from 10 ms on; then the primary is asked.
    fn judge(losses_ms: &[u64], shown: u64, asked_ms: u64, latest: Option<u64>) -> Result<(), String> {
        let mut invariant = CommittedCopies { losses: Losses::at(losses_ms), ..CommittedCopies::default() };
        let (ms, key) = (Duration::from_millis, || "k".to_owned());
        let tried = |version| Observed::CopiedTried { key: key(), version };
        let (started, version, stale) = (ms(25), Some(shown), None);
        let read = Observed::CopyRead { started, node: 4, key: key(), version, stale };
        let asked = Observed::LatestRead { started: ms(asked_ms), key: key(), version: latest };
        let all = [(5, tried(1)), (10, tried(2)), (30, read), (asked_ms + 5, asked)];
        all.into_iter().try_for_each(|(at, what)| invariant.observe(&Entry { at: ms(at), who: 1008, what }))
    }

    #[test]
    fn what_a_copy_showed_stays_unless_it_was_declared_lost() {
        assert_eq!(judge(&[], 2, 40, Some(2)), Ok(()));
        assert_eq!(judge(&[], 1, 40, Some(2)), Ok(()));
        assert_eq!(judge(&[], 2, 29, Some(1)), Ok(()), "asked before");
        assert!(judge(&[], 2, 40, Some(1)).unwrap_err().contains("node 4 had shown 2 at 30ms"));
        assert!(judge(&[], 2, 40, None).is_err());
        assert_eq!(judge(&[35], 2, 40, None), Ok(()));
        assert!(judge(&[5], 2, 40, None).is_err(), "lost before it was written");
        assert!(judge(&[], 7, 40, None).unwrap_err().contains("never written"));
    }
}
