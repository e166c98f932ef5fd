//! What is changed while a turn goes on.

use super::*;
use predis_shard::Effects;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

const PARTITION: PartitionId = PartitionId(0);

fn set(turn: &mut Batch<'_>) -> Result<(), Rejection> {
    let asked = asked(turn, PARTITION, &[b"SET", b"k", b"v"]);
    turn.execute(&asked, &mut Default::default())
}

#[test]
fn a_tenant_that_is_removed_meanwhile_leaves_nothing() {
    let (rig, tenant) = (Rig::new(1), TenantId(2));
    rig.engine.memory.configure_tenant(tenant, PolicyKind::Lru, None, false);
    let mut turn = rig.engine.executor.batch(Caller::new(tenant, Protocol::Resp2), 0);
    assert!(matches!(set(&mut turn), Ok(())));
    rig.engine.memory.remove_tenant(tenant);
    assert!(matches!(set(&mut turn), Err(Rejection::TryAgain)));
    assert_eq!(rig.engine.memory.stats(tenant), predis_shard::Stats::default());
}

/// Counts what it is told once somebody listens.
#[derive(Default)]
struct Listener {
    listens: AtomicBool,
    told: AtomicUsize,
}

impl EffectSink for Arc<Listener> {
    fn effects(&self, _: PartitionId, _: Epoch, _: TenantId, effects: &Effects, _: Option<u64>) {
        self.told.fetch_add(effects.as_slice().len(), Relaxed);
    }

    fn listens(&self) -> bool {
        self.listens.load(Relaxed)
    }
}

#[test]
fn who_begins_to_listen_meanwhile_is_told() {
    let listener = Arc::new(Listener::default());
    let rig = Rig::with_sink(1, |_| Box::new(listener.clone()));
    let mut turn = rig.engine.executor.batch(Caller::new(TENANT, Protocol::Resp2), 0);
    set(&mut turn).unwrap();
    assert_eq!(listener.told.load(Relaxed), 0);
    listener.listens.store(true, Relaxed);
    set(&mut turn).unwrap();
    assert_eq!(listener.told.load(Relaxed), 1);
}
