//! A key is evicted only if its tenant has used up its budget on some node.

use super::definition::Invariant;
use crate::{
    oracle::{Entry, Observed},
    workload::CACHE_NAME,
    world::{Host, World},
};
use predis_types::probe::Event;
use std::{collections::BTreeMap, time::Duration};

/// From this percentage on a budget counts as used up. A replica that is too full has its primaries evict down to 89%, and
/// one more key is a few percent of a simulated budget.
const FULL_PERCENT: u64 = 85;

/// For how long a node may act on the news that another one is full.
const STALE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct NoNeedlessEviction {
    /// When a node was last full.
    full_at: Option<Duration>,
    /// What the tenant uses on each node now, in percent of its budget.
    used_percent: BTreeMap<u64, u64>,
}

/// What the tenant with little memory uses on a node, primaries and replicas together.
fn used_bytes(host: &Host) -> Option<u64> {
    let running = host.with(|node| node.status().running())??;
    let state = running.serving.meta.published().state;
    let tenant = state.tenants().values().find(|tenant| tenant.name == CACHE_NAME)?;
    running.serving.engine.memory.budget(tenant.id).map(|budget| budget.used_bytes + budget.replica_bytes)
}

impl Invariant for NoNeedlessEviction {
    fn name(&self) -> &'static str {
        "no-needless-eviction"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let Some(budget) = world.layout().cache_bytes else { return Ok(()) };
        let percent = |host: &Host| Some((host.node(), used_bytes(host)? * 100 / budget));
        self.used_percent = world.hosts().values().filter_map(percent).collect();
        if self.used_percent.values().any(|percent| *percent >= FULL_PERCENT) {
            self.full_at = Some(world.elapsed());
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        let Observed::Probe(Event::Evicted { key }) = &entry.what else { return Ok(()) };
        if self.full_at.is_some_and(|full_at| entry.at <= full_at + STALE) {
            return Ok(());
        }
        let (key, used) = (String::from_utf8_lossy(key), &self.used_percent);
        Err(format!("node {} evicted {key}, while the nodes used {used:?} percent of the budget", entry.who))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recently_full_node_excuses_an_eviction() {
        let evicts = |full_at_s: Option<u64>| {
            let mut invariant =
                NoNeedlessEviction { full_at: full_at_s.map(Duration::from_secs), ..Default::default() };
            let what = Observed::Probe(Event::Evicted { key: b"k".to_vec() });
            invariant.observe(&Entry { at: Duration::from_secs(10), who: 1, what })
        };
        assert_eq!(evicts(Some(9)), Ok(()));
        assert!(evicts(Some(7)).is_err());
        assert!(evicts(None).unwrap_err().contains("node 1 evicted k"));
    }
}
