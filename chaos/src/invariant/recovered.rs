//! After a recovery in a region, the primary has every write that replicas there had served, unless there was another
//! loss.
//!
//! This holds because the region's most advanced replica is promoted. Reads from an ended incarnation do not count,
//! because its data may be gone.

use super::{definition::Invariant, losses::Losses};
use crate::{
    oracle::{Entry, Observed},
    world::World,
};
use predis_types::Incarnation;
use std::{collections::BTreeMap, time::Duration};

#[derive(Default)]
pub struct Recovered {
    losses: Losses,
    // The region and incarnation of each node.
    nodes: BTreeMap<u64, (&'static str, Option<Incarnation>)>,
    // The replica reads of each key: the time, the node and the version.
    shown: BTreeMap<String, Vec<(Duration, u64, u64)>>,
}

impl Invariant for Recovered {
    fn name(&self) -> &'static str {
        "recovered"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.losses.poll(world);
        for host in world.hosts().values() {
            let running = host.with(|node| node.status().running()).flatten();
            let incarnation = running.map(|running| running.serving.identity.incarnation);
            let before = self.nodes.insert(host.node(), (world.region(host.node()), incarnation));
            if before.is_some_and(|(_, before)| before != incarnation) {
                self.shown.values_mut().for_each(|shown| shown.retain(|(_, node, _)| *node != host.node()));
            }
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::CopyRead { node, key, version: Some(version), .. } => {
                self.shown.entry(key.clone()).or_default().push((entry.at, *node, *version));
                Ok(())
            }
            Observed::LatestRead { started, key, version } => {
                // With several losses, a node that had not learned of the first may have served writes that were lost
                // in it.
                let [loss] = self.losses.of(key) else { return Ok(()) };
                let Some(into) = loss.recovered_in.as_deref().filter(|_| loss.by < *started) else {
                    return Ok(());
                };
                let is_there = |node: &u64| self.nodes.get(node).is_some_and(|(region, _)| *region == into);
                let shown = self.shown.get(key).into_iter().flatten();
                let before = shown.filter(|(at, node, _)| is_there(node) && *at < loss.after);
                match before.max_by_key(|(_, _, shown)| *shown) {
                    Some((at, _, shown)) if Some(*shown) > *version => Err(format!(
                        "{key} is {version:?} at {started:?}, its partition went on at {:?} from a copy in {into}, \
                         where {shown} was shown at {at:?}",
                        loss.by
                    )),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 3, in `b`, showed a version at 1 s; at 2 s the partition was lost, and went on from a copy in a region or
    /// began empty; then the primary is asked.
    fn check(recovered_in: Option<&str>, shown: u64, latest: Option<u64>) -> Result<(), String> {
        let losses = Losses::recovered(2_000, recovered_in);
        let mut invariant = Recovered { losses, ..Recovered::default() };
        invariant.nodes.insert(3, ("b", None));
        let (ms, key) = (Duration::from_millis, || "k".to_owned());
        let (started, version) = (ms(990), Some(shown));
        let read = Observed::CopyRead { started, node: 3, key: key(), version, stale: None };
        let asked = Observed::LatestRead { started: ms(3_000), key: key(), version: latest };
        let all = [(1_000, read), (3_010, asked)];
        all.into_iter().try_for_each(|(at, what)| invariant.observe(&Entry { at: ms(at), who: 1008, what }))
    }

    #[test]
    fn what_copies_there_had_shown_is_there() {
        assert_eq!(check(Some("b"), 4, Some(4)), Ok(()));
        assert!(
            check(Some("b"), 4, Some(3)).unwrap_err().contains("from a copy in b, where 4 was shown at 1s")
        );
        assert!(check(Some("b"), 4, None).is_err());
        assert_eq!(check(Some("c"), 4, None), Ok(()), "another region's copies may have less");
        assert_eq!(check(None, 4, None), Ok(()), "it began empty, and that was declared");
    }
}
