//! A command that occupies its partition for long.

use super::*;
use tokio::sync::oneshot;

/// Starts a command in partition 0 that ends when the sender is dropped.
fn occupy(rig: &Rig) -> (oneshot::Sender<()>, Pin<Box<impl Future<Output = Result<(), Rejection>> + use<>>>) {
    let (end, ended) = oneshot::channel();
    let engine = rig.engine.clone();
    let mut command = Box::pin(async move {
        let work = async { drop(ended.await) };
        engine.executor.occupy(Caller::new(TENANT, Protocol::Resp3), PartitionId(0), work).await
    });
    assert!((&mut command).now_or_never().is_none());
    (end, command)
}

#[tokio::test]
async fn it_delays_its_own_partition_and_nothing_else() {
    let rig = Rig::new(2);
    rig.ask(0, commands(&["SET a 1", "SET brief 1 PX 1"]));
    let (end, command) = occupy(&rig);
    let queued = rig.submit(0, TENANT, commands(&["GET a"]));
    assert!(matches!(queued, Submitted::Waiting(_)));
    assert_eq!(rig.ask(1, commands(&["SET b 1"])), [ok()]);
    rig.clock.advance_ms(10);
    assert_eq!(rig.engine.memory.expire(100).removed, 0);
    assert_eq!(rig.engine.memory.stats(TENANT).keys, 3);
    assert_eq!(rig.engine.partitions.busy().len(), 1);
    drop(end);
    assert_eq!(command.await, Ok(()));
    assert_eq!(queued.answers().await, [text("1")]);
    assert_eq!(rig.engine.partitions.busy(), []);
}

#[tokio::test]
async fn a_failover_interrupts_it() {
    let rig = Rig::new(1);
    let (end, command) = occupy(&rig);
    rig.own(0, Some(OTHER), 2);
    drop(end);
    assert_eq!(command.await, Err(Rejection::Interrupted));
}

#[tokio::test]
async fn its_partition_is_retained_once_it_has_ended() {
    let rig = Rig::new(1);
    rig.call("SET a 1");
    let (end, command) = occupy(&rig);
    assert!(!rig.engine.replicas.retain_all());
    drop(end);
    command.await.unwrap();
    assert!(rig.engine.replicas.retain_all());
    let retained = rig.engine.replicas.retained();
    assert_eq!((retained.len(), retained[0].1.tenants.as_deref()), (1, Some(&[TENANT][..])));
}
