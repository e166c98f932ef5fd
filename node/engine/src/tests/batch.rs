//! Changes to tenants and to the sink that happen while a batch is running.

use super::*;
use predis_shard::Effects;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

const PARTITION: PartitionId = PartitionId(0);

fn set(batch: &mut Batch<'_>) -> Result<(), Rejection> {
    let command = asked(batch, PARTITION, &[b"SET", b"k", b"v"]);
    batch.execute(&command, &mut Default::default())
}

#[test]
fn a_tenant_that_is_removed_meanwhile_leaves_nothing() {
    let (rig, tenant) = (Rig::new(1), TenantId(2));
    rig.engine.memory.configure_tenant(tenant, PolicyKind::Lru, None, false);
    let mut batch = rig.engine.executor.batch(Caller::new(tenant, Protocol::Resp2), 0);
    assert!(matches!(set(&mut batch), Ok(())));
    rig.engine.memory.remove_tenant(tenant);
    assert!(matches!(set(&mut batch), Err(Rejection::TryAgain)));
    assert_eq!(rig.engine.memory.stats(tenant), predis_shard::Stats::default());
}

/// Counts the effects that it receives while it is listening.
#[derive(Default)]
struct Listener {
    is_listening: AtomicBool,
    received: AtomicUsize,
}

impl EffectSink for Arc<Listener> {
    fn effects(&self, _: PartitionId, _: Epoch, _: TenantId, effects: &Effects, _: Option<u64>) {
        self.received.fetch_add(effects.as_slice().len(), Relaxed);
    }

    fn is_listening(&self) -> bool {
        self.is_listening.load(Relaxed)
    }
}

#[test]
fn a_sink_that_starts_listening_during_a_batch_receives_effects() {
    let listener = Arc::new(Listener::default());
    let rig = Rig::with_sink(1, |_| Box::new(listener.clone()));
    let mut batch = rig.engine.executor.batch(Caller::new(TENANT, Protocol::Resp2), 0);
    set(&mut batch).unwrap();
    assert_eq!(listener.received.load(Relaxed), 0);
    listener.is_listening.store(true, Relaxed);
    set(&mut batch).unwrap();
    assert_eq!(listener.received.load(Relaxed), 1);
}
